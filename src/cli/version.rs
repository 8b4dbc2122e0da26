//! `etcdha version`.

use std::env::consts;

use clap::Args;
use etcdha_model::EtcdVersion;
use serde::Serialize;

use super::error::Outcome;
use super::exit_code::ExitCode;
use super::output::json::v1;
use super::output::{Output, Page, Report};

/// Print the version and what it works with
///
/// Example:
///   $ etcdha version -o json
#[derive(Args, Debug)]
#[command(verbatim_doc_comment)]
pub(super) struct VersionArgs {}

struct VersionReport;

impl Report for VersionReport {
    const KIND: &'static str = "Version";

    fn document(&self) -> impl Serialize {
        v1::Version {
            version: env!("CARGO_PKG_VERSION"),
            platform: format!("{}/{}", consts::OS, consts::ARCH),
            etcd: EtcdVersion::SUPPORTED.to_vec(),
        }
    }

    fn page(&self, page: &mut Page) {
        page.line(concat!("etcdha ", env!("CARGO_PKG_VERSION")));
        if page.is_wide() {
            page.line(format!("{}/{}", consts::OS, consts::ARCH));
            page.line(format!("manages etcd {}", EtcdVersion::SUPPORTED_RANGE));
        }
    }
}

pub(super) fn run(_: &VersionArgs, output: &Output) -> Outcome {
    output.emit(&VersionReport)?;
    Ok(ExitCode::Done)
}
