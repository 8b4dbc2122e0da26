//! Reads the files and units of the services that etcdha installs.

use std::path::{Path, PathBuf};

use etcdha_host::files::FileError;
use etcdha_host::node::Node;
use etcdha_host::{stat, systemd};
use etcdha_inventory::node_setup::{FoundFile, Services, UnitActivity};

/// Reads a file with its mode; `None` if it does not exist.
pub(crate) fn read_file(node: &Node, path: &Path) -> Result<Option<FoundFile>, FileError> {
    let Some(bytes) = node.read(path)? else {
        return Ok(None);
    };
    Ok(node.mode(path)?.map(|mode| FoundFile { bytes, mode }))
}

/// Adds those of the files that exist.
pub(crate) fn add_files(
    services: &mut Services,
    node: &Node,
    paths: impl IntoIterator<Item = PathBuf>,
) -> Result<(), FileError> {
    for path in paths {
        if let Some(file) = read_file(node, &path)? {
            services.files.insert(path, file);
        }
    }
    Ok(())
}

/// Adds the state of a unit that is enabled by a link in `target`.
pub(crate) fn add_unit(
    services: &mut Services,
    node: &Node,
    target: &str,
    unit: &str,
) -> Result<(), FileError> {
    let link = format!("/etc/systemd/system/{target}.wants/{unit}");
    let mut activity = UnitActivity {
        is_enabled: stat::link_at(node.path(link))?.is_some(),
        ..UnitActivity::default()
    };
    if systemd::is_controllable(&node.host)? {
        let state = systemd::unit_state(&node.host, unit)?;
        activity.is_active = state.is_active();
        activity.is_busy = !state.is_idle();
        activity.has_failed = state.has_failed();
    }
    services.units.insert(unit.to_owned(), activity);
    Ok(())
}
