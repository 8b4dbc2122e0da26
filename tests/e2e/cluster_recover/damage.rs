//! Damaged logs and databases: what can be saved is saved, and the claim of completeness is never
//! wrong. `ETCDHA_RANDOM_SEARCH` tries many more random cases; `PROPTEST_RNG_SEED` chooses them.

use std::env;
use std::fs::{self, File};
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use etcd_client::{AlarmAction, AlarmOptions, AlarmType};
use etcdha_model::Sha256;
use etcdha_testbed::{Binaries, EtcdRelease, wait};
use futures_util::future::join_all;

use super::fixture::{DATABASE, Disk, EARLY, Fixture, Hosts, LOG, key, value};
use crate::support::TIMEOUT;

fn releases() -> [PathBuf; 3] {
    let programs = Binaries::find();
    let [old, current] = EtcdRelease::ALL.map(|release| programs.etcd(release).unwrap());
    [old, current, programs.new_etcd().unwrap()]
}

/// A deterministic random number generator.
struct Rng([u8; 32]);

impl Rng {
    fn below(&mut self, limit: usize) -> usize {
        self.0 = Sha256::digest(self.0);
        usize::from_le_bytes(self.0[..8].try_into().unwrap()) % limit
    }
}

/// Damages a log in a detectable way. A zeroed tail that had been synced would be undetectable.
fn damage_log(disk: &mut Disk, rng: &mut Rng) -> String {
    let length = disk.file(LOG).len();
    let (at, sector) = (rng.below(length), rng.below(length / 512 - 1) * 512);
    match rng.below(6) {
        0 | 1 => disk.file(LOG)[at] ^= 1 << rng.below(8),
        2 => disk.file(LOG)[length - 1 - at % 200] ^= 1 << rng.below(8),
        3 => {
            disk.file(LOG)[sector..sector + 512].fill(0);
            return format!("log zeroed at {sector}");
        }
        4 => {
            disk.log_length = at as u64;
            return format!("log truncated at {at}");
        }
        _ => {
            disk.files.remove(LOG);
            return "log deleted".into();
        }
    }
    format!("log flipped ({at} of {length})")
}

/// Damages a database. A changed value needs a second source to be noticed.
fn damage_database(disk: &mut Disk, rng: &mut Rng, may_change_value: Option<u8>) -> String {
    let page = rng.below(disk.file(DATABASE).len().min(64 << 10) / 4096) * 4096;
    match (rng.below(6), may_change_value) {
        (0, _) => {
            disk.lose_database_changes();
            "database stale".into()
        }
        (1, _) => {
            disk.file(DATABASE).truncate(page);
            format!("database truncated at {page}")
        }
        (2, _) => {
            disk.files.remove(DATABASE);
            "database deleted".into()
        }
        (3, Some(with)) => {
            disk.corrupt(DATABASE, &value(3), with);
            "value changed".into()
        }
        _ => {
            disk.file(DATABASE)[page..page + 4096].fill(0);
            format!("database zeroed at {page}")
        }
    }
}

#[tokio::test]
async fn after_random_damage_the_claim_of_completeness_is_never_wrong() {
    let seed = env::var("PROPTEST_RNG_SEED").unwrap_or_default();
    let (fixtures, cases) = env::var_os("ETCDHA_RANDOM_SEARCH").map_or((5, 6), |_| (15, 20));
    let (mut rng, mut claims) = (Rng(Sha256::digest(&seed)), [0, 0]);
    for number in 0..fixtures {
        let (size, is_restored) = (number % 5 + 1, number % 2 == 1);
        let mut fixture =
            Fixture::start(100 + number, &releases()[number % 3], size, is_restored).await;
        // A minority falls behind, each member by a different amount.
        for member in 0..(size - 1) / 2 {
            fixture.kill(member);
            fixture.write(size - 1, 1 + rng.below(20)).await;
        }
        fixture.write(size - 1, 20 + rng.below(20)).await;
        let intact = fixture.power_off();
        for _ in 0..cases {
            let (mut disks, mut done) = (intact.clone(), Vec::new());
            let harms: Vec<_> = (0..size).map(|_| rng.below(7)).collect();
            let unharmed = harms.iter().filter(|harm| **harm > 3).count();
            for ((disk, harm), mark) in disks.iter_mut().zip(&harms).zip(b'a'..) {
                let has_source = unharmed > 0 || !is_restored && *harm == 1;
                let mut what = Vec::new();
                what.extend([0, 2].contains(harm).then(|| damage_log(disk, &mut rng)));
                if [1, 2].contains(harm) {
                    what.push(damage_database(disk, &mut rng, has_source.then_some(mark)));
                }
                if *harm == 3 {
                    *disk = Disk::default();
                    what.push("disk lost".into());
                }
                done.push(what);
            }
            let recovered = fixture.recover(&disks);
            let case = format!(
                "seed {seed:?}, scene {number}, {done:?}: {}",
                recovered.messages
            );
            if recovered.code != Some(0) {
                assert!(
                    unharmed == 0 && recovered.messages.contains("[nothing-left]"),
                    "{case}"
                );
                continue;
            }
            claims[usize::from(recovered.is_complete)] += 1;
            let has_all = recovered.writes() == fixture.acked;
            assert!(has_all || !recovered.is_complete, "{case}");
            assert_eq!(
                recovered.messages.contains("may be missing"),
                !recovered.is_complete,
                "{case}"
            );
            // Two databases that differ are a reason for doubt, however many logs are intact.
            let is_disputed = recovered.messages.contains("differs from another");
            assert!(
                recovered.is_complete || is_disputed || unharmed * 2 <= size,
                "{case}"
            );
            let has_current_disk = harms[(size - 1) / 2..].iter().any(|harm| *harm > 3);
            let is_known = size % 2 == 1 && has_current_disk;
            assert!(has_all || is_disputed || !is_known, "{case}");
        }
    }
    assert!(claims[0] > 0 && claims[1] > 0, "{claims:?}");
}

