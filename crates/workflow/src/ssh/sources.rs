//! Keeps track of the hosts from which another one can fetch etcdha, so that it crosses the operator's
//! link only once.

use std::net::IpAddr;
use std::sync::{Arc, Condvar, Mutex, PoisonError, Weak};
use std::time::Duration;

use etcdha_host::locked;
use etcdha_host::remote::{Offer, RemoteHost};
use etcdha_model::Host;

/// How long the first upload waits for other logins. One to a host that is down takes much longer.
const LOGIN_WAIT: Duration = Duration::from_secs(3);

#[derive(Default)]
pub(super) struct Sources {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    /// The hosts whose agents run, each with its address in the cluster.
    hosts: Vec<(Weak<RemoteHost>, IpAddr)>,
    /// The logins under way, and how many hosts have asked for the program.
    logins: usize,
    requests: usize,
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

/// A login that is under way. Drop it once its host has been added, or has failed.
pub(super) struct PendingLogin<'a>(&'a Sources);

impl Drop for PendingLogin<'_> {
    fn drop(&mut self) {
        locked(&self.0.state).logins -= 1;
        self.0.changed.notify_all();
    }
}

impl Sources {
    pub(super) fn begin_login(&self) -> PendingLogin<'_> {
        locked(&self.state).logins += 1;
        PendingLogin(self)
    }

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
        locked(&self.state).requests += 1;
        self.changed.notify_all();
        let must_wait = |state: &mut State| state.is_uploading && state.hosts.is_empty();
        let state = self.changed.wait_while(locked(&self.state), must_wait);
        let mut state = state.unwrap_or_else(PoisonError::into_inner);
        (state.hosts.is_empty() && !state.has_begun_upload).then(|| {
            (state.has_begun_upload, state.is_uploading) = (true, true);
            Upload(Arc::clone(self))
        })
    }

    /// Waits for the logins to hosts that may have the program already, which would spare the upload.
    pub(super) fn await_logins(&self) {
        let must_wait = |state: &mut State| state.hosts.is_empty() && state.logins > state.requests;
        let state = locked(&self.state);
        drop(
            self.changed
                .wait_timeout_while(state, LOGIN_WAIT, must_wait),
        );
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

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicBool, Ordering};
    use std::thread;

    use super::*;

    #[test]
    fn the_first_upload_waits_until_no_other_host_may_have_the_program() {
        let sources = Arc::new(Sources::default());
        let (_own, other) = (sources.begin_login(), sources.begin_login());
        let upload = sources.await_turn();
        assert!(upload.is_some());
        let has_ended = AtomicBool::new(false);
        thread::scope(|scope| {
            scope.spawn(|| {
                thread::sleep(Duration::from_millis(100));
                has_ended.store(true, Ordering::SeqCst);
                drop(other);
            });
            sources.await_logins();
            assert!(has_ended.load(Ordering::SeqCst));
        });
    }
}
