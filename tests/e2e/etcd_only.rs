//! `init` and `apply` make an etcd without Kubernetes on hosts that have neither etcd nor its user.

use etcdha_examples::fields::Kind;
use etcdha_testbed::{BedConfig, Binaries, EtcdRelease, Host, HostConfig, capture, wait};

use crate::every_command::{midway, next_backup};
use crate::guide::words;
use crate::kubernetes::masters::Masters;
use crate::member_add::run::StepEvent;
use crate::support::{PROGRAM, TIMEOUT, json};
use crate::takeover::fixture::{assert_has, edit, etcdha, shell};
use crate::three_masters::fields::try_each_field;
use crate::three_masters::hand_back::assert_has_no_etcdha;

const APPLY: &str = "apply --yes --install-etcd etcd";
const RESTORE: &str = "restore backups/ --identity backup.key --yes";
const NAMES: [&str; 3] = ["e1", "e2", "e3"];

/// Leaves a host as a new installation of its system would.
const REINSTALL: &str = "systemctl disable --now etcd
    systemctl disable --now etcdha-snapshot.timer || true
    rm -rf /etc/systemd/system/etcdha-* /etc/etcdha /usr/local/bin/etcdha /var/backups/etcd
    rm -r /var/lib/etcd /etc/etcd /etc/systemd/system/etcd.service /usr/local/bin/etcd
    rm -rf /var/lib/etcdha
    systemctl daemon-reload; userdel etcd";

/// Boots the hosts, and gives the operator etcd and etcdctl as a download would.
pub(crate) fn empty_hosts(names: &[&str]) -> Masters {
    let configs = names.iter().map(|name| HostConfig::workstation(name));
    let hosts = Masters::booted(configs.fold(BedConfig::new(PROGRAM), BedConfig::host));
    let binaries = Binaries::find();
    let etcd = binaries.etcd(EtcdRelease::V3_5).unwrap();
    let etcdctl = binaries.etcdctl(EtcdRelease::V3_5).unwrap();
    std::fs::copy(etcd, hosts.file("etcd")).unwrap();
    std::fs::copy(etcdctl, hosts.file("etcdctl")).unwrap();
    let destinations = Vec::from_iter(
        names[..3]
            .iter()
            .map(|it| hosts.host(it).address().to_string()),
    );
    let said = etcdha(&hosts, 0, &format!("init {}", destinations.join(" ")));
    assert_has(&said, "3 members, external.");
    assert_has(&said, "Next: etcdha apply --install-etcd ./etcd");
    hosts
}

/// Runs the command that ends etcdha's output, with another request in place of its own.
fn follow(hosts: &Masters, output: &str, request: &str) -> String {
    let line = output
        .lines()
        .last()
        .unwrap()
        .replace("endpoint health", request);
    let mut shell = hosts.operator().command("sh");
    let script = format!("PATH=$PWD:$PATH; {line}");
    let ended = capture(shell.args(["-c", &script])).unwrap();
    assert!(ended.status.success(), "{line}\n{ended:?}");
    ended.stdout + &ended.stderr
}

fn assert_tolerates_a_failure(hosts: &Masters) {
    assert_has(&etcdha(hosts, 0, "status"), "tolerates 1 failure");
    assert_has(&etcdha(hosts, 0, APPLY), "Nothing to do");
    hosts.assert_works();
}

fn assert_saves_encrypted_backups(hosts: &Masters) {
    for name in NAMES {
        let script = "systemctl is-active etcdha-snapshot.timer; ls /var/backups/etcd/*.age";
        shell(hosts.host(name), script);
    }
    // The key is found beside the cluster file.
    let verified = etcdha(hosts, 0, "snapshot verify");
    assert_has(&verified, "Can be restored");
}

fn user_of_etcd(host: &Host) -> String {
    host.check(&["ps", "-o", "user=", "-C", "etcd"])
        .unwrap()
        .stdout
}

