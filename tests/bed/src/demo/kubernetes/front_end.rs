//! An apiserver dies under load, and a worker's clients do not notice.

use anyhow::{Context, Result, ensure};

use super::history::Fixture;
use crate::demo::front_end::{VICTIM, front_end as scene};

pub(super) async fn front_end(fixture: &mut Fixture) -> Result<()> {
    fixture.show.headline("An apiserver dies under load");
    let ca = fixture.host("m1").path("/etc/kubernetes/pki/ca.crt");
    let victim = fixture.host(VICTIM);
    let pod = victim.pod("kube-apiserver")?;
    let container = pod.and_then(|pod| pod.containers.into_iter().next());
    let pid = container.and_then(|container| container.pid);
    let pid = pid.context("no process of the apiserver")?.to_string();
    scene(fixture, &ca, "kubernetes", || {
        let killed = victim.run(&["kill", "-KILL", &pid])?;
        ensure!(killed.status.success(), "{killed:?}");
        Ok(())
    })
    .await?;
    fixture.wait_ready(VICTIM).await
}
