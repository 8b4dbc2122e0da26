//! Plans how the files of a backup get back onto the first master, and where etcd's CA goes.

use std::path::{Path, PathBuf};

use etcdha_formats::snapshot::saved_files::{FilePurpose, Missing, Origin};
use etcdha_host::node::Node;
use etcdha_host::{program, stat};
use etcdha_inventory::MANIFEST_DIR;
use etcdha_inventory::restoring::ObservedSnapshot;
use etcdha_model::{MemberSpec, RefusalId, counted, file_text, some_of};
use etcdha_pki::ca_paths_of;
use etcdha_plan::{Action, FileToPut, PutFiles, Step};
use etcdha_planner::commands::restore::rebuild::ensure_files_suit_data;

use super::incomplete;
use crate::apply::declare::ca_of;
use crate::hosts::ca_location::{ca_files, on_node};
use crate::hosts::files::operator_node;
use crate::hosts::pod_files::is_foreign_manifest;
use crate::snapshot::files::{
    KUBERNETES_SIGNER, OpenedFiles, is_signers_file, signers_in, unusable_keys,
};
use crate::{Cluster, ObserveError, Refusal};

/// Refuses a backup that lacks something. `encryption_keys` are those that its values name.
///
/// The operator can supply a file such as an audit policy on the first host. A signing key can't be
/// supplied, because nothing would show that it is the old cluster's.
pub(super) fn ensure_complete(
    spec: &Cluster,
    backup: &OpenedFiles,
    encryption_keys: &[String],
) -> Result<(), ObserveError> {
    let first_host = |origin| match origin {
        Origin::Master => spec.control_planes().next(),
        Origin::Etcd => spec.etcd_members().next(),
        Origin::Operator => None,
    };
    let (mut missing, mut to_supply) = (unusable_keys(backup), Vec::new());
    for entry in backup.saved.missing(encryption_keys) {
        match &entry {
            // Whether that key is needed depends on today's cluster file: see `member_files`.
            Missing::PeerCaKey => continue,
            Missing::File(origin, file) if !is_signers_file(&file.path) => {
                if let Some(first) = first_host(*origin) {
                    let path = spec.node(first).path(&file.path);
                    if stat::has_content(&path)? {
                        continue;
                    }
                    to_supply.push(path.to_string());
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
    Err(refusal.into())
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

/// Returns true if etcd's CA belongs on the operator's machine, and not on a host.
fn is_ca_operators(spec: &Cluster, backup: &OpenedFiles) -> bool {
    let operator = backup.saved.host(Origin::Operator);
    on_node(spec, &ca_files(&spec.pki).key).is_none()
        && (spec.pki.ca.is_some() || operator.is_some_and(|it| it.etcd_ca.is_some()))
}

/// Where etcd's CA is put back.
#[derive(Clone, Debug)]
pub(super) struct CaPlace {
    node: Node,
    paths: [PathBuf; 2],
}

/// Chooses the place of etcd's CA, and lets `spec` name it. The host that the file names may be
/// lost, so the first member takes its place.
pub(super) fn place_ca(spec: &mut Cluster, backup: &OpenedFiles) -> Option<CaPlace> {
    backup.etcd_ca()?;
    if is_ca_operators(spec, backup) {
        let ca = ca_files(&spec.pki);
        let absolute = |path: PathBuf| std::path::absolute(&path).unwrap_or(path);
        return Some(CaPlace {
            node: operator_node(),
            paths: [ca.cert, ca.key].map(absolute),
        });
    }
    let first = spec.etcd_members().next()?.clone();
    let names = ca_paths_of(&spec.pki);
    let mut paths = [names.cert, names.key].map(|name| spec.pki.host_dir.join(name));
    let named = ca_files(&spec.pki);
    let named = on_node(spec, &named.cert).zip(on_node(spec, &named.key));
    spec.pki.ca = Some(ca_of(spec, &first));
    let node = spec.node(&first);
    if let (Some(((_, cert), (_, key))), Some(ca)) = (named, &mut spec.pki.ca) {
        (ca.cert, ca.key) = (node.path(&cert).shown(), node.path(&key).shown());
        paths = [cert, key];
    }
    Some(CaPlace { node, paths })
}

/// Plans the files that the hosts lack. `first` is the first master, if that is bare.
///
/// # Errors
/// A host has another file in the place of one that must be the backup's.
pub(super) fn plan(
    spec: &Cluster,
    first: Option<&MemberSpec>,
    backup: &OpenedFiles,
    ca_place: Option<&CaPlace>,
) -> Result<Vec<Step>, ObserveError> {
    let mut steps = Vec::new();
    if let Some(first) = first {
        let node = spec.node(first);
        ensure_sockets(&node, backup)?;
        let mut files = Vec::new();
        // kubeadm keeps the key of a stacked etcd's CA on every master.
        let own_ca = backup
            .saved
            .host(Origin::Master)
            .and_then(|it| it.etcd_ca.as_ref());
        let is_own_ca = |path: &Path| own_ca.is_some_and(|ca| ca.iter().any(|it| it == path));
        for file in backup.of(Origin::Master) {
            let is_exact = file.purpose == FilePurpose::Shared || is_own_ca(file.path);
            let is_due = file.purpose == FilePurpose::Default
                && !stat::exists(node.path(file.path))?
                && !node.is_read_only(file.path)?;
            if is_exact || is_due {
                files.push(to_put(file.path, file.mode, file.contents));
            }
        }
        let what = |count| format!("{} of the backup", counted(count, "file"));
        steps.extend(put(&node, files, what)?);
    }
    if let (Some(CaPlace { node, paths }), Some([cert, key])) = (ca_place, backup.etcd_ca()) {
        let files = vec![
            to_put(&paths[1], 0o600, key),
            to_put(&paths[0], 0o644, cert),
        ];
        steps.extend(put(node, files, |_| {
            "etcd's CA from the backup".to_owned()
        })?);
    }
    Ok(steps)
}

/// A file stays readable by others only if it was, and is not named like a key.
pub(super) fn to_put(path: &Path, mode: u32, contents: &[u8]) -> FileToPut {
    let is_public = mode & 0o004 != 0 && path.extension().is_none_or(|it| it != "key");
    FileToPut {
        path: path.to_owned(),
        mode: if is_public { 0o644 } else { 0o600 } | (mode & 0o100),
        contents: contents.to_vec().into(),
    }
}

/// Returns the step that writes those of these files that the host lacks.
pub(super) fn put(
    node: &Node,
    files: Vec<FileToPut>,
    what: impl Fn(usize) -> String,
) -> Result<Option<Step>, ObserveError> {
    let mut lacking = Vec::new();
    for file in files {
        match program::digest(node.path(&file.path))? {
            None => lacking.push(file),
            Some(found) if found == file.sha256() => {}
            Some(_) => {
                let what = format!("{} is not the file in the backup", node.path(&file.path));
                let fix = "move it away; if it is the newer one, restore from a later backup";
                return Err(Refusal::new(RefusalId::SharedFileDiffers, what, fix).into());
            }
        }
    }
    let step = PutFiles::new(what(lacking.len()), lacking);
    let is_due = !step.paths.is_empty();
    Ok(is_due.then(|| Step::new(node.name.as_str(), Action::PutFiles(step))))
}

/// Returns the warning for the old master's further static pods, if it had any. They name addresses
/// and network interfaces that etcdha can't adapt.
pub(super) fn foreign_pods(backup: &OpenedFiles) -> Option<String> {
    let paths = backup.of(Origin::Master).map(|file| file.path);
    let names = paths.filter_map(|path| path.strip_prefix(MANIFEST_DIR).ok()?.to_str());
    let names = some_of(names.filter(|name| is_foreign_manifest(name)));
    (!names.is_empty()).then(|| {
        format!(
            "The old master had more static pods, which are not put back: {names}. If the API \
             needs one, get it with etcdha snapshot extract, and put it on the new masters first."
        )
    })
}

/// An apiserver whose KMS plugin is missing never becomes ready. A plugin that is a static pod starts
/// only with the kubelet, so a manifest that names the socket's directory will do.
fn ensure_sockets(node: &Node, backup: &OpenedFiles) -> Result<(), ObserveError> {
    let master = backup.saved.host(Origin::Master);
    for socket in master.into_iter().flat_map(|master| &master.sockets) {
        let directory = socket.parent().unwrap_or(socket).to_string_lossy();
        let mut is_served = stat::exists(node.path(socket))?;
        for name in node.manifests(Path::new(MANIFEST_DIR))? {
            let bytes = node.read(&Path::new(MANIFEST_DIR).join(&name))?;
            let text = file_text(&bytes.unwrap_or_default());
            is_served |= is_foreign_manifest(&name) && text.contains(&*directory);
        }
        if !is_served {
            let (socket, name) = (socket.display(), &node.name);
            let what =
                format!("the backup's control plane uses the socket {socket}, which {name} lacks");
            let fix = format!(
                "start the program that serves it, such as a KMS plugin, on {name}; if that was a \
                 static pod, put its manifest there: etcdha snapshot extract gets it"
            );
            return Err(Refusal::new(RefusalId::MasterNotReproducible, what, fix).into());
        }
    }
    Ok(())
}
