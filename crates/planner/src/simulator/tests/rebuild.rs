//! Kills a rebuild after every step, up to its first apiserver. `apply.rs` has the rest.

use std::collections::BTreeSet;

use etcdha_examples::{POD, inventory, name, spec_of, view};
use etcdha_formats::snapshot::restore::SnapshotSummary;
use etcdha_formats::snapshot::saved_files::Origin;
use etcdha_inventory::backup_files::ETCD_MANIFEST;
use etcdha_inventory::host_files::HostFiles;
use etcdha_inventory::nodes::EtcdHost;
use etcdha_inventory::rebuilding::{
    FirstMaster, KeptData, KeptMaster, MemberDirectories, Rebuilding, RestoredNodes,
};
use etcdha_inventory::remains::{Installation, MasterRemains, MemberData, MemberRemains, Remains};
use etcdha_inventory::repairing::CaFile;
use etcdha_inventory::restoring::{
    BackupDetails, Digest, MemberTarget, ObservedDir, ObservedSnapshot, Occupancy,
};
use etcdha_inventory::{Fact, Inventory};
use etcdha_manifest::kubeadm::component::{Component, ComponentPod};
use etcdha_model::host::Account;
use etcdha_model::{
    ClusterId, ClusterSpec, ExtraArg, MemberId, MemberSpec, Refusal, Role, Topology,
};
use etcdha_steps::{Action, InitFiles, OwnerIds, Step, Transient};
use jiff::SignedDuration;

use super::master_files::{SHARED, backup, contents, examined, facts_of, in_pki, listed};
use crate::commands::apply::clients::api_of;
use crate::commands::apply::create::first_member;
use crate::commands::apply::tests::listed as listed_node;
use crate::commands::restore::choice::{Goal, Intent, Procedure};
use crate::commands::restore::rebuild::{
    ClusterFileContents, FilesFrom, Lost, Rebuild, RebuildRequest, check_backup, decide, place_ca,
    restored_members, target,
};
use crate::simulator::Simulator;

const SHA256: &str = "0123456789abcdef0123";
const REVISION: i64 = 500;
const DATABASE_BYTES: u64 = 1 << 20;
const OLD_CLUSTER: ClusterId = ClusterId(7);

/// What is lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Case {
    StackedMasters,
    MastersAndExternalEtcd,
    OnlyMasters,
    OnlyExternalEtcd,
    PlainEtcd,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Hazard {
    None,
    SmallQuota,
    /// The first master has the CA of another cluster.
    OtherCa,
    /// The first member still has data.
    DataLeft,
    /// The external etcd that is kept has begun again on empty disks.
    EmptiedEtcd,
    /// The backup lacks the key of the service accounts.
    IncompleteBackup,
}

#[derive(Clone)]
struct World {
    case: Case,
    hazard: Hazard,
    simulator: Simulator<Rebuilding>,
    /// The masters whose apiservers have restarted since etcd got its data.
    reconnected: BTreeSet<String>,
}

fn spec(case: Case, hazard: Hazard) -> ClusterSpec {
    let mut spec = spec_of(3);
    if case != Case::StackedMasters {
        spec.topology = Topology::External;
        for member in &mut spec.members {
            member.roles = [Role::Etcd].into();
        }
    }
    if !matches!(case, Case::StackedMasters | Case::PlainEtcd) {
        let mut master = MemberSpec::new(name(4), [10, 0, 0, 14].into(), spec.topology);
        master.roles = [Role::ControlPlane].into();
        spec.members.push(master);
    }
    if hazard == Hazard::SmallQuota {
        spec.etcd.extra_args.push(ExtraArg {
            name: "quota-backend-bytes".to_owned(),
            value: "1024".to_owned(),
        });
    }
    spec
}

fn snapshot() -> ObservedSnapshot {
    ObservedSnapshot {
        summary: SnapshotSummary {
            revision: REVISION,
            used_bytes: DATABASE_BYTES,
            ..SnapshotSummary::default()
        },
        digest: Digest::Valid,
        sha256: SHA256.to_owned(),
    }
}

