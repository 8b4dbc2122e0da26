//! `certs show`: describes the certificates and keys in files or on a TLS server.
//!
//! Invariant: read errors are part of the report, so that one bad file does not hide the others.

use std::path::{Path, PathBuf};
use std::time::Duration;

use etcdha_host::client_key::{ClientIdentity, IdentityError, KeyFile};
use etcdha_host::files::{self, FileError};
use etcdha_host::node::{link_resolver, resolve_user_path};
use etcdha_host::tls_probe::TlsProbeError;
use etcdha_host::walk::{WalkedFile, read_one, walk};
use etcdha_host::{Hosts, stat, tls_probe};
use etcdha_model::Host;
use etcdha_pki::inspect::{
    self, CertificateFacts, Contents, InspectError, Item, Material, NameFacts,
};
use zeroize::Zeroizing;

/// The name that stands for standard input.
const STDIN: &str = "-";

/// A parsed block of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShownItem {
    /// The file.
    pub source: String,
    /// The block's contents.
    pub item: Item,
}

/// A file or block that cannot be read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unreadable {
    /// The file.
    pub source: String,
    /// Why.
    pub reason: String,
}

/// The contents of a set of files.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShowReport {
    /// How many files were named or found.
    pub sources: usize,
    /// Every block that could be read, in order.
    pub items: Vec<ShownItem>,
    /// Every one that could not.
    pub unreadable: Vec<Unreadable>,
}

/// What a TLS server presents.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServerReport {
    /// `HOST:PORT`.
    pub endpoint: String,
    /// `TLSv1.3` or `TLSv1.2`; empty if the handshake did not get that far.
    pub version: String,
    /// True if it requests a client certificate.
    pub asks_for_certificate: bool,
    /// The CAs whose client certificates it accepts, if it lists them; RFC 4514.
    pub accepted_authorities: Vec<String>,
    /// Whether a client certificate was sent.
    pub showed_certificate: bool,
    /// Why the server aborted the handshake, if it did.
    pub refusal: Option<String>,
    /// The certificates, its own first.
    pub chain: Vec<Result<CertificateFacts, String>>,
    /// True if its certificate is valid for the host that was dialled.
    pub covers_host: bool,
}

/// What to connect to, and how.
#[derive(Clone, Debug)]
pub struct ConnectRequest {
    /// The server's host.
    pub host: Host,
    pub port: u16,
    /// Paths of the client certificate to send, and of its key.
    pub identity: Option<(PathBuf, PathBuf)>,
    /// Timeout of each phase.
    pub timeout: Duration,
}

/// Why a server's certificates can't be shown.
#[derive(Debug, thiserror::Error)]
pub enum ConnectError {
    /// The client's files can't be read.
    #[error(transparent)]
    File(#[from] FileError),
    /// The client certificate or key is unusable.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// The server presented no certificate.
    #[error(transparent)]
    Probe(#[from] TlsProbeError),
}

/// Reads files; a directory stands for the files below it, `-` for standard input.
///
/// # Errors
/// If a named file or directory does not exist.
pub fn show_files(paths: &[PathBuf]) -> Result<ShowReport, FileError> {
    let mut report = ShowReport::default();
    for path in paths {
        if path == Path::new(STDIN) {
            let bytes = Zeroizing::new(files::read(Path::new("/dev/stdin"))?);
            report.add(STDIN, inspect::read(&bytes));
            continue;
        }
        let resolved = resolve_user_path(path, None);
        // Reading reports why a path can't be inspected.
        if matches!(stat::is_dir(&resolved), Ok(true)) {
            for file in walk(&resolved, &link_resolver(path, None))? {
                report.add_found(&file);
            }
        } else {
            report.add_file(&read_one(&resolved)?);
        }
    }
    Ok(report)
}

impl ShowReport {
    /// Adds a file that was named explicitly, whatever it holds.
    fn add_file(&mut self, file: &WalkedFile) {
        let source = file.path.display().to_string();
        match &file.contents {
            Ok(bytes) => self.add(&source, inspect::read(bytes)),
            Err(reason) => {
                self.sources += 1;
                self.unreadable.push(Unreadable {
                    source,
                    reason: reason.clone(),
                });
            }
        }
    }

    /// Adds a file found in a directory, unless it holds no PKI material.
    fn add_found(&mut self, file: &WalkedFile) {
        let contents = file.contents.as_ref().map(|bytes| inspect::read(bytes));
        let foreign = |contents: &Contents| {
            let mut items = contents.items.iter();
            items.all(|item| {
                matches!(
                    item,
                    Err(InspectError::Unrecognised { .. } | InspectError::Empty)
                )
            })
        };
        if !contents.is_ok_and(|contents| foreign(&contents)) {
            self.add_file(file);
        }
    }

    fn add(&mut self, source: &str, contents: Contents) {
        self.sources += 1;
        for item in contents.items {
            let source = source.to_owned();
            match item {
                Ok(Item {
                    material: Material::Parameters,
                    ..
                }) => {}
                Ok(item) => self.items.push(ShownItem { source, item }),
                Err(error) => self.unreadable.push(Unreadable {
                    source,
                    reason: error.to_string(),
                }),
            }
        }
    }
}

/// Connects to a TLS server and describes what it presents. Nothing is verified.
///
/// # Errors
/// [`ConnectError`]. It is not an error if the server rejects our certificate.
pub async fn show_server(request: &ConnectRequest) -> Result<ServerReport, ConnectError> {
    let identity = match &request.identity {
        Some((certificate, key)) => {
            let key = KeyFile::read(key)?;
            Some(ClientIdentity::from_pem(&files::read(certificate)?, &key)?)
        }
        None => None,
    };
    let showed_certificate = identity.is_some();
    let (host, port) = (&request.host, request.port);
    let direct = Hosts::default();
    let facts = tls_probe::probe_as(&direct, host, port, identity, request.timeout).await?;
    let read = |der: &Vec<u8>| CertificateFacts::from_der(der).map_err(|error| error.to_string());
    let chain: Vec<_> = facts.chain.iter().map(read).collect();
    let own = chain.first().and_then(|first| first.as_ref().ok());
    let authorities = facts.accepted_authorities.iter();
    Ok(ServerReport {
        endpoint: format!("{host}:{port}"),
        version: facts.version,
        asks_for_certificate: facts.asks_for_certificate,
        accepted_authorities: authorities
            .filter_map(|der| Some(NameFacts::from_der(der)?.text))
            .collect(),
        showed_certificate,
        refusal: facts.refusal,
        covers_host: own.is_some_and(|own| inspect::covers(own, host)),
        chain,
    })
}
