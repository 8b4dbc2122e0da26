//! Decodes the responses of a watch while their bytes arrive.
//!
//! A member that catches up sends a thousand revisions in one message, which can have more than a
//! gigabyte. Its option `fragment` does not help: it costs the member time in proportion to the
//! square of the events, and the first message may ignore it (`sendLoop` and `sendFragments` in
//! etcd's `server/etcdserver/api/v3rpc/watch.go`).
//!
//! Invariant: only whole revisions come out, and no more than one is held back.

use std::collections::VecDeque;
use std::mem::take;

use prost::{DecodeError, Message, decode_length_delimiter};
use tonic::Status;

/// What is added to the size of each event, so that many small ones count as well.
const EVENT_OVERHEAD: usize = 5;

/// What a watch delivers.
#[derive(Debug, PartialEq, Eq)]
pub enum Watched {
    /// The events of whole revisions. Each is an `mvccpb.KeyValue`, with `true` for a delete.
    Events(Vec<(bool, Vec<u8>)>),
    /// This revision is larger than the watch's limit, and its events were dropped.
    TooLarge(i64),
    /// The next revision is gone: the member has compacted up to this one.
    Compacted(i64),
}

#[derive(Clone, PartialEq, Message)]
struct WatchResponse {
    #[prost(bool, tag = "4")]
    canceled: bool,
    #[prost(int64, tag = "5")]
    compact_revision: i64,
    #[prost(string, tag = "6")]
    cancel_reason: String,
    #[prost(message, repeated, tag = "11")]
    events: Vec<Event>,
}

#[derive(Clone, PartialEq, Message)]
struct Event {
    /// This is an enum of two values: 0 for a put, and 1 for a delete.
    #[prost(bool, tag = "1")]
    is_delete: bool,
    #[prost(bytes = "vec", tag = "2")]
    key_value: Vec<u8>,
}

/// The one field of `mvccpb.KeyValue` that is needed here.
#[derive(Clone, PartialEq, Message)]
struct KeyValue {
    #[prost(int64, tag = "3")]
    mod_revision: i64,
}

#[derive(Default)]
pub(super) struct Decoder {
    max_revision_bytes: usize,
    /// The beginning of a field, or of a message's prefix.
    incomplete: Vec<u8>,
    /// How many bytes of the present message are not decoded yet.
    left: Option<usize>,
    /// Its fields so far, without the events.
    response: WatchResponse,
    /// The revision that may have more events, with their size and the events themselves.
    revision: i64,
    revision_bytes: usize,
    events: Vec<(bool, Vec<u8>)>,
    /// An error is the reason for which the member has cancelled the watch.
    pub(super) decoded: VecDeque<Result<Watched, Status>>,
}

impl Decoder {
    pub(super) fn new(max_revision_bytes: usize) -> Self {
        Self {
            max_revision_bytes,
            ..Self::default()
        }
    }

    /// Takes the next bytes of the stream.
    ///
    /// # Errors
    /// They are not messages of a watch.
    pub(super) fn feed(&mut self, bytes: &[u8]) -> Result<(), Status> {
        let mut all = take(&mut self.incomplete);
        all.extend_from_slice(bytes);
        let mut used = 0;
        while let Some(count) = self.step(&all[used..])? {
            used += count;
        }
        all.drain(..used);
        self.incomplete = all;
        Ok(())
    }

    /// Decodes one prefix or field, or ends a message. Returns the bytes that it has used, or `None`
    /// if it needs more.
    fn step(&mut self, bytes: &[u8]) -> Result<Option<usize>, Status> {
        let invalid = |why: &str| Status::internal(format!("the answer is invalid: {why}"));
        match (self.left, bytes.first_chunk::<5>()) {
            (None, None) => Ok(None),
            (None, Some([0, length @ ..])) => {
                self.left = Some(u32::from_be_bytes(*length) as usize);
                Ok(Some(5))
            }
            (None, Some(_)) => Err(invalid("it is compressed")),
            (Some(0), _) => {
                self.end_message();
                Ok(Some(0))
            }
            (Some(left), _) => match first_field(&bytes[..left.min(bytes.len())]) {
                Some(field) => {
                    self.add(field).map_err(|it| invalid(&it.to_string()))?;
                    self.left = Some(left - field.len());
                    Ok(Some(field.len()))
                }
                None if bytes.len() >= left => Err(invalid("a field exceeds its message")),
                None => Ok(None),
            },
        }
    }

