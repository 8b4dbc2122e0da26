//! `restore` on bare hosts: rebuilds a lost cluster from a backup.
//!
//! It is the creation of a cluster with three differences: the CAs and keys come from the backup,
//! etcd starts on the snapshot, and kubeadm leaves the objects in it alone. Once the first master
//! serves, `apply` does the rest. `target.rs` decides whether the hosts are bare, `phase.rs` has the
//! order, and each other file plans one part.
//!
//! - The saved manifests are the model for the new pods, as a running master's are in `apply`.
//! - The files are decrypted in memory on the operator's machine, because the key is there.
//! - A marker on the first host names the restored etcd's ID before any data is written. It tells the
//!   data of an interrupted rebuild from what is left of the lost cluster.
//! - An external etcd and its masters are lost separately. An etcd is kept only if it has at least
//!   the backup's revision, and masters that are kept only have their apiservers restarted.
//! - A Node's status comes from the snapshot. So a node has reported only if its Lease has a new
//!   revision.

mod cluster_file;
mod data;
mod files;
mod kept_masters;
mod kubeadm_config;
mod member_files;
mod new_keys;
mod nodes;
mod old_hosts;
mod phase;
mod request;
mod target;

pub use cluster_file::{ClusterFileContents, NewHost, with_hosts};
pub use data::{key_prefix, member_restore, readable, restored_members};
use etcdha_inventory::Inventory;
use etcdha_inventory::nodes::Resolved;
use etcdha_inventory::rebuilding::Rebuilding;
use etcdha_inventory::remains::{RebuildMarker, marker_location};
use etcdha_model::{Refusal, RefusalId, counted, some_of};
use etcdha_steps::{Action, DataReplacement, InitPart, KubeadmInit, Plan, Step};
pub use files::{CaPlace, place_ca};
pub use kubeadm_config::has_replaced_members;
pub(super) use member_files::files_of_members;
pub use new_keys::NewKeys;
pub use nodes::model_node;
pub use old_hosts::{ensure_silent, former_ports};
pub use phase::Phase;
pub use request::{FilesFrom, PathsToExamine, RebuildRequest};
pub use target::{COMMAND, Lost, LostPart, Target, decide, target};

use super::disk::Disk;
use crate::commands::apply::external_etcd;
use crate::commands::apply::stage::of_steps;
use crate::guards::known::not_collected;
use crate::request::WorkflowRequest;

/// What has been decided before the first change, and holds for all phases.
pub struct Rebuild {
    pub request: RebuildRequest,
    pub marker: RebuildMarker,
}

/// Checks that a cluster could work with this backup. It comes before the checks of the hosts, because
/// those are of no use with another backup.
///
/// # Errors
/// The backup lacks something, or does not suit what is kept.
pub fn check_backup(
    request: &RebuildRequest,
    inventory: &Inventory,
    facts: &Rebuilding,
) -> Result<(), Refusal> {
    let RebuildRequest {
        spec, backup, lost, ..
    } = request;
    let snapshot = &facts.snapshot;
    files::ensure_complete(spec, backup, &snapshot.summary.encryption_keys, inventory)?;
    if request.files_from == FilesFrom::OtherBackup {
        files::ensure_same_ca(backup, snapshot)?;
    }
    if !lost.keeps_data() {
        data::ensure_fits(spec, snapshot, request.old_master.as_ref())?;
    }
    if lost.keeps_masters() {
        kept_masters::check(request, facts)?;
    }
    Ok(())
}

/// Refuses a new master on which the cluster's endpoint does not resolve. The name may have been only in
/// `/etc/hosts` of the lost hosts. kubeadm would succeed, and kubectl and kube-proxy would not work.
///
/// # Errors
/// `host-unfit`.
pub fn ensure_endpoint_resolves(way: &Resolved) -> Result<(), Refusal> {
    if !way.addresses.is_empty() {
        return Ok(());
    }
    let (name, host) = (&way.node.name, &way.server.host);
    let what = format!("the cluster's endpoint {host} does not resolve on {name}");
    let fix = format!(
        "add it to /etc/hosts on {name}, with the address of its load balancer, or else with {}",
        way.node.address
    );
    Err(Refusal::new(RefusalId::HostUnfit, what, fix))
}

