//! nftables as the second data plane, over nfnetlink, in a table of our own.
//!
//! Invariant: the table `inet etcdha` is ours alone and is changed in one transaction, so packets
//! see either the old rules or the new ones. No other table is changed. Formats:
//! `include/uapi/linux/netfilter/nf_tables.h`, `nfnetlink_conntrack.h`.
//!
//! For each virtual service, the table holds a map from numbers to servers, and a rule that
//! generates a number and translates the destination. Numbers from 2^31 up are never generated.
//! They record each server's weight, so that the whole state can be read back from the kernel.

mod conntrack;
mod expression;
mod handle;
mod messages;
mod spread;
mod table;
#[cfg(test)]
mod tests;

pub use conntrack::read_flow;
pub use expression::read_expressions;
pub(crate) use handle::Nft;
pub use handle::NftError;
pub use messages::{read_chain, read_elements, read_map, read_rule};
pub(in crate::dataplane) use table::{TABLE, supported_settings};
pub use table::{Table, TableParts};

use super::netlink::{Attributes, Encoder, Malformed, Message};

/// `NFNL_SUBSYS_NFTABLES` and `NFNL_SUBSYS_CTNETLINK`.
const NFTABLES: u16 = 10;
const CONNTRACK: u16 = 1;
/// Family, version and resource (`struct nfgenmsg`).
const HEADER: usize = 4;
const AF_INET: u8 = 2;
const AF_INET6: u8 = 10;

/// Encodes the nfnetlink header.
fn header(family: u8, resource: u16) -> Encoder {
    let [high, low] = resource.to_be_bytes();
    Encoder::new().raw(&[family, 0, high, low])
}

/// The table that an nftables notification is about, or `None` for other messages.
pub(in crate::dataplane) fn table_of(message: Message<'_>) -> Option<&str> {
    if message.kind >> 8 != NFTABLES {
        return None;
    }
    // `NFTA_TABLE_NAME`, `NFTA_CHAIN_TABLE`, `NFTA_RULE_TABLE` and so on.
    attributes(message).ok()?.find(1).ok()??.text().ok()
}

/// Returns the attributes that follow the nfnetlink header.
fn attributes(message: Message<'_>) -> Result<Attributes<'_>, Malformed> {
    message.after_header(HEADER).map(Attributes::new)
}
