//! Three masters with an apiserver each, a client, and the proxies on them.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use etcdha_testbed::pki::Leaf;
use etcdha_testbed::{Bed, Binaries, Daemon, Host, KubeadmPki, require_tool, wait};

use super::history::History;
use crate::support::{PROGRAM, TIMEOUT, bed, binary};

/// The port of proxies on masters.
pub(super) const PORT: u16 = 8443;
const MASTERS: [&str; 3] = ["m1", "m2", "m3"];
/// Number of requests that are answered before a fault begins.
const BEFORE: usize = 40;
/// etcdha on the hosts: a path that only root can write, as keepalived requires.
const ETCDHA: &str = "/run/bin/etcdha";

/// The bed.
pub(super) struct Fixture {
    pub(super) bed: Bed,
    apiservers: Vec<(&'static str, Daemon)>,
    loads: usize,
}

impl Fixture {
    /// Masters with apiservers that answer, and what the proxies need.
    pub(super) fn new() -> Self {
        for (tool, package) in [
            ("openssl", "openssl"),
            ("nft", "nftables"),
            ("ip", "iproute2"),
        ] {
            require_tool(tool, package).unwrap();
        }
        let mut fixture = Self {
            bed: bed(["m1", "m2", "m3", "w1"]),
            apiservers: Vec::new(),
            loads: 0,
        };
        fixture.certificates();
        fixture.programs();
        std::fs::write(fixture.scratch_path("etcdha.yaml"), fixture.cluster_file()).unwrap();
        for name in MASTERS {
            fixture.start_apiserver(name);
        }
        fixture
    }

    pub(super) fn host(&self, name: &str) -> &Host {
        self.bed.host(name)
    }

    /// A free address of the hosts' network.
    pub(super) fn vip(&self) -> String {
        let [a, b, c, _] = self.host("m1").address().octets();
        format!("{a}.{b}.{c}.200")
    }

    pub(super) fn scratch_path(&self, name: &str) -> PathBuf {
        self.bed.scratch().unwrap().join(name)
    }

    fn path(&self, name: &str) -> String {
        self.scratch_path(name).display().to_string()
    }

    fn cluster_file(&self) -> String {
        let mut text = format!(
            "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: prod\netcd: {{version: 3.5.16}}\n\
             frontend:\n  vip: {}\n  port: {PORT}\n  proxy: {{interface: eth0}}\nmembers:\n",
            self.vip()
        );
        for name in MASTERS {
            let address = self.host(name).address();
            // Writing to a string does not fail.
            let _ = writeln!(text, "- {{name: {name}, address: {address}}}");
        }
        text
    }

    /// Creates a CA and one certificate for all apiservers, and copies the CA to all hosts.
    fn certificates(&self) {
        let pki = KubeadmPki::create(&self.scratch_path("pki")).unwrap();
        let mut sans = vec!["DNS:kubernetes".to_owned(), format!("IP:{}", self.vip())];
        sans.extend(MASTERS.map(|name| format!("IP:{}", self.host(name).address())));
        let leaf = Leaf {
            common_name: "kube-apiserver",
            organization: None,
            sans,
            usages: "serverAuth",
        };
        pki.issue("apiserver", &leaf).unwrap();
        for host in self.bed.hosts() {
            let directory = host.path("/etc/kubernetes/pki");
            std::fs::create_dir_all(&directory).unwrap();
            std::fs::copy(pki.ca(), directory.join("ca.crt")).unwrap();
        }
    }

    /// Installs etcdha where keepalived trusts it, the users that packages create, and nginx's
    /// module.
    fn programs(&self) {
        let program = self.scratch_path("etcdha");
        std::fs::copy(binary(), &program).unwrap();
        let module = Binaries::find().nginx_stream().unwrap();
        let script = format!(
            "set -e; mkdir -p /run/bin /etc/haproxy /etc/keepalived /etc/nginx/modules-enabled /var/lib/haproxy\n\
             touch {ETCDHA}; mount --bind {} {ETCDHA}\n\
             grep -q ^haproxy: /etc/passwd || echo haproxy:x:980:980::/:/bin/false >>/etc/passwd\n\
             grep -q ^haproxy: /etc/group || echo haproxy:x:980: >>/etc/group\n\
             grep -q ^www-data: /etc/passwd || echo www-data:x:33:33::/:/bin/false >>/etc/passwd\n\
             grep -q ^www-data: /etc/group || echo www-data:x:33: >>/etc/group\n\
             echo 'load_module {};' >/etc/nginx/modules-enabled/50-mod-stream.conf",
            program.display(),
            module.display()
        );
        for host in self.bed.hosts() {
            let output = host.run(&["sh", "-c", &script]).unwrap();
            assert!(output.status.success(), "{}", output.stderr);
        }
    }