#[test]
fn three_empty_hosts_become_a_cluster_that_outlives_the_host_of_its_ca() {
    let hosts = &empty_hosts(&["e1", "e2", "e3", "e4"]);
    let refusal = etcdha(hosts, 3, "apply --yes");
    assert_has(&refusal, "[program-missing]");
    assert_has(&refusal, "--install-etcd");
    assert!(!hosts.host("e1").path("/etc/etcd").exists());
    assert_has(&etcdha(hosts, 5, "node check e1"), "N018");

    let created = hosts
        .run_expecting(0, &Vec::from_iter(APPLY.split(' ')))
        .stdout;
    let health = follow(hosts, &created, "endpoint health");
    assert_eq!(health.matches("is healthy").count(), 3, "{health}");
    assert_eq!(user_of_etcd(hosts.host("e2")), "etcd\n");
    assert_tolerates_a_failure(hosts);
    assert_saves_encrypted_backups(hosts);
    // The copies of the CA's key are meant to be there.
    assert_has(&etcdha(hosts, 0, "certs check"), "Nothing is wrong");

    let client = ["certs", "gen", "--client", "billing"];
    follow(
        hosts,
        &hosts.run_expecting(0, &client).stdout,
        "put word first",
    );

    edit(
        hosts,
        "etcdha.yaml",
        "\n  extraArgs: [",
        "\n  extraArgs: [{name: max-wals, value: '7'}, ",
    );
    etcdha(hosts, 0, "apply --yes");
    shell(
        hosts.host("e3"),
        "grep -az ETCD_MAX_WALS=7 /proc/$(pgrep -x etcd)/environ",
    );

    hosts.host("e1").kill_all();
    edit(
        hosts,
        "etcdha.yaml",
        "- name: e1\n",
        "- name: e1\n    state: absent\n",
    );
    etcdha(hosts, 0, "apply --yes --allow-quorum-risk");
    let e4 = hosts.host("e4").address();
    let add = format!("member add e4={e4} --install-etcd etcd --yes");
    etcdha(hosts, 0, &add);
    shell(
        hosts.host("e4"),
        "systemctl is-active etcdha-snapshot.timer && ls /var/backups/etcd/*.db.age",
    );
    assert_tolerates_a_failure(hosts);
    let read = follow(hosts, &hosts.run_expecting(0, &client).stdout, "get word");
    assert_eq!(read, "word\nfirst\n");

    let issued = hosts.run_expecting(0, &client).stdout;
    for request in [
        "user add root:hush",
        "user grant-role root root",
        "auth enable",
    ] {
        follow(hosts, &issued, request);
    }
    let discover = format!("discover {e4} -c again.yaml --user root:hush");
    assert_has(&etcdha(hosts, 0, &discover), "reaches 3 of 3 members");
}

/// Runs a command while each member has a watch. A single one might be the leader's, which ends by
/// itself when the followers have stopped.
fn while_watched(hosts: &Masters, client: &str, command: &str) {
    let urls = NAMES.map(|name| format!("https://{}:2379", hosts.host(name).address()));
    assert_has(client, &urls.join(","));
    for (name, url) in NAMES.iter().zip(&urls) {
        let watch = format!("watch sign >{name}.watched 2>&1 & echo $! >{name}.watcher");
        follow(hosts, &client.replace(&urls.join(","), url), &watch);
    }
    wait::until_true("the watches to see a write", TIMEOUT, || {
        follow(hosts, client, "put sign seen");
        let read = |name| std::fs::read_to_string(hosts.file(&format!("{name}.watched")));
        NAMES
            .iter()
            .all(|name| read(name).is_ok_and(|it| it.contains("seen")))
    })
    .unwrap();
    etcdha(hosts, 0, command);
    let mut shell = hosts.operator().command("sh");
    capture(shell.args(["-c", "kill $(cat *.watcher); rm *.watched"])).unwrap();
}

