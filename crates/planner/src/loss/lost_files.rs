//! Decides which hosts have lost files but not their data, so that those files can be put back.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use etcdha_formats::snapshot::StoredCluster;
use etcdha_inventory::needed_files::kubeadm::KUBECONFIGS;
use etcdha_inventory::remains::{MemberRemains, Remains, StartFiles};
use etcdha_inventory::{EtcdSetup, HostFacts, Inventory, MANIFEST_DIR};
use etcdha_manifest::MEMBER_FILES;
use etcdha_manifest::kubeadm::component::{Component, ComponentPod};
use etcdha_model::{
    ClusterId, ClusterSpec, MemberId, MemberSpec, NodeName, Refusal, RefusalId, Topology, advice,
    some_of,
};
use etcdha_steps::Plan;

use super::data;
use crate::credentials::ADMIN_CONF;
use crate::guards::known::{not_collected, require_present};
use crate::request::{Backup, Query, WorkflowRequest};

/// The `command` of the plan, by which an interrupted run is recognized.
pub const COMMAND: &str = "restore --files-only";

/// The warning for a repair that interrupts the quorum.
pub const QUORUM_PAUSES: &str =
    "Too few members keep running while etcd restarts, so the API is away meanwhile.";

/// The state of the masters' files.
pub struct Losses {
    /// The masters that have been set up, and still have their data if etcd is stacked.
    pub masters: Vec<Master>,
    /// The members of an external etcd, if they are to be repaired too.
    pub members: Vec<ExternalMember>,
    /// The number of voting members of a stacked etcd, including those whose hosts are gone.
    pub stacked_voters: usize,
    /// The hosts that could not be read.
    pub unreachable: Vec<NodeName>,
    /// True if an interrupted run is continued, which may not have started the programs yet.
    pub is_continued: bool,
    /// True if the operator has asked for the files, so that even those count that may be absent on
    /// purpose.
    is_demanded: bool,
}

pub struct Master {
    pub member: MemberSpec,
    /// The pods whose manifests it has.
    pub pods: Vec<ComponentPod>,
    pub etcd: Option<EtcdSetup>,
    /// Its member, if etcd is stacked.
    pub stacked: Option<StackedMember>,
    pub lost_manifests: Vec<Component>,
    /// The other files that it lacks, as far as its remaining manifests name them.
    pub lost_files: BTreeSet<PathBuf>,
    /// The programs that still see a directory or a file which was deleted.
    pub outdated: Vec<&'static str>,
    /// The programs that do not run.
    stopped: Vec<&'static str>,
    /// True if a restore has taken its manifests away on purpose.
    has_manifests_aside: bool,
}

/// A host of an external etcd on which etcdha may start the member.
pub struct ExternalMember {
    pub member: MemberSpec,
    /// It is `None` if its manifest, or a file of its service, is lost.
    pub setup: Option<EtcdSetup>,
    pub has_data: bool,
    /// True if an unfinished run has begun to repair it.
    pub is_continued: bool,
}

/// The member that a master's data belongs to.
#[derive(Clone, Copy)]
pub struct StackedMember {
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

/// Which files are to be put back.
#[derive(Clone, Copy, Default)]
pub struct RepairScope<'a> {
    /// True if the operator has asked for the files, so that even those count that may be absent on
    /// purpose.
    pub is_demanded: bool,
    /// The plan of an earlier run of this command that has not ended.
    pub unfinished: Option<&'a Plan>,
    /// True if that run is no longer under way, and this one continues it.
    pub is_continued: bool,
}

