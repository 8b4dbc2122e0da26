//! Runs single kubeadm phases, so that a test host gets the exact files that `kubeadm init` writes.
//!
//! For hosts without systemd, where `kubeadm init` as a whole can't run: see `cluster.rs` for that.
//! Source of the format: kubeadm's `InitConfiguration` and `ClusterConfiguration`, v1beta2 to
//! v1beta4.
//!
//! Invariant: kubeadm runs on the host, so it sees what it would see on a user's.

use std::fs;
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;

use anyhow::{Context, Result};

use super::programs::{Kubernetes, REGISTRY, Version};
use crate::debs::EtcdRelease;
use crate::exec::{self, Output};
use crate::host::Host;

/// Where kubeadm looks for certificates, and what the masters of a cluster have in common there.
const PKI: &str = "/etc/kubernetes/pki";
const AUTHORITIES: [&str; 8] = [
    "ca.crt",
    "ca.key",
    "etcd/ca.crt",
    "etcd/ca.key",
    "front-proxy-ca.crt",
    "front-proxy-ca.key",
    "sa.key",
    "sa.pub",
];

/// kubeadm on a host, with its configuration.
#[derive(Debug)]
pub struct Kubeadm<'a> {
    host: &'a Host,
    kubernetes: Kubernetes,
    version: Version,
    etcd_tag: String,
    endpoint: Option<String>,
    cert_sans: Vec<String>,
    has_quick_keys: bool,
}

impl<'a> Kubeadm<'a> {
    /// Describes a master at the host's IPv4 address, with a stacked etcd.
    ///
    /// # Errors
    /// `scripts/kubernetes` did not run.
    pub fn new(host: &'a Host, etcd: EtcdRelease) -> Result<Kubeadm<'a>> {
        let kubernetes = Kubernetes::find();
        Ok(Kubeadm {
            host,
            version: host.kubernetes_version()?,
            etcd_tag: kubernetes.etcd_tag(etcd)?,
            kubernetes,
            endpoint: None,
            cert_sans: Vec::new(),
            has_quick_keys: false,
        })
    }

    /// Sets `controlPlaneEndpoint`, such as `198.18.1.100:6443`.
    #[must_use]
    pub fn endpoint(mut self, endpoint: &str) -> Self {
        self.endpoint = Some(endpoint.to_owned());
        self
    }

    /// Uses ECDSA keys if the release supports them: the default RSA keys take 3 s per master.
    #[must_use]
    pub fn quick_keys(mut self) -> Self {
        self.has_quick_keys = self.version.minor >= 31;
        self
    }

    /// Adds a name or an address to the apiserver's certificate.
    #[must_use]
    pub fn cert_san(mut self, san: &str) -> Self {
        self.cert_sans.push(san.to_owned());
        self
    }

    /// Runs one phase, such as `["certs", "all"]` or `["control-plane", "apiserver"]`.
    ///
    /// # Errors
    /// kubeadm fails.
    pub fn phase(&self, phase: &[&str]) -> Result<Output> {
        let config = self.write_configuration()?;
        let mut command = self.host.command(self.kubernetes.program("kubeadm")?)?;
        command
            .args(["init", "phase"])
            .args(phase)
            .arg("--config")
            .arg(config);
        exec::run(&mut command).with_context(|| format!("kubeadm on {}", self.host.name()))
    }

    /// Copies what the masters of a cluster share from another master, as an operator does before a
    /// join: the CAs with their keys, and the service account keys.
    ///
    /// # Errors
    /// The other one has none.
    pub fn take_authorities(&self, from: &Host) -> Result<()> {
        fs::DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(self.host.path(PKI).join("etcd"))
            .context("make the directory for certificates")?;
        for file in AUTHORITIES {
            let (source, target) = (from.path(PKI).join(file), self.host.path(PKI).join(file));
            // `fs::copy` preserves the mode.
            fs::copy(&source, &target)
                .with_context(|| format!("copy {} to {}", source.display(), self.host.name()))?;
        }
        Ok(())
    }

    /// Returns the configuration: `InitConfiguration` and `ClusterConfiguration`.
    pub fn configuration(&self) -> String {
        let (name, address) = (self.host.name(), self.host.address());
        let mut text = format!(
            "{}localAPIEndpoint:
  advertiseAddress: {address}
  bindPort: 6443
nodeRegistration:
  name: {name}
  criSocket: {}
---
{}kubernetesVersion: {}
clusterName: kubernetes
imageRepository: {REGISTRY}
etcd:
  local:
    imageTag: {}
",
            self.head("InitConfiguration"),
            self.socket(),
            self.head("ClusterConfiguration"),
            self.version,
            self.etcd_tag,
        );
        if let Some(endpoint) = &self.endpoint {
            text += &format!("controlPlaneEndpoint: {endpoint}\n");
        }
        if self.has_quick_keys {
            text += "encryptionAlgorithm: ECDSA-P256\n";
        }
        let sans = self.cert_sans.join(", ");
        text += &format!("apiServer:\n  certSANs: [{sans}]\n");
        text
    }

    /// The first lines of a configuration of this kind.
    pub fn head(&self, kind: &str) -> String {
        let api = match self.version.minor {
            ..=21 => "v1beta2",
            22..=30 => "v1beta3",
            _ => "v1beta4",
        };
        format!("apiVersion: kubeadm.k8s.io/{api}\nkind: {kind}\n")
    }

    /// The phase of `kubeadm join` that adds the etcd member.
    pub fn etcd_phase(&self) -> &'static [&'static str] {
        match self.version.minor {
            ..=32 => &["control-plane-join", "etcd"],
            _ => &["etcd-join"],
        }
    }

    /// containerd's socket; a plain path without scheme before 1.24.
    fn socket(&self) -> &'static str {
        match self.version.minor {
            ..=23 => "/run/containerd/containerd.sock",
            _ => "unix:///run/containerd/containerd.sock",
        }
    }

    /// Writes the configuration where only the host sees it, and returns its path on the host.
    fn write_configuration(&self) -> Result<PathBuf> {
        let path = PathBuf::from("/etc/kubernetes/kubeadm.yaml");
        fs::write(self.host.path(&path), self.configuration())
            .context("write kubeadm's configuration")?;
        Ok(path)
    }
}
