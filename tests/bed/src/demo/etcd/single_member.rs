//! A single member as kubeadm sets it up, with data and a client that writes continuously.

use std::time::Duration;

use anyhow::Result;

use super::history::{Fixture, TIMEOUT};
use crate::debs::Binaries;
use crate::demo::fixture::HOSTS;
use crate::demo::show;
use crate::etcd::{load, wait_healthy};
use crate::kubelet::KubeletConfig;
use crate::manifest;
use crate::pki::KubeadmPki;
use crate::writer::{Writer, WriterConfig};

/// How many keys the cluster holds before it grows.
const KEYS: usize = 10_000;
/// Their values' size.
const VALUE_BYTES: usize = 100;

pub(super) async fn single_member(fixture: &mut Fixture) -> Result<()> {
    fixture
        .show
        .headline("One etcd member, as kubeadm leaves it");
    let etcd = Binaries::find().etcd(fixture.history.release)?;
    for host in HOSTS.map(|name| fixture.host(name)) {
        host.start_kubelet(KubeletConfig::new().program("etcd", &etcd))?;
    }
    fixture.introduce_hosts();

    let m1 = fixture.host("m1");
    let pki = KubeadmPki::on(m1)?;
    m1.write_manifest("etcd.yaml", &static_pod(fixture))?;
    let endpoint = fixture.endpoints(&["m1"]).remove(0);
    let tls = pki.client();
    wait_healthy(&endpoint, Some(&tls), TIMEOUT).await?;
    fixture
        .show
        .say("m1 has kubeadm's certificates (an RSA 2048 CA, openssl) and kubeadm's static pod:");
    fixture.show.say(format!(
        "etcd {} from Debian, TLS and client certificates everywhere. m2 and m3 are empty.",
        fixture.history.version
    ));

    fixture.history.acknowledged =
        load(&endpoint, Some(&tls), "/registry/demo/", KEYS, VALUE_BYTES).await?;
    let mut config = WriterConfig::new(vec![endpoint], Some(tls.clone()));
    // etcd rejects a write after seven seconds; wait longer, so a slow disk alone fails no write.
    config.deadline = Duration::from_secs(10);
    fixture.show.verified(format!(
        "{} keys are written, and a client writes {} more a second from now on",
        show::count(fixture.history.acknowledged.len()),
        config.rate
    ));
    fixture.history.writer = Some(Writer::start(config).await?);
    fixture.history.tls = Some(tls);
    Ok(())
}

/// kubeadm's static pod, with the image tag of the release that actually runs.
fn static_pod(fixture: &Fixture) -> String {
    let pod = manifest::kubeadm_etcd(fixture.host("m1"), fixture.history.release);
    let image = |line: &str| match line.split_once("/etcd:") {
        Some((before, _)) => format!("{before}/etcd:{}-0\n", fixture.history.version),
        None => format!("{line}\n"),
    };
    pod.lines().map(image).collect()
}
