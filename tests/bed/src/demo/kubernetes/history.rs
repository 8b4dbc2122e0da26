//! State of the Kubernetes demo: the API clients, and helpers to query an apiserver.
//!
//! Invariant: a gap between two writes belongs to one scene, because each resets the measurement.

use std::time::Duration;

use anyhow::{Context, Result};

use crate::demo::fixture::{self, HOSTS, WORKER};
use crate::host::Host;
use crate::kubernetes::{ApiClients, ETCD, Kubectl, Kubernetes, Version};
use crate::wait;

/// An apiserver starts within 30 s; much later on a busy machine, and each crash adds a back-off.
pub(super) const TIMEOUT: Duration = Duration::from_secs(240);

/// Number of further objects that show that the API still works.
pub(super) const MORE_WRITES: usize = 20;

/// The fixture of this demo.
pub(super) type Fixture = fixture::Fixture<History>;

/// The clients, and the numbers of the summary.
#[derive(Debug)]
pub(in crate::demo) struct History {
    /// The clients, while they run. They are dropped before the hosts.
    pub(super) clients: Option<ApiClients>,
    /// The release of Kubernetes.
    pub(super) version: Version,
    /// etcd's full version.
    pub(super) etcd: String,
    /// For each event, the longest time between two writes.
    pub(super) gaps: Vec<(String, Duration)>,
}

impl History {
    /// Creates an empty history.
    pub(super) fn new() -> Result<History> {
        let kubernetes = Kubernetes::find();
        Ok(History {
            clients: None,
            version: kubernetes.version()?,
            etcd: kubernetes.etcd_tag(ETCD)?,
            gaps: Vec::new(),
        })
    }
}

impl Fixture {
    /// Returns all hosts.
    pub(super) fn hosts(&self) -> [&Host; 3] {
        HOSTS.map(|name| self.host(name))
    }

    /// Returns the clients.
    pub(super) fn clients(&self) -> Result<&ApiClients> {
        let clients = self.history.clients.as_ref();
        clients.context("the clients were not started")
    }

    /// Waits for more objects, and records the longest write gap since the last call.
    pub(super) async fn record_gap(&mut self, what: &str, more: usize) -> Result<Duration> {
        let clients = self.clients()?;
        clients.wait_for(more, TIMEOUT).await?;
        let gap = clients.longest_gap();
        self.history.gaps.push((what.to_owned(), gap));
        Ok(gap)
    }

    /// Waits until a master's apiserver is ready.
    pub(super) async fn wait_ready(&self, name: &str) -> Result<()> {
        let kubectl = Kubectl::admin(self.host(name))?;
        let what = format!("the apiserver of {name} to be ready");
        wait::until_async(&what, TIMEOUT, async || kubectl.is_ready()).await
    }

    /// Starts a pod on the worker through a master's apiserver, unless it exists. Returns the ID of
    /// its container once that runs.
    pub(super) async fn run_pod(&self, through: &str, name: &str) -> Result<String> {
        let images = self
            .host(WORKER)
            .check(&["ctr", "-n=k8s.io", "images", "ls", "-q"])?
            .stdout;
        let pause = images.lines().find(|it| it.contains("/pause:"));
        let image = format!("--image={}", pause.context("there is no image of pause")?);
        let node = format!(
            r#"--overrides={{"spec":{{"nodeSelector":{{"kubernetes.io/hostname":"{WORKER}"}}}}}}"#
        );
        let kubectl = Kubectl::admin(self.host(through))?;
        wait::until_async("a pod to run", TIMEOUT, async || {
            kubectl.capture(&["run", name, &image, &node])?;
            let container = &kubectl.get_json(&["pod", name])?["status"]["containerStatuses"][0];
            anyhow::ensure!(container["state"]["running"].is_object(), "{container}");
            Ok(container["containerID"].to_string())
        })
        .await
    }

    /// Prints and runs a kubectl command on the operator's machine against one master's apiserver.
    /// It must succeed.
    pub(super) async fn kubectl(&self, name: &str, arguments: &str) -> Result<()> {
        let address = self.host(name).address();
        self.shell(&format!(
            "kubectl --server https://{address}:6443 {arguments}"
        ))
        .await
    }
}
