//! One or a few files for each aspect of a rule. `tests/e2e/frontend_proxies/verdicts.rs` checks
//! what the real programs do with them.

use std::fmt::Write as _;

use super::super::*;
use super::violated_rules;

/// Files of `tests/data/frontend/cases`.
fn given(names: &[&str]) -> Vec<LintFile> {
    let directory = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../tests/data/frontend/cases"
    );
    let read = |name: &&str| LintFile {
        name: (*name).to_owned(),
        text: std::fs::read_to_string(format!("{directory}/{name}")).unwrap(),
    };
    names.iter().map(read).collect()
}

/// The files of one case, and the rules that they violate.
type Case = (&'static [&'static str], &'static [&'static str]);

const CASES: &[Case] = &[
    (&["check-without-tls-haproxy.cfg"], &["F021"; 3]),
    (&["last-check-counts-haproxy.cfg"], &["F011"; 3]),
    (&["upstream-nginx.conf"], &["F050", "F050", "F015", "F014"]),
    (
        &["server-first-nginx.conf"],
        &["F015", "F014", "F050", "F050"],
    ),
    (&["direct-nginx.conf"], &["F015", "F002", "F014"]),
    (&["no-port-haproxy.cfg"], &["F005"]),
    (&["template-haproxy.cfg"], &["F008", "F007"]),
    (&["named-defaults-haproxy.cfg"], &[]),
    (&["tcp-check-asks-haproxy.cfg"], &[]),
    (&["port-22-haproxy.cfg"], &["F022"; 3]),
    (&["same-address-haproxy.cfg"], &["F002", "F006", "F006"]),
    (&["disabled-haproxy.cfg"], &["F008"]),
    (&["no-redispatch-haproxy.cfg"], &["F015", "F017"]),
    (
        &["auth-a-keepalived.conf", "auth-b-keepalived.conf"],
        &["F039"],
    ),
    (
        &["advert-a-keepalived.conf", "advert-b-keepalived.conf"],
        &["F039"],
    ),
    (
        &["peers-a-keepalived.conf", "peers-b-keepalived.conf"],
        &["F039"],
    ),
    (&["strict-keepalived.conf"], &["F040", "F034"]),
    (&["process-keepalived.conf"], &["F036", "F031"]),
    (&["vrid-300-keepalived.conf"], &["F042"]),
    (&["vrid-twice-keepalived.conf"], &["F042"]),
    (&["script-unknown-keepalived.conf"], &["F035"]),
    (
        &[
            "two-clusters-a-keepalived.conf",
            "two-clusters-b-keepalived.conf",
        ],
        &[],
    ),
    (&["script-keepalived.conf", "check_apiserver.sh"], &[]),
    (&["prefix-keepalived.conf"], &[]),
    (&["port-6443-keepalived.conf"], &[]),
    (
        &["port-6443-keepalived.conf", "port-6443-haproxy.cfg"],
        &["F005"],
    ),
    (
        &["moves-a-keepalived.conf", "moves-b-keepalived.conf"],
        &["F031", "F030", "F031", "F030"],
    ),
    (
        &["never-a-keepalived.conf", "never-b-keepalived.conf"],
        &["F041", "F030", "F031", "F030"],
    ),
    (&["never-a-keepalived.conf"], &["F031", "F030"]),
];

/// Every rule that some case violates, plus the info rule that the two-cluster case triggers.
pub(super) fn all_ids() -> impl Iterator<Item = &'static str> {
    let broken = CASES.iter().flat_map(|(_, ids)| ids.iter().copied());
    broken.chain(["F043"])
}

#[test]
fn each_case_breaks_its_rules_and_no_others() {
    let mut wrong = String::new();
    for (names, expected) in CASES {
        let found = violated_rules(&given(names), None);
        if found != *expected {
            let _ = writeln!(wrong, "{names:?}: {found:?}, not {expected:?}");
        }
    }
    assert!(wrong.is_empty(), "{wrong}");
}

