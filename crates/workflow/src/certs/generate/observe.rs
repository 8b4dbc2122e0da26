//! Inspects the CA and each node's certificates and keys. Changes nothing.

use std::thread;

use etcdha_host::files::{self, FileError};
use etcdha_host::node::Node;
use etcdha_host::{HostPath, pairs, parallel_map, stat};
use etcdha_inventory::issuance::{CaState, Issuance, KeyState, LeafState, NodeCerts};
use etcdha_inventory::{PairState, Part, PeerCa};
use etcdha_model::{CaFiles, MemberSpec, RefusalId, Role};
use etcdha_pki::inspect::{self, CertificateFacts};
use etcdha_pki::{CertificateAuthority, CertificateKind, check_issuer, kinds_of};
use etcdha_planner::member_files::{ca_in, pair_in};
use etcdha_planner::request::Existing;
use etcdha_steps::FileExpectation;
use jiff::Timestamp;

use super::{CertsDestination, CertsRequest, keys};
use crate::certs::chain::bypassed_issuer;
use crate::certs::issuing::{load_declared_authority, load_templates};
use crate::certs::names_in_use::NamesInUse;
use crate::certs::on_host::{PairCriteria, check_pair};
use crate::certs::paths::service_access;
use crate::certs::peer_ca;
use crate::certs::signer::add_presented_issuers;
use crate::hosts::ca_location::{ca_files, is_reachable};
use crate::hosts::files::operator_node;
use crate::hosts::identity;
use crate::hosts::survey::Survey;
use crate::{IssuingError, ObserveError, Refusal};

/// The observed facts, with the CA and the nodes needed to apply the plan.
#[derive(Debug)]
pub struct CertsObservation {
    /// The facts.
    pub observed: Issuance,
    /// The signing CA, if there is one.
    pub authority: Option<CertificateAuthority>,
    /// The nodes for the plan's context.
    pub context_nodes: Vec<Node>,
}

