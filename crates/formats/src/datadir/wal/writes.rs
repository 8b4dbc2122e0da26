//! Distinguishes client writes from the entries that etcd logs by itself: elections, member
//! attributes, health checks, expired leases.
//!
//! Format: `InternalRaftRequest` in etcd's `api/etcdserverpb/raft_internal.proto`.

use std::io::{self, Read};

use prost::Message;
use prost::encoding::{DecodeContext, decode_key, skip_field};
use serde::{Deserialize, Serialize};

use super::reader::for_each_entry;
use crate::datadir::v2_keys::{V2Keys, V2Request};

/// Every v3 request has this field. The v2 requests with which members up to 3.5 publish their
/// names don't, and use the low field numbers for other things.
const HEADER: u32 = 100;

/// Put, delete, transaction, lease grant, and the changes of authentication, users and roles.
const WRITES: [u32; 15] = [
    4, 5, 6, 8, 1000, 1011, 1100, 1101, 1103, 1104, 1105, 1200, 1201, 1203, 1204,
];

/// What clients have written to a log, committed or not.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClientWrites {
    /// Term and index of the last write.
    pub last: Option<(u64, u64)>,
    /// How many writes were read.
    pub count: u64,
    /// True if nothing was left unread, so that `count` is exact.
    pub is_complete: bool,
}

impl ClientWrites {
    /// True only if it is proven that no client has written.
    pub fn is_none(&self) -> bool {
        self.is_complete && self.count == 0
    }
}

#[derive(Clone, PartialEq, Message)]
struct Entry {
    /// 0 for a request, otherwise a change of members.
    #[prost(int32, tag = "1")]
    kind: i32,
    #[prost(uint64, tag = "2")]
    term: u64,
    #[prost(uint64, tag = "3")]
    index: u64,
    #[prost(bytes = "vec", tag = "4")]
    data: Vec<u8>,
}

/// Finds the client writes in one segment, up to its first damaged record.
///
/// # Errors
/// The segment can't be read.
pub fn client_writes(segment: impl Read) -> io::Result<ClientWrites> {
    let mut found = ClientWrites::default();
    let is_complete = for_each_entry(segment, |bytes| {
        if let Ok(entry) = Entry::decode(bytes)
            && entry.kind == 0
            && is_write(&entry.data)
        {
            found.last = Some((entry.term, entry.index));
            found.count += 1;
        }
    })?;
    Ok(ClientWrites {
        is_complete,
        ..found
    })
}

/// Applies the requests in one segment to `keys`, up to its first damaged record.
///
/// # Errors
/// The segment can't be read.
pub fn apply_v2_requests(segment: impl Read, keys: &mut V2Keys) -> io::Result<()> {
    let apply = |bytes: &[u8]| {
        if let Ok(entry) = Entry::decode(bytes)
            && entry.kind == 0
        {
            keys.apply(entry.index, &entry.data);
        }
    };
    for_each_entry(segment, apply).map(drop)
}

fn is_write(request: &[u8]) -> bool {
    is_v3_write(request) || V2Request::client_write(request).is_some()
}

fn is_v3_write(mut request: &[u8]) -> bool {
    let (mut has_header, mut writes) = (false, false);
    while let Ok((field, wire_type)) = decode_key(&mut request) {
        has_header |= field == HEADER;
        writes |= WRITES.contains(&field);
        if skip_field(wire_type, field, &mut request, DecodeContext::default()).is_err() {
            return false;
        }
    }
    has_header && writes
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::record::{Encoder, Kind};
    use super::*;
    use crate::datadir::protobuf::put_bytes;
    use crate::datadir::v2_keys::tests::payload;

    /// A segment with one entry for each list of request fields.
    fn segment(requests: &[&[u32]]) -> Vec<u8> {
        segment_of(requests.iter().map(|fields| {
            let mut data = Vec::new();
            for field in *fields {
                put_bytes(&mut data, *field, b"x");
            }
            data
        }))
    }

    fn segment_of(payloads: impl IntoIterator<Item = Vec<u8>>) -> Vec<u8> {
        let mut log = Encoder::default();
        log.crc();
        log.put(Kind::Metadata, &[8, 1, 16, 2]);
        for (index, data) in (1..).zip(payloads) {
            let entry = Entry {
                kind: 0,
                term: 2,
                index,
                data,
            };
            log.put(Kind::Entry, &entry.encode_to_vec());
        }
        log.into_bytes()
    }

    #[test]
    fn what_etcd_logs_by_itself_is_not_a_write() {
        // A new leader, a v2 publish, a v3 publish, a health check, an expired lease, a login.
        let own: [&[u32]; 6] = [
            &[],
            &[2, 3, 4],
            &[100, 1301],
            &[10, 100],
            &[9, 100],
            &[100, 1012],
        ];
        assert!(client_writes(&segment(&own)[..]).unwrap().is_none());
        let restored = include_bytes!("../../../../../tests/data/restores/restore-3.5.wal.head");
        assert!(client_writes(&restored[..]).unwrap().is_none());

        let found = client_writes(&segment(&[&[4, 100], &[6, 100], &[10, 100]])[..]).unwrap();
        assert_eq!((found.last, found.count), (Some((2, 2)), 2));
    }

    #[test]
    fn a_write_through_the_v2_api_is_a_write() {
        let log = segment_of([
            payload("PUT", "/0/version"),
            payload("PUT", "/1/service/pg"),
            payload("SYNC", ""),
        ]);
        let found = client_writes(&log[..]).unwrap();
        assert_eq!((found.last, found.count), (Some((2, 2)), 1));
        let mut keys = V2Keys::default();
        apply_v2_requests(&log[..], &mut keys).unwrap();
        assert_eq!(keys.into_paths(), ["/service"]);
    }

    #[test]
    fn a_damaged_log_does_not_prove_that_nobody_wrote() {
        let whole = segment(&[&[4, 100]]);
        let found = client_writes(&whole[..whole.len() - 1]).unwrap();
        assert!(found.count == 0 && !found.is_none());
        assert!(!client_writes(&[0; 64][..]).unwrap().is_none());
    }

    proptest! {
        #[test]
        fn arbitrary_requests_never_panic(bytes in proptest::collection::vec(any::<u8>(), 0..300)) {
            is_write(&bytes);
            prop_assert!(client_writes(bytes.as_slice()).is_ok());
        }
    }
}
