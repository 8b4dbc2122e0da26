//! Servers that were drained by hand, and how that affects this node's kernel state.
//!
//! Invariant: a drained server gets no connections while another server in the kernel's table has a
//! non-zero weight.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};

use etcdha_balancer::dataplane::plan::DesiredState;
use etcdha_balancer::dataplane::{KernelService, KernelState};
use etcdha_host::files::{self, FileError};
use etcdha_model::{Drains, DrainsError, Frontend, RealServer, RefusalId, ServiceKey};
use etcdha_steps::SetDrained;

use crate::Refusal;

/// Why the list of drained servers can't be read or written.
#[derive(Debug, thiserror::Error)]
pub enum DrainsFileError {
    /// The file can't be read or written.
    #[error(transparent)]
    File(#[from] FileError),
    /// Its contents are invalid.
    #[error("{} is not a list of drained servers: remove it, and drain again", path.display())]
    Unusable {
        path: PathBuf,
        /// Why.
        #[source]
        source: DrainsError,
    },
}

/// Returns the path of the list below etcdha's state directory.
pub fn drains_file(state: &Path) -> PathBuf {
    state.join(SetDrained::LIST)
}

/// Reads the list. A missing file means that no server is drained.
///
/// # Errors
/// If it can't be read or parsed.
pub fn load_drains(path: &Path) -> Result<Drains, DrainsFileError> {
    let Some(bytes) = files::read_optional(path)? else {
        return Ok(Drains::default());
    };
    let parsed = Drains::parse(&String::from_utf8_lossy(&bytes));
    parsed.map_err(|source| DrainsFileError::Unusable {
        path: path.to_owned(),
        source,
    })
}

/// Writes the list.
///
/// # Errors
/// It can't be written.
pub fn store_drains(path: &Path, drains: &Drains) -> Result<(), DrainsFileError> {
    if let Some(directory) = path.parent() {
        files::ensure_dir(directory, 0o700)?;
    }
    files::write_atomic(path, drains.render().as_bytes(), 0o600)?;
    Ok(())
}

/// Returns the servers that match an address: that one if it has a port, or else all with that IP.
///
/// # Errors
/// Refusal `unknown-server`, which lists the known servers.
pub fn matching_servers(
    known: &BTreeSet<SocketAddr>,
    (ip, port): (IpAddr, Option<u16>),
) -> Result<Vec<SocketAddr>, Refusal> {
    let fits = |it: &&SocketAddr| it.ip() == ip && port.is_none_or(|port| it.port() == port);
    let matching: Vec<_> = known.iter().filter(fits).copied().collect();
    if !matching.is_empty() {
        return Ok(matching);
    }
    let named = match port {
        Some(port) => SocketAddr::new(ip, port).to_string(),
        None => ip.to_string(),
    };
    let names: Vec<_> = known.iter().map(ToString::to_string).collect();
    Err(Refusal::new(
        RefusalId::UnknownServer,
        format!("{named} is not one of the front end's servers."),
        if names.is_empty() {
            "there are none".to_owned()
        } else {
            format!("name one of {}", names.join(", "))
        },
    ))
}

/// Every server of a front end.
pub fn servers(frontend: &Frontend) -> BTreeSet<SocketAddr> {
    let services = frontend.services.values();
    services.flat_map(|it| it.servers.keys()).copied().collect()
}

/// Ensures that every service that loses a server to `new` keeps one that responds and is not
/// drained.
///
/// # Errors
/// Refusal `last-server`.
pub fn ensure_server_remains(
    frontend: &Frontend,
    drains: &Drains,
    new: &[SocketAddr],
    responding: &BTreeSet<SocketAddr>,
) -> Result<(), Refusal> {
    for (key, service) in &frontend.services {
        let loses = service.servers.keys().any(|it| new.contains(it));
        let keeps = service
            .servers
            .keys()
            .any(|it| !drains.contains(*it) && responding.contains(it));
        if loses && !keeps {
            let what = format!(
                "{key} would have no server left that answers: the others are drained, or do not answer."
            );
            let fix = "undrain or repair another one first, or --allow-last: it then gets connections as long as nothing else answers";
            return Err(Refusal::new(RefusalId::LastServer, what, fix));
        }
    }
    Ok(())
}

/// The runtime state of this node's servers, which overrides their declared weights.
#[derive(Clone, Debug, Default)]
pub struct ServerOverrides {
    /// Those drained by hand.
    pub drains: Drains,
    /// The weights that the controller has set, if it runs; `None` for servers that it took out.
    pub weights: BTreeMap<ServiceKey, BTreeMap<SocketAddr, Option<u32>>>,
}

impl ServerOverrides {
    /// Only the drains are known.
    pub fn drained(drains: Drains) -> Self {
        Self {
            drains,
            ..Self::default()
        }
    }

