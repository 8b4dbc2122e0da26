//! Decides which files are etcd's CA for one command.
//!
//! The cluster file usually names the first master's files. That host may be switched off,
//! reinstalled or gone, and kubeadm gives every master a copy. `Cluster::connect` then puts a copy
//! in the place of `pki.ca`, so that no command has to know.
//!
//! Invariant: a copy serves only if it is the CA that the cluster uses. A CA on the operator's own
//! machine is never replaced by a copy, because a missing file there is a mistake.

use etcdha_inventory::repairing::CaFile;
use std::path::{Path, PathBuf};

use etcdha_host::node::Node;
use etcdha_host::{files, parallel_map, stat};
use etcdha_model::{CaFiles, ClusterSpec, MemberSpec, NodeName, PkiSpec, node_path};
use etcdha_pki::inspect::{self, CertificateFacts, key_matches};
use etcdha_pki::{ca_paths, ca_paths_of};
use etcdha_planner::member_files::ca_in;
use zeroize::Zeroizing;

use super::files::if_readable;
use super::files_in_use::presented_intermediates;
use super::identity;
use crate::Cluster;

/// The use of a copy in the place of the files that `pki.ca` names.
#[derive(Clone, Debug)]
pub struct CaFallback {
    /// The node that has the copy.
    pub node: NodeName,
    /// The named files, if their host is still a member and answers, and only lacks the key.
    pub(crate) emptied: Option<CaFiles>,
}

/// A node's files that hold a CA and its key.
struct CaCopy {
    node: NodeName,
    files: CaFiles,
    certificate: CertificateFacts,
}

/// Points `pki.ca` at another node's copy if the named key is on a node, and can't be had there.
pub(crate) fn fall_back_to_copy(spec: &mut Cluster) {
    let named = ca_files(&spec.pki);
    let key = stat::has_content(spec.hosts.resolve(&named.key));
    let host_answers = match if_readable(key) {
        Ok(Some(false)) => true,
        Err(_) => false,
        // The key is there, or this user may not look.
        Ok(_) => return,
    };
    let Some((holder, key_on_host)) = on_node(spec, &named.key) else {
        return;
    };
    let cert_on_host = on_node(spec, &named.cert).map(|(_, path)| path);
    let others: Vec<_> = spec
        .all_but_workers()
        .filter(|member| member.name != holder)
        .collect();
    let copies = parallel_map(&others, |member| {
        copy_on(spec, member, cert_on_host.as_deref(), &key_on_host)
    });
    let copies: Vec<_> = copies.into_iter().flatten().collect();
    let Some(copy) = choose(spec, &named, &others, copies) else {
        return;
    };
    let is_emptied = host_answers && spec.member(&holder).is_some();
    spec.ca_fallback = Some(CaFallback {
        node: copy.node,
        emptied: is_emptied.then_some(named),
    });
    spec.pki.ca = Some(copy.files);
}

/// The files at which a rotation keeps its state and installs its key. A host that has only lost the
/// key gets the new one, so the state must be there for the next run to find it.
pub(crate) fn rotation_files(spec: &Cluster) -> CaFiles {
    let emptied = spec
        .ca_fallback
        .as_ref()
        .and_then(|used| used.emptied.clone());
    emptied.unwrap_or_else(|| ca_files(&spec.pki))
}

/// True if a path of the cluster file is on a node that is no longer among its members.
pub(crate) fn has_left(spec: &ClusterSpec, path: &Path) -> bool {
    node_path(path).is_some_and(|(node, _)| spec.member(&node).is_none())
}

/// True unless a path of the cluster file is on a node that has left, or to which the login failed.
pub(crate) fn is_reachable(spec: &Cluster, path: &Path) -> bool {
    let resolved = spec.hosts.resolve(path);
    let remote = resolved.remote();
    !has_left(spec, path) && remote.is_none_or(|(host, _)| host.login_error().is_none())
}

