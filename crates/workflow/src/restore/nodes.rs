//! Reads the Nodes of a restored cluster, and waits until their kubelets report again.
//!
//! Invariant: a Node's status proves nothing here, because it comes from the snapshot.

use std::path::Path;
use std::time::{Duration, Instant};

use etcdha_clients::apiserver::{ApiAccess, ApiError, list_nodes};
use etcdha_engine::Poll;
use etcdha_inventory::rebuilding::RestoredNodes;
use etcdha_model::request::{Query, WorkflowRequest};
use etcdha_planner::commands::apply::facts::no_apiserver;
use etcdha_planner::commands::apply::newcomers::successor::OldMaster;
use etcdha_planner::commands::restore::rebuild::model_node;
use etcdha_planner::credentials::ADMIN_CONF;
use etcdha_steps::ApiClient;
use futures_util::future::try_join_all;
use tokio::time::sleep;

use crate::answering;
use crate::apiserver::api::Api;
use crate::apply::ApplyRequest;
use crate::{Cluster, ObserveError, Refusal};

const INTERVAL: Duration = Duration::from_millis(500);

/// How long the nodes get to renew their Leases. A kubelet tries every ten seconds.
const LEASE_TIMEOUT: Duration = Duration::from_secs(90);

/// How many Leases are read at once.
const BATCH: usize = 20;

fn unanswered(error: &ApiError) -> Refusal {
    no_apiserver(&[error.to_string()])
}

/// Reads the Nodes, as soon as the kubelet of the first master has registered its own.
pub(super) async fn observe(
    request: &ApplyRequest,
    old: &OldMaster,
) -> Result<RestoredNodes, ObserveError> {
    let (spec, timeout) = (&request.spec, request.access.timeout);
    let look = async || {
        let (first, api, access) =
            answering::find_source(spec, &answering::reachable(spec), timeout).await?;
        let listed = list_nodes(&access).await.map_err(|it| unanswered(&it))?;
        if listed.iter().all(|node| node.name != first.name.as_str()) {
            let why = format!("the kubelet of {} has not registered its Node", first.name);
            return Err(no_apiserver(&[why]).into());
        }
        Ok((first.name, api, access, listed))
    };
    let may_pass = |error: &ObserveError| matches!(error, ObserveError::Refused(_));
    let poll = Poll::for_seconds(request.add.wait_seconds, INTERVAL);
    let (first, api, access, listed) = poll.retry(may_pass, look).await?;
    let mut model = None;
    if let Some(name) = model_node(&listed, &first, old) {
        let object = access.object(&format!("/api/v1/nodes/{name}")).await;
        model = object.map_err(|it| unanswered(&it))?;
    }
    Ok(RestoredNodes {
        first,
        api,
        listed,
        model: model.unwrap_or_default(),
    })
}

/// Which nodes have reported to the rebuilt control plane.
#[derive(Clone, Debug, Default)]
pub struct Reported {
    /// The number of nodes whose kubelets have renewed their Leases.
    pub renewed: usize,
    /// The names of all that were waited for.
    pub awaited: Vec<String>,
    /// The names of those that have not renewed them.
    pub silent: Vec<String>,
    /// The reason for which nothing is known of them, if there is one.
    pub unchecked: Option<String>,
}

impl Reported {
    /// Returns a sentence with advice for each node that has not reported.
    pub fn problems(&self) -> impl Iterator<Item = String> {
        let unchecked = self.unchecked.iter().map(|why| {
            format!(
                "it is not known whether the nodes are back: {why}; fix: {} says what to do",
                Query::Doctor
            )
        });
        let silent = self.silent.iter().map(|name| {
            format!(
                "the kubelet of {name} has not renewed its Lease, so that node runs no pods after five \
                 minutes at most; fix: start that host and restart its kubelet, or run {} with {name} \
                 in the cluster file",
                WorkflowRequest::Apply
            )
        });
        unchecked.chain(silent)
    }
}

/// Waits until some nodes, or else all that have a Node, have renewed their Leases. These then have
/// revisions from after the restore.
pub async fn wait_for_leases(
    spec: &Cluster,
    kubeconfig: Option<&Path>,
    names: Option<&[String]>,
    first_revision: i64,
    timeout: Duration,
) -> Reported {
    let waited = watch_leases(spec, kubeconfig, names, first_revision, timeout).await;
    waited.unwrap_or_else(|why| Reported {
        unchecked: Some(why),
        ..Reported::default()
    })
}

async fn watch_leases(
    spec: &Cluster,
    kubeconfig: Option<&Path>,
    names: Option<&[String]>,
    first_revision: i64,
    timeout: Duration,
) -> Result<Reported, String> {
    let api = Api::find(spec, kubeconfig, ApiClient::TIMEOUT.max(timeout))?;
    let api =
        api.ok_or_else(|| format!("no master has {ADMIN_CONF}, and no --kubeconfig is named"))?;
    let deadline = Instant::now() + LEASE_TIMEOUT;
    let mut silent = match names {
        Some(names) => names.to_vec(),
        None => {
            let list = async || api.query(async |access| list_nodes(&access).await).await;
            let listed = Poll::for_seconds(LEASE_TIMEOUT.as_secs(), INTERVAL)
                .retry(|_| true, list)
                .await?;
            listed.into_iter().map(|node| node.name).collect()
        }
    };
    let awaited = silent.clone();
    loop {
        let is_last = Instant::now() >= deadline;
        let awaited_now = &silent;
        match api
            .query(|access| still_silent(access, awaited_now, first_revision))
            .await
        {
            Ok(names) => silent = names,
            Err(error) if is_last => return Err(error),
            Err(_) => {}
        }
        if silent.is_empty() || is_last {
            let renewed = awaited.len() - silent.len();
            return Ok(Reported {
                renewed,
                awaited,
                silent,
                unchecked: None,
            });
        }
        sleep(INTERVAL).await;
    }
}

async fn still_silent(
    access: ApiAccess,
    names: &[String],
    first_revision: i64,
) -> Result<Vec<String>, ApiError> {
    let if_silent = async |name: &String| {
        let path = format!("/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases/{name}");
        let lease = access.object(&path).await?.unwrap_or_default();
        let revision = lease["metadata"]["resourceVersion"].as_str();
        let revision = revision.and_then(|text| text.parse::<i64>().ok());
        let is_renewed = revision.is_some_and(|revision| revision > first_revision);
        Ok::<_, ApiError>((!is_renewed).then(|| name.clone()))
    };
    let mut silent = Vec::new();
    for batch in names.chunks(BATCH) {
        let answers = try_join_all(batch.iter().map(&if_silent)).await?;
        silent.extend(answers.into_iter().flatten());
    }
    Ok(silent)
}
