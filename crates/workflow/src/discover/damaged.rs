//! Reads a cluster through a host whose manifests or units are damaged.
//!
//! Most people meet etcdha when their cluster is broken already. The host's database still lists the
//! members, so another one is read in its place. A single master is described by its database, its
//! images and kubeadm's defaults.
//!
//! Invariant: whatever does not come from the damaged file itself is reported in a note.

use std::net::IpAddr;
use std::path::{Path, PathBuf};

use etcdha_formats::datadir::DATABASE;
use etcdha_host::files::{self, FileError};
use etcdha_host::node::Node;
use etcdha_host::{Host, Hosts, containerd, probe, stat};
use etcdha_manifest::pod::StaticPod;
use etcdha_model::etcd::MemberInfo;
use etcdha_model::{ClusterSpec, EtcdSpec, EtcdVersion, KubernetesVersion, MemberSpec, Topology};
use etcdha_steps::BootstrapKubelet;
use serde_json::json;

use super::error::InitError;
use super::host::{HostReading, MANIFESTS, Substitutes, combine, read_any, read_with};
use super::other_members::{UNNAMED, listed_in, member_of, read_member};
use super::overrides::Overrides;
use crate::hosts::files::{if_readable, operator_node};

const ETCD: &str = "etcd.yaml";
const APISERVER: &str = "kube-apiserver.yaml";
const MANAGER: &str = "kube-controller-manager.yaml";
const USUAL_DATA_DIR: &str = "/var/lib/etcd";

/// A member as its own database describes it.
struct StoredMember {
    data_dir: PathBuf,
    own: MemberInfo,
    address: IpAddr,
    others: Vec<MemberInfo>,
}

/// Reads several hosts of one cluster, which may be damaged. A control plane node need not run etcd.
/// The caller ends with [`finish`](super::finish).
///
/// # Errors
/// A host is damaged, and nothing else describes it.
pub fn read_despite_damage(
    named: &[Host],
    hosts: &Hosts,
    overrides: &Overrides,
) -> Result<HostReading, InitError> {
    let mut readings: Vec<HostReading> = Vec::new();
    let mut damaged = Vec::new();
    for host in named {
        match read_sound(host, overrides) {
            Ok(reading) => readings.push(reading),
            Err(error @ (InitError::Removed { .. } | InitError::File(_))) => return Err(error),
            Err(error) => damaged.push((host, error)),
        }
    }
    for (host, error) in damaged {
        let Some(stored) = stored_member(host, overrides) else {
            readings.push(read_any(host, overrides)?);
            continue;
        };
        // The other members are added later, and this one is among them.
        if readings.iter().any(|it| it.has_etcd) && !stored.others.is_empty() {
            continue;
        }
        let mut reading = match read_another(host, &stored, hosts, overrides) {
            Some(reading) => reading,
            None => read_with(host, overrides, &substitutes(host, &stored)?)?,
        };
        let instead = if reading.host == *host {
            "its database, its images and kubeadm's defaults were used instead, so check the file"
                .to_owned()
        } else {
            format!("{} was read instead", reading.own)
        };
        reading.notes.insert(0, format!("{error}; {instead}"));
        readings.push(reading);
    }
    combine(readings)
}

/// Reads a host, and fails if it has lost a manifest, or has one that is cut short or another host's.
pub(super) fn read_sound(host: &Host, overrides: &Overrides) -> Result<HostReading, InitError> {
    let reading = read_any(host, overrides)?;
    let stored = stored_member(host, overrides).filter(|_| !reading.is_service);
    let damaged = stored.map(|it| damaged_manifests(host, &it)).transpose()?;
    match damaged.unwrap_or_default().first() {
        None => Ok(reading),
        Some(name) => Err(InitError::Damaged {
            path: host.path(Path::new(MANIFESTS).join(name)).shown(),
        }),
    }
}

/// Looks for the data of a member where kubeadm, packages and etcd's own instructions put it.
fn stored_member(host: &Host, overrides: &Overrides) -> Option<StoredMember> {
    let node = Node {
        host: host.clone(),
        ..operator_node()
    };
    let usual = Path::new(USUAL_DATA_DIR);
    let below = files::list(host.path(usual))
        .ok()
        .filter(|_| host.can_run())?;
    let candidates = overrides
        .data_dir
        .clone()
        .into_iter()
        .chain([usual.to_owned()]);
    candidates
        .chain(below.iter().map(|name| usual.join(name)))
        .find_map(|data_dir| {
            let (id, _) = node.log_identity(&data_dir.join("member/wal")).ok()??;
            let listed = listed_in(&host.path(data_dir.join(DATABASE)))?;
            let (mut own, others): (Vec<_>, _) = listed.into_iter().partition(|it| it.id == id);
            let own = own.pop()?;
            let address = probe::resolve(host, &own.peer_urls.first()?.0.host).ok()??;
            Some(StoredMember {
                data_dir,
                own,
                address,
                others,
            })
        })
}

fn read_another(
    host: &Host,
    stored: &StoredMember,
    hosts: &Hosts,
    overrides: &Overrides,
) -> Option<HostReading> {
    let Host::Ssh(remote) = host else { return None };
    let spec = ClusterSpec::new("", Topology::External, EtcdSpec::default());
    let known = MemberSpec {
        ssh: Some(remote.target().destination.clone()),
        ..member_of(&spec, host, &stored.own, overrides)?
    };
    let mut others = stored
        .others
        .iter()
        .filter_map(|it| member_of(&spec, host, it, overrides));
    others.find_map(|other| read_member(hosts, &known, &other, overrides).ok())
}

