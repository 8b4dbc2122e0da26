//! The main job from a machine that has nothing of its hosts but a login by ssh: Debian's own sshd answers on each, and on
//! one of them nobody may log in as root.

use std::fs::{self, Permissions};
use std::io::{BufReader, Read, Write};
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;

use etcdha_testbed::etcd::{Acked, connect};
use etcdha_testbed::{
    Bed, BedConfig, EtcdRelease, HostConfig, Output, capture, open_logins, require_tool, run, wait,
};
use serde_json::Value;

use crate::cluster::Cluster;
use crate::member_add::run::Run;
use crate::support::{PATIENCE, PROGRAM};

const NAMES: [&str; 3] = ["m1", "m2", "m3"];

/// What was replaced is kept here on each host, so each needs a directory of its own. The machine has one, too.
const STATE: &str = "/var/tmp/etcdha-over-ssh";

/// The operator's group. Nothing but port 22 of any host is open to it.
const OPERATORS: u32 = 4321;

/// What a firewall between a laptop and its masters does.
const FIREWALL: &str = "table inet laptop { chain out { type filter hook output priority 0; \
    meta skgid 4321 oifname != lo tcp dport != 22 counter drop; }; }";

/// An `ssh` that writes down all that it is told and says.
const RECORDER: &str =
    "#!/bin/bash\ntee -a $0.record | $0.plain \"$@\" | tee -a $0.record\nexit ${PIPESTATUS[1]}\n";

/// Who may log in besides root: one with a noisy shell and sudo, and one whose sudo wants a password and a terminal.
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

struct Scene {
    cluster: Cluster,
    /// Keys, what ssh knows, and a `ssh` that reads it.
    home: PathBuf,
}

impl Scene {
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
        open_logins(&hosts, &home).unwrap();
        let file = |name| fs::read_to_string(home.join(name)).unwrap();
        // On one host nobody logs in as root. What ssh reads first counts.
        let mut config = file("config").replace("Host m3\n", "Host m3\n User ada\n");
        for host in hosts {
            let (name, address) = (host.name(), host.address());
            let alias = format!("Host bob-at-{name}\n User bob\n HostName {address}\n");
            config.insert_str(0, &format!("{alias} HostKeyAlias {name}\n"));
        }
        // One host has never been heard of.
        let known = file("known").replace("m1 ", "m1-as-it-was-called ");
        fs::write(home.join("config"), config).unwrap();
        fs::write(home.join("known"), known).unwrap();
        Self { cluster, home }
    }

    fn etcdha(&self, words: &[&str]) -> Command {
        let mut command = self.cluster.etcdha(words);
        let path = format!("{}:/usr/sbin:/usr/bin:/sbin:/bin", self.home.display());
        command.env("PATH", path).env("ETCDHA_STATE_DIR", STATE);
        command.gid(OPERATORS);
        command
    }

    fn run(&self, code: i32, words: &[&str]) -> Output {
        let output = capture(&mut self.etcdha(words)).unwrap();
        let said = format!("{}{}", output.stdout, output.stderr);
        assert_eq!(output.status.code(), Some(code), "etcdha {words:?}\n{said}");
        assert!(
            !said.contains("/run/etcdha"),
            "paths are those of the hosts:\n{said}"
        );
        output
    }
}

/// True where something still runs on a host for a run of etcdha.
fn has_far_end(scene: &Scene) -> bool {
    let look = ["pgrep", "--full", "node serve$"];
    let found = NAMES.map(|name| scene.cluster.host(name).run(&look).unwrap());
    found.iter().any(|found| found.status.success())
}

fn nothing_runs_there(scene: &Scene) {
    wait::until_true("the far ends to be gone", PATIENCE, || !has_far_end(scene)).unwrap();
}

