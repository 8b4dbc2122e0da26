//! The parameters of a rebuild, and what the backup knows better than the cluster file.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use etcdha_formats::snapshot::saved_files::{FilePurpose, Origin};
use etcdha_inventory::Inventory;
use etcdha_inventory::backup_files::{OpenedFiles, service_account_warning};
use etcdha_inventory::nodes::NameUse;
use etcdha_inventory::rebuilding::Rebuilding;
use etcdha_inventory::remains::marker_location;
use etcdha_inventory::restoring::BackupDetails;
use etcdha_model::{ClusterSpec, MemberSpec, NodeName, Refusal, RefusalId, Topology};
use etcdha_pki::key_beside;
use etcdha_steps::MARK;

use super::{CaPlace, ClusterFileContents, Lost, NewKeys, cluster_file, files, member_files};
use crate::commands::apply::defaults::{Defaults, UNAUTHORIZED};
use crate::commands::apply::endpoint::default_endpoint;
use crate::commands::apply::newcomers::successor::OldMaster;
use crate::commands::apply::preflight::topology_differs;
use crate::commands::restore::disk::Disk;
use crate::commands::restore::old_master;

#[derive(Clone)]
pub struct RebuildRequest {
    pub spec: ClusterSpec,
    pub cluster_file: ClusterFileContents,
    /// The absolute path of that file.
    pub cluster_file_path: PathBuf,
    /// The state of the hosts.
    pub lost: Lost,
    /// The snapshot's name, as the operator gave it.
    pub snapshot: PathBuf,
    pub details: BackupDetails,
    pub backup: Arc<OpenedFiles>,
    pub files_from: FilesFrom,
    /// Whether to accept a snapshot without a correct digest.
    pub skip_hash_check: bool,
    /// Whether to accept a snapshot of a newer release of etcd.
    pub allow_newer: bool,
    pub wait_seconds: u64,
    /// The master in the backup, if masters are rebuilt. [`Self::adopt_old_master`] sets it.
    pub old_master: Option<OldMaster>,
    /// It is `None` if etcd's CA is not put back.
    pub ca_place: Option<CaPlace>,
}

/// Where the files of a rebuild come from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FilesFrom {
    /// They were saved with the snapshot.
    Backup,
    /// They were saved with another snapshot, and have yet to be compared with this one.
    OtherBackup,
    /// They were put together from the snapshot and the operator's keys. These keys are lost.
    Operator(NewKeys),
}

/// The paths that the planner asks about.
#[derive(Default)]
pub struct PathsToExamine {
    pub on_hosts: BTreeMap<NodeName, BTreeSet<PathBuf>>,
    pub on_operator: BTreeSet<PathBuf>,
}

impl RebuildRequest {
    /// Gives the cluster the releases of the master in the backup, and remembers the lost masters.
    /// Returns warnings.
    ///
    /// # Errors
    /// The backup has no usable master, or that had another topology.
    pub fn adopt_old_master(&mut self) -> Result<Vec<String>, Refusal> {
        if self.spec.control_planes().next().is_none() || self.lost.keeps_masters() {
            return Ok(Vec::new());
        }
        let old = old_master::read(&self.backup)?;
        // A stacked master may have been without its member when the backup was saved.
        let saved = cluster_file::saved(&self.backup);
        let was_stacked =
            old.etcd.is_some() || saved.is_some_and(|it| it.topology == Topology::Stacked);
        if was_stacked != (self.spec.topology == Topology::Stacked) {
            return Err(topology_differs("the backup"));
        }
        old_master::adopt_releases(&mut self.spec, &old);
        let former = cluster_file::former_members(&self.backup, self.spec.topology);
        cluster_file::add_lost_masters(&mut self.spec, &former);
        // The restored data has the add-ons.
        self.spec.addons.clear();
        if self.has_new_ca() {
            // They can't join before they are reset, and that stops their pods.
            self.spec.members.retain(|member| !member.is_worker());
        }
        self.old_master = Some(old);
        let warnings = [
            files::foreign_pods(&self.backup),
            service_account_warning(&self.backup),
        ];
        Ok(warnings.into_iter().flatten().collect())
    }

    /// Adds an endpoint if the nodes could not find the new masters otherwise. `declared` is what the
    /// endpoint in the cluster file stands for.
    ///
    /// # Errors
    /// The cluster file can't be edited.
    pub fn add_endpoint(&mut self, declared: NameUse) -> Result<(), Refusal> {
        let Some((old, (endpoint, vip))) = self
            .old_master
            .as_ref()
            .zip(default_endpoint(&self.spec, declared))
        else {
            return Ok(());
        };
        let anonymous = old.pods.first().and_then(|pod| pod.flag("anonymous-auth"));
        let accepted = &self.spec.frontend.accept;
        let lacks_code = anonymous == Some("false") && !accepted.contains(&UNAUTHORIZED);
        let defaults = Defaults {
            accept: lacks_code.then(|| [accepted.as_slice(), &[UNAUTHORIZED]].concat()),
            endpoint: Some((endpoint.clone(), vip)),
            ..Defaults::default()
        };
        self.cluster_file.text = defaults.edited(&self.cluster_file.text).ok_or_else(|| {
            let what = "the endpoint can't be added to the cluster file";
            let fix =
                format!("set apiserver.controlPlaneEndpoint: {endpoint}, frontend.vip: {vip}");
            Refusal::new(RefusalId::EndpointByHand, what, fix)
        })?;
        defaults.set(&mut self.spec);
        Ok(())
    }

