//! The main job, run from a machine that has only ssh access to the hosts. Each runs Debian's sshd,
//! and on one of them the login is not root.

use std::fs::{self, Permissions};
use std::io::{BufReader, Read, Write};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;

use etcdha_testbed::etcd::{Acked, connect};
use etcdha_testbed::{
    Bed, BedConfig, EtcdRelease, HostConfig, Output, capture, require_tool, run, set_up_ssh, wait,
};
use serde_json::Value;

use crate::cluster::Cluster;
use crate::member_add::run::Run;
use crate::support::{PROGRAM, TIMEOUT};

const NAMES: [&str; 3] = ["m1", "m2", "m3"];

/// The state directory. Each host keeps backups of replaced files here, so it is private on each.
/// The machine has one too.
const STATE: &str = "/var/tmp/etcdha-over-ssh";

/// The operator's group, which can reach only port 22 of any host.
const OPERATORS: u32 = 4321;

/// Emulates a firewall between a laptop and its masters.
const FIREWALL: &str = "table inet laptop { chain out { type filter hook output priority 0; \
    meta skgid 4321 oifname != lo tcp dport != 22 counter drop; }; }";

/// An `ssh` wrapper that records all its input and output.
const RECORDER: &str =
    "#!/bin/bash\ntee -a $0.record | $0.plain \"$@\" | tee -a $0.record\nexit ${PIPESTATUS[1]}\n";

/// Users besides root: one with a noisy shell and sudo, and one whose sudo requires a password and
/// a terminal.
const USERS: &str = r#"set -e
mkdir -p /run/keys
printf '#!/bin/sh\necho Welcome\nprintf "no end of line"\nexec /bin/sh "$@"\n' >/run/keys/noisy
chmod 755 /run/keys/noisy
echo ada:x:1234:1234::/:/run/keys/noisy >>/etc/passwd
echo 'ada:*:19000::::::' >>/etc/shadow
echo 'ada ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/ada
echo bob:x:1235:1235::/:/bin/sh >>/etc/passwd
echo "bob:$(openssl passwd -6 open-sesame):19000::::::" >>/etc/shadow
printf 'Defaults:bob requiretty\nbob ALL=(ALL) ALL\n' >/etc/sudoers.d/bob
chmod 440 /etc/sudoers.d/ada /etc/sudoers.d/bob
"#;

struct Fixture {
    cluster: Cluster,
    /// Holds the keys, ssh's configuration, and an `ssh` wrapper that uses it.
    home: PathBuf,
}

impl Fixture {
    async fn new() -> Self {
        require_tool("sudo", "sudo").unwrap();
        require_tool("nft", "nftables").unwrap();
        let host = |name| HostConfig::named(name).private(STATE);
        let hosts = BedConfig::new(PROGRAM);
        let hosts = NAMES.map(host).into_iter().fold(hosts, BedConfig::host);
        let cluster = Cluster::on(Bed::new(hosts).unwrap(), EtcdRelease::V3_5).await;
        run(Command::new("nft").arg(FIREWALL)).unwrap();
        let home = cluster.dir.join("home");
        fs::create_dir(&home).unwrap();
        let hosts = NAMES.map(|name| cluster.host(name));
        for host in hosts {
            let prepared = host.run(&["sh", "-c", USERS]).unwrap();
            assert!(prepared.status.success(), "{}", prepared.stderr);
        }
        set_up_ssh(&hosts, &home).unwrap();
        let file = |name| fs::read_to_string(home.join(name)).unwrap();
        // On one host the login is not root. In ssh's configuration, the first value wins.
        let mut config = file("config").replace("Host m3\n", "Host m3\n User ada\n");
        for host in hosts {
            let (name, address) = (host.name(), host.address());
            let alias = format!("Host bob-at-{name}\n User bob\n HostName {address}\n");
            config.insert_str(0, &format!("{alias} HostKeyAlias {name}\n"));
        }
        // One host's key is unknown.
        let known = file("known").replace("m1 ", "m1-as-it-was-called ");
        fs::write(home.join("config"), config).unwrap();
        fs::write(home.join("known"), known).unwrap();
        Self { cluster, home }
    }

