//! Finds the flags and the configuration files of a host's kubelet, and whether it allows swap:
//! `--fail-swap-on` if it is given, else `failSwapOn`.

use std::path::Path;

use etcdha_model::host::SwapPolicy;
use etcdha_model::systemd::{split_words, variables};
use etcdha_model::yaml;
use serde::Deserialize;

use super::facts::text;
use crate::files::{self, FileError};
use crate::node::{Node, find_service};

/// The kubelet's configuration, as kubeadm writes it.
pub(super) const CONFIG: &str = "/var/lib/kubelet/config.yaml";

/// Files from which kubeadm's unit takes flags. The last one wins.
const FLAG_FILES: [&str; 3] = [
    "/var/lib/kubelet/kubeadm-flags.env",
    "/etc/default/kubelet",
    "/etc/sysconfig/kubelet",
];

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Config {
    fail_swap_on: Option<bool>,
}

/// The arguments of a host's kubelet.
pub(super) struct Arguments {
    /// Those of the running one; empty if none runs.
    pub(super) running: Vec<String>,
    /// Those of its next start.
    stored: Vec<String>,
}

impl Arguments {
    pub(super) fn read(node: &Node) -> Result<Self, FileError> {
        let running = node.processes("kubelet")?.into_iter();
        Ok(Self {
            running: running.flat_map(|process| process.argv).collect(),
            stored: stored_arguments(node)?,
        })
    }

    /// The value of a flag, preferably the one in effect.
    pub(super) fn flag(&self, name: &str) -> Option<&str> {
        value(&self.running, name).or_else(|| value(&self.stored, name))
    }

    /// The paths of the configuration files. A later one overrides the earlier ones.
    pub(super) fn config_files(&self, node: &Node) -> Result<Vec<String>, FileError> {
        let mut paths = vec![self.flag("--config").unwrap_or(CONFIG).to_owned()];
        if let Some(directory) = self.flag("--config-dir") {
            paths.extend(conf_files(node, directory)?);
        }
        Ok(paths)
    }
}

/// Reads the policy from the running kubelet's flags and from the files of its next start.
pub(super) fn swap_policy(node: &Node, arguments: &Arguments) -> Result<SwapPolicy, FileError> {
    let Arguments { running, stored } = arguments;
    // Pods of a kubelet that runs with swap may need it, whatever its next start will be like.
    match (fail_swap_on(running), fail_swap_on(stored)) {
        (Some(false), _) | (_, Some(false)) => return Ok(SwapPolicy::Allowed),
        (_, Some(true)) => return Ok(SwapPolicy::Fails),
        _ => {}
    }
    let mut policy = SwapPolicy::Fails;
    for path in arguments.config_files(node)? {
        let found: Result<Option<Config>, _> = yaml::from_str(&text(node, &path)?);
        match found.map(|config| config.and_then(|config| config.fail_swap_on)) {
            Ok(Some(true)) => policy = SwapPolicy::Fails,
            Ok(Some(false)) => policy = SwapPolicy::Allowed,
            Ok(None) => {}
            Err(_) => return Ok(SwapPolicy::Unknown(path)),
        }
    }
    Ok(policy)
}

fn conf_files(node: &Node, directory: &str) -> Result<Vec<String>, FileError> {
    let names = files::list(node.path(Path::new(directory)))?.into_iter();
    let names = names.filter(|name| name.ends_with(".conf"));
    Ok(names.map(|name| format!("{directory}/{name}")).collect())
}

/// The arguments of the kubelet's next start. Its flags may be there before its unit is.
fn stored_arguments(node: &Node) -> Result<Vec<String>, FileError> {
    if let Some(found) = find_service(node, Path::new("kubelet.service"))? {
        return Ok(found.service.command());
    }
    let mut words = Vec::new();
    for path in FLAG_FILES {
        words.extend(
            variables(&text(node, path)?)
                .values()
                .flat_map(|it| split_words(it)),
        );
    }
    Ok(words)
}

/// Returns the last value of a flag: `--name=value` or `--name value`.
pub(super) fn value<'a>(words: &'a [String], flag: &str) -> Option<&'a str> {
    words
        .iter()
        .enumerate()
        .rev()
        .find_map(|(index, word)| match word.strip_prefix(flag)? {
            "" => words.get(index + 1).map(String::as_str),
            rest => rest.strip_prefix('='),
        })
}

