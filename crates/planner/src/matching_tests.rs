//! Tests of the ways in which a declared member is found in the member list. They are in this
//! crate because the examples depend on the inventory.

use etcdha_examples::{spec_of, view};
use etcdha_inventory::matching::MatchBy::{
    self, AnyAddress, PeerOrClientUrl, PeerUrl, PeerUrlAndName, PeerUrlOrName,
};
use etcdha_model::etcd::MemberInfo;

/// Returns the ways in which m1 is still found after `change` has edited its list entry.
fn ways_after(change: fn(&mut MemberInfo)) -> Vec<MatchBy> {
    let mut spec = spec_of(3);
    spec.members[0].extra_addresses = vec!["10.0.0.21".parse().unwrap()];
    let mut listed = view(&[(1, true)]).members.remove(0).info;
    change(&mut listed);
    let mut ways = vec![
        PeerUrl,
        PeerUrlOrName,
        PeerUrlAndName,
        PeerOrClientUrl,
        AnyAddress,
    ];
    ways.retain(|way| way.matches(&spec, &spec.members[0], &listed));
    ways
}

#[test]
fn an_equal_entry_and_one_that_has_not_started_match_in_every_way() {
    assert_eq!(ways_after(|_| {}).len(), 5);
    let ways = ways_after(|listed| {
        listed.name.clear();
        listed.client_urls.clear();
    });
    assert_eq!(ways.len(), 5);
}

#[test]
fn another_name_at_the_address_matches_unless_the_name_counts() {
    assert_eq!(
        ways_after(|listed| listed.name = "other".to_owned()),
        [PeerUrl, PeerUrlOrName, PeerOrClientUrl, AnyAddress]
    );
}

#[test]
fn another_peer_url_matches_only_by_what_has_stayed() {
    let by_dns = ways_after(|listed| {
        listed.peer_urls = vec!["https://m1.lab:2380".parse().unwrap()];
    });
    assert_eq!(by_dns, [PeerUrlOrName, PeerOrClientUrl]);
    let at_former_address = ways_after(|listed| {
        listed.peer_urls = vec!["https://10.0.0.21:2380".parse().unwrap()];
        listed.client_urls = vec!["https://10.0.0.21:2379".parse().unwrap()];
    });
    assert_eq!(at_former_address, [PeerUrlOrName, AnyAddress]);
}
