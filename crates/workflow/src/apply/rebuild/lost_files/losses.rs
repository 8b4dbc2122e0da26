//! Finds the masters that are set up, and what each of them has lost. Read-only.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use etcdha_formats::snapshot::StoredCluster;
use etcdha_host::files::FileError;
use etcdha_host::node::{DataDirState, Node};
use etcdha_host::{parallel_map, stat};
use etcdha_inventory::{EtcdSetup, MANIFEST_DIR};
use etcdha_manifest::kubeadm::component::{Component, ComponentPod};
use etcdha_model::{ClusterId, MemberId, MemberSpec, NodeName, RefusalId, Topology, some_of};
use etcdha_plan::{KUBELET_CONF, Plan, SET_ASIDE, is_lost};
use etcdha_planner::credentials::ADMIN_CONF;

use super::{data, external};
use crate::apply::ApplyRequest;
use crate::collect::pods::present_and_missing;
use crate::hosts::etcd_setup::read_setup;
use crate::hosts::identity;
use crate::hosts::pod_files::{certificates_dir, lacking_files};
use crate::snapshot::files::{ETCD_MANIFEST, KUBELET_CONFIG};
use crate::{Cluster, Refusal};

/// The kubeconfigs of a master, each with its name among kubeadm's phases.
pub(super) const KUBECONFIGS: [(&str, &str); 4] = [
    ("admin", ADMIN_CONF),
    (
        "controller-manager",
        "/etc/kubernetes/controller-manager.conf",
    ),
    ("scheduler", "/etc/kubernetes/scheduler.conf"),
    ("kubelet", KUBELET_CONF),
];

/// The flags that name the certificates of a member.
const MEMBER_FILES: [&str; 6] = [
    "cert-file",
    "key-file",
    "trusted-ca-file",
    "peer-cert-file",
    "peer-key-file",
    "peer-trusted-ca-file",
];

/// The flags that name further certificates of a member, which `certs gen` does not write.
const OTHER_MEMBER_FILES: [&str; 4] = [
    "client-cert-file",
    "client-key-file",
    "peer-client-cert-file",
    "peer-client-key-file",
];

/// The state of the masters' files.
pub struct Losses {
    /// The masters that have been set up, and still have their data if etcd is stacked.
    pub(super) masters: Vec<Master>,
    /// The members of an external etcd, if they are to be repaired too.
    pub(super) members: Vec<external::Member>,
    /// The number of voting members of a stacked etcd, including those whose hosts are gone.
    pub(super) stacked_voters: usize,
    /// The hosts that could not be read.
    pub(super) unreachable: Vec<NodeName>,
    /// True if an interrupted run is continued, which may not have started the programs yet.
    pub(super) is_continued: bool,
    /// True if the operator has asked for the files, so that even those count that may be absent on
    /// purpose.
    is_demanded: bool,
}

pub(super) struct Master {
    pub(super) member: MemberSpec,
    /// The pods whose manifests it has.
    pub(super) pods: Vec<ComponentPod>,
    pub(super) etcd: Option<EtcdSetup>,
    /// Its member, if etcd is stacked.
    pub(super) stacked: Option<StackedMember>,
    pub(super) lost_manifests: Vec<Component>,
    /// The other files that it lacks, as far as its remaining manifests name them.
    pub(super) lost_files: BTreeSet<PathBuf>,
    /// The programs that still see a directory or a file which was deleted.
    pub(super) outdated: Vec<&'static str>,
    /// True if one of its programs does not run.
    has_stopped_program: bool,
    /// True if a restore has taken its manifests away on purpose.
    has_manifests_aside: bool,
}

/// The member that a master's data belongs to.
#[derive(Clone, Copy)]
pub(super) struct StackedMember {
    id: MemberId,
    cluster: ClusterId,
    role: Role,
}

/// What a member is according to the most advanced database.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    Voter,
    Learner,
    Removed,
}

