//! `etcdha frontend status`.

use std::time::Duration;

use clap::Args;
use etcdha_balancer::controller::report::{ControllerReport, ServerReport, ServiceReport};
use etcdha_model::request::FrontEndRequest;
use etcdha_workflow::frontend::local::{
    ServerRow, ServerState, ServiceStatus, Status, controller_installed, from_kernel, read_status,
};
use jiff::Timestamp;
use serde::Serialize;

use super::controller_client::{ControllerClientArgs, MissingController};
use super::frontend_error;
use super::on_nodes::{self, NodesArgs};
use super::target::TargetArgs;
use crate::cli::error::Outcome;
use crate::cli::exit_code::ExitCode;
use crate::cli::output::json::v1;
use crate::cli::output::{Output, Page, Report, Style, Table, bytes, count, elapsed, sanitize};
use crate::cli::session::Session;

/// Show the state of the front end on this node, or on all
///
/// If the controller runs, also shows the apiservers' health and whether clients on this node get
/// through. Reports errors in the front end's file, too. Bytes and total connections are counted
/// only with IPVS. On a machine that is not a node and has no front end, it asks the nodes of the
/// cluster file by ssh.
///
/// Examples:
///   $ etcdha frontend status -o wide
///   $ etcdha frontend status w1
///
/// Exit codes: 0 the kernel's table is as it should be; 1 failed; 5 the table differs, clients do
/// not get through, no apiserver is ready, a changed file was not loaded, or the controller does
/// not answer
#[derive(Args, Debug)]
#[command(verbatim_doc_comment)]
pub(super) struct StatusArgs {
    #[command(flatten)]
    target: TargetArgs,
    #[command(flatten)]
    nodes: NodesArgs,
    #[command(flatten)]
    controller: ControllerClientArgs,
}

struct StatusReport {
    status: Status,
    /// The controller's report, if it runs.
    controller: Option<ControllerReport>,
    /// Why there is no report, if the controller was queried.
    missing_controller: Option<MissingController>,
    /// What is wrong with the front end's file.
    file_error: Option<String>,
}

impl StatusReport {
    /// True if nothing needs attention.
    fn is_healthy(&self) -> bool {
        let controller = self.controller.as_ref();
        let fine = controller.is_none_or(|report| {
            let mut services = report.services.iter();
            let serves = services.all(|it| it.failed_open.is_none() && it.blocked.is_none());
            report.kernel_error.is_none() && serves
        });
        let absent = self
            .missing_controller
            .as_ref()
            .is_some_and(|it| it.is_error);
        let status = &self.status;
        let held = status.missing.is_empty() && status.vip_conflicts.is_empty();
        held && fine && !absent && self.config_error().is_none()
    }

    /// Returns why the current contents of the file are not in effect.
    fn config_error(&self) -> Option<&str> {
        let service_report = self
            .controller
            .as_ref()
            .and_then(|it| it.config.error.as_deref());
        self.file_error.as_deref().or(service_report)
    }

    /// Returns the controller's report for a service.
    fn service_report(&self, service: &ServiceStatus) -> Option<&ServiceReport> {
        let address = service.key.to_string();
        let services = self.controller.iter().flat_map(|it| &it.services);
        services.into_iter().find(|it| it.address == address)
    }
}

impl Report for StatusReport {
    const KIND: &'static str = "FrontendStatus";

    fn document(&self) -> impl Serialize {
        let (status, controller) = (&self.status, self.controller.as_ref());
        v1::FrontendStatus {
            plane: status.plane.as_str(),
            as_declared: status.missing.is_empty(),
            services: status
                .services
                .iter()
                .map(|it| service_document(it, self.service_report(it)))
                .collect(),
            missing: &status.missing,
            other_services: status.others,
            care: controller.is_some(),
            repaired: controller.map(|it| it.repaired),
            since: controller.map(|it| it.since.to_string()),
            kernel_error: controller.and_then(|it| it.kernel_error.clone()),
            care_absent: self
                .missing_controller
                .as_ref()
                .map(|it| it.message.clone()),
            config_error: self.config_error().map(str::to_owned),
        }
    }

    fn page(&self, page: &mut Page) {
        for service in &self.status.services {
            page.blank();
            if let (Some(controller), Some(service_report)) =
                (&self.controller, self.service_report(service))
            {
                print_managed_service(page, controller, service_report);
                continue;
            }
            page.line(format!(
                "VIP {}  {} {}  {} of {} in use",
                Style::Strong.paint(&service.key.to_string()),
                self.status.plane.as_str(),
                service.scheduler.as_str(),
                service.in_use(),
                service.servers.len()
            ));
            let mut table = Table::new(["SERVER", "STATE", "WEIGHT", "ACTIVE", "INACTIVE"]).wide([
                "CONNECTIONS",
                "FROM CLIENTS",
                "TO CLIENTS",
            ]);
            for server in &service.servers {
                table.row(row(server));
            }
            page.table(&table);
        }
        self.remarks(page);
    }
}

