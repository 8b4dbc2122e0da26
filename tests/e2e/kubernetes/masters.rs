//! The fixture for tests with real Kubernetes: a cluster from a plain `kubeadm init` on hosts with
//! systemd, and its non-root operator.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Mutex;
use std::time::Duration;

pub(crate) use etcdha_testbed::kubernetes::ETCD;
use etcdha_testbed::kubernetes::{JoinCommand, Kubectl, Kubernetes, StockCluster, kubeadm_init};
use etcdha_testbed::works::{Check, Written};
use etcdha_testbed::{
    Bed, BedConfig, Binaries, Daemon, Host, HostConfig, Operator, Output, capture, wait,
};

use crate::member_add::run::Run;
use crate::operator;
use crate::support::{PROGRAM, binary};

/// An apiserver starts within 30 s; much later on a machine busy with compilers, and each crash
/// adds a back-off.
pub(crate) const READY: Duration = Duration::from_secs(240);

const PKI: &str = "/etc/kubernetes/pki/etcd";

/// The hosts and the operator.
pub(crate) struct Masters {
    pub(crate) bed: Bed,
    operator: Operator,
    join: Option<JoinCommand>,
    written: Mutex<Written>,
}

impl Masters {
    /// Hosts with systemd on which nothing is set up yet, and the operator's machine `op`.
    pub(crate) fn booted(hosts: BedConfig) -> Masters {
        let bed = Bed::new(hosts.host(HostConfig::workstation("op"))).unwrap();
        Self::with_operator(bed, None)
    }

    /// The first hosts are the masters and then the workers of a stock cluster, from saved disks.
    fn started(names: &[&str], masters: usize, workers: usize) -> Masters {
        let cluster = StockCluster {
            masters,
            workers,
            has_endpoint: names.len() > 1,
        };
        let hosts = BedConfig::new(PROGRAM).systemd_hosts(names);
        let hosts = hosts.host(HostConfig::workstation("op"));
        let (bed, join) = cluster.start(hosts).unwrap();
        Self::with_operator(bed, Some(join))
    }

    fn with_operator(bed: Bed, join: Option<JoinCommand>) -> Masters {
        let operator = Operator::new(&bed, "op", Path::new(binary())).unwrap();
        let (_, nodes) = bed.hosts().split_last().unwrap();
        operator::preinstall_binary(nodes);
        Masters {
            bed,
            operator,
            join,
            written: Mutex::default(),
        }
    }

    /// A plain `kubeadm init` on `m1`; the other hosts wait. There is no cluster file yet.
    pub(crate) fn initialized(names: &[&str]) -> Masters {
        Self::started(names, 1, 0)
    }

    /// Masters from a plain `kubeadm init` and `kubeadm join --control-plane`, and their cluster
    /// file.
    pub(crate) fn stock(names: &[&str]) -> Masters {
        let masters = Self::started(names, names.len(), 0);
        masters.declare_stacked(names);
        masters
    }

    /// Runs `kubeadm init` on `m1`, with more lines in its ClusterConfiguration.
    pub(crate) fn init(&mut self, settings: &str) {
        self.join = Some(kubeadm_init(self.host("m1"), settings).unwrap());
    }

    /// Joins other hosts to `m1`.
    pub(crate) fn join(&self) -> &JoinCommand {
        self.join.as_ref().unwrap()
    }

    /// The user who runs etcdha.
    pub(crate) fn operator(&self) -> &Operator {
        &self.operator
    }

    /// Writes the cluster file of stacked masters.
    pub(crate) fn declare_stacked(&self, names: &[&str]) {
        let members: Vec<_> = names.iter().map(|name| (*name, "")).collect();
        self.declare("stacked", &members);
    }

    /// `m1` is a single master, and the other hosts are its workers. The cluster file names all as
    /// members.
    pub(crate) fn single<const N: usize>(names: [&str; N]) -> Masters {
        let masters = Self::started(&names, 1, N - 1);
        masters.declare_stacked(&names);
        masters
    }

