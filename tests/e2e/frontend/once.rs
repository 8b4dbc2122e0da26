//! `frontend once`, `check`, `status` and `clean`.

use std::net::Ipv4Addr;

use etcdha_testbed::wait;

use super::fixture::{EVEN, Fixture, VIP};
use super::programs::{CLIENT, SERVER};
use crate::support::TIMEOUT;

const VIP6: &str = "fd65:7463:6468:6100::1";

#[test]
fn a_worker_reaches_every_master_and_the_table_reads_as_nft_lists_it() {
    let fixture = Fixture::new();
    let plan = fixture.frontend(0, &format!("once {} --dry-run", fixture.all_flags()));
    assert!(
        plan.stdout.contains("set route local 169.254.247.1 src"),
        "{}",
        plan.stdout
    );
    assert!(!fixture.nft("list tables").contains("etcdha"));
    fixture.frontend(0, &format!("once {} --yes", fixture.all_flags()));
    insta::assert_snapshot!(fixture.listed());
    assert_eq!(fixture.answers("w1", VIP, 6), EVEN);
    let again = fixture.frontend(0, &format!("once {} --yes", fixture.all_flags()));
    assert!(
        again.stdout.contains("Nothing was changed"),
        "{}",
        again.stdout
    );
    fixture.frontend(0, &format!("check {}", fixture.all_flags()));
    let shown = fixture.frontend(0, &format!("status {} -o json", fixture.all_flags()));
    assert_eq!(
        shown.stdout.matches("\"in use\"").count(),
        3,
        "{}",
        shown.stdout
    );

    // A master is a node too: it reaches all of them, itself included.
    fixture.frontend_on("m1", 0, &format!("once {} --yes", fixture.all_flags()));
    assert_eq!(fixture.answers("m1", VIP, 6), EVEN);

    fixture.frontend(
        0,
        &format!("remove --this-host --vip {VIP} --plane nft --yes"),
    );
    assert!(!fixture.nft("list tables").contains("etcdha"));
    let routes = fixture
        .worker()
        .run(&["ip", "route", "show", "table", "local"])
        .unwrap();
    assert!(!routes.stdout.contains(VIP), "{}", routes.stdout);
    let again = fixture.frontend(
        0,
        &format!("remove --this-host --vip {VIP} --plane nft --yes"),
    );
    assert!(
        again.stdout.contains("Nothing was there"),
        "{}",
        again.stdout
    );
}

#[test]
fn ipv6_is_balanced_too() {
    let fixture = Fixture::new();
    let servers: Vec<_> = ["m1", "m2", "m3"]
        .map(|name| format!("[{}]:6443", fixture.host(name).address6()))
        .into();
    let flags = format!("--plane nft --vip {VIP6} --server {}", servers.join(","));
    fixture.frontend(0, &format!("once {flags} --yes"));
    assert_eq!(fixture.answers("w1", &format!("[{VIP6}]"), 6), EVEN);
}

#[test]
fn what_others_change_in_our_table_is_repaired_and_theirs_is_left_alone() {
    let fixture = Fixture::new();
    fixture.frontend(0, &format!("once {} --yes", fixture.all_flags()));
    fixture.nft("add table inet theirs");
    fixture.nft("add chain inet theirs output { type filter hook output priority 0 ; }");
    fixture.nft("add rule inet theirs output counter");
    let theirs = || fixture.nft("-s list table inet theirs");
    let (ours, before) = (fixture.listed(), theirs());
    let map = format!("servers4-{VIP}-6443");
    let first = fixture.nft(&format!("list map inet etcdha {map}"));
    assert!(first.contains("elements"), "{first}");
    for damage in [
        "delete table inet etcdha".to_owned(),
        "flush chain inet etcdha output".to_owned(),
        "add rule inet etcdha output drop".to_owned(),
        "insert rule inet etcdha output ip daddr 192.0.2.1 accept".to_owned(),
        "add chain inet etcdha more".to_owned(),
        format!("flush map inet etcdha {map}"),
        format!("add element inet etcdha {map} {{ 7 : 192.0.2.1 . 80 }}"),
    ] {
        fixture.nft(&damage);
        fixture.frontend(5, &format!("status {}", fixture.all_flags()));
        fixture.frontend(0, &format!("once {} --yes", fixture.all_flags()));
        assert_eq!(fixture.listed(), ours, "after {damage}");
        assert_eq!(theirs(), before);
    }
    assert_eq!(fixture.answers("w1", VIP, 6), EVEN);
}

