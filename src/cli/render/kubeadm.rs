//! `etcdha render kubeadm`.

use std::path::PathBuf;

use clap::{Args, ValueEnum};
use etcdha_manifest::kubeadm::{KubeadmApi, objects};
use etcdha_model::request::{SetupRequest, WorkflowRequest};
use etcdha_model::{NodeName, without_secret};
use etcdha_planner::kubeadm_config::render::{
    KubeadmConfigError, KubeadmKind, KubeadmRequest, RenderedKubeadm,
};
use etcdha_workflow::kubeadm::config::{render_with_user_config, store_kubeadm_config};
use serde::Serialize;

use crate::cli::args::is_stdout;
use crate::cli::cluster_source::load_offline;
use crate::cli::error::{CliError, Outcome};
use crate::cli::exit_code::ExitCode;
use crate::cli::output::json::v1;
use crate::cli::output::{Output, Page, Report, sanitize};
use crate::cli::session::Session;

/// Print a configuration file for kubeadm
///
/// Contains the etcd that etcdha would set up, or the external one; the virtual address as
/// controlPlaneEndpoint; and the names of all control plane nodes for the apiservers' certificate.
/// For a joining node, fill in the token and the CA's hash. The same cluster file always gives the
/// same output.
///
/// Do not upload it to a running cluster: that drops every setting which the cluster file lacks,
/// such as extra volumes. Use `etcdha config upload` there.
///
/// Examples:
///   $ etcdha render kubeadm --out kubeadm.yaml && kubeadm init --config kubeadm.yaml
///   $ etcdha render kubeadm --kind join --node m2
///   $ etcdha render kubeadm --kind cluster --api v1beta3
///
/// Exit codes: 0 printed or written, 2 kubeadm's format can't express this, 3 a different file
/// exists
#[derive(Args, Debug)]
#[command(verbatim_doc_comment)]
pub(in crate::cli) struct ConfigArgs {
    /// The file: cluster (what all nodes share), init (that, and the first node's own part) or join
    #[arg(
        long,
        value_enum,
        default_value_t = Kind::Init,
        hide_possible_values = true,
        value_name = "KIND",
        help_heading = "Target"
    )]
    kind: Kind,

    /// Control plane node the file is for [default for init: the first]
    #[arg(long, value_name = "NODE", help_heading = "Target")]
    node: Option<NodeName>,

    /// Form of the file: v1beta2, v1beta3, v1beta4 [default: the newest that kubernetes.version
    /// reads]
    #[arg(
        long,
        value_enum,
        hide_possible_values = true,
        value_name = "FORM",
        help_heading = "Output"
    )]
    api: Option<Api>,

    /// File to write (mode 0600) instead of printing
    #[arg(long, value_name = "FILE", help_heading = "Output")]
    out: Option<PathBuf>,

    /// Overwrite an existing file that differs
    #[arg(long, requires = "out", help_heading = "Behaviour")]
    force: bool,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Kind {
    Cluster,
    Init,
    Join,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Api {
    V1beta2,
    V1beta3,
    V1beta4,
}

struct ConfigReport {
    rendered: RenderedKubeadm,
    documents: Vec<serde_json::Value>,
}

impl Report for ConfigReport {
    const KIND: &'static str = "KubeadmConfig";

    fn document(&self) -> impl Serialize {
        v1::KubeadmConfig {
            api: self.rendered.api.as_str(),
            node: self.rendered.node.as_ref().map(ToString::to_string),
            documents: self.documents.clone(),
            content: self.rendered.text.clone(),
        }
    }

    fn page(&self, page: &mut Page) {
        page.line(self.rendered.text.trim_end());
    }
}

pub(in crate::cli) fn run(args: &ConfigArgs, session: &Session, output: &Output) -> Outcome {
    let spec = load_offline(session)?;
    let request = KubeadmRequest {
        spec: &spec,
        kind: args.kind.into(),
        api: args.api.map(Into::into),
        node: args.node.as_ref(),
    };
    let rendered = render_with_user_config(&request).map_err(|error| config_error(&error))?;
    for note in &rendered.notes {
        output.warn(sanitize(&without_secret(note)));
    }
    if let Some(path) = args.out.as_ref().filter(|path| !is_stdout(path)) {
        store_kubeadm_config(path, &rendered.text, args.force)?.map_err(CliError::refusal)?;
        output.note(format!("Wrote {}.", path.display()));
        if request.kind != KubeadmKind::Join {
            output.note(format!(
                "It is for a new cluster. For a running one: {}",
                WorkflowRequest::UploadConfig
            ));
        }
        return Ok(ExitCode::Done);
    }
    let documents = documents(&rendered.text)?;
    output.emit(&ConfigReport {
        rendered,
        documents,
    })?;
    Ok(ExitCode::Done)
}

fn documents(text: &str) -> Result<Vec<serde_json::Value>, CliError> {
    let failed = |why| CliError::failed("write the file as JSON").detail(why);
    let objects = objects(text.as_bytes()).map_err(failed)?;
    Ok(objects.into_iter().map(|(_, object)| object).collect())
}

fn config_error(error: &KubeadmConfigError) -> CliError {
    let usage = CliError::usage(error.to_string());
    let one_of = |known: &[NodeName]| {
        let known: Vec<_> = known.iter().map(NodeName::as_str).collect();
        format!("one of {}", known.join(", "))
    };
    match error {
        KubeadmConfigError::Format(error) => usage.fix(error.fix()),
        KubeadmConfigError::Etcd(_) | KubeadmConfigError::UserConfig { .. } => usage,
        KubeadmConfigError::NoSuchNode { name, known } => {
            usage.found(name.as_str()).expected(one_of(known))
        }
        KubeadmConfigError::WhichNode { known } => {
            let last = known.last().map_or("NAME", NodeName::as_str);
            let fix = SetupRequest::RenderJoin(last.to_owned()).to_string();
            usage.expected(one_of(known)).fix(fix)
        }
        KubeadmConfigError::NoControlPlane => {
            usage.fix("give a member roles: [control-plane], or print --kind cluster")
        }
    }
}

impl From<Kind> for KubeadmKind {
    fn from(kind: Kind) -> Self {
        match kind {
            Kind::Cluster => Self::Cluster,
            Kind::Init => Self::Init,
            Kind::Join => Self::Join,
        }
    }
}

impl From<Api> for KubeadmApi {
    fn from(api: Api) -> Self {
        match api {
            Api::V1beta2 => Self::V1beta2,
            Api::V1beta3 => Self::V1beta3,
            Api::V1beta4 => Self::V1beta4,
        }
    }
}
