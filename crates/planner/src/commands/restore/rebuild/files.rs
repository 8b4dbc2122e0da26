//! Plans how the files of a backup get back onto the first master, and where etcd's CA goes.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use etcdha_formats::snapshot::saved_files::{FilePurpose, Missing, Origin};
use etcdha_inventory::backup_files::{
    CA_ROTATION_FILE, KUBERNETES_SIGNER, OpenedFile, OpenedFiles, is_foreign_manifest,
    is_signers_file, saved_signers, signers_in, unusable_keys,
};
use etcdha_inventory::host_files::certificates_dir;
use etcdha_inventory::needed_files::OtherPod;
use etcdha_inventory::rebuilding::Rebuilding;
use etcdha_inventory::repairing::CaFile;
use etcdha_inventory::restoring::ObservedSnapshot;
use etcdha_inventory::{Inventory, MANIFEST_DIR};
use etcdha_manifest::pod::StaticPod;
use etcdha_model::{
    ClusterSpec, MemberSpec, NodeName, Refusal, RefusalId, Topology, advice, counted, some_of,
};
use etcdha_pki::ca_paths_of;
use etcdha_steps::{Action, KUBEADM_LEAVES, RemoveFile, Step};

use super::member_files::own_files;
use super::{FilesFrom, RebuildRequest};
use crate::commands::restore::disk::{Disk, to_put};
use crate::commands::restore::old_master::incomplete;
use crate::request::SnapshotRequest;

/// Refuses a backup that lacks something. `encryption_keys` are those that its values name.
///
/// The operator can supply a file such as an audit policy on the first host. A signing key can't be
/// supplied, because nothing would show that it is the old cluster's.
pub(super) fn ensure_complete(
    spec: &ClusterSpec,
    backup: &OpenedFiles,
    encryption_keys: &[String],
    inventory: &Inventory,
) -> Result<(), Refusal> {
    let first_host = |origin| match origin {
        Origin::Master => spec.control_planes().next(),
        Origin::Etcd => spec.etcd_members().next(),
        Origin::Operator => None,
    };
    let is_of_signer = |origin, path: &Path| {
        let host = backup.saved.host(origin);
        host.is_some_and(|host| is_signers_file(host, path))
    };
    let (mut missing, mut to_supply) = (unusable_keys(backup), Vec::new());
    for entry in backup.saved.missing(encryption_keys) {
        match &entry {
            // Whether that key is needed depends on today's cluster file: see `member_files`.
            Missing::PeerCaKey => continue,
            Missing::File(origin, file) if !is_of_signer(*origin, &file.path) => {
                if let Some(first) = first_host(*origin) {
                    let disk = Disk::of(inventory, &first.name)?;
                    if disk.has_content(&file.path)? {
                        continue;
                    }
                    to_supply.push(disk.shown(&file.path));
                }
            }
            Missing::File(..) | Missing::Other(_) => {}
        }
        missing.push(entry.to_string());
    }
    if missing.is_empty() {
        return Ok(());
    }
    let mut refusal = incomplete(&some_of(missing.iter().map(String::as_str)));
    if to_supply.len() == missing.len() {
        let fix = format!(
            "put your own copy at {}, or name another backup",
            to_supply.join(", ")
        );
        refusal = Refusal::new(refusal.id, refusal.what, fix);
    }
    Err(refusal)
}

/// Compares files that were saved with another snapshot with the CA that this one's data names.
pub(super) fn ensure_same_ca(
    backup: &OpenedFiles,
    snapshot: &ObservedSnapshot,
) -> Result<(), Refusal> {
    let in_data = snapshot.summary.origin.kubernetes_cas.iter();
    let in_data = in_data
        .flat_map(|text| signers_in(text.as_bytes()))
        .collect();
    ensure_files_suit_data(&in_data, backup.saved.trust().get(KUBERNETES_SIGNER))
}

/// Checks files that were not saved with the snapshot. `in_data` are the digests of the Kubernetes CAs
/// that the data names, and `of_files` is that of the CA among the files.
///
/// # Errors
/// `backup-of-other-cluster`.
fn ensure_files_suit_data(
    in_data: &BTreeSet<String>,
    of_files: Option<&String>,
) -> Result<(), Refusal> {
    if of_files.is_none_or(|own| in_data.contains(own)) {
        return Ok(());
    }
    let what = if in_data.is_empty() {
        "the snapshot names no Kubernetes CA, so nothing shows that the files of the other backup belong to it"
    } else {
        "the files have another Kubernetes CA than the snapshot, so its nodes and pods would not trust the apiservers"
    };
    let fix = "name a backup of the same cluster, with the CA that it had at the time of the snapshot: --files-from BACKUP";
    Err(Refusal::new(RefusalId::BackupOfOtherCluster, what, fix))
}

