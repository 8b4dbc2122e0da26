//! `bundle create`, `inspect` and `apply`: packages a node's files for a host that can't be reached
//! from here.
//!
//! Invariant: a bundle holds only its own node's keys, and `apply` writes only certificates, the
//! cluster file and the front end's files. It never starts etcd: a member that starts before it is
//! added to the cluster just crashes.
//!
//! A bundle has files and never steps. The host's own etcdha plans from what it finds there, because
//! a plan that was made elsewhere is outdated when it arrives.

mod apply;
mod create;
mod open;

use std::io;

use etcdha_formats::bundle::Bundle;
use etcdha_formats::snapshot::packing::IdentityError;
use etcdha_host::files::FileError;
use etcdha_inventory::PairState;
use etcdha_model::request::SetupRequest;
use etcdha_model::{ClusterSpec, MemberSpec, RefusalId, advice};
use etcdha_pki::check::TreeFile;
use etcdha_pki::inspect::{self, CertificateFacts};
use etcdha_pki::kinds_of;
use etcdha_planner::member_files::{ca_in, pair_in};
use jiff::Timestamp;

use super::Refusal;
use super::certs::on_host::{PairCriteria, check_pair_files};
use super::frontend::write::WriteError;
use etcdha_host::operator_file::SecretFileError;

pub use apply::plan;
pub use create::{CreateRequest, FrontendOptions, file_name, make, store};
pub use open::{OpenedBundle, open};

/// Why a bundle could not be created or used.
#[derive(Debug, thiserror::Error)]
pub enum BundlingError {
    /// A check refused the operation.
    #[error("inspect the bundle")]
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
    /// The identity file is invalid.
    #[error("read --identity")]
    Identity(#[from] IdentityError),
    /// The archive can't be made.
    #[error("pack the bundle")]
    Pack(#[from] io::Error),
}

/// Returns the CA certificates in a bundle.
fn trusted(bundle: &Bundle, spec: &ClusterSpec) -> Vec<CertificateFacts> {
    let file = bundle.file(&ca_in(&spec.pki.host_dir, spec));
    file.and_then(|file| inspect::certificates(&file.contents).ok())
        .unwrap_or_default()
}

/// Ensures that the node's certificates and keys are present, belong to it, and are valid now.
fn ensure_valid(bundle: &Bundle, spec: &ClusterSpec, member: &MemberSpec) -> Result<(), Refusal> {
    let criteria = PairCriteria {
        spec,
        trusted: &trusted(bundle, spec),
        now: Timestamp::now(),
        warn_days: 0,
    };
    for kind in kinds_of(spec, member) {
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
        let why = match check_pair_files(criteria, member, kind, &paths, files.collect()) {
            PairState::Invalid(why) => why.join("; "),
            _ if criteria.trusted.is_empty() => "it comes without a CA".to_owned(),
            _ => continue,
        };
        let name = &member.name;
        let what = format!("the {kind} certificate of {name}: {why}");
        let fix = advice!(
            "{}, then {}",
            SetupRequest::Issue {
                name: Some(name.clone()),
                force: true
            },
            SetupRequest::CreateBundle(Some(name.clone()))
        );
        return Err(Refusal::new(RefusalId::CertificateInvalid, what, fix));
    }
    Ok(())
}
