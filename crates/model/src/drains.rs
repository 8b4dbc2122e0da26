//! The state file of `frontend drain`: which servers the operator has drained, and since when.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;

use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::Frontend;

const API_VERSION: &str = "etcdha.dev/v1alpha1";
const KIND: &str = "FrontendDrains";

/// Servers that the operator has drained, so that they get no new connections.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Drains(BTreeMap<SocketAddr, Timestamp>);

/// An error parsing the drains file.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{reason}")]
pub struct DrainsError {
    /// What is wrong with the file.
    pub reason: String,
}

#[derive(Deserialize, Serialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
struct Document {
    api_version: String,
    kind: String,
    drained: Vec<Entry>,
}

#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
struct Entry {
    address: SocketAddr,
    since: Timestamp,
}

impl Drains {
    /// Parses the drains file.
    ///
    /// # Errors
    /// Fails if the text is not a valid `FrontendDrains` document.
    pub fn parse(text: &str) -> Result<Self, DrainsError> {
        let invalid = |reason| DrainsError { reason };
        let document: Document =
            serde_json::from_str(text).map_err(|error| invalid(error.to_string()))?;
        if document.api_version != API_VERSION || document.kind != KIND {
            return Err(invalid(format!(
                "found {} {}, expected {API_VERSION} {KIND}",
                document.api_version, document.kind
            )));
        }
        let entries = document.drained.into_iter();
        Ok(Self(entries.map(|it| (it.address, it.since)).collect()))
    }

    /// Renders the drains file.
    pub fn render(&self) -> String {
        let entries = self.0.iter();
        let document = Document {
            api_version: API_VERSION.to_owned(),
            kind: KIND.to_owned(),
            drained: entries
                .map(|(address, since)| Entry {
                    address: *address,
                    since: *since,
                })
                .collect(),
        };
        // Serializing plain strings and numbers can't fail.
        let text = serde_json::to_string_pretty(&document).unwrap_or_default();
        format!("{text}\n")
    }

    /// Adds a server and returns true if it is new. An already drained server keeps its timestamp.
    pub fn add(&mut self, address: SocketAddr, now: Timestamp) -> bool {
        let new = !self.0.contains_key(&address);
        self.0.entry(address).or_insert(now);
        new
    }

    /// Removes a server and returns true if it was drained.
    pub fn remove(&mut self, address: SocketAddr) -> bool {
        self.0.remove(&address).is_some()
    }

    /// True for a server that is drained.
    pub fn contains(&self, address: SocketAddr) -> bool {
        self.0.contains_key(&address)
    }

    /// Returns the drained servers.
    pub fn servers(&self) -> impl Iterator<Item = SocketAddr> {
        self.0.keys().copied()
    }

    /// Returns how long each server has been drained: zero if the clock was set back and the
    /// timestamp is now in the future.
    pub fn elapsed(&self, now: Timestamp) -> BTreeMap<SocketAddr, Duration> {
        let servers = self.0.iter();
        let elapsed = |since: Timestamp| Duration::try_from(now.duration_since(since));
        servers
            .map(|(address, since)| (*address, elapsed(*since).unwrap_or_default()))
            .collect()
    }
}

/// Sets the weight of drained servers to 0, except in services where all servers are drained.
pub fn without_drained(mut frontend: Frontend, drains: &Drains) -> Frontend {
    for service in frontend.services.values_mut() {
        let is_drained = |address: &SocketAddr| drains.contains(*address);
        if service.servers.keys().all(is_drained) {
            continue;
        }
        for (address, server) in &mut service.servers {
            if is_drained(address) {
                server.weight = 0;
            }
        }
    }
    frontend
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn drains_round_trip(servers in prop::collection::btree_map((any::<[u8; 4]>(), 1..u16::MAX), 0..4_000_000_000_i64, 0..5)) {
            let servers = servers.into_iter().map(|((ip, port), second)| {
                (SocketAddr::from((ip, port)), Timestamp::from_second(second).unwrap())
            });
            let drains = Drains(servers.collect());
            prop_assert_eq!(Drains::parse(&drains.render()), Ok(drains));
        }

        #[test]
        fn no_text_panics(text in "\\PC*") {
            let _ = Drains::parse(&text);
        }
    }

    #[test]
    fn the_file_has_a_kind_and_elapsed_time_is_never_negative() {
        let mut drains = Drains::default();
        let (address, noon) = ("10.0.0.11:6443".parse().unwrap(), "2026-11-21T12:00:00Z");
        assert!(drains.add(address, noon.parse().unwrap()));
        assert!(!drains.add(address, "2026-11-21T13:00:00Z".parse().unwrap()));
        insta::assert_snapshot!(drains.render());
        let elapsed_secs = |now: &str| drains.elapsed(now.parse().unwrap())[&address].as_secs();
        assert_eq!(elapsed_secs("2026-11-21T12:01:30Z"), 90);
        assert_eq!(elapsed_secs("2026-11-21T11:00:00Z"), 0);
        let other = drains.render().replace(KIND, "Frontend");
        assert!(Drains::parse(&other).unwrap_err().reason.contains(KIND));
        assert!(drains.remove(address) && !drains.remove(address) && !drains.contains(address));
    }
}
