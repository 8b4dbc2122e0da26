//! etcd 3.5.16 does not record a learner's promotion in its database. Restarts with a later 3.5
//! repair that.

use std::fs::File;

use anyhow::{Context, ensure};
use etcdha_formats::datadir::bolt::Image;
use etcdha_formats::datadir::schema::MemberJson;
use etcdha_testbed::wait;

use super::fixture::{Fixture, NAMES, Program};
use crate::support::TIMEOUT;

/// Returns the number of learners and of all members in a host's database.
fn learners(fixture: &Fixture, name: &str) -> anyhow::Result<(usize, usize)> {
    let path = fixture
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

fn wait_for_learners(fixture: &Fixture, name: &str, count: usize) {
    let what = format!("{count} learners in the database of {name}");
    wait::until(&what, TIMEOUT, || {
        let found = learners(fixture, name)?;
        ensure!(found == (count, NAMES.len()), "{found:?}");
        Ok(())
    })
    .unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn promotions_forgotten_by_3_5_16_are_reported_and_a_later_release_repairs_them() {
    let fixture = Fixture::with(Program::Old).await;
    let cluster = &fixture.cluster;
    // Upgrading as part of the growth would leave members that can't follow.
    let path = cluster.dir.join("etcdha.yaml");
    let declared = std::fs::read_to_string(&path).unwrap();
    let version = format!("version: {}", Program::Old.version());
    std::fs::write(&path, declared.replace(&version, "version: 3.6.9")).unwrap();
    let refused = cluster.run_expecting(3, &["member", "add", "--dry-run"]);
    std::fs::write(&path, declared).unwrap();
    assert!(
        refused.stderr.contains("[promotions-forgotten]") && refused.stderr.contains("3.5.26"),
        "{}",
        refused.stderr
    );

    let grown = cluster.run_expecting(0, &["member", "add", "m2", "m3", "--yes"]);
    let advice = "start every member twice with etcd 3.5.26";
    let has_advice = |text: &str| text.replace('\n', " ").contains(advice);
    let text = format!("{}{}", grown.stdout, grown.stderr);
    assert!(has_advice(&text), "{text}");
    let status = cluster.run_expecting(0, &["status"]);
    assert!(has_advice(&status.stdout), "{}", status.stdout);
    for name in NAMES {
        wait_for_learners(&fixture, name, 2);
    }

    // Twice, because the last member to start has missed what the others published.
    for name in [NAMES, NAMES].concat() {
        fixture.restart(name, Program::New);
        wait::until("every member to be healthy", TIMEOUT, || {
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
        wait_for_learners(&fixture, name, 0);
    }
    let status = cluster.run_expecting(0, &["status"]);
    assert!(!has_advice(&status.stdout), "{}", status.stdout);
}
