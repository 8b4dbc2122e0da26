//! A cluster with etcd's own authentication: the permissions changed with 3.5.28, and a learner
//! issues no tokens.

use etcdha_testbed::capture;

use super::fixture::{Fixture, NAMES, Program};

const PASSWORD: &str = "open-sesame";

async fn grows_with_a_password(program: Program) {
    let fixture = Fixture::with(program).await;
    fixture.etcdctl(&["user", "add", &format!("root:{PASSWORD}")]);
    fixture.etcdctl(&["user", "grant-role", "root", "root"]);
    fixture.etcdctl(&["auth", "enable"]);

    let status = fixture.as_root(0, PASSWORD, &["status"]);
    assert!(status.stdout.contains("healthy"), "{}", status.stdout);
    let refused = fixture.as_root(1, "wrong", &["status"]);
    assert!(
        refused.stderr.contains("invalid user ID or password"),
        "{}",
        refused.stderr
    );

    let grow = ["member", "add", "m2", "m3", "--yes", "--wait=60s"];
    let grown = fixture.as_root(0, PASSWORD, &grow);
    assert!(
        grown.stdout.contains("3 voting members"),
        "{}",
        grown.stdout
    );
    let status = fixture.as_root(0, PASSWORD, &["status", "-o", "json"]);
    let status: serde_json::Value = serde_json::from_str(&status.stdout).unwrap();
    let members = status["members"].as_array().unwrap();
    assert_eq!(members.len(), NAMES.len());
    assert!(
        members.iter().all(|member| member["healthy"] == true),
        "{status}"
    );
    fixture.as_root(0, PASSWORD, &["snapshot", "save", "with-user.db"]);

    no_command_takes_the_cluster_for_dead(&fixture);

    // Without a quorum no token is issued; requests that need none are still answered.
    for name in ["m2", "m3"] {
        fixture.cluster.host(name).kill_all();
    }
    let lost = fixture.as_root(5, PASSWORD, &["status", "--timeout=3s"]);
    assert!(lost.stdout.contains("no quorum"), "{}", lost.stdout);
}

/// The operator has forgotten the password, or mistyped it.
fn no_command_takes_the_cluster_for_dead(fixture: &Fixture) {
    let run = |command: &str, user: Option<&str>| {
        let arguments: Vec<_> = command.split(' ').collect();
        let mut etcdha = fixture.cluster.etcdha(&arguments);
        etcdha.envs(user.map(|user| ("ETCDHA_USER", user)));
        let output = capture(&mut etcdha).unwrap();
        let text = output.stdout + &output.stderr;
        assert!(text.contains("ETCDHA_USER"), "{command}: {text}");
        for untrue in [" down ", "no quorum", "etcdha recover", "cut off"] {
            assert!(!text.contains(untrue), "{command}: {text}");
        }
        (output.status.code(), text)
    };
    for user in [None, Some("root:wrong")] {
        run("status", user);
        run("doctor", user);
        for command in [
            "restore with-user.db --yes",
            "snapshot save other.db",
            "recover rescued.db --yes",
            "member restart --yes",
            "member replace m3 --yes",
        ] {
            let (code, text) = run(command, user);
            assert_eq!(code, Some(3), "{command}: {text}");
            assert!(text.contains("[user-needed]"), "{command}: {text}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_user_with_a_password_grows_a_cluster_of_3_5_16() {
    grows_with_a_password(Program::Old).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_user_with_a_password_grows_a_cluster_of_the_newest_release() {
    grows_with_a_password(Program::New).await;
}
