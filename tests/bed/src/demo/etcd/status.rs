//! The grown cluster as etcdha sees it.

use anyhow::Result;

use super::history::Fixture;

pub(super) async fn status(fixture: &mut Fixture) -> Result<()> {
    fixture.show.headline("The cluster now");
    fixture.etcdha(0, "status").await?;
    fixture.etcdha(0, "certs check").await?;
    fixture.etcdha(0, "member add m2 m3 --yes").await?;
    fixture
        .show
        .verified("healthy; the same command again finds nothing to do");
    Ok(())
}
