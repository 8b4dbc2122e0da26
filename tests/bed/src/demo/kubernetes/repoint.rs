//! An apiserver is pointed at every member.

use anyhow::Result;

use super::history::{Fixture, MORE_WRITES};
use crate::demo::show;

pub(super) async fn repoint(fixture: &mut Fixture) -> Result<()> {
    fixture
        .show
        .headline("An apiserver can ask every member instead");
    fixture.show.say(
        "It then outlives its own member, but notices when any other dies. That suits a single\n\
         apiserver, and external etcd.",
    );
    fixture.clients()?.longest_gap();
    fixture.etcdha(0, "apiserver repoint m3 --yes").await?;
    let gap = fixture.record_gap("m3 repointed", MORE_WRITES).await?;
    fixture.etcdha(0, "apiserver status").await?;
    fixture.show.verified(format!(
        "the longest gap between two writes was {}",
        show::duration_text(gap)
    ));
    Ok(())
}
