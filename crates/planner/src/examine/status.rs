//! `status` and `member list`: the state of the cluster, and what is wrong with it.

use std::collections::BTreeMap;

use etcdha_inventory::matching::is_listed_as;
use etcdha_inventory::{Access, Inventory, Part, PendingRemovals};
use etcdha_model::etcd::{ClusterView, MemberView, Quorum, Rejection};
use etcdha_model::{ClusterId, ClusterSpec, MemberId, MemberSpec, NodeName, Revision, shell_word};

use super::declared_members::{MemberDiff, OtherMembers};
use super::diagnose::diagnose;
use super::member_row::row;
pub use super::member_row::{LiveMember, MemberRole, MemberRow};
use super::release_notes::{next_releases, outdated_file, release_notes};
use super::remarks::remark;
use super::second_cluster::{self, Stray};
use super::{advice, agreement, drift, member_problems, next_start};
use crate::Request;
use crate::findings::Fix;
use crate::findings::{Danger, Finding, FindingId};
use crate::guards::health::ensure_no_loopback_peer;
use crate::guards::releases::pending_downgrade;
use crate::loss::diagnosis::listed;
use crate::request::RemoveRequest;
use crate::request::WorkflowRequest;

/// A summary of the cluster's state.
#[derive(Clone, Debug, PartialEq)]
pub struct ClusterStatus {
    /// The name in the cluster file, if there is one.
    pub name: Option<String>,
    pub cluster_id: ClusterId,
    /// Releases the members run, lowest first.
    pub versions: Vec<String>,
    /// The target release of an enabled downgrade.
    pub downgrade: Option<String>,
    /// Highest revision any member reports.
    pub revision: Option<Revision>,
    /// How many more members may fail before writes stop.
    pub tolerates: usize,
    /// Every member.
    pub members: Vec<MemberRow>,
    /// What makes the cluster unhealthy.
    pub problems: Vec<Finding>,
    /// What is worth knowing, and leaves it healthy.
    pub notes: Vec<Finding>,
    /// Members of the cluster file that are listed neither in this cluster nor in another.
    pub unlisted: Vec<String>,
    /// Listed members that the cluster file does not name.
    pub undeclared: Vec<String>,
    /// Other clusters that answer at the same endpoints.
    pub others: Vec<OtherMembers>,
    /// This cluster's hosts that run those other clusters.
    pub strays: Vec<Stray>,
    /// The nodes whose members are down because of their release. Their data is sound.
    with_wrong_release: Vec<NodeName>,
    /// The masters that a new member alone would not bring back, each with its fix.
    lost_masters: BTreeMap<NodeName, Fix>,
    /// The members' hosts at which the login has failed.
    unreachable: Vec<NodeName>,
}

impl ClusterStatus {
    /// The parts of the inventory that a list of the members needs.
    pub const NEEDS: [Part; 6] = [
        Part::Etcd,
        Part::Setups,
        Part::Databases,
        Part::ServedCertificates,
        Part::Kubernetes,
        Part::Runs,
    ];

    /// Judges etcd with all facts that were collected. Returns `None` if no member has answered.
    pub fn of(inventory: &Inventory) -> Option<Self> {
        let view = inventory.etcd.known()?;
        let spec = inventory.declared.as_ref();
        let removals = inventory.runs.known().map(|runs| runs.removals.clone());
        let removals = removals.unwrap_or_default();
        let days = &inventory.etcd_details.certificate_days;
        let mut status = cluster_status(spec, view, days, &removals);
        let Some(spec) = spec else {
            return Some(status);
        };
        remark(
            &mut status,
            spec,
            view,
            &inventory.kubernetes,
            &removals.leaving,
        );
        let (problems, notes) = next_start::warnings(spec, view, &inventory.member_configs());
        status.problems.extend(problems);
        status.notes.extend(notes);
        status.notes.extend(drift::notes(inventory, spec));
        status.notes.extend(next_start::upgrade_hazard(
            &inventory.kubernetes,
            spec,
            view,
        ));
        for finding in next_releases(inventory, spec) {
            match finding.danger {
                Danger::Notice => status.notes.push(finding),
                _ => status.problems.push(finding),
            }
        }
        status.add_diagnoses(inventory, spec);
        for name in spec.control_planes().map(|master| &master.name) {
            let fix = advice::for_lost_master(inventory, name);
            status
                .lost_masters
                .extend(fix.map(|fix| (name.clone(), fix)));
        }
        let is_unreachable = |name: &NodeName| {
            let access = inventory.host(name).and_then(|host| host.access.known());
            matches!(access, Some(Access::LoginFailed { .. }))
        };
        let names = spec.etcd_members().map(|member| member.name.clone());
        status.unreachable = names.filter(is_unreachable).collect();
        advice::adapt(&mut status.problems, inventory);
        advice::adapt(&mut status.notes, inventory);
        Some(status)
    }

