//! A single master as kubeadm sets it up, with objects and API clients.

use anyhow::Result;

use super::history::{Fixture, MORE_WRITES, TIMEOUT};
use crate::demo::fixture::WORKER;
use crate::kubernetes::{self, Api, ApiClients, Kubectl};

pub(super) async fn single_master(fixture: &mut Fixture) -> Result<()> {
    fixture.show.headline("One master, as kubeadm leaves it");
    fixture.introduce_hosts();
    fixture.show.say(format!(
        "Each boots Debian with systemd, containerd and the kubelet {}.\n\
         kubeadm init makes m1 a master with one etcd ({}), and w1 joins. m2 and m3 are bare.",
        fixture.history.version, fixture.history.etcd
    ));
    kubernetes::kubeadm_init(fixture.host("m1"), "")?.worker(fixture.host(WORKER))?;
    fixture
        .shell("mkdir .kube && ssh m1 sudo cat /etc/kubernetes/admin.conf >.kube/config")
        .await?;
    fixture.kubectl("m1", "get nodes").await?;
    let m1 = fixture.host("m1");
    kubernetes::create_sample_objects(m1)?;
    let found = kubernetes::verify_sample_objects(&Kubectl::admin(m1)?)?;
    fixture
        .kubectl("m1", "get boats,configmaps,secrets")
        .await?;

    let api = Api::like_kubelet_of(fixture.host("m1"), fixture.host(WORKER))?;
    fixture.history.clients = Some(ApiClients::start(api)?);
    let clients = fixture.clients()?;
    clients.wait_for(MORE_WRITES, TIMEOUT).await?;
    clients.longest_gap();
    fixture.show.verified(format!(
        "{found} objects are there; on w1 a client writes ConfigMaps, another watches them"
    ));
    Ok(())
}
