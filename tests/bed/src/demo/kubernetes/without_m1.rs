//! The original master is switched off permanently.

use anyhow::Result;

use super::history::Fixture;

pub(super) async fn without_m1(fixture: &mut Fixture) -> Result<()> {
    fixture.show.headline("Without m1");
    fixture
        .show
        .say("m1, the master that all began with, is switched off for good.");
    fixture.host("m1").power_off()?;
    fixture.wait_ready("m2").await?;
    fixture
        .etcdha(0, "kubeconfig --out .kube/config --force")
        .await?;
    fixture
        .shell("kubectl get boats,configmaps,secrets --selector '!by'")
        .await
}
