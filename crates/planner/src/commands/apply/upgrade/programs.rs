//! Brings the new programs and images to the hosts, all at once and before anything restarts.
//!
//! A program that a package manager has installed is only ever replaced through that, because the next
//! update of the host would otherwise bring the old one back.

use std::collections::BTreeMap;

use etcdha_formats::packages::PackageFile;
use etcdha_inventory::node_setup::{InstalledProgram, ProgramOwner, UpgradeHost};
use etcdha_inventory::nodes::NodeFacts;
use etcdha_manifest::kubeadm::component::Component;
use etcdha_manifest::kubeadm::repository::{minor_releases, with_release};
use etcdha_model::{KubernetesVersion, Refusal, RefusalId};
use etcdha_steps::{
    Action, FetchRelease, FileToInstall, InstallFiles, InstallRelease, PackageManager, PullImage,
    RemoveSparePrograms, Step, UpgradePart, WriteFile, together,
};

use super::control_plane::kube_proxy_image;
use super::{Upgrade, on};

/// Where a host gets the new release of a program.
enum Source<'a> {
    Manager(PackageManager),
    Archive(&'a PackageFile),
    /// An earlier run has put it beside the old one.
    Staged,
}

impl Upgrade<'_> {
    pub(super) fn prepare_hosts(&self) -> Result<Vec<Step>, Refusal> {
        let (mut downloads, mut installs) = (Vec::new(), Vec::new());
        for node in self.due.nodes() {
            let actions = [self.fetch(node)?, self.pulls(node)?].concat();
            downloads.extend(actions.into_iter().map(|action| on(node, action)));
            let tools = [
                self.install(node, "kubeadm")?,
                self.install(node, "kubectl")?,
            ];
            let check = self.kubeadm(UpgradePart::CheckNode);
            let actions = tools.into_iter().flatten().chain([check]);
            installs.extend(actions.map(|action| on(node, action)));
        }
        let mut steps = [together(downloads), together(installs)].concat();
        // These checks expect one release, so they could keep an upgrade from being finished.
        if self.has_yet_to_begin() {
            let check = self.kubeadm(UpgradePart::CheckCluster);
            steps.push(Step::new(&self.facts.source, check));
        }
        Ok(steps)
    }

    /// Returns `None` if the program stays as it is.
    fn source<'s>(
        &'s self,
        node: &NodeFacts,
        name: &str,
    ) -> Result<Option<(&'s InstalledProgram, Source<'s>)>, Refusal> {
        let to = self.due.to;
        let found = self.host(node)?.programs.get(name);
        let is_current = |found: &InstalledProgram| found.release.as_ref() == Some(to);
        if found.is_some_and(is_current) || (name == "kubelet" && !self.due.has_old_kubelet(node)) {
            return Ok(None);
        }
        let archive = self.request.packages.as_ref();
        let source = found.and_then(|found| match (found.owner, &found.staged) {
            (ProgramOwner::Package(manager), _) => Some(Source::Manager(manager)),
            (ProgramOwner::OtherPackage, _) => None,
            (ProgramOwner::Nobody, Some((Some(staged), _))) if staged == to => Some(Source::Staged),
            (ProgramOwner::Nobody, _) => {
                let archive = archive.filter(|it| it.kubernetes == *to)?;
                archive.file(name).map(Source::Archive)
            }
        });
        // No step needs kubectl.
        if source.is_some() || name == "kubectl" {
            let is_newer = |found: &&InstalledProgram| found.release.as_ref() > Some(to);
            return Ok(found
                .filter(|it| name != "kubectl" || !is_newer(it))
                .zip(source));
        }
        let host = &node.member.name;
        let mut fix =
            format!("install kubeadm and the kubelet {to} on {host}, without restarting it");
        let what = match (found.map(|found| found.owner), archive) {
            (None, _) => format!("{host} has no {name}"),
            (Some(ProgramOwner::OtherPackage), _) => {
                format!("the {name} of {host} is in a package of another name")
            }
            (_, Some(archive)) => format!("the packages have {}, and not {to}", archive.kubernetes),
            (_, None) => {
                fix += ", or bring them with --packages";
                format!("neither apt nor dnf has installed the {name} of {host}")
            }
        };
        Err(Refusal::new(RefusalId::KubernetesMissing, what, fix))
    }

    fn fetch(&self, node: &NodeFacts) -> Result<Vec<Action>, Refusal> {
        let (mut packages, mut files) = (BTreeMap::<_, Vec<_>>::new(), Vec::new());
        for name in InstallRelease::PROGRAMS {
            match self.source(node, name)? {
                Some((_, Source::Manager(manager))) => {
                    packages.entry(manager).or_default().push(name.to_owned());
                }
                Some((found, Source::Archive(file))) => files.push(FileToInstall {
                    file: PackageFile {
                        path: InstallRelease::staged(&found.path),
                        ..file.clone()
                    },
                    replaces: found.staged.clone().map(|(_, file)| file),
                }),
                Some((_, Source::Staged)) | None => {}
            }
        }
        let mut actions = Vec::new();
        if !packages.is_empty() {
            actions.extend(repository_edits(self.host(node)?, self.due.to));
        }
        actions.extend(packages.into_iter().map(|(manager, packages)| {
            let release = self.due.to.clone();
            Action::FetchRelease(FetchRelease {
                manager,
                packages,
                release,
            })
        }));
        if !files.is_empty() {
            actions.push(Action::InstallFiles(InstallFiles {
                what: format!("{} beside the old programs", self.due.to),
                files,
                programs: Vec::new(),
                is_in_use: true,
            }));
        }
        Ok(actions)
    }

    fn pulls(&self, node: &NodeFacts) -> Result<Vec<Action>, Refusal> {
        let mut programs = Vec::new();
        if !self.host(node)?.components.is_empty() {
            programs.extend(Component::ALL.map(Component::name));
        }
        let has_proxy = kube_proxy_image(self.facts).is_some() && self.due.changes_cluster();
        programs.extend(has_proxy.then_some("kube-proxy"));
        let pull = |program| {
            Ok(Action::PullImage(PullImage {
                image: self.image(program)?,
            }))
        };
        programs.into_iter().map(pull).collect()
    }

    pub(super) fn pull_dns_image(&self) -> Vec<Step> {
        let is_due = self.found.has_coredns && self.due.changes_cluster();
        let Some(image) = self.listed_image("coredns").filter(|_| is_due) else {
            return Vec::new();
        };
        let pull = |node| {
            on(
                node,
                Action::PullImage(PullImage {
                    image: image.clone(),
                }),
            )
        };
        together(self.due.nodes().map(pull).collect())
    }

    /// Returns the step that replaces a program, unless that stays as it is.
    pub(super) fn install(&self, node: &NodeFacts, name: &str) -> Result<Option<Action>, Refusal> {
        Ok(self.source(node, name)?.map(|(found, source)| {
            Action::InstallRelease(InstallRelease {
                path: found.path.clone(),
                release: self.due.to.clone(),
                manager: match source {
                    Source::Manager(manager) => Some(manager),
                    Source::Archive(_) | Source::Staged => None,
                },
            })
        }))
    }

    pub(super) fn remove_spares(&self, node: &NodeFacts) -> Result<Action, Refusal> {
        let programs = self.host(node)?.programs.values();
        let paths = programs.map(|found| found.path.clone()).collect();
        Ok(Action::RemoveSparePrograms(RemoveSparePrograms { paths }))
    }
}

/// Each minor release has its own repository. That of the newest older one makes way, unless the host
/// has the right one already.
fn repository_edits(host: &UpgradeHost, to: &KubernetesVersion) -> Vec<Action> {
    let files = host.repositories.iter();
    let minors = files.clone().flat_map(|file| minor_releases(&file.text));
    let newest = minors.filter(|minor| *minor <= to.minor()).max();
    let Some(old) = newest.filter(|minor| *minor != to.minor()) else {
        return Vec::new();
    };
    let outdated = files.filter(|file| minor_releases(&file.text).contains(&old));
    let edits = outdated.map(|file| WriteFile::replacing(file, with_release(&file.text, old, to)));
    edits.map(Action::WriteFile).collect()
}
