//! The agent protocol: each frame is a JSON message followed by raw bytes.
//!
//! A frame begins with the lengths of both parts, as big-endian 32-bit integers. All frames after the
//! agent's greeting are encrypted (`cipher.rs`).

use std::io::{self, Read, Write};
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

/// The protocol version. The agent is the same program as the client, so a mismatch is always an
/// error.
pub const PROTOCOL: u32 = 9;

/// The fastest ordinary level of zstd, so that a fast link is not slowed down.
pub(super) const COMPRESSION_LEVEL: i32 = 1;

/// A request or a response, as nested JSON text. Requests hold whole steps, as receipts do; using
/// the same serializer for both avoids a second copy of its code.
pub type Payload = String;

/// Serializes a value.
pub fn encode(value: &impl Serialize) -> Payload {
    let text = serde_json::to_vec_pretty(value).unwrap_or_default();
    String::from_utf8(text).unwrap_or_default()
}

/// Deserializes a value.
///
/// # Errors
/// The text is not valid JSON for `T`.
pub fn decode<T: DeserializeOwned>(text: &str) -> serde_json::Result<T> {
    serde_json::from_slice(text.as_bytes())
}

/// Size limit for each part of a frame. Files that are read whole are smaller.
const MAX_PART_BYTES: usize = 128 << 20;

/// A message to the agent.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum ClientMessage {
    /// Starts a job.
    Start {
        /// Identifies the job in later messages.
        id: u64,
        /// The job's name, which selects its handler.
        job: String,
        /// The job's encoded request.
        request: Payload,
    },
    /// More bytes for a running job.
    More {
        /// The job's ID.
        id: u64,
    },
    /// Cancels a job, which rolls back what it has begun.
    Cancel {
        /// The job's ID.
        id: u64,
    },
    /// The client is still there.
    Heartbeat {
        /// The client drops the connection after this time without a message.
        idle_timeout: Duration,
    },
}

/// A message from the agent.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum AgentMessage {
    /// The greeting, which is the first message.
    Hello(Hello),
    /// The agent and the connection are alive.
    Heartbeat,
    /// A job's progress.
    Progress {
        /// The job's ID.
        id: u64,
        /// In the job's own format.
        progress: Payload,
    },
    /// Bytes that a running job streams.
    More {
        /// The job's ID.
        id: u64,
    },
    /// A job has succeeded.
    Done {
        /// The job's ID.
        id: u64,
        /// In the job's own format.
        response: Payload,
    },
    /// A job has failed.
    Failed {
        /// The job's ID.
        id: u64,
        /// In the job's own format.
        error: Payload,
    },
}

/// The agent's description of itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hello {
    /// Its [`PROTOCOL`].
    pub protocol: u32,
    /// The release.
    pub version: String,
    /// The ID of the user that it runs as.
    pub uid: u32,
    /// The ID of its machine ([`crate::machine::id`]).
    pub machine: Option<String>,
}

pub(super) fn send(to: &mut impl Write, text: &impl Serialize, bytes: &[u8]) -> io::Result<()> {
    let text = serde_json::to_vec_pretty(text)?;
    let length = |part: &[u8]| match u32::try_from(part.len()) {
        Ok(length) if part.len() <= MAX_PART_BYTES => Ok(length.to_be_bytes()),
        _ => Err(io::Error::from(io::ErrorKind::FileTooLarge)),
    };
    // A single write, because each one becomes its own packet and wakes three processes.
    let frame = [&length(&text)?[..], &length(bytes)?, &text, bytes].concat();
    to.write_all(&Zeroizing::new(frame))?;
    to.flush()
}

/// Waits for the next frame; `None` at the end of input.
pub(super) fn receive<T: DeserializeOwned>(
    from: &mut impl Read,
) -> io::Result<Option<(T, Vec<u8>)>> {
    let mut lengths = [0; 8];
    match from.read_exact(&mut lengths) {
        Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(None),
        read => read?,
    }
    let (text, bytes) = lengths.split_at(4);
    let (text, bytes) = (part(from, text)?, part(from, bytes)?);
    Ok(Some((serde_json::from_slice(&text)?, bytes)))
}

fn part(from: &mut impl Read, length: &[u8]) -> io::Result<Vec<u8>> {
    let length = length
        .iter()
        .fold(0, |sum, byte| sum << 8 | usize::from(*byte));
    if length > MAX_PART_BYTES {
        return Err(io::Error::other("this is not a message from etcdha"));
    }
    let mut part = Vec::new();
    // Not preallocated: the peer need not send as much as it announces.
    from.take(length as u64).read_to_end(&mut part)?;
    if part.len() == length {
        Ok(part)
    } else {
        Err(io::ErrorKind::UnexpectedEof.into())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_frame_comes_out_as_it_went_in() {
        let mut wire = Vec::new();
        send(&mut wire, &ClientMessage::Cancel { id: 7 }, b"\0\n").unwrap();
        let mut wire = wire.as_slice();
        let (message, bytes) = receive::<ClientMessage>(&mut wire).unwrap().unwrap();
        std::assert_matches!(message, ClientMessage::Cancel { id: 7 });
        assert_eq!(bytes, b"\0\n");
        assert!(receive::<ClientMessage>(&mut wire).unwrap().is_none());
    }

    proptest! {
        #[test]
        fn no_bytes_panic(bytes in prop::collection::vec(any::<u8>(), 0..64)) {
            let _ = receive::<AgentMessage>(&mut bytes.as_slice());
        }
    }
}
