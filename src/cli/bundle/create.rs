//! `etcdha bundle create`.

use std::path::PathBuf;

use clap::Args;
use etcdha_formats::snapshot::packing::{PackOptions, Recipient};
use etcdha_model::NodeName;
use etcdha_model::request::SetupRequest;
use etcdha_planner::frontend_files::FrontendKind;
use etcdha_workflow::bundle::{CreateRequest, FrontendOptions, file_name, make, store};
use serde::Serialize;

use super::inspect::describe;
use crate::cli::args::ensure_not_stdout;
use crate::cli::cluster_source::{ensure_known_nodes, load_optional_offline, no_file};
use crate::cli::error::Outcome;
use crate::cli::exit_code::ExitCode;
use crate::cli::frontend::parse_kind;
use crate::cli::output::json::v1;
use crate::cli::output::{Output, Page, Report, sanitize};
use crate::cli::recipients;
use crate::cli::session::Session;

/// Pack each node's files into a tar.gz
///
/// A bundle holds the cluster file, the node's certificates and private keys from `certs gen`, a
/// preview of its etcd manifest, and the front end's files on request. No host is contacted.
/// Without encryption, the same input gives the same bytes.
///
/// Examples:
///   $ etcdha bundle create m2 m3
///   $ etcdha bundle create w1 --frontend pod --ca ca.crt --recipients-file w1.pub
///
/// Exit codes: 0 written, 1 failed, 3 refused
#[derive(Args, Debug)]
#[command(verbatim_doc_comment)]
pub(super) struct CreateArgs {
    /// Nodes of the cluster file [default: all]
    #[arg(value_name = "NODE", value_delimiter = ',')]
    nodes: Vec<NodeName>,

    /// Add the front end's files: pod, privileged-pod or unit
    #[arg(long, value_name = "KIND", value_parser = parse_kind, requires = "ca", help_heading = "Target")]
    frontend: Option<FrontendKind>,

    /// The apiservers' CA, for the front end
    #[arg(
        long,
        value_name = "FILE",
        requires = "frontend",
        help_heading = "Target"
    )]
    ca: Option<PathBuf>,

    /// Another image for the front end's pod
    #[arg(
        long,
        value_name = "IMAGE",
        requires = "frontend",
        help_heading = "Target"
    )]
    image: Option<String>,

    /// Directory for the bundles
    #[arg(
        long = "out",
        value_name = "DIR",
        default_value = "bundles",
        help_heading = "Output"
    )]
    dir: PathBuf,

    /// Encrypt them to this age recipient (age1…), which is public; may be repeated
    #[arg(long, value_name = "AGE1…", help_heading = "Output")]
    recipient: Vec<Recipient>,

    /// Encrypt them to the age recipients in this file, one per line
    #[arg(long, value_name = "FILE", help_heading = "Output")]
    recipients_file: Option<PathBuf>,

    /// Check everything and write nothing
    #[arg(long, help_heading = "Behaviour")]
    dry_run: bool,
}

impl Report for v1::BundleList {
    const KIND: &'static str = "BundleList";

    fn document(&self) -> impl Serialize {
        self
    }

    /// Uses the format of `sha256sum`.
    fn page(&self, page: &mut Page) {
        for bundle in &self.bundles {
            let digest = bundle.sha256.as_deref().unwrap_or("would write");
            page.line(format!("{digest}  {}", sanitize(&bundle.file)));
        }
        page.hint(format!("Next, on each node: {}", SetupRequest::ApplyBundle));
    }
}

pub(super) fn run(args: &CreateArgs, session: &Session, output: &Output) -> Outcome {
    ensure_not_stdout(
        &args.dir,
        "each node gets an archive, which may hold private keys",
    )?;
    let spec = load_optional_offline(session)?.ok_or_else(no_file)?;
    ensure_known_nodes(&args.nodes, &spec)?;
    let packing = PackOptions {
        compression: None,
        recipients: recipients::from_flags(&args.recipient, args.recipients_file.as_deref())?,
    };
    let image = args.image.as_deref();
    let request = CreateRequest {
        spec: &spec,
        frontend: args
            .frontend
            .zip(args.ca.as_deref())
            .map(|(kind, ca)| FrontendOptions { kind, ca, image }),
    };
    let selected = spec
        .members
        .iter()
        .filter(|it| args.nodes.is_empty() || args.nodes.contains(&it.name));
    // Build all bundles before writing the first.
    let made: Vec<_> = selected
        .map(|member| make(&request, member))
        .collect::<Result<_, _>>()?;
    let mut bundles = Vec::new();
    for bundle in made {
        let sha256 = (!args.dry_run)
            .then(|| store(&bundle, &packing, &args.dir))
            .transpose()?;
        let file = args.dir.join(file_name(&bundle, &packing));
        bundles.push(describe(bundle, &file, sha256));
    }
    output.emit(&v1::BundleList { bundles })?;
    Ok(ExitCode::Done)
}
