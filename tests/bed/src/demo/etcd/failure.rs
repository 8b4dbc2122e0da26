//! A member dies without warning, the cluster keeps accepting writes, and the member comes back.

use anyhow::Result;

use super::history::{Fixture, TIMEOUT};
use crate::demo::fixture::HOSTS;
use crate::demo::show;
use crate::etcd::wait_healthy;

/// Number of writes without the member that show that the cluster does not need it.
const MORE_WRITES: usize = 100;
/// The member that dies: the original one, to which the writer is connected.
const VICTIM: &str = "m1";
const SURVIVORS: [&str; 2] = ["m2", "m3"];

pub(super) async fn failure(fixture: &mut Fixture) -> Result<()> {
    fixture.show.headline("A host dies");
    fixture.writer()?.reset_gaps();
    fixture.show.say(format!(
        "{VICTIM}, the member that the client writes to, loses its power: kill -9 of every process."
    ));
    fixture.host(VICTIM).kill_all();
    fixture.writer()?.wait_for(MORE_WRITES, TIMEOUT).await?;
    fixture.history.summary.failure_gap = fixture.writer()?.report().longest_gap;
    fixture.show.verified(format!(
        "the client moved on: {MORE_WRITES} more writes without {VICTIM}, after a gap of {}",
        show::duration_text(fixture.history.summary.failure_gap)
    ));
    let verified = fixture.verify(&SURVIVORS).await?;
    fixture.show.verified(format!(
        "all {} acknowledged writes are on {}; HashKV {} on both",
        show::count(verified.keys),
        SURVIVORS.join(" and "),
        verified.hash
    ));
    fixture.etcdha(5, "status --timeout 1s").await?;
    fixture
        .show
        .verified("exit status 5: a monitor would have noticed");

    fixture.show.say(format!("{VICTIM} gets its power back."));
    fixture.host(VICTIM).start()?;
    let endpoint = fixture.endpoints(&[VICTIM]).remove(0);
    wait_healthy(&endpoint, fixture.history.tls.as_ref(), TIMEOUT).await?;
    let verified = fixture.verify(&HOSTS).await?;
    fixture.show.verified(format!(
        "{VICTIM} has caught up: all {} acknowledged writes on all three, HashKV {}",
        show::count(verified.keys),
        verified.hash
    ));
    fixture.etcdha(0, "status").await
}
