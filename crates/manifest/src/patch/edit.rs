//! The supported edits.

/// One change of a manifest. Containers are named as in the file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Edit {
    /// Changes the value of an existing flag. If it is repeated, the last occurrence is changed and
    /// the others are removed, so the result is `value` whether repeats override or accumulate.
    SetFlag {
        container: String,
        /// The flag, without dashes.
        name: String,
        /// Its new value.
        value: String,
    },
    /// Adds a flag that is not there yet.
    AddFlag {
        container: String,
        /// The flag, without dashes.
        name: String,
        value: String,
        /// Insert it after this flag if that exists, or else after the last flag.
        after: Option<String>,
    },
    /// Adds another occurrence of a flag, after the last one.
    RepeatFlag {
        container: String,
        /// The flag, without dashes.
        name: String,
        value: String,
    },
    /// Removes every occurrence of a flag.
    RemoveFlag {
        container: String,
        /// The flag, without dashes.
        name: String,
    },
    /// Changes a container's image.
    SetImage {
        container: String,
        /// The new image.
        image: String,
    },
    /// Sets or adds an annotation of the pod.
    SetAnnotation { key: String, value: String },
    /// Mounts a directory of the host into a container. A volume for the same directory is reused.
    AddMount {
        container: String,
        /// What to mount where.
        mount: HostMount,
    },
    /// Removes the mount at this path, if there is one, and its volume unless another mount uses it.
    RemoveMount {
        container: String,
        mount_path: String,
    },
}

/// A directory of the host in a container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostMount {
    /// Name of the volume, if a new one is needed.
    pub volume: String,
    /// Directory on the host.
    pub host_path: String,
    /// `hostPath.type` of a new volume, such as `DirectoryOrCreate`.
    pub host_type: Option<String>,
    /// Path inside the container.
    pub mount_path: String,
    /// True when the container must not write to it.
    pub read_only: bool,
}
