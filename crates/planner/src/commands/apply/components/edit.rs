//! Works out the manifest and the files that a component needs on each master, and refuses the settings
//! with which it could not start.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::Path;

use etcdha_inventory::node_setup::{ComponentSettings, ConfiguredComponent};
use etcdha_inventory::nodes::ClusterNodes;
use etcdha_manifest::kubeadm::component::ComponentPod;
use etcdha_manifest::patch::{Edit, patch};
use etcdha_model::{ApiserverSpec, ComponentFile, NodeName, Refusal, RefusalId};
use etcdha_steps::{ComponentFileCopy, FileExpectation, SettingChange, WriteFile};

use super::Wanted;
use crate::Planning;
use crate::commands::apply::masters::{pod_of, replacing_manifest, text_of};
use crate::request::NodesRequest;

const ENCRYPTION_FLAG: &str = ApiserverSpec::ENCRYPTION_FLAG;

/// The types of a volume whose path the kubelet does not create.
const EXISTING_TYPES: [&str; 5] = ["Directory", "File", "Socket", "CharDevice", "BlockDevice"];

/// The restart of a component on one master.
pub(super) struct Turn<'a> {
    pub(super) found: &'a ConfiguredComponent,
    pub(super) manifest: WriteFile,
    pub(super) files: Vec<ComponentFileCopy>,
    pub(super) changes: Vec<SettingChange>,
    /// False if the master has its files, and only does not run them.
    is_edited: bool,
    pub(super) changes_encryption: bool,
}

/// Returns the restarts that are due. A component that does not run comes first: it may have the settings
/// from a killed run, and then they must not reach the other masters.
pub(super) fn turns<'a>(
    request: &Planning<NodesRequest>,
    facts: &ClusterNodes,
    wanted: &Wanted,
    settings: &'a ComponentSettings,
) -> Result<Vec<Turn<'a>>, Refusal> {
    let all = settings
        .found
        .iter()
        .filter(|found| found.facts.component == wanted.component);
    let mut turns = all
        .map(|found| turn(request, wanted, found))
        .collect::<Result<Vec<_>, _>>()?;
    let is_stale = |turn: &Turn<'_>| {
        turn.is_edited || turn.found.has_newer_file || runs_other_flags(wanted, turn.found)
    };
    let is_unproven = turns.iter().any(is_stale)
        || !wanted
            .configuration(&facts.kubeadm.text)?
            .changes
            .is_empty();
    turns.retain(|turn| is_stale(turn) || (is_unproven && turn.found.processes.is_empty()));
    turns.sort_by_key(|turn| !turn.found.processes.is_empty());
    Ok(turns)
}

/// Returns true if a process has other values for the file's flags than its manifest.
fn runs_other_flags(wanted: &Wanted, found: &ConfiguredComponent) -> bool {
    let Ok(pod) = pod_of(&found.facts) else {
        return false;
    };
    wanted.flag_names().into_iter().any(|name| {
        let written = pod.flags().get(name);
        let has_variable = written
            .into_iter()
            .flatten()
            .any(|value| value.contains('$'));
        !has_variable
            && found
                .facts
                .running
                .iter()
                .any(|running| running.get(name) != written)
    })
}

