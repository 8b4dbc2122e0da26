//! Finds where a master's lost files can be had: on a master that still has them, or in the backup.
//!
//! Invariant: masters come before the backup, which may be outdated, and no key is taken from a source
//! whose CAs are not those that the masters still know.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use etcdha_clients::apiserver::Kubeconfig;
use etcdha_formats::snapshot::saved_files::{FilePurpose, Origin, SavedFiles, SavedHost};
use etcdha_host::files::FileError;
use etcdha_host::node::Node;
use etcdha_host::{program, stat};
use etcdha_manifest::kubeadm::component::{Component, ComponentPod};
use etcdha_model::{CaFiles, MemberSpec, NodeName, RefusalId, Sha256, file_text, hex};
use etcdha_pki::inspect::{certificates, first_certificate};
use etcdha_planner::commands::apply::newcomers::successor::OldMaster;
use etcdha_planner::loss::lost_files::{KUBECONFIGS, Losses, Master};
use zeroize::Zeroizing;

use super::super::first_master;
use super::not_available;
use crate::hosts::ca_location::ca_files;
use crate::hosts::kubelet::KUBELET_CERTIFICATE;
use crate::hosts::pod_files::certificates_dir;
use crate::snapshot::files::{KUBERNETES_SIGNER, OpenedFiles, of_master, signer_in};
use crate::{Cluster, ObserveError, Refusal};

/// A master, or the one in the backup.
pub(super) struct Source {
    /// It is `None` for the backup.
    pub(super) master: Option<NodeName>,
    pub(super) host: SavedHost,
    /// It is `None` if a manifest is missing.
    pub(super) model: Option<OldMaster>,
}

/// All sources, the best first.
pub(super) struct Sources {
    all: Vec<Source>,
    pub(super) backup: Option<OpenedFiles>,
    /// The signers that the masters show, each with the name of one that does.
    known: BTreeMap<(String, String), NodeName>,
}

impl Source {
    fn name(&self) -> &str {
        self.master.as_ref().map_or("the backup", NodeName::as_str)
    }

    /// Returns true for the backup of this very host.
    pub(super) fn is_backup_of(&self, member: &MemberSpec) -> bool {
        self.master.is_none() && self.host.addresses.contains(&member.address)
    }

    /// Returns true for a file that is the same on all masters.
    fn shares(&self, path: &Path) -> bool {
        let is_ca = self.host.etcd_ca.iter().flatten().any(|it| it == path);
        is_ca
            || self
                .host
                .file(path)
                .is_some_and(|it| it.purpose != FilePurpose::Model)
    }
}

impl Sources {
    pub(super) fn read(
        spec: &Cluster,
        losses: &Losses,
        backup: Option<OpenedFiles>,
    ) -> Result<Self, FileError> {
        let (mut all, mut known) = (Vec::new(), BTreeMap::new());
        for master in &losses.masters {
            let node = spec.node(&master.member);
            let source = read_master(&node, master)?;
            let signers = source.host.signers.clone().into_iter();
            for signer in signers.chain(trusted_signers(&node, master)?) {
                known.entry(signer).or_insert(node.name.clone());
            }
            all.push(source);
        }
        if let Some(backup) = &backup {
            all.extend(backup.saved.host(Origin::Master).map(|host| Source {
                master: None,
                host: host.clone(),
                model: first_master::read(backup).ok(),
            }));
        }
        Ok(Self { all, backup, known })
    }

    /// Returns the best source that has all three manifests and meets a condition. The master's own
    /// files come first.
    pub(super) fn model_for(
        &self,
        master: &Master,
        fits: impl Fn(&OldMaster) -> bool,
    ) -> Option<(&Source, &OldMaster)> {
        let models = self
            .all
            .iter()
            .filter_map(|it| Some((it, it.model.as_ref()?)));
        let models = models.filter(|(_, model)| fits(model));
        models.min_by_key(|(source, _)| source.master.as_ref() != Some(&master.member.name))
    }

