//! Reads what a command must know before it starts a member's unit, such as which files are missing.
//!
//! If the unit's files do not determine etcd's settings, the cluster file's are used.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use etcdha_host::files::FileError;
use etcdha_host::node::Node;
use etcdha_host::stat;
use etcdha_inventory::EtcdSetup;
pub(crate) use etcdha_inventory::supervisor::EtcdUnit;
use etcdha_manifest::EtcdService;
use etcdha_manifest::etcd_declared::QUOTA_FLAG;
use etcdha_manifest::pod::StaticPod;
use etcdha_model::systemd::ServiceFile;

use super::REQUIRED_FILE_FLAGS;
use crate::hosts::etcd_service;

/// Reads the unit with the name of `declared`; none if the host does not have it, or it is masked.
pub(crate) fn find(node: &Node, declared: &Path) -> Result<Option<EtcdUnit>, FileError> {
    let Some(found) = etcd_service::find(node, declared)? else {
        return Ok(None);
    };
    let etcd = found.etcd;
    let setup = EtcdSetup::of_service(found.path, etcd.clone());
    let as_setting = |path: &String| format!("EnvironmentFile={path}");
    let mut missing: Vec<_> = found.missing_files.iter().map(as_setting).collect();
    let is_missing = |path: &Path| match stat::exists(node.path(path)) {
        // An ordinary user may not look into the directory of the keys.
        Err(error) if error.source.kind() == ErrorKind::PermissionDenied => Ok(false),
        found => found.map(|exists| !exists),
    };
    // A mount may show only a part of the host.
    let program = program_of(&etcd).filter(|_| node.host.can_run());
    let running = found.program_behind_script.as_ref().or(program.as_ref());
    let release = running.and_then(|path| etcd_service::release(node, path));
    if let Some(path) = program
        && is_missing(&path)?
    {
        missing.push(format!("ExecStart={}", path.display()));
    }
    let config = etcd.config_path().filter(|_| etcd.config.is_none());
    missing.extend(config.map(|path| format!("--config-file={}", path.display())));
    // If the unit names no data directory, the cluster file's is more likely than etcd's default.
    let file = |flag: &str| setup.value(flag).and(setup.file(flag)).map(Path::to_owned);
    for flag in REQUIRED_FILE_FLAGS {
        if let Some(path) = file(flag)
            && is_missing(&path)?
        {
            missing.push(format!("--{flag}={}", path.display()));
        }
    }
    Ok(Some(EtcdUnit {
        path: setup.path.clone(),
        peer_urls: setup.list("initial-advertise-peer-urls"),
        client_urls: setup.list("advertise-client-urls"),
        cert_file: file("cert-file"),
        data_dir: file("data-dir"),
        wal_dir: file("wal-dir"),
        user: etcd.service.user.clone().filter(|it| !it.contains('%')),
        release,
        quota: setup.value(QUOTA_FLAG).map(str::to_owned),
        missing,
        etcd,
    }))
}

/// The program that the unit starts, if it names it by its path.
pub(crate) fn program(node: &Node, declared: &Path) -> Option<PathBuf> {
    program_of(&etcd_service::find(node, declared).ok()??.etcd)
}

fn program_of(etcd: &EtcdService) -> Option<PathBuf> {
    let program = etcd.service.command().into_iter().next()?;
    (program.starts_with('/') && !program.contains('%')).then(|| program.into())
}

/// The value of one of etcd's flags in a manifest, or in any one file of a service.
pub(crate) fn flag_in_file(text: &str, flag: &str) -> Option<String> {
    let Ok(pod) = StaticPod::parse(text.as_bytes()) else {
        let file = ServiceFile {
            text: text.into(),
            ..ServiceFile::default()
        };
        return EtcdService::flag_in(file, flag);
    };
    let setup = EtcdSetup::of_pod(PathBuf::new(), &pod)?;
    setup.value(flag).map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use etcdha_host::files;

    use super::*;

    fn found(contents: &[(&str, &str)]) -> Option<EtcdUnit> {
        let root = tempfile::tempdir().unwrap();
        for (path, text) in contents.iter().chain(&[("etc/hostname", "m1\n")]) {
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
            wal_dir: Some("/${DISK}/wal".into()),
            user: Some("store".into()),
            release: None,
            missing: vec![
                "EnvironmentFile=/etc/more".into(),
                "--cert-file=/etc/ssl/etcd.pem".into(),
            ],
            ..unit.clone().unwrap()
        };
        assert_eq!(expected.etcd.service.files[0].text, variables);
        assert_eq!(unit, Some(expected));
    }

    #[test]
    fn a_missing_or_masked_unit_is_none() {
        assert_eq!(found(&[]), None);
        let masked = ("etc/systemd/system/etcd.service", "");
        assert_eq!(found(&[DEBIAN, masked]), None);
    }

    #[test]
    fn a_configuration_file_hides_the_flags() {
        let file = ("etc/default/etcd", "ETCD_CONFIG_FILE=/etc/etcd.yaml\n");
        let unit = found(&[DEBIAN, file]).unwrap();
        assert_eq!(unit.data_dir, None);
        assert_eq!(unit.missing, ["--config-file=/etc/etcd.yaml"]);
        let unit = found(&[DEBIAN, file, ("etc/etcd.yaml", "data-dir: /srv/etcd")]).unwrap();
        assert_eq!(unit.data_dir, Some("/srv/etcd".into()));
    }
}
