//! From one etcd member to three, while objects are written and watched.

use anyhow::Result;

use super::history::{Fixture, MORE_WRITES};
use crate::demo::show;

pub(super) async fn grow(fixture: &mut Fixture) -> Result<()> {
    fixture
        .show
        .headline("Its etcd becomes three, data in place");
    let before = fixture.clients()?.acked();
    fixture.clients()?.longest_gap();
    fixture
        .show
        .say("m1 has the only apiserver, so its restart is postponed.");
    fixture
        .etcdha(0, "member add m2 m3 --no-restart --yes")
        .await?;
    let gap = fixture.record_gap("etcd grown", MORE_WRITES).await?;
    let clients = fixture.clients()?;
    fixture.show.verified(format!(
        "{} objects written meanwhile, {} refused; the longest gap between two was {}",
        clients.acked() - before,
        clients.failed(),
        show::duration_text(gap)
    ));
    Ok(())
}
