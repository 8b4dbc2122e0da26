//! Lets masters and members lose files, and kills the repair after every step.
//!
//! The simulator keeps whole disks. A run sees only the paths that its planner has asked about.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock};

use etcdha_examples::{inventory, name, setup_of, spec_of, view};
use etcdha_formats::snapshot::saved_files::Origin;
use etcdha_inventory::backup_files::{ETCD_MANIFEST, OpenedFiles};
use etcdha_inventory::host_files::{HostFiles, NamedMemberFiles, Presence};
use etcdha_inventory::needed_files::NeededFiles;
use etcdha_inventory::needed_files::kubeadm::KUBECONFIGS;
use etcdha_inventory::remains::{
    MasterRemains, MemberData, MemberRemains, Remains, RunningProgram, StartFiles,
};
use etcdha_inventory::repairing::{
    self, CaFile, MasterFiles, MemberProcess, MemberWithData, NoStartFiles, Repairing,
};
use etcdha_inventory::{EtcdSetup, Fact, Inventory};
use etcdha_manifest::kubeadm::component::{Component, ComponentPod};
use etcdha_model::systemd::ServiceFile;
use etcdha_model::{MemberId, NodeName, Refusal, Role, Topology};
use etcdha_steps::{Action, Plan, PutFiles, Step, Transient};

use super::master_files::{
    Contents, KEYS, OF_ETCD, PKI, SHARED, backup, contents, examined, facts_of, in_pki, listed,
    signer,
};
use crate::commands::restore::lost_files::{Phase, Repair, RepairRequest, paths_to_examine};
use crate::loss::lost_files::{Losses, RepairScope};
use crate::simulator::Simulator;

/// A healthy host. Its manifests are parsed only once.
struct Original {
    files: Contents,
    pods: Vec<ComponentPod>,
    setup: EtcdSetup,
}

static ORIGINALS: LazyLock<[Original; 3]> = LazyLock::new(|| {
    [1, 2, 3].map(|number| {
        let files = contents(number);
        let pod = |it: Component| {
            ComponentPod::parse(it, files[Path::new(&it.manifest())].as_bytes()).unwrap()
        };
        Original {
            pods: Component::ALL.map(pod).into(),
            setup: setup_of(&files[Path::new(ETCD_MANIFEST)]),
            files,
        }
    })
});

