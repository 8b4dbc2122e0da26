//! Edits of volumes, mounts, annotations and images.

use std::path::Path;

use etcdha_model::yaml::NodeId;
use serde_json::{Value, json};

use super::append::{append_entry, append_to_list};
use super::apply::Change;
use super::edit::HostMount;
use super::error::PatchError;
use super::flag_edits::{find_container, unshared_container, unshared_spec};
use super::layout::{editable_style, lines_of_entry, unshared_entry};
use super::splice::Splice;
use crate::pod::{StaticPod, VolumeSource};
use crate::yaml::{Yaml, quote_like};

/// Adds a mount, and a volume if none exists for that directory yet.
pub(super) fn add_mount(
    pod: &StaticPod,
    container: &str,
    mount: &HostMount,
) -> Result<Change, PatchError> {
    let index = find_container(pod, container)?;
    check_mount_path(pod, index, mount)?;
    let mut change = Change::of(pod)?;
    let existing = volume_of(pod, &mount.host_path);
    let volume = existing.clone().unwrap_or_else(|| mount.volume.clone());
    let node = unshared_container(pod, index)?;
    let mut fields = vec![
        ("mountPath", Yaml::text(&mount.mount_path)),
        ("name", Yaml::text(&volume)),
    ];
    let mut expected = json!({"mountPath": mount.mount_path, "name": volume});
    if mount.read_only {
        fields.push(("readOnly", Yaml::Bool(true)));
        expected["readOnly"] = Value::Bool(true);
    }
    change.splices.push(append_to_list(
        &pod.tree,
        node,
        "volumeMounts",
        Yaml::Map(fields),
    )?);
    push(
        &mut change.expected["spec"]["containers"][index]["volumeMounts"],
        expected,
    );
    // Add the volume after the mount: if both go to the end of the file, the volumes must come
    // last.
    if existing.is_none() {
        add_volume(pod, mount, &mut change)?;
    }
    Ok(change)
}

/// Removes a mount, and its volume if no container uses that any more.
pub(super) fn remove_mount(
    pod: &StaticPod,
    container: &str,
    mount_path: &str,
) -> Result<Change, PatchError> {
    let index = find_container(pod, container)?;
    let mut change = Change::of(pod)?;
    let mounts = &pod.containers[index].mounts;
    let Some(position) = mounts
        .iter()
        .position(|mount| Path::new(&mount.mount_path.value) == Path::new(mount_path))
    else {
        return Ok(change);
    };
    let node = unshared_container(pod, index)?;
    let container = &mut change.expected["spec"]["containers"][index];
    change.splices.extend(remove_entry(
        pod,
        node,
        "volumeMounts",
        position,
        container,
    )?);
    let name = &mounts[position].name.value;
    let spec = &mut change.expected["spec"];
    let containers = ["containers", "initContainers"]
        .into_iter()
        .filter_map(|key| spec[key].as_array())
        .flatten();
    let mut left = containers
        .filter_map(|container| container["volumeMounts"].as_array())
        .flatten();
    if !left.any(|mount| mount["name"] == **name)
        && let Some(position) = pod
            .volumes
            .iter()
            .position(|volume| volume.name.value == *name)
    {
        change.splices.extend(remove_entry(
            pod,
            unshared_spec(pod)?,
            "volumes",
            position,
            spec,
        )?);
    }
    Ok(change)
}

/// Removes an entry of the list under `key`, from the text and from the value `expected` of `parent`.
fn remove_entry(
    pod: &StaticPod,
    parent: NodeId,
    key: &str,
    position: usize,
    expected: &mut Value,
) -> Result<Option<Splice>, PatchError> {
    let tree = &pod.tree;
    let list = unshared_entry(tree, parent, key)?;
    let item = list.and_then(|list| tree.items(list.value).get(position).copied());
    if let Some(entries) = expected[key]
        .as_array_mut()
        .filter(|entries| position < entries.len())
    {
        entries.remove(position);
        // A key whose last entry is gone has no value.
        if entries.is_empty() {
            expected[key] = Value::Null;
        }
    }
    item.map(|item| lines_of_entry(tree, item).map(Splice::remove))
        .transpose()
}

