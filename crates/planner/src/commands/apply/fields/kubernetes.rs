//! Compares the fields for Kubernetes with `kubeadm-config` and with the masters' manifests.

use etcdha_inventory::node_setup::MasterSettings;
use etcdha_inventory::nodes::ClusterNodes;
use etcdha_manifest::kubeadm::kube_proxy::{CONFIG_KEY, mode_of};
use etcdha_manifest::kubeadm::{ClusterConfiguration, UserConfig};
use etcdha_model::{ClusterSpec, KubernetesVersion, Subnets};

use super::{Difference, Found};

const CONFIG_MAP: &str = "the ConfigMap kubeadm-config";

type OfMaster = fn(&MasterSettings) -> &Option<String>;

/// Each field with its place in kubeadm's configuration, and in a master's manifests.
const FIELDS: [(&str, &str, OfMaster); 5] = [
    ("kubernetes.version", "/kubernetesVersion", |it| &it.version),
    ("kubernetes.imageRepository", "/imageRepository", |it| {
        &it.image_repository
    }),
    (
        "networking.serviceSubnet",
        "/networking/serviceSubnet",
        |it| &it.service_subnet,
    ),
    ("networking.podSubnet", "/networking/podSubnet", |it| {
        &it.pod_subnet
    }),
    ("networking.dnsDomain", "/networking/dnsDomain", |it| {
        &it.dns_domain
    }),
];

pub(super) fn of_running(
    spec: &ClusterSpec,
    nodes: &ClusterNodes,
    masters: &[MasterSettings],
    user: &UserConfig,
) -> Vec<Difference> {
    let live = &nodes.kubeadm.config;
    let mut found = Vec::from_iter(
        FIELDS
            .into_iter()
            .filter_map(|(field, pointer, of_master)| {
                let declared = spec.written.get(field)?;
                let stored = live.text_at(pointer);
                // kubeadm stores its defaults, but it has none for the pods' network.
                let stored = stored.or((field == "networking.podSubnet").then_some("none"));
                let stored = stored.map(|it| Found::new(CONFIG_MAP, it, is_same(declared, it)));
                let running = on_masters(masters, declared, of_master);
                let difference = Difference::among(field, declared, running.chain(stored))?;
                Some(match field {
                    "kubernetes.version" => difference.or_else("Kubernetes has no downgrade"),
                    _ => difference,
                })
            }),
    );
    found.extend(port(spec, masters));
    found.extend(proxy_mode(spec, nodes));
    found.extend(user_config(user, live));
    found
}

pub(super) fn port(spec: &ClusterSpec, masters: &[MasterSettings]) -> Option<Difference> {
    const FIELD: &str = "apiserver.port";
    spec.written.get(FIELD)?;
    let declared = spec.apiserver.port.to_string();
    Difference::among(
        FIELD,
        &declared,
        on_masters(masters, &declared, |it| &it.port),
    )
}

fn on_masters(
    masters: &[MasterSettings],
    declared: &str,
    of_master: OfMaster,
) -> impl Iterator<Item = Found> {
    masters.iter().filter_map(move |master| {
        let value = of_master(master).as_ref()?;
        Some(Found::new(&master.node, value, is_same(declared, value)))
    })
}

/// Releases and networks have several spellings.
fn is_same(one: &str, other: &str) -> bool {
    fn parse_alike<T: std::str::FromStr + PartialEq>(one: &str, other: &str) -> bool {
        matches!((one.parse::<T>(), other.parse::<T>()), (Ok(one), Ok(other)) if one == other)
    }
    one.trim_end_matches('/') == other.trim_end_matches('/')
        || parse_alike::<KubernetesVersion>(one, other)
        || parse_alike::<Subnets>(one, other)
}

fn proxy_mode(spec: &ClusterSpec, nodes: &ClusterNodes) -> Option<Difference> {
    let declared = spec.kubernetes.proxy_mode?.as_str();
    nodes.kube_proxy_map()?;
    let mode = mode_of(nodes.kube_proxy.config_map["data"][CONFIG_KEY].as_str()?)?;
    let found = Found::new("the ConfigMap kube-proxy", &mode, mode == declared);
    let difference = Difference::among("kubernetes.proxyMode", declared, [found])?;
    Some(difference.or_else("to change the mode, edit that ConfigMap and restart kube-proxy"))
}

/// The values of flags may be secret, so they are not shown.
fn user_config(user: &UserConfig, live: &ClusterConfiguration) -> Option<Difference> {
    let settings = user.settings_missing_in(live);
    (!settings.is_empty()).then(|| Difference {
        field: "kubeadm.config".to_owned(),
        what: format!(
            "the file under kubeadm.config differs from {CONFIG_MAP} in {}",
            settings.join(", ")
        ),
        other_way: None,
    })
}
