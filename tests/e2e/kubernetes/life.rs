//! The real kubelet and the stand-in treat containers that exit, crash or fail probes alike.
//!
//! Times are compared with the kubelet's guaranteed minimum, never with measured durations.

use std::time::{Duration, Instant};

use etcdha_testbed::kubernetes::{ETCD, Kubernetes};
use etcdha_testbed::{ContainerStatus, Host, wait};

use super::pair::{Pair, SOON, etcd_command, manifest, wait_for, wait_gone, wait_running};

/// An observed start of a container, with the bounds of when it can have happened.
#[derive(Debug, Clone, Copy)]
struct Start {
    not_before: Instant,
    not_after: Instant,
}

/// Watches a crashing pod until its `count`th start.
fn starts(host: &Host, pod: &str, count: usize) -> (Vec<Start>, ContainerStatus) {
    let mut starts = Vec::new();
    let mut looked = Instant::now();
    let last = wait::until(
        &format!("start {count} of {pod} on {}", host.name()),
        SOON,
        || {
            let before = Instant::now();
            let found = host.pod(pod)?;
            let container = found.and_then(|pod| pod.containers.into_iter().next());
            let seen = container.as_ref().map_or(0, |container| container.starts);
            while starts.len() < usize::try_from(seen)? {
                starts.push(Start {
                    not_before: looked,
                    not_after: Instant::now(),
                });
            }
            looked = before;
            anyhow::ensure!(starts.len() >= count, "found {container:?}");
            container.ok_or_else(|| anyhow::anyhow!("the pod is gone"))
        },
    );
    (starts, last.unwrap())
}

/// Returns the longest time that can have passed between two starts.
fn longest(starts: &[Start], from: usize, to: usize) -> Duration {
    starts[to - 1].not_after - starts[from - 1].not_before
}

#[test]
fn a_crashing_container_waits_alike() {
    let pair = Pair::new();
    let crashing = manifest("crash", "    command: [etcd, --no-such-flag]\n");
    for (file, command) in [
        ("crash", "    command: [etcd, --no-such-flag]\n"),
        // A successful exit counts as a crash too, for a pod that should always run.
        ("leave", "    command: [etcd, --version]\n"),
    ] {
        pair.write(&format!("{file}.yaml"), &manifest(file, command));
    }
    let facts = pair.assert_same("ends and waits", |host| {
        let (starts, crash) = starts(host, "crash", 4);
        // The same manifest stays in back-off. Each host has its own timer for that.
        host.remove_manifest("crash.yaml").unwrap();
        wait_gone(host, "crash");
        host.write_manifest("crash.yaml", &crashing).unwrap();
        let (_, again) = wait_for(host, "crash", "to wait or to run", |_, container| {
            container.backing_off || container.pid.is_some()
        });
        let (_, leave) = wait_for(host, "leave", "to wait", |_, container| {
            container.backing_off && container.starts >= 2
        });
        (
            // The first restart is immediate.
            longest(&starts, 2, 3) >= Duration::from_secs(10),
            longest(&starts, 3, 4) >= Duration::from_secs(20),
            [crash.last_end, leave.last_end],
            (leave.pid, leave.ready, leave.started),
            again.backing_off,
        )
    });
    assert_eq!((facts.0, facts.1), (true, true));
    assert_eq!(facts.2[1].as_deref(), Some("exit status: 0"));

    let changed = crashing.replace("mark: one", "mark: two");
    let old = pair.assert_same("no start yet", |host| {
        host.pod("crash").unwrap().map(|_| ())
    });
    assert_eq!(old, Some(()));
    pair.write("crash.yaml", &changed);
    pair.assert_same("a changed manifest resets the back-off", |host| {
        let (_, container) = wait_for(host, "crash", "its second start", |_, container| {
            container.backing_off && container.starts >= 2
        });
        container.last_end
    });
}

