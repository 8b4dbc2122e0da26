//! `node join`: joins this host as a worker, without a cluster file.
//!
//! What `apply` has published stands in for the cluster file, so the front end is installed by the
//! planner of `frontend install`.

#[cfg(test)]
mod tests;

use std::net::Ipv4Addr;

use etcdha_inventory::node_setup::FrontEndHost;
use etcdha_manifest::kubeadm::{JoinConfig, JoiningNode, KubeadmApi, UserConfig, render_join};
use etcdha_model::request::WorkflowRequest;
use etcdha_model::{
    ClusterSpec, Endpoint, EtcdSpec, Frontend, KubernetesVersion, MemberSpec, NodeName, Refusal,
    RefusalId, Role, Topology, advice,
};
use etcdha_pki::inspect::{self, CertificateFacts};
use etcdha_steps::{
    Action, ApiClient, CredentialFiles, FileExpectation, JoinToken, JoinWithToken, KubeadmJoin,
    Plan, Step, Transient, WaitApi, WriteFile, sha256,
};

use super::frontend::install::{InstallRequest, plan_with_ca};
use super::frontend::published;
use crate::frontend_files::{CONFIG_DIR, FrontendKind};

/// Longest wait for the endpoint, in seconds.
const ENDPOINT_TIMEOUT: u64 = 120;

/// The checks that fail because of what a killed `kubeadm join` has left.
const LEFTOVER_CHECKS: [&str; 3] = [
    "FileAvailable--etc-kubernetes-pki-ca.crt",
    "FileAvailable--etc-kubernetes-bootstrap-kubelet.conf",
    "Port-10250",
];

/// The operator's options.
#[derive(Clone, Debug)]
pub struct JoinRequest {
    /// The apiserver to ask.
    pub master: Endpoint,
    pub token: JoinToken,
    /// SHA-256 hashes of public keys in hexadecimal, one of which the CA must have.
    pub ca_hashes: Vec<String>,
    /// The name of the Node.
    pub name: NodeName,
    pub cri_socket: Option<String>,
    /// kubeadm's checks whose errors are only warnings.
    pub ignored_checks: Vec<String>,
}

/// The ConfigMap `cluster-info`, as read over a verified connection.
#[derive(Clone, Debug)]
pub struct ClusterInfo {
    pub endpoint: Endpoint,
    /// The CA certificates, as PEM.
    pub ca: String,
    /// The front end that `apply` has published, if it is valid and serves this endpoint.
    pub frontend: Option<Frontend>,
}

/// What is known about the cluster and this host.
#[derive(Clone, Debug)]
pub struct JoinFacts {
    pub cluster: ClusterInfo,
    pub host: FrontEndHost,
    /// The CA that kubeadm has put on this host.
    pub node_ca: Option<Vec<u8>>,
    /// This host's copy of the published list.
    pub copy: Option<Vec<u8>>,
    /// The release of kubeadm; `None` if kubeadm or the kubelet is missing.
    pub kubeadm: Option<KubernetesVersion>,
    /// True if the master has accepted the token. A host that has joined does not ask.
    pub accepts_token: bool,
    /// Why the endpoint does not answer. It is tried only if no front end is published.
    pub endpoint_error: Option<String>,
}

/// True for text in the form of a bootstrap token, `abcdef.0123456789abcdef`.
pub fn is_token(text: &str) -> bool {
    let is_part = |part: &str, length| {
        part.len() == length
            && part
                .bytes()
                .all(|it| matches!(it, b'a'..=b'z' | b'0'..=b'9'))
    };
    text.split_once('.')
        .is_some_and(|(id, secret)| is_part(id, 6) && is_part(secret, 16))
}

/// Returns the digits of a hash in kubeadm's form, `sha256:HEX`.
pub fn parse_ca_hash(text: &str) -> Option<String> {
    let digits = text.strip_prefix("sha256:")?;
    let is_valid = digits.len() == 64 && digits.bytes().all(|it| it.is_ascii_hexdigit());
    is_valid.then(|| digits.to_ascii_lowercase())
}

