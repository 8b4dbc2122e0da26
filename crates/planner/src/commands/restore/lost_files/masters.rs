//! Plans the files of a master: those that all masters share, and then its own.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use etcdha_formats::snapshot::saved_files::Origin;
use etcdha_inventory::backup_files::ETCD_MANIFEST;
use etcdha_inventory::host_files::NamedMemberFiles;
use etcdha_inventory::needed_files::kubeadm::KUBECONFIGS;
use etcdha_inventory::needed_files::{FileKind, NeededFiles, Sharing, Trust};
use etcdha_inventory::{EtcdSetup, Inventory};
use etcdha_manifest::etcd_edit::FlagChanges;
use etcdha_manifest::kubeadm::component::Component;
use etcdha_model::{ClusterSpec, MemberSpec, NodeName, Refusal, RefusalId, counted, file_text};
use etcdha_pki::{CertificateKind, key_beside};
use etcdha_steps::{
    Action, CopyFromMaster, InitFiles, KUBEADM_LEAVES, KUBELET_CONF, KubeadmWrite, PutFiles, Step,
    Transient,
};

use super::sources::{Source, Sources};
use super::{Repair, still_lacks};
use crate::commands::apply::newcomers::successor::OldMaster;
use crate::commands::restore::disk::{Disk, to_put, write_manifest};
use crate::commands::restore::old_master;
use crate::guards::known::not_collected;
use crate::guards::next_start::ensure_restart_keeps_members;
use crate::loss::lost_files::Master;
use crate::member_files::{ca_in, pair_in};

/// The flags that name the files with which an apiserver reaches etcd.
const ETCD_CLIENT_FLAGS: [&str; 3] = ["etcd-cafile", "etcd-certfile", "etcd-keyfile"];

/// The master that kubeadm has to imitate when it writes the lost files of `member`.
pub struct KubeadmModel {
    pub member: MemberSpec,
    pub model: OldMaster,
    /// True if kubeadm may write manifests, so that it needs patches for them.
    pub needs_patches: bool,
}

/// Returns the member that a master has, or is going to have, and the text of a lost manifest.
pub(super) fn member_of(
    spec: &ClusterSpec,
    sources: &Sources,
    master: &Master,
) -> Result<(Option<EtcdSetup>, Option<String>), Refusal> {
    if !master.lacks_etcd_manifest() {
        return Ok((master.etcd.clone(), None));
    }
    let lacking = || sources.lacking(master, ETCD_MANIFEST);
    let found = sources.model_for(master, |it| it.etcd.is_some());
    let (source, model) = found.ok_or_else(lacking)?;
    let text = match saved_manifest(sources, master, source, ETCD_MANIFEST) {
        Some(text) => text,
        None => {
            let mut spec = spec.clone();
            old_master::adopt_releases(&mut spec, model);
            let member = model.first_member(&spec, &master.member)?;
            member.ok_or_else(lacking)?.manifest
        }
    };
    let setup = EtcdSetup::of_manifest(ETCD_MANIFEST.into(), &text).ok_or_else(lacking)?;
    let name = &master.member.name;
    let (named, found) = (setup.data_dir(spec, name), spec.data_dir(name));
    if named != found {
        let (named, found) = (named.display(), found.display());
        let what =
            format!("the backup's etcd.yaml names {named}, and the data of {name} is in {found}");
        let fix = "name a backup from after the data was moved";
        return Err(Refusal::new(RefusalId::EtcdManifestDiffers, what, fix));
    }
    Ok((Some(setup), Some(text)))
}

/// Returns a manifest from the backup, if that is of this very host.
fn saved_manifest(
    sources: &Sources,
    master: &Master,
    source: &Source,
    path: &str,
) -> Option<String> {
    let backup = sources.backup.as_ref();
    let backup = backup.filter(|_| source.is_backup_of(&master.member))?;
    let place = source.host.place_of(Path::new(path));
    backup.read(Origin::Master, place).map(file_text)
}

