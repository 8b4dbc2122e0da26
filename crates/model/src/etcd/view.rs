//! The observed state of a cluster and its members, and what follows from it. No I/O.

use std::collections::BTreeSet;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::agreement::Evidence;
use super::error::ClusterError;
use super::member::{MemberInfo, MemberStatus};
use super::quorum::{MembershipChange, Quorum, QuorumRisk, QuorumStatus, VoterHealth};
use super::rejection::Rejection;
use super::split::OtherCluster;
use crate::{ClientUrl, ClusterId, EtcdVersion, MemberId, Revision};

/// What the cluster and each of its members say.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ClusterView {
    pub cluster_id: ClusterId,
    /// Every listed member, in the order of names, nameless ones last.
    pub members: Vec<MemberView>,
    /// Raised alarms.
    pub alarms: Vec<Alarm>,
    /// True if a quorum has answered. On 3.4, a member list alone does not show that.
    pub has_quorum: bool,
    /// True if all members answer reads, but a request that goes through their log gets no answer.
    #[serde(default)]
    pub ignores_writes: bool,
    /// Endpoints that belong to other clusters.
    pub others: Vec<OtherCluster>,
}

/// The alarm of a database that has reached its quota.
pub const NOSPACE: &str = "NOSPACE";

/// A raised alarm.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Alarm {
    /// The member that raised it.
    pub member: MemberId,
    /// `NOSPACE` or `CORRUPT`.
    pub kind: String,
}

impl Alarm {
    /// The alarms in the members' own status, such as `memberID:7 alarm:NOSPACE`. They may lag
    /// behind the cluster's list.
    pub fn reported_by(members: &[MemberView]) -> Vec<Self> {
        let statuses = members.iter().filter_map(|it| it.status.as_ref().ok());
        let errors = BTreeSet::from_iter(statuses.flat_map(|it| &it.errors));
        let parse = |error: &String| {
            let (id, kind) = error.strip_prefix("memberID:")?.split_once("alarm:")?;
            Some(Self {
                member: MemberId(id.trim().parse().ok()?),
                kind: kind.trim().to_owned(),
            })
        };
        errors.into_iter().filter_map(parse).collect()
    }
}

/// A listed member and what it answers.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct MemberView {
    /// The member as listed.
    pub info: MemberInfo,
    /// Its own status, or why there is none.
    pub status: Result<MemberStatus, String>,
    /// How long a linearizable read through it took, or why it failed. A learner serves none.
    pub read: Result<Duration, String>,
    /// The endpoint at which it answers, if it does not answer at its own client URLs.
    pub seen_at: Option<ClientUrl>,
    #[serde(default)]
    pub evidence: Evidence,
}

impl MemberView {
    /// The release that it runs, if it answers.
    pub fn release(&self) -> Option<EtcdVersion> {
        self.status.as_ref().ok()?.version.parse().ok()
    }

    /// Returns true if the member answers and, as a voter, reaches a quorum.
    pub fn is_healthy(&self) -> bool {
        self.status
            .as_ref()
            .is_ok_and(|status| status.errors.is_empty())
            && (self.info.is_learner || self.read.is_ok())
    }

    /// Returns why the member does not serve this client, if it runs and has said so.
    pub fn rejection(&self) -> Option<Rejection> {
        let error = self.status.as_ref().err().or(self.read.as_ref().err())?;
        self.evidence.error_class.rejection(error)
    }

    /// Returns true if the member is healthy for those who may read. etcd checks the permission
    /// for a linearizable read only after it has reached a quorum.
    pub fn serves_other_users(&self) -> bool {
        let has_no_errors = self
            .status
            .as_ref()
            .is_ok_and(|status| status.errors.is_empty());
        has_no_errors && self.rejection().is_some_and(Rejection::is_about_user)
    }

    /// Why the member is not healthy.
    pub fn problem(&self) -> Option<String> {
        match (&self.status, &self.read) {
            (Err(why), _) => Some(why.clone()),
            (Ok(status), _) if !status.errors.is_empty() => Some(status.errors.join(", ")),
            (Ok(_), Err(why)) if !self.info.is_learner => Some(why.clone()),
            _ => None,
        }
    }
}

