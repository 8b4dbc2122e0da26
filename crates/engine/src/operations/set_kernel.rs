//! Runs the step [`SetKernel`].

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::time::Duration;

use etcdha_balancer::dataplane::nft::NftError;
use etcdha_balancer::dataplane::plan::{DesiredState, plan};
use etcdha_balancer::dataplane::{DataPlane, DataPlaneError, desired_state};
use etcdha_host::{Hosts, tcp};
use etcdha_model::host::TcpProbeResult;
use etcdha_model::{Frontend, PlaneChoice, ServiceKey};
use etcdha_steps::{Outcome, SetKernel};

use super::Operation;
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;
use crate::poll::Poll;

impl Operation for SetKernel {
    async fn run(
        &self,
        context: &mut Context,
        _on: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        set(&context.hosts, self, progress).await
    }

    async fn undo(
        &self,
        context: &Context,
        _on: &str,
        _outcome: &Outcome,
    ) -> Result<(), StepError> {
        restore(&context.hosts, self).await
    }
}

/// Timeout for probing a server while the kernel is set up.
const PROBE_TIMEOUT: Duration = Duration::from_secs(2);

/// Longest wait for a controller whose pod or unit was removed: the kubelet's second to react, plus
/// its grace period.
const CONTROLLER_STOP_TIMEOUT: Duration = Duration::from_secs(60);

/// The controller's health address.
pub(crate) const CONTROLLER_ADDRESS: SocketAddr =
    SocketAddr::new(std::net::IpAddr::V4(std::net::Ipv4Addr::LOCALHOST), 10269);

/// Sets up the declared load balancing, leaving out servers that refuse connections now; or removes
/// it.
async fn set(
    hosts: &Hosts,
    step: &SetKernel,
    progress: &dyn Fn(Progress),
) -> Result<Outcome, StepError> {
    match (&step.after, &step.before) {
        (Some(after), _) => balance(hosts, &parse(after)?).await,
        (None, _) => {
            wait_for_controller_exit(progress).await?;
            remove_services(step.gone.iter().copied().map(ServiceKey::from))
        }
    }
}

/// Restores the previous configuration.
async fn restore(hosts: &Hosts, step: &SetKernel) -> Result<(), StepError> {
    match (&step.before, &step.after) {
        (Some(before), _) => balance(hosts, &parse(before)?).await.map(drop),
        (None, Some(after)) => {
            wait_for_controller_exit(&|_| {}).await?;
            remove_services(parse(after)?.services.into_keys()).map(drop)
        }
        (None, None) => Ok(()),
    }
}

fn parse(text: &str) -> Result<Frontend, StepError> {
    let checked = Frontend::parse(text);
    let broken = |error| StepError::Message(format!("the plan's front end can't be read: {error}"));
    checked.map(|checked| checked.frontend).map_err(broken)
}

async fn balance(hosts: &Hosts, frontend: &Frontend) -> Result<Outcome, StepError> {
    let mut refused = BTreeSet::new();
    let servers = frontend.services.values().flat_map(|it| it.servers.keys());
    for address in servers.copied().collect::<BTreeSet<_>>() {
        let port_state = tcp::probe(hosts, address.ip(), address.port(), PROBE_TIMEOUT).await;
        if port_state == TcpProbeResult::Refused {
            refused.insert(address);
        }
    }
    let mut usable_frontend = frontend.clone();
    for service in usable_frontend.services.values_mut() {
        let usable = |address: &SocketAddr| !refused.contains(address);
        if service.servers.keys().any(usable) {
            service.servers.retain(|address, _| usable(address));
        }
    }
    let mut kernel = DataPlane::open(usable_frontend.plane)?;
    let sources = kernel.sources(&usable_frontend)?;
    let wanted = desired_state(&usable_frontend, kernel.plane(), sources);
    let keys = usable_frontend.services.keys().copied().collect();
    let done = reconcile(&mut kernel, &wanted, keys)?;
    Ok(match done {
        0 => Outcome::Unchanged,
        _ => Outcome::Noted {
            text: format!("{}: {done} changes", kernel.plane().as_str()),
        },
    })
}

/// Removes these services from both IPVS and nftables, with their routes and our table.
fn remove_services(keys: impl IntoIterator<Item = ServiceKey>) -> Result<Outcome, StepError> {
    let mut keys: BTreeSet<_> = keys.into_iter().collect();
    let mut done = 0;
    // Our table may list services that no file names any more; their routes serve both modes.
    for plane in [PlaneChoice::Nft, PlaneChoice::Auto] {
        let mut kernel = match DataPlane::open(plane) {
            Ok(kernel) => kernel,
            Err(error) if is_absent(&error) => continue,
            Err(error) => return Err(error.into()),
        };
        let state = match kernel.observe(&keys, []) {
            Ok(state) => state,
            Err(error) if is_absent(&error) => continue,
            Err(error) => return Err(error.into()),
        };
        if kernel.plane() == PlaneChoice::Nft {
            keys.extend(state.services.keys());
        }
        done += reconcile(&mut kernel, &DesiredState::default(), keys.clone())?;
    }
    Ok(match done {
        0 => Outcome::Unchanged,
        _ => Outcome::Plain,
    })
}

/// A kernel without nftables has nothing to remove there.
fn is_absent(error: &DataPlaneError) -> bool {
    matches!(error, DataPlaneError::Nft(NftError::Unavailable))
}

/// Reconciles the kernel with the desired state, and returns the number of changes.
fn reconcile(
    kernel: &mut DataPlane,
    wanted: &DesiredState,
    mut owned: BTreeSet<ServiceKey>,
) -> Result<usize, DataPlaneError> {
    let state = kernel.observe(&owned, wanted.sysctls.keys())?;
    if kernel.plane() == PlaneChoice::Nft {
        // Whatever is in our own table is ours.
        owned.extend(state.services.keys());
    }
    let operations = plan(wanted, &state, &owned);
    kernel.apply(state, &operations)?;
    Ok(operations.len())
}

/// Waits for the controller to stop, because it would put back whatever is removed.
async fn wait_for_controller_exit(progress: &dyn Fn(Progress)) -> Result<(), StepError> {
    let (ip, port) = (CONTROLLER_ADDRESS.ip(), CONTROLLER_ADDRESS.port());
    let check = async || {
        Ok(
            match tcp::probe(&Hosts::default(), ip, port, PROBE_TIMEOUT).await {
                TcpProbeResult::Open => Err(format!(
                    "{CONTROLLER_ADDRESS} still answers: stop its pod, unit or process"
                )),
                _ => Ok(()),
            },
        )
    };
    let poll = Poll::new(CONTROLLER_STOP_TIMEOUT, Duration::from_millis(250)).reporting(progress);
    poll.until("the front end's controller to stop", check)
        .await
}