/// Reads the hosts. `unfinished` is the plan of an earlier run of this command that has not ended.
///
/// # Errors
/// A host that answers can't be read.
pub fn find(
    request: &ApplyRequest,
    is_demanded: bool,
    unfinished: Option<&Plan>,
) -> Result<Losses, FileError> {
    let spec = &request.spec;
    let found = parallel_map(spec.control_planes(), |member| {
        let is_usable = spec.host(member).can_run() && identity::ensure(spec, [member]).is_ok();
        let found = is_usable.then(|| observe(request, member));
        found.ok_or_else(|| member.name.clone())
    });
    let mut losses = Losses {
        masters: Vec::new(),
        members: Vec::new(),
        stacked_voters: spec.etcd_members().count(),
        unreachable: Vec::new(),
        is_continued: request.is_continued,
        is_demanded,
    };
    for found in found {
        match found {
            Ok(master) => losses.masters.extend(master?),
            Err(name) => losses.unreachable.push(name),
        }
    }
    if losses.repaired().next().is_some() && losses.ensure_one_cluster().is_ok() {
        losses.read_roles(spec)?;
    }
    let begun = unfinished.map(Plan::targets).unwrap_or_default();
    let is_included = |member: &&MemberSpec| {
        (is_demanded || unfinished.is_some()) && spec.topology_of(member) == Topology::External
    };
    for (name, found) in parallel_map(spec.etcd_members().filter(is_included), |member| {
        let is_continued = begun.contains(&(&member.name).into());
        (&member.name, external::observe(spec, member, is_continued))
    }) {
        match found? {
            Some(member) => losses.members.push(member),
            None if losses.unreachable.contains(name) => {}
            None => losses.unreachable.push(name.clone()),
        }
    }
    Ok(losses)
}

/// Returns `None` for a host that is bare or has lost its data, and for a worker that has yet to
/// become a master.
fn observe(request: &ApplyRequest, member: &MemberSpec) -> Result<Option<Master>, FileError> {
    let (spec, node) = (&request.spec, request.spec.node(member));
    let is_stacked = spec.topology_of(member) == Topology::Stacked;
    if !stat::exists(node.path(KUBELET_CONFIG))? {
        return Ok(None);
    }
    let (pods, lost_manifests) = present_and_missing(&node)?;
    let mut lost_files = lacking_files(&node, &pods)?;
    let mut has_control_plane = !pods.is_empty();
    for (name, path) in KUBECONFIGS {
        // A pod that is there names its kubeconfig itself.
        let is_own = |component: &Component| component.name().ends_with(name);
        let is_of_pod = Component::ALL.iter().any(is_own);
        if !is_lost(&node, Path::new(path))? {
            has_control_plane |= is_of_pod;
        } else if !is_of_pod || lost_manifests.iter().any(is_own) {
            lost_files.insert(path.into());
        }
    }
    let (mut etcd, mut stacked) = (None, None);
    if is_stacked {
        etcd = read_setup(spec, member, &node)?;
        let declared = spec.data_dir(&member.name);
        let directory = etcd
            .as_ref()
            .map_or(declared, |it| it.data_dir(spec, &member.name));
        if let DataDirState::Member {
            member_id,
            cluster_id,
            ..
        } = node.data_dir(directory)?
        {
            stacked = Some(StackedMember {
                id: member_id,
                cluster: cluster_id,
                role: Role::Voter,
            });
        }
    }
    // Data without a manifest is all that is left if the whole of /etc/kubernetes is gone.
    let has_lost_all = is_stacked && etcd.is_none();
    if (is_stacked && stacked.is_none()) || !(has_control_plane || has_lost_all) {
        return Ok(None);
    }
    if let Some(setup) = &etcd {
        lost_files.extend(lacking_for_member(&node, setup)?.concat());
    }
    let aside = node.backups(&request.add.backup_dir).join(SET_ASIDE);
    let mut master = Master {
        member: member.clone(),
        pods,
        etcd,
        stacked,
        lost_manifests,
        lost_files,
        outdated: Vec::new(),
        has_stopped_program: false,
        has_manifests_aside: !node.manifests(&aside)?.is_empty(),
    };
    // Where nothing is lost, a deleted mount may be a file that somebody has edited.
    let is_any_due = request.is_continued || master.has_certain_loss();
    let pki = certificates_dir(&master.pods);
    let matters = |path: &PathBuf| path.starts_with(&pki) || (is_any_due && !is_kubelets(path));
    for program in master.programs() {
        let processes = node.processes(program)?;
        if processes
            .iter()
            .flat_map(|it| &it.deleted_mounts)
            .any(matters)
        {
            master.outdated.push(program);
        }
        master.has_stopped_program |= processes.is_empty();
    }
    Ok(Some(master))
}

