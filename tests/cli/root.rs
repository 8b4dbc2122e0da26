//! What holds for every command: help, versions, forms of output, variables, broken pipes.

use std::io::Read;
use std::process::Stdio;

use crate::harness::Sandbox;

#[test]
fn alone_it_shows_the_commands_in_groups() {
    let run = Sandbox::new().run("");
    assert_eq!((run.code, run.stderr.as_str()), (0, ""));
    assert!(run.stdout.lines().all(|line| line.len() <= 80));
    insta::assert_snapshot!(run.stdout);
}

#[test]
fn a_join_waits_for_a_master_as_long_as_it_is_told_to() {
    let hash = "0".repeat(64);
    let run = Sandbox::with_state().run(&format!(
        "node join 127.0.0.1:1 127.0.0.1:2 --token abcdef.0123456789abcdef \
         --discovery-token-ca-cert-hash sha256:{hash} --node-name w1 --wait 2s --yes"
    ));
    assert_eq!(run.code, 1, "{}", run.all());
    assert_eq!(run.stderr.matches("this waits up to").count(), 1);
    assert!(run.stderr.contains("127.0.0.1:2"), "{}", run.all());
}

#[test]
fn a_slip_in_typing_is_answered_with_what_was_meant() {
    for (line, meant) in [
        ("doctor -fix", "--fix"),
        ("status -config a.yaml", "--config"),
        ("help no-compactoin", "no-compaction"),
        ("snapshot create", "snapshot save"),
    ] {
        let run = Sandbox::new().run(line);
        assert_eq!(run.code, 2, "{line}");
        assert!(run.stderr.contains(meant), "{line}: {}", run.stderr);
    }
}