    /// Starts an apiserver and waits until it answers.
    pub(super) fn start_apiserver(&mut self, name: &'static str) {
        let listen = format!("{}:6443", self.host(name).address());
        let (cert, key) = (
            self.path("pki/apiserver.crt"),
            self.path("pki/apiserver.key"),
        );
        let state = self.path(&format!("{name}.state"));
        let program = PROGRAM
            .command([
                "apiserver",
                name,
                "--listen",
                &listen,
                "--cert",
                &cert,
                "--key",
                &key,
                "--state",
                &state,
            ])
            .unwrap();
        let daemon = self.spawn(name, "apiserver", &program);
        self.apiservers.retain(|(other, _)| *other != name);
        self.apiservers.push((name, daemon));
        wait::until_true("an apiserver", TIMEOUT, || {
            std::net::TcpStream::connect(&listen).is_ok() || self.is_listening(name, &listen)
        })
        .unwrap();
    }

    /// True when something listens there, as the host itself sees it.
    fn is_listening(&self, name: &str, address: &str) -> bool {
        let (ip, port) = address.rsplit_once(':').unwrap();
        let script = format!("exec 3<>/dev/tcp/{ip}/{port}");
        let output = self.host(name).run(&["bash", "-c", &script]).unwrap();
        output.status.success()
    }

    pub(super) fn apiserver(&mut self, name: &str) -> &mut Daemon {
        let mut all = self.apiservers.iter_mut();
        &mut all.find(|(other, _)| *other == name).unwrap().1
    }

    /// Sets the state that the apiserver's health endpoints report.
    pub(super) fn set_state(&self, name: &str, state: &str) {
        std::fs::write(self.scratch_path(&format!("{name}.state")), state).unwrap();
    }

    /// Starts a locally built command on a host.
    fn spawn(&self, name: &str, log: &str, program: &std::process::Command) -> Daemon {
        let mut args: Vec<String> = vec!["env".to_owned()];
        for (key, value) in program.get_envs() {
            let value = value.unwrap_or_default().to_string_lossy();
            args.push(format!("{}={value}", key.to_string_lossy()));
        }
        let all = std::iter::once(program.get_program()).chain(program.get_args());
        args.extend(all.map(|word| word.to_string_lossy().into_owned()));
        let args: Vec<_> = args.iter().map(String::as_str).collect();
        self.host(name).spawn(log, &args).unwrap()
    }

    /// Runs `render frontend` to put the files of one kind on a host.
    pub(super) fn write(&self, name: &str, kind: &str) {
        let file = self.path("etcdha.yaml");
        let output = self
            .host(name)
            .run(&[
                ETCDHA, "render", "frontend", kind, "--node", name, "--config", &file, "--binary",
                ETCDHA, "--yes",
            ])
            .unwrap();
        assert!(
            output.status.success(),
            "{}{}",
            output.stdout,
            output.stderr
        );
    }

    /// The capabilities of a program's static pod, as a setpriv(1) option.
    fn capabilities(&self, name: &str, program: &str) -> String {
        let file = self.path("etcdha.yaml");
        let args = [
            ETCDHA, "render", "frontend", program, "--node", name, "--config", &file, "--binary",
            ETCDHA, "--image", "any", "--out=-",
        ];
        let written = self.host(name).run(&args).unwrap();
        let (_, list) = written.stdout.split_once("add:").unwrap();
        let (list, _) = list.split_once("drop:").unwrap();
        let names = list.split_whitespace().filter(|word| *word != "-");
        let names = names.map(|name| format!(",+{}", name.to_lowercase()));
        format!("--bounding-set=-all{}", names.collect::<String>())
    }

    /// Starts haproxy, keepalived or nginx with the configuration at its usual path. keepalived
    /// gets the capabilities of its pod, since it has the same configuration there.
    pub(super) fn start(&self, name: &str, program: &str) -> Daemon {
        let rights = match program {
            "keepalived" => vec![
                "setpriv".to_owned(),
                "--no-new-privs".to_owned(),
                self.capabilities(name, program),
            ],
            _ => Vec::new(),
        };
        let args: &[&str] = match program {
            "haproxy" => &["-db", "-f", "/etc/haproxy/haproxy.cfg"],
            "keepalived" => &["-n", "-l", "-f", "/etc/keepalived/keepalived.conf"],
            _ => &[
                "-e",
                "stderr",
                "-c",
                "/etc/nginx/nginx.conf",
                "-g",
                "daemon off;",
            ],
        };
        let path = proxy(program);
        let all: Vec<_> = rights
            .iter()
            .map(String::as_str)
            .chain([path.as_str()])
            .chain(args.iter().copied())
            .collect();
        self.host(name).spawn(program, &all).unwrap()
    }

