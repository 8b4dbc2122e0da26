//! The fixture for growth tests: a kubeadm-style single member, hosts that wait to join it, and a
//! cluster file that names them all.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use etcd_client::GetOptions;
use etcdha_clients::etcd::{ClusterAccess, TlsMaterial};
use etcdha_testbed::etcd::{Acked, ClientTls, connect, load};
use etcdha_testbed::{Bed, EtcdRelease, Host, Output, Writer, WriterConfig, capture, verify, wait};

use crate::operator;
use crate::support::{Member, TIMEOUT, bed, start_kubelet};

/// Arguments for a growth that a client connected only to m1 does not notice.
pub(crate) const GROW_WITHOUT_RESTART: [&str; 7] = [
    "member",
    "add",
    "m2",
    "m3",
    "--wait=120s",
    "--no-restart",
    "--yes",
];

/// Hosts, the running member and the operator's directory.
pub(crate) struct Cluster {
    pub(crate) bed: Bed,
    pub(crate) tls: ClientTls,
    pub(crate) dir: PathBuf,
    names: Vec<String>,
}

impl Cluster {
    /// Starts a single member on `m1`; the other hosts have a kubelet and nothing to run.
    pub(crate) async fn single(release: EtcdRelease) -> Cluster {
        Self::on(bed(["m1", "m2", "m3"]), release).await
    }

    /// The same on existing hosts.
    pub(crate) async fn on(bed: Bed, release: EtcdRelease) -> Cluster {
        Self::without_kubelet_on(bed, release, &[]).await
    }

    /// The same, with no kubelet yet on some of the hosts that wait.
    pub(crate) async fn without_kubelet_on(
        bed: Bed,
        release: EtcdRelease,
        without: &[&str],
    ) -> Cluster {
        let member = Member::start(bed.host("m1"), release).await;
        let names: Vec<String> = bed
            .hosts()
            .iter()
            .map(|host| host.name().to_owned())
            .collect();
        for name in names
            .iter()
            .filter(|name| *name != "m1" && !without.contains(&name.as_str()))
        {
            start_kubelet(bed.host(name), release);
        }
        let dir = bed.scratch().unwrap();
        let cluster = Cluster {
            bed,
            tls: member.tls,
            dir,
            names,
        };
        cluster.write_file(&cluster.file(release, ""));
        cluster
    }

    /// Switches to reaching the hosts over ssh.
    pub(crate) fn by_ssh(self) -> Cluster {
        operator::use_ssh(&self.dir, self.bed.hosts());
        self
    }

    /// Wraps hosts that a test has set up itself. The test also writes the cluster file.
    pub(crate) fn from_bed(bed: Bed, tls: ClientTls) -> Cluster {
        let names = bed.hosts().iter().map(|host| host.name().to_owned());
        Cluster {
            names: names.collect(),
            dir: bed.scratch().unwrap(),
            bed,
            tls,
        }
    }

    /// The cluster file; `more` is added at its end.
    pub(crate) fn file(&self, release: EtcdRelease, more: &str) -> String {
        let version = release.version();
        let m1 = self.bed.host("m1");
        let mut text = format!(
            "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: prod\n\
             etcd:\n  version: {version}\npki:\n  ca:\n    cert: {}\n    key: {}\nmembers:\n",
            m1.path("/etc/kubernetes/pki/etcd/ca.crt").display(),
            m1.path("/etc/kubernetes/pki/etcd/ca.key").display(),
        );
        for host in self.bed.hosts() {
            let root = host.root();
            text.push_str(&format!(
                "- name: {}\n  address: {}\n  root: {}\n",
                host.name(),
                host.address(),
                root.display()
            ));
        }
        text + more
    }

    pub(crate) fn write_file(&self, text: &str) {
        operator::declare(&self.dir, self.bed.hosts(), text);
    }

    pub(crate) fn host(&self, name: &str) -> &Host {
        self.bed.host(name)
    }

    /// Connection settings for the first member, for tests that call the library.
    pub(crate) fn access(&self) -> ClusterAccess {
        let endpoint = self.first_endpoint();
        let read = |path| std::fs::read(path).unwrap();
        ClusterAccess {
            endpoints: vec![endpoint.parse().unwrap()],
            hosts: etcdha_host::Hosts::default(),
            tls: Some(TlsMaterial {
                ca: read(&self.tls.ca),
                identity: Some((read(&self.tls.cert), read(&self.tls.key).into())),
            }),
            credentials: None,
            timeout: Duration::from_secs(5),
        }
    }

    /// Client URLs of these members.
    pub(crate) fn endpoints(&self, names: &[&str]) -> Vec<String> {
        names
            .iter()
            .map(|name| format!("https://{}:2379", self.host(name).address()))
            .collect()
    }

    /// Client URL of the first member.
    fn first_endpoint(&self) -> String {
        let first = &self.names[0];
        format!("https://{}:2379", self.host(first).address())
    }

