//! ClusterConfiguration: what all nodes share.

use std::time::Duration;

use etcdha_model::{
    ClusterSpec, Host, KeyAlgorithm, MemberSpec, NetworkingSpec, PkiLayout, PkiSpec, parse_duration,
};

use super::args::extra_args;
use super::component::Component;
use super::etcd::{etcd, path_for_flags};
use super::{Field, KubeadmApi, KubeadmConfig, KubeadmError, KubeadmEtcd, comment, head, texts};
use crate::yaml::Yaml;

pub(super) fn cluster(config: &KubeadmConfig<'_>) -> Result<Yaml, KubeadmError> {
    let spec = config.spec;
    let mut fields = head(config, "ClusterConfiguration");
    fields.push(("clusterName", Yaml::text(&spec.name)));
    match &spec.kubernetes.version {
        Some(version) => fields.push(("kubernetesVersion", Yaml::text(version.to_string()))),
        None => {
            fields.push(comment(
                "kubernetes.version is not set: kubeadm takes its own default.",
            ));
        }
    }
    if let Some(repository) = &spec.kubernetes.image_repository {
        fields.push(("imageRepository", Yaml::text(repository)));
    }
    fields.push(("certificatesDir", Yaml::text(certificates_dir(config)?)));
    fields.extend(endpoint(spec)?);
    fields.push(("networking", networking(&spec.networking)));
    fields.push(("apiServer", apiserver(config)?));
    for component in [Component::ControllerManager, Component::Scheduler] {
        let settings = component_settings(config, component)?;
        fields.extend((!settings.is_empty()).then(|| (component.section(), Yaml::Map(settings))));
    }
    fields.push(("etcd", etcd(config)?));
    if config.api >= KubeadmApi::V1beta4 {
        fields.extend(certificates(&spec.pki));
    }
    Ok(Yaml::Map(fields))
}

/// Where kubeadm stores the certificates that it creates. With an external etcd, this may differ
/// from the cluster file's directory.
fn certificates_dir<'a>(config: &KubeadmConfig<'a>) -> Result<&'a str, KubeadmError> {
    let pki = &config.spec.pki;
    match (&config.etcd, pki.layout) {
        (_, PkiLayout::Kubeadm) => path_for_flags(&pki.host_dir),
        (KubeadmEtcd::External { .. }, PkiLayout::Cfssl) => Ok(PkiSpec::KUBEADM_DIR),
        (KubeadmEtcd::Local { .. }, PkiLayout::Cfssl) => Err(KubeadmError::Layout),
    }
}

fn endpoint(spec: &ClusterSpec) -> Result<Vec<Field>, KubeadmError> {
    if let Some(endpoint) = spec.control_plane_endpoint() {
        let text = Yaml::text(endpoint.to_string());
        return Ok(vec![("controlPlaneEndpoint", text)]);
    }
    match spec.control_planes().count() {
        2.. => Err(KubeadmError::NoEndpoint),
        _ => Ok(vec![
            comment("Without a controlPlaneEndpoint no second control plane can ever join: set"),
            comment("frontend.vip or apiserver.controlPlaneEndpoint in the cluster file."),
        ]),
    }
}

fn networking(networking: &NetworkingSpec) -> Yaml {
    let mut fields = vec![
        ("dnsDomain", Yaml::text(&networking.dns_domain)),
        (
            "serviceSubnet",
            Yaml::text(networking.service_subnet.to_string()),
        ),
    ];
    if let Some(pods) = &networking.pod_subnet {
        fields.push(("podSubnet", Yaml::text(pods.to_string())));
    }
    Yaml::Map(fields)
}

fn apiserver(config: &KubeadmConfig<'_>) -> Result<Yaml, KubeadmError> {
    let mut fields = vec![("certSANs", texts(cert_sans(config.spec)))];
    fields.extend(component_settings(config, Component::Apiserver)?);
    Ok(Yaml::Map(fields))
}

fn component_settings(
    config: &KubeadmConfig<'_>,
    component: Component,
) -> Result<Vec<Field>, KubeadmError> {
    let (_, declared) = component.declared(config.spec);
    let args = extra_args(config.api, &declared.extra_args)?;
    let mut fields = Vec::from_iter(args.map(|args| ("extraArgs", args)));
    let volumes = declared.extra_volumes.iter().map(|volume| {
        let mut entry = vec![
            ("name", Yaml::text(&volume.name)),
            ("hostPath", Yaml::text(&volume.host_path)),
            ("mountPath", Yaml::text(&volume.mount_path)),
        ];
        entry.extend(volume.read_only.then_some(("readOnly", Yaml::Bool(true))));
        entry.extend(
            volume
                .path_type
                .iter()
                .map(|kind| ("pathType", Yaml::text(kind))),
        );
        Yaml::Map(entry)
    });
    if !declared.extra_volumes.is_empty() {
        fields.push(("extraVolumes", Yaml::List(volumes.collect())));
    }
    Ok(fields)
}

/// Every name and address at which clients reach an apiserver. Each node's certificate is valid for
/// all of them, so that a front end may forward to any node.
fn cert_sans(spec: &ClusterSpec) -> Vec<String> {
    let of_member = |member: &MemberSpec| {
        let addresses = member.addresses().map(|ip| ip.to_string());
        let names = std::iter::once(member.name.to_string()).chain(addresses);
        let names: Vec<_> = names.chain(member.extra_names.iter().cloned()).collect();
        names
    };
    let endpoint = spec
        .control_plane_endpoint()
        .map(|endpoint| match endpoint.host {
            Host::Ip(ip) => ip.to_string(),
            Host::Dns(name) => name,
        });
    let mut names = Vec::new();
    let all = spec
        .control_planes()
        .flat_map(of_member)
        .chain(spec.frontend.vip.map(|vip| vip.to_string()))
        .chain(spec.frontend.second_vip.map(|vip| vip.to_string()))
        .chain(spec.frontend.proxy.address.map(|ip| ip.to_string()))
        .chain(endpoint)
        .chain(spec.apiserver.cert_sans.iter().cloned());
    for name in all {
        if !names.contains(&name) {
            names.push(name);
        }
    }
    names
}

/// The certificate settings of v1beta4. What it can't express keeps kubeadm's default.
fn certificates(pki: &PkiSpec) -> Vec<Field> {
    let hours = |text: &Option<String>| {
        let length: Duration = parse_duration(text.as_deref()?).ok()?;
        // Go's durations have no unit for days.
        let hours = length.as_secs() / 3600;
        let is_usable =
            hours > 0 && etcdha_model::minutes_meant_as_months(text.as_deref()?).is_none();
        is_usable.then(|| Yaml::text(format!("{hours}h0m0s")))
    };
    let algorithm = pki.key_algorithm.and_then(algorithm_name).map(Yaml::text);
    [
        ("encryptionAlgorithm", algorithm),
        ("certificateValidityPeriod", hours(&pki.leaf_validity)),
        ("caCertificateValidityPeriod", hours(&pki.ca_validity)),
    ]
    .into_iter()
    .filter_map(|(key, value)| Some((key, value?)))
    .collect()
}

fn algorithm_name(algorithm: KeyAlgorithm) -> Option<&'static str> {
    match algorithm.as_str() {
        "rsa-2048" => Some("RSA-2048"),
        "rsa-3072" => Some("RSA-3072"),
        "rsa-4096" => Some("RSA-4096"),
        "ecdsa-p256" => Some("ECDSA-P256"),
        _ => None,
    }
}
