//! The phases of `apply` and `reset`, in their order.
//!
//! Each phase plans only what is missing, so the same sequence serves a first run, a repeated one and
//! a later addition. These are the phases of `apply`, with the reasons for their places:
//!
//! 1. Packages are installed, because everything else needs kubeadm.
//! 2. New masters pass kubeadm's checks and pull their images. Only a pull shows that an image can be
//!    had. The cluster has not changed yet, so a failure is a refusal.
//! 3. New hosts are prepared. A rollback of this phase leaves them as they were.
//! 4. The default endpoint goes into the cluster file, because every other command must know it.
//! 5. The cluster records which entries with `state: absent` take effect. An entry means the node
//!    that has joined before this moment, so a killed run can go on, and a later node of that name is
//!    refused.
//! 6. The Nodes of absent hosts that are gone are deleted. They would count as nodes without a front
//!    end.
//! 7. `kubeadm-config` and the apiservers' certificates get the endpoint, because the front end
//!    verifies that name. `kubeadm-config` also gets the running master's settings. Leader election
//!    is switched on, because a second scheduler must not act beside the first.
//! 8. The kubelets' `NO_PROXY` is extended, because an HTTP proxy can't reach the endpoint.
//! 9. kube-proxy is prepared, because in the mode `ipvs` it would delete the virtual service.
//! 10. The front end is installed, because a node joins through it.
//! 11. Kubeconfigs and ConfigMaps get the endpoint, after each node has reached the API by it.
//!     Then `cluster-info` gets the masters, so that workers outside the file learn of the new ones
//!     long before the old ones leave.
//! 12. Hosts join as plain nodes, all in parallel, because a static pod needs a running kubelet.
//! 13. The members of dead or reinstalled masters are removed, and then the new members are added.
//!     kube-proxy restarts during etcd's wait between two of them (`proxy_restart.rs`).
//! 14. kubeadm writes the control plane, whose apiserver needs the local member. Once all three
//!     components serve, the Node is labelled.
//! 15. The front end is installed again, so that new masters use their own apiservers.
//! 16. Proxies start, add-ons are applied, and CoreDNS is spread. All nodes have the CA by now, and
//!     the new ones take pods.
//! 17. A stacked member that could bootstrap a second cluster restarts. The front ends drain its
//!     apiserver, which goes on serving through another member. With an external etcd, the
//!     apiservers that lack a member are repointed instead, while the new apiservers serve.
//! 18. An apiserver that a killed run has left drained is used again.
//! 19. Each absent node is drained, loses its member, and is reset. Its successors are there by now.
//!     A host that has only run etcd loses its backup jobs and its keys.
//! 20. If Kubernetes is to be upgraded, all hosts get its programs and images.
//! 21. The components of the control plane restart with the settings of the file, Secrets are
//!     encrypted, and the members' certificates get the declared names. By now the masters are
//!     those of the file.
//! 22. Members restart for a newer release, and then for other settings. The turns of a member that
//!     has yet to join can't be predicted. So after a change of members these phases are only
//!     announced, and `release/ahead.rs` checks the members that stay.
//! 23. Kubernetes is upgraded (`upgrade/`). It comes so late, because the old release must have served
//!     with the settings of the file: a failure then has only one cause.
//! 24. The hosts get the schedule of `backup:`. Its first snapshot shows the cluster as the run
//!     leaves it.
//!
//! `reset` uses the phases for absent nodes while a master remains. Otherwise it only wipes each host
//! (`wipe.rs`), which needs neither etcd nor an apiserver.

use etcdha_inventory::matching::is_listed_as;
use etcdha_inventory::node_setup::SetupPart;
use etcdha_inventory::nodes::{AbsentFacts, AbsentHost, ClusterNodes, NodeFacts, is_node};
use etcdha_inventory::{Inventory, Part};
use etcdha_model::etcd::{ClusterView, MemberView};
use etcdha_model::{ClusterSpec, MemberSpec, NodeName, Refusal, Topology};
use etcdha_steps::Step;

use super::etcd_changes::{self, EtcdChange};
use super::stage::Stage;
use super::upgrade::Due;
use super::{ApplyFacts, absent, proxy_restart};
use crate::Options;
use crate::commands::add::is_restart_due;
use crate::guards::health::ensure_user_is_accepted;
use crate::guards::known::require_cluster;
use crate::request::AddRequest;