impl Losses {
    /// # Errors
    /// A host that was reached could not be read.
    pub fn of(inventory: &Inventory, scope: RepairScope<'_>) -> Result<Self, Refusal> {
        let spec = inventory.declared.as_ref();
        let spec = spec.ok_or_else(|| not_collected("the cluster file"))?;
        let mut losses = Self {
            masters: Vec::new(),
            members: Vec::new(),
            stacked_voters: spec.etcd_members().count(),
            unreachable: Vec::new(),
            is_continued: scope.is_continued,
            is_demanded: scope.is_demanded,
        };
        let begun = scope.unfinished.map(Plan::targets).unwrap_or_default();
        let mut databases = Vec::new();
        for member in spec.all_but_workers() {
            let name = &member.name;
            let Some(host) = inventory.host(name).filter(|host| host.can_run()) else {
                losses.unreachable.push(name.clone());
                continue;
            };
            let remains = require_present(&host.remains, format_args!("what is left on {name}"))?;
            if let Some(master) = Master::of(spec, member, host, remains, scope.is_continued) {
                let own = remains.member.as_ref().filter(|_| master.stacked.is_some());
                databases.extend(own.and_then(|own| own.stored.as_ref()));
                losses.masters.push(master);
            }
            match &remains.member {
                Some(own) if spec.topology_of(member) == Topology::External => {
                    if own.is_controlled {
                        let is_continued = begun.contains(&name.into());
                        losses
                            .members
                            .push(ExternalMember::of(member, host, own, is_continued));
                    } else {
                        losses.unreachable.push(name.clone());
                    }
                }
                Some(_) | None => {}
            }
        }
        // If no database can be read, each member of the cluster file still counts as a voter.
        if losses.ensure_one_cluster().is_ok()
            && let Some(membership) = data::latest_membership(databases)
        {
            losses.set_roles(membership);
        }
        Ok(losses)
    }
}

impl ExternalMember {
    fn of(
        member: &MemberSpec,
        host: &HostFacts,
        remains: &MemberRemains,
        is_continued: bool,
    ) -> Self {
        let has_start_files = remains.start_files == StartFiles::Present;
        Self {
            member: member.clone(),
            setup: host.setup.known().filter(|_| has_start_files).cloned(),
            has_data: remains.has_writes(),
            is_continued,
        }
    }
}

/// Returns true for a mount point that the kubelet or the runtime gives every container.
pub fn is_kubelets(mount_point: &Path) -> bool {
    let managed = ["/dev", "/etc/hosts", "/etc/hostname", "/etc/resolv.conf"];
    managed.iter().any(|it| mount_point.starts_with(it))
}

impl Master {
    /// Returns `None` for a host that is bare or has lost its data, and for a worker that has yet to
    /// become a master.
    fn of(
        spec: &ClusterSpec,
        member: &MemberSpec,
        host: &HostFacts,
        remains: &Remains,
        is_continued: bool,
    ) -> Option<Self> {
        let found = remains.master.as_ref().filter(|it| it.has_kubelet)?;
        let mut master = Self {
            member: member.clone(),
            pods: found.pods.clone(),
            etcd: None,
            stacked: None,
            lost_manifests: found.lost_manifests.clone(),
            lost_files: found.lost_files.clone(),
            outdated: Vec::new(),
            stopped: Vec::new(),
            has_manifests_aside: remains.has_manifests_aside,
        };
        if spec.topology_of(member) == Topology::Stacked {
            let own = remains.member.as_ref().filter(|own| own.has_writes())?;
            let (id, cluster) = own.owner?;
            let role = Role::Voter;
            master.stacked = Some(StackedMember { id, cluster, role });
            master.etcd = host.setup.known().cloned();
            master.lost_files.extend(own.lost_files.iter().cloned());
        }
        // Data without a manifest is all that is left if the whole of /etc/kubernetes is gone.
        if !found.has_control_plane && !master.lacks_etcd_manifest() {
            return None;
        }
        // Where nothing is lost, a deleted mount may be a file that somebody has edited.
        let is_any_due = is_continued || master.has_certain_loss();
        let matters = |path: &PathBuf| {
            path.starts_with(&found.certificates_dir) || (is_any_due && !is_kubelets(path))
        };
        for name in master.programs() {
            match found.programs.iter().find(|program| program.name == name) {
                Some(program) if program.deleted_mounts.iter().any(matters) => {
                    master.outdated.push(name);
                }
                Some(_) => {}
                None => master.stopped.push(name),
            }
        }
        Some(master)
    }

    fn has_role(&self, role: Role) -> bool {
        self.stacked.is_some_and(|member| member.role == role)
    }

    pub fn runs(&self, program: &str) -> bool {
        !self.stopped.contains(&program)
    }

    pub fn lacks_etcd_manifest(&self) -> bool {
        self.stacked.is_some() && self.etcd.is_none()
    }

