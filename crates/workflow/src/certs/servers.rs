//! Reads the certificates that servers present, for the planner that adds names to them.

use std::sync::Arc;

use etcdha_host::files::FileError;
use etcdha_host::node::Node;
use etcdha_inventory::Fact;
use etcdha_inventory::certificate_files::kubernetes_dir;
use etcdha_inventory::node_setup::{Server, ServerCertificate};
use etcdha_model::{Host, MemberSpec, PairFiles};
use etcdha_pki::CertificateAuthority;
use etcdha_pki::inspect::{CertificateFacts, first_certificate};
use etcdha_planner::commands::apply::certificates::{
    DeclaredName, declared_names, missing_names, with_names,
};
use etcdha_steps::{FileExpectation, LeafIssue};

use super::issuing::load_authority;
use super::peer_ca;
use crate::hosts::ca_location::ca_files;
use crate::hosts::etcd_setup::read_setup;
use crate::{Cluster, Refusal};

/// Reissues an apiserver's certificate with a node's new address added. Returns `None` if it covers
/// that already.
pub(crate) fn with_host(
    spec: &Cluster,
    member: &MemberSpec,
    host: &Host,
) -> Result<Option<LeafIssue>, Refusal> {
    let names = [(host.clone(), "members[].address")];
    with_names(&of_apiserver(spec, member, &names), &names)
}

/// Reads an apiserver's certificate, and the node's CA if it lacks one of these names.
pub(crate) fn of_apiserver(
    spec: &Cluster,
    member: &MemberSpec,
    names: &[DeclaredName],
) -> ServerCertificate {
    let directory = kubernetes_dir(spec);
    let node = spec.node(member);
    let pair = PairFiles {
        cert: directory.join("apiserver.crt"),
        key: directory.join("apiserver.key"),
    };
    read(&node, Server::Apiserver, pair, names, |_| {
        let [cert, key] = ["ca.crt", "ca.key"].map(|name| node.path(directory.join(name)));
        load_authority(&cert, &key, None).map(Arc::new)
    })
}

/// Reads the certificates of a running member for which the cluster file declares names.
pub(crate) fn of_member(
    spec: &Cluster,
    member: &MemberSpec,
    passphrase: Option<&str>,
) -> Result<Vec<ServerCertificate>, FileError> {
    let node = spec.node(member);
    let mut found = Vec::<ServerCertificate>::new();
    for (server, prefix) in [(Server::Member, ""), (Server::Peer, "peer-")] {
        let names = declared_names(spec, member, server);
        if names.is_empty() {
            continue;
        }
        let pair = read_setup(spec, member, &node)?.and_then(|setup| setup.pair(prefix));
        // A member may present one certificate at both ports.
        if let Some(pair) =
            pair.filter(|pair| found.iter().all(|other| other.cert_path != pair.cert))
        {
            found.push(read(&node, server, pair, &names, |old| {
                issuer_of(spec, member, old, passphrase)
            }));
        }
    }
    Ok(found)
}

/// Returns the CA of the cluster file, or the one for peers if that has issued the certificate.
fn issuer_of(
    spec: &Cluster,
    member: &MemberSpec,
    certificate: &CertificateFacts,
    passphrase: Option<&str>,
) -> Result<Arc<CertificateAuthority>, String> {
    let files = ca_files(&spec.pki);
    let authority = load_authority(
        &spec.hosts.resolve(&files.cert),
        &spec.hosts.resolve(&files.key),
        passphrase,
    )?;
    let own = CertificateFacts::from_der(authority.certificate_der())
        .map_err(|error| error.to_string())?;
    if own.subject == certificate.issuer {
        return Ok(Arc::new(authority));
    }
    let for_peers =
        peer_ca::with_key(spec, [member], &[own], passphrase).map_err(|error| error.to_string())?;
    for_peers.map_or(Ok(Arc::new(authority)), |ca| ca.signer)
}

fn read(
    node: &Node,
    server: Server,
    pair: PairFiles,
    names: &[DeclaredName],
    authority_of: impl FnOnce(&CertificateFacts) -> Result<Arc<CertificateAuthority>, String>,
) -> ServerCertificate {
    let found = match node.read(&pair.cert) {
        Ok(Some(bytes)) => first_certificate(&bytes)
            .map(|certificate| (certificate, FileExpectation::of(&bytes)))
            .map_err(|error| error.to_string()),
        Ok(None) => Err(format!("{} does not exist", pair.cert.display())),
        Err(error) => Err(error.to_string()),
    };
    let authority = match &found {
        Ok((old, _)) if !missing_names(old, names).is_empty() => {
            Fact::of(authority_of(old).map(Some))
        }
        _ => Fact::NotCollected,
    };
    ServerCertificate {
        node: node.name.clone(),
        server,
        cert_path: pair.cert,
        key_path: pair.key,
        found,
        authority,
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use etcdha_host::files::write_atomic;
    use etcdha_model::ClusterSpec;
    use etcdha_pki::ExtendedUsage;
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
        let issue = with_host(&spec, &spec.members[0], &endpoint);
        let issue = issue.unwrap().unwrap();
        assert_eq!(issue.names, ["kubernetes", "api.example"]);
        let old = first_certificate(file.as_bytes()).unwrap();
        assert_eq!(issue.subject, old.subject.text);
        let usages = &issue.order.get().unwrap().profile.usages;
        assert!(usages.extended.contains(&ExtendedUsage::ClientAuth));
    }
}
