use std::path::Path;

use etcdha_formats::copied_files::CopiedFiles;
use etcdha_formats::snapshot::StoredControlPlane;
use etcdha_formats::snapshot::saved_files::{FilePurpose, Origin};
use etcdha_model::kubernetes::ListedNode;
use etcdha_model::{ClusterSpec, KeyAlgorithm, Refusal, RefusalId};
use etcdha_pki::{CaRequest, CaSection, PrivateKey, Subject, issue_ca};
use jiff::Timestamp;

use super::*;
use crate::commands::restore::old_master;
use crate::commands::restore::rebuild::NewHost;

const MANIFESTS: [(&str, &str); 3] = [
    (
        "kube-apiserver",
        include_str!("../../../../../../tests/data/control-plane/kube-apiserver.mirrored.yaml"),
    ),
    (
        "kube-controller-manager",
        include_str!("../../../../../../tests/data/control-plane/kube-controller-manager.yaml"),
    ),
    (
        "kube-scheduler",
        include_str!("../../../../../../tests/data/control-plane/kube-scheduler.yaml"),
    ),
];

const CONFIG: &str = "apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
clusterName: prod
kubernetesVersion: v1.34.3
imageRepository: registry.k8s.io
apiServer: {certSANs: [api.example.com]}
etcd: {local: {dataDir: /srv/etcd, imageTag: 3.5.30-0}}
networking: {serviceSubnet: 10.100.0.0/16}
";

const ENCRYPTION: &str =
    "resources: [{resources: [secrets], providers: [{aescbc: {keys: [{name: key1}]}}]}]";

/// The names and contents of files.
type Files = Vec<(String, String)>;

/// Returns the shared keys of a new cluster, by their names below `pki`.
fn keys() -> Files {
    let key = || PrivateKey::generate(KeyAlgorithm::EcdsaP256).unwrap();
    let mut files = vec![("sa.key".to_owned(), key().to_pem().to_string())];
    for name in ["ca", "front-proxy-ca", "etcd/ca"] {
        let request = CaRequest {
            subject: Subject::common_name(name).to_name().unwrap(),
            sans: Vec::new(),
            ca: CaSection::default(),
            crl_url: None,
        };
        let now = Timestamp::constant(1_800_000_000, 0);
        let (ca, issued) = issue_ca(&request, key(), now).unwrap();
        files.push((format!("{name}.crt"), issued.pem()));
        files.push((format!("{name}.key"), ca.key().to_pem().to_string()));
    }
    files
}

fn below(directory: &str, files: &Files) -> Files {
    let moved = |(name, text): &(String, String)| (format!("{directory}/{name}"), text.clone());
    files.iter().map(moved).collect()
}

fn without(files: &Files, names: &[&str]) -> Files {
    let kept = files.iter().filter(|(name, _)| !names.contains(&&**name));
    kept.cloned().collect()
}

fn text_of(files: &Files, name: &str) -> Option<String> {
    let found = files.iter().find(|(own, _)| own == name);
    found.map(|(_, text)| text.clone())
}

fn copy_of(files: &Files) -> CopiedFiles {
    let mut copy = CopiedFiles::default();
    for (name, text) in files {
        let contents = text.clone().into_bytes().into();
        copy.add(Path::new(name), 0o666, contents).unwrap();
    }
    copy
}

/// Returns the data of a cluster with these keys, the master m1 and the worker w1.
fn stored(keys: &Files) -> StoredControlPlane {
    let node = |name: &str, address: &str| ListedNode {
        name: name.to_owned(),
        address: address.parse().ok(),
        is_control_plane: name == "m1",
        is_ready: false,
        is_cordoned: false,
        release: None,
    };
    let manifests = MANIFESTS.map(|(name, text)| (name.to_owned(), text.to_owned()));
    let mut stored = StoredControlPlane {
        kubeadm_config: Some(CONFIG.to_owned()),
        kubernetes_cas: text_of(keys, "ca.crt"),
        front_proxy_cas: text_of(keys, "front-proxy-ca.crt"),
        ..StoredControlPlane::default()
    };
    stored.kubernetes.manifests = [("m1".to_owned(), manifests.into())].into();
    // This kubelet has another address than its apiserver.
    stored.kubernetes.nodes = vec![node("m1", "192.0.2.11"), node("w1", "10.0.0.21")];
    stored
}

