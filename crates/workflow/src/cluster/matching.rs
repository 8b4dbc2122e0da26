//! Decides whether an entry of etcd's member list is a certain member of the cluster file.
//!
//! The two can differ in ways that matter to one command and not to another. A learner has no name
//! until it starts, a peer URL may use a DNS name, and a member that moves is listed at its former
//! address. So each caller says what has to agree.

use etcdha_clients::etcd::{MemberInfo, MemberView};
use etcdha_model::{ClusterSpec, MemberSpec};

/// What has to agree between the cluster file and the member list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MatchBy {
    /// The peer URL has to agree. etcd itself keeps it unique among the members.
    PeerUrl,
    /// The name is enough, too. This finds a member whose host is spelled differently in the list.
    PeerUrlOrName,
    /// Both have to agree, unless the member has not started and therefore has no name yet. This
    /// rules out another member that has taken over the address.
    PeerUrlAndName,
    /// The client URL is enough, too. Apiservers know a member only by that.
    PeerOrClientUrl,
    /// The peer URL may also be at one of the member's `extraAddresses`, as during a move.
    AnyAddress,
}

impl MatchBy {
    pub(crate) fn matches(
        self,
        spec: &ClusterSpec,
        declared: &MemberSpec,
        listed: &MemberInfo,
    ) -> bool {
        let has_peer_url = |member: &MemberSpec| listed.peer_urls.contains(&spec.peer_url(member));
        let has_name = listed.name == declared.etcd_name();
        match self {
            Self::PeerUrl => has_peer_url(declared),
            Self::PeerUrlOrName => has_peer_url(declared) || has_name,
            Self::PeerUrlAndName => has_peer_url(declared) && (has_name || !listed.has_started()),
            Self::PeerOrClientUrl => {
                has_peer_url(declared) || listed.client_urls.contains(&spec.client_url(declared))
            }
            Self::AnyAddress => declared.addresses().any(|address| {
                has_peer_url(&MemberSpec {
                    address,
                    ..declared.clone()
                })
            }),
        }
    }

    /// Returns the first of the `listed` members that is the declared one.
    pub(crate) fn find<'v>(
        self,
        spec: &ClusterSpec,
        declared: &MemberSpec,
        listed: impl IntoIterator<Item = &'v MemberView>,
    ) -> Option<&'v MemberView> {
        listed
            .into_iter()
            .find(|member| self.matches(spec, declared, &member.info))
    }
}

/// Matches by [`MatchBy::PeerUrlOrName`], which suits every command that keeps the members as they
/// are.
pub(crate) fn is_listed_as(spec: &ClusterSpec, declared: &MemberSpec, listed: &MemberView) -> bool {
    MatchBy::PeerUrlOrName.matches(spec, declared, &listed.info)
}

#[cfg(test)]
mod tests {
    use super::MatchBy::{AnyAddress, PeerOrClientUrl, PeerUrl, PeerUrlAndName, PeerUrlOrName};
    use super::*;
    use crate::member::remove::tests::{spec_of, view};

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
}
