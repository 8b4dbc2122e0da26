//! `apply` on a cluster whose worker has a kernel like a user's: it has cgroup v2, and kube-proxy
//! runs in the mode `ipvs`. In that mode kube-proxy deletes every virtual service that it does not
//! know, and the front end is one.

use std::net::Ipv4Addr;

use etcdha_testbed::kubernetes::{KUBEADM_CONFIG, write_kubeadm_config};
use etcdha_testbed::{BedConfig, run, wait};

use super::apply::{discover_as_documented, read, run_pod_with};
use crate::kubernetes::masters::{Masters, READY};
use crate::support::PROGRAM;

const FRONT_END: Ipv4Addr = Ipv4Addr::new(169, 254, 247, 1);

#[test]
fn kube_proxy_leaves_the_front_end_alone_and_the_worker_outlives_the_first_master() {
    let masters =
        &Masters::booted(BedConfig::new(PROGRAM).systemd_hosts(&["m1", "m2", "m3", "w1"]));
    let _machine = masters.host("w1").become_virtual_machine().unwrap();
    create_cluster(masters);
    let file_system = on_worker(masters, "stat --file-system --format=%T /sys/fs/cgroup");
    assert_eq!(file_system.unwrap(), "cgroup2fs\n");
    wait_for_new_service(masters, "m1", "before");

    discover_as_documented(masters);
    let output = masters.run_expecting(0, &["apply", "--yes", "--timeout=30s"]);
    for words in ["excludeCIDRs", "May any one master die?  yes"] {
        assert!(output.stdout.contains(words), "{output:?}");
    }

    // A front end that runs would put its virtual service back, and hide the deletion.
    on_worker(masters, "systemctl kill --signal=STOP etcdha-frontend").unwrap();
    assert!(has_virtual_service(masters, FRONT_END));
    for name in ["first", "second"] {
        wait_for_new_service(masters, "m1", name);
    }
    assert!(has_virtual_service(masters, FRONT_END));
    on_worker(masters, "systemctl kill --signal=CONT etcdha-frontend").unwrap();

    masters.host("m1").power_off().unwrap();
    wait_for_new_service(masters, "m2", "after");
    run_pod_with(masters, "m2", "after", masters.host("m2"));
}

/// The masters share the machine's kernel, which may lack IPVS, so they get no kube-proxy.
fn create_cluster(masters: &Masters) {
    let m1 = masters.host("m1");
    write_kubeadm_config(m1, "").unwrap();
    let config = read(m1, KUBEADM_CONFIG).replace("\nconntrack:", "\nmode: ipvs\nconntrack:");
    m1.write(KUBEADM_CONFIG, &config).unwrap();
    let init = ["kubeadm", "init", "--config", KUBEADM_CONFIG];
    m1.check(&[&init[..], &["--skip-phases=addon/coredns"]].concat())
        .unwrap();
    let selector =
        r#"{"spec":{"template":{"spec":{"nodeSelector":{"kubernetes.io/hostname":"w1"}}}}}"#;
    let patch = [
        "patch",
        "daemonset/kube-proxy",
        "-n=kube-system",
        "-p",
        selector,
    ];
    masters.kubectl("m1").run(&patch).unwrap();

    let booted = wait::until("the virtual machine to boot", READY, || {
        on_worker(masters, "systemctl is-active containerd")
    });
    assert!(
        booted.is_ok(),
        "{booted:?}\n{}",
        masters.host("w1").log("vm")
    );
    let join = m1.check(&["kubeadm", "token", "create", "--print-join-command"]);
    on_worker(masters, &join.unwrap().stdout).unwrap();
}

/// Runs a command on the virtual machine as root, and returns its output.
fn on_worker(masters: &Masters, line: &str) -> anyhow::Result<String> {
    let mut ssh = masters.operator().command("ssh");
    Ok(run(ssh.args(["-oConnectTimeout=20", "w1", "sudo", line]))?.stdout)
}

fn has_virtual_service(masters: &Masters, address: Ipv4Addr) -> bool {
    let table = on_worker(masters, "cat /proc/net/ip_vs").unwrap();
    table.contains(&format!("TCP  {:08X}:", address.to_bits()))
}

/// Creates a Service, and waits until the worker's kube-proxy has synced it.
fn wait_for_new_service(masters: &Masters, through: &str, name: &str) {
    let kubectl = masters.kubectl(through);
    let service = wait::until("a new Service", READY, || {
        kubectl.capture(&["create", "service", "clusterip", name, "--tcp=80"])?;
        kubectl.get_json(&["service", name])
    });
    let service = service.unwrap();
    let address = service["spec"]["clusterIP"].as_str().unwrap();
    let synced = wait::until_true("kube-proxy to sync it", READY, || {
        has_virtual_service(masters, address.parse().unwrap())
    });
    let log = || on_worker(masters, "sh -c 'tail -n 30 /var/log/pods/*kube-proxy*/*/*'");
    assert!(synced.is_ok(), "{name}: {:?}", log());
}