/// The member whose host holds the CA's key.
pub(crate) fn ca_key_holder(spec: &ClusterSpec) -> Option<&MemberSpec> {
    let (node, _) = on_node(spec, &ca_files(&spec.pki).key)?;
    spec.member(&node)
}

/// Where the CA's certificate and key are.
pub(crate) fn ca_files(pki: &PkiSpec) -> CaFiles {
    if let Some(files) = &pki.ca {
        return files.clone();
    }
    let names = ca_paths(pki.layout);
    CaFiles {
        cert: pki.dir.join(names.cert),
        key: pki.dir.join(names.key),
    }
}

/// Looks for the certificate and the key of a CA.
pub(crate) fn locate(spec: &Cluster, ca: CaFiles) -> [CaFile; 2] {
    [ca.cert, ca.key].map(|shown| CaFile {
        on_node: on_node(spec, &shown),
        // A file on a host that is switched off can't sign either.
        has_content: stat::has_content(spec.hosts.resolve(&shown)).unwrap_or(false),
        shown,
    })
}

/// Returns the node of a file of the CA, and its path there. The node may have left.
pub(crate) fn on_node(spec: &ClusterSpec, path: &Path) -> Option<(NodeName, PathBuf)> {
    if let Some((node, on_host)) = node_path(path) {
        return Some((node, on_host.to_owned()));
    }
    for member in spec.members.iter().chain(&spec.absent) {
        if let Some(root) = &member.root
            && root.parent().is_some()
            && let Ok(inside) = path.strip_prefix(root)
        {
            return Some((member.name.clone(), Path::new("/").join(inside)));
        }
    }
    if !path.starts_with(&spec.pki.host_dir) {
        return None;
    }
    Some((identity::on_this_machine(spec).pop()?, path.to_owned()))
}

/// Looks on a member for a CA with its key: at the named paths, then at the layout's. A host that
/// can't be read has none.
fn copy_on(spec: &Cluster, member: &MemberSpec, cert: Option<&Path>, key: &Path) -> Option<CaCopy> {
    let node = spec.node(member);
    let usual_cert = ca_in(&spec.pki.host_dir, spec);
    let usual_key = spec.pki.host_dir.join(ca_paths_of(&spec.pki).key);
    let named = (cert.unwrap_or(&usual_cert), key);
    let copy = [named, (&usual_cert, &usual_key)]
        .into_iter()
        .find_map(|(cert, key)| read_copy(&node, cert, key))?;
    identity::ensure(spec, [member]).is_ok().then_some(copy)
}

fn read_copy(node: &Node, cert: &Path, key: &Path) -> Option<CaCopy> {
    let key_file = inspect::read(&Zeroizing::new(node.read(key).ok()??));
    let private = key_file.private_keys().next()?;
    let cert_file = inspect::read(&node.read(cert).ok()??);
    // An encrypted key can't be compared here. Whoever signs with it does that.
    let certificate = cert_file
        .certificates()
        .find(|ca| ca.is_ca() && key_matches(ca, private) != Some(false))?;
    Some(CaCopy {
        node: node.name.clone(),
        files: CaFiles {
            cert: node.path(cert).shown(),
            key: node.path(key).shown(),
        },
        certificate: certificate.clone(),
    })
}

/// Returns the first copy that is the named CA. If the named certificate can't be read either, that
/// is the first one that most of the `others` trust: a new host may have another cluster's files.
fn choose(
    spec: &Cluster,
    named: &CaFiles,
    others: &[&MemberSpec],
    copies: Vec<CaCopy>,
) -> Option<CaCopy> {
    if copies.is_empty() {
        return None;
    }
    let named_file = files::read(spec.hosts.resolve(&named.cert)).unwrap_or_default();
    if let Ok(named_cas) = inspect::certificates(&named_file) {
        return copies
            .into_iter()
            .find(|copy| named_cas.iter().any(|ca| ca.is_same_ca(&copy.certificate)));
    }
    let trusts = parallel_map(others, |member| {
        let file = spec.node(member).read(&ca_in(&spec.pki.host_dir, spec));
        let bundle = inspect::certificates(&file.ok()??).ok()?;
        Some((bundle, presented_intermediates(spec, member).ok()?))
    });
    let trusts: Vec<_> = trusts.into_iter().flatten().collect();
    copies.into_iter().find(|copy| {
        let accepting = trusts.iter().filter(|(bundle, intermediates)| {
            copy.certificate.is_trusted_by(bundle, intermediates)
        });
        accepting.count() * 2 > trusts.len()
    })
}

