//! Lets the agents read ahead for a discovery, which has no cluster file to give them.

use std::sync::Arc;

use etcdha_host::remote::encode;
use etcdha_host::{Hosts, Observation};

use super::damaged::read_sound;
use super::{NamedWorker, Overrides};
use crate::hosts::survey::Survey;
use crate::ssh::named_target;

/// Begins an observation in which each host that is read is surveyed first.
pub fn observation(hosts: &Hosts) -> Arc<Observation> {
    hosts.observe(&|| Box::new(|_| encode(&None::<(String, Survey)>)))
}

/// Makes the reads of a discovery on this host, which the client knows by `name`.
pub(crate) fn read_ahead(hosts: &Hosts, name: &str) {
    let host = hosts.connect(&named_target(name));
    drop(NamedWorker::read(&host));
    drop(read_sound(&host, &Overrides::default()));
}