fn turn<'a>(
    request: &Planning<NodesRequest>,
    wanted: &Wanted,
    found: &'a ConfiguredComponent,
) -> Result<Turn<'a>, Refusal> {
    let (node, component) = (&found.facts.node, wanted.component);
    let (pod, text) = (pod_of(&found.facts)?, text_of(&found.facts));
    let mut edits = Vec::new();
    for name in wanted.flag_names() {
        edits.extend(flag_edits(wanted, found, &pod, name)?);
    }
    edits.extend(dependent_edits(wanted, found, &pod));
    edits.extend(pod.volume_edits(&wanted.declared.extra_volumes, &wanted.deleted.mounts));
    let not_editable = |why: String| {
        let what = format!(
            "{} on {node} can't get the settings under {}: {why}",
            component.manifest(),
            wanted.key
        );
        Refusal::new(
            RefusalId::ManifestNotEditable,
            what,
            "correct the cluster file, or make that edit yourself",
        )
    };
    let contents = patch(&text, &edits).map_err(|error| not_editable(error.to_string()))?;
    let edited = ComponentPod::parse(component, contents.as_bytes())
        .map_err(|error| not_editable(error.to_string()))?;
    ensure_can_start(wanted, found, &pod, &edited)?;
    let (mut files, mut changes) = (Vec::new(), changed_settings(node, &pod, &edited));
    for file in &wanted.declared.files {
        let (sha256, present) = (
            digest_of(request, wanted.key, file)?,
            found.files.get(&file.path),
        );
        if present != Some(&sha256) {
            let name = format!("{} file {}", component.name(), file.path.display());
            let (old, new) = (
                present.map(|_| "other contents"),
                file.from.to_string_lossy(),
            );
            changes.extend(SettingChange::between(node, &name, old, Some(&new)));
            let expect = present.map_or(FileExpectation::Absent, |hash| FileExpectation::Sha256 {
                hash: hash.clone(),
            });
            files.push(ComponentFileCopy {
                from: file.from.clone(),
                sha256,
                path: file.path.clone(),
                expect,
            });
        }
    }
    let keys = edited.flag(ENCRYPTION_FLAG);
    Ok(Turn {
        found,
        changes,
        is_edited: !(edits.is_empty() && files.is_empty()),
        changes_encryption: keys != pod.flag(ENCRYPTION_FLAG)
            || files
                .iter()
                .any(|file| keys.map(Path::new) == Some(&file.path)),
        files,
        manifest: replacing_manifest(
            &found.facts,
            format!("{} with the settings of the file", component.name()),
            &contents,
        ),
    })
}

/// A deleted flag gets the value that kubeadm would give it, which is usually none.
fn flag_edits(
    wanted: &Wanted,
    found: &ConfiguredComponent,
    pod: &ComponentPod,
    name: &str,
) -> Result<Vec<Edit>, Refusal> {
    let key = wanted.key;
    let mut values = wanted.declared.values_of(name);
    if values.iter().any(|value| is_address_of_one_host(value)) {
        // `discover` writes the value of one master, and each of them keeps its own.
        if pod.flag(name).is_some() {
            return Ok(Vec::new());
        }
        let what =
            format!("{key}.extraArgs gives --{name} one address, which all masters would get");
        return Err(unusable(
            what,
            "use 0.0.0.0 or 127.0.0.1, or set that flag in each manifest yourself",
        ));
    }
    if values.is_empty() {
        if let Some(file) = pod.flag(name).filter(|_| name == ENCRYPTION_FLAG) {
            let change = if Path::new(file).ends_with(ApiserverSpec::ENCRYPTION_FILE) {
                format!(
                    "neither {key}.encryptSecrets nor {key}.extraArgs asks for --{name} any more"
                )
            } else {
                format!("--{name} was deleted from {key}.extraArgs")
            };
            let what = format!("{change}, and no encrypted Secret could be read without it");
            return Err(unusable(
                what,
                "put it back; once all Secrets are decrypted, remove it from each manifest yourself",
            ));
        }
        let Some(rendered) = &found.rendered else {
            let what = format!(
                "the default of --{name}, which was deleted from {key}.extraArgs, is not known"
            );
            return Err(Refusal::new(RefusalId::FactUnknown, what, "run this again"));
        };
        values.extend(
            rendered
                .after
                .flags()
                .get(name)
                .into_iter()
                .flatten()
                .map(String::as_str),
        );
    }
    Ok(pod.flag_edits(name, &values, &found.facts.running))
}

