//! Records on the hosts how far a rebuild has come.

use std::path::PathBuf;

use etcdha_host::files::FileError;
use etcdha_inventory::remains::RebuildMarker;
use etcdha_model::MemberSpec;
use etcdha_plan::{Action, FileExpectation, Step, WriteFile};

use crate::Cluster;
use crate::collect::remains::marker_location;

/// Returns the step that writes the marker, unless the host has it.
pub(super) fn write_marker(
    spec: &Cluster,
    marker: &RebuildMarker,
) -> Result<Option<Step>, FileError> {
    let Some((member, path)) = marker_location(spec) else {
        return Ok(None);
    };
    write(
        spec,
        member,
        "the state of the rebuild",
        path,
        marker.text(),
    )
}

/// Returns the step that gives a host a small record, unless it has that already.
pub(super) fn write(
    spec: &Cluster,
    member: &MemberSpec,
    what: &str,
    path: PathBuf,
    contents: String,
) -> Result<Option<Step>, FileError> {
    let present = spec.node(member).read(&path)?;
    if present.as_deref() == Some(contents.as_bytes()) {
        return Ok(None);
    }
    let write = WriteFile {
        what: what.to_owned(),
        path,
        mode: 0o600,
        contents,
        expect: present
            .as_deref()
            .map_or(FileExpectation::Absent, FileExpectation::of),
        starts: None,
    };
    Ok(Some(Step::new(&member.name, Action::WriteFile(write))))
}
