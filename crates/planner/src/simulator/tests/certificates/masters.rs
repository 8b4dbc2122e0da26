//! Three masters with the certificates and keys of kubeadm.

use std::collections::BTreeSet;
use std::path::Path;

use etcdha_examples::{add_apiservers, name, templates};
use etcdha_inventory::certificate_files::{
    APISERVER, CONTROLLER_MANAGER, CertificateFile, CertificateUse, KUBELET, Program, SCHEDULER,
};
use etcdha_inventory::keys::{KeyFacts, KeyRotation, MasterKeys, NewAuthority};
use etcdha_inventory::restoring::FoundEncryption;
use etcdha_manifest::encryption_config::EncryptionConfig;
use etcdha_manifest::kubeadm::component::{Component, ComponentPod};
use etcdha_model::kubernetes::ListedNode;
use etcdha_model::{MemberSpec, PkiSpec};
use etcdha_pki::inspect::CertificateFacts;
use etcdha_pki::{CertificateKind, LeafRequest, issue_leaf, reissue};
use etcdha_steps::Starter;
use etcdha_steps::key_rotation::{
    AUTHORITIES, RecordedEncryptionKey, RecordedTokenKey, RotationRecord, SecretText,
};

use super::clusters::{
    Ca, Pki, WithCertificates, add_new_keys, ca, key, prepare_rotation, subject,
};
use crate::commands::cert_lifetime::keys::preflight::old_ca;
use crate::request::Key;

pub(crate) const ENCRYPTION: &str = "resources: [{resources: [secrets], providers: [{aescbc: {keys: [{name: old, secret: eA==}]}}]}]";

const APISERVER_FLAGS: &str = "client-ca-file=PKI/ca.crt tls-cert-file=PKI/apiserver.crt \
    kubelet-client-certificate=PKI/apiserver-kubelet-client.crt requestheader-client-ca-file=PKI/front-proxy-ca.crt \
    proxy-client-cert-file=PKI/front-proxy-client.crt service-account-key-file=PKI/sa.pub \
    service-account-signing-key-file=PKI/sa.key";
const CONTROLLER_FLAGS: &str = "root-ca-file=PKI/ca.crt client-ca-file=PKI/ca.crt cluster-signing-key-file=PKI/ca.key \
    service-account-private-key-file=PKI/sa.key";

pub(crate) fn apiserver_pod(more_flags: &str) -> ComponentPod {
    pod(
        Component::Apiserver,
        &format!("{APISERVER_FLAGS} {more_flags}"),
    )
}

fn pod(component: Component, flags: &str) -> ComponentPod {
    let flags = flags
        .split_whitespace()
        .map(|flag| format!("--{}", flag.replace("PKI", PkiSpec::KUBEADM_DIR)));
    let command = Vec::from_iter([component.name().to_owned()].into_iter().chain(flags));
    let container = serde_json::json!({"name": component.name(), "image": "a", "command": command});
    let pod = serde_json::json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": component.name()}, "spec": {"containers": [container]}});
    ComponentPod::parse(component, pod.to_string().as_bytes()).unwrap()
}

pub(crate) fn encryption(text: &str) -> FoundEncryption {
    FoundEncryption::Config("/keys.yaml".into(), EncryptionConfig::parse(text).unwrap())
}

