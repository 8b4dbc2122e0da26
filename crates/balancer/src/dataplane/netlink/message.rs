//! Netlink messages: the header, acknowledgements and errors.

use super::attribute::Attributes;
use super::{Encoder, Malformed, padded};

/// Length, type, flags, sequence number and port (`struct nlmsghdr`).
const HEADER: usize = 16;
/// `NLMSG_NOOP`, `NLMSG_ERROR` and `NLMSG_DONE`; types below 16 are reserved for netlink itself.
const NOOP: u16 = 1;
const ERROR: u16 = 2;
const DONE: u16 = 3;
/// `NLM_F_DUMP_INTR`: the table changed while it was dumped.
const DUMP_INTERRUPTED: u16 = 0x10;
/// `NLM_F_CAPPED` and `NLM_F_ACK_TLVS` of an error.
const CAPPED: u16 = 0x100;
const ACK_ATTRIBUTES: u16 = 0x200;
/// `NLMSGERR_ATTR_MSG` and `NLMSGERR_ATTR_OFFS`.
const ACK_TEXT: u16 = 1;
const ACK_OFFSET: u16 = 2;

/// Flags of requests.
pub(crate) mod flags {
    /// Marks a request; set automatically.
    pub(crate) const REQUEST: u16 = 1;
    /// Send an acknowledgement or an error.
    pub(crate) const ACK: u16 = 4;
    /// Return everything that matches.
    pub(crate) const DUMP: u16 = 0x300;
    /// Replace an existing object.
    pub(crate) const REPLACE: u16 = 0x100;
    /// Create the object if it does not exist.
    pub(crate) const CREATE: u16 = 0x400;
    /// Add the object to the end of its list.
    pub(crate) const APPEND: u16 = 0x800;
}

/// A message to the kernel.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Request {
    /// Its type: a family ID or a command.
    pub kind: u16,
    /// See [`flags`].
    pub flags: u16,
    /// What follows the header.
    pub body: Encoder,
}

impl Request {
    /// Encodes the request. Returns `None` if one of its attributes was too long.
    pub(crate) fn encode(self, sequence: u32) -> Option<Vec<u8>> {
        let body = self.body.finish()?;
        let length = u32::try_from(HEADER + body.len()).ok()?;
        let mut bytes = Vec::with_capacity(HEADER + body.len());
        bytes.extend_from_slice(&length.to_ne_bytes());
        bytes.extend_from_slice(&self.kind.to_ne_bytes());
        bytes.extend_from_slice(&(self.flags | flags::REQUEST).to_ne_bytes());
        bytes.extend_from_slice(&sequence.to_ne_bytes());
        // Port ID 0: the kernel.
        bytes.extend_from_slice(&[0; 4]);
        bytes.extend_from_slice(&body);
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
        let bytes = self.0;
        if bytes.is_empty() {
            return None;
        }
        let length = four_bytes(bytes, 0).map_or(0, u32::from_ne_bytes);
        let length = usize::try_from(length).unwrap_or(usize::MAX);
        if length < HEADER || length > bytes.len() {
            self.0 = &[];
            let available = bytes.len();
            return Some(Err(Malformed::Length { length, available }));
        }
        self.0 = bytes.get(padded(length)..).unwrap_or(&[]);
        let [a, b, c, d] = four_bytes(bytes, 4).unwrap_or_default();
        Some(Ok(Message {
            kind: u16::from_ne_bytes([a, b]),
            flags: u16::from_ne_bytes([c, d]),
            sequence: four_bytes(bytes, 8).map_or(0, u32::from_ne_bytes),
            body: &bytes[HEADER..length],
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
    Refused(KernelError),
    /// `NLMSG_NOOP`, to be ignored.
    Noop,
}

/// Why the kernel refused a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KernelError {
    /// The error number, such as 17 (EEXIST).
    pub errno: i32,
    /// The kernel's error message, if it sent one.
    pub text: Option<String>,
    /// The offset of the offending byte in the request, if the kernel sent it.
    pub offset: Option<u32>,
}

impl<'a> Message<'a> {
    /// Whether the table changed during the dump, which must then be repeated.
    pub(crate) fn is_interrupted(self) -> bool {
        self.flags & DUMP_INTERRUPTED != 0
    }

    /// Classifies the message.
    ///
    /// # Errors
    /// It is a malformed error message.
    pub fn response(self) -> Result<Response<'a>, Malformed> {
        match self.kind {
            NOOP => Ok(Response::Noop),
            ERROR | DONE => self.result(),
            _ => Ok(Response::Data(self)),
        }
    }

    /// `NLMSG_ERROR` and `NLMSG_DONE` start with the negated errno, or 0 for success.
    fn result(self) -> Result<Response<'a>, Malformed> {
        let errno = match four_bytes(self.body, 0) {
            Some(bytes) => i32::from_ne_bytes(bytes),
            // `NLMSG_DONE` may have no payload.
            None if self.kind == DONE => 0,
            None => {
                let available = self.body.len();
                return Err(Malformed::Length {
                    length: 4,
                    available,
                });
            }
        };
        if errno == 0 {
            return Ok(Response::Done);
        }
        let attributes = self.ack_attributes();
        // The extended ACK is only advice, so a malformed one is ignored.
        let text = attributes.value(ACK_TEXT, |it| it.text().map(str::to_owned));
        let offset = attributes.value(ACK_OFFSET, super::Attribute::u32);
        Ok(Response::Refused(KernelError {
            errno: errno.saturating_neg(),
            text: text.ok().flatten(),
            offset: offset.ok().flatten(),
        }))
    }

    /// The extended ACK attributes. They follow the errno and the echoed request, of which a capped
    /// message holds only the header.
    fn ack_attributes(self) -> Attributes<'a> {
        if self.flags & ACK_ATTRIBUTES == 0 {
            return Attributes::new(&[]);
        }
        let start = if self.kind == DONE {
            4
        } else if self.flags & CAPPED != 0 {
            4 + HEADER
        } else {
            let echoed = four_bytes(self.body, 4).map_or(0, u32::from_ne_bytes);
            4 + padded(usize::try_from(echoed).unwrap_or(usize::MAX / 2))
        };
        Attributes::new(self.body.get(start..).unwrap_or(&[]))
    }
}

fn four_bytes(bytes: &[u8], at: usize) -> Option<[u8; 4]> {
    bytes.get(at..at.checked_add(4)?)?.try_into().ok()
}
