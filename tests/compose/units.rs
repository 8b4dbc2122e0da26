//! Members under systemd on hosts reached over ssh: etcdha starts and stops their services itself.
//!
//! Debian's systemd runs as PID 1 of each container. `scripts/parts/compose` builds their image.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use etcdha_testbed::{Binaries, EtcdRelease, Output, capture, run, wait};

use super::TIMEOUT;

/// These units are rendered one by one, and so lack the defaults that `apply` gives a new cluster.
const STATUS: [&str; 2] = ["status", "--ignore=no-compaction,peer-port-open"];

const NAMES: [&str; 3] = ["u1", "u2", "u3"];

/// The environment variable with the image's name.
const IMAGE: &str = "ETCDHA_SYSTEMD_IMAGE";

struct Hosts {
    names: [String; 3],
    addresses: [String; 3],
    dir: tempfile::TempDir,
}

fn docker(args: &[&str]) -> String {
    let output = run(Command::new("docker").args(args)).unwrap();
    output.stdout.trim().to_owned()
}

impl Hosts {
    fn start() -> Self {
        let image = std::env::var(IMAGE)
            .unwrap_or_else(|_| panic!("{IMAGE} is not set: run scripts/test compose"));
        let dir = tempfile::tempdir().unwrap();
        let key = dir.path().join("login");
        run(Command::new("ssh-keygen")
            .args(["-q", "-t", "ed25519", "-N", "", "-f"])
            .arg(&key))
        .unwrap();
        let names = NAMES.map(|name| format!("etcdha-{}-{name}", std::process::id()));
        let addresses = [0, 1, 2].map(|at| start(&names[at], NAMES[at], &image, &key));
        let hosts = Self {
            names,
            addresses,
            dir,
        };
        hosts.write_files();
        hosts
    }

    fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    fn write_files(&self) {
        let mut file =
            "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: units\ntopology: external\n\
                        etcd: {version: 3.4.23}\nmembers:\n"
                .to_owned();
        for (name, address) in NAMES.iter().zip(&self.addresses) {
            file += &format!("- {{name: {name}, address: {address}, ssh: root@{address}}}\n");
        }
        fs::write(self.path("etcdha.yaml"), file).unwrap();
        let place = self.dir.path().display();
        let ssh = format!(
            "#!/bin/sh\nexec /usr/bin/ssh -i {place}/login -o UserKnownHostsFile={place}/known \"$@\"\n"
        );
        fs::write(self.path("ssh"), ssh).unwrap();
        fs::set_permissions(self.path("ssh"), Permissions::from_mode(0o755)).unwrap();
    }

    fn etcdha(&self, args: &[&str]) -> Output {
        let output = self.try_etcdha(args);
        let logs = || {
            let log = |name: &String| self.on(name, &["journalctl", "--unit=etcd", "--lines=15"]);
            self.names.iter().map(log).collect::<Vec<_>>().join("\n")
        };
        let succeeded = output.status.success();
        assert!(
            succeeded,
            "{args:?}: {}{}\n{}",
            output.stdout,
            output.stderr,
            logs()
        );
        output
    }

    /// Runs etcdha, whatever its exit status.
    fn try_etcdha(&self, args: &[&str]) -> Output {
        let mut command = Command::new(env!("CARGO_BIN_EXE_etcdha"));
        let path = format!(
            "{}:/usr/sbin:/usr/bin:/sbin:/bin",
            self.dir.path().display()
        );
        command
            .args(args)
            .arg("--accept-new")
            .current_dir(self.dir.path())
            .env("PATH", path)
            .env("ETCDHA_STATE_DIR", self.path("state"));
        capture(&mut command).unwrap()
    }

    /// Runs a program in a container and returns its stdout, whatever its exit status.
    fn on(&self, name: &str, args: &[&str]) -> String {
        let output = capture(Command::new("docker").args(["exec", name]).args(args));
        output.unwrap().stdout.trim().to_owned()
    }

    fn states(&self) -> [String; 3] {
        [0, 1, 2].map(|at| {
            let ask = |what| self.on(&self.names[at], &["systemctl", what, "etcd"]);
            format!("{} {}", ask("is-active"), ask("is-enabled"))
        })
    }
}

/// systemd needs a writable tree for the cgroups below its own. With cgroup v1 it gets only the
/// `systemd` hierarchy: in the machine's directory it would create any that are missing.
fn control_groups() -> &'static [&'static str] {
    if Path::new("/sys/fs/cgroup/cgroup.controllers").exists() {
        &["--volume=/sys/fs/cgroup:/sys/fs/cgroup:rw"]
    } else {
        &[
            "--tmpfs=/sys/fs/cgroup:rw,mode=755",
            "--volume=/sys/fs/cgroup/systemd:/sys/fs/cgroup/systemd:rw",
        ]
    }
}

