//! Queries the status of the controller on this node.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use etcdha_balancer::controller;
use etcdha_balancer::controller::report::ControllerReport;
use etcdha_host::Hosts;
use etcdha_model::{Frontend, ServiceKey};
use etcdha_workflow::frontend::local::{
    ControllerView, ServerOverrides, controller_installed, drains_file, load_drains,
};

use crate::cli::change::StateArgs;
use crate::cli::error::CliError;
use crate::cli::runtime::block_on;

/// Short, because the controller is local and answers from memory.
const TIMEOUT: Duration = Duration::from_secs(2);

/// The controller's address, and the location of the list of drained servers.
#[derive(Args, Debug)]
#[command(next_help_heading = "Behaviour")]
pub(super) struct ControllerClientArgs {
    /// Where frontend run listens on this node (its --listen), or off to not query it
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1:10269", value_parser = listen)]
    controller: Listen,

    #[command(flatten)]
    state: StateArgs,
}

/// An address to listen on, or none.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Listen {
    /// Don't listen.
    Off,
    /// Listen on this address.
    At(SocketAddr),
}

impl Listen {
    pub(super) fn address(self) -> Option<SocketAddr> {
        match self {
            Self::Off => None,
            Self::At(address) => Some(address),
        }
    }
}

/// Parses `ADDRESS:PORT` or `off`.
pub(super) fn listen(text: &str) -> Result<Listen, String> {
    if text == "off" {
        return Ok(Listen::Off);
    }
    let address = text.parse().map(Listen::At);
    address
        .map_err(|_| "expected an address and a port, such as 127.0.0.1:10269, or off".to_owned())
}

impl ControllerClientArgs {
    /// Fetches the controller's report. `None` if it is not running or manages another front end.
    pub(super) fn query(&self, frontend: &Frontend) -> Result<Option<ControllerReport>, CliError> {
        let Some(address) = self.controller.address() else {
            return Ok(None);
        };
        let report = block_on(controller::fetch_status(
            &Hosts::default(),
            address,
            TIMEOUT,
        ))?;
        Ok(report.filter(|report| {
            let mut services = report.services.iter();
            services
                .any(|it| key(&it.address).is_some_and(|key| frontend.services.contains_key(&key)))
        }))
    }

    /// Describes the missing controller, if it was queried and returned no report.
    pub(super) fn missing_controller(
        &self,
        report: Option<&ControllerReport>,
    ) -> Option<MissingController> {
        let address = self.controller.address().filter(|_| report.is_none())?;
        let installed = controller_installed();
        let though = installed
            .as_ref()
            .map(|path| format!(", though {} should start it", path.display()));
        Some(MissingController {
            message: format!(
                "the controller does not answer at {address}{}: the apiservers' health is not being checked",
                though.unwrap_or_default()
            ),
            is_error: installed.is_some(),
        })
    }

    /// Returns the flag that makes etcdha on another host query the same address there.
    pub(super) fn flag(&self) -> String {
        let address = self.controller.address();
        let value = address.map_or_else(|| "off".to_owned(), |it| it.to_string());
        format!("--controller={value}")
    }

    /// Returns the path of the list of drained servers.
    pub(super) fn file(&self) -> PathBuf {
        drains_file(&self.state.dir())
    }

    /// Returns the runtime state of the servers: drains, and the weights set by the controller.
    pub(super) fn expected(
        &self,
        report: Option<&ControllerReport>,
    ) -> Result<ServerOverrides, CliError> {
        let drains = load_drains(&self.file()).map_err(CliError::from)?;
        let weights = report.map(weights).unwrap_or_default();
        Ok(ServerOverrides { drains, weights })
    }
}

fn key(address: &str) -> Option<ServiceKey> {
    let address: SocketAddr = address.parse().ok()?;
    Some(ServiceKey {
        vip: address.ip(),
        port: address.port(),
    })
}

/// No controller manages the front end.
pub(super) struct MissingController {
    /// The message for the user.
    pub(super) message: String,
    /// True if a controller is installed, so it should be running.
    pub(super) is_error: bool,
}

type Weights = BTreeMap<ServiceKey, BTreeMap<SocketAddr, Option<u32>>>;

fn weights(report: &ControllerReport) -> Weights {
    let services = report.services.iter().filter_map(|service| {
        let servers = service.servers.iter();
        let servers = servers.filter_map(|it| Some((it.address.parse().ok()?, it.weight)));
        Some((key(&service.address)?, servers.collect()))
    });
    services.collect()
}

/// Extracts the health of the servers from the controller's report.
pub(super) fn observed_health(report: &ControllerReport) -> ControllerView {
    let servers = report.services.iter().flat_map(|it| &it.servers);
    let bad = servers.filter(|it| ["dead", "unready"].contains(&it.health.as_str()));
    let bad = bad.filter_map(|it| {
        let why = it.last_error.clone().unwrap_or_default();
        Some((it.address.parse().ok()?, (it.health.clone(), why)))
    });
    let open = report.services.iter().filter(|it| it.failed_open.is_some());
    ControllerView {
        bad: bad.collect(),
        failed_open: open
            .map(|it| (it.address.clone(), it.drained_in_use_warning()))
            .collect(),
        absent: None,
        kernel_error: report.kernel_error.clone(),
    }
}
