//! Lists what a backup needs of one host. Nothing is encrypted here.

use std::collections::BTreeMap;
use std::path::Path;

use etcdha_engine::is_lost;
use etcdha_formats::snapshot::saved_files::{
    FilePurpose, MissingFile, SavedFile, SavedFiles, SavedHost, is_plain_path,
};
use etcdha_host::files::FileError;
use etcdha_host::node::Node;
use etcdha_host::{program, stat};
use etcdha_inventory::backup_files::{
    CA_ROTATION_FILE, ETCD_MANIFEST, SIGNERS, is_foreign_manifest, signer_in,
};
use etcdha_inventory::certificate_files::ETCD;
use etcdha_inventory::needed_files::kubeadm::APISERVER_CERTIFICATE;
use etcdha_inventory::needed_files::{FileKind, NeededFile, NeededFiles, Sharing};
use etcdha_inventory::restoring::FoundEncryption;
use etcdha_inventory::{EtcdSetup, MANIFEST_DIR};
use etcdha_manifest::EtcdService;
use etcdha_manifest::kubeadm::component::{Component, ComponentPod};
use etcdha_model::{KubernetesVersion, PkiSpec, Sha256, file_text, hex};
use etcdha_pki::inspect::certificates;
use etcdha_pki::{RevocationList, key_beside};

use crate::certs::retired;
use crate::hosts::files::if_readable;
use crate::hosts::host_files::presence;
use crate::hosts::needed_files::{self, NodeFiles, files_below, is_small_file, shared_files};
use crate::hosts::{encryption, etcd_service, kubelet};

/// The files that have been listed so far.
struct Listing<'a> {
    node: &'a Node,
    host: SavedHost,
}

impl<'a> Listing<'a> {
    fn new(node: &'a Node) -> Self {
        Self {
            node,
            host: SavedHost::default(),
        }
    }

    /// Adds a file unless it is listed already. Returns false if the host does not have it.
    fn add(&mut self, path: &Path, purpose: FilePurpose) -> Result<bool, FileError> {
        if self.host.file(path).is_some() {
            return Ok(true);
        }
        if !is_plain_path(path) || !stat::is_file(self.node.path(path))? {
            return Ok(false);
        }
        // Nothing is known of a file that is only in a mounted directory, so it may be empty.
        if purpose != FilePurpose::Default && is_lost(self.node, path)? {
            return Ok(false);
        }
        self.host.files.push(SavedFile {
            path: path.to_owned(),
            mode: stat::require(self.node.path(path))?.mode & 0o777,
            purpose,
            encrypted: Vec::new(),
        });
        Ok(true)
    }

    /// Adds a file that a rebuild puts back, or else records it as missing.
    fn require(&mut self, path: &Path, purpose: FilePurpose) -> Result<(), FileError> {
        if !self.add(path, purpose)? {
            self.lack(path, None);
        }
        Ok(())
    }

    /// Records a file as missing, even if an unusable one has been listed in its place.
    fn lack(&mut self, path: &Path, why: Option<&str>) {
        self.host.files.retain(|file| file.path != path);
        let file = MissingFile {
            path: path.to_owned(),
            why: why.map(str::to_owned),
        };
        if !self.host.missing_files.contains(&file) {
            self.host.missing_files.push(file);
        }
    }

    /// Adds a member's manifest or unit, its CAs, its revocation lists and its keys for tokens.
    fn add_member(&mut self, setup: &EtcdSetup) -> Result<(), FileError> {
        if !self.add(&setup.path, FilePurpose::Model)? {
            self.host.missing.push(setup.path.display().to_string());
        }
        for file in setup.service.iter().flat_map(EtcdService::files) {
            self.add(&file.path, FilePurpose::Model)?;
        }
        self.add_etcd_ca(setup)?;
        self.host.member_flags.clone_from(&setup.shared_settings);
        for path in setup.shared_files() {
            // etcd can't use an empty list or key, whatever its name is.
            if stat::has_content(self.node.path(&path))? {
                self.require(&path, FilePurpose::Shared)?;
            } else {
                self.lack(&path, None);
            }
        }
        for path in setup.revocation_lists() {
            let list = self.node.read(path)?.unwrap_or_default();
            if RevocationList::is_whole(&list) {
                let digest = hex(&Sha256::digest(&list));
                self.host.revocation_lists.insert(path.to_owned(), digest);
            } else if !list.is_empty() {
                self.lack(path, Some("the revocation list is damaged"));
            }
        }
        self.add_peer_ca(setup)
    }

