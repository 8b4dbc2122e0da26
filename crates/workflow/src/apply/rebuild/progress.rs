//! Decides whether a cluster has to be rebuilt, and how far an earlier rebuild has come.
//!
//! A file on the first host records which data the rebuild has put on the hosts. Without it, that
//! data could not be told from what is left of the lost cluster.

use std::path::{Path, PathBuf};

use etcdha_host::files::FileError;
use etcdha_host::node::{DataDirState, HOST_STATE};
use etcdha_host::stat;
use etcdha_model::{ClusterId, MemberSpec, RefusalId, Topology};
use etcdha_plan::{
    Action, FileExpectation, KUBELET_CONF, KubeadmInit, KubeadmJoin, Step, WriteFile,
};
use etcdha_planner::credentials::ADMIN_CONF;
use serde_json::{Value, json};

use crate::hosts::etcd_setup::pod::{self, FoundEtcd};
use crate::hosts::etcd_setup::read_setup;
use crate::hosts::identity;
use crate::snapshot::files::ETCD_MANIFEST;
use crate::{Cluster, ObserveError, Refusal};

/// The file on a master. `kubeadm reset` deletes it together with the certificates.
const ON_MASTER: &str = "/etc/kubernetes/pki/.etcdha-rebuild";

/// What a rebuild has decided before it wrote any data.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Marker {
    pub(super) snapshot_sha256: String,
    /// No object of the cluster had this revision or a later one before the rebuild.
    pub(super) first_revision: i64,
    /// The ID of the restored etcd, or `None` if the data of an external one is kept.
    pub(super) cluster_id: Option<ClusterId>,
    /// True if only an external etcd was lost.
    pub(super) keeps_masters: bool,
    /// True once etcd and the first master serve.
    pub(super) is_serving: bool,
}

/// The state of the hosts of a cluster that is lost, or is being rebuilt.
#[derive(Clone, Debug)]
pub struct Lost {
    /// The decisions of an earlier run, if its data is on the hosts.
    pub(super) marker: Option<Marker>,
    /// True if only the masters are lost, and an external etcd has its data.
    pub(super) keeps_data: bool,
    /// True if only an external etcd is lost, and the masters are set up.
    pub(super) keeps_masters: bool,
    /// True if the rebuild's `kubeadm init` has ended on the first master.
    pub(super) has_master: bool,
}

impl Lost {
    /// Returns true if only an external etcd is lost.
    pub fn keeps_masters(&self) -> bool {
        self.keeps_masters
    }

    /// Returns the snapshot's SHA-256 if an earlier run has brought the cluster back from it.
    pub fn rebuilt_from(&self) -> Option<&str> {
        let marker = self.marker.as_ref().filter(|marker| marker.is_serving)?;
        Some(&marker.snapshot_sha256)
    }
}

