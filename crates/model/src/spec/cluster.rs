//! The top level of the cluster spec: name, topology and members.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::backup::BackupSpec;
use super::components::ComponentSpec;
use super::etcd::EtcdSpec;
use super::frontend::FrontendSpec;
use super::kubernetes::{ApiserverSpec, KubeadmSpec, KubernetesSpec, NetworkingSpec};
use super::pki::{PkiFiles, PkiSpec};
use super::written::WrittenKeys;
use super::{API_VERSION, KIND};
use crate::{ClientUrl, Endpoint, Host, NodeName, PeerUrl};

/// The cluster as the operator declares it.
#[derive(Clone, Debug, PartialEq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(deny_unknown_fields)]
pub struct ClusterSpec {
    /// Name of the cluster; shown, and the default cluster token of a new one.
    pub name: String,
    /// Where the etcd members run.
    #[schemars(default)]
    pub topology: Topology,
    /// What every etcd member shares.
    pub etcd: EtcdSpec,
    /// The nodes.
    pub members: Vec<MemberSpec>,
    /// The nodes with `state: absent`. They are kept apart, because only `apply` acts on them.
    #[serde(skip)]
    pub absent: Vec<MemberSpec>,
    /// Where certificates are generated, and their settings.
    #[schemars(default)]
    pub pki: PkiSpec,
    /// The release of Kubernetes and how kubeadm sets it up.
    #[schemars(default)]
    pub kubernetes: KubernetesSpec,
    /// Your own settings for kubeadm.
    #[schemars(default)]
    pub kubeadm: KubeadmSpec,
    /// Files with manifests, such as a network plugin's. etcdha apply applies them in this order, and
    /// again when they have changed. Relative to the cluster file.
    #[schemars(default)]
    pub addons: Vec<PathBuf>,
    /// The networks inside the cluster.
    #[schemars(default)]
    pub networking: NetworkingSpec,
    /// The apiservers in front of this etcd.
    #[schemars(default)]
    pub apiserver: ApiserverSpec,
    /// The settings of kube-controller-manager on every master.
    #[serde(default, skip_serializing_if = "ComponentSpec::is_empty")]
    pub controller_manager: ComponentSpec,
    /// The settings of kube-scheduler on every master.
    #[serde(default, skip_serializing_if = "ComponentSpec::is_empty")]
    pub scheduler: ComponentSpec,
    /// The virtual address in front of the apiservers.
    #[schemars(default)]
    pub frontend: FrontendSpec,
    /// The backups that the masters save by themselves. etcdha apply installs their schedule.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub backup: Option<BackupSpec>,
    /// How to reach the hosts.
    #[schemars(default)]
    pub ssh: SshSpec,
    /// The keys that its file has.
    #[serde(skip)]
    pub written: WrittenKeys,
}

/// A cluster spec with the `apiVersion` and `kind` of a cluster file.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Document {
    api_version: &'static str,
    kind: &'static str,
    #[serde(flatten)]
    spec: ClusterSpec,
}

/// Where the etcd members run.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema,
)]
#[serde(rename_all = "kebab-case")]
pub enum Topology {
    /// One member on each control plane node, as a static pod.
    #[default]
    Stacked,
    /// Members on hosts of their own, as systemd units.
    External,
}

impl Topology {
    /// Both, in the order in which they are offered.
    pub const ALL: [Self; 2] = [Self::Stacked, Self::External];

    /// The name in files and flags.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Stacked => "stacked",
            Self::External => "external",
        }
    }

    /// The roles of a node that declares none.
    pub fn default_roles(self) -> BTreeSet<Role> {
        match self {
            Self::Stacked => BTreeSet::from([Role::Etcd, Role::ControlPlane]),
            Self::External => BTreeSet::from([Role::Etcd]),
        }
    }
}