/// The parts of the inventory that [`of_apply`] reads, besides the nodes.
pub const NEEDS: [Part; 4] = [Part::Etcd, Part::Setups, Part::StartFiles, Part::NextStarts];

/// What a phase does.
#[derive(Clone, Debug, PartialEq)]
pub enum Work {
    Nodes(Stage),
    /// Adds members. The step, if any, runs while etcd makes the second of them wait.
    Add(AddRequest, Option<Box<Step>>),
    /// A removal touches the host of an absent node only if that is given.
    Remove {
        who: String,
        absent: Option<Box<MemberSpec>>,
    },
    /// Repoints the apiservers that use only some of the members.
    UseAllMembers,
    /// Restarts the members in turn.
    Turns(EtcdChange),
}

/// What the order depends on, apart from the cluster.
#[derive(Clone, Debug)]
pub struct OrderRequest {
    /// The options for new members.
    pub add: AddRequest,
    /// True if the cluster has just been created, so that its hosts are prepared.
    pub is_new: bool,
    /// False for a run that creates, restores or repairs a cluster, and so leaves its release alone.
    pub may_upgrade: bool,
    /// True if the last run was killed while it restarted a member that could bootstrap a cluster.
    pub was_restarting: bool,
    /// The absent nodes that leave even if they have joined after an earlier removal.
    pub remove_again: Vec<NodeName>,
}

/// Returns the phases of `apply`. Dead members leave before new ones join, and healthy ones after.
///
/// # Errors
/// etcd does not accept the user, an absent node has joined after its removal, or a member's
/// settings can't be compared with the file.
pub fn of_apply(
    request: &OrderRequest,
    options: &Options,
    observed: &ApplyFacts,
) -> Result<Vec<Work>, Refusal> {
    let (spec, facts) = observed.require_nodes()?;
    let (_, view) = require_cluster(&observed.inventory)?;
    ensure_user_is_accepted(view)?;
    let mut phases = Vec::new();
    if !request.is_new {
        phases.extend([
            Work::Nodes(Stage::Packages),
            Work::Nodes(Stage::Preflight),
            Work::Nodes(Stage::Prepare),
        ]);
    }
    phases.push(Work::Nodes(Stage::Declare));
    let leaving = absent::taking_effect(spec, facts, view, &request.remove_again)?;
    phases.extend((!leaving.is_empty()).then_some(Work::Nodes(Stage::RecordRemovals(leaving))));
    let (dead, healthy) = departures(spec, &facts.absent, view);
    let has_due_restart = is_restart_due(
        view,
        &observed.inventory.member_configs(),
        request.was_restarting,
    );
    let (growth, restart) = growth(spec, facts, view, &request.add, has_due_restart);
    let postpones_restart = growth.iter().any(|it| matches!(it, Work::Add(_, Some(_))));
    phases.extend([
        Work::Nodes(Stage::DeleteNodes),
        Work::Nodes(Stage::Configure),
        Work::Nodes(Stage::BypassProxy),
        Work::Nodes(Stage::KubeProxy),
        Work::Nodes(Stage::Frontend),
        Work::Nodes(Stage::Clients { postpones_restart }),
        Work::Nodes(Stage::Join),
    ]);
    phases.extend(dead.into_iter().chain(growth));
    phases.extend([
        Work::Nodes(Stage::ControlPlane),
        Work::Nodes(Stage::OwnApiserver),
        Work::Nodes(Stage::Proxy),
        Work::Nodes(Stage::Addons),
        Work::Nodes(Stage::SpreadDns),
    ]);
    phases.extend(restart);
    phases.push(Work::Nodes(Stage::RestoreApiservers));
    phases.extend(healthy);
    let [preparation, upgrade] = upgrade(request, spec, facts, &phases)?;
    phases.extend(preparation);
    phases.push(Work::Nodes(Stage::Components));
    phases.extend(
        spec.apiserver
            .encrypt_secrets
            .then_some(Work::Nodes(Stage::Encryption)),
    );
    phases.extend(last_phases(request, options, &observed.inventory, upgrade)?);
    Ok(phases)
}

