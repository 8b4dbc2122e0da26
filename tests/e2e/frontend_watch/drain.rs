//! Servers taken out of use by hand.

use std::os::unix::fs::PermissionsExt;

use etcdha_testbed::wait;
use rustix::process::Signal;

use super::{ControlledNode, TICK};
use crate::frontend::{SOON, VIP};

/// Keeps one connection open and repeatedly prints which server answers on it.
const KEEPER: &str = r#"
import socket, ssl, sys, time
context = ssl.create_default_context()
context.check_hostname = False
context.verify_mode = ssl.CERT_NONE
connection = context.wrap_socket(socket.create_connection((sys.argv[1], 6443), 3))
while True:
    connection.sendall(b"GET / HTTP/1.1\r\nHost: a\r\n\r\n")
    text = b""
    while not text.partition(b"\r\n\r\n")[2].endswith(b"\n"):
        more = connection.recv(4096)
        if not more: sys.exit("ended")
        text += more
    print(text.decode().splitlines()[-1], flush=True)
    time.sleep(0.1)
"#;

#[test]
fn a_drained_server_keeps_its_connections_and_gets_no_new_ones_until_it_is_undrained() {
    let mut node = ControlledNode::new("");
    let mut keeper = node
        .fixture
        .worker()
        .spawn("keeper", &["python3", "-c", KEEPER, VIP])
        .unwrap();
    let keeper_log = |node: &ControlledNode| node.fixture.worker().log("keeper");
    wait::until_true("an answer", SOON, || keeper_log(&node).lines().count() > 1).unwrap();
    let name = keeper_log(&node).lines().next().unwrap().to_owned();
    let others: Vec<_> = ["m1", "m2", "m3"]
        .into_iter()
        .filter(|it| *it != name)
        .collect();
    let address = node.address(&name);

    let plan = node.frontend(0, &format!("drain {address} --dry-run"));
    assert!(
        plan.stdout
            .contains("the controller on this node applies the list"),
        "{}",
        plan.stdout
    );
    assert_eq!(node.answers(6).len(), 3, "a dry run drains nobody");
    let done = node.frontend(0, &format!("drain {address} --yes"));
    assert!(
        done.stdout.contains("gets no new connections"),
        "{}",
        done.stdout
    );
    assert_eq!(node.answers(8), others);
    let mode = std::fs::metadata(format!("{}/frontend/drained.json", node.state)).unwrap();
    assert_eq!(mode.permissions().mode() & 0o777, 0o600);

    // Also after the controller was killed and restarted.
    node.stop(Signal::KILL);
    node.start();
    std::thread::sleep(TICK);
    assert_eq!(node.answers(8), others);
    let status = node.frontend(0, "status");
    assert!(
        status.stdout.contains("draining (by hand)"),
        "{}",
        status.stdout
    );
    let before = keeper_log(&node).lines().count();
    wait::until_true("the old connection to go on", SOON, || {
        keeper_log(&node).lines().count() > before + 3
    })
    .unwrap_or_else(|error| panic!("{error}\n{}\n{}", keeper_log(&node), node.log()));

    // It is removed as soon as its last connection closes, without waiting for the one-minute
    // limit.
    keeper.kill().unwrap();
    wait::until_true("the server to go", SOON, || {
        node.frontend(0, "status")
            .stdout
            .contains("drained (by hand)")
    })
    .unwrap_or_else(|error| panic!("{error}\n{}", node.frontend(0, "status").stdout));
    let checked = node.frontend(0, "check");
    assert!(
        checked.stdout.contains("server-drained"),
        "{}",
        checked.stdout
    );

    what_is_refused(&node, &others);
    node.frontend(
        0,
        &format!(
            "undrain {} {} {} --yes",
            address,
            node.address(others[0]),
            node.address(others[1])
        ),
    );
    assert_eq!(node.answers(9), ["m1", "m2", "m3"]);
    without_controller(&mut node);
}

/// The controller's own file has no names, so the command gets a cluster file.
fn drain_by_name(node: &ControlledNode, name: &str) {
    let members = ["m1", "m2", "m3"]
        .map(|name| format!("- {{name: {name}, address: {}}}\n", node.address(name)));
    let text = format!(
        "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: prod\netcd: {{version: 3.5.16}}\n\
         frontend: {{vip: {VIP}, plane: nft}}\nmembers:\n{}",
        members.concat()
    );
    let file = node.fixture.bed.scratch().unwrap().join("cluster.yaml");
    std::fs::write(&file, text).unwrap();
    let (file, state) = (file.display(), &node.state);
    let drain = format!("drain {name} --yes --config {file} --state-dir {state}");
    let done = node.fixture.frontend(0, &drain).stdout;
    let expected = format!("{}:6443 gets no new connections", node.address(name));
    assert!(done.contains(&expected), "{done}");
}

fn what_is_refused(node: &ControlledNode, others: &[&str]) {
    let refused = node.frontend(3, "drain 192.0.2.1 --yes");
    assert!(
        refused.stderr.contains("unknown-server") && refused.stderr.contains(&node.address("m2")),
        "{}",
        refused.stderr
    );
    drain_by_name(node, others[0]);
    assert_eq!(node.answers(4), others[1..]);
    let last = node.address(others[1]);
    let refused = node.frontend(3, &format!("drain {last} --yes"));
    assert!(refused.stderr.contains("last-server"), "{}", refused.stderr);
    // Draining the last server by force leaves none, so the drained ones are used anyway.
    node.frontend(0, &format!("drain {last} --yes --allow-last"));
    assert!(!node.answers(4).is_empty());
    let status = node.frontend(5, "status").stdout;
    // Long remarks wrap to the next line.
    let status = status.replace("\n  ", " ");
    let words = "are drained, and used because nothing else answers: undrain them";
    assert!(
        status.contains("failed open") && status.contains(words),
        "{status}"
    );
}

/// Without a controller, the commands that set up the table apply the drain list themselves.
fn without_controller(node: &mut ControlledNode) {
    node.stop(Signal::TERM);
    let address = node.address("m1");
    let done = node.frontend(0, &format!("drain {address} --yes"));
    assert!(done.stdout.contains("set server"), "{}", done.stdout);
    assert_eq!(node.answers(6), ["m2", "m3"]);
    let once = node.frontend(0, "once --yes");
    assert!(
        once.stdout.contains("Nothing was changed"),
        "{}",
        once.stdout
    );
    node.fixture.nft("delete table inet etcdha");
    node.frontend(0, "once --yes");
    assert_eq!(node.answers(6), ["m2", "m3"]);
    node.frontend(0, "status");
    node.frontend(0, &format!("undrain {address}:6443 --yes"));
    assert_eq!(node.answers(6), ["m1", "m2", "m3"]);
}
