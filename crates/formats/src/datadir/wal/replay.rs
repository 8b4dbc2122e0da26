//! A log for a new cluster of one member that repeats the requests of another cluster's log.
//!
//! What a request does to the data depends neither on its raft index nor on the members. So the
//! requests get new indexes, and those about the old members are left out: etcd panics on them.

use std::collections::BTreeSet;
use std::io::{self, Write};

use prost::Message;

use super::record::{Encoder, Kind};
use super::segment::{bootstrap_records, numbers};
use crate::datadir::bootstrap::{BootstrapCluster, BootstrapMember, TERM};
use crate::datadir::protobuf::put_bytes;
use crate::datadir::schema::AlarmMember;

/// The fields of etcd's `InternalRaftRequest` (`raft_internal.proto`) that concern the cluster
/// rather than its data. A v2 request, with which 3.4 and 3.5 publish members, also has field 2.
#[derive(Clone, PartialEq, Message)]
struct ClusterRequest {
    #[prost(bytes = "vec", optional, tag = "2")]
    v2: Option<Vec<u8>>,
    #[prost(bytes = "vec", optional, tag = "1300")]
    version: Option<Vec<u8>>,
    #[prost(bytes = "vec", optional, tag = "1301")]
    member_attributes: Option<Vec<u8>>,
    #[prost(bytes = "vec", optional, tag = "1302")]
    downgrade: Option<Vec<u8>>,
}

/// The field of `InternalRaftRequest` that raises or ends an alarm.
#[derive(Clone, PartialEq, Message)]
struct AlarmEnvelope {
    #[prost(uint64, tag = "1")]
    id: u64,
    #[prost(message, optional, tag = "10")]
    alarm: Option<AlarmRequest>,
}

#[derive(Clone, Copy, PartialEq, Message)]
struct AlarmRequest {
    #[prost(int32, tag = "1")]
    action: i32,
    #[prost(uint64, tag = "2")]
    member_id: u64,
    #[prost(int32, tag = "3")]
    alarm: i32,
}

const ACTIVATE: i32 = 1;
const DEACTIVATE: i32 = 2;

fn alarm_request(action: i32, member_id: u64, alarm: i32) -> Vec<u8> {
    let alarm = Some(AlarmRequest {
        action,
        member_id,
        alarm,
    });
    // Without a request id, etcd expects a header.
    AlarmEnvelope { id: 1, alarm }.encode_to_vec()
}

/// Writes the one segment of such a log.
#[derive(Debug)]
pub struct Replay<W> {
    sink: W,
    encoder: Encoder,
    index: u64,
    /// Member and kind of every alarm that was raised.
    alarms: BTreeSet<(u64, i32)>,
}

impl<W: Write> Replay<W> {
    /// Starts with the records of a restored member.
    pub fn new(sink: W, bootstrap: &BootstrapCluster, member: &BootstrapMember) -> Self {
        Self {
            sink,
            encoder: bootstrap_records(bootstrap, member),
            index: bootstrap.index(),
            alarms: BTreeSet::new(),
        }
    }

    /// Raises an alarm, so that the writes that it made etcd reject are rejected again.
    ///
    /// # Errors
    /// The sink fails.
    pub fn alarm(&mut self, alarm: &AlarmMember) -> io::Result<()> {
        self.request(&alarm_request(ACTIVATE, alarm.member_id, alarm.alarm))
    }

    /// Appends the payload of a normal entry, unless it is empty or concerns the old cluster.
    ///
    /// # Errors
    /// The sink fails.
    pub fn request(&mut self, payload: &[u8]) -> io::Result<()> {
        let is_data = ClusterRequest::decode(payload).is_ok_and(|it| it.encoded_len() == 0);
        if payload.is_empty() || !is_data {
            return Ok(());
        }
        let alarm = AlarmEnvelope::decode(payload).ok().and_then(|it| it.alarm);
        let raised = alarm.filter(|it| it.action == ACTIVATE);
        self.alarms
            .extend(raised.map(|it| (it.member_id, it.alarm)));
        self.index += 1;
        let mut entry = numbers(&[(1, 0), (2, TERM), (3, self.index)]);
        put_bytes(&mut entry, 4, payload);
        self.encoder.put(Kind::Entry, &entry);
        self.sink.write_all(&self.encoder.take_bytes())
    }

    /// Ends all alarms, marks all entries as committed, and returns the flushed sink.
    ///
    /// # Errors
    /// The sink fails.
    pub fn finish(mut self) -> io::Result<W> {
        // Under a CORRUPT alarm etcd answers no read.
        for (member_id, alarm) in std::mem::take(&mut self.alarms) {
            self.request(&alarm_request(DEACTIVATE, member_id, alarm))?;
        }
        let state = numbers(&[(1, TERM), (2, 0), (3, self.index)]);
        self.encoder.put(Kind::HardState, &state);
        self.sink.write_all(&self.encoder.take_bytes())?;
        self.sink.flush()?;
        Ok(self.sink)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::datadir::wal::read_segment;

    #[test]
    fn requests_for_data_are_committed_and_the_others_left_out() {
        let member = ("copy".to_owned(), vec!["https://127.0.0.1:1".to_owned()]);
        let bootstrap = BootstrapCluster::new([member], "token").unwrap();
        let mut replay = Replay::new(Vec::new(), &bootstrap, &bootstrap.members()[0]);
        // A put, a v2 request, a member's attributes, a transaction.
        for field in [4, 2, 1301, 6] {
            let mut request = numbers(&[(1, 9)]);
            put_bytes(&mut request, field, b"PUT");
            replay.request(&request).unwrap();
        }
        replay.request(&[]).unwrap();
        let segment = read_segment(&replay.finish().unwrap()[..]).unwrap();
        assert_eq!((segment.entries, segment.commit), (3, 3));
    }
}