#[test]
fn a_router_id_shared_by_two_clusters_is_an_info() {
    let files = given(&[
        "two-clusters-a-keepalived.conf",
        "two-clusters-b-keepalived.conf",
    ]);
    let findings = lint(&files, None).findings;
    assert_eq!(findings.len(), 1);
    assert_eq!(findings[0].rule.id(), "F043");
}

#[test]
fn the_report_lists_what_was_checked() {
    let files = given(&[
        "port-22-haproxy.cfg",
        "vrid-twice-keepalived.conf",
        "check_apiserver.sh",
        "direct-nginx.conf",
    ]);
    let report = lint(&files, None);
    let checked = report.checked.iter();
    let checked = checked.map(|it| (it.kind, it.servers, it.instances));
    assert_eq!(
        checked.collect::<Vec<_>>(),
        [("haproxy", 3, 0), ("keepalived", 0, 2), ("nginx", 1, 0)]
    );
    let unchecked: Vec<_> = report.unchecked.iter().map(|it| &it.file).collect();
    assert_eq!(unchecked, ["check_apiserver.sh"]);
}

fn file(name: &str, text: &str) -> LintFile {
    LintFile {
        name: name.to_owned(),
        text: text.to_owned(),
    }
}

/// A valid haproxy.cfg with extra lines in its backend and extra parameters on each server.
fn haproxy(lines: &str, words: &str) -> String {
    let mut text = format!(
        "global\n  maxconn 4000\ndefaults\n  mode tcp\n  timeout connect 1s\n  timeout client 1h\n  timeout server 1h\n  \
         timeout check 1s\n  option redispatch 1\n  option httpchk GET /readyz\n  default-server check inter 1s fall 2 \
         verify required ca-file ca.crt on-marked-down shutdown-sessions\nfrontend api\n  bind *:8443\n  \
         default_backend masters\nbackend masters\n{lines}"
    );
    for host in 1..=3 {
        let _ = writeln!(text, "  server m{host} 10.0.0.1{host}:6443 {words}");
    }
    text
}

#[test]
fn haproxy_s_lines_are_read_as_haproxy_reads_them() {
    let cases: &[(&str, &str, &[&str])] = &[
        ("", "check-ssl", &[]),
        ("", "ssl", &[]),
        ("", "ssl port 6443", &["F021"; 3]),
        ("", "check-ssl no-check", &["F010"; 3]),
        ("", "check-ssl verify none", &["F012"; 3]),
        ("", "check-ssl on-marked-down none", &["F018"; 3]),
        ("", "check-ssl cookie disabled", &[]),
        // The section's own steps replace all those of the defaults, including the request.
        (
            "  http-check expect status 200\n",
            "check-ssl",
            &["F021"; 3],
        ),
        (
            "  http-check connect ssl\n  http-check send meth GET uri /readyz\n",
            "",
            &[],
        ),
        (
            "  http-check connect\n  http-check send meth GET uri /readyz\n",
            "check-ssl",
            &["F021"; 3],
        ),
        (
            "  http-check send meth GET uri /readyz\n  option httpchk\n",
            "check-ssl",
            &[],
        ),
        (
            "  option httpchk GET /readyz\n  http-check send uri /healthz\n",
            "check-ssl",
            &["F013"],
        ),
        ("  option tcp-check\n", "", &["F011"; 3]),
        ("  option tcp-check\n", "check-ssl", &["F011"; 3]),
        (
            "  option tcp-check\n  tcp-check connect ssl\n  tcp-check send GET\\ /readyz\\ HTTP/1.0\\r\\n\\r\\n\n",
            "",
            &["F011"; 3],
        ),
        ("  timeout tunnel 30s\n", "check-ssl", &["F014"]),
        ("  timeout server 0\n", "check-ssl", &[]),
        ("  retries 0\n", "check-ssl", &["F017"]),
        ("  mode http\n", "check-ssl", &["F020"]),
        ("  disabled\n", "check-ssl", &["F008"]),
        ("  default-server disabled\n", "check-ssl enabled", &[]),
        ("  default-server disabled\n", "check-ssl", &["F008"]),
        ("  option httpchk GET /livez\n", "port 3990", &["F013"]),
    ];
    let mut wrong = String::new();
    for (lines, words, expected) in cases {
        let found = violated_rules(&[file("haproxy.cfg", &haproxy(lines, words))], None);
        if found != *expected {
            let _ = writeln!(wrong, "{lines:?} {words:?}: {found:?}, not {expected:?}");
        }
    }
    assert!(wrong.is_empty(), "{wrong}");
}