fn add_flag(stored: &mut StoredControlPlane, flag: &str) {
    let manifests = stored.kubernetes.manifests.get_mut("m1").unwrap();
    let text = manifests.get_mut("kube-apiserver").unwrap();
    let command = "    - kube-apiserver\n";
    *text = text.replace(command, &format!("{command}    - {flag}\n"));
}

fn host(name: &str, address: &str) -> NewHost {
    NewHost {
        name: name.parse().unwrap(),
        address: address.parse().unwrap(),
        extra_addresses: Vec::new(),
        ssh: None,
    }
}

#[derive(Default)]
struct Case {
    copy: Option<Files>,
    /// The files below `pki` on the host.
    on_host: Files,
    allows_new_keys: bool,
    is_continued: bool,
}

impl Case {
    fn copied(copy: Files) -> Self {
        Self {
            copy: Some(copy),
            ..Self::default()
        }
    }

    fn supply<T>(&self, work: impl FnOnce(&Supplied<'_>) -> T) -> T {
        let copy = self.copy.as_ref().map(copy_of);
        let on_host = copy_of(&below("/etc/kubernetes/pki", &self.on_host));
        work(&Supplied {
            copy: copy.as_ref().map(|copy| ("keys.tar", copy)),
            host: (&"m2".parse().unwrap(), &on_host),
            has_etcd_ca: false,
            allows_new_keys: self.allows_new_keys,
            is_continued: self.is_continued,
        })
    }

    fn assemble(&self, stored: &StoredControlPlane) -> Result<Assembled, Refusal> {
        let lost = LostCluster::of(stored)?;
        let spec = lost.on_hosts(&[host("m2", "10.0.0.12")])?;
        let manifests = lost.manifests(stored, None);
        self.supply(|supplied| for_masters(&spec, (stored, &lost), &manifests, supplied))
    }

    #[track_caller]
    fn assert_refused(&self, stored: &StoredControlPlane, id: RefusalId, text: &str) {
        let refusal = self.assemble(stored).unwrap_err();
        assert!(
            refusal.id == id && refusal.what.contains(text),
            "{refusal:?}"
        );
    }
}

/// Lists the files that a master is given, with their modes.
fn put_back(assembled: &Assembled) -> Vec<String> {
    let files = assembled.files.of(Origin::Master);
    let put = files.filter(|it| it.purpose != FilePurpose::Model);
    let name = |path: &Path| {
        path.strip_prefix("/etc/kubernetes")
            .unwrap()
            .display()
            .to_string()
    };
    put.map(|it| format!("{} {:o}", name(it.path), it.mode))
        .collect()
}

#[test]
fn only_the_shared_keys_are_taken_from_a_copy_of_any_layout() {
    let (own, other) = (keys(), keys());
    let mut whole = own.clone();
    whole.push(("apiserver.key".to_owned(), "of the old host".to_owned()));
    for copy in [
        own.clone(),
        below("./pki", &whole),
        [below("pki", &other), below("x/etc/kubernetes/pki", &whole)].concat(),
    ] {
        let assembled = Case::copied(copy).assemble(&stored(&own)).unwrap();
        assert_eq!(
            put_back(&assembled).join(", "),
            "pki/ca.crt 644, pki/ca.key 600, pki/front-proxy-ca.crt 644, pki/front-proxy-ca.key 600, \
             pki/sa.pub 644, pki/sa.key 600"
        );
        let [_, key] = assembled.files.etcd_ca().unwrap();
        assert_eq!(key, text_of(&own, "etcd/ca.key").unwrap().as_bytes());
        assert_eq!(assembled.new_keys.signers, [""; 0]);
        assert_eq!(old_master::read(&assembled.files).unwrap().name, "m1");
    }
}

#[test]
fn keys_on_the_host_stay_there() {
    let on_host = keys();
    let stored = stored(&on_host);
    let case = Case {
        on_host,
        ..Case::default()
    };
    let assembled = case.assemble(&stored).unwrap();
    let mut files = assembled.files.of(Origin::Master);
    assert!(files.all(|it| it.path.extension().is_none_or(|it| it != "key")));
    assert!(put_back(&assembled).contains(&"pki/sa.pub 644".to_owned()));
}

#[test]
fn keys_that_are_foreign_damaged_or_incomplete_are_refused() {
    use RefusalId::{BackupIncomplete, BackupOfOtherCluster, EtcdManifestMissing};
    let (own, other) = (keys(), keys());
    let mixed = |names: &[&str]| {
        let taken = other.iter().filter(|(name, _)| names.contains(&&**name));
        [without(&own, names), taken.cloned().collect()].concat()
    };
    for (copy, id, text) in [
        (
            other.clone(),
            BackupOfOtherCluster,
            "ca.crt in keys.tar is not the Kubernetes CA",
        ),
        (
            mixed(&["front-proxy-ca.crt", "front-proxy-ca.key"]),
            BackupOfOtherCluster,
            "front proxy",
        ),
        (
            mixed(&["etcd/ca.key"]),
            BackupIncomplete,
            "etcd/ca.key in keys.tar is not the key",
        ),
        (
            without(&own, &["sa.key", "etcd/ca.key"]),
            BackupIncomplete,
            "lack sa.key, etcd/ca.key",
        ),
    ] {
        Case::copied(copy).assert_refused(&stored(&own), id, text);
    }
    Case::default().assert_refused(&stored(&own), EtcdManifestMissing, "nor m2 has the CAs");
}

#[test]
fn new_keys_replace_only_what_is_lost_and_never_excuse_a_foreign_ca() {
    let own = keys();
    let stored = &stored(&own);
    let mut case = Case::copied(without(&own, &["ca.key"]));
    case.allows_new_keys = true;
    let new_keys = case.assemble(stored).unwrap().new_keys;
    assert_eq!(new_keys.signers, ["Kubernetes CA"]);
    assert!(new_keys.problem(&[]).unwrap().contains(": w1;"));
    assert_eq!(new_keys.problem(&["w1".to_owned()]), None);

    case.on_host = vec![("ca.crt".to_owned(), text_of(&own, "ca.crt").unwrap())];
    case.assert_refused(stored, RefusalId::SharedFileDiffers, "is in the way");
    case.on_host = keys();
    case.assert_refused(stored, RefusalId::BackupOfOtherCluster, "ca.crt on m2");
    // An earlier run has made that CA.
    case.is_continued = true;
    assert_eq!(case.assemble(stored).unwrap().new_keys, new_keys);
}

#[test]
fn encrypted_values_need_their_key_and_a_flag_needs_its_file() {
    let own = keys();
    let mut stored = stored(&own);
    let with = |name: &str, text: &str| {
        Case::copied([below("pki", &own), vec![(name.to_owned(), text.to_owned())]].concat())
    };
    let (id, complete) = (
        RefusalId::EncryptionKeyMissing,
        with("enc.yaml", ENCRYPTION),
    );
    stored.encryption_keys.insert("aescbc:v1:key1".to_owned());
    complete.assert_refused(&stored, id, "names no encryption configuration");
    add_flag(
        &mut stored,
        "--encryption-provider-config=/etc/kubernetes/pki/enc.yaml",
    );
    with("other.yaml", ENCRYPTION).assert_refused(&stored, id, "neither in keys.tar nor on m2");
    with("enc.yaml", &ENCRYPTION.replace("key1", "key2")).assert_refused(&stored, id, "lacks that");
    let assembled = complete.assemble(&stored).unwrap();
    assert!(put_back(&assembled).contains(&"pki/enc.yaml 600".to_owned()));

    add_flag(
        &mut stored,
        "--audit-policy-file=/etc/kubernetes/pki/audit.yaml",
    );
    complete.assert_refused(
        &stored,
        RefusalId::BackupIncomplete,
        "(--audit-policy-file)",
    );
}

#[test]
fn an_etcd_without_kubernetes_gets_a_new_ca_unless_a_copy_is_named() {
    let spec = etcdha_examples::spec_of(3);
    let assemble = |case: Case| case.supply(|supplied| for_etcd(&spec, supplied));
    assert_eq!(
        assemble(Case::default()).unwrap().new_keys.signers,
        ["etcd CA"]
    );
    let own = keys();
    let assembled = assemble(Case::copied(below("pki", &own))).unwrap();
    let [certificate, _] = assembled.files.etcd_ca().unwrap();
    assert_eq!(
        certificate,
        text_of(&own, "etcd/ca.crt").unwrap().as_bytes()
    );
    let partial = Case::copied(without(&own, &["ca.key", "etcd/ca.key"]));
    assert_eq!(
        assemble(partial).unwrap_err().id,
        RefusalId::BackupIncomplete
    );
}

#[test]
fn the_snapshot_describes_its_cluster_for_new_hosts() {
    let mut stored = stored(&Vec::new());
    let on = |stored: &StoredControlPlane, host: NewHost| {
        LostCluster::of(stored).unwrap().on_hosts(&[host]).unwrap()
    };
    let spec = on(&stored, host("m2", "10.0.0.12"));
    insta::assert_snapshot!(spec.render_short(), @r"
    # Missing fields have their defaults. etcdha config schema describes every field.
    apiVersion: etcdha.dev/v1alpha1
    kind: Cluster
    name: prod
    topology: stacked
    etcd:
      version: 3.5.30
      dataDir: /srv/etcd
    members:
      - name: m2
        address: 10.0.0.12
        ssh: 10.0.0.12
      - name: w1
        address: 10.0.0.21
        roles: [worker]
      - name: m1
        address: 10.0.0.11
        state: absent
    kubernetes:
      version: v1.34.3
    networking:
      serviceSubnet: 10.100.0.0/16
    apiserver:
      certSANs: [api.example.com]
    ");
    let spec = on(&stored, host("m1", "10.0.0.11"));
    assert_eq!(
        (spec.members[0].ssh.as_deref(), spec.absent.len()),
        (Some("10.0.0.11"), 0)
    );

    for (declared, kept) in [
        ("10.0.0.11:6443", None),
        ("api.test", Some("api.test:6443")),
    ] {
        stored.kubeadm_config = Some(format!("{CONFIG}controlPlaneEndpoint: {declared}\n"));
        let endpoint = on(&stored, host("m2", "10.0.0.12")).control_plane_endpoint();
        assert_eq!(endpoint.map(|it| it.to_string()).as_deref(), kept);
    }
}

#[test]
fn a_file_for_new_hosts_gets_what_it_leaves_open_once() {
    let mut stored = stored(&Vec::new());
    stored.kubeadm_config = Some(format!("{CONFIG}controlPlaneEndpoint: api.test:6443\n"));
    let lost = LostCluster::of(&stored).unwrap();
    let file = "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: new\n\
                etcd: {version: 3.5.30}\n\
                members: [{name: m2, address: 10.0.0.12}]\n";
    let mut own = ClusterSpec::parse(file).unwrap().spec;
    lost.complete(&mut own);
    assert_eq!(
        own.control_plane_endpoint(),
        lost.spec.control_plane_endpoint()
    );
    assert_eq!(
        (own.workers().count(), own.etcd.data_dir.to_str()),
        (1, Some("/srv/etcd"))
    );
    // The operator has taken the worker out since.
    own.members.truncate(1);
    let before = own.clone();
    lost.complete(&mut own);
    assert_eq!(own, before);
}