/// What a master lacks now, by who makes it.
#[derive(Default)]
struct Lacking {
    /// kubeadm's directory for certificates.
    pki: PathBuf,
    shared: BTreeSet<PathBuf>,
    of_etcd: BTreeSet<PathBuf>,
    /// Entries of [`KUBEADM_LEAVES`].
    leaves: Vec<(&'static str, &'static str)>,
    /// Entries of [`KUBECONFIGS`].
    kubeconfigs: Vec<(&'static str, &'static str)>,
}

fn lacking(repair: &Repair, master: &Master, disk: &Disk<'_>) -> Result<Lacking, Refusal> {
    let pods = repair.sources.pods_of(master)?;
    let needed = NeededFiles::of_pods(&pods);
    let mut found = Lacking {
        pki: needed.certificates_dir.clone(),
        shared: needed.lost(|_| true, |path| disk.presence(path))?,
        ..Lacking::default()
    };
    if let (Some(setup), _) = member_of(&repair.request.spec, &repair.sources, master)? {
        let NamedMemberFiles { issued, others } =
            NamedMemberFiles::of(&setup).lost(|path| disk.presence(path))?;
        found.shared.extend(&others - &issued);
        found.of_etcd = issued;
    }
    // Only the host knows what its kubelet and its kubeconfigs name.
    for path in master.lost_files.difference(&found.of_etcd) {
        let is_of_pod = needed.iter().any(|it| it.path == *path && it.is_required());
        if !is_of_pod && !disk.has_content(path)? {
            found.shared.insert(path.clone());
        }
    }
    for leaf in KUBEADM_LEAVES {
        let pair = ["crt", "key"].map(|it| found.pki.join(leaf.0).with_extension(it));
        if pair.map(|path| found.shared.remove(&path)).contains(&true) {
            found.leaves.push(leaf);
        }
    }
    for kubeconfig in KUBECONFIGS {
        let path = Path::new(kubeconfig.1);
        if found.shared.remove(path) && disk.presence(path)?.is_lost(path) {
            found.kubeconfigs.push(kubeconfig);
        }
    }
    let (spec, directory) = (&repair.request.spec, &repair.request.spec.pki.host_dir);
    let client = pair_in(
        directory,
        spec,
        &master.member,
        CertificateKind::ApiserverEtcdClient,
    );
    let declared = [ca_in(directory, spec), client.cert, client.key];
    for flag in ETCD_CLIENT_FLAGS {
        for file in needed.named_by(Component::Apiserver.name(), flag) {
            // `certs gen` writes only where the cluster file says. Any other file needs a copy.
            if file.usage.sharing == Sharing::Issued
                || declared.contains(&file.path)
                || found.of_etcd.contains(&file.path)
            {
                found.of_etcd.extend(found.shared.take(&file.path));
            }
        }
    }
    Ok(found)
}

