//! Encodes our table as nfnetlink messages, and decodes dumps of it.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use netlink_packet_core::{NLM_F_ACK, NLM_F_APPEND, NLM_F_CREATE};

use super::expression::{LIST_ELEMENT, VALUE, read_expressions};
use super::table::{Chain, Element, Rule, TABLE, Table, TableParts};
use super::{NFTABLES, attributes, header};
use crate::dataplane::netlink::{Attribute, Encoder, Malformed, Message, Request};

/// `NFPROTO_INET`: both address families.
const INET: u8 = 1;
/// `NFNL_MSG_BATCH_BEGIN` and `_END`.
const BATCH_BEGIN: u16 = 16;
const BATCH_END: u16 = 17;
/// `NFT_MSG_*`.
const NEW_TABLE: u16 = 0;
const DELETE_TABLE: u16 = 2;
const NEW_CHAIN: u16 = 3;
const GET_CHAIN: u16 = 4;
const DELETE_CHAIN: u16 = 5;
const NEW_RULE: u16 = 6;
const GET_RULE: u16 = 7;
const DELETE_RULE: u16 = 8;
const NEW_SET: u16 = 9;
const GET_SET: u16 = 10;
const DELETE_SET: u16 = 11;
const NEW_ELEMENT: u16 = 12;
const GET_ELEMENT: u16 = 13;
/// `NFT_SET_MAP`.
const MAP: u32 = 8;
/// Data types as nft(8) numbers them, so that it can list the table: a mark, and an address
/// concatenated with a port.
const TYPE_MARK: u32 = 19;
const TYPE_ADDRESS4: u32 = 7;
const TYPE_ADDRESS6: u32 = 8;
const TYPE_PORT: u32 = 13;
const TYPE_BITS: u32 = 6;
/// User data of a map, which tells nft(8) that keys are in host byte order: key order (0), four
/// bytes, host (1).
const HOST_ORDER: [u8; 6] = [0, 4, 1, 0, 0, 0];
/// Maximum number of elements in one message, whose attribute must stay below 64 KiB.
const MAX_ELEMENTS: usize = 1000;

impl Table {
    /// A transaction that replaces the whole table, or deletes it if `self` is empty.
    pub(crate) fn replace(&self) -> Vec<Request> {
        // Deleting a missing table is an error, but creating an existing one is not.
        let mut requests = vec![new_table(), delete_table()];
        if !self.is_empty() {
            let parts = self.parts();
            requests.push(new_table());
            requests.extend(parts.chains.iter().map(new_chain));
            requests.extend(contents(&parts));
        }
        transaction(requests)
    }

    /// A transaction that updates the rules and maps of the table `found` in place. Returns `None`
    /// if the table has to be replaced instead.
    ///
    /// The kernel traverses chains one by one, and while a table is replaced each chain briefly
    /// exists twice. A packet could pass the new chain while it is still empty, find the old one
    /// already empty, and not be translated at all. Within one chain, a packet sees either the old
    /// rules or the new ones.
    pub(crate) fn change(&self, found: &TableParts) -> Option<Vec<Request>> {
        let before = Self::read(found);
        if self.is_empty() || before.is_empty() || before.is_damaged {
            return None;
        }
        let after = Self {
            uses_alternate_names: !before.uses_alternate_names,
            ..self.clone()
        };
        let parts = after.parts();
        let delete =
            |command, name: &str| request(command, 0, |it| it.text(1, TABLE).text(2, name));
        let unused = found.unused_maps();
        let mut requests: Vec<_> = unused.map(|name| delete(DELETE_SET, name)).collect();
        for chain in &found.chains {
            requests.push(delete(DELETE_RULE, &chain.name));
            if !parts.chains.contains(chain) {
                requests.push(delete_chain(&chain.name));
            }
        }
        let added = parts.chains.difference(&found.chains);
        requests.extend(added.map(new_chain));
        requests.extend(contents(&parts));
        Some(transaction(requests))
    }
}

/// Requests that create the maps and the rules that refer to them.
fn contents(parts: &TableParts) -> Vec<Request> {
    let mut requests = Vec::new();
    for (number, (name, elements)) in parts.maps.iter().enumerate() {
        requests.push(new_map(name, elements, number));
        let elements: Vec<_> = elements.iter().collect();
        let chunks = elements.chunks(MAX_ELEMENTS);
        requests.extend(chunks.map(|some| new_elements(name, some)));
    }
    requests.extend(parts.rules.iter().map(new_rule));
    requests
}