/// Where etcd's CA is put back.
#[derive(Clone, Debug)]
pub struct CaPlace {
    /// It is `None` for the operator's machine.
    pub holder: Option<NodeName>,
    /// The certificate and the key.
    pub paths: [PathBuf; 2],
}

impl CaPlace {
    pub(super) fn rotation_file(&self) -> PathBuf {
        let [_, key] = &self.paths;
        key.with_file_name(CA_ROTATION_FILE)
    }
}

/// Chooses the place of etcd's CA, unless the `named` files are still of use. The host that the
/// cluster file names may be lost, so the first member takes its place.
pub fn place_ca(request: &RebuildRequest, named: [CaFile; 2]) -> Option<CaPlace> {
    let RebuildRequest { spec, backup, .. } = request;
    let [cert, key] = named;
    if backup.etcd_ca().is_none() || (request.lost.keeps_data() && key.has_content) {
        return None;
    }
    let operator = backup.saved.host(Origin::Operator);
    let was_operators = operator.is_some_and(|host| host.etcd_ca.is_some());
    if key.on_node.is_none() && (spec.pki.ca.is_some() || was_operators) {
        return Some(CaPlace {
            holder: None,
            paths: [cert.shown, key.shown],
        });
    }
    let paths = if let (Some((_, cert)), Some((_, key))) = (cert.on_node, key.on_node) {
        [cert, key]
    } else {
        let names = ca_paths_of(&spec.pki);
        [names.cert, names.key].map(|name| spec.pki.host_dir.join(name))
    };
    Some(CaPlace {
        holder: Some(spec.etcd_members().next()?.name.clone()),
        paths,
    })
}

/// Plans the files that the first master lacks.
///
/// # Errors
/// It has another file in the place of one that must be the backup's.
pub(super) fn of_first_master(
    first: &MemberSpec,
    backup: &OpenedFiles,
    inventory: &Inventory,
    facts: &Rebuilding,
) -> Result<Option<Step>, Refusal> {
    let disk = Disk::of(inventory, &first.name)?;
    ensure_sockets(&disk, backup, &facts.foreign_manifests)?;
    // kubeadm keeps the key of a stacked etcd's CA on every master.
    let own_ca = backup
        .saved
        .host(Origin::Master)
        .and_then(|it| it.etcd_ca.as_ref());
    let is_own_ca = |path: &Path| own_ca.is_some_and(|ca| ca.iter().any(|it| it == path));
    let mut files = Vec::new();
    for file in backup.of(Origin::Master) {
        let is_exact = file.purpose == FilePurpose::Shared || is_own_ca(file.path);
        if is_exact || (file.purpose == FilePurpose::Default && disk.has_room_for(file.path)?) {
            files.push(to_put(file.path, file.mode, file.contents));
        }
    }
    for (usual, file) in moved_signers(backup) {
        files.push(to_put(&usual, file.mode, file.contents));
    }
    disk.put(files, |count| {
        format!("{} of the backup", counted(count, "file"))
    })
}

/// Returns the paths of the certificates that are issued for the first master, and of their keys.
pub(super) fn own_certificates(request: &RebuildRequest) -> Vec<PathBuf> {
    let Some(old) = &request.old_master else {
        return Vec::new();
    };
    let directory = certificates_dir(&old.pods);
    let pair = |(name, _)| ["crt", "key"].map(|ending| directory.join(format!("{name}.{ending}")));
    let mut paths = Vec::from_iter(KUBEADM_LEAVES.into_iter().flat_map(pair));
    let spec = &request.spec;
    let is_copy = matches!(request.files_from, FilesFrom::Operator(_));
    let member = request
        .bare_master()
        .filter(|_| is_copy && spec.topology == Topology::Stacked);
    paths.extend(member.into_iter().flat_map(|it| own_files(spec, it)));
    paths
}

/// Takes away the certificates that have come with a copy of the old master's keys. kubeadm would keep
/// them, although they name that host, and may have expired.
pub(super) fn remove_old_certificates(
    request: &RebuildRequest,
    first: &MemberSpec,
    inventory: &Inventory,
) -> Result<Vec<Step>, Refusal> {
    let disk = Disk::of(inventory, &first.name)?;
    let mut steps = Vec::new();
    // Once the host has its data, kubeadm may have issued them.
    let paths = own_certificates(request).into_iter();
    for path in paths.filter(|_| request.lost.marker.is_none()) {
        let file = disk.file(&path)?;
        if let Some(sha256) = file.sha256.clone() {
            let remove = RemoveFile {
                what: format!("{}, which is another host's", path.display()),
                mode: if file.is_public { 0o644 } else { 0o600 },
                path,
                sha256,
            };
            steps.push(Step::new(&first.name, Action::RemoveFile(remove)));
        }
    }
    Ok(steps)
}

