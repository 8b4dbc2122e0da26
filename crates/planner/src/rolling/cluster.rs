//! The members that take turns, each with its host, as the inventory shows them.

use etcdha_inventory::matching::node_of_member;
use etcdha_inventory::{EtcdSetup, HostFacts, Inventory};
use etcdha_model::etcd::{ClusterView, MemberView};
use etcdha_model::kubernetes::NodeState;
use etcdha_model::systemd::ServiceFile;
use etcdha_model::{ClusterSpec, MemberSpec, NodeName, Refusal, RefusalId, advice};
use etcdha_steps::{Action, FileExpectation, WaitRestarted};

use super::restart::restart_by_hand;
use super::{
    ApiPause, MemberEdit, Policy, Restart, Rolling, Situation, Surroundings, member_unhealthy,
};
use crate::Options;
use crate::guards::agreement::flaw_refusal;
use crate::guards::known::{
    ensure_reached, require, require_cluster, require_host, require_present,
};
use crate::request::Query;

/// A cluster whose members are to take turns.
#[derive(Clone, Debug)]
pub struct RollingCluster {
    pub spec: ClusterSpec,
    pub options: Options,
    /// The cluster without the alarm NOSPACE, which maintenance is there to end.
    pub view: ClusterView,
    pub is_full: bool,
    pub members: Vec<Member>,
    pub surroundings: Surroundings,
}

#[derive(Clone, Debug)]
pub struct Member {
    pub spec: MemberSpec,
    pub listed: MemberView,
    /// The free bytes on the file system of its data directory.
    pub free_bytes: Option<u64>,
    /// The member's host, or the refusal to restart it.
    host: Result<MemberHost, Refusal>,
}

/// What is needed to restart a member.
#[derive(Clone, Debug)]
pub struct MemberHost {
    pub setup: EtcdSetup,
    /// Its manifest or unit.
    pub file: ServiceFile,
    /// The ID and start time of its process.
    pub process: Option<(u32, u64)>,
    /// True if its files have changed since that started.
    pub is_outdated: bool,
}

impl RollingCluster {
    /// Takes the facts from an inventory.
    ///
    /// # Errors
    /// A member is not in the cluster file, or it is unknown what depends on the members.
    pub fn of(inventory: &Inventory, options: &Options) -> Result<Self, Refusal> {
        Self::with(
            inventory,
            options,
            Surroundings::of(inventory, options.wait_seconds)?,
        )
    }

    /// Like [`RollingCluster::of`], to find out whether a change would be refused. This needs no
    /// facts about the front ends, so a plan that is made from the result must not be applied.
    pub(crate) fn for_trial(inventory: &Inventory, options: &Options) -> Result<Self, Refusal> {
        Self::with(
            inventory,
            options,
            Surroundings::without_front_ends(inventory, 0),
        )
    }

    fn with(
        inventory: &Inventory,
        options: &Options,
        surroundings: Surroundings,
    ) -> Result<Self, Refusal> {
        let (spec, view) = require_cluster(inventory)?;
        let is_full = view.is_full();
        let view = view.clone().ignoring_nospace();
        let members = view.members.iter();
        let members = members.map(|listed| Member::of(inventory, spec, listed, options));
        Ok(Self {
            members: members.collect::<Result<_, _>>()?,
            spec: spec.clone(),
            options: options.clone(),
            view,
            is_full,
            surroundings,
        })
    }

    /// False if the member or the apiserver of this step is down, and may come back.
    pub fn serves(&self, action: &Action) -> bool {
        let id = match action {
            Action::WaitRestarted(wait) => wait.id,
            Action::RestartMember(restart) => restart.id,
            Action::Defragment(defragment) => defragment.id,
            Action::WaitApiserver(wait) => {
                // A master's kubelet may use only that apiserver, so its Node recovers later.
                let name = &wait.target.name;
                let mut nodes = self.surroundings.kubernetes.nodes().iter();
                let is_stale = nodes.any(|(node, state)| {
                    node == name && matches!(state, NodeState::NotReady | NodeState::Silent)
                });
                let apiserver = self.surroundings.apiserver(name);
                return apiserver.is_none_or(|apiserver| apiserver.is_ready && !is_stale);
            }
            _ => return true,
        };
        // One that has answered may have stopped before its host was read.
        let mut own = self
            .members
            .iter()
            .filter(|member| member.listed.info.id == id);
        own.all(|member| match &member.host {
            Ok(host) => member.listed.is_healthy() && host.process.is_some(),
            // A failed login is not repeated, so waiting would only delay the refusal.
            Err(why) => {
                member.listed.is_healthy()
                    || matches!(why.id, RefusalId::HostRootMissing | RefusalId::FactUnknown)
            }
        })
    }