fn directories(has_data: bool) -> MemberDirectories {
    let root = OwnerIds { uid: 0, gid: 0 };
    MemberDirectories {
        target: MemberTarget {
            snapshot: Ok(snapshot()),
            data_dir: ObservedDir {
                path: "/var/lib/etcd".into(),
                occupancy: if has_data {
                    Occupancy::Member(MemberId(1))
                } else {
                    Occupancy::Empty
                },
                found: None,
                free_bytes: 1 << 30,
                device: 1,
            },
            wal_dir: None,
            owner: Ok(root),
            writer: root,
        },
        cluster: has_data.then_some(OLD_CLUSTER),
    }
}

/// Returns the facts about the first master, which is either kept or has yet to be set up.
fn add_master(facts: &mut Rebuilding, spec: &ClusterSpec, first: &MemberSpec) {
    let files = contents(1);
    let manifest = files[std::path::Path::new(&Component::Apiserver.manifest())].clone();
    let kept = KeptMaster {
        apiserver: ComponentPod::parse(Component::Apiserver, manifest.as_bytes()).unwrap(),
        manifest: manifest.into(),
        listed: listed(1, &files),
        etcd_signer: None,
        other_servers: Vec::new(),
    };
    facts.kept_masters.insert(first.name.clone(), kept);
    facts.first_master = Some(FirstMaster {
        certificates_dir: in_pki(""),
        files: Transient::new(InitFiles {
            joint: None,
            config: String::new(),
            etcd: first_member(spec, first).unwrap(),
            patches: Vec::new(),
        }),
    });
    facts.nodes = Some(RestoredNodes {
        first: first.name.clone(),
        api: api_of(spec, first, &first.name),
        listed: vec![
            listed_node(first.name.as_str(), false),
            listed_node("old1", true),
            listed_node("old2", true),
            listed_node("w1", false),
        ],
        model: serde_json::Value::Null,
    });
}

impl World {
    fn new(case: Case, hazard: Hazard) -> Self {
        let spec = spec(case, hazard);
        let mut start = inventory(&spec, view(&[]), POD);
        start.etcd = Fact::NotCollected;
        start.operator.files = Fact::Known(HostFiles::default());
        let mut facts = Rebuilding::new(snapshot());
        let first_master = spec.control_planes().next();
        for ((number, member), host) in (1..).zip(&spec.members).zip(&mut start.hosts) {
            let has_data = case == Case::OnlyMasters || (hazard == Hazard::DataLeft && number == 1);
            let mut remains = Remains::default();
            let mut disk = HostFiles::default();
            if member.roles.contains(&Role::Etcd) {
                remains.member = Some(MemberRemains {
                    data: if has_data {
                        MemberData::Intact
                    } else {
                        MemberData::Empty
                    },
                    owner: has_data.then_some((MemberId(number), OLD_CLUSTER)),
                    ..MemberRemains::default()
                });
                if restored_members(&spec).contains(&member) {
                    facts
                        .members
                        .insert(member.name.clone(), directories(has_data));
                    facts
                        .backup_dirs
                        .insert(member.name.clone(), "/backups".into());
                }
                facts
                    .external
                    .extend((spec.topology == Topology::External).then(|| EtcdHost {
                        member: member.clone(),
                        has_data,
                        has_member: has_data,
                        unit: None,
                        environment: None,
                        account: Some(Account { uid: 0, gid: 0 }),
                        has_binary: true,
                        has_systemd: true,
                        preparations: Vec::new(),
                    }));
            }
            if member.roles.contains(&Role::ControlPlane) {
                let installation = if case == Case::OnlyExternalEtcd {
                    Installation::Finished
                } else {
                    Installation::Bare
                };
                remains.master = Some(MasterRemains {
                    installation,
                    ..MasterRemains::default()
                });
            }
            if hazard == Hazard::OtherCa && Some(member) == first_master {
                disk.files.insert(in_pki("ca.crt"), facts_of("another CA"));
            }
            host.remains = Fact::Known(remains);
            host.files = Fact::Known(disk);
        }
        if let Some(first) = first_master {
            add_master(&mut facts, &spec, first);
        }
        facts.kept_data = Some(match hazard {
            Hazard::EmptiedEtcd => KeptData {
                revision: 1,
                keys: 0,
            },
            _ => KeptData {
                revision: REVISION + 10,
                keys: 300,
            },
        });
        Self {
            case,
            hazard,
            simulator: Simulator::with(start, facts),
            reconnected: BTreeSet::new(),
        }
    }

