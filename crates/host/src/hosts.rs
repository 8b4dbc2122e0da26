//! The hosts that one command reaches by ssh.

use std::collections::BTreeMap;
use std::fmt;
use std::path::{Component, Path};
use std::sync::{Arc, Mutex, OnceLock, Weak};
use std::time::Duration;

use crate::connections::Connections;
use crate::host::Host;
use crate::locked;
use crate::observation::{Observation, SurveyRequest};
use crate::path::HostPath;
use crate::remote::{RemoteHost, Target};

/// Logs in to hosts.
pub trait Connector: Send + Sync {
    /// Returns the host even if the login fails; then every operation on it fails.
    fn connect(&self, target: &Target) -> Host;

    /// Closes what the logins have left open.
    fn close(&self);
}

/// The ssh connections of one command. Each is made when it is first needed. Clones share them.
/// The default has none and makes none.
#[derive(Clone, Default)]
pub struct Hosts(Arc<Shared>, Option<Arc<Connections>>);

#[derive(Default)]
struct Shared {
    connector: Option<Arc<dyn Connector>>,
    by_destination: Mutex<BTreeMap<String, Arc<OnceLock<Host>>>>,
    /// Servers that are dialled directly, even if others are dialled through agents.
    direct: Mutex<Vec<etcdha_model::Host>>,
    /// The host from which all servers are dialled, if no other route may be tried.
    only_proxy: Option<Arc<RemoteHost>>,
    /// The ports at which a loopback address means another host instead of this machine.
    loopback_owners: Mutex<BTreeMap<u16, Arc<RemoteHost>>>,
    /// The value of `--timeout`, or zero if the command has none.
    timeout: Mutex<Duration>,
    observation: Mutex<Weak<Observation>>,
}

/// Leads to one host, by its name, and to no other.
struct OnlyHost(Arc<RemoteHost>);

impl Connector for OnlyHost {
    fn connect(&self, target: &Target) -> Host {
        Host::Ssh(if target.name == self.0.name() {
            Arc::clone(&self.0)
        } else {
            RemoteHost::not_connected(&target.name)
        })
    }

    fn close(&self) {}
}

/// The ways in which a server may be dialled.
pub(crate) struct Routes {
    /// The hosts to dial through, best first: the server's own host, and another one in case it has
    /// none or that host is unreachable.
    pub(crate) proxies: Vec<Arc<RemoteHost>>,
    /// True if the server may be dialled from this machine when no proxy reaches it.
    pub(crate) allows_direct: bool,
}

/// The timeout of a request to a server, unless the operator asks for a longer one.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

impl Hosts {
    /// Hosts that `connector` logs in to.
    pub fn new(connector: Arc<dyn Connector>) -> Self {
        Self(
            Arc::new(Shared {
                connector: Some(connector),
                ..Shared::default()
            }),
            None,
        )
    }

    /// Dials as a program on `host` would, so that a loopback address is that host's. `None` for a
    /// host of which only the files are available.
    pub fn as_seen_from(host: &Host) -> Option<Self> {
        let shared = Shared {
            only_proxy: host.remote().cloned(),
            ..Shared::default()
        };
        host.can_run().then(|| Self(Arc::new(shared), None))
    }

    /// Hosts of which only this one is reached. All servers are dialled through it.
    pub(crate) fn only(host: Arc<RemoteHost>) -> Self {
        Self(
            Arc::new(Shared {
                connector: Some(Arc::new(OnlyHost(Arc::clone(&host)))),
                only_proxy: Some(host),
                ..Shared::default()
            }),
            None,
        )
    }

    /// Begins an observation, or joins the one that is under way. The agents get `survey` with
    /// [`crate::remote::survey::serve_job`].
    pub fn observe(&self, survey: &dyn Fn() -> SurveyRequest) -> Arc<Observation> {
        let mut current = locked(&self.0.observation);
        if let Some(observation) = current.upgrade() {
            return observation;
        }
        let observation = Arc::new(Observation::new(survey()));
        *current = Arc::downgrade(&observation);
        for host in self.tried() {
            observation.include(&host);
        }
        observation
    }

    fn observation(&self) -> Option<Arc<Observation>> {
        locked(&self.0.observation).upgrade()
    }

    /// Like [`Host::forget_answers`], for all hosts. It also closes the connections that were kept.
    pub fn forget_answers(&self) {
        if let Some(observation) = self.observation() {
            observation.forget();
        }
    }

