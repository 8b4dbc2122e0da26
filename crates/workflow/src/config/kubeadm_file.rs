//! Reads the file `kubeadm.config`, and takes from it what the cluster file leaves open.

use std::path::Path;

use etcdha_host::files;
use etcdha_manifest::kubeadm::UserConfig;
use etcdha_model::{CheckedSpec, EtcdSpec, yaml};
use zeroize::Zeroizing;

pub(crate) fn read_user_config(path: &Path) -> Result<UserConfig, String> {
    let bytes = files::read(path).map_err(|error| error.source.to_string())?;
    UserConfig::parse(&Zeroizing::new(bytes))
}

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
