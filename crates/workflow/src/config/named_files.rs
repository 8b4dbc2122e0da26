//! What the files `kubeadm.config` and `addons` mean for the cluster file that names them.

use etcdha_model::{CheckedSpec, ClusterSpec, Diagnostic, EtcdSpec, Role, Severity, yaml};

use crate::apply::read_inputs;
use crate::kubeadm::config::{
    KubeadmConfigError, KubeadmKind, KubeadmRequest, read_user_config, render_with_user_config,
};

/// Takes the repositories of images from `kubeadm.config` where the cluster file, whose text is
/// `text`, names none. A file that can't be read is left for `lint` and `apply` to report, because
/// it must not stop `status` or a backup.
pub(super) fn adopt_image_repository(checked: &mut CheckedSpec, text: &str) {
    let spec = &mut checked.spec;
    let Some(Ok(user)) = spec.kubeadm.config.as_deref().map(read_user_config) else {
        return;
    };
    let repository = &mut spec.kubernetes.image_repository;
    *repository = repository
        .take()
        .or_else(|| user.image_repository().map(str::to_owned));
    let image = match user.etcd_image_repository() {
        Some(repository) => EtcdSpec::image_in(repository, &spec.etcd.version),
        None => spec.default_etcd_image(),
    };
    if image != spec.etcd.image && !names_image(text) {
        spec.etcd.image = image;
        checked
            .warnings
            .retain(|warning| warning.path != "etcd.image");
    }
}

fn names_image(text: &str) -> bool {
    let document = yaml::from_str::<serde_json::Value>(text);
    document.is_ok_and(|document| !document["etcd"]["image"].is_null())
}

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
    found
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