    /// Adds to the problems what the hosts of the voters that don't answer show.
    fn add_diagnoses(&mut self, inventory: &Inventory, spec: &ClusterSpec) {
        let (_, has_quorum) = self.voters_down();
        let row_of = |member: &MemberSpec| {
            let mut voters = self.voters();
            voters.find(|row| row.host.as_ref() == Some(&member.name))
        };
        let has_no_status = |member: &&MemberSpec| {
            row_of(member).is_some_and(|row| row.live.is_none())
                && self.strays.iter().all(|stray| stray.node != member.name)
        };
        let members = spec.etcd_members().filter(has_no_status);
        let mut found = diagnose(inventory, members, has_quorum);
        found.retain(|diagnosis| {
            let row = spec.member(&diagnosis.node).and_then(row_of);
            row.and_then(|row| row.rejection).is_none() || diagnosis.may_explain_rejection()
        });
        let danger = if has_quorum {
            Danger::Warning
        } else {
            Danger::Critical
        };
        let of_release = found
            .iter()
            .filter(|diagnosis| diagnosis.is_about_release());
        self.with_wrong_release = of_release.map(|diagnosis| diagnosis.node.clone()).collect();
        self.problems
            .extend(found.iter().map(|diagnosis| diagnosis.finding(danger)));
    }

    /// Returns true if a voter serves, if only to clients that have a user.
    pub(super) fn has_serving_voter(&self) -> bool {
        self.voters().any(|row| {
            row.unhealthy_reason.is_none() || row.rejection.is_some_and(Rejection::is_about_user)
        })
    }

    fn voters(&self) -> impl Iterator<Item = &MemberRow> {
        let rows = self.members.iter();
        rows.filter(|row| row.role != MemberRole::Learner && !row.is_leftover)
    }

    /// The voters that don't answer, not even with an error, and whether the others are a quorum.
    fn voters_down(&self) -> (Vec<&MemberRow>, bool) {
        let runs = |row: &&MemberRow| row.live.is_some() || row.rejection.is_some();
        let (up, down): (Vec<_>, Vec<_>) = self.voters().partition(runs);
        let quorum = Quorum {
            voters: up.len() + down.len(),
        };
        (
            down,
            quorum.holds_with(up.len()) && !self.is_outvoted_by_leftovers(),
        )
    }

    fn has_lost_quorum(&self) -> bool {
        self.problems
            .iter()
            .any(|finding| finding.id == FindingId::NoQuorum)
    }

    /// From 3.7 on, raft takes its voters from the member list, so entries without a process count.
    fn is_outvoted_by_leftovers(&self) -> bool {
        let leftovers = self.members.iter().filter(|row| row.is_leftover).count();
        let may_run = self.voters().count();
        self.has_lost_quorum() && leftovers >= may_run
    }

    /// The command for hosts that run a second cluster, or for voting members that don't answer.
    pub fn advice(&self) -> Option<Fix> {
        let (down, has_quorum) = self.voters_down();
        if !self.strays.is_empty() {
            return second_cluster::advice(&self.strays, has_quorum);
        }
        let has_cause = |row: &&MemberRow| {
            row.host
                .as_ref()
                .is_some_and(|host| self.with_wrong_release.contains(host))
        };
        // A quorum that has answered needs no recovery, however few of its members answer here.
        if down.iter().any(has_cause) || (!has_quorum && !self.has_lost_quorum()) {
            return None;
        }
        if self.is_outvoted_by_leftovers() {
            let fix = Fix::request(WorkflowRequest::recover());
            return Some(fix.when("Because the entries without a process leave no majority"));
        }
        let first = down.first()?;
        let lost_master = first.host.as_ref().and_then(|it| self.lost_masters.get(it));
        if has_quorum && down.len() == 1 && lost_master.is_some() {
            return lost_master.cloned();
        }
        let who = first.name_in_commands();
        let name = shell_word(who);
        let is_lost = format!("If {name} does not come back");
        Some(match (has_quorum, down.len(), who.parse::<NodeName>()) {
            (true, 1, Ok(node)) => {
                let replacement = Request::Replace {
                    old: node.clone(),
                    new: node,
                };
                Fix::request(replacement).when(is_lost)
            }
            (true, ..) => Fix::request(Request::Remove(RemoveRequest::new(who))).when(is_lost),
            (false, 1, _) if !first.started => {
                Fix::request(WorkflowRequest::recover_without(&[who]))
                    .when(format!("If {name} never starts"))
            }
            (false, ..) if !self.unreachable.is_empty() => {
                Fix::request(WorkflowRequest::recover_without(&self.unreachable)).when(format!(
                    "If {} can't be brought back, and no etcd will run there again",
                    listed(&self.unreachable, " and ")
                ))
            }
            (false, ..) => Fix::request(WorkflowRequest::recover())
                .when("If the members that are down have lost their data"),
        })
    }
}

