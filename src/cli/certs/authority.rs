//! `etcdha certs renew-ca` and `etcdha certs rotate-ca`.

use clap::Args;
use etcdha_inventory::certificate_files::CertificateUse;
use etcdha_model::request::CertificateRequest;
use etcdha_pki::parse_lifetime;
use etcdha_planner::request::RotateOptions;
use etcdha_workflow::hosts::files_in_use::with_files_in_use;
use etcdha_workflow::{Cluster, ObserveError, cert_lifetime};
use jiff::SignedDuration;

use super::issue::absolute;
use super::renewal_result::{self, Wording};
use crate::cli::change::Results;
use crate::cli::error::{CliError, Outcome};
use crate::cli::exit_code::ExitCode;
use crate::cli::maintenance::{Maintenance, RollingArgs};
use crate::cli::output::Output;
use crate::cli::runtime::block_on;
use crate::cli::session::Session;
use crate::cli::{etcd, secrets};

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

/// Replace etcd's CA with one that has a new key
///
/// For a key that was stolen or lost; for an expiry, `certs renew-ca` is enough. The certificates
/// of members and apiservers keep their keys, and are signed by the new CA. Members and apiservers
/// restart once, in turn. If the old key is lost, or the old CA has pathlen 0, it takes two runs
/// with a round of restarts each. Every complete rotation makes another CA. The old key is kept
/// beside the new one, as NAME.etcdha-before-HASH. If it is encrypted, set its passphrase in
/// ETCDHA_CA_PASSPHRASE; the new key gets the same one.
///
/// Examples:
///   $ etcdha certs rotate-ca
///   $ etcdha certs rotate-ca --keep-old
///
/// Exit codes: 0 done, 1 failed, 3 refused, 4 partly applied, 5 a second run is needed
#[derive(Args, Debug)]
#[command(verbatim_doc_comment)]
pub(super) struct RotateCaArgs {
    /// Replace the separate CA for peers, if there is one, instead of the CA for clients
    #[arg(long, help_heading = "Behaviour")]
    peers: bool,

    /// Stop while both CAs are trusted, so that other clients can follow. A run without it finishes
    #[arg(long, help_heading = "Behaviour")]
    keep_old: bool,

    /// Go on although other clients are connected to etcd, which may be locked out
    #[arg(long, help_heading = "Behaviour")]
    allow_other_clients: bool,

    #[command(flatten)]
    rolling: RollingArgs,
}

fn connect<'a>(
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

pub(super) fn rotate(args: &RotateCaArgs, session: &Session, output: &Output) -> Outcome {
    let mut command = connect(&args.rolling, session, output)?;
    let options = RotateOptions {
        for_peers: args.peers,
        keep_old: args.keep_old,
        allow_other_clients: args.allow_other_clients,
    };
    let request = args.rolling.request(&command.spec, session);
    block_on(async {
        let planning = async {
            let (found, passphrase) = (observe(&request.spec)?, secrets::ca_passphrase());
            let passphrase = passphrase.as_deref().map(String::as_str);
            cert_lifetime::rotate(&request, &found, options, passphrase, &command.access).await
        };
        let (planned, access) = Box::pin(planning).await.map_err(etcd::observe_error)?;
        command.access = access;
        let done = match (planned.is_last, planned.is_for_peers) {
            (true, false) => "The CA is replaced, and the members no longer trust the old one.",
            (true, true) => {
                "The CA for peers is replaced, and the members no longer trust the old one."
            }
            (false, false) => "The members have certificates of the new CA.",
            (false, true) => "The members have certificates of the new CA for peers.",
        };
        let results = Results {
            done,
            unneeded: "the new CA is in place",
        };
        Box::pin(command.apply(planned.plan, results)).await?;
        if planned.is_last || args.rolling.common.change.dry_run {
            return Ok(ExitCode::Done);
        }
        output.warn(format!(
            "the old CA is still trusted. When all other clients have the new one: {}",
            CertificateRequest::ROTATE_CA
        ));
        session.run.succeeded();
        Ok(if args.keep_old {
            ExitCode::Done
        } else {
            ExitCode::Problems
        })
    })?
}

fn parse_validity(text: &str) -> Result<SignedDuration, String> {
    if let Some(advice) = etcdha_model::minutes_meant_as_months(text) {
        return Err(advice);
    }
    let lifetime = parse_lifetime(text).map_err(|error| error.to_string())?;
    Ok(lifetime.length)
}