/// Starts a host's container and returns its address.
fn start(container: &str, name: &str, image: &str, key: &Path) -> String {
    let mut args = vec!["create", "--tty", "--name", container, "--hostname", name];
    args.extend([
        "--env=container=docker",
        "--cap-add=SYS_ADMIN",
        "--cap-add=NET_ADMIN",
        "--cgroupns=host",
    ]);
    args.extend([
        "--security-opt=seccomp=unconfined",
        "--security-opt=apparmor=unconfined",
    ]);
    args.extend(control_groups());
    args.extend(["--tmpfs=/run", "--tmpfs=/run/lock", image, "/sbin/init"]);
    docker(&args);
    docker(&["start", container]);
    let public = fs::read_to_string(key.with_extension("pub")).unwrap();
    let line = "mkdir -p /root/.ssh && echo \"$1\" >/root/.ssh/authorized_keys";
    docker(&["exec", container, "sh", "-c", line, "sh", public.trim()]);
    let address = docker(&[
        "inspect",
        "--format",
        "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}",
        container,
    ]);
    wait::until_true("sshd", TIMEOUT, || {
        std::net::TcpStream::connect((address.as_str(), 22)).is_ok()
    })
    .unwrap();
    address
}

impl Drop for Hosts {
    fn drop(&mut self) {
        for name in &self.names {
            let _ = capture(Command::new("docker").args(["rm", "--force", "--volumes", name]));
        }
    }
}

/// Bootstraps the first member by hand, as the page of `render systemd` describes.
fn bootstrap(hosts: &Hosts) {
    hosts.etcdha(&["certs", "gen", "u1", "--on=hosts", "--yes"]);
    hosts.etcdha(&[
        "render",
        "systemd",
        "u1",
        "--initial-members=u1",
        "--out=u1",
    ]);
    let copy = |file: &str, place: &str| {
        let from = hosts.path("u1").join(file);
        docker(&[
            "cp",
            &from.display().to_string(),
            &format!("{}:{place}", hosts.names[0]),
        ]);
    };
    hosts.on(&hosts.names[0], &["mkdir", "-p", "/etc/etcd"]);
    copy("etcd.service", "/etc/systemd/system/etcd.service");
    copy("etcd.env", "/etc/etcd/etcd.env");
    let line = "install -d -m 700 -o etcd -g etcd /var/lib/etcd && chown -R etcd /etc/kubernetes/pki && \
                systemctl daemon-reload && systemctl enable --now etcd";
    docker(&["exec", &hosts.names[0], "sh", "-c", line]);
}

#[test]
fn members_under_systemd_are_started_and_stopped_by_etcdha() {
    let hosts = Hosts::start();
    bootstrap(&hosts);
    let plan = hosts
        .etcdha(&["member", "add", "u2", "u3", "--dry-run"])
        .stdout;
    assert!(plan.contains("enable and start etcd.service"), "{plan}");
    a_service_that_can_not_start_is_rolled_back(&hosts);
    hosts.etcdha(&["member", "add", "u2", "u3", "--yes"]);
    assert_eq!(hosts.states(), ["active enabled"; 3]);

    hosts.etcdha(&["snapshot", "save", "etcd.db"]);
    let restore = ["restore", "etcd.db", "--replace-running", "--yes"];
    let plan = hosts.etcdha(&restore).stdout;
    assert!(!plan.contains("You stop and start"), "{plan}");
    assert_eq!(hosts.states(), ["active enabled"; 3]);

    // The service comes back with its host.
    docker(&["restart", "--time=10", &hosts.names[1]]);
    std::thread::sleep(Duration::from_secs(1));
    wait::until_true("the restarted member", TIMEOUT, || {
        hosts.states()[1] == "active enabled"
    })
    .unwrap();
    hosts.etcdha(&STATUS);
    the_front_end_is_started_and_undone(&hosts);
    a_timer_is_started_and_keeps_to_its_new_times(&hosts);
    a_service_moves_to_another_address(&hosts);
    services_are_recovered_from_the_one_disk_that_is_left(&hosts);
}

fn services_are_recovered_from_the_one_disk_that_is_left(hosts: &Hosts) {
    let document = |args: &[&str]| -> serde_json::Value {
        serde_json::from_str(&hosts.etcdha(&[args, &["-o", "json"]].concat()).stdout).unwrap()
    };
    hosts.etcdha(&["snapshot", "save", "before.db"]);
    let before = document(&["snapshot", "status", "before.db"]);
    for name in &hosts.names[..2] {
        let line = "systemctl stop etcd && rm -r /var/lib/etcd/member";
        docker(&["exec", name, "sh", "-c", line]);
    }
    let etcd = Binaries::find().etcd(EtcdRelease::V3_4).unwrap();
    let etcd = format!("--etcd-binary={}", etcd.display());
    let report = document(&["recover", "rescued.db", &etcd, "--yes"]);
    assert_eq!(report["complete"], false, "{report}");
    // The restore above has left a revision that an empty etcd does not have.
    let bumped = before["revision"].as_i64().unwrap() + 1_000_000_000;
    assert_eq!(report["revision"], bumped);
    assert_eq!(hosts.states(), ["active enabled"; 3]);
    hosts.etcdha(&STATUS);
}

