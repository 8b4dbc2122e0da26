//! `etcdha certs renew`.

use clap::Args;
use etcdha_model::NodeName;
use etcdha_model::request::CertificateRequest;
use etcdha_pki::{CertificateKind, Strictness};
use etcdha_planner::request::Existing;
use etcdha_workflow::Cluster;
use etcdha_workflow::cert_lifetime::renew_all;
use etcdha_workflow::certs::generate::{CertsDestination, CertsRequest};
use etcdha_workflow::certs::on_host::ExpiryThreshold;
use etcdha_workflow::hosts::files_in_use::with_files_in_use;

use super::Location;
use super::issue::{Issue, absolute, ensure_certificate_nodes, run as issue};
use super::renewal_result::{self, Wording};
use crate::cli::cluster_source::{self, ThisHost, load_or_read_host};
use crate::cli::doctor::RepairCall;
use crate::cli::error::{CliError, Outcome};
use crate::cli::maintenance::{Maintenance, RollingArgs};
use crate::cli::output::Output;
use crate::cli::session::Session;
use crate::cli::{etcd, secrets};

/// Renew certificates in place, with the same CA and the names from the cluster file
///
/// Works on the hosts' own files, or with --on operator on those in pki/nodes. Nothing has to be
/// restarted: etcd and kube-apiserver read certificate and key for each new connection. Without a
/// NODE and --kind, the certificates of applications in pki/clients are renewed too.
///
/// On hosts, a certificate also keeps the names and addresses that the host's etcd or apiserver
/// uses, even if the cluster file lacks them. The files are those that the member's manifest or unit
/// names; one with another installer's file name keeps all of its names. Every certificate keeps
/// its subject, and the intermediate CAs in its file.
///
/// Private keys are kept, so a running member never sees a certificate without its key. A key that
/// can't be kept (encrypted, damaged, of a type that etcd can't use, or readable by others) is
/// replaced, and the plan says so. --new-key replaces all keys; connections may fail for a moment
/// between the replacement of key and certificate.
///
/// Owner, group and mode are kept. Copies of the replaced files (mode 0600) stay in the state
/// directory, below backups, until you delete them; `etcdha undo` puts them back.
///
/// --all covers the whole control plane and the kubelets. Each certificate keeps its key and names.
/// It needs only ssh, so it also brings back a cluster in which everything has expired. It restarts
/// the programs that don't read their files again, and can't be undone.
///
/// Example:
///   $ etcdha certs renew --all
///   $ etcdha certs renew m1 --kind server
///   $ etcdha certs renew --within 90d
///
/// Exit codes: 0 renewed, 3 refused, 4 partly applied, 5 the hosts have no certificates, or invalid
/// ones, or --all can't reach a node
#[derive(Args, Debug)]
#[command(verbatim_doc_comment)]
pub(super) struct RenewArgs {
    /// Nodes whose certificates are renewed; all by default
    #[arg(value_name = "NODE", value_delimiter = ',')]
    nodes: Vec<NodeName>,

    /// Only certificates of this kind: server, peer, healthcheck-client, apiserver-etcd-client
    #[arg(long, value_name = "KIND", value_parser = parse_kind, help_heading = "Behaviour")]
    kind: Vec<CertificateKind>,

    /// Only certificates that are invalid or expire within this time, such as 90d
    #[arg(long, value_name = "DAYS", value_parser = super::expiring::parse_days, help_heading = "Behaviour")]
    within: Option<i64>,

    /// Replace the private keys too, for example after a theft or to change their type
    #[arg(long, help_heading = "Behaviour")]
    new_key: bool,

    /// Where the files are renewed: operator (pki/nodes on this machine) or hosts [default: hosts]
    #[arg(
        long,
        value_enum,
        value_name = "WHERE",
        hide_possible_values = true,
        help_heading = "Target"
    )]
    on: Option<Location>,

    /// Also renew the certificates and kubeconfigs of Kubernetes, and restart what needs it. A CA
    /// is renewed only if it has expired
    #[arg(long, conflicts_with_all = ["kind", "new_key", "on"], help_heading = "Behaviour")]
    all: bool,

    #[command(flatten)]
    rolling: RollingArgs,
}