    fn etcdha(&self, args: &[&str]) -> Command {
        let mut command = self.cluster.etcdha(args);
        let path = format!("{}:/usr/sbin:/usr/bin:/sbin:/bin", self.home.display());
        command.env("PATH", path).env("ETCDHA_STATE_DIR", STATE);
        command.gid(OPERATORS);
        command
    }

    fn run(&self, code: i32, args: &[&str]) -> Output {
        let output = capture(&mut self.etcdha(args)).unwrap();
        let printed = format!("{}{}", output.stdout, output.stderr);
        assert_eq!(
            output.status.code(),
            Some(code),
            "etcdha {args:?}\n{printed}"
        );
        assert!(
            !printed.contains("/run/etcdha"),
            "paths are those of the hosts:\n{printed}"
        );
        output
    }
}

/// Whether an etcdha agent still runs on any host.
fn has_agent(fixture: &Fixture) -> bool {
    let pgrep = ["pgrep", "--full", "node serve$"];
    let found = NAMES.map(|name| fixture.cluster.host(name).run(&pgrep).unwrap());
    found.iter().any(|found| found.status.success())
}

fn wait_for_no_agents(fixture: &Fixture) {
    wait::until_true("the agents to be gone", TIMEOUT, || !has_agent(fixture)).unwrap();
}

/// Without the firewall, the test would not show that everything goes through ssh.
fn a_firewall_is_in_the_way(fixture: &Fixture) {
    let url = fixture.cluster.endpoints(&["m1"]).remove(0);
    let mut ask = Command::new("curl");
    ask.args(["--silent", "--insecure", "--max-time", "1", &url]);
    let status = ask.gid(OPERATORS).status().unwrap();
    const TIMED_OUT: i32 = 28;
    assert_eq!(status.code(), Some(TIMED_OUT), "{url}");
}

/// Returns the cluster file.
fn a_new_machine_needs_one_command(fixture: &Fixture) -> String {
    let others = ["m2", "m3"]
        .map(|name| format!("--member={name}={}", fixture.cluster.host(name).address()));
    let unknown_host = fixture
        .run(1, &["certs", "check", "m1:/etc/kubernetes/pki"])
        .stderr;
    assert!(
        unknown_host.contains("Host key verification failed"),
        "{unknown_host}"
    );
    fixture.run(
        0,
        &["certs", "check", "m1:/etc/kubernetes/pki", "--accept-new"],
    );
    fixture.run(
        0,
        &[
            "discover",
            "m1",
            &others[0],
            &others[1],
            "--topology=stacked",
            "--force",
        ],
    );
    let text = fs::read_to_string(fixture.cluster.dir.join("etcdha.yaml")).unwrap();
    for line in [
        "    ssh: m1\n",
        "    ssh: m3\n",
        "key: m1:/etc/kubernetes/pki/etcd/ca.key}",
    ] {
        assert!(text.contains(line), "{line:?} is missing:\n{text}");
    }
    let checked = fixture
        .run(0, &["certs", "check", "m1:/etc/kubernetes/pki"])
        .stdout;
    assert!(checked.contains("m1:/etc/kubernetes/pki"), "{checked}");
    text
}

