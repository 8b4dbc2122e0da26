//! Asks a host's containerd for its settings and for the kubelet's images.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::files::FileError;
use crate::host::Host;
use crate::kubeadm;

/// The client, in the namespace that the kubelet uses.
pub const CTR: [&str; 2] = ["ctr", "--namespace=k8s.io"];

/// Timeout for importing or exporting one archive of images, which may have many gigabytes.
pub const IMAGE_TIMEOUT: Duration = Duration::from_secs(1800);

const TIMEOUT: Duration = Duration::from_secs(60);

/// Returns the names of the images.
///
/// # Errors
/// containerd does not answer.
pub fn images(host: &Host) -> Result<BTreeSet<String>, FileError> {
    let command = [&CTR[..], &["images", "list", "--quiet"]].concat();
    let text = kubeadm::output(host, &command, TIMEOUT)?;
    Ok(text.lines().map(str::to_owned).collect())
}

/// Writes an image to an archive on the host.
///
/// # Errors
/// containerd lacks the image or one of its layers.
pub fn export(host: &Host, image: &str, file: &str) -> Result<(), FileError> {
    let command = [&CTR[..], &["images", "export", file, image]].concat();
    kubeadm::output(host, &command, IMAGE_TIMEOUT).map(drop)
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
    kubeadm::output(host, &["containerd", "config", "dump"], TIMEOUT).map(|text| parse(&text))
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_settings_of_both_major_releases_are_read() {
        let first = parse("  sandbox_image = \"a.io/pause:3\"\n  bin_dir = \"/cni\"\n");
        let second = "sandbox = 'a.io/pause:3'\nsandboxer = 'x'\nbin_dir = ''\nbin_dirs = ['/cni']";
        assert_eq!(first, parse(second));
        assert_eq!(first.sandbox_images, ["a.io/pause:3"]);
        assert_eq!(first.cni_dirs, ["/cni"]);
    }
}
