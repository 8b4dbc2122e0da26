//! The phases that create a cluster on bare hosts, until its masters serve: all of them
//! (`joint_start.rs`), or else the first. The other nodes then join it as they would join any cluster, so
//! the plan shows only an outline of that.
//!
//! A marker file on the first master tells an unfinished `kubeadm init`, which is repeated, from a
//! cluster, which is never initialised again. etcdha writes the first members' logs itself, so they
//! run with `--initial-cluster-state=existing` from the start and are never restarted for it.

use etcdha_inventory::issuance::{CaState, Issuance};
use etcdha_inventory::node_setup::SetupPart;
use etcdha_inventory::nodes::{BareHosts, Missing, NewCluster};
use etcdha_model::{ClusterSpec, NodeName, Refusal};
use etcdha_steps::{Action, InitFiles, InitPart, KubeadmInit, Plan, Step, Transient};

use super::external_etcd::{self, Part, own_hosts};
use super::order::add_etcd_names;
use super::stage::{Stage, of_steps};
use super::{ApplyFacts, addons, create, front_end, join, joint_start};
use crate::Planning;
use crate::commands::frontend::proxy;
use crate::commands::issue;
use crate::guards::known::{not_collected, require, require_present};
use crate::request::{Existing, IssueRequest, NodesRequest};
use crate::simulator::{CommandFacts, init_cluster};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    Packages,
    Preflight,
    Prepare,
    Declare,
    /// Issues etcd's certificates.
    Certificates,
    /// An external etcd has three phases, so that no rollback takes its files away once it has data.
    External(Part),
    /// Has kubeadm make the CA of Kubernetes, which the front ends need.
    Ca,
    Init,
}

/// Returns the phases for a cluster file, in their order.
pub fn phases(spec: &ClusterSpec) -> Vec<Phase> {
    let has_kubernetes = spec.control_planes().next().is_some();
    let mut phases = Vec::new();
    if has_kubernetes {
        phases.extend([Phase::Packages, Phase::Preflight, Phase::Prepare]);
    }
    phases.push(Phase::Declare);
    if has_kubernetes || spec.etcd.has_tls() {
        phases.push(Phase::Certificates);
    }
    phases.extend([Part::Files, Part::Start, Part::Verify].map(Phase::External));
    if has_kubernetes {
        phases.extend([Phase::Ca, Phase::Init]);
    }
    phases
}

/// What the phases of a creation are planned from.
#[derive(Clone, Debug)]
pub struct CreationFacts {
    pub apply: ApplyFacts,
    pub hosts: BareHosts,
    /// An etcd without Kubernetes has no first master.
    pub cluster: Option<NewCluster>,
    /// It is collected only for [`Phase::Certificates`].
    pub issuance: Option<Issuance>,
}

impl CreationFacts {
    /// Returns the facts as they will be after these steps.
    #[must_use]
    pub fn predict(mut self, steps: &[Step]) -> Self {
        for step in steps {
            // No member restarts during a creation, so no step leaves anything pending for the next one.
            self.apply = self.apply.predict(std::slice::from_ref(step));
            let apply = &mut self.apply;
            self.hosts.follow(step, &mut apply.inventory);
            if let Some(issuance) = &mut self.issuance {
                issuance.follow(step, &mut apply.inventory);
            }
            if let Some(nodes) = &mut apply.nodes {
                init_cluster(&apply.inventory, nodes, &mut apply.setup, step);
            }
        }
        self
    }
}

