//! The manifests of a master's control plane, and the files that they name.

use std::path::Path;

use etcdha_host::files::FileError;
use etcdha_host::stat;
use etcdha_inventory::needed_files::{Damage, FileKind, NeededFile};
use etcdha_inventory::programs::KUBECTL;
use etcdha_manifest::kubeadm::component::{Component, ComponentPod};
use etcdha_pki::inspect::first_certificate;
use etcdha_pki::key_beside;
use etcdha_planner::credentials::ADMIN_CONF;

use super::Listing;
use crate::collect::health::contents;

const KUBEADMS_ETCD_CA: &str = "CN=etcd-ca";

impl Listing<'_> {
    pub(super) fn add_control_plane(&mut self) -> Result<(), FileError> {
        let pods = &self.needed.pods;
        for component in Component::ALL {
            let path = pods.path_of(component);
            let file = NeededFile::new(path, component.name(), FileKind::Manifest);
            // The diagnosis of the pods knows if a manifest is lost.
            self.add_optional(file, contents::of_manifest)?;
        }
        for pod in &pods.components {
            let manifest = pods.path_of(pod.component());
            if self
                .files
                .iter()
                .all(|file| file.path != manifest || file.damage.is_none())
            {
                self.add_pod(pod, &manifest)?;
            }
        }
        let is_kubeadms =
            self.subject.has_joined && self.is_listed(Path::new("/etc/kubernetes/scheduler.conf"));
        if is_kubeadms && (self.subject.needs_admin_conf || self.exists(ADMIN_CONF)?) {
            self.add_kubeconfig(NeededFile::new(ADMIN_CONF, KUBECTL, FileKind::Kubeconfig))?;
        }
        Ok(())
    }

    /// No program reads most of these keys, so only a renewal would miss them.
    pub(super) fn ca_keys(&self) -> Result<super::CaKeys, FileError> {
        if self.needed.pods.components.is_empty() || !self.subject.has_joined {
            return Ok(Vec::new());
        }
        let mut pairs = self.needed.list.signing_authorities();
        // The key of any other CA for etcd may be meant to stay with its owner.
        if let Some(ca) = self.subject.setup.as_ref().and_then(|it| it.ca()) {
            let found = first_certificate(&self.subject.node.read(ca)?.unwrap_or_default());
            if found.is_ok_and(|it| it.subject.text == KUBEADMS_ETCD_CA) {
                pairs.push([ca.to_owned(), key_beside(ca)]);
            }
        }
        let mut keys = Vec::new();
        for [certificate, key] in pairs {
            if self.is_listed(&certificate) {
                let is_there = stat::has_content(self.subject.node.path(&key))?;
                keys.push((key, is_there));
            }
        }
        Ok(keys)
    }

    fn add_pod(&mut self, pod: &ComponentPod, manifest: &Path) -> Result<(), FileError> {
        let (list, program) = (&self.needed.list, pod.component().name());
        for path in pod.unmounted_configuration_files() {
            if self.exists(path)? {
                self.add_text(
                    NeededFile::new(path, program, FileKind::CommonSettings),
                    |_| Some(Damage::NotMounted),
                )?;
            }
        }
        for file in list.read_by(program).filter(|it| it.is_required()) {
            self.add_needed(file)?;
        }
        if let Some(address) = pod.flag("advertise-address").and_then(|it| it.parse().ok()) {
            let served = list
                .named_by(program, "tls-cert-file")
                .find(|it| it.is_required());
            self.check_address(manifest, address, served.map(|it| it.path.as_path()))?;
        }
        Ok(())
    }
}