    fn add(&mut self, field: &[u8]) -> Result<(), DecodeError> {
        self.response.merge(field)?;
        let Some(event) = self.response.events.pop() else {
            return Ok(());
        };
        let revision = KeyValue::decode(event.key_value.as_slice())?.mod_revision;
        if revision != self.revision {
            self.end_revision();
            self.revision = revision;
        }
        self.revision_bytes += event.key_value.len() + EVENT_OVERHEAD;
        if self.revision_bytes > self.max_revision_bytes {
            self.events = Vec::new();
        } else {
            self.events.push((event.is_delete, event.key_value));
        }
        Ok(())
    }

    fn end_revision(&mut self) {
        let mut events = take(&mut self.events);
        if take(&mut self.revision_bytes) > self.max_revision_bytes {
            self.decoded.push_back(Ok(Watched::TooLarge(self.revision)));
        } else if let Some(Ok(Watched::Events(earlier))) = self.decoded.back_mut() {
            earlier.append(&mut events);
        } else if !events.is_empty() {
            self.decoded.push_back(Ok(Watched::Events(events)));
        }
    }

    /// A member never divides a revision between two messages.
    fn end_message(&mut self) {
        self.end_revision();
        self.left = None;
        let response = take(&mut self.response);
        if response.compact_revision > 0 {
            let compacted = Watched::Compacted(response.compact_revision);
            self.decoded.push_back(Ok(compacted));
        } else if response.canceled {
            let reason = Status::aborted(response.cancel_reason);
            self.decoded.push_back(Err(reason));
        }
    }
}

/// Returns the protobuf field with which `bytes` begin, if they have all of it.
fn first_field(bytes: &[u8]) -> Option<&[u8]> {
    let mut rest = bytes;
    let mut varint = || decode_length_delimiter(&mut rest).ok();
    // The lowest bits of a field's key are its wire type.
    let payload = match varint()? & 7 {
        0 => varint().map(|_| 0)?,
        1 => 8,
        5 => 4,
        _ => varint()?,
    };
    bytes.get(..(bytes.len() - rest.len()).checked_add(payload)?)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// An event with a value of this size.
    fn event(mod_revision: i64, size: u8) -> (bool, Vec<u8>) {
        let mut key_value = KeyValue { mod_revision }.encode_to_vec();
        key_value.extend([0x2a, size]);
        key_value.extend(vec![7; size.into()]);
        (size == 0, key_value)
    }

    fn framed(events: &[(bool, Vec<u8>)], compact_revision: i64) -> Vec<u8> {
        let events = events.iter().cloned().map(|(is_delete, key_value)| Event {
            is_delete,
            key_value,
        });
        let response = WatchResponse {
            events: events.collect(),
            compact_revision,
            ..WatchResponse::default()
        };
        // A header comes first, and the watch id -1, which takes ten bytes.
        let mut message = vec![0x0a, 2, 0x18, 9, 0x10];
        message.extend([0xff; 9].into_iter().chain([1]));
        message.extend(response.encode_to_vec());
        let length = u32::try_from(message.len()).unwrap().to_be_bytes();
        [&[0], &length[..], &message].concat()
    }

    fn decoded(decoder: &mut Decoder) -> Vec<Watched> {
        decoder.decoded.drain(..).map(Result::unwrap).collect()
    }

    #[test]
    fn a_revision_comes_out_whole_and_before_its_message_ends() {
        let events = [event(5, 9), event(5, 0), event(6, 9), event(6, 9)];
        let bytes = framed(&events, 0);
        let (first, last) = bytes.split_at(bytes.len() - 1);
        let mut decoder = Decoder::new(1000);
        for (part, expected) in [(first, &events[..2]), (last, &events[2..])] {
            decoder.feed(part).unwrap();
            assert_eq!(decoded(&mut decoder), [Watched::Events(expected.to_vec())]);
        }
    }

    proptest! {
        #[test]
        fn it_does_not_matter_how_the_stream_is_cut(size in 1..400_usize) {
            let events = [event(5, 9), event(6, 100), event(6, 100), event(7, 0)];
            let bytes = [framed(&[], 0), framed(&events, 0), framed(&[], 9)].concat();
            let mut decoder = Decoder::new(150);
            for part in bytes.chunks(size) {
                decoder.feed(part).unwrap();
            }
            let expected = [
                Watched::Events(events[..1].to_vec()),
                Watched::TooLarge(6),
                Watched::Events(events[3..].to_vec()),
                Watched::Compacted(9),
            ];
            prop_assert_eq!(decoded(&mut decoder), expected);
        }

        #[test]
        fn no_message_panics_or_is_left_undecided(message: Vec<u8>) {
            let length = u32::try_from(message.len()).unwrap().to_be_bytes();
            let mut decoder = Decoder::new(150);
            let fed = decoder.feed(&[&[0], &length[..], &message].concat());
            prop_assert!(fed.is_err() || decoder.left.is_none());
        }
    }
}
