//! Adds the names that the cluster file declares to the certificates of apiservers and members.
//!
//! A certificate keeps its subject, key, chain and expiry. Both kinds of server read it again by
//! themselves, so nothing restarts. No name is ever taken out, because some client may still use it.

use std::error::Error;

use etcdha_inventory::node_setup::{NodeSetup, Server, ServerCertificate};
use etcdha_model::{ClusterSpec, Host, KeyAlgorithm, MemberSpec, Refusal, RefusalId};
use etcdha_pki::check::extra_names;
use etcdha_pki::inspect::{CLIENT_AUTH, CertificateFacts, covers};
use etcdha_pki::{
    CertificateKind, ExtendedUsage, KeyUsage, LeafRequest, Name, Profile, San, Usages,
};
use etcdha_steps::{Action, LeafIssue, LeafParams, MakeLeaves, Step, Transient};

use super::endpoint::shared_endpoint;
use crate::guards::known::require_present;

/// A name that a certificate has to cover, with the field of the cluster file that asks for it.
pub type DeclaredName = (Host, &'static str);

/// Returns the names that the cluster file asks for in one of a node's certificates, besides the
/// node's own name and address.
pub fn declared_names(
    spec: &ClusterSpec,
    member: &MemberSpec,
    server: Server,
) -> Vec<DeclaredName> {
    let host_of = |name: &String| {
        name.parse()
            .map_or_else(|_| Host::Dns(name.clone()), Host::Ip)
    };
    let mut names = Vec::new();
    let kind = match server {
        Server::Member => CertificateKind::Server,
        Server::Peer => CertificateKind::Peer,
        Server::Apiserver => {
            if let Some(endpoint) = shared_endpoint(spec) {
                names.push((endpoint.host, "apiserver.controlPlaneEndpoint"));
                let frontend = &spec.frontend;
                for (address, field) in [
                    (frontend.vip, "frontend.vip"),
                    (frontend.second_vip, "frontend.secondVip"),
                    (frontend.proxy.address, "frontend.proxy.address"),
                ] {
                    names.extend(address.map(|address| (Host::Ip(address), field)));
                }
            }
            names.extend(
                spec.apiserver
                    .cert_sans
                    .iter()
                    .map(|name| (host_of(name), "apiserver.certSANs")),
            );
            return names;
        }
    };
    let addresses = member.extra_addresses.iter();
    names.extend(addresses.map(|address| (Host::Ip(*address), "members[].extraAddresses")));
    for name in extra_names(spec, member, kind) {
        let field = if member.extra_names.contains(&name) {
            "members[].extraNames"
        } else if spec.pki.extra_names.contains(&name) {
            "pki.extraNames"
        } else if spec.frontend.vip.is_some_and(|vip| vip.to_string() == name) {
            "pki.includeVip"
        } else {
            // The host of a URL is compared with the member's flags instead.
            continue;
        };
        names.push((host_of(&name), field));
    }
    names
}

/// Returns those of the names that a certificate does not cover.
pub fn missing_names<'a>(
    certificate: &CertificateFacts,
    names: &'a [DeclaredName],
) -> Vec<&'a DeclaredName> {
    let is_listed = |host: &Host| matches!(host, Host::Dns(name) if certificate.extensions.names.dns.contains(name));
    names
        .iter()
        .filter(|(host, _)| !covers(certificate, host) && !is_listed(host))
        .collect()
}

/// Plans the certificates of these servers that lack a declared name.
pub(super) fn plan(
    spec: &ClusterSpec,
    setup: &NodeSetup,
    servers: &[Server],
) -> Result<Vec<Step>, Refusal> {
    let found = require_present(&setup.certificates, "the servers' certificates")?;
    let mut steps = Vec::new();
    for certificate in found.iter().filter(|found| servers.contains(&found.server)) {
        let Some(member) = spec.member(&certificate.node) else {
            continue;
        };
        if let Some(leaf) = with_names(
            certificate,
            &declared_names(spec, member, certificate.server),
        )? {
            steps.push(Step::new(
                &member.name,
                Action::MakeLeaves(MakeLeaves { leaves: vec![leaf] }),
            ));
        }
    }
    Ok(steps)
}

