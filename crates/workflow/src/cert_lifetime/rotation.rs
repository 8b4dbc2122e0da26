//! The state of a rotation: one file beside the CA's key, from its first step to its last.
//!
//! It holds the new key, the new CA, the old CA, and the old leaves. The key is encrypted there if it will be so anywhere.
//! Each host that gets the new key has a copy, so that the rotation goes on from any of them, and from
//! any of their backups.
//!
//! Separate CAs for clients and peers are rotated one at a time, and the old CA in the file says
//! which. The file is looked for on every member that answers, because operators may name different
//! copies of the CA.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use etcdha_engine::{generate_key, kept_key_suffix, kept_path, parse_key};
use etcdha_host::client_key::KeyFile;
use etcdha_host::files::{self, FileError};
use etcdha_host::node::Node;
use etcdha_host::node::check::clients;
use etcdha_host::{HostPath, program, stat};
use etcdha_inventory::backup_files::CA_ROTATION_FILE;
use etcdha_inventory::certificate_files::{APISERVER, CertificateUse, ETCD};
use etcdha_model::{CaFiles, MemberSpec, PkiLayout, RefusalId, SecretBytes, Topology};
use etcdha_pki::inspect::{CertificateFacts, first_certificate, signed_by};
use etcdha_pki::{
    CaRequest, CertificateAuthority, Strictness, Subject, ca_paths_of, issue_ca, key_beside,
};
use etcdha_planner::commands::cert_lifetime::draft::cannot_sign;
use etcdha_planner::commands::cert_lifetime::rotated_ca::{self, unusable};
use etcdha_steps::certificate_file::{chains, pem};
use etcdha_steps::{Action, DeleteSecrets, Step, StoreCa, StorePart, Transient};
use zeroize::Zeroizing;

use super::protection::{Protection, is_protected};
use crate::certs::inventory::locate;
use crate::certs::issuing::{load_authority, load_templates};
use crate::certs::rotation_file::{rotation_place, usual_rotation_file};
use crate::hosts::ca_location::{ca_files, is_reachable};
use crate::{Cluster, ObserveError, Refusal};

pub(super) struct Rotation<'a> {
    passphrase: Option<&'a str>,
    holder: Node,
    /// The declared files on that node.
    files: CaFiles,
    /// True if it replaces a separate CA for peers. Its state is kept in the same place then.
    is_for_peers: bool,
    pub(super) is_new: bool,
    pub(super) authority: CertificateAuthority,
    pub(super) new: CertificateFacts,
    pub(super) old: CertificateFacts,
    pub(super) old_leaves: Vec<CertificateFacts>,
}

/// Where the new key is installed.
struct Places {
    /// The CA's files on the host that holds the rotation's file.
    own: CaFiles,
    copies: Vec<(Node, PathBuf)>,
}

/// The steps that store the new key.
pub(super) struct KeySteps {
    /// Writes the rotation's file, unless that exists.
    pub(super) begin: Option<Step>,
    /// Copies it to the hosts that lack it.
    pub(super) share: Option<Step>,
    /// Installs the key, with the notes on that.
    pub(super) install: (Step, Vec<String>),
    /// They remove the copies, and then the file.
    pub(super) end: Vec<Step>,
}

