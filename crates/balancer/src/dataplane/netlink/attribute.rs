//! Decodes netlink attributes: a sequence of length, type and value.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use super::{Malformed, padded};

/// Size of length and type (`struct nlattr`).
const HEADER: usize = 4;
/// Masks out the "nested" and "big endian" bits of the type (`NLA_TYPE_MASK`).
const KIND: u16 = 0x3fff;

/// One attribute.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Attribute<'a> {
    /// Its type, without flag bits.
    pub kind: u16,
    /// Its value, without padding.
    pub data: &'a [u8],
}

/// An iterator over attributes. Yields an error for the first malformed one, then ends.
#[derive(Clone, Copy, Debug)]
pub struct Attributes<'a>(&'a [u8]);

impl<'a> Attributes<'a> {
    /// Reads attributes from bytes.
    pub fn new(bytes: &'a [u8]) -> Self {
        Self(bytes)
    }

    /// Finds the last attribute of a type, which is how the kernel treats duplicates.
    ///
    /// # Errors
    /// One of the attributes is malformed.
    pub(crate) fn find(self, kind: u16) -> Result<Option<Attribute<'a>>, Malformed> {
        let mut found = None;
        for attribute in self {
            found = Some(attribute?).filter(|it| it.kind == kind).or(found);
        }
        Ok(found)
    }

    /// Finds a required attribute.
    ///
    /// # Errors
    /// It is missing, or one of the attributes is malformed.
    pub(crate) fn require(self, kind: u16, name: &'static str) -> Result<Attribute<'a>, Malformed> {
        self.find(kind)?.ok_or(Malformed::Missing(name))
    }

    /// Reads the value of an attribute, if it is there.
    ///
    /// # Errors
    /// `read` fails, or one of the attributes is malformed.
    pub(crate) fn value<T>(
        self,
        kind: u16,
        read: impl FnOnce(Attribute<'a>) -> Result<T, Malformed>,
    ) -> Result<Option<T>, Malformed> {
        self.find(kind)?.map(read).transpose()
    }
}

impl<'a> Iterator for Attributes<'a> {
    type Item = Result<Attribute<'a>, Malformed>;

    fn next(&mut self) -> Option<Self::Item> {
        let bytes = self.0;
        if bytes.is_empty() {
            return None;
        }
        let length = match bytes {
            [a, b, _, _, ..] => usize::from(u16::from_ne_bytes([*a, *b])),
            _ => 0,
        };
        if length < HEADER || length > bytes.len() {
            self.0 = &[];
            let available = bytes.len();
            return Some(Err(Malformed::Length { length, available }));
        }
        // The last one may come without its padding.
        self.0 = bytes.get(padded(length)..).unwrap_or(&[]);
        let kind = u16::from_ne_bytes([bytes[2], bytes[3]]) & KIND;
        let data = &bytes[HEADER..length];
        Some(Ok(Attribute { kind, data }))
    }
}

impl<'a> Attribute<'a> {
    fn array<const N: usize>(self) -> Result<[u8; N], Malformed> {
        self.data.try_into().map_err(|_| Malformed::Size {
            kind: self.kind,
            found: self.data.len(),
            expected: N,
        })
    }

    /// A byte.
    ///
    /// # Errors
    /// The value has a different size.
    pub(crate) fn u8(self) -> Result<u8, Malformed> {
        self.array().map(u8::from_ne_bytes)
    }

    /// A `u16` in native byte order.
    ///
    /// # Errors
    /// The value has a different size.
    pub(crate) fn u16(self) -> Result<u16, Malformed> {
        self.array().map(u16::from_ne_bytes)
    }

    /// A `u32` in native byte order.
    ///
    /// # Errors
    /// The value has a different size.
    pub(crate) fn u32(self) -> Result<u32, Malformed> {
        self.array().map(u32::from_ne_bytes)
    }

    /// A `u64` in native byte order.
    ///
    /// # Errors
    /// The value has a different size.
    pub(crate) fn u64(self) -> Result<u64, Malformed> {
        self.array().map(u64::from_ne_bytes)
    }

    /// A `u16` in network byte order.
    ///
    /// # Errors
    /// The value has a different size.
    pub(crate) fn be16(self) -> Result<u16, Malformed> {
        self.array().map(u16::from_be_bytes)
    }

    /// A `u32` in network byte order.
    ///
    /// # Errors
    /// The value has a different size.
    pub(crate) fn be32(self) -> Result<u32, Malformed> {
        self.array().map(u32::from_be_bytes)
    }

    /// The text up to the first NUL, or the whole value if it has none.
    ///
    /// # Errors
    /// The text is not UTF-8.
    pub(crate) fn text(self) -> Result<&'a str, Malformed> {
        let end = self.data.iter().position(|byte| *byte == 0);
        let text = &self.data[..end.unwrap_or(self.data.len())];
        std::str::from_utf8(text).map_err(|_| Malformed::Text { kind: self.kind })
    }

    /// The nested attributes.
    pub(crate) fn nested(self) -> Attributes<'a> {
        Attributes(self.data)
    }

    /// An IPv4 or IPv6 address.
    ///
    /// # Errors
    /// The value has neither four nor sixteen bytes.
    pub(crate) fn ip(self) -> Result<IpAddr, Malformed> {
        match self.data.len() {
            4 => self.array::<4>().map(|it| Ipv4Addr::from(it).into()),
            _ => self.array::<16>().map(|it| Ipv6Addr::from(it).into()),
        }
    }
}
