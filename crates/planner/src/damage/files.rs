//! Lists the damaged files of all nodes, each with what brings it back.

use std::path::Path;

use etcdha_inventory::matching::is_listed_as;
use etcdha_inventory::needed_files::{Damage, FileKind, NeededFile, Sharing};
use etcdha_inventory::programs::{BACKUP_JOB, FRONT_END, KUBELET, Substitute};
use etcdha_inventory::{HostFacts, Inventory};
use etcdha_model::NodeName;
use etcdha_pki::check::Rule;

use super::TriedNode;
use super::keys::{self, Misfits};

pub struct DamagedFile<'a> {
    pub node: TriedNode<'a>,
    pub file: &'a NeededFile,
    pub damage: Damage,
    pub remedy: Remedy<'a>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Remedy<'a> {
    /// The user of the service gets access to it.
    GiveToUser,
    /// This node has the same file, and it is sound there.
    CopyFrom(&'a NodeName),
    /// It is made from what kubeadm has kept.
    Supply(&'a Substitute),
    /// The kubelet makes its serving pair again.
    Delete,
    /// The kubelet asks the cluster for new credentials.
    Bootstrap,
    /// It is set aside, and then put back like a file that is lost.
    Restore {
        needs_backup: bool,
    },
    /// The member gets its data again from the others. It may still work on files that are gone.
    ReplaceMember {
        is_healthy: bool,
    },
    /// It is set aside, and the command that has installed it writes it again.
    Install(OwnService),
    ByHand(Chore),
}

/// A service that etcdha installs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OwnService {
    FrontEnd,
    Backup,
}

/// What a person has to do about a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Chore {
    /// Somebody's edit has made it invalid.
    Correct,
    /// Its pod needs a volume for it.
    Mount,
    /// Only the operator knows the flags with which it was installed.
    InstallAgain(OwnService),
    /// It comes with a package.
    Reinstall,
    /// No other node has a copy that would be right here.
    PutBack,
    /// The kubelet can get credentials only from an API that works.
    WaitForApi,
    /// The host may belong to another cluster as a whole, or the cluster may have been set up again.
    ChooseCluster,
    /// The only up-to-date copy of the data is the one that the running member has open.
    SaveData,
}

struct Survey<'a> {
    inventory: &'a Inventory,
    nodes: Vec<TriedNode<'a>>,
    misfits: Misfits<'a>,
}

pub fn damaged_files(inventory: &Inventory) -> Vec<DamagedFile<'_>> {
    let nodes =
        Vec::from_iter(TriedNode::all(inventory).filter(|it| !inventory.has_left(it.member)));
    let survey = Survey {
        inventory,
        misfits: keys::misfits(&nodes),
        nodes,
    };
    let mut found = Vec::new();
    for node in &survey.nodes {
        let mut own = Vec::from_iter(node.health.files.iter().filter_map(|file| {
            let damage = survey.damage(*node, file)?;
            let remedy = survey.remedy(*node, file, &damage);
            Some(DamagedFile {
                node: *node,
                file,
                damage,
                remedy,
            })
        }));
        // One mechanism puts back all files of a master, and restarts what has to see them.
        if own
            .iter()
            .any(|it| matches!(it.remedy, Remedy::Restore { .. }))
        {
            for it in own
                .iter_mut()
                .filter(|it| it.file.kind == FileKind::Authority)
            {
                if matches!(it.remedy, Remedy::CopyFrom(_)) {
                    it.remedy = survey.restore(*node, it.file);
                }
            }
        }
        found.append(&mut own);
    }
    found
}

/// Returns true if a member has lost certificates, and nobody has the key that would sign new ones.
pub fn lacks_certificates_and_signer(inventory: &Inventory, name: &NodeName) -> bool {
    let has_tls = inventory
        .declared
        .as_ref()
        .is_some_and(|spec| spec.etcd.has_tls());
    let violations = inventory
        .certificates
        .known()
        .into_iter()
        .flat_map(|it| &it.violations);
    let lacks_certificate = violations
        .filter(|it| it.rule == Rule::MissingFile)
        .any(|it| it.location.node.as_ref() == Some(name));
    has_tls && lacks_certificate && inventory.signing_key.is_absent()
}

