//! Writing and linting configurations for haproxy, keepalived and nginx.

use crate::harness::Sandbox;

/// A cluster of two control plane nodes behind proxies.
const PROXIED: &str = "\
apiVersion: etcdha.dev/v1alpha1
kind: Cluster
name: prod
etcd: {version: 3.5.16}
frontend: {vip: 10.0.0.100, port: 8443, proxy: {interface: eth0}}
members:
  - {name: m1, address: 10.0.0.11}
  - {name: m2, address: 10.0.0.12}
";

#[test]
fn a_proxy_s_files_are_written_and_replaced_but_nobody_else_s() {
    let sandbox = Sandbox::new();
    sandbox.file("etcdha.yaml", PROXIED);
    let run = |args: &str| sandbox.run(args);
    assert_eq!(run("render frontend haproxy --out -").code, 2);
    assert_eq!(run("render frontend haproxy --node m3 --out -").code, 2);
    let printed = run("render frontend haproxy --node m1 --out -");
    assert!(
        printed.stdout.starts_with("# Written by etcdha"),
        "{}",
        printed.all()
    );
    let write =
        "render frontend haproxy --node m1 --image example/haproxy:2.6 --out out --state-dir state";
    insta::assert_snapshot!(run(&format!("{write} --dry-run")).all());
    assert_eq!(run(&format!("{write} --yes")).code, 0);
    assert!(
        run(&format!("{write} --yes"))
            .all()
            .contains("in place already")
    );
    assert_eq!(sandbox.mode("out/haproxy.cfg"), 0o600);
    assert_eq!(sandbox.mode("out/etcdha-haproxy.yaml"), 0o600);
    sandbox.file("etcdha.yaml", &PROXIED.replace("8443", "9443"));
    assert_eq!(run(&format!("{write} --yes")).code, 0);
    sandbox.file("out/haproxy.cfg", "global\n");
    let refused = run(&format!("{write} --yes"));
    assert_eq!(refused.code, 3);
    assert!(refused.all().contains("file-exists"), "{}", refused.all());
}

#[test]
fn proxies_that_can_not_work_are_refused() {
    let sandbox = Sandbox::new();
    sandbox.file("etcdha.yaml", &PROXIED.replace("port: 8443, ", ""));
    insta::assert_snapshot!(
        sandbox
            .run("render frontend haproxy --node m1 --out -")
            .all()
    );
    sandbox.file(
        "etcdha.yaml",
        &PROXIED.replace("10.0.0.100", "169.254.247.1"),
    );
    insta::assert_snapshot!(
        sandbox
            .run("render frontend keepalived --node m1 --out -")
            .all()
    );
    let wrong = "\nfrontend:\n  vip: 10.0.0.100\n  port: 8443\n  proxy:\n    interface: eth0/1\n    routerId: 0\n    \
        nodes: [m1, m1, m7]\n    statsPassword: hush\n";
    let (head, tail) = PROXIED.split_once("\nfrontend").unwrap();
    let (_, members) = tail.split_once('\n').unwrap();
    sandbox.file("etcdha.yaml", &format!("{head}{wrong}{members}"));
    let report = sandbox.run("render frontend nginx --node m1 --out -").all();
    assert!(!report.contains("hush"), "{report}");
    insta::assert_snapshot!(report);
}

#[test]
fn traps_are_named_with_their_lines() {
    let sandbox = Sandbox::new();
    sandbox.file("etcdha.yaml", PROXIED);
    sandbox.file(
        "haproxy.cfg",
        "defaults\n  mode tcp\n  timeout connect 1s\n  timeout client 1h\n  timeout server 30s\n\
         listen api\n  bind :8443\n  option redispatch\n  default-server on-marked-down shutdown-sessions inter 1s fall 2\n  \
         server m1 10.0.0.11:6443 check\n  server m2 10.0.0.12:6443 check\n",
    );
    insta::assert_snapshot!(sandbox.run("lint haproxy.cfg").all());
    let output = sandbox.run("lint haproxy.cfg -o json");
    assert_eq!(output.code, 5);
    let json: serde_json::Value = serde_json::from_str(&output.stdout).unwrap();
    assert_eq!(json["loadBalancers"]["errors"], 2, "{json}");
    assert_eq!(sandbox.run("lint nowhere.cfg").code, 1);
}

#[test]
fn lint_says_when_nothing_was_checked() {
    let sandbox = Sandbox::new();
    sandbox.file("haproxy.cfg", "global\nlisten web\n  bind :80\n");
    let output = sandbox.run("lint haproxy.cfg");
    assert_eq!(output.code, 0, "{}", output.all());
    assert!(output.stdout.contains("Nothing was checked (1 file)"));
    assert!(!output.stdout.contains("Nothing is wrong"));
    let output = sandbox.run("lint haproxy.cfg -o json");
    let json: serde_json::Value = serde_json::from_str(&output.stdout).unwrap();
    assert_eq!(json["loadBalancers"]["checked"], serde_json::json!([]));
    assert_eq!(json["loadBalancers"]["unchecked"][0]["path"], "haproxy.cfg");
}

#[test]
fn a_script_beside_keepalived_s_configuration_is_read_with_it() {
    let sandbox = Sandbox::new();
    sandbox.file(
        "keepalived.conf",
        "global_defs {\n  enable_script_security\n}\nvrrp_script a {\n  script \"/etc/keepalived/a.sh\"\n}\n\
         vrrp_instance i {\n  nopreempt\n  virtual_router_id 1\n  unicast_peer {\n    10.0.0.1\n  }\n  track_script {\n    a\n  }\n}\n",
    );
    let lint = || sandbox.run("lint keepalived.conf").all();
    assert!(lint().contains("Nothing is wrong"), "{}", lint());
    sandbox.file("a.sh", "#!/bin/sh\npidof haproxy\n");
    assert!(lint().contains("a.sh:2"), "{}", lint());
}

#[test]
fn a_certificate_without_the_names_that_clients_use_is_named() {
    let sandbox = Sandbox::with_state();
    sandbox.file("etcdha.yaml", PROXIED);
    assert_eq!(sandbox.run("certs gen").code, 0);
    let files = sandbox.files_below("pki");
    let pair = files
        .iter()
        .find(|name| name.ends_with("server.crt"))
        .unwrap();
    let output = sandbox.run(&format!("lint pki/{pair}"));
    assert_eq!(output.code, 5, "{}", output.all());
    assert!(output.stdout.contains("F062"), "{}", output.all());
}
