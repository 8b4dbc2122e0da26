//! Whether containerd and the kubelet use the same cgroup driver.
//!
//! If they don't, pods start, and the kubelet then stops them again and again. Since Kubernetes
//! 1.31 the kubelet takes the driver from a runtime that reports it (KEP-4033).

use std::collections::BTreeMap;

use etcdha_model::yaml;
use serde::Deserialize;

use super::facts::text;
use super::kubelet::{self, Arguments, value};
use crate::containerd::{CgroupDriver, RuntimeCgroups};
use crate::files::FileError;
use crate::kubeadm;
use crate::node::Node;

/// The feature gate that lets the kubelet ask the runtime.
const GATE: &str = "KubeletCgroupDriverFromCRI";
/// The first minor release in which that gate is on by default.
const GATE_ON_SINCE: u64 = 31;
/// The first minor release whose kubelet can't use Docker by itself.
const DOCKERSHIM_GONE: u64 = 24;

/// What one source of the kubelet's settings says about control groups.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct KubeletCgroups {
    driver: Option<CgroupDriver>,
    asks_runtime: Option<bool>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Document {
    cgroup_driver: Option<CgroupDriver>,
    feature_gates: Option<BTreeMap<String, bool>>,
}

impl KubeletCgroups {
    /// The settings that kubeadm gives the nodes of a new cluster, from its configuration.
    /// Returns `None` if that can't be parsed.
    pub fn of_new_cluster(kubeadm_config: &str) -> Option<Self> {
        let default = Self {
            driver: Some(CgroupDriver::Systemd),
            asks_runtime: None,
        };
        Some(Self::parse(kubeadm_config)?.or(default))
    }

    /// The settings that a master's kubelet runs with, and that `apply` gives a new host; `None` if
    /// this node has no configuration file, or an invalid one.
    ///
    /// # Errors
    /// The file can't be read.
    pub fn of_cluster(node: &Node) -> Result<Option<Self>, FileError> {
        let config = text(node, kubelet::CONFIG)?;
        let Some(file) = Self::parse(&config).filter(|_| !config.is_empty()) else {
            return Ok(None);
        };
        Ok(Some(Self::of_flags(&Arguments::read(node)?).or(file)))
    }

    fn parse(text: &str) -> Option<Self> {
        let mut found = Self::default();
        for parsed in yaml::documents(text) {
            let (_, tree) = parsed.ok()?;
            let document: Document = yaml::from_tree(&tree).ok()?;
            let own = Self {
                driver: document.cgroup_driver,
                asks_runtime: document
                    .feature_gates
                    .and_then(|gates| gates.get(GATE).copied()),
            };
            found = own.or(found);
        }
        Some(found)
    }

    fn of_flags(arguments: &Arguments) -> Self {
        let driver = match arguments.flag("--cgroup-driver") {
            Some("systemd") => Some(CgroupDriver::Systemd),
            Some("cgroupfs") => Some(CgroupDriver::Cgroupfs),
            _ => None,
        };
        let gates = arguments.flag("--feature-gates").unwrap_or_default();
        let mut gates = gates.split(',').filter_map(|gate| gate.split_once('='));
        let gate = gates.find(|(name, _)| *name == GATE);
        Self {
            driver,
            asks_runtime: gate.map(|(_, state)| state.starts_with(['t', 'T', '1'])),
        }
    }

    fn or(self, weaker: Self) -> Self {
        Self {
            driver: self.driver.or(weaker.driver),
            asks_runtime: self.asks_runtime.or(weaker.asks_runtime),
        }
    }
}

/// What decides the cgroup drivers on a host with containerd.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CgroupFacts {
    runtime: RuntimeCgroups,
    flags: KubeletCgroups,
    /// The kubelet's configuration. A host that has not joined has none, and gets its cluster's.
    pub config: Option<KubeletCgroups>,
    /// The kubelet's minor release, if it matters and the host has one.
    kubelet_release: Option<u64>,
}

/// Two drivers that differ.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DriverMismatch {
    /// What was found.
    pub message: String,
    /// What to do about it on that host.
    pub fix: String,
}

impl CgroupFacts {
    /// Returns `None` unless containerd runs the host's pods and its configuration can be read.
    ///
    /// # Errors
    /// A file can't be read, or the host can't be reached.
    pub fn read(node: &Node) -> Result<Option<Self>, FileError> {
        if !node.host.can_run() {
            return Ok(None);
        }
        // A later one may run in a container.
        let daemons = node.processes("containerd")?.into_iter();
        let Some(daemon) = daemons.min_by_key(|process| process.started) else {
            return Ok(None);
        };
        if node.runs("crio")? || node.runs("cri-dockerd")? {
            return Ok(None);
        }
        let file = value(&daemon.argv, "--config").or_else(|| value(&daemon.argv, "-c"));
        let runtime = RuntimeCgroups::read(&node.host, file).unwrap_or_else(|error| {
            let (name, cause) = (&node.name, &error.source);
            tracing::warn!("{name}: containerd's cgroup driver was not checked: {error}: {cause}");
            None
        });
        let Some(runtime) = runtime else {
            return Ok(None);
        };
        let has_docker = node.runs("dockerd")?;
        let mut kubelet_release = None;
        if runtime.is_reported || has_docker {
            let [_, kubelet] = kubeadm::versions(&node.host)?;
            kubelet_release = kubelet.map(|release| release.minor());
        }
        if has_docker && kubelet_release.is_some_and(|minor| minor < DOCKERSHIM_GONE) {
            return Ok(None);
        }
        Self::with_kubelet(node, runtime, kubelet_release)
    }