#[tokio::test]
async fn a_single_member_is_saved_from_its_log_or_from_its_database() {
    let [old, _, new] = releases();
    let mut fixture = Fixture::start(1, &new, 1, false).await;
    fixture.write(0, 47).await;
    let shorter_log = fixture.disk(0).files[LOG].clone();
    fixture.write(0, 3).await;
    fixture.client(0).await.hash().await.unwrap();
    let intact = fixture.power_off().remove(0);
    let damaged = |damage: &dyn Fn(&mut Disk)| {
        let mut disk = intact.clone();
        damage(&mut disk);
        [disk]
    };
    let hole = |disk: &mut Disk| disk.corrupt(LOG, &key(20), b'X');

    let stale = damaged(&Disk::lose_database_changes);
    fixture.recover(&stale).expect(60, true, &["entries 1 to"]);
    let empty = damaged(&|disk| disk.file(DATABASE).clear());
    fixture
        .recover(&empty)
        .expect(60, true, &["database unusable"]);
    let undecided = damaged(&|disk| disk.corrupt(DATABASE, "clusterVersion3.5", b'0'));
    fixture.recover(&undecided).expect(60, true, &[]);
    // A host that is set up as a member may have had the cluster's real data.
    let hosts = Hosts::with(&[intact.clone(), Disk::default()]);
    let etcd = format!("--etcd-binary={}", new.display());
    hosts.recover(&[&etcd]).expect(60, true, &[]);
    let units = hosts.0.path().join("m1/etc/systemd/system");
    fs::create_dir_all(&units).unwrap();
    fs::write(units.join("etcd.service"), "[Service]\nExecStart=etcd\n").unwrap();
    let words = ["nothing of m1 could be read"];
    hosts.recover(&[&etcd]).expect(60, false, &words);
    let words = ["a record is damaged at byte", "made of the database of m0"];
    fixture.recover(&damaged(&hole)).expect(60, true, &words);
    let ahead = damaged(&|disk| disk.file(LOG).clone_from(&shorter_log));
    fixture
        .recover(&ahead)
        .expect(60, false, &["the member had reached index"]);

    let both = damaged(&|disk| {
        disk.lose_database_changes();
        hole(disk);
    });
    let hosts = Hosts::with(&both);
    let dir = hosts.0.path();
    let log = File::open(dir.join("m0/var/lib/etcd/member").join(LOG)).unwrap();
    let long_ago = SystemTime::now() - Duration::from_secs(40 * 86_400 + 60);
    log.set_modified(long_ago).unwrap();
    let refused = hosts.recover(&[&format!("--etcd-binary={}", old.display())]);
    refused.assert_messages(&["[etcd-release-differs]", "the data needs etcd 3.5"]);
    hosts
        .recover(&[])
        .assert_messages(&["[etcd-missing]", "m0: "]);
    // The program and the data directory are taken from the host's unit.
    fs::create_dir_all(dir.join("m0/lib/systemd/system")).unwrap();
    let unit = "[Service]\nExecStart=/etcd --name m0 --data-dir=/data\n";
    fs::write(dir.join("m0/lib/systemd/system/etcd.service"), unit).unwrap();
    fs::rename(dir.join("m0/var/lib/etcd"), dir.join("m0/data")).unwrap();
    fs::write(dir.join("m0/etcd"), "#!/bin/sh\n").unwrap();
    hosts
        .recover(&[])
        .assert_messages(&["m0: /etcd is not a binary"]);
    fs::copy(&new, dir.join("m0/etcd")).unwrap();
    let backups = Hosts::with(&stale);
    backups.recover(&[&etcd]).expect(60, true, &[]);
    let flag = format!("--backups={}", backups.0.path().display());
    let words = [
        "from m0.",
        "Writes after revision 21 may be missing",
        "is damaged or missing",
        "(40d 0h ago)",
        "is newer than revision 21",
    ];
    hosts.recover(&[&flag]).expect(20, false, &words);

    // An etcd that fails on the first history gets the next one.
    let hosts = Hosts::with(&stale);
    let (flaky, mark) = (hosts.0.path().join("flaky"), hosts.0.path().join("failed"));
    let (mark, new) = (mark.display(), new.display());
    let script = format!(
        "#!/bin/sh\n[ $1 = --version ] || [ -e {mark} ] || {{ : >{mark}; echo 'panic: oh'; exit 2; }}\n\
         exec {new} \"$@\"\n"
    );
    fs::write(&flaky, script).unwrap();
    fs::set_permissions(&flaky, fs::Permissions::from_mode(0o700)).unwrap();
    let recovered = hosts.recover(&[&format!("--etcd-binary={}", flaky.display())]);
    recovered.expect(60, true, &["panic: oh", "made of the database of m0 and"]);
}

