//! Hosts that are hard to log in to, or to copy etcdha to: each either works or is refused with the
//! reason.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;

use etcdha_testbed::{
    Bed, BedConfig, Host, HostConfig, KubeadmPki, capture, require_tool, set_up_ssh,
};

use crate::kubernetes::masters::Masters;
use crate::support::{PROGRAM, bed, binary};
use crate::takeover::fixture::{assert_has, etcdha, shell};

/// A hardened host: no bash, no python, read-only /tmp, and an sshd without sftp. `admin` has UID 0
/// and its own home, and `eve` may not use sudo.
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

struct Fixture {
    bed: Bed,
    dir: PathBuf,
}

impl Fixture {
    fn on_m1(&self, script: &str) {
        let done = self.bed.host("m1").run(&["sh", "-ec", script]).unwrap();
        assert!(done.status.success(), "{script}: {}", done.stderr);
    }

    /// Gives m1 another name in the operator's ssh configuration.
    fn add_ssh_alias(&self, name: &str, settings: &str) {
        let config = self.dir.join("config");
        let alias = format!("Host {name}\n HostName m1\n HostKeyAlias m1\n {settings}\n");
        fs::write(&config, alias + &fs::read_to_string(&config).unwrap()).unwrap();
    }

    /// Runs etcdha on the laptop, which has no name server. Its output must contain all of `words`.
    fn run_expecting(&self, code: i32, line: &str, words: &[&str]) -> String {
        let laptop = self.bed.host("laptop");
        let mut command = laptop.command(self.dir.join("etcdha")).unwrap();
        command.args(line.split(' ')).env_clear();
        command.env("PATH", format!("{}:/usr/bin:/bin", self.dir.display()));
        command.env("ETCDHA_SUDO_PASSWORD_FILE", "/dev/null");
        let output = capture(&mut command).unwrap();
        let printed = format!("{}{}", output.stdout, output.stderr);
        assert_eq!(output.status.code(), Some(code), "{line}\n{printed}");
        for word in words {
            assert!(
                printed.contains(word),
                "{line}: {word} is missing\n{printed}"
            );
        }
        printed
    }
}

#[test]
fn each_works_or_is_refused_with_its_reason() {
    require_tool("sudo", "sudo").unwrap();
    let bed = bed(["m1", "m2", "laptop"]);
    let dir = bed.scratch().unwrap();
    set_up_ssh(&[bed.host("m1"), bed.host("m2")], &dir).unwrap();
    KubeadmPki::on(bed.host("m1")).unwrap();
    fs::copy(binary(), dir.join("etcdha")).unwrap();
    let fixture = Fixture { bed, dir };
    fixture.on_m1(HARDEN);

    let unknown = ["resolve hostname m8", "resolve hostname m9", "ssh m9"];
    fixture.run_expecting(1, "discover m8 m2 m9 --dry-run", &unknown);
    a_full_disk_is_passed_over(&fixture);
    a_user_who_cannot_become_root_is_told_why(&fixture);
    another_release_is_not_used(&fixture);
    a_jump_host_works(&fixture);
    settings_for_interactive_logins_are_ignored(&fixture);
    a_dropped_login_is_repeated(&fixture);
    another_host_than_the_file_says(&fixture);
    an_older_glibc_gets_no_dynamic_build(&fixture);
    another_processor_needs_its_build(&fixture);
}