/// Names the command in a plan. This also holds for a plan with only the phases of `apply`.
pub fn name_plan(request: &RebuildRequest, plan: &mut Plan) {
    let spec = &request.spec;
    let hosts = match request.old_master {
        Some(_) => counted(spec.control_planes().count(), "master"),
        None => counted(spec.etcd_members().count(), "member"),
    };
    COMMAND.clone_into(&mut plan.command);
    plan.headline = format!("rebuild cluster {} from its backup ({hosts})", spec.name);
}

impl Rebuild {
    /// # Errors
    /// The hosts have other data, or the clock is wrong.
    pub fn new(
        request: RebuildRequest,
        inventory: &Inventory,
        facts: &Rebuilding,
    ) -> Result<Self, Refusal> {
        let marker = data::decide(&request, inventory, facts)?;
        Ok(Self { request, marker })
    }

    /// Returns the phases that are left.
    pub fn phases(&self) -> Vec<Phase> {
        let mut phases = Phase::ALL.to_vec();
        if self.request.lost.has_master {
            phases.retain(|phase| matches!(phase, Phase::KubeadmConfig | Phase::TakeOver));
        }
        phases
    }

    /// Plans what is missing of one phase.
    ///
    /// # Errors
    /// A host has a file or data that is not the backup's.
    pub fn plan(
        &self,
        phase: Phase,
        inventory: &Inventory,
        facts: &Rebuilding,
    ) -> Result<Plan, Refusal> {
        let request = &self.request;
        let restores_data = self.marker.cluster_id.is_some();
        let steps = match phase {
            Phase::SupplyEtcd => facts.supplies.clone(),
            Phase::ClusterFile => request.cluster_file.steps(
                &request.cluster_file_path,
                &request.backup,
                inventory,
            )?,
            Phase::Files => self.files(inventory, facts)?,
            Phase::Etcd(part) if restores_data => {
                external_etcd::plan(&request.spec, &facts.external, part)?
            }
            Phase::Data if restores_data => {
                data::plan(request, facts, self.marker.first_revision)?.steps
            }
            Phase::NewCa if request.has_new_ca() => {
                Vec::from_iter(self.kubeadm(InitPart::Ca, facts)?)
            }
            Phase::FirstMaster => Vec::from_iter(self.kubeadm(InitPart::Restored, facts)?),
            Phase::KeptMasters if request.lost.keeps_masters() => {
                kept_masters::reconnect(request, inventory, facts)?
            }
            Phase::KubeadmConfig => return Ok(kubeadm_config::plan(request, inventory)),
            Phase::TakeOver => self.take_over(inventory, facts)?,
            Phase::Packages
            | Phase::Preflight
            | Phase::Prepare
            | Phase::EtcdCertificates
            | Phase::Etcd(_)
            | Phase::Data
            | Phase::NewCa
            | Phase::KeptMasters => Vec::new(),
        };
        Ok(of_steps(steps))
    }

    fn files(&self, inventory: &Inventory, facts: &Rebuilding) -> Result<Vec<Step>, Refusal> {
        let request = &self.request;
        // A job that a reset has left would save the restored data, and a repeated run would then find
        // another newest backup.
        let mut steps = facts.job_pauses.clone();
        if let Some(first) = request.bare_master() {
            steps.extend(files::remove_old_certificates(request, first, inventory)?);
            steps.extend(files::of_first_master(
                first,
                &request.backup,
                inventory,
                facts,
            )?);
        }
        steps.extend(files::of_etcd_ca(request, inventory)?);
        if !request.lost.keeps_data() {
            steps.extend(member_files::plan(request, inventory, facts)?);
        }
        steps.extend(self.write_marker(&self.marker, inventory)?);
        Ok(steps)
    }