/// Returns the phases that prepare an upgrade of Kubernetes, and those that carry it out.
fn upgrade(
    request: &OrderRequest,
    spec: &ClusterSpec,
    facts: &ClusterNodes,
    earlier: &[Work],
) -> Result<[Vec<Work>; 2], Refusal> {
    let Some(due) = Due::of(spec, facts).filter(|_| request.may_upgrade) else {
        return Ok(Default::default());
    };
    let changes_nodes = facts.nodes.iter().any(NodeFacts::is_joining)
        || earlier.iter().any(|work| match work {
            Work::Add(add, _) => !add.existing.in_apply,
            work => matches!(work, Work::Remove { .. } | Work::Nodes(Stage::Drain(_))),
        });
    let phases = due.phases(facts, changes_nodes, request.add.existing.no_restart)?;
    let work = |stage| Work::Nodes(Stage::Upgrade(stage));
    Ok(phases.map(|stages| stages.into_iter().map(work).collect()))
}

/// Returns the phases of `apply` for an etcd without Kubernetes. `hosts` are those that can be
/// reached, each with whether it was set up.
///
/// # Errors
/// etcd does not accept the user, or a member's settings can't be compared with the file.
pub fn of_etcd_only(
    request: &OrderRequest,
    options: &Options,
    inventory: &Inventory,
    hosts: &[(MemberSpec, bool)],
    absent: &[AbsentFacts],
) -> Result<Vec<Work>, Refusal> {
    let (spec, view) = require_cluster(inventory)?;
    ensure_user_is_accepted(view)?;
    let (mut phases, healthy) = departures(spec, absent, view);
    let (reinstalled, add) = joining(spec, hosts, view, &request.add);
    phases.extend(reinstalled);
    phases.extend((!add.names.is_empty()).then_some(Work::Add(add, None)));
    phases.extend(healthy);
    phases.extend(last_phases(request, options, inventory, Vec::new())?);
    Ok(phases)
}

/// Returns the phases that follow all changes of members.
fn last_phases(
    request: &OrderRequest,
    options: &Options,
    inventory: &Inventory,
    upgrade: Vec<Work>,
) -> Result<Vec<Work>, Refusal> {
    let mut phases = vec![Work::Nodes(Stage::MemberCertificates)];
    if request.add.existing.no_restart {
        tracing::info!("skipping the upgrade and etcd's settings: restarts are not allowed");
    } else {
        let changes = etcd_changes::due(inventory, options)?;
        // The plan that creates a cluster has announced neither an upgrade nor its snapshot.
        if !(request.is_new && changes.contains(&EtcdChange::Release)) {
            phases.extend(changes.into_iter().map(Work::Turns));
        }
    }
    phases.extend(upgrade);
    phases.push(Work::Nodes(Stage::Schedule));
    Ok(phases)
}

/// Returns the phases by which the absent nodes leave, and nothing else.
///
/// # Errors
/// etcd does not accept the user.
pub fn of_reset(observed: &ApplyFacts) -> Result<Vec<Work>, Refusal> {
    let (spec, facts) = observed.require_nodes()?;
    let (_, view) = require_cluster(&observed.inventory)?;
    ensure_user_is_accepted(view)?;
    let (dead, healthy) = departures(spec, &facts.absent, view);
    Ok([vec![Work::Nodes(Stage::DeleteNodes)], dead, healthy].concat())
}

/// Returns the removals of absent members that are dead, and the phases for all other absent nodes.
fn departures(
    spec: &ClusterSpec,
    absent_nodes: &[AbsentFacts],
    view: &ClusterView,
) -> (Vec<Work>, Vec<Work>) {
    let mut dead = Vec::new();
    let mut phases = Vec::new();
    let mut unreached = Vec::new();
    // They leave one at a time, because a master that is cordoned counts as about to fail.
    for absent in absent_nodes {
        let name = &absent.member.name;
        let listed = absent::member_of(spec, absent, view);
        let has_etcd = absent.host == AbsentHost::Joined { has_etcd: true };
        tracing::info!(
            node = %name,
            host = ?absent.host,
            is_member = listed.is_some(),
            is_healthy = listed.is_some_and(MemberView::is_healthy),
            "planning how an absent node leaves"
        );
        if absent.has_joined() {
            phases.push(Work::Nodes(Stage::Drain(name.clone())));
        }
        if listed.is_some_and(|member| !member.is_healthy()) {
            dead.push(removal(absent, listed));
        } else if has_etcd || listed.is_some() {
            phases.push(removal(absent, listed));
        }
        if absent.has_joined() {
            phases.push(Work::Nodes(Stage::Reset(name.clone())));
        }
        if absent.host == AbsentHost::Unavailable && (listed.is_some() || absent.listed.is_some()) {
            unreached.push(name.clone());
        }
    }
    if !unreached.is_empty() || absent_nodes.iter().any(|it| !is_node(&it.member)) {
        phases.push(Work::Nodes(Stage::Departures(unreached)));
    }
    (dead, phases)
}

