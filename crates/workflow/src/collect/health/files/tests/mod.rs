//! Moves each file of each program to an unusual path, and asks everything that uses the list of a node's
//! files whether it knows the file there.

mod master;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use etcdha_formats::snapshot::saved_files::{FilePurpose, SavedHost};
use etcdha_host::files;
use etcdha_host::node::Node;
use etcdha_inventory::EtcdSetup;
use etcdha_inventory::backup_files::{KUBELET_CONFIG, is_signers_file, saved_signers};
use etcdha_inventory::certificate_files::{
    APISERVER, CONTROLLER_MANAGER, CertificateFiles, ETCD, KUBELET, SCHEDULER,
};
use etcdha_inventory::host_files::NamedMemberFiles;
use etcdha_inventory::needed_files::{Damage, NeededFile};
use etcdha_inventory::nodes::SharedFiles;
use etcdha_inventory::programs::{Service, ServiceRole, ServiceState};
use etcdha_inventory::remains::MasterRemains;
use etcdha_manifest::kubeadm::ClusterConfiguration;
use tempfile::TempDir;

use self::master::{Master, PKI};
use super::Subject;
use crate::Cluster;
use crate::certs::inventory::read_certificate_files;
use crate::collect::remains::add_lost_files;
use crate::hosts::etcd_setup::read_setup;
use crate::hosts::host_files::presence;
use crate::snapshot::files::{needed_by, of_master};

/// Who can have a copy of a file.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Owner {
    AllMasters,
    /// etcd's CA, which a restore puts where the cluster file says.
    AllMembers,
    /// A member's own certificate or key, which is issued again.
    Member,
    Kubelet,
    OtherPod,
}

/// What a renewal or a rotation does with a file.
#[derive(Clone, Copy, Debug)]
enum Renewal {
    /// It replaces its certificates, and restarts these programs.
    Restarts(&'static [&'static str]),
    /// It signs with it, or replaces it together with its certificate.
    UsesKey,
    /// It has no certificate.
    LeavesAlone,
}

/// A relative path is in the directory for certificates.
const FILES: [(&str, Owner, Renewal); 30] = {
    use Owner::{AllMasters, AllMembers, Kubelet, Member, OtherPod};
    use Renewal::{LeavesAlone, Restarts, UsesKey};
    [
        ("etcd/ca.crt", AllMembers, Restarts(&[ETCD, APISERVER])),
        ("etcd/server.crt", Member, Restarts(&[])),
        ("etcd/server.key", Member, UsesKey),
        ("etcd/peer.crt", Member, Restarts(&[])),
        ("etcd/peer.key", Member, UsesKey),
        (
            "ca.crt",
            AllMasters,
            Restarts(&[APISERVER, CONTROLLER_MANAGER, KUBELET]),
        ),
        ("ca.key", AllMasters, UsesKey),
        (
            "front-proxy-ca.crt",
            AllMasters,
            Restarts(&[APISERVER, CONTROLLER_MANAGER]),
        ),
        ("sa.pub", AllMasters, LeavesAlone),
        ("sa.key", AllMasters, LeavesAlone),
        ("apiserver.crt", AllMasters, Restarts(&[])),
        ("apiserver.key", AllMasters, UsesKey),
        ("apiserver-etcd-client.crt", AllMasters, Restarts(&[])),
        ("apiserver-etcd-client.key", AllMasters, UsesKey),
        ("apiserver-kubelet-client.crt", AllMasters, Restarts(&[])),
        ("apiserver-kubelet-client.key", AllMasters, UsesKey),
        ("front-proxy-client.crt", AllMasters, Restarts(&[])),
        ("front-proxy-client.key", AllMasters, UsesKey),
        ("kube-apiserver.yaml", AllMasters, LeavesAlone),
        ("kube-controller-manager.yaml", AllMasters, LeavesAlone),
        ("kube-scheduler.yaml", AllMasters, LeavesAlone),
        (
            "/etc/kubernetes/controller-manager.conf",
            AllMasters,
            Restarts(&[CONTROLLER_MANAGER]),
        ),
        (
            "/etc/kubernetes/scheduler.conf",
            AllMasters,
            Restarts(&[SCHEDULER]),
        ),
        (
            "/etc/kubernetes/kubelet.conf",
            Kubelet,
            Restarts(&[KUBELET]),
        ),
        (KUBELET_CONFIG, Kubelet, LeavesAlone),
        ("/etc/kubelet/serving.crt", Kubelet, Restarts(&[KUBELET])),
        ("/etc/kubelet/serving.key", Kubelet, UsesKey),
        ("/etc/vip/settings.yaml", OtherPod, LeavesAlone),
        ("/etc/vip/client.crt", OtherPod, Restarts(&["vip"])),
        ("/etc/vip/client.key", OtherPod, UsesKey),
    ]
};

