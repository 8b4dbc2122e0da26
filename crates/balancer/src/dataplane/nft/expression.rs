//! The few expressions our rules are made of.

use std::net::IpAddr;

use super::{AF_INET, AF_INET6};
use crate::dataplane::netlink::{Attribute, Attributes, Encoder, Malformed};

/// `NFTA_LIST_ELEM`, `NFTA_EXPR_NAME`, `NFTA_EXPR_DATA`, `NFTA_DATA_VALUE`.
pub(super) const LIST_ELEMENT: u16 = 1;
const NAME: u16 = 1;
const DATA: u16 = 2;
pub(super) const VALUE: u16 = 1;

/// `NFT_REG_1`, whose sixteen bytes are also `NFT_REG32_00` to `_03`; `NFT_REG32_01`; `NFT_REG_2`.
const REGISTER: u32 = 1;
const PORT_REGISTER4: u32 = 9;
const PORT_REGISTER6: u32 = 2;

/// `NFT_META_*`.
const META_FAMILY: u32 = 15;
const META_PROTOCOL: u32 = 16;
const TCP: u8 = 6;

/// `NFT_PAYLOAD_NETWORK_HEADER`, `NFT_PAYLOAD_TRANSPORT_HEADER`.
const NETWORK: u32 = 1;
const TRANSPORT: u32 = 2;

/// `NFT_CT_*`, read in the direction `IP_CT_DIR_ORIGINAL`: the destination of the client's first
/// packet.
const CT_PORT: u32 = 12;
const CT_ADDRESS4: u32 = 20;
const CT_ADDRESS6: u32 = 22;
const DIRECTION_ORIGINAL: u8 = 0;

/// The subset of nftables expressions that we use.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Expression {
    /// Matches the address family.
    Family(u8),
    /// Matches TCP.
    Tcp,
    /// Matches the destination address.
    Destination(IpAddr),
    /// Matches the destination port.
    Port(u16),
    /// Generates a number below a modulus (`numgen`), incrementally or at random.
    Numgen {
        modulus: u32,
        /// Whether the number is random.
        random: bool,
    },
    /// Looks the number up in a map.
    Lookup(String),
    /// DNAT to the result of the lookup, in the given address family.
    Dnat(u8),
    /// Rejects with a TCP reset.
    Reset,
    /// Matches the connection's original destination address, even after translation.
    OriginalDestination(IpAddr),
    /// Matches the connection's original destination port.
    OriginalPort(u16),
    /// Rewrites the source to the address of the outgoing link.
    Masquerade,
}

impl Expression {
    /// Adds it to a rule's list.
    pub(super) fn encode(&self, list: Encoder) -> Encoder {
        match self {
            Self::Family(family) => compare(meta(list, META_FAMILY), &[*family]),
            Self::Tcp => compare(meta(list, META_PROTOCOL), &[TCP]),
            Self::Destination(IpAddr::V4(ip)) => {
                compare(payload(list, NETWORK, 16, 4), &ip.octets())
            }
            Self::Destination(IpAddr::V6(ip)) => {
                compare(payload(list, NETWORK, 24, 16), &ip.octets())
            }
            Self::Port(port) => compare(payload(list, TRANSPORT, 2, 2), &port.to_be_bytes()),
            Self::Numgen { modulus, random } => expression(list, "numgen", |it| {
                it.be32(1, REGISTER)
                    .be32(2, *modulus)
                    .be32(3, u32::from(*random))
                    .be32(4, 0)
            }),
            Self::Lookup(map) => expression(list, "lookup", |it| {
                it.text(1, map).be32(2, REGISTER).be32(3, REGISTER)
            }),
            Self::Dnat(family) => {
                let port = if *family == AF_INET {
                    PORT_REGISTER4
                } else {
                    PORT_REGISTER6
                };
                // NFT_NAT_DNAT.
                expression(list, "nat", |it| {
                    it.be32(1, 1)
                        .be32(2, (*family).into())
                        .be32(3, REGISTER)
                        .be32(5, port)
                })
            }
            // NFT_REJECT_TCP_RST.
            Self::Reset => expression(list, "reject", |it| it.be32(1, 1)),
            Self::OriginalDestination(IpAddr::V4(ip)) => {
                compare(tracked(list, CT_ADDRESS4), &ip.octets())
            }
            Self::OriginalDestination(IpAddr::V6(ip)) => {
                compare(tracked(list, CT_ADDRESS6), &ip.octets())
            }
            Self::OriginalPort(port) => compare(tracked(list, CT_PORT), &port.to_be_bytes()),
            Self::Masquerade => expression(list, "masq", |it| it),
        }
    }
}

