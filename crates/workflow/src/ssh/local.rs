//! Finds the addresses that lead to this machine, and so need no login.

use std::collections::BTreeSet;
use std::net::IpAddr;

use etcdha_balancer::dataplane::RouteOwner;
use etcdha_balancer::dataplane::route::Routes;

/// Tells whether an address leads to this machine.
pub(crate) fn is_local_address(address: IpAddr) -> bool {
    address.is_loopback() || !local_among(&[address].into()).is_empty()
}

/// Returns those of the addresses that links of this machine have.
pub(crate) fn local_among(all: &BTreeSet<IpAddr>) -> Vec<IpAddr> {
    let found = Routes::open().and_then(|mut routes| routes.local(all));
    let found = found.unwrap_or_default().into_iter();
    found
        .filter(|(address, route)| {
            all.contains(address) && matches!(route.owner, RouteOwner::Address(_))
        })
        .map(|(address, _)| address)
        .collect()
}
