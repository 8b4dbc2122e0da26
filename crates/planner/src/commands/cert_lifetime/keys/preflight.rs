//! Chooses the keys of a rotation, and refuses a cluster in which one of them can't be replaced.

use std::collections::BTreeSet;
use std::path::Path;

use etcdha_inventory::Inventory;
use etcdha_inventory::certificate_files::{
    APISERVER, CONTROLLER_MANAGER, CertificateFile, CertificateFiles, CertificateUse, KUBELET,
    kubernetes_dir,
};
use etcdha_inventory::keys::{KeyFacts, MasterKeys};
use etcdha_inventory::matching::is_node_of;
use etcdha_inventory::needed_files::NeededFiles;
use etcdha_inventory::restoring::FoundEncryption;
use etcdha_manifest::kubeadm::component::Component;
use etcdha_model::{ClusterSpec, Fix, Refusal, RefusalId, advice, some_of};
use etcdha_pki::inspect::CertificateFacts;
use etcdha_steps::key_rotation::AUTHORITIES;

use crate::commands::cert_lifetime::draft::is_leaf_of;
use crate::commands::cert_lifetime::{Renewal, ensure_intact};
use crate::credentials::ADMIN_CONF;
use crate::guards::health::ensure_no_alarm;
use crate::guards::known::{require_cluster, require_present};
use crate::guards::rotation::ensure_no_rotation;
use crate::request::{CertificateRequest, Key, KeyChoice, Query, WorkflowRequest};
use crate::rolling::member_unhealthy;

/// The flags whose files a rotation replaces. Those that kubeadm gives the same file must still agree.
const FLAGS: [(Key, &str, &str); 11] = [
    (Key::Ca, APISERVER, "client-ca-file"),
    (Key::Ca, APISERVER, "tls-cert-file"),
    (Key::Ca, APISERVER, "kubelet-client-certificate"),
    (Key::Ca, CONTROLLER_MANAGER, "root-ca-file"),
    (Key::Ca, CONTROLLER_MANAGER, "cluster-signing-key-file"),
    (Key::Ca, CONTROLLER_MANAGER, "client-ca-file"),
    (Key::FrontProxyCa, APISERVER, "requestheader-client-ca-file"),
    (Key::FrontProxyCa, APISERVER, "proxy-client-cert-file"),
    (Key::ServiceAccounts, APISERVER, "service-account-key-file"),
    (
        Key::ServiceAccounts,
        APISERVER,
        "service-account-signing-key-file",
    ),
    (
        Key::ServiceAccounts,
        CONTROLLER_MANAGER,
        "service-account-private-key-file",
    ),
];

/// Returns the keys that a request is about.
///
/// # Errors
/// Another rotation is under way.
pub fn choose_keys(
    choice: &KeyChoice,
    inventory: &Inventory,
    facts: &KeyFacts,
    spec: &ClusterSpec,
) -> Result<BTreeSet<Key>, Refusal> {
    let under_way = facts
        .rotation
        .as_ref()
        .map(|rotation| &rotation.record.keys);
    let keys = match choice {
        KeyChoice::Named(keys) => keys.clone(),
        KeyChoice::UnderWay => under_way.cloned().unwrap_or_default(),
        KeyChoice::All => {
            let is_encrypted = facts
                .masters
                .iter()
                .any(|master| !matches!(master.encryption, FoundEncryption::None));
            let has_tls = spec.etcd.client_tls || spec.etcd.peer_tls;
            let exists = |key: &Key| {
                (*key != Key::Encryption || is_encrypted) && (*key != Key::EtcdCa || has_tls)
            };
            Key::ALL.into_iter().filter(exists).collect()
        }
    };
    if under_way.map_or(!keys.contains(&Key::EtcdCa), |recorded| *recorded != keys) {
        ensure_no_rotation(inventory)?;
    }
    Ok(keys)
}

