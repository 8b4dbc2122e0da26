//! Each master in turn loses power and comes back.

use anyhow::{Result, ensure};

use super::history::{Fixture, TIMEOUT};
use crate::demo::fixture::{HOSTS, LATE_WORKERS, WORKER};
use crate::demo::show;
use crate::kubernetes::Kubectl;
use crate::wait;

/// Number of objects written without the master that show that the API does not need it.
const WITHOUT: usize = 50;

pub(super) async fn power_loss(fixture: &mut Fixture) -> Result<()> {
    fixture
        .show
        .headline("Each master in turn loses its power, and gets it back");
    fixture
        .show
        .say("The host goes silent: it closes no connection, and answers no packet.");
    for (victim, worker) in HOSTS.into_iter().zip(LATE_WORKERS) {
        fixture.clients()?.longest_gap();
        fixture.host(victim).power_off()?;
        let gap = fixture
            .record_gap(&format!("{victim} killed"), WITHOUT)
            .await?;
        fixture.show.verified(format!(
            "{WITHOUT} objects written without {victim}, after a gap of {}",
            show::duration_text(gap)
        ));
        cluster_works(fixture, victim).await?;
        join_worker(fixture, worker).await?;
        fixture.host(victim).power_on()?;
        fixture.wait_ready(victim).await?;
        wait_healthy(fixture).await?;
    }
    fixture.etcdha(0, "status").await
}

async fn cluster_works(fixture: &Fixture, victim: &str) -> Result<()> {
    let other = if victim == "m1" { "m2" } else { "m1" };
    fixture.run_pod(other, &format!("without-{victim}")).await?;
    let ask = [
        "curl",
        "--silent",
        "--fail",
        "--insecure",
        "--max-time",
        "2",
        "https://10.96.0.1/livez",
    ];
    wait::until_async("the Service kubernetes to answer", TIMEOUT, async || {
        (0..10).try_for_each(|_| fixture.host(WORKER).check(&ask).map(drop))
    })
    .await?;
    // By the time that the victim counts as lost, so would any kubelet that had depended on it.
    let kubectl = Kubectl::admin(fixture.host(other))?;
    let not_ready = wait::until_async("its Node to be NotReady", TIMEOUT, async || {
        let rows = kubectl.run(&["get", "nodes", "--no-headers"])?.stdout;
        let rows = rows.lines().filter(|row| !row.contains(" Ready "));
        let names: Vec<_> = rows
            .filter_map(|row| Some(row.split_once(' ')?.0.to_owned()))
            .collect();
        ensure!(!names.is_empty(), "all are ready");
        Ok(names)
    })
    .await?;
    ensure!(not_ready == [victim], "not ready: {not_ready:?}");
    fixture
        .show
        .verified("a new pod runs, a Service answers, and the other nodes stay Ready");
    Ok(())
}

async fn join_worker(fixture: &Fixture, name: &str) -> Result<()> {
    let address = fixture.host(name).address();
    let entry = format!("{{name: {name}, address: {address}, ssh: {name}, roles: [worker]}}");
    fixture
        .shell(&format!("sed -i '/^members:/a\\  - {entry}' etcdha.yaml"))
        .await?;
    // 5, because a master is down.
    fixture.etcdha(5, "apply --yes --quiet").await?;
    ensure!(
        fixture
            .host(name)
            .path("/etc/kubernetes/kubelet.conf")
            .exists(),
        "{name} has not joined"
    );
    fixture.show.verified(format!("{name} has joined"));
    Ok(())
}

/// Waits until `etcdha status` finds nothing wrong.
async fn wait_healthy(fixture: &Fixture) -> Result<()> {
    wait::until_async("a healthy cluster", TIMEOUT, async || {
        let output = fixture.capture_etcdha("status").await?;
        // Just after a boot, it exits with 0 although it can't prove the answer yet.
        let is_proven = output.stdout.contains("May any one master die?  yes");
        ensure!(output.status.success() && is_proven, "{output:?}");
        Ok(())
    })
    .await
}
