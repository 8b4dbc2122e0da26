//! Reads a master from its files, so that another host can be made like it.
//!
//! kubeadm's own configuration is in the snapshot, but it may be encrypted there, and it lacks what
//! was edited by hand. So the saved manifests are the model, as a running master's are for `apply`.

use std::collections::BTreeMap;
use std::path::Path;

use etcdha_formats::snapshot::saved_files::{Origin, SavedHost};
use etcdha_inventory::EtcdSetup;
use etcdha_inventory::backup_files::{
    ETCD_MANIFEST, KUBELET_CONFIG, KUBELET_EXTRA_FLAGS, KUBELET_FLAGS, KUBELET_INSTANCE_CONFIG,
    OpenedFiles,
};
use etcdha_inventory::host_files::certificates_dir;
use etcdha_manifest::kubeadm::KubeletConfiguration;
use etcdha_manifest::kubeadm::component::{Component, ComponentPod, flag_values};
use etcdha_model::systemd::variables;
use etcdha_model::{
    ClusterSpec, EtcdVersion, KubernetesVersion, Refusal, RefusalId, advice, file_text,
};
use etcdha_pki::inspect::first_certificate;

use crate::commands::apply::newcomers::successor::OldMaster;
use crate::request::{Backup, SnapshotRequest};

pub(super) fn incomplete(missing: &str) -> Refusal {
    let what = format!("the backup lacks {missing}");
    let fix = advice!(
        "name another backup; to check it: {}",
        SnapshotRequest::Verify(Backup::with_files())
    );
    Refusal::new(RefusalId::BackupIncomplete, what, fix)
}

/// Reads the master of a backup.
pub(super) fn read(backup: &OpenedFiles) -> Result<OldMaster, Refusal> {
    let host = backup.saved.host(Origin::Master);
    let host = host.ok_or_else(|| incomplete("the files of a master"))?;
    let read = |path: &Path| backup.read(Origin::Master, path);
    model(host, &read).map_err(|lacking| incomplete(&lacking))
}

/// Reads a master from its files. The error names what is missing.
pub(super) fn model<'a>(
    host: &SavedHost,
    read: &dyn Fn(&Path) -> Option<&'a [u8]>,
) -> Result<OldMaster, String> {
    let read = |usual: &Path| read(host.place_of(usual));
    let text = |path: &str| read(Path::new(path)).map(file_text);
    let mut pods = Vec::new();
    for component in Component::ALL {
        let path = component.manifest();
        let bytes = read(Path::new(&path)).unwrap_or_default();
        let unreadable = |error| format!("a {path} that etcdha can read ({error})");
        pods.push(ComponentPod::parse(component, bytes).map_err(unreadable)?);
    }
    let certificate = read(&certificates_dir(&pods).join("apiserver.crt"));
    let names = certificate.and_then(|bytes| first_certificate(bytes).ok());
    let names = names
        .map(|facts| facts.extensions.names)
        .unwrap_or_default();
    let addresses = names.ip.iter().map(ToString::to_string);
    let kubelet = |path| KubeletConfiguration::parse(&text(path)?).ok();
    let files = [KUBELET_FLAGS].into_iter().chain(KUBELET_EXTRA_FLAGS);
    let variables = BTreeMap::from_iter(files.filter_map(text).flat_map(|it| variables(&it)));
    let flags = ["KUBELET_KUBEADM_ARGS", "KUBELET_EXTRA_ARGS"].map(|name| variables.get(name));
    let flags = flag_values(
        flags
            .into_iter()
            .flatten()
            .flat_map(|it| it.split_whitespace()),
    );
    let socket = |path| Some(kubelet(path)?.text("containerRuntimeEndpoint")?.to_owned());
    let by_flag = || flags.get("container-runtime-endpoint")?.last().cloned();
    Ok(OldMaster {
        name: host.name.clone(),
        addresses: host.addresses.clone(),
        pods,
        etcd: text(ETCD_MANIFEST).and_then(|it| EtcdSetup::of_manifest(ETCD_MANIFEST.into(), &it)),
        certified_names: names.dns.iter().cloned().chain(addresses).collect(),
        kubelet: kubelet(KUBELET_CONFIG).unwrap_or_default(),
        cri_socket: by_flag().or_else(|| socket(KUBELET_INSTANCE_CONFIG)),
        kubelet_flags: flags,
    })
}

/// Gives `spec` the releases that the old master ran. The cluster file is outdated after every
/// `kubeadm upgrade`, and a restore is not the moment for an upgrade.
pub fn adopt_releases(spec: &mut ClusterSpec, old: &OldMaster) {
    let image = old.pods.first().and_then(|pod| pod.images().next());
    if let Some(release) = image.and_then(KubernetesVersion::from_image) {
        spec.kubernetes.version = Some(release);
    }
    let image = old.etcd.as_ref().and_then(|etcd| etcd.image.as_deref());
    if let Some((image, release)) = image.and_then(|it| Some((it, EtcdVersion::from_image(it)?))) {
        (spec.etcd.image, spec.etcd.version) = (image.to_owned(), release);
    }
}

/// Returns the cluster with the settings that decide the images and the certificate's names.
pub fn described_by(mut spec: ClusterSpec, old: &OldMaster) -> ClusterSpec {
    let apiserver = old.pods.first();
    let range = apiserver.and_then(|pod| pod.flag("service-cluster-ip-range"));
    if let Some(range) = range.and_then(|text| text.parse().ok()) {
        spec.networking.service_subnet = range;
    }
    if let Some(domain) = old.kubelet.text("clusterDomain") {
        domain.clone_into(&mut spec.networking.dns_domain);
    }
    let image = apiserver.and_then(|pod| pod.images().next());
    if let Some((repository, _)) = image.and_then(|image| image.rsplit_once('/')) {
        spec.kubernetes.image_repository = Some(repository.to_owned());
    }
    spec
}
