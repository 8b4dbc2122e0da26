//! Runs the step [`ForceRaftSnapshot`].

use etcdha_clients::etcd::{Connection, observe_settled};
use etcdha_formats::datadir::{SnapFile, V2Accounts, read_snap};
use etcdha_host::{HostPath, files};
use etcdha_model::{EtcdVersion, NodeName, RefusalId};
use etcdha_steps::{ForceRaftSnapshot, Outcome};
use futures_util::future::try_join_all;

use super::Operation;
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;

/// Concurrent writes share one sync of the log.
const WRITERS: u64 = 50;

/// Entries between two looks at the hosts.
const BATCH: u64 = 1000;

/// A refusal names at most this many keys, users or roles.
const MAX_NAMED: usize = 5;

impl Operation for ForceRaftSnapshot {
    async fn run(
        &self,
        context: &mut Context,
        _on: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let access = context.access()?;
        let connection =
            Connection::to_any(&observe_settled(access).await?.live_endpoints(), access).await?;
        connection.linearizable_read().await?;
        let (index, mut done) = (connection.status().await?.raft_index, 0);
        let total = self.snapshot_count.saturating_add(10 * BATCH);
        for (name, directory) in &self.members {
            let directory = context.path(name.as_str(), directory)?;
            let snap = loop {
                if let Some(snap) = snapshot_since(&directory, index)? {
                    break snap;
                }
                if done > total {
                    return Err(StepError::Message(format!(
                        "{directory} has no new .snap file after {done} entries"
                    )));
                }
                for _ in 0..BATCH / WRITERS {
                    try_join_all((0..WRITERS).map(|_| connection.empty_write())).await?;
                }
                done += BATCH;
                progress(Progress {
                    done,
                    total,
                    message: format!("empty writes for {name}"),
                });
            };
            ensure_no_v2_data(name, &snap, self.release.as_ref())?;
        }
        Ok(Outcome::Plain)
    }
}

/// The newest raft snapshot, if it is complete and covers `index`.
fn snapshot_since(directory: &HostPath, index: u64) -> Result<Option<SnapFile>, StepError> {
    let names = files::list(directory)?.into_iter();
    let newest = names.filter(|name| name.ends_with(".snap")).max();
    let bytes = newest
        .map(|name| files::read_optional(directory.join(name)))
        .transpose()?;
    Ok(bytes
        .flatten()
        .and_then(|it| read_snap(&it).ok())
        .filter(|it| it.index >= index))
}

/// etcd 3.6 exits if the v2 store has keys, users or roles (`IsMetaStoreOnly` in etcd's
/// `server/etcdserver/api/membership/storev2.go`, v3.6.14).
fn ensure_no_v2_data(
    name: &NodeName,
    snap: &SnapFile,
    release: Option<&EtcdVersion>,
) -> Result<(), StepError> {
    let damaged = |error| StepError::Message(format!("{name}: {error}"));
    let refuse = |what: String, fix: &str| {
        Err(StepError::Refused {
            id: RefusalId::V2Data,
            what: format!("{name} holds {what}"),
            fix: fix.to_owned(),
        })
    };
    let keys = snap.v2_keys().map_err(damaged)?;
    if !keys.is_empty() {
        return refuse(
            format!(
                "keys of the v2 API, with which etcd 3.6 does not start: {}",
                first_of(keys)
            ),
            "move their users to the v3 API; then, with --enable-v2: ETCDCTL_API=2 etcdctl rm \
             -r KEY",
        );
    }
    let Some(V2Accounts { users, roles }) = snap.v2_accounts().map_err(damaged)? else {
        return Ok(());
    };
    let users = users.iter().map(|user| format!("user {user}"));
    let accounts = Vec::from_iter(users.chain(roles.iter().map(|role| format!("role {role}"))));
    if !accounts.is_empty() {
        return refuse(
            format!(
                "users or roles of the v2 API, with which etcd 3.6 does not start: {}",
                first_of(accounts)
            ),
            "with --enable-v2 and ETCDCTL_API=2: etcdctl auth disable, etcdctl user remove NAME, \
             etcdctl role remove NAME",
        );
    }
    // The directories stay after the last removal. That function overlooks them from v3.6.3 on.
    match release.filter(|release| !release.at_least(3, 6, 3)) {
        Some(release) => refuse(
            format!(
                "the empty lists of v2 users and roles, with which etcd {release} does not start"
            ),
            "choose etcd 3.6.3 or later",
        ),
        None => Ok(()),
    }
}

fn first_of(mut names: Vec<String>) -> String {
    names.truncate(MAX_NAMED);
    names.join(", ")
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// Returns the reason for which a store with these entries below `/2` is refused.
    fn refusal(accounts: &Value, release: &str) -> Option<String> {
        let top = json!({"1": {"Children": {}}, "2": {"Children": accounts}});
        let snap = SnapFile {
            index: 1,
            term: 1,
            voters: Vec::new(),
            store: json!({"Root": {"Children": top}}).to_string().into(),
        };
        let release = release.parse().unwrap();
        match ensure_no_v2_data(&"m1".parse().unwrap(), &snap, Some(&release)) {
            Ok(()) => None,
            Err(StepError::Refused { what, .. }) => Some(what),
            Err(error) => panic!("{error}"),
        }
    }

    #[test]
    fn users_and_roles_of_the_v2_api_are_refused_by_name() {
        let accounts = json!({
            "users": {"Children": {"shop": {"Value": "hash", "Children": null}}},
            "roles": {"Children": {"guest": {"Value": "{}", "Children": null}}},
        });
        let found = refusal(&accounts, "3.6.14").unwrap();
        assert!(found.ends_with("start: user shop, role guest"), "{found}");
    }

    #[test]
    fn what_removed_users_leave_stops_only_the_first_releases_of_3_6() {
        let left = json!({
            "enabled": {"Value": "false", "Children": null},
            "users": {"Children": {}},
            "roles": {"Children": {}},
        });
        assert!(refusal(&left, "3.6.2").unwrap().contains("empty lists"));
        assert_eq!(refusal(&left, "3.6.3"), None);
        assert_eq!(refusal(&Value::Null, "3.6.2"), None);
    }
}