    /// Waits until a proxy listens on a host.
    pub(super) fn wait_for_proxy(&self, name: &str) {
        let address = format!("{}:{PORT}", self.host(name).address());
        wait::until_true("a proxy", TIMEOUT, || self.is_listening(name, &address)).unwrap();
    }

    /// The metrics of a host's haproxy.
    pub(super) fn metrics(&self, name: &str) -> String {
        let script = "exec 3<>/dev/tcp/127.0.0.1/8404; printf 'GET /metrics HTTP/1.0\\r\\n\\r\\n' >&3; cat <&3";
        let output = self.host(name).run(&["bash", "-c", script]).unwrap();
        output.stdout
    }

    /// Waits until haproxy has checked every apiserver and found it ready; before that, it assumes
    /// that all are healthy.
    pub(super) fn wait_for_checks(&self, name: &str) {
        let is_ready = |metrics: &str, server: &str| {
            let mut lines = metrics.lines();
            let server = format!("server=\"{server}\"");
            lines.any(|line| {
                line.starts_with("haproxy_server_check_status")
                    && line.contains(&server)
                    && line.ends_with("state=\"L7OK\"} 1")
            })
        };
        wait::until_true("haproxy's checks", TIMEOUT, || {
            let metrics = self.metrics(name);
            MASTERS.iter().all(|server| is_ready(&metrics, server))
        })
        .unwrap();
    }

    /// Starts a load from the client to `address`, with `rate` new connections per second.
    pub(super) fn load(&mut self, address: &str, rate: u32, seconds: u32) -> Load {
        self.loads += 1;
        let out = self.scratch_path(&format!("load-{}.json", self.loads));
        let (url, ca) = (
            format!("https://{address}:{PORT}/"),
            self.path("pki/etcd/ca.crt"),
        );
        let (rate, seconds, file) = (
            rate.to_string(),
            seconds.to_string(),
            out.display().to_string(),
        );
        let program = PROGRAM
            .command([
                "load",
                "--url",
                &url,
                "--ca",
                &ca,
                "--rate",
                &rate,
                "--seconds",
                &seconds,
                "--limit",
                "3s",
                "--server-name",
                "kubernetes",
                "--out",
                &file,
            ])
            .unwrap();
        Load {
            daemon: self.spawn("w1", "load", &program),
            out,
        }
    }
}

/// A running load.
pub(super) struct Load {
    daemon: Daemon,
    out: PathBuf,
}

impl Load {
    /// Waits until the load gets responses, so that its results cover what follows.
    pub(super) fn wait_for_answers(&self) {
        wait::until_true("answers to the load", TIMEOUT, || {
            let history = std::fs::read_to_string(&self.out).unwrap_or_default();
            history.matches("\"ok\":true").count() >= BEFORE
        })
        .unwrap();
    }

    /// Waits for it to finish.
    pub(super) fn finish(mut self) -> History {
        assert!(self.daemon.wait().unwrap().success());
        History::read(&self.out)
    }

    /// Stops it as soon as its results satisfy a condition.
    pub(super) fn until(mut self, shown: impl Fn(&History) -> bool) -> History {
        let seen = wait::until_true("the load's results", TIMEOUT, || {
            shown(&History::read(&self.out))
        });
        self.daemon.kill().unwrap();
        let history = History::read(&self.out);
        seen.unwrap_or_else(|error| panic!("{error}: {:?}", history.errors()));
        history
    }
}

fn proxy(program: &str) -> String {
    Binaries::find()
        .proxy(program)
        .unwrap()
        .display()
        .to_string()
}

/// Runs a proxy's own configuration check on a host.
pub(super) fn check(host: &Host, program: &str, args: &[&str]) -> Result<(), String> {
    let path = proxy(program);
    let all: Vec<_> = [path.as_str()]
        .into_iter()
        .chain(args.iter().copied())
        .collect();
    let output = host.run(&all).unwrap();
    if output.status.success() {
        Ok(())
    } else {
        Err(format!("{}{}", output.stdout, output.stderr))
    }
}

/// The program that keepalived calls.
pub(super) fn etcdha() -> &'static Path {
    Path::new(ETCDHA)
}
