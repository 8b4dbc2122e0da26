//! `etcdha apiserver status`.

use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use etcdha_inventory::{ApiserverRow, LeaseRow};
use etcdha_model::request::RepointRequest;
use etcdha_planner::examine::apiservers::ApiserverStatus;
use etcdha_planner::findings::lines;
use etcdha_workflow::collect::{Purpose, Sources, collect};
use serde::Serialize;

use crate::cli::args::EtcdArgs;
use crate::cli::cluster_args::ClusterArgs;
use crate::cli::error::Outcome;
use crate::cli::exit_code::ExitCode;
use crate::cli::output::json::v1;
use crate::cli::output::{Output, Page, Report, Style, Table, elapsed, sanitize};
use crate::cli::runtime::block_on;
use crate::cli::session::Session;
use crate::cli::{cluster_source, etcd};

/// Show which etcd members the kube-apiservers use, and whether they are ready
///
/// RUNNING compares the flags on disk with those of the process: "same", the servers that it really
/// uses, or - if that can't be seen from here. The leaders are read from etcd.
///
/// Example:
///   $ etcdha apiserver status -o wide
///
/// Exit codes: 0 nothing is wrong, 5 something is wrong
#[derive(Args, Debug)]
#[command(verbatim_doc_comment)]
pub(in crate::cli) struct StatusArgs {
    /// Kubeconfig of an administrator [default: the nodes' /etc/kubernetes/admin.conf]
    #[arg(long, value_name = "FILE", help_heading = "Target")]
    kubeconfig: Option<PathBuf>,

    #[command(flatten)]
    etcd: EtcdArgs,
    #[command(flatten)]
    cluster: ClusterArgs,
}

struct StatusReport(ApiserverStatus);

impl Report for StatusReport {
    const KIND: &'static str = "ApiserverStatus";

    fn document(&self) -> impl Serialize {
        let status = &self.0;
        v1::ApiserverStatus {
            cluster: &status.name,
            cluster_id: status.cluster_id.map(|id| id.to_string()),
            healthy: status.problems.is_empty(),
            apiservers: status.apiservers.iter().map(json_apiserver).collect(),
            unused_members: &status.unused,
            leases: status.leases.iter().map(json_lease).collect(),
            problems: lines(&status.problems),
        }
    }

    fn page(&self, page: &mut Page) {
        let status = &self.0;
        let id = status
            .cluster_id
            .map(|id| format!("  {id}"))
            .unwrap_or_default();
        page.line(format!("Cluster {}{id}", Style::Strong.paint(&status.name)));
        page.blank();
        apiserver_tables(page, &status.apiservers, &status.leases);
        if !status.unused.is_empty() {
            page.blank();
            page.line(format!(
                "Used by no apiserver: {}",
                sanitize(&status.unused.join(" "))
            ));
            page.hint(if status.unused_are_leaving {
                "Next: remove them (docs/guides/topology.md)".to_owned()
            } else {
                format!("Next: {}", RepointRequest::default())
            });
        }
        if !status.problems.is_empty() {
            page.blank();
        }
        for problem in &status.problems {
            page.remark(&Style::Warn.paint("warning:"), &problem.to_string());
        }
    }
}

/// Prints the table of apiservers, then that of lease holders.
pub(in crate::cli) fn apiserver_tables(
    page: &mut Page,
    apiservers: &[ApiserverRow],
    leases: &[LeaseRow],
) {
    let mut table = Table::new(["APISERVER", "READY", "ETCD ENDPOINTS", "RUNNING", "VERSION"])
        .wide(["URL", "ETCD SERVERS"]);
    for row in apiservers {
        let disk = row.on_disk.as_ref();
        let running = match (disk, &row.running) {
            (Some(disk), Some(running)) if disk.urls == running.urls => "same".to_owned(),
            (_, Some(running)) => Style::Warn.paint(&running.label),
            (_, None) => String::new(),
        };
        table.row([
            row.node.clone(),
            match row.ready {
                Ok(()) => Style::Good.paint("ok"),
                Err(_) => Style::Bad.paint("no"),
            },
            disk.map(|disk| disk.label.clone()).unwrap_or_default(),
            running,
            row.version.clone().unwrap_or_default(),
            row.url.clone(),
            disk.map(|disk| disk.urls.join(",")).unwrap_or_default(),
        ]);
    }
    page.table(&table);
    let mut table = Table::new(["LEADS AS", "NODE", "RENEWED"]).wide(["HOLDER"]);
    for row in leases {
        let Ok(held) = &row.found else {
            table.row([
                row.name.clone(),
                String::new(),
                String::new(),
                String::new(),
            ]);
            continue;
        };
        let age = held
            .age_seconds
            .and_then(|age| u64::try_from(age.max(0)).ok());
        table.row([
            row.name.clone(),
            held.host.clone(),
            match age.map(ago) {
                Some(ago) if held.is_recovering => format!("{ago} (lapsed in a restart)"),
                ago => ago.unwrap_or_default(),
            },
            held.holder.clone(),
        ]);
    }
    if !leases.is_empty() {
        page.blank();
    }
    page.table(&table);
}

/// Formats an age in whole seconds: leases are no more precise, and clocks differ slightly.
fn ago(seconds: u64) -> String {
    match seconds {
        0..60 => format!("{seconds}s ago"),
        _ => format!("{} ago", elapsed(Duration::from_secs(seconds))),
    }
}

/// Converts an apiserver to its JSON form.
pub(in crate::cli) fn json_apiserver(row: &ApiserverRow) -> v1::Apiserver {
    v1::Apiserver {
        node: row.node.clone(),
        url: row.url.clone(),
        ready: row.ready.is_ok(),
        not_ready_because: row.ready.clone().err(),
        version: row.version.clone(),
        etcd_servers: row.on_disk.as_ref().map(|disk| disk.urls.clone()),
        running_etcd_servers: row.running.as_ref().map(|running| running.urls.clone()),
        complaint: row.manifest_problem.clone(),
    }
}

/// Converts a lease to its JSON form.
pub(in crate::cli) fn json_lease(row: &LeaseRow) -> v1::Leader {
    let held = row.found.as_ref().ok();
    v1::Leader {
        lease: row.name.clone(),
        holder: held.map(|held| held.holder.clone()),
        node: held.map(|held| held.host.clone()),
        renewed: held.and_then(|held| held.renewed).map(|at| at.to_string()),
        abandoned: held.map(|held| held.is_abandoned),
        unknown_because: row.found.as_ref().err().cloned(),
    }
}

pub(in crate::cli) fn run(args: &StatusArgs, session: &Session, output: &Output) -> Outcome {
    let spec = cluster_source::load(session, &args.cluster)?;
    let access = etcd::access(&args.etcd, Some(&spec))?;
    let kubeconfig = args
        .kubeconfig
        .as_ref()
        .map(std::path::absolute)
        .transpose()?;
    let sources = Sources {
        kubeconfig: kubeconfig.as_deref(),
        ..Sources::new(Purpose::Report, Some(&spec), &access)
    };
    let inventory = block_on(async { collect(sources, &ApiserverStatus::NEEDS).inventory })?;
    let status = ApiserverStatus::of(&inventory, &spec);
    let is_healthy = status.problems.is_empty();
    output.emit(&StatusReport(status))?;
    Ok(if is_healthy {
        ExitCode::Done
    } else {
        ExitCode::Problems
    })
}
