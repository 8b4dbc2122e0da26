//! A worker's own kernel balances the apiservers, and one of them is killed while new clients come all the time.
//!
//! Invariant: every client that started is counted, those that failed, too.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::Value;
use tokio::time::{Instant, sleep};

use super::stage::{HOSTS, Stage, WORKER};
use crate::host::Daemon;
use crate::wait;

/// The address that etcdha offers.
const VIP: &str = "169.254.247.1";
/// The master whose apiserver dies.
pub(super) const VICTIM: &str = "m2";
/// New clients a second, and for how long.
const RATE: usize = 20;
const SECONDS: usize = 8;
/// What the clients have seen when the apiserver dies.
const BEFORE: Duration = Duration::from_secs(3);
/// Longer than anything takes on a busy machine.
pub(super) const PATIENCE: Duration = Duration::from_secs(60);
/// The front end's file on the worker.
const FILE: &str = "/etc/etcdha/frontend/frontend.yaml";
/// The clients' books on the worker.
const BOOKS: &str = "/var/log/clients.jsonl";

/// Plays the scene. `ca` vouches for the apiservers, which bear `server_name`; `kill` ends the victim's.
pub(super) async fn front_end<B>(
    stage: &Stage<B>,
    ca: &Path,
    server_name: &str,
    kill: impl FnOnce() -> Result<()>,
) -> Result<()> {
    let worker = stage.host(WORKER);
    stage.show.say(format!(
        "{WORKER} ({}) is a worker. Its own kernel balances one address over the three apiservers:",
        worker.address()
    ));
    let pki = worker.path("/etc/kubernetes/pki");
    fs::create_dir_all(&pki).context("make the worker's directory of certificates")?;
    fs::copy(ca, pki.join("ca.crt")).context("give the worker the CA's certificate")?;
    declare(stage).await?;
    stage
        .etcdha_on(WORKER, &format!("frontend once --config {FILE} --yes"))
        .await?;
    let care = format!("frontend care --config {FILE}");
    let care = stage.etcdha_daemon(WORKER, "care", &care)?;
    let status = format!("frontend status --config {FILE}");
    wait_ready(stage, &status, HOSTS.len()).await?;
    stage.show.say(format!(
        "{RATE} new clients come every second, each with a connection and a handshake of its own.\n\
         {VICTIM}'s apiserver is killed (kill -9), and the worker's view is soon:"
    ));

    let mut clients = stage.host(WORKER).spawn_testbed(
        "clients",
        &load(server_name)
            .iter()
            .map(String::as_str)
            .collect::<Vec<_>>(),
    )?;
    sleep(BEFORE).await;
    kill()?;
    wait_ready(stage, &status, HOSTS.len() - 1).await?;
    stage.etcdha_on(WORKER, &status).await?;
    ended(&mut clients).await?;
    let (came, failed) = counted(&worker.path(BOOKS))?;
    stage.show.proven(format!(
        "{came} new clients while {VICTIM}'s apiserver was killed: {failed} failed"
    ));
    ensure!(came == RATE * SECONDS, "only {came} clients came");
    drop(care);
    Ok(())
}

/// The worker's file, as `etcdha frontend install` puts it there.
async fn declare<B>(stage: &Stage<B>) -> Result<()> {
    let servers = HOSTS.map(|name| format!("{{address: {}}}", stage.host(name).address()));
    let text = format!(
        "apiVersion: etcdha.dev/v1alpha1\nkind: Frontend\nservices:\n- vip: {VIP}\n  servers: [{}]\n",
        servers.join(", ")
    );
    let file = stage.host(WORKER).path(FILE);
    if let Some(directory) = file.parent() {
        fs::create_dir_all(directory).context("make the directory of the front end's file")?;
    }
    fs::write(&file, text).context("write the front end's file")?;
    stage.shell(&format!("ssh {WORKER} cat {FILE}")).await
}

fn load(server_name: &str) -> Vec<String> {
    let url = format!("https://{VIP}:6443/version");
    let words = [
        "load",
        "--url",
        &url,
        "--ca",
        "/etc/kubernetes/pki/ca.crt",
        "--server-name",
        server_name,
        "--rate",
        &RATE.to_string(),
        "--seconds",
        &SECONDS.to_string(),
        "--limit",
        "3s",
        "--out",
        BOOKS,
    ];
    words.map(str::to_owned).to_vec()
}

/// Waits until care knows so many to be ready.
async fn wait_ready<B>(stage: &Stage<B>, status: &str, count: usize) -> Result<()> {
    wait::until_async("ready apiservers", PATIENCE, async || {
        let output = stage.ask_etcdha_on(WORKER, &format!("{status} -o json"))?;
        let found: Value = serde_json::from_str(&output.stdout).unwrap_or_default();
        let servers = found["services"][0]["servers"].as_array();
        let ready = servers.into_iter().flatten();
        let ready = ready.filter(|it| it["health"] == "ready").count();
        ensure!(ready == count, "{ready} are ready: {}", output.stdout);
        Ok(())
    })
    .await
}

/// They have a limit each, so their end is a matter of seconds.
async fn ended(clients: &mut Daemon) -> Result<()> {
    let end = Instant::now() + PATIENCE;
    while clients.try_wait()?.is_none() {
        ensure!(Instant::now() < end, "the clients still run");
        sleep(Duration::from_millis(100)).await;
    }
    Ok(())
}

/// How many clients came, and how many of them failed.
fn counted(books: &Path) -> Result<(usize, usize)> {
    let text = fs::read_to_string(books).context("read the clients' books")?;
    let lines: Result<Vec<Value>, _> = text.lines().map(serde_json::from_str).collect();
    let lines = lines.context("read the clients' books")?;
    let failed = lines.iter().filter(|line| line["ok"] != true).count();
    Ok((lines.len(), failed))
}
