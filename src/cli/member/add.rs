//! `etcdha member add`.

use std::path::PathBuf;
use std::str::FromStr;
use std::time::Duration;

use clap::Args;
use etcdha_clients::etcd::{AvailabilityReport, ClusterAccess, verify_consistency};
use etcdha_model::etcd::Quorum;
use etcdha_model::request::AddRequest;
use etcdha_model::request::{Query, RepointRequest, ServerSelection, WorkflowRequest};
use etcdha_model::{ClusterSpec, MemberSpec, NodeName, Topology, counted};
use etcdha_steps::Outcome as StepOutcome;
use etcdha_workflow::member::add::AddSummary;
use etcdha_workflow::member::phases::{MemberChange, PhaseResult};
use etcdha_workflow::ssh::derive_destination;
use serde::Serialize;

use super::common::{CommonArgs, ExistingArgs};
use super::phases;
use crate::cli::apiserver::parse_wait;
use crate::cli::cluster_args::MemberFlag;
use crate::cli::doctor::RepairCall;
use crate::cli::error::{CliError, Outcome};
use crate::cli::exit_code::ExitCode;
use crate::cli::output::json::v1;
use crate::cli::output::{Output, Page, Report, elapsed};
use crate::cli::session::Session;
use crate::cli::{cluster_source, etcd};

/// The default for how many entries a learner may be behind.
pub(in crate::cli) const MAX_LAG: u64 = 1000;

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
///   $ etcdha member add m4=10.0.0.14
///
/// Exit codes: 0 done, 1 failed and undone, 3 refused, 4 partly applied
#[derive(Args, Debug)]
#[command(verbatim_doc_comment)]
pub(super) struct AddArgs {
    /// Members to add, in this order; all that the cluster file has by default. NAME=ADDRESS or
    /// NAME=USER@ADDRESS also adds the host to that file
    #[arg(value_name = "NODE", value_delimiter = ',')]
    nodes: Vec<NewMember>,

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

    #[command(flatten)]
    pub(super) existing: ExistingArgs,
    #[command(flatten)]
    pub(super) common: CommonArgs,
}

impl AddArgs {
    pub(super) fn for_repair(
        request: &AddRequest,
        call: &RepairCall<'_>,
    ) -> Result<Self, CliError> {
        Ok(Self {
            nodes: request
                .names
                .iter()
                .cloned()
                .map(NewMember::Declared)
                .collect(),
            allow_two: request.allow_two,
            wait: call.wait(),
            common: CommonArgs::for_repair(call),
            ..call.defaults()?
        })
    }
}

/// A member as the command line names it.
#[derive(Clone, Debug)]
enum NewMember {
    Declared(NodeName),
    WithAddress(MemberFlag),
}

impl FromStr for NewMember {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        if text.contains('=') {
            return text.parse().map(Self::WithAddress);
        }
        text.parse()
            .map(Self::Declared)
            .map_err(|error| format!("{error}"))
    }
}

impl NewMember {
    fn name(&self) -> &NodeName {
        match self {
            Self::Declared(name) => name,
            Self::WithAddress(flag) => flag.name(),
        }
    }
}

/// The result of adding members.
pub(super) struct GrowthReport {
    name: String,
    quorum: Quorum,
    verification: Option<String>,
    availability: AvailabilityReport,
    added: Vec<String>,
    restarted: Vec<String>,
    next: String,
    /// What to do about a schedule that a new member lacks.
    schedule: Option<String>,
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
        page.hint(&self.next);
        if let Some(advice) = &self.schedule {
            page.hint(format!("Next: {advice}"));
        }
        if let Some(receipt) = &self.receipt {
            page.hint(format!("Receipt: {receipt}"));
        }
    }
}

pub(super) fn run(args: &AddArgs, session: &Session, output: &Output) -> Outcome {
    let (spec, undeclared) = load(args, session)?;
    let spec = cluster_source::connect(spec, session);
    let mut request = args.common.addition(&spec, &args.existing, args.wait)?;
    request.names = names(args, &spec, session.run.resumed_targets())?;
    request.max_lag = args.max_lag;
    request.allow_two = args.allow_two;
    let plan = async |access: &_| MemberChange::add(request, undeclared, access).await;
    phases::run(&spec, &args.common, session, output, plan).map(|_| ExitCode::Done)
}

/// The cluster file's path, and the members that it lacks.
type Undeclared = Option<(PathBuf, Vec<MemberSpec>)>;