/// Returns the successor of a certificate that lacks one of these names.
///
/// # Errors
/// The certificate can't be read, or its CA can't sign.
pub fn with_names(
    certificate: &ServerCertificate,
    names: &[DeclaredName],
) -> Result<Option<LeafIssue>, Refusal> {
    let missing = match &certificate.found {
        Ok((old, _)) => missing_names(old, names),
        Err(_) => names.iter().collect(),
    };
    let Some((host, field)) = missing.first() else {
        return Ok(None);
    };
    let successor = successor(certificate, &missing).map_err(|why| {
        let server = match certificate.server {
            Server::Apiserver => "the apiserver",
            Server::Member | Server::Peer => "the etcd member",
        };
        let host = host.bare();
        let what = format!(
            "{server} of {} needs a certificate for {host} ({field}): {why}",
            certificate.node
        );
        let file = certificate
            .cert_path
            .file_name()
            .unwrap_or_default()
            .display();
        let fix = format!("have {file} issued with {host} added, then run this again");
        Refusal::new(RefusalId::CaUnusable, what, fix)
    })?;
    Ok(Some(successor))
}

fn successor(
    certificate: &ServerCertificate,
    missing: &[&DeclaredName],
) -> Result<LeafIssue, Box<dyn Error>> {
    let (old, expected) = certificate.found.clone()?;
    let mut names = old.extensions.names.clone();
    for (host, _) in missing {
        match host {
            Host::Ip(address) if !names.ip.contains(address) => names.ip.push(*address),
            Host::Dns(name) if !names.dns.contains(name) => names.dns.push(name.clone()),
            _ => {}
        }
    }
    let authority = certificate.authority.get().map_err(|why| why.to_string())?;
    let authority = authority.ok_or("no CA was found")?;
    if CertificateFacts::from_der(authority.certificate_der())?.subject != old.issuer {
        return Err("it was not issued by the CA whose key etcdha has".into());
    }
    let mut sans = Vec::from_iter(names.dns.into_iter().map(San::Dns));
    sans.extend(names.ip.into_iter().map(San::Ip));
    sans.extend(names.email.into_iter().map(San::Email));
    sans.extend(names.uri.into_iter().map(San::Uri));
    let request = LeafRequest {
        subject: Name::from_der(&old.subject.der)?,
        sans,
        crl_url: None,
    };
    let profile = Profile {
        usages: usages_after(&old),
        not_after: Some(old.not_after),
        ..Profile::built_in()
    };
    let kind = match certificate.server {
        Server::Apiserver => "apiserver",
        Server::Member => "server",
        Server::Peer => "peer",
    };
    Ok(LeafIssue {
        on: certificate.node.to_string(),
        node: certificate.node.to_string(),
        kind: kind.into(),
        cert_path: certificate.cert_path.clone(),
        key_path: certificate.key_path.clone(),
        replace: true,
        keeps_key: true,
        expect: Some(expected),
        subject: request.subject.to_string(),
        names: request.sans.iter().map(ToString::to_string).collect(),
        profile: profile.name.clone(),
        key_algorithm: KeyAlgorithm::default(),
        order: Transient::new(LeafParams {
            profile,
            request,
            authority: Some(authority.clone()),
        }),
    })
}

/// Returns the usages of the successor of `old`. A server's certificate may be its client certificate, too.
fn usages_after(old: &CertificateFacts) -> Usages {
    let mut extended = vec![ExtendedUsage::ServerAuth];
    if old.extensions.allows_extended(CLIENT_AUTH) {
        extended.push(ExtendedUsage::ClientAuth);
    }
    Usages {
        key: vec![KeyUsage::DigitalSignature, KeyUsage::KeyEncipherment],
        extended,
    }
}
