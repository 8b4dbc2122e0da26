//! Finds out which keys sign a cluster's backups, without asking the store.
//!
//! The hosts may all be lost when that matters. So the commands that save or schedule backups leave
//! the digests of the public keys in the state directory, in one file for each cluster file.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};

use etcdha_formats::snapshot::saved_files::SavedFiles;
use etcdha_formats::snapshot::schedule::LastRun;
use etcdha_host::files::{self, FileError};
use etcdha_host::node::Node;
use etcdha_host::{HostPath, parallel_map};
use etcdha_inventory::Part;
use etcdha_inventory::backup_files::{KUBERNETES_SIGNER, KnownKeys, key_id};
use etcdha_manifest::snapshot_job::STATUS_DIR;
use etcdha_model::request::Key;
use etcdha_model::{MemberSpec, PkiSpec};
use etcdha_pki::inspect;
use etcdha_planner::member_files::ca_in;
use etcdha_steps::{Action, Plan, RecordPart, RecordRotation, StorePart};

use crate::Cluster;
use crate::hosts::ca_location::ca_files;
use crate::hosts::identity;
use crate::hosts::survey::Survey;

type Keys = BTreeMap<String, BTreeSet<String>>;

/// The file in which this machine remembers the keys of one cluster.
pub struct KeyMemory(PathBuf);

impl KeyMemory {
    /// Returns the one for a cluster file, which need not exist. The cluster's name would not do,
    /// because kubeadm gives all clusters the same.
    pub fn of(cluster_file: &Path, state: &Path) -> Self {
        let path = std::path::absolute(cluster_file).unwrap_or_else(|_| cluster_file.to_owned());
        let directory = path.parent().and_then(|it| it.canonicalize().ok());
        let path = directory
            .zip(path.file_name())
            .map_or(path.clone(), |(it, name)| it.join(name));
        let digest = etcdha_steps::sha256(path.as_os_str().as_encoded_bytes());
        Self(state.join("signers").join(format!("{digest:.16}.json")))
    }

    /// Returns what is remembered.
    ///
    /// # Errors
    /// The file exists and can't be read.
    pub fn read(&self) -> Result<KnownKeys, FileError> {
        let bytes = files::read_optional(&self.0)?;
        let known = bytes
            .map(|bytes| serde_json::from_slice(&bytes))
            .transpose();
        Ok(known
            .map_err(|error| self.error("read", error))?
            .unwrap_or_default())
    }

    /// Records the keys that the cluster has now, and whether its jobs sign.
    ///
    /// # Errors
    /// The file can't be read or written.
    pub fn update(&self, spec: &Cluster) -> Result<(), FileError> {
        self.update_with(spec, Keys::new())
    }

    /// Records the keys of the CAs that a plan is about to install. Backups are signed with them from
    /// then on, and the hosts may be lost before the command ends.
    ///
    /// # Errors
    /// The file can't be read or written.
    pub(crate) fn expect(&self, spec: &Cluster, plan: &Plan) -> Result<(), FileError> {
        let coming = plan.steps.iter().filter_map(|step| new_ca(&step.action));
        let coming = Keys::from_iter(coming.map(|(signer, pem)| (signer.to_owned(), keys_in(pem))));
        if coming.is_empty() {
            return Ok(());
        }
        self.update_with(spec, coming)
    }

    fn update_with(&self, spec: &Cluster, coming: Keys) -> Result<(), FileError> {
        let before = self.read()?;
        let _observation = Survey::of(&[Part::Schedules]).begin(spec);
        let (mut known, mut keys) = (before.clone(), keys_of(spec, spec.all_but_workers()));
        for (signer, more) in coming {
            keys.entry(signer).or_default().extend(more);
        }
        known.replace(keys);
        known.jobs_sign = do_jobs_sign(spec).unwrap_or(before.jobs_sign);
        if known == before {
            return Ok(());
        }
        let text = serde_json::to_vec_pretty(&known).map_err(|error| self.error("write", error))?;
        files::ensure_dir(self.0.parent().unwrap_or(&self.0), 0o700)?;
        files::write_atomic(&self.0, &text, 0o600)
    }

    fn error(&self, action: &'static str, error: serde_json::Error) -> FileError {
        HostPath::from(&self.0).error(action, io::Error::other(error))
    }
}