impl<'a> Rotation<'a> {
    /// Reads the rotation that is under way, or prepares one. Its key is then only in the memory of
    /// the host that will store it.
    pub(super) fn open(
        spec: &Cluster,
        observed: &CertificateUse,
        for_peers: bool,
        passphrase: Option<&'a str>,
    ) -> Result<Self, ObserveError> {
        let declared = rotation_place(spec)?;
        if !is_reachable(spec, &declared.key) {
            let what = format!(
                "the new key can't be stored at {}, whose host has left or is down",
                declared.key.display()
            );
            let fix = "name the same paths on a member under pki.ca";
            return Err(Refusal::new(RefusalId::CaUnusable, what, fix).into());
        }
        let ((holder, key), (other, cert)) =
            (locate(spec, &declared.key), locate(spec, &declared.cert));
        if holder.host != other.host || key == cert {
            return Err(unusable("pki.ca does not name two files on one host").into());
        }
        let file = holder.path(key.with_file_name(CA_ROTATION_FILE));
        let found = files::read_optional(&file)?.map(Zeroizing::new);
        let (authority, all) = match &found {
            Some(bytes) => (
                load_authority(&file, &file, passphrase).map_err(|why| unreadable(&why))?,
                chains(bytes).map_err(|it| cannot_sign(&it))?.concat(),
            ),
            None => {
                let mut all = rotated_ca::with_leaves(spec, &observed.stored, for_peers)?;
                let template = load_templates(&spec.pki, Strictness::Lenient)?.value.ca;
                let mut request =
                    CaRequest::from_template(&template).map_err(|it| cannot_sign(&it))?;
                // Two CAs of one name confuse OpenSSL.
                let name = Some(observed.now.strftime("etcd-ca-%Y%m%d-%H%M%S").to_string());
                request.subject = Subject {
                    common_name: name,
                    ..Subject::default()
                }
                .to_name()
                .map_err(|it| cannot_sign(&it))?;
                let key = generate_key(&file, template.key.unwrap_or_default())
                    .map_err(|it| cannot_sign(&it))?;
                let (authority, issued) =
                    issue_ca(&request, key, observed.now).map_err(|it| cannot_sign(&it))?;
                all.insert(
                    0,
                    CertificateFacts::from_der(&issued.der).map_err(|it| cannot_sign(&it))?,
                );
                (authority, all)
            }
        };
        let mut all = all.into_iter();
        let (new, old) = all
            .next()
            .zip(all.next())
            .ok_or_else(|| unusable(&format!("{file} lacks the old CA")))?;
        Ok(Self {
            passphrase,
            holder,
            files: CaFiles { cert, key },
            is_for_peers: rotated_ca::has_other_ca(
                &observed.stored,
                spec.etcd.client_port,
                [&new, &old],
            ),
            is_new: found.is_none(),
            authority,
            new,
            old,
            old_leaves: all.collect(),
        })
    }

    fn step(&self, part: StorePart, text: &str) -> Step {
        let secret = |text: &str| Transient::new(SecretBytes(text.as_bytes().to_vec().into()));
        Step::new(
            &self.holder.name,
            Action::StoreCa(StoreCa {
                path: self.files.key.with_file_name(CA_ROTATION_FILE),
                part,
                text: secret(text),
                passphrase: self.passphrase.map(secret).unwrap_or_default(),
            }),
        )
    }

    /// # Errors
    /// A key that is to be replaced can't be read, or is encrypted with another passphrase.
    pub(super) fn key_steps(
        &self,
        spec: &Cluster,
        observed: &CertificateUse,
    ) -> Result<KeySteps, ObserveError> {
        let places = if self.is_for_peers {
            self.places_for_peers(spec, observed)?
        } else {
            self.places(spec)?
        };
        let protection = self.protection(spec, &places)?;
        let (share, end) = self.copy_steps(spec, &places)?;
        Ok(KeySteps {
            begin: self.is_new.then(|| self.begin(&protection)).transpose()?,
            share,
            install: self.install(places, &protection)?,
            end,
        })
    }

    /// Returns the step that copies the rotation's file, and those that remove it everywhere.
    fn copy_steps(
        &self,
        spec: &Cluster,
        places: &Places,
    ) -> Result<(Option<Step>, Vec<Step>), FileError> {
        let own = self.files.key.with_file_name(CA_ROTATION_FILE);
        let digest = program::digest(self.holder.path(&own))?;
        let path = usual_rotation_file(spec);
        let (mut copies, mut end) = (Vec::new(), Vec::new());
        for node in spec.nodes(spec.all_but_workers()) {
            if node.host == self.holder.host && path == own {
                continue;
            }
            let found = program::digest(node.path(&path))?;
            let gets_key = places.copies.iter().any(|(it, _)| it.name == node.name);
            if gets_key && (self.is_new || found != digest) {
                copies.push((node.name.to_string(), path.clone()));
            }
            if gets_key || found.is_some() {
                let delete = DeleteSecrets {
                    what: format!("its copy of {CA_ROTATION_FILE}"),
                    paths: vec![path.clone()],
                };
                end.push(Step::new(&node.name, Action::DeleteSecrets(delete)));
            }
        }
        end.push(self.step(StorePart::End, ""));
        let share = (!copies.is_empty()).then(|| self.step(StorePart::Share { copies }, ""));
        Ok((share, end))
    }

