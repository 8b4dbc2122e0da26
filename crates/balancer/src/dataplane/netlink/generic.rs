//! Generic netlink: families that are found by name.

use netlink_packet_core::ParseableParametrized;
use netlink_packet_generic::{GenlCtrlAttr, GenlCtrlCmd, GenlCtrlMessage, GenlHeader, GenlMessage};

use super::{Attributes, Encoder, Malformed, Message, Request};

/// Encodes the generic netlink header for `command`.
pub(crate) fn generic_header(command: u8) -> Encoder {
    Encoder::new().append(&GenlHeader {
        cmd: command,
        version: 1,
    })
}

/// Requests the ID of a family. The kernel loads the family's module if necessary.
pub(crate) fn family_request(name: &str) -> Request {
    let name = GenlCtrlAttr::FamilyName(name.to_owned());
    let lookup = GenlCtrlMessage::new(GenlCtrlCmd::GetFamily, vec![name]);
    Request::of(&GenlMessage::from_payload(lookup))
}

/// Reads the ID of a family.
///
/// # Errors
/// The response is malformed.
pub fn family_id(message: Message<'_>) -> Result<u16, Malformed> {
    let family = GenlMessage::<GenlCtrlMessage>::parse_with_param(message.body, message.kind)?;
    let id = family.payload.target_family_id();
    id.ok_or(Malformed::Missing("number of the family"))
}

/// Returns the attributes that follow the generic netlink header.
///
/// # Errors
/// It is too short.
pub(crate) fn without_generic_header(message: Message<'_>) -> Result<Attributes<'_>, Malformed> {
    message.after_header(GenlHeader::LEN).map(Attributes::new)
}
