//! Two operators, each with a machine name, a state directory and a cluster file of their own.
//!
//! Invariant: neither tells the other about a change. A file stays outdated until a message of
//! etcdha points at it.

use std::fmt::Write as _;
use std::fs;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use etcdha_testbed::Binaries;

use super::hosts::{CA_KEY, Hosts, NAMES, Name};
use super::view::View;

/// etcdha tells machines apart by their host name. Its stdout goes to a file, because
/// [`Run`](crate::member_add::run::Run) reads only stderr.
const ON_OWN_MACHINE: &str = r#"echo "$0" >/proc/sys/kernel/hostname && exec "$@" >stdout"#;

/// Shorter than the defaults, so that a dead host costs less time. As variables they also hold for
/// the commands that messages advise, which can so be run as they are printed.
const TIMEOUTS: [(&str, &str); 3] = [
    ("ETCDHA_WAIT", "45s"),
    ("ETCDHA_TIMEOUT", "3s"),
    ("ETCDHA_SSH_TIMEOUT", "8s"),
];

pub(super) struct Operator {
    pub(super) name: &'static str,
    dir: PathBuf,
}

impl Operator {
    pub(super) fn new(name: &'static str, hosts: &Hosts) -> Operator {
        let dir = hosts.cluster.dir.join(name);
        fs::create_dir(&dir).unwrap();
        Operator { name, dir }
    }

    /// An etcdha command on this operator's machine.
    pub(super) fn etcdha(&self, hosts: &Hosts, arguments: &[&str]) -> Command {
        let plain = hosts.cluster.etcdha(arguments);
        let variables = plain.get_envs();
        let mut command = Command::new("unshare");
        command
            .args(["--uts", "--", "sh", "-c", ON_OWN_MACHINE, self.name])
            .arg(plain.get_program())
            .args(plain.get_args())
            .env_clear()
            .envs(variables.filter_map(|(name, value)| Some((name, value?))))
            .envs(TIMEOUTS)
            .env("ETCDHA_STATE_DIR", self.dir.join("state"))
            .env("ETCDHA_SCRATCH", &self.dir)
            .env(
                "ETCDHA_ETCD_BINARY",
                Binaries::find().etcd(hosts.release).unwrap(),
            )
            .current_dir(&self.dir)
            .stdin(Stdio::null());
        command
    }

    /// What the latest command has printed to stdout.
    pub(super) fn stdout(&self) -> String {
        fs::read_to_string(self.dir.join("stdout")).unwrap()
    }

    pub(super) fn file(&self) -> String {
        fs::read_to_string(self.dir.join("etcdha.yaml")).unwrap()
    }

    pub(super) fn write_file(&self, text: &str) {
        fs::write(self.dir.join("etcdha.yaml"), text).unwrap();
    }

    /// A cluster file with these hosts at their present addresses, and a CA that can be reached.
    pub(super) fn correct_file(&self, hosts: &Hosts, view: &View, names: &[Name]) -> String {
        let has_key = |name: &Name| hosts.get(name).path(CA_KEY).exists();
        let signer = hosts.up().into_iter().find(has_key).unwrap_or(NAMES[0]);
        let (version, ca) = (hosts.release.version(), CA_KEY.trim_end_matches(".key"));
        let mut text = format!(
            "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: prod\n\
             etcd:\n  version: {version}\n\
             pki:\n  ca:\n    cert: {signer}:{ca}.crt\n    key: {signer}:{ca}.key\nmembers:\n"
        );
        for name in names {
            let addresses = hosts.addresses(name);
            let address = view.members.get(name).map_or(addresses[0], |it| it.address);
            writeln!(text, "- name: {name}\n  address: {address}\n  ssh: {name}").unwrap();
            for other in addresses.iter().filter(|it| **it != address) {
                writeln!(text, "  extraAddresses: [{other}]").unwrap();
            }
        }
        text
    }
}