impl StatusReport {
    /// Prints warnings and hints below the tables.
    fn remarks(&self, page: &mut Page) {
        let missing = &self.status.missing;
        let to_do = missing.first().map(|first| match missing.len() - 1 {
            0 => format!("still to do: {first}"),
            more => format!("still to do: {first} (and {more} more)"),
        });
        let file = self
            .config_error()
            .map(|why| format!("the file was not loaded: {why}"));
        // The controller reports an address conflict itself.
        let taken = self
            .status
            .vip_conflicts
            .iter()
            .filter(|_| self.controller.is_none());
        let missing_controller = self.missing_controller.as_ref();
        let warnings = taken.cloned().chain(file).chain(to_do);
        let warnings: Vec<_> = warnings
            .map(|it| (Style::Warn.paint("warning:"), it))
            .chain(missing_controller.map(|it| {
                let label = if it.is_error {
                    Style::Bad.paint("not managed:")
                } else {
                    "note:".to_owned()
                };
                (label, it.message.clone())
            }))
            .collect();
        if !warnings.is_empty() {
            page.blank();
        }
        for (label, text) in warnings {
            page.remark(&label, &text);
        }
        if !missing.is_empty() && self.controller.is_none() {
            page.hint(format!("Next: {}", FrontEndRequest::Once));
        }
        if let Some(path) = controller_installed().filter(|_| missing_controller.is_some()) {
            let is_unit = path.extension().is_some_and(|it| it == "service");
            page.hint(if is_unit {
                "Next: systemctl status etcdha-frontend"
            } else {
                "Next: crictl ps -a --name etcdha-frontend, and the kubelet's log"
            });
        }
    }
}

/// Prints a service as the controller reports it.
fn print_managed_service(page: &mut Page, controller: &ControllerReport, service: &ServiceReport) {
    page.line(format!(
        "VIP {}  {} {}  {} of {} ready   repaired {}   since {}",
        Style::Strong.paint(&service.address),
        sanitize(&controller.plane),
        sanitize(&service.scheduler),
        service.ready,
        service.servers.len(),
        controller.repaired,
        ago(controller.time, controller.since),
    ));
    let mut table = Table::new([
        "SERVER",
        "STATE",
        "SINCE",
        "WEIGHT",
        "ACTIVE",
        "PROBE",
        "LAST ERROR",
    ])
    .wide(["INACTIVE", "CONNECTIONS", "FROM CLIENTS", "TO CLIENTS"]);
    for server in &service.servers {
        table.row(controller_row(server, controller.time));
    }
    page.table(&table);
    if let Some(since) = service.failed_open {
        let since = ago(controller.time, since);
        let words = match service.drained_in_use_warning() {
            Some(words) => format!("{words} (for {since})"),
            None => format!("no server has been ready for {since}, so others are tried"),
        };
        let label = Style::Bad.paint("failed open:");
        page.remark(&label, &words);
    }
    if let Some(why) = &service.blocked {
        let label = Style::Bad.paint("clients of this node do not always get through:");
        page.remark(&label, why);
    }
    if let Some(why) = &controller.kernel_error {
        let label = Style::Bad.paint("the kernel can't be updated:");
        page.remark(&label, why);
    }
}

fn controller_row(server: &ServerReport, now: Timestamp) -> [String; 11] {
    let is_used = server.weight.is_some_and(|weight| weight > 0);
    let word = match (server.by_hand, is_used) {
        (true, true) => "in use (drained by hand)".to_owned(),
        (true, false) => format!("{} (by hand)", server.state),
        (false, _) => server.state.clone(),
    };
    let style = match server.state.as_str() {
        "ready" => Style::Good,
        "dead" | "unready" => Style::Bad,
        _ => Style::Warn,
    };
    let number = |number: Option<u32>| number.map(|it| it.to_string()).unwrap_or_default();
    let probe = server.probe_seconds.map(Duration::try_from_secs_f64);
    // If the server has recovered, show how long ago the error was.
    let error = server.last_error.as_ref().map(|error| {
        let time = server.last_error_time.filter(|_| server.health == "ready");
        match time {
            Some(time) => format!("{error} ({} ago)", ago(now, time)),
            None => error.clone(),
        }
    });
    [
        address_label(&server.address, server.name.as_deref()),
        style.paint(&word),
        ago(now, server.since),
        number(server.weight),
        number(server.active),
        probe.and_then(Result::ok).map(elapsed).unwrap_or_default(),
        error.unwrap_or_default(),
        number(server.inactive),
        server.connections.map(count).unwrap_or_default(),
        server.bytes_in.map(bytes).unwrap_or_default(),
        server.bytes_out.map(bytes).unwrap_or_default(),
    ]
}

