//! `etcdha member add`.

use std::time::Duration;

use clap::Args;
use etcdha_clients::etcd::{
    AvailabilityProbe, AvailabilityReport, ClusterAccess, Quorum, verify_consistency,
};
use etcdha_model::{ClientUrl, ClusterSpec, MemberSpec, NodeName, Topology, counted};
use etcdha_plan::{Action, Applied, Context, Outcome as StepOutcome, Plan};
use etcdha_workflow::member::add::{
    AddObservation, ExistingMembers, MemberAddRequest, observe, plan, update_kubeadm_config,
};
use etcdha_workflow::node::files::operator_node;
use jiff::Timestamp;
use serde::Serialize;

use super::common::{CommonArgs, ExistingArgs};
use crate::cli::apiserver::parse_wait;
use crate::cli::change::{Change, Changed, Scope, backups};
use crate::cli::error::{CliError, Outcome};
use crate::cli::exit_code::ExitCode;
use crate::cli::output::json::v1;
use crate::cli::output::{Output, Page, Report, elapsed};
use crate::cli::runtime::block_on;
use crate::cli::session::Session;
use crate::cli::{cluster_source, etcd, secrets};

/// The default for how many entries a learner may be behind.
pub(super) const MAX_LAG: u64 = 1000;

/// Grow the cluster by one or more members, data in place
///
/// Each new member joins as a learner, catches up and is promoted. At the end all members must hold
/// the same data. All additions are prepared before the first one starts, because two voting
/// members are worse than one. If a member never starts, it is removed and the cluster is as
/// before. If the command is interrupted, run it again.
///
/// Once three members vote, a member that would bootstrap a second cluster on an empty disk is
/// restarted with --initial-cluster-state=existing, and kubeadm's configuration gets that flag.
/// Naming a member that votes already does only that.
///
/// Example:
///   $ etcdha member add m2 m3 --dry-run
///   $ etcdha member add m2 m3
///
/// Exit codes: 0 done, 1 failed and undone, 3 refused, 4 partly applied
#[derive(Args, Debug)]
#[command(verbatim_doc_comment)]
pub(super) struct AddArgs {
    /// Members of the cluster file to add, in this order; all that are missing by default
    #[arg(value_name = "NAME", value_delimiter = ',')]
    pub(super) names: Vec<NodeName>,

    /// Promote a learner only if it is at most this many raft entries behind
    #[arg(
        long,
        value_name = "ENTRIES",
        default_value_t = MAX_LAG,
        help_heading = "Behaviour"
    )]
    pub(super) max_lag: u64,

    /// How long to wait for a member to start, and for progress while it catches up
    #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = parse_wait,
        help_heading = "Behaviour")]
    pub(super) wait: Duration,

    /// Allow a cluster with two voting members, although both must be up for any write
    #[arg(long, help_heading = "Behaviour")]
    pub(super) allow_two: bool,

    /// Replace certificates on a new host that are not valid for it
    #[arg(long, help_heading = "Behaviour")]
    pub(super) replace_certificates: bool,

    /// The member that `member replace` removes next.
    #[arg(skip)]
    pub(super) replaced: Option<NodeName>,

    #[command(flatten)]
    pub(super) existing: ExistingArgs,
    #[command(flatten)]
    pub(super) common: CommonArgs,
}

/// The result of adding members.
struct GrowthReport {
    name: String,
    quorum: Quorum,
    verification: Option<String>,
    availability: AvailabilityReport,
    added: Vec<String>,
    restarted: Vec<String>,
    next: &'static str,
    receipt: Option<String>,
}

impl Report for GrowthReport {
    const KIND: &'static str = "MemberAddResult";

    fn document(&self) -> impl Serialize {
        v1::MemberAddResult {
            cluster: &self.name,
            added: &self.added,
            voters: self.quorum.voters,
            tolerates_failures: self.quorum.tolerates(),
            proof: self.verification.as_deref(),
            longest_pause_millis: self.availability.longest_gap.as_secs_f64() * 1e3,
            receipt: self.receipt.as_deref(),
        }
    }

    fn page(&self, page: &mut Page) {
        let verification = self
            .verification
            .as_ref()
            .map(|verification| format!(" {verification}."))
            .unwrap_or_default();
        page.line(format!(
            "Cluster {}: {}, tolerates {}.{verification}",
            self.name,
            counted(self.quorum.voters, "voting member"),
            counted(self.quorum.tolerates(), "failure"),
        ));
        for name in &self.restarted {
            page.line(format!(
                "{name} was restarted: clients that use no other member had to wait for it."
            ));
        }
        if self.added.is_empty() {
            page.line(match self.receipt {
                Some(_) => "No member was added: every one named votes already.",
                None => "Nothing to do: every member named is a voting member already.",
            });
            return;
        }
        page.line(format!(
            "Longest pause for writers: {}.",
            elapsed(self.availability.longest_gap)
        ));
        page.hint(self.next);
        if let Some(receipt) = &self.receipt {
            page.hint(format!("Receipt: {receipt}"));
        }
    }
}

