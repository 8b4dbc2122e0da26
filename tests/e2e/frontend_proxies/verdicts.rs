//! Confirms that what `lint` calls an error really is one, by running the real programs
//! with the files of the lint tests.

use std::path::Path;
use std::time::{Duration, Instant};

use etcdha_testbed::{Daemon, wait};

use super::fixture::{Fixture, etcdha};
use super::keepalived::owners;
use crate::support::TIMEOUT;

/// Longer than a backup waits for advertisements before it takes an address.
const TAKEOVER_DELAY: Duration = Duration::from_secs(6);
/// The fixtures' check script, and a replacement that a test can make fail.
const CHECK: &str = "/usr/local/bin/etcdha frontend probe http://127.0.0.1:8404/healthz";
const SWITCH: &str = "/usr/bin/test -e /run/works";
/// A haproxy frontend that reports how many servers are up.
const HEALTH: &str = "\nfrontend health\n    mode http\n    bind 127.0.0.1:8404\n    monitor-uri /healthz\n    \
     monitor fail if { nbsrv(masters) lt 1 }\n    http-request use-service prometheus-exporter if { path /metrics }\n";

/// Returns a case's file, adapted to the hosts of this test.
fn case(fixture: &Fixture, name: &str) -> String {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/frontend/cases");
    let mut text = std::fs::read_to_string(directory.join(name)).unwrap();
    text = text.replace("10.77.0.100", &fixture.vip());
    for (host, address) in [
        ("m1", "10.77.0.11"),
        ("m2", "10.77.0.12"),
        ("m3", "10.77.0.13"),
    ] {
        text = text.replace(address, &fixture.host(host).address().to_string());
    }
    text.replace(CHECK, SWITCH)
}

/// Writes a file on a host, and returns the path of a local copy.
fn put_file(fixture: &Fixture, host: &str, text: &str, path: &str) -> String {
    let file = fixture.scratch_path(&format!("{host}-{}", path.rsplit('/').next().unwrap()));
    std::fs::write(&file, text).unwrap();
    let file = file.display().to_string();
    let output = fixture.host(host).run(&["cp", &file, path]).unwrap();
    assert!(output.status.success(), "{}", output.stderr);
    file
}

/// Whether lint finds an error in the files.
fn has_errors(fixture: &Fixture, files: &[String]) -> bool {
    let program = etcdha().display().to_string();
    let mut args = vec![program.as_str(), "lint"];
    args.extend(files.iter().map(String::as_str));
    let output = fixture.host("m1").run(&args).unwrap();
    match output.status.code() {
        Some(0) => false,
        Some(5) => true,
        _ => panic!("{}{}", output.stdout, output.stderr),
    }
}

#[test]
fn haproxy_has_no_server_where_lint_finds_an_error() {
    let fixture = Fixture::new();
    for (name, is_wrong) in [
        ("check-without-tls-haproxy.cfg", true),
        ("port-22-haproxy.cfg", true),
        ("disabled-haproxy.cfg", true),
        ("template-haproxy.cfg", true),
        ("named-defaults-haproxy.cfg", false),
        ("tcp-check-asks-haproxy.cfg", false),
    ] {
        let text = case(&fixture, name);
        let file = put_file(&fixture, "m1", &(text + HEALTH), "/etc/haproxy/haproxy.cfg");
        assert_eq!(has_errors(&fixture, &[file]), is_wrong, "{name}");
        let mut haproxy = fixture.start("m1", "haproxy");
        fixture.wait_for_proxy("m1");
        if !is_wrong {
            fixture.wait_for_checks("m1");
        }
        let health = || {
            let args = [
                "/run/bin/etcdha",
                "frontend",
                "probe",
                "http://127.0.0.1:8404/healthz",
            ];
            fixture.host("m1").run(&args).unwrap().status.code()
        };
        let expected = Some(if is_wrong { 5 } else { 0 });
        wait::until_true(name, TIMEOUT, || health() == expected).unwrap();
        haproxy.kill().unwrap();
    }
}