/// Evaluates the observed cluster, and compares it with the cluster file if there is one.
/// `certificate_days` is keyed by member.
pub(crate) fn cluster_status(
    spec: Option<&ClusterSpec>,
    view: &ClusterView,
    certificate_days: &BTreeMap<MemberId, i64>,
    removals: &PendingRemovals,
) -> ClusterStatus {
    let leader = view.leader();
    let leader_index = leader
        .and_then(|leader| Some(leader.status.as_ref().ok()?.raft_index))
        .unwrap_or(0);
    let leader_id = leader.map(|leader| leader.info.id);
    let members: Vec<_> = view
        .members
        .iter()
        .map(|member| {
            let alarms = view
                .alarms
                .iter()
                .filter(|alarm| alarm.member == member.info.id);
            let alarms = alarms.map(|alarm| alarm.kind.clone()).collect();
            let days = certificate_days.get(&member.info.id).copied();
            MemberRow {
                host: spec.and_then(|spec| host_of(spec, member)),
                ..row(member, leader_id, leader_index, alarms, days)
            }
        })
        .collect();
    let mut versions: Vec<_> = members
        .iter()
        .filter_map(|row| Some(row.live.as_ref()?.version.clone()))
        .collect();
    versions.sort();
    versions.dedup();
    let serves = |member: &MemberView| member.is_healthy() || member.serves_other_users();
    let declared = MemberDiff::of(spec, view);
    let mut status = ClusterStatus {
        name: spec.map(|spec| spec.name.clone()),
        cluster_id: view.cluster_id,
        versions,
        downgrade: pending_downgrade(view).map(str::to_owned),
        revision: view.revision(),
        tolerates: view.least_tolerance(serves).unwrap_or(0),
        members,
        problems: Vec::new(),
        notes: declared.notes(),
        unlisted: declared.unlisted,
        undeclared: declared.undeclared,
        with_wrong_release: Vec::new(),
        lost_masters: BTreeMap::new(),
        unreachable: Vec::new(),
        others: declared.others,
        strays: spec.map_or(Vec::new(), |spec| {
            second_cluster::strays(spec, view, removals)
        }),
    };
    status.notes.extend(release_notes(view));
    status
        .notes
        .extend(spec.and_then(|spec| outdated_file(spec, view)));
    status
        .notes
        .extend(view.members.iter().filter_map(seen_elsewhere));
    status.problems = agreement::problems(spec, view, &status.members);
    let of_members = member_problems::of_cluster(view, &status);
    status.problems.extend(of_members);
    let loopback = spec.and_then(|spec| ensure_no_loopback_peer(spec, view).err());
    status.problems.extend(loopback.map(|refusal| {
        Finding::new(FindingId::PeerUrlLoopback, &refusal.what).with_fix(refusal.advice())
    }));
    status
}

fn host_of(spec: &ClusterSpec, listed: &MemberView) -> Option<NodeName> {
    let mut members = spec.etcd_members();
    let member = members.find(|member| is_listed_as(spec, member, listed))?;
    Some(member.name.clone())
}

