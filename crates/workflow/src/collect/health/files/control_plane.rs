//! The manifests of a master's control plane, and the files that they name.

use std::path::{Path, PathBuf};

use etcdha_host::files::FileError;
use etcdha_inventory::host_files::certificates_dir;
use etcdha_inventory::needed_files::{Damage, FileKind, NeededFile, Trust};
use etcdha_inventory::programs::KUBECTL;
use etcdha_manifest::kubeadm::component::{Component, ComponentPod};
use etcdha_planner::credentials::ADMIN_CONF;

use super::Listing;
use crate::collect::health::contents;
use crate::collect::pods::present_and_missing;

/// The flags of the control plane that name CAs.
const AUTHORITY_FLAGS: [(&str, Trust); 4] = [
    ("client-ca-file", Trust::Kubernetes),
    ("cluster-signing-cert-file", Trust::Kubernetes),
    ("requestheader-client-ca-file", Trust::FrontProxy),
    ("etcd-cafile", Trust::Etcd),
];

/// The flags of the apiserver that name a certificate and its key.
const PAIR_FLAGS: [(&str, &str, Trust); 4] = [
    ("tls-cert-file", "tls-private-key-file", Trust::Kubernetes),
    (
        "kubelet-client-certificate",
        "kubelet-client-key",
        Trust::Kubernetes,
    ),
    (
        "proxy-client-cert-file",
        "proxy-client-key-file",
        Trust::FrontProxy,
    ),
    ("etcd-certfile", "etcd-keyfile", Trust::Etcd),
];

impl Listing<'_> {
    pub(super) fn add_control_plane(&mut self) -> Result<(), FileError> {
        for component in Component::ALL {
            let file = NeededFile::new(component.manifest(), component.name(), FileKind::Manifest);
            // A manifest may have another name, and the diagnosis of the pods knows if it is lost.
            self.add_optional(file, contents::of_manifest)?;
        }
        let (pods, _) = present_and_missing(&self.subject.node)?;
        let pki = certificates_dir(&pods);
        for pod in &pods {
            let manifest = PathBuf::from(pod.component().manifest());
            if self
                .files
                .iter()
                .all(|file| file.path != manifest || file.damage.is_none())
            {
                self.add_pod(pod, &pki)?;
            }
        }
        let is_kubeadms =
            self.subject.has_joined && self.is_listed(Path::new("/etc/kubernetes/scheduler.conf"));
        if is_kubeadms && (self.subject.needs_admin_conf || self.exists(ADMIN_CONF)?) {
            self.add_kubeconfig(Path::new(ADMIN_CONF), KUBECTL)?;
        }
        Ok(())
    }

    fn add_pod(&mut self, pod: &ComponentPod, pki: &Path) -> Result<(), FileError> {
        let program = pod.component().name();
        let needed = pod.needed_files(pki);
        // Only a file that has the same path in the pod and on the host is known by its flag.
        let named = |flag: &str| {
            pod.flag(flag)
                .map(Path::new)
                .filter(|path| needed.iter().any(|it| it == path))
        };
        for (flag, trust) in AUTHORITY_FLAGS {
            if let Some(path) = named(flag) {
                self.add_keys(path, program, FileKind::Authority, Some(trust))?;
            }
        }
        if let Some((certificate, key)) =
            named("cluster-signing-cert-file").zip(named("cluster-signing-key-file"))
        {
            self.add_keys(
                key,
                program,
                FileKind::PrivateKey(certificate.to_owned()),
                None,
            )?;
        }
        if let Some(path) = named("kubeconfig") {
            self.add_kubeconfig(path, program)?;
        }
        if pod.component() == Component::Apiserver {
            for (certificate, key, trust) in PAIR_FLAGS {
                if let Some((certificate, key)) = named(certificate).zip(named(key)) {
                    self.add_pair(certificate, key, program, Some(trust))?;
                }
            }
            // With several files, it is unknown which of them has the half of the signing key.
            let has_one_file = pod
                .flags()
                .get("service-account-key-file")
                .is_some_and(|it| it.len() == 1);
            if let Some(public) = named("service-account-key-file").filter(|_| has_one_file) {
                self.add_keys(
                    public,
                    program,
                    FileKind::PublicKey,
                    Some(Trust::ServiceAccounts),
                )?;
                if let Some(key) = named("service-account-signing-key-file") {
                    self.add_keys(key, program, FileKind::PrivateKey(public.to_owned()), None)?;
                }
            }
            if let Some(address) = pod.flag("advertise-address").and_then(|it| it.parse().ok()) {
                self.check_address(
                    Path::new(&pod.component().manifest()),
                    address,
                    named("tls-cert-file"),
                )?;
            }
        }
        for path in pod.unmounted_configuration_files() {
            if self.exists(path)? {
                self.add_text(
                    NeededFile::new(path, program, FileKind::CommonSettings),
                    |_| Some(Damage::NotMounted),
                )?;
            }
        }
        let required = if pod.has_sidecar() {
            Vec::new()
        } else {
            pod.configuration_files(pki)
        };
        for path in required {
            self.add_text(
                NeededFile::new(path, program, FileKind::CommonSettings),
                |_| None,
            )?;
        }
        Ok(())
    }
}
