//! Generic netlink: families that are found by name (`include/uapi/linux/genetlink.h`).

use super::attribute::{Attribute, Attributes};
use super::message::{Message, Request};
use super::{Encoder, Malformed};

/// The control family, which resolves family names (`GENL_ID_CTRL`).
pub(crate) const FAMILY_LOOKUP: u16 = 0x10;
/// `CTRL_CMD_GETFAMILY`, `CTRL_ATTR_FAMILY_ID`, `CTRL_ATTR_FAMILY_NAME`.
const GET_FAMILY: u8 = 3;
const FAMILY_ID: u16 = 1;
const FAMILY_NAME: u16 = 2;
/// Command, version and two reserved bytes.
const HEADER: usize = 4;

/// Encodes the generic netlink header for `command`.
pub(crate) fn generic_header(command: u8) -> Encoder {
    Encoder::new().raw(&[command, 1, 0, 0])
}

/// Requests the ID of a family. The kernel loads the family's module if necessary.
pub(crate) fn family_request(name: &str) -> Request {
    Request {
        kind: FAMILY_LOOKUP,
        flags: 0,
        body: generic_header(GET_FAMILY).text(FAMILY_NAME, name),
    }
}

/// Reads the ID of a family.
///
/// # Errors
/// The response is malformed.
pub fn family_id(message: Message<'_>) -> Result<u16, Malformed> {
    let attributes = without_generic_header(message)?;
    let id = attributes.require(FAMILY_ID, "number of the family")?;
    Attribute::u16(id)
}

/// Returns the attributes that follow the generic netlink header.
///
/// # Errors
/// It is too short.
pub(crate) fn without_generic_header(message: Message<'_>) -> Result<Attributes<'_>, Malformed> {
    let body = message.body;
    let rest = body.get(HEADER..).ok_or(Malformed::Length {
        length: HEADER,
        available: body.len(),
    })?;
    Ok(Attributes::new(rest))
}
