//! The effect of power failures, pulled cables, frozen hosts and full disks on real etcd.

use std::time::Duration;

use etcdha_testbed::{EtcdRelease, Host, Writer, WriterConfig, etcd, run, verify, wait};

use crate::support::{Member, TIMEOUT, bed, bed_with_disk};

async fn survives_a_power_failure(release: EtcdRelease) {
    let bed = bed(["m1"]);
    let host = bed.host("m1");
    let member = Member::start(host, release).await;
    let tls = Some(&member.tls);
    let acked = etcd::load(&member.endpoint, tls, "/before/", 500, 64)
        .await
        .unwrap();
    host.kill_all();
    assert!(
        etcd::wait_healthy(&member.endpoint, tls, Duration::ZERO)
            .await
            .is_err()
    );
    host.start().unwrap();
    member.healthy().await;
    let endpoints = [member.endpoint.clone()];
    let verified = verify::acked(&endpoints, tls, &acked).await.unwrap();
    assert_eq!(verified.keys, 500);
}

#[tokio::test]
async fn a_member_of_3_4_comes_back_with_its_data_after_a_power_failure() {
    survives_a_power_failure(EtcdRelease::V3_4).await;
}

#[tokio::test]
async fn a_member_of_3_5_comes_back_with_its_data_after_a_power_failure() {
    survives_a_power_failure(EtcdRelease::V3_5).await;
}

#[tokio::test]
async fn a_writer_notices_a_pulled_cable_and_a_frozen_host_and_loses_nothing() {
    let bed = bed(["m1"]);
    let host = bed.host("m1");
    let member = Member::start(host, EtcdRelease::V3_5).await;
    let mut config = WriterConfig::new(vec![member.endpoint.clone()], Some(member.tls.clone()));
    config.deadline = Duration::from_millis(300);
    let writer = Writer::start(config).await.unwrap();
    writer.wait_for(20, TIMEOUT).await.unwrap();

    for (begin, end) in [
        (Host::cut as fn(&_) -> _, Host::heal as fn(&_) -> _),
        (Host::freeze, Host::thaw),
    ] {
        let failures = writer.report().failed.len();
        begin(host).unwrap();
        wait::until_async("a write to fail", TIMEOUT, async || {
            anyhow::ensure!(writer.report().failed.len() > failures);
            Ok(())
        })
        .await
        .unwrap();
        end(host).unwrap();
        writer.wait_for(20, TIMEOUT).await.unwrap();
    }
    let report = writer.stop();
    assert!(
        report.longest_gap >= Duration::from_millis(300),
        "{report:?}"
    );
    verify::acked(&[member.endpoint], Some(&member.tls), &report.acked)
        .await
        .unwrap();
}

#[tokio::test]
async fn a_full_disk_stops_etcd_and_free_space_brings_it_back() {
    let bed = bed_with_disk("m1", 160 << 20);
    let host = bed.host("m1");
    let member = Member::start(host, EtcdRelease::V3_5).await;
    let tls = Some(&member.tls);
    let before = etcd::load(&member.endpoint, tls, "/before/", 200, 64)
        .await
        .unwrap();
    host.fill_disk().unwrap();
    // etcd first uses up the 64 MiB preallocated for the write-ahead log.
    wait::until_async("etcd to die of the full disk", TIMEOUT, async || {
        // A page of 1,000 such values, as read at the end, is as much as a client accepts.
        let _ = etcd::load(&member.endpoint, tls, "/more/", 2400, 3500).await;
        anyhow::ensure!(host.log("etcd").contains("no space left on device"));
        let pod = host.pod("etcd")?;
        let end = pod.and_then(|pod| pod.containers[0].last_end.clone());
        anyhow::ensure!(end.is_some(), "it still runs");
        Ok(())
    })
    .await
    .unwrap();
    host.free_disk().unwrap();
    // The container may be in back-off after two crashes; restarting the host resets that.
    host.kill_all();
    host.start().unwrap();
    member.healthy().await;
    verify::acked(&[member.endpoint], Some(&member.tls), &before)
        .await
        .unwrap();
}

#[tokio::test]
async fn a_clock_skew_affects_the_host_and_not_the_machine() {
    const AHEAD: i32 = 7200;
    let bed = bed(["m1"]);
    let host = bed.host("m1");
    let member = Member::start(host, EtcdRelease::V3_5).await;
    let member_time = || date_of_member(host);
    assert!(member_time().abs_diff(now()) <= 5);

    host.skew_clock(AHEAD).unwrap();
    let ahead = |time: u64| time.abs_diff(now() + 7200) <= 5;
    assert!(ahead(member_time()), "{}", member_time());
    // The skew survives a restart of the host and of etcd, and does not harm the data.
    host.kill_all();
    host.start().unwrap();
    member.healthy().await;
    assert!(ahead(member_time()), "{}", member_time());

    host.skew_clock(-AHEAD).unwrap();
    assert!(member_time().abs_diff(now() - 7200) <= 5);
    host.skew_clock(0).unwrap();
    assert!(member_time().abs_diff(now()) <= 5);
}

/// Returns the machine's time in seconds since 1970.
fn now() -> u64 {
    let now = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    now.unwrap().as_secs()
}

/// Returns the time in the `Date` header of etcd's answers, as any client on the network sees it.
fn date_of_member(host: &Host) -> u64 {
    let script = "exec 3<>/dev/tcp/127.0.0.1/2381; \
        printf 'GET /health HTTP/1.0\\r\\n\\r\\n' >&3; cat <&3";
    let response = host.run(&["bash", "-c", script]).unwrap().stdout;
    let date = response
        .lines()
        .find_map(|line| line.strip_prefix("Date: "))
        .unwrap_or_else(|| panic!("no date in {response:?}"));
    let seconds = run(std::process::Command::new("date").args(["+%s", "--date", date])).unwrap();
    seconds.stdout.trim().parse().unwrap()
}
