//! `etcdha etcd disarm`, and the list of alarms.

use clap::Args;
use etcdha_planner::guards::health::alarm_fix;
use etcdha_workflow::maintenance::alarm::{observe, plan_disarm};
use serde::Serialize;

use super::flow::MaintenanceArgs;
use crate::cli::args::EtcdArgs;
use crate::cli::change::Results;
use crate::cli::error::Outcome;
use crate::cli::exit_code::ExitCode;
use crate::cli::output::json::v1;
use crate::cli::output::{Output, Page, Report, Table};
use crate::cli::runtime::block_on;
use crate::cli::session::Session;
use crate::cli::{cluster_source, etcd};

/// List the raised alarms, and what ends them
///
/// Example:
///   $ etcdha alarm list
///
/// Exit codes: 0 there is none, 1 failed, 3 there is no quorum, 5 an alarm is raised
#[derive(Args, Debug)]
#[command(verbatim_doc_comment)]
pub(in crate::cli) struct ListArgs {
    #[command(flatten)]
    etcd: EtcdArgs,
}

/// Clear all alarms, and verify that the members accept writes
///
/// CORRUPT is cleared only if the members that answer hold the same data. For NOSPACE,
/// `etcd defrag --nospace` also makes room.
///
/// Example:
///   $ etcdha etcd disarm
///
/// Exit codes: 0 done, or nothing to do, 1 failed, 3 refused
#[derive(Args, Debug)]
#[command(verbatim_doc_comment)]
pub(in crate::cli) struct DisarmArgs {
    #[command(flatten)]
    common: MaintenanceArgs,
}

impl Report for v1::AlarmList {
    const KIND: &'static str = "AlarmList";

    fn document(&self) -> impl Serialize {
        self
    }

    fn page(&self, page: &mut Page) {
        let Some(first) = self.alarms.first() else {
            return page.line("No alarm is raised.");
        };
        let mut table = Table::new(["MEMBER", "ID", "ALARM"]);
        for it in &self.alarms {
            table.row([
                it.member.clone().unwrap_or_default(),
                it.member_id.clone(),
                it.alarm.clone(),
            ]);
        }
        page.table(&table);
        page.remark("fix:", &first.fix);
    }
}

pub(in crate::cli) fn disarm(args: &DisarmArgs, session: &Session, output: &Output) -> Outcome {
    let spec = cluster_source::load_without_login(&args.common.etcd, session)?;
    let command = args.common.connect_to(spec, &[], session, output)?;
    let results = Results {
        done: "The alarms are cleared, and the members accept writes.",
        unneeded: "no alarm is raised",
    };
    command.run(results, plan_disarm(&command.spec, &command.access))
}

pub(in crate::cli) fn list(args: &ListArgs, session: &Session, output: &Output) -> Outcome {
    let access = etcd::access(&args.etcd, cluster_source::load_optional(session)?.as_ref())?;
    let mut view = block_on(observe(&access))?.map_err(etcd::observe_error)?;
    view.alarms.sort_by_key(|it| (it.kind.clone(), it.member));
    let alarms = view.alarms.iter().map(|alarm| v1::Alarm {
        member: view.member(alarm.member).map(|it| it.info.display_name()),
        member_id: alarm.member.to_string(),
        alarm: alarm.kind.clone(),
        fix: alarm_fix(&view, alarm).to_string(),
    });
    output.emit(&v1::AlarmList {
        alarms: alarms.collect(),
    })?;
    Ok(if view.alarms.is_empty() {
        ExitCode::Done
    } else {
        ExitCode::Problems
    })
}