/// Otherwise nothing of this would say that all goes through ssh.
fn a_firewall_is_in_the_way(scene: &Scene) {
    let url = scene.cluster.endpoints(&["m1"]).remove(0);
    let mut ask = Command::new("curl");
    ask.args(["--silent", "--insecure", "--max-time", "1", &url]);
    let status = ask.gid(OPERATORS).status().unwrap();
    const TIMED_OUT: i32 = 28;
    assert_eq!(status.code(), Some(TIMED_OUT), "{url}");
}

/// Returns the cluster file.
fn a_new_machine_needs_one_command(scene: &Scene) -> String {
    let others =
        ["m2", "m3"].map(|name| format!("--member={name}={}", scene.cluster.host(name).address()));
    let stranger = scene
        .run(1, &["certs", "check", "m1:/etc/kubernetes/pki"])
        .stderr;
    assert!(
        stranger.contains("Host key verification failed"),
        "{stranger}"
    );
    scene.run(
        0,
        &["certs", "check", "m1:/etc/kubernetes/pki", "--accept-new"],
    );
    scene.run(
        0,
        &[
            "kubeadm",
            "discover",
            "m1",
            &others[0],
            &others[1],
            "--topology=stacked",
            "--force",
        ],
    );
    let text = fs::read_to_string(scene.cluster.dir.join("etcdha.yaml")).unwrap();
    for line in [
        "    ssh: m1\n",
        "    ssh: m3\n",
        "key: m1:/etc/kubernetes/pki/etcd/ca.key}",
    ] {
        assert!(text.contains(line), "{line:?} is missing:\n{text}");
    }
    let read = scene
        .run(0, &["init", "--from-host", "m1", "--dry-run"])
        .stdout;
    assert!(read.contains("    ssh: m1\n"), "{read}");
    let checked = scene
        .run(0, &["certs", "check", "m1:/etc/kubernetes/pki"])
        .stdout;
    assert!(checked.contains("m1:/etc/kubernetes/pki"), "{checked}");
    text
}

#[tokio::test(flavor = "multi_thread")]
async fn a_login_by_ssh_is_all_that_hosts_have_to_offer() {
    let scene = Scene::new().await;
    a_firewall_is_in_the_way(&scene);
    let text = a_new_machine_needs_one_command(&scene);
    // From here on, no program of the name ssh knows these hosts.
    fs::rename(scene.home.join("ssh"), scene.home.join("own-client")).unwrap();
    let client = "\nssh: {command: own-client}\n";
    fs::write(scene.cluster.dir.join("etcdha.yaml"), text + client).unwrap();

    two_names_are_never_two_hosts(&scene);
    a_host_with_another_key_is_not_believed(&scene);
    a_lost_host_is_not_replaced_by_this_machine(&scene);
    a_frozen_host_is_given_up(&scene);
    let writer = scene.cluster.writer().await;
    grow_while_connections_are_cut(&scene);
    writer.wait_for(20, PATIENCE).await.unwrap();
    let report = writer.stop();
    assert_eq!(report.failed, Vec::<String>::new(), "no write is refused");
    scene.cluster.prove(&NAMES, &report.acked).await;
    scene.run(0, &["certs", "check"]);
    scene.run(0, &["status"]);
    private_keys_stay_where_they_are(&scene);
    a_colleague_goes_on(&scene);
    let login = scene.cluster.host("m3").log("sshd");
    assert!(login.contains("Accepted publickey for ada"), "{login}");
    all_data_is_replaced(&scene, &report.acked).await;
    nothing_runs_there(&scene);

    // A run that is killed leaves nothing that stands in the way.
    let mut killed = scene
        .etcdha(&["certs", "renew", "--dry-run"])
        .spawn()
        .unwrap();
    wait::until_true("a far end", PATIENCE, || has_far_end(&scene)).unwrap();
    killed.kill().unwrap();
    killed.wait().unwrap();
    scene.run(0, &["certs", "renew", "--yes"]);

    a_passphrase_is_asked_for_once(&scene);
    ssh_may_want_a_password(&scene);
    sudo_may_want_a_password_and_a_terminal(&scene);
    hosts_are_left_as_they_were(&scene);

    // One host does not answer: who looks around sees the others, and who needs it is refused.
    scene.cluster.host("m3").close_login().unwrap();
    scene.run(0, &["status"]);
    let refused = scene.run(3, &["certs", "renew", "m3", "--yes"]).stderr;
    assert!(
        refused.contains("ssh m3 failed") && refused.contains("Connection refused"),
        "{refused}"
    );
    // Nor does it stand in for the host that has the CA: a new one would be worth nothing.
    scene.cluster.host("m1").close_login().unwrap();
    let refused = scene.run(3, &["certs", "gen", "m2", "--yes"]).stderr;
    assert!(refused.contains("ssh m1 failed"), "{refused}");
    nothing_runs_there(&scene);
}

