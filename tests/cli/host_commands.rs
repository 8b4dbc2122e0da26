//! Runs every command against a host that is not the one the cluster file declares.
//!
//! The directory mounted as m2's root is really m1's. Commands that read or write hosts must refuse
//! it, and no other command may take keys, CAs or credentials from it. Every new command must be
//! added to the list.

use std::collections::BTreeSet;
use std::fs;
use std::mem::MaybeUninit;
use std::net::TcpListener;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::thread;

use etcdha::cli::tree;
use rustix::fs::inotify::{self, CreateFlags, ReadFlags, WatchFlags};

use crate::harness::{Sandbox, expect};

const MANIFEST: &str = include_str!("../data/manifests/etcd-kubeadm-1.20.yaml");

/// How a command treats the wrong host.
enum HostCheck {
    /// Each of these command lines is refused.
    Refuses(&'static [&'static str]),
    /// It does not act on hosts. It may check the host's identity, but uses nothing from it.
    Passes(&'static str),
    /// It acts only on what the operator names, or on the local machine.
    Local,
}

use HostCheck::{Local, Passes, Refuses};

/// `URL` stands for an etcd that never answers.
const COMMANDS: &[(&str, HostCheck)] = &[
    ("abandon", Passes("abandon --yes")),
    (
        "etcd repoint",
        Refuses(&[
            "etcd repoint m2 --yes --servers URL",
            "etcd repoint m2 --yes --servers previous",
        ]),
    ),
    ("apply", Refuses(&["apply --yes"])),
    ("bundle apply", Local),
    ("bundle create", Passes("bundle create m2")),
    ("bundle inspect", Local),
    ("node packages", Local),
    ("discover", Local),
    (
        "certs enable-tls",
        Passes("certs enable-tls --yes --endpoints URL --timeout 1s"),
    ),
    (
        "certs check",
        Refuses(&["certs check", "certs check --node m2"]),
    ),
    ("certs csr", Refuses(&["certs csr m2 --on hosts"])),
    (
        "certs gen",
        Refuses(&["certs gen m2 --on hosts --force --yes"]),
    ),
    ("certs renew", Refuses(&["certs renew m2 --yes"])),
    ("certs revoke", Local),
    ("certs show", Local),
    ("certs sign", Local),
    (
        "recover",
        Passes("recover x.db --yes --endpoints URL --timeout 1s"),
    ),
    ("completions", Local),
    ("config schema", Local),
    ("config show", Passes("config show")),
    ("frontend run", Local),
    ("frontend check", Passes("frontend check m2")),
    ("frontend drain", Local),
    ("frontend install", Refuses(&["frontend install m2 --yes"])),
    ("frontend once", Local),
    ("frontend probe", Local),
    ("frontend status", Passes("frontend status m2")),
    ("frontend undrain", Local),
    (
        "render frontend",
        Refuses(&[
            "render frontend hosts --node m2 --yes",
            "render frontend hosts --node m2 --out -",
        ]),
    ),
    ("init", Local),
    ("kept-program", Local),
    (
        "render kubeadm",
        Passes("render kubeadm --kind join --node m2"),
    ),
    ("config upload", Passes("config upload --yes --timeout 1s")),
    ("kubeconfig", Passes("kubeconfig --timeout 1s")),
    ("man", Local),
    ("reset", Refuses(&["reset m2 --yes"])),
    ("render static-pod", Passes("render static-pod m2")),
    ("render systemd", Passes("render systemd m2")),
    ("certs renew-ca", Refuses(&["certs renew-ca --yes"])),
    ("certs rotate", Refuses(&["certs rotate etcd-ca --yes"])),
    ("doctor", Passes("doctor --endpoints URL --timeout 1s")),
    // It examines as doctor does, and never ends.
    ("exporter", Local),
    // These check hosts only after etcd has answered; see tests/e2e/host_identity.rs.
    (
        "member add",
        Passes("member add m2 --yes --endpoints URL --timeout 1s"),
    ),
    (
        "etcd disarm",
        Passes("etcd disarm --yes --endpoints URL --timeout 1s"),
    ),
    (
        "etcd compact",
        Passes("etcd compact --yes --endpoints URL --timeout 1s"),
    ),
    (
        "etcd defrag",
        Passes("etcd defrag --yes --endpoints URL --timeout 1s"),
    ),
    (
        "etcd downgrade",
        Passes("etcd downgrade --to 3.5.9 --yes --endpoints URL --timeout 1s"),
    ),
    (
        "etcd upgrade",
        Passes("etcd upgrade --to 3.5.30 --yes --endpoints URL --timeout 1s"),
    ),
    (
        "member restart",
        Passes("member restart --yes --endpoints URL --timeout 1s"),
    ),
    (
        "member list",
        Passes("member list --endpoints URL --timeout 1s"),
    ),
    (
        "member move-leader",
        Passes("member move-leader m2 --yes --endpoints URL --timeout 1s"),
    ),
    (
        "member promote",
        Passes("member promote m2 --yes --endpoints URL --timeout 1s"),
    ),
    (
        "member remove",
        Passes("member remove m2 --yes --endpoints URL --timeout 1s"),
    ),
    (
        "member replace",
        Passes("member replace m2 --yes --endpoints URL --timeout 1s"),
    ),
    (
        "member update",
        Passes("member update m2 --yes --endpoints URL --timeout 1s"),
    ),
    ("node arrived", Local),
    ("node become-root", Local),
    ("node check", Refuses(&["node check", "node check m2"])),
    ("node clean", Local),
    ("node join", Local),
    ("node prepare", Refuses(&["node prepare --yes"])),
    ("node repair", Refuses(&["node repair m2 --yes"])),
    ("node serve", Local),
    ("node sudo", Local),
    ("resume", Passes("resume --yes")),
    ("snapshot drill", Local),
    ("snapshot extract", Local),
    ("snapshot inspect", Local),
    ("snapshot keygen", Local),
    ("snapshot list", Local),
    ("snapshot prune", Local),
    (
        "snapshot restore",
        Refuses(&["snapshot restore s.db --name m2 --yes"]),
    ),
    (
        "snapshot save",
        Passes("snapshot save new.db --endpoints URL --timeout 1s"),
    ),
    ("snapshot schedule follow", Local),
    (
        "snapshot schedule install",
        Refuses(&["snapshot schedule install --as systemd backups --node m2 --yes"]),
    ),
    (
        "snapshot schedule remove",
        Refuses(&["snapshot schedule remove m2 --yes"]),
    ),
    (
        "snapshot schedule run",
        Passes("snapshot schedule run backups --once --endpoints URL --timeout 1s"),
    ),
    ("snapshot status", Local),
    ("snapshot verify", Local),
    ("status", Passes("status --endpoints URL --timeout 1s")),
    (
        "etcd move",
        Passes("etcd move --yes --endpoints URL --timeout 1s"),
    ),
    ("undo", Refuses(&["undo --yes"])),
    ("version", Local),
    ("history", Passes("history")),
    ("lint", Passes("lint")),
    ("frontend remove", Refuses(&["frontend remove m2 --yes"])),
    (
        "restore",
        Refuses(&["restore s.db --yes --timeout 1s --without m1"]),
    ),
];

