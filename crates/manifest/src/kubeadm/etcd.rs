//! The `etcd` section of a ClusterConfiguration: a static pod made by kubeadm, or external
//! endpoints.

use std::path::{Path, PathBuf};

use etcdha_model::request::SetupRequest;
use etcdha_model::{
    ClusterSpec, EtcdSpec, EtcdUrl, ExtraArg, Host, KubernetesVersion, Scheme, Topology,
};

use super::args::extra_args;
use super::{Field, KubeadmConfig, KubeadmError, comment, texts};
use crate::etcd_flags;
use crate::etcd_pod::{DEFAULT_GATES, loopback};
use crate::flags::is_plain;
use crate::yaml::Yaml;

/// The etcd settings for kubeadm that are not in the cluster file.
#[derive(Clone, Debug)]
pub enum KubeadmEtcd {
    /// A static pod on each control plane node.
    Local {
        /// Names in the server certificates beyond the node's own.
        server_sans: Vec<String>,
        /// Names in the peer certificates beyond the node's own.
        peer_sans: Vec<String>,
    },
    /// Members on separate hosts. The paths are those on the control plane nodes.
    External {
        /// The trusted CA.
        ca: PathBuf,
        /// The apiserver's client certificate.
        cert: PathBuf,
        key: PathBuf,
    },
}

/// The field `etcd`.
pub(super) fn etcd(config: &KubeadmConfig<'_>) -> Result<Yaml, KubeadmError> {
    let (key, fields) = match &config.etcd {
        KubeadmEtcd::Local {
            server_sans,
            peer_sans,
        } => ("local", local(config, server_sans, peer_sans)?),
        KubeadmEtcd::External { ca, cert, key } => {
            ("external", external(config.spec, [ca, cert, key])?)
        }
    };
    Ok(Yaml::Map(vec![(key, Yaml::Map(fields))]))
}

fn external(spec: &ClusterSpec, files: [&PathBuf; 3]) -> Result<Vec<Field>, KubeadmError> {
    let endpoints = spec.staying_members().map(|member| spec.client_url(member));
    let mut fields = vec![
        ("endpoints", texts(endpoints)),
        comment("These files must be on every control plane node before kubeadm runs there:"),
        comment(format!("{} makes them.", SetupRequest::ISSUE)),
    ];
    for (key, file) in ["caFile", "certFile", "keyFile"].into_iter().zip(files) {
        fields.push((key, Yaml::text(path_for_flags(file)?)));
    }
    Ok(fields)
}

fn local(
    config: &KubeadmConfig<'_>,
    server_sans: &[String],
    peer_sans: &[String],
) -> Result<Vec<Field>, KubeadmError> {
    let etcd = &config.spec.etcd;
    for (field, port, usual) in [
        ("clientPort", etcd.client_port, 2379),
        ("peerPort", etcd.peer_port, 2380),
    ] {
        if port != usual {
            return Err(KubeadmError::Port { field, port, usual });
        }
    }
    check_stacked_release(config.spec)?;
    let mut fields = vec![("dataDir", Yaml::text(utf8(&etcd.data_dir)?))];
    fields.extend(image(config.spec)?);
    let args = local_args(config);
    if args.iter().any(|arg| arg.name.starts_with("experimental-")) {
        fields.extend([
            comment("Remove the experimental-* flags before kubeadm upgrade brings etcd 3.6"),
            comment(
                "(Kubernetes 1.34): it exits if kubeadm adds the same flag in its new spelling.",
            ),
        ]);
    }
    let args = extra_args(config.api, &args)?;
    fields.extend(args.map(|args| ("extraArgs", args)));
    for (key, names) in [("serverCertSANs", server_sans), ("peerCertSANs", peer_sans)] {
        if !names.is_empty() {
            fields.push((key, texts(names)));
        }
    }
    Ok(fields)
}

/// Checks that kubeadm can start the declared etcd. From 1.36 it writes the flags of etcd 3.6
/// whatever the image's tag (kubernetes/kubernetes#135701).
///
/// # Errors
/// [`KubeadmError::EtcdTooOld`].
pub fn check_stacked_release(spec: &ClusterSpec) -> Result<(), KubeadmError> {
    let is_old = spec.topology == Topology::Stacked && !spec.etcd.version.at_least(3, 6, 0);
    match &spec.kubernetes.version {
        Some(kubernetes) if is_old && kubernetes.at_least(36) => Err(KubeadmError::EtcdTooOld {
            kubernetes: kubernetes.clone(),
            etcd: spec.etcd.version.clone(),
        }),
        _ => Ok(()),
    }
}