#[test]
fn a_container_that_fails_its_probe_is_restarted_alike() {
    let pair = Pair::new();
    // The kubelet of 1.20 starts a changed pod while the old one is still terminating, so each has
    // its own port.
    let pod = |port: u16, path: &str, kind: &str| {
        let probe = format!(
            "    {kind}:
      httpGet: {{host: 127.0.0.1, port: {port}, path: {path}}}
      initialDelaySeconds: 1
      periodSeconds: 1
      failureThreshold: 3
"
        );
        manifest("sick", &(etcd_command(port) + &probe))
    };
    pair.write("sick.yaml", &pod(12379, "/no-such-path", "livenessProbe"));
    pair.assert_same("the end of the ill one", |host| {
        let (_, first) = wait_running(host, "sick");
        let (_, second) = wait_for(host, "sick", "another process", |_, container| {
            container.pid.is_some() && container.pid != first.pid
        });
        (second.last_end, second.starts)
    });
    pair.write("sick.yaml", &pod(13379, "/no-such-path", "readinessProbe"));
    pair.assert_same("one that is not ready is left alone", |host| {
        let (_, container) = wait_for(host, "sick", "to run unready", |_, container| {
            container.pid.is_some() && container.starts == 1 && !container.ready
        });
        container.started
    });
    pair.write("sick.yaml", &pod(14379, "/health", "readinessProbe"));
    pair.assert_same("one that answers is ready", |host| {
        let (_, container) = wait_for(host, "sick", "to be ready", |_, container| container.ready);
        (container.starts, container.started)
    });
}

#[test]
fn a_changed_pod_overlaps_with_the_terminating_one_alike() {
    let pair = Pair::new();
    let text = manifest("slow", &etcd_command(0));
    pair.write("slow.yaml", &text);
    let overlap = pair.assert_same("whether they meet", |host| {
        let (before, old) = wait_running(host, "slow");
        let process = old.pid.unwrap().to_string();
        // A stopped process can't handle SIGTERM, so it uses its whole grace period.
        host.run(&["kill", "-STOP", &process]).unwrap();
        host.write_manifest("slow.yaml", &text.replace("mark: one", "mark: two"))
            .unwrap();
        wait_for(host, "slow", "another pod", |pod, container| {
            pod.uid != before.uid && container.pid.is_some()
        });
        let exists = host.run(&["test", "-e", &format!("/proc/{process}")]);
        exists.unwrap().status.success()
    });
    // Which of the two it is depends on the kubelet's release alone.
    let release = Kubernetes::find().version();
    assert_eq!(overlap, release.unwrap().minor < 22);
}

#[test]
fn without_an_apiserver_a_pod_is_replaced_only_by_a_restart_alike() {
    const PORTS: [u16; 2] = [12379, 13379];
    let pair = Pair::without_apiserver();
    // A host with systemd has the image under kubeadm's name.
    let tag = Kubernetes::find().etcd_tag(ETCD).unwrap();
    let text = |name: &str, port| {
        let image = format!("registry.k8s.io/etcd:{tag}-0");
        manifest(name, &etcd_command(port)).replace(&format!("registry.local/etcd:{tag}"), &image)
    };
    let [old, new] = PORTS.map(|port| text("stuck", port));
    let runs = |host: &Host| {
        PORTS.map(|port| {
            let found = host.run(&["pgrep", "-f", &format!("^etcd .*:{port}")]);
            found.unwrap().status.success()
        })
    };
    // A kubelet that has started a later pod has also seen what came before.
    let catch_up = |host: &Host, name: &str| {
        host.write_manifest(&format!("{name}.yaml"), &text(name, 0))
            .unwrap();
        wait_running(host, name);
    };
    pair.write("stuck.yaml", &old);
    let facts = pair.assert_same("what runs, and what is left of the old pod", |host| {
        let (pod, container) = wait_running(host, "stuck");
        wait::until_true("the old process", SOON, || runs(host)[0]).unwrap();
        let (uid, pid) = (pod.uid, container.pid.unwrap().to_string());
        let mounts = host.run(&["cat", &format!("/proc/{pid}/mountinfo")]);
        let own = format!("/pods/{uid}/containers/stuck/");
        let is_known = mounts.unwrap().stdout.contains(&own);

        host.write_manifest("stuck.yaml", &new).unwrap();
        catch_up(host, "first");
        let changed = runs(host);
        host.run(&["kill", "-KILL", &pid]).unwrap();
        wait::until_true("the old process to end", SOON, || !runs(host)[0]).unwrap();
        catch_up(host, "second");
        // The real kubelet may start the old container again, and then keeps it over its restart.
        let [_, is_replaced] = runs(host);
        let node = host.name();
        let left = [
            format!("/var/lib/kubelet/pods/{uid}"),
            format!("/var/log/pods/kube-system_stuck-{node}_{uid}/stuck/0.log"),
        ];
        let left = left.map(|path| host.path(&path).exists());

        host.restart_kubelet().unwrap();
        wait::until_true("the new process", SOON, || runs(host)[1]).unwrap();
        (is_known, changed, is_replaced, left)
    });
    assert_eq!(facts, (true, [true, false], false, [true; 2]));
}
