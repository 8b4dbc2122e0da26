//! Handles the controller manager's directory for FlexVolume drivers.
//!
//! kubeadm puts it below `/usr`, and the kubelet starts the pod only after it has created it. On a
//! host whose `/usr` is read-only, the controller manager therefore never starts.

use std::path::PathBuf;

use super::{Component, ComponentPod, HostVolume};
use crate::kubeadm::ClusterConfiguration;

const VOLUME: &str = "flexvolume-dir";
const DEFAULT_DIR: &str = "/usr/libexec/kubernetes/kubelet-plugins/volume/exec";

/// The controller manager's flag from which kubeadm takes the directory.
pub const FLEX_VOLUME_FLAG: &str = "flex-volume-plugin-dir";

/// The directory that takes its place where it can't be created.
pub const WRITABLE_FLEX_VOLUME_DIR: &str = "/opt/libexec/kubernetes/kubelet-plugins/volume/exec";

impl HostVolume {
    /// Returns true for the volume with the FlexVolume drivers.
    pub fn is_for_flex_volumes(&self) -> bool {
        self.name == VOLUME
    }
}

impl ComponentPod {
    /// The host's directory from which it loads FlexVolume drivers.
    pub fn flex_volume_dir(&self) -> Option<PathBuf> {
        let mut volumes = self.mounts(self.container()).into_iter();
        let volume = volumes.find(HostVolume::is_for_flex_volumes)?;
        Some(volume.path)
    }

    /// Mounts [`WRITABLE_FLEX_VOLUME_DIR`] instead. The path in the container stays.
    pub fn move_flex_volume_dir(&mut self) {
        let volumes = self.document.pointer_mut("/spec/volumes");
        let volumes = volumes.and_then(|volumes| volumes.as_array_mut());
        for volume in volumes.into_iter().flatten() {
            if volume["name"] == VOLUME
                && let Some(path) = volume.pointer_mut("/hostPath/path")
            {
                *path = WRITABLE_FLEX_VOLUME_DIR.into();
            }
        }
    }
}

impl ClusterConfiguration {
    /// The directory for FlexVolume drivers that kubeadm would mount.
    pub fn flex_volume_dir(&self) -> PathBuf {
        let flags = self.extra_args(Component::ControllerManager);
        let mut flags = flags.into_iter().flatten();
        let named = flags.rfind(|(name, _)| name == FLEX_VOLUME_FLAG);
        named.map_or_else(|| DEFAULT_DIR.into(), |(_, path)| path.into())
    }
}
