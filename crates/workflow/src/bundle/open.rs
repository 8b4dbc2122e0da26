//! Reads a bundle file and checks that it holds one node's files and nothing else. Changes nothing.

use std::fmt::Display;
use std::io::Read;
use std::path::{Path, PathBuf};

use etcdha_formats::bundle::{Bundle, MAX_BYTES};
use etcdha_formats::packages::looks_like_packages;
use etcdha_formats::snapshot::packing::{Identities, Layer, decrypt, recognise};
use etcdha_host::files::{self, FileError};
use etcdha_model::request::{SetupRequest, WorkflowRequest};
use etcdha_model::{ClusterSpec, MemberSpec, RefusalId, Sha256, advice, hex};
use etcdha_pki::kinds_of;
use etcdha_planner::member_files::{ca_in, pair_in};
use zeroize::Zeroizing;

use super::{BundlingError, ensure_valid};
use crate::config::file::DEFAULT_PATHS;
use crate::{Cluster, Refusal};
use etcdha_host::operator_file::read_secret;

/// A validated bundle.
#[derive(Clone, Debug)]
pub struct OpenedBundle {
    /// Its contents.
    pub bundle: Bundle,
    /// SHA-256 of its file.
    pub sha256: String,
    /// The cluster file in it.
    pub spec: Cluster,
    /// The bundle's node in that cluster file.
    pub member: MemberSpec,
}

/// Opens a bundle. `expected` is a digest obtained out of band: anyone who can change a file in the
/// bundle can also change its list of digests.
pub fn open(
    path: &Path,
    identity: Option<&Path>,
    expected: Option<&str>,
) -> Result<OpenedBundle, BundlingError> {
    let damaged = |why: &dyn Display| {
        let fix = advice!(
            "copy it again, or create it again: {}",
            SetupRequest::CreateBundle(None)
        );
        Refusal::new(
            RefusalId::BundleDamaged,
            format!("{}: {why}", path.display()),
            fix,
        )
    };
    let mut bytes = read_start(path)?;
    if bytes.len() as u64 > MAX_BYTES {
        return Err(damaged(&format!(
            "a bundle has at most {}",
            etcdha_model::bytes(MAX_BYTES)
        ))
        .into());
    }
    let expected = expected.map(|it| it.trim_start_matches("sha256:"));
    if let Some(typed) = expected.filter(|it| it.len() != 64) {
        let what = format!("--sha256 has {} characters, expected 64", typed.len());
        return Err(Refusal::new(
            RefusalId::BundleDamaged,
            what,
            "copy the whole digest that bundle create printed",
        )
        .into());
    }
    let sha256 = hex(&Sha256::digest(&bytes));
    if let Some(expected) = expected.filter(|expected| !expected.eq_ignore_ascii_case(&sha256)) {
        return Err(damaged(&format!("its SHA-256 is {sha256}, expected {expected}")).into());
    }
    if recognise(&bytes) == Some(Layer::Age) {
        let text = identity.map(read_secret).transpose()?;
        let identities = text.map(|text| Identities::parse(&text)).transpose()?;
        bytes = Zeroizing::new(decrypt(&bytes, identities.as_ref()).map_err(|error| {
            if error.is_damage() {
                damaged(&error)
            } else {
                Refusal::new(
                    RefusalId::BundleEncrypted,
                    format!("{}: {error}", path.display()),
                    "name its secret key: --identity FILE",
                )
            }
        })?);
    }
    let bundle = Bundle::decode(&bytes).map_err(|error| damaged(&error))?;
    let (spec, member) =
        declared(&bundle).ok_or_else(|| damaged(&"it has no cluster file for its node"))?;
    let mut allowed_paths = public_paths();
    allowed_paths.push(ca_in(&spec.pki.host_dir, &spec));
    for kind in kinds_of(&spec, &member) {
        let pair = pair_in(&spec.pki.host_dir, &spec, &member, kind);
        allowed_paths.extend([pair.cert, pair.key]);
    }
    let mut installed = bundle.files.iter().filter(|file| !file.is_preview);
    if let Some(unexpected) = installed
        .find(|file| !allowed_paths.contains(&file.path) || str::from_utf8(&file.contents).is_err())
    {
        return Err(damaged(&format!(
            "{:?} does not belong in a bundle",
            unexpected.path
        ))
        .into());
    }
    ensure_valid(&bundle, &spec, &member)?;
    Ok(OpenedBundle {
        bundle,
        sha256,
        spec: spec.into(),
        member,
    })
}

/// Reads one byte more than a bundle may have, and refuses the archive of `node packages`.
fn read_start(path: &Path) -> Result<Zeroizing<Vec<u8>>, BundlingError> {
    let mut bytes = Zeroizing::new(Vec::new());
    let read = files::open_regular(path)?
        .take(MAX_BYTES + 1)
        .read_to_end(&mut bytes);
    read.map_err(|source| FileError {
        action: "read",
        path: path.to_owned(),
        source,
    })?;
    if looks_like_packages(&bytes) {
        let what = format!(
            "{}: it is an archive of packages, not a node's bundle",
            path.display()
        );
        let fix = advice!(
            "pass it to {} with --packages, or make a bundle: {}",
            WorkflowRequest::Apply,
            SetupRequest::CreateBundle(None)
        );
        return Err(Refusal::new(RefusalId::BundleDamaged, what, fix).into());
    }
    Ok(bytes)
}

/// Returns the paths of all bundle files other than etcd's certificates and keys.
pub(super) fn public_paths() -> Vec<PathBuf> {
    [
        vec![DEFAULT_PATHS[1].into()],
        etcdha_planner::frontend_files::all_paths(),
    ]
    .concat()
}

fn declared(bundle: &Bundle) -> Option<(ClusterSpec, MemberSpec)> {
    let file = bundle.file(Path::new(DEFAULT_PATHS[1]))?;
    let spec = ClusterSpec::parse(str::from_utf8(&file.contents).ok()?)
        .ok()?
        .spec;
    let member = spec.member(&bundle.node)?.clone();
    let is_local = spec.members.iter().all(|it| !it.is_elsewhere());
    is_local.then_some((spec, member))
}
