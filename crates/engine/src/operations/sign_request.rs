//! Runs the step [`RequestSign`].

use etcdha_host::files;
use etcdha_pki::sign_request;
use etcdha_steps::{Outcome, RequestSign};
use jiff::Timestamp;

use super::Operation;
use super::backup::{Written, undo_writes};
use super::expectation::expect;
use super::issuing::{
    authority, make_parents, missing_params, pki, refuse_existing, remove_created, write_public,
};
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;

impl Operation for RequestSign {
    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        sign(context, on, self)
    }

    async fn undo(&self, context: &Context, on: &str, outcome: &Outcome) -> Result<(), StepError> {
        if let Outcome::Files {
            created, replaced, ..
        } = outcome
        {
            return undo_writes(context, created, replaced);
        }
        remove_created(context, &[(on, &self.cert_path)], outcome)
    }
}

fn sign(context: &Context, on: &str, sign: &RequestSign) -> Result<Outcome, StepError> {
    let params = sign.order.get().ok_or_else(missing_params)?;
    let cert_path = context.path(on, &sign.cert_path)?;
    if !sign.replace {
        refuse_existing(&[&cert_path])?;
    }
    let replaced = files::read_optional(&cert_path)?;
    if let Some(found) = &sign.expect {
        expect(&sign.cert_path, found, replaced.as_deref())?;
    }
    let chain = authority(context)?.chain_pem(&replaced.unwrap_or_default());
    let issued = sign_request(
        authority(context)?,
        &params.profile,
        &params.request,
        &params.overrides,
        Timestamp::now(),
    );
    let issued = issued.map_err(pki)?;
    make_parents(&[&cert_path])?;
    let mut written = Written::default();
    let place = (on, sign.cert_path.as_path());
    write_public(
        context,
        place,
        (issued.pem() + &chain).as_bytes(),
        sign.replace,
        &mut written,
    )?;
    // Deviations from the request were already shown with the plan.
    Ok(written.outcome(Vec::new()))
}
