//! What the files on the operator's machine mean for the cluster file that names them.

use std::path::PathBuf;

use etcdha_host::{files, stat};
use etcdha_inventory::node_setup::FoundFile;
use etcdha_model::{ClusterSpec, Diagnostic, Refusal, Role, Severity};
use etcdha_planner::commands::apply::inputs::{input_paths, parse_inputs};
use etcdha_planner::kubeadm_config::render::{KubeadmConfigError, KubeadmKind, KubeadmRequest};
use etcdha_planner::request::Inputs;

use crate::config::kubeadm_file::read_user_config;
use crate::kubeadm::config::render_with_user_config;

/// Finds what `apply` would refuse in these files.
pub fn named_file_diagnostics(spec: &ClusterSpec) -> Vec<Diagnostic> {
    let mut found = Vec::new();
    if let Some(path) = &spec.kubeadm.config {
        let of_file = |severity, why: &str| {
            diagnostic(
                severity,
                "kubeadm.config",
                &format!("{}: {why}", path.display()),
            )
        };
        match read_user_config(path) {
            Err(why) => found.push(of_file(Severity::Error, &why)),
            // These only keep a cluster from being created, and it may exist already.
            Ok(_) => found.extend(
                conflicts(spec)
                    .lines()
                    .map(|why| of_file(Severity::Warning, why)),
            ),
        }
    }
    // `read_inputs` stops at the first add-on that it refuses, so each is read by itself first.
    let mut only_addons = ClusterSpec::new(&spec.name, spec.topology, spec.etcd.clone());
    let mut refusal_of = |addons: &[_]| {
        only_addons.addons = addons.to_vec();
        read_inputs(&only_addons).err()
    };
    let mut refusals = Vec::from_iter(spec.addons.chunks(1).filter_map(&mut refusal_of));
    if refusals.is_empty() && spec.addons.len() > 1 {
        refusals.extend(refusal_of(&spec.addons));
    }
    found.extend(
        refusals
            .iter()
            .map(|it| diagnostic(Severity::Error, "addons", &it.what)),
    );
    for (key, component) in spec.components() {
        for file in component.files {
            if let Err(error) = files::read(&file.from).map(zeroize::Zeroizing::new) {
                let why = format!("{}: {}", file.from.display(), error.source);
                found.push(diagnostic(Severity::Error, &format!("{key}.files"), &why));
            }
        }
    }
    found.extend(missing_store_files(spec));
    found
}

/// These are only warnings, because the hosts may have their copies already.
fn missing_store_files(spec: &ClusterSpec) -> Vec<Diagnostic> {
    let Some(store) = spec.backup.as_ref().map(|backup| &backup.store) else {
        return Vec::new();
    };
    let named = [
        ("backup.store.credentials", &store.credentials),
        ("backup.store.ca", &store.ca),
    ];
    let if_missing = |(key, path): (&str, &Option<PathBuf>)| {
        let path = path
            .as_ref()
            .filter(|path| stat::exists(path).is_ok_and(|exists| !exists))?;
        let why = format!(
            "this machine has no {}, which a restore from here needs",
            path.display()
        );
        Some(diagnostic(Severity::Warning, key, &why))
    };
    named.into_iter().filter_map(if_missing).collect()
}

/// Returns one line for each field in which `kubeadm.config` disagrees with the cluster file.
fn conflicts(spec: &ClusterSpec) -> String {
    // Several masters can't be rendered without an endpoint, which `apply` may still have to choose.
    let mut spec = spec.clone();
    let masters = spec
        .members
        .iter_mut()
        .filter(|it| it.roles.contains(&Role::ControlPlane));
    for master in masters.skip(1) {
        master.roles.remove(&Role::ControlPlane);
    }
    let request = KubeadmRequest {
        spec: &spec,
        kind: KubeadmKind::Init,
        api: None,
        node: None,
    };
    match render_with_user_config(&request) {
        Err(KubeadmConfigError::UserConfig { why, .. }) => why,
        _ => String::new(),
    }
}

fn diagnostic(severity: Severity, key: &str, message: &str) -> Diagnostic {
    Diagnostic {
        severity,
        path: key.to_owned(),
        message: format!("{key}: {message}"),
        expected: None,
        fix: (severity == Severity::Error)
            .then(|| format!("correct that file, or {key} in the cluster file")),
        position: None,
        excerpt: Vec::new(),
    }
}

/// Reads and parses the files that the cluster file names for `apply`.
///
/// # Errors
/// One of them can't be read or is invalid.
pub fn read_inputs(spec: &ClusterSpec) -> Result<Inputs, Refusal> {
    let read = |path: &PathBuf| {
        let bytes = files::read(path).map_err(|error| error.source.to_string());
        (
            path.clone(),
            bytes.map(|bytes| FoundFile { bytes, mode: 0o600 }),
        )
    };
    parse_inputs(spec, &input_paths(spec).map(read).collect())
}