#[tokio::test]
async fn the_intact_parts_of_several_disks_are_combined() {
    let mut fixture = Fixture::start(2, &releases()[2], 3, true).await;
    fixture.write(0, 10).await;
    fixture.add_learner().await;
    fixture.client(2).await;
    fixture.kill(2);
    fixture.write(0, 40).await;
    fixture.client(0).await.hash().await.unwrap();
    let intact = fixture.power_off();
    let only = |members: &[usize]| {
        // Two more hosts are spares that never ran etcd.
        let disk = |member| {
            intact
                .get(member)
                .filter(|_| members.contains(&member))
                .cloned()
        };
        Vec::from_iter((0..6).map(|member| disk(member).unwrap_or_default()))
    };
    fixture
        .recover(&only(&[0, 2]))
        .expect(60, true, &["2 of 3 disks"]);
    let learner = fixture.recover(&only(&[3]));
    assert!(
        learner.writes() >= 20 && !learner.is_complete,
        "{}",
        learner.messages
    );

    // The log with the last writes is damaged where the member that fell behind has them too.
    let mut disks = only(&[0, 2]);
    disks[0].corrupt(LOG, &key(15), b'X');
    disks[0].files.remove(DATABASE);
    disks[2].lose_database_changes();
    fixture
        .recover(&disks)
        .expect(60, true, &["from the log of m0, m2"]);
    disks[0].corrupt(LOG, &key(30), b'X');
    fixture
        .recover(&disks)
        .expect(30, false, &["only 1 of 3 disks"]);
    disks[0]
        .files
        .insert(DATABASE.into(), intact[0].files[DATABASE].clone());
    fixture
        .recover(&disks)
        .expect(60, true, &["database of m0"]);

    // The oldest database has a changed value, and the two others outvote it.
    let mut disks = only(&[0, 1, 2]);
    disks[2].corrupt(DATABASE, &value(3), b'X');
    fixture
        .recover(&disks)
        .expect(60, true, &["with contents that differ"]);
    // The log of a restored cluster lacks what the snapshot had.
    for disk in &mut disks {
        disk.files.remove(DATABASE);
    }
    fixture
        .recover(&disks)
        .assert_messages(&["[nothing-left]", "etcdha restore FILE"]);
}

#[tokio::test]
async fn a_member_that_caught_up_by_a_snapshot_is_recovered() {
    let mut fixture = Fixture::start(3, &releases()[2], 3, false).await;
    fixture.kill(2);
    fixture.write(0, 5).await;
    // A leader keeps 5,000 entries for members that are behind.
    let client = fixture.client(0).await;
    let deletions = (0..52).map(async |_| {
        for _ in 0..100 {
            let delete = async || Ok(client.clone().delete("nothing", None).await?);
            wait::until_async("a deletion", TIMEOUT, delete)
                .await
                .unwrap();
        }
    });
    join_all(deletions).await;
    fixture.boot(2, "existing");
    fixture.client(2).await;
    let mut disks = fixture.power_off();
    disks[..2].fill(Disk::default());
    fixture
        .recover(&disks)
        .expect(EARLY + 5, false, &["only 1 of 3"]);
}

#[tokio::test]
async fn writes_that_an_alarm_rejected_stay_rejected() {
    let mut fixture = Fixture::start(4, &releases()[1], 1, true).await;
    let mut client = fixture.client(0).await;
    let mut own = AlarmOptions::new();
    own.with_member(client.status().await.unwrap().header().unwrap().member_id());
    let raised = client.alarm(AlarmAction::Activate, AlarmType::Nospace, Some(own.clone()));
    raised.await.unwrap();
    client.hash().await.unwrap();
    let with_alarm = fixture.disk(0).files[DATABASE].clone();
    client.put(key(99), value(99), None).await.unwrap_err();
    let disarmed = client.alarm(
        AlarmAction::Deactivate,
        AlarmType::Nospace,
        Some(own.clone()),
    );
    disarmed.await.unwrap();
    fixture.write(0, 5).await;
    // This one is still raised at the end, and makes etcd refuse even reads.
    let raised = client.alarm(AlarmAction::Activate, AlarmType::Corrupt, Some(own));
    raised.await.unwrap();
    let mut disks = fixture.power_off();
    disks[0].files.insert(DATABASE.into(), with_alarm);
    fixture.recover(&disks).expect(EARLY + 5, true, &[]);
}
