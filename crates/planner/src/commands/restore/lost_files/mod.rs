//! `restore` on hosts that have lost files but not their data: it puts those files back.
//!
//! [`Losses`] says which hosts are repaired. `sources.rs` finds who still has a master's files, and
//! `masters.rs` and `start.rs` plan for the masters. `external/` adds the hosts of an external etcd.
//! The phases are those of [`Phase`], and each is planned from the files that are there by then.
//!
//! Invariant: no step touches a data directory, and a member is started only on a host that has its
//! data.
//!
//! Each running master is read as a backup would read it, so masters and the backup are sources of
//! one kind, and the masters come first. A source's CAs must be those that the masters' remaining
//! files and kubeconfigs show.
//!
//! A container keeps seeing a directory that was deleted. Its mount table shows that, so a repeated
//! run knows what still has to restart.

mod external;
mod masters;
mod paths;
mod sources;
mod start;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use etcdha_inventory::Inventory;
use etcdha_inventory::backup_files::OpenedFiles;
use etcdha_inventory::repairing::{CaFile, Repairing};
use etcdha_model::{ClusterId, ClusterSpec, NodeName, Refusal, RefusalId, advice, some_of};
use etcdha_steps::{InitFiles, Plan, Step, Transient};
use external::ExternalRepair;
pub use masters::KubeadmModel;
pub use paths::paths_to_examine;
use sources::Sources;

use super::disk::Disk;
use crate::loss::data::ensure_last_used;
use crate::loss::lost_files::{COMMAND, Losses, QUORUM_PAUSES};
use crate::request::{Backup, SnapshotRequest, WorkflowRequest};
use crate::simulator::predict;

/// The parameters of a repair of lost files.
pub struct RepairRequest {
    pub spec: ClusterSpec,
    pub losses: Losses,
    pub backup: Option<Arc<OpenedFiles>>,
    /// The cluster that the backup's snapshot was saved from, if it has a record.
    pub saved_cluster: Option<ClusterId>,
    pub wait_seconds: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    SharedFiles,
    /// `certs gen` plans this phase, for the nodes of [`Repair::uncertified`].
    EtcdCertificates,
    OwnFiles,
    Start,
}

impl Phase {
    pub const ALL: [Self; 4] = [
        Self::SharedFiles,
        Self::EtcdCertificates,
        Self::OwnFiles,
        Self::Start,
    ];
}

/// What has been decided before the first change, and holds for all phases.
pub struct Repair {
    request: RepairRequest,
    sources: Sources,
    external: ExternalRepair,
    /// The certificate and the key with which etcd's certificates are signed.
    ca: [CaFile; 2],
    /// The master whose copy of that CA is used, and the paths there, if the named one is gone.
    pub ca_copy: Option<(NodeName, [PathBuf; 2])>,
}

impl Repair {
    /// Finds a source for every lost file.
    ///
    /// # Errors
    /// A file can't be had, or its source belongs to another cluster.
    pub fn new(
        request: RepairRequest,
        inventory: &Inventory,
        facts: &Repairing,
    ) -> Result<Self, Refusal> {
        let external = ExternalRepair::new(&request, inventory, facts)?;
        // A member may only seem to be removed, because the named directory is outdated.
        for master in request
            .losses
            .masters
            .iter()
            .filter(|it| it.lacks_etcd_manifest())
        {
            let host = inventory.host(&master.member.name);
            if let Some(own) = host.and_then(|host| host.remains.known()?.member.as_ref()) {
                ensure_last_used(&request.spec, &master.member, &own.directory, &own.found)?;
            }
        }
        let mut repair = Self {
            sources: Sources::new(&request, facts)?,
            request,
            external,
            ca: facts.ca_in_use.clone(),
            ca_copy: None,
        };
        repair.locate_etcd_ca(inventory)?;
        // A lost CA has to be refused now, although it is needed only after the first phase.
        let after_first_phase = predict(inventory.clone(), &repair.shared_files(inventory)?);
        repair.uncertified(&after_first_phase)?;
        Ok(repair)
    }

    /// Uses a master's copy of etcd's CA if the named one is gone. That copy may itself have to be
    /// put back first.
    fn locate_etcd_ca(&mut self, inventory: &Inventory) -> Result<(), Refusal> {
        let [_, key] = &self.ca;
        let Some(paths) = self.sources.etcd_ca_paths().filter(|_| !key.has_content) else {
            return Ok(());
        };
        let Some(name) = masters::uncertified(self, inventory)?.into_iter().next() else {
            return Ok(());
        };
        let disk = Disk::of(inventory, &name)?;
        self.ca = paths.clone().map(|path| CaFile {
            shown: disk.shown(&path).into(),
            on_node: Some((name.clone(), path)),
            has_content: false,
        });
        self.ca_copy = Some((name, paths.clone()));
        Ok(())
    }