fn add_master(found: &mut CertificateUse, master: &MemberSpec, [main, proxy]: [&Ca; 2]) {
    let now = found.now;
    let leaf = |(authority, _): &Ca, common_name: &str| {
        let profile = templates()
            .config
            .profile_for(CertificateKind::Server)
            .unwrap();
        let request = LeafRequest {
            subject: subject(common_name),
            sans: vec![master.address.to_string().parse().unwrap()],
            crl_url: None,
        };
        let issued = issue_leaf(authority, &profile, &request, key().public_key(), now).unwrap();
        CertificateFacts::from_der(&issued.der).unwrap()
    };
    let kubeconfig = |user: &str| vec![main.1.clone(), leaf(main, user)];
    for (path, certificates, readers) in [
        (
            "ca.crt",
            vec![main.1.clone()],
            vec![APISERVER, CONTROLLER_MANAGER, KUBELET],
        ),
        (
            "front-proxy-ca.crt",
            vec![proxy.1.clone()],
            vec![APISERVER, CONTROLLER_MANAGER],
        ),
        ("apiserver.crt", vec![leaf(main, "apiserver")], vec![]),
        (
            "front-proxy-client.crt",
            vec![leaf(proxy, "front-proxy")],
            vec![],
        ),
        ("/etc/kubernetes/admin.conf", kubeconfig("admin"), vec![]),
        (
            "/etc/kubernetes/scheduler.conf",
            kubeconfig("scheduler"),
            vec![SCHEDULER],
        ),
        (
            "/etc/kubernetes/controller-manager.conf",
            kubeconfig("controllers"),
            vec![CONTROLLER_MANAGER],
        ),
        (
            "/etc/kubernetes/kubelet.conf",
            kubeconfig(&format!("system:node:{}", master.name)),
            vec![KUBELET],
        ),
    ] {
        let server =
            (path == "apiserver.crt").then(|| format!("{}:6443", master.address).parse().unwrap());
        let path = Path::new(PkiSpec::KUBEADM_DIR).join(path);
        found.stored.files.push(CertificateFile {
            node: master.name.clone(),
            shown: format!("{}:{}", master.name, path.display()).into(),
            is_kubeconfig: path.extension() == Some("conf".as_ref()),
            path,
            chains: certificates
                .into_iter()
                .map(|certificate| vec![certificate])
                .collect(),
            key: None,
            damage: None,
            is_for_etcd: false,
            readers,
            servers: Vec::from_iter(server.map(|server| (APISERVER, server))),
        });
    }
    for name in [APISERVER, CONTROLLER_MANAGER, SCHEDULER, KUBELET] {
        let program = Program {
            starter: Starter::Unit(name.to_owned()),
            processes: vec![(1, 1)],
            age: 1000,
            has_outdated_ca: false,
            has_outdated_leaf: false,
            setup: None,
        };
        found.programs.insert((master.name.clone(), name), program);
    }
}

/// Returns a healthy cluster that encrypts its Secrets.
pub(crate) fn cluster() -> WithCertificates {
    let mut cluster = Pki::USUAL.cluster();
    add_apiservers(&mut cluster.inventory, 3);
    let authorities =
        ["kubernetes", "front-proxy"].map(|name| ca(name, cluster.inventory.collected_at, 3000));
    let found = &mut cluster.facts.certificates;
    let mut facts = KeyFacts::default();
    for master in cluster
        .inventory
        .declared
        .as_ref()
        .unwrap()
        .control_planes()
    {
        add_master(found, master, authorities.each_ref());
        facts.masters.push(MasterKeys {
            name: master.name.clone(),
            pods: vec![
                apiserver_pod(""),
                pod(Component::ControllerManager, CONTROLLER_FLAGS),
            ],
            encryption: encryption(ENCRYPTION),
        });
        facts.nodes.push(ListedNode {
            name: master.name.to_string(),
            address: None,
            is_control_plane: true,
            is_ready: true,
            is_cordoned: false,
            release: None,
        });
    }
    found
        .authorities
        .extend(authorities.map(|(authority, _)| authority));
    cluster.facts.keys = facts;
    cluster
}

/// Adds what the collector prepares for a new rotation of these keys.
pub(crate) fn prepare(cluster: &mut WithCertificates, keys: &[Key]) {
    if keys.contains(&Key::EtcdCa) {
        prepare_rotation(cluster, false);
    }
    let record = RotationRecord {
        keys: keys.iter().copied().collect(),
        service_accounts: keys
            .contains(&Key::ServiceAccounts)
            .then(|| RecordedTokenKey {
                key: SecretText::default(),
                id: "new".to_owned(),
                old_token: SecretText::default(),
            }),
        encryption: keys
            .contains(&Key::Encryption)
            .then(|| RecordedEncryptionKey {
                name: "new".to_owned(),
                secret: SecretText::default(),
            }),
        ..RotationRecord::default()
    };
    let mut rotation = KeyRotation {
        record,
        source: name(1),
        holders: BTreeSet::new(),
        authorities: [].into(),
    };
    let found = &mut cluster.facts.certificates;
    for (key, _) in AUTHORITIES
        .into_iter()
        .filter(|(key, _)| keys.contains(key))
    {
        let old = old_ca(cluster.inventory.declared.as_ref().unwrap(), found, key)
            .unwrap()
            .clone();
        let (authority, new) = ca(&format!("new-{key}"), found.now, 3650);
        let cross = reissue(
            &new.der,
            found.authority(&old).unwrap(),
            new.not_before..=old.not_after,
        )
        .unwrap();
        let cross = vec![CertificateFacts::from_der(&cross).unwrap()];
        add_new_keys(found, &old);
        rotation.authorities.insert(
            key,
            NewAuthority {
                authority,
                old,
                new,
                cross,
            },
        );
    }
    cluster.facts.keys.rotation = Some(rotation);
}
