//! Members of the cluster that is to be replaced which the cluster file does not name.
//!
//! A file from before a growth names one of three members. Restored alone, that one would found a cluster of its
//! own while the other two go on with the old one, and both would take writes. So everybody who may know more
//! members is asked: the snapshot, the databases on the hosts, and the members that answer.

use std::fs::File;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;

use crate::cluster::{ClusterAccess, Connection};
use crate::datadir::bolt::{BoltError, Image, ReadAt};
use crate::datadir::schema::{BucketName, MemberJson};
use crate::model::{ClientUrl, ClusterId, ClusterSpec, EtcdUrl, Host};
use crate::node::{HostFile, LocalNode};
use crate::ops::Refusal;
use crate::sys::files;
use crate::sys::tcp::{TcpAnswer, probe};

use super::ClusterRestoreRequest;
use super::observed::{Observed, ObservedMember};

/// Longest time of one connection attempt: a member that serves clients accepts at once.
const CONNECT_PATIENCE: Duration = Duration::from_secs(2);

/// A member that the cluster file does not name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outsider {
    /// Its name, or its id where it has never started.
    pub name: String,
    /// Who knows of it, such as `the snapshot`.
    pub known_by: String,
    /// Its URL that something answers at; none where it is silent.
    pub answers_at: Option<String>,
}

/// A list of members and whose it is.
struct Roll {
    known_by: String,
    members: Vec<MemberJson>,
}

/// Finds them, and whether they live.
pub(super) async fn look(
    request: &ClusterRestoreRequest,
    members: &[ObservedMember],
    access: &ClusterAccess,
) -> Vec<Outsider> {
    let (mut rolls, mut clusters) = living_rolls(&request.spec, access).await;
    rolls.extend(members.iter().filter_map(on_host));
    rolls.extend(snapshot_roll(request));
    let identities = members.iter().filter_map(|m| m.data.as_ref()?.identity);
    clusters.extend(identities.clone().map(|(_, cluster)| cluster));
    let mut found: Vec<(MemberJson, String)> = Vec::new();
    for roll in rolls {
        for member in roll.members {
            let is_known = found.iter().any(|(known, _)| known.id == member.id);
            // A database may list a member that has moved at its old address, and without a name.
            let is_on_host = identities.clone().any(|(id, _)| id.0 == member.id);
            if !is_known && !is_on_host && !is_named(&request.spec, &member) {
                found.push((member, roll.known_by.clone()));
            }
        }
    }
    let mut asking = JoinSet::new();
    for (place, (member, known_by)) in found.into_iter().enumerate() {
        let (access, clusters) = (access.clone(), clusters.clone());
        asking.spawn(async move {
            let outsider = Outsider {
                name: name(&member),
                known_by,
                answers_at: answers_at(&member, &clusters, &access).await,
            };
            (place, outsider)
        });
    }
    let mut outsiders = asking.join_all().await;
    outsiders.sort_by_key(|(place, _)| *place);
    outsiders
        .into_iter()
        .map(|(_, outsider)| outsider)
        .collect()
}

fn name(member: &MemberJson) -> String {
    match member.name.as_str() {
        "" => format!("{:x}", member.id),
        name => name.to_owned(),
    }
}

/// True where the file has a member of this address or name.
fn is_named(spec: &ClusterSpec, member: &MemberJson) -> bool {
    let mut members = spec.etcd_members();
    members.any(|known| known.etcd_name() == member.name || has_url(spec, member, known))
}

fn has_url(spec: &ClusterSpec, member: &MemberJson, known: &crate::model::MemberSpec) -> bool {
    let wanted = spec.peer_url(known);
    let mut urls = member.peer_urls.iter();
    urls.any(|url| {
        url.parse::<EtcdUrl>().is_ok_and(|url| {
            let at = |ip| EtcdUrl {
                host: Host::Ip(ip),
                ..wanted.0.clone()
            };
            known.addresses().any(|ip| url == at(ip))
        })
    })
}

/// What the members that answer list, and the clusters that they belong to.
async fn living_rolls(spec: &ClusterSpec, access: &ClusterAccess) -> (Vec<Roll>, Vec<ClusterId>) {
    let mut asking = JoinSet::new();
    for member in spec.etcd_members() {
        let (name, url, access) = (member.name.clone(), spec.client_url(member), access.clone());
        asking.spawn(async move {
            let connection = Connection::open(&url, &access).await.ok()?;
            let (cluster, listed) = connection.member_list_own_view().await.ok()?;
            let members = listed.iter().map(|info| MemberJson {
                id: info.id.0,
                peer_urls: info.peer_urls.iter().map(ToString::to_string).collect(),
                is_learner: info.is_learner,
                name: info.name.clone(),
                client_urls: info.client_urls.iter().map(ToString::to_string).collect(),
            });
            let known_by = format!("{name}, which answers");
            let members = members.collect();
            Some((cluster, Roll { known_by, members }))
        });
    }
    let answers = asking.join_all().await.into_iter().flatten();
    let (clusters, rolls) = answers.unzip();
    (rolls, clusters)
}

