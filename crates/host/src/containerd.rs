//! Asks a host's containerd for its settings and for the kubelet's images.

use std::collections::BTreeSet;
use std::time::Duration;

use serde::Deserialize;

use crate::files::FileError;
use crate::host::Host;
use crate::kubeadm;

/// The client, in the namespace that the kubelet uses.
pub const CTR: [&str; 2] = ["ctr", "--namespace=k8s.io"];

/// Timeout for importing or exporting one archive of images, which may have many gigabytes.
pub const IMAGE_TIMEOUT: Duration = Duration::from_secs(1800);

const TIMEOUT: Duration = Duration::from_secs(60);

/// The plugins that hold the runtimes' settings in containerd 1 and 2.
const CRI_PLUGIN_1: &str = "io.containerd.grpc.v1.cri";
const CRI_PLUGIN_2: &str = "io.containerd.cri.v1.runtime";

/// Returns the names of the images.
///
/// # Errors
/// containerd does not answer.
pub fn images(host: &Host) -> Result<BTreeSet<String>, FileError> {
    let command = [&CTR[..], &["images", "list", "--quiet"]].concat();
    let text = kubeadm::output(host, &command, TIMEOUT)?;
    Ok(text.lines().map(str::to_owned).collect())
}

/// The result of exporting an image that containerd lists.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exported {
    /// The archive is complete.
    Complete,
    /// containerd can run the image, but has deleted layers that it has unpacked.
    LayersMissing,
}

/// Writes an image for the host's platform to an archive on the host.
///
/// # Errors
/// containerd lacks the image, or the archive can't be written.
pub fn export(host: &Host, image: &str, file: &str) -> Result<Exported, FileError> {
    let command = [&CTR[..], &["images", "export", file, image]].concat();
    let Err(error) = kubeadm::output(host, &command, IMAGE_TIMEOUT) else {
        return Ok(Exported::Complete);
    };
    // ctr has one exit code for all failures.
    let said = error.source.to_string();
    if said.contains("content digest") && said.contains("not found") {
        return Ok(Exported::LayersMissing);
    }
    Err(error)
}

/// True if `ctr images import` takes `--platform`. Old releases of containerd don't.
///
/// # Errors
/// `ctr` can't be run.
pub fn can_import_one_platform(host: &Host) -> Result<bool, FileError> {
    let help = kubeadm::output(host, &["ctr", "images", "import", "--help"], TIMEOUT)?;
    Ok(help.split_whitespace().any(|word| word == "--platform"))
}

/// What containerd needs to start a pod.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Settings {
    /// The pause image, which often is not kubeadm's.
    pub sandbox_images: Vec<String>,
    /// The directories of the CNI plugins.
    pub cni_dirs: Vec<String>,
}

/// Returns the settings in effect, including the defaults.
///
/// # Errors
/// containerd is missing, or its configuration is invalid.
pub fn settings(host: &Host) -> Result<Settings, FileError> {
    kubeadm::query(host, &["containerd", "config", "dump"], TIMEOUT).map(|text| parse(&text))
}

/// Returns the settings of a containerd that has no configuration.
///
/// # Errors
/// containerd is missing.
pub fn default_settings(host: &Host) -> Result<Settings, FileError> {
    kubeadm::query(host, &["containerd", "config", "default"], TIMEOUT).map(|text| parse(&text))
}

/// The dump has one key on each line. The second name of each setting is that of containerd 2.
fn parse(dump: &str) -> Settings {
    let values = |keys: [&str; 2]| {
        let pairs = dump.lines().filter_map(|line| line.split_once('='));
        let wanted = pairs.filter(|(key, _)| keys.contains(&key.trim()));
        let quoted = wanted.flat_map(|(_, value)| value.split(['"', '\'']).skip(1).step_by(2));
        quoted.filter(|it| !it.is_empty()).map(Into::into).collect()
    };
    Settings {
        sandbox_images: values(["sandbox_image", "sandbox"]),
        cni_dirs: values(["bin_dir", "bin_dirs"]),
    }
}

/// The program that manages the control groups of containers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum CgroupDriver {
    /// The kubelet and runc write to the kernel's files themselves.
    Cgroupfs,
    /// They ask systemd.
    Systemd,
}

impl CgroupDriver {
    /// Its name in the kubelet's configuration.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Cgroupfs => "cgroupfs",
            Self::Systemd => "systemd",
        }
    }
}

/// How containerd treats the control groups of pods.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RuntimeCgroups {
    /// The driver of its default runtime.
    pub driver: CgroupDriver,
    /// The header of the table in its configuration that sets the driver.
    pub table: String,
    /// True if it tells a kubelet that asks, as containerd 2 does.
    pub is_reported: bool,
}

