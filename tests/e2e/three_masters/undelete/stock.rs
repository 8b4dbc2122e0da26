//! The commands of the emergency page work on masters that kubeadm has made, also when one is gone.

use std::thread::sleep;
use std::time::Duration;

use etcdha_testbed::wait;

use super::{compact, etcdctl, get, kubectl};
use crate::guide::{Guide, words};
use crate::kubernetes::masters::{Masters, READY};
use crate::support::json;
use crate::takeover::fixture::{assert_has, edit, etcdha};
use crate::three_masters::NAMES;

fn documented(part: &str) -> String {
    let mut commands = Guide::read("emergency/deleted.md")
        .commands("restore")
        .into_iter();
    commands.find(|it| it.contains(part)).unwrap() + " --yes"
}

fn set_password(masters: &Masters, password: &str) {
    let patch = format!(r#"{{"stringData": {{"password": "{password}"}}}}"#);
    kubectl(masters, &format!("-n shop patch secret db -p '{patch}'"));
}

fn back_up_continuously(masters: &Masters) {
    let key = json(&etcdha(masters, 0, "snapshot keygen backup.key -o json"));
    let backup = format!(
        "backup: {{location: /srv/backups, continuous: true, recipients: [{}]}}\nmembers:",
        key["recipient"]
    );
    edit(masters, "etcdha.yaml", "members:", &backup);
    etcdha(masters, 0, "snapshot schedule install --yes");
}

/// Waits until the followers have saved a deletion, and then leaves it only in their backups.
fn forget_deletion(masters: &Masters, prefix: &str) {
    let is_saved = || {
        let mut verify = masters.etcdha(&["snapshot", "verify", "--before-delete", prefix]);
        let said = etcdha_testbed::capture(&mut verify)?.stderr;
        anyhow::ensure!(said.contains("The deletion of"), "{said}");
        Ok(())
    };
    wait::until("the followers", READY, is_saved).unwrap();
    compact(masters);
}

#[test]
fn the_documented_commands_work_although_a_master_is_gone() {
    let masters = &Masters::stock(&NAMES);
    kubectl(masters, "create namespace shop");
    kubectl(masters, "-n shop create deployment web --image=none");
    kubectl(
        masters,
        "-n shop create secret generic db --from-literal=password=first",
    );
    etcdctl(masters, &["put", "/apisix/routes/1", "route"]);
    back_up_continuously(masters);
    let password = get(masters, "secret/db")["data"].take();
    sleep(Duration::from_secs(2));
    let earlier = jiff::Timestamp::now();
    sleep(Duration::from_secs(2));
    set_password(masters, "second");

    // The namespace itself stays.
    kubectl(masters, "-n shop delete deployment web");
    forget_deletion(masters, "/registry/deployments/shop/");
    assert_has(
        &etcdha(masters, 0, &documented("namespace/")),
        "The moment is",
    );
    kubectl(masters, "-n shop get deployment web");

    let at_time = documented("--replace").replace("'1 hour ago'", &earlier.to_string());
    assert_has(&etcdha(masters, 0, &at_time), "data.password changes");
    assert_eq!(get(masters, "secret/db")["data"], password);

    etcdctl(masters, &["del", "--prefix", "/apisix/"]);
    let mut other = masters.start(&words("member restart m2 --yes"));
    other.wait_for(true, &[]);
    let refused = other.while_suspended(|| etcdha(masters, 3, &documented("/apisix/")));
    assert_has(&refused, "[locked]");
    while other.next().is_some() {}

    masters.host("m3").power_off().unwrap();
    let delete = || {
        masters
            .kubectl("m1")
            .run(&words("-n shop delete deployment web --ignore-not-found"))
    };
    wait::until("etcd's election", READY, delete).unwrap();
    etcdha(masters, 0, &documented("deployment/web"));
    kubectl(masters, "-n shop get deployment web");

    // Only the history that the refused run has saved is left.
    compact(masters);
    edit(masters, "etcdha.yaml", "/srv/backups", "/srv/none");
    etcdha(masters, 0, &documented("/apisix/"));
    assert_has(&etcdctl(masters, &["get", "/apisix/routes/1"]), "route\n");
}