/// Returns true for a mount point that the kubelet or the runtime gives every container.
pub(super) fn is_kubelets(mount_point: &Path) -> bool {
    let managed = ["/dev", "/etc/hosts", "/etc/hostname", "/etc/resolv.conf"];
    managed.iter().any(|it| mount_point.starts_with(it))
}

/// Returns the files that a member's flags name and that its host lacks: first those that `certs gen`
/// writes, then the others.
pub(super) fn lacking_for_member(
    node: &Node,
    setup: &EtcdSetup,
) -> Result<[Vec<PathBuf>; 2], FileError> {
    let mut lacking = [Vec::new(), Vec::new()];
    let named = |flags: &[&str]| {
        BTreeSet::from_iter(
            flags
                .iter()
                .filter_map(|flag| setup.file(flag))
                .map(Path::to_owned),
        )
    };
    let others = &named(&OTHER_MEMBER_FILES) | &setup.shared_files();
    for (paths, lacking) in [named(&MEMBER_FILES), others].into_iter().zip(&mut lacking) {
        for path in paths {
            if !stat::has_content(node.path(&path))? {
                lacking.push(path);
            }
        }
    }
    Ok(lacking)
}

impl Master {
    fn has_role(&self, role: Role) -> bool {
        self.stacked.is_some_and(|member| member.role == role)
    }

    pub(super) fn lacks_etcd_manifest(&self) -> bool {
        self.stacked.is_some() && self.etcd.is_none()
    }

    /// Returns true if one of its programs does not run, or its member accepts no new connections.
    pub(super) fn is_out_of_service(&self) -> bool {
        let named = self
            .etcd
            .iter()
            .flat_map(|it| MEMBER_FILES.map(|flag| it.file(flag)));
        self.lacks_etcd_manifest()
            || self.outdated.contains(&"etcd")
            || self.has_stopped_program
            || named.flatten().any(|path| self.lost_files.contains(path))
    }

    /// The programs of its pods, in the order in which they depend on each other.
    pub(super) fn programs(&self) -> Vec<&'static str> {
        let etcd = self.stacked.map(|_| "etcd").into_iter();
        etcd.chain(Component::ALL.map(Component::name)).collect()
    }

    /// Some operators delete `admin.conf` on purpose, and a master that has neither a component's
    /// manifest nor its kubeconfig may never have run it.
    fn has_certain_loss(&self) -> bool {
        let mut lost = self.lost();
        let mut excused = vec![ADMIN_CONF.to_owned()];
        for (name, kubeconfig) in KUBECONFIGS {
            let manifest = format!("{MANIFEST_DIR}/kube-{name}.yaml");
            let pair = [manifest, kubeconfig.to_owned()];
            if pair.iter().all(|path| lost.contains(path)) {
                excused.extend(pair);
            }
        }
        lost.retain(|path| !excused.contains(path));
        !lost.is_empty()
    }

    /// All paths that it is known to lack.
    fn lost(&self) -> Vec<String> {
        let etcd = self.lacks_etcd_manifest().then(|| ETCD_MANIFEST.to_owned());
        let manifests = self.lost_manifests.iter().map(|it| it.manifest());
        let files = self.lost_files.iter().map(|it| it.display().to_string());
        etcd.into_iter().chain(manifests).chain(files).collect()
    }
}

