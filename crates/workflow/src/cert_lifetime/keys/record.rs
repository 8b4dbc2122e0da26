//! Reads the record of a rotation from the masters, or prepares one in the memory of the first master.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use etcdha_engine::{generate_key, load_credentials, parse_key, recorded_authority};
use etcdha_host::client_key::KeyFile;
use etcdha_host::files;
use etcdha_host::node::Node;
use etcdha_inventory::certificate_files::{BACKDATE, CertificateUse, YEAR, kubernetes_dir};
use etcdha_inventory::keys::{KeyRotation, NewAuthority};
use etcdha_model::{RefusalId, Sha256, file_text, hex};
use etcdha_pki::inspect::{CertificateFacts, certificates, first_certificate};
use etcdha_pki::{CaRequest, CaSection, Subject, issue_ca, reissue};
use etcdha_planner::commands::cert_lifetime::draft::{cannot_sign, is_leaf_of};
use etcdha_planner::commands::cert_lifetime::keys::preflight::old_ca;
use etcdha_planner::commands::cert_lifetime::rotated_ca;
use etcdha_planner::credentials::admin_conf;
use etcdha_planner::request::Key;
use etcdha_steps::certificate_file::pem;
use etcdha_steps::key_rotation::{
    AUTHORITIES, RecordedAuthority, RecordedEncryptionKey, RecordedTokenKey, RotationRecord,
    SecretText, cross_file, encryption_key_name, token_key_id,
};
use jiff::SignedDuration;
use zeroize::Zeroizing;

use crate::cert_lifetime::leaf_keys::algorithm_of;
use crate::certs::retired::read_cross;
use crate::{Cluster, ObserveError, Refusal};

/// Returns the rotation that is under way, if a master has a record.
pub(super) fn read(spec: &Cluster) -> Result<Option<KeyRotation>, ObserveError> {
    let path = kubernetes_dir(spec).join(RotationRecord::FILE_NAME);
    let mut found = Vec::new();
    for node in spec.nodes(spec.control_planes()) {
        if let Some(bytes) = node.read(&path)?.map(Zeroizing::new) {
            let record =
                RotationRecord::parse(&bytes).map_err(|why| unusable(&node, &path, &why))?;
            found.push((node, record));
        }
    }
    let holders = found.iter().map(|(node, _)| node.name.clone()).collect();
    let least = found.into_iter().min_by_key(|(_, record)| record.done);
    Ok(least
        .map(|(node, record)| open(&node, &path, record, holders))
        .transpose()?)
}

fn unusable(node: &Node, path: &Path, why: &dyn Display) -> Refusal {
    let what = format!(
        "the rotation that is under way can't go on, because of {}: {why}",
        node.path(path)
    );
    Refusal::new(
        RefusalId::KeyNotRotatable,
        what,
        "if another master has that file, remove this copy; otherwise restore it",
    )
}

/// Loads the new CAs, which sign on the master that the record is from.
fn open(
    node: &Node,
    path: &Path,
    record: RotationRecord,
    holders: BTreeSet<etcdha_model::NodeName>,
) -> Result<KeyRotation, Refusal> {
    let refuse = |why: &dyn Display| unusable(node, path, why);
    let mut authorities = BTreeMap::new();
    for (name, ca) in &record.authorities {
        let authority = recorded_authority(&node.path(path), ca).map_err(|why| refuse(&why))?;
        let [old, new] = [&ca.old, &ca.new]
            .map(|text| first_certificate(text.as_bytes()).map_err(|error| refuse(&error)));
        let cross = certificates(ca.cross.as_bytes()).map_err(|error| refuse(&error))?;
        authorities.insert(
            *name,
            NewAuthority {
                authority: Arc::new(authority),
                old: old?,
                new: new?,
                cross,
            },
        );
    }
    Ok(KeyRotation {
        record,
        source: node.name.clone(),
        holders,
        authorities,
    })
}

/// Identifies a CA by its key, which a renewal keeps.
pub(super) fn identify(ca: &CertificateFacts) -> String {
    hex(&Sha256::digest(&ca.public_key.key))
}

