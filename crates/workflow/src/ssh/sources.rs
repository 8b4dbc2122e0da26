//! Keeps track of the hosts from which another one can fetch etcdha, so that it crosses the operator's
//! link only once.

use std::net::IpAddr;
use std::sync::{Arc, Condvar, Mutex, PoisonError, Weak};

use etcdha_host::locked;
use etcdha_host::remote::{Offer, RemoteHost};
use etcdha_model::Host;

#[derive(Default)]
pub(super) struct Sources {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    /// The hosts whose agents run, each with its address in the cluster.
    hosts: Vec<(Weak<RemoteHost>, IpAddr)>,
    offers: usize,
    has_begun_upload: bool,
    is_uploading: bool,
    /// True once a fetch has failed. A firewall would most likely stop the next one too.
    has_failed: bool,
}

/// Makes other logins wait for the host that gets the upload. Drop it once that has been added.
pub(super) struct Upload(Arc<Sources>);

impl Drop for Upload {
    fn drop(&mut self) {
        locked(&self.0.state).is_uploading = false;
        self.0.changed.notify_all();
    }
}

impl Sources {
    pub(super) fn add(&self, host: &Arc<RemoteHost>) {
        let address = host
            .target()
            .servers
            .iter()
            .find_map(|server| match server {
                Host::Ip(ip) if !ip.is_loopback() => Some(*ip),
                _ => None,
            });
        let source = address.map(|address| (Arc::downgrade(host), address));
        locked(&self.state).hosts.extend(source);
        self.changed.notify_all();
    }

    /// Waits for the first upload, unless there is a source already or the caller is to make it. If
    /// that leaves no source, all others upload at once.
    pub(super) fn await_turn(self: &Arc<Self>) -> Option<Upload> {
        let must_wait = |state: &mut State| state.is_uploading && state.hosts.is_empty();
        let state = self.changed.wait_while(locked(&self.state), must_wait);
        let mut state = state.unwrap_or_else(PoisonError::into_inner);
        (state.hosts.is_empty() && !state.has_begun_upload).then(|| {
            (state.has_begun_upload, state.is_uploading) = (true, true);
            Upload(Arc::clone(self))
        })
    }

    /// Has a host offer its program. The hosts take turns.
    pub(super) fn offer(&self) -> Option<Offer> {
        let mut state = locked(&self.state);
        let index = state.offers.checked_rem(state.hosts.len());
        let (host, address) = state.hosts[index.filter(|_| !state.has_failed)?].clone();
        state.offers += 1;
        drop(state);
        Offer::begin(&*host.upgrade()?, address)
    }

    pub(super) fn note_failure(&self) {
        locked(&self.state).has_failed = true;
    }
}