    /// Adds a separate CA for peers, and its key if that is beside it.
    fn add_peer_ca(&mut self, setup: &EtcdSetup) -> Result<(), FileError> {
        let Some((for_peers, for_clients)) = setup.separate_peer_ca().zip(setup.ca()) else {
            return Ok(());
        };
        let signer = signer_in(self.node.read(for_peers)?.as_deref());
        if signer == signer_in(self.node.read(for_clients)?.as_deref()) {
            return Ok(());
        }
        self.require(for_peers, FilePurpose::Shared)?;
        let (flag, path) = (EtcdSetup::PEER_CA_FLAG, for_peers.display().to_string());
        self.host.member_flags.insert(flag.to_owned(), path);
        let signer = signer.map(|it| (SavedFiles::PEER_SIGNER.to_owned(), it));
        self.host.signers.extend(signer);
        let key = key_beside(for_peers);
        self.host.peer_ca_key = self.add(&key, FilePurpose::Model)?.then_some(key);
        Ok(())
    }

    /// Adds the CA that a member trusts, and its key if that is beside it.
    fn add_etcd_ca(&mut self, setup: &EtcdSetup) -> Result<(), FileError> {
        self.host.uses_tls = setup.value("cert-file").is_some();
        let Some(certificate) = setup.ca() else {
            return Ok(());
        };
        if !self.add(certificate, FilePurpose::Model)? {
            return Ok(());
        }
        self.add(
            &certificate.with_file_name(CA_ROTATION_FILE),
            FilePurpose::Model,
        )?;
        // During a rotation, its chain has the only copy of the cross certificate.
        if let Some(served) = setup.file("cert-file")
            && certificates(&self.node.read(served)?.unwrap_or_default())
                .is_ok_and(|it| it.len() > 1)
        {
            self.add(served, FilePurpose::Model)?;
        }
        let stem = certificate.file_stem().unwrap_or_default().display();
        // These are the names that kubeadm and cfssl give to a key.
        for name in [format!("{stem}.key"), format!("{stem}-key.pem")] {
            let key = certificate.with_file_name(name);
            if self.add(&key, FilePurpose::Model)? {
                self.host.etcd_ca = Some([certificate.to_owned(), key]);
                let signer = signer_in(self.node.read(certificate)?.as_deref());
                let signer = signer.map(|it| (SavedFiles::ETCD_SIGNER.to_owned(), it));
                self.host.signers.extend(signer);
                break;
            }
        }
        Ok(())
    }
}

/// Identifies the keys that a master shares with all others, as far as it has them.
pub(crate) fn signers_of(
    node: &Node,
    apiserver: Option<&ComponentPod>,
) -> Result<BTreeMap<String, String>, FileError> {
    let mut list = NeededFiles::of_pods(apiserver.cloned().as_slice());
    list.find_moved(|path| stat::exists(node.path(path)))?;
    let mut signers = BTreeMap::new();
    for (name, public, _) in SIGNERS {
        let public = list.place_of(public);
        let signer = match signer_in(node.read(&public)?.as_deref()) {
            Some(signer) => Some(signer),
            None if is_lost(node, &public)? => None,
            None => program::digest(node.path(&public))?,
        };
        signers.extend(signer.map(|signer| (name.to_owned(), signer)));
    }
    Ok(signers)
}

/// Reads the etcd member of a host, which is kubeadm's pod or else the service with this unit.
pub(crate) fn etcd_setup(node: &Node, unit: &Path) -> Result<Option<EtcdSetup>, FileError> {
    if let Some(bytes) = node.read(Path::new(ETCD_MANIFEST))? {
        let text = file_text(&bytes);
        return Ok(EtcdSetup::of_manifest(ETCD_MANIFEST.into(), &text));
    }
    let found = etcd_service::find(node, unit)?;
    Ok(found.map(|found| EtcdSetup::of_service(found.path, found.etcd)))
}

/// Lists the files of a host of etcd.
pub(super) fn of_member(node: &Node, setup: &EtcdSetup) -> Result<SavedHost, FileError> {
    let mut listing = Listing::new(node);
    listing.host.name = setup.value("name").unwrap_or_default().to_owned();
    listing.host.addresses = setup.peer_addresses();
    listing.add_member(setup)?;
    Ok(listing.host)
}

