//! Runs the step [`InstallCa`].

use etcdha_host::files;
use etcdha_pki::{inspect, pem_encode};
use etcdha_steps::{CaTarget, InstallCa, Outcome};

use super::Operation;
use super::backup::{Written, undo_writes};
use super::issuing::{CERT_MODE, KEYS_DIR_MODE, authority, remove_created, unexpected_file};
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;

impl Operation for InstallCa {
    async fn run(
        &self,
        context: &mut Context,
        _on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        install(context, &self.targets)
    }

    async fn undo(&self, context: &Context, _on: &str, outcome: &Outcome) -> Result<(), StepError> {
        if let Outcome::Files {
            created, replaced, ..
        } = outcome
        {
            return undo_writes(context, created, replaced);
        }
        let places = self
            .targets
            .iter()
            .map(|ca| (ca.on.as_str(), ca.path.as_path()));
        remove_created(context, &places.collect::<Vec<_>>(), outcome)
    }
}

/// Writes the CA certificate to each target.
pub(super) fn install(context: &Context, targets: &[CaTarget]) -> Result<Outcome, StepError> {
    let pem = trusted_pem(context)?;
    let (mut written, mut missing) = (Written::default(), Vec::new());
    for target in targets {
        let path = context.path(&target.on, &target.path)?;
        match files::read_optional(&path)? {
            Some(found) if found == pem.as_bytes() => continue,
            Some(_) => return Err(unexpected_file(&path)),
            None => missing.push(path),
        }
        written.add(&target.on, &target.path, pem.as_bytes(), None);
    }
    files::write_new_all(&missing, pem.as_bytes(), CERT_MODE, KEYS_DIR_MODE)?;
    Ok(written.outcome(Vec::new()))
}

/// Returns all CAs that the running cluster trusts if the signing CA or its root is among them,
/// otherwise only the signing CA. During a CA rotation, several have signed the members' certificates.
fn trusted_pem(context: &Context) -> Result<String, StepError> {
    let authority = authority(context)?;
    let tls = context
        .access
        .as_ref()
        .and_then(|access| access.tls.as_ref());
    let bundle = tls.and_then(|tls| inspect::certificates(&tls.ca).ok());
    let bundle = bundle.unwrap_or_default();
    if !authority.is_trusted_by(&bundle) {
        return Ok(authority.certificate_pem());
    }
    let blocks = bundle.iter();
    let blocks = blocks.map(|ca| String::clone(&pem_encode("CERTIFICATE", &ca.der)));
    Ok(blocks.collect())
}