    fn spec(&self) -> &ClusterSpec {
        self.simulator.inventory.declared.as_ref().unwrap()
    }

    fn facts(&self) -> &Rebuilding {
        &self.simulator.facts
    }

    fn member(&self, member: &MemberSpec) -> &MemberRemains {
        let host = self.simulator.inventory.host(&member.name).unwrap();
        host.remains.known().unwrap().member.as_ref().unwrap()
    }

    fn request(&self, lost: Lost) -> Result<RebuildRequest, Refusal> {
        let mut of_master = contents(1);
        let mut hosts = Vec::new();
        if self.case != Case::StackedMasters {
            hosts.push((Origin::Etcd, contents(1)));
            of_master.remove(std::path::Path::new(ETCD_MANIFEST));
        }
        hosts.extend((self.case != Case::PlainEtcd).then_some((Origin::Master, of_master)));
        let mut files = backup(&hosts);
        if let Some(master) = std::sync::Arc::get_mut(&mut files)
            .unwrap()
            .saved
            .hosts
            .get_mut(&Origin::Master)
            && self.hazard == Hazard::IncompleteBackup
        {
            master.files.retain(|file| file.path != in_pki("sa.key"));
            master.missing.push("sa.key".to_owned());
        }
        let mut request = RebuildRequest {
            spec: self.spec().clone(),
            cluster_file: ClusterFileContents {
                text: self.spec().render(),
                on_disk: None,
            },
            cluster_file_path: "/etcdha.yaml".into(),
            lost,
            snapshot: "backup.db".into(),
            details: BackupDetails::default(),
            backup: files,
            files_from: FilesFrom::Backup,
            skip_hash_check: false,
            allow_newer: false,
            wait_seconds: 60,
            old_master: None,
            ca_place: None,
        };
        request.adopt_old_master()?;
        request.add_member_flags()?;
        request.ca_place = place_ca(&request, <[CaFile; 2]>::default());
        Ok(request)
    }

    /// Returns the inventory with only those paths that the planner has asked about.
    fn examine(&self, request: &RebuildRequest) -> Inventory {
        let paths = request.paths_to_examine(self.facts());
        let mut seen = self.simulator.inventory.clone();
        for host in &mut seen.hosts {
            let disk = host.files.known().zip(paths.on_hosts.get(&host.name));
            host.files = disk.map_or(Fact::NotCollected, |(disk, paths)| {
                Fact::Known(examined(disk, paths))
            });
        }
        seen
    }

    /// Runs the rebuild, and shows the world to `after_step` after each step. Returns their number, or
    /// `None` if `restore` does something else with these hosts.
    fn rebuild(
        &mut self,
        unfinished: Option<Procedure>,
        after_step: &dyn Fn(&Self),
    ) -> Result<Option<usize>, Refusal> {
        // The first revision depends on the clock.
        self.simulator.inventory.collected_at += SignedDuration::from_mins(1);
        let intent = Intent {
            goal: Goal::Latest,
            without: Vec::new(),
            replace_running: false,
            unfinished,
        };
        let found = target(&self.simulator.inventory, &intent, Some(SHA256));
        let Some(lost) = decide(found, true, false)? else {
            return Ok(None);
        };
        if lost.rebuilt_from().is_some() {
            return Ok(Some(0));
        }
        let request = self.request(lost)?;
        let seen = self.examine(&request);
        check_backup(&request, &seen, self.facts())?;
        let rebuild = Rebuild::new(request, &seen, self.facts())?;
        for phase in rebuild.phases() {
            rebuild.plan(phase, &seen, self.facts())?;
        }
        let mut count = 0;
        // From here on, a refusal would leave the hosts half rebuilt.
        for phase in rebuild.phases() {
            for step in &rebuild
                .plan(phase, &self.examine(&rebuild.request), self.facts())
                .unwrap()
                .steps
            {
                self.check(step);
                self.simulator.apply(step);
                count += 1;
                after_step(self);
            }
        }
        Ok(Some(count))
    }

    fn check_data(&self) {
        let members = restored_members(self.spec());
        let clusters = BTreeSet::from_iter(
            members
                .iter()
                .map(|it| self.member(it).owner.map(|(_, cluster)| cluster)),
        );
        assert!(
            clusters.len() == 1 && !clusters.contains(&None),
            "the members have other data than each other, or none"
        );
    }

