//! `etcdha certs revoke`.

use std::path::{Path, PathBuf};

use clap::Args;
use etcdha_engine::Context;
use etcdha_pki::{RevocationList, RevocationReason, Serial, parse_lifetime};
use etcdha_workflow::certs::revoke::{
    RevokeError, RevokeObservation, RevokeOptions, Target, ensure_list_is_at_hand, observe, plan,
};
use jiff::{SignedDuration, Timestamp};
use serde::Serialize;

use crate::cli::args::ChangeArgs;
use crate::cli::change::{Change, Changed, Scope, StateArgs};
use crate::cli::cluster_args::CaArgs;
use crate::cli::error::{CliError, Outcome};
use crate::cli::exit_code::ExitCode;
use crate::cli::output::json::v1;
use crate::cli::output::{Output, Page, Report, Table, sanitize};
use crate::cli::runtime::block_on;
use crate::cli::session::Session;
use crate::cli::{cluster_source, secrets};

/// Revoke certificates, and write the CA's revocation list as etcd reads it
///
/// Earlier entries of the list are kept. etcd reads the file named in --client-crl-file and
/// --peer-crl-file for each new connection, and rejects every client if it is missing. Open
/// connections are not closed. If a key was stolen, replace it as well:
/// `etcdha certs renew --new-key`. Set the passphrase of an encrypted CA key in
/// ETCDHA_CA_PASSPHRASE or CFSSL_CA_PK_PASSWORD.
///
/// Examples:
///   $ etcdha certs revoke pki/nodes/m2/etcd/peer.crt --reason keyCompromise
///   $ etcdha certs revoke --serial 5f3a91c2 --crl /etc/kubernetes/pki/etcd/ca.crl
///   $ etcdha certs revoke --refresh
///
/// Exit codes: 0 revoked, now or before; 2 a certificate is not from this CA; 3 refused
#[derive(Args, Debug)]
#[command(verbatim_doc_comment)]
pub(super) struct RevokeArgs {
    /// Certificates to revoke (PEM or DER; of several in a file, the first)
    #[arg(value_name = "CERT", required_unless_present_any = ["serial", "refresh"])]
    certificates: Vec<PathBuf>,

    /// Serial number to revoke, hex as openssl and certs show print it; may be repeated
    #[arg(
        long,
        value_name = "HEX",
        value_delimiter = ',',
        help_heading = "Behaviour"
    )]
    serial: Vec<Serial>,

    /// Why: keyCompromise, superseded, cessationOfOperation, affiliationChanged …
    #[arg(long, value_name = "REASON", help_heading = "Behaviour")]
    reason: Option<RevocationReason>,

    /// The list, DER [default: beside the CA's certificate, ca.crl]
    #[arg(long, value_name = "FILE", help_heading = "Behaviour")]
    crl: Option<PathBuf>,

    /// Also write a PEM copy, for tools that read nothing else
    #[arg(long, value_name = "FILE", help_heading = "Behaviour")]
    pem: Option<PathBuf>,

    /// How long the list is valid; etcd ignores this
    #[arg(
        long,
        value_name = "DURATION",
        default_value = "8760h",
        value_parser = lifetime_of_list,
        help_heading = "Behaviour"
    )]
    lifetime: SignedDuration,

    /// Write a list even if nothing is added: a first, empty one, or one that expires later
    #[arg(long, help_heading = "Behaviour")]
    refresh: bool,

    #[command(flatten)]
    change: ChangeArgs,
    #[command(flatten)]
    state: StateArgs,
    #[command(flatten)]
    ca: CaArgs,
}

fn lifetime_of_list(text: &str) -> Result<SignedDuration, String> {
    match parse_lifetime(text) {
        Ok(parsed) if parsed.length.is_positive() => Ok(parsed.length),
        Ok(_) => Err("expected a positive duration, such as 8760h".to_owned()),
        Err(error) => Err(error.to_string()),
    }
}

struct RevokeReport {
    path: PathBuf,
    list: Option<RevocationList>,
    targets: Vec<Target>,
    notes: Vec<String>,
}

fn result(target: &Target) -> &'static str {
    if target.is_listed {
        "listed"
    } else {
        "revoked"
    }
}

impl Report for RevokeReport {
    const KIND: &'static str = "CertificateRevocation";