/// One node of the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(deny_unknown_fields)]
pub struct MemberSpec {
    /// Name of the node and of its member.
    #[schemars(with = "String", regex(pattern = r"^[a-z0-9]([a-z0-9.-]*[a-z0-9])?$"))]
    pub name: NodeName,
    /// The address it advertises.
    pub address: IpAddr,
    /// Further addresses of the same host, for instance of the other address family.
    #[schemars(default)]
    pub extra_addresses: Vec<IpAddr>,
    /// Further DNS names of the same host.
    #[schemars(default)]
    pub extra_names: Vec<String>,
    /// The member's `--name` in etcd, if it differs from the node's name.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub etcd_name: Option<String>,
    /// The DNS name or other address in its client URL. Default: its address.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>")]
    pub client_host: Option<Host>,
    /// The DNS name or other address in its peer URL. Default: its address.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<String>")]
    pub peer_host: Option<Host>,
    /// Its data directory, if that differs from etcd.dataDir.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub data_dir: Option<PathBuf>,
    /// The pairs that its host was seen to use in place of the declared ones.
    #[serde(skip)]
    pub files_in_use: Box<PkiFiles>,
    /// What runs on it. Default: etcd and control-plane when stacked, etcd when external. A worker
    /// runs neither, so it has no other role.
    #[schemars(with = "Option<BTreeSet<Role>>")]
    pub roles: BTreeSet<Role>,
    /// Where its etcd runs, if that differs from the cluster's topology. Such a member is leaving:
    /// etcd moves to members of the cluster's topology, and apiservers are pointed at those.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub topology: Option<Topology>,
    /// Where this host's root directory is mounted here; none means the host etcdha runs on.
    /// Relative to the cluster file.
    pub root: Option<PathBuf>,
    /// The ssh destination of this host, such as root@10.0.0.12, if it is reached over ssh.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ssh: Option<String>,
    /// With absent, etcdha apply removes the node from the cluster and resets its host. Other
    /// commands ignore such a node. Default: present.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub state: Option<MemberState>,
}

/// Whether a node should be part of the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum MemberState {
    /// It should.
    Present,
    /// It should be removed.
    Absent,
}

impl MemberState {
    /// Both, in the order in which they are offered.
    pub const ALL: [Self; 2] = [Self::Present, Self::Absent];

    /// The name in files.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Present => "present",
            Self::Absent => "absent",
        }
    }
}

/// What runs on a node.
#[derive(
    Clone,
    Copy,
    Debug,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    Serialize,
    Deserialize,
    schemars::JsonSchema,
)]
#[serde(rename_all = "kebab-case")]
pub enum Role {
    /// An etcd member.
    Etcd,
    /// kube-apiserver, controller manager and scheduler.
    ControlPlane,
    /// Neither of them: a node that runs pods and reaches the apiservers through the front end.
    Worker,
}

impl Role {
    /// All, in the order in which they are offered.
    pub const ALL: [Self; 3] = [Self::Etcd, Self::ControlPlane, Self::Worker];

    /// The name in files.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Etcd => "etcd",
            Self::ControlPlane => "control-plane",
            Self::Worker => "worker",
        }
    }
}

/// How to reach the hosts.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, schemars::JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(deny_unknown_fields)]
pub struct SshSpec {
    /// The user to log in as.
    pub user: Option<String>,
    /// Name or path of a client to use instead of `ssh`. It must take the same arguments.
    pub command: Option<String>,
}

impl ClusterSpec {
    /// Returns the data directory that is declared for a node, which may be an absent one.
    pub fn data_dir(&self, name: &NodeName) -> &Path {
        let mut nodes = self.members.iter().chain(&self.absent);
        let own = nodes.find(|node| node.name == *name);
        let own = own.and_then(|node| node.data_dir.as_deref());
        own.unwrap_or(&self.etcd.data_dir)
    }

    /// Creates a cluster with no members and default settings.
    pub fn new(name: impl Into<String>, topology: Topology, etcd: EtcdSpec) -> Self {
        Self {
            name: name.into(),
            topology,
            etcd,
            members: Vec::new(),
            absent: Vec::new(),
            pki: PkiSpec::default(),
            kubernetes: KubernetesSpec::default(),
            kubeadm: KubeadmSpec::default(),
            addons: Vec::new(),
            networking: NetworkingSpec::default(),
            apiserver: ApiserverSpec::default(),
            controller_manager: ComponentSpec::default(),
            scheduler: ComponentSpec::default(),
            frontend: FrontendSpec::default(),
            backup: None,
            ssh: SshSpec::default(),
            written: WrittenKeys::default(),
        }
    }

    /// The image of etcd if the file names none. As with kubeadm, it is in the same repository as
    /// Kubernetes' own images.
    pub fn default_etcd_image(&self) -> String {
        let repository = self.kubernetes.image_repository.as_deref();
        // An invalid repository is reported once, under its own key.
        match repository.filter(|it| !it.contains(char::is_whitespace)) {
            Some(repository) => EtcdSpec::image_in(repository, &self.etcd.version),
            None => EtcdSpec::default_image(&self.etcd.version),
        }
    }