    /// Client URLs of all members.
    pub(crate) fn all_endpoints(&self) -> Vec<String> {
        let names: Vec<&str> = self.names.iter().map(String::as_str).collect();
        self.endpoints(&names)
    }

    /// An etcdha command in the operator's directory, with a clean environment.
    pub(crate) fn etcdha(&self, arguments: &[&str]) -> Command {
        operator::etcdha(&self.dir, arguments)
    }

    /// Runs etcdha to completion.
    pub(crate) fn run(&self, arguments: &[&str]) -> Output {
        capture(&mut self.etcdha(arguments)).unwrap()
    }

    /// Runs etcdha and asserts its exit code.
    pub(crate) fn run_expecting(&self, code: i32, arguments: &[&str]) -> Output {
        operator::run_expecting(&self.dir, code, arguments)
    }

    /// Loads keys into the first member.
    pub(crate) async fn load(&self, count: usize) -> Vec<Acked> {
        load(&self.first_endpoint(), Some(&self.tls), "load/", count, 100)
            .await
            .unwrap()
    }

    /// Starts a writer on the first member.
    pub(crate) async fn writer(&self) -> Writer {
        self.writer_on(vec![self.first_endpoint()]).await
    }

    /// Starts a writer whose writes fail only if etcd refuses them.
    pub(crate) async fn writer_on(&self, endpoints: Vec<String>) -> Writer {
        let mut config = WriterConfig::new(endpoints, Some(self.tls.clone()));
        // etcd rejects a write after seven seconds; wait longer, so a slow disk alone fails no
        // write.
        config.deadline = Duration::from_secs(10);
        // Enough to detect elections, which take a second. Many writers share two CPUs.
        config.rate = 30;
        Writer::start(config).await.unwrap()
    }

    /// Verifies that every acknowledged write is on each of these members.
    pub(crate) async fn verify(&self, names: &[&str], writes: &[Acked]) -> verify::Verification {
        verify::acked(&self.endpoints(names), Some(&self.tls), writes)
            .await
            .unwrap()
    }

    /// Asserts that a member has every write at its acknowledged revision. Also works after a
    /// restore has compacted the history.
    pub(crate) async fn assert_has_writes(&self, name: &str, writes: &[Acked]) {
        let endpoint = &self.endpoints(&[name])[0];
        let client = connect(endpoint, Some(&self.tls), TIMEOUT).await;
        let mut client = client.unwrap();
        let all = GetOptions::new().with_all_keys();
        let found = client.get("", Some(all)).await.unwrap();
        let found = found.kvs().iter().map(|pair| {
            let key = pair.key_str().unwrap().to_owned();
            (key, (pair.value().to_vec(), pair.mod_revision()))
        });
        let found: BTreeMap<_, _> = found.collect();
        for write in writes {
            let expected = (write.value.clone().into_bytes(), write.revision);
            assert_eq!(
                found.get(&write.key),
                Some(&expected),
                "{} on {name}",
                write.key
            );
        }
    }

    /// Waits until `etcdha status` finds nothing wrong.
    pub(crate) fn wait_healthy(&self) {
        wait::until("a healthy cluster", TIMEOUT, || {
            let status = self.run(&["status"]);
            anyhow::ensure!(status.status.success(), "{status:?}");
            Ok(())
        })
        .unwrap();
    }

    /// The member list as JSON.
    pub(crate) fn members(&self) -> Vec<serde_json::Value> {
        let output = self.run_expecting(0, &["member", "list", "-o", "json"]);
        let list: serde_json::Value = serde_json::from_str(&output.stdout).unwrap();
        list["members"].as_array().unwrap().clone()
    }

    /// The ids of the listed members.
    pub(crate) fn ids(&self) -> Vec<String> {
        let endpoint = format!("--endpoints={}", self.first_endpoint());
        let ca = format!("--cacert={}", self.tls.ca.display());
        let list = ["member", "list", "-o", "json", &endpoint, &ca];
        let list = self.run_expecting(0, &list);
        let list: serde_json::Value = serde_json::from_str(&list.stdout).unwrap();
        let members = list["members"].as_array().unwrap().iter();
        members.map(|member| member["id"].to_string()).collect()
    }

    /// ID, name and peer URLs of the listed members, which change only with the membership.
    pub(crate) fn identities(&self) -> Vec<String> {
        let members = self.members();
        let line = |member: &serde_json::Value| {
            format!("{} {} {}", member["id"], member["name"], member["peerUrls"])
        };
        members.iter().map(line).collect()
    }

    /// `name:role` of every listed member.
    pub(crate) fn roles(&self) -> Vec<String> {
        let members = self.members();
        let role = |member: &serde_json::Value| match member["role"].as_str().unwrap() {
            "learner" => "learner",
            _ => "voter",
        };
        members
            .iter()
            .map(|m| format!("{}:{}", m["name"].as_str().unwrap(), role(m)))
            .collect()
    }
}