#[tokio::test(flavor = "multi_thread")]
async fn a_login_by_ssh_is_all_that_hosts_have_to_offer() {
    let fixture = Fixture::new().await;
    a_firewall_is_in_the_way(&fixture);
    let text = a_new_machine_needs_one_command(&fixture);
    // From here on, no program named `ssh` knows these hosts.
    fs::rename(fixture.home.join("ssh"), fixture.home.join("own-client")).unwrap();
    let client = "\nssh: {command: own-client}\n";
    fs::write(fixture.cluster.dir.join("etcdha.yaml"), text + client).unwrap();

    one_host_under_two_names_is_refused(&fixture);
    a_host_with_another_key_is_rejected(&fixture);
    a_lost_host_is_not_replaced_by_this_machine(&fixture);
    a_frozen_host_times_out(&fixture);
    let writer = fixture.cluster.writer().await;
    grow_while_connections_are_cut(&fixture);
    writer.wait_for(20, TIMEOUT).await.unwrap();
    let report = writer.stop();
    assert_eq!(report.failed, Vec::<String>::new(), "no write is refused");
    fixture.cluster.verify(&NAMES, &report.acked).await;
    fixture.run(0, &["certs", "check"]);
    fixture.run(0, &["member", "add", "m1", "--yes"]);
    fixture.run(0, &["status"]);
    private_keys_stay_where_they_are(&fixture);
    a_colleague_resumes_a_killed_run(&fixture);
    let login = fixture.cluster.host("m3").log("sshd");
    assert!(login.contains("Accepted publickey for ada"), "{login}");
    all_data_is_replaced(&fixture, &report.acked).await;
    wait_for_no_agents(&fixture);

    // A killed run leaves nothing that blocks the next one.
    let mut killed = fixture
        .etcdha(&["certs", "renew", "--dry-run"])
        .spawn()
        .unwrap();
    wait::until_true("an agent", TIMEOUT, || has_agent(&fixture)).unwrap();
    killed.kill().unwrap();
    killed.wait().unwrap();
    fixture.run(0, &["certs", "renew", "--yes"]);

    a_passphrase_is_asked_for_once(&fixture);
    ssh_may_want_a_password(&fixture);
    sudo_may_want_a_password_and_a_terminal(&fixture);
    hosts_are_left_as_they_were(&fixture);

    // One host is unreachable: `status` shows the others, and a command that needs it is refused.
    fixture.cluster.host("m3").stop_sshd().unwrap();
    let shown = fixture.run(5, &["status"]).stdout;
    assert!(
        shown.contains("m3 can't be reached") && shown.contains("tolerates 1 failure"),
        "{shown}"
    );
    let refused = fixture.run(3, &["certs", "renew", "m3", "--yes"]).stderr;
    assert!(
        refused.contains("ssh m3 failed") && refused.contains("Connection refused"),
        "{refused}"
    );
    // Nor is an unreachable CA host worked around: a new CA would be useless.
    fixture.cluster.host("m1").stop_sshd().unwrap();
    let refused = fixture.run(3, &["certs", "gen", "m2", "--yes"]).stderr;
    assert!(refused.contains("ssh m1 failed"), "{refused}");
    wait_for_no_agents(&fixture);
}

/// Whoever records the connection, as sudo may, gets neither existing nor newly generated keys.
fn private_keys_stay_where_they_are(fixture: &Fixture) {
    let client = fixture.home.join("own-client");
    let file = |extension| client.with_extension(extension);
    fs::rename(&client, file("plain")).unwrap();
    fs::write(&client, RECORDER).unwrap();
    fs::set_permissions(&client, Permissions::from_mode(0o755)).unwrap();
    let key = fixture
        .cluster
        .host("m2")
        .path("/etc/kubernetes/pki/etcd/server.key");
    let before = fs::read(&key).unwrap();
    fixture.run(0, &["certs", "renew", "m2", "--new-key", "--yes"]);
    assert_ne!(fs::read(&key).unwrap(), before);
    fixture.run(0, &["certs", "check"]);
    fixture.run(0, &["undo", "--yes"]);
    assert_eq!(fs::read(&key).unwrap(), before);
    let record = fs::read(file("record")).unwrap();
    let record = String::from_utf8_lossy(&record);
    // Only the agent's greeting is not encrypted.
    assert!(record.contains("\"protocol\""));
    assert!(!record.contains("-----BEGIN"));
    fs::rename(file("plain"), &client).unwrap();
}

/// Cuts the connection to a host; etcdha reconnects.
fn cut(fixture: &Fixture, host: &str) {
    let pattern = format!("{}/config .*-- {host} exec", fixture.home.display());
    // Sometimes there is no connection.
    capture(Command::new("pkill").args(["--full", &pattern])).unwrap();
}

/// A step in progress either finishes, or is rolled back and repeated by the next run.
fn grow_while_connections_are_cut(fixture: &Fixture) {
    const MOST_RUNS: usize = 6;
    let mut printed = Vec::new();
    for _ in 0..MOST_RUNS {
        let command = fixture.etcdha(&["member", "add", "m2", "m3", "--no-restart", "--yes"]);
        let mut growth = Run::of(command, TIMEOUT);
        if printed.is_empty() {
            growth.wait_for(false, &["write the CA certificate"]);
            somebody_else_has_to_wait(fixture);
        }
        // The next line comes when the next step begins or ends.
        let mut hosts = ["m2", "m3", "m1"].into_iter().cycle();
        while growth.next().is_some() {
            hosts.next().into_iter().for_each(|host| cut(fixture, host));
        }
        let (status, text) = growth.end();
        printed.push(text);
        if status.success() {
            return;
        }
    }
    panic!("{}", printed.join("\n\n"));
}