    /// Returns the names in the apiservers' certificates, without those of the other nodes.
    pub(super) fn certified_names(&self, spec: &Cluster, master: &MemberSpec) -> Vec<String> {
        let mut names = BTreeSet::new();
        for (source, model) in self
            .all
            .iter()
            .filter_map(|it| Some((it, it.model.as_ref()?)))
        {
            let is_other = !source.host.addresses.contains(&master.address);
            let certified = model.certified_names.iter();
            names.extend(
                certified
                    .filter(|name| !is_other || **name != model.name)
                    .cloned(),
            );
        }
        for other in spec.members.iter().filter(|it| it.name != master.name) {
            names.remove(&other.address.to_string());
        }
        names.into_iter().collect()
    }

    /// Returns the pods that a master has, and a model's in the place of those that it has lost.
    pub(super) fn pods_of(&self, master: &Master) -> Result<Vec<ComponentPod>, Refusal> {
        let mut pods = master.pods.clone();
        for component in &master.lost_manifests {
            let lacking = || self.lacking(master, &component.manifest());
            let (_, model) = self.model_for(master, |_| true).ok_or_else(lacking)?;
            pods.extend(
                model
                    .pods
                    .iter()
                    .find(|it| it.component() == *component)
                    .cloned(),
            );
        }
        Ok(pods)
    }

    pub(super) fn lacking(&self, master: &Master, what: &str) -> Refusal {
        not_available(&master.member.name, what, self.backup.is_some())
    }

    /// Refuses a backup whose Kubernetes CA is not the masters'. If they have lost every copy of that
    /// CA, the certificate of the kubelet still shows it.
    pub(super) fn ensure_same_cluster(
        &self,
        source: &Source,
        node: &Node,
    ) -> Result<(), ObserveError> {
        let Some(backup) = self.backup.as_ref().filter(|_| source.master.is_none()) else {
            return Ok(());
        };
        let known = self
            .known
            .keys()
            .filter(|(purpose, _)| purpose == KUBERNETES_SIGNER);
        let known: Vec<_> = known.map(|(_, signer)| signer).collect();
        let is_same = if known.is_empty() {
            let pods = source.model.as_ref().map_or(&[][..], |model| &model.pods);
            let ca = backup.read(Origin::Master, certificates_dir(pods).join("ca.crt"));
            let ca = certificates(ca.unwrap_or_default()).unwrap_or_default();
            let own = node
                .read(Path::new(KUBELET_CERTIFICATE))?
                .map(Zeroizing::new);
            let own = own.and_then(|bytes| first_certificate(&bytes).ok());
            own.is_some_and(|own| own.is_trusted_by(&ca, &[]))
        } else {
            let saved = source.host.signers.get(KUBERNETES_SIGNER);
            saved.is_some_and(|saved| known.contains(&saved))
        };
        if is_same {
            return Ok(());
        }
        let what = format!(
            "nothing on {} shows that the backup is of its cluster",
            node.name
        );
        let fix = "name a backup of this cluster from after its CA was last changed";
        Err(Refusal::new(RefusalId::SharedFileDiffers, what, fix).into())
    }

    /// Returns the best source of a shared file.
    ///
    /// # Errors
    /// That source has other CAs or keys than the masters.
    pub(super) fn of_file(
        &self,
        node: &Node,
        path: &Path,
    ) -> Result<Option<&Source>, ObserveError> {
        let mut others = self
            .all
            .iter()
            .filter(|it| it.master.as_ref() != Some(&node.name));
        let Some(source) = others.find(|it| it.shares(path)) else {
            return Ok(None);
        };
        self.ensure_same_cluster(source, node)?;
        let differs = |what: String| {
            let fix = "name a backup of this cluster from after that was last changed; if the file \
                       on the master is the wrong one, move it away";
            Err(Refusal::new(RefusalId::SharedFileDiffers, what, fix).into())
        };
        let name = source.name();
        for ((purpose, signer), holder) in &self.known {
            if source
                .host
                .signers
                .get(purpose)
                .is_some_and(|it| it != signer)
            {
                return differs(format!("{name} has another {purpose} than {holder}"));
            }
        }
        // A key that is left says as much about a lost certificate as the other way round.
        let key = path.with_extension("key");
        let backup = self.backup.as_ref().filter(|_| source.master.is_none());
        if let Some(saved) = backup.and_then(|it| it.read(Origin::Master, &key))
            && stat::has_content(node.path(&key))?
            && let Some(own) = program::digest(node.path(&key))?
            && own != hex(&Sha256::digest(saved))
        {
            return differs(format!(
                "{name} has another {} than {}",
                key.display(),
                node.name
            ));
        }
        Ok(Some(source))
    }

