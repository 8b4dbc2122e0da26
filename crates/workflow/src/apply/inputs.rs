//! Reads the files that the cluster file names for `apply`, before any host is asked.

use std::path::{Path, PathBuf};

use etcdha_host::files;
use etcdha_manifest::kubeadm::{UserConfig, objects};
use etcdha_model::{ClusterSpec, RefusalId, Sha256, hex};
use zeroize::Zeroizing;

use crate::Refusal;

/// The files `kubeadm.config` and `addons`.
#[derive(Clone, Debug, Default)]
pub struct Inputs {
    pub(super) kubeadm: UserConfig,
    pub(super) addons: Vec<Addon>,
}

#[derive(Clone, Debug)]
pub(super) struct Addon {
    /// Its file name, as a ConfigMap's key.
    pub(super) name: String,
    pub(super) path: PathBuf,
    pub(super) sha256: String,
}

impl Inputs {
    /// Reads and parses them.
    ///
    /// # Errors
    /// The refusals `kubeadm-config-unusable` and `addon-unusable`.
    pub fn read(spec: &ClusterSpec) -> Result<Self, Refusal> {
        let mut inputs = Self::default();
        if let Some(path) = &spec.kubeadm.config {
            let parsed = read(path).and_then(|bytes| UserConfig::parse(&bytes));
            inputs.kubeadm = parsed.map_err(|why| unusable_config(spec, &why))?;
        }
        for path in &spec.addons {
            let added = inputs.add(path);
            added.map_err(|why| {
                let fix = "correct that file, or addons in the cluster file";
                Refusal::new(
                    RefusalId::AddonUnusable,
                    format!("{}: {why}", path.display()),
                    fix,
                )
            })?;
        }
        Ok(inputs)
    }

    fn add(&mut self, path: &Path) -> Result<(), String> {
        if path.iter().any(|part| part == "https:" || part == "http:") {
            return Err("found a URL, expected a file: download it first".to_owned());
        }
        let bytes = read(path)?;
        objects(&bytes)?;
        let is_foreign = |it: char| !it.is_ascii_alphanumeric() && !"._".contains(it);
        let name = path.file_name().unwrap_or_default().to_string_lossy();
        let name = name.replace(is_foreign, "-");
        if self.addons.iter().any(|other| other.name == name) {
            return Err("another add-on has the same file name".to_owned());
        }
        self.addons.push(Addon {
            name,
            path: path.to_owned(),
            sha256: hex(&Sha256::digest(&bytes)),
        });
        Ok(())
    }
}

fn read(path: &Path) -> Result<Zeroizing<Vec<u8>>, String> {
    let bytes = files::read(path).map_err(|error| error.source.to_string());
    bytes.map(Zeroizing::new)
}

pub(super) fn unusable_config(spec: &ClusterSpec, why: &str) -> Refusal {
    let (what, fix) = match &spec.kubeadm.config {
        Some(path) => (
            format!("{}: {why}", path.display()),
            "correct that file, or the cluster file",
        ),
        None => (
            format!("kubeadm can't be configured: {why}"),
            "correct the cluster file",
        ),
    };
    Refusal::new(RefusalId::KubeadmConfigUnusable, what, fix)
}