fn transaction(mut requests: Vec<Request>) -> Vec<Request> {
    let batch = |kind| Request {
        kind,
        flags: 0,
        body: header(0, NFTABLES),
    };
    // One acknowledgement, for the last operation, confirms the whole batch.
    if let Some(last) = requests.last_mut() {
        last.flags |= NLM_F_ACK;
    }
    requests.insert(0, batch(BATCH_BEGIN));
    requests.push(batch(BATCH_END));
    requests
}

fn request(command: u16, flags: u16, body: impl FnOnce(Encoder) -> Encoder) -> Request {
    Request {
        kind: NFTABLES << 8 | command,
        flags,
        body: body(header(INET, 0)),
    }
}

fn new_table() -> Request {
    request(NEW_TABLE, NLM_F_CREATE, |it| it.text(1, TABLE))
}

fn delete_table() -> Request {
    request(DELETE_TABLE, 0, |it| it.text(1, TABLE))
}

fn delete_chain(name: &str) -> Request {
    request(DELETE_CHAIN, 0, |it| it.text(1, TABLE).text(3, name))
}

fn new_chain(chain: &Chain) -> Request {
    let priority = u32::from_ne_bytes(chain.priority.to_ne_bytes());
    request(NEW_CHAIN, NLM_F_CREATE, |it| {
        it.text(1, TABLE)
            .text(3, &chain.name)
            .nested(4, |it| it.be32(1, chain.hook).be32(2, priority))
            // NF_ACCEPT.
            .be32(5, 1)
            .text(7, &chain.kind)
    })
}

fn new_rule(rule: &Rule) -> Request {
    request(NEW_RULE, NLM_F_CREATE | NLM_F_APPEND, |it| {
        it.text(1, TABLE).text(2, &rule.chain).nested(4, |list| {
            let expressions = rule.expressions.iter().flatten();
            expressions.fold(list, |list, expression| expression.encode(list))
        })
    })
}

fn new_map(name: &str, elements: &BTreeSet<Element>, number: usize) -> Request {
    let is_ipv4 = elements.first().is_none_or(|it| it.server.is_ipv4());
    let (address, length) = if is_ipv4 {
        (TYPE_ADDRESS4, 8)
    } else {
        (TYPE_ADDRESS6, 20)
    };
    request(NEW_SET, NLM_F_CREATE, |it| {
        it.text(1, TABLE)
            .text(2, name)
            .be32(3, MAP)
            .be32(4, TYPE_MARK)
            .be32(5, 4)
            .be32(6, address << TYPE_BITS | TYPE_PORT)
            .be32(7, length)
            // `NFTA_SET_ID`, unique within the transaction.
            .be32(10, u32::try_from(number).unwrap_or(u32::MAX))
            .bytes(13, &HOST_ORDER)
    })
}

fn new_elements(name: &str, elements: &[&Element]) -> Request {
    request(NEW_ELEMENT, NLM_F_CREATE, |it| {
        it.text(1, TABLE).text(2, name).nested(3, |list| {
            elements.iter().fold(list, |list, element| {
                list.nested(LIST_ELEMENT, |it| {
                    it.nested(1, |it| it.bytes(VALUE, &element.number.to_ne_bytes()))
                        .nested(2, |it| it.bytes(VALUE, &address_and_port(element.server)))
                })
            })
        })
    })
}

/// Each part of a concatenation takes whole registers of four bytes.
fn address_and_port(server: SocketAddr) -> Vec<u8> {
    let mut bytes = match server.ip() {
        IpAddr::V4(ip) => ip.octets().to_vec(),
        IpAddr::V6(ip) => ip.octets().to_vec(),
    };
    bytes.extend_from_slice(&server.port().to_be_bytes());
    bytes.extend_from_slice(&[0, 0]);
    bytes
}

/// `nft list chains`.
pub(super) fn list_chains() -> Request {
    request(GET_CHAIN, 0, |it| it)
}

/// `nft list chains`, for all tables of all families.
pub(super) fn list_all_chains() -> Request {
    Request {
        body: header(0, 0),
        ..list_chains()
    }
}

