//! `bundle create`, `inspect` and `apply`: a node's files for a host that can't be reached from here.
//!
//! Invariant: a bundle holds keys of its own node only, and `apply` writes nowhere but at the places of certificates, the cluster
//! file and the front end. It never starts etcd: a member that runs before the cluster lists it only crashes.

mod apply;
mod create;
mod open;

pub use apply::plan;
pub use create::{CreateRequest, FrontendWish, file_name, make, store};
pub use open::{Opened, open};

use std::io;

use jiff::Timestamp;

use crate::bundle::Bundle;
use crate::model::{ClusterSpec, MemberSpec};
use crate::pki::check::TreeFile;
use crate::pki::inspect::{self, CertificateFacts};
use crate::snapshot::packing::IdentityError;
use crate::sys::files::FileError;

use super::Refusal;
use super::frontend_write::WriteError;
use super::host_certificates::{PairState, Standard, judge_files};
use super::node_files::{ca_in, kinds_for, pair_in};
use super::operator_file::SecretFileError;

/// Why a bundle was not made or used.
#[derive(Debug, thiserror::Error)]
pub enum BundlingError {
    /// We looked and chose not to.
    #[error("look at the bundle")]
    Refused(#[from] Refusal),
    /// A file can't be read or written.
    #[error(transparent)]
    File(#[from] FileError),
    /// The front end's files can't be made.
    #[error(transparent)]
    Frontend(WriteError),
    /// The file of secret keys can't be used.
    #[error(transparent)]
    Secret(#[from] SecretFileError),
    /// It holds something else.
    #[error("read --identity")]
    Identity(#[from] IdentityError),
    /// The archive can't be made.
    #[error("pack the bundle")]
    Pack(#[from] io::Error),
}

/// The CAs that a bundle brings.
fn trusted(bundle: &Bundle, spec: &ClusterSpec) -> Vec<CertificateFacts> {
    let file = bundle.file(&ca_in(&spec.pki.host_dir, spec));
    file.and_then(|file| inspect::certificates(&file.contents).ok())
        .unwrap_or_default()
}

/// Demands that the node's pairs are there, are its own, and are valid today.
fn demand_valid(bundle: &Bundle, spec: &ClusterSpec, member: &MemberSpec) -> Result<(), Refusal> {
    let standard = Standard {
        spec,
        trusted: &trusted(bundle, spec),
        now: Timestamp::now(),
        warn_days: 0,
    };
    for kind in kinds_for(member) {
        let paths = pair_in(&spec.pki.host_dir, spec, member, kind);
        let files = [&paths.cert, &paths.key]
            .into_iter()
            .filter_map(|path| bundle.file(path));
        let files = files.map(|file| TreeFile {
            path: file.path.clone(),
            mode: file.mode,
            uid: 0,
            contents: Ok(file.contents.clone()),
        });
        let why = match judge_files(standard, member, kind, &paths, files.collect()) {
            PairState::Invalid(why) => why.join("; "),
            _ if standard.trusted.is_empty() => "it comes without a CA".to_owned(),
            _ => continue,
        };
        let name = &member.name;
        let what = format!("the {kind} certificate of {name}: {why}");
        let fix = format!("etcdha certs gen {name} --replace, then etcdha bundle create {name}");
        return Err(Refusal::new("certificate-invalid", what, fix));
    }
    Ok(())
}