    /// Returns a clone whose requests to servers share connections, also outside an observation.
    pub fn with_own_connections(&self) -> Self {
        Self(Arc::clone(&self.0), Some(Arc::default()))
    }

    /// Returns a clone that a connection can hold without keeping itself open.
    pub(crate) fn without_own_connections(&self) -> Self {
        Self(Arc::clone(&self.0), None)
    }

    /// Returns the connections that requests share: this clone's own, or those of the observation.
    pub fn connections(&self) -> Option<Arc<Connections>> {
        let observed = || Some(Arc::clone(&self.observation()?.connections));
        self.1.clone().or_else(observed)
    }

    /// Records the value of `--timeout`.
    pub fn set_request_timeout(&self, timeout: Duration) {
        *locked(&self.0.timeout) = timeout;
    }

    /// How long a request to a server on these hosts may take.
    pub fn request_timeout(&self) -> Duration {
        REQUEST_TIMEOUT.max(*locked(&self.0.timeout))
    }

    /// Returns the host at a destination. The first call logs in.
    pub fn connect(&self, target: &Target) -> Host {
        let slot = {
            let mut hosts = locked(&self.0.by_destination);
            Arc::clone(hosts.entry(target.destination.clone()).or_default())
        };
        let connect = || match &self.0.connector {
            Some(connector) => connector.connect(target),
            None => Host::Ssh(RemoteHost::not_connected(&target.name)),
        };
        let host = slot.get_or_init(connect).clone();
        if let Some((observation, remote)) = self.observation().zip(host.remote()) {
            observation.include(remote);
        }
        host
    }

    /// The hosts to which a login has succeeded.
    pub fn connected(&self) -> Vec<Arc<RemoteHost>> {
        let mut hosts = self.tried();
        hosts.retain(|host| host.login_error().is_none());
        hosts
    }

    fn tried(&self) -> Vec<Arc<RemoteHost>> {
        let hosts = locked(&self.0.by_destination);
        let tried = hosts.values().filter_map(|slot| slot.get()?.remote());
        tried.cloned().collect()
    }

    /// Finds the file that a path in a cluster file or a receipt means: `m1:/etc/hosts` is on a
    /// host of this command, and a plain path on this machine.
    pub fn resolve(&self, path: &Path) -> HostPath {
        let on_host = self.tried().into_iter().find_map(|host| {
            let rest = path.strip_prefix(host.shown(Path::new("/"))).ok();
            let rest = rest.or_else(|| below_old_root(path, &host.target().destination))?;
            Some(Host::Ssh(host).path(rest))
        });
        on_host.unwrap_or_else(|| path.into())
    }

    /// Dials servers at these names directly from now on.
    pub fn dial_directly(&self, names: impl IntoIterator<Item = etcdha_model::Host>) {
        locked(&self.0.direct).extend(names);
    }

    /// Records that the loopback addresses with these ports are those of `host`.
    pub fn set_loopback_owner(&self, host: &Host, ports: &[u16]) {
        if let Some(host) = host.remote() {
            let owners = ports.iter().map(|port| (*port, Arc::clone(host)));
            locked(&self.0.loopback_owners).extend(owners);
        }
    }

    /// Takes every loopback address for this machine's from now on.
    pub fn forget_loopback_owners(&self) {
        locked(&self.0.loopback_owners).clear();
    }

    /// Returns the ways in which a server may be dialled.
    pub(crate) fn routes_to(&self, server: &etcdha_model::Host, port: u16) -> Routes {
        // Anywhere else, a loopback address leads to another server.
        let only_through = |proxy: &Arc<RemoteHost>| Routes {
            proxies: vec![Arc::clone(proxy)],
            allows_direct: false,
        };
        if let Some(proxy) = &self.0.only_proxy {
            return only_through(proxy);
        }
        if server.is_loopback()
            && let Some(owner) = locked(&self.0.loopback_owners).get(&port)
        {
            return only_through(owner);
        }
        let mut proxies = if server.is_loopback() || locked(&self.0.direct).contains(server) {
            Vec::new()
        } else {
            self.tried()
        };
        proxies.sort_by_cached_key(|host| {
            (
                host.is_disconnected(),
                !host.target().servers.contains(server),
            )
        });
        proxies.truncate(2);
        Routes {
            proxies,
            allows_direct: true,
        }
    }