    /// Every host is a master: etcd was grown to all of them, and each has an apiserver that uses
    /// its own member.
    pub(crate) fn grown<const N: usize>(names: [&str; N]) -> Masters {
        let masters = Self::single(names);
        masters.grow(&names[1..]);
        masters.run_expecting(0, &["member", "add", "m1", "--yes"]);
        masters
    }

    /// Turns these workers into masters as docs/guides/kubeadm.md describes, except for the restart of m1.
    pub(crate) fn grow(&self, names: &[&str]) {
        let mut add = vec!["member", "add", "--yes", "--no-restart"];
        add.extend(names);
        self.run_expecting(0, &add);
        self.add_apiservers(names);
    }

    /// Turns these workers into masters whose apiservers use their own members.
    pub(crate) fn add_apiservers(&self, names: &[&str]) {
        for name in names {
            self.join().promote(self.host(name)).unwrap();
        }
        for name in names {
            self.kubectl(name).wait_ready(READY).unwrap();
        }
    }

    /// The check that does not use etcdha, for the hosts of the present cluster file.
    fn check(&self) -> Check<'_> {
        let file = fs::read_to_string(self.file("etcdha.yaml")).unwrap();
        Check::new(&self.bed, &file).unwrap()
    }

    /// Writes something that every later [`Self::assert_works`] must find.
    pub(crate) fn record_writes(&self) {
        let mut written = self.written.lock().unwrap();
        self.check().record(&mut written).unwrap();
    }

    /// Call it when the cluster was replaced by an empty one on purpose.
    pub(crate) fn forget_writes(&self) {
        *self.written.lock().unwrap() = Written::default();
    }

    /// Checks without etcdha that the cluster of the cluster file works.
    pub(crate) fn assert_works(&self) {
        self.check().works(&self.written.lock().unwrap()).unwrap();
    }

    /// The same, before and after all its hosts lose their power.
    pub(crate) fn assert_works_across_a_reboot(&self) {
        let written = self.written.lock().unwrap();
        self.check().works_across_a_reboot(&written).unwrap();
    }

    /// Returns the result of the check, which waits this long for each part.
    pub(crate) fn works_within(&self, deadline: Duration) -> anyhow::Result<()> {
        self.check()
            .with_deadline(deadline)
            .works(&self.written.lock().unwrap())
    }

    /// The same, before and after all its hosts lose their power.
    pub(crate) fn works_across_a_reboot_within(&self, deadline: Duration) -> anyhow::Result<()> {
        self.check()
            .with_deadline(deadline)
            .works_across_a_reboot(&self.written.lock().unwrap())
    }

    /// Returns what the check finds in a cluster that must not work.
    pub(crate) fn what_fails(&self) -> String {
        let check = self.check().with_deadline(Duration::from_secs(20));
        format!(
            "{:#}",
            check.works(&self.written.lock().unwrap()).unwrap_err()
        )
    }

    /// Waits until `etcdha status` finds nothing wrong.
    pub(crate) fn wait_healthy(&self) {
        wait::until("a healthy cluster", READY, || self.run_quietly(&["status"])).unwrap();
    }

    /// Waits until `etcdha status` also proves that any master may die. Shortly after a boot or a
    /// rollout, it can exit with 0 before it is able to.
    pub(crate) fn wait_proven(&self) {
        wait::until("a proven answer", READY, || {
            let output = capture(&mut self.etcdha(&["status"]))?;
            let is_proven = output.stdout.contains("May any one master die?  yes");
            anyhow::ensure!(output.status.success() && is_proven, "{output:?}");
            Ok(())
        })
        .unwrap();
    }

    /// Writes the cluster file with etcd's topology and the hosts, each with an optional line
    /// besides its name and address, such as `topology: stacked`.
    pub(crate) fn declare(&self, topology: &str, members: &[(&str, &str)]) {
        let tag = Kubernetes::find().etcd_tag(ETCD).unwrap();
        let mut text = format!(
            "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: prod\ntopology: {topology}\n\
             etcd:\n  version: {tag}\n  image: registry.k8s.io/etcd:{tag}-0\n\
             \x20 service: {{binary: /usr/local/bin/etcd}}\n\
             pki:\n  ca:\n    cert: m1:{PKI}/ca.crt\n    key: m1:{PKI}/ca.key\nmembers:\n",
        );
        for (name, more) in members {
            let address = self.host(name).address();
            text += &format!("- name: {name}\n  address: {address}\n  ssh: {name}\n");
            if !more.is_empty() {
                text += &format!("  {more}\n");
            }
        }
        self.operator.write("etcdha.yaml", &text).unwrap();
    }

    /// Copies etcd to a host, and returns its path there.
    pub(crate) fn install_etcd(&self, name: &str) -> String {
        let etcd = Binaries::find().etcd(ETCD).unwrap();
        self.host(name)
            .install(&etcd)
            .unwrap()
            .display()
            .to_string()
    }

    /// Starts an etcd of another cluster on a worker, with a certificate from m1's CA, and returns
    /// when it serves.
    pub(crate) fn foreign_etcd(&self, name: &str, data_dir: &str) -> Daemon {
        let host = self.host(name);
        // In its own directory, kubeadm would take the worker's ca.crt for an external CA.
        let pki = "/root/foreign/etcd";
        for file in ["ca.crt", "ca.key"] {
            let text = fs::read_to_string(self.host("m1").path(PKI).join(file)).unwrap();
            host.write(&format!("{pki}/{file}"), &text).unwrap();
        }
        let version = format!(
            "--kubernetes-version={}",
            Kubernetes::find().version().unwrap()
        );
        let phase = ["kubeadm", "init", "phase", "certs", "etcd-server"];
        host.check(&[&phase[..], &["--cert-dir=/root/foreign", &version]].concat())
            .unwrap();
        let url = self.urls(&[name]);
        let log = format!("etcd{}", data_dir.replace('/', "-"));
        let daemon = host.spawn(
            &log,
            &[
                &self.install_etcd(name),
                &format!("--data-dir={data_dir}"),
                &format!("--listen-client-urls={url}"),
                &format!("--advertise-client-urls={url}"),
                &format!("--cert-file={pki}/server.crt"),
                &format!("--key-file={pki}/server.key"),
                &format!("--trusted-ca-file={pki}/ca.crt"),
                "--client-cert-auth",
            ],
        );
        wait::until_true("the foreign etcd to serve", READY, || {
            host.log(&log).contains("serving client")
        })
        .unwrap();
        daemon.unwrap()
    }

    /// etcdctl with the files of the first master's etcd.
    pub(crate) fn etcdctl(&self, endpoint: &str, arguments: &[&str]) -> Output {
        let pki = self.host("m1").path(PKI);
        let mut command = Command::new(Binaries::find().etcdctl(ETCD).unwrap());
        command
            .env("ETCDCTL_API", "3")
            .args(["--endpoints", endpoint, "--cacert"])
            .arg(pki.join("ca.crt"))
            .arg("--cert")
            .arg(pki.join("healthcheck-client.crt"))
            .arg("--key")
            .arg(pki.join("healthcheck-client.key"))
            .args(arguments);
        etcdha_testbed::run(&mut command).unwrap()
    }

    pub(crate) fn host(&self, name: &str) -> &Host {
        self.bed.host(name)
    }

    pub(crate) fn kubectl(&self, name: &str) -> Kubectl<'_> {
        Kubectl::admin(self.host(name)).unwrap()
    }

    /// An etcdha command in the operator's directory, with a clean environment.
    pub(crate) fn etcdha(&self, arguments: &[&str]) -> Command {
        let mut command = self.operator.etcdha(arguments);
        // Several installers leave etcd without TLS, which the tests of `enable-tls` are about.
        if arguments.first() == Some(&"status") {
            command.env("ETCDHA_IGNORE", "plain-http");
        }
        command
    }

    /// A file in the operator's directory.
    pub(crate) fn file(&self, name: &str) -> PathBuf {
        self.operator.path(name)
    }

    /// Starts etcdha so that its progress can be followed.
    pub(crate) fn start(&self, arguments: &[&str]) -> Run {
        Run::of(self.etcdha(arguments), READY)
    }

    /// Waits while `status` reports what Kubernetes puts right by itself after its API has restarted.
    fn wait_for_kubernetes(&self) {
        const PASSING: [&str; 3] = [
            "not yet known",
            "Service kubernetes at",
            "renewed its Lease",
        ];
        let has_settled = || {
            let status = capture(&mut self.etcdha(&["status", "-o", "json"]))
                .unwrap()
                .stdout;
            !PASSING.iter().any(|it| status.contains(it))
        };
        if self
            .bed
            .hosts()
            .iter()
            .any(|host| host.path("/etc/kubernetes/admin.conf").exists())
        {
            // If it lasts, the caller's assertion shows it.
            let _ = wait::until_true("Kubernetes to settle", READY, has_settled);
        }
    }

    /// Runs etcdha and asserts its exit code.
    pub(crate) fn run_expecting(&self, code: i32, arguments: &[&str]) -> Output {
        if code == 0 && matches!(arguments.first(), Some(&("status" | "doctor"))) {
            self.wait_for_kubernetes();
        }
        operator::expect_code(self.etcdha(arguments), code, arguments)
    }

    /// Runs etcdha, and returns its output as an error if it fails.
    pub(crate) fn run_quietly(&self, arguments: &[&str]) -> anyhow::Result<()> {
        let output = capture(&mut self.etcdha(arguments))?;
        anyhow::ensure!(
            output.status.success(),
            "{}{}",
            output.stdout,
            output.stderr
        );
        Ok(())
    }

    /// `status` as JSON, whatever it finds.
    pub(crate) fn status(&self) -> serde_json::Value {
        let mut command = self.etcdha(&["status", "-o", "json"]);
        let output = capture(&mut command).unwrap();
        serde_json::from_str(&output.stdout).unwrap()
    }

    /// The manifest of a host's apiserver.
    pub(crate) fn manifest(&self, name: &str) -> String {
        let path = self.host(name).manifest_path("kube-apiserver.yaml");
        fs::read_to_string(path).unwrap()
    }

    /// The value of `--etcd-servers` in that manifest.
    pub(crate) fn servers(&self, name: &str) -> String {
        let text = self.manifest(name);
        let mut lines = text.lines();
        lines
            .find_map(|line| line.trim().strip_prefix("- --etcd-servers="))
            .unwrap()
            .to_owned()
    }

    /// Client URLs of these members, comma-separated as in the flag.
    pub(crate) fn urls(&self, names: &[&str]) -> String {
        let url = |name: &&str| format!("https://{}:2379", self.host(name).address());
        names.iter().map(url).collect::<Vec<_>>().join(",")
    }

    /// The PID of a host's apiserver, in the host's namespace.
    pub(crate) fn apiserver_pid(&self, name: &str) -> u32 {
        wait::until("a process of the apiserver", READY, || {
            let pod = self.host(name).pod("kube-apiserver")?;
            let container = pod.and_then(|pod| pod.containers.into_iter().next());
            let pid = container.and_then(|container| container.pid);
            pid.ok_or_else(|| anyhow::anyhow!("{name} has none"))
        })
        .unwrap()
    }

    /// Names of the objects that a verification should have removed again.
    pub(crate) fn leftovers(&self, name: &str) -> Vec<String> {
        let maps = self
            .kubectl(name)
            .get_json(&["configmaps", "--namespace=kube-system"])
            .unwrap();
        let maps = maps["items"].as_array().unwrap().iter();
        maps.map(|map| map["metadata"]["name"].as_str().unwrap().to_owned())
            .filter(|name| name.starts_with("etcdha"))
            .collect()
    }
}
