//! `doctor --fix` without consent, killed half way, and beside the failed run whose cause it repairs.

use super::cluster::{Cluster, DOCTOR, Shape};
use super::trial::receipts;
use crate::takeover::fixture::shell;

fn fix(flags: &[&'static str]) -> Vec<&'static str> {
    [&DOCTOR[..], &["--fix"], flags].concat()
}

#[test]
fn nothing_is_repaired_without_consent_and_a_failed_run_blocks_no_repair() {
    let cluster = Cluster::start(Shape::PlainEtcd);
    let hosts = &cluster.hosts;
    let mut renewal = hosts.start(&["certs", "renew-ca", "--validity", "30y", "--yes"]);
    renewal.wait_for(false, &["restart"]);
    renewal.kill();
    hosts.assert_works();
    shell(cluster.host("e2"), "systemctl stop etcd");

    let before = receipts(&cluster);
    for flags in [&["--dry-run"][..], &[]] {
        let output = cluster.etcdha(&fix(flags));
        let text = format!("{}{}", output.stderr, output.stdout);
        assert!(
            !output.status.success() && text.contains("start etcd"),
            "{text}"
        );
        assert_eq!(cluster.ask("e2", "pgrep -x etcd"), "");
        assert_eq!(receipts(&cluster), before);
    }

    // The operator's run stays theirs to finish.
    let left = hosts.run_expecting(5, &fix(&["--yes"])).stdout;
    assert!(left.contains("[run-unfinished]"), "{left}");
    hosts.assert_works();
    hosts.run_expecting(0, &["resume", "--yes"]);
    cluster.wait_until_doctor_is_content().unwrap();
}

#[test]
fn a_repair_that_is_killed_in_any_step_is_finished_by_the_next() {
    let cluster = Cluster::start(Shape::PlainEtcd);
    let hosts = &cluster.hosts;
    let data = cluster.data_dir("e2").unwrap();
    for steps in 0.. {
        hosts.record_writes();
        shell(cluster.host("e2"), &format!("rm -r {data}/member/wal"));
        // The files of a member that has just started are not judged.
        etcdha_testbed::wait::until_true("the loss to be seen", crate::support::TIMEOUT, || {
            !cluster.etcdha(&DOCTOR).status.success()
        })
        .unwrap();
        let mut run = hosts.start(&fix(&["--yes"]));
        // Each step has one event for its start, and one for its end.
        let has_ended = (0..=2 * steps).any(|_| run.next().is_none());
        run.kill();
        hosts.run_expecting(0, &fix(&["--yes"]));
        hosts.assert_works();
        if has_ended {
            assert!(steps > 5, "{steps}");
            break;
        }
    }
    hosts.assert_works_across_a_reboot();
}