pub(super) fn run(args: &AddArgs, session: &Session, output: &Output) -> Outcome {
    let spec = cluster_source::load(session, &args.common.cluster)?;
    let access = etcd::access(&args.common.etcd, Some(&spec))?;
    let request = MemberAddRequest {
        names: names(args, &spec)?,
        max_lag: args.max_lag,
        wait_seconds: args.wait.as_secs(),
        allow_two: args.allow_two,
        replace_certificates: args.replace_certificates,
        passphrase: secrets::ca_passphrase(),
        backup_dir: backups(&args.common.state.dir()),
        existing: ExistingMembers {
            replaced: args.replaced.clone(),
            ..args.existing.options(&args.common.state.dir())
        },
        spec,
    };
    block_on(async {
        let checking = output.progress("checking the cluster and the new hosts");
        let observation = observe(&request, &access, Timestamp::now())
            .await
            .map_err(etcd::observe_error)?;
        checking.done();
        let mut plan = plan(&request, &observation.observed).map_err(CliError::refusal)?;
        let kubeconfig = args.common.kubernetes.kubeconfig.as_deref();
        update_kubeadm_config(
            &request,
            &observation.observed,
            kubeconfig,
            access.timeout,
            &mut plan,
        )
        .await;
        grow(args, &request, observation, plan, output).await
    })?
}

/// Returns the requested members; by default all in the cluster file that are not leaving.
fn names(args: &AddArgs, spec: &ClusterSpec) -> Result<Vec<NodeName>, CliError> {
    if args.names.is_empty() {
        let staying = spec.staying_members();
        return Ok(staying.map(|member| member.name.clone()).collect());
    }
    for name in &args.names {
        etcd_member(spec, name)?;
    }
    Ok(args.names.clone())
}

/// Looks up an etcd member of the cluster file by name.
pub(super) fn etcd_member<'s>(
    spec: &'s ClusterSpec,
    name: &NodeName,
) -> Result<&'s MemberSpec, CliError> {
    spec.etcd_members()
        .find(|member| member.name == *name)
        .ok_or_else(|| {
            let names: Vec<_> = spec
                .etcd_members()
                .map(|member| member.name.as_str())
                .collect();
            CliError::usage(format!("{name} is not an etcd member of the cluster file"))
                .expected(format!("one of {}", names.join(", ")))
                .fix("add it under members: with its name and address")
        })
}

async fn grow(
    args: &AddArgs,
    request: &MemberAddRequest,
    observation: AddObservation,
    plan: Plan,
    output: &Output,
) -> Outcome {
    let named = plan.nodes();
    let is_needed = |name: &NodeName| request.names.contains(name) || named.contains(name.as_str());
    let spec = &request.spec;
    let mut nodes = spec.nodes(spec.members.iter().filter(|it| is_needed(&it.name)));
    nodes.push(operator_node());
    let context = Context {
        nodes,
        hosts: spec.hosts.clone(),
        access: Some(observation.access.clone()),
        authority: observation.authority,
        ..Context::default()
    };
    let before = observation.observed.view.quorum();
    let quorum = plan.steps.iter().rev().find_map(|step| step.voters);
    let quorum = quorum.map_or(before, |after| Quorum {
        voters: after.voters,
    });
    let added = observation
        .observed
        .targets
        .iter()
        .map(|target| target.name.to_string())
        .collect();
    let restarts = plan.steps.iter();
    let restarts = restarts.filter(|step| matches!(step.action, Action::RestartMember(_)));
    let restarted = restarts.map(|step| step.on.clone()).collect();
    let next = next(spec);
    let access = observation.access.clone();
    let members = observation.observed.view.members.iter();
    let endpoints = members.filter_map(|member| member.info.client_urls.first().cloned());
    let endpoints: Vec<_> = endpoints.collect();
    let availability = AvailabilityProbe::start(observation.access);
    let change = Change {
        plan,
        args: args.common.change,
        state: &args.common.state.dir(),
        scope: Scope::cluster(spec),
    };
    let changed = change.run(context, output).await?;
    let availability = availability.finish().await;
    let name = spec.name.clone();
    let report = match changed {
        Changed::DryRun => return Ok(ExitCode::Done),
        Changed::Nothing => GrowthReport {
            name,
            quorum: before,
            verification: Some(verify(&access, &endpoints).await?),
            availability,
            added: Vec::new(),
            restarted,
            next,
            receipt: None,
        },
        Changed::Applied(applied) => GrowthReport {
            name,
            quorum,
            verification: verification(&applied),
            availability,
            added,
            restarted,
            next,
            receipt: Some(applied.receipt_path.display().to_string()),
        },
    };
    output.emit(&report)?;
    Ok(ExitCode::Done)
}

/// Returns the next step. Behind a control plane endpoint, a stacked apiserver should use only its
/// local member.
fn next(spec: &ClusterSpec) -> &'static str {
    if spec.topology == Topology::Stacked && spec.control_plane_endpoint().is_some() {
        "Next: etcdha status; if an apiserver uses other members: etcdha apiserver repoint --servers local"
    } else {
        "Next: etcdha apiserver repoint, then etcdha status"
    }
}

/// Verifies consistency even if the plan is empty, because an earlier run may have been killed
/// before its last step.
async fn verify(access: &ClusterAccess, endpoints: &[ClientUrl]) -> Result<String, CliError> {
    let verification = verify_consistency(access, endpoints).await;
    verification
        .map(|verification| verification.to_string())
        .map_err(|error| etcd::cluster_error(&error))
}

/// Returns the verification result of the last step.
fn verification(applied: &Applied) -> Option<String> {
    match applied.outcomes.last()? {
        StepOutcome::Noted { text } => Some(text.clone()),
        _ => None,
    }
}
