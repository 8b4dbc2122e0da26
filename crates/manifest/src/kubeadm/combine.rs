//! Adds the cluster file's fields to the user's own configuration of kubeadm.
//!
//! Invariant: neither file silently overrides the other. A field that they set differently is an
//! error, unless the cluster file only has its default there and etcdha does not depend on it.

use etcdha_model::{ClusterSpec, NetworkingSpec};
use serde_json::{Value, json};

use super::component::Component;
use super::etcd::split_image;
use super::merge::{flags, to_text, values};
use super::user_config::{CLUSTER, INIT, JOIN};
use super::{ClusterConfiguration, UserConfig};

/// The lists that [`ClusterConfiguration::merge`] joins.
const LISTS: [&str; 5] = [
    "certSANs",
    "extraArgs",
    "extraVolumes",
    "serverCertSANs",
    "peerCertSANs",
];

/// What only the cluster file may say, because etcdha writes the members' manifests and the
/// endpoint's name.
const OWN_FIELDS: [&str; 5] = [
    "/controlPlaneEndpoint",
    "/etcd/external",
    "/etcd/local",
    "/etcd/local/extraArgs",
    "/etcd/local/extraEnvs",
];

/// The fields of kubeadm that etcdha sets, each with the key of the cluster file that decides it.
const KEYS: [(&str, &str); 22] = [
    ("controlPlaneEndpoint", "apiserver.controlPlaneEndpoint"),
    ("kubernetesVersion", "kubernetes.version"),
    ("imageRepository", "kubernetes.imageRepository"),
    ("certificatesDir", "pki.hostDir"),
    ("encryptionAlgorithm", "pki.keyAlgorithm"),
    ("certificateValidityPeriod", "pki.leafValidity"),
    ("caCertificateValidityPeriod", "pki.caValidity"),
    ("networking.dnsDomain", "networking.dnsDomain"),
    ("networking.serviceSubnet", "networking.serviceSubnet"),
    ("networking.podSubnet", "networking.podSubnet"),
    ("etcd.local.dataDir", "etcd.dataDir"),
    ("etcd.local.image", "etcd.image"),
    ("etcd.local.extraArgs", "etcd.extraArgs"),
    ("etcd.local.extraEnvs", "etcd.extraArgs"),
    ("etcd.external.endpoints", "members"),
    ("etcd.external.", "pki.hostDir or pki.files"),
    ("etcd.", "topology"),
    (
        "localAPIEndpoint.advertiseAddress",
        "the first master's address",
    ),
    ("localAPIEndpoint.bindPort", "apiserver.port"),
    ("nodeRegistration.name", "the first master's name"),
    ("mode", "kubernetes.proxyMode"),
    ("ipvs.excludeCIDRs", "frontend.vip"),
];

/// The documents of both files together.
pub(super) struct Combined {
    /// Its `skipped` has the notes for the operator.
    pub(super) cluster: ClusterConfiguration,
    /// Missing if the rendered file has none.
    pub(super) init: Option<Value>,
    /// The settings of the kubelet and of kube-proxy.
    pub(super) components: Vec<Value>,
}

