//! Builds the etcd connection settings from flags and the cluster file.

use etcdha_clients::etcd::ClusterAccess;
use etcdha_host::{Host, Hosts};
use etcdha_model::etcd::{ClusterError, Failure, NO_CLIENT_CERTIFICATE, Rejection};
use etcdha_model::request::{CertificateRequest, Query, SetupRequest, WorkflowRequest};
use etcdha_model::{ClientUrl, ClusterId, RefusalId, Scheme};
use etcdha_planner::guards::health::rejected_by;
use etcdha_workflow::discover::read_damaged_host;
use etcdha_workflow::hosts::etcd_access::{AccessError, AccessRequest, cluster_access};
use etcdha_workflow::{Cluster, ObserveError};

use super::args::EtcdArgs;
use super::error::CliError;
use super::etcdctl;

/// Resolves the flags into connection settings. Without a cluster file, etcdctl's variables are the
/// fallback.
///
/// # Errors
/// A named file that can't be read, or no CA to verify servers with.
pub(super) fn access(args: &EtcdArgs, spec: Option<&Cluster>) -> Result<ClusterAccess, CliError> {
    let mut request = request(args, spec)?;
    let found = cluster_access(request.clone(), spec);
    // A password is never sent in the clear unless the operator has typed http://.
    let may_be_plain = !args.endpoints.is_empty()
        && args.endpoints.iter().all(|endpoint| !endpoint.has_scheme)
        && request.identity.is_none()
        && request.credentials.is_none();
    let found = match found {
        Err(AccessError::NoCa { .. }) if may_be_plain => {
            for url in &mut request.endpoints {
                url.0.scheme = Scheme::Http;
            }
            cluster_access(request, spec)
        }
        found => found,
    };
    found.map_err(|error| access_error(error, spec))
}

/// Like [`access`], but if nothing says where etcd is, it reads this host's manifest or unit.
///
/// # Errors
/// As [`access`].
pub(super) fn access_or_this_host(
    args: &EtcdArgs,
    spec: Option<&Cluster>,
) -> Result<ClusterAccess, CliError> {
    access(args, spec).or_else(|error| {
        let is_unsaid = spec.is_none() && !names_endpoints(args) && args.cacert.is_none();
        match is_unsaid.then(|| read_damaged_host(&Host::Local)) {
            Some(Ok(reading)) => access(args, Some(&Cluster::new(reading.spec, Hosts::default()))),
            _ => Err(error),
        }
    })
}

/// Returns true if a flag or etcdctl's variable says where the members are.
pub(super) fn names_endpoints(args: &EtcdArgs) -> bool {
    !args.endpoints.is_empty() || etcdctl::variable(etcdctl::ENDPOINTS).is_some()
}

/// The options from which [`access`] makes the settings.
pub(super) fn request(args: &EtcdArgs, spec: Option<&Cluster>) -> Result<AccessRequest, CliError> {
    let mut request = AccessRequest {
        endpoints: args
            .endpoints
            .iter()
            .map(|endpoint| endpoint.url.clone())
            .collect(),
        cacert: args.cacert.clone(),
        identity: args.cert.clone().zip(args.key.clone()),
        credentials: args.user.as_ref().map(|user| user.0.clone()),
        timeout: args.timeout.timeout,
    };
    match spec {
        Some(_) => etcdctl::record_ignored(&request, etcdctl::variable),
        None => etcdctl::fill(&mut request, etcdctl::variable)?,
    }
    Ok(request)
}

fn access_error(error: AccessError, spec: Option<&Cluster>) -> CliError {
    if matches!(error, AccessError::File(_)) {
        return CliError::from(error);
    }
    let is_cut_off = |spec: &Cluster| {
        spec.etcd_members()
            .all(|member| spec.host(member).login_error().is_some())
    };
    let shown = CliError::usage(error.to_string());
    let shown = match spec {
        None => shown.fix(format!(
            "if you have no cluster file, write one: {}",
            SetupRequest::Discover
        )),
        Some(spec) if is_cut_off(spec) => {
            return shown
                .detail("the members' hosts have it, but ssh reaches none of them")
                .fix("bring back a host or the way to it, and run this again");
        }
        Some(_) => shown,
    };
    with_etcdctl_hint(shown.fix(
        "name the CA: --cacert FILE (and --cert FILE --key FILE); an etcd without TLS is at --endpoints http://HOST:2379",
    ))
}