impl ClusterView {
    /// The same view without [`NOSPACE`]. Every member reports that alarm as its own error,
    /// although all of them vote and read.
    #[must_use]
    pub fn ignoring_nospace(mut self) -> Self {
        self.alarms.retain(|alarm| alarm.kind != NOSPACE);
        for status in self.members.iter_mut().flat_map(|it| &mut it.status) {
            status.errors.retain(|error| !error.contains(NOSPACE));
        }
        self
    }

    /// True if a member reports [`NOSPACE`].
    pub fn is_full(&self) -> bool {
        let statuses = self.members.iter().flat_map(|it| &it.status);
        statuses
            .flat_map(|it| &it.errors)
            .any(|error| error.contains(NOSPACE))
    }

    /// The member with this ID.
    pub fn member(&self, id: MemberId) -> Option<&MemberView> {
        self.members.iter().find(|member| member.info.id == id)
    }

    /// The members that vote.
    pub fn voters(&self) -> impl Iterator<Item = &MemberView> {
        self.members.iter().filter(|member| !member.info.is_learner)
    }

    /// The members that do not vote yet.
    pub fn learners(&self) -> impl Iterator<Item = &MemberView> {
        self.members.iter().filter(|member| member.info.is_learner)
    }

    /// The majority arithmetic of this cluster.
    pub fn quorum(&self) -> Quorum {
        Quorum {
            voters: self.voters().count(),
        }
    }

    /// Counts the voters and the healthy ones among them.
    pub fn quorum_status(&self) -> QuorumStatus {
        QuorumStatus {
            voters: self.voters().count(),
            healthy: self.voters().filter(|member| member.is_healthy()).count(),
        }
    }

    /// Checks a change to a member. `at_risk` lists the members that are about to fail.
    ///
    /// # Errors
    /// The risk to the cluster.
    pub fn check_change(
        &self,
        change: MembershipChange,
        member: &MemberView,
        at_risk: &[MemberId],
    ) -> Result<(), QuorumRisk> {
        if member.info.is_learner && change != MembershipChange::Join {
            return self
                .quorum_status()
                .fault_tolerance()
                .map(drop)
                .ok_or(QuorumRisk::NoQuorum);
        }
        let condition = |member: &MemberView| {
            if member.is_healthy() {
                if at_risk.contains(&member.info.id) {
                    VoterHealth::AtRisk
                } else {
                    VoterHealth::Healthy
                }
            } else {
                VoterHealth::Down
            }
        };
        let others = self
            .voters()
            .filter(|other| other.info.id != member.info.id);
        change.check(
            condition(member),
            &others.map(condition).collect::<Vec<_>>(),
        )
    }

    /// The leader that the answering members follow.
    pub fn leader(&self) -> Option<&MemberView> {
        let id = self
            .members
            .iter()
            .find_map(|member| member.status.as_ref().ok()?.leader)?;
        self.members.iter().find(|member| member.info.id == id)
    }

    /// The highest revision any member reports.
    pub fn revision(&self) -> Option<Revision> {
        self.members
            .iter()
            .filter_map(|member| Some(member.status.as_ref().ok()?.revision))
            .max()
    }

    /// The other clusters that can't be taken for a member of this one that has started empty.
    pub fn foreign(&self) -> impl Iterator<Item = &OtherCluster> {
        let others = self.others.iter();
        others.filter(|other| other.cluster_id != self.cluster_id || self.is_twin(other))
    }

    /// Returns true if both clusters consist of one member, and have the same ids. etcd computes the ids
    /// from the peer URLs, and a restore that is given none takes `localhost` on every host.
    pub fn is_twin(&self, other: &OtherCluster) -> bool {
        let is_same_member = matches!(
            (&self.members[..], &other.members[..]),
            ([own], [only]) if own.info.id == only.id
        );
        other.cluster_id == self.cluster_id && is_same_member
    }

    pub fn has_twins(&self) -> bool {
        self.others.iter().any(|other| self.is_twin(other))
    }

    /// The error that says which endpoint belongs to which cluster, this one first.
    pub fn several_clusters(&self, endpoints: &[ClientUrl]) -> ClusterError {
        let is_other = |url: &&ClientUrl| {
            let mut others = self.others.iter();
            others.any(|other| other.endpoints.contains(url))
        };
        let listed = self.members.iter().flat_map(|m| &m.info.client_urls);
        let listed: Vec<_> = listed.collect();
        let own = endpoints.iter().filter(|url| !is_other(url));
        let own = own.filter(|url| listed.contains(url)).cloned();
        let mut clusters = vec![(self.cluster_id, own.collect())];
        let others = self.others.iter();
        clusters.extend(others.map(|other| (other.cluster_id, other.endpoints.clone())));
        ClusterError::SeveralClusters { found: clusters }
    }

