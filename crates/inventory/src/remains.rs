//! What is left on the host of a member or a master: its files, its data and its processes.
//!
//! The repair after a loss is chosen from these facts.

use std::collections::BTreeSet;
use std::fmt;
use std::path::{Path, PathBuf};

use etcdha_formats::snapshot::StoredCluster;
use etcdha_manifest::kubeadm::component::{Component, ComponentPod};
use etcdha_model::host::HOST_STATE;
use etcdha_model::{ClusterId, ClusterSpec, MemberId, MemberSpec};
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

/// What is left on one host.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Remains {
    /// It is `None` unless the cluster file gives the node a member.
    pub member: Option<MemberRemains>,
    /// It is `None` unless the cluster file gives the node a control plane.
    pub master: Option<MasterRemains>,
    /// True if a restore has taken its manifests away on purpose.
    pub has_manifests_aside: bool,
    /// The record of a rebuild. Only the first host of the cluster file has one.
    pub rebuild: Option<RebuildMarker>,
}

/// What is left of a member.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct MemberRemains {
    pub start_files: StartFiles,
    /// The certificates and other files that its flags name, and that the host lacks.
    pub lost_files: BTreeSet<PathBuf>,
    /// The data directory that its files name, or else the cluster file.
    pub directory: PathBuf,
    pub data: MemberData,
    /// The member and the cluster that its log belongs to.
    pub owner: Option<(MemberId, ClusterId)>,
    /// What its database says, if that can be read.
    pub stored: Option<StoredCluster>,
    /// True if an etcd has that database open.
    pub runs: bool,
    /// True if etcdha can and may start etcd there.
    pub is_controlled: bool,
    /// The data directories on the host's disks. They are searched for only if the member has lost its
    /// data, or the files that said where it is.
    pub found: Vec<FoundData>,
    /// The directories `member` that somebody has renamed, or moved beside its data directory, as in
    /// `member.bak` and `etcd.old/member`. Here `directory` is the path of that directory itself.
    pub renamed: Vec<FoundData>,
}

/// The state of the manifest, or of the files of the service, that start a member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum StartFiles {
    Present,
    /// A restore has taken the manifest away, and the certificates that it names are still there.
    SetAside,
    /// The unit is there, but not the file with its settings.
    Incomplete,
    #[default]
    Missing,
}

/// What a member's data directory holds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum MemberData {
    /// It is missing or empty.
    #[default]
    Empty,
    /// It has a database and a log, and no damage is known.
    Intact,
    /// It has writes, but etcd can't start on it for this reason.
    Damaged(String),
    /// It has other files, or those that etcd makes before it gives up on an emptied disk.
    WithoutWrites,
}

impl MemberRemains {
    /// Returns true if a recovery may find writes in its data directory.
    pub fn has_writes(&self) -> bool {
        matches!(self.data, MemberData::Intact | MemberData::Damaged(_))
    }

    /// Returns true if etcd could be started there, once a manifest that was set aside is back.
    pub fn has_all_files(&self) -> bool {
        matches!(self.start_files, StartFiles::Present | StartFiles::SetAside)
            && self.lost_files.is_empty()
    }
}

/// What could be read of a data directory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct FoundData {
    pub directory: PathBuf,
    /// The device and the inode of its database, which a link or a second mount does not change.
    pub file: (u64, u64),
    pub modified: Option<Timestamp>,
    pub stored: Option<StoredCluster>,
    /// The member that its log names.
    pub owner: Option<(MemberId, ClusterId)>,
}

impl fmt::Display for FoundData {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (", self.directory.display())?;
        match &self.stored {
            Some(stored) => write!(f, "raft index {}", stored.index)?,
            None => f.write_str("its database can't be read")?,
        }
        if let Some(time) = self.modified {
            write!(f, ", modified at {time:.0}")?;
        }
        f.write_str(")")
    }
}