#[test]
fn a_restart_and_a_restore_do_not_wait_for_watches_and_lose_no_write() {
    let hosts = &empty_hosts(&NAMES);
    // Older releases end their watches at once.
    std::fs::copy(Binaries::find().new_etcd().unwrap(), hosts.file("etcd")).unwrap();
    etcdha(hosts, 0, APPLY);
    let client = &hosts
        .run_expecting(0, &["certs", "gen", "--client", "app"])
        .stdout;
    let kills = || {
        let of = |name| {
            hosts
                .host(name)
                .check(&["journalctl", "--unit=etcd"])
                .unwrap()
                .stdout
        };
        NAMES.map(of).concat().matches("status=9/KILL").count()
    };
    follow(hosts, client, "put word first");
    while_watched(hosts, client, "member restart --yes");
    let after_restart = kills();
    assert!(after_restart > 0);
    assert_eq!(follow(hosts, client, "get word"), "word\nfirst\n");

    etcdha(hosts, 0, "snapshot save saved.db");
    follow(hosts, client, "put word second");
    while_watched(hosts, client, "restore saved.db --replace-running --yes");
    assert!(kills() > after_restart);
    assert_eq!(follow(hosts, client, "get word"), "word\nfirst\n");
    assert_has(&etcdha(hosts, 0, "status"), "tolerates 1 failure");

    let script = "cd /etc/systemd/system; mkdir -p etcd.service.d
                  printf '[Unit]\\nOnFailure=alarm.service\\n' >etcd.service.d/alarm.conf
                  systemctl daemon-reload";
    for name in NAMES {
        hosts.host(name).check(&["sh", "-ec", script]).unwrap();
    }
    let before = kills();
    while_watched(hosts, client, "member restart --yes");
    assert_eq!(kills(), before);
}

/// Kills the command in each step that it has not reached before, until one run ends by itself.
fn kill_in_every_step(hosts: &Masters, command: &str) {
    let arguments = Vec::from_iter(command.split(' ').chain(["--verbose"]));
    let mut seen = std::collections::BTreeSet::new();
    loop {
        let mut run = hosts.start(&arguments);
        let mut events = std::iter::from_fn(|| run.next());
        let is_new = |event: StepEvent| matches!(event, StepEvent::Started(step) if seen.insert(step.clone()));
        if !events.any(is_new) {
            let (status, text) = run.end();
            assert!(status.success(), "{text}\nafter kills in {seen:#?}");
            break;
        }
        run.kill();
    }
    assert!(seen.len() > 15, "{seen:?}");
}

fn reinstall_all(hosts: &Masters) {
    for name in NAMES {
        shell(hosts.host(name), REINSTALL);
    }
}

/// Creates the cluster, writes a key and saves a complete backup. Returns the output that ends with
/// a client's command.
fn create_and_back_up(hosts: &Masters) -> String {
    etcdha(hosts, 0, APPLY);
    let client = ["certs", "gen", "--client", "billing"];
    let issued = hosts.run_expecting(0, &client).stdout;
    follow(hosts, &issued, "put word first");
    hosts.record_writes();
    let key = json(&etcdha(hosts, 0, "snapshot keygen backup.key -o json"));
    let recipient = key["recipient"].as_str().unwrap();
    let save = format!("snapshot save backups/ --recipient {recipient}");
    etcdha(hosts, 0, &save);
    issued
}

#[test]
fn a_creation_that_is_killed_in_every_step_is_finished_by_the_same_command() {
    let hosts = &empty_hosts(&NAMES);
    kill_in_every_step(hosts, APPLY);
    assert_tolerates_a_failure(hosts);
}

#[test]
fn a_restore_onto_reinstalled_hosts_that_is_killed_in_every_step_is_finished() {
    let hosts = &empty_hosts(&NAMES);
    let issued = create_and_back_up(hosts);
    reinstall_all(hosts);
    kill_in_every_step(hosts, &format!("{RESTORE} --install-etcd etcd"));
    assert_eq!(follow(hosts, &issued, "get word"), "word\nfirst\n");
    assert_tolerates_a_failure(hosts);
}

