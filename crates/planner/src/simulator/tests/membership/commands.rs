//! The commands under test, with the real planners.

use etcdha_examples::name;
use etcdha_inventory::Inventory;
use etcdha_model::{NodeName, Refusal};
use etcdha_steps::{Action, Plan, Step};

use super::clusters::Cluster;
use super::view;
use crate::commands::remove;
use crate::commands::remove::RemovalFacts;
use crate::commands::{self, enable_tls, replace, roles, update};
use crate::request::{AddRequest, RemoveRequest};
use crate::rolling::Surroundings;
use crate::{Options, Planning, PromoteRequest, Request};

/// A command. Hosts are given by their numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Command {
    Add(u64),
    Promote(u64),
    MoveLeader(u64),
    Remove {
        who: u64,
        allow_risk: bool,
    },
    Update {
        who: u64,
        allow_risk: bool,
    },
    Replace {
        who: u64,
        with: u64,
    },
    /// Adds as many hosts at once as are missing for this number of voters.
    Grow(usize),
    RestartOne(u64),
    RestartAll,
    EnableTls,
}

impl Command {
    pub(super) fn changes_members(self) -> bool {
        matches!(
            self,
            Self::Add(_) | Self::Remove { .. } | Self::Replace { .. } | Self::Grow(_)
        )
    }

    /// If only the restart of m1 is left, and a node is cordoned, this follows the refusal's advice.
    pub(crate) fn plan(self, cluster: &Cluster) -> Result<Plan, Refusal> {
        match self.plan_with(cluster, false) {
            Err(refusal) if refusal.fix.contains("--no-restart") => self.plan_with(cluster, true),
            planned => planned,
        }
    }

    fn plan_with(self, cluster: &Cluster, no_restart: bool) -> Result<Plan, Refusal> {
        let inventory = &cluster.inventory;
        let mut options = Options::default();
        let mut addition = AddRequest::new(Vec::new());
        addition.allow_two = true;
        addition.existing.no_restart = no_restart;
        let add = |names| {
            Request::Add(AddRequest {
                names,
                ..addition.clone()
            })
        };
        let request = match self {
            Self::Add(who) => add(vec![name(who)]),
            Self::Promote(who) => Request::Promote(PromoteRequest {
                allow_two: true,
                ..PromoteRequest::new(name(who).as_str())
            }),
            Self::MoveLeader(who) => Request::MoveLeader {
                to: Some(name(who).to_string()),
            },
            Self::Remove { who, allow_risk } => {
                options.allow_quorum_risk = allow_risk;
                Request::Remove(RemoveRequest::new(&name(who)))
            }
            Self::Update { who, allow_risk } => {
                return plan_update(inventory, &name(who), allow_risk);
            }
            Self::Replace { who, with } => {
                let nodes = (&name(who), &name(with));
                let phases =
                    replace::phases(inventory, nodes, &addition, &RemoveRequest::default())?;
                return plan_phases(&phases, &options, cluster);
            }
            Self::Grow(voters) => {
                let missing = voters.saturating_sub(view(inventory).voters().count());
                let votes = |name: &NodeName| {
                    view(inventory)
                        .voters()
                        .any(|it| it.info.name == name.as_str())
                };
                let hosts = inventory
                    .declared
                    .as_ref()
                    .unwrap()
                    .staying_members()
                    .map(|it| it.name.clone());
                let names = Vec::from_iter(hosts.filter(|name| !votes(name)).take(missing));
                // Adding a member that votes already only performs the restart that is due.
                add(if names.is_empty() {
                    vec![name(1)]
                } else {
                    names
                })
            }
            Self::RestartOne(who) => Request::Restart {
                names: vec![name(who)],
            },
            Self::RestartAll => Request::Restart { names: Vec::new() },
            Self::EnableTls => return enable_tls::tests::enable_tls(inventory, false),
        };
        plan_request(&request, &options, cluster)
    }

    /// Adds what a later run reads from the receipt of a replacement.
    pub(super) fn record(self, step: &Step, inventory: &mut Inventory) {
        if let (Self::Replace { who, with }, Action::Promote(_)) = (self, &step.action) {
            let removals = &mut inventory.runs.known_mut().unwrap().removals;
            removals.replaced = Some(name(with));
            removals.superseded.extend((who != with).then(|| name(who)));
        }
    }

    pub(super) fn check_end(self, inventory: &Inventory) {
        let view = view(inventory);
        let votes = |number| {
            view.voters()
                .any(|voter| voter.info.name == name(number).as_str())
        };
        let has_left = |number| {
            let installed = inventory.host(&name(number)).unwrap().installed.known();
            !votes(number) && !installed.unwrap().has_data
        };
        let voters = view.voters().count();
        let is_done = match self {
            Self::Add(who) => votes(who),
            Self::Remove { who, .. } => has_left(who),
            Self::Replace { who, with } => votes(with) && (who == with || has_left(who)),
            Self::Grow(size) => voters >= size.min(inventory.hosts.len()),
            _ => true,
        };
        assert!(is_done, "{view:?}");
    }
}

/// Gives a request to its planner, for a cluster in which no apiserver has to be repointed.
pub(crate) fn plan_request(
    request: &Request,
    options: &Options,
    cluster: &Cluster,
) -> Result<Plan, Refusal> {
    let inventory = &cluster.inventory;
    let spec = inventory.declared.as_ref().unwrap();
    let removal = |request: &RemoveRequest| Planning::new(spec, options, request.clone());
    let found = RemovalFacts::default();
    match request {
        Request::Add(request) => {
            let request = Planning::new(spec, options, request.clone());
            commands::add::plan(&request, inventory, &cluster.facts)
        }
        Request::Remove(request) => remove::plan(&removal(request), inventory, &found),
        Request::Clean(request) => remove::plan_cleaning(&removal(request), inventory, &found),
        Request::Replace { old, new } => plan_phases(
            &commands::replacement(inventory, old, new)?,
            options,
            cluster,
        ),
        _ => commands::plan(request, options, inventory),
    }
}

/// Plans each phase on the cluster that the phases before it are predicted to leave.
fn plan_phases(phases: &[Request], options: &Options, cluster: &Cluster) -> Result<Plan, Refusal> {
    let mut joined = Plan::default();
    let mut cluster = cluster.clone();
    for phase in phases {
        let planned = plan_request(phase, options, &cluster)?;
        planned.steps.iter().for_each(|step| cluster.apply(step));
        joined.append_phase(planned);
    }
    Ok(joined)
}

fn plan_update(inventory: &Inventory, who: &NodeName, allow_risk: bool) -> Result<Plan, Refusal> {
    let mut request = update::tests::request("10.0.0.12");
    let mut facts = update::tests::facts(&request, &[], &["10.0.0.12"]);
    request.spec = inventory.declared.clone().unwrap();
    request.name = who.clone();
    request.allow_quorum_risk = allow_risk;
    facts.moving.certificates.clear();
    facts.view = view(inventory).clone();
    facts.surroundings = Surroundings::of(inventory, 0)?;
    facts.listed = roles::listed(&request.spec, &facts.view, who.as_str()).cloned();
    let mut moved = request.spec.member(who).unwrap().clone();
    moved.address = "10.0.0.22".parse().unwrap();
    update::tests::plan(&request, &moved, &facts)
}