/// Adds `rendered`, the cluster file in kubeadm's format, to the user's file.
///
/// # Errors
/// One line for each field in which they disagree.
pub(super) fn combine(
    user: &UserConfig,
    rendered: &str,
    spec: &ClusterSpec,
) -> Result<Combined, String> {
    let mut own = UserConfig::parse(rendered.as_bytes())?;
    ensure_same_api(user, &own)?;
    let mut merged = user.documents.clone();
    let (mut conflicts, mut notes) = (Vec::new(), Vec::new());
    for document in &mut own.documents {
        let position = merged.iter().position(|it| it["kind"] == document["kind"]);
        let position = position.unwrap_or_else(|| {
            merged.push(json!({"kind": document["kind"]}));
            merged.len() - 1
        });
        let target = &mut merged[position];
        if document["kind"] == CLUSTER {
            drop_defaults(document, target, spec);
            notes.extend(resolve_release_label(target, document));
            conflicts.extend(foreign_fields(document, target));
            conflicts.extend(other_etcd_repository(document, target, spec));
            for component in Component::ALL {
                conflicts.extend(other_flags(
                    document,
                    target,
                    component.section(),
                    component.declared(spec).0,
                ));
            }
        }
        fill(target, document, "", &mut conflicts);
    }
    if !conflicts.is_empty() {
        return Err(conflicts.join("\n"));
    }
    let mut take = |kind| merged.extract_if(.., |it| it["kind"] == kind).next();
    let init = take(INIT).filter(|_| own.document(INIT).is_some());
    let mut cluster = ClusterConfiguration::of(take(CLUSTER).ok_or("a document is missing")?);
    cluster.skipped = notes;
    let desired = own.document(CLUSTER).cloned().unwrap_or_default();
    cluster.merge_fields(&ClusterConfiguration::of(desired))?;
    merged.retain(|it| {
        it["kind"]
            .as_str()
            .is_some_and(|kind| kind.starts_with("Kube"))
    });
    Ok(Combined {
        cluster,
        init,
        components: merged,
    })
}

impl UserConfig {
    /// Returns `rendered`, any of the files that [`super::render_kubeadm`] writes, with the user's
    /// settings in it, and notes on what was replaced or left out.
    ///
    /// # Errors
    /// One line for each field in which the two files disagree.
    pub fn added_to(
        &self,
        rendered: &str,
        spec: &ClusterSpec,
    ) -> Result<(String, Vec<String>), String> {
        let own = Self::parse(rendered.as_bytes())?;
        if let Some((join, api)) = own.document(JOIN).zip(own.api()) {
            ensure_same_api(self, &own)?;
            let mut document = self.joining(JOIN, api);
            document["nodeRegistration"]["name"] = join["nodeRegistration"]["name"].clone();
            document["controlPlane"] = join["controlPlane"].clone();
            if document["discovery"].is_null() {
                document["discovery"] = join["discovery"].clone();
            }
            // The rendered text has comments that say what is left to fill in.
            let text = if document == *join {
                rendered.to_owned()
            } else {
                text_of(&document)
            };
            return Ok((text, Vec::new()));
        }
        let Combined {
            cluster,
            init,
            components,
        } = combine(self, rendered, spec)?;
        let documents = init.iter().chain([&cluster.document]).chain(&components);
        let text = Vec::from_iter(documents.map(text_of)).join("---\n");
        Ok((text, cluster.skipped))
    }
}

/// JSON, which kubeadm also reads, stands in where the writer of YAML can't express a value.
fn text_of(document: &Value) -> String {
    to_text(document).unwrap_or_else(|| format!("{document:#}\n"))
}

fn ensure_same_api(user: &UserConfig, own: &UserConfig) -> Result<(), String> {
    match user.api().zip(own.api()) {
        Some((found, wanted)) if found != wanted => Err(format!(
            "it is written in {}, and etcdha does not convert it to {}",
            found.as_str(),
            wanted.as_str()
        )),
        _ => Ok(()),
    }
}

/// Lets the user's file decide where the cluster file has only a default.
fn drop_defaults(own: &mut Value, users: &Value, spec: &ClusterSpec) {
    let (declared, default) = (&spec.networking, NetworkingSpec::default());
    let has_default_subnet = declared.service_subnet == default.service_subnet;
    for (at, is_default) in [
        ("/clusterName", true),
        (
            "/networking/dnsDomain",
            declared.dns_domain == default.dns_domain,
        ),
        ("/networking/serviceSubnet", has_default_subnet),
    ] {
        if is_default && let Some((own, users)) = own.pointer_mut(at).zip(users.pointer(at)) {
            *own = users.clone();
        }
    }
}