/// Encodes one kernel expression.
fn expression(list: Encoder, name: &str, data: impl FnOnce(Encoder) -> Encoder) -> Encoder {
    list.nested(LIST_ELEMENT, |it| it.text(NAME, name).nested(DATA, data))
}

fn meta(list: Encoder, key: u32) -> Encoder {
    expression(list, "meta", |it| it.be32(2, key).be32(1, REGISTER))
}

fn payload(list: Encoder, base: u32, offset: u32, length: u32) -> Encoder {
    expression(list, "payload", |it| {
        it.be32(1, REGISTER)
            .be32(2, base)
            .be32(3, offset)
            .be32(4, length)
    })
}

/// `NFT_CMP_EQ`.
fn compare(list: Encoder, value: &[u8]) -> Encoder {
    expression(list, "cmp", |it| {
        it.be32(1, REGISTER)
            .be32(2, 0)
            .nested(3, |it| it.bytes(VALUE, value))
    })
}

/// Loads a conntrack field of the packet's connection (`ct`).
fn tracked(list: Encoder, key: u32) -> Encoder {
    expression(list, "ct", |it| {
        it.be32(1, REGISTER).be32(2, key).u8(3, DIRECTION_ORIGINAL)
    })
}

/// What was loaded into the register, to be compared.
#[derive(Clone, Copy)]
enum Loaded {
    Nothing,
    Meta(u32),
    Payload(u32, u32, u32),
    Tracked(u32),
}

/// Reads a rule's expressions. Returns `None` if there is one that we do not use.
///
/// # Errors
/// They are malformed.
pub fn read_expressions(list: Attributes<'_>) -> Result<Option<Vec<Expression>>, Malformed> {
    let (mut found, mut loaded) = (Vec::new(), Loaded::Nothing);
    for element in list.all()? {
        let element = element.nested();
        let name = element.require(NAME, "name of an expression")?.text()?;
        let data = element
            .find(DATA)?
            .map_or(Attributes::new(&[]), Attribute::nested);
        let number = |kind| {
            data.value(kind, Attribute::be32)
                .map(Option::unwrap_or_default)
        };
        match name {
            // We never set meta keys.
            "meta" if data.find(3)?.is_some() => return Ok(None),
            "meta" => loaded = Loaded::Meta(number(2)?),
            "payload" => loaded = Loaded::Payload(number(2)?, number(3)?, number(4)?),
            "ct" if data.value(3, Attribute::u8)? == Some(DIRECTION_ORIGINAL) => {
                loaded = Loaded::Tracked(number(2)?);
            }
            "cmp" => {
                let value = data.require(3, "value")?.nested().require(VALUE, "value")?;
                let Some(matched) = matched(loaded, number(2)?, value) else {
                    return Ok(None);
                };
                found.push(matched);
                loaded = Loaded::Nothing;
            }
            "numgen" => found.push(Expression::Numgen {
                modulus: number(2)?,
                random: number(3)? != 0,
            }),
            "lookup" => {
                let map = data.require(1, "name of the map")?.text()?;
                found.push(Expression::Lookup(map.to_owned()));
            }
            "nat" => match (number(1)?, u8::try_from(number(2)?)) {
                (1, Ok(family)) => found.push(Expression::Dnat(family)),
                _ => return Ok(None),
            },
            "reject" if number(1)? == 1 => found.push(Expression::Reset),
            "masq" => found.push(Expression::Masquerade),
            _ => return Ok(None),
        }
    }
    Ok(Some(found))
}

/// Converts a load followed by a comparison into the match that they implement.
fn matched(loaded: Loaded, operator: u32, value: Attribute<'_>) -> Option<Expression> {
    if operator != 0 {
        return None;
    }
    match loaded {
        Loaded::Meta(META_FAMILY) => value.u8().ok().map(Expression::Family),
        Loaded::Meta(META_PROTOCOL) => (value.u8() == Ok(TCP)).then_some(Expression::Tcp),
        Loaded::Payload(NETWORK, 16, 4) | Loaded::Payload(NETWORK, 24, 16) => {
            value.ip().ok().map(Expression::Destination)
        }
        Loaded::Payload(TRANSPORT, 2, 2) => value.be16().ok().map(Expression::Port),
        Loaded::Tracked(CT_ADDRESS4 | CT_ADDRESS6) => {
            value.ip().ok().map(Expression::OriginalDestination)
        }
        Loaded::Tracked(CT_PORT) => value.be16().ok().map(Expression::OriginalPort),
        _ => None,
    }
}

/// The number of an address family.
pub(super) fn family_of(ip: IpAddr) -> u8 {
    if ip.is_ipv4() { AF_INET } else { AF_INET6 }
}
