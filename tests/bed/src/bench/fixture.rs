//! Fixture of the join benchmark: a kubeadm master whose etcd holds data and receives writes, and a
//! fresh host for every join.
//!
//! Invariant: before each join m1 is the only member, and the new host is a worker with a master's
//! certificates.

use std::time::Duration;

use anyhow::{Context, Result};

use super::hosts::Hosts;
use super::options::{Options, Source};
use crate::bed::Bed;
use crate::etcd::{ClientTls, connect, load, load_singly};
use crate::exec;
use crate::host::Host;
use crate::kubernetes::{JoinCommand, Kubectl, kubeadm_init};
use crate::operator::Operator;
use crate::wait;
use crate::writer::{Writer, WriterConfig};

/// Longer than anything takes on a busy machine.
pub(super) const TIMEOUT: Duration = Duration::from_secs(240);
/// Size of a value, like a large Kubernetes object. Written one by one, 200 MB are more entries
/// than etcd keeps in its log (10,000); in transactions of 128 they are far fewer.
const VALUE_BYTES: u32 = 10_000;
/// Number of concurrent writes while the data is loaded.
const CONCURRENCY: usize = 32;

/// The master, its writer, and the hosts that are to join.
#[derive(Debug)]
pub(super) struct Fixture {
    /// The client that writes to m1.
    pub(super) writer: Writer,
    /// Client credentials for etcd.
    pub(super) tls: ClientTls,
    /// The user who runs the etcdha under test.
    pub(super) operator: Operator,
    join: JoinCommand,
    bed: Bed,
}

impl Fixture {
    /// Sets up the master and loads the data. `joining` names the hosts that will join.
    pub(super) async fn new(options: &Options, joining: &[String]) -> Result<Fixture> {
        let names: Vec<_> = joining.iter().map(String::as_str).collect();
        let Hosts { operator, bed, .. } =
            Hosts::new(&options.common, &[&["m1"], &names[..]].concat())?;
        // A kubelet that has not joined restarts every 10 s, which would disturb the measurement.
        for name in names {
            bed.host(name).kill_all();
        }
        let m1 = bed.host("m1");
        let join = kubeadm_init(m1, &format!("controlPlaneEndpoint: {}:6443", m1.address()))?;
        let pki = m1.path("/etc/kubernetes/pki/etcd");
        let tls = ClientTls {
            ca: pki.join("ca.crt"),
            cert: pki.join("healthcheck-client.crt"),
            key: pki.join("healthcheck-client.key"),
        };
        load_data(options, &url(m1), &tls).await?;
        let writer = WriterConfig::new(vec![url(m1)], Some(tls.clone()));
        Ok(Fixture {
            writer: Writer::start(writer).await?,
            tls,
            operator,
            join,
            bed,
        })
    }

    /// Returns the host of this name.
    pub(super) fn host(&self, name: &str) -> &Host {
        self.bed.host(name)
    }

    /// Returns the client URL of a host's member.
    pub(super) fn url(&self, name: &str) -> String {
        url(self.host(name))
    }

    /// Boots a host, joins it as a worker, and writes a cluster file that names it and m1.
    pub(super) fn prepare(&self, name: &str) -> Result<()> {
        let host = self.host(name);
        host.start()?;
        self.join.worker(host)?;
        self.join.certify(host)?;
        let member = format!("--member={name}={}", host.address());
        exec::run(self.operator.command("rm").args(["-f", "etcdha.yaml"]))?;
        exec::run(&mut self.operator.etcdha(&["discover", "m1", &member]))?;
        // The first command copies etcdha to the host; do that now, as kubeadm is preinstalled too.
        let plan = ["member", "add", name, "--allow-two", "--dry-run"];
        exec::run(&mut self.operator.etcdha(&plan)).map(drop)
    }

    /// Makes m1 the only member again and kills the host. The member is removed first, because
    /// stopping one of two voters loses the quorum.
    pub(super) async fn remove(&self, name: &str) -> Result<()> {
        let client = connect(&self.url("m1"), Some(&self.tls), TIMEOUT).await?;
        // For five seconds after a promotion, etcd considers the cluster unhealthy and refuses.
        wait::until_async("the member to be removed", TIMEOUT, || {
            let mut client = client.clone();
            async move {
                let response = client.member_list().await?;
                let member = response.members().iter().find(|found| found.name() == name);
                let member = member.with_context(|| format!("{name} is not a member"))?;
                client.member_remove(member.id()).await?;
                Ok(())
            }
        })
        .await?;
        self.host(name).kill_all();
        // kubeadm dials every member that has a mirror pod.
        let (kubectl, pod) = (Kubectl::admin(self.host("m1"))?, format!("etcd-{name}"));
        kubectl.run(&["delete", "node", name])?;
        let options = ["--namespace=kube-system", "--force", "--ignore-not-found"];
        kubectl
            .run(&[&["delete", "pod", &pod], &options[..]].concat())
            .map(drop)
    }
}

async fn load_data(options: &Options, endpoint: &str, tls: &ClientTls) -> Result<()> {
    let count = usize::try_from(options.megabytes * 1_000_000 / VALUE_BYTES)?;
    let size = usize::try_from(VALUE_BYTES)?;
    match options.from {
        Source::Log => {
            load(endpoint, Some(tls), "/bench/", count, size).await?;
            Ok(())
        }
        Source::Snapshot => load_singly(endpoint, tls, "/bench/", count, size, CONCURRENCY).await,
    }
}

fn url(host: &Host) -> String {
    format!("https://{}:2379", host.address())
}