/// Neither those that are there nor those that are made go over the connection.
fn private_keys_stay_where_they_are(scene: &Scene) {
    let client = scene.home.join("own-client");
    let file = |extension| client.with_extension(extension);
    fs::rename(&client, file("plain")).unwrap();
    fs::write(&client, RECORDER).unwrap();
    fs::set_permissions(&client, Permissions::from_mode(0o755)).unwrap();
    let key = scene
        .cluster
        .host("m2")
        .path("/etc/kubernetes/pki/etcd/server.key");
    let before = fs::read(&key).unwrap();
    scene.run(0, &["certs", "renew", "m2", "--new-key", "--yes"]);
    assert_ne!(fs::read(&key).unwrap(), before);
    scene.run(0, &["certs", "check"]);
    scene.run(0, &["undo", "--yes"]);
    assert_eq!(fs::read(&key).unwrap(), before);
    let record = fs::read(file("record")).unwrap();
    let record = String::from_utf8_lossy(&record);
    // What stands in the place of keys.
    assert!(record.contains("BEGIN ETCDHA REMOTE PRIVATE KEY"));
    for kind in ["BEGIN PRIVATE", "BEGIN EC", "BEGIN RSA", "BEGIN ENCRYPTED"] {
        assert!(!record.contains(kind), "{kind} went over the connection");
    }
    fs::rename(file("plain"), &client).unwrap();
}

/// Cuts the connection to a host, which is made anew.
fn cut(scene: &Scene, host: &str) {
    let pattern = format!("{}/config .*-- {host} exec", scene.home.display());
    // There is none at times.
    capture(Command::new("pkill").args(["--full", &pattern])).unwrap();
}

/// Whatever is under way when that happens ends, or is taken back and done again by the next run.
fn grow_while_connections_are_cut(scene: &Scene) {
    const MOST_RUNS: usize = 6;
    let mut said = Vec::new();
    for _ in 0..MOST_RUNS {
        let command = scene.etcdha(&["member", "add", "m2", "m3", "--yes"]);
        let mut growth = Run::of(command, PATIENCE);
        if said.is_empty() {
            growth.wait_for(false, &["write the CA certificate"]);
            somebody_else_has_to_wait(scene);
        }
        // The next line comes when the next step begins or ends.
        let mut hosts = ["m2", "m3", "m1"].into_iter().cycle();
        while growth.next().is_some() {
            hosts.next().into_iter().for_each(|host| cut(scene, host));
        }
        let (status, text) = growth.end();
        said.push(text);
        if status.success() {
            return;
        }
    }
    panic!("{}", said.join("\n\n"));
}

/// Everything on the host stands still in the midst of a growth. The run ends by itself, and the next one goes on.
fn a_frozen_host_is_given_up(scene: &Scene) {
    let signal = |signal: &str| {
        for program in ["sshd", "node serve"] {
            let words = ["pkill", signal, "--full", program];
            scene.cluster.host("m2").run(&words).unwrap();
        }
    };
    let command = scene.etcdha(&["member", "add", "m2", "m3", "--yes", "--ssh-timeout=6s"]);
    let mut growth = Run::of(command, PATIENCE);
    growth.wait_for(false, &["write the CA certificate"]);
    signal("-STOP");
    let (status, said) = growth.end();
    signal("-CONT");
    assert_eq!(status.code(), Some(4), "{said}");
    assert!(said.contains("still in effect: step 1"), "{said}");
}

