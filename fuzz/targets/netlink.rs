//! Fuzzes the parsers of kernel messages: netlink itself, IPVS, routes, nftables and connection
//! tracking.

use std::net::Ipv4Addr;

use etcdha_balancer::dataplane::ipvs::codec as ipvs;
use etcdha_balancer::dataplane::netlink::{Attributes, Messages, family_id};
use etcdha_balancer::dataplane::nft::{Table, TableParts, read_chain, read_elements, read_expressions, read_flow, read_map, read_rule};
use etcdha_balancer::dataplane::route::codec as route;

pub(crate) fn run(bytes: &[u8]) {
    let mut parts = TableParts::default();
    for message in Messages::new(bytes) {
        let Ok(message) = message else { return };
        let _ = (message.response(), family_id(message));
        let _ = (
            ipvs::read_service(message),
            ipvs::read_server(message, Ipv4Addr::LOCALHOST.into()),
        );
        let _ = (ipvs::read_version(message), ipvs::read_timeouts(message));
        let _ = (route::read_local(message), route::read_source(message));
        let _ = (
            route::read_link(message),
            route::read_address(message),
            read_flow(message),
        );
        let _ = read_expressions(Attributes::new(message.body));
        parts.chains.extend(read_chain(message).ok().flatten());
        parts.rules.extend(read_rule(message).ok().flatten());
        if let (Ok(Some(name)), Ok(elements)) = (read_map(message), read_elements(message)) {
            parts.maps.entry(name).or_default().extend(elements);
        }
    }
    // A parsed table either round-trips or is one that has to be recreated.
    let table = Table::read(&parts);
    if table
        .services
        .values()
        .all(|service| service.settings.is_some())
        && !table.services.is_empty()
    {
        assert_eq!(table.parts().maps, parts.maps);
    }
}
