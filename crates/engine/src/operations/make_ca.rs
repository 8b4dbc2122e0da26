//! Runs the step [`CaIssue`].

use etcdha_host::client_key::KeyFile;
use etcdha_host::pairs::{self, Pair};
use etcdha_host::{HostPath, files, stat};
use etcdha_pki::{CertificateAuthority, issue_ca};
use etcdha_steps::{CaIssue, Outcome};
use jiff::Timestamp;

use super::Operation;
use super::issuing::{KEYS_DIR_MODE, missing_params, pki, refuse_existing, secret};
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;
use crate::remote_keys;

impl Operation for CaIssue {
    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        make(context, on, self)
    }
}

pub(super) fn make(context: &mut Context, on: &str, ca: &CaIssue) -> Result<Outcome, StepError> {
    let request = ca.order.get().ok_or_else(missing_params)?;
    let (cert_path, key_path) = {
        let node = context.node(on)?;
        (
            context.path_on(node, &ca.cert_path),
            context.path_on(node, &ca.key_path),
        )
    };
    // A certificate that has appeared since the plan was made is not a leftover of a killed run.
    refuse_existing(&[&cert_path])?;
    pairs::recover(&key_path, &cert_path)?;
    if stat::exists(&cert_path)? && adopt_existing(&cert_path, &key_path, context)? {
        return Ok(Outcome::Unchanged);
    }
    refuse_existing(&[&cert_path, &key_path])?;
    let key = remote_keys::generate(&key_path, ca.key_algorithm)?;
    let pem = secret(&key);
    let (authority, issued) = issue_ca(request, key, Timestamp::now()).map_err(pki)?;
    let pair = Pair {
        key_path,
        key: Some(pem),
        cert_path,
        cert: issued.pem().into_bytes(),
    };
    pairs::commit(std::slice::from_ref(&pair), KEYS_DIR_MODE)?;
    context.authority = Some(authority);
    Ok(Outcome::CreatedFiles {
        paths: vec![ca.cert_path.clone(), ca.key_path.clone()],
        notes: Vec::new(),
    })
}

/// Adopts the CA that a killed run had almost finished writing.
fn adopt_existing(
    cert: &HostPath,
    key: &HostPath,
    context: &mut Context,
) -> Result<bool, StepError> {
    let (Some(cert), Some(key)) = (files::read_optional(cert)?, KeyFile::read_optional(key)?)
    else {
        return Ok(false);
    };
    let key = remote_keys::parse_key(&key, None).map_err(pki)?;
    context.authority = Some(CertificateAuthority::from_pem(&cert, key).map_err(pki)?);
    Ok(true)
}
