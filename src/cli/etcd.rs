//! Reaching etcd from flags and the cluster file: shared by every command that talks to it.

use crate::cluster::{ClusterAccess, ClusterError};
use crate::model::{ClientUrl, ClusterId, ClusterSpec};
use crate::ops::ObserveError;
use crate::ops::cluster_access::{AccessError, AccessRequest, cluster_access};

use super::args::EtcdArgs;
use super::error::CliError;
use super::etcdctl;

/// Resolves the flags into an access; without a cluster file, with etcdctl's variables behind them.
///
/// # Errors
/// A named file that can't be read, or no CA to verify servers with.
pub(super) fn access(
    args: &EtcdArgs,
    spec: Option<&ClusterSpec>,
) -> Result<ClusterAccess, CliError> {
    let mut request = AccessRequest {
        endpoints: args.endpoints.clone(),
        cacert: args.cacert.clone(),
        identity: args.cert.clone().zip(args.key.clone()),
        credentials: args.user.as_ref().map(|user| user.0.clone()),
        timeout: args.timeout.timeout,
    };
    match spec {
        Some(_) => etcdctl::pass_over(&request, etcdctl::variable),
        None => etcdctl::fill(&mut request, etcdctl::variable)?,
    }
    cluster_access(request, spec).map_err(|error| match &error {
        AccessError::NoCa { .. } => with_etcdctl(CliError::usage(error.to_string()).fix(
            "name it: --cacert FILE (and --cert FILE --key FILE), or run it on a member's host; an etcd without \
             TLS is at --endpoints http://HOST:2379",
        )),
        AccessError::File(_) => CliError::from(error),
    })
}

/// Names etcdctl's variables where nobody was reached without them.
fn with_etcdctl(error: CliError) -> CliError {
    match etcdctl::advice() {
        Some(advice) => error.fix(advice),
        None => error,
    }
}

/// Says why etcd can't be talked to, each endpoint on a line of its own; or that it must not be, since the
/// endpoints are not one cluster's.
pub(super) fn no_answer(error: &ClusterError) -> CliError {
    if let ClusterError::SeveralClusters { found } = error {
        return several_clusters(found);
    }
    let ClusterError::NoneAnswers { tried } = error else {
        return CliError::failed(error.to_string()).cause(error);
    };
    let shown = CliError::failed("no member of the cluster answers");
    let shown = tried.iter().fold(shown, CliError::detail);
    let about_certificates = |why: &String| why.to_lowercase().contains("certificate");
    if tried.iter().any(about_certificates) {
        let fix = "name the CA that signed etcd's certificates, and a pair that etcd accepts: \
                   --cacert FILE --cert FILE --key FILE";
        return with_etcdctl(shown.fix(fix));
    }
    with_etcdctl(
        shown.fix("start etcd there, or name living members: --endpoints https://HOST:2379,…"),
    )
}

/// Says why a workflow could not look at the cluster.
pub(super) fn observe_error(error: ObserveError) -> CliError {
    match error {
        ObserveError::Cluster(error) => no_answer(&error),
        error => CliError::from(error),
    }
}

/// Whichever answers first would be changed.
fn several_clusters(found: &[(ClusterId, Vec<ClientUrl>)]) -> CliError {
    let what = format!("the endpoints belong to {} clusters", found.len());
    let shown = found.iter().fold(
        CliError::refused("two-clusters", what),
        |shown, (cluster, urls)| {
            let urls: Vec<_> = urls.iter().map(ToString::to_string).collect();
            shown.detail(format!("{cluster}: {}", urls.join(", ")))
        },
    );
    shown.fix(
        "keep the members of one cluster in the cluster file, or name its endpoints: --endpoints \
         https://HOST:2379,…; etcdha status tells which member belongs to which",
    )
}
