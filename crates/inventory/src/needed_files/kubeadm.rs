//! Where kubeadm keeps a node's files.
//!
//! These paths stand in for a setting that can't be read, because its manifest or unit is lost, and for
//! the files that no setting names, such as the key of a CA.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use etcdha_pki::key_beside;
use etcdha_steps::KUBELET_CONF;

use super::kubelet::{CLIENT_CA, CONFIG, EXTRA_FLAGS, KUBEADM_FLAGS, KUBECONFIG};
use super::{FileKind, NeededFile, NeededFiles, Sharing, Trust};
use crate::backup_files::{KUBELET_CONFIG, KUBELET_EXTRA_FLAGS, KUBELET_FLAGS, SIGNERS};
use crate::certificate_files::{APISERVER, CONTROLLER_MANAGER, SCHEDULER};
use crate::programs::{KUBECTL, KUBELET};

pub const ADMIN_CONF: &str = "/etc/kubernetes/admin.conf";
const SUPER_ADMIN_CONF: &str = "/etc/kubernetes/super-admin.conf";
const CONTROLLER_MANAGER_CONF: &str = "/etc/kubernetes/controller-manager.conf";
const SCHEDULER_CONF: &str = "/etc/kubernetes/scheduler.conf";

/// Every node has the cluster's CA here, whatever the masters' directory for certificates is.
pub(super) const NODE_CA: &str = "/etc/kubernetes/pki/ca.crt";

/// The certificate that the apiserver presents, in the directory for certificates.
pub const APISERVER_CERTIFICATE: &str = "apiserver.crt";

/// The kubeconfigs that kubeadm can write again, each with its name among kubeadm's phases.
pub const KUBECONFIGS: [(&str, &str); 4] = [
    ("admin", ADMIN_CONF),
    ("controller-manager", CONTROLLER_MANAGER_CONF),
    ("scheduler", SCHEDULER_CONF),
    ("kubelet", KUBELET_CONF),
];

/// A program, one of its settings, and the path that kubeadm gives it. A relative path is in the
/// directory for certificates.
const USUAL_PATHS: [(&str, &str, &str); 23] = [
    (APISERVER, "client-ca-file", "ca.crt"),
    (
        APISERVER,
        "requestheader-client-ca-file",
        "front-proxy-ca.crt",
    ),
    (APISERVER, "tls-cert-file", APISERVER_CERTIFICATE),
    (APISERVER, "tls-private-key-file", "apiserver.key"),
    (
        APISERVER,
        "kubelet-client-certificate",
        "apiserver-kubelet-client.crt",
    ),
    (
        APISERVER,
        "kubelet-client-key",
        "apiserver-kubelet-client.key",
    ),
    (
        APISERVER,
        "proxy-client-cert-file",
        "front-proxy-client.crt",
    ),
    (APISERVER, "proxy-client-key-file", "front-proxy-client.key"),
    (APISERVER, "service-account-key-file", "sa.pub"),
    (APISERVER, "service-account-signing-key-file", "sa.key"),
    (CONTROLLER_MANAGER, "client-ca-file", "ca.crt"),
    (CONTROLLER_MANAGER, "root-ca-file", "ca.crt"),
    (CONTROLLER_MANAGER, "cluster-signing-key-file", "ca.key"),
    (
        CONTROLLER_MANAGER,
        "requestheader-client-ca-file",
        "front-proxy-ca.crt",
    ),
    (
        CONTROLLER_MANAGER,
        "service-account-private-key-file",
        "sa.key",
    ),
    (CONTROLLER_MANAGER, KUBECONFIG, CONTROLLER_MANAGER_CONF),
    (SCHEDULER, KUBECONFIG, SCHEDULER_CONF),
    (KUBELET, CONFIG, KUBELET_CONFIG),
    (KUBELET, KUBEADM_FLAGS, KUBELET_FLAGS),
    (KUBELET, EXTRA_FLAGS, KUBELET_EXTRA_FLAGS[0]),
    (KUBELET, EXTRA_FLAGS, KUBELET_EXTRA_FLAGS[1]),
    (KUBELET, CLIENT_CA, NODE_CA),
    (KUBELET, KUBECONFIG, KUBELET_CONF),
];

