//! etcdha is killed at every step of a repoint and of a rollback. The manifest is always complete;
//! running the command again finishes the job, and `undo` reverts it.

use etcdha_testbed::wait;

use super::masters::{Masters, READY};

/// The start and the end of each step of a plan for one node: manifest, wait, verification. The end
/// of the last may coincide with the end of the run.
const EVENTS: usize = 5;

const ATTEMPT: &str = "etcdha.dev/attempt";

#[test]
fn a_killed_repoint_can_be_undone_or_finished_by_the_next_run() {
    let masters = Masters::stock(&["m1"]);
    it_is_undone(&masters);
    it_is_killed_while_the_old_pod_stops(&masters);
    it_is_finished_from_any_step(&masters);
}

/// The old pod is stopped by its own manifest with one more annotation.
fn without_attempt(text: &str) -> String {
    let lines = text.split_inclusive('\n');
    lines.filter(|line| !line.contains(ATTEMPT)).collect()
}

fn it_is_finished_from_any_step(masters: &Masters) {
    let old = masters.manifest("m1");
    masters.run_expecting(0, &["etcd", "repoint", "--yes"]);
    let new = masters.manifest("m1");
    // Alternate: the rollback is killed at the odd events, the repoint at the even ones.
    for round in 0..EVENTS {
        let (flags, before, after) = match round % 2 {
            0 => (&["--servers=previous"][..], &new, &old),
            _ => (&[][..], &old, &new),
        };
        let command = [&["etcd", "repoint", "--yes"], flags].concat();
        let kill_after = round % EVENTS + 1;
        let mut run = masters.start(&command);
        let events = (0..kill_after).map_while(|_| run.next()).count();
        run.kill();
        assert_eq!(
            events, kill_after,
            "{command:?} ended before it could be killed"
        );
        let between = without_attempt(&masters.manifest("m1"));
        assert!(
            [without_attempt(before), without_attempt(after)].contains(&between),
            "half written:\n{between}"
        );

        masters.run_expecting(0, &command);
        assert_eq!(masters.manifest("m1"), *after);
        assert_eq!(masters.leftovers("m1"), Vec::<String>::new());
        let again = masters.run_expecting(0, &command);
        assert!(again.stdout.contains("Nothing to do"), "{}", again.stdout);
    }
}

fn it_is_undone(masters: &Masters) {
    let old = masters.manifest("m1");
    let mut run = masters.start(&["etcd", "repoint", "--yes"]);
    run.wait_for(true, &["wait until"]);
    run.kill();
    assert_ne!(masters.manifest("m1"), old);
    masters.run_expecting(0, &["undo", "--yes"]);
    assert_eq!(masters.manifest("m1"), old);
    masters.kubectl("m1").wait_ready(READY).unwrap();
}

fn it_is_killed_while_the_old_pod_stops(masters: &Masters) {
    let old = masters.manifest("m1");
    let kill = || {
        let mut run = masters.start(&["etcd", "repoint", "--yes"]);
        run.wait_for(true, &["write"]);
        wait::until_true("another manifest", READY, || masters.manifest("m1") != old).unwrap();
        run.kill();
    };
    kill();
    masters.run_expecting(0, &["undo", "--yes"]);
    assert_eq!(masters.manifest("m1"), old);
    kill();
    masters.run_expecting(0, &["etcd", "repoint", "--yes"]);
    assert_eq!(masters.servers("m1"), masters.urls(&["m1"]));
    masters.run_expecting(0, &["etcd", "repoint", "--servers", "previous", "--yes"]);
    assert_eq!(masters.manifest("m1"), old);
}