/// The host freezes in the middle of a growth. The run ends by itself, and the next one continues.
fn a_frozen_host_times_out(fixture: &Fixture) {
    let signal = |signal: &str| {
        for program in ["sshd", "node serve"] {
            let args = ["pkill", signal, "--full", program];
            fixture.cluster.host("m2").run(&args).unwrap();
        }
    };
    let command = fixture.etcdha(&["member", "add", "m2", "m3", "--yes", "--ssh-timeout=6s"]);
    let mut growth = Run::of(command, TIMEOUT);
    growth.wait_for(false, &["write the CA certificate"]);
    signal("-STOP");
    let (status, printed) = growth.end();
    signal("-CONT");
    assert_eq!(status.code(), Some(4), "{printed}");
    // An earlier run has left the CA certificate there.
    assert!(printed.contains("write 4 certificates on m2"), "{printed}");
}

/// Reconnecting is impossible. The changes on that host remain, and are reported as remaining.
fn a_lost_host_is_not_replaced_by_this_machine(fixture: &Fixture) {
    let (client, gone) = (fixture.home.join("own-client"), fixture.home.join("gone"));
    let command = fixture.etcdha(&["member", "add", "m2", "m3", "--yes"]);
    let mut growth = Run::of(command, TIMEOUT);
    growth.wait_for(false, &["write the CA certificate"]);
    fs::rename(&client, &gone).unwrap();
    cut(fixture, "m2");
    let (status, printed) = growth.end();
    fs::rename(&gone, &client).unwrap();
    for word in ["reach m2:/", "write the CA certificate on m2"] {
        assert!(printed.contains(word), "{status}: {printed}");
    }
}

/// This could be a man in the middle, so `--accept-new` does not apply.
fn a_host_with_another_key_is_rejected(fixture: &Fixture) {
    let file = fixture.home.join("known");
    let known = fs::read_to_string(&file).unwrap();
    let key = |name: &str| {
        let line = known.lines().find(|line| line.starts_with(name)).unwrap();
        line.split_once(' ').unwrap().1
    };
    fs::write(&file, known.replace(key("m2 "), key("m3 "))).unwrap();
    let args = ["certs", "renew", "m2", "--yes", "--accept-new"];
    let refused = fixture.run(3, &args).stderr;
    assert!(
        refused.contains("Host key verification failed"),
        "{refused}"
    );
    fs::write(&file, known).unwrap();
}

/// One host's files would be mistaken for the other's.
fn one_host_under_two_names_is_refused(fixture: &Fixture) {
    let file = fixture.cluster.dir.join("etcdha.yaml");
    let text = fs::read_to_string(&file).unwrap();
    let other = fixture.cluster.dir.join("one-host.yaml");
    fs::write(&other, text.replace("ssh: m3\n", "ssh: root@m2\n")).unwrap();
    let args = ["-c", "one-host.yaml", "certs", "renew", "m2", "m3", "--yes"];
    let refused = fixture.run(3, &args).stderr;
    assert!(refused.contains("[hosts-share-root]"), "{refused}");
}

/// A run on one machine is killed. Another machine, with its own directories, resumes it, and the
/// first one undoes that.
fn a_colleague_resumes_a_killed_run(fixture: &Fixture) {
    let other_machine = fixture.home.join("desk");
    fs::create_dir(&other_machine).unwrap();
    let file = fixture.cluster.dir.join("etcdha.yaml");
    fs::copy(&file, other_machine.join("own.yaml")).unwrap();
    let there = |args: &[&str]| {
        let plain = fixture.etcdha(args);
        let mut command = Command::new("unshare");
        let line = "hostname desk-of-ada; exec \"$@\"";
        command.args(["--uts", "sh", "-c", line, "sh"]);
        command.arg(plain.get_program()).args(["-c", "own.yaml"]);
        command.args(plain.get_args()).current_dir(&other_machine);
        let environment = plain.get_envs();
        command.envs(environment.filter_map(|(name, value)| Some((name, value?))));
        let output = capture(command.env("ETCDHA_STATE_DIR", other_machine.join("state"))).unwrap();
        assert!(output.status.success(), "{args:?}: {}", output.stderr);
        output.stderr
    };
    let certificate = |name: &str| {
        let pki = fixture.cluster.host(name).path("/etc/kubernetes/pki/etcd");
        fs::read(pki.join("server.crt")).unwrap()
    };
    let before = NAMES.map(certificate);
    let args = ["certs", "renew", "--new-key", "--yes"];
    let mut run = Run::of(fixture.etcdha(&args), TIMEOUT);
    run.wait_for(true, &["12 certificates"]);
    run.kill();
    let printed = there(&["resume", "--yes"]);
    assert!(printed.contains("etcdha certs renew"), "{printed}");
    let after = NAMES.map(certificate);
    assert!(after.iter().zip(&before).all(|(new, old)| new != old));
    // This machine knows about the other machine's run too.
    fixture.run(0, &["undo", "--yes"]);
    assert_ne!(NAMES.map(certificate), after);
}