    fn protection(&self, spec: &Cluster, places: &Places) -> Result<Protection, ObserveError> {
        let look = |path: HostPath| is_protected(&path, self.passphrase);
        let own = look(self.holder.path(&places.own.key))?;
        let copies = places.copies.iter().map(|(node, key)| look(node.path(key)));
        let copies = copies.collect::<Result<Vec<_>, _>>()?;
        let mut related = Vec::new();
        if own.is_none() {
            related.push(look(
                self.holder
                    .path(self.files.key.with_file_name(CA_ROTATION_FILE)),
            )?);
            if !self.is_for_peers {
                // This may be another node's copy, which signs in the place of the missing key.
                related.push(look(spec.hosts.resolve(&ca_files(&spec.pki).key))?);
            }
        }
        Ok(Protection::of(own, &copies, &related))
    }

    fn begin(&self, protection: &Protection) -> Result<Step, Refusal> {
        let key = self.authority.key();
        let key = match self.passphrase.filter(|_| protection.is_anywhere()) {
            Some(passphrase) => key
                .to_encrypted_pem(passphrase)
                .map_err(|it| cannot_sign(&it))?,
            None => key.to_pem(),
        };
        let all = [&[self.new.clone(), self.old.clone()], &self.old_leaves[..]].concat();
        Ok(self.step(StorePart::Begin, &Zeroizing::new(pem(&all) + &key)))
    }

    fn install(
        &self,
        places: Places,
        protection: &Protection,
    ) -> Result<(Step, Vec<String>), FileError> {
        let CaFiles { cert, key } = places.own;
        let mut notes =
            Vec::from_iter(self.replacement_note(&self.holder.path(&key), Some(&cert))?);
        let own = (self.holder.name.to_string(), key.clone());
        let mut protected = Vec::from_iter(protection.own.then_some(own));
        let mut copies = Vec::new();
        for ((node, path), is_protected) in places.copies.into_iter().zip(&protection.copies) {
            notes.extend(self.replacement_note(&node.path(&path), None)?);
            let copy = (node.name.to_string(), path);
            protected.extend(is_protected.then(|| copy.clone()));
            copies.push(copy);
        }
        notes.push(protection.note().to_owned());
        let part = StorePart::Install {
            cert,
            key,
            copies,
            protected,
        };
        Ok((self.step(part, &self.authority.certificate_pem()), notes))
    }

    /// The key goes wherever the old one is, and to the masters on which kubeadm needs it.
    fn places(&self, spec: &Cluster) -> Result<Places, FileError> {
        let own = self.files.clone();
        let path = spec.pki.host_dir.join(ca_paths_of(&spec.pki).key);
        let mut copies = Vec::new();
        for node in spec.nodes(spec.all_but_workers()) {
            let is_kubeadms = spec.pki.layout == PkiLayout::Kubeadm
                && spec.topology == Topology::Stacked
                && stat::exists(node.path(spec.pki.host_dir.join("ca.key")))?;
            let is_source = node.host == self.holder.host && path == own.key;
            if !is_source && (is_kubeadms || stat::exists(node.path(&path))?) {
                copies.push((node, path.clone()));
            }
        }
        Ok(Places { own, copies })
    }

    /// The key of a CA for peers is only looked for beside its certificate on the members, so at least
    /// one of them gets it.
    fn places_for_peers(
        &self,
        spec: &Cluster,
        observed: &CertificateUse,
    ) -> Result<Places, FileError> {
        let mut own = None;
        let mut others = Vec::new();
        for member in spec.etcd_members() {
            let program = observed.programs.get(&(member.name.clone(), ETCD));
            let setup = program.and_then(|program| program.setup.as_ref());
            let Some(cert) = setup.and_then(|setup| setup.file("peer-trusted-ca-file")) else {
                continue;
            };
            let node = spec.node(member);
            if node.host == self.holder.host {
                own = Some(cert.to_owned());
            } else {
                others.push((node, key_beside(cert)));
            }
        }
        let mut copies = Vec::new();
        for (node, key) in &others {
            if stat::exists(node.path(key))? {
                copies.push((node.clone(), key.clone()));
            }
        }
        if own.is_none() && copies.is_empty() {
            copies.extend(others.into_iter().next());
        }
        let name = self.new.not_before.strftime("peer-ca-%Y%m%d-%H%M%S.crt");
        let cert = own.unwrap_or_else(|| self.files.key.with_file_name(name.to_string()));
        let key = key_beside(&cert);
        Ok(Places {
            own: CaFiles { cert, key },
            copies,
        })
    }