/// Parses the flag as Go does: without a value it is true.
fn fail_swap_on(words: &[String]) -> Option<bool> {
    let mut given = words.iter().rev();
    let rest = given.find_map(|word| word.strip_prefix("--fail-swap-on"))?;
    Some(!matches!(
        rest,
        "=false" | "=False" | "=FALSE" | "=f" | "=F" | "=0"
    ))
}

/// Returns the policy of a node's kubelet, or `None` if the node has not joined a cluster.
///
/// # Errors
/// A file can't be read.
pub fn swap_policy_of(node: &Node) -> Result<Option<SwapPolicy>, FileError> {
    if text(node, CONFIG)?.is_empty() {
        return Ok(None);
    }
    swap_policy(node, &Arguments::read(node)?).map(Some)
}

/// Returns the policy that a configuration file of kubeadm gives the kubelets of a new cluster.
pub fn configured_swap_policy(kubeadm_config: &str) -> SwapPolicy {
    let documents = yaml::documents(kubeadm_config).flatten();
    let mut configs = documents.filter_map(|(_, tree)| yaml::from_tree::<Config>(&tree).ok());
    if configs.any(|config| config.fail_swap_on == Some(false)) {
        SwapPolicy::Allowed
    } else {
        SwapPolicy::Fails
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::node::service::tests::host_with;

    fn policy(contents: &[(&str, &str)]) -> SwapPolicy {
        let (_root, node) = host_with(&[&[("/proc/1/cmdline", "init\0")], contents].concat());
        swap_policy(&node, &Arguments::read(&node).unwrap()).unwrap()
    }

    #[test]
    fn every_way_to_allow_swap_is_understood() {
        for file in [
            (
                CONFIG,
                "kind: KubeletConfiguration\nfailSwapOn: false  # we use zram\n",
            ),
            (CONFIG, "failSwapOn:  False\n"),
            (CONFIG, "failSwapOn: no\n"),
            (CONFIG, "{\"failSwapOn\": false}"),
            (FLAG_FILES[1], "KUBELET_EXTRA_ARGS=--fail-swap-on=false\n"),
            (
                FLAG_FILES[2],
                "KUBELET_EXTRA_ARGS=\"-v=2 --fail-swap-on=false\"\n",
            ),
            (
                "/lib/systemd/system/kubelet.service",
                "[Service]\nEnvironment=\"ARGS=--fail-swap-on=false\"\nExecStart=/bin/kubelet $ARGS",
            ),
            (
                "/proc/7/cmdline",
                "/usr/bin/kubelet\0--fail-swap-on=false\0",
            ),
        ] {
            assert_eq!(policy(&[file]), SwapPolicy::Allowed, "{file:?}");
        }
        let in_directory = [
            (FLAG_FILES[1], "KUBELET_EXTRA_ARGS=--config-dir /etc/k.d\n"),
            (CONFIG, "failSwapOn: true\n"),
            ("/etc/k.d/swap.conf", "failSwapOn: false\n"),
        ];
        assert_eq!(policy(&in_directory), SwapPolicy::Allowed);
    }

    #[test]
    fn the_flag_wins_and_an_invalid_file_gives_unknown() {
        assert_eq!(policy(&[]), SwapPolicy::Fails);
        let comments = [
            (CONFIG, "# failSwapOn: false\n"),
            (FLAG_FILES[1], "# KUBELET_EXTRA_ARGS=--fail-swap-on=false\n"),
        ];
        assert_eq!(policy(&comments), SwapPolicy::Fails);
        let both = [
            (CONFIG, "failSwapOn: false\n"),
            (FLAG_FILES[1], "KUBELET_EXTRA_ARGS=--fail-swap-on\n"),
        ];
        assert_eq!(policy(&both), SwapPolicy::Fails);
        let broken = policy(&[(CONFIG, "failSwapOn: [false\n")]);
        assert_eq!(broken, SwapPolicy::Unknown(CONFIG.into()));
    }

    proptest! {
        #[test]
        fn the_last_flag_counts_after_any_text(text in "(.|\n|=--)*") {
            let words = [split_words(&text), split_words("-v --fail-swap-on=0 --config=/k")].concat();
            prop_assert_eq!(fail_swap_on(&words), Some(false));
            prop_assert_eq!(value(&words, "--config"), Some("/k"));
        }
    }
}