/// Returns a note for a member that responds, but not at its advertised client URL.
fn seen_elsewhere(member: &MemberView) -> Option<Finding> {
    let name = member.info.display_name();
    let seen_at = member.seen_at.as_ref()?;
    let own: Vec<_> = member
        .info
        .client_urls
        .iter()
        .map(ToString::to_string)
        .collect();
    let own = own.join(", ");
    let message = format!("{name} answers at {seen_at}, but from here not at its own URL {own}");
    Some(Finding::new(FindingId::MemberSeenElsewhere, message))
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use etcdha_model::etcd::{Alarm, MemberInfo, MemberStatus, OtherCluster};

    use super::*;
    use crate::findings::lines;

    fn member(id: u64, applied_index: u64) -> MemberView {
        let info = MemberInfo {
            id: MemberId(id),
            name: format!("m{id}"),
            peer_urls: vec![format!("https://10.0.0.{id}:2380").parse().unwrap()],
            client_urls: vec![format!("https://10.0.0.{id}:2379").parse().unwrap()],
            is_learner: false,
        };
        let status = MemberStatus {
            cluster_id: ClusterId(1),
            member_id: MemberId(id),
            version: "3.5.16".into(),
            db_size: 10,
            db_in_use: 1,
            leader: Some(MemberId(1)),
            is_learner: false,
            raft_index: 10_000,
            applied_index,
            raft_term: 2,
            revision: Revision(5),
            errors: vec![],
            downgrade: None,
        };
        MemberView {
            info,
            status: Ok(status),
            read: Ok(Duration::from_millis(2)),
            seen_at: None,
            evidence: etcdha_model::etcd::Evidence::default(),
        }
    }

    fn view(members: Vec<MemberView>) -> ClusterView {
        ClusterView {
            cluster_id: ClusterId(1),
            members,
            alarms: vec![],
            has_quorum: true,
            ignores_writes: false,
            others: vec![],
        }
    }

    fn problems_of(view: &ClusterView, days: &[(u64, i64)]) -> Vec<String> {
        let days = days
            .iter()
            .map(|(id, days)| (MemberId(*id), *days))
            .collect();
        lines(&cluster_status(None, view, &days, &PendingRemovals::default()).problems)
    }

    #[test]
    fn a_healthy_cluster_has_no_problem() {
        let view = view(vec![member(1, 10_000), member(2, 9_990), member(3, 10_000)]);
        assert_eq!(problems_of(&view, &[(1, 364)]), Vec::<String>::new());
        let status = cluster_status(None, &view, &BTreeMap::new(), &PendingRemovals::default());
        assert_eq!(
            (
                status.tolerates,
                status.members[1].live.as_ref().unwrap().lag
            ),
            (1, 10)
        );
        assert_eq!(status.members[0].role, MemberRole::Leader);
    }

    #[test]
    fn members_that_deny_a_read_are_healthy_and_the_user_is_asked_for() {
        let mut view = view(vec![
            member(1, 10_000),
            member(2, 10_000),
            member(3, 10_000),
        ]);
        for member in &mut view.members {
            member.read = Err("Range at URL: user name is empty".into());
        }
        let status = cluster_status(None, &view, &BTreeMap::new(), &PendingRemovals::default());
        assert_eq!(status.problems.len(), 1, "{:?}", status.problems);
        assert!(
            status.problems[0]
                .to_string()
                .contains("fix: set ETCDHA_USER")
        );
        assert_eq!(status.tolerates, 1);
        assert_eq!(status.problems[0].danger, Danger::Warning);
        assert_eq!(status.advice(), None);
    }

    #[test]
    fn members_that_reject_the_certificate_are_not_advised_to_be_recovered() {
        let mut view = view(vec![
            member(1, 10_000),
            member(2, 10_000),
            member(3, 10_000),
        ]);
        for member in &mut view.members[1..] {
            member.status = Err("received fatal alert: UnknownCA".into());
        }
        let status = cluster_status(None, &view, &BTreeMap::new(), &PendingRemovals::default());
        assert!(
            status.problems[0]
                .message
                .starts_with("m2 runs, but can't be asked")
        );
        assert_eq!(status.advice(), None);
    }

    #[test]
    fn forgotten_promotions_matter_where_somebody_was_promoted() {
        let notes = |members| lines(&release_notes(&view(members))).join(" ");
        let two = notes(vec![member(1, 10_000), member(2, 10_000)]);
        assert!(two.contains("does not record promotions"), "{two}");
        assert_eq!(notes(vec![member(1, 10_000)]), "");
    }

    #[test]
    fn every_defect_is_named() {
        let mut dead = member(2, 0);
        dead.status = Err("connect to https://10.0.0.2:2379: connection refused".into());
        let mut learner = member(3, 10_000);
        learner.info.is_learner = true;
        let mut view = view(vec![member(1, 10_000), dead, learner, member(4, 10)]);
        view.alarms.push(Alarm {
            member: MemberId(1),
            kind: "NOSPACE".into(),
        });
        let found = problems_of(&view, &[(1, 12), (4, -3)]);
        assert_eq!(
            found,
            [
                "m1 has raised NOSPACE",
                "the certificate of m1 expires in 12 days; fix: etcdha certs renew",
                "m2 is not healthy: connect to https://10.0.0.2:2379: connection refused",
                "m3 is a learner: it does not vote yet; if no run is adding it: etcdha member promote m3",
                "the certificate of m4 expired 3 days ago; fix: etcdha certs renew",
                "m4 is 9990 raft entries behind the leader",
                "the alarm stops all writes; fix: etcdha etcd defrag --nospace",
            ]
        );
        let status = cluster_status(None, &view, &BTreeMap::new(), &PendingRemovals::default());
        assert_eq!(status.tolerates, 0);
    }

    const FILE: &str = "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: prod\n\
                        etcd:\n  version: 3.5.16\nmembers:\n- {name: m1, address: 10.0.0.1}\n- {name: m2, address: 10.0.0.2}\n\
                        - {name: x1, address: 10.0.0.9}\n";

    #[test]
    fn members_of_file_and_cluster_are_compared() {
        let spec = ClusterSpec::parse(FILE).unwrap().spec;
        let mut view = view(vec![
            member(1, 10_000),
            member(3, 10_000),
            member(4, 10_000),
        ]);
        let status = cluster_status(
            Some(&spec),
            &view,
            &BTreeMap::new(),
            &PendingRemovals::default(),
        );
        assert_eq!(status.unlisted, ["m2", "x1"]);
        assert_eq!(status.undeclared, ["m3", "m4"]);
        // A file may be ahead of its cluster.
        assert_eq!(status.problems, []);
        assert!(
            status.notes[0]
                .message
                .starts_with("the cluster file names m2, x1")
        );

        view.others.push(OtherCluster {
            cluster_id: ClusterId(0xab),
            endpoints: vec!["https://10.0.0.9:2379".parse().unwrap()],
            members: Vec::new(),
            revision: None,
        });
        let status = cluster_status(
            Some(&spec),
            &view,
            &BTreeMap::new(),
            &PendingRemovals::default(),
        );
        assert_eq!(status.unlisted, ["m2"]);
        let problems = lines(&status.problems);
        assert_eq!(problems.len(), 1);
        assert!(problems[0].starts_with(
            "2 clusters answer: m1, m3, m4 in this one, x1 in cluster ab; nothing is changed \
             until all endpoints belong to one cluster; fix: take the other"
        ));
    }

    #[test]
    fn advice_names_the_node_if_etcd_calls_its_member_otherwise() {
        let file = FILE.replace("name: m2,", "name: node2, etcdName: m2,");
        let spec = ClusterSpec::parse(&file).unwrap().spec;
        let mut dead = member(2, 0);
        dead.status = Err("connection refused".into());
        let view = view(vec![member(1, 10_000), dead, member(3, 10_000)]);
        let removals = PendingRemovals::default();
        let status = cluster_status(Some(&spec), &view, &BTreeMap::new(), &removals);
        assert!(
            status
                .advice()
                .unwrap()
                .to_string()
                .ends_with("member replace node2")
        );
    }

    #[test]
    fn an_alarm_does_not_make_other_problems_critical() {
        let mut view = view(vec![member(1, 10_000), member(2, 10_000)]);
        for member in &mut view.members {
            member.status.as_mut().unwrap().errors = vec!["memberID:1 alarm:NOSPACE".into()];
        }
        view.alarms.push(Alarm {
            member: MemberId(1),
            kind: "NOSPACE".into(),
        });
        let status = cluster_status(None, &view, &BTreeMap::new(), &PendingRemovals::default());
        let problems = status.problems.iter();
        let dangers: Vec<_> = problems.map(|found| (found.id, found.danger)).collect();
        let expected = [
            (FindingId::MemberAlarm, Danger::Critical),
            (FindingId::Alarm, Danger::Critical),
            (FindingId::EvenVoters, Danger::Warning),
        ];
        assert_eq!(dangers, expected);
    }

    #[test]
    fn known_faults_of_a_release_are_notes() {
        let mut view = view(vec![member(1, 10_000), member(2, 9_990), member(3, 10_000)]);
        let notes = |view: &ClusterView| {
            lines(&cluster_status(None, view, &BTreeMap::new(), &PendingRemovals::default()).notes)
        };
        let found = notes(&view);
        assert_eq!(found.len(), 1, "{found:?}");
        assert!(found[0].contains("start every member twice with etcd 3.5.26"));
        for member in &mut view.members {
            member.status.as_mut().unwrap().version = "3.5.26".into();
        }
        assert_eq!(notes(&view), Vec::<String>::new());
        view.members[1].status.as_mut().unwrap().version = "3.5.2".into();
        assert_eq!(notes(&view).len(), 2, "its data, and its promotions");
    }

    #[test]
    fn an_even_number_of_voters_and_a_lost_quorum_are_problems() {
        let mut view = view(vec![member(1, 10_000), member(2, 10_000)]);
        view.has_quorum = false;
        let found = problems_of(&view, &[]);
        assert_eq!(found.len(), 2, "{found:?}");
        assert!(found[0].starts_with("no quorum"));
        assert!(found[1].starts_with("2 voting members tolerate no more"));
    }
}
