//! Verifies a snapshot against the cluster, by comparing the file's HashKV with a member's at the
//! snapshot's revision.
//!
//! A member applies no writes while it hashes, so the next one is asked only until one agrees.

use std::time::Duration;

use etcdha_clients::etcd::{ClusterAccess, Connection};
use etcdha_formats::snapshot::HashKv;
use etcdha_model::etcd::{ClusterView, MemberView};
use etcdha_model::{ClientUrl, Revision};

/// How often to ask a member that has not applied the snapshot's last revision yet.
const ATTEMPTS: u32 = 20;

/// Pause before the next attempt.
const PAUSE: Duration = Duration::from_millis(100);

/// A member's response to HashKV.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum HashResponse {
    /// The hash, and the revision up to which it has compacted.
    Hash {
        /// HashKV.
        hash: u32,
        /// −1 if it has never compacted.
        compact_revision: i64,
    },
    /// No hash, for this reason.
    Unavailable(String),
}

/// The result of the comparison, by member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Comparison {
    /// Names of the members with the same hash.
    pub equal: Vec<String>,
    /// Names of the members with a different hash: either they or the snapshot have diverged.
    pub different: Vec<String>,
    /// Members that could not be compared, and why.
    pub not_compared: Vec<(String, String)>,
}

/// Returns the voting members in the order in which they are asked. Those that are down cost
/// nothing. Writes go on without a follower, and the `sender` proves the least about its own file.
pub(super) fn in_order<'a>(view: &'a ClusterView, sender: &str) -> Vec<&'a MemberView> {
    let mut members = Vec::from_iter(view.voters());
    let leader = view.leader().map(|it| it.info.id);
    members.sort_by_key(|it| {
        (
            it.status.is_ok(),
            it.info.name == sender,
            Some(it.info.id) == leader,
        )
    });
    members
}

/// Asks these members in turn, until one has given its HashKV. If the revision `is_compacted`, a
/// member would answer with the hash that it has kept from that compaction, which no file has any
/// more.
pub(super) async fn request_hash(
    members: &[&MemberView],
    access: &ClusterAccess,
    revision: i64,
    is_compacted: bool,
) -> Vec<(String, HashResponse)> {
    let mut responses = Vec::new();
    for member in members {
        let response = match &member.status {
            Err(why) => HashResponse::Unavailable(why.clone()),
            Ok(_) => hash_of(&member.info.client_urls, access, revision, is_compacted).await,
        };
        let has_hash = matches!(response, HashResponse::Hash { .. });
        responses.push((member.info.name.clone(), response));
        if has_hash {
            break;
        }
    }
    responses
}

async fn hash_of(
    urls: &[ClientUrl],
    access: &ClusterAccess,
    revision: i64,
    is_compacted: bool,
) -> HashResponse {
    let mut why = "it has published no client URL".to_owned();
    for url in urls {
        let connection = match Connection::open(url, access).await {
            Ok(connection) => connection,
            Err(error) => {
                why = error.to_string();
                continue;
            }
        };
        for _ in 0..ATTEMPTS {
            let answer = if is_compacted {
                connection.fresh_hash_kv(Revision(revision)).await
            } else {
                connection.hash_kv(Revision(revision)).await
            };
            match answer {
                Ok((hash, compact_revision)) => {
                    return HashResponse::Hash {
                        hash,
                        compact_revision,
                    };
                }
                Err(error) => {
                    let message = error.server_message().unwrap_or_default();
                    let is_behind = message.contains("future");
                    why = error.to_string();
                    if !is_behind {
                        break;
                    }
                }
            }
            tokio::time::sleep(PAUSE).await;
        }
    }
    HashResponse::Unavailable(why)
}

/// Compares the responses with the file. A member that has compacted since the snapshot was taken
/// has a different hash for the same data; `as_if_compacted` computes the file's hash for that
/// compaction, if it can.
///
/// # Errors
/// The `sender` disagrees with the snapshot that it sent, so the next member should be tried.
pub(super) fn compare(
    file: &HashKv,
    sender: &str,
    responses: Vec<(String, HashResponse)>,
    as_if_compacted: impl Fn(i64) -> Option<u32>,
) -> Result<Comparison, String> {
    let mut comparison = Comparison::default();
    for (name, response) in responses {
        match response {
            HashResponse::Unavailable(why) => comparison.not_compared.push((name, why)),
            HashResponse::Hash {
                compact_revision, ..
            } if compact_revision < file.compact_revision => {
                let why = "its hash includes revisions that the snapshot has compacted".to_owned();
                comparison.not_compared.push((name, why));
            }
            HashResponse::Hash {
                hash,
                compact_revision,
            } => {
                let expected = if compact_revision == file.compact_revision {
                    Some(file.hash)
                } else {
                    as_if_compacted(compact_revision)
                };
                match expected {
                    Some(expected) if expected == hash => comparison.equal.push(name),
                    Some(_) => comparison.different.push(name),
                    None => {
                        let why = format!("it has compacted up to {compact_revision} since");
                        comparison.not_compared.push((name, why));
                    }
                }
            }
        }
    }
    if comparison.different.iter().any(|name| name == sender) {
        Err(format!(
            "its HashKV at revision {} differs from that of the snapshot that it sent",
            file.revision
        ))
    } else {
        Ok(comparison)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const FILE: HashKv = HashKv {
        hash: 11,
        revision: 40,
        compact_revision: 30,
        current_revision: 40,
        live_keys: Some(3),
    };

    fn response(hash: u32, compact_revision: i64) -> HashResponse {
        HashResponse::Hash {
            hash,
            compact_revision,
        }
    }

    #[test]
    fn members_are_told_apart() {
        let responses = vec![
            ("m1".to_owned(), response(11, 30)),
            ("m2".to_owned(), response(12, 30)),
            (
                "m3".to_owned(),
                HashResponse::Unavailable("connection refused".into()),
            ),
        ];
        let comparison = compare(&FILE, "m1", responses, |_| None).unwrap();
        assert_eq!(comparison.equal, ["m1"]);
        assert_eq!(comparison.different, ["m2"]);
        assert_eq!(comparison.not_compared.len(), 1);
    }

    #[test]
    fn a_sender_that_disagrees_with_its_snapshot_is_rejected() {
        let responses = vec![
            ("m1".to_owned(), response(11, 30)),
            ("m2".to_owned(), response(12, 30)),
        ];
        let why = compare(&FILE, "m2", responses, |_| None).unwrap_err();
        assert!(why.contains("revision 40"), "{why}");
    }

    #[test]
    fn a_hash_from_before_the_compaction_is_not_a_difference() {
        let responses = vec![("m1".to_owned(), response(12, -1))];
        let comparison = compare(&FILE, "m1", responses, |_| Some(11)).unwrap();
        assert_eq!(comparison.not_compared.len(), 1);
    }

    #[test]
    fn a_concurrent_compaction_is_not_a_difference() {
        let responses = || {
            vec![
                ("m1".to_owned(), response(21, 35)),
                ("m2".to_owned(), response(22, 35)),
                ("m3".to_owned(), response(23, 39)),
            ]
        };
        let comparison = compare(&FILE, "m3", responses(), |at| (at == 35).then_some(21)).unwrap();
        assert_eq!(comparison.equal, ["m1"]);
        assert_eq!(comparison.different, ["m2"]);
        assert_eq!(comparison.not_compared[0].0, "m3");
    }
}
