//! Collects the facts about a host's files that the lint rules need.

use std::path::Path;

use etcdha_host::node::Node;
use etcdha_host::stat::{self, FileKind};
use etcdha_host::{Host, HostPath, files};
use etcdha_manifest::lint::{
    CertificateFact, DataDirFact, Evidence, MemberIdentity, PathFact, RequiredEvidence,
};
use etcdha_model::NodeName;
use etcdha_model::host::DataDirState;
use etcdha_pki::inspect::{self, CLIENT_AUTH, CertificateFacts, IssuerMismatch, SERVER_AUTH};
use zeroize::Zeroizing;

/// The host whose files a manifest names.
pub(super) struct HostRoot {
    host: Host,
    /// Whether the manifests are known to belong to this host. If not, missing files mean nothing.
    is_known: bool,
}

impl HostRoot {
    pub(super) fn known(root: &Path) -> Self {
        Self {
            host: Host::at(root),
            is_known: true,
        }
    }

    pub(super) fn of(host: Host) -> Self {
        Self {
            host,
            is_known: true,
        }
    }

    /// For a draft that may be meant for this machine.
    pub(super) fn assume_local() -> Self {
        Self {
            host: Host::Local,
            is_known: false,
        }
    }

    fn path(&self, host_path: &str) -> HostPath {
        self.host.path(host_path)
    }
}

/// Adds the facts that the rules have requested to `evidence`.
pub(super) fn gather(root: &HostRoot, wanted: &RequiredEvidence, evidence: &mut Evidence) {
    for path in &wanted.paths {
        match path_fact(&root.path(path)) {
            Some(PathFact::Missing) if !root.is_known => {}
            fact => evidence.paths.extend(fact.map(|fact| (path.clone(), fact))),
        }
    }
    for path in &wanted.certificates {
        let found = read(&root.path(path)).map(|bytes| certificate_fact(&bytes));
        evidence
            .certificates
            .extend(found.map(|fact| (path.clone(), fact)));
    }
    for (cert, ca) in &wanted.signatures {
        let signed = is_signed(&root.path(cert), &root.path(ca));
        evidence
            .signatures
            .extend(signed.map(|signed| ((cert.clone(), ca.clone()), signed)));
    }
    for path in &wanted.keys {
        let found = read(&root.path(path)).map(|bytes| key_fact(&bytes));
        evidence.keys.extend(found.map(|fact| (path.clone(), fact)));
    }
    for (cert, key) in &wanted.key_pairs {
        let matches = is_pair(&root.path(cert), &root.path(key));
        evidence
            .key_pairs
            .extend(matches.map(|matches| ((cert.clone(), key.clone()), matches)));
    }
    // This machine's data directory says nothing about another host's.
    for path in wanted.data_dirs.iter().filter(|_| root.is_known) {
        let fact = data_dir_fact(&root.host, path);
        evidence
            .data_dirs
            .extend(fact.map(|fact| (path.clone(), fact)));
    }
}

fn read(path: &HostPath) -> Option<Zeroizing<Vec<u8>>> {
    files::read(path).ok().map(Zeroizing::new)
}

fn path_fact(path: &HostPath) -> Option<PathFact> {
    Some(match stat::at(path).ok()? {
        None => PathFact::Missing,
        Some(found) => match found.kind {
            FileKind::Dir => PathFact::Directory,
            FileKind::File => PathFact::File { mode: found.mode },
            _ => PathFact::Other,
        },
    })
}

fn certificate_fact(bytes: &[u8]) -> Result<CertificateFact, String> {
    let first = inspect::first_certificate(bytes).map_err(|error| error.to_string())?;
    let contents = inspect::read(bytes);
    let fingerprints: Vec<String> = contents
        .certificates()
        .map(|facts| facts.fingerprint.to_string())
        .collect();
    Ok(CertificateFact {
        dns_names: first.extensions.names.dns.clone(),
        ip_addresses: first.extensions.names.ip.clone(),
        server_auth: first.extensions.allows_extended(SERVER_AUTH),
        client_auth: first.extensions.allows_extended(CLIENT_AUTH),
        is_ca: contents.certificates().all(CertificateFacts::is_ca),
        not_before: first.not_before,
        not_after: first.not_after,
        fingerprint: fingerprints.join(" "),
        other_block: contents.readable().find_map(other_block),
        damaged_block: contents.items.iter().find_map(|item| match item {
            Err(error) => Some(error.to_string()),
            Ok(_) => None,
        }),
    })
}

fn other_block(item: &inspect::Item) -> Option<String> {
    let is_certificate = matches!(item.material, inspect::Material::Certificate(_));
    (!is_certificate).then(|| format!("{} ({})", item.material.noun(), item.place))
}

/// Whether Go's TLS can use the first private key in the file. Errors never include key material.
fn key_fact(bytes: &[u8]) -> Result<(), String> {
    let contents = inspect::read(bytes);
    match contents.private_keys().next() {
        Some(key) if key.encrypted => Err("the key is encrypted with a passphrase".to_owned()),
        Some(key) if key.encoding == inspect::KeyEncoding::Other => {
            Err("the key is in a form that TLS does not know".to_owned())
        }
        Some(_) => Ok(()),
        None => Err(
            match contents.items.iter().find_map(|item| item.as_ref().err()) {
                Some(error) => error.to_string(),
                None => format!("holds {}, and no private key", contents.nouns()),
            },
        ),
    }
}

/// Whether a certificate in `ca` signed the first certificate in `cert`.
fn is_signed(cert: &HostPath, ca: &HostPath) -> Option<bool> {
    let presented: Vec<CertificateFacts> = inspect::read(&read(cert)?)
        .certificates()
        .cloned()
        .collect();
    let trusted: Vec<CertificateFacts> =
        inspect::read(&read(ca)?).certificates().cloned().collect();
    let (leaf, intermediates) = presented.split_first()?;
    if trusted.is_empty() {
        return None;
    }
    match inspect::chain_to(leaf, intermediates, &inspect::Authorities::new(&trusted)) {
        Ok(_) => Some(true),
        Err(why)
            if why
                .iter()
                .any(|why| matches!(why, IssuerMismatch::Unverifiable { .. })) =>
        {
            None
        }
        Err(_) => Some(false),
    }
}

fn is_pair(cert: &HostPath, key: &HostPath) -> Option<bool> {
    let certificate = inspect::first_certificate(&read(cert)?).ok()?;
    let contents = inspect::read(&read(key)?);
    let key = contents.private_keys().next()?;
    inspect::key_matches(&certificate, key)
}

fn data_dir_fact(host: &Host, path: &str) -> Option<DataDirFact> {
    let name: NodeName = "localhost".parse().ok()?;
    let node = Node {
        name,
        host: host.clone(),
    };
    Some(match node.data_dir(Path::new(path)).ok()? {
        DataDirState::Empty => DataDirFact::Fresh,
        DataDirState::Member {
            member_id,
            cluster_id,
        } => DataDirFact::Member(Some(MemberIdentity {
            cluster: cluster_id,
            member: member_id,
        })),
        DataDirState::Occupied(names) if names.iter().any(|name| name == "member") => {
            DataDirFact::Member(None)
        }
        DataDirState::Occupied(_) => DataDirFact::Fresh,
    })
}