    /// Plans the files that all masters, or all members, have in common.
    ///
    /// # Errors
    /// As for [`Repair::new`].
    pub fn shared_files(&self, inventory: &Inventory) -> Result<Vec<Step>, Refusal> {
        let mut steps = self.external.shared_files(inventory)?;
        for master in self.request.losses.repaired() {
            steps.extend(masters::shared_files(self, master, inventory)?);
        }
        Ok(steps)
    }

    /// Returns the nodes that need certificates for etcd, once the shared files are back.
    ///
    /// # Errors
    /// There are such nodes, and no CA to sign for them.
    pub fn uncertified(&self, inventory: &Inventory) -> Result<Vec<NodeName>, Refusal> {
        let mut nodes = Vec::from_iter(self.external.uncertified().cloned());
        nodes.extend(masters::uncertified(self, inventory)?);
        let Some(first) = nodes.first().filter(|_| !self.has_ca(inventory)) else {
            return Ok(nodes);
        };
        let [_, key] = &self.ca;
        let what = format!("the key of etcd's CA, {}", key.shown.display());
        if key.on_node.is_some() {
            return Err(not_available(first, &what, self.request.backup.is_some()));
        }
        let what = format!("{first} needs {what}, which is not on this machine");
        let fix = advice!(
            "put it there; {} gets it from a backup",
            SnapshotRequest::Extract
        );
        Err(Refusal::new(RefusalId::SharedFileMissing, what, fix))
    }

    fn has_ca(&self, inventory: &Inventory) -> bool {
        let is_back = |(node, path): &(NodeName, PathBuf)| {
            let has_content = Disk::of(inventory, node).and_then(|disk| disk.has_content(path));
            has_content.unwrap_or(false)
        };
        let mut files = self.ca.iter();
        files.all(|file| file.has_content || file.on_node.as_ref().is_some_and(is_back))
    }

    /// Returns true if `certs gen` can't plan before the shared files are back, because it lacks a CA
    /// or would find an empty file in its way.
    ///
    /// # Errors
    /// A file was not examined.
    pub fn delays_certificates(&self, inventory: &Inventory) -> Result<bool, Refusal> {
        Ok(!self.has_ca(inventory)
            || self.external.delays_certificates(inventory)?
            || masters::has_empty_etcd_file(self, inventory)?)
    }

    /// Returns a model for each master on which kubeadm has to write files.
    ///
    /// # Errors
    /// No master and no backup of this cluster can serve as one.
    pub fn kubeadm_models(&self, inventory: &Inventory) -> Result<Vec<KubeadmModel>, Refusal> {
        let mut models = Vec::new();
        for master in self.request.losses.repaired() {
            models.extend(masters::kubeadm_model(self, master, inventory)?);
        }
        Ok(models)
    }

    /// Plans the files that differ from host to host. `kubeadm` has the configuration that was
    /// rendered for each of [`Repair::kubeadm_models`].
    ///
    /// # Errors
    /// A lost manifest can't be written, or would expel the other members.
    pub fn own_files(
        &self,
        inventory: &Inventory,
        kubeadm: &BTreeMap<NodeName, Transient<InitFiles>>,
    ) -> Result<Vec<Step>, Refusal> {
        let mut steps = self.external.own_files(&self.request.spec);
        for master in self.request.losses.repaired() {
            let files = kubeadm.get(&master.member.name);
            steps.extend(masters::own_files(self, master, inventory, files)?);
        }
        Ok(steps)
    }

    /// Checks the files that the earlier phases have left, before this one is applied.
    ///
    /// # Errors
    /// A program would be enabled or ended although it could not start.
    pub fn ensure_ready_for(&self, phase: Phase, inventory: &Inventory) -> Result<(), Refusal> {
        match phase {
            Phase::SharedFiles | Phase::EtcdCertificates => Ok(()),
            Phase::OwnFiles => self
                .external
                .ensure_startable(&self.request.spec, inventory),
            Phase::Start => masters::ensure_complete(self, inventory),
        }
    }

    /// Plans the restarts, and the waits that prove that the programs serve.
    ///
    /// # Errors
    /// A member would expel the others when it starts.
    pub fn start(&self, inventory: &Inventory) -> Result<Vec<Step>, Refusal> {
        let mut steps = self.external.start(&self.request, inventory)?;
        steps.extend(start::start(self, inventory)?);
        Ok(steps)
    }

