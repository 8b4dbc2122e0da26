//! A plain `kubeadm init` and `kubeadm join` on hosts with systemd.
//!
//! Invariant: no component gets a flag that a stock cluster lacks. The configuration departs from
//! kubeadm's defaults only where the hosts share one machine and have no registry.

use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, anyhow};

use super::programs::Kubernetes;
use super::{ETCD, Kubeadm};
use crate::host::Host;
use crate::wait;

const REGISTRATION_TIMEOUT: Duration = Duration::from_secs(120);

/// Where the first master keeps the file that `kubeadm init` was given.
pub const KUBEADM_CONFIG: &str = "/root/kubeadm.yaml";

/// The documents of kubeadm's configuration that hosts on one machine need.
pub const SHARED_MACHINE: &str = "---
apiVersion: kubeproxy.config.k8s.io/v1alpha1
kind: KubeProxyConfiguration
# The size of the connection table is the machine's.
conntrack: {maxPerCore: 0}
---
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
# So are swap and the disk, and a collected image can't be pulled again.
failSwapOn: false
evictionHard: {memory.available: 1%, nodefs.available: 1%, nodefs.inodesFree: 1%, imagefs.available: 1%}
imageGCHighThresholdPercent: 100
";

/// What `kubeadm init` has printed for the other nodes.
#[derive(Debug, Clone)]
pub struct JoinCommand {
    args: Vec<String>,
    certificate_key: String,
}

/// Writes [`KUBEADM_CONFIG`]. `settings` are more lines of the ClusterConfiguration, such as
/// `controlPlaneEndpoint: …`, which further masters need.
///
/// # Errors
/// `scripts/kubernetes` did not run.
pub fn write_kubeadm_config(host: &Host, settings: &str) -> Result<()> {
    let kubernetes = Kubernetes::find();
    let config = format!(
        "{}kubernetesVersion: {}\nnetworking: {{podSubnet: 10.244.0.0/16}}\n\
         etcd:\n  local:\n    imageTag: {}-0\n{settings}\n{SHARED_MACHINE}",
        Kubeadm::new(host, ETCD)?.head("ClusterConfiguration"),
        host.kubernetes_version()?,
        kubernetes.etcd_tag(ETCD)?,
    );
    host.write(KUBEADM_CONFIG, &config)
}

/// Runs `kubeadm init` with the file of [`write_kubeadm_config`]. Takes about ten seconds.
///
/// # Errors
/// kubeadm fails.
pub fn kubeadm_init(host: &Host, settings: &str) -> Result<JoinCommand> {
    write_kubeadm_config(host, settings)?;
    let init = ["kubeadm", "init", "--config", KUBEADM_CONFIG];
    // There is no image of CoreDNS.
    let options = ["--upload-certs", "--skip-phases=addon/coredns"];
    let printed = host.check(&[init.as_slice(), &options].concat())?.stdout;
    JoinCommand::parse(&printed).with_context(|| format!("no join command in:\n{printed}"))
}

impl JoinCommand {
    /// Gets a new token from a master, and uploads the certificates again.
    pub(super) fn issue(master: &Host) -> Result<JoinCommand> {
        let upload = ["kubeadm", "init", "phase", "upload-certs", "--upload-certs"];
        let key = master.check(&[&upload[..], &["--config", KUBEADM_CONFIG]].concat())?;
        let token = master.check(&["kubeadm", "token", "create", "--print-join-command"])?;
        let printed = key.stdout + &token.stdout;
        JoinCommand::parse(&printed).with_context(|| format!("no join command in:\n{printed}"))
    }

    fn parse(printed: &str) -> Option<JoinCommand> {
        let (_, key) = printed.split_once("Using certificate key:")?;
        // The last one is for workers.
        let join = &printed[printed.rfind("kubeadm join ")?..];
        let args = join.split_whitespace().filter(|word| *word != "\\");
        Some(JoinCommand {
            args: args.map(str::to_owned).collect(),
            certificate_key: key.split_whitespace().next()?.to_owned(),
        })
    }

    /// Joins a host as a worker, and waits until it has its Node. That takes a few seconds.
    ///
    /// # Errors
    /// kubeadm fails, or the kubelet does not register.
    pub fn worker(&self, host: &Host) -> Result<()> {
        self.worker_without_waiting(host)?;
        // The kubelet's certificate has the Node's name, which need not be that of the host.
        let script = "subject=$(openssl x509 -noout -subject -nameopt RFC2253 \
                      -in /var/lib/kubelet/pki/kubelet-client-current.pem) && name=${subject#*system:node:} && \
                      kubectl --kubeconfig /etc/kubernetes/kubelet.conf get node \"${name%%,*}\"";
        wait::until("the worker's Node", REGISTRATION_TIMEOUT, || {
            host.check(&["sh", "-c", script]).map(drop)
        })
    }

    /// Only runs `kubeadm join`, which may end before the kubelet has registered its Node.
    ///
    /// # Errors
    /// kubeadm fails.
    pub fn worker_without_waiting(&self, host: &Host) -> Result<()> {
        self.run(host, &[], &[])
    }

    /// Joins several workers in parallel.
    ///
    /// # Errors
    /// kubeadm fails.
    pub fn workers(&self, hosts: &[&Host]) -> Result<()> {
        thread::scope(|scope| {
            let start = |host| scope.spawn(move || self.worker(host));
            let joining: Vec<_> = hosts.iter().copied().map(start).collect();
            joining
                .into_iter()
                .try_for_each(|join| join.join().map_err(|_| anyhow!("a join panicked"))?)
        })
    }

    /// Joins a host as a master, with an etcd member that kubeadm adds. Takes about 15 seconds.
    ///
    /// # Errors
    /// kubeadm fails.
    pub fn master(&self, host: &Host) -> Result<()> {
        self.run(host, &[], &self.as_master())
    }

    /// Turns a worker that already has its etcd member into a master, with the two commands of
    /// docs/guides/kubeadm.md. Its apiserver starts afterwards.
    ///
    /// # Errors
    /// kubeadm fails.
    pub fn promote(&self, host: &Host) -> Result<()> {
        self.prepare(host, "all", &self.as_master())?;
        let mark = "kubeadm join phase control-plane-join mark-control-plane --control-plane";
        host.check(&mark.split(' ').collect::<Vec<_>>()).map(drop)
    }

    /// Gives a worker the certificates and kubeconfigs of a master, and no pod.
    ///
    /// # Errors
    /// kubeadm fails.
    pub fn certify(&self, host: &Host) -> Result<()> {
        self.prepare(host, "download-certs", &self.as_master())?;
        self.prepare(host, "certs", &["--control-plane"])?;
        self.prepare(host, "kubeconfig", &self.as_master())
    }

    fn as_master(&self) -> [&str; 3] {
        [
            "--control-plane",
            "--certificate-key",
            &self.certificate_key,
        ]
    }

    fn prepare(&self, host: &Host, part: &str, options: &[&str]) -> Result<()> {
        self.run(host, &["phase", "control-plane-prepare", part], options)
    }

    fn run(&self, host: &Host, phase: &[&str], options: &[&str]) -> Result<()> {
        let args: Vec<&str> = self.args.iter().map(String::as_str).collect();
        let (kubeadm_join, discovery) = args.split_at(2);
        host.check(&[kubeadm_join, phase, discovery, options].concat())
            .map(drop)
    }
}
