//! Completes a reading with the members that etcd lists, and reads their hosts.
//!
//! Invariant: a member or a host that does not answer is only noted. The cluster file is needed most
//! on such a day.

use std::time::Duration;

use etcdha_clients::etcd::{Credentials, observe_all};
use etcdha_formats::datadir::DATABASE;
use etcdha_host::node::members_in;
use etcdha_host::probe::resolve;
use etcdha_host::{Host, HostPath, Hosts, parallel_map};
use etcdha_inventory::matching::MatchBy;
use etcdha_model::etcd::{ClusterView, Failure, MemberInfo};
use etcdha_model::{ClusterSpec, EtcdSpec, EtcdUrl, MemberId, MemberSpec, Scheme, Topology};

use super::damaged::read_sound;
use super::host::HostReading;
use super::identity::{node_of, other_name};
use super::merge::absorb_member;
use super::overrides::Overrides;
use super::urls::other_host;
use crate::hosts::etcd_access::{AccessRequest, cluster_access};
use crate::{Cluster, ssh};

const TIMEOUT: Duration = Duration::from_secs(5);
/// The start of the name that a member has until its host is read.
pub(super) const UNNAMED: &str = "unnamed-";

/// Replaces the members from `--initial-cluster` with the listed ones, and logs in to each. Returns
/// false if the members are not known, so that there may be more of them.
pub async fn add_other_members(
    reading: &mut HostReading,
    hosts: &Hosts,
    overrides: &Overrides,
    credentials: Option<Credentials>,
) -> bool {
    let listed = match member_list(&reading.spec, hosts, credentials).await {
        Ok(listed) => Some(listed),
        Err(why) => {
            let stored = stored_members(reading);
            let instead = stored
                .as_ref()
                .map_or("", |_| "; they were read from its database");
            reading
                .notes
                .push(format!("the members could not be listed: {why}{instead}"));
            stored
        }
    };
    if let Some(listed) = &listed {
        adopt_list(reading, listed, overrides);
    }
    read_members(reading, hosts, overrides);
    listed.is_some()
}

/// Describes a cluster of which only the member list is known, so that none of its hosts is reached.
/// Returns `None` if a member has no name or no address.
pub fn cluster_of_members(view: &ClusterView) -> Option<ClusterSpec> {
    let name = view.cluster_id.to_string();
    let mut spec = ClusterSpec::new(name, Topology::External, EtcdSpec::default());
    let first = &view.members.first()?.info;
    let peer = &first.peer_urls.first()?.0;
    let client = &first.client_urls.first()?.0;
    spec.etcd.peer_port = peer.port;
    spec.etcd.peer_tls = peer.scheme == Scheme::Https;
    spec.etcd.client_port = client.port;
    spec.etcd.client_tls = client.scheme == Scheme::Https;
    for listed in view.members.iter().filter(|it| !it.is_leftover()) {
        let member = member_of(&spec, &Host::Local, &listed.info, &Overrides::default())?;
        spec.members.push(member);
    }
    Some(spec)
}

/// Returns the members that the database on the host lists. `--initial-cluster` won't do, because on
/// the first member it names only that member.
fn stored_members(reading: &HostReading) -> Option<Vec<MemberInfo>> {
    let database = reading.host.path(reading.spec.etcd.data_dir.join(DATABASE));
    listed_in(&database)
}

pub(super) fn listed_in(database: &HostPath) -> Option<Vec<MemberInfo>> {
    let stored = members_in(database).ok()??.into_iter();
    let listed = stored.map(|member| MemberInfo {
        id: MemberId(member.id),
        name: if member.name.is_empty() {
            placeholder(&member.peer_urls)
        } else {
            member.name
        },
        peer_urls: member
            .peer_urls
            .iter()
            .filter_map(|url| url.parse().ok())
            .collect(),
        client_urls: member
            .client_urls
            .iter()
            .filter_map(|url| url.parse().ok())
            .collect(),
        is_learner: member.is_learner,
    });
    Some(listed.collect::<Vec<_>>()).filter(|listed| !listed.is_empty())
}

/// Early releases of 3.5 don't write the name of a member that has joined later to their database.
fn placeholder(peer_urls: &[String]) -> String {
    let url = peer_urls
        .first()
        .and_then(|url| url.parse::<EtcdUrl>().ok());
    let host = url.map(|url| url.host.bare()).unwrap_or_default();
    format!("{UNNAMED}{}", host.replace(['.', ':'], "-"))
}

/// Returns true if the member's name may be that of its host.
fn is_named_after_host(known: &MemberSpec, member: &MemberSpec) -> bool {
    known.etcd_name.is_none() && !member.name.as_str().starts_with(UNNAMED)
}