/// From another machine, which knows nothing of this one's locks and receipts.
fn somebody_else_has_to_wait(fixture: &Fixture) {
    let other = fixture.cluster.dir.join("another-machine");
    let mut command = fixture.etcdha(&["certs", "renew", "m1", "--yes"]);
    let refused = capture(command.env("ETCDHA_STATE_DIR", &other)).unwrap();
    assert_eq!(refused.status.code(), Some(3), "{}", refused.stderr);
    for word in ["[locked]", "etcdha member add, pid ", ", since 2"] {
        assert!(refused.stderr.contains(word), "{}", refused.stderr);
    }
}

/// For users without a key: the password comes from a file.
fn ssh_may_want_a_password(fixture: &Fixture) {
    let file = fixture.home.join("password");
    let (key, away) = (fixture.home.join("login"), fixture.home.join("away"));
    fs::rename(&key, &away).unwrap();
    for (password, code) in [("open-sesame\n", 0), ("wrong", 1)] {
        fs::write(&file, password).unwrap();
        fs::set_permissions(&file, Permissions::from_mode(0o600)).unwrap();
        let mut command = fixture.etcdha(&["certs", "check", "bob-at-m2:/etc/kubernetes/pki"]);
        command.env("ETCDHA_SSH_PASSWORD_FILE", &file);
        let output = capture(command.env("ETCDHA_SUDO_PASSWORD_FILE", &file)).unwrap();
        assert_eq!(output.status.code(), Some(code), "{}", output.stderr);
        assert_eq!(code == 1, output.stderr.contains("Permission denied"));
        assert!(!output.stderr.contains("sesame"));
    }
    fs::rename(&away, &key).unwrap();
}

fn sudo_may_want_a_password_and_a_terminal(fixture: &Fixture) {
    let file = fixture.home.join("password");
    let check = |password: &str, code: i32| {
        fs::write(&file, password).unwrap();
        fs::set_permissions(&file, Permissions::from_mode(0o600)).unwrap();
        let mut command = fixture.etcdha(&["certs", "check", "bob-at-m2:/etc/kubernetes/pki"]);
        let output = capture(command.env("ETCDHA_SUDO_PASSWORD_FILE", &file)).unwrap();
        let printed = format!("{}{}", output.stdout, output.stderr);
        assert_eq!(output.status.code(), Some(code), "{printed}");
        printed
    };
    let printed = check("open-sesame\n", 0);
    assert!(
        printed.contains("bob-at-m2:/etc/kubernetes/pki"),
        "{printed}"
    );
    let refused = check("wrong", 1);
    assert!(refused.contains("sudo does not make it root"), "{refused}");
}

fn hosts_are_left_as_they_were(fixture: &Fixture) {
    let programs = |name: &str| {
        let found = fs::read_dir(fixture.cluster.host(name).path("/var/lib/etcdha/far"));
        found.map_or(0, Iterator::count)
    };
    assert_eq!(programs("m1"), 1);
    let cleaned = fixture.run(0, &["node", "clean"]).stdout;
    let line = |name| format!("{name}: the copy of etcdha is deleted\n");
    assert_eq!(cleaned, ["m1", "m2", "m3"].map(line).concat());
    assert_eq!(programs("m1") + programs("m2"), 0);
    let again = fixture.run(0, &["node", "clean", "m1"]).stdout;
    assert_eq!(again, "m1: no copy of etcdha was there\n");
}