/// Follows kubeadm in the flags that depend on the declared ones. For example, it leaves out
/// `--authorization-mode` beside `--authorization-config`.
fn dependent_edits(wanted: &Wanted, found: &ConfiguredComponent, pod: &ComponentPod) -> Vec<Edit> {
    let Some(rendered) = &found.rendered else {
        return Vec::new();
    };
    let (before, after) = (rendered.before.flags(), rendered.after.flags());
    let names = BTreeSet::from_iter(before.keys().chain(after.keys()).map(String::as_str));
    let mut edits = Vec::new();
    for name in &names - &wanted.flag_names() {
        if before.get(name) != after.get(name) {
            let values = Vec::from_iter(after.get(name).into_iter().flatten().map(String::as_str));
            edits.extend(pod.flag_edits(name, &values, &found.facts.running));
        }
    }
    edits
}

fn is_address_of_one_host(value: &str) -> bool {
    value
        .parse()
        .is_ok_and(|address: IpAddr| !address.is_loopback() && !address.is_unspecified())
}

/// Refuses a configuration file that no volume has, and a volume without its path. The kubelet would
/// wait for that path for ever.
fn ensure_can_start(
    wanted: &Wanted,
    found: &ConfiguredComponent,
    before: &ComponentPod,
    after: &ComponentPod,
) -> Result<(), Refusal> {
    let (key, node) = (wanted.key, &found.facts.node);
    let tolerated = before.unmounted_configuration_files();
    if let Some(path) = after
        .unmounted_configuration_files()
        .into_iter()
        .find(|path| !tolerated.contains(path))
    {
        let what = format!(
            "{key}.extraArgs names {}, which the pod on {node} would not mount",
            path.display()
        );
        return Err(unusable(
            what,
            &format!("add its directory to {key}.extraVolumes"),
        ));
    }
    for volume in &wanted.declared.extra_volumes {
        let path = Path::new(&volume.host_path);
        let must_exist = volume
            .path_type
            .as_deref()
            .is_some_and(|kind| EXISTING_TYPES.contains(&kind));
        let is_written = wanted
            .declared
            .files
            .iter()
            .any(|file| file.path.starts_with(path));
        if must_exist && !is_written && found.missing_paths.iter().any(|missing| missing == path) {
            let what = format!(
                "{key}.extraVolumes mounts {}, which {node} lacks",
                path.display()
            );
            return Err(unusable(
                what,
                &format!("create it there, or declare it under {key}.files"),
            ));
        }
    }
    Ok(())
}

/// Returns the SHA-256 of a file on the operator's machine.
pub(super) fn digest_of(
    request: &NodesRequest,
    key: &str,
    file: &ComponentFile,
) -> Result<String, Refusal> {
    let digest = request.inputs.component_files.get(&file.from).cloned();
    digest
        .unwrap_or_else(|| Err("it was not read".to_owned()))
        .map_err(|why| {
            unusable(
                format!("{key}.files: {}: {why}", file.from.display()),
                "correct that path in the cluster file",
            )
        })
}

fn unusable(what: String, fix: &str) -> Refusal {
    Refusal::new(RefusalId::ComponentSettingUnusable, what, fix.to_owned())
}

/// Returns the flags and volumes in which two versions of a pod differ.
fn changed_settings(
    on: &NodeName,
    before: &ComponentPod,
    after: &ComponentPod,
) -> Vec<SettingChange> {
    let settings = |pod: &ComponentPod| {
        let program = pod.component().name();
        let flags = pod.flags().iter();
        let flags = flags.map(|(name, values)| (format!("{program} --{name}"), values.join(" ")));
        let volumes = pod.mounted().into_iter().map(|volume| {
            let mode = if volume.is_read_only {
                " (read-only)"
            } else {
                ""
            };
            let name = format!("{program} volume {}", volume.mount_path.display());
            (name, format!("{}{mode}", volume.path.display()))
        });
        BTreeMap::from_iter(flags.chain(volumes))
    };
    let (old, new) = (settings(before), settings(after));
    let names = BTreeSet::from_iter(old.keys().chain(new.keys()));
    let changes = names.into_iter().filter_map(|name| {
        let [old, new] = [&old, &new].map(|it| it.get(name).map(String::as_str));
        SettingChange::between(on, name, old, new)
    });
    changes.collect()
}