/// Returns the certificates of `ca` that have one of the hashes. The others must not be trusted:
/// anyone can send the real CA together with their own.
///
/// # Errors
/// The refusal `apiserver-ca-differs` if there is none.
pub fn matching_cas(request: &JoinRequest, ca: &[u8]) -> Result<Vec<CertificateFacts>, Refusal> {
    let mut found = inspect::certificates(ca).unwrap_or_default();
    found.retain(|it| key_hash(it).is_some_and(|hash| request.ca_hashes.contains(&hash)));
    if found.is_empty() {
        let what = format!("the CA of {} does not have the given hash", request.master);
        let fix = "check the address, and take the hash from kubeadm token create \
                   --print-join-command on a master";
        return Err(Refusal::new(RefusalId::ApiserverCaDiffers, what, fix));
    }
    Ok(found)
}

fn key_hash(certificate: &CertificateFacts) -> Option<String> {
    certificate.public_key.spki_der.as_deref().map(sha256)
}

/// Plans what is missing.
///
/// # Errors
/// A [`Refusal`]: `host-of-other-cluster`, `host-unfit`, `node-name-taken`, `token-rejected`,
/// `no-apiserver`, or one of `frontend install`.
pub fn plan(request: &JoinRequest, facts: &JoinFacts) -> Result<Plan, Refusal> {
    check_host(request, facts)?;
    check_cluster(request, facts)?;
    tracing::info!(
        endpoint = %facts.cluster.endpoint,
        needs_frontend = facts.cluster.frontend.is_some(),
        has_joined = facts.host.has_joined,
        "the host gets the front end if the cluster publishes one, and joins unless it has"
    );
    let mut steps = match &facts.cluster.frontend {
        Some(frontend) => install(request, facts, frontend)?,
        None => Vec::new(),
    };
    steps.extend((!facts.host.has_joined).then(|| join(request, facts)));
    Ok(Plan {
        command: "node join".into(),
        headline: format!("join {} to {}", request.name, facts.cluster.endpoint),
        steps,
        ..Plan::default()
    })
}

fn check_host(request: &JoinRequest, facts: &JoinFacts) -> Result<(), Refusal> {
    let name = &request.name;
    let keys = |pem: &[u8]| {
        let certificates = inspect::certificates(pem).unwrap_or_default();
        Vec::from_iter(certificates.iter().filter_map(key_hash))
    };
    let wanted = keys(facts.cluster.ca.as_bytes());
    let own = keys(facts.node_ca.as_deref().unwrap_or_default());
    // A killed kubeadm may have left an empty file.
    let belongs_somewhere = facts.host.has_joined || !own.is_empty();
    if belongs_somewhere && !own.iter().any(|key| wanted.contains(key)) {
        let what = format!(
            "{name} does not have the Kubernetes CA of {}",
            request.master
        );
        let fix = "check the address, or run kubeadm reset on this host";
        return Err(Refusal::new(RefusalId::HostOfOtherCluster, what, fix));
    }
    let (what, fix) = if facts.host.serves {
        ("is a master", "run this command only on workers".to_owned())
    } else if facts.kubeadm.is_none() {
        ("lacks kubeadm or the kubelet", "install both".to_owned())
    } else if facts.cluster.frontend.is_some() && facts.host.unit.is_none() {
        let fix = "run this as root, on a host with systemd".to_owned();
        ("can't start the front end's unit", fix)
    } else {
        return Ok(());
    };
    Err(Refusal::new(
        RefusalId::HostUnfit,
        format!("{name} {what}"),
        fix,
    ))
}

fn check_cluster(request: &JoinRequest, facts: &JoinFacts) -> Result<(), Refusal> {
    let mut masters = facts
        .cluster
        .frontend
        .iter()
        .flat_map(|it| it.names.values());
    if masters.any(|master| *master == request.name) {
        let what = format!("{} is the name of a master", request.name);
        let fix = "give this host another name, or use --node-name";
        return Err(Refusal::new(RefusalId::NodeNameTaken, what, fix));
    }
    if !facts.host.has_joined && !facts.accepts_token {
        let what = format!("{} does not accept the token", request.master);
        let fix = "it may have expired; make a new one with kubeadm token create on a master";
        return Err(Refusal::new(RefusalId::TokenRejected, what, fix));
    }
    if let Some(error) = &facts.endpoint_error {
        let what = format!(
            "the endpoint {} does not answer, and the cluster has published no front end: {error}",
            facts.cluster.endpoint
        );
        let fix = advice!(
            "if the cluster uses the front end, run {} once",
            WorkflowRequest::Apply
        );
        return Err(Refusal::new(RefusalId::NoApiserver, what, fix));
    }
    Ok(())
}