/// Returns `None` if the masters and etcd are still set up, or if that is not known. `backup_dir` is
/// where earlier runs have set manifests aside.
///
/// # Errors
/// A host's files can't be read, or one that is not set up has data.
pub fn find(spec: &Cluster, backup_dir: &Path) -> Result<Option<Lost>, ObserveError> {
    if identity::ensure(spec, spec.all_but_workers()).is_err() {
        return Ok(None);
    }
    let mut data = Vec::new();
    for member in spec.etcd_members() {
        data.push(spec.node(member).data_dir(spec.data_dir(&member.name))?);
    }
    let has_data = data.iter().all(|state| cluster_of(state).is_some());
    let holds = |id| data.iter().any(|state| cluster_of(state) == Some(id));
    let marker = Marker::read(spec)?.filter(|it| it.cluster_id.map_or(has_data, holds));
    if let Some(marker) = marker {
        let has = |path| match spec.control_planes().next() {
            Some(first) => stat::exists(spec.node(first).path(path)),
            None => Ok(false),
        };
        return Ok(Some(Lost {
            has_master: !marker.keeps_masters && has(ADMIN_CONF)? && !has(KubeadmInit::UNFINISHED)?,
            keeps_data: marker.cluster_id.is_none(),
            keeps_masters: marker.keeps_masters,
            marker: Some(marker),
        }));
    }
    let has_masters = spec.control_planes().next().is_some();
    let is_external = has_masters && spec.topology == Topology::External;
    let keeps_masters = is_any_master_set_up(spec)?;
    if keeps_masters && (!is_external || is_any_master_stacked(spec)?) {
        return Ok(None);
    }
    // Members that are still set up get their data by an ordinary restore.
    let may_be_set_up = (is_external && !keeps_masters)
        || Marker::read(spec)?.is_some_and(|marker| !marker.is_serving);
    for member in spec.etcd_members() {
        if !may_be_set_up && is_member_set_up(spec, member, backup_dir)? {
            return Ok(None);
        }
    }
    let keeps_data = is_external && !keeps_masters && has_data;
    let mut states = spec.etcd_members().zip(&data);
    match states.find(|(_, state)| !keeps_data && **state != DataDirState::Empty) {
        Some((member, _)) if has_masters && !is_external => Err(data_left(spec, member).into()),
        Some(_) => Ok(None),
        None => Ok(Some(Lost {
            marker: None,
            keeps_data,
            keeps_masters,
            has_master: false,
        })),
    }
}

/// An interrupted restore or recovery has set the manifests aside. After `kubeadm reset`, such a
/// manifest is still there, but its certificates are not.
fn is_member_set_up(
    spec: &Cluster,
    member: &MemberSpec,
    backup_dir: &Path,
) -> Result<bool, FileError> {
    let node = spec.node(member);
    Ok(read_setup(spec, member, &node)?.is_some()
        || matches!(pod::find(&node, backup_dir)?, FoundEtcd::One(pod) if pod.missing.is_empty()))
}

