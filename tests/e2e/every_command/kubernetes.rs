//! The cases for Kubernetes. Most run on the single master m1, which is quicker. It grows to three for
//! the commands that change the members.

use etcdha_testbed::{Binaries, etcd_version};

use super::case::{Case, refused, run, unfinished};
use super::open_work::{self, CHECK_FAILS};
use super::scene::{MARK, Scene};
use crate::guide::words;
use crate::kubernetes::masters::{ETCD, Masters};
use crate::takeover::fixture::{edit, etcdha, shell};

const WORKER: (&str, &str) = ("w1", "roles: [worker]");

pub(super) fn scene() -> Scene {
    let hosts = Masters::initialized(&["m1", "m2", "m3", "w1", "w2"]);
    etcdha(&hosts, 0, "discover m1");
    let endpoint = "\napiserver: {controlPlaneEndpoint: 'api.internal:6443'}\n\
                    frontend: {vip: 169.254.247.1}\nmembers:";
    edit(&hosts, "etcdha.yaml", "\nmembers:", endpoint);
    let secret = format!("create secret generic marked --from-literal=password={MARK}");
    hosts.kubectl("m1").run(&words(&secret)).unwrap();
    let mut scene = Scene::new(hosts);
    let newer = etcd_version(&Binaries::find().new_etcd().unwrap()).unwrap();
    scene.set("newer release", &newer);
    scene.set("first release", ETCD.version());
    scene
}

pub(super) fn cases() -> Vec<Case> {
    let parts = [
        workers(),
        certificates(),
        maintenance(),
        backups(),
        members(),
    ];
    parts.into_iter().flatten().collect()
}

fn workers() -> Vec<Case> {
    vec![
        run("node prepare")
            .after(|scene| scene.declare(&[("m1", ""), WORKER]))
            .leaving(&["apply would", CHECK_FAILS]),
        run("apply"),
        run("frontend once").on("w1"),
        refused("frontend drain {m1}").on("w1"),
        run("frontend undrain {m1}").on("w1"),
        // Nothing takes the place of the endpoint.
        run("frontend remove").leaving(&[
            "apply would",
            "endpoint-fails",
            "join-fails",
            CHECK_FAILS,
        ]),
        run("frontend install"),
        run("render frontend nginx --node w1"),
        run("bundle apply bundle.tar.gz")
            .deleting("w1", "/root/bundle.tar.gz")
            .on("w1")
            .after(|scene| scene.bring_bundle("w1")),
        run("node join {m1}:6443 {join flags}")
            .on("w2")
            .after(create_token),
    ]
}

fn certificates() -> Vec<Case> {
    vec![
        run("certs gen --client former"),
        run("certs revoke pki/clients/former/client.crt --allow-quorum-risk"),
        run("certs gen"),
        run("certs csr --all"),
        run("certs sign app.csr --profile client").after(Scene::write_request),
        run("certs renew --new-key"),
        run("certs renew-ca --validity 20y --allow-quorum-risk"),
        run("certs enable-tls"),
    ]
}

fn maintenance() -> Vec<Case> {
    const RESTART: &str = "member restart --allow-quorum-risk";
    vec![
        run("config upload"),
        run("etcd compact"),
        run("etcd defrag"),
        run("etcd disarm"),
        run("etcd upgrade --to {newer release} --allow-quorum-risk"),
        run("etcd downgrade --to {first release} --allow-quorum-risk"),
        run(RESTART),
        run("member restart --settings --allow-quorum-risk").after(Scene::raise_the_quota),
        run("resume").after(|scene| scene.interrupt(RESTART, "serves again")),
        run("abandon").after(|scene| scene.interrupt(RESTART, "serves again")),
        run("node repair").after(stop_a_service),
        run("doctor --fix").after(lose_a_key),
    ]
}

fn backups() -> Vec<Case> {
    vec![
        run("snapshot schedule remove").leaving(&["schedule"]),
        run("snapshot schedule install"),
        run("undo").leaving(&["schedule"]),
        run("snapshot schedule install"),
        run("snapshot prune --keep-last 1"),
        run("snapshot restore --identity backup.key --name m1 --data-dir restored")
            .deleting("m1", "/home/admin/restored"),
        run("restore --identity backup.key --at latest --replace-running"),
        run("recover").after(freeze_etcd),
    ]
}

fn members() -> Vec<Case> {
    vec![
        run("apply")
            .after(|scene| scene.declare(&[("m1", ""), ("m2", ""), ("m3", ""), WORKER]))
            // The nginx that was rendered for w1 is the operator's, and lacks the new masters.
            .leaving(&["F003"]),
        run("certs rotate --all").after(give_up_w2),
        run("etcd repoint"),
        refused("etcd move"),
        run("member move-leader"),
        run("member update m2"),
        run("member replace m2").after(lose_the_data_of_m2),
        unfinished("member remove m2 --allow-quorum-risk"),
        run("member add m2"),
        run("member promote m2"),
        run("reset m3 --allow-quorum-risk")
            .after(renew_and_reboot)
            .leaving(&["even-voters", "etcd-quorum", "endpoint-not-redundant"])
            .without(&["m3"]),
        run("reset w1").without(&["w1"]),
        run("node clean w1").without(&["w1"]),
        run("reset").without_the_last(&["m1", "m2"]),
    ]
}

fn create_token(scene: &mut Scene) {
    let create = words("kubeadm token create --print-join-command");
    let printed = scene.hosts.host("m1").check(&create).unwrap().stdout;
    let flags = &printed[printed.find("--token ").unwrap()..];
    scene.note_credential("the token for joining", words(flags)[1]);
    scene.set("join flags", flags);
}

fn stop_a_service(scene: &mut Scene) {
    shell(scene.hosts.host("w1"), "systemctl disable --now kubelet");
}

fn lose_a_key(scene: &mut Scene) {
    shell(
        scene.hosts.host("m1"),
        "rm /etc/kubernetes/pki/etcd/peer.key",
    );
}

/// The kubelet keeps running, so it would start a killed etcd again.
fn freeze_etcd(scene: &mut Scene) {
    let host = scene.hosts.host("m1");
    let pod = host.pod("etcd").unwrap().unwrap();
    let pid = pod.containers[0].pid.unwrap();
    shell(host, &format!("kill -STOP {pid}"));
}

/// A rotation refuses to lock out a Node that is not in the cluster file.
fn give_up_w2(scene: &mut Scene) {
    scene.hosts.host("w2").power_off().unwrap();
    let kubectl = scene.hosts.kubectl("m1");
    kubectl.run(&words("delete node w2")).unwrap();
}

fn lose_the_data_of_m2(scene: &mut Scene) {
    let script = "rm -r /var/lib/etcd/member; pkill -KILL -x etcd";
    shell(scene.hosts.host("m2"), script);
}

/// kubeadm's renewal and a reboot undo nothing that the commands before have done.
fn renew_and_reboot(scene: &mut Scene) {
    let before = open_work::known_to_etcdha(&scene.hosts);
    for name in ["m1", "m2", "m3"] {
        shell(scene.hosts.host(name), "kubeadm certs renew all");
    }
    scene.hosts.assert_works_across_a_reboot();
    let open = open_work::once_settled(&scene.hosts, |work| before.contains(work));
    assert!(open.is_subset(&before), "{open:?}");
}
