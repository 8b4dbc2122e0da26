//! A table of what was verified.

use std::time::Instant;

use anyhow::Result;

use super::history::Fixture;
use crate::demo::fixture::HOSTS;
use crate::demo::show;

pub(super) async fn summary(fixture: &mut Fixture, start: Instant) -> Result<()> {
    fixture.show.headline("Proven");
    let failed = fixture.stop_writer()?;
    let verified = fixture.verify(&HOSTS).await?;
    let facts = &fixture.history.summary;
    let acknowledged = fixture.history.acknowledged.len();
    let row = |what: &str, result: String| [what.to_owned(), result];
    let hash = format!(
        "{} at revision {}",
        verified.hash,
        show::count(verified.revision)
    );
    fixture.show.summary(
        ["WHAT", "RESULT"],
        &[
            row("writes acknowledged", show::count(acknowledged)),
            row("of these on m1, m2 and m3", show::count(verified.keys)),
            row("HashKV of m1, m2 and m3", hash),
            row("proofs, this one included", facts.verifications.to_string()),
            row("keys and values they compared", show::count(facts.compared)),
            row(
                "longest write gap, growing",
                show::duration_text(facts.growth_gap),
            ),
            row(
                "longest write gap, m1 killed",
                show::duration_text(facts.failure_gap),
            ),
            row("writes that failed in all", failed.to_string()),
            row("time", show::duration_text(start.elapsed())),
        ],
    );
    Ok(())
}
