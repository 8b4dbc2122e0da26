//! Encodes netlink attributes.

use std::net::IpAddr;

use netlink_packet_core::{DefaultNla, Emitable, NLA_F_NESTED};

use super::ALIGNMENT;

/// A builder for a sequence of attributes.
///
/// Invariant: a value that exceeds the size limit of an attribute (64 KiB) marks the whole encoder
/// as too long, and the socket refuses to send it. Nothing is silently truncated.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Encoder {
    bytes: Vec<u8>,
    too_long: bool,
}

impl Encoder {
    /// Creates an empty encoder.
    pub(crate) fn new() -> Self {
        Self::default()
    }

    /// Adds a header, attributes or a whole message of the netlink crates.
    #[must_use]
    pub(crate) fn append(mut self, part: &impl Emitable) -> Self {
        self.too_long |= part.emit(&mut self.bytes).is_err();
        self
    }

    /// Adds bytes that are not an attribute, such as a fixed header.
    #[must_use]
    pub(crate) fn raw(mut self, bytes: &[u8]) -> Self {
        self.bytes.extend_from_slice(bytes);
        let padded = self.bytes.len().next_multiple_of(ALIGNMENT);
        self.bytes.resize(padded, 0);
        self
    }

    /// Adds an attribute with this value.
    #[must_use]
    pub(crate) fn bytes(self, kind: u16, value: &[u8]) -> Self {
        self.append(&[DefaultNla::new(kind, value.to_vec())])
    }

    /// Adds a byte.
    #[must_use]
    pub(crate) fn u8(self, kind: u16, value: u8) -> Self {
        self.bytes(kind, &[value])
    }

    /// Adds a `u16` in native byte order.
    #[must_use]
    pub(crate) fn u16(self, kind: u16, value: u16) -> Self {
        self.bytes(kind, &value.to_ne_bytes())
    }

    /// Adds a `u32` in native byte order.
    #[must_use]
    pub(crate) fn u32(self, kind: u16, value: u32) -> Self {
        self.bytes(kind, &value.to_ne_bytes())
    }

    /// Adds a `u16` in network byte order.
    #[must_use]
    pub(crate) fn be16(self, kind: u16, value: u16) -> Self {
        self.bytes(kind, &value.to_be_bytes())
    }

    /// Adds a `u32` in network byte order.
    #[must_use]
    pub(crate) fn be32(self, kind: u16, value: u32) -> Self {
        self.bytes(kind, &value.to_be_bytes())
    }

    /// Adds a NUL-terminated string.
    #[must_use]
    pub(crate) fn text(self, kind: u16, value: &str) -> Self {
        self.bytes(kind, &[value.as_bytes(), &[0]].concat())
    }

    /// Adds the four or sixteen bytes of an address.
    #[must_use]
    pub(crate) fn ip(self, kind: u16, value: IpAddr) -> Self {
        match value {
            IpAddr::V4(ip) => self.bytes(kind, &ip.octets()),
            IpAddr::V6(ip) => self.bytes(kind, &ip.octets()),
        }
    }

    /// Adds an attribute that contains the attributes added by `inside`.
    #[must_use]
    pub(crate) fn nested(mut self, kind: u16, inside: impl FnOnce(Self) -> Self) -> Self {
        let inner = inside(Self::new());
        self.too_long |= inner.too_long;
        self.bytes(kind | NLA_F_NESTED, &inner.bytes)
    }

    /// Returns the bytes, or `None` if a value was too long.
    pub(crate) fn finish(self) -> Option<Vec<u8>> {
        (!self.too_long).then_some(self.bytes)
    }
}
