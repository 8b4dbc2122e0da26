//! Adds the turn in which a member restarts. No other code creates the step `RestartMember`.

use etcdha_inventory::{EtcdSetup, RestartedBy};
use etcdha_manifest::etcd_edit::FlagChanges;
use etcdha_model::etcd::MemberView;
use etcdha_model::{ClusterSpec, EtcdVersion, MemberId, MemberSpec, NodeName, Refusal, RefusalId};
use etcdha_steps::{Action, RestartMember, StartService, WaitRestarted, WriteFile};

use super::guards::{VOTERS_FOR_A_TURN, ensure_one_manifest};
use super::turns::Turn;
use super::{Apiserver, MemberEdit, MemberHost, Rolling};
use crate::guards::next_start::ensure_restart_keeps_members;

/// The restart of one member, as a command asks for it.
#[derive(Debug)]
pub struct Restart<'a> {
    pub name: &'a NodeName,
    pub member: &'a MemberView,
    /// The files that start the member now, and again after a rollback.
    pub setup: &'a EtcdSetup,
    /// The flags in which the new files differ, as far as a guard has to know them.
    pub flags: FlagChanges,
    /// Its manifest or a file of its service, which may be unchanged.
    pub file: WriteFile,
    /// Other files of its service that change with it.
    pub more_files: Vec<WriteFile>,
    /// The release that the new files start, if the command changes it.
    pub new_release: Option<EtcdVersion>,
    pub restarted_by: RestartedBy,
    /// The steps that come first, while the member still serves.
    pub preparations: Vec<Action>,
    /// The steps that prove that the new process does what the command has restarted it for.
    pub proofs: Vec<Action>,
    /// True if an apiserver that depends on the member needs a restart of its own.
    pub with_apiserver: bool,
    /// True if the host's kubelet restarts with its whole control plane, and the files stay as they are.
    pub with_kubelet: bool,
}

impl<'a> Restart<'a> {
    /// Describes a restart that writes one file. The caller adds its proofs.
    pub fn new(
        name: &'a NodeName,
        member: &'a MemberView,
        setup: &'a EtcdSetup,
        file: WriteFile,
    ) -> Self {
        let restarted_by = match &setup.service {
            Some(etcd) => RestartedBy::Systemd(etcd.service.specifiers.unit.clone()),
            None => RestartedBy::Kubelet,
        };
        Self {
            name,
            member,
            setup,
            flags: FlagChanges::new(),
            file,
            more_files: Vec::new(),
            new_release: None,
            restarted_by,
            preparations: Vec::new(),
            proofs: Vec::new(),
            with_apiserver: false,
            with_kubelet: false,
        }
    }
}

impl Rolling<'_> {
    /// Adds the turn in which a member restarts. An apiserver that depends on it is relayed to
    /// another member, or else restarts too.
    pub fn restart(&mut self, restart: Restart<'_>) -> Result<(), Refusal> {
        self.ensure_restart_is_safe(&restart)?;
        let releases = self.releases_of(restart.name);
        let old_release = releases
            .installed
            .or(releases.running)
            .filter(|_| restart.new_release.is_some());
        let database = restart.setup.database(self.situation.spec, restart.name);
        let surroundings = self.situation.surroundings;
        let dependent = if restart.with_kubelet {
            surroundings.apiserver(restart.name)
        } else {
            surroundings.dependent_apiserver(restart.name)
        };
        let mut turn = Turn {
            name: restart.name,
            apiserver: dependent,
            member: restart.member,
            preparations: restart.preparations,
            work: Vec::new(),
            proofs: restart.proofs,
        };
        let pauses_writes = self.quorum.voters < VOTERS_FOR_A_TURN;
        turn.proofs
            .extend(dependent.map(|it| Action::WaitApiserver(it.wait.clone())));
        // Only a kubelet needs the apiserver out of the way; systemd restarts etcd anyway.
        let dependent = dependent
            .filter(|_| restart.restarted_by == RestartedBy::Kubelet && !restart.with_kubelet);
        let must_stop = restart.with_apiserver || pauses_writes || self.policy.is_upgrade;
        let relayed = dependent.filter(|it| it.can_be_relayed && !must_stop);
        turn.proofs.extend(
            dependent
                .and_then(Apiserver::after_restart)
                .filter(|_| relayed.is_none()),
        );
        let (unit, by_hand) = match restart.restarted_by {
            RestartedBy::Kubelet => (None, None),
            RestartedBy::Systemd(unit) => (Some(unit), None),
            RestartedBy::Operator(unit) => (None, Some(format!("systemctl restart {unit}"))),
        };
        turn.work
            .push(Action::RestartMember(Box::new(RestartMember {
                id: restart.member.info.id,
                file: restart.file,
                more_files: restart.more_files,
                database: old_release.as_ref().map(|_| database),
                old_release,
                is_repair: false,
                ignores_other_lists: self.policy.allow_quorum_risk,
                unit,
                spare: self.without_one().fault_tolerance().unwrap_or(0),
                pauses_writes,
                apiserver: dependent.map(|it| it.wait.file.clone()),
                relay: relayed.map(|it| it.wait.etcd.clone()),
                with_kubelet: restart.with_kubelet,
            })));
        if let Some(command) = by_hand {
            let commands = vec![command];
            turn.work
                .push(Action::StartService(StartService { commands }));
        }
        self.add_turn(turn)?;
        self.expect_release(restart.member, restart.new_release.as_ref());
        Ok(())
    }

    /// Records that a member's turn has given it this release. One before 3.6 builds its member list
    /// from raft's log, and so agrees with the others.
    pub(crate) fn expect_release(&mut self, member: &MemberView, release: Option<&EtcdVersion>) {
        if release.is_some_and(|release| !release.at_least(3, 6, 0)) {
            self.lists
                .retain(|voters| voters.according_to != Some(member.info.id));
        }
    }
}

/// Returns the step that starts a member which is down because of its release, and the step that
/// waits for it. It takes no turn, because it serves nobody.
///
/// # Errors
/// Its files can't be edited, or would start something else than this member.
pub(crate) fn start_with_release(
    declared: (&ClusterSpec, &MemberSpec),
    id: MemberId,
    host: &MemberHost,
    edit: &MemberEdit,
    wait_seconds: u64,
) -> Result<(RestartMember, WaitRestarted), Refusal> {
    let (spec, member) = declared;
    let name = &member.name;
    ensure_one_manifest(name, &host.setup)?;
    ensure_restart_keeps_members(name, &host.setup, &edit.flags)?;
    let (file, more_files) = edit
        .files(host)
        .map_err(|why| restart_by_hand(name, &why))?;
    let wait = WaitRestarted {
        id,
        client_urls: vec![spec.client_url(member)],
        old_process: None,
        release: edit.release.as_ref().map(|(release, _)| release.clone()),
        unit: host.setup.unit.clone(),
        new_files: Vec::new(),
        deadline_seconds: wait_seconds,
    };
    let start = RestartMember {
        id,
        file,
        more_files,
        old_release: None,
        database: None,
        is_repair: true,
        ignores_other_lists: false,
        unit: host.setup.unit.clone(),
        spare: 0,
        pauses_writes: false,
        apiserver: None,
        relay: None,
        with_kubelet: false,
    };
    Ok((start, wait))
}

pub(super) fn restart_by_hand(name: &NodeName, why: &str) -> Refusal {
    Refusal::new(
        RefusalId::UpdateByHand,
        format!("the etcd of {name} can't be restarted: {why}"),
        "correct that, and run this again",
    )
}
