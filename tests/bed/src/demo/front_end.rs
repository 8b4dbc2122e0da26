//! A worker's kernel load-balances the apiservers, and one of them is killed while new clients keep
//! connecting.
//!
//! Invariant: every client that started is counted, including those that failed.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use tokio::time::{Instant, sleep};

use super::fixture::{Fixture, HOSTS, WORKER};
use crate::host::{Daemon, Host};
use crate::wait;

/// The virtual address.
const VIP: &str = "169.254.247.1";
/// The master whose apiserver dies.
pub(super) const VICTIM: &str = "m2";
/// New clients per second, and the duration of the load.
const RATE: usize = 20;
const SECONDS: usize = 8;
/// How long the load runs before the apiserver is killed.
const BEFORE: Duration = Duration::from_secs(3);
/// Longer than anything takes on a busy machine.
pub(super) const TIMEOUT: Duration = Duration::from_secs(60);
/// The front end's file on the worker.
const FILE: &str = "/etc/etcdha/frontend/frontend.yaml";
/// The clients' result log on the worker.
const RESULTS: &str = "/var/log/clients.jsonl";

/// Runs the scene. `ca` signed the apiservers' certificates, which contain `server_name`; `kill`
/// kills the victim's apiserver.
pub(super) async fn front_end<B>(
    fixture: &Fixture<B>,
    ca: &Path,
    server_name: &str,
    kill: impl FnOnce() -> Result<()>,
) -> Result<()> {
    let worker = fixture.host(WORKER);
    fixture.show.say(format!(
        "{WORKER} ({}) is a worker. Its own kernel balances one address over the three apiservers:",
        worker.address()
    ));
    let pki = worker.path("/etc/kubernetes/pki");
    fs::create_dir_all(&pki).context("make the worker's directory of certificates")?;
    fs::copy(ca, pki.join("ca.crt")).context("give the worker the CA's certificate")?;
    write_frontend_file(fixture).await?;
    fixture
        .etcdha_on(WORKER, &format!("frontend once --config {FILE} --yes"))
        .await?;
    let controller = format!("frontend run --config {FILE}");
    let controller = fixture.etcdha_daemon(WORKER, "care", &controller)?;
    let status = format!("frontend status --config {FILE}");
    wait_ready(fixture, &status, HOSTS.len()).await?;
    fixture.show.say(format!(
        "{RATE} new clients come every second, each with a connection and a handshake of its own.\n\
         {VICTIM}'s apiserver is killed (kill -9), and the worker's view is soon:"
    ));

    let mut clients = fixture.host(WORKER).spawn_testbed(
        "clients",
        &load_args(worker, server_name)
            .iter()
            .map(String::as_str)
            .collect::<Vec<_>>(),
    )?;
    sleep(BEFORE).await;
    kill()?;
    wait_ready(fixture, &status, HOSTS.len() - 1).await?;
    fixture.etcdha_on(WORKER, &status).await?;
    wait_finished(&mut clients).await?;
    let (started, failed) = count_results(&worker.path(RESULTS))?;
    fixture.show.verified(format!(
        "{started} new clients while {VICTIM}'s apiserver was killed: {failed} failed"
    ));
    ensure!(started == RATE * SECONDS, "only {started} clients came");
    drop(controller);
    Ok(())
}

/// Writes the worker's file as `etcdha frontend install` would.
async fn write_frontend_file<B>(fixture: &Fixture<B>) -> Result<()> {
    let servers = HOSTS.map(|name| format!("{{address: {}}}", fixture.host(name).address()));
    let text = format!(
        "apiVersion: etcdha.dev/v1alpha1\nkind: Frontend\nservices:\n- vip: {VIP}\n  servers: [{}]\n",
        servers.join(", ")
    );
    let file = fixture.host(WORKER).path(FILE);
    if let Some(directory) = file.parent() {
        fs::create_dir_all(directory).context("make the directory of the front end's file")?;
    }
    fs::write(&file, text).context("write the front end's file")?;
    fixture.shell(&format!("ssh {WORKER} cat {FILE}")).await
}

fn load_args(worker: &Host, server_name: &str) -> Vec<String> {
    let url = format!("https://{VIP}:6443/version");
    let path = |file| worker.path(file).display().to_string();
    let args = [
        "load",
        "--url",
        &url,
        "--ca",
        &path("/etc/kubernetes/pki/ca.crt"),
        "--server-name",
        server_name,
        "--rate",
        &RATE.to_string(),
        "--seconds",
        &SECONDS.to_string(),
        "--limit",
        "3s",
        "--out",
        &path(RESULTS),
    ];
    args.map(str::to_owned).to_vec()
}

/// Waits until the controller reports `count` ready servers.
async fn wait_ready<B>(fixture: &Fixture<B>, status: &str, count: usize) -> Result<()> {
    wait::until_async("ready apiservers", TIMEOUT, async || {
        let output = fixture.capture_etcdha_on(WORKER, &format!("{status} -o json"))?;
        let found: Value = serde_json::from_str(&output.stdout).unwrap_or_default();
        let servers = found["services"][0]["servers"].as_array();
        let ready = servers.into_iter().flatten();
        let ready = ready.filter(|it| it["health"] == "ready").count();
        ensure!(ready == count, "{ready} are ready: {}", output.stdout);
        Ok(())
    })
    .await
}

/// Waits for the clients to finish. Each has a timeout, so this takes only seconds.
async fn wait_finished(clients: &mut Daemon) -> Result<()> {
    let end = Instant::now() + TIMEOUT;
    while clients.try_wait()?.is_none() {
        ensure!(Instant::now() < end, "the clients still run");
        sleep(Duration::from_millis(100)).await;
    }
    Ok(())
}

/// Returns how many clients started, and how many of them failed.
fn count_results(results: &Path) -> Result<(usize, usize)> {
    let text = fs::read_to_string(results).context("read the clients' results")?;
    let lines: Result<Vec<Value>, _> = text.lines().map(serde_json::from_str).collect();
    let lines = lines.context("read the clients' results")?;
    let failed = lines.iter().filter(|line| line["ok"] != true).count();
    Ok((lines.len(), failed))
}
