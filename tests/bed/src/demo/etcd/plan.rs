//! A dry run of the growth, which must change nothing.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};

use super::history::{Fixture, TIMEOUT};
use crate::demo::fixture::HOSTS;
use crate::etcd::connect;

pub(super) async fn plan(fixture: &mut Fixture) -> Result<()> {
    fixture.show.headline("The plan");
    let before = observe(fixture).await?;
    fixture.etcdha(0, "member add m2 m3 --dry-run").await?;
    ensure!(
        before == observe(fixture).await?,
        "the dry run changed something"
    );
    fixture.show.verified(
        "a dry run: the same one member, and no file of any host was made, removed or replaced;\n  \
         but etcdha itself is on m2 and m3 now, for the commands that follow",
    );
    Ok(())
}

/// Captures the member IDs, the hosts' configuration, and the data directories of the new hosts.
async fn observe(fixture: &Fixture) -> Result<(Vec<u64>, BTreeSet<(PathBuf, u64)>)> {
    let endpoint = fixture.endpoints(&["m1"]).remove(0);
    let mut client = connect(&endpoint, fixture.history.tls.as_ref(), TIMEOUT).await?;
    let response = client.member_list().await.context("list the members")?;
    let ids = response.members().iter().map(etcd_client::Member::id);
    let mut files = BTreeSet::new();
    for name in HOSTS {
        list(&fixture.host(name).path("/etc/kubernetes"), &mut files)?;
    }
    for name in &HOSTS[1..] {
        list(&fixture.host(name).path("/var/lib"), &mut files)?;
    }
    Ok((ids.collect(), files))
}

/// Where etcdha copies its own binary on hosts that it reaches over ssh.
const PROGRAMS: &str = "etcdha/far";

/// Lists everything below a directory, with inode numbers to detect replaced files.
fn list(directory: &Path, found: &mut BTreeSet<(PathBuf, u64)>) -> Result<()> {
    let observe = || format!("inspect {}", directory.display());
    for entry in fs::read_dir(directory).with_context(observe)? {
        let entry = entry.with_context(observe)?;
        if entry.path().ends_with(PROGRAMS) {
            continue;
        }
        let inode = entry.metadata().with_context(observe)?.ino();
        if found.insert((entry.path(), inode)) && entry.path().is_dir() {
            list(&entry.path(), found)?;
        }
    }
    Ok(())
}
