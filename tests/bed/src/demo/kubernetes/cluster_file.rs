//! Discovers the cluster file from the master over ssh.

use anyhow::Result;

use super::history::Fixture;

pub(super) async fn cluster_file(fixture: &mut Fixture) -> Result<()> {
    fixture
        .show
        .headline("The cluster file, read from that master");
    fixture.discover("--name prod").await?;
    fixture.etcdha(0, "lint").await?;
    fixture.show.verified("etcdha knows the cluster");
    Ok(())
}
