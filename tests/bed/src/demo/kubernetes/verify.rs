//! A table of what was verified.

use std::time::Instant;

use anyhow::{Context, Result};

use super::history::{Fixture, TIMEOUT};
use crate::demo::show;
use crate::kubernetes::{Kubectl, verify_sample_objects};

pub(super) async fn verify(fixture: &mut Fixture, start: Instant) -> Result<()> {
    fixture.show.headline("Proven");
    let clients = fixture.history.clients.take();
    let clients = clients.context("the clients were not started")?;
    let verified = clients.verify(&fixture.hosts(), TIMEOUT).await?;
    let mut found = 0;
    for host in fixture.hosts() {
        found = verify_sample_objects(&Kubectl::admin(host)?)?;
    }
    let row = |what: &str, result: String| [what.to_owned(), result];
    let acked = show::count(verified.acked);
    let mut rows = vec![
        row("writes acknowledged", acked.clone()),
        row("of these on m1, m2 and m3", acked.clone()),
        row("of these told by the watch", acked),
        row("times the watch went on", show::count(verified.watches - 1)),
        row("objects from before, on each", show::count(found)),
    ];
    for (what, gap) in &fixture.history.gaps {
        rows.push(row(
            &format!("longest write gap, {what}"),
            show::duration_text(*gap),
        ));
    }
    rows.push(row(
        "writes that failed",
        show::count(verified.failed.len()),
    ));
    rows.push(row("time", show::duration_text(start.elapsed())));
    fixture.show.summary(["WHAT", "RESULT"], &rows);
    Ok(())
}
