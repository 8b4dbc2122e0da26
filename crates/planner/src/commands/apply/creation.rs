//! The phases that create a cluster on bare hosts, up to its first apiserver. The other nodes then join
//! it as they would join any cluster, so the plan shows only an outline of that.
//!
//! A marker file on the first master tells an unfinished `kubeadm init`, which is repeated, from a
//! cluster, which is never initialised again. etcdha writes the first member's log itself, so that member
//! runs with `--initial-cluster-state=existing` from the start and is never restarted for it.

use etcdha_inventory::Inventory;
use etcdha_inventory::issuance::CaState;
use etcdha_inventory::node_setup::SetupPart;
use etcdha_inventory::nodes::{BareHosts, ClusterNodes, EtcdHost, Missing, NewCluster};
use etcdha_model::{ClusterSpec, NodeName, Refusal};
use etcdha_steps::{Action, InitFiles, InitPart, KubeadmInit, Plan, Step, Transient};

use super::external_etcd::{self, Part, own_hosts};
use super::order::add_etcd_names;
use super::stage::{Stage, of_steps};
use super::{addons, create, join};
use crate::Planning;
use crate::commands::frontend::proxy;
use crate::commands::issue;
use crate::guards::known::{require, require_nodes, require_present};
use crate::request::{Existing, IssueRequest, NodesRequest};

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
        inventory: &Inventory,
    ) -> Result<Plan, Refusal> {
        let hosts = require_present(&inventory.bare_hosts, "the state of the hosts")?;
        let cluster = || require_present(&inventory.new_cluster, "the first master");
        let plan = match self {
            Self::Packages => Stage::Packages.plan(request, inventory)?,
            // A host on which `kubeadm init` has begun would fail these checks now.
            Self::Preflight if cluster()?.is_resumed => Plan::default(),
            Self::Preflight => Stage::Preflight.plan(request, inventory)?,
            Self::Prepare => {
                let mut plan = Stage::Prepare.plan(request, inventory)?;
                plan.steps
                    .extend(Stage::BypassProxy.plan(request, inventory)?.steps);
                plan
            }
            Self::Declare => Stage::Declare.plan(request, inventory)?,
            Self::Certificates => certificates(request, inventory, hosts)?,
            Self::External(part) => {
                of_steps(external_etcd::plan(&request.spec, &hosts.external, part)?)
            }
            Self::Ca => {
                ensure_etcd_is_unused(cluster()?, hosts)?;
                of_steps(vec![init(inventory, InitPart::Ca)?])
            }
            Self::Init => {
                // The first master needs only its own part of the front end.
                let mut plan = Stage::Frontend.plan(request, inventory)?;
                let (_, facts) = require_nodes(inventory)?;
                // The earlier steps may still run beside `kubeadm init`, which needs these files.
                plan.steps
                    .splice(0..0, super::components::first_files(request, facts)?);
                plan.steps
                    .push(init(inventory, InitPart::Cluster)?.independent());
                plan
            }
        };
        Ok(Plan {
            headline: self.headline().to_owned(),
            ..plan
        })
    }
}

/// Returns the cluster file as etcd's certificates need it, and the nodes that get them: the external
/// members and the first master.
///
/// # Errors
/// No unit can be rendered from the cluster file.
pub fn certificate_holders(
    spec: &ClusterSpec,
    masters: Option<&ClusterNodes>,
    external: &[EtcdHost],
) -> Result<(ClusterSpec, Vec<NodeName>), Refusal> {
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
    Ok((spec, nodes))
}

fn certificates(
    request: &Planning<NodesRequest>,
    inventory: &Inventory,
    hosts: &BareHosts,
) -> Result<Plan, Refusal> {
    let mut found = require_present(&inventory.issuance, "etcd's certificates")?.clone();
    let (spec, _) = certificate_holders(&request.spec, inventory.nodes.known(), &hosts.external)?;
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

fn init(inventory: &Inventory, part: InitPart) -> Result<Step, Refusal> {
    let (_, facts) = require_nodes(inventory)?;
    let cluster = require_present(&inventory.new_cluster, "the first master")?;
    let files = InitFiles {
        config: cluster.config.text(),
        etcd: cluster.first_member.clone(),
        patches: Vec::new(),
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
pub fn outline(request: &Planning<NodesRequest>, inventory: &Inventory) -> Result<Plan, Refusal> {
    let proxies = require_present(&inventory.node_setup.proxies, "the state of the proxies")?;
    let mut facts = require_nodes(inventory)?.1.clone();
    facts.nodes.retain(|node| node.member.name != facts.source);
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
