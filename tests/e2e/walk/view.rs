//! The state of the cluster as etcd itself reports it. etcdha has no part in this.
//!
//! Invariant: a host counts as serving only if it has answered a linearizable read. If several
//! clusters serve, the real one has the highest revision, because every restore raises it.

use std::collections::BTreeMap;
use std::fmt;
use std::net::Ipv4Addr;
use std::time::Duration;

use anyhow::{Context, Result};
use etcd_client::MemberListResponse;
use etcdha_testbed::etcd::connect;
use futures_util::future::join_all;
use tokio::time::timeout;

use super::hosts::{Hosts, NAMES, Name, select};

/// A member without a quorum keeps a read waiting for this long.
const CALL: Duration = Duration::from_secs(2);

/// An entry of the member list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Member {
    pub(super) id: u64,
    pub(super) votes: bool,
    /// The address in its peer URL.
    pub(super) address: Ipv4Addr,
}

/// A cluster that has a quorum.
#[derive(Clone, Debug, Default)]
pub(super) struct View {
    pub(super) cluster_id: u64,
    pub(super) members: BTreeMap<Name, Member>,
    /// The members that serve.
    pub(super) serving: Vec<Name>,
    /// Hosts that serve another cluster.
    pub(super) strays: Vec<Name>,
}

/// The answer of one host.
struct Answer {
    name: Name,
    cluster_id: u64,
    member_id: u64,
    revision: i64,
    list: MemberListResponse,
}

impl View {
    /// Asks every host that is up.
    pub(super) async fn observe(hosts: &Hosts) -> Result<View> {
        let answers = join_all(hosts.up().into_iter().map(|name| ask(hosts, name))).await;
        let answers: Vec<_> = answers.into_iter().flatten().collect();
        let newest = answers.iter().max_by_key(|answer| answer.revision);
        let newest = newest.context("no member has a quorum")?;
        let members = members_of(hosts, &newest.list)?;
        // A cluster that m1 bootstraps again has the ID of the first one, and so has m1 itself.
        let (serving, strays): (Vec<_>, Vec<_>) = answers.iter().partition(|answer| {
            let listed = members.get(answer.name);
            answer.cluster_id == newest.cluster_id
                && listed.is_some_and(|member| member.id == answer.member_id)
                && (answer.list.members().len() > 1 || members.len() == 1)
        });
        Ok(View {
            cluster_id: newest.cluster_id,
            serving: serving.iter().map(|answer| answer.name).collect(),
            strays: strays.iter().map(|answer| answer.name).collect(),
            members,
        })
    }

    pub(super) fn voters(&self) -> Vec<Name> {
        select(|name| self.members.get(name).is_some_and(|member| member.votes))
    }

    pub(super) fn non_members(&self) -> Vec<Name> {
        select(|name| !self.members.contains_key(name))
    }

    /// True if every member votes and serves, and no other cluster does.
    pub(super) fn is_healthy(&self) -> bool {
        self.serving.len() == self.members.len() && self.strays.is_empty()
    }

    /// The client URLs of these members.
    pub(super) fn endpoints(&self, names: &[Name]) -> Vec<String> {
        let addresses = names.iter().map(|name| self.members[name].address);
        addresses.map(endpoint).collect()
    }
}

impl fmt::Display for View {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "cluster {:x}:", self.cluster_id)?;
        for (name, member) in &self.members {
            let remark = match (member.votes, self.serving.contains(name)) {
                (false, _) => "(learner)",
                (true, false) => "(down)",
                (true, true) => "",
            };
            write!(f, " {name}{remark}")?;
        }
        if !self.strays.is_empty() {
            write!(f, "; another cluster on {}", self.strays.join(" "))?;
        }
        Ok(())
    }
}

fn endpoint(address: Ipv4Addr) -> String {
    format!("https://{address}:2379")
}

async fn ask(hosts: &Hosts, name: Name) -> Option<Answer> {
    for address in hosts.addresses(name) {
        // The client's own limits miss the TLS handshake, which a starting member keeps waiting.
        if let Ok(Ok(answer)) = timeout(CALL * 2, ask_at(hosts, name, address)).await {
            return Some(answer);
        }
    }
    None
}

async fn ask_at(hosts: &Hosts, name: Name, address: Ipv4Addr) -> Result<Answer> {
    let mut client = connect(&endpoint(address), Some(&hosts.cluster.tls), CALL).await?;
    let read = client.get("health", None).await?;
    let header = read.header().context("the answer has no header")?;
    Ok(Answer {
        name,
        cluster_id: header.cluster_id(),
        member_id: header.member_id(),
        revision: header.revision(),
        // After the read, this member has applied every change of the list.
        list: client.member_list().await?,
    })
}

fn members_of(hosts: &Hosts, list: &MemberListResponse) -> Result<BTreeMap<Name, Member>> {
    let mut members = BTreeMap::new();
    for listed in list.members() {
        let url = &listed.peer_urls()[0];
        let host = url.trim_start_matches("https://").trim_end_matches(":2380");
        let address = host.parse().with_context(|| format!("peer URL {url}"))?;
        let has_it = |name: &Name| hosts.addresses(name).contains(&address);
        let name = NAMES.into_iter().find(has_it);
        let name = name.with_context(|| format!("no host has the peer URL {url}"))?;
        let member = Member {
            id: listed.id(),
            votes: !listed.is_learner(),
            address,
        };
        let twin = members.insert(name, member);
        assert!(twin.is_none(), "{name} is listed twice: {list:?}");
    }
    Ok(members)
}