/// Adds a hint about etcdctl's variables if they are set but were ignored.
fn with_etcdctl_hint(error: CliError) -> CliError {
    match etcdctl::advice() {
        Some(advice) => error.fix(advice),
        None => error,
    }
}

/// Explains why etcd is unreachable, one line per endpoint, or refuses endpoints that belong to
/// different clusters, or a user that etcd does not accept.
pub(super) fn cluster_error(error: &ClusterError) -> CliError {
    if let Some(rejection) = error.rejection()
        && rejection.is_about_user()
    {
        let answers = match error {
            ClusterError::NoEndpointAnswers { tried } => Failure::join(tried, "\n"),
            _ => error.to_string(),
        };
        return CliError::refusal(rejected_by("a member", rejection, &answers));
    }
    let shown = unanswered(error);
    match error {
        ClusterError::NoEndpointAnswers { .. } => shown.fix(format!(
            "with a cluster file, {} looks for the cause on the hosts",
            Query::Status
        )),
        _ => shown,
    }
}

/// The same for `status` itself.
pub(super) fn unanswered(error: &ClusterError) -> CliError {
    if let ClusterError::SeveralClusters { found } = error {
        return several_clusters(found);
    }
    let ClusterError::NoEndpointAnswers { tried } = error else {
        return CliError::failed(error.to_string()).cause(error);
    };
    let rejection = error.rejection();
    let shown = CliError::failed(match rejection {
        Some(rejection) => format!("a member runs, but {}", rejection.cause()),
        None => "no member of the cluster answers".to_owned(),
    });
    let messages = || tried.iter().map(|failure| &failure.message);
    let shown = messages().fold(shown, CliError::detail);
    if let Some(rejection) = rejection
        && !matches!(
            rejection,
            Rejection::ClientCertificate | Rejection::Handshake
        )
    {
        return with_etcdctl_hint(shown.fix(rejection.fix()));
    }
    let mentions = |text| messages().any(|why| why.contains(text));
    if mentions(NO_CLIENT_CERTIFICATE) {
        let fix = format!(
            "etcd wants a client certificate: name one with --cert FILE --key FILE, or issue \
             one: {}",
            CertificateRequest::ISSUE_MISSING
        );
        return with_etcdctl_hint(shown.fix(fix));
    }
    if mentions("certificate expired") {
        return shown.fix(format!(
            "if this machine's clock is right: {}",
            CertificateRequest::RENEW
        ));
    }
    let about_certificates = |why: &String| why.to_lowercase().contains("certificate");
    if rejection.is_some() || messages().any(about_certificates) {
        let fix = "name the CA that signed etcd's certificates, and a pair that etcd accepts: \
                   --cacert FILE --cert FILE --key FILE";
        return with_etcdctl_hint(shown.fix(fix));
    }
    with_etcdctl_hint(
        shown
            .fix("start etcd there, or name running members: --endpoints https://HOST:2379,…")
            .fix(format!(
                "if etcd does not start from its data: {}",
                WorkflowRequest::recover()
            )),
    )
}

/// The error for an inventory that has neither a member list nor a failure to get one.
pub(super) fn not_asked() -> CliError {
    CliError::failed("etcd was not asked").fix("report this as a bug of etcdha")
}

/// Explains why a workflow could not observe the cluster.
pub(super) fn observe_error(error: ObserveError) -> CliError {
    match error {
        ObserveError::Cluster(error) => cluster_error(&error),
        ObserveError::Access(error) => access_error(error, None),
        ObserveError::Refused(refusal) => CliError::refusal(refusal),
        error => CliError::from(error),
    }
}

/// Refuses, because whichever cluster answered first would be changed.
fn several_clusters(found: &[(ClusterId, Vec<ClientUrl>)]) -> CliError {
    let what = format!("the endpoints belong to {} clusters", found.len());
    let shown = found.iter().fold(
        CliError::refused(RefusalId::TwoClusters, what),
        |shown, (cluster, urls)| {
            let urls: Vec<_> = urls.iter().map(ToString::to_string).collect();
            shown.detail(format!("{cluster}: {}", urls.join(", ")))
        },
    );
    shown.fix(format!(
        "{} says which etcd to stop; if the cluster file mixes two clusters, keep one in it, \
             or name its endpoints: --endpoints https://HOST:2379,…",
        Query::Status
    ))
}