impl Phase {
    /// Returns what [`Phase::plan`] reads of what is installed on the nodes.
    pub fn needs(self) -> &'static [SetupPart] {
        match self {
            Self::Packages => &[SetupPart::Packages],
            Self::Prepare => &[
                SetupPart::Preparation,
                SetupPart::Proxies,
                SetupPart::KubeletUnits,
            ],
            Self::Init => &[SetupPart::FrontEnds],
            Self::Preflight | Self::Declare | Self::Certificates | Self::External(_) | Self::Ca => {
                &[]
            }
        }
    }

    fn headline(self) -> &'static str {
        match self {
            Self::Packages => "install the packages",
            Self::Preflight => "check the masters",
            Self::Prepare => "prepare the hosts",
            Self::Declare => "complete the cluster file",
            Self::Certificates => "issue etcd's certificates",
            Self::External(part) => part.headline(),
            Self::Ca => "make the cluster's CA",
            Self::Init => "install the front end and create the cluster",
        }
    }

    /// # Errors
    /// The phase is refused, or a fact that it needs was not collected.
    pub fn plan(
        self,
        request: &Planning<NodesRequest>,
        creation: &CreationFacts,
    ) -> Result<Plan, Refusal> {
        let (observed, hosts) = (&creation.apply, &creation.hosts);
        let cluster = || {
            creation
                .cluster
                .as_ref()
                .ok_or_else(|| not_collected("the first master"))
        };
        let plan = match self {
            Self::Packages => Stage::Packages.plan(request, observed)?,
            // A host on which `kubeadm init` has begun would fail these checks now.
            Self::Preflight if cluster()?.is_resumed => Plan::default(),
            Self::Preflight => Stage::Preflight.plan(request, observed)?,
            Self::Prepare => {
                let mut plan = Stage::Prepare.plan(request, observed)?;
                plan.steps
                    .extend(Stage::BypassProxy.plan(request, observed)?.steps);
                plan
            }
            Self::Declare => Stage::Declare.plan(request, observed)?,
            Self::Certificates => certificates(request, creation)?,
            Self::External(part) => {
                of_steps(external_etcd::plan(&request.spec, &hosts.external, part)?)
            }
            Self::Ca => {
                ensure_etcd_is_unused(cluster()?, hosts)?;
                of_steps(vec![init(observed, cluster()?, InitPart::Ca)?])
            }
            Self::Init => start(request, creation, cluster()?)?,
        };
        Ok(Plan {
            headline: self.headline().to_owned(),
            ..plan
        })
    }
}

fn start(
    request: &Planning<NodesRequest>,
    creation: &CreationFacts,
    cluster: &NewCluster,
) -> Result<Plan, Refusal> {
    let (spec, observed) = (&request.spec, &creation.apply);
    let (_, facts) = observed.require_nodes()?;
    let front_end = front_end::install(spec, facts, &observed.setup, cluster.other_names())?.steps;
    let mut steps = super::components::first_files(request, facts)?;
    if cluster.others.is_empty() {
        // The first master needs only its own part of the front end.
        steps.extend(front_end);
        steps.push(init(observed, cluster, InitPart::Cluster)?.independent());
    } else {
        let has_etcd_ca = creation.hosts.has_default_ca;
        steps.extend(joint_start::steps(
            spec,
            &facts.source,
            cluster,
            has_etcd_ca,
            front_end,
        ));
    }
    Ok(of_steps(steps))
}

/// Returns the cluster file as etcd's certificates need it, and the nodes that get them: the first
/// members and the first master.
///
/// # Errors
/// No unit can be rendered from the cluster file.
pub fn certificate_holders(
    spec: &ClusterSpec,
    creation: &CreationFacts,
) -> Result<(ClusterSpec, Vec<NodeName>), Refusal> {
    let (masters, external) = (creation.apply.nodes.as_ref(), &creation.hosts.external);
    let mut spec = spec.clone();
    let mut nodes = Vec::from_iter(
        own_hosts(&spec, external)?
            .iter()
            .map(|host| host.member.name.clone()),
    );
    if let Some(facts) = masters {
        add_etcd_names(&mut spec, facts);
        nodes.push(facts.source.clone());
    }
    let others = creation.cluster.iter().flat_map(|it| &it.others);
    nodes.extend(
        others
            .filter(|it| it.member.is_some())
            .map(|it| it.name.clone()),
    );
    Ok((spec, nodes))
}

