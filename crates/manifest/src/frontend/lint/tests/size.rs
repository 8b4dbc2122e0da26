//! Lint time must be linear in the input size, not quadratic.

use std::fmt::Write as _;
use std::time::Duration;

use super::super::*;

/// Far more than a linear parser needs, and far less than a quadratic one.
const TIME_LIMIT: Duration = Duration::from_secs(20);
const LINES: usize = 20_000;

/// This thread's CPU time, which does not depend on other load (`/proc/PID/schedstat` in proc(5)).
fn cpu_time() -> Duration {
    let text = std::fs::read_to_string("/proc/thread-self/schedstat").unwrap();
    let nanoseconds = text.split(' ').next().unwrap().parse().unwrap();
    Duration::from_nanos(nanoseconds)
}

fn lints(files: &[LintFile]) -> usize {
    let start = cpu_time();
    let found = lint(files, None).findings.len();
    let took = cpu_time() - start;
    assert!(took < TIME_LIMIT, "{took:?} for {}", files[0].name);
    found
}

fn repeated(name: &str, head: &str, line: impl Fn(usize) -> String, tail: &str) -> LintFile {
    let mut text = head.to_owned();
    for index in 0..LINES {
        let _ = writeln!(text, "{}", line(index));
    }
    LintFile {
        name: name.to_owned(),
        text: text + tail,
    }
}

#[test]
fn long_files_are_read_in_time() {
    let address = |index: usize| format!("10.{}.{}.1", index / 250, index % 250);
    let servers = |index: usize| format!("  server m{index} {}:6443 check", address(index));
    let haproxy = "defaults\n mode http\nlisten api\n bind :8443\n";
    assert!(lints(&[repeated("haproxy.cfg", haproxy, servers, "")]) >= LINES);
    let sections = |index: usize| {
        format!("frontend f{index}\n default_backend b\nbackend b{index}\n server m 10.0.0.1:6443")
    };
    lints(&[repeated(
        "sections.cfg",
        "defaults\n",
        sections,
        "backend b\n server m 10.0.0.1:6443\n",
    )]);
    let instances = |index: usize| {
        format!(
            "vrrp_instance i{index} {{\n virtual_router_id 51\n virtual_ipaddress {{ 10.0.0.1 }}\n track_script {{ a }}\n}}"
        )
    };
    let keepalived = "global_defs {\n}\nvrrp_script a {\n weight 2\n}\n";
    let twice = ["a", "b"].map(|name| repeated(name, keepalived, instances, ""));
    lints(&twice);
    let upstream = |index: usize| format!(" server {}:6443;", address(index));
    let nginx = "}\nserver {\n listen 1;\n proxy_pass m;\n}\n}\n";
    lints(&[repeated(
        "nginx.conf",
        "stream {\nupstream m {\n",
        upstream,
        nginx,
    )]);
    // Files that include themselves and each other recursively.
    let include = |_| "include *;".to_owned();
    lints(&["a", "b", "c"].map(|name| repeated(name, "events {}\n", include, "")));
}

#[test]
fn many_files_are_read_in_time() {
    let host = |index: usize| LintFile {
        name: format!("{index}/keepalived.conf"),
        text: format!(
            "vrrp_instance a {{\n virtual_router_id 51\n priority {}\n unicast_src_ip 10.0.{}.{}\n unicast_peer {{ 10.0.0.1 }}\n \
             virtual_ipaddress {{ 10.0.0.100 }}\n include *.conf\n}}\n",
            index % 250,
            index / 250,
            index % 250
        ),
    };
    let hosts: Vec<_> = (0..500).map(host).collect();
    assert!(lints(&hosts) >= 500);
}
