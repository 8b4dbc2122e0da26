//! Twenty seeded cases of disk loss: members lag by different amounts, logs are torn, and one or
//! two disks are left.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::time::Duration;

use etcdha_model::Sha256;
use etcdha_testbed::{Host, Writer, WriterConfig};

use super::{NAMES, recover};
use crate::cluster::Cluster;
use crate::support::{TIMEOUT, written_keys};

/// Opens a member's only WAL segment, and returns it with its records.
pub(super) fn log(host: &Host) -> (File, Vec<u8>) {
    let path = host.path("/var/lib/etcd/member/wal/0000000000000000-0000000000000000.wal");
    let file = File::options().read(true).write(true).open(path).unwrap();
    // etcd truncates a torn log when it repairs it.
    file.set_len(64_000_000).unwrap();
    let mut bytes = vec![0; 4 << 20];
    file.read_exact_at(&mut bytes, 0).unwrap();
    let mut end = 0;
    // A frame header: seven bytes of length, and one that gives the padding.
    while let frame @ 1.. = usize::from_le_bytes(bytes[end..end + 8].try_into().unwrap()) {
        end += 8 + (frame & ((1 << 56) - 1)) + (frame >> 56 & 7);
    }
    bytes.truncate(end);
    (file, bytes)
}

/// Simulates a power failure after only the first sectors of a long record reached the disk.
fn tear(file: &File, end: usize, sectors: u8) {
    let mut torn = 4096u64.to_le_bytes().to_vec();
    // Type entry, a checksum, and the length of its data.
    torn.extend([0x08, 0x02, 0x10, 0x01, 0x1a, 0xf9, 0x1f]);
    torn.resize(
        (end + 16).next_multiple_of(512) + usize::from(sectors) * 512 - end,
        0x55,
    );
    file.write_all_at(&torn, end as u64).unwrap();
}

/// Kills the members one after the other while a client writes. Returns the acknowledged keys.
async fn kill_in_order(
    cluster: &Cluster,
    order: [&str; 3],
    seed: u8,
    random: &[u8],
) -> Vec<String> {
    let leader = order[1 + usize::from(random[1] % 2)];
    cluster.run_expecting(0, &["member", "move-leader", leader, "--yes"]);
    let mut config = WriterConfig::new(cluster.endpoints(&[leader]), Some(cluster.tls.clone()));
    (config.prefix, config.rate) = (format!("/testbed/seed-{seed}/"), 500);
    let writer = Writer::start(config).await.unwrap();
    cluster.host(order[0]).kill_all();
    writer
        .wait_for(5 + usize::from(random[2]), TIMEOUT)
        .await
        .unwrap();
    cluster.host(order[1]).kill_all();
    tokio::time::sleep(Duration::from_millis(random[3].into())).await;
    cluster.host(order[2]).kill_all();
    writer
        .stop()
        .acked
        .into_iter()
        .map(|write| write.key)
        .collect()
}

/// Recovers from these disks alone. Returns etcdha's output and the keys in its snapshot.
fn recover_from(cluster: &Cluster, left: &[&str], file: &str) -> (String, BTreeSet<String>) {
    let move_lost = |from: &str, to: &str| {
        for name in NAMES.into_iter().filter(|name| !left.contains(name)) {
            fs::rename(cluster.host(name).path(from), cluster.host(name).path(to)).unwrap();
        }
    };
    move_lost("/var/lib/etcd/member", "/lost");
    let output = recover(cluster, 0, &[file, "--save-only", "-o", "json"]);
    move_lost("/lost", "/var/lib/etcd/member");
    (
        output,
        written_keys(&fs::read(cluster.dir.join(file)).unwrap()),
    )
}

pub(super) async fn run_all(cluster: &Cluster) {
    let mut acked = BTreeSet::new();
    for seed in 0..4 {
        let random = Sha256::digest([seed]);
        let mut order = NAMES;
        order.rotate_left(usize::from(random[0] % 3));
        acked.extend(kill_in_order(cluster, order, seed, &random).await);
        let logs = order.map(|name| log(cluster.host(name)));
        let (file, records) = &logs[usize::from(seed % 3)];
        tear(file, records.len(), random[4] % 4);
        for (number, left) in [&[0][..], &[1], &[2], &[0, 1], &[0, 2]]
            .into_iter()
            .enumerate()
        {
            let names: Vec<_> = left.iter().map(|at| order[*at]).collect();
            let (output, rescued) = recover_from(cluster, &names, &format!("{seed}-{number}.db"));
            let case = format!("seed {seed}, {names:?} left: {output}");
            let on_disks: BTreeSet<_> = left
                .iter()
                .flat_map(|at| written_keys(&logs[*at].1))
                .collect();
            assert!((&on_disks & &acked).is_subset(&rescued), "{case}");
            // Only the first member to die lacks writes, which can't be known from one disk.
            assert_eq!(acked.is_subset(&rescued), left != [0], "{case}");
            assert_eq!(
                output.contains("Every acknowledged write is in it"),
                left.len() == 2,
                "{case}"
            );
            assert_eq!(output.contains("may be missing"), left.len() == 1, "{case}");
            let field = format!("\"complete\": {}", left.len() == 2);
            assert!(output.contains(&field), "{case}");
        }
        for name in NAMES {
            cluster.host(name).start().unwrap();
        }
        cluster.wait_healthy();
    }
}
