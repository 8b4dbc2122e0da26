//! Each master in turn loses power and comes back.

use anyhow::{Result, ensure};

use super::history::{Fixture, TIMEOUT};
use crate::demo::fixture::HOSTS;
use crate::demo::show;
use crate::exec::Output;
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
    for victim in HOSTS {
        fixture.clients()?.longest_gap();
        fixture.host(victim).power_off()?;
        let gap = fixture
            .record_gap(&format!("{victim} killed"), WITHOUT)
            .await?;
        fixture.show.verified(format!(
            "{WITHOUT} objects written without {victim}, after a gap of {}",
            show::duration_text(gap)
        ));
        fixture.host(victim).power_on()?;
        fixture.wait_ready(victim).await?;
        wait_healthy(fixture).await?;
    }
    fixture.etcdha(0, "status").await
}

/// Waits until `etcdha status` finds nothing wrong.
async fn wait_healthy(fixture: &Fixture) -> Result<()> {
    wait::until_async("a healthy cluster", TIMEOUT, async || {
        let Output { status, stderr, .. } = fixture.capture_etcdha("status").await?;
        ensure!(status.success(), "{stderr}");
        Ok(())
    })
    .await
}
