//! The kubelet of a test host, stand-in or real, and its static pods.
//!
//! Invariant: the kubelet never sees half a manifest that was written from here.

use std::fs;
use std::path::PathBuf;

use anyhow::{Context, Result};

use super::agent::Agent;
use super::boot::{START_DEADLINE, enter};
use super::daemon::Daemon;
use super::machine::{Host, set_mode};
use crate::kubelet::{KubeletConfig, PodStatus, Status, restart_request};
use crate::{kubernetes, wait};

impl Host {
    /// Starts the kubelet stand-in, now and whenever the host is started again. It watches
    /// `/etc/kubernetes/manifests`.
    ///
    /// # Errors
    /// The host is down or the stand-in cannot be started.
    pub fn start_kubelet(&self, config: KubeletConfig) -> Result<()> {
        let init = self.init()?;
        let daemon = self.spawn_kubelet(init, &config)?;
        self.state().agent = Some(Agent::StandIn(config, daemon));
        Ok(())
    }

    pub(super) fn spawn_kubelet(&self, init: i32, config: &KubeletConfig) -> Result<Daemon> {
        let _ = fs::remove_file(self.status_path());
        let mut arguments = vec![
            "kubelet".to_owned(),
            "--manifests=/etc/kubernetes/manifests".to_owned(),
            format!("--log-dir={}", self.logs().display()),
            format!("--status={}", self.status_path().display()),
            format!("--node={}", self.name()),
        ];
        arguments.extend(config.arguments());
        let borrowed: Vec<&str> = arguments.iter().map(String::as_str).collect();
        let (program, arguments, environment) = self.program.parts(&borrowed)?;
        let mut command = enter(init, program);
        command.args(arguments).envs(environment);
        let daemon = self.spawn_command("kubelet", command)?;
        wait::until_true("the kubelet stand-in to be up", START_DEADLINE, || {
            self.status_path().exists()
        })
        .with_context(|| self.log("kubelet"))?;
        Ok(daemon)
    }

    /// Restarts the kubelet of a host with systemd, or makes the stand-in drop the state that a
    /// kubelet loses in a restart. Containers keep running.
    ///
    /// # Errors
    /// Neither runs on this host.
    pub fn restart_kubelet(&self) -> Result<()> {
        if self.has_systemd() {
            return self.check(&["systemctl", "restart", "kubelet"]).map(drop);
        }
        let request = restart_request(&self.status_path());
        fs::write(&request, []).context("ask the kubelet stand-in to restart")?;
        wait::until_true("the kubelet stand-in to restart", START_DEADLINE, || {
            !request.exists()
        })
    }

    fn status_path(&self) -> PathBuf {
        self.dir.join("kubelet.json")
    }

    /// Returns the pod status that the kubelet or its stand-in reports. A stock kubelet reports
    /// nothing without an apiserver, so on a host with systemd these are the pods that have a
    /// process.
    ///
    /// # Errors
    /// Neither runs on this host, or the kubelet does not answer.
    pub fn status(&self) -> Result<Status> {
        if self.has_systemd() {
            return Ok(kubernetes::running(self.init()?, self.name()));
        }
        let real = self.state().agent.as_ref().is_some_and(Agent::is_real);
        if real {
            return kubernetes::status(self.init()?, self.name());
        }
        let path = self.status_path();
        let text = fs::read(&path).with_context(|| format!("read {}", path.display()))?;
        serde_json::from_slice(&text).context("parse the kubelet stand-in's status")
    }

    /// Returns the status of the pod with this name, if there is one. If an old pod of the same
    /// name is still terminating, the new one is preferred.
    ///
    /// # Errors
    /// As [`Host::status`].
    pub fn pod(&self, name: &str) -> Result<Option<PodStatus>> {
        let status = self.status()?;
        let named = status.pods.into_iter().filter(|pod| pod.name == name);
        Ok(named.min_by_key(|pod| pod.terminating))
    }

    /// Atomically writes a static pod manifest to the kubelet's manifest directory.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn write_manifest(&self, file: &str, text: &str) -> Result<()> {
        let target = self.manifest_path(file);
        let staged = self.path("/etc/kubernetes").join(format!(".{file}.new"));
        fs::write(&staged, text).with_context(|| format!("write {}", staged.display()))?;
        set_mode(&staged, 0o600)?;
        fs::rename(&staged, &target).with_context(|| format!("write {}", target.display()))
    }

    /// Removes a static pod manifest.
    ///
    /// # Errors
    /// There is none.
    pub fn remove_manifest(&self, file: &str) -> Result<()> {
        let target = self.manifest_path(file);
        fs::remove_file(&target).with_context(|| format!("remove {}", target.display()))
    }

    /// Returns the path on the machine of a static pod manifest.
    pub fn manifest_path(&self, file: &str) -> PathBuf {
        self.path("/etc/kubernetes/manifests").join(file)
    }
}
