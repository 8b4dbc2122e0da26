//! What goes over a connection to a far end: frames, each a text in JSON and bytes that are none.
//!
//! A frame begins with the lengths of both, four bytes each, the highest first.

use std::io::{self, Read, Write};
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

/// The version of all this. A far end is the same program as ours, so it only tells of a mistake.
pub const PROTOCOL: u32 = 3;

/// An order or an answer, as JSON in a text of its own. Orders hold whole steps, which receipts hold as well: read and written
/// in the same way, they need no code of their own.
pub type Text = String;

/// The text of a value.
pub fn encoded(value: &impl Serialize) -> Text {
    let text = serde_json::to_vec_pretty(value).unwrap_or_default();
    String::from_utf8(text).unwrap_or_default()
}

/// The value of a text.
///
/// # Errors
/// It is of something else.
pub fn decoded<T: DeserializeOwned>(text: &str) -> serde_json::Result<T> {
    serde_json::from_slice(text.as_bytes())
}

/// Longest part of a frame. Files that are read whole are shorter.
const LONGEST: usize = 128 << 20;

/// What is asked of a far end.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Asked {
    /// To do something.
    Do {
        /// Tells the answers apart.
        id: u64,
        /// Who knows how.
        job: String,
        /// What exactly.
        order: Text,
    },
    /// To take more bytes for that.
    More {
        /// Its number.
        id: u64,
    },
    /// To end that, and take back what was begun.
    End {
        /// Its number.
        id: u64,
    },
    /// Nothing: whoever asks is still there.
    Alive {
        /// After so long without a word he has given this connection up.
        silence: Duration,
    },
}

/// What a far end says.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Said {
    /// The first words.
    Hello(Hello),
    /// It lives, and so does the connection.
    Alive,
    /// How far it has come.
    News {
        /// With what.
        id: u64,
        /// As the job has it.
        news: Text,
    },
    /// Bytes that come before it is done.
    More {
        /// Of what.
        id: u64,
    },
    /// It is done.
    Done {
        /// What.
        id: u64,
        /// As the job has it.
        answer: Text,
    },
    /// It has failed.
    Failed {
        /// What.
        id: u64,
        /// As the job has it.
        error: Text,
    },
}

/// What a far end tells of itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hello {
    /// [`PROTOCOL`], as it knows it.
    pub protocol: u32,
    /// The release.
    pub version: String,
    /// The number of the user that it runs as.
    pub uid: u32,
    /// Tells its machine from others ([`crate::sys::machine::id`]).
    pub machine: Option<String>,
}

pub(super) fn send(to: &mut impl Write, text: &impl Serialize, bytes: &[u8]) -> io::Result<()> {
    let text = serde_json::to_vec_pretty(text)?;
    let length = |part: &[u8]| match u32::try_from(part.len()) {
        Ok(length) if part.len() <= LONGEST => Ok(length.to_be_bytes()),
        _ => Err(io::Error::from(io::ErrorKind::FileTooLarge)),
    };
    // In one piece: each write becomes a packet of its own, and wakes three processes.
    let frame = [&length(&text)?[..], &length(bytes)?, &text, bytes].concat();
    to.write_all(&Zeroizing::new(frame))?;
    to.flush()
}

/// Waits for the next frame; none at the end.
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
    if length > LONGEST {
        return Err(io::Error::other("this is no answer of etcdha"));
    }
    let mut part = Vec::new();
    // Not made at once: whoever says a length need not send as much.
    from.take(length as u64).read_to_end(&mut part)?;
    match part.len() == length {
        true => Ok(part),
        false => Err(io::ErrorKind::UnexpectedEof.into()),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_frame_comes_out_as_it_went_in() {
        let mut wire = Vec::new();
        send(&mut wire, &Asked::End { id: 7 }, b"\0\n").unwrap();
        let mut wire = wire.as_slice();
        let (asked, bytes) = receive::<Asked>(&mut wire).unwrap().unwrap();
        assert!(matches!(asked, Asked::End { id: 7 }));
        assert_eq!(bytes, b"\0\n");
        assert!(receive::<Asked>(&mut wire).unwrap().is_none());
    }

    proptest! {
        #[test]
        fn no_bytes_panic(bytes in prop::collection::vec(any::<u8>(), 0..64)) {
            let _ = receive::<Said>(&mut bytes.as_slice());
        }
    }
}