impl Losses {
    /// Returns true if a master has certainly lost a file. Manifests that a restore has set aside are
    /// not lost.
    pub fn are_certain(&self) -> bool {
        self.repaired().any(Master::has_certain_loss) && !self.has_manifests_aside()
    }

    /// Returns true if an unfinished restore of the data has stopped pods.
    fn has_manifests_aside(&self) -> bool {
        self.masters.iter().any(|it| it.has_manifests_aside)
    }

    /// `is_restoring_data` is true if a receipt shows an unfinished restore of the data.
    ///
    /// # Errors
    /// The masters are not in a state in which files could be put back.
    pub fn ensure_repairable(&self, is_restoring_data: bool) -> Result<(), Refusal> {
        if is_restoring_data || self.has_manifests_aside() {
            let what = "a restore of the data is unfinished";
            let fix = "finish it: etcdha resume; or take it back: etcdha undo";
            return Err(Refusal::new(RefusalId::UnfinishedRun, what, fix));
        }
        if self.masters.is_empty() && !self.members.iter().any(|it| it.has_database) {
            let what = "etcdha can reach and control no master or member that has its data";
            let fix = "if all masters are lost: etcdha restore BACKUP --identity FILE; otherwise \
                       etcdha doctor says what is wrong";
            return Err(Refusal::new(RefusalId::HostUnexpected, what, fix));
        }
        self.ensure_one_cluster()
    }

    /// The masters that get files, or whose programs have to be restarted.
    pub(super) fn repaired(&self) -> impl Iterator<Item = &Master> {
        let current = self.masters.iter().filter(|it| !it.has_role(Role::Removed));
        current.filter(|master| {
            master.has_certain_loss()
                || (self.is_demanded && !master.lost().is_empty())
                || !master.outdated.is_empty()
                || (self.is_continued && master.has_stopped_program)
        })
    }

    /// One sentence for each master that has lost something.
    pub(super) fn sentences(&self) -> Vec<String> {
        let sentence = |master: &Master| {
            let lost = some_of(master.lost().iter().map(String::as_str));
            (!lost.is_empty()).then(|| format!("{} gets back {lost}.", master.member.name))
        };
        self.repaired().filter_map(sentence).collect()
    }

    fn ensure_one_cluster(&self) -> Result<(), Refusal> {
        let clusters = self
            .masters
            .iter()
            .filter_map(|it| Some((&it.member.name, it.stacked?.cluster)));
        data::ensure_one_cluster(
            clusters,
            "run kubeadm reset on the host that has the outdated data",
        )
    }

    /// The masters that are left alone, because their members could never serve again.
    pub(super) fn removed(&self) -> impl Iterator<Item = &NodeName> {
        let removed = self.masters.iter().filter(|it| it.has_role(Role::Removed));
        removed.map(|master| &master.member.name)
    }

    /// The masters that have the data of a voting member.
    pub(super) fn voters(&self) -> impl Iterator<Item = &Master> {
        self.masters.iter().filter(|it| it.has_role(Role::Voter))
    }

    /// Returns true if a stacked member is repaired, and too few voters have their data.
    pub(super) fn stays_without_quorum(&self) -> bool {
        self.repaired().any(|it| it.stacked.is_some())
            && self.voters().count() * 2 <= self.stacked_voters
    }

    /// If no database can be read, each member of the cluster file still counts as a voter.
    fn read_roles(&mut self, spec: &Cluster) -> Result<(), FileError> {
        let stacked = self.masters.iter().filter(|it| it.stacked.is_some());
        let membership = data::latest_membership(stacked.map(|master| {
            let (name, setup) = (&master.member.name, master.etcd.as_ref());
            let directory = setup.map_or(spec.data_dir(name), |it| it.data_dir(spec, name));
            (spec.node(&master.member), directory)
        }))?;
        if let Some(membership) = membership {
            self.set_roles(&membership);
        }
        Ok(())
    }