impl RuntimeCgroups {
    /// Reads the configuration in `file`, or else the default one.
    pub(crate) fn read(host: &Host, file: Option<&str>) -> Result<Option<Self>, FileError> {
        let mut command = vec!["containerd"];
        command.extend(file.into_iter().flat_map(|file| ["--config", file]));
        command.extend(["config", "dump"]);
        kubeadm::query(host, &command, TIMEOUT).map(|dump| Self::parse(&dump))
    }

    /// Parses the output of `containerd config dump`. Returns `None` if containerd serves no
    /// kubelet, or if its default runtime is not runc, whose options etcdha knows.
    pub fn parse(dump: &str) -> Option<Self> {
        let mut table = String::new();
        let mut entries = Vec::new();
        for line in dump.lines().map(str::trim) {
            if line.starts_with('[') {
                table = line.replace(['"', '\'', '[', ']'], "");
            } else if let Some((key, value)) = line.split_once(" = ") {
                entries.push((format!("{table}.{key}"), value.trim_matches(['"', '\''])));
            }
        }
        let value = |key: &str| {
            let found = entries.iter().find(|(name, _)| name == key);
            found.map(|(_, value)| *value)
        };
        let mut disabled = value(".disabled_plugins")?.split(['"', '\'']);
        if disabled.any(|plugin| ["cri", CRI_PLUGIN_1].contains(&plugin)) {
            return None;
        }
        // containerd 2 converts every configuration to version 3 or later.
        let is_reported = value(".version")?.parse::<u32>().ok()? >= 3;
        let plugin = if is_reported {
            CRI_PLUGIN_2
        } else {
            CRI_PLUGIN_1
        };
        let name = value(&format!("plugins.{plugin}.containerd.default_runtime_name"))?;
        let runtime = format!("containerd.runtimes.{name}");
        value(&format!("plugins.{plugin}.{runtime}.runtime_type"))
            .filter(|kind| kind.starts_with("io.containerd.runc."))?;
        let driver = match value(&format!("plugins.{plugin}.{runtime}.options.SystemdCgroup")) {
            Some("true") => CgroupDriver::Systemd,
            _ => CgroupDriver::Cgroupfs,
        };
        Some(Self {
            driver,
            table: format!("[plugins.\"{plugin}\".{runtime}.options]"),
            is_reported,
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// The lines of a dump that matter, with a second runtime whose driver is systemd.
    fn dump(version: u32, plugin: &str, option: &str) -> String {
        let runtimes = format!("plugins.{plugin}.containerd.runtimes");
        format!(
            "disabled_plugins = []\nversion = {version}\n  [plugins.{plugin}.containerd]\n\
             default_runtime_name = \"runc\"\n[{runtimes}.nvidia.options]\nSystemdCgroup = true\n\
             [{runtimes}.runc]\nruntime_type = 'io.containerd.runc.v2'\n\
             [{runtimes}.runc.options]\n    {option}\n"
        )
    }

    #[test]
    fn the_cgroup_driver_is_that_of_the_default_runtime() {
        for (version, plugin, is_reported) in [
            (2, "\"io.containerd.grpc.v1.cri\"", false),
            (3, "'io.containerd.cri.v1.runtime'", true),
        ] {
            for (option, driver) in [
                ("SystemdCgroup = true", CgroupDriver::Systemd),
                ("SystemdCgroup = false", CgroupDriver::Cgroupfs),
                ("", CgroupDriver::Cgroupfs),
            ] {
                let found = RuntimeCgroups::parse(&dump(version, plugin, option)).unwrap();
                assert_eq!((found.driver, found.is_reported), (driver, is_reported));
            }
            let usual = dump(version, plugin, "");
            for other in [
                usual.replace("[]", "[\"cri\"]"),
                usual.replace("[]", "['io.containerd.grpc.v1.cri']"),
                usual.replace("runc.v2", "runsc.v1"),
            ] {
                assert_eq!(RuntimeCgroups::parse(&other), None, "{other}");
            }
        }
    }

    proptest! {
        #[test]
        fn other_tables_do_not_change_the_cgroup_driver(text in "(.|\n| = |\\[)*") {
            let usual = dump(3, CRI_PLUGIN_2, "SystemdCgroup = true");
            let found = RuntimeCgroups::parse(&format!("{usual}[other]\n{text}"));
            prop_assert_eq!(found.map(|found| found.driver), Some(CgroupDriver::Systemd));
        }
    }

    #[test]
    fn the_settings_of_both_major_releases_are_read() {
        let first = parse("  sandbox_image = \"a.io/pause:3\"\n  bin_dir = \"/cni\"\n");
        let second = "sandbox = 'a.io/pause:3'\nsandboxer = 'x'\nbin_dir = ''\nbin_dirs = ['/cni']";
        assert_eq!(first, parse(second));
        assert_eq!(first.sandbox_images, ["a.io/pause:3"]);
        assert_eq!(first.cni_dirs, ["/cni"]);
    }
}