/// What is left of a control plane.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct MasterRemains {
    pub installation: Installation,
    /// True if kubeadm has configured its kubelet, which outlasts the loss of `/etc/kubernetes`.
    pub has_kubelet: bool,
    /// True if it has a pod of the control plane, or the kubeconfig of one.
    pub has_control_plane: bool,
    /// True if it has kubeadm's manifest of etcd, whatever the cluster file says.
    pub has_etcd_manifest: bool,
    /// The pods whose manifests it has.
    #[serde(skip)]
    pub pods: Vec<ComponentPod>,
    /// kubeadm's directory for certificates.
    pub certificates_dir: PathBuf,
    pub lost_manifests: Vec<Component>,
    /// The kubeconfigs that it lacks, and the files that its remaining manifests name in vain.
    pub lost_files: BTreeSet<PathBuf>,
    /// Those of them without which its apiserver can't start.
    pub lost_by_apiserver: BTreeSet<PathBuf>,
    /// The programs that run there, among etcd and the three components.
    pub programs: Vec<RunningProgram>,
}

/// How far kubeadm has set a master up.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Installation {
    /// It has no manifest of the control plane, and no kubeconfig of the kubelet or an administrator.
    #[default]
    Bare,
    Partial,
    /// It has an administrator's kubeconfig, and no `kubeadm init` of etcdha's is unfinished.
    Finished,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct RunningProgram {
    pub name: String,
    /// The directories and files that it still sees, although they were deleted on the host.
    pub deleted_mounts: Vec<PathBuf>,
}

/// The record of a rebuild on a master. `kubeadm reset` deletes it together with the certificates.
const MARKER_ON_MASTER: &str = "/etc/kubernetes/pki/.etcdha-rebuild";

/// Returns the node that keeps the record of a rebuild, and the path there.
pub fn marker_location(spec: &ClusterSpec) -> Option<(&MemberSpec, PathBuf)> {
    if let Some(master) = spec.control_planes().next() {
        return Some((master, MARKER_ON_MASTER.into()));
    }
    let path = Path::new(HOST_STATE).join("rebuild.json");
    Some((spec.etcd_members().next()?, path))
}

/// What a rebuild has decided before it wrote any data. Without this record, that data could not be
/// told from what is left of the lost cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RebuildMarker {
    pub snapshot_sha256: String,
    /// No object of the cluster had this revision or a later one before the rebuild.
    pub first_revision: i64,
    /// The ID of the restored etcd, or `None` if the data of an external one is kept.
    pub cluster_id: Option<ClusterId>,
    /// True if only an external etcd was lost.
    #[serde(default)]
    pub keeps_masters: bool,
    /// True once etcd and the first master have served. It says nothing about the present.
    #[serde(rename = "serving")]
    pub has_served: bool,
}

impl RebuildMarker {
    /// Returns `None` for a damaged file.
    pub fn parse(bytes: &[u8]) -> Option<Self> {
        serde_json::from_slice(bytes).ok()
    }

    /// Returns the contents of its file.
    pub fn text(&self) -> String {
        format!("{:#}\n", serde_json::json!(self))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_marker_reads_back() {
        for cluster_id in [None, Some(ClusterId(u64::MAX))] {
            let marker = RebuildMarker {
                snapshot_sha256: "ab".into(),
                first_revision: i64::MAX,
                cluster_id,
                keeps_masters: cluster_id.is_some(),
                has_served: false,
            };
            assert_eq!(RebuildMarker::parse(marker.text().as_bytes()), Some(marker));
        }
        assert_eq!(RebuildMarker::parse(b"{}"), None);
    }

    #[test]
    fn the_marker_of_an_earlier_release_is_read() {
        let text = br#"{"snapshotSha256":"ab","firstRevision":7,"clusterId":null,"serving":true}"#;
        let marker = RebuildMarker::parse(text).unwrap();
        assert!(marker.has_served && !marker.keeps_masters);
    }
}