    /// Applies the controller's weights to the desired state or, without those, the manual drains.
    pub(super) fn adjust(&self, desired: &mut DesiredState, kernel: &KernelState) {
        for (key, service) in &mut desired.services {
            if let Some(weights) = self.weights.get(key) {
                let weight =
                    |address: &SocketAddr| weights.get(address).copied().unwrap_or(Some(1));
                service.servers.retain(|it, _| weight(it).is_some());
                for (address, server) in &mut service.servers {
                    server.weight = weight(address).unwrap_or(server.weight);
                }
                service
                    .servers
                    .extend(leaving(weights, kernel.services.get(key)));
                continue;
            }
            let drained = |address: &SocketAddr| self.drains.contains(*address);
            let mut servers = service.servers.iter();
            if !servers.any(|(address, server)| server.weight > 0 && !drained(address)) {
                // Like the controller, prefer a drained server to none.
                continue;
            }
            let in_kernel = kernel.services.get(key);
            let in_kernel = |address: &SocketAddr| {
                in_kernel.is_some_and(|service| service.servers.contains_key(address))
            };
            // One that is not in the table has no connections to keep.
            service
                .servers
                .retain(|it, _| !drained(it) || in_kernel(it));
            for (address, server) in &mut service.servers {
                if drained(address) {
                    server.weight = 0;
                }
            }
        }
    }
}

/// Returns the zero-weight servers that the controller keeps in the kernel; some are no longer
/// declared.
fn leaving<'s>(
    weights: &'s BTreeMap<SocketAddr, Option<u32>>,
    in_kernel: Option<&'s KernelService>,
) -> impl Iterator<Item = (SocketAddr, RealServer)> + 's {
    let in_kernel = in_kernel.into_iter().flat_map(|service| &service.servers);
    let kept = in_kernel.filter(|(address, _)| weights.get(address) == Some(&Some(0)));
    kept.map(|(address, server)| {
        let forward = server.forward.unwrap_or_default();
        (*address, RealServer { weight: 0, forward })
    })
}

#[cfg(test)]
mod tests {
    use etcdha_balancer::dataplane::KernelServer;
    use etcdha_model::{Settings, VirtualService};
    use proptest::prelude::*;

    use super::*;

    fn address(number: u8) -> SocketAddr {
        SocketAddr::from(([10, 0, 0, number], 6443))
    }

    fn key() -> ServiceKey {
        ServiceKey {
            vip: "169.254.247.1".parse().unwrap(),
            port: 6443,
        }
    }

    fn service(weights: &BTreeMap<u8, u32>) -> VirtualService {
        let server = |weight| RealServer {
            weight,
            forward: Default::default(),
        };
        let servers = weights.iter();
        VirtualService {
            key: key(),
            settings: Settings::default(),
            servers: servers
                .map(|(number, weight)| (address(*number), server(*weight)))
                .collect(),
        }
    }

    proptest! {
        #[test]
        fn the_drained_get_nothing_while_another_has_weight(
            weights in prop::collection::btree_map(0..5_u8, 0..3_u32, 0..5),
            drained in prop::collection::btree_set(0..5_u8, 0..5),
            in_kernel in prop::collection::btree_set(0..5_u8, 0..5),
        ) {
            let mut drains = Drains::default();
            for number in &drained {
                drains.add(address(*number), Default::default());
            }
            let mut desired = DesiredState::default();
            desired.services.insert(key(), service(&weights));
            let mut kernel = KernelState::default();
            let servers = in_kernel.iter().map(|it| (address(*it), KernelServer::default()));
            let held = KernelService { servers: servers.collect(), ..KernelService::default() };
            kernel.services.insert(key(), held);
            ServerOverrides::drained(drains).adjust(&mut desired, &kernel);
            let found = &desired.services[&key()].servers;
            let other = weights.iter().any(|(number, weight)| *weight > 0 && !drained.contains(number));
            for (number, weight) in &weights {
                let now = found.get(&address(*number)).map(|it| it.weight);
                if !other || !drained.contains(number) {
                    prop_assert_eq!(now, Some(*weight));
                } else {
                    prop_assert_eq!(now, in_kernel.contains(number).then_some(0));
                }
            }
        }
    }

    #[test]
    fn addresses_match_servers_with_or_without_their_port() {
        let known: BTreeSet<_> = ["10.0.0.1:6443", "10.0.0.1:7443", "10.0.0.2:6443"]
            .map(|it| it.parse().unwrap())
            .into();
        let ip = "10.0.0.1".parse().unwrap();
        assert_eq!(matching_servers(&known, (ip, None)).unwrap().len(), 2);
        assert_eq!(
            matching_servers(&known, (ip, Some(7443))).unwrap(),
            ["10.0.0.1:7443".parse().unwrap()]
        );
        let refusal = matching_servers(&known, (ip, Some(1))).unwrap_err();
        assert_eq!(refusal.id.as_str(), "unknown-server");
        assert!(refusal.fix.contains("10.0.0.2:6443"), "{}", refusal.fix);
    }

    #[test]
    fn the_last_server_that_answers_stays() {
        let frontend = Frontend {
            services: [(key(), service(&[(1, 1), (2, 1), (3, 1)].into()))].into(),
            ..Frontend::default()
        };
        let mut drains = Drains::default();
        let all: BTreeSet<_> = [1, 2, 3].map(address).into();
        drains.add(address(1), Default::default());
        let demand = |drains: &Drains, new, responding: &BTreeSet<_>| {
            ensure_server_remains(&frontend, drains, &[new], responding)
                .map_err(|it| it.id.as_str())
        };
        assert_eq!(demand(&drains, address(1), &all), Ok(()));
        let two: BTreeSet<_> = [1, 2].map(address).into();
        assert_eq!(demand(&drains, address(1), &two), Ok(()));
        drains.add(address(2), Default::default());
        assert_eq!(demand(&drains, address(2), &two), Err("last-server"));
        assert_eq!(demand(&drains, address(9), &two), Ok(()));
    }
}
