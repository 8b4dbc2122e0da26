//! The cluster file from the command line.

use crate::harness::Sandbox;

const GOOD: &str = "\
apiVersion: etcdha.dev/v1alpha1
kind: Cluster
name: prod
etcd: {version: 3.5.16}
members:
  - {name: m1, address: 10.0.0.11}
  - {name: m2, address: 10.0.0.12}
";

fn sandbox(text: &str) -> Sandbox {
    let sandbox = Sandbox::new();
    sandbox.file("etcdha.yaml", text);
    sandbox
}

#[test]
fn a_good_file_is_summed_up() {
    let third = format!("{GOOD}  - {{name: m3, address: 10.0.0.13}}\n");
    let run = sandbox(&third).run("lint");
    insta::assert_snapshot!(run.all(), @r"
    exit 0
    --- stdout
    etcdha.yaml: cluster prod, 3 members, etcd 3.5.16, stacked. No errors.
    --- stderr
    ");
}

#[test]
fn a_ca_on_a_node_that_has_left_the_file_is_reported() {
    let check = |node: &str| {
        let ca = format!("pki: {{ca: {{cert: '{node}:/pki/ca.crt', key: '{node}:/pki/ca.key'}}}}");
        let run = sandbox(&format!("{GOOD}{ca}\n")).run("lint");
        assert_eq!(run.code, 0, "{}", run.all());
        run.stdout
    };
    assert!(check("m9").contains("pki.ca.key is on m9, which is not a node of this file"));
    assert!(!check("m2").contains("pki.ca"));
}

#[test]
fn a_front_ends_file_is_recognised_however_its_kind_is_written() {
    let services = r#"[{"vip": "169.254.247.1", "servers": [{"address": "10.0.0.11"}]}]"#;
    let yaml =
        |kind| format!("apiVersion: etcdha.dev/v1alpha1\nkind: {kind}\nservices: {services}");
    let json = format!(
        r#"{{"apiVersion": "etcdha.dev/v1alpha1", "kind": "Frontend", "services": {services}}}"#
    );
    for text in [yaml("'Frontend'  # of this node"), json] {
        let run = sandbox(&text).run("lint");
        assert_eq!(run.code, 0, "{}", run.all());
        assert!(run.stdout.contains("front end, 1 service. No errors"));
    }
    let run = sandbox(&yaml("frontend")).run("lint");
    assert_eq!(run.stdout.matches("error:").count(), 1, "{}", run.all());
    assert!(
        run.stdout.contains("etcdha.yaml:2:7: kind"),
        "{}",
        run.all()
    );
}

#[test]
fn warnings_are_not_a_failure() {
    insta::assert_snapshot!(sandbox(GOOD).run("lint").all(), @r"
    exit 0
    --- stdout
    warning: etcdha.yaml:5:1: 2 etcd members tolerate no more failures than 1
        5 | members:
          | ^^^^^^^
    fix: use an odd number: 1, 3, 5 or 7

    etcdha.yaml: cluster prod, 2 members, etcd 3.5.16, stacked. No errors, 1 warning.
    --- stderr
    ");
}

#[test]
fn an_error_is_shown_with_its_location() {
    let text = format!("{GOOD}  - {{name: m3, address: 10.0.0.12}}\nlegacy: daily\n");
    let sandbox = sandbox(&text);
    insta::assert_snapshot!(sandbox.run("lint").all(), @r#"
    exit 5
    --- stdout
    error: etcdha.yaml:8:25: m3: address 10.0.0.12 is already m2's
        7 |   - {name: m2, address: 10.0.0.12}
        8 |   - {name: m3, address: 10.0.0.12}
          |                         ^^^^^^^^^
    fix: give every member its own address

    error: etcdha.yaml:9:1: unknown key "legacy" in the cluster file
        9 | legacy: daily
          | ^^^^^^
    expected: apiVersion, kind, name, topology, etcd, members, pki, kubernetes, kubeadm, addons, networking, apiserver, controllerManager, scheduler, frontend, backup, ssh
    --- stderr
    "#);
    insta::assert_snapshot!(sandbox.run("lint -o json").all(), @r#"
    exit 5
    --- stdout
    {
      "apiVersion": "etcdha.dev/v1",
      "kind": "Lint",
      "healthy": false,
      "clusterFiles": [
        {
          "file": "etcdha.yaml",
          "cluster": null,
          "findings": [
            {
              "severity": "error",
              "path": "members[2].address",
              "line": 8,
              "column": 25,
              "message": "m3: address 10.0.0.12 is already m2's",
              "expected": null,
              "fix": "give every member its own address"
            },
            {
              "severity": "error",
              "path": "legacy",
              "line": 9,
              "column": 1,
              "message": "unknown key \"legacy\" in the cluster file",
              "expected": "apiVersion, kind, name, topology, etcd, members, pki, kubernetes, kubeadm, addons, networking, apiserver, controllerManager, scheduler, frontend, backup, ssh",
              "fix": null
            }
          ]
        }
      ],
      "manifests": null,
      "loadBalancers": null
    }
    --- stderr
    "#);
    insta::assert_snapshot!(sandbox.run("config show").all(), @r#"
    exit 2
    --- stdout
    --- stderr
    error: etcdha.yaml:8:25: m3: address 10.0.0.12 is already m2's
        7 |   - {name: m2, address: 10.0.0.12}
        8 |   - {name: m3, address: 10.0.0.12}
          |                         ^^^^^^^^^
    fix: give every member its own address

    error: etcdha.yaml:9:1: unknown key "legacy" in the cluster file
        9 | legacy: daily
          | ^^^^^^
    expected: apiVersion, kind, name, topology, etcd, members, pki, kubernetes, kubeadm, addons, networking, apiserver, controllerManager, scheduler, frontend, backup, ssh
    "#);
}

#[test]
fn a_missing_file_is_reported_with_a_fix() {
    let sandbox = Sandbox::new();
    insta::assert_snapshot!(sandbox.run("lint").all(), @r"
    exit 2
    --- stdout
    --- stderr
    error: there is no cluster file
      looked for etcdha.yaml and /etc/etcdha/etcdha.yaml
    fix: write one for a running cluster: etcdha discover USER@HOST
    fix: or for bare hosts: etcdha init USER@HOST USER@HOST USER@HOST
    ");
    insta::assert_snapshot!(sandbox.run("lint -c other.yaml").all(), @r"
    exit 2
    --- stdout
    --- stderr
    error: other.yaml does not exist
    fix: write it: etcdha discover USER@HOST, with the same --config
    ");
    insta::assert_snapshot!(sandbox.run("config show").all(), @r"
    exit 2
    --- stdout
    --- stderr
    error: there is no cluster file
      looked for etcdha.yaml and /etc/etcdha/etcdha.yaml
    fix: write one for a running cluster: etcdha discover USER@HOST
    fix: or for bare hosts: etcdha init USER@HOST USER@HOST USER@HOST
    ");
}

#[test]
fn show_fills_in_defaults_and_is_a_cluster_file_itself() {
    let sandbox = sandbox(
        &GOOD
            .replace("3.5.16", "3.4.23")
            .replace("10.0.0.12", "'fd00::12'"),
    );
    let run = sandbox.run("config show");
    insta::assert_snapshot!(run.all());
    sandbox.file("again.yaml", &run.stdout);
    let again = sandbox.run("config show -c again.yaml");
    assert_eq!(again.stdout, run.stdout);
    assert!(
        sandbox
            .run("config show -o json")
            .stdout
            .contains("\"apiVersion\": \"etcdha.dev/v1alpha1\"")
    );
}

#[test]
fn flags_alone_stand_for_a_file() {
    let sandbox = Sandbox::new();
    let run = sandbox.run("init --dry-run --member m1=10.0.0.11,fd00::11 --member-root m1=/mnt/m1");
    assert_eq!(run.code, 0, "{}", run.stderr);
    assert!(run.stdout.contains("root: /mnt/m1"), "{}", run.stdout);
    let clash = sandbox.run("init --dry-run --member m1=10.0.0.11 --member m2=10.0.0.11");
    insta::assert_snapshot!(clash.all(), @r"
    exit 2
    --- stdout
    --- stderr
    error: m2: address 10.0.0.11 is already m1's
    fix: give every member its own address
    ");
    let from_variable = Sandbox::new().variable("ETCDHA_MEMBER", "m1=10.0.0.1 m2=10.0.0.2");
    assert!(
        from_variable
            .run("init --dry-run")
            .stdout
            .contains("name: m2")
    );
}

#[test]
fn the_schema_is_json_or_yaml() {
    let sandbox = Sandbox::new();
    let json = sandbox.run("config schema").stdout;
    let schema: serde_json::Value = serde_json::from_str(&json).unwrap();
    assert_eq!(schema["properties"]["kind"]["const"], "Cluster");
    assert!(
        sandbox
            .run("config schema -o yaml")
            .stdout
            .contains("const: Cluster")
    );
}

#[test]
fn values_that_systemd_ssh_and_registries_reject_are_reported() {
    let etcd = "{version: 3.4.23, service: {unit: \"/etc/systemd/system/a b$(x).service\", user: 'a b'}, \
                extraArgs: [{name: wal-dir, value: /wal}]}";
    let text = GOOD.replace("{version: 3.5.16}", etcd) + "ssh: {user: \"root\\n$(id)\"}\n";
    insta::assert_snapshot!(sandbox(&text).run("lint").all(), @r#"
    exit 5
    --- stdout
    warning: etcdha.yaml:4:1: registry.k8s.io has no etcd 3.4.23, only releases that Kubernetes used: new pods would not start
        4 | etcd: {version: 3.4.23, service: {unit: "/etc/systemd/system/a b$(x).service", user: 'a b'
          | ^^^^
    fix: set etcd.image to quay.io/coreos/etcd:v3.4.23, which etcd's maintainers publish, or to your registry's

    error: etcdha.yaml:4:41: etcd.service.unit: "/etc/systemd/system/a b$(x).service" is not a service unit
        4 | etcd: {version: 3.4.23, service: {unit: "/etc/systemd/system/a b$(x).service", user: 'a b'
          |                                         ^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^^
    expected: such as /etc/systemd/system/etcd.service: letters, digits and :-_.\ in the name, an instance after @

    error: etcdha.yaml:4:86: etcd.service.user: "a b" is not a valid user name
        4 | etcd: {version: 3.4.23, service: {unit: "/etc/systemd/system/a b$(x).service", user: 'a b'
          |                                                                                      ^^^^^
    expected: a login name, such as etcd

    error: etcdha.yaml:4:113: etcd.extraArgs[0].name: the manifests and units that etcdha renders have no --wal-dir
        4 |  service: {unit: "/etc/systemd/system/a b$(x).service", user: 'a b'}, extraArgs: [{name: w
          |                                                                                          ^
    fix: leave it out; etcdha follows a --wal-dir in a member's own files

    warning: etcdha.yaml:5:1: 2 etcd members tolerate no more failures than 1
        5 | members:
          | ^^^^^^^
    fix: use an odd number: 1, 3, 5 or 7

    error: etcdha.yaml:8:13: ssh.user: "root\n$(id)" is not a valid user name
        8 | ssh: {user: "root\n$(id)"}
          |             ^^^^^^^^^^^^^
    expected: a login name, such as root
    --- stderr
    "#);
    let other = GOOD.replace(
        "{version: 3.5.16}",
        "{version: 3.5.24, image: 'r/etcd:3.3.15-0'}",
    );
    let run = sandbox(&other).run("lint");
    assert!(
        run.stdout
            .contains("etcd.image is tagged 3.3.15, but etcd.version is 3.5.24"),
        "{}",
        run.stdout
    );
    let old = GOOD.replace("3.5.16", "3.4.23");
    let run = sandbox(&old).run("lint");
    assert!(
        run.stdout
            .contains("set etcd.image to quay.io/coreos/etcd:v3.4.23"),
        "{}",
        run.stdout
    );
}

#[test]
fn tabs_and_no_break_spaces_are_shown_with_their_location() {
    let tab = GOOD.replace(
        "members:\n  - {name: m1,",
        "members:\n  - name: m1\n\taddress: 10.0.0.11\n  - {name: m3,",
    );
    let no_break = GOOD.replace("kind: ", "kind:\u{a0}");
    let outputs = [tab, no_break].map(|text| sandbox(&text).run("lint").all());
    insta::assert_snapshot!(outputs.join("\n"), @r#"
    exit 5
    --- stdout
    error: etcdha.yaml:7:1: not readable as YAML: a tab in the indentation
        7 |  address: 10.0.0.11
          | ^
    fix: indent with spaces
    --- stderr

    exit 5
    --- stdout
    error: etcdha.yaml:2:6: not readable as YAML: a no-break space
        2 | kind: Cluster
          |      ^
    fix: write an ordinary space
    --- stderr
    "#);
}
