//! The `.snap` file of a restored member: the raft state that it starts from.
//!
//! Format (etcd's `snappb/snap.proto`, raft's `raft.proto`): a checksum (CRC-32C) and a raft
//! snapshot made of the v2 store's JSON and the configuration. The server finds the file by the
//! term and index in a snapshot record of its WAL.

use std::collections::BTreeMap;

use prost::Message;
use serde_json::Value;

use super::bootstrap::{BootstrapCluster, TERM};
use super::protobuf::{put_bytes, put_number};
use super::v2store::bootstrap_store;

/// Returns the raft index in the name of a `.snap` file.
pub fn snap_index(name: &str) -> Option<u64> {
    let (_term, index) = name.strip_suffix(".snap")?.split_once('-')?;
    u64::from_str_radix(index, 16).ok()
}

/// The name of the file that [`bootstrap_snap`] builds.
pub fn snap_name(bootstrap: &BootstrapCluster) -> String {
    format!("{TERM:016x}-{:016x}.snap", bootstrap.index())
}

/// Builds the contents of the file.
pub fn bootstrap_snap(bootstrap: &BootstrapCluster) -> Vec<u8> {
    let mut metadata = Vec::new();
    put_bytes(&mut metadata, 1, &bootstrap.conf_state());
    put_number(&mut metadata, 2, bootstrap.index());
    put_number(&mut metadata, 3, TERM);
    let mut data = Vec::new();
    put_bytes(&mut data, 1, bootstrap_store(bootstrap).as_bytes());
    put_bytes(&mut data, 2, &metadata);
    let mut file = Vec::new();
    put_number(&mut file, 1, u64::from(crc32c::crc32c(&data)));
    put_bytes(&mut file, 2, &data);
    file
}

/// The contents of a `.snap` file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapFile {
    /// The raft index it stands for.
    pub index: u64,
    /// The raft term of that index.
    pub term: u64,
    /// The voters at that point.
    pub voters: Vec<u64>,
    /// Its payload: the v2 store's JSON.
    pub store: Vec<u8>,
}

impl SnapFile {
    /// The paths of what clients have stored through the v2 API. etcd's own entries are below `/0`.
    ///
    /// # Errors
    /// The payload is not a v2 store.
    pub fn v2_keys(&self) -> Result<Vec<String>, SnapError> {
        Ok(self.v2_top_level()?.into_keys().collect())
    }

    /// Returns those paths, and for each whether it is a directory.
    pub(super) fn v2_top_level(&self) -> Result<BTreeMap<String, bool>, SnapError> {
        let store = self.v2_store()?;
        Ok(children(&store["Root"]["Children"]["1"])
            .map(|(name, node)| (format!("/{name}"), node["Children"].is_object()))
            .collect())
    }

    /// Returns the users and roles of the v2 API, which are below `/2`. It is `None` if that API's
    /// authentication has never been used.
    ///
    /// # Errors
    /// The payload is not a v2 store.
    pub fn v2_accounts(&self) -> Result<Option<V2Accounts>, SnapError> {
        let store = self.v2_store()?;
        let directory = &store["Root"]["Children"]["2"];
        let names = |kind: &str| {
            let entries = children(&directory["Children"][kind]);
            entries.map(|(name, _)| name.clone()).collect()
        };
        Ok(children(directory).next().map(|_| V2Accounts {
            users: names("users"),
            roles: names("roles"),
        }))
    }

    fn v2_store(&self) -> Result<Value, SnapError> {
        if self.store.is_empty() {
            return Ok(Value::Null);
        }
        serde_json::from_slice(&self.store).map_err(|_| SnapError("its v2 store is not JSON"))
    }
}

fn children(node: &Value) -> impl Iterator<Item = (&String, &Value)> {
    node["Children"].as_object().into_iter().flatten()
}

/// The names of the users and roles of the v2 API. Those of the v3 API are in the database.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct V2Accounts {
    pub users: Vec<String>,
    pub roles: Vec<String>,
}

