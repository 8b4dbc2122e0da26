//! Plans and applies changes to this node's kernel.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use etcdha_balancer::dataplane::nft::NftError;
use etcdha_balancer::dataplane::plan::{self, DesiredState, Operation};
use etcdha_balancer::dataplane::{DataPlane, DataPlaneError, KernelState, desired_state};
use etcdha_host::{Hosts, tcp};
use etcdha_model::host::TcpProbeResult;
use etcdha_model::{Drains, Frontend, PlaneChoice, RefusalId, ServiceKey, VirtualService};
use tokio::task::JoinSet;

use super::drains::ServerOverrides;
use crate::Refusal;

/// Kernel changes, with the state that they were planned from.
pub struct KernelChange {
    /// The data plane that applies them.
    pub plane: PlaneChoice,
    /// The desired state.
    pub desired: DesiredState,
    /// The observed state.
    pub kernel: KernelState,
    /// The operations in order; empty if the kernel is already in sync.
    pub operations: Vec<Operation>,
    /// Services that are read.
    ours: BTreeSet<ServiceKey>,
    /// Services that are deleted unless they are desired.
    owned: BTreeSet<ServiceKey>,
    data_plane: DataPlane,
}

/// Why a front end could not be set up or inspected.
#[derive(Debug, thiserror::Error)]
pub enum FrontendError {
    /// The kernel could not be queried or changed.
    #[error(transparent)]
    DataPlane(#[from] DataPlaneError),
    /// A check refused the operation.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// The kernel state still differs after the change.
    #[error("the kernel does not hold what was set up: {0} is still to do")]
    NotApplied(String),
}

/// The result of a TCP probe, by address.
pub type Reachability = BTreeMap<SocketAddr, TcpProbeResult>;

/// Plans the changes that set up a front end on this node, taking drains and the controller's
/// weights into account.
///
/// # Errors
/// If the kernel can't be queried; refusals `no-services`, `vip-is-an-address` and
/// `vip-in-node-network`.
pub fn plan_change(
    frontend: &Frontend,
    expected: &ServerOverrides,
) -> Result<KernelChange, FrontendError> {
    let mut change = compare(frontend, expected)?;
    if let Some((vip, link)) = plan::conflicts(&change.desired, &change.kernel).first() {
        let what = format!(
            "{vip} is an address of this node's link {link}: connections would get it as their source, and no reply would reach them."
        );
        let fix = format!("ip address delete {vip} dev {link}, or choose another virtual address");
        return Err(Refusal::new(RefusalId::VipIsAnAddress, what, fix).into());
    }
    refuse_node_networks(frontend, &mut change.data_plane)?;
    Ok(change)
}

/// Compares the kernel with the desired state, without checking that this state can be applied.
///
/// # Errors
/// If the kernel can't be queried; refusal `no-services`.
pub(super) fn compare(
    frontend: &Frontend,
    expected: &ServerOverrides,
) -> Result<KernelChange, FrontendError> {
    if frontend.services.is_empty() {
        let fix = format!(
            "set frontend.vip in the cluster file, such as {}",
            etcdha_model::DEFAULT_VIP
        );
        return Err(Refusal::new(
            RefusalId::NoServices,
            "There is no virtual address to balance.",
            fix,
        )
        .into());
    }
    let mut data_plane = DataPlane::open(frontend.plane)?;
    let sources = data_plane.sources(frontend)?;
    let desired = desired_state(frontend, data_plane.plane(), sources);
    planned(
        data_plane,
        desired,
        frontend.services.keys().copied().collect(),
        |desired, kernel| expected.adjust(desired, kernel),
    )
}

/// Plans the removal of a front end from both data planes, because it may have switched between
/// them. Includes services that only our nftables table still lists. A data plane that the kernel
/// lacks counts as empty.
///
/// # Errors
/// If the kernel can't be queried.
pub(crate) fn plan_removals(frontend: &Frontend) -> Result<Vec<KernelChange>, FrontendError> {
    let mut keys: BTreeSet<_> = frontend.services.keys().copied().collect();
    // Both data planes share one route, which the first change removes.
    let table = if_available(plan_removal(BTreeSet::new(), PlaneChoice::Nft))?;
    keys.extend(
        table
            .iter()
            .flat_map(|change| change.kernel.services.keys()),
    );
    let auto = if_available(plan_removal(keys, PlaneChoice::Auto))?;
    let table = table.filter(|table| !table.operations.is_empty());
    let is_other = auto
        .as_ref()
        .is_some_and(|it| it.plane == PlaneChoice::Ipvs);
    Ok(auto.into_iter().chain(table.filter(|_| is_other)).collect())
}

fn plan_removal(
    keys: BTreeSet<ServiceKey>,
    plane: PlaneChoice,
) -> Result<KernelChange, FrontendError> {
    planned(
        DataPlane::open(plane)?,
        DesiredState::default(),
        keys,
        |_, _| {},
    )
}

fn if_available(
    change: Result<KernelChange, FrontendError>,
) -> Result<Option<KernelChange>, FrontendError> {
    match change {
        Err(FrontendError::DataPlane(DataPlaneError::Nft(NftError::Unavailable))) => Ok(None),
        change => change.map(Some),
    }
}

/// Plans a weight update for `servers` that leaves the rest of the kernel state alone, for a node
/// without a controller. `responding` holds the servers that respond.
///
/// # Errors
/// If the kernel can't be queried.
pub fn plan_drains(
    frontend: &Frontend,
    drains: &Drains,
    servers: &[SocketAddr],
    responding: &BTreeSet<SocketAddr>,
) -> Result<KernelChange, FrontendError> {
    let data_plane = DataPlane::open(frontend.plane)?;
    let plane = data_plane.plane();
    let ours = frontend.services.keys().copied().collect();
    let mut change = planned(
        data_plane,
        DesiredState::default(),
        ours,
        |desired, kernel| {
            *desired = etcdha_balancer::dataplane::current_as_desired(frontend, kernel, plane);
            for service in desired.services.values_mut() {
                let declared = frontend.services.get(&service.key);
                for address in servers {
                    let declared = declared.and_then(|it| it.servers.get(address));
                    match (drains.contains(*address), declared) {
                        (true, _) => {
                            if let Some(server) = service.servers.get_mut(address) {
                                server.weight = 0;
                            }
                        }
                        (false, Some(declared)) => {
                            service.servers.insert(*address, *declared);
                        }
                        (false, None) => {}
                    }
                }
                if let Some(declared) = declared {
                    keep_one(service, declared, drains, responding);
                }
            }
        },
    )?;
    // A drain never deletes services that are not, or no longer, declared here.
    change.owned.clear();
    change.operations = plan::plan(&change.desired, &change.kernel, &change.owned);
    Ok(change)
}

/// If no server has a non-zero weight, picks some as the controller does: those that respond (they
/// may have been down when the table was built), else drained ones that respond, else all.
fn keep_one(
    service: &mut VirtualService,
    declared: &VirtualService,
    drains: &Drains,
    responding: &BTreeSet<SocketAddr>,
) {
    if service.servers.values().any(|server| server.weight > 0) {
        return;
    }
    let of = |is_drained: bool| -> Vec<SocketAddr> {
        let all = declared.servers.keys().copied();
        all.filter(|it| responding.contains(it) && drains.contains(*it) == is_drained)
            .collect()
    };
    let choices = [
        of(false),
        of(true),
        declared.servers.keys().copied().collect(),
    ];
    let chosen = choices.into_iter().find(|it| !it.is_empty());
    for address in chosen.unwrap_or_default() {
        let mut server = declared.servers[&address];
        server.weight = server.weight.max(1);
        service.servers.insert(address, server);
    }
}

fn planned(
    mut data_plane: DataPlane,
    mut desired: DesiredState,
    ours: BTreeSet<ServiceKey>,
    adjust: impl FnOnce(&mut DesiredState, &KernelState),
) -> Result<KernelChange, FrontendError> {
    let kernel = data_plane.observe(&ours, desired.sysctls.keys())?;
    adjust(&mut desired, &kernel);
    let mut owned = ours.clone();
    if data_plane.plane() == PlaneChoice::Nft {
        // Whatever is in our own table is ours.
        owned.extend(kernel.services.keys());
    }
    Ok(KernelChange {
        plane: data_plane.plane(),
        operations: plan::plan(&desired, &kernel, &owned),
        desired,
        kernel,
        ours,
        owned,
        data_plane,
    })
}

/// Applies the operations, and verifies that the kernel has the desired state.
///
/// # Errors
/// If the kernel rejects an operation, or its state still differs afterwards.
pub fn apply(mut change: KernelChange) -> Result<(), FrontendError> {
    if change.operations.is_empty() {
        return Ok(());
    }
    change.data_plane.apply(change.kernel, &change.operations)?;
    let actual = change
        .data_plane
        .observe(&change.ours, change.desired.sysctls.keys())?;
    match plan::plan(&change.desired, &actual, &change.owned).first() {
        None => Ok(()),
        Some(operation) => Err(FrontendError::NotApplied(operation.to_string())),
    }
}

/// Refuses a virtual address inside a link's network: it may be assigned to a host, and neighbour
/// discovery would look for it there.
fn refuse_node_networks(
    frontend: &Frontend,
    data_plane: &mut DataPlane,
) -> Result<(), FrontendError> {
    let networks = data_plane.networks()?;
    for vip in frontend.services.keys().map(|key| key.vip) {
        // A single-address network is the address itself, which another refusal covers.
        let Some((network, link)) = networks.iter().find(|(network, _)| {
            network.prefix_len() < network.max_prefix_len() && network.contains(&vip)
        }) else {
            continue;
        };
        let what = format!(
            "{vip} is in {network}, the network of this node's link {link}: a host may have it."
        );
        let free: IpAddr = match vip {
            IpAddr::V4(_) => etcdha_model::DEFAULT_VIP.into(),
            IpAddr::V6(_) => etcdha_model::DEFAULT_VIP6.into(),
        };
        let fix = format!("choose a virtual address that no network has, such as {free}");
        return Err(Refusal::new(RefusalId::VipInNodeNetwork, what, fix).into());
    }
    Ok(())
}

/// Probes every real server once.
pub async fn probe_servers(frontend: &Frontend, timeout: Duration) -> Reachability {
    let servers = frontend
        .services
        .values()
        .flat_map(|service| service.servers.keys());
    connect(servers.copied().collect(), timeout).await
}

/// Probes every virtual address once.
pub async fn probe_vips(frontend: &Frontend, timeout: Duration) -> Reachability {
    let vips = frontend
        .services
        .keys()
        .map(|key| SocketAddr::new(key.vip, key.port));
    connect(vips.collect(), timeout).await
}

async fn connect(addresses: BTreeSet<SocketAddr>, timeout: Duration) -> Reachability {
    let mut attempts = JoinSet::new();
    for address in addresses {
        attempts.spawn(async move {
            // This host's kernel forwards to them, so they are dialled from here.
            (
                address,
                tcp::probe(&Hosts::default(), address.ip(), address.port(), timeout).await,
            )
        });
    }
    attempts.join_all().await.into_iter().collect()
}

/// Returns the front end without the servers that refuse connections. A service keeps all its
/// servers if none would be left.
#[must_use]
pub fn without_refusing(frontend: &Frontend, reachability: &Reachability) -> Frontend {
    let mut filtered = frontend.clone();
    for service in filtered.services.values_mut() {
        let all = service.servers.clone();
        service
            .servers
            .retain(|address, _| reachability.get(address) != Some(&TcpProbeResult::Refused));
        if service.servers.is_empty() {
            service.servers = all;
        }
    }
    filtered
}