#[test]
fn apiservers_are_recognised_by_their_check_path_if_the_port_is_a_variable() {
    let text = haproxy("  option httpchk GET /healthz\n", "check-ssl");
    let text = text.replace(":6443", ":${PORT}");
    assert_eq!(
        violated_rules(&[file("haproxy.cfg", &text)], None),
        ["F013"]
    );
}

#[test]
fn a_haproxy_of_several_files_has_one_set_of_defaults() {
    let text = haproxy("", "check-ssl");
    let (head, backend) = text.split_at(text.find("backend masters").unwrap());
    let files = [file("haproxy.cfg", head), file("conf.d/api.cfg", backend)];
    assert_eq!(violated_rules(&files, None), [""; 0]);
    assert_eq!(lint(&files, None).checked[0].servers, 3);
}

#[test]
fn a_server_template_counts_as_several_only_with_resolvers() {
    let template = |words: &str| {
        let text = haproxy("", "").replace("  server", "  #");
        let server = format!("  server-template m 3 api.example:6443 check-ssl {words}\n");
        violated_rules(&[file("haproxy.cfg", &(text + &server))], None)
    };
    assert_eq!(template("resolvers dns init-addr none"), [""; 0]);
    // The name is resolved once, so all three get its first address.
    assert_eq!(template(""), ["F002"]);
}

/// A keepalived.conf for one of two hosts.
fn keepalived(priority: u8, global: &str, instance: &str) -> LintFile {
    let text = format!(
        "global_defs {{\n enable_script_security\n {global}\n}}\nvrrp_script ok {{\n script \"/bin/true\"\n}}\n\
         vrrp_script less {{\n script \"/bin/true\"\n weight -50\n}}\nvrrp_instance api {{\n state BACKUP\n interface eth0\n \
         virtual_router_id 51\n priority {priority}\n virtual_ipaddress {{\n 10.0.0.100/24\n }}\n {instance}\n}}\n"
    );
    file(&format!("{priority}.conf"), &text)
}

#[test]
fn keepalived_s_lines_are_read_as_keepalived_reads_them() {
    let valid = "nopreempt\n track_script { ok }\n authentication {\n auth_type PASS\n auth_pass secret\n }";
    let cases: &[(&str, &str, &[&str])] = &[
        ("", "", &[]),
        // Only version 2 has passwords, and only version 3 accepts in strict mode.
        ("vrrp_version 3", "", &["F034"]),
        ("vrrp_strict", "accept", &["F040", "F034"]),
        ("vrrp_strict", "accept\n version 3", &["F034"]),
        ("vrrp_strict", "strict_mode off", &[]),
        ("", "no_accept", &["F040"]),
        ("", "preempt", &["F030"]),
        ("", "state MASTER", &["F030"]),
        ("", "track_script { nothing }", &["F035"]),
    ];
    let mut wrong = String::new();
    for (global, instance, expected) in cases {
        let host = keepalived(101, global, &format!("{valid}\n {instance}"));
        let found = violated_rules(&[host], None);
        if found != *expected {
            let _ = writeln!(
                wrong,
                "{global:?} {instance:?}: {found:?}, not {expected:?}"
            );
        }
    }
    assert!(wrong.is_empty(), "{wrong}");
}

