//! Every host loses etcd's data, and one command brings it back from a snapshot.

use std::fs;

use anyhow::{Context, Result, ensure};

use super::history::{Fixture, TIMEOUT};
use crate::demo::fixture::HOSTS;
use crate::demo::show;
use crate::etcd::{connect, load};

/// Keys that are written after the snapshot, and so are lost with the data.
const LATER: usize = 100;

pub(super) async fn all_lost(fixture: &mut Fixture) -> Result<()> {
    fixture
        .show
        .headline("All three lose their data, and one command brings it back");
    fixture.etcdha(0, "snapshot save etcd.db").await?;
    let endpoint = fixture.endpoints(&["m2"]).remove(0);
    let tls = fixture.history.tls.clone();
    let later = load(&endpoint, tls.as_ref(), "/later/", LATER, 10).await?;
    fixture.show.say(format!(
        "{LATER} more keys are written. Then every host loses its power and /var/lib/etcd/member."
    ));
    for name in HOSTS {
        fixture.host(name).kill_all();
    }
    for name in HOSTS {
        let member = fixture.host(name).path("/var/lib/etcd/member");
        fs::remove_dir_all(&member).with_context(|| format!("remove {}", member.display()))?;
        fixture.host(name).start()?;
    }
    fixture.etcdha(0, "restore etcd.db --yes").await?;

    // Verification reads at the newest write's revision, which must be later than the restore's
    // compaction.
    let after = load(&endpoint, tls.as_ref(), "/after/", 1, 10).await?;
    fixture.history.acknowledged.extend(after);
    let verified = fixture.verify(&HOSTS).await?;
    let mut client = connect(&endpoint, tls.as_ref(), TIMEOUT).await?;
    let found = client.get(later[0].key.as_str(), None).await?;
    ensure!(found.count() == 0, "a key from after the snapshot is there");
    fixture.show.verified(format!(
        "all {} writes up to the snapshot are on all three again, and one from now; HashKV {}",
        show::count(verified.keys - 1),
        verified.hash
    ));
    Ok(())
}