/// The fields for an image that is not kubeadm's own.
///
/// `imageTag` holds etcd at that release through every `kubeadm upgrade`, so it is left out for one
/// of Kubernetes' own builds of the minor release that kubeadm installs. kubeadm never downgrades
/// a member that runs a later patch release (`performEtcdStaticPodUpgrade`).
fn image(spec: &ClusterSpec) -> Result<Vec<Field>, KubeadmError> {
    let (etcd, kubernetes) = (&spec.etcd, &spec.kubernetes);
    let (repository, tag) = split_image(&etcd.image).ok_or_else(|| KubeadmError::Image {
        image: etcd.image.clone(),
    })?;
    let revision = tag.strip_prefix(&format!("{}-", etcd.version));
    let installed = kubernetes.version.as_ref();
    let installed = installed.and_then(KubernetesVersion::kubeadm_etcd);
    let is_kubeadms_tag = revision.is_some_and(|revision| revision.parse::<u8>().is_ok())
        && installed.is_none_or(|minor| minor == etcd.version.minor());
    let is_kubeadms_repository = match &kubernetes.image_repository {
        Some(declared) => declared == repository,
        None => ["registry.k8s.io", "k8s.gcr.io"].contains(&repository),
    };
    let mut fields = Vec::new();
    if !is_kubeadms_repository {
        fields.push(("imageRepository", Yaml::text(repository)));
    }
    if is_kubeadms_tag {
        fields.push(comment(format!(
            "No imageTag: kubeadm installs and upgrades its own etcd, which may differ from {tag}."
        )));
    } else {
        fields.extend([
            comment("kubeadm upgrade keeps etcd at this tag until you change or remove it."),
            comment("Kubernetes 1.36 and later can't start an etcd before 3.6."),
            ("imageTag", Yaml::text(tag)),
        ]);
    }
    Ok(fields)
}

/// Splits `REPOSITORY/etcd:TAG`.
pub(super) fn split_image(image: &str) -> Option<(&str, &str)> {
    let (name, tag) = image.rsplit_once(':')?;
    let repository = name.strip_suffix("/etcd")?;
    let fits = !repository.is_empty() && !image.contains('@') && !tag.contains('/');
    fits.then_some((repository, tag))
}

/// The flags of etcdha's manifest that kubeadm does not set itself and that are the same on every
/// node.
fn local_args(config: &KubeadmConfig<'_>) -> Vec<ExtraArg> {
    let etcd = &config.spec.etcd;
    let usual = EtcdSpec::for_version(etcd.version.clone());
    let mut flags: Vec<(&str, String)> = Vec::new();
    // kubeadm uses one field for both the mount and the flag, but in the flag Kubernetes turns `$$`
    // into `$`.
    let data_dir = etcd.data_dir.display().to_string();
    if !is_plain(&data_dir) {
        flags.push(("data-dir", data_dir));
    }
    if let Some(token) = &etcd.cluster_token {
        flags.push(("initial-cluster-token", token.clone()));
    }
    if etcd.metrics_port != usual.metrics_port {
        flags.push(("listen-metrics-urls", metrics_url(config.spec)));
    }
    if let Some(quota) = etcd.quota_backend_bytes {
        flags.push(("quota-backend-bytes", quota.to_string()));
    }
    if etcd.snapshot_count != usual.snapshot_count {
        flags.push(("snapshot-count", etcd.snapshot_count.to_string()));
    }
    let flags = flags
        .into_iter()
        .filter(|(name, _)| etcd.extra_args.iter().all(|extra| extra.name != *name))
        .filter(|(name, _)| etcd_flags::knows(&etcd.version, name))
        .map(|(name, value)| ExtraArg {
            name: name.to_owned(),
            value,
        });
    // kubeadm adds its own flags in the new spelling, and etcd exits when it gets both.
    let extra = etcd_flags::respelled(&etcd.extra_args, &etcd.version, DEFAULT_GATES);
    let mut args: Vec<_> = flags.chain(extra).collect();
    args.sort_by(|a, b| a.name.cmp(&b.name));
    args
}

fn metrics_url(spec: &ClusterSpec) -> String {
    let first = spec.staying_members().next();
    let address = first.map_or(std::net::Ipv4Addr::LOCALHOST.into(), |m| m.address);
    let url = EtcdUrl {
        scheme: Scheme::Http,
        host: Host::Ip(loopback(address)),
        port: spec.etcd.metrics_port,
    };
    url.to_string()
}

/// A path that kubeadm writes into flags as it is.
pub(super) fn path_for_flags(path: &Path) -> Result<&str, KubeadmError> {
    let text = utf8(path)?;
    if is_plain(text) {
        Ok(text)
    } else {
        Err(KubeadmError::Dollar {
            path: text.to_owned(),
        })
    }
}

fn utf8(path: &Path) -> Result<&str, KubeadmError> {
    path.to_str().ok_or_else(|| KubeadmError::Path {
        path: path.to_owned(),
    })
}
