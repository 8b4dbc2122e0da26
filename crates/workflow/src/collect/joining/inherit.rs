//! Finds the files from which a joining member's service is made, if another installer has set the
//! cluster up: the host's own, and a running peer's for those that it lacks. Read-only.
//!
//! The member's name, URLs and certificates are then set by edits of those files. etcdha renders a
//! unit only beside units of its own, or where no peer's files can be read.

use std::path::{Path, PathBuf};

use etcdha_host::files::FileError;
use etcdha_host::node::{Node, service_file, specifiers};
use etcdha_host::{stat, systemd};
use etcdha_inventory::EtcdSetup;
use etcdha_inventory::joining::{Inherited, SeparateLog};
use etcdha_manifest::{EtcdService, is_unit_of};
use etcdha_model::MemberSpec;
use etcdha_pki::CertificateKind;
use etcdha_planner::member_files::pair_in;

use crate::Cluster;
use crate::hosts::etcd_service::{self, FoundEtcdService};

fn separate_log(
    node: &Node,
    etcd: &EtcdService,
    data_dir: &Path,
) -> Result<Option<SeparateLog>, FileError> {
    let setup = EtcdSetup::of_service(PathBuf::new(), etcd.clone());
    let path = setup
        .file("wal-dir")
        .filter(|path| *path != data_dir.join("member/wal"));
    let Some(path) = path else {
        return Ok(None);
    };
    Ok(Some(SeparateLog {
        path: path.to_owned(),
        has_parent: stat::is_dir(node.path(path.parent().unwrap_or(path)))?,
        owner: node.log_identity(path)?.map(|(member, _)| member),
    }))
}

/// Returns the first of these members that runs another installer's service.
pub(super) fn model<'m>(
    spec: &Cluster,
    running: &[&'m MemberSpec],
) -> Result<Option<(&'m MemberSpec, EtcdService)>, FileError> {
    for member in running.iter().filter(|peer| !spec.is_static_pod(peer)) {
        let found = etcd_service::find(&spec.node(member), &spec.etcd.service.unit)?;
        if let Some(found) =
            found.filter(|found| found.is_configured() && !is_rendered(found, member))
        {
            return Ok(Some((member, found.etcd)));
        }
    }
    Ok(None)
}

/// `None` if the member gets a unit that etcdha renders.
pub(super) fn inherited(
    spec: &Cluster,
    member: &MemberSpec,
    model: Option<&(&MemberSpec, EtcdService)>,
) -> Result<Option<Inherited>, FileError> {
    let node = spec.node(member);
    let own = etcd_service::find(&node, &spec.etcd.service.unit)?;
    let settings = own
        .as_ref()
        .and_then(|service| service.etcd.settings().ok())
        .unwrap_or_default();
    let is_own = own.as_ref().is_some_and(FoundEtcdService::is_configured)
        && settings
            .get("name")
            .is_some_and(|name| name == member.etcd_name());
    let mut data_dir = spec.data_dir(&member.name).to_owned();
    let etcd = match (&own, model) {
        (Some(own), _) if is_rendered(own, member) => return Ok(None),
        (Some(own), _) if is_own => {
            let stated = settings.get("data-dir");
            data_dir = stated.map_or(data_dir, |path| {
                own.etcd.service.working_directory.join(path)
            });
            own.etcd.clone()
        }
        (_, Some(model)) => copied(spec, model, member, own.as_ref().map(|found| &found.etcd))?,
        (_, None) => return Ok(None),
    };
    let present = etcd
        .files()
        .filter_map(|file| service_file(&node, &file.path).transpose());
    Ok(Some(Inherited {
        present: present.collect::<Result<_, _>>()?,
        runs_other: !is_own && runs(&node, &etcd)?,
        separate_log: separate_log(&node, &etcd, &data_dir)?,
        etcd,
        data_dir,
        is_own,
    }))
}

/// Returns a peer's service with the addresses and paths of `member`, but not yet with its identity.
pub(crate) fn copied(
    spec: &Cluster,
    (peer, etcd): &(&MemberSpec, EtcdService),
    member: &MemberSpec,
    own: Option<&EtcdService>,
) -> Result<EtcdService, FileError> {
    let mut etcd = etcd.clone();
    let units = &mut etcd.service.unit_files;
    // Drop-ins for all services are the peer's own affair.
    units.retain(|file| {
        file.path
            .parent()
            .is_none_or(|directory| !directory.ends_with("service.d"))
    });
    // What is installed there, by a package for example, stays.
    for (index, file) in own
        .iter()
        .flat_map(|service| &service.service.unit_files)
        .enumerate()
    {
        match units.iter().position(|unit| unit.path == file.path) {
            Some(at) => units[at] = file.clone(),
            None if index > 0 => units.push(file.clone()),
            None => {}
        }
    }
    if let Some(drop_ins) = units.get_mut(1..) {
        drop_ins.sort_by(|a, b| a.path.file_name().cmp(&b.path.file_name()));
    }
    let specifiers = specifiers(&spec.node(member), &etcd.service.specifiers.unit, units)?;
    Ok(etcd.on_host(specifiers, &replacements(spec, peer, member)))
}

/// Returns the address and the paths in a peer's files, each with what `member` has in its place.
pub(crate) fn replacements(
    spec: &Cluster,
    peer: &MemberSpec,
    member: &MemberSpec,
) -> Vec<(String, String)> {
    let mut replacements = vec![(peer.address.to_string(), member.address.to_string())];
    for kind in CertificateKind::ALL {
        let [old, new] = [peer, member].map(|node| pair_in(&spec.pki.host_dir, spec, node, kind));
        let paths = [(old.cert, new.cert), (old.key, new.key)];
        replacements
            .extend(paths.map(|(old, new)| (old.display().to_string(), new.display().to_string())));
    }
    replacements
}

fn is_rendered(found: &FoundEtcdService, member: &MemberSpec) -> bool {
    let unit = found.etcd.service.unit_files.first();
    unit.is_some_and(|unit| is_unit_of(&unit.text, &member.name))
}

fn runs(node: &Node, etcd: &EtcdService) -> Result<bool, FileError> {
    Ok(systemd::is_controllable(&node.host)?
        && !systemd::unit_state(&node.host, &etcd.service.specifiers.unit)?.is_idle())
}
