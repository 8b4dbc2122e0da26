//! `etcdha certs`: certificates, keys, requests and revocation lists.

mod authority;
mod check;
mod client;
mod csr;
mod csr_all;
mod details;
mod enable_tls;
mod expiring;
mod facts;
mod r#gen;
mod issue;
mod renew;
mod renewal_result;
mod revoke;
mod rotate;
mod show;
mod sign;

use crate::cli::doctor::RepairCall;
use crate::cli::error::CliError;
use clap::{Args, Subcommand};
use etcdha_model::request::CertificateRequest;

use super::error::Outcome;
use super::output::Output;
use super::session::Session;

/// Issue, renew, show and check certificates
#[derive(Args, Debug)]
pub(super) struct CertsArgs {
    #[command(subcommand)]
    command: CertsCommand,
}

impl CertsArgs {
    pub(super) fn for_repair(
        request: &CertificateRequest,
        call: &RepairCall<'_>,
    ) -> Result<Self, CliError> {
        let command = match request {
            CertificateRequest::Issue { names, request } if !request.existing.only_renews() => {
                CertsCommand::Gen(r#gen::GenArgs::for_repair(names, *request, call)?.into())
            }
            CertificateRequest::RepairRotation => {
                CertsCommand::Rotate(rotate::RotateArgs::for_repair(call)?.into())
            }
            _ => CertsCommand::Renew(renew::RenewArgs::for_repair(request, call)?.into()),
        };
        Ok(Self { command })
    }
}

#[derive(Debug, Subcommand)]
enum CertsCommand {
    Check(Box<check::CheckArgs>),
    Csr(Box<csr::CsrArgs>),
    EnableTls(Box<enable_tls::EnableTlsArgs>),
    Gen(Box<r#gen::GenArgs>),
    Renew(Box<renew::RenewArgs>),
    RenewCa(Box<authority::RenewCaArgs>),
    Revoke(Box<revoke::RevokeArgs>),
    Rotate(Box<rotate::RotateArgs>),
    Show(show::ShowArgs),
    Sign(Box<sign::SignArgs>),
}

/// The value of `--on`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Location {
    Operator,
    Hosts,
}

pub(super) fn run(args: &CertsArgs, session: &Session, output: &Output) -> Outcome {
    match &args.command {
        CertsCommand::Check(args) => check::run(args, session, output),
        CertsCommand::Csr(args) => csr::run(args, session, output),
        CertsCommand::EnableTls(args) => enable_tls::run(args, session, output),
        CertsCommand::Gen(args) => r#gen::run(args, session, output),
        CertsCommand::Renew(args) => renew::run(args, session, output),
        CertsCommand::RenewCa(args) => authority::renew(args, session, output),
        CertsCommand::Revoke(args) => revoke::run(args, session, output),
        CertsCommand::Rotate(args) => rotate::run(args, session, output),
        CertsCommand::Show(args) => show::run(args, output),
        CertsCommand::Sign(args) => sign::run(args, session, output),
    }
}
