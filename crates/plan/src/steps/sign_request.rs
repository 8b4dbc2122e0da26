//! Signs a certificate signing request with the CA.

use std::fmt;
use std::path::PathBuf;

use etcdha_host::files;
use etcdha_pki::{Profile, SignOverrides, SigningRequest, sign_request};
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use super::Operation;
use super::backup::{Written, undo_writes};
use super::expectation::{FileExpectation, expect};
use super::issuing::{
    authority, make_parents, missing_params, pki, refuse_existing, remove_created, write_public,
};
use crate::context::Context;
use crate::engine::Progress;
use crate::step::{Outcome, Reversibility, StepError};
use crate::transient::Transient;

/// A signing request to be signed, and where its certificate goes.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RequestSign {
    /// The request, as the operator named it.
    pub request_path: PathBuf,
    /// Where the certificate goes, mode 0644.
    pub cert_path: PathBuf,
    /// True if an existing certificate is replaced.
    pub replace: bool,
    /// The one that is replaced, as it was when the plan was made.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expect: Option<FileExpectation>,
    /// The signing profile.
    pub profile: String,
    /// The subject, RFC 4514.
    pub subject: String,
    /// The names and addresses it will be valid for.
    pub names: Vec<String>,
    /// Runtime-only parameters for signing.
    #[serde(skip)]
    pub order: Transient<SignParams>,
}

/// A request and the rules for signing it.
#[derive(Debug)]
pub struct SignParams {
    /// The signing profile.
    pub profile: Profile,
    pub request: SigningRequest,
    /// Values that override those in the request.
    pub overrides: SignOverrides,
}

impl fmt::Display for RequestSign {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let path = self.request_path.display();
        write!(f, "sign {path} as {}: {}", self.profile, self.subject)?;
        match self.names.as_slice() {
            [] => Ok(()),
            names => write!(f, " ({})", names.join(" ")),
        }
    }
}

impl Operation for RequestSign {
    fn reversibility(&self) -> Reversibility {
        Reversibility::Exact
    }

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
