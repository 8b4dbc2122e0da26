//! Prepares the first master of a new cluster: what kubeadm is given, and what the host has to have.

use std::path::{Path, PathBuf};

use etcdha_manifest::kubeadm::component::{FLEX_VOLUME_FLAG, WRITABLE_FLEX_VOLUME_DIR};
use etcdha_manifest::kubeadm::{InitConfig, KubeadmApi, UserConfig};
use etcdha_model::{ClusterSpec, KubernetesVersion, MemberSpec, NodeName, Refusal, RefusalId};

use crate::commands::apply::inputs::unusable_config;
use crate::commands::apply::preflight::check_programs;
use crate::credentials::ADMIN_CONF;
use crate::kubeadm_config::render::{KubeadmKind, KubeadmRequest, render_kubeadm_config};

/// Without a declared release, kubeadm would ask the internet for the latest.
pub fn configuration(
    mut spec: ClusterSpec,
    user: &UserConfig,
    first: &MemberSpec,
    installed: [Option<KubernetesVersion>; 2],
) -> Result<(InitConfig, KubeadmApi, Vec<String>), Refusal> {
    let [kubeadm, _] = installed.clone();
    let declared = spec.kubernetes.version.take().or_else(|| user.version());
    spec.kubernetes.version = declared.or(kubeadm);
    check_programs(first, installed, spec.kubernetes.version.as_ref())?;
    let rendered = render_kubeadm_config(&KubeadmRequest {
        spec: &spec,
        kind: KubeadmKind::Init,
        api: user.api(),
        node: Some(&first.name),
    });
    let unusable = |why: String| unusable_config(&spec, &why);
    let rendered = rendered.map_err(|error| unusable(error.to_string()))?;
    if rendered.api < KubeadmApi::V1beta3 {
        return Err(unusable(
            "creating a cluster takes v1beta3, from Kubernetes 1.22".into(),
        ));
    }
    let config = InitConfig::new(user, &rendered.text, &spec).map_err(unusable)?;
    let mut notes = config.cluster.skipped.clone();
    if spec.pki.leaf_validity.is_some() && rendered.api < KubeadmApi::V1beta4 {
        let note = "pki.leafValidity holds only for etcd: kubeadm takes it from v1beta4 on.";
        notes.push(note.to_owned());
    }
    Ok((config, rendered.api, notes))
}

/// Returns the master on which `kubeadm init` runs.
pub fn first_master(spec: &ClusterSpec) -> Result<&MemberSpec, Refusal> {
    spec.control_planes().next().ok_or_else(|| {
        Refusal::new(
            RefusalId::NoControlPlaneMembers,
            "the cluster file has no master",
            "give a member the role control-plane",
        )
    })
}

/// Lists the files that a flag names, and that nothing is going to make.
pub fn needed_files(config: &InitConfig) -> Vec<PathBuf> {
    let generated = config.cluster.shared_keys();
    let is_kubeconfig = |path: &Path| {
        path.parent() == Path::new(ADMIN_CONF).parent()
            && path.extension().is_some_and(|it| it == "conf")
    };
    let named = config
        .cluster
        .named_files()
        .into_iter()
        .map(|file| file.path);
    named
        .filter(|path| !is_kubeconfig(path) && !generated.contains(path))
        .collect()
}

/// Refuses a host that lacks one of the [`needed_files`]. The apiserver would crash, and kubeadm would
/// say so only after minutes.
pub fn ensure_has_files(name: &NodeName, lacking: &[PathBuf]) -> Result<(), Refusal> {
    let Some(path) = lacking.first() else {
        return Ok(());
    };
    let what = format!("{name} has no {}, which a flag names", path.display());
    let fix = "put it there; etcdha copies it to the other masters";
    Err(Refusal::new(RefusalId::SharedFileMissing, what, fix))
}

/// Without that directory, the kubelet would never start the controller manager.
pub fn ensure_flex_volume_dir(
    name: &NodeName,
    path: &Path,
    can_have_it: bool,
) -> Result<(), Refusal> {
    if can_have_it {
        return Ok(());
    }
    let what = format!(
        "the controller manager needs {}, which is read-only on {name}",
        path.display()
    );
    let fix = format!(
        "in the file under kubeadm.config, set {FLEX_VOLUME_FLAG} in controllerManager.extraArgs to {WRITABLE_FLEX_VOLUME_DIR}"
    );
    Err(Refusal::new(RefusalId::HostUnexpected, what, fix))
}
