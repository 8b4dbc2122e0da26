//! Procedures that people carry out by hand, each stopped after every one of its steps.

use etcdha_testbed::Binaries;

use super::case::Case;
use super::cluster::{Cluster, Shape};
use crate::takeover::fixture::shell;

pub(super) fn cases(cluster: &Cluster, name: &str) -> Vec<Case> {
    let Some(data) = cluster
        .data_dir(name)
        .filter(|_| cluster.shape != Shape::OneMaster)
    else {
        return Vec::new();
    };
    let mut cases = [
        member_add(cluster, name),
        etcdutl_restore(cluster, name, &data),
    ]
    .into_iter()
    .flatten()
    .collect::<Vec<_>>();
    if cluster.shape == Shape::ThreeMasters {
        cases.extend(kubeadm_reset(name));
        cases.extend(kubeadm_join(name));
    }
    cases
}

/// Returns one script for each step, which runs the procedure up to that step.
fn up_to_each<'a>(steps: &'a [(&'a str, String)]) -> impl Iterator<Item = (&'a str, String)> {
    (0..steps.len()).map(|last| {
        let scripts = steps[..=last].iter().map(|(_, script)| script.as_str());
        (steps[last].0, Vec::from_iter(scripts).join("; "))
    })
}

/// The new member is never started. It has no host, so the finding can only name its address.
fn member_add(cluster: &Cluster, name: &str) -> Vec<Case> {
    let etcdctl = cluster.etcdctl(name);
    let add = format!("{etcdctl} member add new --peer-urls https://192.0.2.9:2380");
    let remove = format!(
        "{etcdctl} member remove $({etcdctl} member list | grep 192.0.2.9 | cut -d , -f 1)"
    );
    let ways = [
        ("its first step", ""),
        ("it has added a learner", " --learner"),
    ];
    let cases = ways.map(|(step, flag)| {
        let what = format!("etcdctl member add has stopped after {step}");
        // etcd refuses until its members have been connected for five seconds.
        let script = format!("timeout 60 sh -c 'until {add}{flag}; do sleep 1; done'");
        let mut case = Case::of_script(name, what, &["192.0.2.9"], script);
        case.is_about_host = false;
        // It has just been added, so somebody may be about to start it.
        case.for_a_person().undone_by(&remove)
    });
    cases.into()
}

/// The procedure is begun on one member only.
fn etcdutl_restore(cluster: &Cluster, name: &str, data: &str) -> Vec<Case> {
    let save = format!(
        "{} snapshot save /var/tmp/by-hand.db",
        cluster.etcdctl(name)
    );
    let restore = format!(
        "rm -rf /var/tmp/new; etcdutl snapshot restore /var/tmp/by-hand.db --data-dir /var/tmp/new; \
         chown -R --reference {data} /var/tmp/new; mv /var/tmp/new/member {data}"
    );
    let steps = [
        (
            "etcd was stopped",
            format!("{save}; {}", cluster.stop_member()),
        ),
        (
            "the old data was moved",
            format!("rm -rf /var/tmp/old; mv {data}/member /var/tmp/old"),
        ),
        ("the snapshot was restored", restore),
        ("etcd was started", cluster.start_member().to_owned()),
    ];
    let cases = up_to_each(&steps).map(|(step, script)| {
        let what = format!("an etcdutl restore has stopped after {step}");
        let host = name.to_owned();
        let run = move |cluster: &Cluster| {
            let host = cluster.host(&host);
            host.install(&Binaries::find().etcdutl().unwrap()).unwrap();
            shell(host, &script);
        };
        let mut case = Case::new(name, what, &["etcd", "kubelet", data], run);
        // A second cluster may have taken writes, which only its operator can give up.
        case.needs_person = step == "etcd was started";
        case.with_loss_of_data()
    });
    cases.collect()
}

fn kubeadm_reset(name: &str) -> Vec<Case> {
    let steps = ["remove-etcd-member", "cleanup-node"]
        .map(|phase| (phase, format!("kubeadm reset phase {phase}")));
    let cases = up_to_each(&steps).map(|(phase, script)| {
        let what = format!("kubeadm reset has stopped after {phase}");
        Case::of_script(name, what, &["member", "set up"], script).with_loss_of_data()
    });
    cases.collect()
}

/// The master is reset, and joins again.
fn kubeadm_join(name: &str) -> Vec<Case> {
    let steps = [
        ("control-plane-prepare", "control-plane-prepare all $master"),
        ("kubelet-start", "kubelet-start $node"),
        (
            "control-plane-join etcd",
            "control-plane-join etcd --control-plane",
        ),
    ];
    let steps = steps.map(|(step, phase)| (step, format!("kubeadm join phase {phase}")));
    let cases = up_to_each(&steps).map(|(step, script)| {
        let host = name.to_owned();
        let run = move |cluster: &Cluster| {
            let invite = "kubeadm token create --print-join-command | cut -d ' ' -f 3-; \
                          kubeadm init phase upload-certs --upload-certs | tail -n 1";
            let other = if host == "m1" { "m2" } else { "m1" };
            let printed = cluster.ask(other, invite);
            let (node, key) = printed.trim().split_once('\n').unwrap();
            let variables =
                format!("node='{node}'; master=\"$node --control-plane --certificate-key {key}\"");
            // On a master, the endpoint's name leads to its own apiserver, which the reset ends.
            let detour = format!("cp /etc/hosts /root/hosts; sed -n 's/^[0-9.]*\\(.*api.kubernetes\\)/{}\\1/; p' /root/hosts >/etc/hosts", cluster.host(other).address());
            shell(cluster.host(&host), "kubeadm reset --force");
            shell(cluster.host(other), &format!("kubectl --kubeconfig /etc/kubernetes/admin.conf delete node {host}"));
            let script = format!("{detour}; {variables}; {script}; cat /root/hosts >/etc/hosts");
            shell(cluster.host(&host), &script);
        };
        let what = format!("kubeadm join has stopped after {step}");
        let mut case = Case::new(name, what, &["member", "set up"], run).with_loss_of_data();
        case.may_be_harmless = step.ends_with("etcd");
        case
    });
    cases.collect()
}
