//! `certs revoke`: maintains the CA's revocation list (CRL), in the format that etcd reads.
//!
//! The next list has the entries of all lists in the cluster, so none is lost with the CA's host or by
//! a rotation. `cert_lifetime/revocation.rs` has the members enforce it.
//!
//! Invariant: a certificate is only revoked by its own CA. etcd compares only serial numbers, so
//! listing another CA's serial would revoke whichever certificate of this CA has the same one.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use etcdha_host::Hosts;
use etcdha_host::files::{self, FileError};
use etcdha_inventory::revocation_lists::{PortList, RevocationLists};
use etcdha_model::{CaFiles, PkiSpec, Refusal, RefusalId};
use etcdha_pki::inspect::{self, CertificateFacts};
use etcdha_pki::{
    CertificateAuthority, CrlError, Revocation, RevocationList, RevocationReason, Serial,
    format_lifetime,
};
use etcdha_planner::commands::issue::local_step;
use etcdha_steps::{
    Action, CaTarget, CopyCrl, CrlParams, CrlWrite, FileExpectation, Plan, Transient,
};
use jiff::{SignedDuration, Timestamp};
use zeroize::Zeroizing;

use super::applications::predecessors;
use super::issuing::load_declared_authority;
use super::sign::{absolute, ca_unusable};
use crate::hosts::ca_location::{CaFallback, ca_files};

/// The operator's options.
#[derive(Clone, Debug)]
pub struct RevokeOptions {
    /// Where the CA is.
    pub pki: PkiSpec,
    /// The connections, for a CA on another host.
    pub hosts: Hosts,
    /// Passphrase of the CA's key, if it is encrypted.
    pub passphrase: Option<Zeroizing<String>>,
    /// Certificates to revoke.
    pub certificates: Vec<PathBuf>,
    /// Serial numbers to revoke.
    pub serials: Vec<Serial>,
    /// The revocation reason.
    pub reason: Option<RevocationReason>,
    /// The CRL's path; defaults to beside the CA certificate.
    pub crl: Option<PathBuf>,
    /// Where a PEM copy goes.
    pub copy: Option<PathBuf>,
    /// How long the CRL is valid.
    pub lifetime: SignedDuration,
    /// Whether to issue a new CRL even if nothing is added.
    pub refresh: bool,
}

/// The observed CA, CRL and certificates.
#[derive(Debug)]
pub struct RevokeObservation {
    pub crl_path: PathBuf,
    /// The current CRL, if there is one.
    pub before: Option<RevocationList>,
    /// What is to be revoked, in order.
    pub targets: Vec<Target>,
    /// The CA that signs.
    pub authority: CertificateAuthority,
    /// The lists of the members' ports that trust this CA.
    ports: Vec<PortList>,
    expect: FileExpectation,
    copy_is_current: bool,
    was_pem: bool,
}

impl RevokeObservation {
    fn lists(&self) -> impl Iterator<Item = &RevocationList> {
        let of_ports = self.ports.iter().filter_map(|port| port.list.as_ref());
        self.before.iter().chain(of_ports)
    }

    /// The serial numbers of the next list.
    pub fn serials(&self) -> BTreeSet<Serial> {
        let entries = self.lists().flat_map(RevocationList::entries);
        let named = self.targets.iter().map(|target| &target.serial);
        entries
            .map(|entry| &entry.serial)
            .chain(named)
            .cloned()
            .collect()
    }

    /// The members' files that get the next list. An empty one goes only where a flag names it.
    fn copies(&self) -> Vec<&PortList> {
        let is_empty = self.serials().is_empty();
        let ports = self.ports.iter();
        ports
            .filter(|port| !is_empty || port.missing_value.is_none())
            .collect()
    }

    fn is_list_due(&self) -> bool {
        let serials = self.serials();
        let is_listed = |serial| self.before.as_ref().is_some_and(|it| it.contains(serial));
        !serials.iter().all(is_listed) || !self.copies().iter().all(|it| it.has_all(&serials))
    }
}

/// A certificate to be revoked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Target {
    /// Its serial number.
    pub serial: Serial,
    /// Its file and subject; none for a bare serial number.
    pub certificate: Option<(PathBuf, String)>,
    /// Whether the list has it already.
    pub is_listed: bool,
}

