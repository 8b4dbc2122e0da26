//! Reads the systemd configuration of a member: the unit, its drop-ins and its environment files.
//!
//! A value that only systemd or etcd could resolve (`%H`, `$VARIABLE`, `--config-file`) counts as
//! unknown, and the cluster file's is used for it.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use etcdha_host::files::{self, FileError};
use etcdha_host::node::Node;
use etcdha_host::{program, stat};
use etcdha_manifest::flags::{Flags, Program};
use etcdha_manifest::pod::StaticPod;
use etcdha_model::EtcdVersion;

use super::etcd_pod::REQUIRED_FILE_FLAGS;
use super::observed::{EnvironmentFile, EtcdUnit};
use crate::node::identity::service_flag;

/// Where systemd looks for units, highest precedence first (systemd.unit(5)).
const UNIT_DIRS: [&str; 5] = [
    "/etc/systemd/system",
    "/run/systemd/system",
    "/usr/local/lib/systemd/system",
    "/usr/lib/systemd/system",
    "/lib/systemd/system",
];

/// Reads the unit with the name of `declared`; none if the host does not have it, or it is masked.
pub(crate) fn find(node: &Node, declared: &Path) -> Result<Option<EtcdUnit>, FileError> {
    let Some((path, mut text)) = unit_text(node, declared)? else {
        return Ok(None);
    };
    let (mut missing, mut environment, unit) = (Vec::new(), Vec::new(), text.clone());
    let name = declared.file_stem().unwrap_or_default().to_string_lossy();
    for file in setting(&text, "EnvironmentFile") {
        let resolved = file.replace("%p", &name).replace("%N", &name);
        if resolved.contains(['%', '*']) {
            continue;
        }
        let path = PathBuf::from(resolved.trim_start_matches('-'));
        match read(node, &path)? {
            Some(variables) => {
                text = format!("{text}\n{variables}");
                environment.push(EnvironmentFile {
                    mode: node.mode(&path)?.unwrap_or(0o600),
                    path,
                    text: variables,
                });
            }
            None if file.starts_with('-') => {}
            None => missing.push(format!("EnvironmentFile={file}")),
        }
    }
    let is_missing = |path: &Path| match stat::exists(node.path(path)) {
        // An ordinary user may not look into the directory of the keys.
        Err(error) if error.source.kind() == ErrorKind::PermissionDenied => Ok(false),
        found => found.map(|exists| !exists),
    };
    // A mount may show only a part of the host.
    let program = program_in(&text).filter(|_| node.host.can_run());
    let release = program.as_ref().and_then(|it| release(node, Path::new(it)));
    if let Some(path) = program
        && is_missing(Path::new(&path))?
    {
        missing.push(format!("ExecStart={path}"));
    }
    // With a configuration file etcd ignores all flags and variables.
    let has_config_file = service_flag(&text, "config-file").is_some();
    let value = |flag: &str| literal(&service_flag(&text, flag)?).filter(|_| !has_config_file);
    let file = |flag: &str| value(flag).map(PathBuf::from).filter(|it| it.is_absolute());
    let list = |flag| match value(flag) {
        Some(list) => list.split(',').map(str::to_owned).collect(),
        None => Vec::new(),
    };
    for flag in REQUIRED_FILE_FLAGS {
        if let Some(path) = file(flag)
            && is_missing(&path)?
        {
            missing.push(format!("--{flag}={}", path.display()));
        }
    }
    Ok(Some(EtcdUnit {
        path,
        peer_urls: list("initial-advertise-peer-urls"),
        client_urls: list("advertise-client-urls"),
        cert_file: file("cert-file"),
        data_dir: file("data-dir"),
        wal_dir: file("wal-dir"),
        user: setting(&text, "User").pop().and_then(|user| literal(&user)),
        release,
        missing,
        text: unit,
        environment,
    }))
}

/// The release of the unit's program; none if that is not etcd itself, as with a container.
fn release(node: &Node, program: &Path) -> Option<EtcdVersion> {
    if program.file_name()? != "etcd" {
        return None;
    }
    let text = program::version(node.path(program)).ok()??;
    let mut lines = text.lines();
    let version = lines.find_map(|line| line.strip_prefix("etcd Version:"))?;
    version.trim().parse().ok()
}

/// The program that the unit starts, if it names it by its path.
pub(crate) fn program(node: &Node, declared: &Path) -> Option<PathBuf> {
    let (_, text) = unit_text(node, declared).ok()??;
    program_in(&text).map(PathBuf::from)
}

fn program_in(text: &str) -> Option<String> {
    let command = setting(text, "ExecStart").pop()?;
    literal(command.split_whitespace().next()?).filter(|path| path.starts_with('/'))
}