/// Reads the list of a master's files. `stacked` is its own etcd member, if it has one.
pub(crate) fn needed_by(node: &Node, stacked: Option<&EtcdSetup>) -> Result<NodeFiles, FileError> {
    needed_files::read(node, stacked, PkiSpec::KUBEADM_DIR.as_ref())
}

/// Picks the files of a master that a backup needs.
pub(crate) fn of_master(
    node: &Node,
    needed: &NodeFiles,
    stacked: Option<&EtcdSetup>,
) -> Result<SavedHost, FileError> {
    let mut listing = Listing::new(node);
    let (list, apiserver) = (&needed.list, needed.pods.component(Component::Apiserver));
    listing.host.moved.clone_from(&list.moved);
    let kubelet_name = kubelet::observe(node)?.node_name;
    listing.host.name = kubelet_name.unwrap_or_else(|| node.name.to_string());
    let advertised = apiserver.and_then(|pod| pod.flag("advertise-address"));
    listing.host.addresses = Vec::from_iter(advertised.and_then(|text| text.parse().ok()));
    let release = apiserver.and_then(|pod| pod.images().next());
    let release = release.and_then(KubernetesVersion::from_image);
    listing.host.kubernetes_version = release.map(|it| it.to_string());
    for (_, public, private) in SIGNERS {
        listing.require(&list.place_of(public), FilePurpose::Shared)?;
        listing.require(&list.place_of(private), FilePurpose::Shared)?;
    }
    for path in retired::files_of_rotations(node, &list.certificates_dir)? {
        listing.add(&path, FilePurpose::Shared)?;
    }
    listing.host.signers = signers_of(node, apiserver)?;
    if let Some(setup) = stacked {
        listing.add_member(setup)?;
    }
    // The names in this certificate are those by which clients reach the API. At another path, it is
    // among the shared files.
    let served = list.certificates_dir.join(APISERVER_CERTIFICATE);
    if !list.moved.contains_key(&served) {
        listing.add(&served, FilePurpose::Model)?;
    }
    // A file that another program shares with other masters has to be put back.
    let is_own = |file: &&NeededFile| {
        let mut uses = list.iter().filter(|other| other.path == file.path);
        uses.all(|other| other.usage.sharing == Sharing::Own)
    };
    let (of_other_pods, own): (Vec<_>, Vec<_>) = list
        .iter()
        .filter(is_own)
        .partition(|file| file.kind == FileKind::OfOtherPod);
    for file in own {
        listing.add(&file.path, FilePurpose::Model)?;
    }
    add_pods(&mut listing, needed)?;
    // The API may depend on these, as on a KMS plugin or on the pod that holds its address.
    for name in needed
        .pods
        .names
        .iter()
        .filter(|it| is_foreign_manifest(it))
    {
        listing.add(&Path::new(MANIFEST_DIR).join(name), FilePurpose::Model)?;
    }
    add_encryption(&mut listing, &needed.pods.path_of(Component::Apiserver))?;
    // A rebuild does without their files, so one that can't be saved must not make the backup incomplete.
    for NeededFile { path, .. } in of_other_pods {
        if is_small_file(node, path)? && if_readable(program::digest(node.path(path)))?.is_some() {
            listing.add(path, FilePurpose::Model)?;
        }
    }
    Ok(listing.host)
}

/// Says what is wrong with the manifest of a component that has no usable pod.
fn lacking_manifest(node: &Node, component: Component, path: &Path) -> Result<String, FileError> {
    let error = node
        .read(path)?
        .and_then(|bytes| ComponentPod::parse(component, &bytes).err());
    Ok(match error {
        Some(error) => format!("a {} that etcdha can read ({error})", path.display()),
        None => path.display().to_string(),
    })
}