fn leaves(command: &clap::Command, path: &str, found: &mut BTreeSet<String>) {
    let children = command.get_subcommands();
    let children: Vec<_> = children.filter(|it| it.get_name() != "help").collect();
    if children.is_empty() {
        found.insert(path.trim().to_owned());
    }
    for child in children {
        leaves(child, &format!("{path} {}", child.get_name()), found);
    }
}

#[test]
fn every_command_declares_its_host_check() {
    let mut all = BTreeSet::new();
    leaves(&tree(), "", &mut all);
    let listed: BTreeSet<_> = COMMANDS
        .iter()
        .map(|(name, _)| *name)
        .map(str::to_owned)
        .collect();
    let missing: Vec<_> = all.symmetric_difference(&listed).collect();
    assert_eq!(missing, [""; 0], "put them into COMMANDS");
}

/// A server that accepts connections and closes them.
fn silent_etcd() -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let port = listener.local_addr().unwrap().port();
    thread::spawn(move || listener.incoming().for_each(drop));
    format!("https://127.0.0.1:{port}")
}

/// A cluster whose m2 was set up below `own`; then another host was mounted at `m2`.
fn sandbox() -> Sandbox {
    let sandbox = Sandbox::with_state();
    sandbox.file(
        "etcdha.yaml",
        "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: prod\netcd: {version: 3.5.16}\n\
         frontend: {vip: 203.0.113.100}\napiserver: {controlPlaneEndpoint: 'api.example.com:6443'}\nmembers:\n\
         - {name: m1, address: 203.0.113.1, root: m1}\n- {name: m2, address: 203.0.113.2, root: m2}\n\
         - {name: e3, address: 203.0.113.3, root: e3, topology: external}\n",
    );
    expect(
        0,
        sandbox.run("certs gen m2 --on hosts --member-root m2=own"),
    );
    let manifest = MANIFEST.replace("10.0.0.11", "203.0.113.1");
    sandbox.file("m2/etc/kubernetes/manifests/etcd.yaml", &manifest);
    for name in [
        "etc/hosts",
        "etc/kubernetes/admin.conf",
        "etc/kubernetes/pki/ca.crt",
        "etc/kubernetes/pki/ca.key",
        "etc/kubernetes/pki/etcd/ca.crt",
        "etc/kubernetes/pki/etcd/ca.key",
        "etc/kubernetes/pki/etcd/healthcheck-client.crt",
        "etc/kubernetes/pki/etcd/healthcheck-client.key",
        "etc/kubernetes/pki/etcd/server.key",
    ] {
        sandbox.file(&format!("m2/{name}"), "another host's");
    }
    let snapshot = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/snapshots");
    let snapshot = snapshot.join("etcd-3.5-nocompact.snapshot.db");
    fs::copy(snapshot, sandbox.path().join("s.db")).unwrap();
    fs::create_dir(sandbox.path().join("backups")).unwrap();
    sandbox
}