fn ago(now: Timestamp, since: Timestamp) -> String {
    elapsed(Duration::try_from(now.duration_since(since)).unwrap_or_default())
}

/// Formats an address with the name of its host.
fn address_label(address: &str, name: Option<&str>) -> String {
    let name = name.map(|name| format!(" ({name})"));
    format!("{address}{}", name.unwrap_or_default())
}

fn row(server: &ServerRow) -> [String; 8] {
    let by_hand = match (server.is_drained, server.state) {
        (false, _) => "",
        (true, ServerState::InUse) => " (drained by hand, and no other server is left)",
        (true, _) => " (drained by hand)",
    };
    let state = &format!("{}{by_hand}", server.state.as_str());
    let name = server.name.as_ref().map(ToString::to_string);
    let (active, inactive) = server.connections.unzip();
    let counters = server.counters;
    [
        address_label(&server.address.to_string(), name.as_deref()),
        match server.state {
            ServerState::InUse if !server.is_drained => Style::Good.paint(state),
            ServerState::InUse | ServerState::Draining => Style::Warn.paint(state),
            ServerState::Out if server.is_drained => Style::Warn.paint(state),
            ServerState::Out | ServerState::Undeclared => Style::Bad.paint(state),
        },
        server.weight.map(|it| it.to_string()).unwrap_or_default(),
        active.map(|it| it.to_string()).unwrap_or_default(),
        inactive.map(|it| it.to_string()).unwrap_or_default(),
        counters.map(|it| count(it.connections)).unwrap_or_default(),
        counters.map(|it| bytes(it.bytes_in)).unwrap_or_default(),
        counters.map(|it| bytes(it.bytes_out)).unwrap_or_default(),
    ]
}

fn service_document(
    service: &ServiceStatus,
    reported: Option<&ServiceReport>,
) -> v1::FrontendService {
    let servers = service.servers.iter().map(|server| {
        let address = server.address.to_string();
        let mut servers = reported.into_iter().flat_map(|it| &it.servers);
        let reported = servers.find(|it| it.address == address);
        v1::FrontendServer {
            address,
            name: server.name.as_ref().map(ToString::to_string),
            state: server.state.as_str(),
            health: reported.map(|it| it.health.clone()),
            since: reported.map(|it| it.since.to_string()),
            probe_seconds: reported.and_then(|it| it.probe_seconds),
            last_error: reported.and_then(|it| it.last_error.clone()),
            by_hand: server.is_drained,
            weight: server.weight,
            active: server.connections.map(|it| it.0),
            inactive: server.connections.map(|it| it.1),
            connections: server.counters.map(|it| it.connections),
            bytes_in: server.counters.map(|it| it.bytes_in),
            bytes_out: server.counters.map(|it| it.bytes_out),
        }
    });
    v1::FrontendService {
        failed_open: reported.map(|it| it.failed_open.is_some()),
        blocked: reported.and_then(|it| it.blocked.clone()),
        address: service.key.to_string(),
        scheduler: service.scheduler.as_str(),
        servers: servers.collect(),
    }
}

pub(super) fn run(args: &StatusArgs, session: &Session, output: &Output) -> Outcome {
    if let Some(cluster) = args.nodes.cluster(&args.target, session)? {
        let command = ["status", &args.controller.flag()];
        return on_nodes::run(&cluster, &args.nodes, &command, session, output);
    }
    let (frontend, file_error) = match args.target.resolve(session) {
        Ok(target) => (target.frontend, None),
        // The kernel keeps balancing even if the file is invalid.
        Err(error) => match args.target.uses_file().then(from_kernel) {
            Some(Ok(Some(frontend))) => (frontend, Some(error.one_line())),
            _ => return Err(error),
        },
    };
    let controller = args.controller.query(&frontend)?;
    let expected = args.controller.expected(controller.as_ref())?;
    let status = read_status(&frontend, &expected).map_err(frontend_error)?;
    let report = StatusReport {
        status,
        missing_controller: args.controller.missing_controller(controller.as_ref()),
        controller,
        file_error,
    };
    let healthy = report.is_healthy();
    output.emit(&report)?;
    Ok(if healthy {
        ExitCode::Done
    } else {
        ExitCode::Problems
    })
}
