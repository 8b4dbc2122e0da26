//! Reads the files that the cluster file names for `apply`, before any host is asked.

use std::path::Path;

use etcdha_host::files;
use etcdha_manifest::kubeadm::{UserConfig, check_objects};
use etcdha_model::{ClusterSpec, RefusalId, Sha256, hex};
use etcdha_planner::request::{Addon, Inputs};
use zeroize::Zeroizing;

use crate::Refusal;

/// Reads and parses `kubeadm.config` and `addons`.
///
/// # Errors
/// The refusals `kubeadm-config-unusable` and `addon-unusable`.
pub fn read_inputs(spec: &ClusterSpec) -> Result<Inputs, Refusal> {
    let mut inputs = Inputs::default();
    if let Some(path) = &spec.kubeadm.config {
        let parsed = read(path).and_then(|bytes| UserConfig::parse(&bytes));
        inputs.kubeadm = parsed.map_err(|why| unusable_config(spec, &why))?;
    }
    for path in &spec.addons {
        let added = add(&mut inputs, path);
        added.map_err(|why| {
            let fix = "correct that file, or addons in the cluster file";
            Refusal::new(
                RefusalId::AddonUnusable,
                format!("{}: {why}", path.display()),
                fix,
            )
        })?;
    }
    Ok(inputs)
}

fn add(inputs: &mut Inputs, path: &Path) -> Result<(), String> {
    if path.iter().any(|part| part == "https:" || part == "http:") {
        return Err("found a URL, expected a file: download it first".to_owned());
    }
    let bytes = read(path)?;
    check_objects(&bytes)?;
    let is_foreign = |it: char| !it.is_ascii_alphanumeric() && !"._".contains(it);
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let name = name.replace(is_foreign, "-");
    if inputs.addons.iter().any(|other| other.name == name) {
        return Err("another add-on has the same file name".to_owned());
    }
    inputs.addons.push(Addon {
        name,
        path: path.to_owned(),
        sha256: hex(&Sha256::digest(&bytes)),
    });
    Ok(())
}
fn read(path: &Path) -> Result<Zeroizing<Vec<u8>>, String> {
    let bytes = files::read(path).map_err(|error| error.source.to_string());
    bytes.map(Zeroizing::new)
}

pub(super) fn unusable_config(spec: &ClusterSpec, why: &str) -> Refusal {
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