/// Applies the guards for these keys. The health of the cluster only counts before the first step, because
/// later the way out is to finish.
///
/// # Errors
/// One of the keys can't be replaced, or not now.
pub fn check(request: &Renewal<'_>, facts: &KeyFacts, keys: &BTreeSet<Key>) -> Result<(), Refusal> {
    ensure_intact(request)?;
    let has_begun = facts
        .rotation
        .as_ref()
        .is_some_and(|rotation| !rotation.holders.is_empty());
    ensure_masters(request, facts, keys)?;
    if let Some(key) = [Key::Ca, Key::ServiceAccounts]
        .into_iter()
        .find(|key| keys.contains(key))
    {
        ensure_all_nodes_follow(request, facts, key, has_begun)?;
    }
    if keys.contains(&Key::Encryption) {
        for master in &facts.masters {
            ensure_encryption(
                request.spec,
                master,
                facts.masters.first().filter(|_| !has_begun),
            )?;
        }
    }
    if !has_begun {
        ensure_healthy(request.inventory)?;
        for (key, _) in AUTHORITIES
            .into_iter()
            .filter(|(key, _)| keys.contains(key))
        {
            old_ca(request.spec, request.found, key)?;
        }
    }
    Ok(())
}

/// Refuses a rotation that would stop half way. `tried` is the result of its writes as dry runs.
///
/// # Errors
/// `key-not-rotatable`.
pub fn ensure_writable(tried: Result<(), String>) -> Result<(), Refusal> {
    tried.map_err(|why| {
        let what = format!("the rotation has to write an object again, and can't: {why}");
        let fix = "repair that webhook, or let it or the policy accept an unchanged object";
        Refusal::new(RefusalId::KeyNotRotatable, what, fix)
    })
}

fn not_rotatable(key: Key, why: impl std::fmt::Display, fix: impl Into<Fix>) -> Refusal {
    Refusal::new(
        RefusalId::KeyNotRotatable,
        format!("{} can't be rotated: {why}", key.noun()),
        fix.into(),
    )
}

const OTHER_KEYS: &str = "name only the other keys";

fn ensure_healthy(inventory: &Inventory) -> Result<(), Refusal> {
    let (_, view) = require_cluster(inventory)?;
    ensure_no_alarm(view)?;
    if let Some(member) = view.members.iter().find(|member| !member.is_healthy()) {
        return Err(member_unhealthy(&member.info.display_name(), member, false));
    }
    for row in require_present(&inventory.apiservers, "the state of the apiservers")? {
        if let Err(why) = &row.ready {
            let what = format!("the apiserver of {} is not ready: {why}", row.node);
            let fix = advice!("repair it first: {} looks for the cause", Query::Doctor);
            return Err(Refusal::new(RefusalId::KeyNotRotatable, what, fix));
        }
    }
    Ok(())
}

fn ensure_masters(
    request: &Renewal<'_>,
    facts: &KeyFacts,
    keys: &BTreeSet<Key>,
) -> Result<(), Refusal> {
    let directory = kubernetes_dir(request.spec);
    for master in &facts.masters {
        let name = &master.name;
        let has_admin = request
            .found
            .stored
            .on(name)
            .any(|file| file.path == Path::new(ADMIN_CONF));
        if !has_admin
            || !request
                .found
                .programs
                .contains_key(&(name.clone(), APISERVER))
        {
            let what = format!(
                "{name} is a master in the cluster file, but lacks an apiserver or {ADMIN_CONF}"
            );
            let fix = advice!("repair it first: {} looks for the cause", Query::Doctor);
            return Err(Refusal::new(RefusalId::KeyNotRotatable, what, fix));
        }
        ensure_one_file_each(master, &directory, &request.found.stored, keys)?;
    }
    Ok(())
}

