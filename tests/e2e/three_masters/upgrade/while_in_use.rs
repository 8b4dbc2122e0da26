//! The whole promise: a cluster with a history is upgraded while clients write, and is whole afterwards.

use std::net::{Ipv4Addr, TcpStream};
use std::thread;
use std::time::{Duration, Instant};

use etcdha_testbed::kubernetes::Installer;

use super::{WEB_PORT, assert_upgraded, declare_new, declare_old, deploy_web, install_with};
use crate::guide::Guide;
use crate::kubernetes::masters::Masters;
use crate::support::json;
use crate::takeover::fixture::{assert_has, etcdha, shell};
use crate::three_masters::apply::read;
use crate::three_masters::bare::{bare, reinstall_all};
use crate::three_masters::rotation::kubectl;
use crate::three_masters::writer::Writer;

const NODES: [&str; 5] = ["m1", "m2", "m3", "w1", "w2"];

const SETTINGS: &str = "apiserver:
  encryptSecrets: true
  extraArgs:
  - {name: audit-policy-file, value: /etc/kubernetes/audit/policy.yaml}
  - {name: audit-log-path, value: /var/log/audit/audit.log}
  extraVolumes:
  - {name: policy, hostPath: /etc/kubernetes/audit, mountPath: /etc/kubernetes/audit, readOnly: true}
  - {name: audit, hostPath: /var/log/audit, mountPath: /var/log/audit, pathType: DirectoryOrCreate}
  files: [{path: /etc/kubernetes/audit/policy.yaml, from: audit.yaml}]
";
const POLICY: &str = "apiVersion: audit.k8s.io/v1\nkind: Policy\n\
                      rules: [{level: Metadata, verbs: [create], namespaces: [default]}]\n";

const SCHEDULER: &str = "/etc/kubernetes/manifests/kube-scheduler.yaml";
const KUBELET_CONFIG: &str = "/var/lib/kubelet/config.yaml";

/// The address of the proxies, for clients outside the cluster.
fn outside_address(masters: &Masters) -> Ipv4Addr {
    Ipv4Addr::from_bits(masters.host("m1").address().to_bits() + 100)
}

fn cluster_with_history() -> Masters {
    let masters = bare(&NODES);
    install_with(&masters, &NODES, Installer::Apt);
    masters.operator().write("audit.yaml", POLICY).unwrap();
    let key = json(&etcdha(&masters, 0, "snapshot keygen backup.key -o json"));
    let settings = format!(
        "{SETTINGS}backup: {{location: /var/backups/etcd, continuous: true, recipients: [{}]}}\n\
         frontend: {{proxy: {{program: haproxy, address: {}, interface: eth0}}}}\n",
        key["recipient"],
        outside_address(&masters)
    );
    declare_old(&masters, &NODES, &settings);
    etcdha(&masters, 0, "apply --yes");
    kubectl(&masters, "create secret generic early");
    etcdha(&masters, 0, "certs rotate --all --yes");
    masters.record_writes();
    let edit = format!("sed -i -e '1i # Ours' -e '/--leader-elect/a\\    - --v=1' {SCHEDULER}");
    shell(masters.host("m2"), &edit);
    shell(
        masters.host("w2"),
        &format!("echo 'maxPods: 77' >>{KUBELET_CONFIG}"),
    );
    deploy_web(&masters, 1);
    masters.wait_proven();
    masters
}

/// Runs `work`, and returns how often neither worker has accepted a connection to the Deployment.
fn outages_during(masters: &Masters, work: impl FnOnce() + Send) -> usize {
    let workers = ["w1", "w2"].map(|name| (masters.host(name).address(), WEB_PORT));
    thread::scope(|scope| {
        let worker = scope.spawn(work);
        let mut outages = 0;
        while !worker.is_finished() {
            outages += usize::from(workers.iter().all(|it| TcpStream::connect(it).is_err()));
            thread::sleep(Duration::from_millis(100));
        }
        outages
    })
}

#[test]
fn clients_keep_writing_and_afterwards_masters_are_replaced_and_rebuilt() {
    let masters = &cluster_with_history();
    let pod = Writer::in_pod(masters, "https://10.96.0.1");
    let outside = pod.outside(&format!("https://{}:8443", outside_address(masters)));
    let web = || kubectl(masters, "get pods -l app=web -o name");
    let web_before = web();
    declare_new(masters);
    let page = Guide::read("guides/kubernetes-upgrade.md");
    let plan = etcdha(masters, 0, "apply --dry-run");
    println!("{plan}");
    for warning in [
        "no way back",
        "may restart: writer/writer",
        "kube-scheduler loses its comments",
    ] {
        assert_has(&plan, warning);
    }

    let begin = Instant::now();
    let apply = || println!("{}", etcdha(masters, 0, &page.confirmed("apply")));
    assert_eq!(outages_during(masters, apply), 0);
    let time = begin.elapsed();
    let writes = [pod.stop(), outside.stop()];
    println!("upgraded in {time:.0?}: {writes:?}");
    for writer in writes {
        writer.assert_served();
    }
    assert!(web().lines().all(|pod| !web_before.contains(pod)));
    kubectl(masters, "-n writer delete pod writer");
    assert_upgraded(masters, &NODES);
    assert_has(&read(masters.host("m2"), SCHEDULER), "--v=1");
    assert_has(
        &kubectl(masters, "get node w2 -o jsonpath={.status.capacity.pods}"),
        "77",
    );
    kubectl(masters, "create secret generic late");
    let logs = NODES[..3].iter();
    let mut logs = logs.map(|name| read(masters.host(name), "/var/log/audit/audit.log"));
    assert!(logs.any(|log| log.contains("\"late\"")));
    shell(
        masters.host("w1"),
        "test $(apt-mark showhold | grep -c kube) = 3",
    );

    reinstall_all(masters, &["m3"]);
    etcdha(masters, 0, "apply --yes");
    assert_upgraded(masters, &NODES);

    masters.forget_writes();
    reinstall_all(masters, &NODES[..3]);
    etcdha(
        masters,
        0,
        "restore m1:/var/backups/etcd --identity backup.key --yes",
    );
    kubectl(masters, "get secret early late");
    assert_upgraded(masters, &NODES);
}
