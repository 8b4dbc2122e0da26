//! Renders the `kubernetes`, `networking` and `apiserver` sections of a commented cluster file.

use super::cluster::ClusterSpec;
use super::components::ComponentSpec;
use super::kubernetes::{ApiserverSpec, NetworkingSpec, ProxyMode};
use super::render::{Text, list, scalar};
use super::upgrade::UpgradeSpec;

pub(super) fn kubernetes(text: &mut Text, spec: &ClusterSpec) {
    let kubernetes = &spec.kubernetes;
    text.heading("Kubernetes, as kubeadm sets it up.");
    text.line("kubernetes:");
    text.note("The release of Kubernetes. To upgrade, set a newer one and run etcdha apply.");
    text.optional("version", kubernetes.version.as_ref(), "v1.31.2");
    text.note("Where its images come from, if not from kubeadm's registry.");
    let repository = kubernetes.image_repository.as_deref().map(scalar);
    text.optional("imageRepository", repository, "registry.example.com/k8s");
    text.note("kube-proxy: iptables, ipvs or nftables.");
    let mode = kubernetes.proxy_mode.map(ProxyMode::as_str);
    text.optional("proxyMode", mode, "nftables");
    upgrade(text, &kubernetes.upgrade);
    if let Some(config) = &spec.kubeadm.config {
        text.line("kubeadm:");
        text.field("config", scalar(&config.to_string_lossy()), false);
    }
    if !spec.addons.is_empty() {
        let files = spec.addons.iter().map(|path| path.to_string_lossy());
        text.line(format_args!("addons: {}", list(files)));
    }
    networking(text, &spec.networking);
    apiserver(text, &spec.apiserver);
    for (key, component) in [
        ("controllerManager", &spec.controller_manager),
        ("scheduler", &spec.scheduler),
    ] {
        if !component.is_empty() {
            text.line(format_args!("{key}:"));
            text.extra_args(
                &component.extra_args,
                "[{name: profiling, value: \"false\"}]",
            );
            volumes_and_files(text, component);
        }
    }
}

fn upgrade(text: &mut Text, upgrade: &UpgradeSpec) {
    let fields = [
        upgrade.batch_size.map(|size| format!("batchSize: {size}")),
        (upgrade.drain_timeout).map(|limit| format!("drainTimeout: {limit}")),
        upgrade.masters_only.then(|| "mastersOnly: true".to_owned()),
    ];
    let fields = Vec::from_iter(fields.into_iter().flatten());
    if !fields.is_empty() {
        text.field("upgrade", format_args!("{{{}}}", fields.join(", ")), false);
    }
}

fn networking(text: &mut Text, networking: &NetworkingSpec) {
    let defaults = NetworkingSpec::default();
    text.line("networking:");
    text.field(
        "serviceSubnet",
        scalar(&networking.service_subnet.to_string()),
        networking.service_subnet == defaults.service_subnet,
    );
    let pods = networking.pod_subnet.as_ref();
    let pods = pods.map(|subnet| scalar(&subnet.to_string()));
    text.optional("podSubnet", pods, "10.244.0.0/16");
    text.field(
        "dnsDomain",
        scalar(&networking.dns_domain),
        networking.dns_domain == defaults.dns_domain,
    );
}

fn apiserver(text: &mut Text, apiserver: &ApiserverSpec) {
    let defaults = ApiserverSpec::default();
    text.line("apiserver:");
    text.field("port", apiserver.port, apiserver.port == defaults.port);
    text.note("Where every node reaches the apiservers; the default is frontend.vip.");
    let endpoint = apiserver.control_plane_endpoint.as_ref();
    let endpoint = endpoint.map(|endpoint| scalar(&endpoint.to_string()));
    text.optional("controlPlaneEndpoint", endpoint, "api.example.com:6443");
    text.note("Names and addresses in its certificate beyond those of the nodes and the endpoint.");
    let names = (!apiserver.cert_sans.is_empty()).then(|| list(&apiserver.cert_sans));
    text.optional("certSANs", names, "[api.example.com]");
    text.note("More flags of kube-apiserver. They override kubeadm's own.");
    text.extra_args(
        &apiserver.extra_args,
        "[{name: audit-log-maxage, value: \"30\"}]",
    );
    volumes_and_files(text, &apiserver.settings());
    if apiserver.encrypt_secrets {
        text.field("encryptSecrets", true, false);
    }
}

fn volumes_and_files(text: &mut Text, component: &ComponentSpec) {
    if !component.extra_volumes.is_empty() {
        text.line("  extraVolumes:");
    }
    for volume in &component.extra_volumes {
        text.line(format_args!("    - name: {}", scalar(&volume.name)));
        text.line(format_args!(
            "      hostPath: {}",
            scalar(&volume.host_path)
        ));
        text.line(format_args!(
            "      mountPath: {}",
            scalar(&volume.mount_path)
        ));
        if volume.read_only {
            text.line("      readOnly: true");
        }
        if let Some(kind) = &volume.path_type {
            text.line(format_args!("      pathType: {}", scalar(kind)));
        }
    }
    if !component.files.is_empty() {
        text.line("  files:");
    }
    for file in &component.files {
        let [path, from] = [&file.path, &file.from].map(|path| scalar(&path.to_string_lossy()));
        text.line(format_args!("    - {{path: {path}, from: {from}}}"));
    }
}