/// Loads the cluster, together with the hosts that were named with their addresses.
fn load(args: &AddArgs, session: &Session) -> Result<(ClusterSpec, Undeclared), CliError> {
    let mut spec = cluster_source::load_offline(session)?;
    spec.include_absent(|name| args.nodes.iter().any(|node| node.name() == name));
    let mut added = Vec::new();
    for node in &args.nodes {
        let NewMember::WithAddress(flag) = node else {
            continue;
        };
        match spec.member(flag.name()) {
            None => added.push(add_host(&mut spec, flag)),
            Some(known) if known.address == flag.address => {}
            Some(known) => {
                let name = &known.name;
                let what = format!(
                    "{name} has the address {} in the cluster file",
                    known.address
                );
                return Err(CliError::usage(what).fix(format!(
                    "choose another name, or correct the entry of {name}"
                )));
            }
        }
    }
    if added.is_empty() {
        return Ok((spec, None));
    }
    let file = cluster_source::read(session)?.ok_or_else(cluster_source::no_file)?;
    let spec = cluster_source::checked(Ok(spec))?;
    Ok((spec, Some((std::path::absolute(file.path)?, added))))
}

/// Adds a host, which is reached in the same way as the others unless the flag names a user.
fn add_host(spec: &mut ClusterSpec, flag: &MemberFlag) -> MemberSpec {
    flag.apply_to(spec);
    let last = spec.members.len() - 1;
    let model = spec.members[..last]
        .iter()
        .find(|it| it.ssh.is_some())
        .cloned();
    let new = &mut spec.members[last];
    if new.ssh.is_none() {
        // ssh may not know the new name, but it can always be given the address.
        new.ssh = model.and_then(|model| derive_destination(&model, new, false));
    }
    new.clone()
}

/// Returns the requested members; by default all in the cluster file that are not leaving.
/// A resumed run adds none that the file has got since.
fn names(
    args: &AddArgs,
    spec: &ClusterSpec,
    resumed: Option<&[String]>,
) -> Result<Vec<NodeName>, CliError> {
    if args.nodes.is_empty() {
        let is_wanted = |name: &NodeName| resumed.is_none_or(|it| it.contains(&name.to_string()));
        let staying = spec.staying_members().map(|member| member.name.clone());
        return Ok(staying.filter(is_wanted).collect());
    }
    let named = args.nodes.iter();
    named
        .map(|node| Ok(etcd_member(spec, node.name())?.name.clone()))
        .collect()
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

/// Builds the report of a phase. Without steps, it verifies that the members hold the same data,
/// because an earlier run may have been killed before its last step.
pub(super) async fn report(
    spec: &etcdha_workflow::Cluster,
    access: &ClusterAccess,
    summary: &AddSummary,
    result: &PhaseResult,
    receipt: Option<String>,
) -> Result<GrowthReport, CliError> {
    let verification = match result.outcomes.last() {
        Some(StepOutcome::Noted { text }) => Some(text.clone()),
        Some(_) => None,

        None => {
            let verified = verify_consistency(access, &summary.endpoints).await;
            let explain = |error| {
                etcd::unanswered(&error)
                    .detail("no member has to be added, but the members' data is not verified")
                    .fix(format!(
                        "{} shows the state of each member, and what to do",
                        Query::Status
                    ))
                    .fix(format!(
                        "a member that has lost its data needs {}",
                        WorkflowRequest::ReplaceMember("NAME".into())
                    ))
            };
            Some(verified.map_err(explain)?.to_string())
        }
    };
    Ok(GrowthReport {
        name: spec.name.clone(),
        quorum: summary.quorum,
        verification,
        availability: result.availability,
        added: summary.added.clone(),
        restarted: summary.restarted.clone(),
        next: next(spec),
        schedule: etcdha_workflow::member::schedule::advice(spec, &summary.added),
        receipt,
    })
}

/// Returns the next step. Behind a control plane endpoint, a stacked apiserver should use only its
/// local member.
fn next(spec: &etcdha_workflow::Cluster) -> String {
    if !etcdha_workflow::member::add::has_apiserver(spec) {
        format!(
            "Next: add the new member to your clients' endpoints, then {}",
            Query::Status
        )
    } else if spec.topology == Topology::Stacked && spec.control_plane_endpoint().is_some() {
        format!(
            "Next: {}; if an apiserver uses other members: {}",
            Query::Status,
            RepointRequest::new(ServerSelection::Local)
        )
    } else {
        format!(
            "Next: {}, then {}",
            RepointRequest::default(),
            Query::Status
        )
    }
}
