//! Adds a name or an address to the certificate of an apiserver.

use etcdha_inventory::certificate_files::kubernetes_dir;
use etcdha_model::{Host, KeyAlgorithm, MemberSpec, RefusalId};
use etcdha_pki::inspect::{CLIENT_AUTH, CertificateFacts, covers, first_certificate};
use etcdha_pki::{ExtendedUsage, KeyUsage, LeafRequest, Name, Profile, San, Usages};
use etcdha_steps::{FileExpectation, LeafIssue, LeafParams, Transient};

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
        Refusal::new(RefusalId::CaUnusable, what, fix)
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
    let profile = Profile {
        usages: usages_after(&old),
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
            authority: Some(authority.into()),
        }),
    }))
}

/// Returns the usages of the successor of `old`. Some installers use that certificate as the
/// apiserver's client certificate, too.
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

#[cfg(test)]
mod tests {
    use std::fs;

    use etcdha_host::files::write_atomic;
    use etcdha_model::ClusterSpec;
    use rcgen::{CertificateParams, DnType, ExtendedKeyUsagePurpose, IsCa, Issuer, KeyPair};

    use super::*;

    #[test]
    fn a_certificate_of_another_tool_keeps_its_subject_and_its_use_by_a_client() {
        let root = tempfile::tempdir().unwrap();
        let directory = root.path().join("etc/kubernetes/pki");
        fs::create_dir_all(&directory).unwrap();
        let write = |name: &str, text: &str| {
            write_atomic(directory.join(name), text.as_bytes(), 0o600).unwrap();
        };
        let ca_key = KeyPair::generate().unwrap();
        let mut ca = CertificateParams::default();
        ca.is_ca = IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
        let ca_file = ca.self_signed(&ca_key).unwrap().pem();
        write("ca.crt", &ca_file);
        write("ca.key", &ca_key.serialize_pem());
        let mut leaf = CertificateParams::new(["kubernetes".to_owned()]).unwrap();
        leaf.distinguished_name.push(DnType::CommonName, "api");
        leaf.distinguished_name
            .push(DnType::OrganizationName, "ops");
        leaf.extended_key_usages = vec![
            ExtendedKeyUsagePurpose::ServerAuth,
            ExtendedKeyUsagePurpose::ClientAuth,
        ];
        let leaf = leaf.signed_by(&KeyPair::generate().unwrap(), &Issuer::new(ca, ca_key));
        let file = leaf.unwrap().pem() + &ca_file;
        write("apiserver.crt", &file);
        let text = format!(
            "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: a\netcd: {{version: 3.5.16}}\n\
             members: [{{name: m1, address: 10.0.0.1, root: {}}}]\n",
            root.path().display()
        );
        let spec = Cluster::from(ClusterSpec::parse(&text).unwrap().spec);

        let endpoint = "api.example".parse().unwrap();
        let issue = with_host(&spec, &spec.members[0], &endpoint, &[]);
        let issue = issue.unwrap().unwrap();
        assert_eq!(issue.names, ["kubernetes", "api.example"]);
        let old = first_certificate(file.as_bytes()).unwrap();
        assert_eq!(issue.subject, old.subject.text);
        let usages = usages_after(&old);
        assert!(usages.extended.contains(&ExtendedUsage::ClientAuth));
    }
}
