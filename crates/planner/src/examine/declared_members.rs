//! Compares the members in the cluster file with those that the cluster lists: which are missing on
//! either side, and which belong to another cluster. Pure.

use etcdha_inventory::matching::is_listed_as;
use etcdha_model::etcd::ClusterView;
use etcdha_model::{ClientUrl, ClusterId, ClusterSpec, Fix, MemberSpec, Revision, advice};

use super::second_cluster::Stray;
use super::status::MemberRow;
use crate::Request;
use crate::findings::{Finding, FindingId};
use crate::request::{AddRequest, Backup, SnapshotRequest, WorkflowRequest};

/// Only the operator can tell whether the cluster file is wrong, or the cluster has split.
fn merge_clusters() -> Fix {
    let save = SnapshotRequest::SaveFromEndpoint;
    let restore = WorkflowRequest::restore_over_running(Backup::in_file("FILE"));
    advice!(
        "take the other clusters' hosts out of the cluster file. If they are meant to be one \
         cluster, each has writes that the others lack: save each with {}, stop \
         etcd where the data is not wanted, then run {} with the snapshot that is to stay",
        save,
        restore
    )
}

/// Ends a split in which each side has writes that the others lack.
pub(super) fn keep_one_history() -> Fix {
    let restore = WorkflowRequest::restore_over_running(Backup::in_file("FILE"));
    advice!(
        "save the data of each with {}, then run {} with the snapshot that is to stay",
        SnapshotRequest::SaveFromEndpoint,
        restore
    )
}

/// The differences between the cluster file and the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberDiff {
    /// Members of the file that the cluster does not list.
    pub unlisted: Vec<String>,
    /// Listed members that the file does not name.
    pub undeclared: Vec<String>,
    /// Clusters that answer instead of this one.
    pub others: Vec<OtherMembers>,
}

/// A cluster that answers at some endpoints instead of this one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OtherMembers {
    pub cluster_id: ClusterId,
    /// The members of the file that belong to it.
    pub members: Vec<String>,
    /// Where it answers.
    pub endpoints: Vec<ClientUrl>,
    pub revision: Option<Revision>,
}

impl MemberDiff {
    /// Compares them; without a file there is nothing to compare.
    pub fn of(spec: Option<&ClusterSpec>, view: &ClusterView) -> Self {
        let members = || spec.iter().flat_map(|spec| spec.etcd_members());
        let mut others = Vec::new();
        for other in &view.others {
            let answers = members().filter(|member| {
                spec.is_some_and(|spec| other.endpoints.contains(&spec.client_url(member)))
            });
            others.push(OtherMembers {
                cluster_id: other.cluster_id,
                members: answers.map(|member| member.name.to_string()).collect(),
                endpoints: other.endpoints.clone(),
                revision: other.revision,
            });
        }
        let Some(spec) = spec else {
            return Self {
                others,
                ..Self::default()
            };
        };
        let is_elsewhere = |member: &MemberSpec| {
            let name = member.name.to_string();
            others.iter().any(|other| other.members.contains(&name))
        };
        let unlisted = members().filter(|member| {
            let mut listed = view.members.iter();
            !listed.any(|listed| is_listed_as(spec, member, listed)) && !is_elsewhere(member)
        });
        let undeclared = view
            .members
            .iter()
            .filter(|listed| !listed.is_leftover())
            .filter(|listed| !members().any(|member| is_listed_as(spec, member, listed)));
        Self {
            unlisted: unlisted.map(|member| member.name.to_string()).collect(),
            undeclared: undeclared
                .map(|member| member.info.display_name())
                .collect(),
            others,
        }
    }

    /// Returns notes rather than problems: a file is often ahead of its cluster, which is fine.
    pub fn notes(&self) -> Vec<Finding> {
        let mut notes = Vec::new();
        if !self.unlisted.is_empty() {
            let names = self.unlisted.join(", ");
            let them = them(&self.unlisted);
            let message =
                format!("the cluster file names {names}, and the cluster does not list {them}");
            let finding = Finding::new(FindingId::MemberNotListed, message);
            notes.push(
                finding
                    .with_condition(format!("to add {them}"))
                    .with_request(Request::Add(AddRequest::new(Vec::new()))),
            );
        }
        if !self.undeclared.is_empty() {
            let names = self.undeclared.join(", ");
            let them = them(&self.undeclared);
            let message =
                format!("the cluster lists {names}, and the cluster file does not name {them}");
            let finding = Finding::new(FindingId::MemberNotInFile, message);
            notes.push(finding.with_fix(format!("add {them} under members:")));
        }
        notes
    }
}

fn them(names: &[String]) -> &'static str {
    match names.len() {
        1 => "it",
        _ => "them",
    }
}

impl OtherMembers {
    /// Returns the finding for members that were each restored as a cluster of one. Such clusters have
    /// the same ids, and none of them is more real than the others.
    pub fn restored_apart(others: &[Self], view: &ClusterView) -> Option<Finding> {
        let own = view.members.first().filter(|_| view.has_twins())?;
        let side = |name: String, revision: Option<Revision>| match revision {
            Some(revision) => format!("{name} at revision {revision}"),
            None => name,
        };
        let mut sides = vec![side(own.info.display_name(), view.revision())];
        sides.extend(others.iter().map(|it| side(it.names(), it.revision)));
        let message = format!(
            "{} separate clusters with one id take writes, as after a restore of each member \
             without --initial-cluster: {}",
            sides.len(),
            sides.join(", ")
        );
        Some(Finding::new(FindingId::SecondCluster, message).with_fix(keep_one_history()))
    }

    fn names(&self) -> String {
        if self.members.is_empty() {
            Vec::from_iter(self.endpoints.iter().map(ToString::to_string)).join(", ")
        } else {
            self.members.join(", ")
        }
    }

    /// Returns the problems to report if several clusters respond.
    pub fn problems(others: &[Self], own: &[MemberRow], strays: &[Stray]) -> Vec<Finding> {
        let is_stray = |name: &String| strays.iter().any(|stray| stray.node.as_str() == name);
        let (ours, unrelated): (Vec<_>, Vec<_>) = others
            .iter()
            .partition(|other| other.members.iter().any(is_stray));
        let split = ours.into_iter().map(|other| {
            let revision = other.revision.map(|revision| format!(", revision {revision}"));
            let message = format!(
                "stop the etcd on {} now: it serves a second cluster (id {}{}), and what is written \
                 there never reaches this one",
                other.members.join(", "),
                other.cluster_id,
                revision.unwrap_or_default()
            );
            Finding::new(FindingId::SecondCluster, message)
        });
        let mixed = Self::mixed(&unrelated, own);
        let mixed = mixed.map(|message| {
            Finding::new(FindingId::TwoClusters, message).with_fix(merge_clusters())
        });
        split.chain(mixed).collect()
    }

    fn mixed(others: &[&Self], own: &[MemberRow]) -> Option<String> {
        if others.is_empty() {
            return None;
        }
        let own: Vec<_> = own.iter().map(|row| row.name.clone()).collect();
        let mut lines = vec![format!("{} in this one", own.join(", "))];
        lines.extend(
            others
                .iter()
                .map(|it| format!("{} in cluster {}", it.names(), it.cluster_id)),
        );
        let count = others.len() + 1;
        Some(format!(
            "{count} clusters answer: {}; nothing is changed until all endpoints belong to one cluster",
            lines.join(", ")
        ))
    }
}
