//! Copies a DER revocation list to a PEM file.

use std::fmt;
use std::path::{Path, PathBuf};

use etcdha_host::files;
use etcdha_pki::RevocationList;
use serde::{Deserialize, Serialize};

use super::Operation;
use super::backup::back_up;
use super::issuing::{authority, pki};
use super::write_crl::put;
use crate::context::Context;
use crate::engine::Progress;
use crate::step::{Outcome, Reversibility, StepError};

/// The revocation list to copy.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyCrl {
    /// The list.
    pub from: PathBuf,
    /// The copy, mode 0644.
    pub path: PathBuf,
}

impl fmt::Display for CopyCrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "copy the list to {} (PEM)", self.path.display())
    }
}

impl Operation for CopyCrl {
    fn reversibility(&self) -> Reversibility {
        // The copy mirrors its list, whatever happens to the rest of the plan.
        Reversibility::NotNeeded
    }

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
