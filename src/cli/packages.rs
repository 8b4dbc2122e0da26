//! `--packages`, for the commands that install Kubernetes on hosts.

use clap::Args;
use etcdha_engine::Progress as Report;
use etcdha_workflow::ObserveError;
use etcdha_workflow::packages::{self, Packages, Source};

use super::error::CliError;
use super::output::Output;
use super::runtime::block_on;

/// The packages to install.
#[derive(Args, Debug)]
pub(super) struct PackagesArgs {
    /// Install programs, units and images from this archive of `etcdha node packages`
    #[arg(long, value_name = "FILE|URL|DIR", help_heading = "Target")]
    packages: Option<Source>,

    /// Refuse that archive unless it has this digest
    #[arg(
        long,
        value_name = "HEX",
        requires = "packages",
        help_heading = "Target"
    )]
    packages_sha256: Option<String>,
}

impl PackagesArgs {
    /// Reads and verifies the packages, if there are any. Call it outside [`block_on`].
    pub(super) fn open(&self, output: &Output) -> Result<Option<Packages>, CliError> {
        let sha256 = self.packages_sha256.as_deref();
        let source = self.packages.as_ref();
        source.map(|it| open(it, sha256, output)).transpose()
    }
}

pub(super) fn open(
    source: &Source,
    sha256: Option<&str>,
    output: &Output,
) -> Result<Packages, CliError> {
    with_progress(format!("verifying {source}"), output, async |report| {
        packages::open(source, sha256, report).await
    })
}

/// Runs `work` with a progress bar, until it ends or a signal arrives.
pub(super) fn with_progress<T>(
    label: String,
    output: &Output,
    work: impl AsyncFnOnce(&dyn Fn(Report)) -> Result<T, ObserveError>,
) -> Result<T, CliError> {
    let bar = output.progress(label);
    let done = block_on(work(&|report| {
        if report.total > 0 {
            bar.length(report.total);
            bar.position(report.done);
        }
        bar.message(report.message);
    }))??;
    bar.done();
    Ok(done)
}
