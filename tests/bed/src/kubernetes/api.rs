//! A minimal Kubernetes API client for the apiservers of several masters.
//!
//! Each call is a separate `curl` to one apiserver, so it is known which one responded. It uses
//! kubeadm's `apiserver-kubelet-client` certificate, whose group may do everything.
//!
//! Invariant: no call lasts longer than [`CALL`], except a watch.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::Command;
use std::sync::{Arc, Mutex};

use anyhow::{Context, Result, ensure};

use super::clients::lock;
use crate::exec;
use crate::host::{Host, enter};

const MAPS: &str = "api/v1/namespaces/default/configmaps";
/// Selects the writer's objects.
const LABEL: &str = "labelSelector=by%3Dwriter";

const CA: &str = "ca.crt";
const CERT: &str = "apiserver-kubelet-client.crt";
const KEY: &str = "apiserver-kubelet-client.key";

/// Seconds that a call may take.
const CALL: &str = "5";
/// Seconds after which a watch is reopened.
const WATCH: &str = "20";

/// The apiservers to use. Clones share the list.
#[derive(Debug, Clone)]
pub struct Api {
    pki: PathBuf,
    servers: Arc<Mutex<Vec<String>>>,
    /// First process of the host that the calls come from; none for the machine.
    from: Option<i32>,
    /// A kubeconfig whose server is used instead, as it is at each call.
    kubeconfig: Option<PathBuf>,
}

impl Api {
    /// Uses the apiservers of these hosts, with the certificates of the master `holder`.
    pub fn new(holder: &Host, hosts: &[&Host]) -> Api {
        let api = Api {
            pki: holder.path("/etc/kubernetes/pki"),
            servers: Arc::default(),
            from: None,
            kubeconfig: None,
        };
        api.use_hosts(hosts);
        api
    }

    /// Uses one URL from within a host, with the certificates of the master `holder`.
    ///
    /// # Errors
    /// The host is down.
    pub fn from_host(holder: &Host, host: &Host, url: &str) -> Result<Api> {
        let mut pki = holder.path("/etc/kubernetes/pki");
        if host.has_systemd() {
            let copy = "/root/api-client";
            for file in [CA, CERT, KEY] {
                let text = std::fs::read_to_string(pki.join(file))?;
                host.write(&format!("{copy}/{file}"), &text)?;
            }
            pki = PathBuf::from(copy);
        }
        Ok(Api {
            pki,
            servers: Arc::new(Mutex::new(vec![url.to_owned()])),
            from: Some(host.init()?),
            kubeconfig: None,
        })
    }

    /// Uses whichever server the kubelet of `host` is given, from within that host.
    ///
    /// # Errors
    /// The host is down.
    pub fn like_kubelet_of(holder: &Host, host: &Host) -> Result<Api> {
        Ok(Api {
            kubeconfig: Some(host.path("/etc/kubernetes/kubelet.conf")),
            ..Self::from_host(holder, host, "")?
        })
    }

    /// Switches to the apiservers of these hosts.
    pub fn use_hosts(&self, hosts: &[&Host]) {
        *lock(&self.servers) = hosts.iter().map(|host| url(host)).collect();
    }

    /// Returns the server whose turn it is.
    pub(super) fn server(&self, turn: usize) -> String {
        if let Some(file) = &self.kubeconfig {
            let text = std::fs::read_to_string(file).unwrap_or_default();
            let mut lines = text.lines().map(str::trim);
            let server = lines.find_map(|line| line.strip_prefix("server: "));
            return server.unwrap_or_default().to_owned();
        }
        let servers = lock(&self.servers);
        let index = turn % servers.len().max(1);
        servers.get(index).cloned().unwrap_or_default()
    }

    /// Creates a ConfigMap of the writer.
    pub(super) fn create(&self, server: &str, name: &str) -> Result<()> {
        let body = serde_json::json!({
            "apiVersion": "v1", "kind": "ConfigMap",
            "metadata": {"name": name, "labels": {"by": "writer"}}, "data": {"name": name},
        });
        let mut curl = self.curl(CALL);
        curl.args(["--header", "Content-Type: application/json"])
            .args(["--data", &body.to_string()])
            .arg(format!("{server}/{MAPS}"));
        run_curl(&mut curl).map(|_| ())
    }

    /// Returns the names of the writer's objects on one apiserver, and the list's resource version.
    pub(super) fn list(&self, server: &str) -> Result<(BTreeSet<String>, String)> {
        let mut curl = self.curl(CALL);
        let text = run_curl(curl.arg(format!("{server}/{MAPS}?{LABEL}")))?;
        let list: serde_json::Value = serde_json::from_str(&text).context("parse a list")?;
        let items = list["items"].as_array().context("a list has items")?;
        let names = items
            .iter()
            .filter_map(|item| item["metadata"]["name"].as_str());
        let version = list["metadata"]["resourceVersion"].as_str();
        Ok((
            names.map(str::to_owned).collect(),
            version.context("a list has a version")?.to_owned(),
        ))
    }

    /// Returns a command that prints one event per line, starting at a resource version.
    pub(super) fn watch(&self, server: &str, version: &str) -> Command {
        // A server that is cut off sends nothing at all, so curl needs its own timeout too.
        let mut curl = self.curl(WATCH);
        curl.arg(format!(
            "{server}/{MAPS}?watch=1&{LABEL}&timeoutSeconds={WATCH}&resourceVersion={version}"
        ));
        curl
    }

    fn curl(&self, seconds: &str) -> Command {
        let mut curl = match self.from {
            Some(init) => enter(init, "curl"),
            None => Command::new("curl"),
        };
        curl.args(["--silent", "--show-error", "--fail-with-body"])
            .args(["--no-buffer", "--max-time", seconds, "--cacert"])
            .arg(self.pki.join(CA))
            .arg("--cert")
            .arg(self.pki.join(CERT))
            .arg("--key")
            .arg(self.pki.join(KEY));
        curl
    }
}

/// Returns the URL of a host's apiserver.
pub(super) fn url(host: &Host) -> String {
    format!("https://{}:6443", host.address())
}

fn run_curl(curl: &mut Command) -> Result<String> {
    let output = exec::capture(curl)?;
    ensure!(
        output.status.success(),
        "{}{}",
        output.stdout,
        output.stderr
    );
    Ok(output.stdout)
}
