//! What a container's process sees, read from outside through its host's /proc.
//!
//! Invariant: values that naturally differ between hosts (name, address, PID) are replaced.

use std::collections::BTreeMap;

use etcdha_testbed::{Host, wait};

use super::pair::SOON;

/// What a process was given.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Facts {
    /// Its command line.
    pub(super) argv: Vec<String>,
    /// Its whole environment.
    pub(super) env: BTreeMap<String, String>,
    /// Its working directory.
    pub(super) directory: String,
    /// Each requested path, with its file type, its mode and whether it is writable.
    pub(super) paths: BTreeMap<String, String>,
}

/// Runs on the host with the PID and the paths as arguments, and prints one line for each.
const INSPECT: &str = r#"
pid=$1; shift
readlink "/proc/$pid/cwd"
for place in "$@"; do
    if [ ! -e "/proc/$pid/root$place" ]; then echo "nothing"; continue; fi
    options=$(awk -v place="$place" '$5 == place { options = $6 } END { print options }' "/proc/$pid/mountinfo")
    case ",$options," in ,,) mount=image ;; *,ro,*) mount=read-only ;; *) mount=writable ;; esac
    echo "$(stat -L -c '%F %a' "/proc/$pid/root$place") $mount"
done
"#;

impl Facts {
    /// Inspects the process `pid` of a host, and these absolute paths as it sees them.
    pub(super) fn of(host: &Host, pid: u32, paths: &[&str]) -> Facts {
        let pid = pid.to_string();
        // Until its exec, the process belongs to the runtime and sees the runtime's files.
        wait::until("the container's program to run", SOON, || {
            let exe = host.run(&["readlink", &format!("/proc/{pid}/exe")])?;
            anyhow::ensure!(exe.stdout.trim().ends_with("/etcd"), "found {exe:?}");
            Ok(())
        })
        .unwrap();
        let mut command = vec!["sh", "-c", INSPECT, "look", &pid];
        command.extend(paths);
        let answer = host.run(&command).unwrap();
        assert!(answer.status.success(), "{answer:?}");
        let mut lines = answer.stdout.lines().map(str::to_owned);
        let directory = lines.next().unwrap();
        Facts {
            argv: read_strings(host, &format!("/proc/{pid}/cmdline")),
            env: read_strings(host, &format!("/proc/{pid}/environ"))
                .iter()
                .filter_map(|word| word.split_once('='))
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
                .collect(),
            directory,
            paths: paths
                .iter()
                .map(|path| (*path).to_owned())
                .zip(lines)
                .collect(),
        }
    }
}

/// Reads a list of NUL-terminated strings.
fn read_strings(host: &Host, path: &str) -> Vec<String> {
    let text = host.run(&["cat", path]).unwrap().stdout;
    let text = text.trim_end_matches('\0');
    text.split('\0').map(|word| normalize(host, word)).collect()
}

/// Replaces the host's name and address with placeholders.
pub(super) fn normalize(host: &Host, text: &str) -> String {
    text.replace(&host.address().to_string(), "ADDRESS")
        .replace(host.name(), "NAME")
}
