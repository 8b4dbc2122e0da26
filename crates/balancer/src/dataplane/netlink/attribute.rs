//! Looks up netlink attributes by their type, and reads their values.

use std::net::IpAddr;

use netlink_packet_core::{
    NlasIterator, parse_ip, parse_u8, parse_u16, parse_u16_be, parse_u32, parse_u32_be, parse_u64,
};

use super::Malformed;

/// One attribute.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Attribute<'a> {
    /// Its type, without flag bits.
    pub kind: u16,
    /// Its value, without padding.
    pub data: &'a [u8],
}

/// A sequence of attributes. Each method fails if one of them is malformed.
#[derive(Clone, Copy, Debug)]
pub struct Attributes<'a>(&'a [u8]);

impl<'a> Attributes<'a> {
    /// Reads attributes from bytes.
    pub fn new(bytes: &'a [u8]) -> Self {
        Self(bytes)
    }

    /// Returns all of them, in order.
    pub(crate) fn all(self) -> Result<impl Iterator<Item = Attribute<'a>>, Malformed> {
        Ok(NlasIterator::new(self.0)?.map(|attribute| Attribute {
            kind: attribute.kind_bare(),
            data: attribute.value(),
        }))
    }

    /// Finds the last attribute of a type, which is how the kernel treats duplicates.
    pub(crate) fn find(self, kind: u16) -> Result<Option<Attribute<'a>>, Malformed> {
        Ok(self.all()?.filter(|it| it.kind == kind).last())
    }

    /// Finds a required attribute. The error calls it `name`.
    pub(crate) fn require(self, kind: u16, name: &'static str) -> Result<Attribute<'a>, Malformed> {
        self.find(kind)?.ok_or(Malformed::Missing(name))
    }

    /// Reads the value of an attribute, if it is there.
    pub(crate) fn value<T>(
        self,
        kind: u16,
        read: impl FnOnce(Attribute<'a>) -> Result<T, Malformed>,
    ) -> Result<Option<T>, Malformed> {
        self.find(kind)?.map(read).transpose()
    }
}

/// Numbers are in native byte order, except for `be16` and `be32`. Reading a number or an address
/// fails if the value has another size.
impl<'a> Attribute<'a> {
    pub(crate) fn u8(self) -> Result<u8, Malformed> {
        Ok(parse_u8(self.data)?)
    }

    pub(crate) fn u16(self) -> Result<u16, Malformed> {
        Ok(parse_u16(self.data)?)
    }

    pub(crate) fn u32(self) -> Result<u32, Malformed> {
        Ok(parse_u32(self.data)?)
    }

    pub(crate) fn u64(self) -> Result<u64, Malformed> {
        Ok(parse_u64(self.data)?)
    }

    pub(crate) fn be16(self) -> Result<u16, Malformed> {
        Ok(parse_u16_be(self.data)?)
    }

    pub(crate) fn be32(self) -> Result<u32, Malformed> {
        Ok(parse_u32_be(self.data)?)
    }

    pub(crate) fn ip(self) -> Result<IpAddr, Malformed> {
        Ok(parse_ip(self.data)?)
    }

    /// The UTF-8 text up to the first NUL, or the whole value if it has none.
    pub(crate) fn text(self) -> Result<&'a str, Malformed> {
        let text = self.data.split(|byte| *byte == 0).next();
        str::from_utf8(text.unwrap_or_default())
            .map_err(|_| Malformed::Invalid(format!("attribute {} is not text", self.kind)))
    }

    /// The nested attributes.
    pub(crate) fn nested(self) -> Attributes<'a> {
        Attributes(self.data)
    }
}