/// Records which files in a tree are opened, and whether anything in it changes.
struct AccessMonitor(OwnedFd);

impl AccessMonitor {
    fn of(root: &Path) -> Self {
        let events = inotify::init(CreateFlags::NONBLOCK | CreateFlags::CLOEXEC).unwrap();
        let changes =
            WatchFlags::CREATE | WatchFlags::DELETE | WatchFlags::MODIFY | WatchFlags::MOVE;
        let mut open: Vec<PathBuf> = vec![root.to_owned()];
        while let Some(directory) = open.pop() {
            inotify::add_watch(&events, &directory, changes | WatchFlags::OPEN).unwrap();
            let entries = fs::read_dir(directory)
                .unwrap()
                .map(|it| it.unwrap().path());
            open.extend(entries.filter(|path| path.is_dir()));
        }
        Self(events)
    }

    /// Every change, and every access to a key, CA or kubeconfig, which identity checks don't need.
    fn violations(&self) -> BTreeSet<String> {
        let mut buffer = [const { MaybeUninit::uninit() }; 4096];
        let mut events = inotify::Reader::new(&self.0, &mut buffer);
        let mut found = BTreeSet::new();
        while let Ok(event) = events.next() {
            let name = event.file_name().unwrap_or_default().to_string_lossy();
            let is_secret = name.ends_with(".key") || name == "ca.crt" || name == "admin.conf";
            let is_directory = event.events().contains(ReadFlags::ISDIR);
            if !event.events().contains(ReadFlags::OPEN) {
                found.insert(format!("changed {name}"));
            } else if is_secret && !is_directory {
                found.insert(format!("opened {name}"));
            }
        }
        found
    }
}

#[test]
fn no_command_acts_on_the_wrong_host() {
    let sandbox = sandbox();
    let etcd = silent_etcd();
    let monitor = AccessMonitor::of(&sandbox.path().join("m2"));
    for (_, host_check) in COMMANDS {
        let (command_lines, refused) = match host_check {
            Refuses(lines) => (*lines, true),
            Passes(line) => (&[*line][..], false),
            Local => continue,
        };
        for line in command_lines {
            let run = sandbox.run(&line.replace("URL", &etcd));
            let is_refused = run.code == 3 && run.stderr.contains("[host-is-another]");
            assert!(is_refused == refused, "{line}: {}", run.all());
            assert_eq!(
                monitor.violations(),
                BTreeSet::new(),
                "{line}: {}",
                run.all()
            );
        }
    }
}
