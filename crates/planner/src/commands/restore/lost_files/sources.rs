//! Finds where a master's lost files can be had: on a master that still has them, or in the backup.
//!
//! Invariant: masters come before the backup, which may be outdated, and no key is taken from a source
//! whose CAs are not those that the masters still know.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use etcdha_formats::snapshot::saved_files::{FilePurpose, Origin, SavedHost};
use etcdha_inventory::backup_files::{KUBERNETES_SIGNER, OpenedFiles};
use etcdha_inventory::host_files::certificates_dir;
use etcdha_inventory::repairing::Repairing;
use etcdha_manifest::kubeadm::component::ComponentPod;
use etcdha_model::{ClusterSpec, MemberSpec, NodeName, Refusal, RefusalId, Sha256, hex};
use etcdha_pki::inspect::{CertificateFacts, certificates};

use super::{RepairRequest, not_available};
use crate::commands::apply::newcomers::successor::OldMaster;
use crate::commands::restore::disk::Disk;
use crate::commands::restore::old_master;
use crate::guards::known::not_collected;
use crate::loss::lost_files::Master;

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
    pub(super) all: Vec<Source>,
    pub(super) backup: Option<Arc<OpenedFiles>>,
    kubelet_certificates: BTreeMap<NodeName, CertificateFacts>,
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
    pub(super) fn new(request: &RepairRequest, facts: &Repairing) -> Result<Self, Refusal> {
        let mut sources = Self {
            all: Vec::new(),
            backup: request.backup.clone(),
            kubelet_certificates: BTreeMap::new(),
            known: BTreeMap::new(),
        };
        for master in &request.losses.masters {
            let name = &master.member.name;
            let own = facts.masters.get(name);
            let own = own.ok_or_else(|| not_collected(format_args!("what {name} still has")))?;
            let signers = own.listed.signers.clone().into_iter();
            for signer in signers.chain(own.trusted_signers.clone()) {
                sources.known.entry(signer).or_insert(name.clone());
            }
            if let Some(certificate) = &own.kubelet_certificate {
                sources
                    .kubelet_certificates
                    .insert(name.clone(), certificate.clone());
            }
            let mut host = own.listed.clone();
            if host.addresses.is_empty() {
                host.addresses.push(master.member.address);
            }
            let read = |path: &Path| own.descriptions.get(path).map(Vec::as_slice);
            sources.all.push(Source {
                master: Some(name.clone()),
                model: old_master::model(&host, &read).ok(),
                host,
            });
        }
        if let Some(backup) = &request.backup {
            sources
                .all
                .extend(backup.saved.host(Origin::Master).map(|host| Source {
                    master: None,
                    host: host.clone(),
                    model: old_master::read(backup).ok(),
                }));
        }
        Ok(sources)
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
    pub(super) fn certified_names(&self, spec: &ClusterSpec, master: &MemberSpec) -> Vec<String> {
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
        master: &NodeName,
    ) -> Result<(), Refusal> {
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
            let usual = certificates_dir(pods).join("ca.crt");
            let ca = backup.read(Origin::Master, source.host.place_of(&usual));
            let ca = certificates(ca.unwrap_or_default()).unwrap_or_default();
            let own = self.kubelet_certificates.get(master);
            own.is_some_and(|own| own.is_trusted_by(&ca, &[]))
        } else {
            let saved = source.host.signers.get(KUBERNETES_SIGNER);
            saved.is_some_and(|saved| known.contains(&saved))
        };
        if is_same {
            return Ok(());
        }
        let what = format!("nothing on {master} shows that the backup is of its cluster");
        let fix = "name a backup of this cluster from after its CA was last changed";
        Err(Refusal::new(RefusalId::SharedFileDiffers, what, fix))
    }

    /// Returns the best source of a file that nothing can issue again.
    ///
    /// # Errors
    /// That source has other CAs or keys than the masters.
    pub(super) fn of_file(
        &self,
        member: &MemberSpec,
        disk: &Disk<'_>,
        path: &Path,
    ) -> Result<Option<&Source>, Refusal> {
        let master = &member.name;
        // A file that describes a host, such as its kubelet's certificate, is right only there.
        let is_own =
            |source: &Source| source.is_backup_of(member) && source.host.file(path).is_some();
        let mut others = self
            .all
            .iter()
            .filter(|it| it.master.as_ref() != Some(master));
        let Some(source) = others.find(|it| it.shares(path) || is_own(it)) else {
            return Ok(None);
        };
        self.ensure_same_cluster(source, master)?;
        let differs = |what: String| {
            let fix = "name a backup of this cluster from after that was last changed; if the file \
                       on the master is the wrong one, move it away";
            Err(Refusal::new(RefusalId::SharedFileDiffers, what, fix))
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
            && disk.has_content(&key)?
            && disk.file(&key)?.sha256 != Some(hex(&Sha256::digest(saved)))
        {
            return differs(format!(
                "{name} has another {} than {master}",
                key.display()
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
}
