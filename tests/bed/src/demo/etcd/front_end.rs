//! An apiserver dies under load. Small mock servers replace the real apiservers.

use std::cell::RefCell;

use anyhow::{Context, Result};

use super::history::Fixture;
use crate::demo::fixture::HOSTS;
use crate::demo::front_end::{TIMEOUT, VICTIM, front_end as scene};
use crate::host::Daemon;
use crate::pki::{KubeadmPki, Leaf};
use crate::wait;

/// The name in their certificate.
const NAME: &str = "kubernetes";

pub(super) async fn front_end(fixture: &mut Fixture) -> Result<()> {
    fixture.show.headline("An apiserver dies under load");
    fixture.show.say(
        "Three small HTTPS servers stand for apiservers here: ./scripts/demo --kubernetes has the real ones.",
    );
    let pki = KubeadmPki::create(&fixture.dir.join("apiservers"))?;
    let addresses = HOSTS.map(|name| format!("IP:{}", fixture.host(name).address()));
    pki.issue(
        "apiserver",
        &Leaf {
            common_name: "kube-apiserver",
            organization: None,
            sans: [&[format!("DNS:{NAME}")], &addresses[..]].concat(),
            usages: "serverAuth",
        },
    )?;
    let mut others = Vec::new();
    let mut victim = None;
    for name in HOSTS {
        let server = start(fixture, &pki, name)?;
        if name == VICTIM {
            victim = Some(server);
        } else {
            others.push(server);
        }
    }
    let victim = RefCell::new(victim.context("nobody to be killed")?);
    scene(fixture, &pki.ca(), NAME, || {
        victim.borrow_mut().kill().map(drop)
    })
    .await
}

fn start(fixture: &Fixture, pki: &KubeadmPki, name: &str) -> Result<Daemon> {
    let host = fixture.host(name);
    let listen = format!("{}:6443", host.address());
    let file = |suffix: &str| {
        let path = pki.dir().join(format!("apiserver.{suffix}"));
        path.to_string_lossy().into_owned()
    };
    let (cert, key) = (file("crt"), file("key"));
    let args = [
        "apiserver",
        name,
        "--listen",
        &listen,
        "--cert",
        &cert,
        "--key",
        &key,
        "--state",
        "/var/log/apiserver-state",
    ];
    let daemon = host.spawn_testbed("apiserver", &args)?;
    wait::until_true("a server that listens", TIMEOUT, || {
        host.log("apiserver").contains("listens on")
    })?;
    Ok(daemon)
}
