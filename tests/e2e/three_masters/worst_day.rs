//! The growth of etcd and then three disasters, with the commands that the documents print.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::Instant;

use etcdha_testbed::{Host, Output, wait};

use super::NAMES;
use super::restore::{create, has};
use crate::guide::{Guide, words};
use crate::kubernetes::masters::{Masters, READY};

/// Returns how long the API was down in each disaster, counted from the operator's command.
pub(super) fn run() -> String {
    let masters = &Masters::initialized(&NAMES);
    main_job(masters);
    the_timer_saves(masters);
    let restore = damaged_data_is_restored(masters);
    let recover = one_good_disk_is_recovered(masters);
    let replace = an_emptied_first_master_is_replaced(masters);
    format!("restore: {restore} s, recover: {recover} s, replace: {replace} s")
}

/// Runs a command as a page prints it. Only the addresses and the login are the test's, and `--yes`
/// stands for the answer at the terminal.
fn follow(masters: &Masters, page: &Guide, command: &str) -> Output {
    let mut line = page.command(command).replace("root@", "admin@");
    for (number, name) in (11..).zip(NAMES) {
        let address = masters.host(name).address().to_string();
        line = line.replace(&format!("10.0.0.{number}"), &address);
    }
    let mut args = words(&line);
    let asks = ["add", "repoint", "restore", "recover", "replace"];
    if args.iter().take(2).any(|verb| asks.contains(verb)) {
        args.push("--yes");
    }
    masters.run_expecting(0, &args)
}

fn main_job(masters: &Masters) {
    let workers = [masters.host("m2"), masters.host("m3")];
    masters.join().workers(&workers).unwrap();
    let page =
        Guide::read("guides/nodes.md").section("Change only the etcd of a Kubernetes cluster");
    let guide = |command| follow(masters, &page, command);
    let manifest = masters.host("m1").manifest_path("kube-apiserver.yaml");
    let before = fs::read(&manifest).unwrap();
    guide("discover");
    let apiserver = || {
        let found = masters
            .host("m1")
            .check(&["pgrep", "-f", "^([^ ]*/)?kube-apiserver "]);
        found.unwrap().stdout
    };
    let first = apiserver();
    guide("member add");
    assert_ne!(apiserver(), first);
    assert_eq!(fs::read(&manifest).unwrap(), before);
    guide("etcd repoint");
    guide("status");
    masters.add_apiservers(&NAMES[1..]);
    masters.wait_healthy();
}

fn the_timer_saves(masters: &Masters) {
    let commands = Guide::read("guides/backups.md").commands("snapshot schedule install");
    let to_disks = commands.iter().find(|it| it.contains("/var/backups"));
    masters.run_expecting(0, &[words(to_disks.unwrap()), vec!["--yes"]].concat());
    for host in NAMES.map(|name| masters.host(name)) {
        host.check(&["systemctl", "is-active", "etcdha-snapshot.timer"])
            .unwrap();
        let saved = host.check(&["ls", "/var/backups/etcd"]).unwrap().stdout;
        assert!(saved.lines().any(|it| it.ends_with(".db")), "{saved}");
    }
}

fn overwrite_data(host: &Host) {
    overwrite(&host.path("/var/lib/etcd/member/snap/db"));
    let logs = fs::read_dir(host.path("/var/lib/etcd/member/wal")).unwrap();
    logs.for_each(|log| overwrite(&log.unwrap().path()));
}

fn damaged_data_is_restored(masters: &Masters) -> u64 {
    create(masters, "saved");
    follow(masters, &Guide::read("guides/backups.md"), "snapshot save");
    create(masters, "unsaved");
    power_cut(masters, &NAMES, |host| {
        overwrite_data(host);
    });
    let start = Instant::now();
    let page = &Guide::read("emergency/restore.md");
    follow(masters, page, "restore backups/");
    let took = served_by_all(masters, "saved", start);
    assert!(!has(masters, "m1", "unsaved"));
    follow(masters, page, "status");
    follow(masters, page, "snapshot save");
    took
}

fn one_good_disk_is_recovered(masters: &Masters) -> u64 {
    create(masters, "late");
    // A linearizable read through m2 proves that its member has the write.
    assert!(has(masters, "m2", "late"));
    power_cut(masters, &NAMES, |host| {
        if host.name() != "m2" {
            overwrite_data(host);
        }
    });
    let start = Instant::now();
    let output = follow(masters, &Guide::read("emergency/restore.md"), "recover").stderr;
    // The two lost disks were a majority, and may have had more.
    assert!(output.contains("may be missing"), "{output}");
    served_by_all(masters, "late", start)
}

fn an_emptied_first_master_is_replaced(masters: &Masters) -> u64 {
    create(masters, "kept");
    let m1 = masters.host("m1");
    power_cut(masters, &["m1"], |host| {
        fs::remove_dir_all(host.path("/var/lib/etcd/member")).unwrap();
        fs::remove_dir_all(host.path("/var/log/pods")).unwrap();
    });
    wait::until("m1's etcd to start, and to give up", READY, || {
        let grep = [
            "grep",
            "-rqE",
            r#""level":"(fatal|panic)""#,
            "/var/log/pods",
        ];
        m1.check(&grep)
    })
    .unwrap();
    let page = &Guide::read("emergency/members.md");
    let status = page.command("status");
    let output = masters.run_expecting(5, &words(&status)).stdout;
    assert!(output.contains("etcdha member replace m1"), "{output}");
    assert!(!output.contains("To stop"), "{output}");
    let start = Instant::now();
    follow(masters, page, "member replace");
    served_by_all(masters, "kept", start)
}

/// Switches hosts off, damages their disks, and returns when they have booted again.
fn power_cut(masters: &Masters, names: &[&str], damage: impl Fn(&Host)) {
    let hosts = || names.iter().map(|name| masters.host(name));
    hosts().for_each(|host| host.power_off().unwrap());
    hosts().for_each(&damage);
    hosts().for_each(|host| host.power_on().unwrap());
    // The hard case: the kubelet has started its pods, and has reached no apiserver.
    for host in hosts() {
        wait::until_true("the kubelet to start its pods", READY, || {
            host.check(&["pgrep", "kube-scheduler"]).is_ok()
        })
        .unwrap();
    }
}

fn overwrite(path: &Path) {
    let file = File::options().write(true).open(path).unwrap();
    file.write_all_at(&vec![0x5a; 1 << 20], 0).unwrap();
}

/// Checks that every master serves this object and that the cluster is healthy. Returns the seconds
/// from `start` until they all served.
fn served_by_all(masters: &Masters, object: &str, start: Instant) -> u64 {
    for name in NAMES {
        masters.kubectl(name).wait_ready(READY).unwrap();
        assert!(has(masters, name, object), "{object} on {name}");
    }
    let took = start.elapsed().as_secs();
    masters.wait_healthy();
    masters.assert_works();
    took
}
