//! Reads the master in a backup, and plans the `kubeadm init` that makes the first host like it.
//!
//! kubeadm's own configuration is in the snapshot, but it may be encrypted there, and it lacks what
//! was edited by hand. So the saved manifests are the model, as a running master's are for `apply`.

use std::collections::BTreeMap;
use std::path::Path;

use etcdha_formats::snapshot::saved_files::{FilePurpose, Origin, SavedHost};
use etcdha_host::stat;
use etcdha_inventory::EtcdSetup;
use etcdha_inventory::nodes::EtcdHost;
use etcdha_manifest::kubeadm::component::{Component, ComponentPod, flag_values};
use etcdha_manifest::kubeadm::{InitConfig, KubeadmApi, KubeletConfiguration, UserConfig};
use etcdha_model::systemd::variables;
use etcdha_model::{ClusterSpec, EtcdVersion, KubernetesVersion, MemberSpec, file_text};
use etcdha_pki::inspect::first_certificate;
use etcdha_plan::{Action, InitFiles, InitPart, KubeadmInit, KubeadmJoin, Plan, Step, Transient};
use etcdha_planner::commands::apply::newcomers::successor::OldMaster;
use etcdha_planner::commands::apply::preflight::{check_nodes, ensure_nodes_trust_backup};

use super::incomplete;
use crate::apply::create::observe::{Bare, configuration, expected_facts, observe_nodes};
use crate::apply::inputs::unusable_config;
use crate::apply::{ApplyRequest, check_hosts, newcomers, preflight, stage};
use crate::hosts::pod_files::certificates_dir;
use crate::snapshot::files::{
    ETCD_MANIFEST, KUBELET_CONFIG, KUBELET_EXTRA_FLAGS, KUBELET_FLAGS, KUBELET_INSTANCE_CONFIG,
    OpenedFiles,
};
use crate::{Cluster, ObserveError, Refusal};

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
pub(super) fn adopt_releases(spec: &mut ClusterSpec, old: &OldMaster) {
    let image = old.pods.first().and_then(|pod| pod.images().next());
    if let Some(release) = image.and_then(KubernetesVersion::from_image) {
        spec.kubernetes.version = Some(release);
    }
    let image = old.etcd.as_ref().and_then(|etcd| etcd.image.as_deref());
    if let Some((image, release)) = image.and_then(|it| Some((it, EtcdVersion::from_image(it)?))) {
        (spec.etcd.image, spec.etcd.version) = (image.to_owned(), release);
    }
}

/// Observes the nodes, and prepares kubeadm's configuration for the first master.
pub(super) fn observe(
    request: &ApplyRequest,
    first: &MemberSpec,
    (backup, old): (&OpenedFiles, &OldMaster),
    external: &[EtcdHost],
) -> Result<Bare, ObserveError> {
    let (spec, node) = (&request.spec, request.spec.node(first));
    let is_resumed = stat::exists(node.path(KubeadmInit::UNFINISHED))?;
    let ca = certificates_dir(&old.pods).join("ca.crt");
    let ca = backup.read(Origin::Master, ca).unwrap_or_default();
    let reachable = preflight::reachable(spec).into_iter();
    let nodes = observe_nodes(spec, reachable, ca, is_resumed.then_some(first))?;
    let own = nodes.iter().find(|node| node.member == *first);
    let installed = own
        .map(|it| check_hosts::versions(request, it))
        .transpose()?;
    let mut lacking = Vec::new();
    for path in old.kubelet_paths() {
        let is_restored = backup
            .of(Origin::Master)
            .any(|it| it.path == Path::new(path) && it.purpose != FilePurpose::Model);
        if !is_restored && !stat::exists(node.path(path))? {
            lacking.push(path);
        }
    }
    let adapted = old.without_paths(first, &lacking)?;
    let (config, api) = configure(spec, first, &adapted, installed.unwrap_or_default())?;
    let facts = expected_facts(spec, first, nodes, &config, api)?;
    ensure_nodes_trust_backup(&facts)?;
    check_nodes(&facts)?;
    // kubeadm's pods are rendered later, because the host may not have kubeadm yet.
    old.patches(spec, first, &old.pods)?;
    Ok(Bare {
        facts,
        config,
        first_member: old.first_member(spec, first)?,
        external: external.to_vec(),
        is_resumed,
        notes: Vec::new(),
    })
}

/// Returns kubeadm's configuration for a master that is to be like `old`. `installed` are the releases
/// of its kubeadm and its kubelet.
pub(super) fn configure(
    spec: &Cluster,
    master: &MemberSpec,
    old: &OldMaster,
    installed: [Option<KubernetesVersion>; 2],
) -> Result<(InitConfig, KubeadmApi), ObserveError> {
    let node = spec.node(master);
    let described = described_by(spec.spec.clone(), old);
    let (mut config, api, _) = configuration(described, &UserConfig::default(), master, installed)?;
    let mut settings = old.settings(spec, master);
    if let Some(socket) = &settings.cri_socket
        && !stat::exists(node.path(Path::new(socket.trim_start_matches("unix://"))))?
    {
        settings.cri_socket = None;
    }
    let adapted = config.adapt_to_restore(&settings);
    adapted.map_err(|why| unusable_config(spec, &why))?;
    Ok((config, api))
}

/// Returns the cluster with the settings that decide the images and the certificate's names.
fn described_by(mut spec: ClusterSpec, old: &OldMaster) -> ClusterSpec {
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

/// Plans the front ends and the first control plane.
pub(super) fn start(
    request: &ApplyRequest,
    bare: &Bare,
    old: &OldMaster,
    is_prediction: bool,
) -> Result<Plan, ObserveError> {
    let (spec, mut facts) = (&request.spec, bare.facts.clone());
    // A worker that has a front end finds the new master through it at once. The others get theirs
    // later, when kube-proxy has been prepared for it.
    facts
        .nodes
        .retain(|node| !node.has_joined() || !node.frontend.is_empty());
    let mut plan = stage::frontend(spec, &facts, &[])?;
    let (mut config, mut patches) = (bare.config.clone(), Vec::new());
    let first = facts
        .nodes
        .iter()
        .find(|node| node.member.name == facts.source);
    if let Some(first) = first.filter(|_| !is_prediction) {
        let rendered = newcomers::render(request, &facts, first, &spec.node(&first.member))?;
        patches = old.patches(spec, &first.member, &rendered)?;
    }
    if !patches.is_empty() {
        config.use_patches(KubeadmJoin::PATCHES);
    }
    let init = KubeadmInit {
        part: InitPart::Restored,
        ignored_checks: Vec::new(),
        certificates_dir: facts.kubeadm.config.certificates_dir().to_owned(),
        files: Transient::new(InitFiles {
            config: config.text(),
            etcd: bare.first_member.clone(),
            patches,
        }),
    };
    plan.steps
        .push(Step::new(&facts.source, Action::KubeadmInit(init)).independent());
    Ok(plan)
}
