//! Reconstructs the front end from the kernel, for when no file describes it: the kernel keeps
//! balancing whatever the file says.

use std::collections::BTreeSet;

use etcdha_balancer::dataplane::nft::NftError;
use etcdha_balancer::dataplane::{DataPlane, DataPlaneError, KernelState, VipRoute};
use etcdha_model::{
    DEFAULT_VIP, DEFAULT_VIP6, Frontend, PlaneChoice, RealServer, ServiceKey, VirtualService,
};

use super::setup::FrontendError;

/// The placeholder port of the addresses that select an address family.
const PLACEHOLDER_PORT: u16 = 6443;

/// Returns what this host's kernel balances for etcdha: the contents of our nftables table or, with
/// IPVS, the services that one of our routes leads to. `None` if there is nothing.
///
/// # Errors
/// If the kernel can't be queried.
pub fn from_kernel() -> Result<Option<Frontend>, FrontendError> {
    for plane in [PlaneChoice::Auto, PlaneChoice::Nft] {
        match from_plane(plane) {
            Ok(frontend) if frontend.services.is_empty() => {}
            Ok(frontend) => return Ok(Some(frontend)),
            Err(DataPlaneError::Nft(NftError::Unavailable)) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(None)
}

fn from_plane(plane: PlaneChoice) -> Result<Frontend, DataPlaneError> {
    let mut data_plane = DataPlane::open(plane)?;
    // Routes are listed by family.
    let families = [DEFAULT_VIP.into(), DEFAULT_VIP6.into()].map(|vip| ServiceKey {
        vip,
        port: PLACEHOLDER_PORT,
    });
    let kernel = data_plane.observe(&families.into(), [])?;
    let is_routed = |key: &&ServiceKey| kernel.routes.get(&key.vip).is_some_and(VipRoute::is_ours);
    let ours: BTreeSet<_> = kernel.services.keys().filter(is_routed).copied().collect();
    if ours.is_empty() {
        return Ok(Frontend::default());
    }
    let kernel = data_plane.observe(&ours, [])?;
    let mut frontend = Frontend {
        plane: data_plane.plane(),
        serve_remote: !kernel.remote.is_empty(),
        ..Frontend::default()
    };
    let services = ours.into_iter().filter_map(|key| service(&kernel, key));
    frontend.services = services.map(|service| (service.key, service)).collect();
    Ok(frontend)
}

fn service(kernel: &KernelState, key: ServiceKey) -> Option<VirtualService> {
    let in_kernel = kernel.services.get(&key)?;
    let servers = in_kernel.servers.iter().map(|(address, server)| {
        let (weight, forward) = (server.weight, server.forward.unwrap_or_default());
        (*address, RealServer { weight, forward })
    });
    Some(VirtualService {
        key,
        settings: in_kernel.settings.unwrap_or_default(),
        servers: servers.collect(),
    })
}