/// Starts keepalived on two hosts with a case's pair of files.
fn pair(fixture: &Fixture, name: &str, change: impl Fn(&str) -> String) -> ([Daemon; 2], bool) {
    let mut files = Vec::new();
    let hosts = [("m1", "a"), ("m2", "b")];
    for (host, letter) in hosts {
        let text = case(fixture, &format!("{name}-{letter}-keepalived.conf"));
        let path = "/etc/keepalived/keepalived.conf";
        files.push(put_file(fixture, host, &change(&text), path));
        fixture.host(host).run(&["touch", "/run/works"]).unwrap();
    }
    let daemons = hosts.map(|(host, _)| {
        let daemon = fixture.start(host, "keepalived");
        let holds = || owners(fixture).contains(&host);
        // The second host takes the address only if it does not hear the first.
        if host == "m1" {
            wait::until_true("the address", TIMEOUT, holds).unwrap();
        }
        daemon
    });
    (daemons, has_errors(fixture, &files))
}

/// Stops both daemons, and waits until nobody holds the address.
fn end(fixture: &Fixture, daemons: [Daemon; 2]) {
    for mut daemon in daemons {
        daemon.signal(rustix::process::Signal::TERM);
        daemon.wait().unwrap();
    }
    wait::until_true("no owner", TIMEOUT, || owners(fixture).is_empty()).unwrap();
}

/// The case's name, the change to its file, and whether the program still works.
type Case<'a> = (&'a str, &'a dyn Fn(&str) -> String, bool);

#[test]
fn keepalived_splits_or_stays_where_lint_finds_an_error() {
    let fixture = Fixture::new();
    for name in ["auth", "advert", "peers"] {
        let (daemons, is_wrong) = pair(&fixture, name, str::to_owned);
        assert!(is_wrong, "{name}");
        wait::until_true(name, TIMEOUT, || owners(&fixture) == ["m1", "m2"]).unwrap();
        end(&fixture, daemons);
    }
    let stubborn = |text: &str| text.replace("state BACKUP", "state BACKUP\n    nopreempt");
    let cases: [Case; 3] = [
        ("moves", &str::to_owned, true),
        ("never", &str::to_owned, false),
        ("moves", &stubborn, false),
    ];
    for (name, change, moves) in cases {
        let (daemons, is_wrong) = pair(&fixture, name, change);
        assert_eq!(is_wrong, !moves, "{name}");
        let changes = || {
            let log = fixture.host("m1").log("keepalived");
            log.matches("Changing effective priority").count()
        };
        let before = changes();
        fixture.host("m1").run(&["rm", "/run/works"]).unwrap();
        if moves {
            wait::until_true(name, TIMEOUT, || owners(&fixture) == ["m2"]).unwrap();
        } else {
            wait::until_true("a lower priority", TIMEOUT, || changes() > before).unwrap();
            let begun = Instant::now();
            while begun.elapsed() < TAKEOVER_DELAY {
                assert_eq!(owners(&fixture), ["m1"], "{name}");
            }
        }
        end(&fixture, daemons);
    }
}

#[test]
fn an_address_in_strict_mode_answers_nobody() {
    let fixture = Fixture::new();
    let strict = case(&fixture, "strict-keepalived.conf");
    for (text, refuses) in [(strict.replace("vrrp_strict", ""), true), (strict, false)] {
        put_file(&fixture, "m1", &text, "/etc/keepalived/keepalived.conf");
        fixture.host("m1").run(&["touch", "/run/works"]).unwrap();
        let mut daemon = fixture.start("m1", "keepalived");
        wait::until_true("the address", TIMEOUT, || owners(&fixture) == ["m1"]).unwrap();
        // Nothing listens there: a working address refuses the connection, and one that drops
        // packets times out.
        let script = format!("exec 3<>/dev/tcp/{}/9", fixture.vip());
        let args = ["timeout", "3", "bash", "-c", &script];
        let code = fixture.host("m2").run(&args).unwrap().status.code();
        assert_eq!(code, Some(if refuses { 1 } else { 124 }));
        daemon.signal(rustix::process::Signal::TERM);
        daemon.wait().unwrap();
        wait::until_true("no owner", TIMEOUT, || owners(&fixture).is_empty()).unwrap();
    }
}