impl RenewArgs {
    pub(super) fn for_repair(
        request: &CertificateRequest,
        call: &RepairCall<'_>,
    ) -> Result<Self, CliError> {
        let (names, within, new_key, all) = match request {
            CertificateRequest::Issue { names, request } => (
                names,
                (request.existing == Existing::RenewInvalid).then_some(0),
                request.new_keys,
                false,
            ),
            CertificateRequest::RenewAll { names, within } => (names, *within, false, true),
            _ => return Err(call.unsupported()),
        };
        Ok(Self {
            nodes: names.clone(),
            kind: Vec::new(),
            within,
            new_key,
            on: None,
            all,
            rolling: RollingArgs::for_repair(call),
        })
    }
}

pub(super) fn parse_kind(text: &str) -> Result<CertificateKind, String> {
    let found = CertificateKind::ALL
        .into_iter()
        .find(|kind| kind.as_str() == text);
    let names = || CertificateKind::ALL.map(CertificateKind::as_str).join(", ");
    found.ok_or_else(|| format!("expected one of {}", names()))
}

pub(super) fn run(args: &RenewArgs, session: &Session, output: &Output) -> Outcome {
    let spec = absolute(load_or_read_host(session, ThisHost::OnlyMember)?);
    if let Some(days) = args.within.filter(|days| *days < 0) {
        return Err(
            CliError::usage(format!("--within {days} is in the past")).expected("0 or more")
        );
    }
    if args.all {
        return all(args, with_files_in_use(spec), session, output);
    }
    ensure_certificate_nodes(&args.nodes, &spec)?;
    let is_local = args.on == Some(Location::Operator);
    let place = if is_local {
        CertsDestination::Operator {
            directory: spec.pki.dir.clone(),
        }
    } else {
        CertsDestination::Hosts
    };
    let request = CertsRequest {
        spec: if is_local {
            spec
        } else {
            with_files_in_use(spec)
        },
        destination: place,
        nodes: args.nodes.clone(),
        kinds: args.kind.clone(),
        existing: match args.within {
            Some(_) => Existing::RenewInvalid,
            None => Existing::Renew,
        },
        new_keys: args.new_key,
        expiry_threshold: ExpiryThreshold::Days(args.within.unwrap_or(0)),
        strictness: Strictness::Lenient,
        passphrase: secrets::ca_passphrase(),
    };
    issue(
        &Issue {
            request,
            change: args.rolling.common.change,
        },
        session,
        output,
    )
}

fn all(args: &RenewArgs, spec: Cluster, session: &Session, output: &Output) -> Outcome {
    cluster_source::ensure_known_nodes(&args.nodes, &spec)?;
    let (request, common) = (args.rolling.request(&spec, session), &args.rolling.common);
    let access = etcd::access(&common.etcd, Some(&spec))?;
    let command = Maintenance::new(spec, access, common.change, session, output);
    let selection = selection(&args.nodes, args.within);
    renewal_result::run(
        &command,
        &Wording {
            done: &format!("The certificates{selection} are renewed, and their programs use them"),
            each: &format!("certificate{selection}"),
        },
        async {
            let observed = super::authority::observe(&request.spec)?;
            renew_all(
                &request,
                &observed,
                &args.nodes,
                args.within,
                &command.access,
                &session.run,
            )
            .await
        },
    )
}

/// Returns the words that follow "certificates" if only some are to be renewed.
fn selection(nodes: &[NodeName], within: Option<i64>) -> String {
    let mut words = String::new();
    if !nodes.is_empty() {
        let names = Vec::from_iter(nodes.iter().map(NodeName::as_str));
        words += &format!(" of {}", names.join(", "));
    }
    if let Some(days) = within {
        words += &format!(" with less than {days}d left");
    }
    words
}