/// The unit file, and its text followed by that of its drop-ins.
fn unit_text(node: &Node, declared: &Path) -> Result<Option<(PathBuf, String)>, FileError> {
    let name = declared.file_name().unwrap_or_default();
    let paths = UNIT_DIRS.map(|directory| Path::new(directory).join(name));
    let (mut unit, mut drop_ins) = (None, BTreeMap::new());
    for path in std::iter::once(declared.to_owned()).chain(paths) {
        let directory = path.with_added_extension("d");
        for name in files::list(node.path(&directory))? {
            let path = directory.join(&name);
            if path.extension().is_some_and(|ending| ending == "conf") {
                drop_ins.entry(name).or_insert(path);
            }
        }
        if unit.is_none() {
            unit = read(node, &path)?.map(|text| (path, text));
        }
    }
    let Some((path, mut text)) = unit.filter(|(_, text)| !text.is_empty()) else {
        return Ok(None);
    };
    for drop_in in drop_ins.values() {
        text = format!("{text}\n{}", read(node, drop_in)?.unwrap_or_default());
    }
    Ok(Some((path, text)))
}

fn read(node: &Node, path: &Path) -> Result<Option<String>, FileError> {
    // systemd masks a unit or a drop-in with a link to /dev/null.
    if node.follow(path)? == Path::new("/dev/null") {
        return Ok(Some(String::new()));
    }
    let bytes = node.read(path)?;
    Ok(bytes.map(|bytes| String::from_utf8_lossy(&bytes).into_owned()))
}

/// The values of a setting. An empty assignment resets the list.
fn setting(text: &str, key: &str) -> Vec<String> {
    let mut values = Vec::new();
    for (name, value) in text.lines().filter_map(|line| line.split_once('=')) {
        match value.trim() {
            _ if name.trim() != key => {}
            "" => values.clear(),
            value => values.push(value.to_owned()),
        }
    }
    values
}

fn literal(value: &str) -> Option<String> {
    (!value.is_empty() && !value.contains(['$', '%', '\\'])).then(|| value.to_owned())
}

/// The value of one of etcd's flags in a manifest, a unit or an environment file.
pub(crate) fn flag_in_file(text: &str, flag: &str) -> Option<String> {
    let Ok(pod) = StaticPod::parse(text.as_bytes()) else {
        return service_flag(text, flag);
    };
    let flags = Flags::of(Program::Etcd.container(&pod)?, Program::Etcd.dialect());
    flags.value(flag).map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn found(files: &[(&str, &str)]) -> Option<EtcdUnit> {
        let root = tempfile::tempdir().unwrap();
        for (path, text) in files {
            let path = root.path().join(path);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            files::write_atomic(&path, text.as_bytes(), 0o644).unwrap();
        }
        let node = Node {
            name: "m1".parse().unwrap(),
            host: etcdha_host::Host::at(root.path()),
        };
        find(&node, Path::new("/etc/systemd/system/etcd.service")).unwrap()
    }

    const DEBIAN: (&str, &str) = (
        "lib/systemd/system/etcd.service",
        "[Service]\nEnvironment=ETCD_NAME=%H\nEnvironment=ETCD_DATA_DIR=/var/lib/etcd/default\n\
         EnvironmentFile=-/etc/default/%p\nUser=etcd\nExecStart=/usr/bin/etcd $DAEMON_ARGS\n",
    );

    #[test]
    fn a_packaged_unit_is_read_with_its_drop_ins_and_variables() {
        let variables = "ETCD_INITIAL_ADVERTISE_PEER_URLS=\"http://m1.lab:2380\"\n\
                         ETCD_CERT_FILE=/etc/ssl/etcd.pem\nETCD_WAL_DIR=${DISK}/wal\n";
        let drop_in = "[Service]\nUser=store\nEnvironmentFile=/etc/more\n";
        let unit = found(&[
            DEBIAN,
            ("etc/default/etcd", variables),
            ("etc/systemd/system/etcd.service.d/own.conf", drop_in),
        ]);
        let expected = EtcdUnit {
            path: "/lib/systemd/system/etcd.service".into(),
            peer_urls: vec!["http://m1.lab:2380".into()],
            client_urls: Vec::new(),
            cert_file: Some("/etc/ssl/etcd.pem".into()),
            data_dir: Some("/var/lib/etcd/default".into()),
            wal_dir: None,
            user: Some("store".into()),
            release: None,
            missing: vec![
                "EnvironmentFile=/etc/more".into(),
                "--cert-file=/etc/ssl/etcd.pem".into(),
            ],
            ..unit.clone().unwrap()
        };
        assert_eq!(expected.environment[0].text, variables);
        assert_eq!(unit, Some(expected));
    }

    #[test]
    fn a_missing_or_masked_unit_is_none_and_a_configuration_file_hides_the_flags() {
        assert_eq!(found(&[]), None);
        let masked = ("etc/systemd/system/etcd.service", "");
        assert_eq!(found(&[DEBIAN, masked]), None);
        let file = ("etc/default/etcd", "ETCD_CONFIG_FILE=/etc/etcd.yaml\n");
        assert_eq!(found(&[DEBIAN, file]).unwrap().data_dir, None);
    }

    proptest! {
        #[test]
        fn the_last_value_of_a_setting_is_found_after_any_text(text in "(\\PC|\n){0,200}") {
            let values = setting(&format!("{text}\nUser=\n User = etcd \n"), "User");
            prop_assert_eq!(values, ["etcd"]);
        }
    }
}
