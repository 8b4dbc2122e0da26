//! Creates certificate signing requests. Keys are generated on their node and never leave it.

use std::fmt;
use std::path::{Path, PathBuf};

use etcdha_host::client_key::KeyFile;
use etcdha_host::{files, pairs};
use etcdha_model::KeyAlgorithm;
use etcdha_pki::{LeafRequest, SigningRequest};
use serde::{Deserialize, Serialize};

use super::Operation;
use super::backup::{Written, undo_writes};
use super::display::counted;
use super::issuing::{make_parents, missing_params, pki, write_public};
use super::undo_pairs;
use crate::context::Context;
use crate::engine::Progress;
use crate::remote_keys;
use crate::step::{Outcome, Reversibility, StepError};
use crate::transient::Transient;

/// The signing requests to create, with any missing keys.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct MakeRequests {
    /// The requests, in order.
    pub requests: Vec<RequestIssue>,
}

/// A signing request to create, with its key if that is missing.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RequestIssue {
    /// The node the files are written on.
    pub on: String,
    /// The node it is for.
    pub node: String,
    /// What it is for: `server`, `peer`, …
    pub kind: String,
    /// Where the request goes, mode 0644.
    pub request_path: PathBuf,
    /// Where the private key is or goes, mode 0600.
    pub key_path: PathBuf,
    /// Where the certificate will be.
    pub cert_path: PathBuf,
    /// True if the key exists and is reused.
    pub key_is_there: bool,
    /// True if an existing request is replaced.
    pub replace: bool,
    /// The subject, RFC 4514.
    pub subject: String,
    /// The names and addresses it asks for.
    pub names: Vec<String>,
    /// A new key's algorithm.
    pub key_algorithm: KeyAlgorithm,
    /// Runtime-only parameters for creating it.
    #[serde(skip)]
    pub order: Transient<LeafRequest>,
}

impl fmt::Display for MakeRequests {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let keys = self.requests.iter().filter(|request| !request.key_is_there);
        let keys = counted(keys.count(), "new key");
        let requests = counted(self.requests.len(), "signing request");
        write!(f, "make {requests} with {keys}")
    }
}

impl Operation for MakeRequests {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Exact
    }

    fn nodes(&self) -> Vec<&str> {
        self.requests
            .iter()
            .map(|request| request.on.as_str())
            .collect()
    }

    fn written(&self) -> Vec<&Path> {
        let pairs = self.requests.iter();
        pairs
            .flat_map(|it| [&*it.request_path, &*it.key_path])
            .collect()
    }

    async fn run(
        &self,
        context: &mut Context,
        _on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        make(context, &self.requests)
    }

    async fn undo(&self, context: &Context, _on: &str, outcome: &Outcome) -> Result<(), StepError> {
        undo_pairs::requests(context, &self.requests, outcome)
    }
}

const KEY_MODE: u32 = 0o600;

pub(super) fn make(context: &Context, requests: &[RequestIssue]) -> Result<Outcome, StepError> {
    let mut written = Written::default();
    let made = requests
        .iter()
        .try_for_each(|request| make_one(context, request, &mut written));
    if let Err(error) = made {
        // Best effort: the error that ended the step is the one reported.
        let _ = undo_writes(context, &written.created, &written.replaced);
        return Err(error);
    }
    Ok(written.outcome(Vec::new()))
}

/// Writes the key first: a request whose key is lost would be signed for nothing.
fn make_one(
    context: &Context,
    request: &RequestIssue,
    written: &mut Written,
) -> Result<(), StepError> {
    let params = request.order.get().ok_or_else(missing_params)?;
    let node = context.node(&request.on)?;
    let (key_path, request_path) = (
        context.path_on(node, &request.key_path),
        context.path_on(node, &request.request_path),
    );
    pairs::recover(&key_path, context.path_on(node, &request.cert_path))?;
    let key = match KeyFile::read_optional(&key_path)? {
        Some(file) => remote_keys::parse_key(&file, None).map_err(pki)?,
        None if request.key_is_there => {
            return Err(StepError::PreconditionFailed {
                what: key_path.to_string(),
                expected: "a private key".into(),
                found: "no file".into(),
            });
        }
        None => {
            let key = remote_keys::generate(&key_path, request.key_algorithm)?;
            make_parents(&[&key_path])?;
            let pem = key.to_pem();
            files::write_new(&key_path, pem.as_bytes(), KEY_MODE)?;
            written.add(&request.on, &request.key_path, pem.as_bytes(), None);
            key
        }
    };
    let made = SigningRequest::create(&key, &params.subject, &params.sans).map_err(pki)?;
    make_parents(&[&request_path])?;
    let place = (request.on.as_str(), request.request_path.as_path());
    write_public(
        context,
        place,
        made.pem().as_bytes(),
        request.replace,
        written,
    )
}
