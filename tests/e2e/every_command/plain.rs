//! The cases for an etcd without Kubernetes, which `init` and `apply` create on e1, e2 and e3.

use std::fs;

use etcdha_testbed::{Binaries, EtcdRelease};

use super::case::{Case, refused, run, unfinished};
use super::open_work::CHECK_FAILS;
use super::scene::{MARK, Scene};
use crate::etcd_only::empty_hosts;
use crate::snapshot::store_server::SECRET;
use crate::takeover::fixture::shell;

pub(super) fn scene() -> Scene {
    let mut scene = Scene::new(empty_hosts(&["e1", "e2", "e3", "e4", "e5", "e6"]));
    let newer = scene.hosts.file("newer");
    fs::create_dir(&newer).unwrap();
    fs::copy(Binaries::find().new_etcd().unwrap(), newer.join("etcd")).unwrap();
    scene.set("first release", EtcdRelease::V3_5.version());
    scene
}

pub(super) fn cases() -> Vec<Case> {
    let creation = [run("apply --install-etcd etcd")];
    let parts = [
        certificates(),
        maintenance(),
        backups(),
        not_for_it(),
        members(),
    ];
    creation
        .into_iter()
        .chain(parts.into_iter().flatten())
        .collect()
}

fn certificates() -> Vec<Case> {
    vec![
        run("certs gen --client billing").after(write_mark),
        run("certs gen --client former"),
        run("certs revoke pki/clients/former/client.crt"),
        run("certs gen --client other"),
        unfinished("certs revoke pki/clients/other/client.crt")
            .after(|scene| scene.write_credentials("a-mistyped-secret")),
        run("apply").after(|scene| scene.write_credentials(SECRET)),
        run("certs gen"),
        run("certs csr --all"),
        run("certs sign app.csr --profile client").after(Scene::write_request),
        run("certs renew --new-key"),
        run("certs renew-ca --validity 20y"),
        run("certs rotate etcd-ca"),
        // The first run stops while both CAs are trusted, because there are applications.
        run("certs rotate etcd-ca"),
        run("certs enable-tls"),
    ]
}

fn maintenance() -> Vec<Case> {
    vec![
        run("etcd compact"),
        run("etcd defrag"),
        run("etcd disarm"),
        run("etcd upgrade --install-etcd newer/etcd"),
        run("etcd downgrade --to {first release} --etcd-binary /usr/local/bin/etcd"),
        run("member move-leader"),
        run("member restart"),
        run("member restart --settings").after(Scene::raise_the_quota),
        run("resume").after(|scene| scene.interrupt("member restart", "serves again")),
        run("abandon").after(|scene| scene.interrupt("member restart", "serves again")),
        run("node prepare"),
        run("node repair").after(stop_a_service),
        run("doctor --fix").after(lose_a_key),
        run("bundle apply bundle.tar.gz")
            .on("e3")
            .deleting("e3", "/root/bundle.tar.gz")
            .after(|scene| scene.bring_bundle("e3")),
    ]
}

fn backups() -> Vec<Case> {
    vec![
        run("snapshot schedule remove").leaving(&["schedule"]),
        run("snapshot schedule install"),
        run("snapshot prune --keep-last 1"),
        run("snapshot restore --identity backup.key --name e1 --data-dir restored")
            .deleting("e1", "/home/admin/restored"),
        run("restore --identity backup.key --at latest --replace-running"),
        run("recover").after(lose_the_quorum),
    ]
}

fn not_for_it() -> Vec<Case> {
    vec![
        refused("config upload"),
        refused("etcd move"),
        refused("etcd repoint"),
        refused("frontend install"),
        refused("frontend once"),
        refused("frontend drain e1"),
        refused("frontend undrain e1"),
        run("frontend remove"),
        refused("render frontend haproxy"),
        refused("node join {e1}:6443"),
    ]
}

fn members() -> Vec<Case> {
    vec![
        run("member add e4={e4} --install-etcd etcd").leaving(&["even-voters"]),
        run("member promote e4"),
        run("member update e4"),
        run("member remove e4").without(&["e4"]),
        run("member add e4").leaving(&["even-voters"]),
        run("member remove e4").without(&["e4"]),
        run("node clean e4").without(&["e4"]),
        // The cluster file still has e5, which is left without etcd's program.
        run("undo")
            .after(interrupt_a_growth)
            .leaving(&["apply would", "apply fails", CHECK_FAILS])
            .without(&["e5"]),
        run("member replace e2 --with e6 --install-etcd etcd")
            .after(declare_e6)
            .without(&["e2"]),
        run("apply --allow-quorum-risk")
            .after(retire_e3)
            .leaving(&["even-voters"])
            .without(&["e3"]),
        run("reset")
            .after(|scene| scene.declare(&[("e1", ""), ("e6", "")]))
            .without_the_last(&["e1", "e6"]),
    ]
}

fn write_mark(scene: &mut Scene) {
    let client = "--cacert ca.crt --cert healthcheck-client.crt --key healthcheck-client.key";
    let etcdctl = format!("/usr/local/bin/etcdctl --endpoints https://127.0.0.1:2379 {client}");
    let script = format!("cd /etc/etcd/pki/etcd; {etcdctl} put /password {MARK}");
    shell(scene.hosts.host("e1"), &script);
}

fn stop_a_service(scene: &mut Scene) {
    shell(scene.hosts.host("e2"), "systemctl disable --now etcd");
}

fn lose_a_key(scene: &mut Scene) {
    shell(scene.hosts.host("e2"), "rm /etc/etcd/pki/etcd/peer.key");
}

fn lose_the_quorum(scene: &mut Scene) {
    for name in ["e1", "e2", "e3"] {
        shell(scene.hosts.host(name), "systemctl stop etcd");
    }
    for name in ["e1", "e3"] {
        shell(scene.hosts.host(name), "rm -r /var/lib/etcd/member");
    }
}

fn interrupt_a_growth(scene: &mut Scene) {
    scene.declare(&[("e1", ""), ("e2", ""), ("e3", ""), ("e5", "")]);
    scene.interrupt("member add e5 --install-etcd etcd", "add learner");
}

fn declare_e6(scene: &mut Scene) {
    scene.declare(&[("e1", ""), ("e2", ""), ("e3", ""), ("e6", "")]);
}

fn retire_e3(scene: &mut Scene) {
    scene.declare(&[("e1", ""), ("e3", "state: absent"), ("e6", "")]);
}