/// A master on disk, as each command reads it.
struct Written {
    _root: TempDir,
    spec: Cluster,
    node: Node,
    setup: EtcdSetup,
}

impl Written {
    fn of(master: &Master) -> Self {
        let (_root, spec) = master.write();
        let node = spec.node(&spec.members[0]);
        let setup = read_setup(&spec, &spec.members[0], &node).unwrap().unwrap();
        Self {
            _root,
            spec,
            node,
            setup,
        }
    }

    fn damaged_for_doctor(&self) -> Vec<(PathBuf, Damage)> {
        let subject = Subject {
            spec: &self.spec,
            member: &self.spec.members[0],
            node: self.node.clone(),
            setup: Some(self.setup.clone()),
            has_systemd: true,
            has_joined: true,
            needs_admin_conf: true,
        };
        // With containerd, its program would be run.
        let runtime = Service {
            name: "crio".to_owned(),
            role: ServiceRole::Runtime,
            state: ServiceState::Runs,
            starts_at_boot: true,
        };
        let files = super::observe(&subject, &[runtime]).unwrap().0.into_iter();
        let damaged = files.filter_map(|NeededFile { path, damage, .. }| Some((path, damage?)));
        damaged.collect()
    }

    fn backup(&self) -> SavedHost {
        let needed = needed_by(&self.node, Some(&self.setup)).unwrap();
        of_master(&self.node, &needed, Some(&self.setup)).unwrap()
    }

    fn certificates(&self) -> CertificateFiles {
        read_certificate_files(&self.spec).unwrap()
    }

    fn for_new_master(&self) -> SharedFiles {
        let text = "apiVersion: kubeadm.k8s.io/v1beta4\nkind: ClusterConfiguration\n";
        let (config, _) = ClusterConfiguration::parse(text).unwrap();
        crate::apply::shared_files::list(&self.spec, &self.node, &config).unwrap()
    }

    fn lost_for_restore(&self) -> BTreeSet<PathBuf> {
        let mut master = MasterRemains::default();
        add_lost_files(
            &mut master,
            &self.node,
            needed_by(&self.node, None).unwrap(),
        )
        .unwrap();
        let of_member = NamedMemberFiles::of(&self.setup).lost(|path| presence(&self.node, path));
        &master.lost_files | &of_member.unwrap().all()
    }
}

/// Calls `check` with each file's usual path and its new one, on a master where only it has moved.
fn for_each_moved(check: impl Fn(&Written, [&Path; 2], Owner, Renewal)) {
    let stock = Master::new();
    for (usual, owner, renewal) in FILES {
        let (mut master, usual) = (stock.clone(), Path::new(PKI).join(usual));
        let path = PathBuf::from(master.move_file(usual.to_str().unwrap()));
        if owner == Owner::AllMembers {
            // No flag names this key, so it can only be found beside its certificate.
            master.rename(
                &format!("{PKI}/etcd/ca.key"),
                path.with_extension("key").to_str().unwrap(),
            );
        }
        check(&Written::of(&master), [&usual, &path], owner, renewal);
    }
}

#[test]
fn doctor_misses_a_moved_file_only_when_it_is_gone() {
    for_each_moved(|master, [usual, path], _, _| {
        assert_eq!(master.damaged_for_doctor(), [], "{usual:?}");
        files::remove(master.node.path(path)).unwrap();
        let damaged = master.damaged_for_doctor();
        assert!(
            damaged.contains(&(path.to_owned(), Damage::Missing)),
            "{usual:?}: {damaged:?}"
        );
        assert_eq!(damaged.len(), 1, "{usual:?}: {damaged:?}");
    });
}

#[test]
fn a_backup_has_a_moved_file_and_is_complete() {
    for_each_moved(|master, [usual, path], owner, _| {
        let saved = master.backup();
        assert!(
            saved.missing.is_empty() && saved.missing_files.is_empty(),
            "{usual:?}: {saved:?}"
        );
        assert!(
            saved.etcd_ca.is_some() && saved.signers.len() == 4,
            "{usual:?}"
        );
        let expected = match owner {
            Owner::AllMasters => Some(FilePurpose::Shared),
            Owner::AllMembers | Owner::Kubelet => Some(FilePurpose::Model),
            // The apiserver mounts the new directory too, so a rebuild puts back what is in it.
            Owner::OtherPod => Some(FilePurpose::Default),
            Owner::Member => None,
        };
        assert_eq!(saved.file(path).map(|it| it.purpose), expected, "{usual:?}");
        if owner == Owner::AllMasters {
            files::remove(master.node.path(path)).unwrap();
            let missing = master.backup().missing_files;
            assert!(
                missing.iter().any(|it| it.path == path),
                "{usual:?}: {missing:?}"
            );
        }
    });
}

