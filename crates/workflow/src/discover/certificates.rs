//! Reads a host's CA, and the extra SANs in its certificates.

use std::net::IpAddr;
use std::path::Path;

use etcdha_host::{Host, HostPath, files};
use etcdha_model::{CaFiles, ClusterSpec, MemberSpec};
use etcdha_pki::inspect::{covers, first_certificate};
use etcdha_pki::key_beside;

use super::error::InitError;
use super::etcd_pod::EtcdPodFacts;

/// Adds the SANs of a server or peer certificate to the member, so that its next certificate covers
/// them too.
///
/// # Errors
/// Why the file holds no certificate.
fn adopt_names(member: &mut MemberSpec, pem: &[u8]) -> Result<(), String> {
    let certificate = first_certificate(pem).map_err(|error| error.to_string())?;
    let is_own = member
        .addresses()
        .any(|it| covers(&certificate, &etcdha_model::Host::Ip(it)));
    let others = certificate
        .extensions
        .names
        .ip
        .iter()
        .filter(|it| !it.is_loopback());
    if !is_own && others.count() > 0 && member.extra_names.is_empty() {
        return Err("it is another host's certificate, so its names are left out".to_owned());
    }
    let names = &certificate.extensions.names;
    let addresses = names.ip.iter().filter(|ip| {
        let known = member.addresses().any(|address| address == **ip);
        // A certificate may have addresses that the host does not, such as a load balancer's. Only
        // what the manifest listens on becomes an address of the member.
        !known && !ip.is_loopback() && !ip.is_unspecified()
    });
    let addresses: Vec<_> = addresses.map(IpAddr::to_string).collect();
    for name in names.dns.iter().cloned().chain(addresses) {
        let is_own = name == member.name.as_str() || name == "localhost" || name.is_empty();
        if !is_own && !member.extra_names.contains(&name) {
            member.extra_names.push(name);
        }
    }
    Ok(())
}

/// Some installers put the names of all members into each certificate. They don't identify its host.
pub(super) fn drop_names_of_others(spec: &mut ClusterSpec) {
    let names = |member: &MemberSpec| {
        let hosts = member
            .client_host
            .iter()
            .chain(&member.peer_host)
            .map(etcdha_model::Host::bare);
        let names = [member.name.as_str(), member.etcd_name()].map(str::to_owned);
        Vec::from_iter(
            hosts
                .chain(names)
                .chain(member.addresses().map(|it| it.to_string())),
        )
    };
    let all: Vec<_> = spec.members.iter().flat_map(names).collect();
    for member in &mut spec.members {
        let own = names(member);
        member
            .extra_names
            .retain(|name| own.contains(name) || !all.contains(name));
    }
}

/// Moves the names that every member's certificate has, such as a load balancer's, to the cluster.
/// A new member then gets them too.
pub(super) fn share_common_names(spec: &mut ClusterSpec) {
    let members: Vec<_> = spec.etcd_members().collect();
    let [first, _, ..] = members.as_slice() else {
        return;
    };
    let mut common = first.extra_names.clone();
    common.retain(|name| {
        members
            .iter()
            .all(|member| member.extra_names.contains(name))
    });
    for member in &mut spec.members {
        member.extra_names.retain(|name| !common.contains(name));
    }
    spec.pki.extra_names.extend(common);
}

/// The CA that a host's etcd trusts.
#[derive(Default)]
pub(super) struct AdoptedCa {
    /// The fingerprint of its certificate.
    pub(super) fingerprint: Option<String>,
    pub(super) key_is_missing: bool,
    pub(super) notes: Vec<String>,
}

/// Adopts the CA that the host's etcd trusts.
pub(super) fn adopt_ca(
    host: &Host,
    facts: &EtcdPodFacts,
    spec: &mut ClusterSpec,
) -> Result<AdoptedCa, InitError> {
    let mut adopted = AdoptedCa::default();
    let Some(trusted) = &facts.trusted_ca else {
        let note = "--trusted-ca-file is not set: etcdha will make a CA of its own";
        adopted
            .notes
            .extend(spec.etcd.has_tls().then(|| note.to_owned()));
        return Ok(adopted);
    };
    let cert = host.path(trusted);
    let key = host.path(key_beside(trusted));
    match files::read_optional(&cert)? {
        None => adopted.notes.push(format!("{cert} does not exist")),
        Some(pem) => {
            let certificate = first_certificate(&pem).ok();
            let shown = |fingerprint| format!("the certificate {fingerprint}");
            adopted.fingerprint = certificate.map(|facts| shown(facts.fingerprint.to_string()));
        }
    }
    if files::read_optional(&key)?.is_none() {
        adopted.key_is_missing = true;
        adopted.notes.push(format!(
            "{key} does not exist: bring the CA's key there, or correct pki.ca.key"
        ));
    }
    // The cluster file names a host by its member, not by its ssh destination.
    let [cert, key] = [cert, key].map(|path: HostPath| match path.remote() {
        Some((_, on_host)) => format!("{}:{}", facts.name, on_host.display()).into(),
        None => path.shown(),
    });
    spec.pki.ca = Some(CaFiles { cert, key });
    Ok(adopted)
}

/// Adopts the SANs of the host's server and peer certificates.
pub(super) fn adopt_leaves(
    host: &Host,
    facts: &EtcdPodFacts,
    member: &mut MemberSpec,
    notes: &mut Vec<String>,
) -> Result<(), InitError> {
    for path in [&facts.cert_file, &facts.peer_cert_file]
        .into_iter()
        .flatten()
    {
        let seen = host.path(path);
        match files::read_optional(&seen)? {
            None => notes.push(format!("{seen} does not exist")),
            Some(pem) => {
                if let Err(why) = adopt_names(member, &pem) {
                    notes.push(format!("{seen}: {why}"));
                }
            }
        }
    }
    Ok(())
}

/// Counts the files with a certificate in the certificate directory and its `etcd` folder.
pub(super) fn count_certificates(host: &Host, dir: &Path) -> Result<usize, InitError> {
    let mut count = 0;
    for dir in [dir.to_owned(), dir.join("etcd")] {
        for name in files::list(host.path(&dir))? {
            let is_certificate = name.ends_with(".crt") || name.ends_with(".pem");
            if is_certificate && !name.ends_with("-key.pem") {
                // A dangling symlink does not count.
                let bytes = files::read_optional(host.path(dir.join(name)))?;
                let bytes = bytes.unwrap_or_default();
                count += usize::from(first_certificate(&bytes).is_ok());
            }
        }
    }
    Ok(count)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_name_that_all_members_have_becomes_the_clusters() {
        let mut spec = etcdha_examples::spec_of(3);
        for member in &mut spec.members {
            member.extra_names = vec!["etcd.test".to_owned(), format!("{}.test", member.name)];
        }
        let mut alone = spec.clone();
        share_common_names(&mut spec);
        assert_eq!(spec.pki.extra_names, ["etcd.test"]);
        assert_eq!(spec.members[1].extra_names, ["m2.test"]);

        // One member does not show which of its names are its own.
        alone.members.truncate(1);
        share_common_names(&mut alone);
        assert!(alone.pki.extra_names.is_empty());
    }
}
