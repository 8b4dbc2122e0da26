//! The three clusters that are broken.

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::{fs, process};

use etcdha_testbed::{Host, Output, capture, wait};
use tempfile::TempDir;

use crate::kubernetes::masters::{Masters, READY};
use crate::support::json;
use crate::takeover::fixture::{Installed, etcdha, shell};
use crate::takeover::layouts::Layout;

/// The name under which the nodes of a single master reach its operator's haproxy.
pub(super) const BALANCED_NAME: &str = "api.test";

pub(super) const DOCTOR: [&str; 1] = ["doctor"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Shape {
    /// kubeadm's master behind a haproxy, with a worker, a continuous backup, and one saved by hand.
    OneMaster,
    /// What `apply` makes of kubeadm's master, with a worker. It has no backup.
    ThreeMasters,
    /// Three services that run as the user `etcd`.
    PlainEtcd,
}

impl Shape {
    pub(super) const ALL: [Self; 3] = [Self::OneMaster, Self::ThreeMasters, Self::PlainEtcd];

    fn set_up(self) -> Masters {
        match self {
            Self::OneMaster => one_master(),
            Self::ThreeMasters => three_masters(),
            Self::PlainEtcd => plain_etcd(),
        }
    }

    pub(super) fn nodes(self) -> &'static [&'static str] {
        match self {
            Self::OneMaster => &["m1", "w1"],
            Self::ThreeMasters => &["m1", "m2", "m3", "w1"],
            Self::PlainEtcd => &["e1", "e2", "e3"],
        }
    }

    pub(super) fn members(self) -> impl Iterator<Item = &'static str> {
        self.nodes().iter().copied().filter(|name| *name != "w1")
    }
}

pub(super) struct Cluster {
    pub(super) hosts: Masters,
    pub(super) shape: Shape,
    /// Holds the files of another cluster of the same kind.
    other: TempDir,
    /// True after a case that nobody has repaired.
    is_given_up: AtomicBool,
}

impl Cluster {
    pub(super) fn start(shape: Shape) -> Self {
        let other = TempDir::new().unwrap();
        // The other cluster runs beside this one, so that it has other addresses.
        let hosts = shape.set_up();
        copy_another_cluster(shape, other.path());
        Self::of(hosts, shape, other)
    }

    /// Returns a cluster on which another case can start: this one, or else a new one.
    pub(super) fn whole(self) -> Self {
        if self.is_whole() {
            return self;
        }
        drop(self.hosts);
        Self::of(self.shape.set_up(), self.shape, self.other)
    }

    fn of(hosts: Masters, shape: Shape, other: TempDir) -> Self {
        hosts.record_writes();
        let cluster = Self {
            hosts,
            shape,
            other,
            is_given_up: AtomicBool::new(false),
        };
        cluster.wait_until_doctor_is_content().unwrap();
        cluster
    }

    pub(super) fn host(&self, name: &str) -> &Host {
        self.hosts.host(name)
    }

    /// Returns what a script prints on a host, also if it fails.
    pub(super) fn ask(&self, name: &str, script: &str) -> String {
        self.host(name).run(&["sh", "-c", script]).unwrap().stdout
    }

    pub(super) fn etcdha(&self, arguments: &[&str]) -> Output {
        capture(&mut self.hosts.etcdha(arguments)).unwrap()
    }

    pub(super) fn wait_until_doctor_is_content(&self) -> anyhow::Result<()> {
        wait::until("nothing urgent", READY, || {
            let output = self.etcdha(&DOCTOR);
            anyhow::ensure!(
                output.status.success(),
                "{}{}",
                output.stdout,
                output.stderr
            );
            Ok(())
        })
    }

    pub(super) fn set_repaired(&self, is_repaired: bool) {
        self.is_given_up.store(!is_repaired, Ordering::Relaxed);
    }

    /// A host would not keep a new address at its boot.
    fn is_whole(&self) -> bool {
        !self.is_given_up.load(Ordering::Relaxed)
            && self.shape.nodes().iter().all(|name| {
                let own = format!(" {}/", self.host(name).address());
                self.host(name).is_up() && self.ask(name, "ip -o address").contains(&own)
            })
    }

    /// Returns the file that another cluster has in this place.
    pub(super) fn file_of_another_cluster(&self, name: &str, path: &str) -> Option<PathBuf> {
        let twin = if self.shape == Shape::PlainEtcd {
            name
        } else {
            "m1"
        };
        let file = self
            .other
            .path()
            .join(twin)
            .join(path.trim_start_matches('/'));
        file.is_file().then_some(file)
    }

    /// Returns the data directory of a host's member, or `None` for a worker.
    pub(super) fn data_dir(&self, name: &str) -> Option<String> {
        match self.shape {
            Shape::PlainEtcd => Some(format!("/var/lib/etcd/{name}.etcd")),
            _ => name.starts_with('m').then(|| "/var/lib/etcd".to_owned()),
        }
    }

    /// Returns a script that runs `meanwhile` on a host whose member is stopped.
    pub(super) fn without_member(&self, meanwhile: &str) -> String {
        format!(
            "{}; {meanwhile}; {}",
            self.stop_member(),
            self.start_member()
        )
    }