/// Why observation failed.
#[derive(Debug, thiserror::Error)]
pub enum GenError {
    /// A file can't be read.
    #[error(transparent)]
    File(#[from] FileError),
    /// The templates are wrong.
    #[error(transparent)]
    Issuing(#[from] IssuingError),
    /// A host does not match the cluster file.
    #[error("inspect the hosts")]
    Host(#[from] Refusal),
}

impl From<GenError> for ObserveError {
    fn from(error: GenError) -> Self {
        match error {
            GenError::File(error) => error.into(),
            GenError::Issuing(error) => error.into(),
            GenError::Host(refusal) => refusal.into(),
        }
    }
}

/// Inspects the CA and every pair.
///
/// # Errors
/// If a file can't be read or a template is invalid.
pub fn observe(request: &CertsRequest, now: Timestamp) -> Result<CertsObservation, GenError> {
    let spec = &request.spec;
    let _observation = (request.destination == CertsDestination::Hosts)
        .then(|| Survey::of(&[Part::Certificates, Part::Setups]).begin(spec));
    let templates = load_templates(&spec.pki, request.strictness)?;
    let files = ca_files(&spec.pki);
    ensure_ca_host(request, &files)?;
    let (ca, mut authority) = ca_state(&files, request, now)?;
    if request.destination == CertsDestination::Hosts
        && let Some(authority) = &mut authority
    {
        add_presented_issuers(spec, authority);
    }
    let trusted = trusted(&spec.hosts.resolve(&files.cert), authority.as_ref())?;
    let criteria = PairCriteria {
        spec,
        trusted: &trusted,
        now,
        warn_days: request.expiry_threshold.warn_days(None),
    };
    let selected: Vec<_> = spec
        .all_but_workers()
        .filter(|member| request.nodes.is_empty() || request.nodes.contains(&member.name))
        .map(|member| (node_of(request, member), member))
        .collect();
    let mut peer_ca = None;
    if request.destination == CertsDestination::Hosts {
        identity::ensure(spec, selected.iter().map(|(_, member)| *member))?;
        if request.kinds.is_empty() || request.kinds.contains(&CertificateKind::Peer) {
            peer_ca = find_peer_ca(request, &trusted)?;
        }
    }
    let intermediates = authority
        .as_ref()
        .map_or(&[][..], CertificateAuthority::intermediates);
    let mut nodes = inspect_nodes(
        request,
        criteria,
        peer_ca.as_ref(),
        intermediates,
        &selected,
    )?;
    for (found, (node, member)) in nodes.iter_mut().zip(&selected) {
        if request.destination == CertsDestination::Hosts {
            found.service_access = service_access(spec, member)?;
        }
        if let Some(ca) = peer_ca
            .as_ref()
            .filter(|_| member.roles.contains(&Role::Etcd))
        {
            found.peer_ca_file = peer_ca::installation(ca, node)??;
        }
    }
    let mut context_nodes = vec![operator_node()];
    if request.destination == CertsDestination::Hosts {
        context_nodes.extend(selected.into_iter().map(|(node, _)| node));
    }
    let observed = Issuance {
        observed_at: now,
        ca_files: files,
        ca,
        ca_fallback_node: spec.ca_fallback.as_ref().map(|used| used.node.clone()),
        has_ca_certificate: !trusted.is_empty(),
        templates: templates.value,
        warnings: templates.warnings,
        peer_ca,
        nodes,
    };
    Ok(CertsObservation {
        observed,
        authority,
        context_nodes,
    })
}

/// Asks all members, because the selected nodes may be new and have no settings yet.
fn find_peer_ca(
    request: &CertsRequest,
    signers: &[CertificateFacts],
) -> Result<Option<PeerCa>, FileError> {
    let spec = &request.spec;
    let nodes = identity::reachable(spec, spec.etcd_members());
    let members = nodes.iter().filter_map(|node| spec.member(&node.name));
    let with_own_ca = parallel_map(members, |member| {
        Ok(peer_ca::of_member(spec, member, signers)?.map(|_| member))
    });
    let with_own_ca = with_own_ca
        .into_iter()
        .collect::<Result<Vec<_>, FileError>>()?;
    let passphrase = request.passphrase.as_deref().map(String::as_str);
    peer_ca::with_key(spec, with_own_ca.into_iter().flatten(), signers, passphrase)
}

fn node_of(request: &CertsRequest, member: &MemberSpec) -> Node {
    match request.destination {
        CertsDestination::Operator { .. } => operator_node(),
        CertsDestination::Hosts => request.spec.node(member),
    }
}

/// Refuses if the CA's host is down or has left, and no copy has taken its place.
fn ensure_ca_host(request: &CertsRequest, files: &CaFiles) -> Result<(), Refusal> {
    if is_reachable(&request.spec, &files.key) {
        return Ok(());
    }
    let what = format!(
        "the host of {} can't be reached, and no other node has a copy of the CA's key",
        files.key.display()
    );
    let fix = "wait for that host, or point pki.ca at a copy of the CA";
    Err(Refusal::new(RefusalId::CaUnusable, what, fix))
}

fn ca_state(
    files: &CaFiles,
    request: &CertsRequest,
    now: Timestamp,
) -> Result<(CaState, Option<CertificateAuthority>), FileError> {
    // A CA named in the cluster file must be adopted: a typo must not create a second one.
    let may_be_made = request.spec.pki.ca.is_none();
    if may_be_made
        && !stat::exists(&files.cert)?
        && (!stat::exists(&files.key)? || pairs::is_interrupted(&files.key, &files.cert)?)
    {
        return Ok((CaState::Absent, None));
    }
    let passphrase = request.passphrase.as_deref().map(String::as_str);
    let authority = load_declared_authority(&request.spec.hosts, files, passphrase);
    let authority = authority.and_then(|authority| {
        let validity = check_issuer(&authority, now);
        validity.map_err(|error| format!("{}: {error}", files.cert.display()))?;
        Ok(authority)
    });
    Ok(match authority {
        Ok(authority) => (CaState::Ready, Some(authority)),
        Err(why) => (CaState::Unusable(why), None),
    })
}

/// Returns the CAs that leaves must be signed by: the signing CA, or else whatever certificate is
/// at its path.
fn trusted(
    cert: &HostPath,
    authority: Option<&CertificateAuthority>,
) -> Result<Vec<CertificateFacts>, FileError> {
    let bytes = match authority {
        Some(authority) => Some(authority.certificate_pem().into_bytes()),
        None => files::read_optional(cert)?,
    };
    Ok(bytes
        .and_then(|bytes| inspect::certificates(&bytes).ok())
        .unwrap_or_default())
}

/// Inspects all nodes on one thread per CPU, because verifying signatures is expensive.
fn inspect_nodes(
    request: &CertsRequest,
    criteria: PairCriteria<'_>,
    peer_ca: Option<&PeerCa>,
    intermediates: &[CertificateFacts],
    selected: &[(Node, &MemberSpec)],
) -> Result<Vec<NodeCerts>, FileError> {
    let threads = thread::available_parallelism().map_or(1, usize::from);
    let chunk = selected.len().div_ceil(threads).max(1);
    thread::scope(|scope| {
        let inspect_one = |(node, member): &(Node, &MemberSpec)| {
            inspect_node(request, criteria, peer_ca, intermediates, node, member)
        };
        let handles: Vec<_> = selected
            .chunks(chunk)
            .map(|chunk| {
                scope.spawn(move || chunk.iter().map(inspect_one).collect::<Result<Vec<_>, _>>())
            })
            .collect();
        let mut nodes = Vec::with_capacity(selected.len());
        for handle in handles {
            match handle.join() {
                Ok(found) => nodes.extend(found?),
                Err(panic) => std::panic::resume_unwind(panic),
            }
        }
        Ok(nodes)
    })
}

fn inspect_node(
    request: &CertsRequest,
    criteria: PairCriteria<'_>,
    peer_ca: Option<&PeerCa>,
    intermediates: &[CertificateFacts],
    node: &Node,
    member: &MemberSpec,
) -> Result<NodeCerts, FileError> {
    let spec = &request.spec;
    let directory = match &request.destination {
        CertsDestination::Operator { directory } => {
            directory.join("nodes").join(member.name.as_str())
        }
        CertsDestination::Hosts => spec.pki.host_dir.clone(),
    };
    let paths_of = |kind| pair_in(&directory, spec, member, kind);
    let kinds = kinds_of(spec, member);
    let selected = kinds.into_iter().filter(|kind| {
        request.kinds.is_empty()
            || request
                .kinds
                .iter()
                .any(|it| paths_of(*it) == paths_of(*kind))
    });
    let in_use = match request.destination {
        CertsDestination::Hosts => NamesInUse::read(spec, node)?,
        CertsDestination::Operator { .. } => NamesInUse::default(),
    };
    let mut leaves = Vec::new();
    let mut intermediates = intermediates.to_vec();
    for kind in selected {
        let paths = paths_of(kind);
        let bytes = node.read(&paths.cert)?;
        let contents = inspect::read(bytes.as_deref().unwrap_or_default());
        let found = contents.certificates().next().cloned();
        let chain: Vec<_> = contents.certificates().skip(1).cloned().collect();
        let criteria = PairCriteria {
            warn_days: request.expiry_threshold.warn_days(found.as_ref()),
            trusted: PeerCa::trusted_for(peer_ca, kind, criteria.trusted),
            ..criteria
        };
        let state = check_pair(criteria, node, member, kind, &paths)?;
        let replaces = request.existing != Existing::Keep && state != PairState::Missing;
        let served = found.as_ref().filter(|_| kind.is_dialled());
        leaves.push(LeafState {
            not_after: found.as_ref().map(|it| it.not_after),
            bypassed_issuer: bytes
                .as_deref()
                .and_then(|file| bypassed_issuer(file, criteria.trusted)),
            names: served
                .iter()
                .flat_map(|it| it.extensions.names.iter())
                .collect(),
            retained: found
                .as_ref()
                .map(|it| in_use.retained(spec, member, kind, it))
                .unwrap_or_default(),
            certificate: bytes
                .filter(|_| replaces)
                .map(|bytes| FileExpectation::of(&bytes)),
            key: if replaces {
                keys::inspect_key(node, &paths)?
            } else {
                KeyState::Missing
            },
            kind,
            paths,
            state,
        });
        intermediates.extend(chain);
    }
    let ca_path = ca_in(&directory, spec);
    let has_ca = match node.read(&ca_path)? {
        None => Ok(false),
        Some(bytes) if trusts_all(&bytes, criteria.trusted, &intermediates) => Ok(true),
        Some(_) => Err(format!("{} holds another CA", node.path(&ca_path))),
    };
    Ok(NodeCerts {
        name: member.name.clone(),
        on: node.name.to_string(),
        directory,
        ca_path,
        has_ca,
        peer_ca_file: None,
        service_access: None,
        leaves,
    })
}

/// True if there are `signers`, and a node with this CA file accepts what each of them issues.
fn trusts_all(
    ca_file: &[u8],
    signers: &[CertificateFacts],
    intermediates: &[CertificateFacts],
) -> bool {
    let held = inspect::certificates(ca_file).unwrap_or_default();
    let is_trusted = |signer: &CertificateFacts| signer.is_trusted_by(&held, intermediates);
    !signers.is_empty() && signers.iter().all(is_trusted)
}