    /// Begins a plan that pauses the API only if the operator has allowed it.
    pub fn rolling(&self) -> Result<Rolling<'_>, Refusal> {
        self.rolling_with(ApiPause::Refuse)
    }

    pub fn rolling_with(&self, api_pause: ApiPause) -> Result<Rolling<'_>, Refusal> {
        let diagnoses = self.members.iter().filter_map(|member| {
            let diagnosis = member.diagnosis()?;
            Some((member.listed.info.id, diagnosis.clone()))
        });
        let situation = Situation {
            is_full: self.is_full,
            is_continued: self.options.interrupted.is_some(),
            diagnoses: diagnoses.collect(),
            ..Situation::new(&self.spec, &self.view, &self.surroundings)
        };
        let policy = Policy {
            allow_quorum_risk: self.options.allow_quorum_risk,
            is_reviewed: self.options.is_reviewed,
            api_pause,
            is_upgrade: self.options.next_kubernetes.is_some(),
            ..Policy::default()
        };
        Rolling::new(situation, policy)
    }

    /// Returns the members in the order of their turns: first one that is down or disagrees, and
    /// last the leader.
    pub fn in_turn(&self) -> Vec<&Member> {
        let leader = self.view.leader().map(|leader| leader.info.id);
        let mut members: Vec<_> = self.members.iter().collect();
        members.sort_by_key(|member| {
            let leads = Some(member.listed.info.id) == leader;
            (
                member.listed.is_healthy(),
                !member.listed.disagrees(),
                leads,
            )
        });
        tracing::info!(
            order = ?Vec::from_iter(members.iter().map(|it| it.spec.name.as_str())),
            leader = self.view.leader().map(|it| it.info.display_name()),
            "a member that is down or disagrees goes first, and the leader last"
        );
        members
    }

    /// Returns the named members in the order of their turns, or all if there are no names.
    pub fn named(&self, names: &[NodeName]) -> Result<Vec<&Member>, Refusal> {
        let mut members = self.in_turn();
        let is_unknown = |name: &&NodeName| members.iter().all(|member| member.spec.name != **name);
        if let Some(name) = names.iter().find(is_unknown) {
            return Err(Refusal::new(
                RefusalId::UnknownMember,
                format!("{name} is not a member of the cluster"),
                advice!("{} shows the members", Query::ListMembers),
            ));
        }
        members.retain(|member| names.is_empty() || names.contains(&member.spec.name));
        Ok(members)
    }
}

impl MemberHost {
    /// Takes the facts from a host's entry in the inventory.
    ///
    /// # Errors
    /// The refusal to restart the member on this host.
    pub fn of(host: &HostFacts) -> Result<Self, Refusal> {
        ensure_reached(host)?;
        let name = &host.name;
        let what = format!("the manifest or unit of {name}");
        let setup = require(&host.setup, &what)?;
        let start = require(&host.start_file, &what)?.filter(|start| start.can_restart);
        let Some((setup, start)) = setup.zip(start) else {
            return Err(Refusal::new(
                RefusalId::UpdateByHand,
                format!("{name} has no static pod, and no service that etcdha may restart"),
                "check ssh: and etcd.service in the cluster file",
            ));
        };
        // A member that answers without a known process is refused when its restart is planned.
        let process = host.process.known();
        Ok(Self {
            setup: setup.clone(),
            file: start.file.clone(),
            process: process.map(|process| (process.pid, process.started)),
            is_outdated: process.is_some_and(|process| process.changed.is_some()),
        })
    }
}

