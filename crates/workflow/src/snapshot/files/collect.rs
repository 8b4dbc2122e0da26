//! Chooses the hosts whose files go into a backup, and has each of them encrypt its own.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use etcdha_backup::{FILE_PREFIX, HostReader};
use etcdha_formats::snapshot::RecordedSignature;
use etcdha_formats::snapshot::packing::Recipient;
use etcdha_formats::snapshot::saved_files::{
    FilePurpose, MissingFile, Origin, SavedFile, SavedFiles, SavedHost, is_plain_path,
};
use etcdha_host::files::{self, FileError};
use etcdha_host::node::Node;
use etcdha_host::{HostPath, Observation, parallel_map, program, stat, transfer};
use etcdha_inventory::EtcdSetup;
use etcdha_inventory::backup_files::CA_ROTATION_FILE;
use etcdha_inventory::backup_files::{KUBERNETES_SIGNER, saved_signers, signer_in};
use etcdha_manifest::kubeadm::component::Component;
use etcdha_model::etcd::{MemberInfo, MemberView};
use etcdha_model::{MemberSpec, PkiSpec, ServiceSpec, Sha256, bytes, hex};

use super::host::{etcd_setup, needed_by, of_master, of_member};
use super::place::has_local_address;
use super::sign::{SigningCa, sign_with_each};
use crate::Cluster;
use crate::hosts::ca_location::ca_files;
use crate::hosts::files::operator_node;
use crate::hosts::identity;
use crate::hosts::static_pods::StaticPods;
use crate::hosts::survey::{Reader, Survey};

/// Where the files of a backup come from. Without a cluster, only this machine is read.
#[derive(Clone, Debug, Default)]
pub struct FileSources {
    /// The cluster, and the path of its file.
    pub cluster: Option<(Cluster, PathBuf)>,
    /// An archive that was made when a schedule was installed. It supplies the files of the hosts
    /// that the schedule can't read, such as the cluster file.
    pub carried: Option<PathBuf>,
}

/// A host's files, and where each of them is read.
struct Listed {
    host: SavedHost,
    sources: Vec<HostPath>,
}

impl Listed {
    fn on(node: &Node, host: SavedHost) -> Self {
        let sources = host.files.iter().map(|it| node.path(&it.path)).collect();
        Self { host, sources }
    }

    fn source_of(&self, path: &Path) -> Option<HostPath> {
        let mut files = self.host.files.iter().zip(&self.sources);
        files.find_map(|(file, source)| (file.path == path).then(|| source.clone()))
    }

    fn peer_ca_key(&self) -> Option<HostPath> {
        self.source_of(self.host.peer_ca_key.as_ref()?)
    }

    /// Returns the CAs of etcd and of Kubernetes, as far as the host has their keys.
    fn signing_cas(&self) -> impl Iterator<Item = SigningCa> {
        let etcd = self
            .host
            .etcd_ca
            .clone()
            .map(|paths| (SavedFiles::ETCD_SIGNER, paths));
        let mut signers = saved_signers(&self.host).into_iter();
        let kubernetes = signers
            .find(|(name, _)| *name == KUBERNETES_SIGNER)
            .map(|(name, usual)| (name, usual.map(|it| self.host.place_of(&it).to_owned())));
        etcd.into_iter()
            .chain(kubernetes)
            .filter_map(|(name, [certificate, key])| {
                Some(SigningCa {
                    name,
                    certificate: self.source_of(&certificate)?,
                    key: self.source_of(&key)?,
                })
            })
    }

    /// A file that can't be read, or does not fit, is recorded as missing.
    fn encrypt(mut self, recipients: &[String], space_left: &mut u64) -> SavedHost {
        let files = std::mem::take(&mut self.host.files);
        let fitting = Vec::from_iter(self.sources.iter().map(|source| {
            // A tar header, the index and age's own header take space too.
            let needed = stat::require(source)?.size.saturating_add(4096);
            let left = space_left.checked_sub(needed);
            *space_left = left.unwrap_or(*space_left);
            Ok(left.map(|_| source))
        }));
        let read = parallel_map(fitting, |source: Result<Option<&HostPath>, FileError>| {
            let encrypted = source?.map(|source| transfer::encrypted(source, recipients));
            encrypted.transpose()
        });
        for ((mut file, source), read) in files.into_iter().zip(&self.sources).zip(read) {
            let why = match read {
                Ok(Some(encrypted)) => {
                    file.encrypted = encrypted;
                    self.host.files.push(file);
                    continue;
                }
                Ok(None) => format!("the files may have {} in all", bytes(MAX_CONTENTS)),
                Err(FileError { source, .. }) => source.to_string(),
            };
            match file.purpose {
                FilePurpose::Model => self.host.missing.push(format!("{source} ({why})")),
                FilePurpose::Shared | FilePurpose::Default => {
                    let (path, why) = (file.path, Some(why));
                    self.host.missing_files.push(MissingFile { path, why });
                }
            }
        }
        self.host
    }
}

