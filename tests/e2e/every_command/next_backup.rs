//! Finds what the next scheduled backup lacks for a rebuild of the cluster as it is now.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use etcdha_testbed::{Host, capture};
use serde_json::Value;

use super::open_work::OpenWork;
use super::secrets::visit_files;
use crate::guide::words;
use crate::kubernetes::masters::Masters;

const UNIT: &str = "etcdha-snapshot.service";

/// Lets a host's job run. Returns false if it has none.
pub(crate) fn save(host: &Host) -> anyhow::Result<bool> {
    let has_job = host.is_up() && host.path("/etc/systemd/system").join(UNIT).exists();
    if has_job {
        // systemd refuses the sixth start in ten seconds. The reset fails if the unit is not loaded.
        let _ = host.check(&["systemctl", "reset-failed", UNIT]);
        host.check(&["systemctl", "start", UNIT])?;
    }
    Ok(has_job)
}

/// Opens the next backup with its key, and compares its files with those that are in use.
pub(super) fn outdated_files(hosts: &Masters) -> OpenWork {
    let declared = fs::read_to_string(hosts.file("etcdha.yaml")).unwrap();
    let members = entries(&declared).into_keys().map(|name| hosts.host(&name));
    let members = Vec::from_iter(members);
    match members
        .iter()
        .map(|host| save(host))
        .find(|it| !matches!(it, Ok(false)))
    {
        None => return OpenWork::new(),
        Some(Err(error)) => return [format!("the next backup fails: {error}")].into(),
        Some(Ok(_)) => {}
    }
    let extract = words("snapshot extract --identity backup.key --out extracted");
    let output = capture(&mut hosts.etcdha(&extract)).unwrap();
    assert!(output.status.success(), "{output:?}");
    let (directory, mut saved) = (hosts.file("extracted"), BTreeMap::new());
    for origin in ["etcd", "master", "operator"] {
        visit_files(
            &directory.join(origin),
            Path::new("/"),
            &mut |path, bytes| {
                saved.insert((origin, path.to_owned()), bytes.to_vec());
            },
        );
    }
    fs::remove_dir_all(directory).unwrap();
    let is_in_use = |origin: &str, path: &PathBuf, bytes: &Vec<u8>| {
        if origin == "operator" && path.ends_with("etcdha.yaml") {
            return entries(&String::from_utf8_lossy(bytes)) == entries(&declared);
        }
        // The operator's other files are copies of the hosts' under other names.
        let has_it = |host: &&Host| fs::read(host.path(path)).is_ok_and(|found| found == *bytes);
        origin == "operator" || members.iter().any(has_it)
    };
    let outdated = saved
        .iter()
        .filter(|((origin, path), it)| !is_in_use(origin, path, it));
    let outdated = outdated.map(|((_, path), _)| format!("an outdated {}", path.display()));
    let is_saved = |name: &&str| saved.keys().any(|(_, path)| path.ends_with(name));
    let lacking = ["ca.key", "etcdha.yaml"]
        .into_iter()
        .filter(|it| !is_saved(it));
    let all = outdated.chain(lacking.map(|name| format!("no {name}")));
    all.map(|it| format!("the next backup has {it}")).collect()
}

/// Returns the address of each host that a cluster file has, other than as absent.
fn entries(text: &str) -> BTreeMap<String, Value> {
    let file: Value = serde_saphyr::from_str(text).unwrap();
    let members = file["members"].as_array().unwrap().iter();
    let present = members.filter(|it| it["state"] != "absent");
    present
        .map(|it| {
            (
                it["name"].as_str().unwrap().to_owned(),
                it["address"].clone(),
            )
        })
        .collect()
}
