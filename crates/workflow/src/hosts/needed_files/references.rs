//! Follows the paths in kubeconfigs and configuration files, and those in the files that they lead to.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use etcdha_clients::apiserver::Kubeconfig;
use etcdha_host::files::FileError;
use etcdha_host::node::Node;
use etcdha_host::{named_paths, stat};
use etcdha_inventory::needed_files::kubelet::is_kubelets_own;
use etcdha_inventory::needed_files::{FileKind, Need, NeededFile, NeededFiles, Sharing, Trust};
use etcdha_model::file_text;
use zeroize::Zeroizing;

use crate::hosts::files::if_readable;
use crate::hosts::static_pods::StaticPods;

/// No configuration is larger, so such a file of another pod is its data or its program.
const MAX_BYTES_OF_OTHER_POD: u64 = 1 << 20;

/// Returns false for a directory, a socket or a large file that another pod mounts or names.
pub(crate) fn is_small_file(node: &Node, path: &Path) -> Result<bool, FileError> {
    let found = if_readable(stat::at(node.path(path)))?.flatten();
    Ok(
        found
            .is_some_and(|it| it.kind == stat::FileKind::File && it.size <= MAX_BYTES_OF_OTHER_POD),
    )
}

pub(super) fn add(node: &Node, pods: &StaticPods, list: &mut NeededFiles) -> Result<(), FileError> {
    let directory = list.certificates_dir.clone();
    let mut unread = Vec::from_iter(list.iter().cloned());
    let mut seen = BTreeSet::new();
    while let Some(file) = unread.pop() {
        if !seen.insert((file.program.clone(), file.path.clone())) {
            continue;
        }
        let component = pods
            .components
            .iter()
            .find(|it| it.component().name() == file.program);
        let other = pods.others.iter().find(|it| it.name() == file.program);
        let on_host = |path: &Path| match (component, other) {
            (Some(pod), _) => pod.file_named_in(&file.path, path, &directory),
            (None, Some(pod)) => pod.file_named_in(&file.path, path),
            (None, None) => Some(file.path.parent()?.join(path)),
        };
        let mut named = Vec::new();
        if file.kind == FileKind::Kubeconfig {
            named = credentials_in(node, &file, on_host)?;
        }
        let may_name_more = match file.kind {
            FileKind::OfOtherPod => is_small_file(node, &file.path)?,
            FileKind::CommonSettings => component.is_some(),
            FileKind::Kubeconfig => component.is_some() && file.usage.sharing == Sharing::Same,
            _ => false,
        };
        if may_name_more {
            // A flag may name a directory. Whoever needs a file that can't be read gets the error.
            let paths = if_readable(named_paths::in_file(node.path(&file.path)))?;
            for path in paths.iter().flatten().filter_map(|path| on_host(path)) {
                let kind = match file.kind {
                    FileKind::OfOtherPod => FileKind::OfOtherPod,
                    _ => FileKind::CommonSettings,
                };
                // A field may only look like a path.
                let is_file = if_readable(stat::is_file(node.path(&path)))? == Some(true);
                if is_file && named.iter().all(|it| it.path != path) {
                    named.push(file.naming(path, kind));
                }
            }
        }
        unread.extend(named.iter().cloned());
        named.into_iter().for_each(|found| list.push(found));
    }
    Ok(())
}

/// Returns the files that the current context of a kubeconfig names.
fn credentials_in(
    node: &Node,
    kubeconfig: &NeededFile,
    on_host: impl Fn(&Path) -> Option<PathBuf>,
) -> Result<Vec<NeededFile>, FileError> {
    let bytes = if_readable(node.read(&kubeconfig.path))?.flatten();
    let text = Zeroizing::new(file_text(&Zeroizing::new(bytes.unwrap_or_default())));
    // Relative paths stay as they are, because absolute ones are those in the pod.
    let Ok(parsed) = Kubeconfig::parse(&text, Path::new("")) else {
        return Ok(Vec::new());
    };
    let [ca, certificate, key] = parsed.files().map(|path| on_host(path?));
    let mut named = Vec::from_iter(ca.map(|path| (path, FileKind::Authority)));
    match (certificate, key) {
        (Some(certificate), Some(key)) if certificate == key => {
            named.push((certificate, FileKind::CertificateWithKey));
        }
        (certificate, key) => {
            named.extend(
                certificate
                    .clone()
                    .map(|path| (path, FileKind::Certificate)),
            );
            named.extend(key.map(|key| {
                (
                    key.clone(),
                    FileKind::PrivateKey(certificate.unwrap_or(key)),
                )
            }));
        }
    }
    let files = named.into_iter().map(|(path, kind)| {
        let is_leaf = matches!(kind, FileKind::Certificate | FileKind::CertificateWithKey);
        let mut file = kubeconfig.naming(path, kind);
        file.trust = is_leaf.then_some(Trust::Kubernetes);
        file.usage.needs_restart = kubeconfig.usage.needs_restart;
        if kubeconfig.is_required() {
            file.usage.need = Need::Content;
        }
        if is_kubelets_own(&file.path) {
            file.usage.sharing = Sharing::Issued;
        }
        file
    });
    Ok(files.collect())
}
