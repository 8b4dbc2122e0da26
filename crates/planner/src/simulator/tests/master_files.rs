//! The files of a stock master, with real keys, and a backup of them.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock};

use etcdha_examples::{KUBEADM_POD, templates};
use etcdha_formats::snapshot::saved_files::{
    FilePurpose, Origin, SavedFile, SavedFiles, SavedHost,
};
use etcdha_inventory::backup_files::{ETCD_MANIFEST, KUBERNETES_SIGNER, OpenedFiles, signer_in};
use etcdha_inventory::host_files::{FileFacts, HostFiles, Presence};
use etcdha_inventory::needed_files::kubeadm::KUBECONFIGS;
use etcdha_manifest::kubeadm::component::Component;
use etcdha_model::{Sha256, hex};
use etcdha_pki::inspect::CertificateFacts;
use etcdha_pki::{CaRequest, CertificateKind, LeafRequest, issue_ca, issue_leaf, pem_encode};

use super::certificates::clusters::{key, subject};

pub(super) const PKI: &str = "/etc/kubernetes/pki";

/// The files below [`PKI`] that all masters share.
pub(super) const SHARED: [&str; 8] = [
    "ca.crt",
    "ca.key",
    "front-proxy-ca.crt",
    "front-proxy-ca.key",
    "sa.pub",
    "sa.key",
    "etcd/ca.crt",
    "etcd/ca.key",
];

/// The pairs below [`PKI`] that `certs gen` issues for a master.
pub(super) const OF_ETCD: [&str; 3] = ["etcd/server", "etcd/peer", "apiserver-etcd-client"];

const MANIFESTS: [&str; 3] = [
    include_str!("../../../../../tests/data/control-plane/kube-apiserver.yaml"),
    include_str!("../../../../../tests/data/control-plane/kube-controller-manager.yaml"),
    include_str!("../../../../../tests/data/control-plane/kube-scheduler.yaml"),
];

/// One key serves for all of a cluster's CAs here.
pub(super) struct Keys {
    certificate: String,
    private: String,
    public: String,
    pub(super) kubelet: CertificateFacts,
}

pub(super) static KEYS: LazyLock<Keys> = LazyLock::new(|| {
    let start = "2026-01-01T00:00:00Z".parse().unwrap();
    let own = key();
    let private = own.to_pem().to_string();
    let public = pem_encode("PUBLIC KEY", own.public_key_der()).to_string();
    let (authority, issued) = issue_ca(
        &CaRequest::from_template(&templates().ca).unwrap(),
        own,
        start,
    )
    .unwrap();
    let profile = templates()
        .config
        .profile_for(CertificateKind::Peer)
        .unwrap();
    let request = LeafRequest {
        subject: subject("kubelet"),
        sans: vec!["m1".parse().unwrap()],
        crl_url: None,
    };
    let leaf = issue_leaf(&authority, &profile, &request, key().public_key(), start).unwrap();
    Keys {
        certificate: pem_encode("CERTIFICATE", &issued.der).to_string(),
        private,
        public,
        kubelet: CertificateFacts::from_der(&leaf.der).unwrap(),
    }
});

pub(super) type Contents = BTreeMap<PathBuf, String>;

pub(super) fn in_pki(name: &str) -> PathBuf {
    Path::new(PKI).join(name)
}

pub(super) fn signer() -> (String, String) {
    (
        KUBERNETES_SIGNER.to_owned(),
        signer_in(Some(KEYS.certificate.as_bytes())).unwrap(),
    )
}