    /// Returns `None` if the kubelet's configuration is invalid: then it does not start at all.
    fn with_kubelet(
        node: &Node,
        runtime: RuntimeCgroups,
        kubelet_release: Option<u64>,
    ) -> Result<Option<Self>, FileError> {
        let arguments = Arguments::read(node)?;
        let needs_no_file = !arguments.running.is_empty() && arguments.flag("--config").is_none();
        let mut config = needs_no_file.then(KubeletCgroups::default);
        for path in arguments.config_files(node)? {
            let yaml = text(node, &path)?;
            if needs_no_file || yaml.is_empty() {
                continue;
            }
            let Some(own) = KubeletCgroups::parse(&yaml) else {
                return Ok(None);
            };
            config = Some(own.or(config.unwrap_or_default()));
        }
        Ok(Some(Self {
            runtime,
            flags: KubeletCgroups::of_flags(&arguments),
            config,
            kubelet_release,
        }))
    }

    /// Returns the difference, if the drivers are known to differ.
    pub fn mismatch(&self) -> Option<DriverMismatch> {
        let kubelet = self.flags.or(self.config?);
        if self.runtime.is_reported {
            let asks_by_default = self.kubelet_release? >= GATE_ON_SINCE;
            if kubelet.asks_runtime.unwrap_or(asks_by_default) {
                return None;
            }
        }
        let expected = kubelet.driver.unwrap_or(CgroupDriver::Cgroupfs);
        (self.runtime.driver != expected).then(|| DriverMismatch {
            message: format!(
                "containerd's cgroup driver is {}, expected the kubelet's, {}: pods would fail or \
                 keep restarting",
                self.runtime.driver.as_str(),
                expected.as_str()
            ),
            fix: format!(
                "set SystemdCgroup = {} under {} in containerd's configuration \
                 (/etc/containerd/config.toml); then systemctl restart containerd",
                expected == CgroupDriver::Systemd,
                self.runtime.table
            ),
        })
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::node::service::tests::host_with;

    const SYSTEMD: (&str, &str) = (kubelet::CONFIG, "cgroupDriver: systemd\nport: 10250\n");

    /// A host with these files, whose containerd has its default driver.
    fn host(is_second: bool, kubelet_release: u64, files: &[(&str, &str)]) -> CgroupFacts {
        let (_root, node) = host_with(&[&[("/proc/1/cmdline", "init\0")], files].concat());
        let runtime = RuntimeCgroups {
            driver: CgroupDriver::Cgroupfs,
            table: "[options]".into(),
            is_reported: is_second,
        };
        let facts = CgroupFacts::with_kubelet(&node, runtime, Some(kubelet_release));
        facts.unwrap().unwrap()
    }

    pub(in crate::node::check) fn differing() -> CgroupFacts {
        host(false, 34, &[SYSTEMD])
    }

    #[test]
    fn the_kubelets_flag_wins_over_its_files_and_its_default_is_cgroupfs() {
        let fix = differing().mismatch().unwrap().fix;
        assert!(
            fix.contains("SystemdCgroup = true under [options]"),
            "{fix}"
        );
        let flag = "KUBELET_EXTRA_ARGS=--cgroup-driver=cgroupfs\n";
        let directory = "KUBELET_EXTRA_ARGS=--config-dir=/k\n";
        for files in [
            &[SYSTEMD, ("/etc/default/kubelet", flag)][..],
            &[(kubelet::CONFIG, "port: 10250\n")],
            &[SYSTEMD, ("/proc/7/cmdline", "/usr/bin/kubelet\0")],
            &[
                SYSTEMD,
                ("/etc/default/kubelet", directory),
                ("/k/a.conf", "cgroupDriver: cgroupfs\n"),
            ],
        ] {
            assert_eq!(host(false, 34, files).mismatch(), None, "{files:?}");
        }
    }

    #[test]
    fn only_containerd_2_with_a_kubelet_that_asks_it_may_differ() {
        let differs = |is_second, release, gate: Option<bool>| {
            let gates = gate.map(|is_on| format!("featureGates: {{{GATE}: {is_on}}}\n"));
            let config = format!("{}{}", SYSTEMD.1, gates.unwrap_or_default());
            let facts = host(is_second, release, &[(kubelet::CONFIG, &config)]);
            facts.mismatch().is_some()
        };
        assert!(!differs(true, 31, None));
        assert!(!differs(true, 30, Some(true)));
        assert!(differs(true, 30, None));
        assert!(differs(true, 31, Some(false)));
        assert!(differs(false, 34, Some(true)));
    }

    #[test]
    fn a_new_host_gets_the_driver_that_a_masters_flag_names() {
        let flag = "KUBELET_EXTRA_ARGS=--cgroup-driver=cgroupfs\n";
        let (_root, master) = host_with(&[SYSTEMD, ("/etc/default/kubelet", flag)]);
        let found = KubeletCgroups::of_cluster(&master).unwrap().unwrap();
        assert_eq!(found.driver, Some(CgroupDriver::Cgroupfs));
    }

    #[test]
    fn a_host_that_has_not_joined_is_compared_with_its_cluster() {
        let mut bare = host(false, 34, &[]);
        assert_eq!((bare.config, bare.mismatch()), (None, None));
        bare.config = KubeletCgroups::of_new_cluster("");
        assert!(bare.mismatch().is_some());
        bare.config = KubeletCgroups::of_new_cluster(
            "kind: ClusterConfiguration\nfeatureGates: {Other: true}\n---\n\
             kind: KubeletConfiguration\ncgroupDriver: cgroupfs\n---\n",
        );
        assert!(bare.config.is_some() && bare.mismatch().is_none());
    }
}
