//! Finds the etcd binary to boot, and checks that it really is etcd.

use std::ffi::OsStr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use etcdha_host::process::{CapturedOutput, find_in_path, run_captured};
use etcdha_model::{EtcdVersion, RefusalId};

use crate::Refusal;

/// How long `etcd --version` may take.
const TIMEOUT: Duration = Duration::from_secs(10);

/// The prefix of the version in the output of `etcd --version` (`server/etcdmain/config.go`).
const VERSION: &str = "etcd Version: ";

/// Advice on how to get etcd. Installing Debian's package starts a service, so it suggests
/// unpacking.
const INSTALL_ADVICE: &str = "name one: --etcd-binary PATH. Debian's package is etcd-server; without installing it (which \
                       starts a service): apt-get download etcd-server && dpkg -x etcd-server_*.deb DIR, then \
                       --etcd-binary DIR/usr/bin/etcd";

/// An etcd that can be run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EtcdProgram {
    pub path: PathBuf,
    /// The release that it reports.
    pub version: EtcdVersion,
}

/// Finds the binary, either `named` or the first one in `search`, and queries its version.
///
/// # Errors
/// A [`Refusal`] if there is none, or it is not etcd.
pub fn find_program(named: Option<&Path>, search: Option<&OsStr>) -> Result<EtcdProgram, Refusal> {
    let path = match named {
        Some(path) => existing(path)?,
        None => find_in_path("etcd", search).ok_or_else(|| {
            Refusal::new(
                RefusalId::EtcdMissing,
                "no directory of PATH holds etcd",
                INSTALL_ADVICE,
            )
        })?,
    };
    let output = run_captured(&path, &["--version"], TIMEOUT).map_err(|error| {
        let why = std::error::Error::source(&error).map_or(String::new(), |why| format!(": {why}"));
        not_etcd(&path, &format!("it can't be started{why}"))
    })?;
    let version = version_of(&output).map_err(|why| not_etcd(&path, &why))?;
    Ok(EtcdProgram { path, version })
}

/// Makes the path absolute, because etcd is started in another directory, and checks that it
/// exists.
fn existing(path: &Path) -> Result<PathBuf, Refusal> {
    let missing = |what: String| Refusal::new(RefusalId::EtcdMissing, what, INSTALL_ADVICE);
    let path = std::path::absolute(path)
        .map_err(|error| missing(format!("--etcd-binary {}: {error}", path.display())))?;
    if path.is_file() {
        Ok(path)
    } else {
        Err(missing(format!(
            "--etcd-binary {}: no such file",
            path.display()
        )))
    }
}

fn not_etcd(path: &Path, why: &str) -> Refusal {
    let what = format!("{} is not an etcd that can be run: {why}", path.display());
    Refusal::new(RefusalId::NotEtcd, what, INSTALL_ADVICE)
}

fn version_of(output: &CapturedOutput) -> Result<EtcdVersion, String> {
    let mut lines = output.text.lines();
    let Some(version) = lines.find_map(|line| line.strip_prefix(VERSION)) else {
        let excerpt = first_lines(&output.text);
        return Err(match output.code {
            Some(code) => format!(
                "to --version it said {excerpt} and ended with {code}; expected {VERSION:?} and a number"
            ),
            None => format!("to --version it said {excerpt} and did not end by itself"),
        });
    };
    version.trim().parse().map_err(|error| format!("{error}"))
}

/// The first two non-empty lines: etcdha's own errors have their cause in the second.
fn first_lines(text: &str) -> String {
    let lines = text.lines().map(str::trim).filter(|line| !line.is_empty());
    let lines: Vec<_> = lines.take(2).collect();
    if lines.is_empty() {
        "nothing".to_owned()
    } else {
        format!(
            "{:?}",
            lines.join("; ").chars().take(300).collect::<String>()
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn version(text: &str, code: Option<i32>) -> Result<String, String> {
        let text = text.to_owned();
        version_of(&CapturedOutput { code, text }).map(|version| version.to_string())
    }

    #[test]
    fn the_version_output_is_parsed() {
        let output = "etcd Version: 3.5.16\nGit SHA: Not provided\nGo Version: go1.23\n";
        assert_eq!(version(output, Some(0)).unwrap(), "3.5.16");
        let other = version("true (GNU coreutils) 9.7\n", Some(0)).unwrap_err();
        assert!(
            other.contains("\"true (GNU coreutils) 9.7\" and ended with 0"),
            "{other}"
        );
        let mute = version("", None).unwrap_err();
        assert!(mute.contains("said nothing and did not end"), "{mute}");
        assert_eq!(version("etcd Version: 3.8.0\n", Some(0)).unwrap(), "3.8.0");
        let old = version("etcd Version: 3.3.1\n", Some(0)).unwrap_err();
        assert!(old.contains("expected 3.4.0 or later"), "{old}");
    }
}