#[derive(Clone, Copy, Debug)]
enum Loss {
    /// Everything below this path is deleted.
    Deleted(&'static str),
    Emptied(&'static str),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Program {
    Runs,
    /// It runs, but still sees the deleted directory of certificates.
    Outdated,
    Stopped,
}

#[derive(Clone)]
struct World {
    simulator: Simulator,
    topology: Topology,
    backup: Option<Arc<OpenedFiles>>,
    programs: BTreeMap<(usize, &'static str), Program>,
    /// The plan of a run that was killed.
    unfinished: Option<Plan>,
}

impl World {
    fn new(topology: Topology, loss: Loss, damaged_hosts: usize, has_backup: bool) -> Self {
        let mut spec = spec_of(3);
        spec.topology = topology;
        let is_stacked = topology == Topology::Stacked;
        spec.etcd.static_pod |= !is_stacked;
        for member in spec.members.iter_mut().filter(|_| !is_stacked) {
            member.roles = [Role::Etcd].into();
        }
        let origin = if is_stacked {
            Origin::Master
        } else {
            Origin::Etcd
        };
        let mut world = Self {
            simulator: Simulator::new(inventory(&spec, view(&[]), etcdha_examples::POD)),
            topology,
            backup: has_backup.then(|| backup(&[(origin, contents(1))])),
            programs: BTreeMap::new(),
            unfinished: None,
        };
        for (index, original) in ORIGINALS.iter().enumerate() {
            let mut disk = HostFiles::default();
            disk.files.extend(
                original
                    .files
                    .iter()
                    .map(|(path, text)| (path.clone(), facts_of(text))),
            );
            let mut state = Program::Runs;
            match loss {
                _ if index >= damaged_hosts => {}
                Loss::Deleted(top) => {
                    disk.files.retain(|path, _| !path.starts_with(top));
                    if Path::new(PKI).starts_with(top) {
                        state = Program::Outdated;
                    }
                }
                Loss::Emptied(path) => drop(disk.files.insert(path.into(), facts_of(""))),
            }
            world.simulator.inventory.hosts[index].files = Fact::Known(disk);
            let components = Component::ALL
                .map(Component::name)
                .into_iter()
                .filter(|_| is_stacked);
            for program in components.chain(["etcd"]) {
                let runs = world.has(index, manifest_of(program));
                world.programs.insert(
                    (index, program),
                    if runs { state } else { Program::Stopped },
                );
            }
        }
        world
    }

    fn disk(&self, index: usize) -> &HostFiles {
        self.simulator.inventory.hosts[index].files.known().unwrap()
    }

    fn presence(&self, index: usize, path: &Path) -> Result<Presence, ()> {
        Ok(self
            .disk(index)
            .files
            .get(path)
            .map_or(Presence::Missing, |file| file.presence))
    }

    fn has(&self, index: usize, path: impl AsRef<Path>) -> bool {
        self.presence(index, path.as_ref()) == Ok(Presence::FileWithContent)
    }

    /// Returns the files that a program can't start without, and that its host lacks.
    fn lacking(&self, index: usize, program: &str) -> BTreeSet<PathBuf> {
        let original = &ORIGINALS[index];
        let presence = |path: &Path| self.presence(index, path);
        match original
            .pods
            .iter()
            .find(|pod| pod.component().name() == program)
        {
            Some(pod) => NeededFiles::of_pods(std::slice::from_ref(pod))
                .lost(|_| true, presence)
                .unwrap(),
            None => NamedMemberFiles::of(&original.setup)
                .lost(presence)
                .unwrap()
                .all(),
        }
    }

    fn master_remains(&self, index: usize) -> MasterRemains {
        let mut master = MasterRemains {
            has_kubelet: true,
            certificates_dir: PKI.into(),
            ..MasterRemains::default()
        };
        for pod in &ORIGINALS[index].pods {
            if self.has(index, pod.component().manifest()) {
                master
                    .lost_files
                    .extend(self.lacking(index, pod.component().name()));
                master.pods.push(pod.clone());
            } else {
                master.lost_manifests.push(pod.component());
            }
        }
        let has_kubeconfig_of_pod = KUBECONFIGS[1..3]
            .iter()
            .any(|(_, path)| self.has(index, path));
        master.has_control_plane = !master.pods.is_empty() || has_kubeconfig_of_pod;
        let kubeconfigs = KUBECONFIGS.map(|(_, path)| PathBuf::from(path));
        master.lost_files.extend(
            kubeconfigs
                .into_iter()
                .filter(|path| !self.has(index, path)),
        );
        for ((host, program), state) in &self.programs {
            if *host == index && *state != Program::Stopped {
                master.programs.push(RunningProgram {
                    name: (*program).to_owned(),
                    deleted_mounts: Vec::from_iter(
                        (*state == Program::Outdated).then(|| PKI.into()),
                    ),
                });
            }
        }
        master
    }

    fn master_files(&self, index: usize) -> MasterFiles {
        let mut left = ORIGINALS[index].files.clone();
        left.retain(|path, _| self.has(index, path));
        let has_kubeconfig = KUBECONFIGS.iter().any(|(_, path)| self.has(index, path));
        MasterFiles {
            listed: listed(index as u64 + 1, &left),
            descriptions: left
                .into_iter()
                .map(|(path, text)| (path, text.into_bytes()))
                .collect(),
            trusted_signers: Vec::from_iter(has_kubeconfig.then(signer)),
            kubelet_certificate: Some(KEYS.kubelet.clone()),
        }
    }

    fn external_member(&self, index: usize, remains: &MemberRemains) -> MemberWithData {
        let original = &ORIGINALS[index];
        let has_model = (0..3).any(|peer| self.has(peer, ETCD_MANIFEST));
        let manifest = ServiceFile {
            path: ETCD_MANIFEST.into(),
            mode: 0o600,
            text: original.files[Path::new(ETCD_MANIFEST)].clone().into(),
        };
        let start = repairing::StartFiles {
            setup: original.setup.clone(),
            lost: Vec::from_iter((!self.has(index, ETCD_MANIFEST)).then_some(manifest)),
            uses_backup: !has_model,
        };
        let state = self.programs[&(index, "etcd")];
        MemberWithData {
            start: if has_model || self.backup.is_some() {
                Ok(start)
            } else {
                Err(NoStartFiles::NoModel)
            },
            found: Vec::new(),
            owner: remains.owner,
            stored: None,
            process: (state != Program::Stopped).then(|| MemberProcess {
                deleted_mounts: Vec::from_iter((state == Program::Outdated).then(|| PKI.into())),
                ..MemberProcess::default()
            }),
            account: None,
            whole_lists: BTreeSet::new(),
        }
    }

    /// Returns what the collector would find, apart from the examined paths.
    fn observe(&self) -> (Inventory, Repairing) {
        let mut seen = self.simulator.inventory.clone();
        let cluster = view(&[]).cluster_id;
        let ca_on = |holder: usize| {
            ["etcd/ca.crt", "etcd/ca.key"]
                .map(in_pki)
                .map(|path| CaFile {
                    has_content: self.has(holder, &path),
                    on_node: Some((name(holder as u64 + 1), path.clone())),
                    shown: path,
                })
        };
        let holder = (0..3).find(|index| self.has(*index, in_pki("etcd/ca.key")));
        let mut facts = Repairing {
            named_ca: ca_on(0),
            ca_in_use: ca_on(holder.unwrap_or(0)),
            ..Repairing::default()
        };
        for (index, host) in seen.hosts.iter_mut().enumerate() {
            let has_manifest = self.has(index, ETCD_MANIFEST);
            let owner = (MemberId(index as u64 + 1), cluster);
            let member = MemberRemains {
                start_files: if has_manifest {
                    StartFiles::Present
                } else {
                    StartFiles::Missing
                },
                lost_files: if has_manifest {
                    self.lacking(index, "etcd")
                } else {
                    BTreeSet::new()
                },
                data: MemberData::Intact,
                owner: Some(owner),
                is_controlled: true,
                ..MemberRemains::default()
            };
            let mut remains = Remains::default();
            if self.topology == Topology::Stacked {
                remains.master = Some(self.master_remains(index));
                facts
                    .masters
                    .insert(host.name.clone(), self.master_files(index));
            } else {
                facts
                    .members
                    .insert(host.name.clone(), self.external_member(index, &member));
            }
            remains.member = Some(member);
            host.remains = Fact::Known(remains);
            host.setup = if has_manifest {
                Fact::Known(ORIGINALS[index].setup.clone())
            } else {
                Fact::Absent
            };
            host.log_owner = Fact::Known(owner);
        }
        (seen, facts)
    }

    fn examine(&self, paths: &BTreeMap<NodeName, BTreeSet<PathBuf>>) -> Inventory {
        let (mut seen, _) = self.observe();
        for host in &mut seen.hosts {
            let disk = host.files.known().zip(paths.get(&host.name));
            host.files = disk.map_or(Fact::NotCollected, |(disk, paths)| {
                Fact::Known(examined(disk, paths))
            });
        }
        seen
    }

    /// Stands in for `certs gen`, which writes the files that a node lacks.
    fn certificates(&self, node: &NodeName) -> Vec<Step> {
        let index = index_of(node.as_str());
        let pairs = OF_ETCD
            .iter()
            .flat_map(|pair| ["key", "crt"].map(|it| in_pki(pair).with_extension(it)));
        let lacking = [in_pki("etcd/ca.crt")]
            .into_iter()
            .chain(pairs)
            .filter(|path| !self.has(index, path));
        let file = |path: PathBuf| etcdha_steps::FileToPut {
            contents: ORIGINALS[index].files[&path].clone().into_bytes().into(),
            mode: 0o600,
            path,
        };
        let put = PutFiles::new("certificates", lacking.map(file).collect());
        vec![Step::new(node, Action::PutFiles(put))]
    }

    /// Runs the repair, and shows the world to `after_step` after each step. Returns their number.
    fn repair(&mut self, after_step: &dyn Fn(&Self)) -> Result<usize, Refusal> {
        let (seen, facts) = self.observe();
        let scope = RepairScope {
            is_demanded: true,
            unfinished: self.unfinished.as_ref(),
            is_continued: self.unfinished.is_some(),
        };
        let request = RepairRequest {
            spec: seen.declared.clone().unwrap(),
            losses: Losses::of(&seen, scope)?,
            backup: self.backup.clone(),
            saved_cluster: Some(view(&[]).cluster_id),
            wait_seconds: 60,
        };
        let paths = paths_to_examine(&request, &facts)?;
        let seen = self.examine(&paths);
        let repair = Repair::new(request, &seen, &facts)?;
        let models = repair.kubeadm_models(&seen)?;
        let kubeadm = models
            .into_iter()
            .map(|model| (model.member.name, Transient::default()))
            .collect();
        self.unfinished = Some(Plan {
            steps: repair.start(&seen)?,
            ..Plan::default()
        });
        let mut count = 0;
        // From here on, a refusal would leave the hosts half repaired.
        for phase in Phase::ALL {
            let now = self.examine(&paths);
            repair.ensure_ready_for(phase, &now).unwrap();
            let steps = match phase {
                Phase::SharedFiles => repair.shared_files(&now).unwrap(),
                Phase::EtcdCertificates => repair
                    .uncertified(&now)
                    .unwrap()
                    .iter()
                    .flat_map(|node| self.certificates(node))
                    .collect(),
                Phase::OwnFiles => repair.own_files(&now, &kubeadm).unwrap(),
                Phase::Start => repair.start(&now).unwrap(),
            };
            for step in &steps {
                self.apply(step);
                count += 1;
                after_step(self);
            }
        }
        self.unfinished = None;
        Ok(count)
    }

    fn apply(&mut self, step: &Step) {
        let index = index_of(step.on.name());
        let written = match &step.action {
            Action::PutFiles(put) => put.paths.clone(),
            Action::CopyFromMaster(copy) => {
                assert!(
                    copy.paths
                        .iter()
                        .all(|path| self.has(index_of(copy.from.as_str()), path)),
                    "a lost file is copied"
                );
                copy.paths.clone()
            }
            Action::WriteFile(file) => vec![file.path.clone()],
            Action::RemoveFile(file) => vec![file.path.clone()],
            Action::KubeadmWrite(_) => {
                assert!(
                    SHARED[..6].iter().all(|name| self.has(index, in_pki(name))),
                    "kubeadm makes a new CA"
                );
                Vec::new()
            }
            Action::RestartProgram(restart) if restart.program != "kubelet" => {
                let program = restart.program.as_str();
                assert_eq!(
                    self.lacking(index, program),
                    BTreeSet::new(),
                    "{program} is ended, and can't start again"
                );
                let mut programs = self.programs.iter_mut();
                *programs
                    .find(|(key, _)| **key == (index, program))
                    .unwrap()
                    .1 = Program::Stopped;
                Vec::new()
            }
            Action::RestartProgram(_) => {
                assert!(!self.disk(index).lacks_systemd, "systemctl does not exist");
                Vec::new()
            }
            _ => Vec::new(),
        };
        assert!(
            written.iter().all(|path| !self.has(index, path)),
            "{} replaces a file",
            step.action
        );
        self.simulator.apply(step);
        // The kubelet starts every pod that has its files.
        for ((index, program), state) in self.programs.clone() {
            if state == Program::Stopped
                && self.has(index, manifest_of(program))
                && self.lacking(index, program).is_empty()
            {
                self.programs.insert((index, program), Program::Runs);
            }
        }
    }

    fn check_end(&self) {
        for ((index, program), state) in &self.programs {
            assert_eq!(*state, Program::Runs, "{program} on host {index}");
            assert_eq!(
                self.lacking(*index, program),
                BTreeSet::new(),
                "{program} on host {index} can't restart"
            );
        }
        for (index, original) in ORIGINALS.iter().enumerate() {
            for path in SHARED
                .map(in_pki)
                .iter()
                .filter(|path| self.has(index, path))
            {
                assert_eq!(
                    self.disk(index).files[path].sha256,
                    facts_of(&original.files[path]).sha256,
                    "{path:?} has changed"
                );
            }
            if self.topology == Topology::Stacked {
                let lost =
                    Vec::from_iter(original.files.keys().filter(|path| !self.has(index, path)));
                assert!(lost.is_empty(), "host {index} stays without {lost:?}");
            }
        }
    }
}

fn index_of(node: &str) -> usize {
    node[1..].parse::<usize>().unwrap() - 1
}

fn manifest_of(program: &str) -> String {
    format!("/etc/kubernetes/manifests/{program}.yaml")
}

fn interrupt_everywhere(topology: Topology, losses: &[Loss]) {
    for loss in losses {
        for (damaged_hosts, has_backup) in [(1, false), (3, true)] {
            let case = format!("{loss:?} on {damaged_hosts} hosts");
            println!("{case}");
            let finish = |killed: &World| {
                let mut next = killed.clone();
                next.repair(&|_| {})
                    .unwrap_or_else(|refusal| panic!("{case}: {refusal:?}"));
                next.check_end();
            };
            let mut world = World::new(topology, *loss, damaged_hosts, has_backup);
            assert!(world.repair(&finish).unwrap() > 0, "{case}");
            world.check_end();
            assert_eq!(world.repair(&|_| {}), Ok(0), "{case}");
        }
        // Without any source, the repair either needs none or refuses before its first step.
        let mut world = World::new(topology, *loss, 3, false);
        if world.repair(&|_| {}).is_ok() {
            world.check_end();
        }
    }
}

#[test]
fn masters_that_have_lost_everything_but_their_data_get_it_back_wherever_the_repair_is_killed() {
    interrupt_everywhere(Topology::Stacked, &[Loss::Deleted("/etc/kubernetes")]);
}

#[test]
fn masters_that_have_lost_a_directory_get_it_back_wherever_the_repair_is_killed() {
    let directories = [PKI, "/etc/kubernetes/pki/etcd", "/etc/kubernetes/manifests"];
    interrupt_everywhere(Topology::Stacked, &directories.map(Loss::Deleted));
}

#[test]
fn masters_that_have_lost_one_file_get_it_back_wherever_the_repair_is_killed() {
    let losses = [
        Loss::Deleted("/etc/kubernetes/pki/sa.key"),
        Loss::Emptied("/etc/kubernetes/pki/apiserver.key"),
        Loss::Emptied("/etc/kubernetes/pki/etcd/peer.crt"),
        Loss::Deleted("/etc/kubernetes/kubelet.conf"),
    ];
    interrupt_everywhere(Topology::Stacked, &losses);
}

#[test]
fn external_members_get_their_files_back_wherever_the_repair_is_killed() {
    let losses = [
        Loss::Deleted("/etc/kubernetes"),
        Loss::Deleted(PKI),
        Loss::Deleted(ETCD_MANIFEST),
        Loss::Emptied("/etc/kubernetes/pki/etcd/server.key"),
    ];
    interrupt_everywhere(Topology::External, &losses);
}

#[test]
fn hosts_without_systemd_get_their_files_back_too() {
    for topology in [Topology::Stacked, Topology::External] {
        let mut world = World::new(topology, Loss::Deleted(PKI), 3, true);
        for host in &mut world.simulator.inventory.hosts {
            host.files.known_mut().unwrap().lacks_systemd = true;
        }
        assert!(world.repair(&|_| {}).unwrap() > 0);
        world.check_end();
    }
}