    pub(super) fn stop_member(&self) -> &'static str {
        match self.shape {
            Shape::PlainEtcd => "systemctl stop etcd",
            _ => {
                "systemctl stop kubelet; pkill -KILL -x etcd || true; \
                 while pgrep -x etcd; do sleep 0.1; done"
            }
        }
    }

    pub(super) fn start_member(&self) -> &'static str {
        match self.shape {
            Shape::PlainEtcd => "systemctl reset-failed; systemctl start --no-block etcd",
            _ => "systemctl start kubelet",
        }
    }

    /// Returns etcdctl with the flags for a host's own member. The independent check has put it there.
    pub(super) fn etcdctl(&self, name: &str) -> String {
        let (port, ca, own) = match self.shape {
            Shape::PlainEtcd => (12379, "/etc/etcd/tls/root", format!("/etc/etcd/tls/{name}")),
            _ => (
                2379,
                "/etc/kubernetes/pki/etcd/ca",
                "/etc/kubernetes/pki/etcd/server".to_owned(),
            ),
        };
        format!(
            "/opt/check/etcdctl --endpoints=https://127.0.0.1:{port} --cacert={ca}.crt \
             --cert={own}.crt --key={own}.key"
        )
    }
}

fn one_master() -> Masters {
    let hosts = etcdha_testbed::BedConfig::new(crate::support::PROGRAM);
    let mut masters = Masters::booted(hosts.systemd_hosts(Shape::OneMaster.nodes()));
    let m1 = masters.host("m1");
    let own = m1.address();
    let shared = Ipv4Addr::from_bits(own.to_bits() + 200);
    let unit = format!(
        "[Service]\nType=oneshot\nExecStart=ip address replace {shared}/24 dev eth0\n\
         [Install]\nWantedBy=multi-user.target\n"
    );
    m1.write("/etc/systemd/system/shared-address.service", &unit)
        .unwrap();
    shell(
        m1,
        "systemctl enable --now shared-address; apt-get update; apt-get install --yes haproxy",
    );
    let balancer = format!(
        "defaults\n mode tcp\n timeout connect 2s\n timeout client 1h\n timeout server 1h\n\
         listen api\n bind *:8443\n server m1 {own}:6443\n"
    );
    m1.write("/etc/haproxy/haproxy.cfg", &balancer).unwrap();
    shell(m1, "systemctl enable haproxy; systemctl restart haproxy");
    for name in Shape::OneMaster.nodes() {
        shell(
            masters.host(name),
            &format!("echo {shared} {BALANCED_NAME} >>/etc/hosts"),
        );
    }
    masters.init(&format!("controlPlaneEndpoint: {BALANCED_NAME}:8443"));
    masters.join().worker(masters.host("w1")).unwrap();
    etcdha(&masters, 0, "discover m1");
    let key = json(&etcdha_json(&masters, "snapshot keygen backup.key"));
    let recipient = key["recipient"].as_str().unwrap();
    etcdha(
        &masters,
        0,
        &format!("snapshot save backups/ --recipient {recipient}"),
    );
    let file = fs::read_to_string(masters.file("etcdha.yaml")).unwrap();
    // A snapshot that is due during a fault would fail, and `doctor` would warn of it from then on.
    let at = (jiff::Timestamp::now() + jiff::SignedDuration::from_hours(12)).strftime("%H:%M");
    let backup = format!(
        "backup:\n  location: /var/backups/etcd\n  keep: {{last: 2}}\n  continuous: true\n  \
         every: 24h\n  at: '{at}'\n  recipients: [{recipient}]\n"
    );
    masters
        .operator()
        .write("etcdha.yaml", &(file + &backup))
        .unwrap();
    etcdha(&masters, 0, "snapshot schedule install --yes");
    masters
}

fn etcdha_json(masters: &Masters, line: &str) -> String {
    let arguments = Vec::from_iter(line.split(' ').chain(["-o", "json"]));
    masters.run_expecting(0, &arguments).stdout
}

fn three_masters() -> Masters {
    let hosts = etcdha_testbed::BedConfig::new(crate::support::PROGRAM);
    let mut masters = Masters::booted(hosts.systemd_hosts(Shape::ThreeMasters.nodes()));
    masters.init("");
    masters.join().worker(masters.host("w1")).unwrap();
    let [m2, m3] = ["m2", "m3"].map(|name| masters.host(name).address());
    etcdha(
        &masters,
        0,
        &format!("discover m1 --member m2={m2} --member m3={m3}"),
    );
    etcdha(&masters, 0, "apply --yes");
    masters
}

fn plain_etcd() -> Masters {
    let hosts = Installed::new(Layout::ConfigFile, 3).hosts;
    etcdha(&hosts, 0, "discover e1");
    hosts
}

/// Starts a second cluster, and keeps only its files.
fn copy_another_cluster(shape: Shape, target: &Path) {
    let (other, names) = match shape {
        Shape::PlainEtcd => (Installed::new(Layout::ConfigFile, 3).hosts, shape.nodes()),
        _ => (Masters::initialized(&["m1"]), &["m1"][..]),
    };
    for name in names {
        let host = other.host(name);
        host.power_off().unwrap();
        let copy = target.join(name);
        fs::create_dir_all(&copy).unwrap();
        let mut command = process::Command::new("cp");
        command.current_dir(host.root());
        command.args(["--archive", "--sparse=always", "--parents"]);
        let kept = [
            "etc/etcd",
            "etc/kubernetes",
            "var/lib/etcd",
            "var/lib/kubelet/pki",
        ];
        command.args(kept.iter().filter(|path| host.path(path).exists()));
        etcdha_testbed::run(command.arg(&copy)).unwrap();
        // The link leads to a path on that host.
        let current = "var/lib/kubelet/pki/kubelet-client-current.pem";
        if let Ok(real) = fs::read_link(copy.join(current)) {
            fs::remove_file(copy.join(current)).unwrap();
            fs::copy(host.path(real), copy.join(current)).unwrap();
        }
    }
}
