//! Renders the KubeProxyConfiguration.

use etcdha_model::{ClusterSpec, ProxyMode};

use super::texts;
use crate::yaml::Yaml;

/// The document; `None` if the mode is left to kube-proxy.
pub(super) fn proxy(spec: &ClusterSpec) -> Option<Yaml> {
    let mode = spec.kubernetes.proxy_mode?;
    let mut fields = vec![
        ("apiVersion", Yaml::text("kubeproxy.config.k8s.io/v1alpha1")),
        ("kind", Yaml::text("KubeProxyConfiguration")),
        ("mode", Yaml::text(mode.as_str())),
    ];
    let vips = spec
        .frontend
        .vip
        .into_iter()
        .chain(spec.frontend.second_vip);
    let networks: Vec<_> = vips
        .map(|vip| format!("{vip}/{}", if vip.is_ipv4() { 32 } else { 128 }))
        .collect();
    if mode == ProxyMode::Ipvs && !networks.is_empty() {
        fields.push((
            "ipvs",
            Yaml::Map(vec![
                // kube-proxy removes every virtual service that is not one of its own.
                super::comment(
                    "Virtual services of these addresses are not kube-proxy's to remove.",
                ),
                ("excludeCIDRs", texts(networks)),
            ]),
        ));
    }
    Some(Yaml::Map(fields))
}
