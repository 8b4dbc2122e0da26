//! Netlink messages: requests, and the data, acknowledgements and errors that answer them.

use netlink_packet_core::{
    DecodeError, DefaultMessage, DoneBuffer, DoneMessage, Emitable, ErrorBuffer, ErrorMessage,
    NLM_F_DUMP_INTR, NLM_F_REQUEST, NetlinkBuffer, NetlinkHeader, NetlinkMessage,
    NetlinkMessagePayload, Parseable,
};

use super::{ALIGNMENT, Encoder, Malformed};

/// `NLMSG_NOOP`, `NLMSG_ERROR` and `NLMSG_DONE`; types below 16 are reserved for netlink itself.
const NOOP: u16 = 1;
const ERROR: u16 = 2;
const DONE: u16 = 3;

/// A message to the kernel.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Request {
    /// Its type: a family ID or a command.
    pub kind: u16,
    /// `NLM_F_*`, other than `NLM_F_REQUEST`.
    pub flags: u16,
    /// What follows the header.
    pub body: Encoder,
}

impl Request {
    /// A request without flags.
    pub(crate) fn of(payload: &impl NetlinkMessagePayload) -> Self {
        Self {
            kind: payload.message_type(),
            flags: 0,
            body: Encoder::new().append(payload),
        }
    }

    /// Encodes the request. Returns `None` if one of its attributes was too long.
    pub(crate) fn encode(self, sequence: u32) -> Option<Vec<u8>> {
        let mut header = NetlinkHeader::default();
        header.flags = self.flags | NLM_F_REQUEST;
        header.sequence_number = sequence;
        let payload = DefaultMessage::new(self.kind, self.body.finish()?);
        let mut bytes = Vec::new();
        let message = NetlinkMessage::<DefaultMessage>::new(header, payload.into());
        message.emit(&mut bytes).ok()?;
        Some(bytes)
    }
}

/// A message from the kernel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Message<'a> {
    /// Its type.
    pub kind: u16,
    pub flags: u16,
    /// The sequence number of the request that it responds to.
    pub sequence: u32,
    /// What follows the header.
    pub body: &'a [u8],
}

/// An iterator over the messages of a datagram. Yields an error for the first malformed one, then
/// ends.
#[derive(Clone, Copy, Debug)]
pub struct Messages<'a>(&'a [u8]);

impl<'a> Messages<'a> {
    /// Reads a datagram.
    pub fn new(datagram: &'a [u8]) -> Self {
        Self(datagram)
    }
}

impl<'a> Iterator for Messages<'a> {
    type Item = Result<Message<'a>, Malformed>;

    fn next(&mut self) -> Option<Self::Item> {
        let bytes = std::mem::take(&mut self.0);
        if bytes.is_empty() {
            return None;
        }
        let buffer = match NetlinkBuffer::new(bytes) {
            Ok(buffer) => buffer,
            Err(error) => return Some(Err(error.into())),
        };
        // The buffer has checked that this is within `bytes`.
        let end = NetlinkHeader::LEN + buffer.payload_length();
        self.0 = bytes.get(end.next_multiple_of(ALIGNMENT)..).unwrap_or(&[]);
        Some(Ok(Message {
            kind: buffer.message_type(),
            flags: buffer.flags(),
            sequence: buffer.sequence_number(),
            body: &bytes[NetlinkHeader::LEN..end],
        }))
    }
}

/// A message from the kernel, classified as a response to a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Response<'a> {
    /// Part of the response.
    Data(Message<'a>),
    /// The request succeeded, or the dump is complete.
    Done,
    /// The kernel refused.
    Refused(ErrorMessage),
    /// `NLMSG_NOOP`, to be ignored.
    Noop,
}

impl<'a> Message<'a> {
    /// Whether the table changed during the dump, which must then be repeated.
    pub(crate) fn is_interrupted(self) -> bool {
        self.flags & NLM_F_DUMP_INTR != 0
    }

    /// Returns what follows the protocol's own header, which has `length` bytes.
    pub(crate) fn after_header(self, length: usize) -> Result<&'a [u8], Malformed> {
        let too_short = || DecodeError::buffer_too_small(self.body.len(), length).into();
        self.body.get(length..).ok_or_else(too_short)
    }

    /// Classifies the message.
    ///
    /// # Errors
    /// It is a malformed error message.
    pub fn response(self) -> Result<Response<'a>, Malformed> {
        let result = match self.kind {
            NOOP => return Ok(Response::Noop),
            ERROR => ErrorMessage::parse(&ErrorBuffer::new(self.body, self.flags)?)?,
            // A dump that fails halfway has its error in the last message.
            DONE => {
                let done = DoneMessage::parse(&DoneBuffer::new(self.body)?)?;
                ErrorMessage::new(done.code.unwrap_or(0), Vec::new(), done.extended_ack)
            }
            _ => return Ok(Response::Data(self)),
        };
        Ok(if result.is_ack() {
            Response::Done
        } else {
            Response::Refused(result)
        })
    }
}