/// Reads the name of a dumped chain if it drops forwarded packets by default (`NF_INET_FORWARD`,
/// `NF_DROP`).
///
/// # Errors
/// The message is malformed.
pub(crate) fn read_dropping_chain(message: Message<'_>) -> Result<Option<String>, Malformed> {
    let attributes = attributes(message)?;
    let hook = attributes.find(4)?.map(Attribute::nested);
    let hook = hook.map_or(Ok(None), |hook| hook.value(1, Attribute::be32))?;
    if hook != Some(2) || attributes.value(5, Attribute::be32)? != Some(0) {
        return Ok(None);
    }
    let family = match message.body.first() {
        Some(1) => "inet",
        Some(2) => "ip",
        Some(10) => "ip6",
        // Bridges forward frames, not packets.
        _ => return Ok(None),
    };
    let table = attributes.require(1, "table of a chain")?.text()?;
    let name = attributes.require(3, "name of a chain")?.text()?;
    Ok(Some(format!("{family} {table} {name}")))
}

/// `nft list table inet etcdha`: its rules.
pub(super) fn list_rules() -> Request {
    request(GET_RULE, 0, |it| it.text(1, TABLE))
}

/// `nft list maps table inet etcdha`.
pub(super) fn list_maps() -> Request {
    request(GET_SET, 0, |it| it.text(1, TABLE))
}

/// `nft list map inet etcdha NAME`: its elements.
pub(super) fn list_elements(map: &str) -> Request {
    request(GET_ELEMENT, 0, |it| it.text(1, TABLE).text(2, map))
}

/// Reads a chain of a dump. Returns `None` if it belongs to another table.
///
/// # Errors
/// The message is malformed.
pub fn read_chain(message: Message<'_>) -> Result<Option<Chain>, Malformed> {
    let attributes = attributes(message)?;
    if attributes.require(1, "table of a chain")?.text()? != TABLE
        || message.body.first() != Some(&INET)
    {
        return Ok(None);
    }
    let hook = attributes.find(4)?.map(Attribute::nested);
    let number = |kind| hook.map_or(Ok(None), |hook| hook.value(kind, Attribute::be32));
    let kind = attributes.value(7, Attribute::text)?.unwrap_or_default();
    Ok(Some(Chain {
        name: attributes.require(3, "name of a chain")?.text()?.to_owned(),
        kind: kind.to_owned(),
        hook: number(1)?.unwrap_or(u32::MAX),
        priority: i32::from_ne_bytes(number(2)?.unwrap_or_default().to_ne_bytes()),
    }))
}

/// Reads a rule of a dump. Returns `None` if it belongs to another table.
///
/// # Errors
/// The message is malformed.
pub fn read_rule(message: Message<'_>) -> Result<Option<Rule>, Malformed> {
    let attributes = attributes(message)?;
    if attributes.require(1, "table of a rule")?.text()? != TABLE
        || message.body.first() != Some(&INET)
    {
        return Ok(None);
    }
    let chain = attributes.require(2, "chain of a rule")?.text()?.to_owned();
    let expressions = match attributes.find(4)? {
        Some(list) => read_expressions(list.nested())?,
        None => None,
    };
    Ok(Some(Rule { chain, expressions }))
}

/// Reads the name of a dumped map. Returns `None` if it belongs to another table.
///
/// # Errors
/// The message is malformed.
pub fn read_map(message: Message<'_>) -> Result<Option<String>, Malformed> {
    let attributes = attributes(message)?;
    if attributes.require(1, "table of a map")?.text()? != TABLE
        || message.body.first() != Some(&INET)
    {
        return Ok(None);
    }
    let name = attributes.require(2, "name of a map")?.text()?;
    Ok(Some(name.to_owned()))
}

/// Reads the map elements in one message of a dump.
///
/// # Errors
/// The message is malformed.
pub fn read_elements(message: Message<'_>) -> Result<Vec<Element>, Malformed> {
    let Some(list) = attributes(message)?.find(3)? else {
        return Ok(Vec::new());
    };
    let mut found = Vec::new();
    for element in list.nested().all()? {
        let element = element.nested();
        let part = |kind| {
            element
                .require(kind, "part of an element")?
                .nested()
                .require(VALUE, "value")
        };
        let server = part(2)?;
        let server = match server.data {
            [a, b, c, d, high, low, _, _] => {
                let port = u16::from_be_bytes([*high, *low]);
                SocketAddr::new(Ipv4Addr::new(*a, *b, *c, *d).into(), port)
            }
            [ip @ .., high, low, _, _] => {
                let ip = Attribute { kind: 2, data: ip }.ip()?;
                let IpAddr::V6(ip) = ip else {
                    return Err(Malformed::Missing("address of an element"));
                };
                SocketAddr::new(Ipv6Addr::into(ip), u16::from_be_bytes([*high, *low]))
            }
            _ => return Err(Malformed::Missing("address of an element")),
        };
        found.push(Element {
            number: part(1)?.u32()?,
            server,
        });
    }
    Ok(found)
}