    /// Client URLs of all voters that answer, the leader's first.
    pub fn live_endpoints(&self) -> Vec<ClientUrl> {
        let leader = self.leader().map(|member| member.info.id);
        let mut live: Vec<_> = self
            .voters()
            .filter(|member| member.status.is_ok())
            .collect();
        live.sort_by_key(|member| Some(member.info.id) != leader);
        live.iter()
            .filter_map(|member| member.info.client_urls.first().cloned())
            .collect()
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use crate::etcd::ErrorClass;

    pub(crate) fn member(
        id: u64,
        is_learner: bool,
        status: Result<MemberStatus, String>,
    ) -> MemberView {
        let info = MemberInfo {
            id: MemberId(id),
            name: format!("m{id}"),
            peer_urls: vec![],
            client_urls: vec![format!("https://10.0.0.{id}:2379").parse().unwrap()],
            is_learner,
        };
        MemberView {
            info,
            read: Ok(Duration::ZERO),
            seen_at: None,
            evidence: Evidence::default(),
            status,
        }
    }

    pub(crate) fn status(id: u64, leader: u64) -> Result<MemberStatus, String> {
        Ok(MemberStatus {
            cluster_id: ClusterId(1),
            member_id: MemberId(id),
            version: "3.5.16".into(),
            db_size: 0,
            db_in_use: 0,
            leader: Some(MemberId(leader)),
            is_learner: false,
            raft_index: 0,
            applied_index: 0,
            raft_term: 0,
            revision: Revision(7),
            errors: vec![],
            downgrade: None,
        })
    }

    #[test]
    fn an_alarm_that_all_members_report_counts_once() {
        let members = [1, 2].map(|id| {
            let errors = vec![
                "memberID:2 alarm:NOSPACE ".into(),
                "etcdserver: no leader".into(),
            ];
            member(
                id,
                false,
                status(id, 1).map(|it| MemberStatus { errors, ..it }),
            )
        });
        let found = Alarm::reported_by(&members)
            .into_iter()
            .map(|it| (it.member.0, it.kind));
        assert_eq!(Vec::from_iter(found), [(2, NOSPACE.to_owned())]);
    }

    #[test]
    fn live_endpoints_start_with_the_leader_and_omit_dead_members() {
        let view = ClusterView {
            cluster_id: ClusterId(1),
            members: vec![
                member(1, false, status(1, 3)),
                member(2, false, Err("connection refused".into())),
                member(3, false, status(3, 3)),
                member(4, true, status(4, 3)),
            ],
            alarms: vec![],
            has_quorum: true,
            ignores_writes: false,
            others: vec![],
        };
        let urls: Vec<_> = view
            .live_endpoints()
            .iter()
            .map(ToString::to_string)
            .collect();
        assert_eq!(urls, ["https://10.0.0.3:2379", "https://10.0.0.1:2379"]);
        assert_eq!(view.quorum(), Quorum { voters: 3 });
        assert_eq!(
            view.members[1].problem().as_deref(),
            Some("connection refused")
        );
        assert!(!view.members[1].is_healthy() && view.members[3].is_healthy());
    }

    #[test]
    fn a_saved_member_is_judged_by_its_message_only_if_the_error_has_no_class() {
        let judged = |message: &str, error_class| {
            let mut member = member(1, false, Err(message.to_owned()));
            member.evidence.error_class = error_class;
            let saved = serde_json::to_value(&member).unwrap();
            assert_eq!(saved["status"]["Err"], message);
            let has_class = saved["evidence"].get("errorClass").is_some();
            assert_eq!(has_class, error_class != ErrorClass::Unclassified);
            let loaded: MemberView = serde_json::from_value(saved).unwrap();
            loaded.rejection()
        };
        let denied = Rejection::PermissionDenied;
        assert_eq!(
            judged("any text", ErrorClass::Rejected(denied)),
            Some(denied)
        );
        assert_eq!(judged("permission denied", ErrorClass::NoRejection), None);
        assert_eq!(
            judged("permission denied", ErrorClass::Unclassified),
            Some(denied)
        );
        assert_eq!(judged("connection refused", ErrorClass::Unclassified), None);
    }
}
