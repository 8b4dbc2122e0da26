//! Chooses the etcd binary that boots the copy: the operator's if its release fits, or else the
//! cluster's own.

use std::ffi::OsStr;
use std::path::Path;

use etcdha_host::files;
use etcdha_inventory::recovering::RecoveryObservation;
use etcdha_inventory::supervisor::MemberFiles;
use etcdha_manifest::flags::Program;
use etcdha_manifest::pod::StaticPod;
use etcdha_model::{EtcdVersion, MemberSpec, NodeName};
use etcdha_planner::commands::recover::Releases;
use etcdha_planner::commands::recover::history::databases;

use super::disk::{DiskCopies, copy};
use super::image_store;
use crate::hosts::etcd_setup::unit as etcd_unit;
use crate::snapshot::drill::{EtcdProgram, find_program};
use crate::{Cluster, Refusal};

/// Where a container runtime looks for a command without a slash.
const IMAGE_PATH: [&str; 4] = ["/usr/local/bin", "/usr/local/sbin", "/usr/bin", "/bin"];

/// The magic number of an ELF executable.
const ELF_MAGIC: &[u8] = b"\x7fELF";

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
    let check = |program: EtcdProgram, is_member_binary| {
        releases.check(&program.path, &program.version, is_member_binary)?;
        Ok(program)
    };
    if let Some(named) = named {
        releases.ensure_named_fits(&named.path, &named.version)?;
        return Ok((named.clone(), None));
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
    Err(releases.none_found(&tried))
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
