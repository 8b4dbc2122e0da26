//! Reads the flags, volumes and files of a component of the control plane.

use super::components::{ComponentFile, ComponentSpec, ExtraVolume};
use super::parse::extra_arg;
use super::parse_frontend::boolean;
use super::reader::{Reader, Section};

/// Keys of the sections `controllerManager` and `scheduler`.
pub(super) const COMPONENT: &[&str] = &["extraArgs", "extraVolumes", "files"];
const VOLUME: &[&str] = &["name", "hostPath", "mountPath", "readOnly", "pathType"];
const FILE: &[&str] = &["path", "from"];

/// Reads a section that has no other keys.
pub(super) fn section(reader: &mut Reader<'_>, root: &Section<'_>, key: &str) -> ComponentSpec {
    let section = reader.section(key, root.get(key), COMPONENT);
    settings(reader, &section)
}

pub(super) fn settings(reader: &mut Reader<'_>, section: &Section<'_>) -> ComponentSpec {
    let mut component = ComponentSpec::default();
    for (path, item) in section.list(reader, "extraArgs") {
        component.extra_args.extend(extra_arg(reader, &path, item));
    }
    for (path, item) in section.list(reader, "extraVolumes") {
        let entry = reader.section(&path, Some(item), VOLUME);
        component.extra_volumes.extend(volume(reader, &entry));
    }
    for (path, item) in section.list(reader, "files") {
        let entry = reader.section(&path, Some(item), FILE);
        component.files.extend(file(reader, &entry));
    }
    component
}

fn volume(reader: &mut Reader<'_>, entry: &Section<'_>) -> Option<ExtraVolume> {
    entry.require(reader, "name", "audit");
    entry.require(reader, "hostPath", "/etc/kubernetes/audit");
    entry.require(reader, "mountPath", "/etc/kubernetes/audit");
    Some(ExtraVolume {
        read_only: boolean(reader, entry, "readOnly").unwrap_or_default(),
        path_type: entry.text(reader, "pathType"),
        name: entry.text(reader, "name")?,
        host_path: entry.text(reader, "hostPath")?,
        mount_path: entry.text(reader, "mountPath")?,
    })
}

fn file(reader: &mut Reader<'_>, entry: &Section<'_>) -> Option<ComponentFile> {
    entry.require(reader, "path", "/etc/kubernetes/audit/policy.yaml");
    entry.require(reader, "from", "audit-policy.yaml");
    Some(ComponentFile {
        path: entry.text(reader, "path")?.into(),
        from: entry.text(reader, "from")?.into(),
    })
}