impl Member {
    fn of(
        inventory: &Inventory,
        spec: &ClusterSpec,
        listed: &MemberView,
        options: &Options,
    ) -> Result<Self, Refusal> {
        let declared = node_of_member(spec, listed).ok_or_else(|| {
            flaw_refusal(listed).unwrap_or_else(|| {
                Refusal::new(
                    RefusalId::UnknownMember,
                    format!("{} is not in the cluster file", listed.info.display_name()),
                    "add it under members:, or remove it",
                )
            })
        })?;
        let host = require_host(inventory, &declared.name)?;
        let data = host.data.known();
        let mut member = Self {
            spec: declared.clone(),
            listed: listed.clone(),
            free_bytes: data.and_then(|data| data.free_bytes.known().copied()),
            host: MemberHost::of(host),
        };
        if listed.status.is_err()
            && let Err(refusal) = member.ensure_not_lost(inventory, host, options)
        {
            member.host = Err(refusal);
        }
        Ok(member)
    }

    /// Refuses the restart of a member that is down and lacks its data or its setup. Without data it
    /// would crash, or start a second cluster.
    fn ensure_not_lost(
        &self,
        inventory: &Inventory,
        host: &HostFacts,
        options: &Options,
    ) -> Result<(), Refusal> {
        let name = &self.spec.name;
        let lack = match &self.host {
            Ok(_) => {
                let data = require_present(&host.data, format_args!("the data of {name}"))?;
                if data.has_log {
                    return Ok(());
                }
                format!("{name}:{} does not exist", data.log.display())
            }
            Err(why) if why.id == RefusalId::UpdateByHand => why.what.clone(),
            Err(_) => return Ok(()),
        };
        let mut refusal = self.unhealthy(options);
        refusal.what += &format!("\n{lack}");
        if inventory.rotation.known().is_some() {
            refusal = refusal.with_fix(advice!(
                "it can't be replaced until the CA's rotation has finished: {}",
                options.continue_without(name)
            ));
        }
        Err(refusal)
    }

    pub fn host(&self) -> Result<&MemberHost, Refusal> {
        self.host.as_ref().map_err(Clone::clone)
    }

    /// Describes the restart with `edit`. Its proof is a new process that commits a write.
    pub fn restart(&self, options: &Options, edit: &MemberEdit) -> Result<Restart<'_>, Refusal> {
        let name = &self.spec.name;
        let host = self.host()?;
        if host.process.is_none() && self.listed.status.is_ok() {
            return Err(restart_by_hand(
                name,
                "its process can't be seen on its host",
            ));
        }
        let (file, more_files) = edit
            .files(host)
            .map_err(|why| restart_by_hand(name, &why))?;
        let is_edited = !edit.flags.is_empty() || edit.release.is_some();
        let written = std::iter::once(&file).chain(&more_files);
        let changed = written
            .filter(|file| is_edited && file.expect != FileExpectation::of_text(&file.contents));
        let wait = WaitRestarted {
            id: self.listed.info.id,
            client_urls: self.listed.info.client_urls.clone(),
            old_process: host.process,
            release: edit.release.as_ref().map(|(release, _)| release.clone()),
            unit: host.setup.unit.clone(),
            new_files: changed.map(|file| file.path.clone()).collect(),
            deadline_seconds: options.wait_seconds,
        };
        Ok(Restart {
            flags: edit.flags.clone(),
            more_files,
            new_release: wait.release.clone(),
            proofs: vec![Action::WaitRestarted(wait)],
            ..Restart::new(name, &self.listed, &host.setup, file)
        })
    }

    /// Returns the refusal for a member that is down. It prefers what the host has shown.
    pub fn unhealthy(&self, options: &Options) -> Refusal {
        self.diagnosis().cloned().unwrap_or_else(|| {
            let is_continued = options.interrupted.is_some();
            member_unhealthy(self.spec.name.as_str(), &self.listed, is_continued)
        })
    }

    fn diagnosis(&self) -> Option<&Refusal> {
        let refusal = self.host.as_ref().err()?;
        (refusal.id == RefusalId::MemberUnhealthy).then_some(refusal)
    }
}