    fn check(&mut self, step: &Step) {
        let own = self
            .spec()
            .members
            .iter()
            .find(|member| step.on == (&member.name).into());
        match &step.action {
            Action::RestoreDataDir(restore) => {
                assert_eq!(
                    self.member(own.unwrap()).data,
                    MemberData::Empty,
                    "data is replaced"
                );
                assert!(
                    restore.first_revision > Some(REVISION),
                    "watchers would miss the restore"
                );
                let mut quotas = self
                    .spec()
                    .etcd
                    .extra_args
                    .iter()
                    .filter(|it| it.name == "quota-backend-bytes");
                assert!(
                    quotas.all(|it| DATABASE_BYTES < it.value.parse().unwrap()),
                    "a database exceeds its quota"
                );
            }
            Action::SetService(_) => self.check_data(),
            Action::KubeadmInit(_) => {
                self.check_data();
                let is_kept = self.case == Case::OnlyMasters;
                assert!(
                    !is_kept || self.facts().kept_data.unwrap().revision >= REVISION,
                    "the kubelets see an empty cluster"
                );
                let disk = self
                    .simulator
                    .inventory
                    .host(&own.unwrap().name)
                    .unwrap()
                    .files
                    .known()
                    .unwrap();
                for path in SHARED[..6].iter().copied().map(in_pki) {
                    let found = disk.files.get(&path).and_then(|file| file.sha256.clone());
                    assert_eq!(
                        found,
                        facts_of(&contents(1)[&path]).sha256,
                        "{path:?} is not the old cluster's"
                    );
                }
            }
            Action::WaitApi(_) => {
                assert!(
                    self.spec().etcd_members().all(|it| self.member(it).runs),
                    "an apiserver has no etcd"
                );
                self.reconnected.insert(step.on.to_string());
            }
            Action::DeleteNode(delete) => {
                assert!(delete.name.starts_with("old"), "a Node in use is deleted");
            }
            _ => {}
        }
    }

    fn check_end(&self) {
        self.check_data();
        let members = restored_members(self.spec());
        let is_kept = self.case == Case::OnlyMasters;
        assert!(
            members.iter().all(|it| is_kept || self.member(it).runs),
            "a member is left stopped"
        );
        assert_eq!(
            self.member(members[0]).owner.unwrap().1 == OLD_CLUSTER,
            is_kept
        );
        if self.case == Case::OnlyExternalEtcd {
            assert!(
                self.reconnected.contains("m4"),
                "an apiserver keeps its cache"
            );
        } else if let Some(nodes) = &self.facts().nodes {
            let masters = nodes.listed.iter().filter(|node| node.is_control_plane);
            assert_eq!(
                Vec::from_iter(masters.map(|node| node.name.as_str())),
                [nodes.first.as_str()]
            );
        }
    }
}

fn finish(killed: &World) {
    // The receipt is lost if another operator continues.
    for unfinished in [Some(Procedure::Rebuild), None] {
        let mut next = killed.clone();
        let count = next.rebuild(unfinished, &|_| {}).unwrap();
        assert!(
            count.is_some() || unfinished.is_none(),
            "the rebuild is not recognized"
        );
        next.check_end();
    }
}

#[test]
fn a_rebuild_can_be_killed_after_every_step_and_run_again() {
    for case in [
        Case::StackedMasters,
        Case::MastersAndExternalEtcd,
        Case::OnlyMasters,
        Case::OnlyExternalEtcd,
        Case::PlainEtcd,
    ] {
        println!("{case:?}");
        let mut world = World::new(case, Hazard::None);
        let count = world.rebuild(None, &finish).unwrap();
        assert!(count >= Some(8), "{case:?} has {count:?} steps");
        world.check_end();
        assert_eq!(
            world.rebuild(Some(Procedure::Rebuild), &|_| {}),
            Ok(Some(0))
        );
        for hazard in [
            Hazard::SmallQuota,
            Hazard::OtherCa,
            Hazard::DataLeft,
            Hazard::EmptiedEtcd,
            Hazard::IncompleteBackup,
        ] {
            let mut world = World::new(case, hazard);
            if let Ok(Some(_)) = world.rebuild(None, &|_| {}) {
                world.check_end();
            }
        }
    }
}
