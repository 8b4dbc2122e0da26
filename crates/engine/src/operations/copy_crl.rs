//! Runs the step [`CopyCrl`].

use std::path::Path;

use etcdha_host::files;
use etcdha_pki::RevocationList;
use etcdha_steps::{CopyCrl, Outcome};

use super::Operation;
use super::backup::back_up;
use super::issuing::{authority, pki};
use super::write_crl::put;
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;

impl Operation for CopyCrl {
    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        copy(context, on, &self.from, &self.path)
    }
}

/// Writes PEM, for tools that read nothing else.
fn copy(context: &Context, on: &str, from: &Path, path: &Path) -> Result<Outcome, StepError> {
    let node = context.node(on)?;
    let bytes = files::read(context.path_on(node, from))?;
    let list = RevocationList::from_bytes(&bytes, authority(context)?).map_err(pki)?;
    back_up(context, on, path)?;
    put(&context.path_on(node, path), list.pem().as_bytes())?;
    Ok(Outcome::Plain)
}