/// Why a `.snap` file is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("damaged .snap file: {0}")]
pub struct SnapError(&'static str);

#[derive(Clone, PartialEq, Message)]
struct File {
    #[prost(uint32, tag = "1")]
    crc: u32,
    #[prost(bytes = "vec", tag = "2")]
    data: Vec<u8>,
}

#[derive(Clone, PartialEq, Message)]
struct RaftSnapshot {
    #[prost(bytes = "vec", tag = "1")]
    data: Vec<u8>,
    #[prost(message, optional, tag = "2")]
    metadata: Option<SnapshotMetadata>,
}

#[derive(Clone, PartialEq, Message)]
struct SnapshotMetadata {
    #[prost(message, optional, tag = "1")]
    conf_state: Option<ConfState>,
    #[prost(uint64, tag = "2")]
    index: u64,
    #[prost(uint64, tag = "3")]
    term: u64,
}

#[derive(Clone, PartialEq, Message)]
struct ConfState {
    #[prost(uint64, repeated, packed = "false", tag = "1")]
    voters: Vec<u64>,
}

/// Reads a `.snap` file and checks it as etcd does on startup.
///
/// # Errors
/// The bytes are not such a file, or the checksum does not match.
pub fn read_snap(bytes: &[u8]) -> Result<SnapFile, SnapError> {
    let file = File::decode(bytes).map_err(|_| SnapError("not a protobuf message"))?;
    if file.data.is_empty() {
        return Err(SnapError("it holds no data"));
    }
    if crc32c::crc32c(&file.data) != file.crc {
        return Err(SnapError("the checksum does not match"));
    }
    let snapshot =
        RaftSnapshot::decode(file.data.as_slice()).map_err(|_| SnapError("not a raft snapshot"))?;
    let metadata = snapshot.metadata.ok_or(SnapError("it has no metadata"))?;
    Ok(SnapFile {
        index: metadata.index,
        term: metadata.term,
        voters: metadata
            .conf_state
            .map(|state| state.voters)
            .unwrap_or_default(),
        store: snapshot.data,
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const THREE_3_4: &[u8] = include_bytes!("../../../../tests/data/restores/restore-3.4.snap");
    const THREE_3_5: &[u8] = include_bytes!("../../../../tests/data/restores/restore-3.5.snap");
    const THREE_3_6: &[u8] = include_bytes!("../../../../tests/data/restores/restore-3.6.snap");

    fn three() -> BootstrapCluster {
        let members = (0..3).map(|number| {
            let url = format!("http://127.0.0.1:{}", 7380 + number);
            (format!("m{}", number + 1), vec![url])
        });
        BootstrapCluster::new(members, "newtok").unwrap()
    }

    #[test]
    fn the_file_is_that_of_etcdutl() {
        let bootstrap = three();
        assert_eq!(
            snap_name(&bootstrap),
            "0000000000000001-0000000000000003.snap"
        );
        let file = bootstrap_snap(&bootstrap);
        assert_eq!(file, THREE_3_4);
        assert_eq!(file, THREE_3_5);
        // 3.6 looks up a key first, so it counts one failed read.
        let (ours, theirs) = (read_snap(&file).unwrap(), read_snap(THREE_3_6).unwrap());
        let text = |file: &SnapFile| String::from_utf8(file.store.clone()).unwrap();
        let counted = text(&theirs).replace(r#""getsFail":1"#, r#""getsFail":0"#);
        assert_eq!(text(&ours), counted);
        assert_eq!((ours.index, ours.term, ours.voters), (3, 1, theirs.voters));
    }

    #[test]
    fn damage_is_noticed() {
        let file = bootstrap_snap(&three());
        for length in 0..file.len() {
            assert!(read_snap(&file[..length]).is_err(), "{length}");
        }
        for offset in (0..file.len()).step_by(7) {
            let mut flipped = file.clone();
            flipped[offset] ^= 1;
            assert!(read_snap(&flipped).is_err(), "byte {offset}");
        }
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_never_panic(bytes in proptest::collection::vec(any::<u8>(), 0..300)) {
            let _ = read_snap(&bytes);
        }
    }
}