/// kubeadm would ask the internet what a label such as `stable-1.34` stands for. It gives way to a
/// release that it includes, and the result is a note on that.
fn resolve_release_label(users: &mut Value, own: &Value) -> Option<String> {
    let (label, release) = (
        users["kubernetesVersion"].as_str()?,
        own["kubernetesVersion"].as_str()?,
    );
    let series = label
        .strip_prefix("stable-")
        .map(|series| format!("v{series}."));
    if label != "stable" && !series.is_some_and(|series| release.starts_with(&series)) {
        return None;
    }
    let note = format!("kubernetesVersion: {label} is taken to mean {release}");
    users["kubernetesVersion"] = release.into();
    Some(note)
}

/// Finds the fields that only the cluster file may set.
fn foreign_fields(own: &Value, users: &Value) -> Vec<String> {
    let is_extra = |at: &&str| {
        let is_list = at.starts_with("/etcd/local/");
        users.pointer(at).is_some() && (is_list || own.pointer(at).is_none())
    };
    let conflict = |at: &str| {
        let name = at[1..].replace('/', ".");
        let key = key_of(&name).unwrap_or(&name);
        format!(
            "{name} is set, and belongs in the cluster file: remove it here, and set {key} there"
        )
    };
    OWN_FIELDS
        .into_iter()
        .filter(is_extra)
        .map(conflict)
        .collect()
}

/// etcdha writes etcd's manifest, so the user's repository would have no effect.
fn other_etcd_repository(own: &Value, users: &Value, spec: &ClusterSpec) -> Option<String> {
    const FIELD: &str = "/etcd/local/imageRepository";
    let found = users
        .pointer(FIELD)
        .filter(|_| own.pointer(FIELD).is_none())?;
    let used = Value::from(split_image(&spec.etcd.image)?.0);
    (*found != used).then(|| conflict("etcd.local.imageRepository", found, &used))
}

/// Finds the flags of the apiserver that have different values. Those may be secret.
/// `section` is that of a component in kubeadm's configuration, and `key` its key in the cluster file.
fn other_flags(own: &Value, users: &Value, section: &str, key: &str) -> Vec<String> {
    let [own, users] =
        [own, users].map(|it| flags(it[section].get("extraArgs")).unwrap_or_default());
    let mut names = Vec::from_iter(users.iter().map(|(name, _)| name));
    names.sort();
    names.dedup();
    names.retain(|name| {
        let wanted = values(&own, name);
        !wanted.is_empty() && wanted != values(&users, name)
    });
    let conflict = |name| {
        format!(
            "--{name} has another value in {section}.extraArgs than in {key}.extraArgs of the \
             cluster file: remove one of them"
        )
    };
    names.into_iter().map(conflict).collect()
}

/// Adds the fields of `own` that `target` lacks, except for the lists that are joined later.
fn fill(target: &mut Value, own: &Value, path: &str, conflicts: &mut Vec<String>) {
    match (&mut *target, own) {
        (Value::Null | Value::Object(_), Value::Object(fields)) => {
            if target.is_null() {
                *target = json!({});
            }
            for (name, value) in fields {
                if !LISTS.contains(&name.as_str()) {
                    fill(
                        &mut target[name],
                        value,
                        &format!("{path}.{name}"),
                        conflicts,
                    );
                }
            }
        }
        (Value::Null, _) => *target = own.clone(),
        (found, _) if is_same(found, own) => {}
        (found, _) => conflicts.push(conflict(path.trim_start_matches('.'), found, own)),
    }
}

/// The value that etcdha uses may be a default, so this does not say that the cluster file has it.
fn conflict(field: &str, found: &Value, used: &Value) -> String {
    let other_way = key_of(field).map(|key| format!(", or set {key} in the cluster file to match"));
    format!(
        "{field} is {found}, but etcdha uses {used}: remove it here{}",
        other_way.unwrap_or_default()
    )
}

fn key_of(field: &str) -> Option<&'static str> {
    let found = KEYS.iter().find(|(start, _)| field.starts_with(start));
    found.map(|(_, key)| *key)
}

/// kubeadm takes a release with and without its `v`.
fn is_same(one: &Value, other: &Value) -> bool {
    let release = |it: &Value| it.as_str()?.parse::<etcdha_model::KubernetesVersion>().ok();
    one == other || (release(one).is_some() && release(one) == release(other))
}