pub(super) fn shared_files(
    repair: &Repair,
    master: &Master,
    inventory: &Inventory,
) -> Result<Vec<Step>, Refusal> {
    let sources = &repair.sources;
    let name = &master.member.name;
    let disk = Disk::of(inventory, name)?;
    let found = lacking(repair, master, &disk)?;
    let mut needed = found.shared.clone();
    let signing = found.leaves.iter().map(|(_, ca)| *ca);
    for ca in signing.chain(found.kubeconfigs.first().map(|_| "ca")) {
        needed.extend(["crt", "key"].map(|it| found.pki.join(ca).with_extension(it)));
    }
    // No flag names these, but a master without them could not issue certificates any more.
    let mut wanted = BTreeSet::new();
    let pods = sources.pods_of(master)?;
    for file in NeededFiles::of_pods(&pods).iter() {
        let is_ca = file.kind == FileKind::Authority && file.trust == Some(Trust::FrontProxy);
        if is_ca && found.shared.contains(&file.path) {
            wanted.insert(key_beside(&file.path));
        }
    }
    if !found.of_etcd.is_empty() {
        wanted.extend(sources.etcd_ca_paths().into_iter().flatten().cloned());
    }
    let mut chosen: BTreeMap<PathBuf, &Source> = BTreeMap::new();
    for path in needed.union(&wanted) {
        if disk.has_content(path)? {
            continue;
        }
        match sources.of_file(&master.member, &disk, path)? {
            Some(source) => drop(chosen.insert(path.clone(), source)),
            None if wanted.contains(path) && !needed.contains(path) => {}
            None => return Err(sources.lacking(master, &path.display().to_string())),
        }
    }
    for source in chosen.clone().into_values() {
        for path in Sources::further_files(source) {
            if disk.has_room_for(path)? {
                chosen.entry(path.to_owned()).or_insert(source);
            }
        }
    }
    let manifests = master.lost_manifests.iter().map(|it| it.manifest().into());
    let manifests = manifests.chain(master.lacks_etcd_manifest().then(|| ETCD_MANIFEST.into()));
    let replaced = chosen.keys().cloned().chain(found.of_etcd).chain(manifests);
    let removals = disk.remove_empty(&replaced.collect())?;
    let mut by_source: BTreeMap<Option<&NodeName>, Vec<PathBuf>> = BTreeMap::new();
    for (path, source) in chosen {
        by_source
            .entry(source.master.as_ref())
            .or_default()
            .push(path);
    }
    let copies = by_source
        .into_iter()
        .map(|(from, paths)| copy(repair, from, paths));
    let actions = removals.into_iter().chain(copies);
    Ok(actions.map(|it| Step::new(name, it)).collect())
}

/// Returns the step that copies files from a master, or from the backup.
fn copy(repair: &Repair, from: Option<&NodeName>, paths: Vec<PathBuf>) -> Action {
    if let Some(from) = from {
        return Action::CopyFromMaster(CopyFromMaster {
            from: from.clone(),
            paths,
            directories: Vec::new(),
        });
    }
    let saved = repair
        .sources
        .backup
        .iter()
        .flat_map(|it| it.of(Origin::Master));
    let saved = saved.filter(|file| paths.iter().any(|path| path == file.path));
    let files = saved.map(|file| to_put(file.path, file.mode, file.contents));
    let what = format!("{} of the backup", counted(paths.len(), "file"));
    Action::PutFiles(PutFiles::new(what, files.collect()))
}

/// Returns the masters that lack a file which `certs gen` writes.
pub(super) fn uncertified(
    repair: &Repair,
    inventory: &Inventory,
) -> Result<Vec<NodeName>, Refusal> {
    let mut names = Vec::new();
    for master in repair.request.losses.repaired() {
        let disk = Disk::of(inventory, &master.member.name)?;
        if !lacking(repair, master, &disk)?.of_etcd.is_empty() {
            names.push(master.member.name.clone());
        }
    }
    Ok(names)
}

