//! Finds out which keys of the v2 API a member holds.
//!
//! They are not in the database, so no snapshot has them. A member keeps them in memory, and
//! rebuilds them at its start from its newest `.snap` file and the log entries that follow it.
//!
//! Invariant: only the top level is tracked, and a key that may still exist is reported. A key
//! whose time to live has passed counts, and so does an empty directory.
//!
//! Format: `Request` in etcd's `api/etcdserverpb/etcdserver.proto`.

use std::collections::BTreeMap;

use prost::Message;

use super::snap::{SnapError, SnapFile};

/// The part of the v2 store that holds the clients' keys. etcd's own entries are below `/0`.
const CLIENT_KEYS: &str = "/1/";

/// The part that holds the users and roles of the v2 API.
const CLIENT_USERS: &str = "/2/";

/// The fields of a v2 request that decide whether a key exists afterwards.
#[derive(Clone, PartialEq, Message)]
pub(super) struct V2Request {
    #[prost(string, tag = "2")]
    method: String,
    #[prost(bytes = "vec", tag = "3")]
    path: Vec<u8>,
    #[prost(bool, tag = "5")]
    is_directory: bool,
    #[prost(bytes = "vec", tag = "6")]
    previous_value: Vec<u8>,
    #[prost(uint64, tag = "7")]
    previous_index: u64,
    #[prost(bool, optional, tag = "8")]
    must_exist: Option<bool>,
    #[prost(bool, tag = "12")]
    is_recursive: bool,
}

impl V2Request {
    /// Parses the payload of a log entry, if it is a client's write through the v2 API. A v3 request
    /// either does not decode as one, or has no method.
    pub(super) fn client_write(payload: &[u8]) -> Option<Self> {
        let request = Self::decode(payload).ok()?;
        let is_below = |prefix: &str| request.path.starts_with(prefix.as_bytes());
        let is_write = matches!(request.method.as_str(), "PUT" | "POST" | "DELETE");
        (is_write && (is_below(CLIENT_KEYS) || is_below(CLIENT_USERS))).then_some(request)
    }

    /// Returns true if it succeeds only on a key that has a certain value or index.
    fn is_conditional(&self) -> bool {
        !self.previous_value.is_empty() || self.previous_index != 0
    }
}

/// The top-level keys of a member's v2 store.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct V2Keys {
    /// The raft index of the `.snap` file that they were taken from; 0 without one.
    snap_index: u64,
    /// Each path, and whether it may be a directory.
    paths: BTreeMap<String, bool>,
}

impl V2Keys {
    /// Starts from the keys in a `.snap` file.
    ///
    /// # Errors
    /// Its payload is not a v2 store.
    pub fn in_snap(snap: &SnapFile) -> Result<Self, SnapError> {
        Ok(Self {
            snap_index: snap.index,
            paths: snap.v2_top_level()?,
        })
    }

    /// Returns the index of the last log entry that the `.snap` file includes.
    pub fn snap_index(&self) -> u64 {
        self.snap_index
    }

    /// Applies the request in the log entry with this index. Entries must come in the log's order.
    pub fn apply(&mut self, index: u64, payload: &[u8]) {
        if index <= self.snap_index {
            return;
        }
        let Some(request) = V2Request::client_write(payload) else {
            return;
        };
        let path = String::from_utf8_lossy(&request.path);
        let Some(path) = path.strip_prefix(CLIENT_KEYS) else {
            return;
        };
        let (name, below) = path.split_once('/').unwrap_or((path, ""));
        if name.is_empty() || request.is_conditional() {
            return;
        }
        let key = format!("/{name}");
        if request.method == "DELETE" {
            let is_plain_key = self.paths.get(&key) == Some(&false);
            if below.is_empty() && (request.is_recursive || is_plain_key) {
                self.paths.remove(&key);
            }
        } else if request.must_exist != Some(true) {
            // A POST creates a numbered key below its path.
            let is_directory = request.is_directory || request.method == "POST";
            *self.paths.entry(key).or_default() |= is_directory || !below.is_empty();
        }
    }

    /// Returns the paths in alphabetical order, such as `/service`.
    pub fn into_paths(self) -> Vec<String> {
        self.paths.into_keys().collect()
    }
}

#[cfg(test)]
pub(super) mod tests {
    use proptest::prelude::*;

    use super::*;

    fn request(method: &str, path: &str) -> V2Request {
        V2Request {
            method: method.to_owned(),
            path: path.into(),
            ..V2Request::default()
        }
    }

    pub(in crate::datadir) fn payload(method: &str, path: &str) -> Vec<u8> {
        request(method, path).encode_to_vec()
    }

    fn after(mut keys: V2Keys, requests: &[V2Request]) -> Vec<String> {
        for (index, request) in (1..).zip(requests) {
            keys.apply(index, &request.encode_to_vec());
        }
        keys.into_paths()
    }

    #[test]
    fn only_what_clients_create_is_a_key() {
        let failed_update = V2Request {
            must_exist: Some(true),
            ..request("PUT", "/1/absent")
        };
        let requests = [
            request("PUT", "/0/members/8e9e05c52164694d/attributes"),
            request("QGET", "/1/read"),
            failed_update,
            request("PUT", "/1/service/pg/config"),
            request("POST", "/1/queue"),
        ];
        assert_eq!(after(V2Keys::default(), &requests), ["/queue", "/service"]);
    }

    #[test]
    fn a_key_is_gone_only_after_a_deletion_that_can_not_fail() {
        let left = |created: &str, deletion: V2Request| {
            after(V2Keys::default(), &[request("PUT", created), deletion]).len()
        };
        let recursive = V2Request {
            is_recursive: true,
            ..request("DELETE", "/1/a")
        };
        let conditional = V2Request {
            previous_index: 7,
            ..request("DELETE", "/1/a")
        };
        assert_eq!(left("/1/a", request("DELETE", "/1/a")), 0);
        assert_eq!(left("/1/a/b", recursive), 0);
        assert_eq!(left("/1/a/b", request("DELETE", "/1/a")), 1);
        assert_eq!(left("/1/a/b", request("DELETE", "/1/a/b")), 1);
        assert_eq!(left("/1/a", conditional), 1);
    }

    #[test]
    fn the_log_continues_the_snap_file() {
        let store = r#"{"Root":{"Children":{"1":{"Children":{
            "plain":{"Children":null},"directory":{"Children":{}}}}}}}"#;
        let snap = SnapFile {
            index: 1,
            term: 1,
            voters: Vec::new(),
            store: store.into(),
        };
        let requests = [
            request("PUT", "/1/deleted-before-the-snap"),
            request("DELETE", "/1/plain"),
            request("DELETE", "/1/directory"),
        ];
        let keys = V2Keys::in_snap(&snap).unwrap();
        assert_eq!(after(keys, &requests), ["/directory"]);
    }

    proptest! {
        #[test]
        fn arbitrary_requests_never_panic(
            bytes in proptest::collection::vec(any::<u8>(), 0..100),
            path in "/1/[a/é]{0,6}",
        ) {
            let mut keys = V2Keys::default();
            keys.apply(1, &bytes);
            keys.apply(2, &payload("PUT", &path));
            prop_assert!(keys.into_paths().iter().all(|key| key.rfind('/') == Some(0)));
        }
    }
}