#[test]
fn the_scheduled_backup_of_a_waiting_rotation_rebuilds_the_cluster_with_only_its_key() {
    let hosts = &empty_hosts(&NAMES);
    etcdha(hosts, 0, APPLY);
    let issued = hosts.run_expecting(0, &words("certs gen --client billing"));
    follow(hosts, &issued.stdout, "put word first");
    hosts.record_writes();
    let client = |script: &str| {
        hosts
            .operator()
            .command("sh")
            .args(["-ec", script])
            .status()
    };
    assert!(client("cp -r pki/clients/billing old").unwrap().success());
    etcdha(hosts, 5, "certs rotate etcd-ca --yes");
    assert!(next_backup::save(hosts.host("e2")).unwrap());
    let mut copy = std::process::Command::new("sh");
    copy.args(["-ec", r#"cp -r "$0" "$1"; chown -R --reference "$2" "$1""#]);
    copy.arg(hosts.host("e2").path("/var/backups/etcd"));
    copy.args([hosts.file("backups"), hosts.file("backup.key")]);
    assert!(copy.status().unwrap().success());

    reinstall_all(hosts);
    assert!(
        client("rm -r etcdha.yaml .local/state/etcdha")
            .unwrap()
            .success()
    );
    etcdha(hosts, 0, &format!("{RESTORE} --install-etcd etcd"));
    let with_old_files = issued.stdout.replace("pki/clients/billing", "old");
    for command in [&issued.stdout, &with_old_files] {
        assert_eq!(follow(hosts, command, "get word"), "word\nfirst\n");
    }
    etcdha(hosts, 0, "certs rotate etcd-ca --yes --allow-other-clients");
    assert_eq!(follow(hosts, &issued.stdout, "get word"), "word\nfirst\n");
    assert_tolerates_a_failure(hosts);
}

fn assert_trusts_one_ca(host: &Host) {
    let script =
        "cd /etc/etcd/pki/etcd; test ! -e ca-rotation.pem; test $(grep -c BEGIN ca.crt) = 1";
    shell(host, script);
}

/// The member e2 has only a copy of the CA.
fn rebuild_from_each_moment(flags: &str, moments: usize) {
    let hosts = &empty_hosts(&NAMES);
    etcdha(hosts, 0, APPLY);
    hosts.record_writes();
    let rotate = "certs rotate etcd-ca --yes";
    let backups = midway::backups_during(hosts, "e2", 0, &format!("{rotate}{flags}"));
    assert_eq!(backups.len(), moments);
    for backup in backups {
        println!("the backup after: {}", backup.step);
        reinstall_all(hosts);
        let restore = format!("{} --install-etcd etcd --yes", backup.restore());
        assert_has(&etcdha(hosts, 0, &restore), "signed by the cluster's");
        hosts.assert_works();
        let rotation = "/etc/etcd/pki/etcd/ca-rotation.pem";
        if hosts.host("e1").path(rotation).exists() {
            etcdha(hosts, 0, rotate);
        }
        for name in NAMES {
            assert_trusts_one_ca(hosts.host(name));
        }
    }
    assert_tolerates_a_failure(hosts);
}

#[test]
fn a_backup_from_each_moment_of_a_rotation_rebuilds_the_cluster() {
    rebuild_from_each_moment("", 7);
}

#[test]
fn a_backup_from_each_moment_of_the_first_of_two_runs_rebuilds_the_cluster() {
    rebuild_from_each_moment(" --keep-old", 4);
}

#[test]
fn a_waiting_rotation_takes_a_new_member_and_outlives_the_host_of_its_ca() {
    let hosts = &empty_hosts(&["e1", "e2", "e3", "e4"]);
    etcdha(hosts, 0, APPLY);
    let issued = hosts.run_expecting(0, &words("certs gen --client billing"));
    let mut copy = hosts.operator().command("cp");
    let copied = copy.args(["-r", "pki/clients/billing", "old"]).status();
    assert!(copied.unwrap().success());
    etcdha(hosts, 5, "certs rotate etcd-ca --yes");

    let [e1, e4] = ["e1", "e4"].map(|name| hosts.host(name).address());
    let add = format!("member add e4={e4} --install-etcd etcd --yes");
    etcdha(hosts, 0, &add);
    let old_client = (issued.stdout.replace("pki/clients/billing", "old"))
        .replace(&format!("//{e1}:"), &format!("//{e4}:"));
    let health = follow(hosts, &old_client, "endpoint health");
    assert_has(&health, &format!("//{e4}:2379 is healthy"));

    hosts.host("e1").power_off().unwrap();
    etcdha(hosts, 0, "member remove e1 --yes");
    etcdha(hosts, 0, "certs rotate etcd-ca --yes");
    for name in ["e2", "e3", "e4"] {
        assert_trusts_one_ca(hosts.host(name));
    }
    hosts.assert_works();
}

#[test]
fn a_plain_etcd_that_is_handed_back_runs_without_etcdha() {
    let hosts = &empty_hosts(&NAMES);
    etcdha(hosts, 0, APPLY);
    hosts.record_writes();
    assert_has(
        &etcdha(hosts, 3, "node clean --hand-back e1:6443 --yes"),
        "no Kubernetes",
    );
    let hand_back = "node clean --hand-back --yes";
    let file = std::fs::read_to_string(hosts.file("etcdha.yaml")).unwrap();
    let entry = regex::Regex::new(r"  - name: e3\n(    .*\n)+").unwrap();
    edit(
        hosts,
        "etcdha.yaml",
        entry.find(&file).unwrap().as_str(),
        "",
    );
    assert_has(
        &etcdha(hosts, 3, hand_back),
        "e3 is not in the cluster file",
    );
    hosts.operator().write("etcdha.yaml", &file).unwrap();
    shell(hosts.host("e3"), "systemctl stop ssh");
    assert_has(&etcdha(hosts, 3, hand_back), "e3 can't be reached");
    shell(hosts.host("e3"), "systemctl start ssh");
    assert_saves_encrypted_backups(hosts);

    let mut run = hosts.start(&words(hand_back));
    run.wait_for(true, &[]);
    let second = etcdha(hosts, 3, "member restart --yes --state-dir second");
    assert_has(&second, "[locked]");
    let (status, text) = run.end();
    assert!(status.success(), "{text}");
    for name in NAMES {
        assert_has_no_etcdha(hosts.host(name));
    }
    hosts.assert_works_across_a_reboot();
}

#[test]
fn an_interrupted_change_does_not_let_reinstalled_hosts_start_an_empty_cluster() {
    let hosts = &empty_hosts(&NAMES);
    let issued = create_and_back_up(hosts);
    let setting = "\n  extraArgs: [{name: max-wals, value: '7'}, ";
    edit(hosts, "etcdha.yaml", "\n  extraArgs: [", setting);
    let mut change = hosts.start(&["apply", "--yes", "--verbose"]);
    change.wait_for(false, &["restart"]);
    change.kill();

    reinstall_all(hosts);
    assert_has(&etcdha(hosts, 3, APPLY), "etcdha restore BACKUP");
    assert!(!hosts.host("e1").path("/etc/etcd").exists());
    let restore = format!("{RESTORE} --install-etcd etcd");
    assert_has(&etcdha(hosts, 3, &restore), "etcdha abandon");
    etcdha(hosts, 0, "abandon --yes");
    etcdha(hosts, 0, &restore);
    assert_eq!(follow(hosts, &issued, "get word"), "word\nfirst\n");
    hosts.assert_works();
}

#[test]
fn a_reinstalled_host_joins_again_and_lost_data_is_never_replaced_by_an_empty_cluster() {
    let hosts = &empty_hosts(&NAMES);
    etcdha(hosts, 0, APPLY);
    shell(hosts.host("e1"), REINSTALL);
    etcdha(hosts, 0, APPLY);
    assert_tolerates_a_failure(hosts);

    etcdha(hosts, 0, "snapshot save backups/");
    for name in NAMES {
        shell(
            hosts.host(name),
            "systemctl stop etcd; rm -r /var/lib/etcd/member",
        );
    }
    assert_has(&etcdha(hosts, 3, APPLY), "etcdha restore");
    etcdha(hosts, 0, RESTORE);
    assert_tolerates_a_failure(hosts);
}

#[test]
fn hosts_that_were_all_reinstalled_get_their_backup_or_on_request_an_empty_cluster() {
    let hosts = &empty_hosts(&NAMES);
    let issued = create_and_back_up(hosts);

    reinstall_all(hosts);
    assert_has(&etcdha(hosts, 3, APPLY), "etcdha restore BACKUP");
    assert_has(&etcdha(hosts, 3, RESTORE), "--install-etcd");
    assert!(!hosts.host("e1").path("/etc/etcd").exists());
    etcdha(hosts, 0, &format!("{RESTORE} --install-etcd etcd"));
    assert_eq!(follow(hosts, &issued, "get word"), "word\nfirst\n");
    assert_tolerates_a_failure(hosts);
    assert_saves_encrypted_backups(hosts);
    for host in NAMES.map(|name| hosts.host(name)) {
        assert_eq!(user_of_etcd(host), "etcd\n");
        assert!(host.path("/etc/etcd/pki/etcd/ca.key").exists());
    }

    reinstall_all(hosts);
    assert_has(&etcdha(hosts, 3, APPLY), "delete pki.ca");
    let file = std::fs::read_to_string(hosts.file("etcdha.yaml")).unwrap();
    let is_ca = |line: &&str| line.starts_with("  ca: {");
    edit(hosts, "etcdha.yaml", file.lines().find(is_ca).unwrap(), "");
    let created = hosts.run_expecting(0, &Vec::from_iter(APPLY.split(' ')));
    assert_eq!(follow(hosts, &created.stdout, "get word"), "");
    assert_has(&hosts.what_fails(), "is lost on e1");
    hosts.forget_writes();
    hosts.assert_works_across_a_reboot();
}

#[test]
fn the_same_restore_keeps_the_latest_write_whatever_is_lost() {
    let hosts = &empty_hosts(&NAMES);
    let issued = create_and_back_up(hosts);
    let on_all = |script: &str| NAMES.map(|name| shell(hosts.host(name), script));
    let lose_quorum = || {
        on_all("systemctl stop etcd");
        for name in ["e1", "e3"] {
            shell(hosts.host(name), "rm -r /var/lib/etcd/member");
        }
    };
    let e2 = hosts.host("e2");
    follow(hosts, &issued, "put word later");

    on_all("systemctl stop etcd");
    assert_has(&etcdha(hosts, 3, RESTORE), "start etcd on e1, e2, e3");
    on_all("systemctl start --no-block etcd");
    follow(
        hosts,
        &issued,
        "--command-timeout 60s --dial-timeout 60s get word",
    );

    shell(e2, "systemctl stop etcd; rm /etc/etcd/pki/etcd/peer.*");
    assert_has(&etcdha(hosts, 0, RESTORE), "The files of e2 are back");

    shell(
        hosts.host("e3"),
        "systemctl stop etcd; rm -r /var/lib/etcd/member",
    );
    assert_has(&etcdha(hosts, 3, RESTORE), "fix: etcdha member replace e3");
    etcdha(hosts, 0, "member replace e3 --yes");

    lose_quorum();
    shell(e2, "mkdir /srv/moved; mv /var/lib/etcd/member /srv/moved");
    let advice = "put /srv/moved/member in the place of /var/lib/etcd/member";
    for (code, command) in [(3, RESTORE), (3, "recover --yes")] {
        assert_has(&etcdha(hosts, code, command), advice);
    }
    assert_has(&etcdha(hosts, 5, "doctor"), advice);
    shell(e2, "mv /srv/moved/member /var/lib/etcd");
    kill_in_every_step(hosts, RESTORE);
    assert_eq!(follow(hosts, &issued, "get word"), "word\nlater\n");

    // The only disk that is left is a copy from before the last backup.
    shell(
        e2,
        "systemctl stop etcd; cp -a /var/lib/etcd/member /root; systemctl start etcd",
    );
    follow(hosts, &issued, "put word last");
    etcdha(hosts, 0, "snapshot save backups/");
    lose_quorum();
    shell(
        e2,
        "rm -r /var/lib/etcd/member; mv /root/member /var/lib/etcd",
    );
    assert_has(
        &etcdha(hosts, 0, RESTORE),
        "because the disks end at revision",
    );
    assert_eq!(follow(hosts, &issued, "get word"), "word\nlast\n");
    assert_tolerates_a_failure(hosts);
}

#[test]
fn of_two_operators_who_create_the_cluster_at_once_one_is_refused() {
    let hosts = &empty_hosts(&NAMES);
    let file = std::fs::read_to_string(hosts.file("etcdha.yaml")).unwrap();
    hosts.operator().write("second.yaml", &file).unwrap();
    let mut first = hosts.start(&Vec::from_iter(APPLY.split(' ').chain(["--verbose"])));
    let mut events = std::iter::from_fn(|| first.next());
    assert!(events.any(|event| matches!(event, StepEvent::Started(_))));
    let second = format!("{APPLY} --config second.yaml --state-dir second");
    assert_has(&etcdha(hosts, 3, &second), "[locked]");
    let (status, text) = first.end();
    assert!(status.success(), "{text}");
    assert_tolerates_a_failure(hosts);
}

/// Each command finds a member without its certificates, or replaces them anyway. A member that can't
/// read its files fails only at its next start, so the test looks after every command.
#[test]
fn every_command_that_writes_a_members_files_leaves_them_readable_for_etcd() {
    let hosts = &empty_hosts(&["e1", "e2", "e3", "e4"]);
    let e4 = hosts.host("e4").address();
    let key = json(&etcdha(hosts, 0, "snapshot keygen backup.key -o json"));
    let recipient = key["recipient"].as_str().unwrap();
    let save = format!("snapshot save backups/ --recipient {recipient}");
    let add = format!("member add e4={e4} --install-etcd etcd --yes");
    let delete = "cd /etc/etcd/pki/etcd; rm server.* peer.*";
    let stop_and_delete = format!("systemctl stop etcd; {delete}");
    let commands = [
        (APPLY, ""),
        (&save, ""),
        ("certs gen e2 --on hosts --yes", delete),
        ("certs gen --on hosts --force --yes", ""),
        ("certs renew --new-key --yes", ""),
        (
            "restore backups/ --identity backup.key --files-only --yes",
            delete,
        ),
        ("member replace e2 --yes", &stop_and_delete),
        ("certs renew-ca --validity 20y --yes", ""),
        ("certs rotate etcd-ca --yes", ""),
        (
            "restore backups/ --identity backup.key --at latest --replace-running --yes",
            "",
        ),
        (&add, ""),
    ];
    let read_all = "for file in $(grep -o '/etc/etcd/[^\"]*' /etc/etcd/etcd.env); do
            runuser -u etcd -- cat $file >/dev/null
        done
        test -z \"$(find /var/lib/etcd/member ! -user etcd)\"";
    for (command, damage) in commands {
        shell(hosts.host("e2"), damage);
        etcdha(hosts, 0, command);
        let names = NAMES.into_iter().chain((command == add).then_some("e4"));
        for host in names.map(|name| hosts.host(name)) {
            let checked = host.check(&["sh", "-ec", read_all]);
            checked.unwrap_or_else(|error| panic!("after {command}: {error:#}"));
        }
    }
    etcdha(hosts, 0, "member restart --yes");
    hosts.assert_works();
}

#[test]
fn a_field_that_is_not_applied_is_refused_by_name_or_has_no_effect() {
    let hosts = &empty_hosts(&NAMES);
    // Backups carry the cluster file, so with them every edit has an effect.
    let file = std::fs::read_to_string(hosts.file("etcdha.yaml")).unwrap();
    let (without_backups, _) = file.split_once("\nbackup:").unwrap();
    hosts
        .operator()
        .write("etcdha.yaml", without_backups)
        .unwrap();
    etcdha(hosts, 0, APPLY);
    try_each_field(hosts, Kind::PlainEtcd);
}
