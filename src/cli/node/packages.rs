//! `etcdha node packages`.

use std::path::{Path, PathBuf};

use clap::Args;
use etcdha_formats::packages::image_name;
use etcdha_host::{Host, files};
use etcdha_model::request::SetupRequest;

use etcdha_workflow::packages::{
    CollectRequest, Index, Packages, Source, collect, ensure_absent, store,
};
use serde::Serialize;

use crate::cli::cluster_source::connect_host;
use crate::cli::error::Outcome;
use crate::cli::exit_code::ExitCode;
use crate::cli::output::json::v1;
use crate::cli::output::{Output, Page, Report, Table, bytes, sanitize};
use crate::cli::packages::{open, with_progress};
use crate::cli::session::Session;

/// Pack Kubernetes, containerd and images for hosts without a network
///
/// Takes kubeadm, the kubelet, kubectl, crictl, containerd, runc, the CNI plugins, their units and
/// the images of kubeadm from a host that has them all. Nothing is downloaded. Install the archive
/// with --packages.
///
/// Examples:
///   $ etcdha node packages --from m1 --image docker.io/flannel/flannel:v0.27.4
///   $ etcdha node packages --from-dir offline kubernetes.tar.gz
///
/// Exit codes: 0 written, 1 failed, 3 refused
#[derive(Args, Debug)]
#[command(verbatim_doc_comment)]
pub(in crate::cli) struct PackagesArgs {
    /// The archive to write [default: kubernetes-RELEASE-ARCHITECTURE.tar.gz]
    #[arg(value_name = "FILE")]
    file: Option<PathBuf>,

    /// The same as FILE
    #[arg(
        long,
        value_name = "FILE",
        conflicts_with = "file",
        help_heading = "Target"
    )]
    out: Option<PathBuf>,

    /// The host to take them from, as ssh knows it [default: this machine]
    #[arg(long, value_name = "HOST", help_heading = "Target")]
    from: Option<String>,

    /// Take them from a directory instead, with files/PATH and images/NAME.tar
    #[arg(long, value_name = "DIR", conflicts_with_all = ["from", "image", "kubeadm_config"],
        help_heading = "Target")]
    from_dir: Option<PathBuf>,

    /// Another image that the host has; may be repeated
    #[arg(long, value_name = "IMAGE", value_delimiter = ',', value_parser = parse_image,
        help_heading = "Target")]
    image: Vec<String>,

    /// A kubeadm configuration on that host, if it names another registry or other tags
    #[arg(long, value_name = "PATH", value_parser = parse_absolute, help_heading = "Target")]
    kubeadm_config: Option<String>,

    /// Check everything and write nothing
    #[arg(long, help_heading = "Behaviour")]
    dry_run: bool,
}

fn parse_image(text: &str) -> Result<String, &'static str> {
    image_name(text).ok_or("expected a name such as registry.k8s.io/pause:3.10")
}

fn parse_absolute(text: &str) -> Result<String, &'static str> {
    let path = text.starts_with('/').then(|| text.to_owned());
    path.ok_or("expected an absolute path on the host")
}

impl Report for v1::Packages {
    const KIND: &'static str = "Packages";

    fn document(&self) -> impl Serialize {
        self
    }

    fn page(&self, page: &mut Page) {
        let architecture = sanitize(&self.architecture);
        page.line(format!("Kubernetes {} for {architecture}", self.kubernetes));
        page.blank();
        let mut table = Table::new(["FILE OR IMAGE", "SIZE"]).wide(["SHA-256"]);
        let files = self.files.iter();
        let files = files.map(|it| (it.path.clone(), it.size, &it.sha256));
        let images = self.images.iter();
        let images = images.map(|it| (it.names.join(", "), it.size, &it.sha256));
        for (name, size, sha256) in files.chain(images) {
            table.row([sanitize(&name).into_owned(), bytes(size), sha256.clone()]);
        }
        page.table(&table);
        page.blank();
        let file = sanitize(&self.file);
        let digest = self.sha256.as_deref().unwrap_or("would write");
        page.line(format!("{digest}  {file}"));
        if self.sha256.is_some() {
            page.hint(format!(
                "Next: {}",
                SetupRequest::PrepareNodes {
                    names: Vec::new(),
                    packages: Some(file.as_ref().into())
                }
            ));
        }
    }
}

pub(in crate::cli) fn run(args: &PackagesArgs, session: &Session, output: &Output) -> Outcome {
    // Before the minutes that collecting takes.
    if let Some(file) = args.file.as_ref().or(args.out.as_ref()) {
        ensure_absent(file)?;
        files::require_dir(std::path::absolute(file)?.with_file_name(""))?;
    }
    let packages = read(args, session, output)?;
    let index = packages.index();
    let name = format!(
        "kubernetes-{}-{}.tar.gz",
        index.kubernetes, index.architecture
    );
    let file = args
        .file
        .clone()
        .or_else(|| args.out.clone())
        .unwrap_or_else(|| name.into());
    ensure_absent(&file)?;
    let write = || {
        with_progress(
            format!("writing {}", file.display()),
            output,
            async |report| store(&packages, &file, report),
        )
    };
    let sha256 = (!args.dry_run).then(write).transpose()?;
    output.emit(&describe(index, &file, sha256))?;
    Ok(ExitCode::Done)
}

fn read(args: &PackagesArgs, session: &Session, output: &Output) -> Outcome<Packages> {
    if let Some(directory) = &args.from_dir {
        files::require_dir(directory)?;
        return open(&Source::Path(directory.clone()), None, output);
    }
    let (host, name) = match &args.from {
        Some(name) => (connect_host(name, session)?, name.as_str()),
        None => (Host::Local, "this machine"),
    };
    let request = CollectRequest {
        host,
        name: name.to_owned(),
        kubeadm_config: args.kubeadm_config.clone(),
        images: args.image.clone(),
    };
    with_progress(format!("copying from {name}"), output, async |report| {
        collect(&request, report)
    })
}

fn describe(index: &Index, file: &Path, sha256: Option<String>) -> v1::Packages {
    let files = index.files.iter().map(|file| v1::PackageFile {
        path: file.path.display().to_string(),
        mode: format!("{:04o}", file.mode),
        size: file.size,
        sha256: file.sha256.clone(),
    });
    let images = index.images.iter().map(|archive| v1::ImageArchive {
        names: archive.names.clone(),
        size: archive.size,
        sha256: archive.sha256.clone(),
    });
    v1::Packages {
        file: file.display().to_string(),
        sha256,
        kubernetes: index.kubernetes.to_string(),
        architecture: index.architecture.clone(),
        files: files.collect(),
        images: images.collect(),
    }
}
