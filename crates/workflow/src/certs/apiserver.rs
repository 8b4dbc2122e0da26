//! Adds a name or an address to the certificate of an apiserver.

use etcdha_model::{Host, KeyAlgorithm, MemberSpec};
use etcdha_pki::inspect::{CLIENT_AUTH, CertificateFacts, covers, first_certificate};
use etcdha_pki::{ExtendedUsage, KeyUsage, LeafRequest, Name, Profile, San, Usages};
use etcdha_plan::{FileExpectation, LeafIssue, LeafParams, Transient};

use super::inventory::kubernetes_dir;
use super::issuing::load_authority;
use crate::{Cluster, Refusal};

/// Reissues the certificate with `host` and `more` added, keeping its subject, key, chain and
/// expiry. Returns `None` if it covers them already.
pub(crate) fn with_host(
    spec: &Cluster,
    member: &MemberSpec,
    host: &Host,
    more: &[Host],
) -> Result<Option<LeafIssue>, Refusal> {
    issue(spec, member, host, more).map_err(|why| {
        let (name, host) = (&member.name, host.bare());
        let what = format!("the apiserver of {name} needs a certificate for {host}: {why}");
        let fix = format!("have apiserver.crt issued with {host} added, then run this again");
        Refusal::new("ca-unusable", what, fix)
    })
}

fn issue(
    spec: &Cluster,
    member: &MemberSpec,
    host: &Host,
    more: &[Host],
) -> Result<Option<LeafIssue>, Box<dyn std::error::Error>> {
    let directory = kubernetes_dir(spec);
    let (node, cert_path) = (spec.node(member), directory.join("apiserver.crt"));
    let found = node
        .read(&cert_path)?
        .ok_or_else(|| format!("{} does not exist", cert_path.display()))?;
    let old = first_certificate(&found)?;
    let mut names = old.extensions.names.clone();
    for host in [host]
        .into_iter()
        .chain(more)
        .filter(|it| !covers(&old, it))
    {
        match host {
            Host::Ip(address) if !names.ip.contains(address) => names.ip.push(*address),
            Host::Dns(name) if !names.dns.contains(name) => names.dns.push(name.clone()),
            _ => {}
        }
    }
    if names == old.extensions.names {
        return Ok(None);
    }
    let [cert, key] = ["ca.crt", "ca.key"].map(|name| node.path(directory.join(name)));
    let authority = load_authority(&cert, &key, None)?;
    let issuer = CertificateFacts::from_der(authority.certificate_der())?;
    if issuer.subject != old.issuer {
        return Err("it was not issued by the node's ca.crt".into());
    }
    let addresses = names.ip.into_iter().map(San::Ip);
    let request = LeafRequest {
        subject: Name::from_der(&old.subject.der)?,
        sans: names
            .dns
            .into_iter()
            .map(San::Dns)
            .chain(addresses)
            .chain(names.email.into_iter().map(San::Email))
            .chain(names.uri.into_iter().map(San::Uri))
            .collect(),
        crl_url: None,
    };
    // Some installers use this certificate as the apiserver's client certificate, too.
    let mut extended = vec![ExtendedUsage::ServerAuth];
    if old.extensions.allows_extended(CLIENT_AUTH) {
        extended.push(ExtendedUsage::ClientAuth);
    }
    let profile = Profile {
        usages: Usages {
            key: vec![KeyUsage::DigitalSignature, KeyUsage::KeyEncipherment],
            extended,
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