#[test]
fn the_version_comes_in_every_form() {
    let sandbox = Sandbox::new();
    assert_eq!(sandbox.run("--version").stdout, "etcdha [VERSION]\n");
    assert_eq!(sandbox.run("version").stdout, "etcdha [VERSION]\n");
    insta::assert_snapshot!(sandbox.run("version -o json").all(), @r#"
    exit 0
    --- stdout
    {
      "apiVersion": "etcdha.dev/v1",
      "kind": "Version",
      "version": "[VERSION]",
      "platform": "[PLATFORM]",
      "etcd": [
        "3.4",
        "3.5",
        "3.6",
        "3.7"
      ]
    }
    --- stderr
    "#);
    insta::assert_snapshot!(sandbox.run("-o yaml version").all(), @r#"
    exit 0
    --- stdout
    apiVersion: etcdha.dev/v1
    kind: Version
    version: "[VERSION]"
    platform: [PLATFORM]
    etcd:
    - "3.4"
    - "3.5"
    - "3.6"
    - "3.7"
    --- stderr
    "#);
}

#[test]
fn a_flag_can_come_from_its_variable_and_the_command_line_wins() {
    let sandbox = Sandbox::new().variable("ETCDHA_OUTPUT", "json");
    assert!(sandbox.run("version").stdout.starts_with('{'));
    assert_eq!(sandbox.run("version -o table").stdout, "etcdha [VERSION]\n");
    let sandbox = Sandbox::new().variable("ETCDHA_OUTPUT", "xml");
    insta::assert_snapshot!(sandbox.run("version").all(), @r"
    exit 2
    --- stdout
    --- stderr
    error: invalid value 'xml' for '--output <FORMAT>'
      [possible values: table, wide, json, yaml]

      tip: a similar value exists: 'yaml'

    For more information, try '--help'.
    ");
}

#[test]
fn wrong_usage_exits_with_2_and_names_the_nearest_flag() {
    insta::assert_snapshot!(Sandbox::new().run("version --outputt json").all(), @r"
    exit 2
    --- stdout
    --- stderr
    error: unexpected argument '--outputt' found

      tip: a similar argument exists: '--output'

    Usage: etcdha version --output <FORMAT>

    For more information, try '--help'.
    ");
    insta::assert_snapshot!(Sandbox::new().run("versoin").all(), @r"
    exit 2
    --- stdout
    --- stderr
    error: unrecognized subcommand 'versoin'

      tip: a similar subcommand exists: 'version'

    Usage: etcdha [OPTIONS] [COMMAND]

    For more information, try '--help'.
    ");
}

#[test]
fn an_unreadable_log_filter_is_wrong_usage() {
    let sandbox = Sandbox::new().variable("ETCDHA_LOG", "etcdha=loud");
    insta::assert_snapshot!(sandbox.run("version").all(), @r#"
    exit 2
    --- stdout
    --- stderr
    error: read the filter in ETCDHA_LOG
      error parsing level filter: expected one of "off", "error", "warn", "info", "debug", "trace", or a number 0-5
    found: etcdha=loud
    expected: a level (error, warn, info, debug, trace) or target=level,…
    "#);
}

#[test]
fn colour_is_there_only_when_asked_for() {
    let sandbox = Sandbox::new();
    let escape = '\u{1b}';
    assert!(!sandbox.run("--bogus").stderr.contains(escape));
    assert!(
        sandbox
            .run("--color=always --bogus")
            .stderr
            .contains(escape)
    );
}

#[test]
fn a_closed_pipe_ends_quietly_and_a_check_keeps_its_verdict() {
    let sandbox = Sandbox::new();
    let pod = "apiVersion: v1\nkind: Pod\nmetadata: {name: etcd}\nspec: {containers: [{name: etcd, \
               image: etcd, command: [etcd, --no-such-flag]}]}\n";
    sandbox.file("etcd.yaml", pod);
    for (line, code) in [
        ("completions zsh", 0),
        ("help version", 0),
        ("lint etcd.yaml", 5),
    ] {
        let args = line.split(' ');
        #[expect(
            clippy::disallowed_methods,
            reason = "a pipe that closes early needs the plain process type"
        )]
        let mut command = std::process::Command::new(env!("CARGO_BIN_EXE_etcdha"));
        let mut child = command
            .args(args)
            .env_clear()
            .current_dir(sandbox.path())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        drop(child.stdout.take());
        let mut stderr = String::new();
        let mut pipe = child.stderr.take().unwrap();
        pipe.read_to_string(&mut stderr).unwrap();
        assert_eq!(
            (child.wait().unwrap().code(), stderr.as_str()),
            (Some(code), "")
        );
    }
}

#[test]
fn every_shell_gets_its_completions() {
    for shell in ["bash", "zsh", "fish", "elvish", "powershell"] {
        let run = Sandbox::new().run(&format!("completions {shell}"));
        assert_eq!(run.code, 0);
        assert!(run.stdout.contains("completions"), "{shell}");
    }
}

#[test]
fn bash_completes_nodes_and_ids() {
    let sandbox = Sandbox::new();
    assert_eq!(sandbox.run("init --member ab=10.0.0.1").code, 0);
    assert_eq!(sandbox.run("init --member cd=10.0.0.1 -c b.yaml").code, 0);
    sandbox.file("script", &sandbox.run("completions bash").stdout);
    let complete = |line: &str| {
        let script = r#". ./script
            COMP_WORDS=("$@") COMP_CWORD=$(($# - 1))
            _etcdha "$1" "${COMP_WORDS[-1]}" "${COMP_WORDS[-2]}"
            echo "${COMPREPLY[@]}""#;
        let mut bash = assert_cmd::Command::new("bash");
        bash.args(["-c", script, "bash", env!("CARGO_BIN_EXE_etcdha")])
            .args(line.split(' '))
            .current_dir(sandbox.path());
        String::from_utf8(bash.output().unwrap().stdout).unwrap()
    };
    assert_eq!(complete("member replace a"), "ab\n");
    assert_eq!(complete("member replace "), "ab\n");
    assert_eq!(complete("member replace --wit"), "--with\n");
    // With no word, bash completes the names of files.
    assert_eq!(complete("restore "), "\n");
    assert_eq!(complete("member replace ab --with "), "ab\n");
    assert_eq!(complete("member remove -c b.yaml c"), "cd\n");
    assert_eq!(complete("member remove -c missing.yaml c"), "\n");
    assert_eq!(complete("help cluster-liv"), "cluster-lives\n");
    assert_eq!(complete("help member rep"), "replace\n");
    assert_eq!(complete("doctor --ignore no-quo"), "no-quorum\n");
}

#[test]
fn man_pages_are_written_for_every_command() {
    let sandbox = Sandbox::new();
    let run = sandbox.run("man --out man1");
    assert_eq!((run.code, run.stdout.as_str()), (0, ""));
    assert!(sandbox.read("man1/etcdha.1").contains(".TH etcdha 1"));
    assert!(
        sandbox
            .read("man1/etcdha-version.1")
            .contains("etcdha version")
    );
    assert!(sandbox.run("man").stdout.contains(".SH NAME"));
}
