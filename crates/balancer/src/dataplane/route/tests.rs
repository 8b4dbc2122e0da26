//! Route codec tests: round trips and arbitrary input.

use std::net::IpAddr;

use proptest::prelude::*;

use super::codec::{self, LocalRoute, RTPROT_ETCDHA};
use crate::dataplane::netlink::{Message, Messages};

proptest! {
    #[test]
    fn a_route_reads_back(vip: IpAddr, source: IpAddr, link: u32) {
        let bytes = codec::set(vip, source, link).encode(1).unwrap();
        let message = Messages::new(&bytes).next().unwrap().unwrap();
        let expected = LocalRoute { destination: vip, source: Some(source), protocol: RTPROT_ETCDHA, link };
        prop_assert_eq!(codec::read_local(message).unwrap(), Some(expected));
    }

    #[test]
    fn arbitrary_bytes_never_panic(bytes in prop::collection::vec(any::<u8>(), 0..120)) {
        let message = Message { kind: 24, flags: 0, sequence: 1, body: &bytes };
        let _ = (codec::read_local(message), codec::read_source(message), codec::read_link(message), codec::read_address(message));
    }
}
