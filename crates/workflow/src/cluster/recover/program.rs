//! Chooses the etcd binary that boots the copy: the operator's if its release fits, or else the
//! cluster's own.

use std::ffi::OsStr;
use std::path::Path;

use etcdha_host::files;
use etcdha_manifest::flags::Program;
use etcdha_manifest::pod::StaticPod;
use etcdha_model::{EtcdVersion, MemberSpec, NodeName, RefusalId};

use super::disk::{DiskCopies, copy};
use super::history::databases;
use super::image_store;
use super::observe::RecoveryObservation;
use crate::hosts::etcd_setup::unit as etcd_unit;
use crate::hosts::installed::MemberFiles;
use crate::snapshot::drill::{EtcdProgram, find_program};
use crate::{Cluster, Refusal};

/// Where a container runtime looks for a command without a slash.
const IMAGE_PATH: [&str; 4] = ["/usr/local/bin", "/usr/local/sbin", "/usr/bin", "/bin"];

/// The magic number of an ELF executable.
const ELF_MAGIC: &[u8] = b"\x7fELF";

type Release = (u64, u64);

/// The minor releases that can read the data, and whose snapshot the members can start from.
#[derive(Clone, Copy, Debug)]
pub(super) struct Releases {
    /// The cluster's release, according to its databases.
    pub(super) data: Option<Release>,
    /// The lowest that a member's manifest runs.
    pub(super) images: Option<Release>,
}

impl Releases {
    /// `is_member_binary` is true for a binary that a member runs.
    pub(super) fn allow(self, release: Release, is_member_binary: bool) -> bool {
        let is_run = self
            .images
            .map_or(is_member_binary, |images| images == release);
        match self.data {
            // The databases may be from before an upgrade.
            Some((major, minor)) => {
                release == (major, minor) || is_run && release == (major, minor.saturating_add(1))
            }
            None => is_run || self.images.is_none(),
        }
    }

    fn required(self) -> String {
        let release = self.data.or(self.images);
        release.map_or("etcd".to_owned(), |it| format!("etcd {}.{}", it.0, it.1))
    }
}

/// Returns `named`, or else the first suitable etcd in `search` (like `PATH`) or on a member's
/// host. A host's binary is copied to the scratch directory and returned with the host's name.
///
/// # Errors
/// A [`Refusal`] if `named` is of another release, or none is found.
pub(super) fn choose_program(
    named: Option<&EtcdProgram>,
    search: Option<&OsStr>,
    spec: &Cluster,
    observation: &RecoveryObservation,
    evidence: &DiskCopies,
) -> Result<(EtcdProgram, Option<NodeName>), Refusal> {
    let images = observation
        .hosts
        .iter()
        .filter_map(|(_, files)| image(files));
    let images = images.filter_map(|(image, _)| EtcdVersion::from_image(&image));
    let releases = Releases {
        data: databases(&evidence.disks)
            .filter_map(|it| it.1.release)
            .max(),
        images: images.map(|version| version.minor()).min(),
    };
    let required = releases.required();
    let check = |program: EtcdProgram, is_member_binary| {
        if releases.allow(program.version.minor(), is_member_binary) {
            return Ok(program);
        }
        let (path, version) = (program.path.display(), &program.version);
        Err(format!(
            "{path} is etcd {version}, and the data needs {required}"
        ))
    };
    if let Some(named) = named {
        let fix = format!("leave out --etcd-binary to use the members' own, or name an {required}");
        let fitting = check(named.clone(), false);
        let fitting =
            fitting.map_err(|what| Refusal::new(RefusalId::EtcdReleaseDiffers, what, fix))?;
        return Ok((fitting, None));
    }
    let mut tried = Vec::new();
    let local = find_program(None, search).map_err(|refusal| refusal.what);
    match local.and_then(|program| check(program, false)) {
        Ok(program) => return Ok((program, None)),
        Err(why) => tried.push(why),
    }
    for (name, files) in &observation.hosts {
        let Some(member) = spec.member(name) else {
            continue;
        };
        let fetched = fetch(spec, member, files, &evidence.scratch());
        match fetched.and_then(|program| check(program, true)) {
            Ok(program) => return Ok((program, Some(name.clone()))),
            Err(why) => tried.push(format!("{name}: {why}")),
        }
    }
    let what = format!(
        "found no {required} to replay the log with\n{}",
        tried.join("\n")
    );
    let fix = format!(
        "download {required} from https://github.com/etcd-io/etcd/releases, and name it: --etcd-binary FILE"
    );
    Err(Refusal::new(RefusalId::EtcdMissing, what, fix))
}

/// The image of a member's static pod, and the paths that its program may have in there.
fn image(files: &MemberFiles) -> Option<(String, Vec<String>)> {
    let pod = StaticPod::parse(files.pod.as_ref()?.text.as_bytes()).ok()?;
    let container = Program::Etcd.container(&pod)?;
    let command = container.command.first().map_or("etcd", |it| &it.value);
    let paths = if command.starts_with('/') {
        vec![command.to_owned()]
    } else {
        IMAGE_PATH.map(|it| format!("{it}/{command}")).to_vec()
    };
    Some((container.image.as_ref()?.value.clone(), paths))
}

fn fetch(
    spec: &Cluster,
    member: &MemberSpec,
    found: &MemberFiles,
    scratch: &Path,
) -> Result<EtcdProgram, String> {
    let node = spec.node(member);
    let path = if found.unit.is_some() {
        let service = &spec.etcd.service;
        let started =
            etcd_unit::program(&node, &service.unit).filter(|path| path.ends_with("etcd"));
        started.unwrap_or_else(|| service.binary.clone())
    } else {
        let (image, paths) = image(found).ok_or("no manifest names an image of etcd")?;
        image_store::find(&node, &image, &paths)
            .ok_or_else(|| format!("neither containerd nor CRI-O has unpacked {image}"))?
    };
    let to = scratch.join(format!("etcd-of-{}", member.name));
    let copied = node.follow(&path).and_then(|path| {
        copy(&node.path(&path), &to)?;
        files::change_mode(&to, 0o700)?;
        files::read_part(&to, 0, ELF_MAGIC.len())
    });
    // Some installers put a script there that removes and starts a container.
    if copied.map_err(|error| format!("{error}: {}", error.source))? != ELF_MAGIC {
        return Err(format!("{} is not a binary", path.display()));
    }
    find_program(Some(&to), None).map_err(|refusal| refusal.what)
}