/// A second copy of a key would stay in use, and a certificate that was bought can't be issued again.
fn ensure_one_file_each(
    master: &MasterKeys,
    directory: &Path,
    stored: &CertificateFiles,
    keys: &BTreeSet<Key>,
) -> Result<(), Refusal> {
    let moved = stored.moved_on(&master.name);
    let mut needed = NeededFiles::new(directory.to_owned());
    master.pods.iter().for_each(|pod| needed.add_component(pod));
    for (key, program, flag) in FLAGS.into_iter().filter(|(key, ..)| keys.contains(key)) {
        let usual = needed.usual_paths(program).into_iter();
        for (_, usual) in usual.filter(|(setting, _)| *setting == flag) {
            let is_certificate = usual.extension().is_some_and(|it| it == "crt");
            let expected = moved.place_of(usual.clone());
            let may_be_bought = is_certificate && expected != usual;
            // The list of certificates has only those of the cluster's own CAs.
            if may_be_bought && !stored.on(&master.name).any(|it| it.path == expected) {
                let (node, path) = (&master.name, expected.display());
                let why = format!("{path} on {node} has no certificate of the cluster");
                return Err(not_rotatable(key, why, OTHER_KEYS));
            }
            let named = needed
                .named_by(program, flag)
                .filter(|it| !it.usage.is_assumed);
            let paths = Vec::from_iter(named.map(|file| &file.path));
            // A value that leads to no file on the host is not in the list.
            let pod = master
                .pods
                .iter()
                .find(|pod| pod.component().name() == program);
            let values = pod.and_then(|pod| pod.flags().get(flag));
            if values.map(Vec::len) != Some(paths.len()) || paths.iter().any(|it| **it != expected)
            {
                let (node, expected) = (&master.name, expected.display());
                tracing::info!(%node, program, flag, ?paths, "a flag names another file than the other flags");
                let why = format!("--{flag} of {program} on {node} does not name {expected} alone");
                return Err(not_rotatable(key, why, OTHER_KEYS));
            }
        }
    }
    Ok(())
}

/// Every kubelet needs a new certificate, and has to restart to give its pods new tokens.
fn ensure_all_nodes_follow(
    request: &Renewal<'_>,
    facts: &KeyFacts,
    key: Key,
    has_begun: bool,
) -> Result<(), Refusal> {
    let found = request.found;
    let refuse = |why: String, fix: Fix| {
        Err(not_rotatable(
            key,
            format!("{why}, and would be locked out"),
            fix,
        ))
    };
    if !found.stored.unreachable.is_empty() {
        let names = some_of(
            found
                .stored
                .unreachable
                .iter()
                .map(etcdha_model::NodeName::as_str),
        );
        let fix = advice!(
            "{} says why; if such a node is lost, take it out of the cluster file, and delete its Node",
            Query::CheckNodes
        );
        return refuse(format!("{names} can't be reached"), fix);
    }
    for node in &facts.nodes {
        let name = &node.name;
        let Some(member) = request
            .spec
            .members
            .iter()
            .find(|member| is_node_of(member, node))
        else {
            let fix = "add it to the cluster file, with ssh: and its role, or delete the Node";
            return refuse(
                format!("the Node {name} is not in the cluster file"),
                fix.into(),
            );
        };
        if !found.runs(&member.name, KUBELET) && !has_begun {
            return refuse(
                format!("systemd runs no kubelet on {}", member.name),
                advice!("{} looks for the cause", Query::Doctor),
            );
        }
        if let Some(file) = found.expired(&member.name).next() {
            let what = format!("{} has expired", file.shown.display());
            return Err(Refusal::new(
                RefusalId::CertificatesExpired,
                what,
                advice!("first: {}", CertificateRequest::RENEW_ALL),
            ));
        }
    }
    Ok(())
}

