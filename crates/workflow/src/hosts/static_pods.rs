//! Reads a node's directory of manifests, whatever the files there are called.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use etcdha_host::files::FileError;
use etcdha_host::node::Node;
use etcdha_inventory::MANIFEST_DIR;
use etcdha_inventory::backup_files::is_foreign_manifest;
use etcdha_inventory::needed_files::OtherPod;
use etcdha_inventory::pods::Manifest;
use etcdha_manifest::flags::Program;
use etcdha_manifest::kubeadm::component::{Component, ComponentPod};
use etcdha_manifest::pod::StaticPod;

/// The static pods of a node, apart from its member's and etcdha's own.
#[derive(Default)]
pub(crate) struct StaticPods {
    manifests: BTreeMap<Component, Manifest>,
    /// The components whose pods have kubeadm's form, in the order of [`Component::ALL`].
    pub(crate) components: Vec<ComponentPod>,
    /// The other components that have a pod, such as one that a script starts.
    pub(crate) of_other_form: BTreeMap<Component, StaticPod>,
    /// The further manifests of each component.
    pub(crate) copies: BTreeMap<Component, Vec<PathBuf>>,
    pub(crate) others: Vec<OtherPod>,
    /// The names of all files in the directory.
    pub(crate) names: Vec<String>,
}

impl StaticPods {
    pub(crate) fn read(node: &Node) -> Result<Self, FileError> {
        let directory = Path::new(MANIFEST_DIR);
        let mut found = Self {
            names: node.manifests(directory)?,
            ..Self::default()
        };
        let mut names = found.names.clone();
        // A copy usually has a longer name than the original.
        names.sort_by_key(String::len);
        for name in names {
            let path = directory.join(&name);
            // An empty file has nothing left to correct, so it counts as missing.
            let Some(bytes) = node.read(&path)?.filter(|bytes| !bytes.is_empty()) else {
                continue;
            };
            match StaticPod::parse(&bytes) {
                Ok(pod) => found.add(path, pod, &bytes, is_foreign_manifest(&name)),
                Err(error) => {
                    for component in Component::ALL
                        .into_iter()
                        .filter(|it| name.contains(it.name()))
                    {
                        let invalid = Manifest::Invalid(path.clone(), error.to_string());
                        found.manifests.entry(component).or_insert(invalid);
                    }
                }
            }
        }
        found.components.sort_by_key(ComponentPod::component);
        Ok(found)
    }

    fn add(&mut self, path: PathBuf, pod: StaticPod, bytes: &[u8], has_foreign_name: bool) {
        let components = Vec::from_iter(Component::ALL.into_iter().filter(|it| runs(&pod, *it)));
        for component in components.iter().copied() {
            if matches!(self.manifest(component), Manifest::Valid(_)) {
                self.copies.entry(component).or_default().push(path.clone());
                continue;
            }
            self.manifests
                .insert(component, Manifest::Valid(path.clone()));
            match ComponentPod::parse(component, bytes) {
                Ok(parsed) => self.components.push(parsed),
                Err(_) => drop(self.of_other_form.insert(component, pod.clone())),
            }
        }
        // The kubelet runs one pod of each name, so a second manifest is a copy.
        let is_copy = pod.name() == "etcd" || self.others.iter().any(|it| it.name() == pod.name());
        if components.is_empty() && has_foreign_name && !is_copy {
            self.others.push(OtherPod {
                manifest: path,
                pod,
            });
        }
    }

    pub(crate) fn manifest(&self, component: Component) -> Manifest {
        let found = self.manifests.get(&component).cloned();
        found.unwrap_or(Manifest::Missing)
    }

    /// Returns the path of a component's manifest, or where kubeadm would write it.
    pub(crate) fn path_of(&self, component: Component) -> PathBuf {
        match self.manifest(component) {
            Manifest::Valid(path) => path,
            _ => component.manifest().into(),
        }
    }

    pub(crate) fn component(&self, component: Component) -> Option<&ComponentPod> {
        self.components
            .iter()
            .find(|pod| pod.component() == component)
    }
}

fn runs(pod: &StaticPod, component: Component) -> bool {
    let mut containers = pod.containers.iter();
    pod.name() == component.name()
        || containers.any(|container| container.name.value == component.name())
        || (component == Component::Apiserver && Program::Apiserver.container(pod).is_some())
}
