//! Has a host's agent run a whole step, if that step needs no other host. It then costs one round trip
//! instead of one for each file, program and request.
//!
//! The agent runs the same operation against [`OwnHost`], so the step can't tell the difference. Its
//! progress and its log come back while it runs. A rollback makes single calls.

use std::io::ErrorKind;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::time::Duration;
use std::{fmt, thread};

use etcdha_host::join;
use etcdha_host::node::Node;
use etcdha_host::remote::{Job, OwnHost, Payload, RemoteFileError, RemoteHost, decode, encode};
use etcdha_model::{ApiserverUrl, NodeName};
use etcdha_steps::{Action, ApiClient, CredentialFiles, Outcome, Serves, Step, UpgradePart};
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;
use tracing::field::Field;
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::layer::{self, SubscriberExt};

use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;
use crate::operations::{self, restart_member::Turn};
use crate::remote_error::{invalid_message, job_error};
use crate::remote_steps::runtime;

/// Name of the agent job.
pub(super) const JOB: &str = "step";

/// How often the agent checks whether the step was cancelled.
const INTERVAL: Duration = Duration::from_millis(50);

/// What an agent is to do.
#[derive(PartialEq, Serialize, Deserialize)]
pub(crate) enum Work {
    Step(Box<Step>),
    /// The part of a member's restart that follows the check of the quorum.
    Turn(Box<Turn>),
}

#[derive(Serialize, Deserialize)]
struct StepRequest {
    work: Work,
    node: NodeName,
    backup_dir: PathBuf,
    request_timeout: Duration,
}

/// What the agent sends while a step runs.
#[derive(Serialize, Deserialize)]
enum Report {
    Progress(Progress),
    Warning(String),
    Info(String),
}

/// The apiserver that a step asks, and where the credentials for it are.
type Api<'a> = (&'a ApiserverUrl, &'a CredentialFiles);

/// What a step uses.
enum Needs<'a> {
    ItsHost,
    /// An apiserver, and its own host if it has one.
    Api(Api<'a>),
    /// Several hosts, etcd, or something that only the operator's machine has.
    More,
}

fn needs(action: &Action) -> Needs<'_> {
    fn api(client: &ApiClient) -> Needs<'_> {
        Needs::Api((&client.url, &client.credentials))
    }
    match action {
        Action::AddUser(_)
        | Action::ChangeKernel(_)
        | Action::CleanFrontend(_)
        | Action::DeleteSecrets(_)
        | Action::FetchRelease(_)
        | Action::InstallRelease(_)
        | Action::RemoveSparePrograms(_)
        | Action::RestartKubelet(_)
        | Action::EnableUnit(_)
        | Action::GiveFiles(_)
        | Action::InstallProgram(_)
        | Action::InstallService(_)
        | Action::KeepDirectory(_)
        | Action::KubeadmReset(_)
        | Action::ReloadService(_)
        | Action::RemoveDir(_)
        | Action::RemoveFile(_)
        | Action::RestartProgram(_)
        | Action::ResumeProgram(_)
        | Action::ReviveService(_)
        | Action::SetDrained(_)
        | Action::SetService(_)
        | Action::StartPod(_)
        | Action::StopPod(_)
        | Action::SwapData(_)
        | Action::WaitComponent(_)
        | Action::WaitFrontend(_)
        | Action::WriteFile(_) => Needs::ItsHost,
        Action::DrainNode(it) if it.kubeconfig_on.is_none() => Needs::ItsHost,
        Action::KubeadmUpgrade(it) => match &it.part {
            UpgradePart::Cluster(Some(client)) => api(client),
            _ => Needs::ItsHost,
        },
        Action::ChangeComponent(it) if it.files.is_empty() => Needs::ItsHost,
        Action::SetServer(it) => it
            .kubelet
            .as_ref()
            .map_or(Needs::ItsHost, |it| api(&it.api)),
        Action::ProveComponent(it) => match &it.serves {
            Serves::Apiserver(it) => Needs::Api((&it.target.url, &it.target.credentials)),
            Serves::Other(_) => Needs::ItsHost,
        },
        Action::WaitApiserver(it) => Needs::Api((&it.target.url, &it.target.credentials)),
        Action::AllowKubeletAccess(it) => api(&it.api),
        Action::DeleteRecords(it) => api(&it.api),
        Action::DeleteTokens(it) => api(&it.api),
        Action::EditKubeProxy(it) => api(&it.api),
        Action::MarkMaster(it) => api(&it.api),
        Action::PublishFrontend(it) => api(&it.api),
        Action::RecordRemoval(it) => api(&it.api),
        Action::RecordSettings(it) => api(&it.api),
        Action::RefillTokens(it) => api(&it.api),
        Action::ReleaseLeadership(it) => api(&it.api),
        Action::RestartOlderPods(it) => api(&it.api),
        Action::RestoreLabels(it) => api(&it.api),
        Action::SpreadDns(it) => api(&it.api),
        Action::UncordonNode(it) => api(&it.api),
        Action::WaitKubelet(it) => api(&it.api),
        Action::WaitLease(it) => api(&it.api),
        _ => Needs::More,
    }
}