/// `first` is the master with which the others must agree, as long as no stage has edited some of them.
fn ensure_encryption(
    spec: &ClusterSpec,
    master: &MasterKeys,
    first: Option<&MasterKeys>,
) -> Result<(), Refusal> {
    let name = &master.name;
    let refuse = |why: String, fix: &str| Err(not_rotatable(Key::Encryption, why, fix.to_owned()));
    let (path, config) = match &master.encryption {
        FoundEncryption::Config(path, config) => (path, config),
        FoundEncryption::None => {
            return refuse(
                format!("the apiserver of {name} encrypts nothing"),
                OTHER_KEYS,
            );
        }
        FoundEncryption::Missing(path) => {
            let why = format!("{name} lacks {}", path.display());
            return Err(not_rotatable(
                Key::Encryption,
                why,
                advice!("put it back: {}", WorkflowRequest::RestoreFiles(None)),
            ));
        }
        FoundEncryption::Unknown(why) => {
            return refuse(
                format!("on {name}, {why}"),
                "correct that, or name only the other keys",
            );
        }
    };
    let shown = format!("{} on {name}", path.display());
    let resources = config.encrypted_resources();
    if config.keys().iter().any(|key| key.starts_with("kms:")) {
        return refuse(
            format!("{shown} has a KMS provider"),
            "rotate that key in the KMS, and name only the other keys",
        );
    }
    if config.has_unused_keys() || resources.is_empty() {
        return refuse(
            format!("{shown} does not write with its keys"),
            "finish switching encryption on or off first",
        );
    }
    if let Some(wildcard) = resources.iter().find(|resource| resource.contains('*')) {
        return refuse(
            format!(
                "{shown} encrypts {wildcard}, which includes values that no request can write again"
            ),
            OTHER_KEYS,
        );
    }
    if let Some(resource) = resources
        .iter()
        .find(|resource| is_in_other_etcd(master, resource))
    {
        return refuse(
            format!("the apiserver of {name} keeps {resource} in another etcd"),
            OTHER_KEYS,
        );
    }
    if Component::Apiserver
        .declared(spec)
        .1
        .files
        .iter()
        .any(|file| file.path == *path)
    {
        let why = format!(
            "apiserver.files has {}, so the next apply would bring the old key back",
            path.display()
        );
        return refuse(
            why,
            "take that entry out of the cluster file; the masters keep the file",
        );
    }
    match first.map(|first| (&first.name, &first.encryption)) {
        Some((other, FoundEncryption::Config(_, expected))) if expected != config => refuse(
            format!("{shown} has other keys or resources than on {other}"),
            "give all masters the same file first",
        ),
        _ => Ok(()),
    }
}

fn is_in_other_etcd(master: &MasterKeys, resource: &str) -> bool {
    let (plural, group) = resource.split_once('.').unwrap_or((resource, ""));
    let overrides = master
        .pods
        .iter()
        .filter_map(|pod| pod.flag("etcd-servers-overrides"));
    overrides
        .flat_map(|list| list.split(','))
        .any(|entry| entry.starts_with(&format!("{group}/{plural}#")))
}

/// Returns the CA that a rotation replaces.
///
/// # Errors
/// It can't cross-sign its successor, or serves another purpose too.
pub fn old_ca<'a>(
    spec: &ClusterSpec,
    found: &'a CertificateUse,
    key: Key,
) -> Result<&'a CertificateFacts, Refusal> {
    let directory = kubernetes_dir(spec);
    let in_file = |name: String| {
        let files = found.stored.in_place_of(directory.join(name));
        files.flat_map(CertificateFile::certificates)
    };
    let leaves = AUTHORITIES
        .into_iter()
        .filter(|(ca, _)| *ca == key)
        .flat_map(|(_, leaf)| in_file(leaf.to_owned()));
    let leaves = Vec::from_iter(leaves.filter(|leaf| !leaf.is_ca()));
    let mut candidates = in_file(format!("{key}.crt"));
    let Some(old) =
        candidates.find(|ca| !leaves.is_empty() && leaves.iter().all(|leaf| is_leaf_of(leaf, ca)))
    else {
        let why = format!("no CA in {key}.crt has signed the certificates of all masters");
        return Err(not_rotatable(
            key,
            why,
            advice!("{} shows the details", Query::CheckCertificates),
        ));
    };
    let Some(authority) = found.authority(old).filter(|_| old.self_signed) else {
        let why = format!(
            "{} is an external CA: it has an issuer, or no master has its key",
            old.subject.text
        );
        return Err(not_rotatable(
            key,
            why,
            "have its issuer replace it, and name only the other keys",
        ));
    };
    if authority.path_len() == Some(0) {
        return Err(not_rotatable(
            key,
            "it has pathlen 0, so running pods could not follow to a successor",
            OTHER_KEYS,
        ));
    }
    let other_cas = AUTHORITIES.into_iter().filter(|(ca, _)| *ca != key);
    let stored = &found.stored;
    let mut others = other_cas
        .flat_map(|(ca, _)| stored.in_place_of(directory.join(format!("{ca}.crt"))))
        .chain(stored.files.iter().filter(|file| file.is_for_etcd));
    match others.find(|file| {
        file.certificates()
            .any(|held| held.is_same_ca(old) || is_leaf_of(held, old))
    }) {
        Some(file) => Err(not_rotatable(
            key,
            format!("it has a second purpose, as {} shows", file.shown.display()),
            OTHER_KEYS,
        )),
        None => Ok(old),
    }
}
