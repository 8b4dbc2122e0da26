//! `etcdha node clean`.

use clap::Args;
use serde::Serialize;

use crate::cli::args::GlobalArgs;
use crate::cli::change::receipts;
use crate::cli::cluster_source::{declared, ssh_error, ssh_wish};
use crate::cli::error::{CliError, Outcome};
use crate::cli::exit_code::ExitCode;
use crate::cli::member::{CommonArgs, clean_hosts};
use crate::cli::output::json::v1;
use crate::cli::output::{Output, Page, Report};
use crate::model::is_ssh_destination;
use crate::ops::departures::Departures;
use crate::ops::ssh_hosts::clean;

/// Clean hosts of what removed members and etcdha have left there
///
/// If a member was removed while its host was down, its etcd is stopped, and its manifest and data
/// are set aside. Then the copy of this program is deleted that the first command over ssh put
/// there. Receipts and backups stay.
///
/// Examples:
///   $ etcdha node clean
///   $ etcdha node clean m2 root@10.0.0.13
///
/// Exit codes: 0 nothing is left, 1 a host can't be reached, 3 refused, 4 partly applied
#[derive(Args, Debug)]
#[command(verbatim_doc_comment)]
pub(super) struct CleanArgs {
    /// Members, or names that ssh knows [default: all members with ssh: in the cluster file]
    #[arg(value_name = "HOST")]
    hosts: Vec<String>,

    #[command(flatten)]
    common: CommonArgs,
}

struct CleanReport(Vec<(String, usize)>);

impl Report for CleanReport {
    const KIND: &'static str = "NodeCleaning";

    fn document(&self) -> impl Serialize {
        let hosts = self.0.iter().map(|(name, removed)| v1::CleanedHost {
            name: name.clone(),
            removed: *removed,
        });
        v1::NodeCleaning {
            hosts: hosts.collect(),
        }
    }

    fn page(&self, page: &mut Page) {
        for (name, removed) in &self.0 {
            page.line(match removed {
                0 => format!("{name}: nothing was there"),
                _ => format!("{name}: removed"),
            });
        }
    }
}

pub(super) fn run(args: &CleanArgs, global: &GlobalArgs, output: &Output) -> Outcome {
    if let Some(odd) = args.hosts.iter().find(|name| !is_ssh_destination(name)) {
        return Err(CliError::usage(format!("{odd:?} is no name of a host"))
            .expected("a member, a name that ssh knows, or USER@ADDRESS"));
    }
    let spec = declared(global)?;
    let receipts = receipts(&args.common.state.dir());
    let mut removed = spec
        .as_ref()
        .map(|spec| Departures::read(spec, &receipts))
        .unwrap_or_default()
        .uncleaned;
    removed.retain(|name| args.hosts.is_empty() || args.hosts.contains(&name.to_string()));
    let (mut done, mut failed) = (Vec::new(), Vec::new());
    match clean_hosts(&removed, &args.common, global, output) {
        // The copies can go although etcd does not answer.
        Err(error) if error.exit_code() == ExitCode::Failed && !args.common.change.dry_run => {
            failed.push(error);
        }
        ended => ended?,
    }
    if args.common.change.dry_run {
        output.note("The copies of etcdha would be deleted.");
        return Ok(ExitCode::Done);
    }
    for (name, cleaned) in clean(spec.as_ref(), &args.hosts, &ssh_wish(global)) {
        match cleaned {
            Ok(removed) => done.push((name, removed)),
            Err(error) => failed.push(ssh_error(error)),
        }
    }
    if done.is_empty() && failed.is_empty() && removed.is_empty() && args.hosts.is_empty() {
        return Err(CliError::usage("no member has ssh: in the cluster file")
            .fix("name the hosts: etcdha node clean HOST…"));
    }
    output.emit(&CleanReport(done))?;
    match CliError::all(failed) {
        Some(error) => Err(error),
        None => Ok(ExitCode::Done),
    }
}