/// Returns the cluster file that the published front end comes from, with this host as its worker.
fn declared(name: &NodeName, endpoint: &Endpoint, frontend: &Frontend) -> ClusterSpec {
    let mut spec = ClusterSpec::new("kubernetes", Topology::Stacked, EtcdSpec::default());
    for server in frontend.services.values().flat_map(|it| it.servers.keys()) {
        spec.apiserver.port = server.port();
        let master = frontend.names.get(&server.ip());
        let mut members = spec.members.iter_mut();
        if let Some(member) = members.find(|it| Some(&it.name) == master) {
            member.extra_addresses.push(server.ip());
        } else if let Some(master) = master {
            let member = MemberSpec::new(master.clone(), server.ip(), Topology::Stacked);
            spec.members.push(member);
        }
    }
    spec.adopt_frontend(frontend);
    spec.apiserver.control_plane_endpoint = Some(endpoint.clone());
    let mut networks = frontend.networks.iter().cloned();
    if let Some(services) = networks.next() {
        spec.networking.service_subnet = services;
    }
    spec.networking.pod_subnet = networks.next();
    // Nothing in a worker's front end depends on its own address.
    let mut worker = MemberSpec::new(name.clone(), Ipv4Addr::LOCALHOST.into(), Topology::Stacked);
    worker.roles = [Role::Worker].into();
    spec.members.push(worker);
    spec
}

fn install(
    request: &JoinRequest,
    facts: &JoinFacts,
    frontend: &Frontend,
) -> Result<Vec<Step>, Refusal> {
    let (name, cluster) = (&request.name, &facts.cluster);
    let install = InstallRequest {
        nodes: vec![name.clone()],
        // A pod would start only after the join that needs it.
        kind: Some(FrontendKind::Unit),
        may_take_name: true,
        ..InstallRequest::new(&declared(name, &cluster.endpoint, frontend))
    };
    let hosts = std::slice::from_ref(&facts.host);
    let mut steps = plan_with_ca(&install, hosts, || Ok(cluster.ca.clone()))?.steps;
    let installed = install.spec.node_frontend();
    let found = facts.copy.as_deref();
    let followed = found.and_then(|it| published::with_copy(&installed, str::from_utf8(it).ok()?));
    if followed.as_ref() != Some(&installed) {
        let write = WriteFile {
            what: "the list of masters that the front end follows".into(),
            path: published::copy_path(),
            mode: 0o600,
            contents: published::render_copy(&installed, &installed).into(),
            expect: found.map_or(FileExpectation::Absent, FileExpectation::of),
            starts: None,
        };
        steps.push(Step::new(name, Action::WriteFile(write)));
    }
    if !steps.is_empty() || !facts.host.has_joined {
        let credentials = CredentialFiles::Files {
            on: name.to_string(),
            ca: [CONFIG_DIR, "ca.crt"].iter().collect(),
            pair: None,
        };
        let url = (&cluster.endpoint).into();
        let wait = WaitApi {
            api: ApiClient { url, credentials },
            deadline_seconds: ENDPOINT_TIMEOUT,
        };
        steps.push(Step::new(name, Action::WaitApi(wait)));
    }
    Ok(steps)
}

fn join(request: &JoinRequest, facts: &JoinFacts) -> Step {
    let config = render_join(&JoinConfig {
        api: KubeadmApi::newest_for(facts.kubeadm.as_ref()),
        user: &UserConfig::default(),
        name: request.name.as_str(),
        discovery: KubeadmJoin::DISCOVERY,
        node: &JoiningNode {
            cri_socket: request.cri_socket.clone(),
            ..JoiningNode::default()
        },
        patches: None,
        apiserver: None,
    });
    let mut ignored_checks = request.ignored_checks.clone();
    // kubeadm rejects other names beside `all`.
    let ignores_all = ignored_checks
        .iter()
        .any(|it| it.eq_ignore_ascii_case("all"));
    if facts.node_ca.is_some() && !ignores_all {
        ignored_checks.extend(LEFTOVER_CHECKS.map(str::to_owned));
    }
    let join = JoinWithToken {
        server: (&facts.cluster.endpoint).into(),
        ca: facts.cluster.ca.clone(),
        config,
        ignored_checks,
        token: Transient::new(request.token.clone()),
    };
    Step::new(&request.name, Action::JoinWithToken(Box::new(join)))
}