/// Returns the manifests that a master of kubeadm should have, and that can't be used.
fn damaged_manifests(host: &Host, stored: &StoredMember) -> Result<Vec<&'static str>, FileError> {
    let exists =
        |path: &str| Ok::<_, FileError>(if_readable(stat::exists(host.path(path)))? == Some(true));
    let is_master = exists("/etc/kubernetes/scheduler.conf")?
        || (exists(BootstrapKubelet::CERTIFICATE)? && !exists("/etc/kubernetes/kubelet.conf")?);
    let mut damaged = Vec::new();
    for name in [ETCD, APISERVER, MANAGER].into_iter().filter(|_| is_master) {
        let bytes =
            files::read_optional(host.path(Path::new(MANIFESTS).join(name)))?.unwrap_or_default();
        let is_invalid = StaticPod::parse(&bytes).is_err() || StaticPod::is_cut_short(&bytes);
        if is_invalid || is_of_another_host(host, &bytes, stored.address)? {
            damaged.push(name);
        }
    }
    Ok(damaged)
}

/// kubeadm notes in an annotation at which address a pod serves.
fn is_of_another_host(host: &Host, manifest: &[u8], own: IpAddr) -> Result<bool, FileError> {
    let text = String::from_utf8_lossy(manifest);
    let annotation = text
        .lines()
        .find(|line| line.contains("kubeadm.kubernetes.io/") && line.contains("advertise"));
    let endpoint = annotation.and_then(|line| {
        line.rsplit([' ', '/'])
            .next()?
            .trim_matches(['"', '\''])
            .parse()
            .ok()
    });
    match endpoint.map(|it: std::net::SocketAddr| it.ip()) {
        Some(address) if address != own => Ok(!probe::can_listen(host, address)?),
        _ => Ok(false),
    }
}

/// Describes the pods whose manifests are damaged as kubeadm would have written them.
fn substitutes(host: &Host, stored: &StoredMember) -> Result<Substitutes, FileError> {
    let images = containerd::images(host).unwrap_or_default();
    let named = |program: &'static str| {
        images
            .iter()
            .filter(move |it| it.contains(&format!("/{program}:")))
    };
    // An upgrade leaves the earlier images behind.
    let etcd = named("etcd").max_by_key(|it| EtcdVersion::from_image(it));
    let apiserver = named("kube-apiserver").max_by_key(|it| KubernetesVersion::from_image(it));
    let texts = damaged_manifests(host, stored)?.into_iter().map(|name| {
        let text = match name {
            ETCD => pod("etcd", etcd, etcd_flags(stored), &stored.data_dir),
            APISERVER => {
                let flags = vec![
                    format!("--advertise-address={}", stored.address),
                    "--tls-cert-file=/etc/kubernetes/pki/apiserver.crt".to_owned(),
                ];
                pod("kube-apiserver", apiserver, flags, &stored.data_dir)
            }
            _ => pod(
                "kube-controller-manager",
                None,
                Vec::new(),
                &stored.data_dir,
            ),
        };
        (name, text)
    });
    Ok(texts.collect())
}

fn etcd_flags(stored: &StoredMember) -> Vec<String> {
    let StoredMember { own, data_dir, .. } = stored;
    let mut flags = vec![format!("--data-dir={}", data_dir.display())];
    // A value that is not in the manifest makes the reader take the node's name.
    let name = if own.name.starts_with(UNNAMED) {
        "$(NODE_NAME)"
    } else {
        &own.name
    };
    flags.push(format!("--name={name}"));
    let usual_url = EtcdSpec::default().client_url(etcdha_model::Host::Ip(stored.address));
    let client_url = own.client_urls.first().unwrap_or(&usual_url);
    flags.push(format!("--advertise-client-urls={client_url}"));
    flags.extend(
        own.peer_urls
            .first()
            .map(|url| format!("--initial-advertise-peer-urls={url}")),
    );
    for (prefix, file) in [("", "server"), ("peer-", "peer")] {
        let pki = "/etc/kubernetes/pki/etcd";
        flags.extend([
            format!("--{prefix}cert-file={pki}/{file}.crt"),
            format!("--{prefix}key-file={pki}/{file}.key"),
            format!("--{prefix}trusted-ca-file={pki}/ca.crt"),
            format!("--{prefix}client-cert-auth=true"),
        ]);
    }
    flags
}

fn pod(program: &str, image: Option<&String>, mut command: Vec<String>, data_dir: &Path) -> String {
    command.insert(0, program.to_owned());
    let container = json!({
        "name": program,
        "image": image.map_or(program, String::as_str),
        "command": command,
    "env": [{"name": "NODE_NAME", "valueFrom": {"fieldRef": {"fieldPath": "spec.nodeName"}}}],
        "volumeMounts": [{"name": "data", "mountPath": data_dir}],
    });
    let volume = json!({"name": "data", "hostPath": {"path": data_dir}});
    let spec = json!({"hostNetwork": true, "containers": [container], "volumes": [volume]});
    json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": program}, "spec": spec})
        .to_string()
}