/// The most bytes of newly read files. It leaves as many for those that a schedule carries.
const MAX_CONTENTS: u64 = SavedFiles::MAX_BYTES / 2 - (1 << 20);

/// Collects the files of the cluster that has these members. What can't be read is recorded as
/// missing. Without `members`, the hosts are taken to be the right ones.
pub fn collect(
    sources: &FileSources,
    members: Option<&[MemberInfo]>,
    recipients: &[Recipient],
) -> SavedFiles {
    let mut saved = sources
        .carried
        .as_deref()
        .map(read_carried)
        .unwrap_or_default();
    let recipients: Vec<_> = recipients.iter().map(ToString::to_string).collect();
    let (mut space_left, _observation) = (MAX_CONTENTS, sources.observe());
    for (origin, listed) in list(sources, members) {
        let host = listed.encrypt(&recipients, &mut space_left);
        saved.hosts.insert(origin, host);
    }
    let declared = sources.cluster.as_ref();
    saved.has_masters |= saved.hosts.contains_key(&Origin::Master)
        || declared.is_some_and(|(spec, _)| spec.control_planes().next().is_some());
    saved
}

/// Returns the signers and revocation lists that the cluster uses today, as far as its hosts can be
/// read.
pub fn trust_in_use(sources: &FileSources) -> BTreeMap<String, String> {
    let hosts = list(sources, None).into_values();
    hosts.flat_map(|listed| listed.host.trust()).collect()
}

/// Returns the digests of the files that a rebuild depends on, and names the keys and revocation
/// lists in them. When one of these changes, an earlier backup is outdated. They include the digests
/// of secrets, so they must stay on the host.
fn files_in_use(sources: &FileSources) -> BTreeMap<String, String> {
    let (mut digests, _observation) = (BTreeMap::new(), sources.observe());
    for Listed { host, sources } in list(sources, None).into_values() {
        for (file, source) in host.files.iter().zip(&sources) {
            // The others are whatever a mounted directory holds, and may change at any time.
            if file.purpose != FilePurpose::Default
                && let Ok(Some(digest)) = program::digest(source)
            {
                digests.insert(format!("{FILE_PREFIX}{source}"), digest);
            }
        }
        digests.extend(host.trust());
        if !host.encryption_keys.is_empty() {
            digests.insert("encryption keys".to_owned(), host.encryption_keys.join(","));
        }
    }
    digests
}

/// The files that the installation of a schedule leaves on each host, for [`FileSources::carried`].
pub(crate) struct CarriedFiles {
    listed: BTreeMap<Origin, Listed>,
    recipients: Vec<String>,
    has_masters: bool,
    /// It changes with the files' contents, the recipients, and any signer or revocation list.
    pub(crate) digest: String,
}

impl CarriedFiles {
    /// Lists the files. A job that reads a master itself needs no copy of one: that would only be
    /// outdated by each renewal and upgrade. `edited` has the text that the cluster file is about to get.
    pub(crate) fn list(
        sources: &FileSources,
        recipients: &[Recipient],
        reads_master: bool,
        edited: Option<&Path>,
    ) -> Self {
        let _observation = sources.observe();
        let mut listed = list(sources, None);
        // The cluster file is the first of the operator's files.
        let cluster_file = listed
            .get_mut(&Origin::Operator)
            .and_then(|it| it.sources.first_mut());
        if let Some((source, edited)) = cluster_file.zip(edited) {
            *source = edited.into();
        }
        let recipients: Vec<_> = recipients.iter().map(ToString::to_string).collect();
        let mut digest = Sha256::default();
        digest.update(recipients.join(","));
        for signer in listed.values().flat_map(|it| it.host.trust().into_values()) {
            digest.update(signer);
        }
        if reads_master {
            listed.remove(&Origin::Master);
        }
        for Listed { host, sources } in listed.values() {
            // Strings and numbers always serialize.
            digest.update(serde_json::to_vec(host).unwrap_or_default());
            for source in sources {
                // A file that can't be read is recorded as missing when it is encrypted.
                digest.update(program::digest(source).ok().flatten().unwrap_or_default());
            }
        }
        let mut declared = sources.cluster.iter();
        Self {
            listed,
            recipients,
            has_masters: declared.any(|(spec, _)| spec.control_planes().next().is_some()),
            digest: hex(&digest.finish()),
        }
    }

