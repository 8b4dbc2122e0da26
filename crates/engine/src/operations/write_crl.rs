//! Runs the step [`CrlWrite`].

use etcdha_host::{HostPath, files};
use etcdha_pki::revoke;
use etcdha_steps::{CrlWrite, Outcome};
use jiff::Timestamp;

use super::Operation;
use super::backup::back_up;
use super::expectation::expect;
use super::issuing::{CERT_MODE, authority, missing_params, pki};
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;

impl Operation for CrlWrite {
    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        write(context, on, self)
    }
}

/// Mode of directories for public files.
const DIR_MODE: u32 = 0o755;

/// Writes DER, the one form that etcd reads.
fn write(context: &Context, on: &str, crl: &CrlWrite) -> Result<Outcome, StepError> {
    let params = crl.order.get().ok_or_else(missing_params)?;
    let path = context.path(on, &crl.path)?;
    expect(
        &crl.path,
        &crl.expect,
        files::read_optional(&path)?.as_deref(),
    )?;
    let list = revoke(
        authority(context)?,
        params.before.as_ref(),
        &params.revoked,
        Timestamp::now(),
        params.lifetime,
    );
    let list = list.map_err(pki)?;
    // Back up the previous list: its revocations must not be lost, whatever happens to this one.
    back_up(context, on, &crl.path)?;
    put(&path, list.as_der())?;
    for copy in &crl.copies {
        let file = context.path(&copy.on, &copy.path)?;
        if files::read_optional(&file)?.as_deref() != Some(list.as_der()) {
            back_up(context, &copy.on, &copy.path)?;
            put(&file, list.as_der())?;
        }
    }
    Ok(Outcome::Noted {
        text: format!("list {}: {} revoked", list.number(), list.entries().len()),
    })
}

/// Writes a public file.
pub(super) fn put(path: &HostPath, contents: &[u8]) -> Result<(), StepError> {
    if let Some(parent) = path.parent() {
        files::ensure_dir(parent, DIR_MODE)?;
    }
    Ok(files::write_atomic(path, contents, CERT_MODE)?)
}
