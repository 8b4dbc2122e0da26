//! Reads the `apiserver`, `kubernetes` and `networking` sections of the cluster file.

use super::kubernetes::{ApiserverSpec, KubernetesSpec, NetworkingSpec, ProxyMode};
use super::parse::{port, set, texts};
use super::reader::{Reader, Section};
use super::upgrade::UpgradeSpec;

/// Keys of the section `apiserver`.
pub(super) const APISERVER: &[&str] = &[
    "port",
    "controlPlaneEndpoint",
    "certSANs",
    "extraArgs",
    "extraVolumes",
    "files",
    "encryptSecrets",
];
/// Keys of the section `kubernetes`.
pub(super) const KUBERNETES: &[&str] = &["version", "imageRepository", "proxyMode", "upgrade"];
/// Keys of the section `kubernetes.upgrade`.
pub(super) const UPGRADE: &[&str] = &["batchSize", "drainTimeout", "mastersOnly"];
/// Keys of the section `kubeadm`.
pub(super) const KUBEADM: &[&str] = &["config"];
/// Keys of the section `networking`.
pub(super) const NETWORKING: &[&str] = &["serviceSubnet", "podSubnet", "dnsDomain"];

const ENDPOINT: &str = "HOST:PORT, such as 10.0.0.100:6443 or [fd00::1]:6443";
const RELEASE: &str = "a release of Kubernetes from 1.15 on, such as v1.31.2";
const SUBNETS: &str =
    "a network such as 10.96.0.0/12; or one of each address family, comma-separated";

pub(super) fn apiserver(reader: &mut Reader<'_>, root: &Section<'_>) -> ApiserverSpec {
    let section = reader.section("apiserver", root.get("apiserver"), APISERVER);
    let mut apiserver = ApiserverSpec::default();
    set(&mut apiserver.port, port(reader, &section, "port"));
    apiserver.control_plane_endpoint = section.parsed(reader, "controlPlaneEndpoint", ENDPOINT);
    apiserver.cert_sans = texts(reader, &section, "certSANs");
    apiserver.set_settings(super::parse_components::settings(reader, &section));
    apiserver.encrypt_secrets =
        super::parse_frontend::boolean(reader, &section, "encryptSecrets").unwrap_or_default();
    apiserver
}

pub(super) fn kubernetes(reader: &mut Reader<'_>, root: &Section<'_>) -> KubernetesSpec {
    let section = reader.section("kubernetes", root.get("kubernetes"), KUBERNETES);
    let modes = ProxyMode::ALL.map(|mode| (mode.as_str(), mode));
    KubernetesSpec {
        version: section.parsed(reader, "version", RELEASE),
        image_repository: section.text(reader, "imageRepository"),
        proxy_mode: section.choice(reader, "proxyMode", &modes),
        upgrade: upgrade(reader, &section),
    }
}

fn upgrade(reader: &mut Reader<'_>, kubernetes: &Section<'_>) -> UpgradeSpec {
    let section = reader.section("kubernetes.upgrade", kubernetes.get("upgrade"), UPGRADE);
    let masters_only = super::parse_frontend::boolean(reader, &section, "mastersOnly");
    UpgradeSpec {
        batch_size: section.parsed(reader, "batchSize", "a number of workers, from 1 to 65535"),
        drain_timeout: section.parsed(reader, "drainTimeout", "a duration such as 15m, or 0"),
        masters_only: masters_only.unwrap_or_default(),
    }
}

pub(super) fn networking(reader: &mut Reader<'_>, root: &Section<'_>) -> NetworkingSpec {
    let section = reader.section("networking", root.get("networking"), NETWORKING);
    let mut networking = NetworkingSpec::default();
    set(
        &mut networking.service_subnet,
        section.parsed(reader, "serviceSubnet", SUBNETS),
    );
    networking.pod_subnet = section.parsed(reader, "podSubnet", SUBNETS);
    set(
        &mut networking.dns_domain,
        section.text(reader, "dnsDomain"),
    );
    networking
}
