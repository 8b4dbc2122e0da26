//! Reissues the certificates that are not valid for a member's new address.

use etcdha_clients::etcd::ClusterAccess;
use etcdha_inventory::{PairState, PeerCa};
use etcdha_model::{MemberSpec, RefusalId};
use etcdha_pki::inspect::first_certificate;
use etcdha_pki::{Strictness, kinds_of};
use etcdha_planner::issuing::{LeafDestination, assign_peer_ca, chain_would_drop, leaf_issue};
use etcdha_planner::member_files::pair_in;
use etcdha_steps::LeafIssue;
use jiff::Timestamp;

use crate::certs::chain::bypassed_issuer;
use crate::certs::issuing::load_templates;
use crate::certs::names_in_use::NamesInUse;
use crate::certs::on_host::{PairCriteria, check_pair};
use crate::certs::peer_ca;
use crate::certs::signer::{Signer, trusted};
use crate::{Cluster, ObserveError, Refusal};

/// Describes the new certificates of a member, which `signer` is to issue.
pub(crate) fn needed(
    spec: &Cluster,
    member: &MemberSpec,
    access: &ClusterAccess,
    signer: Option<&Signer>,
) -> Result<Vec<LeafIssue>, ObserveError> {
    let node = spec.node(member);
    let trusted = trusted(access);
    let peer_ca = peer_ca::with_key(spec, [member], &trusted, None)?;
    let criteria = PairCriteria {
        spec,
        trusted: &trusted,
        now: Timestamp::now(),
        warn_days: 0,
    };
    let templates = load_templates(&spec.pki, Strictness::Lenient)?.value;
    let signing = signer
        .and_then(|signer| first_certificate(signer.authority.certificate_pem().as_bytes()).ok());
    let in_use = NamesInUse::read(spec, &node)?;
    let mut leaves = Vec::new();
    for kind in kinds_of(spec, member) {
        let directory = &spec.pki.host_dir;
        let paths = pair_in(directory, spec, member, kind);
        let criteria = PairCriteria {
            trusted: PeerCa::trusted_for(peer_ca.as_ref(), kind, &trusted),
            ..criteria
        };
        let replace = match check_pair(criteria, &node, member, kind, &paths)? {
            PairState::Valid => continue,
            state => state != PairState::Missing,
        };
        let old = node.read(&paths.cert)?.unwrap_or_default();
        if let Some(issuer) = bypassed_issuer(
            &old,
            PeerCa::trusted_for(peer_ca.as_ref(), kind, signing.as_slice()),
        ) {
            return Err(chain_would_drop(&member.name, &paths.cert, &issuer).into());
        }
        let retained = first_certificate(&old)
            .map(|certificate| in_use.retained(spec, member, kind, &certificate))
            .unwrap_or_default();
        let destination = LeafDestination {
            on: member.name.as_str(),
            directory,
            replace,
        };
        let leaf = leaf_issue(spec, &templates, member, kind, destination, &retained);
        let leaf = leaf.map_err(|error| {
            let fix = "correct the template or the cluster file";
            Refusal::new(RefusalId::TemplateUnusable, error.to_string(), fix)
        })?;
        leaves.push(assign_peer_ca(peer_ca.as_ref(), kind, leaf)?);
    }
    Ok(leaves)
}
