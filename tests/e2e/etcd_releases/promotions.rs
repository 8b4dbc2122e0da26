//! etcd 3.5.16 forgets in its database that a learner was promoted, and starts with a later 3.5 repair it.

use std::fs::File;

use anyhow::{Context, ensure};
use etcdha::datadir::bolt::Image;
use etcdha::datadir::schema::MemberJson;
use etcdha_testbed::wait;

use super::stage::{NAMES, Program, Stage};
use crate::support::PATIENCE;

/// How many learners the database of a host lists, of how many members.
fn learners(stage: &Stage, name: &str) -> anyhow::Result<(usize, usize)> {
    let path = stage
        .cluster
        .host(name)
        .path("/var/lib/etcd/member/snap/db");
    let image = Image::open(File::open(path)?)?;
    let buckets = image.buckets()?;
    let members = buckets.iter().find(|bucket| bucket.name == b"members");
    let members = members.context("it has no bucket of members")?;
    let (mut learners, mut all) = (0, 0);
    let mut entries = image.entries(members);
    while let Some(entry) = entries.next()? {
        let member = MemberJson::parse(entry.value)?;
        learners += usize::from(member.is_learner);
        all += 1;
    }
    Ok((learners, all))
}

fn wait_for_learners(stage: &Stage, name: &str, count: usize) {
    let what = format!("{count} learners in the database of {name}");
    wait::until(&what, PATIENCE, || {
        let found = learners(stage, name)?;
        ensure!(found == (count, NAMES.len()), "{found:?}");
        Ok(())
    })
    .unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn what_3_5_16_forgets_is_told_and_starts_with_a_later_release_repair_it() {
    let stage = Stage::with(Program::Old).await;
    let cluster = &stage.cluster;
    // An upgrade by the way would leave members that can't follow.
    let newer = ["member", "add", "--dry-run", "--etcd-version=3.6.9"];
    let refused = cluster.run_expecting(3, &newer);
    assert!(
        refused.stderr.contains("[promotions-forgotten]") && refused.stderr.contains("3.5.26"),
        "{}",
        refused.stderr
    );

    let grown = cluster.run_expecting(0, &["member", "add", "m2", "m3", "--yes"]);
    let told = "start every member twice with etcd 3.5.26";
    let is_told = |text: &str| text.replace('\n', " ").contains(told);
    let text = format!("{}{}", grown.stdout, grown.stderr);
    assert!(is_told(&text), "{text}");
    let status = cluster.run_expecting(0, &["status"]);
    assert!(is_told(&status.stdout), "{}", status.stdout);
    for name in NAMES {
        wait_for_learners(&stage, name, 2);
    }

    // Twice: the last one to start has missed what the others said.
    for name in [NAMES, NAMES].concat() {
        stage.restart(name, Program::New);
        wait::until("every member to be healthy", PATIENCE, || {
            let status = cluster.run(&["status", "-o", "json"]);
            let status: serde_json::Value = serde_json::from_str(&status.stdout)?;
            let members = status["members"].as_array().context("no members")?;
            let healthy = members.iter().filter(|member| member["healthy"] == true);
            ensure!(healthy.count() == NAMES.len(), "{status}");
            Ok(())
        })
        .unwrap();
    }
    for name in NAMES {
        wait_for_learners(&stage, name, 0);
    }
    let status = cluster.run_expecting(0, &["status"]);
    assert!(!is_told(&status.stdout), "{}", status.stdout);
}
