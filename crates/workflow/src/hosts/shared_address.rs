//! Finds out whether the address of an endpoint would outlive the master that has it.

use std::net::IpAddr;

use etcdha_host::files::FileError;
use etcdha_host::node::Node;
use etcdha_host::probe;

/// Programs that move an address to another host when its holder goes.
const ADDRESS_MOVERS: [&str; 2] = ["keepalived", "kube-vip"];

/// Returns true if `holder` has the address, and none of the `others` has it or could take it over.
pub(crate) fn is_only_holder(
    holder: &Node,
    others: &[Node],
    address: IpAddr,
) -> Result<bool, FileError> {
    if !probe::can_listen(&holder.host, address)? {
        return Ok(false);
    }
    for other in others.iter().filter(|other| other.name != holder.name) {
        if probe::can_listen(&other.host, address)? {
            return Ok(false);
        }
        for program in ADDRESS_MOVERS {
            if other.runs(program)? {
                return Ok(false);
            }
        }
    }
    Ok(true)
}