/// The connection can't be made anew. What was done there stays, and is said to stay.
fn a_lost_host_is_not_replaced_by_this_machine(scene: &Scene) {
    let (client, gone) = (scene.home.join("own-client"), scene.home.join("gone"));
    let command = scene.etcdha(&["member", "add", "m2", "m3", "--yes"]);
    let mut growth = Run::of(command, PATIENCE);
    growth.wait_for(false, &["write the CA certificate"]);
    fs::rename(&client, &gone).unwrap();
    cut(scene, "m2");
    let (status, said) = growth.end();
    fs::rename(&gone, &client).unwrap();
    for word in [
        "its mount or connection has ended",
        "still in effect: step 1",
    ] {
        assert!(said.contains(word), "{status}: {said}");
    }
    assert!(!std::path::Path::new("/run/etcdha/hosts").exists());
}

/// Somebody may be in between: whatever was wished for new hosts does not count.
fn a_host_with_another_key_is_not_believed(scene: &Scene) {
    let file = scene.home.join("known");
    let known = fs::read_to_string(&file).unwrap();
    let key = |name: &str| {
        let line = known.lines().find(|line| line.starts_with(name)).unwrap();
        line.split_once(' ').unwrap().1
    };
    fs::write(&file, known.replace(key("m2 "), key("m3 "))).unwrap();
    let words = ["certs", "renew", "m2", "--yes", "--accept-new"];
    let refused = scene.run(3, &words).stderr;
    assert!(
        refused.contains("Host key verification failed"),
        "{refused}"
    );
    fs::write(&file, known).unwrap();
}

/// One host's files would be taken for the other's.
fn two_names_are_never_two_hosts(scene: &Scene) {
    let file = scene.cluster.dir.join("etcdha.yaml");
    let text = fs::read_to_string(&file).unwrap();
    let other = scene.cluster.dir.join("one-host.yaml");
    fs::write(&other, text.replace("ssh: m3\n", "ssh: root@m2\n")).unwrap();
    let words = ["-c", "one-host.yaml", "certs", "renew", "m2", "m3", "--yes"];
    let refused = scene.run(3, &words).stderr;
    assert!(refused.contains("[hosts-share-root]"), "{refused}");
}

/// A run on one machine is killed. Another machine, with its own directories, goes on with it and takes it back.
fn a_colleague_goes_on(scene: &Scene) {
    let desk = scene.home.join("desk");
    fs::create_dir(&desk).unwrap();
    let file = scene.cluster.dir.join("etcdha.yaml");
    fs::copy(&file, desk.join("own.yaml")).unwrap();
    let there = |words: &[&str]| {
        let plain = scene.etcdha(words);
        let mut command = Command::new("unshare");
        let line = "hostname desk-of-ada; exec \"$@\"";
        command.args(["--uts", "sh", "-c", line, "sh"]);
        command.arg(plain.get_program()).args(["-c", "own.yaml"]);
        command.args(plain.get_args()).current_dir(&desk);
        let environment = plain.get_envs();
        command.envs(environment.filter_map(|(name, value)| Some((name, value?))));
        let output = capture(command.env("ETCDHA_STATE_DIR", desk.join("state"))).unwrap();
        assert!(output.status.success(), "{words:?}: {}", output.stderr);
        output.stderr
    };
    let certificate = |name: &str| {
        let pki = scene.cluster.host(name).path("/etc/kubernetes/pki/etcd");
        fs::read(pki.join("server.crt")).unwrap()
    };
    let before = NAMES.map(certificate);
    let words = ["certs", "renew", "--new-key", "--yes"];
    let mut run = Run::of(scene.etcdha(&words), PATIENCE);
    run.wait_for(true, &["12 certificates"]);
    run.kill();
    let said = there(&["resume", "--yes"]);
    assert!(said.contains("etcdha certs renew"), "{said}");
    let after = NAMES.map(certificate);
    assert!(after.iter().zip(&before).all(|(new, old)| new != old));
    // Here the other machine's work is known as well.
    scene.run(0, &["undo", "--yes"]);
    assert_ne!(NAMES.map(certificate), after);
}

