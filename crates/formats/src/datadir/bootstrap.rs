//! The initial members of a new cluster and the ids that etcd gives them. Every file of a restored
//! data directory is derived from these.
//!
//! Ids (etcd's `server/etcdserver/api/membership/{member,cluster}.go`): a member's is the first 8
//! bytes of the SHA-1 of its sorted peer URLs followed by the cluster token; the cluster's is the
//! same hash of all member ids in ascending order. SHA-1 is the format's choice and protects
//! nothing here.

use aws_lc_rs::digest;

use super::protobuf::{put_bytes, put_number};
use super::schema::{MemberJson, member_key};

/// The raft term of everything that a restore writes.
pub const TERM: u64 = 1;

/// An initial member of a new cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BootstrapMember {
    pub id: u64,
    pub name: String,
    /// Its peer URLs, sorted.
    pub peer_urls: Vec<String>,
}

/// A new cluster and its initial voting members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BootstrapCluster {
    cluster_id: u64,
    members: Vec<BootstrapMember>,
}

/// Two members have the same id.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0} and {1} have the same member id: their peer URLs are the same")]
pub struct SameId(pub String, pub String);

impl BootstrapCluster {
    /// Computes the ids of members, each given as a name and its peer URLs.
    ///
    /// # Errors
    /// Two members get the same id.
    pub fn new(
        members: impl IntoIterator<Item = (String, Vec<String>)>,
        token: &str,
    ) -> Result<Self, SameId> {
        let mut members: Vec<_> = members
            .into_iter()
            .map(|(name, mut peer_urls)| {
                peer_urls.sort();
                let id = member_id(&peer_urls, token);
                BootstrapMember {
                    id,
                    name,
                    peer_urls,
                }
            })
            .collect();
        members.sort_by_key(|member| member.id);
        if let Some(pair) = members.windows(2).find(|pair| pair[0].id == pair[1].id) {
            return Err(SameId(pair[0].name.clone(), pair[1].name.clone()));
        }
        let ids: Vec<_> = members
            .iter()
            .map(|member| member.id.to_be_bytes())
            .collect();
        let ids: Vec<_> = ids.iter().map(<[u8; 8]>::as_slice).collect();
        Ok(Self {
            cluster_id: sha1_id(&ids),
            members,
        })
    }

    /// The cluster's id.
    pub fn cluster_id(&self) -> u64 {
        self.cluster_id
    }

    /// The members by ascending id.
    pub fn members(&self) -> &[BootstrapMember] {
        &self.members
    }

    /// Finds a member by name.
    pub fn member(&self, name: &str) -> Option<&BootstrapMember> {
        self.members.iter().find(|member| member.name == name)
    }

    /// The raft index at which all members have joined, which equals their count.
    pub fn index(&self) -> u64 {
        self.members.len() as u64
    }

    /// The members as raft's `ConfState`, not packed (proto2).
    pub(super) fn conf_state(&self) -> Vec<u8> {
        let mut message = Vec::new();
        for member in &self.members {
            put_number(&mut message, 1, member.id);
        }
        put_number(&mut message, 5, 0);
        message
    }

    /// The members as the `meta` bucket stores them since 3.5 (`confState`).
    pub fn conf_state_json(&self) -> String {
        let ids: Vec<_> = self.members.iter().map(|m| m.id.to_string()).collect();
        format!(r#"{{"voters":[{}],"auto_leave":false}}"#, ids.join(","))
    }
}

impl BootstrapMember {
    /// Its key in the `members` bucket and the v2 store.
    pub fn hex_id(&self) -> String {
        member_key(self.id)
    }

    /// The member as the `members` bucket and the raft log store it.
    pub fn json(&self) -> String {
        let member = MemberJson {
            id: self.id,
            peer_urls: self.peer_urls.clone(),
            is_learner: false,
            name: self.name.clone(),
            client_urls: Vec::new(),
        };
        member.encode()
    }

    /// The raft configuration change that adds it.
    pub(super) fn conf_change(&self) -> Vec<u8> {
        let mut change = Vec::new();
        put_number(&mut change, 1, 0);
        put_number(&mut change, 2, 0);
        put_number(&mut change, 3, self.id);
        put_bytes(&mut change, 4, self.json().as_bytes());
        change
    }
}

/// Returns the id that etcd gives a member with these sorted URLs. `salt` is the cluster's token for
/// a first member. For one that is added later, it is the Unix time of that moment in seconds.
pub fn member_id(peer_urls: &[String], salt: &str) -> u64 {
    sha1_id(&[peer_urls.concat().as_bytes(), salt.as_bytes()])
}

fn sha1_id(parts: &[&[u8]]) -> u64 {
    let mut hash = digest::Context::new(&digest::SHA1_FOR_LEGACY_USE_ONLY);
    for part in parts {
        hash.update(part);
    }
    let hash = hash.finish();
    let mut first = [0; 8];
    first.copy_from_slice(&hash.as_ref()[..8]);
    u64::from_be_bytes(first)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ids(members: &[(&str, &str)], token: &str) -> (Vec<String>, String) {
        let members = members
            .iter()
            .map(|(name, url)| ((*name).to_owned(), vec![(*url).to_owned()]));
        let bootstrap = BootstrapCluster::new(members, token).unwrap();
        let ids = bootstrap.members().iter().map(BootstrapMember::hex_id);
        (ids.collect(), format!("{:x}", bootstrap.cluster_id()))
    }

    #[test]
    fn ids_are_those_that_etcd_gives() {
        let three = [
            ("m1", "http://127.0.0.1:7380"),
            ("m2", "http://127.0.0.1:7381"),
            ("m3", "http://127.0.0.1:7382"),
        ];
        let expected = ["18b5c9f7562e750", "711a51a7538197a2", "bdd9228d0ad6358c"];
        let (members, cluster) = ids(&three, "newtok");
        assert_eq!(
            (members, cluster.as_str()),
            (expected.map(str::to_owned).to_vec(), "2619acb4877e7ec8")
        );
        let (members, cluster) = ids(&[("default", "http://localhost:2380")], "etcd-cluster");
        assert_eq!(
            (members, cluster.as_str()),
            (vec!["8e9e05c52164694d".to_owned()], "cdf818194e3a8c32")
        );
    }

    #[test]
    fn members_with_the_same_urls_are_refused() {
        let url = || vec!["http://a:1".to_owned()];
        let two = [("a".to_owned(), url()), ("b".to_owned(), url())];
        assert!(BootstrapCluster::new(two, "x").is_err());
    }

    #[test]
    fn a_member_is_written_as_go_writes_it() {
        let member = BootstrapMember {
            id: 13_680_003_332_282_135_948,
            name: "a<b>&\"c".to_owned(),
            peer_urls: vec!["http://127.0.0.1:7380".to_owned()],
        };
        assert_eq!(
            member.json(),
            r#"{"id":13680003332282135948,"peerURLs":["http://127.0.0.1:7380"],"name":"a\u003cb\u003e\u0026\"c"}"#
        );
    }
}
