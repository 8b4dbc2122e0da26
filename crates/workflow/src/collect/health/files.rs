//! Follows a node's units, manifests and kubeconfigs to the files that they name, and reads each.

use std::cell::RefCell;
use std::convert::Infallible;
use std::path::{Path, PathBuf};
use std::time::Duration;

use etcdha_clients::apiserver::Kubeconfig;
use etcdha_host::files::{self, FileError};
use etcdha_host::node::{FoundService, find_service};
use etcdha_host::{containerd, probe, stat};
use etcdha_inventory::backup_files::{ETCD_MANIFEST, KUBELET_CONFIG, KUBELET_FLAGS};
use etcdha_inventory::host_files::certificates_dir;
use etcdha_inventory::needed_files::{Damage, FileKind, NeededFile, Trust};
use etcdha_inventory::programs::{KUBELET, Service, ServiceRole};
use etcdha_inventory::{EtcdSetup, HostFacts};
use etcdha_manifest::kubeadm::KubeletConfiguration;
use etcdha_manifest::kubeadm::component::{Component, ComponentPod, flag_values};
use etcdha_manifest::lint::{Severity, lint_service};
use etcdha_model::{Host, Role, file_text};
use etcdha_pki::inspect::{self, CertificateFacts, covers, first_certificate};
use etcdha_plan::{BootstrapKubelet, FileExpectation, KUBELET_CONF};
use zeroize::Zeroizing;

use super::{Subject, contents};
use crate::certs::paths::reader_of;
use crate::collect::pods::present_and_missing;
use crate::hosts::etcd_service;

const ETCD: &str = "etcd";
const KUBERNETES_CA: &str = "/etc/kubernetes/pki/ca.crt";
const PACKAGED_UNITS: &str = "/usr/lib/systemd/system";
pub(super) const CONTAINERD_CONFIG: &str = "/etc/containerd/config.toml";

/// A defragmentation replaces the database, and etcd opens the new one within this time.
const REOPEN_DELAY: Duration = Duration::from_millis(700);

/// The flags of the control plane that name CAs.
const AUTHORITY_FLAGS: [(&str, Trust); 4] = [
    ("client-ca-file", Trust::Kubernetes),
    ("cluster-signing-cert-file", Trust::Kubernetes),
    ("requestheader-client-ca-file", Trust::FrontProxy),
    ("etcd-cafile", Trust::Etcd),
];

/// The flags of the apiserver that name a certificate and its key.
const PAIR_FLAGS: [(&str, &str, Trust); 4] = [
    ("tls-cert-file", "tls-private-key-file", Trust::Kubernetes),
    (
        "kubelet-client-certificate",
        "kubelet-client-key",
        Trust::Kubernetes,
    ),
    (
        "proxy-client-cert-file",
        "proxy-client-key-file",
        Trust::FrontProxy,
    ),
    ("etcd-certfile", "etcd-keyfile", Trust::Etcd),
];

/// A kubelet's flags that would be wrong on another node.
const OWN_KUBELET_FLAGS: [&str; 5] = [
    "node-ip",
    "hostname-override",
    "provider-id",
    "node-labels",
    "register-with-taints",
];

struct Listing<'a> {
    subject: &'a Subject<'a>,
    files: Vec<NeededFile>,
    /// The CAs that have been read so far.
    authorities: Vec<CertificateFacts>,
}

/// A file that several programs read is listed for the first of them.
pub(super) fn observe(
    subject: &Subject<'_>,
    services: &[Service],
) -> Result<Vec<NeededFile>, FileError> {
    let mut listing = Listing {
        subject,
        files: Vec::new(),
        authorities: Vec::new(),
    };
    let has = |role| services.iter().any(|service| service.role == role);
    let has_other_runtime =
        has(ServiceRole::Runtime) && services.iter().all(|it| it.name != "containerd");
    if subject.has_joined && !has_other_runtime {
        listing.add_containerd()?;
    }
    if subject.has_joined {
        listing.add_kubelet()?;
    }
    if subject.member.roles.contains(&Role::Etcd) {
        listing.add_member()?;
    }
    if subject.member.roles.contains(&Role::ControlPlane) {
        listing.add_control_plane()?;
    }
    Ok(listing.files)
}

