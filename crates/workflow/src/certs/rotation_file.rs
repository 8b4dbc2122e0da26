//! The files that show that keys are being rotated.

use std::path::PathBuf;

use etcdha_host::files::FileError;
use etcdha_host::{HostPath, parallel_map, stat};
use etcdha_inventory::Fact;
use etcdha_inventory::backup_files::CA_ROTATION_FILE;
use etcdha_inventory::certificate_files::kubernetes_dir;
use etcdha_model::CaFiles;
use etcdha_pki::ca_paths_of;
use etcdha_steps::key_rotation::RotationRecord;

use super::inventory::locate;
use crate::Cluster;
use crate::hosts::ca_location::{is_reachable, on_node, rotation_files};

/// The file of a rotation that is under way, unless its host is down.
pub(crate) fn rotation_file(spec: &Cluster) -> Result<Option<HostPath>, FileError> {
    file_beside(spec, &rotation_place(spec)?)
}

/// Returns the path at which a member has its copy of a rotation's file.
pub(crate) fn usual_rotation_file(spec: &Cluster) -> PathBuf {
    let key = spec.pki.host_dir.join(ca_paths_of(&spec.pki).key);
    key.with_file_name(CA_ROTATION_FILE)
}

/// Returns the CA's files beside which a rotation is under way, or beside which one would begin.
///
/// Another operator's cluster file may name another member's copy of the CA. A second rotation
/// beside that operator's would leave the members without a CA that they all trust.
pub(crate) fn rotation_place(spec: &Cluster) -> Result<CaFiles, FileError> {
    let declared = rotation_files(spec);
    let on_host = on_node(spec, &declared.cert).zip(on_node(spec, &declared.key));
    let (Some(((_, cert), (_, key))), None) = (on_host, file_beside(spec, &declared)?) else {
        return Ok(declared);
    };
    let others = spec.all_but_workers().filter(|it| it.is_elsewhere());
    let found = parallel_map(others, |member| {
        let [cert, key] = [&cert, &key].map(|path| spec.node(member).path(path).shown());
        let copy = CaFiles { cert, key };
        // A member that is down must not stop every command that needs the CA.
        matches!(file_beside(spec, &copy), Ok(Some(_))).then_some(copy)
    });
    Ok(found.into_iter().flatten().next().unwrap_or(declared))
}

fn file_beside(spec: &Cluster, ca: &CaFiles) -> Result<Option<HostPath>, FileError> {
    let (node, key) = locate(spec, &ca.key);
    let file = node.path(key.with_file_name(CA_ROTATION_FILE));
    Ok((is_reachable(spec, &ca.key) && stat::exists(&file)?).then_some(file))
}

/// A rotation of Kubernetes' keys comes first, because it may include etcd's CA. Every master has its
/// record, so those that are down are passed over.
pub(crate) fn rotation_fact(spec: &Cluster) -> Fact<String> {
    let record = kubernetes_dir(spec).join(RotationRecord::FILE_NAME);
    let records = parallel_map(spec.control_planes(), |master| {
        let path = spec.node(master).path(&record);
        matches!(stat::exists(&path), Ok(true)).then(|| path.to_string())
    });
    if let Some(record) = records.into_iter().flatten().next() {
        return Fact::Known(record);
    }
    Fact::read(rotation_file(spec).map(|file| file.as_ref().map(ToString::to_string)))
}

#[cfg(test)]
mod tests {
    use etcdha_host::files;
    use etcdha_model::ClusterSpec;

    use super::*;

    #[test]
    fn a_rotation_is_found_beside_the_key_of_another_member() {
        let root = tempfile::tempdir().unwrap();
        let at = root.path().display();
        let text = format!(
            "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: a\netcd: {{version: 3.5.16}}\n\
             pki: {{ca: {{cert: {at}/m1/pki/ca.crt, key: {at}/m1/pki/ca.key}}}}\nmembers:\n\
             - {{name: m1, address: 10.0.0.1, root: {at}/m1}}\n\
             - {{name: m2, address: 10.0.0.2, root: {at}/m2}}\n"
        );
        let spec = Cluster::from(ClusterSpec::parse(&text).unwrap().spec);
        let directory = |host: &str| root.path().join(host).join("pki");
        let key = || rotation_place(&spec).unwrap().key;
        assert_eq!(key(), directory("m1").join("ca.key"));
        assert!(rotation_file(&spec).unwrap().is_none());
        for host in ["m2", "m1"] {
            files::ensure_dir(directory(host), 0o700).unwrap();
            files::write_atomic(directory(host).join(CA_ROTATION_FILE), b"", 0o600).unwrap();
            assert_eq!(key(), directory(host).join("ca.key"));
            assert!(rotation_file(&spec).unwrap().is_some());
        }
    }
}
