//! `etcdha frontend status`.

use std::time::Duration;

use clap::Args;
use jiff::Timestamp;
use serde::Serialize;

use super::ask_care::{Absence, AskCareArgs};
use super::target::TargetArgs;
use super::told;
use crate::care::report::{CareReport, ServerReport, ServiceReport};
use crate::cli::args::GlobalArgs;
use crate::cli::error::Outcome;
use crate::cli::exit_code::ExitCode;
use crate::cli::output::json::v1;
use crate::cli::output::{Output, Page, Report, Table, Tone, bytes, clean, count, elapsed};
use crate::ops::frontend::{
    ServerRow, ServerState, ServiceStatus, Status, care_installed, held, look,
};

/// Show the state of the front end on this node
///
/// If care runs, also shows the apiservers' health and whether clients on this node get through.
/// Reports mistakes in the front end's file, too. Bytes and total connections are counted only with
/// IPVS.
///
/// Example:
///   $ etcdha frontend status -o wide
///
/// Exit codes: 0 the kernel's table is as it should be; 1 failed; 5 the table differs, clients do
/// not get through, no apiserver is ready, a changed file was not loaded, or care does not answer
#[derive(Args, Debug)]
#[command(verbatim_doc_comment)]
pub(super) struct StatusArgs {
    #[command(flatten)]
    target: TargetArgs,
    #[command(flatten)]
    care: AskCareArgs,
}

struct StatusReport {
    status: Status,
    /// What care says, where it runs.
    care: Option<CareReport>,
    /// Why it says nothing, where it was asked.
    absence: Option<Absence>,
    /// What is wrong with the front end's file.
    mistake: Option<String>,
}

impl StatusReport {
    /// True when nothing has to be done.
    fn is_well(&self) -> bool {
        let care = self.care.as_ref();
        let fine = care.is_none_or(|report| {
            let mut services = report.services.iter();
            let serves = services.all(|it| it.failed_open.is_none() && it.blocked.is_none());
            report.kernel_error.is_none() && serves
        });
        let absent = self.absence.as_ref().is_some_and(|it| it.is_fault);
        let status = &self.status;
        let held = status.missing.is_empty() && status.taken.is_empty();
        held && fine && !absent && self.config_error().is_none()
    }

    /// Why what the file says now is not in force.
    fn config_error(&self) -> Option<&str> {
        let told = self.care.as_ref().and_then(|it| it.config.error.as_deref());
        self.mistake.as_deref().or(told)
    }

    /// What care says of a service.
    fn told(&self, service: &ServiceStatus) -> Option<&ServiceReport> {
        let address = service.key.to_string();
        let services = self.care.iter().flat_map(|it| &it.services);
        services.into_iter().find(|it| it.address == address)
    }
}

impl Report for StatusReport {
    const KIND: &'static str = "FrontendStatus";

    fn document(&self) -> impl Serialize {
        let (status, care) = (&self.status, self.care.as_ref());
        v1::FrontendStatus {
            plane: status.plane.as_str(),
            as_declared: status.missing.is_empty(),
            services: status
                .services
                .iter()
                .map(|it| service_document(it, self.told(it)))
                .collect(),
            missing: &status.missing,
            other_services: status.others,
            care: care.is_some(),
            repaired: care.map(|it| it.repaired),
            since: care.map(|it| it.since.to_string()),
            kernel_error: care.and_then(|it| it.kernel_error.clone()),
            care_absent: self.absence.as_ref().map(|it| it.words.clone()),
            config_error: self.config_error().map(str::to_owned),
        }
    }