#[test]
fn a_renewal_knows_a_moved_file_and_who_has_to_restart() {
    for_each_moved(|master, [usual, path], _, renewal| {
        let found = master.certificates();
        let file = found.files.iter().find(|file| file.path == path);
        match renewal {
            Renewal::Restarts(programs) => {
                assert_eq!(file.map(|it| &it.readers[..]), Some(programs), "{usual:?}");
                let file = file.unwrap();
                let is_for_etcd = usual.to_str().unwrap().contains("etcd");
                assert_eq!(file.is_for_etcd, is_for_etcd, "{usual:?}");
                let has_leaf = file.certificates().any(|it| !it.is_ca());
                let key = file
                    .key
                    .iter()
                    .find(|key| master.node.read(key).unwrap().is_some());
                assert!(!has_leaf || key.is_some(), "{usual:?}");
            }
            Renewal::UsesKey => {
                assert!(
                    found.files.iter().any(|it| it.key.as_deref() == Some(path)),
                    "{usual:?}"
                );
            }
            Renewal::LeavesAlone => assert!(file.is_none(), "{usual:?}"),
        }
        for path in found.signing_authorities[&master.node.name]
            .iter()
            .flatten()
        {
            assert!(
                master.node.read(path).unwrap().is_some(),
                "{usual:?}: {path:?}"
            );
        }
    });
}

#[test]
fn a_new_master_gets_a_moved_file_unless_that_describes_its_host() {
    for_each_moved(|master, [usual, path], owner, _| {
        let shared = master.for_new_master();
        let is_shared = matches!(owner, Owner::AllMasters | Owner::AllMembers);
        assert_eq!(
            shared.files.get(path).is_some_and(Option::is_some),
            is_shared,
            "{usual:?}"
        );
        assert_eq!(
            shared.of_other_pods.contains(path),
            owner == Owner::OtherPod,
            "{usual:?}"
        );
        // kubeadm needs the signing keys at its own paths too, and the refusal says where they are.
        for lost in shared
            .lost_keys
            .iter()
            .filter(|_| owner == Owner::AllMasters)
        {
            assert_eq!(
                shared.moved.get(lost).map(PathBuf::as_path),
                Some(path),
                "{usual:?}"
            );
        }
    });
}

#[test]
fn restore_misses_a_moved_file_and_finds_it_in_the_backup() {
    for_each_moved(|master, [usual, path], owner, _| {
        assert_eq!(master.lost_for_restore(), BTreeSet::new(), "{usual:?}");
        let saved = master.backup();
        let signers = saved_signers(&saved);
        assert_eq!(signers.len(), 3, "{usual:?}");
        for half in signers.iter().flat_map(|(_, halves)| halves) {
            let place = saved.place_of(half);
            assert!(
                saved.file(place).is_some() && is_signers_file(&saved, place),
                "{usual:?}"
            );
        }
        assert!(
            saved
                .file(saved.place_of(KUBELET_CONFIG.as_ref()))
                .is_some(),
            "{usual:?}"
        );
        files::remove(master.node.path(path)).unwrap();
        // `node repair` brings the kubelet's configuration back, and other pods are the operator's.
        let is_put_back = owner != Owner::OtherPod && usual != Path::new(KUBELET_CONFIG);
        let expected = BTreeSet::from_iter(is_put_back.then(|| path.to_owned()));
        assert_eq!(master.lost_for_restore(), expected, "{usual:?}");
    });
}

#[test]
fn a_pod_that_mounts_admin_conf_restarts_when_that_changes() {
    let master = Written::of(&Master::new());
    let found = master.certificates();
    let admin = found
        .files
        .iter()
        .find(|it| it.path.ends_with("admin.conf"));
    assert_eq!(admin.unwrap().readers, ["vip"]);
    assert!(
        found
            .other_pods
            .contains_key(&(master.node.name.clone(), "vip"))
    );
    // kubeadm issues that file again, so no backup has it.
    let saved = master.backup();
    assert!(saved.file("/etc/kubernetes/admin.conf").is_none() && saved.moved.is_empty());
    let own = saved.file("/etc/vip/settings.yaml").unwrap();
    assert_eq!(own.purpose, FilePurpose::Model);
}

#[test]
fn a_manifest_with_another_name_is_in_the_backup() {
    let (usual, path) = (
        "/etc/kubernetes/manifests/kube-apiserver.yaml",
        "/etc/kubernetes/manifests/api.yaml",
    );
    let mut master = Master::new();
    master.rename(usual, path);
    let saved = Written::of(&master).backup();
    assert!(
        saved.missing.is_empty() && saved.file(path).is_some(),
        "{saved:?}"
    );
    assert_eq!(saved.place_of(usual.as_ref()), Path::new(path));
}