    /// The files of a source that no flag names, such as those that a configuration file refers to.
    pub(super) fn further_files(source: &Source) -> impl Iterator<Item = &Path> {
        let files = source.host.files.iter();
        let further = files.filter(|file| file.purpose == FilePurpose::Default);
        further.map(|file| file.path.as_path())
    }

    /// The certificate and the key of etcd's CA on a master, if any source has both.
    pub(super) fn etcd_ca_paths(&self) -> Option<&[PathBuf; 2]> {
        self.all.iter().find_map(|it| it.host.etcd_ca.as_ref())
    }

    /// Lets `spec` name a master's copy of etcd's CA if the one that it names is gone. That copy may
    /// itself have to be put back first.
    pub(super) fn locate_etcd_ca(&self, spec: &mut Cluster, losses: &Losses) {
        let key = spec.hosts.resolve(&ca_files(&spec.pki).key);
        let paths = self.etcd_ca_paths();
        if !stat::has_content(key).unwrap_or(false)
            && let Some(([cert, key], master)) = paths.zip(losses.repaired().next())
        {
            let node = spec.node(&master.member);
            let [cert, key] = [cert, key].map(|path| node.path(path).shown());
            spec.pki.ca = Some(CaFiles { cert, key });
        }
    }
}

fn read_master(node: &Node, master: &Master) -> Result<Source, FileError> {
    let apiserver = master
        .pods
        .iter()
        .find(|it| it.component() == Component::Apiserver);
    let mut host = of_master(node, apiserver, master.etcd.as_ref())?;
    if host.addresses.is_empty() {
        host.addresses.push(master.member.address);
    }
    let mut texts: BTreeMap<PathBuf, Vec<u8>> = BTreeMap::new();
    let is_key = |path: &Path| {
        host.etcd_ca.as_ref().is_some_and(|[_, key]| key == path)
            || host.peer_ca_key.as_deref() == Some(path)
    };
    for file in &host.files {
        if file.purpose == FilePurpose::Model && !is_key(&file.path) {
            texts.insert(
                file.path.clone(),
                node.read(&file.path)?.unwrap_or_default(),
            );
        }
    }
    let model = first_master::model(&host, &|path| texts.get(path).map(Vec::as_slice));
    Ok(Source {
        master: Some(node.name.clone()),
        host,
        model: model.ok(),
    })
}

/// Returns the CAs that a master trusts even if it has lost their keys or their files.
fn trusted_signers(node: &Node, master: &Master) -> Result<Vec<(String, String)>, FileError> {
    let mut signers = Vec::new();
    for (_, path) in KUBECONFIGS {
        let bytes = Zeroizing::new(node.read(Path::new(path))?.unwrap_or_default());
        let text = Zeroizing::new(file_text(&bytes));
        if let Ok(kubeconfig) = Kubeconfig::parse(&text, &certificates_dir(&master.pods)) {
            let signer = signer_in(kubeconfig.embedded_ca());
            signers.extend(signer.map(|it| (KUBERNETES_SIGNER.to_owned(), it)));
        }
    }
    if let Some(path) = master.etcd.as_ref().and_then(|setup| setup.ca()) {
        let signer = signer_in(node.read(path)?.as_deref());
        signers.extend(signer.map(|it| (SavedFiles::ETCD_SIGNER.to_owned(), it)));
    }
    Ok(signers)
}