    /// Declares the files that the old members shared, if the members are rebuilt. Returns notes.
    ///
    /// # Errors
    /// The cluster file can't be edited.
    pub fn add_member_flags(&mut self) -> Result<Vec<String>, Refusal> {
        if self.lost.keeps_data() || self.lost.rebuilt_from().is_some() {
            return Ok(Vec::new());
        }
        let issues_certificates = self.issues_etcd_certificates();
        let text = &mut self.cluster_file.text;
        member_files::declare(&mut self.spec, text, &self.backup, issues_certificates)
    }

    /// Returns true if Kubernetes gets a CA that no node of the lost cluster trusts.
    pub fn has_new_ca(&self) -> bool {
        matches!(&self.files_from, FilesFrom::Operator(new) if new.has_kubernetes_ca())
    }

    /// Returns true if there is a CA for etcd's certificates, or one is going to be made.
    pub fn issues_etcd_certificates(&self) -> bool {
        let is_supplied = matches!(self.files_from, FilesFrom::Operator(_));
        self.backup.etcd_ca().is_some() || (is_supplied && self.spec.etcd.has_tls())
    }

    /// Returns the first master if it has yet to be set up.
    pub fn bare_master(&self) -> Option<&MemberSpec> {
        let is_due = self.old_master.is_some() && !self.lost.has_master;
        self.spec.control_planes().next().filter(|_| is_due)
    }

    /// Returns the old master with a kubelet that names no path which `first` lacks.
    ///
    /// # Errors
    /// Such a path has no substitute.
    pub fn adapted(
        &self,
        old: &OldMaster,
        first: &MemberSpec,
        inventory: &Inventory,
    ) -> Result<OldMaster, Refusal> {
        let disk = Disk::of(inventory, &first.name)?;
        let mut lacking = Vec::new();
        for path in old.kubelet_paths() {
            let mut saved = self.backup.of(Origin::Master);
            let is_restored =
                saved.any(|it| it.path == Path::new(path) && it.purpose != FilePurpose::Model);
            if !is_restored && !disk.exists(Path::new(path))? {
                lacking.push(path);
            }
        }
        old.without_paths(first, &lacking)
    }

    pub fn paths_to_examine(&self, facts: &Rebuilding) -> PathsToExamine {
        let spec = &self.spec;
        let mut paths = PathsToExamine {
            on_operator: self
                .cluster_file
                .named_paths(&self.cluster_file_path, &self.backup),
            ..PathsToExamine::default()
        };
        let mut add = |name: &NodeName, more: Vec<PathBuf>| {
            paths.on_hosts.entry(name.clone()).or_default().extend(more);
        };
        let first_hosts = [
            (Origin::Master, spec.control_planes().next()),
            (Origin::Etcd, spec.etcd_members().next()),
        ];
        for (origin, first) in first_hosts {
            if let Some((saved, first)) = self.backup.saved.host(origin).zip(first) {
                add(
                    &first.name,
                    saved
                        .missing_files
                        .iter()
                        .map(|file| file.path.clone())
                        .collect(),
                );
            }
        }
        if let Some((first, saved)) = self
            .bare_master()
            .zip(self.backup.saved.host(Origin::Master))
        {
            add(
                &first.name,
                saved.files.iter().map(|file| file.path.clone()).collect(),
            );
            add(&first.name, saved.sockets.clone());
            add(&first.name, files::own_certificates(self));
            let for_kubeadm = files::moved_signers(&self.backup).into_iter();
            add(&first.name, for_kubeadm.map(|(usual, _)| usual).collect());
            let of_kubelet = self.old_master.iter().flat_map(OldMaster::kubelet_paths);
            add(&first.name, of_kubelet.map(PathBuf::from).collect());
        }
        // The processes of these masters are needed.
        for master in spec.control_planes().filter(|_| self.lost.keeps_masters()) {
            add(&master.name, Vec::new());
        }
        for member in spec.etcd_members().filter(|_| !self.lost.keeps_data()) {
            let named = member_files::named_files(spec, member).into_keys();
            add(
                &member.name,
                named.flat_map(|path| [key_beside(&path), path]).collect(),
            );
        }
        for (name, directory) in &facts.backup_dirs {
            add(name, vec![directory.join(MARK)]);
        }
        if let Some((holder, path)) = marker_location(spec) {
            add(&holder.name, vec![path]);
        }
        if let Some(place) = &self.ca_place {
            let all = [&place.paths[..], &[place.rotation_file()]].concat();
            match &place.holder {
                Some(name) => add(name, all),
                None => paths.on_operator.extend(all),
            }
        }
        paths
    }
}