/// From another machine, which knows nothing of this one's locks and receipts.
fn somebody_else_has_to_wait(scene: &Scene) {
    let other = scene.cluster.dir.join("another-machine");
    let mut command = scene.etcdha(&["certs", "renew", "m1", "--yes"]);
    let refused = capture(command.env("ETCDHA_STATE_DIR", &other)).unwrap();
    assert_eq!(refused.status.code(), Some(3), "{}", refused.stderr);
    for word in ["[locked]", "etcdha member add, pid ", ", since 2"] {
        assert!(refused.stderr.contains(word), "{}", refused.stderr);
    }
}

/// For who has no key: the password comes from a file.
fn ssh_may_want_a_password(scene: &Scene) {
    let file = scene.home.join("password");
    let (key, away) = (scene.home.join("login"), scene.home.join("away"));
    fs::rename(&key, &away).unwrap();
    for (password, code) in [("open-sesame\n", 0), ("wrong", 1)] {
        fs::write(&file, password).unwrap();
        fs::set_permissions(&file, Permissions::from_mode(0o600)).unwrap();
        let mut command = scene.etcdha(&["certs", "check", "bob-at-m2:/etc/kubernetes/pki"]);
        command.env("ETCDHA_SSH_PASSWORD_FILE", &file);
        let output = capture(command.env("ETCDHA_SUDO_PASSWORD_FILE", &file)).unwrap();
        assert_eq!(output.status.code(), Some(code), "{}", output.stderr);
        assert_eq!(code == 1, output.stderr.contains("Permission denied"));
        assert!(!output.stderr.contains("sesame"));
    }
    fs::rename(&away, &key).unwrap();
}

fn sudo_may_want_a_password_and_a_terminal(scene: &Scene) {
    let file = scene.home.join("password");
    let check = |password: &str, code: i32| {
        fs::write(&file, password).unwrap();
        fs::set_permissions(&file, Permissions::from_mode(0o600)).unwrap();
        let mut command = scene.etcdha(&["certs", "check", "bob-at-m2:/etc/kubernetes/pki"]);
        let output = capture(command.env("ETCDHA_SUDO_PASSWORD_FILE", &file)).unwrap();
        let said = format!("{}{}", output.stdout, output.stderr);
        assert_eq!(output.status.code(), Some(code), "{said}");
        said
    };
    let said = check("open-sesame\n", 0);
    assert!(said.contains("bob-at-m2:/etc/kubernetes/pki"), "{said}");
    let refused = check("wrong", 1);
    assert!(refused.contains("sudo does not make it root"), "{refused}");
}

fn hosts_are_left_as_they_were(scene: &Scene) {
    let programs = |name: &str| {
        let found = fs::read_dir(scene.cluster.host(name).path("/var/lib/etcdha/far"));
        found.map_or(0, Iterator::count)
    };
    assert_eq!(programs("m1"), 1);
    let cleaned = scene.run(0, &["node", "clean"]).stdout;
    let line = |name| format!("{name}: the copy of etcdha is deleted\n");
    assert_eq!(cleaned, ["m1", "m2", "m3"].map(line).concat());
    assert_eq!(programs("m1") + programs("m2"), 0);
    let again = scene.run(0, &["node", "clean", "m1"]).stdout;
    assert_eq!(again, "m1: no copy of etcdha was there\n");
}

