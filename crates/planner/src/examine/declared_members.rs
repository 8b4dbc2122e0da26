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
        lines.extend(others.iter().map(|other| {
            let names = if other.members.is_empty() {
                other.endpoints.iter().map(ToString::to_string).collect()
            } else {
                other.members.clone()
            };
            format!("{} in cluster {}", names.join(", "), other.cluster_id)
        }));
        let count = others.len() + 1;
        Some(format!(
            "{count} clusters answer: {}; nothing is changed until all endpoints belong to one cluster",
            lines.join(", ")
        ))
    }
}
