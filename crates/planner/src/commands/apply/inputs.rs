//! Parses the files that the cluster file names for `apply`, before any host is asked.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use etcdha_inventory::node_setup::FoundFile;
use etcdha_model::ComponentFile;

use crate::request::{Addon, Inputs};
use etcdha_manifest::kubeadm::{UserConfig, check_objects};
use etcdha_model::Refusal;
use etcdha_model::{ClusterSpec, RefusalId, Sha256, hex};

/// Parses `kubeadm.config` and `addons`.
///
/// # Errors
/// The refusals `kubeadm-config-unusable` and `addon-unusable`.
pub fn parse_inputs(spec: &ClusterSpec, files: &InputFiles) -> Result<Inputs, Refusal> {
    let mut inputs = Inputs::default();
    if let Some(path) = &spec.kubeadm.config {
        let parsed = contents(files, path).and_then(UserConfig::parse);
        inputs.kubeadm = parsed.map_err(|why| unusable_config(spec, &why))?;
    }
    for path in &spec.addons {
        let added = add(&mut inputs, files, path);
        added.map_err(|why| {
            let fix = "correct that file, or addons in the cluster file";
            Refusal::new(
                RefusalId::AddonUnusable,
                format!("{}: {why}", path.display()),
                fix,
            )
        })?;
    }
    for file in component_files(spec) {
        let digest = contents(files, &file.from).map(|bytes| hex(&Sha256::digest(bytes)));
        inputs.component_files.insert(file.from.clone(), digest);
    }
    Ok(inputs)
}

fn add(inputs: &mut Inputs, files: &InputFiles, path: &Path) -> Result<(), String> {
    if path.iter().any(|part| part == "https:" || part == "http:") {
        return Err("found a URL, expected a file: download it first".to_owned());
    }
    let bytes = contents(files, path)?;
    check_objects(bytes)?;
    let is_foreign = |it: char| !it.is_ascii_alphanumeric() && !"._".contains(it);
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let name = name.replace(is_foreign, "-");
    if inputs.addons.iter().any(|other| other.name == name) {
        return Err("another add-on has the same file name".to_owned());
    }
    inputs.addons.push(Addon {
        name,
        path: path.to_owned(),
        sha256: hex(&Sha256::digest(bytes)),
    });
    Ok(())
}

pub fn unusable_config(spec: &ClusterSpec, why: &str) -> Refusal {
    let (what, fix) = match &spec.kubeadm.config {
        Some(path) => (
            format!("{}: {why}", path.display()),
            "correct that file, or the cluster file",
        ),
        None => (
            format!("kubeadm can't be configured: {why}"),
            "correct the cluster file",
        ),
    };
    Refusal::new(RefusalId::KubeadmConfigUnusable, what, fix)
}

/// Each of the [`input_paths`] with its contents, or the reason why it can't be read.
pub type InputFiles = BTreeMap<PathBuf, Result<FoundFile, String>>;

/// Lists the files on the operator's machine that `apply` reads.
pub fn input_paths(spec: &ClusterSpec) -> impl Iterator<Item = &PathBuf> {
    let of_components = component_files(spec).map(|file| &file.from);
    spec.kubeadm
        .config
        .iter()
        .chain(&spec.addons)
        .chain(of_components)
}

/// Lists the files of all components of the control plane.
pub fn component_files(spec: &ClusterSpec) -> impl Iterator<Item = &ComponentFile> {
    [
        &spec.apiserver.files,
        &spec.controller_manager.files,
        &spec.scheduler.files,
    ]
    .into_iter()
    .flatten()
}

fn contents<'a>(files: &'a InputFiles, path: &Path) -> Result<&'a [u8], String> {
    match files.get(path) {
        Some(Ok(file)) => Ok(&file.bytes),
        Some(Err(why)) => Err(why.clone()),
        None => Err("it was not read".to_owned()),
    }
}