/// Returns all files of the master with this number.
pub(super) fn contents(number: u64) -> Contents {
    let address = format!("10.0.0.1{number}");
    let mut files = Contents::new();
    for name in SHARED {
        let text = match name.rsplit('.').next() {
            Some("crt") => &KEYS.certificate,
            Some("pub") => &KEYS.public,
            _ => &KEYS.private,
        };
        files.insert(in_pki(name), text.clone());
    }
    for pair in [
        "apiserver",
        "apiserver-kubelet-client",
        "front-proxy-client",
    ]
    .into_iter()
    .chain(OF_ETCD)
    {
        files.extend(
            ["crt", "key"].map(|ending| (in_pki(pair).with_extension(ending), address.clone())),
        );
    }
    files.extend(KUBECONFIGS.map(|(_, path)| (path.into(), address.clone())));
    for (component, text) in Component::ALL.into_iter().zip(MANIFESTS) {
        files.insert(
            component.manifest().into(),
            text.replace("10.0.0.12", &address),
        );
    }
    let etcd = KUBEADM_POD
        .replace("10.0.0.11", &address)
        .replace("3.4.13", "3.5.16");
    files.insert(
        ETCD_MANIFEST.into(),
        etcd.replace("=m1", &format!("=m{number}")),
    );
    files
}

pub(super) fn facts_of(text: &str) -> FileFacts {
    FileFacts {
        presence: if text.is_empty() {
            Presence::EmptyFile
        } else {
            Presence::FileWithContent
        },
        sha256: Some(hex(&Sha256::digest(text.as_bytes()))),
        ..FileFacts::default()
    }
}

/// Returns what the collector reports of a whole disk, if it is asked about these paths.
pub(super) fn examined(disk: &HostFiles, paths: &BTreeSet<PathBuf>) -> HostFiles {
    let found = paths.iter().map(|path| {
        (
            path.clone(),
            disk.files.get(path).cloned().unwrap_or_default(),
        )
    });
    let programs = ["kubelet", "etcd"]
        .into_iter()
        .chain(Component::ALL.map(Component::name));
    HostFiles {
        root: "/".into(),
        files: found.collect(),
        processes: programs
            .map(|program| (program.to_owned(), Vec::new()))
            .collect(),
        lacks_systemd: disk.lacks_systemd,
    }
}

/// Lists those of a master's files that a backup takes.
pub(super) fn listed(number: u64, files: &Contents) -> SavedHost {
    let etcd_ca = ["etcd/ca.crt", "etcd/ca.key"].map(in_pki);
    let saved = files.keys().filter_map(|path| {
        let is_shared = SHARED.iter().any(|name| in_pki(name) == *path) && !etcd_ca.contains(path);
        let is_model = etcd_ca.contains(path) || path.extension() == Some("yaml".as_ref());
        (is_shared || is_model).then(|| SavedFile {
            path: path.clone(),
            mode: 0o600,
            purpose: if is_shared {
                FilePurpose::Shared
            } else {
                FilePurpose::Model
            },
            encrypted: Vec::new(),
        })
    });
    // The collector finds etcd's CA through the member's manifest.
    let has_etcd_ca = etcd_ca.iter().all(|path| files.contains_key(path))
        && files.contains_key(Path::new(ETCD_MANIFEST));
    SavedHost {
        name: format!("m{number}"),
        addresses: vec![format!("10.0.0.1{number}").parse().unwrap()],
        files: saved.collect(),
        signers: files
            .contains_key(&in_pki("ca.crt"))
            .then(signer)
            .into_iter()
            .collect(),
        etcd_ca: has_etcd_ca.then_some(etcd_ca),
        ..SavedHost::default()
    }
}

/// Returns a backup with these files of the first host of each kind.
pub(super) fn backup(hosts: &[(Origin, Contents)]) -> Arc<OpenedFiles> {
    let mut saved = SavedFiles::default();
    let mut plain = BTreeMap::new();
    for (origin, files) in hosts {
        saved.hosts.insert(*origin, listed(1, files));
        plain.extend(
            files
                .iter()
                .map(|(path, text)| ((*origin, path.clone()), text.clone().into_bytes().into())),
        );
    }
    Arc::new(OpenedFiles::new(saved, plain))
}