fn read_members(reading: &mut HostReading, hosts: &Hosts, overrides: &Overrides) {
    let members = &reading.spec.members;
    let Some(known) = members.iter().find(|it| it.ssh.is_some()).cloned() else {
        return;
    };

    let others = members
        .iter()
        .enumerate()
        .filter(|(_, it)| !it.is_elsewhere());
    let found = parallel_map(others, |(index, member)| {
        (index, read_member(hosts, &known, member, overrides))
    });
    for (index, found) in found {
        match found {
            Ok(other) => absorb_member(reading, index, other),
            Err(why) => {
                let member = &mut reading.spec.members[index];
                member.ssh =
                    ssh::derive_destination(&known, member, is_named_after_host(&known, member));
                reading.notes.push(format!(
                    "{} was not read, so check its name and ssh: {why}",
                    member.name
                ));
            }
        }
    }
}

async fn member_list(
    spec: &ClusterSpec,
    hosts: &Hosts,
    credentials: Option<Credentials>,
) -> Result<Vec<MemberInfo>, String> {
    let cluster = Cluster::new(spec.clone(), hosts.clone());
    let view = observe_without_flags(&cluster, credentials)
        .await
        .map_err(|failure| failure.message)?;
    let members = view.members.into_iter().filter(|it| !it.is_leftover());
    Ok(members.map(|it| it.info).collect())
}

/// Asks etcd as a command does that is given nothing but this cluster file and etcd's user.
pub(super) async fn observe_without_flags(
    cluster: &Cluster,
    credentials: Option<Credentials>,
) -> Result<ClusterView, Failure> {
    let request = AccessRequest {
        endpoints: Vec::new(),
        cacert: None,
        identity: None,
        credentials,
        timeout: TIMEOUT,
    };
    let access = cluster_access(request, Some(cluster))
        .map_err(|error| Failure::other(error.to_string()))?;
    let view = observe_all(&access, None).await?;
    if view.foreign().next().is_some() {
        return Err(view.several_clusters(&access.endpoints).into());
    }
    Ok(view)
}

fn adopt_list(reading: &mut HostReading, listed: &[MemberInfo], overrides: &Overrides) {
    let (spec, notes) = (&mut reading.spec, &mut reading.notes);
    let guessed = std::mem::take(&mut reading.neighbours);
    let before = spec.clone();
    let is_at =
        |member: &MemberSpec, info: &MemberInfo| MatchBy::PeerUrl.matches(&before, member, info);
    // Those that are still right keep their places, which number cfssl's files.
    spec.members.retain(|member| {
        !guessed.contains(&member.name) || listed.iter().any(|info| is_at(member, info))
    });
    for info in listed {
        if spec
            .etcd_members()
            .any(|it| MatchBy::PeerUrlOrName.matches(&before, it, info))
        {
            continue;
        }
        match member_of(spec, &reading.host, info, overrides) {
            Some(member) => spec.members.push(member),
            None => notes.push(format!(
                "etcd lists {}, which has no name or no address: add that member yourself",
                info.display_name()
            )),
        }
    }
}

pub(super) fn member_of(
    spec: &ClusterSpec,
    host: &Host,
    info: &MemberInfo,
    overrides: &Overrides,
) -> Option<MemberSpec> {
    let peer = &info.peer_urls.first()?.0;
    let address = resolve(host, &peer.host).ok()??;
    let name = node_of(&info.name, &[address], overrides, &mut Vec::new()).ok()?;
    Some(MemberSpec {
        // A member that has never started has no name yet.
        etcd_name: other_name(Some(info.name.as_str()).filter(|it| !it.is_empty()), &name),
        peer_host: other_host(std::iter::once(peer), address),
        client_host: other_host(info.client_urls.iter().map(|it| &it.0), address),
        ..MemberSpec::new(name, address, spec.topology)
    })
}

/// Tries the member's name only if etcd's names are those of hosts, and then its address.
pub(super) fn read_member(
    hosts: &Hosts,
    known: &MemberSpec,
    member: &MemberSpec,
    overrides: &Overrides,
) -> Result<HostReading, String> {
    let ways = [is_named_after_host(known, member), false].into_iter();
    let mut destinations =
        Vec::from_iter(ways.filter_map(|by_name| ssh::derive_destination(known, member, by_name)));
    destinations.dedup();
    let mut why = String::new();
    for destination in destinations {
        let host = hosts.connect(&ssh::named_target(&destination));
        let is_member = |it: &HostReading| {
            it.has_etcd
                && it
                    .spec
                    .member(&it.own)
                    .is_some_and(|own| own.addresses().any(|it| it == member.address))
        };
        why = match host.login_error() {
            Some(error) => error.what.clone(),
            None => match read_sound(&host, overrides) {
                Ok(reading) if is_member(&reading) => return Ok(reading),
                Ok(_) => format!("{destination} runs no member at {}", member.address),
                Err(error) => error.to_string(),
            },
        };
    }
    Err(why)
}