/// Returns true if a master has an empty file in the place of one that `certs gen` writes.
pub(super) fn has_empty_etcd_file(repair: &Repair, inventory: &Inventory) -> Result<bool, Refusal> {
    for master in repair.request.losses.repaired() {
        let disk = Disk::of(inventory, &master.member.name)?;
        let lost = lacking(repair, master, &disk)?.of_etcd;
        if !disk.remove_empty(&lost)?.is_empty() {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Returns a model unless the master has all its own files. A manifest from the backup needs no
/// kubeadm, but the host's release is checked against the model when the configuration is rendered.
pub(super) fn kubeadm_model(
    repair: &Repair,
    master: &Master,
    inventory: &Inventory,
) -> Result<Option<KubeadmModel>, Refusal> {
    let member = &master.member;
    if own_actions(repair, master, inventory, &Transient::default())?.is_empty() {
        return Ok(None);
    }
    let sources = &repair.sources;
    let lacking = || sources.lacking(master, "the manifests of a control plane as a model");
    let (source, model) = sources.model_for(master, |_| true).ok_or_else(lacking)?;
    sources.ensure_same_cluster(source, &member.name)?;
    Ok(Some(KubeadmModel {
        member: member.clone(),
        model: OldMaster {
            certified_names: sources.certified_names(&repair.request.spec, member),
            ..model.clone()
        },
        needs_patches: !master.lost_manifests.is_empty(),
    }))
}

pub(super) fn own_files(
    repair: &Repair,
    master: &Master,
    inventory: &Inventory,
    kubeadm: Option<&Transient<InitFiles>>,
) -> Result<Vec<Step>, Refusal> {
    let name = &master.member.name;
    let actions = own_actions(
        repair,
        master,
        inventory,
        &kubeadm.cloned().unwrap_or_default(),
    )?;
    if kubeadm.is_none() && !actions.is_empty() {
        return Err(not_collected(format_args!(
            "kubeadm's configuration for {name}"
        )));
    }
    let steps = actions.into_iter().map(|action| Step::new(name, action));
    Ok(steps.map(Step::independent).collect())
}

/// Plans the certificates, kubeconfigs and manifests. A manifest comes last, because it starts a pod.
fn own_actions(
    repair: &Repair,
    master: &Master,
    inventory: &Inventory,
    kubeadm: &Transient<InitFiles>,
) -> Result<Vec<Action>, Refusal> {
    let sources = &repair.sources;
    let found = lacking(repair, master, &Disk::of(inventory, &master.member.name)?)?;
    let by_kubeadm = |phases, path, key| {
        Action::KubeadmWrite(KubeadmWrite {
            phases,
            path,
            key,
            files: kubeadm.clone(),
        })
    };
    let mut actions = Vec::new();
    for (name, _) in &found.leaves {
        let [path, key] = ["crt", "key"].map(|it| found.pki.join(name).with_extension(it));
        actions.push(by_kubeadm(vec![format!("certs {name}")], path, Some(key)));
    }
    for (name, path) in &found.kubeconfigs {
        let mut phases = vec![format!("kubeconfig {name}")];
        // This makes the file name the certificate that the kubelet renews by itself.
        phases.extend((*path == KUBELET_CONF).then(|| "kubelet-finalize all".to_owned()));
        actions.push(by_kubeadm(phases, path.into(), None));
    }
    let mut manifests = Vec::new();
    if let (Some(setup), Some(text)) = member_of(&repair.request.spec, sources, master)? {
        ensure_restart_keeps_members(&master.member.name, &setup, &FlagChanges::new())?;
        manifests.push(write_manifest(ETCD_MANIFEST, text));
    }
    let source = sources.model_for(master, |_| true).map(|(it, _)| it);
    for component in &master.lost_manifests {
        let path = component.manifest();
        match source.and_then(|it| saved_manifest(sources, master, it, &path)) {
            Some(text) => manifests.push(write_manifest(&path, text)),
            None => {
                let name = component.name().trim_start_matches("kube-");
                actions.push(by_kubeadm(
                    vec![format!("control-plane {name}")],
                    path.into(),
                    None,
                ));
            }
        }
    }
    actions.extend(manifests);
    Ok(actions)
}

/// A program that still works from memory must not be ended while it lacks a file, such as one at a
/// path that the cluster file does not know.
pub(super) fn ensure_complete(repair: &Repair, inventory: &Inventory) -> Result<(), Refusal> {
    for master in repair.request.losses.repaired() {
        let name = &master.member.name;
        let found = lacking(repair, master, &Disk::of(inventory, name)?)?;
        if let Some(path) = found.of_etcd.union(&found.shared).next() {
            return Err(still_lacks(name, path));
        }
    }
    Ok(())
}