    /// Says where the key at `key` is kept, and the old certificate if `cert` is given.
    fn replacement_note(
        &self,
        key: &HostPath,
        cert: Option<&Path>,
    ) -> Result<Option<String>, FileError> {
        let Some(suffix) = kept_key_suffix(key, self.authority.key(), self.passphrase)? else {
            return Ok(None);
        };
        let kept_key = kept_path(key, &suffix);
        let mut note = format!("The new key replaces {key}. The old one is kept as {kept_key}");
        if let Some(cert) = cert {
            let kept_cert = kept_path(&self.holder.path(cert), &suffix);
            note += &format!(", and the old certificate as {kept_cert}");
        }
        Ok(Some(note + "."))
    }

    /// Returns the old CA with its key. An earlier run has kept that key beside the new one.
    pub(super) fn old_authority(
        &self,
        spec: &Cluster,
        observed: &CertificateUse,
    ) -> Result<Option<Arc<CertificateAuthority>>, FileError> {
        if let Some(found) = observed
            .authorities
            .iter()
            .find(|found| found.is_subject_of(&self.old))
        {
            return Ok(Some(found.clone()));
        }
        let own = if self.is_for_peers {
            self.places_for_peers(spec, observed)?.own
        } else {
            self.files.clone()
        };
        let key = self.holder.path(&own.key);
        let start = format!(
            "{}{}",
            own.key.file_name().unwrap_or_default().display(),
            StoreCa::KEPT_MARKER
        );
        let names = key
            .parent()
            .map(files::list)
            .transpose()?
            .unwrap_or_default();
        for name in names.iter().filter(|name| name.starts_with(&start)) {
            let kept = parse_key(&KeyFile::read(key.with_file_name(name))?, self.passphrase);
            if let Some(Ok(authority)) = kept
                .ok()
                .map(|kept| CertificateAuthority::from_der(&self.old.der, kept))
            {
                return Ok(Some(Arc::new(authority)));
            }
        }
        Ok(None)
    }
}

fn unreadable(why: &str) -> Refusal {
    Refusal::new(
        RefusalId::CaUnusable,
        format!("the rotation that is under way can't go on: {why}"),
        "if the old key had a passphrase, set ETCDHA_CA_PASSPHRASE to it; otherwise restore that file",
    )
}

/// Finds the clients of etcd that get no new certificates from etcdha.
pub(super) fn other_clients(
    spec: &Cluster,
    observed: &CertificateUse,
) -> Result<Vec<String>, FileError> {
    let known = Vec::from_iter(spec.all_but_workers().flat_map(MemberSpec::addresses));
    let mut found = BTreeSet::new();
    for node in spec.nodes(spec.all_but_workers()) {
        let addresses = clients(&node, spec.etcd.client_port)?
            .into_iter()
            .map(|it| it.ip());
        found.extend(
            addresses
                .filter(|it| !it.is_loopback() && !known.contains(it))
                .map(|it| it.to_string()),
        );
        if !observed
            .programs
            .contains_key(&(node.name.clone(), APISERVER))
            && !node.processes(APISERVER)?.is_empty()
        {
            found.insert(format!(
                "the apiserver of {}, which is no static pod",
                node.name
            ));
        }
    }
    Ok(Vec::from_iter(found))
}

/// Finds the other leaves of the old CA in the directories of etcd's certificates. Installers keep
/// copies there, and pairs for clients. They are only named, because one may be meant to end.
pub(super) fn left_behind(
    spec: &Cluster,
    observed: &CertificateUse,
    old: &CertificateFacts,
) -> Result<Vec<PathBuf>, FileError> {
    let mut found = Vec::new();
    for node in spec.nodes(spec.all_but_workers()) {
        let known = Vec::from_iter(observed.stored.on(&node.name));
        let of_etcd = known.iter().filter(|file| file.is_for_etcd);
        let directories: BTreeSet<_> = of_etcd.filter_map(|file| file.path.parent()).collect();
        for directory in directories {
            for name in files::list(node.path(directory))? {
                let path = directory.join(&name);
                let is_certificate = [".crt", ".pem"].iter().any(|end| name.ends_with(end));
                if !is_certificate
                    || name == CA_ROTATION_FILE
                    || known.iter().any(|file| file.path == path)
                {
                    continue;
                }
                let bytes = node.read(&path).ok().flatten().map(Zeroizing::new);
                let leaf = bytes.and_then(|bytes| first_certificate(&bytes).ok());
                if leaf.is_some_and(|leaf| !leaf.is_ca() && signed_by(&leaf, old).is_ok()) {
                    found.push(node.path(&path).shown());
                }
            }
        }
    }
    Ok(found)
}