/// Restores a local snapshot into a directory on the host, and undoes that.
fn one_directory_is_filled_and_emptied(fixture: &Fixture) {
    let path = "/var/lib/etcdha/drill";
    let data_dir = format!("--data-dir={path}");
    let restore = [
        "snapshot",
        "restore",
        "etcd.db",
        "--name=m3",
        &data_dir,
        "--yes",
    ];
    fixture.run(0, &restore);
    let database = fixture.cluster.host("m3").path(path).join("member/snap/db");
    assert!(database.is_file());
    fixture.run(0, &["undo", "--yes"]);
    assert!(!database.exists());
}

/// The passphrase is prompted for on the terminal, once for each host.
fn a_passphrase_is_asked_for_once(fixture: &Fixture) {
    let key = fixture.home.join("login");
    let change = |from: &str, to: &str| {
        let args = ["-q", "-p", "-P", from, "-N", to, "-f"];
        run(Command::new("ssh-keygen").args(args).arg(&key)).unwrap();
    };
    change("", "secret");
    let alone = fixture
        .run(3, &["certs", "renew", "m2", "--dry-run"])
        .stderr;
    assert!(alone.contains("Permission denied"), "{alone}");

    let plain = fixture.etcdha(&["certs", "renew", "m2", "--dry-run"]);
    let line = format!("{} certs renew m2 --dry-run", plain.get_program().display());
    let mut command = Command::new("script");
    command.args([
        "--quiet",
        "--return",
        "--flush",
        "--command",
        &line,
        "/dev/null",
    ]);
    command.env_clear().current_dir(&fixture.cluster.dir);
    command.envs(
        plain
            .get_envs()
            .filter_map(|(name, value)| Some((name, value?))),
    );
    let streams = command.stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut child = streams.spawn().unwrap();
    let (mut answers, mut printed) = (child.stdin.take().unwrap(), Vec::new());
    let questions = |printed: &[u8]| {
        String::from_utf8_lossy(printed)
            .matches("Enter passphrase")
            .count()
    };
    for byte in BufReader::new(child.stdout.take().unwrap()).bytes() {
        let before = questions(&printed);
        printed.push(byte.unwrap());
        if questions(&printed) > before {
            // ssh discards input typed before its prompt.
            std::thread::sleep(Duration::from_millis(300));
            answers.write_all(b"secret\n").unwrap();
        }
    }
    let text = String::from_utf8_lossy(&printed);
    assert!(child.wait().unwrap().success(), "{text}");
    assert_eq!(questions(&printed), NAMES.len(), "{text}");
    change("secret", "");
}

/// Every member gets the data of a snapshot, and the old data is kept beside it.
async fn all_data_is_replaced(fixture: &Fixture, writes: &[Acked]) {
    fixture.run(0, &["snapshot", "save", "etcd.db"]);
    let later = fixture.cluster.load(10).await;
    let restore = [
        "restore",
        "etcd.db",
        "--yes",
        "--replace-running",
        "-o",
        "json",
    ];
    let restored = fixture.run(0, &restore);
    let report: Value = serde_json::from_str(&restored.stdout).unwrap();
    assert_eq!(report["oldData"].as_array().unwrap().len(), 3, "{report}");
    for endpoint in fixture.cluster.endpoints(&NAMES) {
        let client = connect(&endpoint, Some(&fixture.cluster.tls), TIMEOUT).await;
        let mut client = client.unwrap().kv_client();
        for (write, is_there) in [(writes.last().unwrap(), true), (&later[0], false)] {
            let answer = client.get(write.key.as_str(), None).await.unwrap();
            assert_eq!(answer.count() == 1, is_there, "{} on {endpoint}", write.key);
        }
    }
    one_directory_is_filled_and_emptied(fixture);
    for name in NAMES {
        let kept = fs::read_dir(fixture.cluster.host(name).path("/var/lib/etcd")).unwrap();
        let mut names = kept.map(|entry| entry.unwrap().file_name().display().to_string());
        assert!(
            names.any(|name| name.contains(".etcdha-before-")),
            "{name}: the old data is gone"
        );
    }
}

impl Drop for Fixture {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(STATE);
    }
}