    /// Has each host encrypt its files.
    pub(crate) fn encrypt(self) -> SavedFiles {
        let mut space_left = MAX_CONTENTS;
        let mut hosts = BTreeMap::new();
        for (origin, listed) in self.listed {
            hosts.insert(origin, listed.encrypt(&self.recipients, &mut space_left));
        }
        SavedFiles {
            hosts,
            has_masters: self.has_masters,
        }
    }
}

fn read_carried(path: &Path) -> SavedFiles {
    let read = files::read(path).map_err(|error| error.source.to_string());
    let parsed = read.and_then(|it| SavedFiles::parse(&it).map_err(|error| error.to_string()));
    parsed.unwrap_or_else(|why| {
        let host = SavedHost {
            missing: vec![format!("{} ({why})", path.display())],
            ..SavedHost::default()
        };
        SavedFiles {
            hosts: [(Origin::Operator, host)].into(),
            has_masters: false,
        }
    })
}

fn list(sources: &FileSources, members: Option<&[MemberInfo]>) -> BTreeMap<Origin, Listed> {
    let _observation = sources.observe();
    let (nodes, unit) = match &sources.cluster {
        Some((spec, _)) => (own_nodes(spec), spec.etcd.service.unit.clone()),
        None => (vec![operator_node()], ServiceSpec::default().unit),
    };
    let found = parallel_map(&nodes, |node| {
        list_host(node, &unit, members).unwrap_or_else(|error| {
            tracing::debug!(node = %node.name, %error, "its files are left out of the backup");
            None
        })
    });
    let mut found: Vec<_> = found.into_iter().flatten().collect();
    // Of each kind, the first host that lacks the least is taken.
    found.sort_by_key(|(_, it)| {
        let missing = it.host.missing.len() + it.host.missing_files.len();
        (missing, it.host.etcd_ca.is_none())
    });
    let peer_ca_key = found.iter().find_map(|(_, listed)| listed.peer_ca_key());
    let mut chosen: BTreeMap<_, _> = found.into_iter().rev().collect();
    if let Some((spec, path)) = &sources.cluster {
        let mut operator = of_operator(spec, path, peer_ca_key);
        let mut flags = spec.etcd.extra_args.iter();
        let mut hosts = chosen.values().map(|listed| &listed.host);
        operator.host.declares_peer_ca = flags.any(|it| it.name == EtcdSetup::PEER_CA_FLAG)
            && hosts.any(|host| host.signers.contains_key(SavedFiles::PEER_SIGNER));
        chosen.insert(Origin::Operator, operator);
    }
    chosen
}

fn own_nodes(spec: &Cluster) -> Vec<Node> {
    let node = |member: &MemberSpec| {
        let is_right = identity::ensure(spec, [member]).is_ok();
        is_right.then(|| spec.node(member))
    };
    let nodes = parallel_map(spec.all_but_workers(), node);
    nodes.into_iter().flatten().collect()
}

/// Returns `None` for a host that has nothing to do with these members, so that a snapshot is never
/// paired with the keys of another cluster.
fn list_host(
    node: &Node,
    unit: &Path,
    members: Option<&[MemberInfo]>,
) -> Result<Option<(Origin, Listed)>, FileError> {
    let is_listed = |matches: &dyn Fn(&MemberInfo) -> bool| {
        members.is_none_or(|members| members.iter().any(matches))
    };
    let has_url = |list: &str, member: &MemberInfo| {
        let mut urls = list.split(',');
        urls.any(|url| member.client_urls.iter().any(|it| it.to_string() == url))
    };
    let is_member = |setup: &EtcdSetup| {
        let urls = setup.value("advertise-client-urls").unwrap_or_default();
        is_listed(&|member| has_url(urls, member) || setup.value("name") == Some(&member.name))
    };
    let setup = etcd_setup(node, unit)?.filter(is_member);
    let pods = StaticPods::read(node)?;
    let apiserver = pods.component(Component::Apiserver).filter(|pod| {
        let servers = pod.flag("etcd-servers").unwrap_or_default();
        setup.is_some() || is_listed(&|member| has_url(servers, member))
    });
    let (origin, host) = match (apiserver, setup) {
        (Some(_), setup) => {
            let needed = needed_by(node, setup.as_ref())?;
            (Origin::Master, of_master(node, &needed, setup.as_ref())?)
        }
        (None, Some(setup)) => (Origin::Etcd, of_member(node, &setup)?),
        (None, None) => return Ok(None),
    };
    Ok(Some((origin, Listed::on(node, host))))
}