impl NeededFiles {
    /// Returns the settings of a program to which kubeadm gives a file, each with that file's path.
    pub fn usual_paths(&self, program: &str) -> Vec<(&'static str, PathBuf)> {
        let rows = USUAL_PATHS.iter().filter(|(own, ..)| *own == program);
        let paths = rows.map(|(_, setting, path)| (*setting, self.certificates_dir.join(path)));
        paths.collect()
    }

    /// Adds the kubeconfigs of the administrators, which an operator may have deleted on purpose.
    pub fn add_administrators(&mut self) {
        for path in [ADMIN_CONF, SUPER_ADMIN_CONF] {
            let mut file = NeededFile::named_by(path, KUBECTL, KUBECONFIG, FileKind::Kubeconfig);
            file.trust = Some(Trust::Kubernetes);
            file.usage.needs_restart = false;
            file.usage.sharing = Sharing::Issued;
            file.usage.is_assumed = true;
            self.push(file);
        }
    }

    /// Fills [`Self::moved`]. A file has moved if the settings for it name only other paths.
    ///
    /// # Errors
    /// Those of `exists`.
    pub fn find_moved<E>(&mut self, exists: impl Fn(&Path) -> Result<bool, E>) -> Result<(), E> {
        let mut named = BTreeMap::<PathBuf, Vec<PathBuf>>::new();
        for (program, setting, usual) in USUAL_PATHS {
            let files = self.named_by(program, setting);
            let files = files.filter(|file| !file.usage.is_assumed);
            let paths = named.entry(self.certificates_dir.join(usual)).or_default();
            paths.extend(files.map(|file| file.path.clone()));
        }
        // Debian's and Red Hat's packages each have their own usual path for the same setting.
        let is_usual = |path: &PathBuf| KUBELET_EXTRA_FLAGS.iter().any(|it| path == Path::new(it));
        for (usual, paths) in named {
            if !paths.contains(&usual) && !paths.iter().any(is_usual) {
                let first = paths.into_iter().next();
                self.moved.extend(first.map(|path| (usual, path)));
            }
        }
        for (_, public, private) in SIGNERS {
            let [public, private] = [public, private].map(|it| self.certificates_dir.join(it));
            // kubeadm signs with its own file as long as it is there. A flag may name a bundle.
            if self.moved.contains_key(&public) && exists(&public)? {
                self.moved.remove(&public);
            }
            if let Some(beside) = self.moved.get(&public).map(|path| key_beside(path)) {
                self.moved.entry(private.clone()).or_insert(beside);
            }
            if self.moved.contains_key(&private) && exists(&private)? {
                self.moved.remove(&private);
            }
        }
        Ok(())
    }

    /// Returns the certificate and the key of each CA of Kubernetes, the cluster's main one first.
    pub fn signing_authorities(&self) -> Vec<[PathBuf; 2]> {
        let shared = SIGNERS
            .iter()
            .filter(|(_, public, _)| public.ends_with(".crt"));
        let shared =
            shared.map(|(_, public, private)| [public, private].map(|it| self.place_of(it)));
        let mut pairs = Vec::from_iter(shared);
        // The controller manager may sign for kubelets with further CAs.
        for key in self.read_by(CONTROLLER_MANAGER) {
            if let FileKind::PrivateKey(public) = &key.kind
                && self
                    .iter()
                    .any(|it| it.path == *public && it.kind == FileKind::Authority)
                && pairs.iter().all(|[_, known]| *known != key.path)
            {
                pairs.push([public.clone(), key.path.clone()]);
            }
        }
        pairs
    }
}
