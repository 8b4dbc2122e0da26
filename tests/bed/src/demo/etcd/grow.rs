//! From one member to three, data in place, while the writer writes.

use anyhow::{Result, ensure};

use super::history::{Fixture, TIMEOUT};
use crate::demo::fixture::HOSTS;
use crate::demo::show;

/// Number of writes after the change that show that the cluster still works.
const MORE_WRITES: usize = 20;

pub(super) async fn grow(fixture: &mut Fixture) -> Result<()> {
    fixture
        .show
        .headline("One member becomes three, data in place");
    let before = fixture.writer()?.acked();
    fixture.writer()?.reset_gaps();
    fixture
        .etcdha(0, "member add m2 m3 --no-restart --yes")
        .await?;
    let writer = fixture.writer()?;
    writer.wait_for(MORE_WRITES, TIMEOUT).await?;
    let report = writer.report();
    ensure!(
        report.failed.is_empty(),
        "{} writes were refused: {}",
        report.failed.len(),
        report.failed[0]
    );
    fixture.show.verified(format!(
        "{} writes while it grew, none refused; the longest gap between two was {}",
        show::count(report.acked.len() - before),
        show::duration_text(report.longest_gap)
    ));
    writer.set_endpoints(fixture.endpoints(&HOSTS));
    fixture.history.summary.growth_gap = report.longest_gap;

    fixture
        .show
        .headline("m1 restarts once, so that it can't bootstrap a second cluster");
    fixture.writer()?.reset_gaps();
    fixture.etcdha(0, "member add m1 --yes").await?;
    let writer = fixture.writer()?;
    writer.wait_for(MORE_WRITES, TIMEOUT).await?;
    let report = writer.report();
    fixture.show.verified(format!(
        "the writer changed to another member; failed writes: {}, longest gap: {}",
        report.failed.len(),
        show::duration_text(report.longest_gap)
    ));
    Ok(())
}
