//! Route codec tests: round trips and arbitrary input.

use std::net::IpAddr;

use proptest::prelude::*;

use super::codec::{self, LocalRoute, RTPROT_ETCDHA};
use crate::dataplane::netlink::{Encoder, Message, Messages};

#[test]
fn a_link_is_read_although_its_alias_is_not_utf8() {
    let (name, alias) = (3, 20);
    let link = Encoder::new().raw(&[0; 4]).raw(&7_u32.to_ne_bytes());
    let link = link.raw(&[0; 8]).bytes(alias, b"B\xfcro\0");
    let message = Message {
        kind: 16,
        flags: 0,
        sequence: 1,
        body: &link.text(name, "eth0").finish().unwrap(),
    };
    assert_eq!(codec::read_link(message), Ok((7, "eth0".to_owned())));
}

proptest! {
    #[test]
    fn a_route_reads_back(vip: IpAddr, source: IpAddr, link: u32) {
        prop_assume!(vip.is_ipv4() == source.is_ipv4());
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
