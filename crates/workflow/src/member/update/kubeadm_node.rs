//! Moves kubeadm's address of a node along with its member.
//!
//! kubeadm has one address for a node's apiserver and its etcd. If it kept the old one, the next
//! upgrade would move etcd back. It will also reach the apiserver at the new one, so the
//! apiserver's certificate must include it by then.

use std::net::IpAddr;

use etcdha_clients::etcd::MemberView;
use etcdha_manifest::node_address::node_address;
use etcdha_model::{Host, KeyAlgorithm, MemberSpec};
use etcdha_pki::inspect::first_certificate;
use etcdha_pki::{ExtendedUsage, KeyUsage, LeafRequest, Profile, San, Subject, Usages};
use etcdha_plan::{FileExpectation, LeafIssue, LeafParams, Transient};

use super::MemberUpdateRequest;
use crate::Cluster;
use crate::ObserveError;
use crate::Refusal;
use crate::apiserver::nodes::{FoundManifest, find_manifest};
use crate::certs::issuing::load_authority;

/// Whether kubeadm knows the node by the member's old address. It may not, if etcd has a network of
/// its own.
pub(super) fn kubeadm_address_moves(
    request: &MemberUpdateRequest,
    member: &MemberSpec,
    listed: Option<&MemberView>,
) -> Result<bool, ObserveError> {
    let spec = &request.spec;
    let FoundManifest::One(manifest) = find_manifest(&spec.node(member), member, spec)? else {
        return Ok(false);
    };
    let is_former_address = |address: IpAddr| {
        let mut urls = listed.iter().flat_map(|member| &member.info.peer_urls);
        // After a killed run, only the cluster file still has the old address.
        let is_declared =
            request.declaration.is_some() && member.extra_addresses.first() == Some(&address);
        is_declared || urls.any(|url| url.0.host == Host::Ip(address))
    };
    Ok(node_address(&manifest.text)
        .is_some_and(|known| known.ip() != member.address && is_former_address(known.ip())))
}

/// Reissues the apiserver's certificate with the new address added, keeping its key and expiry.
/// Returns `None` if it has the address already.
pub(super) fn certificate(
    spec: &Cluster,
    member: &MemberSpec,
) -> Result<Option<LeafIssue>, Refusal> {
    issue(spec, member).map_err(|why| {
        let what = format!(
            "the apiserver of {} needs a certificate for {}: {why}",
            member.name, member.address
        );
        Refusal::new(
            "ca-unusable",
            what,
            "have apiserver.crt issued with that address added, then run this again",
        )
    })
}

fn issue(
    spec: &Cluster,
    member: &MemberSpec,
) -> Result<Option<LeafIssue>, Box<dyn std::error::Error>> {
    let directory = &spec.pki.host_dir;
    let (node, cert_path) = (spec.node(member), directory.join("apiserver.crt"));
    let found = node
        .read(&cert_path)?
        .ok_or_else(|| format!("{} does not exist", cert_path.display()))?;
    let old = first_certificate(&found)?;
    let names = old.extensions.names;
    if names.ip.contains(&member.address) {
        return Ok(None);
    }
    let [cert, key] = ["ca.crt", "ca.key"].map(|name| node.path(directory.join(name)));
    let authority = load_authority(&cert, &key, None)?;
    let is_chain = memchr::memmem::find_iter(&found, b"-----BEGIN").count() > 1;
    if is_chain || first_certificate(authority.certificate_pem().as_bytes())?.subject != old.issuer
    {
        return Err("it is not one that kubeadm has issued with the node's ca.crt".into());
    }
    let subject = Subject {
        common_name: Some("kube-apiserver".into()),
        ..Subject::default()
    };
    let addresses = names.ip.into_iter().chain([member.address]).map(San::Ip);
    let request = LeafRequest {
        subject: subject.to_name()?,
        sans: names
            .dns
            .into_iter()
            .map(San::Dns)
            .chain(addresses)
            .collect(),
        crl_url: None,
    };
    let profile = Profile {
        usages: Usages {
            key: vec![KeyUsage::DigitalSignature, KeyUsage::KeyEncipherment],
            extended: vec![ExtendedUsage::ServerAuth],
        },
        not_after: Some(old.not_after),
        ..Profile::built_in()
    };
    Ok(Some(LeafIssue {
        on: member.name.to_string(),
        node: member.name.to_string(),
        kind: "apiserver".into(),
        cert_path,
        key_path: directory.join("apiserver.key"),
        replace: true,
        keeps_key: true,
        expect: Some(FileExpectation::of(&found)),
        subject: request.subject.to_string(),
        names: request.sans.iter().map(ToString::to_string).collect(),
        profile: profile.name.clone(),
        key_algorithm: KeyAlgorithm::default(),
        order: Transient::new(LeafParams {
            profile,
            request,
            authority: Some(authority),
        }),
    }))
}