/// Makes the reads of [`KeyMemory::update`] in a survey.
pub(crate) fn read_ahead(spec: &Cluster) {
    keys_of(spec, spec.all_but_workers());
    do_jobs_sign(spec);
}

/// Returns the purpose and the certificate of the CA that a step brings.
fn new_ca(action: &Action) -> Option<(&'static str, &[u8])> {
    match action {
        Action::StoreCa(store) if matches!(store.part, StorePart::Install { .. }) => {
            Some((SavedFiles::ETCD_SIGNER, &store.text.get()?.0))
        }
        Action::RecordRotation(RecordRotation {
            part: RecordPart::Begin { record, .. },
            ..
        }) => {
            let ca = record.get()?.authorities.get(&Key::Ca)?;
            Some((KUBERNETES_SIGNER, ca.new.as_bytes()))
        }
        _ => None,
    }
}

/// Adds the CA that the cluster file names, and the CAs of the nodes that have survived.
pub fn add_surviving(known: &mut KnownKeys, spec: &Cluster) {
    for (signer, keys) in keys_of(spec, spec.members.iter()) {
        // A host that was away during a rotation must not make a replaced key count again.
        let keys = Vec::from_iter(keys.difference(&known.former).cloned());
        known.current.entry(signer).or_default().extend(keys);
    }
}

/// Identifies the keys of the certificates in a file.
pub(super) fn keys_in(bundle: &[u8]) -> BTreeSet<String> {
    let file = inspect::read(bundle);
    let keys = file
        .certificates()
        .filter_map(|it| it.public_key.spki_der.as_deref());
    keys.map(key_id).collect()
}

/// A file that can't be read proves nothing, and is left out.
fn keys_of<'a>(spec: &'a Cluster, members: impl Iterator<Item = &'a MemberSpec>) -> Keys {
    let read = |signer: &'static str, path: HostPath| {
        (signer, keys_in(&files::read(path).unwrap_or_default()))
    };
    let has_masters = spec.control_planes().next().is_some();
    let found = parallel_map(Vec::from_iter(members), |member| {
        let (node, mut found) = (spec.node(member), Vec::new());
        if identity::ensure(spec, [member]).is_err() {
            return found;
        }
        if !member.is_worker() {
            found.push(read(
                SavedFiles::ETCD_SIGNER,
                node.path(ca_in(&spec.pki.host_dir, spec)),
            ));
        }
        if has_masters {
            found.push(read(
                KUBERNETES_SIGNER,
                node.path(PkiSpec::KUBEADM_DIR).join("ca.crt"),
            ));
        }
        found
    });
    let named = read(
        SavedFiles::ETCD_SIGNER,
        spec.hosts.resolve(&ca_files(&spec.pki).cert),
    );
    let mut keys = Keys::new();
    for (signer, found) in found.into_iter().flatten().chain([named]) {
        if !found.is_empty() {
            keys.entry(signer.to_owned()).or_default().extend(found);
        }
    }
    keys
}

/// Returns true if there are jobs, and the last snapshot of each is signed. Returns `None` if a host
/// can't be read.
fn do_jobs_sign(spec: &Cluster) -> Option<bool> {
    let found = parallel_map(spec.all_but_workers(), |member| {
        identity::ensure(spec, [member]).ok()?;
        last_saving_run(&spec.node(member)).ok()
    });
    let runs = found.into_iter().collect::<Option<Vec<_>>>()?;
    let mut runs = runs.into_iter().flatten().peekable();
    Some(runs.peek().is_some() && runs.all(|run| run.is_signed))
}

fn last_saving_run(node: &Node) -> Result<Option<LastRun>, FileError> {
    let (directory, mut runs) = (node.path(STATUS_DIR), Vec::new());
    for name in files::list(&directory)?
        .iter()
        .filter(|name| name.ends_with(".json"))
    {
        let bytes = files::read_optional(directory.join(name))?.unwrap_or_default();
        runs.extend(
            LastRun::parse(&bytes)
                .ok()
                .filter(|run| run.last_saved.is_some() || run.snapshot.is_some()),
        );
    }
    Ok(runs.into_iter().max_by_key(|run| run.finished_at))
}