    /// Returns the spec as a complete, serializable cluster file.
    pub fn document(&self) -> impl Serialize {
        Document {
            api_version: API_VERSION,
            kind: KIND,
            spec: self.as_written(),
        }
    }

    /// The spec with its absent nodes among the members, as a file has them.
    pub(super) fn as_written(&self) -> Self {
        let mut spec = self.clone();
        spec.members.append(&mut spec.absent);
        spec
    }

    /// Lets the absent nodes that are chosen count as members, for a command that names them. Returns
    /// their entries as they are now.
    pub fn include_absent(&mut self, is_chosen: impl Fn(&NodeName) -> bool) -> Vec<MemberSpec> {
        let chosen = self.absent.extract_if(.., |it| is_chosen(&it.name));
        let included = Vec::from_iter(chosen.map(|it| MemberSpec { state: None, ..it }));
        self.members.extend(included.iter().cloned());
        included
    }

    /// Replaces the entry of the same name, or adds one.
    pub fn set_entry(&mut self, entry: MemberSpec) {
        let (list, other) = if entry.is_absent() {
            (&mut self.absent, &mut self.members)
        } else {
            (&mut self.members, &mut self.absent)
        };
        other.retain(|it| it.name != entry.name);
        match list.iter_mut().find(|it| it.name == entry.name) {
            Some(known) => *known = entry,
            None => list.push(entry),
        }
    }

    /// Returns all entries of the cluster file, also the absent ones.
    pub fn entries(&self) -> impl Iterator<Item = &MemberSpec> {
        self.members.iter().chain(&self.absent)
    }

    /// The member of that name.
    pub fn member(&self, name: &NodeName) -> Option<&MemberSpec> {
        self.members.iter().find(|member| &member.name == name)
    }

    /// The nodes that run an etcd member, in file order.
    pub fn etcd_members(&self) -> impl Iterator<Item = &MemberSpec> {
        self.members
            .iter()
            .filter(|member| member.roles.contains(&Role::Etcd))
    }

    /// The member's effective topology: its own if set, otherwise the cluster's.
    pub fn topology_of(&self, member: &MemberSpec) -> Topology {
        member.topology.unwrap_or(self.topology)
    }

    /// True if the member's etcd is to be a static pod, and false for a systemd unit.
    pub fn is_static_pod(&self, member: &MemberSpec) -> bool {
        self.etcd.static_pod || self.topology_of(member) == Topology::Stacked
    }

    /// True for an etcd member whose topology differs from the cluster's.
    pub fn is_leaving(&self, member: &MemberSpec) -> bool {
        member.roles.contains(&Role::Etcd) && self.topology_of(member) != self.topology
    }

    /// The etcd members that stay, in the file's order.
    pub fn staying_members(&self) -> impl Iterator<Item = &MemberSpec> {
        self.etcd_members()
            .filter(|member| !self.is_leaving(member))
    }

    /// The etcd members that are leaving, in file order.
    pub fn leaving_members(&self) -> impl Iterator<Item = &MemberSpec> {
        self.etcd_members().filter(|member| self.is_leaving(member))
    }

    /// The control plane nodes, in file order.
    pub fn control_planes(&self) -> impl Iterator<Item = &MemberSpec> {
        self.members
            .iter()
            .filter(|member| member.roles.contains(&Role::ControlPlane))
    }

    /// The nodes that run neither etcd nor a control plane, in file order.
    pub fn workers(&self) -> impl Iterator<Item = &MemberSpec> {
        self.members.iter().filter(|member| member.is_worker())
    }

    /// The nodes that need etcd certificates, in file order.
    pub fn all_but_workers(&self) -> impl Iterator<Item = &MemberSpec> {
        self.members.iter().filter(|member| !member.is_worker())
    }

