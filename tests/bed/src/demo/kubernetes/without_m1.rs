//! The original master is switched off permanently.

use anyhow::Result;

use super::history::Fixture;

pub(super) async fn without_m1(fixture: &mut Fixture) -> Result<()> {
    fixture.show.headline("Without m1");
    fixture
        .show
        .say("m1, the master that all began with, is switched off for good. Through m2:");
    fixture.host("m1").power_off()?;
    fixture.wait_ready("m2").await?;
    fixture
        .kubectl("m2", "get boats,configmaps,secrets --selector '!by'")
        .await
}