    fn kubeadm(&self, part: InitPart, facts: &Rebuilding) -> Result<Option<Step>, Refusal> {
        let Some(first) = self.request.bare_master() else {
            return Ok(None);
        };
        let given = facts.first_master.as_ref();
        let given = given.ok_or_else(|| not_collected("kubeadm's configuration"))?;
        let init = KubeadmInit {
            part,
            ignored_checks: Vec::new(),
            certificates_dir: given.certificates_dir.clone(),
            files: given.files.clone(),
        };
        Ok(Some(
            Step::new(&first.name, Action::KubeadmInit(init)).independent(),
        ))
    }

    fn take_over(&self, inventory: &Inventory, facts: &Rebuilding) -> Result<Vec<Step>, Refusal> {
        let mut steps = Vec::new();
        if let Some((nodes, old)) = facts.nodes.as_ref().zip(self.request.old_master.as_ref()) {
            steps = nodes::replace_masters(nodes, old, self.marker.first_revision);
            if self.request.has_new_ca() {
                steps.extend(nodes::delete_workers(nodes));
            }
        }
        steps.extend(data::marks(
            &self.request.spec,
            &self.marker,
            inventory,
            facts,
        )?);
        steps.extend(facts.job_resumptions.clone());
        let serving = RebuildMarker {
            has_served: true,
            ..self.marker.clone()
        };
        steps.extend(self.write_marker(&serving, inventory)?);
        Ok(steps)
    }

    /// Records on a host how far the rebuild has come.
    fn write_marker(
        &self,
        marker: &RebuildMarker,
        inventory: &Inventory,
    ) -> Result<Option<Step>, Refusal> {
        let Some((holder, path)) = marker_location(&self.request.spec) else {
            return Ok(None);
        };
        Disk::of(inventory, &holder.name)?.write_record(
            "the state of the rebuild",
            path,
            marker.text(),
        )
    }

    /// Adds whose data this is, and what else happens, to the plan of all phases.
    pub fn describe(&self, plan: &mut Plan, facts: &Rebuilding) {
        plan.replacement = self.replacement(facts);
        plan.differences.splice(0..0, self.differences(facts));
    }

    /// Returns `None` if the hosts keep the data that they have.
    fn replacement(&self, facts: &Rebuilding) -> Option<DataReplacement> {
        self.marker.cluster_id?;
        let (details, summary) = (&self.request.details, &facts.snapshot.summary);
        let name = details
            .record
            .as_ref()
            .and_then(|it| it.cluster.name.as_ref());
        let cluster = name.map_or("the cluster".to_owned(), |name| format!("cluster {name}"));
        // Some releases of etcd never store the name of a member that has joined.
        let members = if summary.members.iter().any(String::is_empty) {
            counted(summary.members.len(), "member")
        } else {
            some_of(summary.members.iter().map(String::as_str))
        };
        let moment = details.describe_moment(summary.revision);
        (self.marker.snapshot_sha256 == facts.snapshot.sha256).then(|| DataReplacement {
            source: format!("that of {cluster} on {members}, at {moment}."),
            loss: Some("all that was written after that moment".to_owned()),
        })
    }

    fn differences(&self, facts: &Rebuilding) -> Vec<String> {
        let mut lines = Vec::new();
        if self.marker.cluster_id.is_none() {
            lines.push("etcd has its data, which is left alone.".to_owned());
        } else if self.marker.snapshot_sha256 != facts.snapshot.sha256 {
            lines.push("The data that the interrupted run has restored is kept.".to_owned());
        }
        lines.extend(kubeadm_config::announcement(&self.request));
        if self.request.old_master.is_some() {
            lines.push(
                "The Nodes of the lost masters are deleted, and the Leases of their controller \
                 manager and scheduler are ended."
                    .to_owned(),
            );
            let workers = if self.request.has_new_ca() {
                ""
            } else {
                ", and the workers are pointed at the new masters"
            };
            lines.push(format!(
                "Once the first master serves, the rest is planned as by {}{workers}.",
                WorkflowRequest::Apply
            ));
        }
        lines
    }
}
