//! Opens a directory in the layout of an archive. With `packages.json` it is verified like one;
//! without, the index is made from what is there.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, BufReader};
use std::path::Path;
use std::sync::Arc;

use etcdha_engine::Progress;
use etcdha_formats::packages::{
    Contents, Digesting, ELF_HEADER_BYTES, Entry, INDEX, ImageArchive, Index, MAX_ENTRIES,
    PackageFile, PackagesError, Place, architecture, image_names,
};
use etcdha_host::files;
use etcdha_host::stat::{self, FileKind, FileStat};
use etcdha_model::KubernetesVersion;

use super::open::refusal;
use super::{Packages, Reporting, failed};
use crate::ObserveError;

const FIX: &str = "extract the archive again; or, to use the directory as it is, remove its \
                   packages.json";
const LAYOUT: &str = "a directory holds regular files: files/PATH to install at /PATH, and \
                      images/NAME.tar to import";

/// A file of the directory.
struct Found {
    entry: Entry,
    place: Place,
    mode: u32,
    architecture: Option<&'static str>,
    file: File,
}

pub(super) fn open(root: &Path, progress: &dyn Fn(Progress)) -> Result<Packages, ObserveError> {
    let (mut found, mut listed) = (Vec::new(), None);
    for (name, place, stat) in list(root)? {
        let path = root.join(&name);
        let file = files::open_regular(&path)?;
        if place == Place::Index {
            listed = Some(Index::decode(file).map_err(|error| refusal(root, &error, FIX))?);
            continue;
        }
        let mut reader = Digesting::new(Reporting::new(&file, stat.size, &name, progress));
        let mut buffered = BufReader::with_capacity(256 << 10, &mut reader);
        io::copy(&mut buffered, &mut io::sink()).map_err(failed("read", &path))?;
        found.push(Found {
            entry: reader.finish(name),
            place,
            mode: stat.mode,
            architecture: architecture(&files::read_part(&path, 0, ELF_HEADER_BYTES)?),
            file,
        });
    }
    let index = match listed {
        Some(index) => {
            let verified = index.verify(&Vec::from_iter(found.iter().map(|it| it.entry.clone())));
            verified.map_err(|error| refusal(root, &error, FIX))?;
            index
        }
        None => index_of(&found).map_err(|error| refusal(root, &error, LAYOUT))?,
    };
    let mut contents = Contents::default();
    for Found { entry, file, .. } in found {
        contents.add(file, [&entry]);
    }
    let contents = Arc::new(contents);
    Ok(Packages { index, contents })
}

/// Lists the files by name. It ends at the first that is out of place, so that a wrong directory
/// is not searched to its end.
fn list(root: &Path) -> Result<Vec<(String, Place, FileStat)>, ObserveError> {
    let refuse = |error| ObserveError::from(refusal(root, &error, LAYOUT));
    let (mut pending, mut found) = (BTreeSet::from_iter(files::list(root)?), Vec::new());
    while let Some(name) = pending.pop_first() {
        let path = root.join(&name);
        let why = match stat::link_at(&path)? {
            Some(stat) if stat.kind == FileKind::Dir => {
                let names = files::list(&path)?.into_iter();
                pending.extend(names.map(|inner| format!("{name}/{inner}")));
                continue;
            }
            _ if found.len() > MAX_ENTRIES => format!("follows {MAX_ENTRIES} files, the limit"),
            Some(stat) if stat.kind == FileKind::File => {
                let place = Place::of(&name).map_err(refuse)?;
                found.push((name, place, stat));
                continue;
            }
            _ => "is not a regular file".to_owned(),
        };
        return Err(refuse(PackagesError::entry(name, why)));
    }
    Ok(found)
}

fn index_of(found: &[Found]) -> Result<Index, PackagesError> {
    let (mut files, mut images) = (Vec::new(), Vec::new());
    for it in found {
        let (size, sha256) = (it.entry.size, it.entry.sha256.clone());
        match it.place.clone() {
            Place::File(path) => files.push(PackageFile {
                path,
                // A downloaded program is not executable yet.
                mode: it.architecture.map_or(it.mode & 0o755, |_| 0o755),
                size,
                sha256,
            }),
            Place::Images(file) => images.push(ImageArchive {
                file,
                names: image_names(&it.file).map_err(|_| {
                    let why = "is not a complete, uncompressed archive of ctr or docker save";
                    PackagesError::entry(&it.entry.name, why)
                })?,
                size,
                sha256,
            }),
            Place::Index => {}
        }
    }
    let index = Index {
        architecture: common_architecture(found)?.to_owned(),
        kubernetes: release(&images)?,
        files,
        images,
    };
    index.validate().map(|()| index)
}

fn common_architecture(found: &[Found]) -> Result<&'static str, PackagesError> {
    let mut programs = found
        .iter()
        .filter_map(|it| Some((&it.entry.name, it.architecture?)));
    let none = PackagesError::Incomplete("kubeadm for Linux");
    let (first, expected) = programs.next().ok_or(none)?;
    match programs.find(|(_, other)| *other != expected) {
        Some((name, other)) => {
            let why = format!("is a program for {other}, and {first:?} for {expected}");
            Err(PackagesError::entry(name, why))
        }
        None => Ok(expected),
    }
}

/// Every node runs kube-proxy or kube-apiserver, whose tags are the release. The programs can't be
/// asked, because they may be for another processor.
fn release(images: &[ImageArchive]) -> Result<KubernetesVersion, PackagesError> {
    let names = images.iter().flat_map(|archive| &archive.names);
    let own = names.filter(|it| it.contains("/kube-apiserver:") || it.contains("/kube-proxy:"));
    let releases = own.filter_map(|name| KubernetesVersion::from_image(name));
    let releases = BTreeSet::from_iter(releases);
    match (releases.first(), releases.last()) {
        (Some(first), Some(last)) if first != last => {
            let why = format!("holds Kubernetes {first} and {last}, and there is no {INDEX}");
            Err(PackagesError::entry("images", why))
        }
        (first, _) => first.cloned().ok_or(PackagesError::Incomplete(
            "image of kube-proxy or kube-apiserver",
        )),
    }
}