fn a_service_moves_to_another_address(hosts: &Hosts) {
    let (network, last) = hosts.addresses[1].rsplit_once('.').unwrap();
    // Docker gives out addresses from the bottom.
    let address = format!("{network}.{}", 254 - last.parse::<u8>().unwrap());
    docker(&[
        "exec",
        &hosts.names[1],
        "ip",
        "addr",
        "add",
        &address,
        "dev",
        "eth0",
    ]);
    hosts.etcdha(&[
        "member",
        "update",
        "u2",
        "--address",
        &address,
        "--allow-quorum-risk",
        "--yes",
    ]);
    assert!(hosts.etcdha(&STATUS).stdout.contains(&address));
}

/// Runs on u3 itself, where the binary has been installed.
fn a_timer_is_started_and_keeps_to_its_new_times(hosts: &Hosts) {
    let host = hosts.names[2].as_str();
    let show = |what| hosts.on(host, &["systemctl", what, "etcdha-snapshot.timer"]);
    let mut times = Vec::new();
    for every in ["6h", "12h"] {
        let line = format!(
            "etcdha snapshot schedule install --as systemd /var/backups/etcd --every {every} --yes"
        );
        docker(&["exec", host, "sh", "-c", &line]);
        assert_eq!(
            [show("is-active"), show("is-enabled")],
            ["active", "enabled"]
        );
        let text = show("show");
        let calendar = text
            .lines()
            .find(|line| line.starts_with("TimersCalendar="));
        let calendar = calendar.unwrap().split(';').next().unwrap();
        times.push(calendar.trim().to_owned());
    }
    assert_ne!(times[0], times[1]);
    // A run that failed during the recovery below would be reported by `status`.
    let disable = ["systemctl", "disable", "--now", "etcdha-snapshot.timer"];
    hosts.on(host, &disable);
}

fn a_service_that_can_not_start_is_rolled_back(hosts: &Hosts) {
    let host = hosts.names[2].as_str();
    let program = hosts.on(host, &["sh", "-c", "command -v etcd"]);
    docker(&["exec", host, "chmod", "0644", &program]);
    let args = "member add u3 --allow-two --wait=15s --yes";
    let failed = hosts.try_etcdha(&args.split(' ').collect::<Vec<_>>());
    docker(&["exec", host, "chmod", "0755", &program]);
    let printed = &failed.stderr;
    assert_eq!(failed.status.code(), Some(1), "{printed}");
    assert!(printed.contains("undone: step 8"), "{printed}");
    let left = "ls /etc/systemd/system | grep etcd; systemctl is-active etcd";
    let left = hosts.on(host, &["sh", "-c", left]);
    assert!(["inactive", "failed"].contains(&left.as_str()), "{left}");
}

/// On u3, beside etcd: with an address as the endpoint, masters balance as well.
fn the_front_end_is_started_and_undone(hosts: &Hosts) {
    let host = hosts.names[2].as_str();
    let file = fs::read_to_string(hosts.path("etcdha.yaml")).unwrap();
    let file = file.replace("topology: external\n", "");
    let frontend = "frontend: {vip: 169.254.247.1, plane: nft}\n";
    fs::write(hosts.path("frontend.yaml"), file + frontend).unwrap();
    let place = format!("{host}:/usr/local/bin/etcdha");
    docker(&["cp", env!("CARGO_BIN_EXE_etcdha"), &place]);
    let ca = hosts.on(host, &["cat", "/etc/kubernetes/pki/etcd/ca.crt"]);
    fs::write(hosts.path("ca.crt"), ca + "\n").unwrap();
    let state = || {
        let ask = |what| hosts.on(host, &["systemctl", what, "etcdha-frontend"]);
        format!("{} {}", ask("is-active"), ask("is-enabled"))
    };
    let is_active = || {
        wait::until_true("the unit to be active", TIMEOUT, || {
            state() == "active enabled"
        })
        .unwrap();
    };
    let install = "--config frontend.yaml frontend install u3 --as systemd --ca ca.crt --yes";
    let install: Vec<_> = install.split(' ').collect();

    hosts.etcdha(&install);
    is_active();
    let again = hosts.etcdha(&install);
    assert!(again.stderr.contains("Nothing to do"), "{again:?}");
    // The state that a run leaves if it is killed before its last step.
    docker(&["exec", host, "systemctl", "stop", "etcdha-frontend"]);
    hosts.etcdha(&install);
    is_active();
    hosts.etcdha(&["--config", "frontend.yaml", "undo", "--yes"]);
    assert!(state().starts_with("inactive"), "{}", state());
}