impl Listing<'_> {
    fn exists(&self, path: impl AsRef<Path>) -> Result<bool, FileError> {
        stat::exists(self.subject.node.path(path))
    }

    fn is_listed(&self, path: &Path) -> bool {
        self.files.iter().any(|file| file.path == path)
    }

    /// Reads a text file. `examine` is given contents that are neither empty nor zeros.
    fn add(
        &mut self,
        mut file: NeededFile,
        examine: impl FnOnce(&[u8], &mut NeededFile),
    ) -> Result<(), FileError> {
        if self.is_listed(&file.path) {
            return Ok(());
        }
        let node = &self.subject.node;
        match stat::at(node.path(&file.path))? {
            None => file.damage = Some(Damage::Missing),
            Some(found) if found.kind != stat::FileKind::File => return Ok(()),
            Some(_) => {
                let bytes = Zeroizing::new(node.read(&file.path)?.unwrap_or_default());
                if let FileExpectation::Sha256 { hash } = FileExpectation::of(&bytes) {
                    file.sha256 = Some(hash);
                }
                file.damage = contents::of_text(&bytes);
                if file.damage.is_none() {
                    examine(&bytes, &mut file);
                }
            }
        }
        self.files.push(file);
        Ok(())
    }

    fn add_text(
        &mut self,
        file: NeededFile,
        examine: impl FnOnce(&[u8]) -> Option<Damage>,
    ) -> Result<(), FileError> {
        self.add(file, |bytes, file| file.damage = examine(bytes))
    }

    /// Adds a file that the program does without if it is missing or empty.
    fn add_optional(
        &mut self,
        file: NeededFile,
        examine: impl FnOnce(&[u8]) -> Option<Damage>,
    ) -> Result<(), FileError> {
        self.add_text(file, examine)?;
        let is_absent =
            |file: &mut NeededFile| matches!(file.damage, Some(Damage::Missing | Damage::Empty));
        self.files.pop_if(is_absent);
        Ok(())
    }

    fn add_keys(
        &mut self,
        path: &Path,
        program: &str,
        kind: FileKind,
        trust: Option<Trust>,
    ) -> Result<(), FileError> {
        let mut authorities = std::mem::take(&mut self.authorities);
        let added = self.add(NeededFile::new(path, program, kind), |bytes, file| {
            if file.kind == FileKind::Authority {
                authorities.extend(inspect::read(bytes).certificates().cloned());
            }
            let is_leaf = matches!(
                file.kind,
                FileKind::Certificate | FileKind::CertificateWithKey
            );
            file.trust =
                trust.filter(|_| !is_leaf || !contents::has_unknown_signer(bytes, &authorities));
            match contents::keys_in(bytes, &file.kind, &authorities) {
                Ok(keys) => file.keys = keys,
                Err(damage) => file.damage = Some(damage),
            }
        });
        self.authorities = authorities;
        added
    }

    fn add_pair(
        &mut self,
        certificate: &Path,
        key: &Path,
        program: &str,
        trust: Option<Trust>,
    ) -> Result<(), FileError> {
        self.add_keys(certificate, program, FileKind::Certificate, trust)?;
        self.add_keys(
            key,
            program,
            FileKind::PrivateKey(certificate.to_owned()),
            None,
        )
    }

    /// Adds a kubeconfig, and returns the files that it names.
    fn add_kubeconfig(&mut self, path: &Path, program: &str) -> Result<Vec<PathBuf>, FileError> {
        let named = RefCell::new(Vec::new());
        let (host, authorities) = (self.subject.node.host.clone(), self.authorities.clone());
        self.add(
            NeededFile::new(path, program, FileKind::Kubeconfig),
            |bytes, file| {
                let text = Zeroizing::new(file_text(bytes));
                let note = |path: &Path| {
                    named.borrow_mut().push(path.to_owned());
                    Ok::<_, Infallible>(Vec::new())
                };
                let parsed = Kubeconfig::parse(&text, path.parent().unwrap_or(path));
                let credentials = match parsed.and_then(|it| it.credentials(&host, note)) {
                    Ok(credentials) => credentials,
                    Err(_) if text.contains("insecure-skip-tls-verify") => return,
                    Err(error) => return file.damage = Some(contents::unusable(bytes, error)),
                };
                let has_other_login = ["exec:", "auth-provider:", "tokenFile:"]
                    .iter()
                    .any(|it| text.contains(it));
                if !credentials.has_identity() && !has_other_login {
                    file.damage = Some(contents::unusable(bytes, "it has no credentials"));
                }
                let mut parts = vec![(&credentials.ca[..], FileKind::Authority)];
                if let Some((certificate, key)) = &credentials.identity {
                    parts.push((certificate, FileKind::Certificate));
                    parts.push((&key.pem, FileKind::PrivateKey(path.to_owned())));
                }
                for (part, kind) in parts.iter().filter(|(part, _)| !part.is_empty()) {
                    match contents::keys_in(part, kind, &authorities) {
                        Ok(keys) => file.keys.extend(keys),
                        Err(damage) => file.damage = Some(damage),
                    }
                }
                file.trust = (!credentials.ca.is_empty()).then_some(Trust::Kubernetes);
            },
        )?;
        Ok(named.into_inner())
    }

    fn add_program(&mut self, path: &Path, program: &str) -> Result<(), FileError> {
        if !path.is_absolute() {
            return Ok(());
        }
        let on_host = self.subject.node.path(path);
        let damage = match stat::at(&on_host)? {
            None => Some(Damage::Missing),
            Some(found) if found.mode & 0o111 == 0 => {
                Some(Damage::Invalid("it is not executable".to_owned()))
            }
            Some(found) => contents::of_program(&files::read_part(&on_host, 0, 64)?, found.size),
        };
        self.files.push(NeededFile {
            damage,
            ..NeededFile::new(path, program, FileKind::Program)
        });
        Ok(())
    }

    /// Adds a unit with its drop-ins, its files of variables and its program.
    fn add_service(
        &mut self,
        found: &FoundService,
        program: &str,
        kind: &FileKind,
    ) -> Result<(), FileError> {
        let file = |path: &Path| NeededFile::new(path, program, kind.clone());
        self.add_text(file(&found.path), |bytes| {
            let text = file_text(bytes);
            let is_whole =
                text.contains("ExecStart") && (text.ends_with('\n') || text.contains("[Install]"));
            (!is_whole && !text.contains("[Install]")).then_some(Damage::CutShort)
        })?;
        for part in found.service.unit_files.iter().skip(1) {
            self.add_optional(file(&part.path), contents::of_variables)?;
        }
        for part in &found.service.files {
            self.add_optional(file(&part.path), contents::of_variables)?;
        }
        for path in &found.missing_files {
            self.add_text(file(Path::new(path)), |_| None)?;
        }
        // A damaged unit may name anything.
        let is_sound = self
            .files
            .iter()
            .all(|it| it.program != program || it.damage.is_none());
        match found.service.command().first().filter(|_| is_sound) {
            Some(path) => self.add_program(Path::new(path), program),
            None => Ok(()),
        }
    }

    /// Adds the unit of a package, and returns its service if it has one.
    fn add_packaged_service(&mut self, program: &str) -> Result<Option<FoundService>, FileError> {
        let unit = format!("{program}.service");
        let found = find_service(&self.subject.node, Path::new(&unit))?;
        match &found {
            Some(found) => self.add_service(found, program, &FileKind::CommonSettings)?,
            // A unit that is masked has a file, and its service is reported as stopped.
            None if self.exists(Path::new("/usr/bin").join(program))? => {
                let path = Path::new(PACKAGED_UNITS).join(unit);
                self.add_text(
                    NeededFile::new(path, program, FileKind::CommonSettings),
                    |_| None,
                )?;
            }
            None => {}
        }
        Ok(found)
    }

    fn add_containerd(&mut self) -> Result<(), FileError> {
        let program = "containerd";
        self.add_packaged_service(program)?;
        let is_sound = self.files.iter().all(|file| file.damage.is_none());
        let host = self.subject.node.host.clone();
        let file = NeededFile::new(CONTAINERD_CONFIG, program, FileKind::CommonSettings);
        let mut may_be_cut = false;
        self.add_text(file, |bytes| {
            may_be_cut = !bytes.ends_with(b"\n");
            let timeout = Duration::from_secs(10);
            let dump = is_sound.then(|| host.run(program, &["config", "dump"], timeout).ok())??;
            let why = dump.text.lines().last().unwrap_or_default();
            dump.code
                .is_some_and(|code| code != 0)
                .then(|| contents::unusable(bytes, why))
        })?;
        // containerd starts with its defaults for whatever the file lacks, so that alone is no damage.
        let has_lost_settings = || is_sound && lacks_sandbox_image(&host);
        if let Some(file) = self
            .files
            .last_mut()
            .filter(|it| it.path == Path::new(CONTAINERD_CONFIG))
        {
            match file.damage {
                Some(Damage::Missing | Damage::Empty) if !has_lost_settings() => {
                    self.files.pop();
                }
                None if may_be_cut && has_lost_settings() => file.damage = Some(Damage::CutShort),
                _ => {}
            }
        }
        Ok(())
    }

    fn add_kubelet(&mut self) -> Result<(), FileError> {
        let service = self.add_packaged_service(KUBELET)?;
        let command = service
            .as_ref()
            .map(|it| it.service.command())
            .unwrap_or_default();
        let flags = flag_values(command.iter().skip(1).map(String::as_str));
        let flag = |name: &str| flags.get(name).and_then(|values| values.last());
        if let Some(service) = service.as_ref().filter(|_| flag("kubeconfig").is_none()) {
            self.blame_drop_in(service);
        }
        let running = self.subject.node.processes(KUBELET)?;
        let all_flags = command.iter().chain(running.iter().flat_map(|it| &it.argv));
        if flag_values(all_flags.map(String::as_str))
            .keys()
            .any(|it| OWN_KUBELET_FLAGS.contains(&it.as_str()))
        {
            for file in self.files.iter_mut().filter(|it| it.program == KUBELET) {
                if file.kind == FileKind::CommonSettings && !file.path.starts_with("/usr/lib") {
                    file.kind = FileKind::OwnSettings;
                }
            }
        }

        let needs_static_pods = !self.subject.member.is_worker()
            && flag("pod-manifest-path").is_none()
            && flag("config-dir").is_none();
        let mut configuration = KubeletConfiguration::default();
        let path = flag("config").map_or(KUBELET_CONFIG, String::as_str);
        if flag("config").is_some() || self.exists(KUBELET_FLAGS)? {
            self.add_text(
                NeededFile::new(path, KUBELET, FileKind::CommonSettings),
                |bytes| {
                    configuration =
                        KubeletConfiguration::parse(&file_text(bytes)).unwrap_or_default();
                    contents::of_kubelet_configuration(bytes, needs_static_pods)
                },
            )?;
        }
        let client_ca = configuration.fields.get("authentication");
        let client_ca = client_ca.and_then(|it| it["x509"]["clientCAFile"].as_str());
        let client_ca = Path::new(client_ca.unwrap_or(KUBERNETES_CA));
        self.add_keys(
            client_ca,
            KUBELET,
            FileKind::Authority,
            Some(Trust::Kubernetes),
        )?;
        self.add_kubelet_credentials(flag("kubeconfig").map_or(KUBELET_CONF, String::as_str))?;

        // The kubelet makes this pair again if both files are gone, and exits if only one is.
        let [certificate, key] =
            ["crt", "key"].map(|it| Path::new(HostFacts::KUBELET_SERVING).with_extension(it));
        let is_used = configuration.text("tlsCertFile").is_none()
            && configuration
                .fields
                .get("serverTLSBootstrap")
                .is_none_or(|it| *it != true);
        if is_used && (self.exists(&certificate)? || self.exists(&key)?) {
            self.add_pair(&certificate, &key, KUBELET, None)?;
        }
        Ok(())
    }

    /// Without kubeadm's drop-in, a kubelet starts with no configuration and joins no cluster.
    fn blame_drop_in(&mut self, service: &FoundService) {
        let name = "10-kubeadm.conf";
        if let Some(file) = self.files.iter_mut().find(|file| file.path.ends_with(name)) {
            file.damage.get_or_insert(Damage::CutShort);
        } else if self.files.iter().all(|file| file.damage.is_none()) {
            let path = service.path.with_extension("service.d").join(name);
            let file = NeededFile::new(path, KUBELET, FileKind::CommonSettings);
            self.files.push(NeededFile {
                damage: Some(Damage::Missing),
                ..file
            });
        }
    }

    fn add_kubelet_credentials(&mut self, kubeconfig: &str) -> Result<(), FileError> {
        let mut named = self.add_kubeconfig(Path::new(kubeconfig), KUBELET)?;
        let current = PathBuf::from(BootstrapKubelet::CERTIFICATE);
        named.extend(self.exists(&current)?.then(|| current.clone()));
        if named.contains(&current) {
            self.add_keys(
                &current,
                KUBELET,
                FileKind::CertificateWithKey,
                Some(Trust::Kubernetes),
            )?;
        }
        Ok(())
    }

    /// Marks a manifest that names an address which neither this host nor its certificate has.
    fn check_address(
        &mut self,
        manifest: &Path,
        address: std::net::IpAddr,
        certificate: Option<&Path>,
    ) -> Result<(), FileError> {
        let Subject { member, node, .. } = self.subject;
        let Some(certificate) =
            certificate.filter(|_| member.addresses().all(|own| own != address))
        else {
            return Ok(());
        };
        let leaf = first_certificate(&node.read(certificate)?.unwrap_or_default());
        let is_foreign = leaf.is_ok_and(|leaf| {
            !covers(&leaf, &Host::Ip(address)) && covers(&leaf, &Host::Ip(member.address))
        }) && !probe::can_listen(&node.host, address)?;
        if let Some(file) = self
            .files
            .iter_mut()
            .find(|file| file.path == manifest)
            .filter(|_| is_foreign)
        {
            file.damage
                .get_or_insert(Damage::OfAnotherHost(address.to_string()));
        }
        Ok(())
    }

    fn add_member(&mut self) -> Result<(), FileError> {
        let Subject {
            spec,
            member,
            node,
            setup,
            ..
        } = self.subject;
        let name = &member.name;
        let log = setup.as_ref().map_or_else(
            || spec.data_dir(name).join("member/wal"),
            |it| it.log_dir(spec, name),
        );
        // A host without data may have yet to join, and then needs none of these files.
        let is_member = setup.is_some() || self.exists(&log)?;
        if !is_member {
            return Ok(());
        }
        if setup
            .as_ref()
            .map_or(spec.is_static_pod(member), |it| it.unit.is_none())
        {
            let path = setup
                .as_ref()
                .map_or(Path::new(ETCD_MANIFEST), |it| &it.path);
            self.add_text(
                NeededFile::new(path, ETCD, FileKind::Manifest),
                contents::of_manifest,
            )?;
        } else if self.subject.has_systemd {
            self.add_etcd_service()?;
        }
        let is_sound = self
            .files
            .iter()
            .all(|file| file.program != ETCD || file.damage.is_none());
        let Some(setup) = setup.as_ref().filter(|_| is_sound) else {
            return Ok(());
        };
        for (prefix, trust) in [("", Trust::Etcd), ("peer-", Trust::EtcdPeers)] {
            if let Some(path) = setup.file(&format!("{prefix}trusted-ca-file")) {
                self.add_keys(path, ETCD, FileKind::Authority, Some(trust))?;
            }
            if let Some(pair) = setup.pair(prefix) {
                let has_authority = setup.file(&format!("{prefix}trusted-ca-file")).is_some();
                self.add_pair(&pair.cert, &pair.key, ETCD, has_authority.then_some(trust))?;
            }
        }
        for path in setup.shared_files() {
            // A revocation list is binary, so only its presence is checked.
            let damage = (!stat::has_content(node.path(&path))?).then_some(Damage::Missing);
            self.files.push(NeededFile {
                damage,
                ..NeededFile::new(path, ETCD, FileKind::Authority)
            });
        }
        if let Some(address) = setup
            .peer_addresses()
            .first()
            .filter(|_| setup.unit.is_none())
        {
            self.check_address(&setup.path, *address, setup.file("peer-cert-file"))?;
        }
        self.add_data(setup)?;
        self.check_access(setup)
    }

    fn add_etcd_service(&mut self) -> Result<(), FileError> {
        let Subject { spec, node, .. } = self.subject;
        let file = |path: &Path| NeededFile::new(path, ETCD, FileKind::OwnSettings);
        let unit = &spec.etcd.service.unit;
        let (Some(service), Some(found)) =
            (find_service(node, unit)?, etcd_service::find(node, unit)?)
        else {
            // Its operator may start etcd without any unit.
            return if spec.etcd.service.manage {
                self.add_text(file(unit), |_| None)
            } else {
                Ok(())
            };
        };
        self.add_service(&service, ETCD, &FileKind::OwnSettings)?;
        let is_wrong = || {
            let has_error = |found: Vec<etcdha_manifest::lint::Finding>| {
                // These two are about a member without TLS, which works.
                let mut errors = found.iter().filter(|it| it.severity == Severity::Error);
                errors.any(|it| !["M020", "M021", "M024", "M025"].contains(&it.rule.id))
            };
            !found.is_configured() || lint_service(&found.etcd).map_or(true, has_error)
        };
        let is_cut =
            |bytes: &[u8]| (!bytes.ends_with(b"\n") && is_wrong()).then_some(Damage::CutShort);
        if let Some(path) = found.etcd.config_path() {
            self.add_text(file(&path), is_cut)?;
        }
        for part in &service.service.files {
            if let Some(file) = self
                .files
                .iter_mut()
                .find(|file| file.path == part.path && file.damage.is_none())
            {
                file.damage = is_cut(part.text.as_bytes());
            }
        }
        Ok(())
    }

    /// A member that runs keeps working on files that were deleted or replaced, until it restarts.
    fn add_data(&mut self, setup: &EtcdSetup) -> Result<(), FileError> {
        let Subject {
            spec, member, node, ..
        } = self.subject;
        let database = setup.database(spec, &member.name);
        let log = setup.log_dir(spec, &member.name);
        let examine = || -> Result<[Option<Damage>; 2], FileError> {
            let process = crate::hosts::etcd_setup::find_process(setup, node)?;
            // A new process has yet to open its files.
            let has_started =
                process.is_some_and(|(it, _)| it.age_seconds.is_some_and(|age| age >= 5));
            if !has_started || setup.file("data-dir").is_none() {
                return Ok([None, None]);
            }
            let stored = node.stored_cluster(&database)?;
            let of_database = if !stat::exists(node.path(&database))? {
                Some(Damage::Missing)
            } else if !files::is_locked(node.path(&database))? {
                Some(Damage::NotInUse)
            } else {
                stored
                    .is_none()
                    .then(|| Damage::Invalid("it is no database".to_owned()))
            };
            let members = stored
                .filter(|_| of_database.is_none())
                .map(|it| it.members)
                .unwrap_or_default();
            let of_log = match node.log_identity(&log)? {
                None if stat::exists(node.path(&log))? => {
                    Some(Damage::Invalid("it has no log that can be read".to_owned()))
                }
                None => Some(Damage::Missing),
                Some((id, _)) => (!members.is_empty() && members.iter().all(|it| it.id != id.0))
                    .then_some(Damage::OfAnotherCluster),
            };
            Ok([of_database, of_log])
        };
        let mut found = examine()?;
        if found != [None, None] {
            std::thread::sleep(REOPEN_DELAY);
            found = examine()?;
        }
        let mut segments = Vec::new();
        if setup.unit.is_some() {
            segments = files::list(node.path(&log))?;
            segments.retain(|name| name.ends_with(".wal"));
        }
        let segments = segments.iter().map(|name| (log.join(name), None));
        for (path, damage) in [database.clone(), log.clone()]
            .into_iter()
            .zip(found)
            .chain(segments)
        {
            self.files.push(NeededFile {
                damage,
                ..NeededFile::new(path, ETCD, FileKind::Data)
            });
        }
        Ok(())
    }

    /// Marks the files that the user of etcd's service can't read. systemd reads the unit for it.
    fn check_access(&mut self, setup: &EtcdSetup) -> Result<(), FileError> {
        let node = &self.subject.node;
        let Some(service) = &setup.service else {
            return Ok(());
        };
        let Some(user) = service.service.user.as_deref() else {
            return Ok(());
        };
        let Some((account, reader)) = reader_of(node, user)? else {
            return Ok(());
        };
        let config = service.config_path();
        for file in self
            .files
            .iter_mut()
            .filter(|file| file.program == ETCD && file.damage.is_none())
        {
            if file.kind == FileKind::OwnSettings && config.as_ref() != Some(&file.path) {
                continue;
            }
            if let Some(blocker) = reader.blocker(&node.host, &file.path)? {
                let is_it = |path: &&Path| node.path(path).shown() == blocker.path;
                let blocker = file.path.ancestors().find(is_it).unwrap_or(&file.path);
                file.damage = Some(Damage::closed(user, account, blocker.to_owned()));
            }
        }
        Ok(())
    }

    fn add_control_plane(&mut self) -> Result<(), FileError> {
        for component in Component::ALL {
            let file = NeededFile::new(component.manifest(), component.name(), FileKind::Manifest);
            // A manifest may have another name, and the diagnosis of the pods knows if it is lost.
            self.add_optional(file, contents::of_manifest)?;
        }
        let (pods, _) = present_and_missing(&self.subject.node)?;
        let pki = certificates_dir(&pods);
        for pod in &pods {
            let manifest = PathBuf::from(pod.component().manifest());
            if self
                .files
                .iter()
                .all(|file| file.path != manifest || file.damage.is_none())
            {
                self.add_pod(pod, &pki)?;
            }
        }
        Ok(())
    }

    fn add_pod(&mut self, pod: &ComponentPod, pki: &Path) -> Result<(), FileError> {
        let program = pod.component().name();
        let needed = pod.needed_files(pki);
        // Only a file that has the same path in the pod and on the host is known by its flag.
        let named = |flag: &str| {
            pod.flag(flag)
                .map(Path::new)
                .filter(|path| needed.iter().any(|it| it == path))
        };
        for (flag, trust) in AUTHORITY_FLAGS {
            if let Some(path) = named(flag) {
                self.add_keys(path, program, FileKind::Authority, Some(trust))?;
            }
        }
        if let Some((certificate, key)) =
            named("cluster-signing-cert-file").zip(named("cluster-signing-key-file"))
        {
            self.add_keys(
                key,
                program,
                FileKind::PrivateKey(certificate.to_owned()),
                None,
            )?;
        }
        if let Some(path) = named("kubeconfig") {
            self.add_kubeconfig(path, program)?;
        }
        if pod.component() == Component::Apiserver {
            for (certificate, key, trust) in PAIR_FLAGS {
                if let Some((certificate, key)) = named(certificate).zip(named(key)) {
                    self.add_pair(certificate, key, program, Some(trust))?;
                }
            }
            // With several files, it is unknown which of them has the half of the signing key.
            let has_one_file = pod
                .flags()
                .get("service-account-key-file")
                .is_some_and(|it| it.len() == 1);
            if let Some(public) = named("service-account-key-file").filter(|_| has_one_file) {
                self.add_keys(
                    public,
                    program,
                    FileKind::PublicKey,
                    Some(Trust::ServiceAccounts),
                )?;
                if let Some(key) = named("service-account-signing-key-file") {
                    self.add_keys(key, program, FileKind::PrivateKey(public.to_owned()), None)?;
                }
            }
            if let Some(address) = pod.flag("advertise-address").and_then(|it| it.parse().ok()) {
                self.check_address(
                    Path::new(&pod.component().manifest()),
                    address,
                    named("tls-cert-file"),
                )?;
            }
        }
        let required = if pod.has_sidecar() {
            Vec::new()
        } else {
            pod.configuration_files(pki)
        };
        for path in required {
            self.add_text(
                NeededFile::new(path, program, FileKind::CommonSettings),
                |_| None,
            )?;
        }
        Ok(())
    }
}

/// Returns true if containerd's configuration names another sandbox image than its pods have used.
fn lacks_sandbox_image(host: &etcdha_host::Host) -> bool {
    // Some releases dump nothing if the file is missing.
    let settings = containerd::settings(host).or_else(|_| containerd::default_settings(host));
    let (Ok(settings), Ok(images)) = (settings, containerd::images(host)) else {
        return false;
    };
    let has_one = images.iter().any(|image| image.contains("/pause:"));
    has_one
        && settings
            .sandbox_images
            .iter()
            .any(|image| !images.contains(image))
}