#[test]
fn a_changed_table_loses_no_request() {
    let fixture = Fixture::new();
    // A server with weight 0 keeps its connections, so clients must not notice any of the changes.
    let files = [[1, 1, 0], [0, 1, 1]].map(|weights| {
        fixture.file(
            &weights.map(|weight| weight.to_string()).join("-"),
            weights,
            "",
        )
    });
    fixture.frontend(0, &format!("once --config {} --yes", files[0]));
    let load = format!(
        "for i in $(seq 400); do curl -s -m 20 -o /dev/null http://{VIP}:6443/ || echo failed; done; echo done"
    );
    let mut client = fixture
        .worker()
        .spawn("load", &["sh", "-c", &load])
        .unwrap();
    let mut changes = 0;
    while client.try_wait().unwrap().is_none() {
        changes += 1;
        fixture.frontend(0, &format!("once --config {} --yes", files[changes % 2]));
    }
    let log = fixture.worker().log("load");
    assert_eq!(log.trim(), "done", "after {changes} changes");
    assert!(changes >= 10, "{changes} changes are too few to tell");
}

#[test]
fn a_connection_to_a_server_that_is_taken_out_is_reset_and_without_servers_none_begins() {
    let mut fixture = Fixture::new();
    fixture.frontend(0, &format!("once {} --yes", fixture.flags_for(&["m1"])));
    let mut client = fixture
        .worker()
        .spawn("client", &["python3", "-c", CLIENT, VIP])
        .unwrap();
    wait::until_true("an answer", TIMEOUT, || {
        fixture.worker().log("client").contains("HTTP")
    })
    .unwrap();
    fixture.frontend(0, &format!("once {} --yes", fixture.flags_for(&["m2"])));
    client.wait().unwrap();

    let log = fixture.worker().log("client");
    assert!(log.contains("ended:"), "{log}");

    for name in ["m1", "m2", "m3"] {
        fixture.host(name).kill_all();
        fixture.host(name).start().unwrap();
    }
    // All servers refuse connections, so all stay in use, and each is reported.
    fixture.frontend(5, &format!("once {} --yes", fixture.all_flags()));
    let checked = fixture.frontend(5, &format!("check {}", fixture.all_flags()));
    assert_eq!(
        checked.stdout.matches("server-unreachable").count(),
        // Once for each of the three servers.
        3,
        "{}",
        checked.stdout
    );
    fixture.servers = vec![fixture.serve("m2", SERVER)];
    fixture.wait_to_serve("m2", "http");
    let output = fixture.frontend(0, &format!("once {} --yes", fixture.all_flags()));
    assert!(output.stdout.contains("Left out"), "{}", output.stdout);
    assert_eq!(fixture.answers("w1", VIP, 3), ["m2"; 3]);
}

#[test]
fn a_file_sets_weights_and_serves_remote_clients_through_the_node() {
    let fixture = Fixture::new();
    let file = fixture.file("remote", [2, 1, 0], "serveRemote: true\n");
    fixture.frontend(0, &format!("once --config {file} --yes"));
    insta::assert_snapshot!("weights_and_others", fixture.listed());
    assert_eq!(
        fixture.answers("w1", VIP, 6),
        ["m1", "m1", "m1", "m1", "m2", "m2"]
    );
    let worker = fixture.worker().address().to_string();
    let client = fixture.host("c1");
    client
        .run(&["ip", "route", "add", VIP, "via", &worker])
        .unwrap();
    let url = format!("http://{VIP}:6443/");
    let output = client.run(&["curl", "-sS", "-m", "3", &url]).unwrap();
    assert!(
        output.stdout.ends_with(&format!(" {worker}\n")),
        "{}{}",
        output.stdout,
        output.stderr
    );
    // Docker's policy blocks other clients; `check` names the chain and the rule that admits them.
    fixture.nft("add table ip filter");
    fixture
        .nft("add chain ip filter FORWARD { type filter hook forward priority 0 ; policy drop ; }");
    assert!(
        !client
            .run(&["curl", "-sS", "-m", "1", &url])
            .unwrap()
            .status
            .success()
    );
    let checked = fixture
        .frontend(0, &format!("check --config {file}"))
        .stdout;
    assert!(
        checked.contains("chain ip filter FORWARD drops")
            && checked.contains(&format!("--ctorigdst {VIP}")),
        "{checked}"
    );
}

#[test]
fn addresses_that_can_not_be_virtual_are_refused() {
    let fixture = Fixture::new();
    let servers = format!("--plane nft --server {}", fixture.host("m1").address());
    let [a, b, c, _] = fixture.worker().address().octets();
    let inside = Ipv4Addr::new(a, b, c, 200);
    let refused = fixture.frontend(3, &format!("once --vip {inside} {servers} --yes"));
    assert!(
        refused.stderr.contains("vip-in-node-network"),
        "{}",
        refused.stderr
    );
    let add = ["ip", "addr", "add", "169.254.247.1/32", "dev", "eth0"];
    fixture.worker().run(&add).unwrap();
    let refused = fixture.frontend(3, &format!("once --vip {VIP} {servers} --yes"));
    assert!(refused.stderr.contains("vip-"), "{}", refused.stderr);
    let none = fixture.frontend(2, &format!("once --plane nft --vip {VIP} --yes"));
    assert!(none.stderr.contains("--server"), "{}", none.stderr);
}
