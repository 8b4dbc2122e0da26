//! Hosts that are hard to get into, or to get etcdha onto: each either works or is refused with its reason.

use std::fs;
use std::path::PathBuf;

use etcdha_testbed::{Bed, KubeadmPki, capture, open_logins, require_tool};

use crate::support::{BINARY, bed};

/// A hardened host: no bash, no python, nothing to write to in /tmp. Its sshd has no sftp. `admin` is root with a home of its own,
/// and `eve` may not use sudo.
const HARDEN: &str = r"
for program in /bin/bash /usr/bin/python3; do [ ! -e $program ] || mount --bind /dev/null $program; done
for place in /tmp /var/tmp; do mount --rbind $place $place; mount -o remount,bind,ro $place; done
mkdir /run/admin /run/eve
chown 1236 /run/eve
printf 'admin:x:0:0::/run/admin:/bin/sh\neve:x:1236:1236::/run/eve:/bin/sh\n' >>/etc/passwd
printf 'admin:*:19000::::::\neve:*:19000::::::\n' >>/etc/shadow
mount -t tmpfs -o size=1m tmpfs /run/admin
mount -t tmpfs -o noexec,mode=700 tmpfs /var/lib/etcdha
";

const CHECK: &str = "certs check admin@m1:/etc/kubernetes/pki";

struct Scene {
    bed: Bed,
    dir: PathBuf,
}

impl Scene {
    fn on_m1(&self, script: &str) {
        let done = self.bed.host("m1").run(&["sh", "-ec", script]).unwrap();
        assert!(done.status.success(), "{script}: {}", done.stderr);
    }

    /// Runs etcdha on the laptop, which knows no name server. It must say all these words.
    fn says(&self, code: i32, line: &str, words: &[&str]) -> String {
        let laptop = self.bed.host("laptop");
        let mut command = laptop.command(self.dir.join("etcdha")).unwrap();
        command.args(line.split(' ')).env_clear();
        command.env("PATH", format!("{}:/usr/bin:/bin", self.dir.display()));
        command.env("ETCDHA_SUDO_PASSWORD_FILE", "/dev/null");
        let output = capture(&mut command).unwrap();
        let said = format!("{}{}", output.stdout, output.stderr);
        assert_eq!(output.status.code(), Some(code), "{line}\n{said}");
        for word in words {
            assert!(said.contains(word), "{line}: {word} is missing\n{said}");
        }
        said
    }
}

#[test]
fn each_works_or_is_refused_with_its_reason() {
    require_tool("sudo", "sudo").unwrap();
    let bed = bed(["m1", "m2", "laptop"]);
    let dir = bed.scratch().unwrap();
    open_logins(&[bed.host("m1"), bed.host("m2")], &dir).unwrap();
    KubeadmPki::on(bed.host("m1")).unwrap();
    fs::copy(BINARY, dir.join("etcdha")).unwrap();
    let scene = Scene { bed, dir };
    scene.on_m1(HARDEN);

    let unknown = ["resolve hostname m8", "resolve hostname m9", "ssh m9"];
    scene.says(1, "kubeadm discover m8 m2 m9 --dry-run", &unknown);
    a_full_disk_is_passed_over(&scene);
    let refused = ["sudo does not make it root"];
    scene.says(1, &CHECK.replace("admin", "eve"), &refused);
    another_release_is_not_used(&scene);
    a_jump_host_is_as_good(&scene);
    another_host_than_the_file_says(&scene);
    another_processor_needs_its_build(&scene);
}

fn a_full_disk_is_passed_over(scene: &Scene) {
    let reasons = [
        "/var/lib/etcdha/far (noexec)",
        "/run/admin/.cache/etcdha (full",
        " /tmp/etcdha-0 (",
    ];
    scene.says(1, CHECK, &reasons);
    scene.on_m1(r#"test -z "$(find /run/admin /var/lib/etcdha -type f)""#);
    scene.on_m1(
        "mount -o remount,exec,size=1m /var/lib/etcdha; mount -o remount,size=1g /run/admin",
    );
    scene.says(0, CHECK, &["copied etcdha to /run/admin/.cache/etcdha"]);
    assert!(!scene.says(0, CHECK, &[]).contains("copied"));
}

fn another_release_is_not_used(scene: &Scene) {
    scene.on_m1("cd /run/admin/.cache/etcdha; rm etcdha-*; cp /bin/false etcdha-0123456789abcdef");
    scene.says(0, CHECK, &["copied etcdha"]);
    scene.says(0, "node clean admin@m1 -o json", &[r#""removed": 2"#]);
}

fn a_jump_host_is_as_good(scene: &Scene) {
    let config = scene.dir.join("config");
    let behind = "Host inner\n HostName m1\n HostKeyAlias m1\n ProxyJump m2\n";
    fs::write(
        &config,
        behind.to_owned() + &fs::read_to_string(&config).unwrap(),
    )
    .unwrap();
    scene.says(0, &CHECK.replace("m1", "inner"), &["Nothing is wrong"]);
    let from = format!("for admin from {}", scene.bed.host("m2").address());
    let from6 = format!("for admin from {}", scene.bed.host("m2").address6());
    let log = scene.bed.host("m1").log("sshd");
    assert!(log.contains(&from) || log.contains(&from6), "{log}");
}

fn another_host_than_the_file_says(scene: &Scene) {
    let file = scene.dir.join("etcdha.yaml");
    let declare = |ssh: [&str; 2]| {
        let mut text =
            "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: prod\netcd: {version: 3.5.16}\nmembers:\n".to_owned();
        for (name, ssh) in ["m1", "m2"].into_iter().zip(ssh) {
            let address = scene.bed.host(name).address();
            text += &format!("- {{name: {name}, address: {address}, ssh: {ssh}}}\n");
        }
        fs::write(&file, text).unwrap();
    };
    let issue = format!("certs gen m2 --hosts --yes -v -c {}", file.display());
    declare(["m2", "admin@m1"]);
    scene.says(3, &issue, &["[host-is-another]"]);
    // What is done where is in the log.
    declare(["admin@m1", "m2"]);
    scene.says(0, &issue, &["m2: install /etc/kubernetes/pki/"]);
}

/// The host only says that it has one, so this machine's build stands for that processor's.
fn another_processor_needs_its_build(scene: &Scene) {
    scene.says(0, "node clean admin@m1", &[]);
    scene.on_m1(
        "echo 'echo riscv64' >/run/uname; chmod 755 /run/uname; mount --bind /run/uname /bin/uname",
    );
    let build = scene.dir.join("etcdha-riscv64");
    let named = build.display().to_string();
    scene.says(1, CHECK, &["another processor, riscv64", &named]);
    fs::copy("/bin/false", &build).unwrap();
    scene.says(1, CHECK, &["or is of another release", &named]);
    fs::copy(BINARY, &build).unwrap();
    scene.says(0, CHECK, &["copied etcdha"]);
}