fn check_mount_path(pod: &StaticPod, index: usize, mount: &HostMount) -> Result<(), PatchError> {
    let mounts = &pod.containers[index].mounts;
    match mounts
        .iter()
        .find(|found| found.mount_path.value == mount.mount_path)
    {
        Some(found) => {
            let what = format!("{} is already mounted", mount.mount_path);
            Err(PatchError::Taken {
                at: found.mount_path.at,
                what,
            })
        }
        None => Ok(()),
    }
}

/// The name of the volume for `host_path`.
fn volume_of(pod: &StaticPod, host_path: &str) -> Option<String> {
    let shows = |source: &VolumeSource| match source {
        VolumeSource::HostPath { path, .. } => path.value == host_path,
        VolumeSource::Other(_) => false,
    };
    let volume = pod.volumes.iter().find(|volume| shows(&volume.source))?;
    Some(volume.name.value.clone())
}

fn add_volume(pod: &StaticPod, mount: &HostMount, change: &mut Change) -> Result<(), PatchError> {
    if let Some(taken) = pod.volume(&mount.volume) {
        let what = format!("the volume name {:?} is taken", mount.volume);
        return Err(PatchError::Taken {
            at: taken.name.at,
            what,
        });
    }
    let mut host_path = vec![("path", Yaml::text(&mount.host_path))];
    let mut expected = json!({"path": mount.host_path});
    if let Some(kind) = &mount.host_type {
        host_path.push(("type", Yaml::text(kind)));
        expected["type"] = Value::String(kind.clone());
    }
    let volume = Yaml::Map(vec![
        ("hostPath", Yaml::Map(host_path)),
        ("name", Yaml::text(&mount.volume)),
    ]);
    let spec = unshared_spec(pod)?;
    change
        .splices
        .push(append_to_list(&pod.tree, spec, "volumes", volume)?);
    let expected = json!({"hostPath": expected, "name": mount.volume});
    push(&mut change.expected["spec"]["volumes"], expected);
    Ok(())
}

fn push(list: &mut Value, item: Value) {
    match list {
        Value::Array(items) => items.push(item),
        other => *other = Value::Array(vec![item]),
    }
}

/// Sets an annotation.
pub(super) fn set_annotation(
    pod: &StaticPod,
    key: &str,
    value: &str,
) -> Result<Change, PatchError> {
    let tree = &pod.tree;
    let mut change = Change::of(pod)?;
    let metadata = unshared_entry(tree, tree.root(), "metadata")?.map(|entry| entry.value);
    let metadata = metadata.unwrap_or_else(|| tree.root());
    let named = Yaml::Named(vec![(key.to_owned(), Yaml::text(value))]);
    let splice = match unshared_entry(tree, metadata, "annotations")? {
        None => append_entry(tree, metadata, &Yaml::Map(vec![("annotations", named)]))?,
        Some(annotations) => match unshared_entry(tree, annotations.value, key)? {
            None => append_entry(tree, annotations.value, &named)?,
            Some(entry) => {
                let style = editable_style(tree, entry.value)?;
                let written = quote_like(style, value, tree.is_flow(annotations.value));
                let same = pod
                    .annotations
                    .get(key)
                    .is_some_and(|found| found.value == value);
                let span = tree.node(entry.value).span.clone();
                let written = if same {
                    tree.text()[span.clone()].to_owned()
                } else {
                    written
                };
                Splice::replace(span, written)
            }
        },
    };
    change.splices.push(splice);
    change.expected["metadata"]["annotations"][key] = Value::String(value.to_owned());
    Ok(change)
}

pub(super) fn set_image(
    pod: &StaticPod,
    container: &str,
    image: &str,
) -> Result<Change, PatchError> {
    let (tree, index) = (&pod.tree, find_container(pod, container)?);
    let (node, mut change) = (unshared_container(pod, index)?, Change::of(pod)?);
    change
        .splices
        .push(match unshared_entry(tree, node, "image")? {
            None => append_entry(tree, node, &Yaml::Map(vec![("image", Yaml::text(image))]))?,
            Some(entry) => {
                let written = quote_like(
                    editable_style(tree, entry.value)?,
                    image,
                    tree.is_flow(node),
                );
                Splice::replace(tree.node(entry.value).span.clone(), written)
            }
        });
    change.expected["spec"]["containers"][index]["image"] = image.into();
    Ok(change)
}