impl<'a> Survey<'a> {
    fn damage(&self, node: TriedNode<'a>, file: &'a NeededFile) -> Option<Damage> {
        let misfit = || {
            self.misfits
                .get(&(node.name(), file.path.as_path()))
                .cloned()
        };
        file.damage.clone().or_else(misfit)
    }

    /// Returns the other nodes' files at this path that are sound.
    fn sound_copies(
        &self,
        node: TriedNode<'a>,
        path: &Path,
    ) -> Vec<(TriedNode<'a>, &'a NeededFile)> {
        let others = self
            .nodes
            .iter()
            .filter(|other| other.name() != node.name());
        let copies = others.filter_map(|other| {
            let copy = other.health.files.iter().find(|it| it.path == path)?;
            self.damage(*other, copy)
                .is_none()
                .then_some((*other, copy))
        });
        copies.collect()
    }

    /// Returns a node whose copy is right for this one, which shows in all copies being the same.
    fn source(&self, node: TriedNode<'a>, file: &NeededFile) -> Option<&'a NodeName> {
        let mut copies = self.sound_copies(node, &file.path);
        copies.retain(|(_, copy)| copy.kind == file.kind);
        let (source, first) = copies
            .iter()
            .min_by_key(|(other, _)| other.member.is_worker())?;
        let agree = copies.iter().all(|(_, copy)| copy.sha256 == first.sha256);
        (agree || file.kind == FileKind::Authority).then(|| source.name())
    }

    fn restore(&self, node: TriedNode<'a>, file: &NeededFile) -> Remedy<'a> {
        let is_issued = match &file.kind {
            FileKind::Certificate | FileKind::CertificateWithKey | FileKind::Kubeconfig => true,
            FileKind::PrivateKey(public) => {
                let mut files = node.health.files.iter();
                files.any(|it| it.path == *public && it.kind == FileKind::Certificate)
            }
            _ => false,
        };
        // kubeadm issues nothing at a path that the operator has chosen.
        let is_issued = is_issued && file.usage.sharing != Sharing::Same;
        let mut copies = self.sound_copies(node, &file.path).into_iter();
        let has_source = copies.any(|(other, _)| !other.member.is_worker());
        let lacks_signer = file.program == "etcd" && self.inventory.signing_key.is_absent();
        Remedy::Restore {
            needs_backup: (!has_source && (!is_issued || lacks_signer))
                || lacks_certificates_and_signer(self.inventory, node.name()),
        }
    }

    /// Returns true if a node that has another cluster's keys is known to be one of this cluster.
    fn belongs_here(&self, node: TriedNode<'a>) -> bool {
        let is_foreign =
            |file: &NeededFile| self.damage(node, file) == Some(Damage::OfAnotherCluster);
        let mut trusting = node
            .health
            .files
            .iter()
            .filter(|file| file.trust.is_some() && file.damage.is_none())
            // The front end outlives `kubeadm reset`, and so says nothing about where the host is now.
            .filter(|file| file.program != FRONT_END);
        !trusting.all(is_foreign)
            || (node.member.is_worker() && node.is_registered(self.inventory) == Some(true))
    }

    fn remedy(&self, node: TriedNode<'a>, file: &'a NeededFile, damage: &Damage) -> Remedy<'a> {
        let is_of_node = [KUBELET, "containerd", "haproxy", "nginx", "keepalived"]
            .contains(&file.program.as_str());
        let substitute = node
            .health
            .substitutes
            .iter()
            .find(|it| it.path == file.path);
        let copy = || {
            self.source(node, file)
                .map(Remedy::CopyFrom)
                .or(substitute.map(Remedy::Supply))
        };
        let is_serving_pair = file.path.with_extension("") == Path::new(HostFacts::KUBELET_SERVING);
        if let Some(remedy) = self.of_own_service(file, damage) {
            return remedy;
        }
        match (&file.kind, damage) {
            (_, Damage::NotMounted) => Remedy::ByHand(Chore::Mount),
            (FileKind::Program, _) => Remedy::ByHand(Chore::Reinstall),
            (FileKind::OfOtherPod, _) => Remedy::ByHand(Chore::PutBack),
            (_, Damage::Closed { .. }) => Remedy::GiveToUser,
            (FileKind::Data, _) => self
                .replacement(node)
                .unwrap_or(Remedy::ByHand(Chore::SaveData)),
            (_, Damage::OfAnotherCluster) if !self.belongs_here(node) => {
                Remedy::ByHand(Chore::ChooseCluster)
            }
            (
                FileKind::Manifest | FileKind::CommonSettings | FileKind::OwnSettings,
                Damage::Invalid(_),
            ) => Remedy::ByHand(Chore::Correct),
            _ if is_serving_pair => Remedy::Delete,
            (FileKind::CommonSettings, _) if is_of_node => copy().unwrap_or(Remedy::ByHand(
                if file.path.starts_with("/usr") || file.path.starts_with("/lib") {
                    Chore::Reinstall
                } else {
                    Chore::PutBack
                },
            )),
            (FileKind::OwnSettings | FileKind::Certificate | FileKind::PrivateKey(_), _)
                if is_of_node =>
            {
                substitute.map_or(Remedy::ByHand(Chore::PutBack), Remedy::Supply)
            }
            (FileKind::Authority, _) if is_of_node => copy().unwrap_or_else(|| {
                if node.member.is_worker() {
                    Remedy::ByHand(Chore::PutBack)
                } else {
                    self.restore(node, file)
                }
            }),
            (FileKind::Kubeconfig | FileKind::CertificateWithKey, _) if is_of_node => {
                self.credentials(node, file)
            }
            _ => self.restore(node, file),
        }
    }

    /// Returns `None` for a file that etcdha has not written for one of its services.
    fn of_own_service(&self, file: &NeededFile, damage: &Damage) -> Option<Remedy<'a>> {
        let spec = self.inventory.declared.as_ref()?;
        let (service, is_declared) = match file.program.as_str() {
            FRONT_END => (OwnService::FrontEnd, spec.frontend.vip.is_some()),
            BACKUP_JOB => (OwnService::Backup, spec.backup.is_some()),
            _ => return None,
        };
        let places = ["/etc/etcdha", "/etc/systemd", "/usr/local/bin", "/opt/bin"];
        let is_written = places.iter().any(|it| file.path.starts_with(it));
        let is_edited = matches!(damage, Damage::Invalid(_)) && file.kind == FileKind::OwnSettings;
        let remedy = if is_declared {
            Remedy::Install(service)
        } else {
            Remedy::ByHand(Chore::InstallAgain(service))
        };
        (is_written && !is_edited).then_some(remedy)
    }