#[test]
fn a_weight_is_evaluated_against_all_priorities() {
    let errors = |a: &str, b: &str| {
        let files = [keepalived(101, "", a), keepalived(100, "", b)];
        let findings = lint(&files, None).findings;
        let errors = findings.iter();
        let errors = errors.filter(|it| it.rule.severity() == Severity::Error);
        errors
            .map(|it| (it.location.file.clone(), it.rule.id()))
            .collect::<Vec<_>>()
    };
    let (one, both) = ("101.conf".to_owned(), "100.conf".to_owned());
    let by = |weight: i32| format!("track_script {{ ok weight {weight} }}");
    assert_eq!(errors(&by(-2), &by(-2)), []);
    assert_eq!(errors(&by(2), &by(2)), []);
    // 101 - 1 is not less than 100.
    assert_eq!(errors(&by(-1), &by(-1)), [(one.clone(), "F041")]);
    // The other host never preempts.
    let stays = by(-2) + "\n nopreempt";
    assert_eq!(
        errors(&stays, &stays),
        [(one.clone(), "F041"), (both, "F041")]
    );
    // A third host that was not given may take it.
    let more = by(-1) + "\n unicast_peer {\n 10.0.0.12\n 10.0.0.13\n }";
    assert_eq!(errors(&more, &more), []);
}

#[test]
fn one_file_may_be_for_several_hosts() {
    let instance = "nopreempt\n track_script { ok }\n @a unicast_src_ip 10.0.0.11\n @b unicast_src_ip 10.0.0.12\n \
                    unicast_peer {\n @^a 10.0.0.11\n @^b 10.0.0.12\n }";
    let shared = keepalived(101, "", instance);
    let text = shared
        .text
        .replace(" priority 101", " @a priority 101\n @b priority 100");
    assert_eq!(violated_rules(&[file("k.conf", &text)], None), [""; 0]);
    let same = text.replace("@b priority 100", "@b priority 101");
    assert_eq!(violated_rules(&[file("k.conf", &same)], None), ["F032"]);
}

#[test]
fn settings_of_an_including_file_hold_in_the_included_one() {
    let main = "events {}\nstream {\n proxy_connect_timeout 1s;\n include /etc/nginx/stream.d/*.conf;\n}\n";
    let part = "upstream m {\n server 10.0.0.11:6443;\n server 10.0.0.12:6443;\n}\nserver {\n listen 8443;\n proxy_pass m;\n \
                include stream.d/timeouts;\n}\n";
    let files = [
        file("lb1/nginx.conf", main),
        file("lb1/stream.d/api.conf", part),
        file("lb1/stream.d/timeouts", "proxy_timeout 20s;\n"),
    ];
    let findings = lint(&files, None).findings;
    let bad = findings
        .iter()
        .find(|it| it.rule.severity() > Severity::Info);
    let bad = bad.unwrap();
    assert_eq!(
        (&*bad.location.file, bad.rule.id()),
        ("lb1/stream.d/timeouts", "F014")
    );
    assert_eq!(violated_rules(&files[1..2], None), ["F015"]);
}

#[test]
fn a_check_s_script_is_read() {
    let conf = keepalived(
        101,
        "",
        "nopreempt\n track_script { ok }\n unicast_peer { 10.0.0.12 }",
    );
    let conf = file(
        "keepalived.conf",
        &conf.text.replace("/bin/true", "/etc/keepalived/check.sh"),
    );
    let findings_for = |line: &str| {
        let script = format!("#!/bin/sh\nVIP=10.0.0.100\n{line}\n");
        violated_rules(&[conf.clone(), file("check.sh", &script)], None)
    };
    assert_eq!(
        findings_for("curl -k https://localhost:8443/readyz"),
        [""; 0]
    );
    assert_eq!(findings_for("pidof haproxy"), ["F036"]);
    assert_eq!(findings_for("curl -k https://${VIP}:8443/readyz"), ["F036"]);
    assert_eq!(
        findings_for("ip addr | grep -q $VIP && curl -k https://$VIP:8443/"),
        [""; 0]
    );
}
