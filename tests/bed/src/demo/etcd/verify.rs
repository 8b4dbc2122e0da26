//! Repeatedly verifies that every acknowledged write is on every member, while writes continue.

use std::time::Duration;

use anyhow::Result;

use super::history::Fixture;
use crate::demo::fixture::HOSTS;
use crate::demo::show;

/// Number of verification rounds.
const ROUNDS: usize = 3;
/// How long the writer writes between two rounds.
const PAUSE: Duration = Duration::from_millis(500);

pub(super) async fn verify(fixture: &mut Fixture) -> Result<()> {
    fixture
        .show
        .headline("Is every acknowledged write on every member?");
    let mut rows = Vec::new();
    for round in 1..=ROUNDS {
        if round > 1 {
            tokio::time::sleep(PAUSE).await;
        }
        let verified = fixture.verify(&HOSTS).await?;
        let keys = show::count(verified.keys);
        rows.push([
            round.to_string(),
            keys.clone(),
            keys,
            show::count(verified.revision),
            verified.hash.to_string(),
        ]);
    }
    let head = [
        "ROUND",
        "ACKNOWLEDGED",
        "READ FROM EACH",
        "REVISION",
        "HASHKV OF ALL THREE",
    ];
    fixture.show.table(head, &rows);
    fixture.show.verified(
        "each member was asked twice: what the cluster agrees on, and what it holds itself",
    );
    Ok(())
}
