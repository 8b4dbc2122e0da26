//! `etcdha certs renew-ca`.

use clap::Args;
use etcdha_inventory::certificate_files::CertificateUse;
use etcdha_pki::parse_lifetime;
use etcdha_workflow::hosts::files_in_use::with_files_in_use;
use etcdha_workflow::{Cluster, ObserveError, cert_lifetime};
use jiff::SignedDuration;

use super::issue::absolute;
use super::renewal_result::{self, Wording};
use crate::cli::error::{CliError, Outcome};
use crate::cli::maintenance::{Maintenance, RollingArgs};
use crate::cli::output::Output;
use crate::cli::secrets;
use crate::cli::session::Session;

/// Give the CAs of etcd and Kubernetes a later expiry, with the same keys
///
/// All that they have signed stays valid. The new certificates go to every node, into the
/// kubeconfigs there and into cluster-info. Then members, apiservers and their clients restart in
/// turn.
///
/// Example:
///   $ etcdha certs renew-ca
///
/// Exit codes: 0 done, or nothing to do, 1 failed, 3 refused, 4 partly applied, 5 a node can't be
/// reached
#[derive(Args, Debug)]
#[command(verbatim_doc_comment)]
pub(super) struct RenewCaArgs {
    /// How long they are valid from now on [default: pki.caValidity, or 10y]
    #[arg(long, value_name = "DURATION", value_parser = parse_validity, help_heading = "Behaviour")]
    validity: Option<SignedDuration>,

    #[command(flatten)]
    rolling: RollingArgs,
}

pub(super) fn connect<'a>(
    args: &RollingArgs,
    session: &'a Session,
    output: &'a Output,
) -> Result<Maintenance<'a>, CliError> {
    let mut command = args.common.connect(&[], session, output)?;
    command.spec = absolute(with_files_in_use(command.spec));
    Ok(command)
}

pub(super) fn observe(spec: &Cluster) -> Result<CertificateUse, ObserveError> {
    cert_lifetime::observe(
        spec,
        secrets::ca_passphrase().as_deref().map(String::as_str),
    )
}

pub(super) fn renew(args: &RenewCaArgs, session: &Session, output: &Output) -> Outcome {
    let command = connect(&args.rolling, session, output)?;
    let request = args.rolling.request(&command.spec, session);
    renewal_result::run(
        &command,
        &Wording {
            done: "The CAs are renewed, with the same keys",
            each: "CA",
        },
        async {
            cert_lifetime::renew_authorities(
                &request,
                &observe(&request.spec)?,
                args.validity,
                &command.access,
            )
            .await
        },
    )
}

fn parse_validity(text: &str) -> Result<SignedDuration, String> {
    if let Some(advice) = etcdha_model::minutes_meant_as_months(text) {
        return Err(advice);
    }
    let lifetime = parse_lifetime(text).map_err(|error| error.to_string())?;
    Ok(lifetime.length)
}
