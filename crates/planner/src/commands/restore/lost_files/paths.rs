//! Lists the paths that a repair asks about, so that the collector can examine them first.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use etcdha_formats::snapshot::saved_files::FilePurpose;
use etcdha_inventory::backup_files::ETCD_MANIFEST;
use etcdha_inventory::host_files::{NamedMemberFiles, certificates_dir};
use etcdha_inventory::needed_files::NeededFiles;
use etcdha_inventory::needed_files::kubeadm::KUBECONFIGS;
use etcdha_inventory::repairing::Repairing;
use etcdha_manifest::kubeadm::component::Component;
use etcdha_model::{NodeName, Refusal};
use etcdha_pki::key_beside;
use etcdha_steps::KUBEADM_LEAVES;

use super::sources::Sources;
use super::{RepairRequest, masters};
use crate::loss::lost_files::Master;

/// Returns the paths to examine on each host.
///
/// # Errors
/// A manifest is lost, and nothing can take its place.
pub fn paths_to_examine(
    request: &RepairRequest,
    facts: &Repairing,
) -> Result<BTreeMap<NodeName, BTreeSet<PathBuf>>, Refusal> {
    let sources = Sources::new(request, facts)?;
    let mut paths = BTreeMap::<_, BTreeSet<_>>::new();
    for master in request.losses.repaired() {
        paths.insert(
            master.member.name.clone(),
            of_master(request, &sources, master)?,
        );
    }
    // Every member may have to supply what another one names.
    let of_members = of_members(facts);
    for name in facts.members.keys() {
        paths
            .entry(name.clone())
            .or_default()
            .extend(of_members.iter().cloned());
    }
    for (name, path) in facts
        .named_ca
        .iter()
        .chain(&facts.ca_in_use)
        .filter_map(|it| it.on_node.as_ref())
    {
        if let Some(paths) = paths.get_mut(name) {
            paths.insert(path.clone());
        }
    }
    Ok(paths)
}

fn of_master(
    request: &RepairRequest,
    sources: &Sources,
    master: &Master,
) -> Result<BTreeSet<PathBuf>, Refusal> {
    let pods = sources.pods_of(master)?;
    let pki = certificates_dir(&pods);
    let mut paths = BTreeSet::from([PathBuf::from(ETCD_MANIFEST)]);
    paths.extend(Component::ALL.map(|component| component.manifest().into()));
    paths.extend(KUBECONFIGS.map(|(_, path)| path.into()));
    let needed = NeededFiles::of_pods(&pods);
    let required = needed.iter().filter(|file| file.is_required());
    paths.extend(required.map(|file| file.path.clone()));
    paths.extend(master.lost_files.iter().cloned());
    for (_, ca) in KUBEADM_LEAVES {
        paths.extend(["crt", "key"].map(|ending| pki.join(ca).with_extension(ending)));
    }
    if let (Some(setup), _) = masters::member_of(&request.spec, sources, master)? {
        paths.extend(NamedMemberFiles::of(&setup).all());
    }
    for source in &sources.all {
        paths.extend(source.host.etcd_ca.iter().flatten().cloned());
        for file in source
            .host
            .files
            .iter()
            .filter(|file| file.purpose != FilePurpose::Model)
        {
            paths.insert(file.path.clone());
        }
        // A key that is left shows whether the backup's certificate beside it is the right one.
        let listed = source.host.files.iter().map(|file| &file.path);
        paths.extend(
            listed
                .filter(|path| path.extension() == Some("key".as_ref()))
                .cloned(),
        );
    }
    Ok(paths)
}

fn of_members(facts: &Repairing) -> BTreeSet<PathBuf> {
    let mut paths = BTreeSet::new();
    for start in facts
        .members
        .values()
        .filter_map(|member| member.start.as_ref().ok())
    {
        paths.extend(NamedMemberFiles::of(&start.setup).all());
        paths.extend(start.setup.ca().map(Path::to_owned));
        paths.extend(start.setup.separate_peer_ca().map(key_beside));
        paths.extend(start.lost.iter().map(|file| file.path.clone()));
    }
    paths
}