    /// A master can sign for its kubelet without any API, but that certificate is not renewed.
    fn credentials(&self, node: TriedNode<'a>, file: &NeededFile) -> Remedy<'a> {
        let has_api = node.is_registered(self.inventory).is_some();
        let is_bootstrapped = node.member.is_worker()
            || node.health.files.iter().any(|it| {
                it.kind == FileKind::CertificateWithKey && self.damage(node, it).is_some()
            });
        match (has_api && is_bootstrapped, node.member.is_worker()) {
            (true, _) => Remedy::Bootstrap,
            (false, true) => Remedy::ByHand(Chore::WaitForApi),
            (false, false) => self.restore(node, file),
        }
    }

    /// Returns `None` unless the other members have a quorum by themselves.
    fn replacement(&self, node: TriedNode<'a>) -> Option<Remedy<'a>> {
        let (spec, view) = self
            .inventory
            .declared
            .as_ref()
            .zip(self.inventory.etcd.known())?;
        let healthy = view.voters().filter(|it| it.is_healthy());
        let (own, others): (Vec<_>, Vec<_>) =
            healthy.partition(|it| is_listed_as(spec, node.member, it));
        let is_healthy = !own.is_empty();
        (others.len() * 2 > view.voters().count()).then_some(Remedy::ReplaceMember { is_healthy })
    }
}