/// Returns the signing keys and their certificates that the old master did not have where kubeadm looks
/// for them, each with that path. Without a copy there, kubeadm would make new ones.
pub(super) fn moved_signers(backup: &OpenedFiles) -> Vec<(PathBuf, OpenedFile<'_>)> {
    let Some(host) = backup.saved.host(Origin::Master) else {
        return Vec::new();
    };
    let halves = saved_signers(host).into_iter().flat_map(|(_, usual)| usual);
    let moved = halves.filter_map(|usual| {
        let place = host.moved.get(&usual)?;
        let file = backup.of(Origin::Master).find(|file| file.path == place)?;
        Some((usual, file))
    });
    moved.collect()
}

pub(super) fn of_etcd_ca(
    request: &RebuildRequest,
    inventory: &Inventory,
) -> Result<Option<Step>, Refusal> {
    let (Some(place), Some([cert, key])) = (&request.ca_place, request.backup.etcd_ca()) else {
        return Ok(None);
    };
    let disk = match &place.holder {
        Some(name) => Disk::of(inventory, name)?,
        None => Disk::of_operator(inventory)?,
    };
    let [cert_path, key_path] = &place.paths;
    let mut files = vec![to_put(key_path, 0o600, key), to_put(cert_path, 0o644, cert)];
    let rotation = request.backup.etcd_ca_rotation();
    files.extend(rotation.map(|it| to_put(&place.rotation_file(), 0o600, it)));
    disk.put(files, |_| "etcd's CA from the backup".to_owned())
}

/// Returns the warning for the old master's further static pods, if it had any. They name addresses
/// and network interfaces that etcdha can't adapt.
pub(super) fn foreign_pods(backup: &OpenedFiles) -> Option<String> {
    let host = backup.saved.host(Origin::Master)?;
    let (mut names, mut read) = (Vec::new(), BTreeSet::new());
    for file in backup.of(Origin::Master) {
        let name = file
            .path
            .strip_prefix(MANIFEST_DIR)
            .ok()
            .and_then(Path::to_str);
        let is_component = host.moved.values().any(|place| place == file.path);
        let Some(name) = name.filter(|name| is_foreign_manifest(name) && !is_component) else {
            continue;
        };
        names.push(name);
        if let Ok(pod) = StaticPod::parse(file.contents) {
            let manifest = file.path.to_owned();
            read.extend(
                OtherPod { manifest, pod }
                    .files()
                    .into_iter()
                    .map(|it| it.path),
            );
        }
    }
    // The others are put back, or issued again.
    read.retain(|path| {
        host.file(path)
            .is_some_and(|it| it.purpose == FilePurpose::Model)
    });
    let mut names = some_of(names);
    if !read.is_empty() {
        names += &format!(
            ", with {}",
            some_of(read.iter().filter_map(|path| path.to_str()))
        );
    }
    (!names.is_empty()).then(|| {
        format!(
            "The old master had more static pods, which are not put back: {names}. If the API \
             needs one, get it with {}, and put it on the new masters first.",
            SnapshotRequest::Extract
        )
    })
}

/// An apiserver whose KMS plugin is missing never becomes ready. A plugin that is a static pod starts
/// only with the kubelet, so one of the host's `manifests` that names the socket's directory will do.
fn ensure_sockets(
    disk: &Disk<'_>,
    backup: &OpenedFiles,
    manifests: &[String],
) -> Result<(), Refusal> {
    let master = backup.saved.host(Origin::Master);
    for socket in master.into_iter().flat_map(|master| &master.sockets) {
        let directory = socket.parent().unwrap_or(socket).to_string_lossy();
        if !disk.exists(socket)? && !manifests.iter().any(|text| text.contains(&*directory)) {
            let name = &disk.on;
            let what = format!(
                "the backup's control plane uses the socket {}, which {name} lacks",
                socket.display()
            );
            let fix = advice!(
                "start the program that serves it, such as a KMS plugin, on {name}; if that was \
                 a static pod, put its manifest there: {} gets it",
                SnapshotRequest::Extract
            );
            return Err(Refusal::new(RefusalId::MasterNotReproducible, what, fix));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn files_of_another_backup_need_a_ca_that_the_data_names() {
        let (own, other) = ("own".to_owned(), "other".to_owned());
        let in_data = BTreeSet::from([own.clone()]);
        ensure_files_suit_data(&in_data, Some(&own)).unwrap();
        // An etcd without Kubernetes has no such CA.
        ensure_files_suit_data(&BTreeSet::new(), None).unwrap();
        for in_data in [in_data, BTreeSet::new()] {
            let refusal = ensure_files_suit_data(&in_data, Some(&other)).unwrap_err();
            assert_eq!(refusal.id, RefusalId::BackupOfOtherCluster);
        }
    }
}
