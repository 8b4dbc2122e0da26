//! The first steps of a user: help, `lint`, `history`, and the conventions that all commands share.

use etcdha::cli::tree;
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
fn help_explains_an_id_and_lists_all_commands_on_request() {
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
        all.contains("snapshot schedule install") && !all.contains("kept-program"),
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
fn a_flag_takes_the_variable_of_its_long_name() {
    let sandbox = Sandbox::new().variable("ETCDHA_FORCE", "perhaps");
    let said = expect(2, sandbox.run("certs gen")).stderr;
    assert!(said.contains("'perhaps' for '--force'"), "{said}");
}

/// Adds the commands, arguments and aliases at or below `command` that its help does not show.
fn find_hidden(command: &clap::Command, parents: &str, found: &mut Vec<String>) {
    let path = format!("{parents}{}", command.get_name());
    if command.is_hide_set() {
        return found.push(path);
    }
    found.extend(command.get_aliases().map(|it| format!("{parents}{it}")));
    for arg in command.get_arguments() {
        // A command that reaches no host hides its copies of the global flags for hosts.
        if arg.is_hide_set() && !arg.is_global_set() {
            found.push(format!("{path} {}", arg.get_id()));
        }
        let longs = arg.get_aliases().unwrap_or_default();
        found.extend(longs.iter().map(|it| format!("{path} --{it}")));
        if arg.get_all_short_aliases() != arg.get_visible_short_aliases() {
            found.push(format!("{path}: a short alias of {}", arg.get_id()));
        }
        // The hidden values of a switch are the ways to write true and false in its variable.
        let has_values = arg.get_action().takes_values();
        for value in arg.get_possible_values().iter().filter(|_| has_values) {
            let hidden = value
                .get_name_and_aliases()
                .skip(usize::from(!value.is_hide_set()));
            found.extend(hidden.map(|it| format!("{path} {}={it}", arg.get_id())));
        }
    }
    for inner in command.get_subcommands() {
        find_hidden(inner, &format!("{path} "), found);
    }
}

#[test]
fn the_help_hides_only_what_programs_call() {
    let mut found = Vec::new();
    find_hidden(&tree(), "", &mut found);
    let expected = [
        "completions typed",
        // The units that earlier releases have installed start it by this name.
        "frontend care",
        "kept-program",
        "node serve",
        "node arrived",
        "node become-root",
        "node sudo",
    ];
    assert_eq!(found, expected.map(|name| format!("etcdha {name}")));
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