fn removal(absent: &AbsentFacts, listed: Option<&MemberView>) -> Work {
    match (absent.host, listed) {
        (AbsentHost::Unavailable, Some(member)) => Work::Remove {
            who: member.info.id.to_string(),
            absent: None,
        },
        _ => Work::Remove {
            who: absent.member.name.to_string(),
            absent: Some(Box::new(absent.member.clone())),
        },
    }
}

/// Returns the phases after which every declared member votes, and the one that restarts what needs it
/// then: stacked members that could bootstrap a second cluster, or apiservers that lack an external one.
fn growth(
    spec: &ClusterSpec,
    facts: &ClusterNodes,
    view: &ClusterView,
    options: &AddRequest,
    has_due_restart: bool,
) -> (Vec<Work>, Option<Work>) {
    let (mut phases, mut add) = joining(spec, &facts.etcd_hosts, view, options);
    let grows = !add.names.is_empty();
    let masters = facts.masters().count();
    let last = match spec.topology {
        _ if options.existing.no_restart => None,
        Topology::Stacked => {
            let has_all = masters == spec.control_planes().count() && masters > 2;
            (has_all && (grows || has_due_restart))
                .then(|| Work::Add(restart(facts, options), None))
        }
        // With a member down, a repoint would be refused, and with it all other phases.
        Topology::External => (grows || view.members.iter().all(MemberView::is_healthy))
            .then_some(Work::UseAllMembers),
    };
    tracing::info!(
        is_due = last.is_some(),
        topology = ?spec.topology,
        masters,
        grows,
        could_bootstrap = has_due_restart,
        no_restart = options.existing.no_restart,
        "decided on the restart of members or apiservers that lack the other members"
    );
    add.existing.no_restart = true;
    add.existing.restart_follows = matches!(last, Some(Work::Add(..)));
    let meanwhile = proxy_restart::due(spec, facts).filter(|_| add.names.len() > 1);
    phases.extend(grows.then_some(Work::Add(add, meanwhile.map(Box::new))));
    (phases, last)
}

/// Returns the removals of members whose hosts were reinstalled, and the addition of all that are
/// missing then.
fn joining(
    spec: &ClusterSpec,
    hosts: &[(MemberSpec, bool)],
    view: &ClusterView,
    options: &AddRequest,
) -> (Vec<Work>, AddRequest) {
    let mut phases = Vec::new();
    let mut add = options.clone();
    for (member, is_set_up) in hosts {
        let listed = view
            .voters()
            .find(|voter| is_listed_as(spec, member, voter));
        tracing::info!(
            node = %member.name,
            votes = listed.is_some(),
            is_healthy = listed.is_some_and(MemberView::is_healthy),
            is_set_up,
            "a member joins unless it votes, and is healthy or has its files"
        );
        match listed {
            Some(voter) if voter.is_healthy() || *is_set_up => continue,
            // Its host was reinstalled.
            Some(_) => phases.push(Work::Remove {
                who: member.name.to_string(),
                absent: None,
            }),
            None => {}
        }
        add.names.push(member.name.clone());
    }
    (phases, add)
}

/// Adding members that vote already only performs the restarts that are due.
fn restart(facts: &ClusterNodes, options: &AddRequest) -> AddRequest {
    let mut restart = options.clone();
    restart.names = facts
        .masters()
        .map(|master| master.member.name.clone())
        .collect();
    restart.existing.in_apply = true;
    restart
}

/// Adds the names that kubeadm requires of each stacked member's certificates: the list in its
/// configuration, and the name of the member's Node.
pub fn add_etcd_names(spec: &mut ClusterSpec, facts: &ClusterNodes) {
    let names = facts.kubeadm.config.etcd_names();
    spec.pki.extra_names.extend(names.map(str::to_owned));
    for member in &mut spec.members {
        let master = facts
            .masters()
            .find(|master| master.member.name == member.name);
        let name = master.map(NodeFacts::node_name);
        let name = name.filter(|name| *name != member.name.as_str());
        member.extra_names.extend(name.map(str::to_owned));
    }
}

impl Work {
    /// Returns what has to be collected about the nodes for it.
    pub fn needs(&self) -> &'static [SetupPart] {
        match self {
            Self::Nodes(stage) => stage.needs(),
            Self::Add(..) | Self::Remove { .. } | Self::UseAllMembers | Self::Turns(_) => &[],
        }
    }
}
