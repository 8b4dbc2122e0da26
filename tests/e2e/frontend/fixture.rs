//! Three masters with test servers, a worker whose kernel load-balances them, and another client.

use std::time::Duration;

use etcdha_testbed::{Bed, Daemon, Host, Output, require_tool, wait};

use super::programs::SERVER;
use crate::support::{TIMEOUT, bed, binary};

pub(crate) const VIP: &str = "169.254.247.1";
/// Longest wait for a change; the interval of the probes is a second.
pub(crate) const SOON: Duration = TIMEOUT;
/// The servers that answer six evenly balanced requests.
pub(super) const EVEN: [&str; 6] = ["m1", "m1", "m2", "m2", "m3", "m3"];

/// Three masters with test servers, and client hosts.
pub(crate) struct Fixture {
    pub(crate) bed: Bed,
    pub(super) servers: Vec<Daemon>,
}

impl Fixture {
    pub(crate) fn new() -> Self {
        Self::with(SERVER)
    }

    pub(crate) fn with(server: &str) -> Self {
        for (tool, package) in [
            ("nft", "nftables"),
            ("curl", "curl"),
            ("python3", "python3"),
        ] {
            require_tool(tool, package).unwrap();
        }
        let bed = bed(["m1", "m2", "m3", "w1", "c1"]);
        let mut fixture = Self {
            bed,
            servers: Vec::new(),
        };
        for name in ["m1", "m2", "m3"] {
            fixture.servers.push(fixture.serve(name, server));
        }
        for name in ["m1", "m2", "m3"] {
            let scheme = if server == SERVER { "http" } else { "https" };
            fixture.wait_to_serve(name, scheme);
        }
        fixture
    }

    pub(super) fn wait_to_serve(&self, name: &str, scheme: &str) {
        let url = format!("{scheme}://{}:6443/", self.host(name).address());
        wait::until_true("a server", TIMEOUT, || {
            let asked = self.worker().run(&["curl", "-ksf", &url]).unwrap();
            asked.status.success()
        })
        .unwrap();
    }

    pub(crate) fn host(&self, name: &str) -> &Host {
        self.bed.host(name)
    }

    pub(crate) fn worker(&self) -> &Host {
        self.host("w1")
    }

    pub(crate) fn serve(&self, name: &str, server: &str) -> Daemon {
        self.host(name)
            .spawn("server", &["python3", "-c", server, name])
            .unwrap()
    }

    /// Runs `etcdha frontend` on the worker and asserts its exit code.
    pub(crate) fn frontend(&self, code: i32, arguments: &str) -> Output {
        self.frontend_on("w1", code, arguments)
    }

    pub(super) fn frontend_on(&self, name: &str, code: i32, arguments: &str) -> Output {
        let mut command = vec![binary(), "frontend"];
        command.extend(arguments.split_whitespace());
        let output = self.host(name).run(&command).unwrap();
        let found = output.status.code();
        assert_eq!(
            found,
            Some(code),
            "{arguments}\n{}{}",
            output.stdout,
            output.stderr
        );
        output
    }

    /// The flags for a virtual address in front of these masters.
    pub(crate) fn flags_for(&self, masters: &[&str]) -> String {
        let servers: Vec<_> = masters
            .iter()
            .map(|name| self.host(name).address().to_string())
            .collect();
        format!("--plane nft --vip {VIP} --server {}", servers.join(","))
    }

    pub(super) fn all_flags(&self) -> String {
        self.flags_for(&["m1", "m2", "m3"])
    }

    /// Writes a front end file with the masters' weights and further lines, and returns its path.
    pub(crate) fn file(&self, name: &str, weights: [u32; 3], more: &str) -> String {
        let file = self.bed.scratch().unwrap().join(format!("{name}.yaml"));
        let servers = ["m1", "m2", "m3"]
            .into_iter()
            .zip(weights)
            .map(|(name, weight)| {
                format!(
                    "  - {{address: {}, weight: {weight}}}\n",
                    self.host(name).address()
                )
            });
        let text = format!(
            "apiVersion: etcdha.dev/v1alpha1\nkind: Frontend\nplane: nft\n{more}services:\n- vip: {VIP}\n  servers:\n{}",
            servers.collect::<String>()
        );
        std::fs::write(&file, text).unwrap();
        file.display().to_string()
    }

    /// The names of the masters that answer `count` requests, sorted.
    pub(super) fn answers(&self, from: &str, vip: &str, count: usize) -> Vec<String> {
        let url = format!("http://{vip}:6443/");
        let answers = (0..count).map(|_| {
            let output = self
                .host(from)
                .run(&["curl", "-sS", "-m", "3", &url])
                .unwrap();
            assert!(output.status.success(), "{}", output.stderr);
            output.stdout.split(' ').next().unwrap().to_owned()
        });
        let mut answers: Vec<_> = answers.collect();
        answers.sort();
        answers
    }

    pub(crate) fn nft(&self, arguments: &str) -> String {
        let mut command = vec!["nft"];
        command.extend(arguments.split_whitespace());
        let output = self.worker().run(&command).unwrap();
        assert!(
            output.status.success(),
            "nft {arguments}\n{}",
            output.stderr
        );
        output.stdout
    }

    /// The table as nft lists it, with addresses replaced by host names. Releases of nft differ in
    /// where they wrap a list, and in which priorities they name.
    pub(super) fn listed(&self) -> String {
        let listed = self.nft("--numeric-priority list table inet etcdha");
        let mut text = listed.replace(",\n\t\t\t     ", ", ");
        for name in ["m1", "m2", "m3"] {
            text = text.replace(&self.host(name).address().to_string(), name);
        }
        text
    }

    /// How many masters the kernel sends connections to.
    pub(super) fn in_use(&self, file: &str) -> usize {
        let command = [
            binary(),
            "frontend",
            "status",
            "--config",
            file,
            "-o",
            "json",
        ];
        let output = self.worker().run(&command).unwrap();
        output.stdout.matches("\"in use\"").count()
    }

    pub(super) fn wait_in_use(&self, file: &str, count: usize) {
        wait::until_true(&format!("{count} servers in use"), SOON, || {
            self.in_use(file) == count
        })
        .unwrap_or_else(|error| {
            panic!(
                "{error}: {}\n{}",
                self.in_use(file),
                self.worker().log("care")
            )
        });
    }
}
