//! The commands that have taken the place of several former ones, and the first steps of a user.

use serde_json::Value;

use crate::harness::{Sandbox, expect};

const FILE: &str = "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: prod\netcd: {version: 3.5.16}\nmembers:\n\
                    - {name: m1, address: 203.0.113.1}\n";

fn sandbox() -> Sandbox {
    let sandbox = Sandbox::with_state();
    sandbox.file("etcdha.yaml", FILE);
    sandbox
}

#[test]
fn lint_applies_the_rules_of_each_kind_of_file() {
    let sandbox = sandbox();
    assert!(expect(0, sandbox.run("lint")).stdout.contains("No errors"));
    let pod = expect(0, sandbox.run("render static-pod --out -")).stdout;
    sandbox.file("etcd.yaml", &pod);
    expect(0, sandbox.run("lint etcdha.yaml etcd.yaml --no-host-files"));

    sandbox.file("bad.yaml", &pod.replace("--name=", "--nome="));
    sandbox.file("notes.txt", "hello\n");
    let run = sandbox.run("lint etcdha.yaml bad.yaml notes.txt --no-host-files -o json");
    let found: Value = serde_json::from_str(&expect(5, run).stdout).unwrap();
    assert_eq!(found["clusterFiles"][0]["cluster"], "prod");
    assert_eq!(found["manifests"]["healthy"], false);
    assert_eq!(found["loadBalancers"]["findings"][0]["rule"], "F000");
    expect(1, sandbox.run("lint missing.yaml"));
}

#[test]
fn history_lists_a_change_and_that_it_was_undone() {
    let sandbox = sandbox();
    assert_eq!(
        expect(0, sandbox.run("history")).stdout,
        "No change is recorded.\n"
    );
    expect(0, sandbox.run("certs gen --yes"));
    let listed: Value =
        serde_json::from_str(&expect(0, sandbox.run("history -o json")).stdout).unwrap();
    let change = &listed["changes"][0];
    assert_eq!(
        [&change["command"], &change["result"]],
        ["certs gen", "done"]
    );
    expect(0, sandbox.run("undo --yes"));
    assert!(expect(0, sandbox.run("history")).stdout.contains("undone"));
}

#[test]
fn help_explains_an_id_and_lists_the_former_commands_on_request() {
    let sandbox = Sandbox::new();
    assert!(
        expect(0, sandbox.run("help locked"))
            .stdout
            .contains("What to do: ")
    );
    expect(0, sandbox.run("--accept-new help no-component-leader"));
    expect(2, sandbox.run("help no-such-id"));
    let all = expect(0, sandbox.run("help --all")).stdout;
    assert!(
        all.contains("cluster recover") && !all.contains("kept-program"),
        "{all}"
    );
    assert!(expect(0, sandbox.run("help")).stdout.lines().count() <= 34);
    let help = expect(0, sandbox.run("help abandon")).stdout;
    assert!(!help.contains("--ca-validity"), "{help}");
}

#[test]
fn without_a_cluster_file_every_command_leads_to_discover() {
    let sandbox = Sandbox::with_state();
    for line in [
        "certs gen",
        "member add m2",
        "apply",
        "status",
        "snapshot save x.db",
        "lint",
        "init",
    ] {
        let said = expect(2, sandbox.run(line)).stderr;
        assert!(said.contains("etcdha discover USER@HOST"), "{line}: {said}");
    }
}

#[test]
fn endpoints_take_the_place_of_a_cluster_file_where_no_login_is_needed() {
    let sandbox = Sandbox::with_state();
    for command in ["etcd compact", "etcd disarm", "member move-leader"] {
        let said = expect(
            1,
            sandbox.run(&format!("{command} --endpoints 127.0.0.1:1")),
        )
        .stderr;
        assert!(said.contains("http://127.0.0.1:1"), "{command}: {said}");
    }
    let with_password = sandbox.run("status --endpoints 127.0.0.1:1 --user root:hush");
    assert!(
        expect(2, with_password)
            .stderr
            .contains("no CA certificate")
    );
}

#[test]
fn every_command_takes_the_root_of_a_node() {
    let said = expect(2, sandbox().run("status --member-root m9=/mnt")).stderr;
    assert!(said.contains("m9: there is no such member"), "{said}");
}

#[test]
fn a_renamed_flag_does_not_take_the_variable_of_its_new_name() {
    let with = |name| {
        Sandbox::new()
            .variable(name, "perhaps")
            .run("certs gen")
            .stderr
    };
    assert!(with("ETCDHA_REPLACE").contains("'perhaps' for '--force'"));
    assert!(!with("ETCDHA_FORCE").contains("perhaps"));
}

#[test]
fn a_dash_after_out_is_never_the_name_of_a_file() {
    let sandbox = sandbox();
    for command in [
        "man",
        "render static-pod",
        "render systemd",
        "render kubeadm",
    ] {
        let printed = expect(0, sandbox.run(&format!("{command} --out -"))).stdout;
        assert!(printed.lines().count() > 10, "{command}: {printed}");
    }
    for command in ["bundle create", "certs sign server.csr --yes"] {
        let said = expect(2, sandbox.run(&format!("{command} --out -"))).stderr;
        assert!(said.contains("--out - is not possible"), "{said}");
    }
    assert!(!sandbox.has("-"));
}

#[test]
fn the_exporter_says_who_may_have_its_port() {
    let sandbox = sandbox();
    let _schedule = std::net::TcpListener::bind("127.0.0.1:9379").unwrap();
    let said = expect(1, sandbox.run("exporter")).stderr;
    let said = Vec::from_iter(said.split_whitespace()).join(" ");
    assert!(
        said.contains("snapshot schedule") && said.contains("--listen 127.0.0.1:9380"),
        "{said}"
    );
}