    /// Returns true if one of its programs does not run, or its member accepts no new connections.
    pub fn is_out_of_service(&self) -> bool {
        let named = self
            .etcd
            .iter()
            .flat_map(|it| MEMBER_FILES.map(|flag| it.file(flag)));
        self.lacks_etcd_manifest()
            || self.outdated.contains(&"etcd")
            || !self.stopped.is_empty()
            || named.flatten().any(|path| self.lost_files.contains(path))
    }

    /// The programs of its pods, in the order in which they depend on each other.
    pub fn programs(&self) -> Vec<&'static str> {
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
        let etcd = self
            .lacks_etcd_manifest()
            .then(|| format!("{MANIFEST_DIR}/etcd.yaml"));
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
            let fix = advice!(
                "finish it: {}; or take it back: {}",
                WorkflowRequest::Resume,
                WorkflowRequest::Undo
            );
            return Err(Refusal::new(RefusalId::UnfinishedRun, what, fix));
        }
        if self.masters.is_empty() && !self.members.iter().any(|it| it.has_data) {
            let what = "etcdha can reach and control no host with a control plane or with the data of a member";
            let fix = advice!(
                "if all hosts are lost: {}; otherwise {} says what is wrong",
                WorkflowRequest::restore(Backup::with_files()),
                Query::Doctor
            );
            return Err(Refusal::new(RefusalId::HostUnexpected, what, fix));
        }
        self.ensure_one_cluster()
    }

    /// The masters that get files, or whose programs have to be restarted.
    pub fn repaired(&self) -> impl Iterator<Item = &Master> {
        let current = self.masters.iter().filter(|it| !it.has_role(Role::Removed));
        current.filter(|master| {
            master.has_certain_loss()
                || (self.is_demanded && !master.lost().is_empty())
                || !master.outdated.is_empty()
                || (self.is_continued && !master.stopped.is_empty())
        })
    }

    /// One sentence for each master that has lost something.
    pub fn sentences(&self) -> Vec<String> {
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
    pub fn removed(&self) -> impl Iterator<Item = &NodeName> {
        let removed = self.masters.iter().filter(|it| it.has_role(Role::Removed));
        removed.map(|master| &master.member.name)
    }

    /// The masters that have the data of a voting member.
    fn voters(&self) -> impl Iterator<Item = &Master> {
        self.masters.iter().filter(|it| it.has_role(Role::Voter))
    }

    /// Returns the warning for a repair that restarts members without which the others have no quorum.
    pub fn quorum_warning(&self) -> Option<String> {
        let (restarted, others): (Vec<_>, Vec<_>) =
            self.voters().partition(|it| it.outdated.contains(&"etcd"));
        let (stopped, running): (Vec<_>, Vec<_>) = others
            .into_iter()
            .partition(|it| it.stopped.contains(&"etcd"));
        if restarted.is_empty() || running.len() * 2 > self.stacked_voters {
            return None;
        }
        // A member that lacks files is started by the repair itself.
        let startable = Vec::from_iter(stopped.iter().filter(|it| !it.has_certain_loss()));
        if (running.len() + startable.len()) * 2 <= self.stacked_voters {
            return Some(QUORUM_PAUSES.to_owned());
        }
        let names = some_of(startable.iter().map(|it| it.member.name.as_str()));
        Some(format!(
            "{QUORUM_PAUSES} To avoid that, start the kubelet on {names} first."
        ))
    }

    /// Returns true if a stacked member is repaired, and too few voters have their data.
    pub fn stays_without_quorum(&self) -> bool {
        self.repaired().any(|it| it.stacked.is_some())
            && self.voters().count() * 2 <= self.stacked_voters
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
            stopped: Vec::new(),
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
    fn a_member_that_is_stopped_does_not_keep_the_quorum_during_a_restart() {
        let mut found = losses(
            ["m1", "m2", "m3"]
                .map(|name| master(name, 7, &[], &[]))
                .into(),
        );
        for master in &mut found.masters {
            master.etcd = EtcdSetup::of_manifest("/etcd.yaml".into(), etcdha_examples::POD);
        }
        found.masters[0].outdated = vec!["etcd"];
        assert_eq!(found.quorum_warning(), None);
        found.masters[2].stopped = vec!["etcd"];
        let warning = found.quorum_warning().unwrap();
        assert!(
            warning.ends_with("start the kubelet on m3 first."),
            "{warning}"
        );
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
