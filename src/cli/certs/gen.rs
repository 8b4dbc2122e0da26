//! `etcdha certs gen`.

use clap::Args;
use etcdha_model::NodeName;
use etcdha_model::request::IssueRequest;
use etcdha_pki::Strictness;
use etcdha_planner::request::Existing;
use etcdha_workflow::certs::generate::{CertsDestination, CertsRequest};

use super::expiring::ExpiringArgs;
use super::issue::{Issue, absolute, ensure_certificate_nodes, run as issue};
use super::{Location, client};
use crate::cli::args::ChangeArgs;
use crate::cli::change::StateArgs;
use crate::cli::cluster_args::NodesAndPkiArgs;
use crate::cli::doctor::RepairCall;
use crate::cli::error::CliError;
use crate::cli::error::Outcome;
use crate::cli::output::Output;
use crate::cli::session::Session;
use crate::cli::{cluster_source, secrets};

/// Issue the missing certificates of every node, and the CA if there is none
///
/// Uses an existing CA or creates one. Keeps valid certificates. Reports invalid ones, and replaces
/// them only with --force. Files are written to pki/nodes/NAME, for you to copy to the nodes, or
/// with --on hosts directly to the hosts. The CA's key is not copied. Set the passphrase of an
/// encrypted CA key in ETCDHA_CA_PASSPHRASE or CFSSL_CA_PK_PASSWORD.
///
/// Example:
///   $ etcdha certs gen
///   $ etcdha certs gen --client billing
///   $ etcdha certs gen --member m1=10.0.0.11 --member m2=10.0.0.12 --pki-dir ./pki
///
/// Exit codes: 0 all certificates exist and are valid, 3 refused, 5 a kept certificate is invalid
#[derive(Args, Debug)]
#[command(verbatim_doc_comment)]
pub(super) struct GenArgs {
    /// Nodes to issue for; all by default
    #[arg(value_name = "NODE", value_delimiter = ',')]
    nodes: Vec<NodeName>,

    /// Issue the certificate and key of an application instead, in pki/clients/NAME; may be repeated
    #[arg(long, value_name = "NAME", value_parser = client::parse_name,
        conflicts_with_all = ["nodes", "on"])]
    client: Vec<String>,

    /// Replace certificates that are invalid or expire within the time of --within; keys are kept as in
    /// `certs renew`
    #[arg(long = "force", help_heading = "Behaviour")]
    replace: bool,

    /// With --force: make new private keys for them, too
    #[arg(long, requires = "replace", help_heading = "Behaviour")]
    new_key: bool,

    #[command(flatten)]
    expiring: ExpiringArgs,

    /// Where the files are written: operator (pki/nodes on this machine) or hosts [default: operator]
    #[arg(
        long,
        value_enum,
        value_name = "WHERE",
        hide_possible_values = true,
        help_heading = "Target"
    )]
    on: Option<Location>,

    /// Treat template problems that cfssl ignores as errors
    #[arg(long, help_heading = "Behaviour")]
    strict: bool,

    #[command(flatten)]
    change: ChangeArgs,
    #[command(flatten)]
    state: StateArgs,
    #[command(flatten)]
    cluster: NodesAndPkiArgs,
}

impl GenArgs {
    pub(super) fn for_repair(
        names: &[NodeName],
        request: IssueRequest,
        call: &RepairCall<'_>,
    ) -> Result<Self, CliError> {
        Ok(Self {
            nodes: names.to_vec(),
            replace: request.existing == Existing::ReplaceInvalid,
            new_key: request.new_keys,
            on: Some(Location::Hosts),
            change: call.shared.change,
            state: call.shared.state.clone(),
            ..call.defaults()?
        })
    }
}

pub(super) fn run(args: &GenArgs, session: &Session, output: &Output) -> Outcome {
    let spec = absolute(cluster_source::load_with_flags(session, &args.cluster)?);
    ensure_certificate_nodes(&args.nodes, &spec)?;
    let place = if args.on == Some(Location::Hosts) {
        CertsDestination::Hosts
    } else {
        CertsDestination::Operator {
            directory: spec.pki.dir.clone(),
        }
    };
    let request = CertsRequest {
        spec,
        destination: place,
        nodes: args.nodes.clone(),
        kinds: Vec::new(),
        existing: if args.replace {
            Existing::ReplaceInvalid
        } else {
            Existing::Keep
        },
        new_keys: args.new_key,
        expiry_threshold: args.expiring.near_end(),
        strictness: if args.strict {
            Strictness::Strict
        } else {
            Strictness::Lenient
        },
        passphrase: secrets::ca_passphrase(),
    };
    let job = Issue {
        request,
        change: args.change,
    };
    if args.client.is_empty() {
        issue(&job, session, output)
    } else {
        client::run(&job, &args.client, session, output)
    }
}
