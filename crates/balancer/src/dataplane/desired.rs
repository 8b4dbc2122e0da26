//! Derives the desired kernel state from a declared front end.

use std::collections::BTreeSet;

use etcdha_model::host::{IPVS_CONNTRACK, front_end_sysctls};
use etcdha_model::{Forward, Frontend, PlaneChoice, RealServer, ServiceKey, VirtualService};

use super::nft;
use super::plan::DesiredState;
use super::source_routes::SourceRoutes;
use super::state::KernelState;

/// The desired state of a data plane, given the source routes to the servers.
pub fn desired_state(
    frontend: &Frontend,
    plane: PlaneChoice,
    routes: SourceRoutes,
) -> DesiredState {
    let services = frontend.services.iter();
    let services = services.map(|(key, service)| (*key, supported_service(service, plane)));
    let mixed = routes.other_source.into_keys();
    let mut desired_state = DesiredState {
        services: services.collect(),
        sources: routes.sources,
        masqueraded: mixed
            .filter(|key| frontend.services.contains_key(key))
            .collect(),
        ..DesiredState::default()
    };
    desired_state.sysctls =
        front_end_sysctls(frontend, plane, !desired_state.masqueraded.is_empty());
    if frontend.serve_remote {
        desired_state.remote = frontend.services.keys().copied().collect();
    }
    desired_state
}

/// A desired state that leaves the front end's services as they are in the kernel. Settings that we
/// can't represent are taken from the declaration.
pub fn current_as_desired(
    frontend: &Frontend,
    kernel: &KernelState,
    plane: PlaneChoice,
) -> DesiredState {
    let services = frontend.services.iter().filter_map(|(key, declared)| {
        let existing = kernel.services.get(key)?;
        let mut supported = supported_service(declared, plane);
        supported.settings = existing.settings.unwrap_or(supported.settings);
        let servers = existing.servers.iter().map(|(address, server)| {
            let declared = supported.servers.get(address).map(|it| it.forward);
            let forward = server.forward.or(declared).unwrap_or_default();
            let weight = server.weight;
            (*address, RealServer { weight, forward })
        });
        supported.servers = servers.collect();
        Some((*key, supported))
    });
    DesiredState {
        services: services.collect(),
        remote: kernel.remote.clone(),
        masqueraded: kernel.masqueraded.clone(),
        ..DesiredState::default()
    }
}

/// The services whose connections are in fact masqueraded. With IPVS, that needs a sysctl as well
/// as the rule.
pub(crate) fn masqueraded_services(
    kernel: &KernelState,
    plane: PlaneChoice,
) -> BTreeSet<ServiceKey> {
    let is_tracked = kernel
        .sysctls
        .get(IPVS_CONNTRACK)
        .is_some_and(|value| value == "1");
    match plane {
        PlaneChoice::Ipvs if !is_tracked => BTreeSet::new(),
        _ => kernel.masqueraded.clone(),
    }
}

/// Reduces a service to what a data plane supports. nftables always masquerades, has two schedulers
/// and no persistence.
pub(crate) fn supported_service(service: &VirtualService, plane: PlaneChoice) -> VirtualService {
    let mut supported = service.clone();
    if plane == PlaneChoice::Nft {
        supported.settings = nft::supported_settings(supported.settings);
        for server in supported.servers.values_mut() {
            server.forward = Forward::Masquerade;
        }
    }
    supported
}
