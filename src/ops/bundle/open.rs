//! Reads a bundle's file, and makes sure that it holds a node's share and nothing else. Changes nothing.

use std::fmt::Display;
use std::io::Read;
use std::path::{Path, PathBuf};

use zeroize::Zeroizing;

use crate::bundle::{Bundle, MAX_BYTES};
use crate::model::{ClusterSpec, MemberSpec, Sha256, hex};
use crate::ops::cluster_file::PLACES;
use crate::ops::node_files::{ca_in, kinds_for, pair_in};
use crate::ops::operator_file::read_secret;
use crate::ops::{Refusal, frontend_files};
use crate::snapshot::packing::{Identities, Layer, decrypt, recognise};
use crate::sys::files::{self, FileError};

use super::{BundlingError, demand_valid};

/// A bundle that is sound.
#[derive(Clone, Debug)]
pub struct Opened {
    /// What it holds.
    pub bundle: Bundle,
    /// SHA-256 of its file.
    pub sha256: String,
    /// The cluster file in it.
    pub spec: ClusterSpec,
    /// Its node there.
    pub member: MemberSpec,
}

/// Opens it. `wanted` is the digest that came by another way: whoever changes a file in it can change the list, too.
///
/// # Errors
/// [`BundlingError`].
pub fn open(
    path: &Path,
    identity: Option<&Path>,
    wanted: Option<&str>,
) -> Result<Opened, BundlingError> {
    let damaged = |why: &dyn Display| {
        let fix = "copy it again, or create it again: etcdha bundle create";
        Refusal::new("bundle-damaged", format!("{}: {why}", path.display()), fix)
    };
    let mut bytes = Zeroizing::new(Vec::new());
    let read = files::open_regular(path)?
        .take(MAX_BYTES)
        .read_to_end(&mut bytes);
    read.map_err(|source| FileError {
        doing: "read",
        path: path.to_owned(),
        source,
    })?;
    let sha256 = hex(&Sha256::digest(&bytes));
    if let Some(wanted) = wanted.filter(|wanted| !wanted.eq_ignore_ascii_case(&sha256)) {
        return Err(damaged(&format!("its SHA-256 is {sha256}, expected {wanted}")).into());
    }
    if recognise(&bytes) == Some(Layer::Age) {
        let text = identity.map(read_secret).transpose()?;
        let identities = text.map(|text| Identities::parse(&text)).transpose()?;
        bytes = Zeroizing::new(decrypt(&bytes, identities.as_ref()).map_err(|error| {
            match error.is_damage() {
                true => damaged(&error),
                false => Refusal::new(
                    "bundle-encrypted",
                    format!("{}: {error}", path.display()),
                    "name its secret key: --identity FILE",
                ),
            }
        })?);
    }
    let bundle = Bundle::decode(&bytes).map_err(|error| damaged(&error))?;
    let (spec, member) =
        declared(&bundle).ok_or_else(|| damaged(&"it has no cluster file for its node"))?;
    let mut places = public_places();
    places.push(ca_in(&spec.pki.host_dir, &spec));
    for kind in kinds_for(&member) {
        let pair = pair_in(&spec.pki.host_dir, &spec, &member, kind);
        places.extend([pair.cert, pair.key]);
    }
    let mut installed = bundle.files.iter().filter(|file| !file.is_preview);
    if let Some(odd) = installed
        .find(|file| !places.contains(&file.path) || str::from_utf8(&file.contents).is_err())
    {
        return Err(damaged(&format!("{:?} does not belong in a bundle", odd.path)).into());
    }
    demand_valid(&bundle, &spec, &member)?;
    Ok(Opened {
        bundle,
        sha256,
        spec,
        member,
    })
}

/// Where a bundle has files that are no certificates of etcd.
pub(super) fn public_places() -> Vec<PathBuf> {
    [vec![PLACES[1].into()], frontend_files::all_paths()].concat()
}

fn declared(bundle: &Bundle) -> Option<(ClusterSpec, MemberSpec)> {
    let file = bundle.file(Path::new(PLACES[1]))?;
    let spec = ClusterSpec::parse(str::from_utf8(&file.contents).ok()?)
        .ok()?
        .spec;
    let member = spec.member(&bundle.node)?.clone();
    let is_local = spec
        .members
        .iter()
        .all(|it| it.root.is_none() && it.ssh.is_none());
    is_local.then_some((spec, member))
}