    /// Ends all connections. Operations on their hosts fail from then on.
    pub fn close(&self) {
        for host in self.tried() {
            host.disconnect();
        }
        if let Some(connector) = &self.0.connector {
            connector.close();
        }
    }
}

/// Receipts of 0.1.0 name a remote file as `…/etcdha[-UID]/hosts/DESTINATION/etc/hosts`.
fn below_old_root<'p>(path: &'p Path, destination: &str) -> Option<&'p Path> {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || ".-_@".contains(c);
    let root = Path::new("hosts").join(destination.replace(|c| !is_plain(c), "_"));
    let is_ours = |part: Component<'_>| part.as_os_str().as_encoded_bytes().starts_with(b"etcdha");
    let mut parts = path.components();
    while parts.any(is_ours) {
        if let Ok(rest) = parts.as_path().strip_prefix(&root) {
            return Some(rest);
        }
    }
    None
}

impl fmt::Debug for Hosts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.tried()).finish()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use super::*;
    use crate::{files, parallel_map};

    struct Counting(Arc<AtomicUsize>);

    impl Connector for Counting {
        fn connect(&self, target: &Target) -> Host {
            self.0.fetch_add(1, Ordering::Relaxed);
            let error = crate::remote::LoginError::default();
            Host::Ssh(RemoteHost::new(target.clone(), Err(error), None))
        }

        fn close(&self) {}
    }

    fn target(name: &str) -> Target {
        Target {
            name: name.to_owned(),
            destination: format!("root@{name}"),
            servers: Vec::new(),
        }
    }

    #[test]
    fn each_host_is_logged_in_to_once() {
        let logins = Arc::default();
        let hosts = Hosts::new(Arc::new(Counting(Arc::clone(&logins))));
        assert_eq!(logins.load(Ordering::Relaxed), 0);
        parallel_map(["m1", "m2", "m1", "m1"], |name| {
            hosts.connect(&target(name))
        });
        assert_eq!(logins.load(Ordering::Relaxed), 2);
    }

    #[test]
    fn recorded_paths_lead_back_to_their_hosts() {
        let hosts = Hosts::new(Arc::new(Counting(Arc::default())));
        let [m1, m10] = ["m1", "m10"].map(|name| hosts.connect(&target(name)));
        for (recorded, host) in [
            ("m1:/etc/hosts", &m1),
            ("m10:/etc/hosts", &m10),
            ("/run/etcdha/hosts/root@m1/etc/hosts", &m1),
            ("/tmp/etcdha-1000/hosts/root@m10/etc/hosts", &m10),
            ("/etc/hosts", &Host::Local),
        ] {
            assert_eq!(hosts.resolve(recorded.as_ref()), host.path("/etc/hosts"));
        }
        assert_eq!(m10.path("/etc/hosts").to_string(), "m10:/etc/hosts");
    }

    #[tokio::test]
    async fn a_server_of_this_machine_is_not_taken_for_one_of_another_host() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let server = etcdha_model::Host::Ip(address.ip());
        for (host, is_reached) in [
            (Host::Local, true),
            (Hosts::default().connect(&target("m1")), false),
        ] {
            let hosts = Hosts::as_seen_from(&host).unwrap();
            let dialled = crate::dial::dial(&hosts, &server, address.port()).await;
            assert_eq!(dialled.is_ok(), is_reached, "{host}");
        }
        assert!(Hosts::as_seen_from(&Host::at("/mnt/m1")).is_none());
    }

    #[test]
    fn only_the_ports_of_a_host_are_dialled_at_its_loopback_address() {
        let hosts = Hosts::default();
        hosts.set_loopback_owner(&hosts.connect(&target("m1")), &[2379]);
        let server = etcdha_model::Host::Ip([127, 0, 0, 1].into());
        let routes = |port| {
            let routes = hosts.routes_to(&server, port);
            (routes.proxies.len(), routes.allows_direct)
        };
        assert_eq!(routes(2379), (1, false));
        assert_eq!(routes(9000), (0, true));
        hosts.forget_loopback_owners();
        assert_eq!(routes(2379), (0, true));
    }

    #[test]
    fn a_file_of_an_unknown_host_is_not_taken_for_missing() {
        let error = files::read_optional(Hosts::default().resolve("m7:/etc/x".as_ref()));
        assert_eq!(error.unwrap_err().to_string(), "reach m7:/");
    }
}