/// On the host itself, of a snapshot that is here.
fn one_directory_is_filled_and_emptied(scene: &Scene) {
    let place = "/var/lib/etcdha/drill";
    let data_dir = format!("--data-dir={place}");
    let restore = [
        "snapshot",
        "restore",
        "etcd.db",
        "--name=m3",
        &data_dir,
        "--yes",
    ];
    scene.run(0, &restore);
    let database = scene.cluster.host("m3").path(place).join("member/snap/db");
    assert!(database.is_file());
    scene.run(0, &["undo", "--yes"]);
    assert!(!database.exists());
}

/// It is asked on the terminal, for each host.
fn a_passphrase_is_asked_for_once(scene: &Scene) {
    let key = scene.home.join("login");
    let change = |from: &str, to: &str| {
        let words = ["-q", "-p", "-P", from, "-N", to, "-f"];
        run(Command::new("ssh-keygen").args(words).arg(&key)).unwrap();
    };
    change("", "secret");
    let alone = scene.run(3, &["certs", "renew", "m2", "--dry-run"]).stderr;
    assert!(alone.contains("Permission denied"), "{alone}");

    let plain = scene.etcdha(&["certs", "renew", "m2", "--dry-run"]);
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
    command.env_clear().current_dir(&scene.cluster.dir);
    command.envs(
        plain
            .get_envs()
            .filter_map(|(name, value)| Some((name, value?))),
    );
    let streams = command.stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut child = streams.spawn().unwrap();
    let (mut answers, mut said) = (child.stdin.take().unwrap(), Vec::new());
    let questions = |said: &[u8]| {
        String::from_utf8_lossy(said)
            .matches("Enter passphrase")
            .count()
    };
    for byte in BufReader::new(child.stdout.take().unwrap()).bytes() {
        let before = questions(&said);
        said.push(byte.unwrap());
        if questions(&said) > before {
            // ssh forgets what was typed before it has asked.
            std::thread::sleep(Duration::from_millis(300));
            answers.write_all(b"secret\n").unwrap();
        }
    }
    let text = String::from_utf8_lossy(&said);
    assert!(child.wait().unwrap().success(), "{text}");
    assert_eq!(questions(&said), NAMES.len(), "{text}");
    change("secret", "");
}

/// Every member gets the data of a snapshot, and the old data is kept beside it.
async fn all_data_is_replaced(scene: &Scene, writes: &[Acked]) {
    scene.run(0, &["snapshot", "save", "etcd.db"]);
    let later = scene.cluster.load(10).await;
    let restore = [
        "snapshot",
        "restore",
        "--cluster",
        "etcd.db",
        "--yes",
        "--replace-living",
        "-o",
        "json",
    ];
    let restored = scene.run(0, &restore);
    let report: Value = serde_json::from_str(&restored.stdout).unwrap();
    assert_eq!(report["oldData"].as_array().unwrap().len(), 3, "{report}");
    for endpoint in scene.cluster.endpoints(&NAMES) {
        let client = connect(&endpoint, Some(&scene.cluster.tls), PATIENCE).await;
        let mut client = client.unwrap().kv_client();
        for (write, is_there) in [(writes.last().unwrap(), true), (&later[0], false)] {
            let answer = client.get(write.key.as_str(), None).await.unwrap();
            assert_eq!(answer.count() == 1, is_there, "{} on {endpoint}", write.key);
        }
    }
    one_directory_is_filled_and_emptied(scene);
    for name in NAMES {
        let kept = fs::read_dir(scene.cluster.host(name).path("/var/lib/etcd")).unwrap();
        let mut names = kept.map(|entry| entry.unwrap().file_name().display().to_string());
        assert!(
            names.any(|name| name.contains(".etcdha-before-")),
            "{name}: the old data is gone"
        );
    }
}

impl Drop for Scene {
    fn drop(&mut self) {
        let _ = fs::remove_dir_all(STATE);
    }
}