    /// Returns the settings of the apiserver, the controller manager and the scheduler, each with its
    /// key in the cluster file.
    pub fn components(&self) -> [(&'static str, ComponentSpec); 3] {
        let mut apiserver = self.apiserver.settings();
        let name = ApiserverSpec::ENCRYPTION_FLAG;
        if let Some(file) = self
            .encryption_file()
            .filter(|_| apiserver.values_of(name).is_empty())
        {
            apiserver.extra_args.push(super::etcd::ExtraArg {
                name: name.to_owned(),
                value: file.display().to_string(),
            });
        }
        [
            ("apiserver", apiserver),
            ("controllerManager", self.controller_manager.clone()),
            ("scheduler", self.scheduler.clone()),
        ]
    }

    /// Returns the masters' encryption configuration, if the file asks for one.
    pub fn encryption_file(&self) -> Option<PathBuf> {
        self.apiserver.encrypt_secrets.then(|| {
            self.pki
                .kubernetes_dir()
                .join(ApiserverSpec::ENCRYPTION_FILE)
        })
    }

    /// The address at which every node reaches an apiserver.
    pub fn control_plane_endpoint(&self) -> Option<Endpoint> {
        self.apiserver
            .endpoint(self.frontend.vip, self.frontend.port)
    }

    /// The URL at which clients reach `member`.
    pub fn client_url(&self, member: &MemberSpec) -> ClientUrl {
        let host = member.client_host.clone();
        self.etcd
            .client_url(host.unwrap_or(Host::Ip(member.address)))
    }

    /// The URL at which peers reach `member`.
    pub fn peer_url(&self, member: &MemberSpec) -> PeerUrl {
        let host = member.peer_host.clone();
        self.etcd.peer_url(host.unwrap_or(Host::Ip(member.address)))
    }

    /// Resolves relative local paths against `base`, the directory of the cluster file.
    pub fn resolve_paths(&mut self, base: &Path) {
        let ca = self.pki.ca.iter_mut();
        let ca = ca.flat_map(|ca| [&mut ca.cert, &mut ca.key]);
        let ca = ca.filter(|path| node_path(path).is_none());
        let nodes = self.members.iter_mut().chain(&mut self.absent);
        let roots = nodes.filter_map(|node| node.root.as_mut());
        let templates = self.pki.templates.as_mut();
        let stores = self.backup.iter_mut().map(|backup| &mut backup.store);
        let of_store = stores.flat_map(|store| store.ca.iter_mut().chain(&mut store.credentials));
        let files = [
            &mut self.apiserver.files,
            &mut self.controller_manager.files,
            &mut self.scheduler.files,
        ];
        for path in [&mut self.pki.dir]
            .into_iter()
            .chain(ca)
            .chain(roots)
            .chain(templates)
            .chain(&mut self.kubeadm.config)
            .chain(&mut self.addons)
            .chain(of_store)
            .chain(files.into_iter().flatten().map(|file| &mut file.from))
        {
            *path = base.join(path.trim_prefix("."));
        }
    }
}

/// Splits a path such as `m1:/etc/hosts` into node and path. Returns `None` for a local path.
pub fn node_path(path: &Path) -> Option<(NodeName, &Path)> {
    let (name, on_host) = path.to_str()?.split_once(':')?;
    let name = name.parse().ok()?;
    on_host.starts_with('/').then(|| (name, Path::new(on_host)))
}

impl MemberSpec {
    /// A member with the roles that `topology` gives it, and nothing else declared.
    pub fn new(name: NodeName, address: IpAddr, topology: Topology) -> Self {
        Self {
            name,
            address,
            extra_addresses: Vec::new(),
            extra_names: Vec::new(),
            etcd_name: None,
            client_host: None,
            peer_host: None,
            data_dir: None,
            files_in_use: Box::default(),
            roles: topology.default_roles(),
            topology: None,
            root: None,
            ssh: None,
            state: None,
        }
    }

    pub fn is_absent(&self) -> bool {
        self.state == Some(MemberState::Absent)
    }

    /// The member's name in etcd.
    pub fn etcd_name(&self) -> &str {
        self.etcd_name.as_deref().unwrap_or(self.name.as_str())
    }

    /// True for a node that runs neither etcd nor a control plane.
    pub fn is_worker(&self) -> bool {
        self.roles.contains(&Role::Worker)
    }

    /// True if the cluster file says how to reach it: it has `root:` or `ssh:`.
    pub fn is_elsewhere(&self) -> bool {
        self.root.is_some() || self.ssh.is_some()
    }

    /// Where its root directory is mounted; `/` without `root:`, also for a member with `ssh:`.
    pub fn root(&self) -> &Path {
        self.root.as_deref().unwrap_or(Path::new("/"))
    }

    /// Every address of the host, the advertised one first.
    pub fn addresses(&self) -> impl Iterator<Item = IpAddr> + '_ {
        std::iter::once(self.address).chain(self.extra_addresses.iter().copied())
    }
}