/// Returns the node whose agent can run a step alone.
fn only_node<'a>(step: &Step, nodes: &'a [Node]) -> Option<&'a Node> {
    let named = |name: &str| nodes.iter().find(|node| node.name.as_str() == name);
    match needs(&step.action) {
        Needs::ItsHost => named(step.on.node()?),
        Needs::Api((url, credentials)) => named(credentials.on()).filter(|node| {
            // The apiserver would be dialled from this host anyway.
            let servers = node.host.remote().map(|it| &it.target().servers);
            servers.is_some_and(|servers| servers.contains(&url.endpoint().host))
                && step.on.node().is_none_or(|on| on == node.name.as_str())
        }),
        Needs::More => None,
    }
}

/// Runs `attempt`, and once more if it has lost the connection to a host.
pub(crate) async fn repeat_if_lost(
    mut attempt: impl AsyncFnMut() -> Result<Outcome, StepError>,
) -> Result<Outcome, StepError> {
    match attempt().await {
        Err(StepError::File(error)) if error.source.kind() == ErrorKind::NotConnected => {
            Ok(match attempt().await? {
                // The first attempt may have done the work, which a rollback then has to undo.
                Outcome::Unchanged => Outcome::Plain,
                outcome => outcome,
            })
        }
        result => result,
    }
}

/// Work on its way to an agent.
pub(crate) struct AgentCall {
    host: Arc<RemoteHost>,
    request: Payload,
}

impl AgentCall {
    /// Returns `None` if the step has to run on this machine.
    pub(crate) fn of_step(step: &Step, context: &Context) -> Option<Self> {
        let node = only_node(step, &context.nodes)?;
        Self::of(Work::Step(Box::new(step.clone())), node, context)
    }

    /// Returns `None` if the node has no agent, or the work can't be sent to it.
    pub(crate) fn of(work: Work, node: &Node, context: &Context) -> Option<Self> {
        let host = Arc::clone(node.host.remote()?);
        let original = StepRequest {
            work,
            node: node.name.clone(),
            backup_dir: context.backups_on(node.name.as_str()),
            request_timeout: context.hosts.request_timeout(),
        };
        let request = encode(&original);
        // A serialized step has only the digest of a file that may hold a secret.
        let is_whole = decode::<StepRequest>(&request).is_ok_and(|it| it.work == original.work);
        is_whole.then_some(Self { host, request })
    }

    pub(crate) fn run(&self, progress: &dyn Fn(Progress)) -> Result<Outcome, StepError> {
        let mut on_report = |report: Option<Payload>| {
            match report.and_then(|report| decode(&report).ok()) {
                Some(Report::Progress(it)) => progress(it),
                Some(Report::Warning(text)) => tracing::warn!("{text}"),
                Some(Report::Info(text)) => tracing::info!("{text}"),
                None => {}
            }
            true
        };
        let sent = self
            .host
            .run_job(JOB, self.request.clone(), &[], &mut on_report);
        let failed = |error| job_error(&self.host, error, &RemoteFileError::original);
        decode(&sent.map_err(failed)?.0).map_err(|error| invalid_message(&error))
    }
}

/// Agent side: runs a step until it ends or is cancelled.
pub(super) fn serve_job(job: &Job<'_>) -> Result<Payload, StepError> {
    let request: StepRequest = decode(&job.request).map_err(|error| invalid_message(&error))?;
    let own = OwnHost::of(job, request.node.as_str());
    let own = own.map_err(|error| StepError::Message(format!("start the step: {error}")))?;
    let context = Context {
        nodes: vec![Node {
            name: request.node,
            host: own.host(),
        }],
        hosts: own.hosts(),
        backup_dir: request.backup_dir,
        ..Context::default()
    };
    context.hosts.set_request_timeout(request.request_timeout);
    let ((sender, reports), (cancel, cancelled)) = (mpsc::channel(), oneshot::channel::<()>());
    thread::scope(|scope| {
        let running = scope.spawn(move || {
            runtime()?.block_on(async {
                tokio::select! {
                    done = execute(&request.work, context, sender) => done,
                    _ = cancelled => Err(StepError::Message("interrupted".to_owned())),
                }
            })
        });
        while !job.is_cancelled.load(Ordering::Relaxed) {
            match reports.recv_timeout(INTERVAL) {
                Ok(report) => (job.report_progress)(encode(&report)),
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return join(running),
            }
        }
        drop((own, cancel));
        join(running)
    })
    .map(|outcome| encode(&outcome))
}

async fn execute(
    work: &Work,
    mut context: Context,
    reports: Sender<Report>,
) -> Result<Outcome, StepError> {
    let log = Log(reports.clone()).with_filter(LevelFilter::INFO);
    let _log = tracing::subscriber::set_default(tracing_subscriber::registry().with(log));
    let progress = |progress| drop(reports.send(Report::Progress(progress)));
    match work {
        Work::Step(step) => {
            operations::run(&step.action, &mut context, step.on.name(), &progress).await
        }
        Work::Turn(turn) => turn.run(&context, &progress).await,
    }
}

/// Passes the messages of a step's log on to the run.
struct Log(Sender<Report>);

impl<S: Subscriber> Layer<S> for Log {
    fn on_event(&self, event: &Event<'_>, _: layer::Context<'_, S>) {
        let report = match *event.metadata().level() {
            Level::INFO => Report::Info,
            _ => Report::Warning,
        };
        event.record(&mut |field: &Field, value: &dyn fmt::Debug| {
            if field.name() == "message" {
                drop(self.0.send(report(format!("{value:?}"))));
            }
        });
    }
}

#[cfg(test)]
mod tests;