    fn set_roles(&mut self, membership: &StoredCluster) {
        let ids = self.masters.iter().filter_map(|it| Some(it.stacked?.id.0));
        let voters = membership.voters(&Vec::from_iter(ids));
        self.stacked_voters = voters.len();
        for member in self.masters.iter_mut().filter_map(|it| it.stacked.as_mut()) {
            if data::is_removed(Some(membership), member.id) {
                member.role = Role::Removed;
            } else if !voters.contains(&member.id.0) {
                member.role = Role::Learner;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use etcdha_formats::datadir::schema::MemberJson;

    use super::*;

    fn master(name: &str, cluster: u64, manifests: &[Component], files: &[&str]) -> Master {
        let address = [192, 0, 2, 1].into();
        Master {
            member: MemberSpec::new(name.parse().unwrap(), address, Topology::External),
            pods: Vec::new(),
            etcd: None,
            stacked: (cluster > 0).then_some(StackedMember {
                id: MemberId(1),
                cluster: ClusterId(cluster),
                role: Role::Voter,
            }),
            lost_manifests: manifests.to_vec(),
            lost_files: files.iter().map(PathBuf::from).collect(),
            outdated: Vec::new(),
            has_stopped_program: false,
            has_manifests_aside: false,
        }
    }

    fn losses(masters: Vec<Master>) -> Losses {
        Losses {
            masters,
            members: Vec::new(),
            stacked_voters: 3,
            unreachable: Vec::new(),
            is_continued: false,
            is_demanded: false,
        }
    }

    #[test]
    fn only_a_certain_loss_keeps_restore_from_the_data() {
        let is_certain = |manifests: &[Component], files: &[&str]| {
            losses(vec![master("m1", 0, manifests, files)]).are_certain()
        };
        let (scheduler, kubeconfig) = ([Component::Scheduler], KUBECONFIGS[2].1);
        assert!(is_certain(&[], &["/etc/kubernetes/pki/sa.key"]));
        assert!(is_certain(&scheduler, &[]) && is_certain(&[], &[kubeconfig]));
        assert!(!is_certain(&scheduler, &[kubeconfig]));
        assert!(!is_certain(&[], &[ADMIN_CONF]));
        let mut stopped = master("m1", 0, &[Component::Apiserver], &[]);
        stopped.has_manifests_aside = true;
        assert!(!losses(vec![stopped]).are_certain());
    }

    #[test]
    fn the_database_says_who_votes_and_who_was_removed() {
        let with_members = |members: &[&str]| {
            let members = members
                .iter()
                .map(|it| MemberJson::parse(it.as_bytes()).unwrap());
            let mut losses = losses(vec![master("m1", 7, &[], &[])]);
            losses.set_roles(&StoredCluster {
                members: members.collect(),
                ..StoredCluster::default()
            });
            (losses.are_certain(), losses.stays_without_quorum())
        };
        let (own, other) = (r#"{"id":1,"peerURLs":[]}"#, r#"{"id":2,"peerURLs":[]}"#);
        let learner = |member: &str| member.replace('}', r#","isLearner":true}"#);
        assert_eq!(with_members(&[own, &learner(other)]), (true, false));
        assert_eq!(with_members(&[&learner(own), other]), (true, true));
        assert_eq!(with_members(&[own, other]), (true, true));
        assert_eq!(with_members(&[other]), (false, false));
    }

    #[test]
    fn no_member_is_started_on_the_data_of_another_cluster() {
        let of = |ids: [u64; 2]| {
            let masters = [("m1", ids[0]), ("m2", ids[1])];
            losses(masters.map(|(name, id)| master(name, id, &[], &[])).into())
        };
        of([7, 7]).ensure_one_cluster().unwrap();
        let refusal = of([7, 8]).ensure_one_cluster().unwrap_err();
        assert_eq!(refusal.id, RefusalId::TwoClusters);
    }
}
