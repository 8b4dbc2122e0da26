//! kubeadm adds two more masters, using the etcd members that etcdha has set up.

use anyhow::{Context, Result};

use super::history::{Fixture, MORE_WRITES};
use crate::demo::fixture::HOSTS;

pub(super) async fn masters(fixture: &mut Fixture) -> Result<()> {
    fixture.show.headline("Two more masters");
    fixture.show.say(
        "On m2 and m3, kubeadm join runs its phases control-plane-prepare and mark-control-plane:\n\
         apiserver, controller-manager and scheduler start beside the etcd that etcdha has made.",
    );
    let join = fixture
        .history
        .join
        .as_ref()
        .context("there is no cluster")?;
    for name in &HOSTS[1..] {
        join.promote(fixture.host(name))?;
    }
    for name in &HOSTS[1..] {
        fixture.wait_ready(name).await?;
    }
    let api = fixture.history.api.as_ref();
    api.context("no apiserver was asked yet")?
        .use_hosts(&fixture.hosts());
    fixture.record_gap("masters added", MORE_WRITES).await?;
    fixture
        .show
        .say("Now m1 can restart, with the flag that keeps it from founding a second cluster.");
    fixture.etcdha(0, "member add m1 --yes").await?;
    fixture.record_gap("m1 restarted", MORE_WRITES).await?;
    fixture.kubectl("m3", "get boats").await?;
    fixture.etcdha(0, "apiserver status").await?;
    fixture.show.verified(
        "three masters; each apiserver asks its own member, as is best behind a load balancer",
    );
    Ok(())
}