    fn page(&self, page: &mut Page) {
        for service in &self.status.services {
            page.blank();
            if let (Some(care), Some(told)) = (&self.care, self.told(service)) {
                looked_after(page, care, told);
                continue;
            }
            page.line(format!(
                "VIP {}  {} {}  {} of {} in use",
                Tone::Strong.paint(&service.key.to_string()),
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
    /// What somebody should look at, beside the tables.
    fn remarks(&self, page: &mut Page) {
        let missing = &self.status.missing;
        let to_do = missing.first().map(|first| match missing.len() - 1 {
            0 => format!("still to do: {first}"),
            more => format!("still to do: {first} (and {more} more)"),
        });
        let file = self
            .config_error()
            .map(|why| format!("the file is not taken over: {why}"));
        // Care tells of an address that is taken, too.
        let taken = self.status.taken.iter().filter(|_| self.care.is_none());
        let absence = self.absence.as_ref();
        let warnings = taken.cloned().chain(file).chain(to_do);
        let warnings: Vec<_> = warnings
            .map(|it| (Tone::Warn.paint("warning:"), it))
            .chain(absence.map(|it| {
                let label = match it.is_fault {
                    true => Tone::Bad.paint("nobody looks after it:"),
                    false => "note:".to_owned(),
                };
                (label, it.words.clone())
            }))
            .collect();
        if !warnings.is_empty() {
            page.blank();
        }
        for (label, text) in warnings {
            page.remark(&label, &text);
        }
        if !missing.is_empty() && self.care.is_none() {
            page.hint("Next: etcdha frontend once");
        }
        if let Some(path) = care_installed().filter(|_| absence.is_some()) {
            let is_unit = path.extension().is_some_and(|it| it == "service");
            page.hint(match is_unit {
                true => "Next: systemctl status etcdha-frontend",
                false => "Next: crictl ps -a --name etcdha-frontend, and the kubelet's log",
            });
        }
    }
}

/// A service as care has it.
fn looked_after(page: &mut Page, care: &CareReport, service: &ServiceReport) {
    page.line(format!(
        "VIP {}  {} {}  {} of {} ready   repaired {}   since {}",
        Tone::Strong.paint(&service.address),
        clean(&care.plane),
        clean(&service.scheduler),
        service.ready,
        service.servers.len(),
        care.repaired,
        ago(care.time, care.since),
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
        table.row(care_row(server, care.time));
    }
    page.table(&table);
    if let Some(since) = service.failed_open {
        let since = ago(care.time, since);
        let words = match service.lent() {
            Some(words) => format!("{words} (for {since})"),
            None => format!("no server has been ready for {since}, so others are tried"),
        };
        let label = Tone::Bad.paint("failed open:");
        page.remark(&label, &words);
    }
    if let Some(why) = &service.blocked {
        let label = Tone::Bad.paint("clients of this node do not always get through:");
        page.remark(&label, why);
    }
    if let Some(why) = &care.kernel_error {
        let label = Tone::Bad.paint("the kernel can't be put right:");
        page.remark(&label, why);
    }
}

fn care_row(server: &ServerReport, now: Timestamp) -> [String; 11] {
    let is_used = server.weight.is_some_and(|weight| weight > 0);
    let word = match (server.by_hand, is_used) {
        (true, true) => "in use (drained by hand)".to_owned(),
        (true, false) => format!("{} (by hand)", server.state),
        (false, _) => server.state.clone(),
    };
    let tone = match server.state.as_str() {
        "ready" => Tone::Good,
        "dead" | "unready" => Tone::Bad,
        _ => Tone::Warn,
    };
    let number = |number: Option<u32>| number.map(|it| it.to_string()).unwrap_or_default();
    let probe = server.probe_seconds.map(Duration::try_from_secs_f64);
    // An error that is over is of less interest than that it is over.
    let error = server.last_error.as_ref().map(|error| {
        let time = server.last_error_time.filter(|_| server.health == "ready");
        match time {
            Some(time) => format!("{error} ({} ago)", ago(now, time)),
            None => error.clone(),
        }
    });
    [
        named(&server.address, server.name.as_deref()),
        tone.paint(&word),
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

/// An address with the name of its host.
fn named(address: &str, name: Option<&str>) -> String {
    let name = name.map(|name| format!(" ({name})"));
    format!("{address}{}", name.unwrap_or_default())
}

fn row(server: &ServerRow) -> [String; 8] {
    let by_hand = match (server.by_hand, server.state) {
        (false, _) => "",
        (true, ServerState::InUse) => " (drained by hand, and nobody else is left)",
        (true, _) => " (drained by hand)",
    };
    let state = &format!("{}{by_hand}", server.state.as_str());
    let name = server.name.as_ref().map(ToString::to_string);
    let (active, inactive) = server.connections.unzip();
    let counters = server.counters;
    [
        named(&server.address.to_string(), name.as_deref()),
        match server.state {
            ServerState::InUse if !server.by_hand => Tone::Good.paint(state),
            ServerState::InUse | ServerState::Draining => Tone::Warn.paint(state),
            ServerState::Out if server.by_hand => Tone::Warn.paint(state),
            ServerState::Out | ServerState::Stranger => Tone::Bad.paint(state),
        },
        server.weight.map(|it| it.to_string()).unwrap_or_default(),
        active.map(|it| it.to_string()).unwrap_or_default(),
        inactive.map(|it| it.to_string()).unwrap_or_default(),
        counters.map(|it| count(it.connections)).unwrap_or_default(),
        counters.map(|it| bytes(it.bytes_in)).unwrap_or_default(),
        counters.map(|it| bytes(it.bytes_out)).unwrap_or_default(),
    ]
}

fn service_document(service: &ServiceStatus, told: Option<&ServiceReport>) -> v1::FrontendService {
    let servers = service.servers.iter().map(|server| {
        let address = server.address.to_string();
        let mut servers = told.into_iter().flat_map(|it| &it.servers);
        let told = servers.find(|it| it.address == address);
        v1::FrontendServer {
            address,
            name: server.name.as_ref().map(ToString::to_string),
            state: server.state.as_str(),
            health: told.map(|it| it.health.clone()),
            since: told.map(|it| it.since.to_string()),
            probe_seconds: told.and_then(|it| it.probe_seconds),
            last_error: told.and_then(|it| it.last_error.clone()),
            by_hand: server.by_hand,
            weight: server.weight,
            active: server.connections.map(|it| it.0),
            inactive: server.connections.map(|it| it.1),
            connections: server.counters.map(|it| it.connections),
            bytes_in: server.counters.map(|it| it.bytes_in),
            bytes_out: server.counters.map(|it| it.bytes_out),
        }
    });
    v1::FrontendService {
        failed_open: told.map(|it| it.failed_open.is_some()),
        blocked: told.and_then(|it| it.blocked.clone()),
        address: service.key.to_string(),
        scheduler: service.scheduler.as_str(),
        servers: servers.collect(),
    }
}

pub(super) fn run(args: &StatusArgs, global: &GlobalArgs, output: &Output) -> Outcome {
    let (frontend, mistake) = match args.target.resolve(global) {
        Ok(target) => (target.frontend, None),
        // Whatever the file says, the kernel goes on balancing.
        Err(error) => match args.target.is_by_file().then(held) {
            Some(Ok(Some(frontend))) => (frontend, Some(error.one_line())),
            _ => return Err(error),
        },
    };
    let care = args.care.ask(&frontend)?;
    let expected = args.care.expected(care.as_ref())?;
    let status = look(&frontend, &expected).map_err(told)?;
    let report = StatusReport {
        status,
        absence: args.care.absence(care.as_ref()),
        care,
        mistake,
    };
    let well = report.is_well();
    output.emit(&report)?;
    Ok(if well {
        ExitCode::Done
    } else {
        ExitCode::Problems
    })
}
