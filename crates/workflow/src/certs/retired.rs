//! Finds what still depends on the CAs that a rotation has replaced.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use etcdha_clients::apiserver::{ApiAccess, ApiError, config_map_entry, pods_older_than_root_ca};
use etcdha_host::files::FileError;
use etcdha_host::node::Node;
use etcdha_host::{parallel_map, stat};
use etcdha_inventory::Fact;
use etcdha_inventory::certificate_files::{CertificateFiles, kubernetes_dir};
use etcdha_inventory::keys::RetiredCas;
use etcdha_model::NodeName;
use etcdha_model::kubernetes::PUBLISHED_CAS;
use etcdha_pki::inspect::{certificates, signed_by};
use etcdha_planner::guards::known::unreadable;
use etcdha_planner::request::Key;
use etcdha_steps::ApiClient;
use etcdha_steps::certificate_file::{Chain, append_cross, chains};
use etcdha_steps::key_rotation::{AUTHORITIES, MovedFiles, RotationRecord, cross_file};

use crate::apiserver::api::Api;
use crate::hosts::{identity, needed_files};
use crate::{Cluster, ObserveError};

/// Returns the files with cross certificates that a master has.
fn cross_files(node: &Node, directory: &Path) -> Result<Vec<PathBuf>, FileError> {
    let mut found = Vec::new();
    for (ca, _) in AUTHORITIES {
        let path = cross_file(directory, ca);
        found.extend(stat::is_file(node.path(&path))?.then_some(path));
    }
    Ok(found)
}

/// Returns what a new master needs of the rotations: the cross certificates, and the record of one that
/// is under way, which is the only place of its new keys.
pub(crate) fn files_of_rotations(node: &Node, directory: &Path) -> Result<Vec<PathBuf>, FileError> {
    let record = directory.join(RotationRecord::FILE_NAME);
    let record = stat::is_file(node.path(&record))?.then_some(record);
    Ok([cross_files(node, directory)?, Vec::from_iter(record)].concat())
}

/// Returns the first of these masters that shows that a CA was rotated, with its moved files. One that
/// can't be read is passed over.
pub(crate) fn rotated_master<'a>(
    spec: &Cluster,
    masters: impl IntoIterator<Item = &'a NodeName>,
) -> Option<(NodeName, MovedFiles)> {
    let directory = kubernetes_dir(spec);
    let mut masters = masters.into_iter().filter_map(|name| spec.member(name));
    masters.find_map(|master| {
        let node = spec.node(master);
        cross_files(&node, &directory).ok()?.first()?;
        let needed = needed_files::read(&node, None, &directory).ok()?;
        Some((node.name, MovedFiles(needed.list.moved)))
    })
}

/// Reads the cross certificates at this path. A master that kubeadm has joined lacks them.
pub(crate) fn read_cross(spec: &Cluster, path: &Path) -> Result<Chain, FileError> {
    let masters = identity::reachable(spec, spec.control_planes());
    let texts = parallel_map(&masters, |node| node.read(path))
        .into_iter()
        .collect::<Result<Vec<_>, _>>()?;
    let all = texts
        .into_iter()
        .flatten()
        .filter_map(|text| certificates(&text).ok());
    Ok(all
        .max_by_key(|chain| chain.first().map(|newest| newest.not_before))
        .unwrap_or_default())
}

/// `files` are the certificates that the hosts have now.
pub(crate) async fn observe(
    spec: &Cluster,
    files: &CertificateFiles,
    timeout: Duration,
) -> Fact<RetiredCas> {
    let mut retired = match compare_leaves(spec, files) {
        Ok(retired) if retired.cross.is_empty() => return Fact::Absent,
        Ok(retired) => retired,
        Err(error) => return Fact::read(Err(error)),
    };
    let answer = match Api::find(spec, None, timeout) {
        Ok(Some(api)) => Box::pin(api.query(|access| ask(access, &retired))).await,
        Ok(None) => Err("no master has an admin.conf".to_owned()),
        Err(why) => Err(why),
    };
    match answer {
        Ok(found) => (retired.config_maps, retired.older_pods) = found,
        Err(why) => retired.unchecked = Some(why),
    }
    Fact::Known(retired)
}

/// Lists the pods that have only a CA which a rotation has replaced.
///
/// # Errors
/// The masters or the pods can't be read.
pub async fn older_pods(spec: &Cluster) -> Result<Vec<String>, ObserveError> {
    let unknown = |why: String| unreadable("the pods from before the rotation", why);
    let found = observe(spec, &CertificateFiles::default(), ApiClient::TIMEOUT).await;
    let found = found.get().map_err(|why| unknown(why.to_string()))?;
    let found = found.cloned().unwrap_or_default();
    match found.unchecked {
        Some(why) => Err(unknown(why).into()),
        None => Ok(found.older_pods),
    }
}

/// Returns true if a ConfigMap is seen to have a replaced CA.
pub(crate) async fn is_published(spec: &Cluster, timeout: Duration) -> bool {
    let found = observe(spec, &CertificateFiles::default(), timeout).await;
    found
        .known()
        .is_some_and(|retired| !retired.config_maps.is_empty())
}

fn compare_leaves(spec: &Cluster, files: &CertificateFiles) -> Result<RetiredCas, FileError> {
    let directory = kubernetes_dir(spec);
    let mut retired = RetiredCas::default();
    for (ca, leaf) in AUTHORITIES {
        let cross = read_cross(spec, &cross_file(&directory, ca))?;
        for file in files.in_place_of(directory.join(leaf)) {
            let mut complete = file.chains.clone();
            complete
                .iter_mut()
                .for_each(|chain| append_cross(chain, &cross));
            if complete != file.chains {
                retired
                    .lacking_cross
                    .push((file.node.clone(), file.path.clone()));
            }
        }
        if !cross.is_empty() {
            retired.cross.insert(ca, cross);
        }
    }
    Ok(retired)
}

/// Returns the ConfigMaps with a CA that has signed a successor, and the pods from before the rotation.
async fn ask(
    access: ApiAccess,
    retired: &RetiredCas,
) -> Result<(BTreeSet<String>, Vec<String>), ApiError> {
    let mut config_maps = BTreeSet::new();
    for published in PUBLISHED_CAS {
        let Some(successors) = retired.cross.get(&published.ca) else {
            continue;
        };
        let text =
            config_map_entry(&access, published.namespace, published.name, published.key).await?;
        let held = text
            .and_then(|text| chains(text.as_bytes()).ok())
            .unwrap_or_default()
            .concat();
        if held.iter().any(|ca| {
            successors
                .iter()
                .any(|successor| signed_by(successor, ca).is_ok())
        }) {
            config_maps.insert(published.name.to_owned());
        }
    }
    let mut pods = Vec::new();
    if retired.cross.contains_key(&Key::Ca) {
        pods = pods_older_than_root_ca(&access).await?;
    }
    Ok((config_maps, pods))
}