fn certificates(
    request: &Planning<NodesRequest>,
    creation: &CreationFacts,
) -> Result<Plan, Refusal> {
    let hosts = &creation.hosts;
    let found = creation.issuance.clone();
    let mut found = found.ok_or_else(|| not_collected("etcd's certificates"))?;
    let (spec, _) = certificate_holders(&request.spec, creation)?;
    // A CA that the file names is never made, except where `apply` itself has said it would be.
    let is_first = !found.has_ca_certificate && hosts.external.iter().all(|host| !host.has_data);
    if is_first
        && hosts.has_default_ca
        && let Some(holder) = spec.etcd_members().next()
    {
        found.ca = CaState::Absent;
        for node in found
            .nodes
            .iter_mut()
            .filter(|node| node.name == holder.name)
        {
            node.has_ca = Ok(true);
        }
    }
    let wanted = request.with(IssueRequest {
        existing: Existing::ReplaceInvalid,
        new_keys: false,
    });
    let mut plan = issue::plan(&Planning { spec, ..wanted }, &found)?;
    plan.steps.extend(hosts.first_list.clone());
    Ok(plan)
}

/// Returns the prefix of the keys that the apiservers of a new cluster write.
pub fn key_prefix(cluster: &NewCluster) -> String {
    let prefix = cluster.config.cluster.apiserver_flag("etcd-prefix");
    format!(
        "{}/",
        prefix
            .as_deref()
            .unwrap_or("/registry")
            .trim_end_matches('/')
    )
}

/// Refuses an external etcd that holds a cluster's objects: with a new CA and new keys, none of its
/// nodes, tokens and encrypted Secrets would work.
fn ensure_etcd_is_unused(cluster: &NewCluster, hosts: &BareHosts) -> Result<(), Refusal> {
    let keys = require(&hosts.keys_in_etcd, "the contents of the external etcd")?;
    let mut members = hosts.external.iter();
    match (
        keys,
        members
            .clone()
            .find(|host| host.has_data)
            .or(members.next()),
    ) {
        (Some(keys @ 1..), Some(host)) => {
            let found = format!("has {keys} keys below {}", key_prefix(cluster));
            Err(create::has_cluster(&host.member.name, &found))
        }
        _ => Ok(()),
    }
}

fn init(observed: &ApplyFacts, cluster: &NewCluster, part: InitPart) -> Result<Step, Refusal> {
    let (_, facts) = observed.require_nodes()?;
    let files = InitFiles {
        config: cluster.config.text(),
        etcd: cluster.first_member.clone(),
        patches: Vec::new(),
        joint: None,
    };
    let init = KubeadmInit {
        part,
        ignored_checks: Vec::new(),
        certificates_dir: facts.kubeadm.config.certificates_dir().to_owned(),
        files: Transient::new(files),
    };
    Ok(Step::new(&facts.source, Action::KubeadmInit(init)))
}

/// The main steps by which the other nodes join.
pub fn outline(
    request: &Planning<NodesRequest>,
    creation: &CreationFacts,
) -> Result<Plan, Refusal> {
    let observed = &creation.apply;
    let proxies = require_present(&observed.setup.proxies, "the state of the proxies")?;
    let mut facts = observed.require_nodes()?.1.clone();
    let mut started = creation
        .cluster
        .as_ref()
        .map(NewCluster::other_names)
        .unwrap_or_default();
    started.push(facts.source.clone());
    facts
        .nodes
        .retain(|node| !started.contains(&node.member.name));
    for node in facts.nodes.iter().filter(|it| it.is_new_master()) {
        let missing = Missing {
            files: facts.kubeadm.config.shared_keys(),
            ..Missing::default()
        };
        facts.newcomers.expect_missing(&node.member.name, missing);
    }
    let phases = [
        ("join the nodes", join::nodes(request, &facts)),
        (
            "add the other etcd members",
            create::growth(request, &facts),
        ),
        (
            "start the new control planes",
            join::control_planes(request, &facts),
        ),
        (
            "start the proxies",
            proxy::plan(&request.spec, proxies)?.services,
        ),
        ("apply the add-ons", addons::plan(request, &facts)),
    ];
    let mut outline = Plan::default();
    for (headline, steps) in phases {
        outline.append_phase(Plan {
            headline: headline.to_owned(),
            ..of_steps(steps)
        });
    }
    Ok(outline)
}
