//! Netlink: a codec for messages and attributes, and a socket.
//!
//! Invariant: the codec is pure and accepts arbitrary bytes. It may report them as malformed, but
//! never panics, loops or reads out of bounds. Formats: netlink(7), `include/uapi/linux/netlink.h`.

mod attribute;
mod encoder;
mod generic;
mod message;
mod socket;
#[cfg(test)]
mod tests;

pub(crate) use attribute::Attribute;
pub use attribute::Attributes;
pub(crate) use encoder::Encoder;
pub use generic::family_id;
pub(crate) use generic::{family_request, generic_header, without_generic_header};
pub use message::Messages;
pub(crate) use message::{Message, Request, flags};
pub(crate) use socket::{NetlinkError, NetlinkSocket, Protocol};

/// An error from decoding a netlink message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Malformed {
    /// A length exceeds the enclosing data, or is less than the size of its own header.
    #[error("malformed netlink data: a length of {length} bytes where {available} are left")]
    Length {
        /// The declared length.
        length: usize,
        /// The number of bytes left.
        available: usize,
    },
    /// A value has the wrong size for its attribute.
    #[error("malformed netlink data: attribute {kind} holds {found} bytes, expected {expected}")]
    Size {
        /// The attribute's type.
        kind: u16,
        /// Bytes found.
        found: usize,
        /// Bytes expected.
        expected: usize,
    },
    /// Text that is not UTF-8.
    #[error("malformed netlink data: attribute {kind} is not text")]
    Text {
        /// The attribute's type.
        kind: u16,
    },
    /// A required attribute is missing.
    #[error("malformed netlink data: no {0}")]
    Missing(&'static str),
    /// An invalid value.
    #[error("malformed netlink data: {what} {value}")]
    Value {
        /// The name of the field.
        what: &'static str,
        value: u64,
    },
}

/// Everything starts at a multiple of four bytes.
const ALIGNMENT: usize = 4;

/// `length` with its padding.
fn padded(length: usize) -> usize {
    length.saturating_add(ALIGNMENT - 1) & !(ALIGNMENT - 1)
}