    fn document(&self) -> impl Serialize {
        let list = self.list.as_ref();
        let targets = self.targets.iter().map(|target| {
            let certificate = target.certificate.as_ref();
            v1::RevokedCertificate {
                serial: target.serial.to_string(),
                path: certificate.map(|(path, _)| path.display().to_string()),
                subject: certificate.map(|(_, subject)| subject.clone()),
                result: result(target),
            }
        });
        v1::CertificateRevocation {
            path: self.path.display().to_string(),
            number: list.map(|list| list.number().to_string()),
            next_update: list
                .and_then(RevocationList::next_update)
                .map(|at| at.to_string()),
            entries: list.map_or(0, |list| list.entries().len()),
            certificates: targets.collect(),
            notes: self.notes.clone(),
        }
    }

    fn page(&self, page: &mut Page) {
        let mut table = Table::new(["SERIAL", "RESULT", "SUBJECT", "CERTIFICATE"]);
        for target in &self.targets {
            let certificate = target.certificate.as_ref();
            table.row([
                target.serial.to_string(),
                result(target).to_owned(),
                certificate
                    .map(|(_, subject)| subject.clone())
                    .unwrap_or_default(),
                certificate
                    .map(|(path, _)| path.display().to_string())
                    .unwrap_or_default(),
            ]);
        }
        page.table(&table);
        page.blank();
        let path = sanitize(&self.path.display().to_string()).into_owned();
        let Some(list) = &self.list else { return };
        let next = list
            .next_update()
            .map(|at| at.strftime(", next update %Y-%m-%d").to_string());
        page.line(format!(
            "{path}: list {}, {} revoked{}.",
            list.number(),
            list.entries().len(),
            next.unwrap_or_default()
        ));
        page.hint(
            "Next: put it on every member and name it in --client-crl-file and --peer-crl-file.",
        );
    }
}

pub(super) fn run(args: &RevokeArgs, session: &Session, output: &Output) -> Outcome {
    let options = build_options(args, session)?;
    let observation = observe(&options).map_err(revoke_error)?;
    ensure_distinct_files(&options, &observation)?;
    let plan = plan(&options, &observation, Timestamp::now());
    let notes = plan.notes.clone();
    let RevokeObservation {
        crl_path,
        targets,
        authority,
        context_nodes: world_nodes,
        ..
    } = observation;
    let context = Context {
        nodes: world_nodes,
        hosts: options.hosts.clone(),
        authority: Some(authority),
        ..Context::default()
    };
    let change = Change::new(plan, args.change, &session.run, Scope::local("certs"));
    if matches!(block_on(change.run(context, output))??, Changed::DryRun) {
        return Ok(ExitCode::Done);
    }
    // Read the list again, so that the report shows what is in the file.
    let now = observe(&options).map_err(revoke_error)?;
    output.emit(&RevokeReport {
        path: crl_path,
        list: now.before,
        targets,
        notes,
    })?;
    Ok(ExitCode::Done)
}

fn build_options(args: &RevokeArgs, session: &Session) -> Result<RevokeOptions, CliError> {
    let cluster = cluster_source::load_optional(session)?;
    let fallback = cluster.as_ref().and_then(|found| found.ca_fallback.clone());
    let mut pki = cluster.map(|found| found.spec.pki).unwrap_or_default();
    let copy = pki.ca.clone();
    args.ca.apply_to(&mut pki);
    if pki.ca == copy && args.crl.is_none() {
        ensure_list_is_at_hand(fallback.as_ref()).map_err(CliError::refusal)?;
    }
    Ok(RevokeOptions {
        pki,
        hosts: session.hosts(),
        passphrase: secrets::ca_passphrase(),
        certificates: args.certificates.clone(),
        serials: args.serial.clone(),
        reason: args.reason,
        crl: args.crl.clone(),
        copy: args.pem.clone(),
        lifetime: args.lifetime,
        refresh: args.refresh,
    })
}

/// etcd only reads DER, so the PEM copy must never overwrite the list.
fn ensure_distinct_files(
    options: &RevokeOptions,
    observation: &RevokeObservation,
) -> Result<(), CliError> {
    let absolute = |path: &Path| std::path::absolute(path).ok();
    let is_same = |copy: &Path| absolute(copy) == absolute(&observation.crl_path);
    if options.copy.as_deref().is_some_and(is_same) {
        Err(CliError::usage("the list and its PEM copy are one file")
            .found(observation.crl_path.display().to_string())
            .fix("name two: --crl FILE --pem OTHER"))
    } else {
        Ok(())
    }
}

fn revoke_error(error: RevokeError) -> CliError {
    match error {
        RevokeError::Refused(refusal) => CliError::refusal(refusal),
        RevokeError::Certificate { .. } | RevokeError::List { .. } => {
            CliError::usage(error.to_string())
        }
        RevokeError::File(_) => CliError::from(error),
    }
}
