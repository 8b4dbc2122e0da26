//! From one master to three, while objects are written and watched.

use anyhow::{Result, ensure};

use super::history::{Fixture, MORE_WRITES};
use crate::demo::show;
use crate::kubernetes::outside_leader_moves;

pub(super) async fn grow(fixture: &mut Fixture) -> Result<()> {
    fixture.show.headline("One master becomes three");
    let container = fixture.run_pod("m1", "before").await?;
    let before = fixture.clients()?.acked();
    fixture.clients()?.longest_gap();
    fixture.etcdha(0, "apply --yes").await?;
    let gap = fixture.record_gap("apply", MORE_WRITES).await?;
    fixture.kubectl("m3", "get nodes").await?;
    let clients = fixture.clients()?;
    let failed = clients.failed();
    let unexplained = outside_leader_moves(&failed, fixture.hosts()[0])?;
    ensure!(unexplained.is_empty(), "requests failed: {unexplained:?}");
    let exception = match failed.len() {
        0 => "",
        _ => " but the one that etcd dropped as its leader changed",
    };
    ensure!(
        fixture.run_pod("m2", "before").await? == container,
        "a pod has restarted"
    );
    fixture.show.verified(format!(
        "{} objects written meanwhile, at most {} apart; no request failed{exception}, no pod \
         restarted",
        clients.acked() - before,
        show::duration_text(gap)
    ));
    Ok(())
}
