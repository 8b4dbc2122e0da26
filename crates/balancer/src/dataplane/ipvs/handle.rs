//! Reads and changes the IPVS table of this network namespace.

use std::collections::{BTreeMap, BTreeSet};

use etcdha_model::{ServiceKey, Settings};
use rustix::io::Errno;

use super::codec::{self, DumpedService};
use crate::dataplane::netlink::{NetlinkError, NetlinkSocket, Protocol, family_id, family_request};
use crate::dataplane::plan::Operation;
use crate::dataplane::state::KernelService;

/// IPVS of this network namespace.
pub(crate) struct Ipvs {
    socket: NetlinkSocket,
    family: u16,
}

/// An error from reading or changing IPVS.
#[derive(Debug, thiserror::Error)]
pub enum IpvsError {
    /// The kernel has no IPVS and could not load it.
    #[error("this kernel has no IPVS (module ip_vs)")]
    Unavailable,
    /// The process lacks `CAP_NET_ADMIN`.
    #[error(
        "IPVS: this needs the capability CAP_NET_ADMIN on the host (run it as root, or privileged)"
    )]
    PermissionDenied,
    /// The scheduler's module is missing.
    #[error("this kernel has no scheduler {0} (module ip_vs_{0})")]
    NoScheduler(&'static str),
    /// Anything else, with what was tried.
    #[error("IPVS: {action}")]
    Failed {
        /// What was tried.
        action: String,
        /// Why it failed.
        #[source]
        source: NetlinkError,
    },
}

impl Ipvs {
    /// Opens IPVS. The kernel loads the module if necessary.
    ///
    /// # Errors
    /// There is no IPVS, or no netlink.
    pub(crate) fn open() -> Result<Self, IpvsError> {
        let failed = |source| IpvsError::Failed {
            action: "look for the kernel's IPVS".to_owned(),
            source,
        };
        let mut socket = NetlinkSocket::open(Protocol::Generic).map_err(failed)?;
        let family = socket.get(family_request(codec::FAMILY), family_id);
        match family {
            Ok(family) => Ok(Self { socket, family }),
            Err(error) if has_errno(&error, Errno::NOENT) => Err(IpvsError::Unavailable),
            Err(error) => Err(failed(error)),
        }
    }

    /// Reads every service, and the servers of `ours`.
    ///
    /// # Errors
    /// The kernel refused.
    pub(crate) fn services(
        &mut self,
        ours: &BTreeSet<ServiceKey>,
    ) -> Result<BTreeMap<ServiceKey, KernelService>, IpvsError> {
        let listed = self
            .socket
            .dump(&codec::list_services(self.family), |message| {
                codec::read_service(message).map(Some)
            });
        let listed = listed.map_err(|error| explain("read the services", error))?;
        let mut services = BTreeMap::new();
        for found in listed {
            if let DumpedService::Tcp(key, service) = found {
                services.insert(key, service);
            }
        }
        for key in ours {
            let Some(service) = services.get_mut(key) else {
                continue;
            };
            let servers = self
                .socket
                .dump(&codec::list_servers(self.family, *key), |message| {
                    codec::read_server(message, key.vip).map(Some)
                });
            let servers =
                servers.map_err(|error| explain(&format!("read the servers of {key}"), error))?;
            service.servers = servers.into_iter().collect();
        }
        Ok(services)
    }

    /// Applies an operation. Ignores those that are not about services or servers.
    ///
    /// # Errors
    /// The kernel refused.
    pub(crate) fn apply(&mut self, operation: &Operation) -> Result<(), IpvsError> {
        let family = self.family;
        let request = match operation {
            Operation::AddService { key, settings } => codec::add_service(family, *key, *settings),
            Operation::SetService { key, settings } => codec::set_service(family, *key, *settings),
            Operation::DeleteService { key } => codec::delete_service(family, *key),
            Operation::AddServer {
                key,
                address,
                server,
            } => codec::add_server(family, *key, *address, *server),
            Operation::SetServer {
                key,
                address,
                server,
            } => codec::set_server(family, *key, *address, *server),
            Operation::DeleteServer { key, address } => {
                codec::delete_server(family, *key, *address)
            }
            Operation::SetSysctl { .. }
            | Operation::RebuildTable { .. }
            | Operation::SetRemote { .. }
            | Operation::SetMasquerade { .. }
            | Operation::SetRoute { .. }
            | Operation::DeleteRoute { .. } => return Ok(()),
        };
        let Err(error) = self.socket.change(request) else {
            return Ok(());
        };
        let settings: Option<&Settings> = match operation {
            Operation::AddService { settings, .. } | Operation::SetService { settings, .. } => {
                Some(settings)
            }
            _ => None,
        };
        match settings {
            Some(settings) if has_errno(&error, Errno::NOENT) => {
                Err(IpvsError::NoScheduler(settings.scheduler.as_str()))
            }
            _ => Err(explain(&operation.to_string(), error)),
        }
    }
}

fn explain(action: &str, source: NetlinkError) -> IpvsError {
    if has_errno(&source, Errno::PERM) {
        return IpvsError::PermissionDenied;
    }
    IpvsError::Failed {
        action: action.to_owned(),
        source,
    }
}

fn has_errno(error: &NetlinkError, errno: Errno) -> bool {
    error.errno() == Some(errno.raw_os_error())
}