/// Lists the cluster file, the files below its directory that it names, and the CA that it names.
/// The key of a CA for peers goes with them, because a job's own host may not have it.
fn of_operator(spec: &Cluster, cluster_file: &Path, peer_ca_key: Option<HostPath>) -> Listed {
    let mut listed = Listed {
        host: SavedHost::default(),
        sources: Vec::new(),
    };
    let mut add = |path: PathBuf, source: HostPath, purpose| {
        if is_plain_path(&path) && listed.host.file(&path).is_none() {
            listed.sources.push(source);
            listed.host.files.push(SavedFile {
                path,
                mode: 0o600,
                purpose,
                encrypted: Vec::new(),
            });
        }
    };
    let name = SavedFiles::CLUSTER_FILE.into();
    add(name, cluster_file.into(), FilePurpose::Model);
    let directory = std::path::absolute(cluster_file).unwrap_or_default();
    let directory = directory.parent().unwrap_or(&directory);
    let store_ca = spec.backup.iter().flat_map(|backup| &backup.store.ca);
    for path in spec
        .kubeadm
        .config
        .iter()
        .chain(&spec.addons)
        .chain(store_ca)
    {
        if let Ok(absolute) = std::path::absolute(path)
            && let Ok(inside) = absolute.strip_prefix(directory)
            && absolute.is_file()
        {
            add(
                Path::new("/").join(inside),
                path.into(),
                FilePurpose::Default,
            );
        }
    }
    let peer_ca_key = peer_ca_key.map(|source| {
        let name = PathBuf::from("/etcd-peer-ca.key");
        add(name.clone(), source, FilePurpose::Model);
        name
    });
    let ca = ca_files(&spec.pki);
    let rotation = spec.hosts.resolve(&ca.key.with_file_name(CA_ROTATION_FILE));
    let [certificate, key] = [ca.cert, ca.key].map(|path| spec.hosts.resolve(&path));
    let signer = signer_in(files::read(&certificate).ok().as_deref());
    if let Some(signer) = signer.filter(|_| stat::has_content(&key).unwrap_or(false)) {
        let names = ["/etcd-ca.crt", "/etcd-ca.key"].map(PathBuf::from);
        for (name, source) in names.iter().zip([certificate, key]) {
            add(name.clone(), source, FilePurpose::Model);
        }
        if stat::has_content(&rotation).unwrap_or(false) {
            let name = Path::new("/").join(CA_ROTATION_FILE);
            add(name, rotation, FilePurpose::Model);
        }
        listed.host.etcd_ca = Some(names);
        let name = SavedFiles::ETCD_SIGNER.to_owned();
        listed.host.signers.insert(name, signer);
    }
    listed.host.peer_ca_key = peer_ca_key;
    listed
}

impl FileSources {
    /// Returns the reader through which a backup gets these files.
    pub fn reader(self) -> Arc<dyn HostReader> {
        Arc::new(self)
    }

    fn observe(&self) -> Option<Arc<Observation>> {
        let (spec, _) = self.cluster.as_ref()?;
        Some(Survey::default().with(Reader::BackupFiles).begin(spec))
    }
}

/// Makes the reads of a backup's files in a survey.
pub(crate) fn read_ahead(spec: &Cluster) {
    let sources = FileSources {
        cluster: Some((spec.clone(), PathBuf::new())),
        carried: None,
    };
    for listed in list(&sources, None).values() {
        for source in listed.sources.iter().filter(|it| it.remote().is_some()) {
            drop((stat::at(source), program::digest(source)));
        }
        for ca in listed.signing_cas() {
            drop((files::read(ca.certificate), files::read(ca.key)));
        }
    }
}

impl HostReader for FileSources {
    fn collect_files(&self, members: &[MemberInfo], recipients: &[Recipient]) -> SavedFiles {
        collect(self, Some(members), recipients)
    }

    fn sign(&self, members: &[MemberInfo], statement: &str) -> Vec<RecordedSignature> {
        let _observation = self.observe();
        let listed = list(self, Some(members));
        // The members' own keys come first, as for a restore.
        let mut cas = Vec::from_iter(listed.values().rev().flat_map(Listed::signing_cas));
        if cas.is_empty() && self.carried.is_some() {
            // A static pod sees no manifest, but it has the directory of its certificates.
            let directory = HostPath::from(PkiSpec::KUBEADM_DIR).join("etcd");
            cas.push(SigningCa {
                name: SavedFiles::ETCD_SIGNER,
                certificate: directory.join("ca.crt"),
                key: directory.join("ca.key"),
            });
        }
        sign_with_each(&cas, statement)
    }

    fn files_in_use(&self) -> BTreeMap<String, String> {
        files_in_use(self)
    }

    fn local_member(&self) -> Option<EtcdSetup> {
        etcd_setup(&operator_node(), &ServiceSpec::default().unit)
            .ok()
            .flatten()
    }

    fn has_address_of(&self, members: &[MemberView]) -> bool {
        has_local_address(members.iter().flat_map(|member| &member.info.peer_urls))
    }
}
