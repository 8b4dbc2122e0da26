//! SELinux labels of files that are built in one directory and renamed into another.
//!
//! A new file gets the type of its directory and keeps it through a rename. Data built beside
//! `/var/lib/etcd` would be `var_lib_t`, which a confined etcd can't open.

use std::fs;
use std::io;
use std::path::Path;

use rustix::fs::{XattrFlags, getxattr, lsetxattr};
use rustix::io::Errno;

use super::files::{FileError, failed};
use super::path::HostPath;
use super::remote::Request;

const LABEL: &str = "security.selinux";

/// Gives `tree` and everything in it the label of `model`. Does nothing if `model` is missing or
/// has no label.
///
/// # Errors
/// A label can't be read or set.
pub fn copy_label(model: impl Into<HostPath>, tree: impl Into<HostPath>) -> Result<(), FileError> {
    model.into().dispatch_with(
        &tree.into(),
        Request::CopyLabel,
        |model, tree| match label_of(model).map_err(failed("read the SELinux label of", model))? {
            Some(label) => relabel(tree, &label).map_err(failed("set the SELinux label of", tree)),
            None => Ok(()),
        },
    )
}

fn label_of(path: &Path) -> io::Result<Option<Vec<u8>>> {
    let mut label = [0; 4096];
    match getxattr(path, LABEL, &mut label[..]) {
        Ok(length) => Ok(Some(label[..length].to_vec())),
        Err(Errno::NODATA | Errno::NOTSUP | Errno::NOENT) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

fn relabel(path: &Path, label: &[u8]) -> io::Result<()> {
    // File systems with one label for all files (NFS, sshfs, `context=`) refuse to set any.
    if label_of(path)?.as_deref() != Some(label) {
        lsetxattr(path, LABEL, label, XattrFlags::empty())?;
    }
    if fs::symlink_metadata(path)?.is_dir() {
        for entry in fs::read_dir(path)? {
            relabel(&entry?.path(), label)?;
        }
    }
    Ok(())
}
