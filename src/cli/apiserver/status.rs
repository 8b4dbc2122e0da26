//! How `status` and `apply` show the apiservers and the leaders of the other components.

use std::time::Duration;

use etcdha_inventory::{ApiserverRow, LeaseRow};

use crate::cli::output::json::v1;
use crate::cli::output::{Page, Style, Table, elapsed};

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
