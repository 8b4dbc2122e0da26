//! Connects to etcd with a cluster file that was just made, to find out whether the file works.

use etcdha_clients::etcd::Credentials;
use etcdha_host::parallel_map;
use etcdha_model::etcd::{MemberView, Rejection};

use super::other_members::observe_without_flags;
use crate::Cluster;

/// What a command with nothing but this cluster file would get from etcd.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Trial {
    Connected {
        answering: usize,
        members: usize,
    },
    /// etcd answers, and wants a user.
    NeedsUser(Rejection),
    /// No member answers, and no host is known to run etcd.
    NoMemberRuns,
    /// A host runs etcd, but no member answers, for this reason.
    Failed(String),
}

pub async fn try_cluster_file(cluster: &Cluster, credentials: Option<Credentials>) -> Trial {
    let about_user = |rejection: &Rejection| rejection.is_about_user();
    let failure = match observe_without_flags(cluster, credentials).await {
        Ok(view) => {
            let mut rejections = view.members.iter().filter_map(MemberView::rejection);
            let answering = view.members.iter().filter(|member| member.status.is_ok());
            let connected = Trial::Connected {
                answering: answering.count(),
                members: view.members.len(),
            };
            return rejections
                .find(about_user)
                .map_or(connected, Trial::NeedsUser);
        }
        Err(failure) => failure,
    };
    if let Some(rejection) = failure.rejection.filter(about_user) {
        return Trial::NeedsUser(rejection);
    }
    let runs = parallel_map(cluster.etcd_members(), |member| {
        let node = cluster.node(member);
        node.host.can_run() && node.runs("etcd").unwrap_or(false)
    });
    if runs.contains(&true) {
        Trial::Failed(failure.message)
    } else {
        Trial::NoMemberRuns
    }
}