fn is_any_master_set_up(spec: &Cluster) -> Result<bool, FileError> {
    let kubeconfigs = [ADMIN_CONF, KUBELET_CONF];
    for master in spec.control_planes() {
        for path in kubeconfigs.iter().chain(&KubeadmJoin::MANIFESTS) {
            if stat::exists(spec.node(master).path(path))? {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

/// The cluster file may already name the external etcd to which a running cluster has yet to move.
fn is_any_master_stacked(spec: &Cluster) -> Result<bool, FileError> {
    for master in spec.control_planes() {
        if stat::exists(spec.node(master).path(ETCD_MANIFEST))? {
            return Ok(true);
        }
    }
    Ok(false)
}

fn data_left(spec: &Cluster, master: &MemberSpec) -> Refusal {
    let (name, directory) = (&master.name, spec.data_dir(&master.name).display());
    let what = format!("no master is set up, but {directory} on {name} is not empty");
    let fix = format!(
        "on {name}, move its contents elsewhere, and keep them: they may be newer than the backup"
    );
    Refusal::new(RefusalId::DataDirOccupied, what, fix)
}

pub(super) fn cluster_of(state: &DataDirState) -> Option<ClusterId> {
    match state {
        DataDirState::Member { cluster_id, .. } => Some(*cluster_id),
        _ => None,
    }
}

impl Marker {
    fn location(spec: &Cluster) -> Option<(&MemberSpec, PathBuf)> {
        match spec.control_planes().next() {
            Some(master) => Some((master, ON_MASTER.into())),
            None => {
                let path = Path::new(HOST_STATE).join("rebuild.json");
                Some((spec.etcd_members().next()?, path))
            }
        }
    }

    fn read(spec: &Cluster) -> Result<Option<Self>, FileError> {
        let Some((member, path)) = Self::location(spec) else {
            return Ok(None);
        };
        let bytes = spec.node(member).read(&path)?;
        Ok(bytes.and_then(|bytes| Self::parse(&bytes)))
    }

    fn parse(bytes: &[u8]) -> Option<Self> {
        let document: Value = serde_json::from_slice(bytes).ok()?;
        Some(Self {
            snapshot_sha256: document["snapshotSha256"].as_str()?.to_owned(),
            first_revision: document["firstRevision"].as_i64()?,
            cluster_id: serde_json::from_value(document["clusterId"].clone()).ok()?,
            keeps_masters: document["keepsMasters"] == true,
            is_serving: document["serving"].as_bool()?,
        })
    }

    fn text(&self) -> String {
        let document = json!({
            "snapshotSha256": self.snapshot_sha256,
            "firstRevision": self.first_revision,
            "clusterId": self.cluster_id,
            "keepsMasters": self.keeps_masters,
            "serving": self.is_serving,
        });
        format!("{document:#}\n")
    }

    /// Returns the step that writes it, unless the host has it.
    pub(super) fn step(&self, spec: &Cluster) -> Result<Option<Step>, FileError> {
        let Some((member, path)) = Self::location(spec) else {
            return Ok(None);
        };
        write(spec, member, "the state of the rebuild", path, self.text())
    }
}

/// Returns the step that gives a host a small record, unless it has that already.
pub(super) fn write(
    spec: &Cluster,
    member: &MemberSpec,
    what: &str,
    path: PathBuf,
    contents: String,
) -> Result<Option<Step>, FileError> {
    let present = spec.node(member).read(&path)?;
    if present.as_deref() == Some(contents.as_bytes()) {
        return Ok(None);
    }
    let write = WriteFile {
        what: what.to_owned(),
        path,
        mode: 0o600,
        contents,
        expect: present
            .as_deref()
            .map_or(FileExpectation::Absent, FileExpectation::of),
        starts: None,
    };
    Ok(Some(Step::new(&member.name, Action::WriteFile(write))))
}

#[cfg(test)]
mod tests {
    use etcdha_host::files;
    use etcdha_model::ClusterSpec;

    use super::*;

    #[test]
    fn a_host_whose_manifest_is_set_aside_is_bare_only_without_its_certificates() {
        let root = tempfile::tempdir().unwrap();
        let file = format!(
            "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: prod\netcd: {{version: 3.5.16}}\n\
             members: [{{name: m1, address: 203.0.113.1, root: {}}}]\n",
            root.path().display()
        );
        let spec = Cluster::from(ClusterSpec::parse(&file).unwrap().spec);
        let write = |directory: &str, name: &str, text: &str| {
            let directory = root.path().join(directory);
            files::ensure_dir(&directory, 0o755).unwrap();
            files::write_atomic(directory.join(name), text.as_bytes(), 0o600).unwrap();
        };
        let is_lost = || find(&spec, Path::new("/backups")).unwrap().is_some();
        let manifest = "apiVersion: v1\nkind: Pod\nmetadata: {name: etcd}\nspec:\n  containers:\n  \
                        - {name: etcd, command: [etcd, --name=m1, --cert-file=/pki/etcd.crt], \
                        volumeMounts: [{name: pki, mountPath: /pki}]}\n  \
                        volumes: [{name: pki, hostPath: {path: /pki}}]\n";
        write("backups/set-aside", "etcd.yaml", manifest);
        assert!(is_lost());
        write("pki", "etcd.crt", "");
        assert!(!is_lost());
    }

    #[test]
    fn a_marker_reads_back() {
        for cluster_id in [None, Some(ClusterId(u64::MAX))] {
            let marker = Marker {
                snapshot_sha256: "ab".into(),
                first_revision: i64::MAX,
                cluster_id,
                keeps_masters: cluster_id.is_some(),
                is_serving: false,
            };
            assert_eq!(Marker::parse(marker.text().as_bytes()), Some(marker));
        }
        assert_eq!(Marker::parse(b"{}"), None);
    }
}
