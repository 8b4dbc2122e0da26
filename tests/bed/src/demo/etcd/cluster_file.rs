//! Discovers the cluster file over ssh from the host that runs kubeadm's etcd.

use anyhow::Result;

use super::history::Fixture;

pub(super) async fn cluster_file(fixture: &mut Fixture) -> Result<()> {
    fixture
        .show
        .headline("The cluster file, read from that host");
    fixture.discover("--name prod --topology stacked").await?;
    fixture.etcdha(0, "lint").await?;
    fixture
        .etcdha(0, "certs check m1:/etc/kubernetes/pki")
        .await?;
    fixture
        .show
        .verified("etcdha knows the cluster; kubeadm's certificates are in order");
    Ok(())
}
