//! Runs the step [`MakeRequests`].

use etcdha_host::client_key::KeyFile;
use etcdha_host::{files, pairs};
use etcdha_pki::SigningRequest;
use etcdha_steps::{MakeRequests, Outcome, RequestIssue};

use super::backup::{Written, undo_writes};
use super::issuing::{make_parents, missing_params, pki, write_public};
use super::{Operation, undo_pairs};
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;
use crate::remote_keys;

impl Operation for MakeRequests {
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
