//! Decides which rules of `lint` apply to which file.
//!
//! Only the text is searched, because a file that does not parse still needs the right message.

use std::path::{Path, PathBuf};

use etcdha_host::files::{self, FileError};
use etcdha_host::node::resolve_user_path;
use etcdha_host::stat;
use etcdha_model::file_text;

use crate::manifest::lint::SettingsKind;

/// A file names its kind near its start, and the rules have their own limits for its size.
const HEAD_BYTES: usize = 256 * 1024;

#[derive(Debug, Default, PartialEq, Eq)]
pub struct FilesByKind {
    /// Cluster files, and files of front ends.
    pub cluster_files: Vec<PathBuf>,
    /// Manifests, and directories of them.
    pub manifests: Vec<PathBuf>,
    /// Units and other files that set etcd's flags.
    pub settings: Vec<(PathBuf, SettingsKind)>,
    pub load_balancers: Vec<PathBuf>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    ClusterFile,
    Manifest,
    /// It is a manifest, and also says how the apiserver treats a load balancer's connections.
    ApiserverManifest,
    Settings(SettingsKind),
    /// It is a configuration of kubeadm, and also one of kube-proxy.
    KubeadmWithProxy,
    /// The rules for load balancers also report a file that is of no known kind.
    Other,
}

/// `root` is the directory of the host that the files belong to, if the user has named it.
///
/// # Errors
/// A file can't be read.
pub fn sort_by_kind(paths: &[PathBuf], root: Option<&Path>) -> Result<FilesByKind, FileError> {
    let mut sorted = FilesByKind::default();
    let mut apiservers = Vec::new();
    for path in paths {
        // Below a host's root, an absolute link leads to that host's file and not to this machine's.
        let resolved = resolve_user_path(path, root);
        // Reading reports why a path can't be inspected.
        let kind = if matches!(stat::is_dir(&resolved), Ok(true)) {
            Kind::Manifest
        } else {
            let head = files::read_part(&resolved, 0, HEAD_BYTES)?;
            kind_of(&file_text(&head))
        };
        apiservers.extend((kind == Kind::ApiserverManifest).then(|| path.clone()));
        match kind {
            Kind::ClusterFile => sorted.cluster_files.push(path.clone()),
            Kind::Manifest | Kind::ApiserverManifest => sorted.manifests.push(path.clone()),
            Kind::Settings(kind) => sorted.settings.push((path.clone(), kind)),
            Kind::KubeadmWithProxy => {
                sorted.settings.push((path.clone(), SettingsKind::Kubeadm));
                sorted.load_balancers.push(path.clone());
            }
            Kind::Other => sorted.load_balancers.push(path.clone()),
        }
    }
    if !sorted.load_balancers.is_empty() {
        sorted.load_balancers.append(&mut apiservers);
    }
    Ok(sorted)
}

fn kind_of(text: &str) -> Kind {
    let lines = text
        .lines()
        .filter(|line| !line.trim_start().starts_with('#'));
    let mut bare = String::from_iter(lines.flat_map(|line| [line, "\n"]));
    bare.retain(|character| !matches!(character, '"' | '\'' | ' ' | '\t'));
    let has_any = |parts: &[&str]| parts.iter().any(|part| bare.contains(part));
    let starts_any = |starts: &[&str]| {
        let mut lines = bare.lines();
        lines.any(|line| starts.iter().any(|start| line.starts_with(start)))
    };
    let is_kubeadm = has_any(&["apiVersion:kubeadm.k8s.io/"]);
    if has_any(&["KubeProxyConfiguration"]) {
        if is_kubeadm {
            Kind::KubeadmWithProxy
        } else {
            Kind::Other
        }
    } else if is_kubeadm {
        Kind::Settings(SettingsKind::Kubeadm)
    } else if starts_any(&["[Service]"]) && has_any(&["etcd"]) {
        Kind::Settings(SettingsKind::Unit)
    } else if starts_any(&["ETCD_"]) {
        Kind::Settings(SettingsKind::Variables)
    } else if starts_any(&["data-dir:", "listen-client-urls:", "initial-cluster:"]) {
        Kind::Settings(SettingsKind::ConfigFile)
    } else if has_any(&["kind:Pod", "containers:"]) {
        if has_any(&["--etcd-servers"]) {
            Kind::ApiserverManifest
        } else {
            Kind::Manifest
        }
    } else if has_any(&[
        "apiVersion:etcdha.dev/",
        "kind:Cluster\n",
        "kind:Frontend\n",
        "members:",
    ]) {
        Kind::ClusterFile
    } else {
        Kind::Other
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_is_recognized_even_if_it_is_broken() {
        for (text, kind) in [
            (
                "apiVersion: etcdha.dev/v1alpha1\nname: [",
                Kind::ClusterFile,
            ),
            ("members:\n- name: m1", Kind::ClusterFile),
            (
                r#"{"kind": "Pod", "etcdha.dev/attempt": "1"}"#,
                Kind::Manifest,
            ),
            (
                "kind: Pod\n- --etcd-servers=https://a:2379",
                Kind::ApiserverManifest,
            ),
            (
                "[Service]\nExecStart=/usr/bin/etcd",
                Kind::Settings(SettingsKind::Unit),
            ),
            (
                "# a comment\nETCD_NAME=\"a\"",
                Kind::Settings(SettingsKind::Variables),
            ),
            (
                "name: a\ndata-dir: /var/lib/etcd",
                Kind::Settings(SettingsKind::ConfigFile),
            ),
            (
                "apiVersion: kubeadm.k8s.io/v1beta4\nkind: [",
                Kind::Settings(SettingsKind::Kubeadm),
            ),
            ("# kind: Pod, with members:\nglobal\n", Kind::Other),
            (
                "kind: ClusterConfiguration\n---\nkind: KubeProxyConfiguration\n",
                Kind::Other,
            ),
        ] {
            assert_eq!(kind_of(text), kind, "{text}");
        }
    }
}