#[cfg(test)]
mod tests {
    use std::fs;

    use etcdha_host::files::write_atomic;

    use super::*;

    const CA_DIR: &str = "etc/kubernetes/pki/etcd";

    /// Returns the certificate and the key of a new CA.
    fn new_ca() -> [String; 2] {
        let key = rcgen::KeyPair::generate().unwrap();
        let mut ca = rcgen::CertificateParams::default();
        ca.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
        [ca.self_signed(&key).unwrap().pem(), key.serialize_pem()]
    }

    /// Gives a host a CA's certificate, and its key if there is a second text.
    fn install(root: &Path, host: &str, texts: &[String]) {
        let directory = root.join(host).join(CA_DIR);
        fs::create_dir_all(&directory).unwrap();
        for (name, text) in ["ca.crt", "ca.key"].iter().zip(texts) {
            write_atomic(directory.join(name), text.as_bytes(), 0o600).unwrap();
        }
    }

    /// Returns the fallback of a cluster of m1 to m4 whose `pki.ca` is in `ca_dir`.
    fn fallback(root: &Path, ca_dir: &str) -> Option<(String, bool)> {
        let mut text = format!(
            "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: a\netcd: {{version: 3.5.16}}\n\
             pki: {{ca: {{cert: '{ca_dir}/ca.crt', key: '{ca_dir}/ca.key'}}}}\nmembers:\n"
        );
        for n in 1..=4 {
            let at = root.display();
            text += &format!("- {{name: m{n}, address: 10.0.0.{n}, root: {at}/m{n}}}\n");
        }
        let mut spec = Cluster::from(ClusterSpec::parse(&text).unwrap().spec);
        fall_back_to_copy(&mut spec);
        let used = spec.ca_fallback.clone()?;
        let key = root.join(used.node.as_str()).join(CA_DIR).join("ca.key");
        assert_eq!(ca_files(&spec.pki).key, key);
        Some((used.node.to_string(), used.emptied.is_some()))
    }

    #[test]
    fn a_copy_of_the_cluster_s_ca_serves_for_a_node_that_lacks_the_key_or_has_left() {
        let root = tempfile::tempdir().unwrap();
        let root = root.path();
        let on = |host: &str| format!("{}/{host}/{CA_DIR}", root.display());
        let left = format!("m9:/{CA_DIR}");
        let ours = new_ca();
        install(root, "m2", &new_ca());
        install(root, "m3", &ours[..1]);
        install(root, "m4", &ours[..1]);
        assert_eq!(fallback(root, &on("m1")), None, "m2 has another CA");
        assert_eq!(fallback(root, &left), None);

        install(root, "m4", &ours);
        assert_eq!(fallback(root, &on("m1")), Some(("m4".into(), true)));
        assert_eq!(fallback(root, &on("m3")), Some(("m4".into(), true)));
        assert_eq!(fallback(root, &left), Some(("m4".into(), false)));
        assert_eq!(fallback(root, &on("m4")), None, "the key is there");
        assert_eq!(fallback(root, &on("m2")), None, "a wrong key is reported");
        assert_eq!(fallback(root, &on("offline")), None, "that is no node");

        install(root, "m1", &new_ca()[..1]);
        assert_eq!(fallback(root, &on("m1")), None, "m1 names another CA");
    }
}