/// What the database on a host lists. One that can't be read tells nothing: it is about to be replaced.
fn on_host(member: &ObservedMember) -> Option<Roll> {
    let node = LocalNode {
        name: member.name.clone(),
        root: member.root.clone(),
    };
    let data = member.data.as_ref().filter(|data| data.has_member)?;
    let path = node.local(&data.data_dir.path.join("member/snap/db"));
    Some(Roll {
        known_by: format!("the data on {}", member.name),
        members: read(&path)?,
    })
}

/// The members that a database lists; none where it can't be read.
pub(in crate::ops) fn read(path: &Path) -> Option<Vec<MemberJson>> {
    let image = Image::open(HostFile::open(path).ok()?).ok()?;
    listed(&image).ok()
}

/// What the snapshot lists, unless it is of another place altogether: a copy that is restored elsewhere leaves
/// its cluster alone.
fn snapshot_roll(request: &ClusterRestoreRequest) -> Option<Roll> {
    let file: Arc<File> = match &request.opened {
        Some(file) => file.clone(),
        None => Arc::new(files::open_regular(&request.snapshot).ok()?),
    };
    let members = listed(&Image::open(file).ok()?).ok()?;
    let spec = &request.spec;
    let is_here = members.iter().any(|member| {
        spec.etcd_members()
            .any(|known| has_url(spec, member, known))
    });
    is_here.then(|| Roll {
        known_by: "the snapshot".to_owned(),
        members,
    })
}

fn listed<R: ReadAt>(image: &Image<R>) -> Result<Vec<MemberJson>, BoltError> {
    let mut members = Vec::new();
    for bucket in image.buckets()? {
        if BucketName::parse(&bucket.name) != Some(BucketName::Members) {
            continue;
        }
        let mut entries = image.entries(&bucket);
        while let Some(entry) = entries.next()? {
            members.extend(MemberJson::parse(entry.value));
        }
    }
    Ok(members)
}

/// Where the member answers. Somebody else may have its address by now: an etcd that says that it belongs to
/// none of the clusters here is not it.
async fn answers_at(
    member: &MemberJson,
    clusters: &[ClusterId],
    access: &ClusterAccess,
) -> Option<String> {
    let peers = member.peer_urls.iter();
    for url in member.client_urls.iter().chain(peers) {
        let Ok(parsed) = url.parse::<EtcdUrl>() else {
            continue;
        };
        let Host::Ip(ip) = parsed.host else { continue };
        if probe(ip, parsed.port, CONNECT_PATIENCE).await != TcpAnswer::Open {
            continue;
        }
        let is_client = member.client_urls.contains(url);
        if is_client && !clusters.is_empty() {
            let opened = Connection::open(&ClientUrl(parsed), access).await;
            let status = match &opened {
                Ok(connection) => connection.status().await.ok(),
                Err(_) => None,
            };
            if status.is_some_and(|status| !clusters.contains(&status.cluster_id)) {
                return None;
            }
        }
        return Some(url.clone());
    }
    None
}

/// Every member that is not named must be given up by name, and be silent. Nothing overrides that.
pub(super) fn check(request: &ClusterRestoreRequest, observed: &Observed) -> Result<(), Refusal> {
    let is_given_up = |outsider: &&Outsider| {
        let mut without = request.without.iter();
        without.any(|name| name.as_str() == outsider.name)
    };
    let outsiders = observed.outsiders.iter();
    let unnamed: Vec<_> = outsiders.filter(|it| !is_given_up(it)).collect();
    if let Some(first) = unnamed.first() {
        let names: Vec<_> = unnamed.iter().map(|it| it.name.clone()).collect();
        let what = format!(
            "{} belong{} to this cluster, too, as {} says, and the cluster file does not name {}: what is not \
             restored goes on with the old data, beside the new cluster",
            names.join(", "),
            if names.len() == 1 { "s" } else { "" },
            first.known_by,
            if names.len() == 1 { "it" } else { "them" },
        );
        let fix = format!(
            "add what lives to members: in the cluster file; what is lost for good: --without {}",
            names.join(" --without ")
        );
        return Err(Refusal::new("members-unnamed", what, fix));
    }
    let mut living = observed.outsiders.iter();
    let living = living.find_map(|it| Some((&it.name, it.answers_at.as_ref()?)));
    let Some((name, url)) = living else {
        return Ok(());
    };
    let what = format!(
        "{name} is to be left out, but {url} answers: its clients would go on with the old data"
    );
    let fix =
        format!("switch {name} off, or restore it as well: add it to members: in the cluster file");
    Err(Refusal::new("left-out-lives", what, fix))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(name: &str, address: &str) -> MemberJson {
        MemberJson {
            id: 7,
            peer_urls: vec![format!("https://{address}:2380")],
            is_learner: false,
            name: name.into(),
            client_urls: vec![],
        }
    }

    #[test]
    fn a_member_is_known_by_its_name_or_its_address() {
        let file = "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: prod\netcd:\n  version: 3.5.16\nmembers:\n\
                    - {name: m1, address: 10.0.0.11, extraAddresses: [10.0.0.8]}\n";
        let spec = ClusterSpec::parse(file).unwrap().spec;
        assert!(is_named(&spec, &member("m1", "10.0.0.9")));
        assert!(is_named(&spec, &member("", "10.0.0.11")));
        assert!(is_named(&spec, &member("", "10.0.0.8")));
        assert!(!is_named(&spec, &member("m2", "10.0.0.12")));
        assert_eq!(name(&member("", "10.0.0.12")), "7");
    }
}