fn a_full_disk_is_passed_over(fixture: &Fixture) {
    let reasons = [
        "/var/lib/etcdha/far (noexec)",
        "/run/admin/.cache/etcdha (full",
        " /tmp/etcdha-0 (",
    ];
    fixture.run_expecting(1, CHECK, &reasons);
    fixture.on_m1(r#"test -z "$(find /run/admin /var/lib/etcdha -type f)""#);
    fixture.on_m1(
        "mount -o remount,exec,size=1m /var/lib/etcdha; mount -o remount,size=1g /run/admin",
    );
    fixture.run_expecting(0, CHECK, &["copied etcdha to /run/admin/.cache/etcdha"]);
    assert!(!fixture.run_expecting(0, CHECK, &[]).contains("copied"));
}

fn another_release_is_not_used(fixture: &Fixture) {
    fixture
        .on_m1("cd /run/admin/.cache/etcdha; rm etcdha-*; cp /bin/false etcdha-0123456789abcdef");
    fixture.run_expecting(0, CHECK, &["copied etcdha"]);
    fixture.run_expecting(0, "node clean admin@m1 -o json", &[r#""removed": 2"#]);
}

fn a_user_who_cannot_become_root_is_told_why(fixture: &Fixture) {
    let check = CHECK.replace("admin", "eve");
    fixture.run_expecting(1, &check, &["sudo does not make it root"]);
    fixture.on_m1("echo 'Defaults !authenticate' >/run/sudoers; chmod 440 /run/sudoers");
    fixture.on_m1("mount --bind /run/sudoers /etc/sudoers");
    let words = ["sudoers", "let this user run programs with sudo"];
    fixture.run_expecting(1, &check, &words);
    fixture.on_m1("mount --bind /dev/null /usr/bin/sudo");
    fixture.run_expecting(1, &check, &["sudo is not installed"]);
}

fn settings_for_interactive_logins_are_ignored(fixture: &Fixture) {
    fixture.add_ssh_alias(
        "desk",
        "RemoteCommand tmux attach\n RequestTTY force\n ExitOnForwardFailure yes\n \
         LocalForward 192.0.2.1:8080 localhost:80",
    );
    fixture.run_expecting(0, &CHECK.replace("m1", "desk"), &["Nothing is wrong"]);
}

/// The proxy closes its first connection, as an sshd beyond `MaxStartups` does.
fn a_dropped_login_is_repeated(fixture: &Fixture) {
    let dir = fixture.dir.display();
    let proxy = format!("sh -c 'mkdir {dir}/dropped 2>/dev/null || exec {dir}/ssh -W m1:%p m2'");
    fixture.add_ssh_alias("busy", &format!("ProxyCommand {proxy}"));
    fixture.run_expecting(0, &CHECK.replace("m1", "busy"), &["Nothing is wrong"]);
    assert!(fixture.dir.join("dropped").exists());
}

fn a_jump_host_works(fixture: &Fixture) {
    fixture.add_ssh_alias("inner", "ProxyJump m2");
    fixture.run_expecting(0, &CHECK.replace("m1", "inner"), &["Nothing is wrong"]);
    let from = format!("for admin from {}", fixture.bed.host("m2").address());
    let from6 = format!("for admin from {}", fixture.bed.host("m2").address6());
    let log = fixture.bed.host("m1").log("sshd");
    assert!(log.contains(&from) || log.contains(&from6), "{log}");
}

fn another_host_than_the_file_says(fixture: &Fixture) {
    let file = fixture.dir.join("etcdha.yaml");
    let declare = |ssh: [&str; 2]| {
        let mut text =
            "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: prod\netcd: {version: 3.5.16}\nmembers:\n".to_owned();
        for (name, ssh) in ["m1", "m2"].into_iter().zip(ssh) {
            let address = fixture.bed.host(name).address();
            text += &format!("- {{name: {name}, address: {address}, ssh: {ssh}}}\n");
        }
        fs::write(&file, text).unwrap();
    };
    let issue = format!("certs gen m2 --on hosts --yes -v -c {}", file.display());
    declare(["m2", "admin@m1"]);
    fixture.run_expecting(3, &issue, &["[host-is-another]"]);
    // The log shows what is done on which host.
    declare(["admin@m1", "m2"]);
    fixture.run_expecting(0, &issue, &["m2: install /etc/kubernetes/pki/"]);
}

/// Cargo's etcdha is linked dynamically, like that of a plain `cargo install`. The one under test may
/// be the static build, which runs with any glibc.
fn an_older_glibc_gets_no_dynamic_build(fixture: &Fixture) {
    fixture.run_expecting(0, "node clean admin@m1", &[]);
    let program = fixture.dir.join("etcdha");
    fs::copy(env!("CARGO_BIN_EXE_etcdha"), &program).unwrap();
    fixture.on_m1(
        "echo 'echo glibc 2.12' >/run/getconf; chmod 755 /run/getconf
         mount --bind /run/getconf /usr/bin/getconf",
    );
    fixture.run_expecting(1, CHECK, &["the host has glibc 2.12", "./scripts/build"]);
    fixture.on_m1(r#"umount /usr/bin/getconf; test -z "$(find /run/admin -type f -size +1)""#);
    fs::copy(binary(), program).unwrap();
}

/// The host only claims to have another architecture, so this machine's build can stand in for it.
fn another_processor_needs_its_build(fixture: &Fixture) {
    fixture.run_expecting(0, "node clean admin@m1", &[]);
    fixture.on_m1(
        "echo 'echo riscv64' >/run/uname; chmod 755 /run/uname; mount --bind /run/uname /bin/uname",
    );
    let build = fixture.dir.join("etcdha-riscv64");
    let named = build.display().to_string();
    fixture.run_expecting(1, CHECK, &["another processor, riscv64", &named]);
    fs::copy("/bin/false", &build).unwrap();
    fixture.run_expecting(1, CHECK, &["or is of another release", &named]);
    fs::copy(binary(), &build).unwrap();
    fixture.run_expecting(0, CHECK, &["copied etcdha"]);
}

/// Mounts each of `places` with `noexec`.
fn forbid_programs(host: &Host, places: &str) {
    shell(
        host,
        &format!(
            "for place in {places}; do mkdir -p $place; mount --bind $place $place; \
             mount -o remount,bind,noexec $place; done"
        ),
    );
}

#[test]
fn a_user_with_sudo_gets_a_directory_although_home_and_tmp_are_noexec() {
    let hosts = Masters::booted(BedConfig::new(PROGRAM).host(HostConfig::workstation("e1")));
    let e1 = hosts.host("e1");
    KubeadmPki::on(e1).unwrap();
    let check = "certs check e1:/etc/kubernetes/pki";
    forbid_programs(e1, "/home /tmp /var/tmp");
    assert_has(&etcdha(&hosts, 0, check), "to /var/lib/etcdha-1000");
    assert!(!etcdha(&hosts, 0, check).contains("copied"));
    etcdha(&hosts, 0, "node clean e1");

    forbid_programs(e1, "/var/lib");
    assert_has(&etcdha(&hosts, 0, check), "to /opt/etcdha-1000");
    etcdha(&hosts, 0, "node clean e1");
    shell(
        e1,
        "test ! -e /opt/etcdha-1000; test ! -e /var/lib/etcdha-1000",
    );

    // A sudo that needs a password can't be used before the copy, so the user is told what to run.
    shell(
        e1,
        "echo admin:secret | chpasswd; echo 'admin ALL=(ALL) PASSWD: ALL' >>/etc/sudoers",
    );
    let command = "install -d -o 1000 -m 700 /opt/etcdha-1000";
    assert_has(&etcdha(&hosts, 1, check), &format!("sudo {command}"));
    shell(e1, command);
    hosts.operator().write("password", "secret\n").unwrap();
    fs::set_permissions(hosts.file("password"), Permissions::from_mode(0o600)).unwrap();
    let mut run = hosts.etcdha(&Vec::from_iter(check.split(' ')));
    let output = capture(run.env("ETCDHA_SUDO_PASSWORD_FILE", "password")).unwrap();
    assert!(output.status.success(), "{}", output.stderr);
}