/// Generates the new keys, each of the same kind as the old one.
pub(super) fn prepare(
    spec: &Cluster,
    found: &CertificateUse,
    keys: BTreeSet<Key>,
) -> Result<KeyRotation, ObserveError> {
    let first = spec
        .control_planes()
        .next()
        .ok_or_else(|| cannot_sign(&"the cluster has no master"))?;
    let (node, directory) = (spec.node(first), kubernetes_dir(spec));
    let mut record = RotationRecord::default();
    for (key, _) in AUTHORITIES
        .into_iter()
        .filter(|(key, _)| keys.contains(key))
    {
        record
            .authorities
            .insert(key, new_authority(spec, &node, found, key)?);
    }
    if keys.contains(&Key::ServiceAccounts) {
        let moved = found.stored.moved_on(&node.name);
        let path = node.path(moved.place_of(directory.join("sa.key")));
        let old = parse_key(&KeyFile::read(&path)?, None)
            .map_err(|error| cannot_sign(&format!("{path}: {error}")))?;
        let new =
            generate_key(&path, old.kind().successor()).map_err(|error| cannot_sign(&error))?;
        record.service_accounts = Some(RecordedTokenKey {
            id: token_key_id(new.public_key()),
            key: SecretText(new.to_pem()),
            old_token: SecretText::default(),
        });
    }
    record.encryption = keys
        .contains(&Key::Encryption)
        .then(|| RecordedEncryptionKey {
            name: encryption_key_name(found.now),
            secret: SecretText::default(),
        });
    if keys.contains(&Key::EtcdCa) {
        // If a rotation of that CA alone is under way, the leaves may already have the new one.
        let under_way = crate::certs::rotation_file::rotation_file(spec)?.is_some();
        let old = if under_way {
            Vec::new()
        } else {
            rotated_ca::with_leaves(spec, &found.stored, false)?
        };
        record.old_etcd_ca = old.first().map(identify);
    }
    record.keys = keys;
    Ok(open(
        &node,
        &directory.join(RotationRecord::FILE_NAME),
        record,
        BTreeSet::new(),
    )?)
}

fn new_authority(
    spec: &Cluster,
    node: &Node,
    found: &CertificateUse,
    key: Key,
) -> Result<RecordedAuthority, ObserveError> {
    let directory = kubernetes_dir(spec);
    let old = old_ca(spec, found, key)?;
    let old_authority = found
        .authority(old)
        .ok_or_else(|| cannot_sign(&"the key of the old CA is missing"))?;
    // Two CAs of one name confuse OpenSSL.
    let stem = if key == Key::Ca {
        "kubernetes"
    } else {
        key.as_str()
    };
    let subject = Subject {
        common_name: Some(format!("{stem}-{}", found.now.strftime("%Y%m%d-%H%M%S"))),
        ..Subject::default()
    };
    let request = CaRequest {
        subject: subject.to_name().map_err(|error| cannot_sign(&error))?,
        sans: Vec::new(),
        ca: CaSection {
            expiry: found.ca_validity.unwrap_or(10 * YEAR),
            backdate: BACKDATE,
            path_len: None,
        },
        crl_url: None,
    };
    let private = generate_key(&node.path(&directory), algorithm_of(old))
        .map_err(|error| cannot_sign(&error))?;
    let (authority, issued) =
        issue_ca(&request, private, found.now).map_err(|error| cannot_sign(&error))?;
    // Of two certificates of one CA, the one that lasts longer is taken for the CA itself.
    let end = old
        .not_after
        .min(authority.not_after() - SignedDuration::from_secs(1));
    let cross = reissue(&issued.der, old_authority, authority.not_before()..=end)
        .map_err(|error| cannot_sign(&error))?;
    let cross = CertificateFacts::from_der(&cross).map_err(|error| cannot_sign(&error))?;
    let mut earlier = read_cross(spec, &cross_file(&directory, key))?;
    earlier.retain(|ca| ca.not_after > found.now);
    let moved = found.stored.moved_on(&node.name);
    let place_of = |name: &str| moved.place_of(directory.join(name));
    let (old_client, old_client_key) = old_client(node, place_of, key, old)?;
    Ok(RecordedAuthority {
        old: pem(std::slice::from_ref(old)),
        new: authority.certificate_pem(),
        key: SecretText(authority.key().to_pem()),
        cross: pem(&[vec![cross], earlier].concat()),
        old_client,
        old_client_key,
    })
}

/// Returns the pair with which the last steps prove that the old CA is refused.
fn old_client(
    node: &Node,
    place_of: impl Fn(&str) -> PathBuf,
    key: Key,
    old: &CertificateFacts,
) -> Result<(String, SecretText), ObserveError> {
    let pair = if key == Key::Ca {
        let credentials = load_credentials(&admin_conf(&node.name), std::slice::from_ref(node));
        credentials.map_err(|error| cannot_sign(&error))?.identity
    } else {
        let path = |name: &str| node.path(place_of(name));
        Some((
            files::read(path("front-proxy-client.crt"))?,
            KeyFile::read(path("front-proxy-client.key"))?,
        ))
    };
    let is_old = |(file, _): &(Vec<u8>, KeyFile)| {
        first_certificate(file).is_ok_and(|leaf| is_leaf_of(&leaf, old))
    };
    let (certificate, private) = pair.filter(is_old).ok_or_else(|| {
        let what = format!(
            "{} has no client certificate of {}, with which to prove that it is refused",
            node.name,
            key.noun()
        );
        Refusal::new(
            RefusalId::KeyNotRotatable,
            what,
            "run kubeadm certs renew all there",
        )
    })?;
    Ok((
        file_text(&certificate),
        SecretText(file_text(&private.pem).into()),
    ))
}