    pub fn headline(&self, phase: Phase) -> &'static str {
        match phase {
            Phase::SharedFiles => "put the shared files back",
            Phase::EtcdCertificates => "issue etcd's certificates",
            Phase::OwnFiles => "set up each host's own files",
            Phase::Start if self.masters().is_empty() => "let etcd serve again",
            Phase::Start => "start the control plane",
        }
    }

    /// Adds what the operator has to know to the plan of all phases.
    pub fn describe(&self, plan: &mut Plan) {
        COMMAND.clone_into(&mut plan.command);
        let RepairRequest { spec, losses, .. } = &self.request;
        plan.headline = format!("put back the lost files of cluster {}", spec.name);
        if !plan.is_empty() {
            plan.differences = [self.external.sentences(), losses.sentences()].concat();
            plan.differences.push(
                "etcd's data is left alone. To replace it with a backup, add --replace-running."
                    .to_owned(),
            );
        }
        plan.notes.extend(self.warnings());
    }

    /// The masters that get files, or whose programs restart to see them.
    pub fn masters(&self) -> Vec<NodeName> {
        let repaired = self.request.losses.repaired();
        repaired.map(|master| master.member.name.clone()).collect()
    }

    /// The same for the hosts of an external etcd.
    pub fn members(&self) -> Vec<NodeName> {
        self.external.names()
    }

    /// What is going to remain wrong.
    pub fn problems(&self) -> Vec<String> {
        self.external.problems.clone()
    }

    /// What to report if the cluster does not work afterwards. It may work all the same, with members
    /// whose hosts were not read.
    pub fn quorum_problem(&self) -> Option<String> {
        self.stays_without_quorum().then_some(format!(
            "too few members are known to run for a quorum, so those that were repaired \
                 could not be tried; fix: start the others, or if their data is lost, run {}",
            WorkflowRequest::recover()
        ))
    }

    fn stays_without_quorum(&self) -> bool {
        self.request.losses.stays_without_quorum() || self.external.stays_without_quorum()
    }

    fn warnings(&self) -> Vec<String> {
        let removed = self.request.losses.removed().chain(&self.external.removed);
        let mut warnings = Vec::from_iter(removed.map(|name| {
            format!("{name} is left alone, because its member was removed from the cluster.")
        }));
        warnings.extend(self.request.losses.quorum_warning());
        if self.external.interrupts_quorum() {
            warnings.push(QUORUM_PAUSES.to_owned());
        }
        let unreachable = some_of(self.request.losses.unreachable.iter().map(NodeName::as_str));
        if !unreachable.is_empty() {
            warnings.push(format!(
                "These hosts were not checked, because etcdha can't reach them by ssh or may not \
                 start etcd there: {unreachable}."
            ));
        }
        warnings.extend(self.lost_ca_key());
        warnings
    }

    /// An external etcd runs without the key of its CA, so its loss alone is no reason to refuse.
    fn lost_ca_key(&self) -> Option<String> {
        let [_, key] = &self.ca;
        let stays_lost = self.request.spec.pki.ca.is_some()
            && !self.request.losses.members.is_empty()
            && !key.has_content
            && !self.external.restores(key);
        stays_lost.then(|| {
            format!(
                "The key of etcd's CA is not at {}, and is not put back, so no certificate can \
                 be renewed. To get it from a backup, run {}.",
                key.shown.display(),
                SnapshotRequest::Extract
            )
        })
    }
}

/// Returns the refusal for something that neither another host nor the backup has.
fn not_available(host: &NodeName, what: &str, has_backup: bool) -> Refusal {
    let (sources, fix) = if has_backup {
        (
            "neither another host nor the backup has",
            "name another backup, or put your own copy back".into(),
        )
    } else {
        (
            "no other host has",
            advice!(
                "name a backup that was saved with a recipient: {}; without one, see \
                 docs/emergency/restore.md#a-host-has-lost-files",
                WorkflowRequest::RestoreFiles(Some(Backup::with_files()))
            ),
        )
    };
    let what = format!("{host} needs {what}, which {sources}");
    Refusal::new(RefusalId::SharedFileMissing, what, fix)
}

fn still_lacks(host: &NodeName, path: &Path) -> Refusal {
    let what = format!("{host} still lacks {}", path.display());
    let fix = "put that file there, and run this command again";
    Refusal::new(RefusalId::SharedFileMissing, what, fix)
}