fn add_pods(listing: &mut Listing<'_>, needed: &NodeFiles) -> Result<(), FileError> {
    let node = listing.node;
    for component in Component::ALL {
        let (usual, path) = (component.manifest(), needed.pods.path_of(component));
        if needed.pods.component(component).is_none() {
            listing
                .host
                .missing
                .push(lacking_manifest(node, component, &path)?);
        } else if listing.add(&path, FilePurpose::Model)? && path != Path::new(&usual) {
            listing.host.moved.insert(usual.into(), path);
        }
    }
    let shared = shared_files(node, needed)?;
    for (path, digest) in &shared.files {
        let purpose = match digest {
            Some(_) => FilePurpose::Shared,
            None => FilePurpose::Default,
        };
        listing.require(path, purpose)?;
    }
    // What is below /usr comes with the operating system.
    let volumes = shared.volumes.iter();
    for volume in volumes.filter(|it| it.is_read_only && !it.path.starts_with("/usr")) {
        listing.add(&volume.path, FilePurpose::Default)?;
        for path in files_below(node, &volume.path)? {
            if !is_members_own(&needed.list, &path) {
                listing.add(&path, FilePurpose::Default)?;
            }
        }
    }
    // A program that has read a file keeps running after that is lost.
    let is_shared = |file: &NeededFile| file.usage.sharing == Sharing::Same && file.program != ETCD;
    for path in needed.list.lost(is_shared, |path| presence(node, path))? {
        listing.lack(&path, None);
    }
    listing.host.sockets = shared.sockets.into_iter().collect();
    Ok(())
}

/// A member's certificates name its host, so a rebuild issues new ones and must not find the old ones.
fn is_members_own(list: &NeededFiles, path: &Path) -> bool {
    let mut of_member = list.read_by(ETCD);
    of_member.any(|file| {
        file.path == path && matches!(file.kind, FileKind::Certificate | FileKind::PrivateKey(_))
    })
}

fn add_encryption(listing: &mut Listing<'_>, manifest: &Path) -> Result<(), FileError> {
    let manifest = listing.node.read(manifest)?.unwrap_or_default();
    match encryption::find(listing.node, &file_text(&manifest))? {
        FoundEncryption::None => {}
        FoundEncryption::Config(path, config) => {
            listing.require(&path, FilePurpose::Shared)?;
            listing.host.encryption_keys = config.keys();
        }
        FoundEncryption::Missing(path) => listing.require(&path, FilePurpose::Shared)?,
        FoundEncryption::Unknown(why) => {
            let lacking = format!("the encryption configuration ({why})");
            listing.host.missing.push(lacking);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use etcdha_host::files;

    use super::*;

    const MANIFESTS: [&str; 3] = [
        include_str!("../../../../../tests/data/control-plane/kube-apiserver.yaml"),
        include_str!("../../../../../tests/data/control-plane/kube-controller-manager.yaml"),
        include_str!("../../../../../tests/data/control-plane/kube-scheduler.yaml"),
    ];

    #[test]
    fn a_file_that_is_needed_is_missing_if_it_is_gone_or_empty() {
        let root = tempfile::tempdir().unwrap();
        let node = Node {
            name: "m1".parse().unwrap(),
            host: etcdha_host::Host::at(root.path()),
        };
        let write = |path: &str, text: &str| {
            files::ensure_dir(node.path(path).parent().unwrap(), 0o700).unwrap();
            files::write_atomic(node.path(path), text.as_bytes(), 0o600).unwrap();
        };
        let in_pki = |name: &str| format!("{}/{name}", PkiSpec::KUBEADM_DIR);
        let [policy, tokens, key] = ["audit.yaml", "tokens.csv", "sa.key"].map(in_pki);
        let command = "    - kube-apiserver\n";
        let with_flags = format!(
            "{command}    - --audit-policy-file={policy}\n    - --token-auth-file={tokens}\n"
        );
        for (component, text) in Component::ALL.into_iter().zip(MANIFESTS) {
            write(&component.manifest(), &text.replace(command, &with_flags));
        }
        for (_, public, private) in SIGNERS {
            write(&in_pki(public), "public");
            write(&in_pki(private), "private");
        }
        let missing = || {
            let host = of_master(&node, &needed_by(&node, None).unwrap(), None).unwrap();
            let paths = host
                .missing_files
                .iter()
                .map(|it| it.path.display().to_string());
            let paths = Vec::from_iter(paths);
            assert!(host.missing.is_empty() && paths.iter().all(|it| host.file(it).is_none()));
            paths
        };
        assert_eq!(missing(), [&*policy, &*tokens]);
        for path in [&policy, &tokens, &key] {
            write(path, "");
        }
        assert_eq!(missing(), [&*key, &*policy]);
        write(&key, "private");
        write(&policy, "rules: []");
        assert_eq!(missing(), [""; 0]);
    }
}
