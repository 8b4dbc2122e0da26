//! `etcdha member list`.

use clap::Args;
use etcdha_model::kubernetes::NodeState;
use etcdha_planner::examine::remarks::Remark;
use etcdha_planner::examine::status::ClusterStatus;
use etcdha_workflow::collect::{Purpose, Sources, collect};
use serde::Serialize;

use super::{address, json_member};
use crate::cli::args::{EtcdArgs, KubeconfigArgs};
use crate::cli::error::Outcome;
use crate::cli::exit_code::ExitCode;
use crate::cli::output::json::v1;
use crate::cli::output::{Output, Page, Report, Table};
use crate::cli::runtime::block_on;
use crate::cli::session::Session;
use crate::cli::{cluster_source, etcd};

/// List the members of the cluster
///
/// If there is a quorum, the list is linearizable. NODE is what Kubernetes says of the host. REMARK
/// marks members that are leaving, unknown learners, and voters without a host.
///
/// Example:
///   $ etcdha member list -o wide
///
/// Exit codes: 0 listed, 1 no member answers
#[derive(Args, Debug)]
#[command(verbatim_doc_comment)]
pub(super) struct ListArgs {
    #[command(flatten)]
    etcd: EtcdArgs,
    #[command(flatten)]
    kubernetes: KubeconfigArgs,
}

struct MemberList(ClusterStatus);

impl Report for MemberList {
    const KIND: &'static str = "MemberList";

    fn document(&self) -> impl Serialize {
        v1::MemberList {
            cluster_id: self.0.cluster_id.to_string(),
            members: self.0.members.iter().map(json_member).collect(),
        }
    }

    fn page(&self, page: &mut Page) {
        let mut table = Table::new([
            "MEMBER", "ADDRESS", "ROLE", "STARTED", "VERSION", "NODE", "REMARK",
        ])
        .wide(["ID", "PEER URLS", "CLIENT URLS"]);
        for row in &self.0.members {
            let version = row.live.as_ref().map(|live| live.version.clone());
            table.row([
                row.label(),
                address(row),
                row.role.as_str().to_owned(),
                if row.started { "yes" } else { "no" }.to_owned(),
                version.unwrap_or_default(),
                row.node.map_or("", NodeState::as_str).to_owned(),
                row.remark.map_or("", Remark::as_str).to_owned(),
                row.id.to_string(),
                row.peer_urls.join(","),
                row.client_urls.join(","),
            ]);
        }
        page.table(&table);
    }
}

pub(super) fn run(args: &ListArgs, session: &Session, output: &Output) -> Outcome {
    let spec = cluster_source::load_optional(session)?;
    let access = etcd::access_or_this_host(&args.etcd, spec.as_ref())?;
    let sources = Sources {
        run: Some(&session.run),
        kubeconfig: args.kubernetes.kubeconfig.as_deref(),
        ..Sources::new(Purpose::Report, spec.as_ref(), &access)
    };
    let inventory = block_on(async { collect(sources, &ClusterStatus::NEEDS).with_etcd() })?;
    let inventory = inventory.map_err(|error| etcd::cluster_error(&error))?;
    let status = ClusterStatus::of(&inventory).ok_or_else(etcd::not_asked)?;
    output.emit(&MemberList(status))?;
    Ok(ExitCode::Done)
}
