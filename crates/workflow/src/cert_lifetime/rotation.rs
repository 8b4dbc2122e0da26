//! The state of a rotation: one file beside the CA's key, from its first step to its last.
//!
//! It holds the new key, the new CA, the old CA, and the old leaves, with which the last gate
//! proves that the old CA is refused.

use std::collections::BTreeSet;
use std::path::Path;

use etcdha_host::files::{self, FileError};
use etcdha_host::node::Node;
use etcdha_host::node::check::clients;
use etcdha_host::pairs::SecretBytes;
use etcdha_host::{HostPath, stat};
use etcdha_inventory::certificate_files::{APISERVER, CertificateFile, CertificateUse, ETCD};
use etcdha_model::{CaFiles, MemberSpec, PkiLayout, RefusalId, Topology};
use etcdha_pki::inspect::{CertificateFacts, signed_by};
use etcdha_pki::{CaRequest, CertificateAuthority, Strictness, Subject, ca_paths_of, issue_ca};
use etcdha_plan::certificate_file::{chains, pem};
use etcdha_plan::{Action, Step, StoreCa, StorePart, Transient, generate_key};
use etcdha_planner::commands::cert_lifetime::draft::cannot_sign;
use zeroize::Zeroizing;

use crate::certs::inventory::locate;
use crate::certs::issuing::{load_authority, load_templates};
use crate::certs::rotation_file::FILE;
use crate::hosts::ca_location::{is_reachable, rotation_files};
use crate::{Cluster, ObserveError, Refusal};

pub(super) struct Rotation {
    holder: Node,
    /// The declared files on that node.
    files: CaFiles,
    pub(super) is_new: bool,
    pub(super) authority: CertificateAuthority,
    pub(super) new: CertificateFacts,
    pub(super) old: CertificateFacts,
    pub(super) old_leaves: Vec<CertificateFacts>,
}

impl Rotation {
    /// Reads the rotation that is under way, or prepares one. Its key is then only in the memory of
    /// the host that will store it.
    pub(super) fn open(spec: &Cluster, observed: &CertificateUse) -> Result<Self, ObserveError> {
        let declared = rotation_files(spec);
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
        let file = holder.path(key.with_file_name(FILE));
        let found = files::read_optional(&file)?.map(Zeroizing::new);
        let (authority, all) = match &found {
            Some(bytes) => (
                load_authority(&file, &file, None).map_err(|it| cannot_sign(&it))?,
                chains(bytes).map_err(|it| cannot_sign(&it))?.concat(),
            ),
            None => {
                let mut all = in_use(observed)?;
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
            holder,
            files: CaFiles { cert, key },
            is_new: found.is_none(),
            authority,
            new,
            old,
            old_leaves: all.collect(),
        })
    }

    fn step(&self, part: StorePart, text: String) -> Step {
        let text = Transient::new(SecretBytes(text.into_bytes().into()));
        Step::new(
            &self.holder.name,
            Action::StoreCa(StoreCa {
                path: self.files.key.with_file_name(FILE),
                part,
                text,
            }),
        )
    }

    pub(super) fn begin(&self) -> Option<Step> {
        let all = [&[self.new.clone(), self.old.clone()], &self.old_leaves[..]].concat();
        self.is_new
            .then(|| self.step(StorePart::Begin, pem(&all) + &self.authority.key().to_pem()))
    }

    /// Returns the step that installs the new key, and a note for each key that it replaces. The key
    /// goes wherever the old one is, and to the masters on which kubeadm needs it.
    pub(super) fn install(&self, spec: &Cluster) -> Result<(Step, Vec<String>), ObserveError> {
        let CaFiles { cert, key } = self.files.clone();
        let own_note = self.replacement_note(&self.holder.path(&key), Some(&cert))?;
        let mut notes = Vec::from_iter(own_note);
        let path = spec.pki.host_dir.join(ca_paths_of(&spec.pki).key);
        let mut copies = Vec::new();
        for member in spec.all_but_workers() {
            let node = spec.node(member);
            let is_kubeadms = spec.pki.layout == PkiLayout::Kubeadm
                && spec.topology == Topology::Stacked
                && stat::exists(node.path(spec.pki.host_dir.join("ca.key")))?;
            let is_source = node.host == self.holder.host && path == key;
            if !is_source && (is_kubeadms || stat::exists(node.path(&path))?) {
                notes.extend(self.replacement_note(&node.path(&path), None)?);
                copies.push((member.name.to_string(), path.clone()));
            }
        }
        let part = StorePart::Install { cert, key, copies };
        Ok((self.step(part, self.authority.certificate_pem()), notes))
    }

    /// Says where the key at `key` is kept, and the old certificate if `cert` is given.
    fn replacement_note(
        &self,
        key: &HostPath,
        cert: Option<&Path>,
    ) -> Result<Option<String>, FileError> {
        let Some(suffix) = StoreCa::kept_suffix(key, self.authority.key())? else {
            return Ok(None);
        };
        let kept_key = StoreCa::kept_path(key, &suffix);
        let mut note = format!("The new key replaces {key}. The old one is kept as {kept_key}");
        if let Some(cert) = cert {
            let kept_cert = StoreCa::kept_path(&self.holder.path(cert), &suffix);
            note += &format!(", and the old certificate as {kept_cert}");
        }
        Ok(Some(note + "."))
    }

    pub(super) fn end(&self) -> Step {
        self.step(StorePart::End, String::new())
    }
}

/// The one CA of the members' certificates, followed by its leaves.
fn in_use(observed: &CertificateUse) -> Result<Vec<CertificateFacts>, Refusal> {
    let inventory = &observed.inventory;
    let served = inventory
        .files
        .iter()
        .filter(|it| it.servers.iter().any(|(program, _)| *program == ETCD));
    let served = Vec::from_iter(served.filter_map(|it| it.certificates().next()));
    let signs_all = |ca: &&CertificateFacts| {
        ca.is_ca()
            && ca.self_signed
            && !served.is_empty()
            && served.iter().all(|it| signed_by(it, ca).is_ok())
    };
    let old = inventory.certificates().find(signs_all).ok_or_else(|| {
        unusable("the members' certificates are not all signed directly by one root")
    })?;
    let is_shared = |file: &&CertificateFile| {
        !file.is_for_etcd
            && file
                .certificates()
                .any(|it| it.public_key.same_key(&old.public_key))
    };
    if let Some(file) = inventory.files.iter().find(is_shared) {
        return Err(unusable(&format!(
            "Kubernetes uses the same CA, in {}",
            file.shown.display()
        )));
    }
    let leaves = inventory
        .certificates()
        .filter(|it| !it.is_ca() && signed_by(it, old).is_ok());
    Ok([old].into_iter().chain(leaves).cloned().collect())
}

fn unusable(why: &str) -> Refusal {
    Refusal::new(
        RefusalId::CaUnusable,
        format!("etcd's CA can't be rotated: {why}"),
        "if it only expires: etcdha certs renew-ca",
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