/// Why nothing is revoked.
#[derive(Debug, thiserror::Error)]
pub enum RevokeError {
    /// A file can't be read.
    #[error(transparent)]
    File(#[from] FileError),
    /// A file is not a certificate, or not one that this CA can revoke.
    #[error("{}: {why}", path.display())]
    Certificate {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        why: String,
    },
    /// The existing CRL can't be extended.
    #[error("{}: {error}", path.display())]
    List {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        error: CrlError,
    },
    /// etcdha chose not to revoke.
    #[error(transparent)]
    Refused(#[from] Refusal),
}

/// Returns the default path of a CA's CRL.
pub(crate) fn crl_path(ca: &CaFiles) -> PathBuf {
    ca.cert.with_extension("crl")
}

/// Reads the CA, its CRL and the certificates. `lists` are those of the cluster, if it is known.
///
/// # Errors
/// If a file can't be read or does not belong to this CA.
pub fn observe(
    options: &RevokeOptions,
    lists: &RevocationLists,
) -> Result<RevokeObservation, RevokeError> {
    let files = ca_files(&options.pki);
    let passphrase = options.passphrase.as_deref().map(String::as_str);
    let authority =
        load_declared_authority(&options.hosts, &files, passphrase).map_err(ca_unusable)?;
    let crl_path = options.crl.clone().unwrap_or_else(|| crl_path(&files));
    let bytes = files::read_optional(options.hosts.resolve(&crl_path))?;
    let mut ports = lists.ports.clone();
    ports.retain(|port| authority.is_trusted_by(&port.trusted));
    // After a rotation, the cluster's own list is that of the former CA.
    let is_clusters = |list: &RevocationList| {
        options.crl.is_none() || ports.iter().any(|port| port.list.as_ref() == Some(list))
    };
    let before = bytes
        .as_deref()
        .map(
            |bytes| match RevocationList::from_bytes(bytes, &authority) {
                Err(error @ CrlError::OtherIssuer { .. }) => {
                    let list = RevocationList::unverified(bytes).ok();
                    list.filter(is_clusters).ok_or(error)
                }
                verified => verified,
            },
        )
        .transpose()
        .map_err(|error| RevokeError::List {
            path: crl_path.clone(),
            error,
        })?;
    let expect = match &bytes {
        Some(bytes) => FileExpectation::of(bytes),
        None => FileExpectation::Absent,
    };
    let copy = match &options.copy {
        Some(path) => files::read_optional(options.hosts.resolve(path))?,
        None => None,
    };
    let current = before.as_ref().map(RevocationList::pem);
    Ok(RevokeObservation {
        targets: targets(options, &authority, before.as_ref())?,
        copy_is_current: copy.is_some_and(|copy| Some(copy) == current.map(String::into_bytes)),
        was_pem: before
            .as_ref()
            .is_some_and(|list| bytes.as_deref() != Some(list.as_der())),
        crl_path,
        before,
        authority,
        ports,
        expect,
    })
}

fn targets(
    options: &RevokeOptions,
    authority: &CertificateAuthority,
    before: Option<&RevocationList>,
) -> Result<Vec<Target>, RevokeError> {
    let mut targets: Vec<Target> = Vec::new();
    let mut add = |serial: Serial, certificate| {
        if !targets.iter().any(|target| target.serial == serial) {
            let is_listed = before.is_some_and(|list| list.contains(&serial));
            targets.push(Target {
                serial,
                certificate,
                is_listed,
            });
        }
    };
    for path in &options.certificates {
        let (serial, subject) = own_certificate(path, authority)?;
        add(serial, Some((path.clone(), subject)));
        // The application may not have been given its latest certificate.
        for (path, old) in predecessors(path, Timestamp::now())? {
            add(old.serial, Some((path, old.subject.text)));
        }
    }
    for serial in &options.serials {
        add(serial.clone(), None);
    }
    Ok(targets)
}

/// The serial number and subject of a certificate that the CA issued.
fn own_certificate(
    path: &Path,
    authority: &CertificateAuthority,
) -> Result<(Serial, String), RevokeError> {
    let invalid = |why: String| RevokeError::Certificate {
        path: path.to_owned(),
        why,
    };
    let bytes = files::read(path)?;
    let facts = inspect::first_certificate(&bytes).map_err(|error| invalid(error.to_string()))?;
    if authority.is_subject_of(&facts) {
        let why = "it is the CA itself, which can't be revoked by its own list; make a new CA";
        return Err(invalid(why.to_owned()));
    }
    let ca = CertificateFacts::from_der(authority.certificate_der())
        .map_err(|error| invalid(error.to_string()))?;
    if let Err(why) = inspect::signed_by(&facts, &ca) {
        return Err(invalid(format!("it is not from this CA: {why}")));
    }
    let serial = facts.serial.to_string().parse();
    let serial = serial.map_err(|error: etcdha_pki::SerialError| invalid(error.to_string()))?;
    Ok((serial, facts.subject.text))
}

/// Plans the next CRL, if one is needed.
pub fn plan(options: &RevokeOptions, observation: &RevokeObservation, now: Timestamp) -> Plan {
    let added: Vec<&Target> = observation
        .targets
        .iter()
        .filter(|t| !t.is_listed)
        .collect();
    let is_new = observation.before.is_none();
    let makes_list = options.refresh || observation.is_list_due();
    let mut steps = Vec::new();
    let mut notes = Vec::new();
    if makes_list {
        steps.push(local_step(Action::WriteCrl(list(
            options,
            observation,
            &added,
            now,
        ))));
        if !observation.authority.signs_crls() {
            notes.push(
                "the CA's key usage lacks cRLSign, as a kubeadm CA's does: etcd takes the list, \
                 openssl and others refuse it"
                    .to_owned(),
            );
        }
        if observation.was_pem {
            let path = observation.crl_path.display();
            notes.push(format!(
                "{path} is PEM and becomes DER, the form that etcd reads"
            ));
        }
    }
    if let Some(copy) = &options.copy
        && (makes_list || (!is_new && !observation.copy_is_current))
    {
        steps.push(local_step(Action::CopyCrl(CopyCrl {
            from: absolute(&observation.crl_path),
            path: absolute(copy),
        })));
    }
    let names = Vec::from_iter(added.iter().map(|target| match &target.certificate {
        Some((_, subject)) => subject.clone(),
        None => format!("the serial number {}", target.serial),
    }));
    Plan {
        command: "certs revoke".into(),
        headline: format!(
            "revoke {} of the CA {}",
            if names.is_empty() {
                "no certificate".to_owned()
            } else {
                etcdha_model::some_of(names.iter().map(String::as_str))
            },
            observation.authority.subject()
        ),
        steps,
        checked: Vec::new(),
        notes,
        ..Plan::default()
    }
}

fn list(
    options: &RevokeOptions,
    observation: &RevokeObservation,
    added: &[&Target],
    now: Timestamp,
) -> CrlWrite {
    let revoked = added.iter().map(|target| Revocation {
        serial: target.serial.clone(),
        date: now,
        reason: options.reason,
        invalid_since: None,
    });
    let before = observation.lists().max_by_key(|list| list.number());
    let earlier = observation.lists().flat_map(RevocationList::entries);
    let copies = observation.copies().into_iter().map(|port| CaTarget {
        on: port.node.to_string(),
        path: port.path.clone(),
    });
    let mut copies = Vec::from_iter(copies);
    copies.dedup();
    let number = before.map_or(0, RevocationList::number).saturating_add(1);
    CrlWrite {
        copies,
        path: absolute(&observation.crl_path),
        expect: observation.expect.clone(),
        number: number.to_string(),
        serials: added
            .iter()
            .map(|target| target.serial.to_string())
            .collect(),
        reason: options.reason.map(|reason| reason.to_string()),
        lifetime: format_lifetime(options.lifetime),
        order: Transient::new(CrlParams {
            before: before.cloned(),
            revoked: earlier.cloned().chain(revoked).collect(),
            lifetime: options.lifetime,
        }),
    }
}

/// The list lies beside the CA that the cluster file names. A new one beside a copy of the CA would
/// lack the earlier revocations, unless the members enforce them.
///
/// # Errors
/// `ca-unusable`, if such a copy is used.
pub fn ensure_list_is_at_hand(
    fallback: Option<&CaFallback>,
    lists: &RevocationLists,
) -> Result<(), Refusal> {
    let is_enforced = |port: &PortList| port.missing_value.is_none() && port.list.is_some();
    let Some(fallback) = fallback.filter(|_| !lists.ports.iter().any(is_enforced)) else {
        return Ok(());
    };
    let what = format!(
        "the CA's key is not where pki.ca says; {} has a copy, but may lack the list of earlier \
         revocations",
        fallback.node
    );
    let fix = "name the current list, or the file for a first one: --crl FILE";
    Err(Refusal::new(RefusalId::CaUnusable, what, fix))
}
