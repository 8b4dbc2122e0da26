//! `etcdha frontend probe`.

use std::net::{SocketAddr, TcpStream};

use clap::Args;
use etcdha_model::EtcdUrl;
use etcdha_workflow::frontend::local::get_status;

use crate::cli::args::TimeoutArgs;
use crate::cli::error::{CliError, Outcome};
use crate::cli::exit_code::ExitCode;
use crate::cli::output::Output;
use crate::cli::runtime::block_on;

/// Check the health of one address, once
///
/// For keepalived, which gives the virtual address to a host whose haproxy answers. It needs no
/// shell and no other program. Status codes from 200 to 399 are healthy.
///
/// Example:
///   $ etcdha frontend probe http://127.0.0.1:8404/healthz
///
/// Exit codes: 0 healthy, 1 no answer, 5 unhealthy
#[derive(Args, Debug)]
#[command(verbatim_doc_comment)]
pub(super) struct ProbeArgs {
    /// What to ask: http://ADDRESS:PORT/PATH, or tcp://ADDRESS:PORT to only connect
    #[arg(value_name = "URL", value_parser = parse_target)]
    url: Target,

    #[command(flatten)]
    timeout: TimeoutArgs,
}

#[derive(Clone, Debug)]
enum Target {
    Http(EtcdUrl, String),
    Tcp(SocketAddr),
}

fn parse_target(text: &str) -> Result<Target, String> {
    match text.strip_prefix("tcp://") {
        Some(address) => address
            .parse()
            .map(Target::Tcp)
            .map_err(|_| "expected tcp://ADDRESS:PORT".into()),
        None => parse_url(text).map(|(url, path)| Target::Http(url, path)),
    }
}

fn parse_url(text: &str) -> Result<(EtcdUrl, String), String> {
    let rest = text.strip_prefix("http://");
    let rest = rest.ok_or("expected http://ADDRESS:PORT/PATH")?;
    let at = rest.find('/').map_or(text.len(), |at| at + "http://".len());
    let (url, path) = text.split_at(at);
    let url = url
        .parse()
        .map_err(|error: etcdha_model::UrlError| error.to_string())?;
    let path = if path.is_empty() { "/" } else { path };
    Ok((url, path.to_owned()))
}

pub(super) fn run(args: &ProbeArgs, output: &Output) -> Outcome {
    let (url, path) = match &args.url {
        Target::Http(url, path) => (url, path),
        Target::Tcp(address) => {
            let connected = TcpStream::connect_timeout(address, args.timeout.timeout);
            connected
                .map_err(|error| CliError::failed(format!("connect to {address}")).cause(&error))?;
            return Ok(ExitCode::Done);
        }
    };
    let status = block_on(get_status(url, path, args.timeout.timeout))?;
    let status = status.map_err(|error| CliError::failed("ask").cause(&error))?;
    if (200..400).contains(&status) {
        return Ok(ExitCode::Done);
    }
    output.warn(format!("{url}{path} answers {status}"));
    Ok(ExitCode::Problems)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_has_a_port_and_may_have_a_path() {
        let (url, path) = parse_url("http://127.0.0.1:8404/healthz?x=1").unwrap();
        assert_eq!(
            (url.to_string().as_str(), path.as_str()),
            ("http://127.0.0.1:8404", "/healthz?x=1")
        );
        assert_eq!(parse_url("http://[::1]:8404").unwrap().1, "/");
        for wrong in [
            "127.0.0.1:8404",
            "https://a:1/",
            "http://a/healthz",
            "http://",
        ] {
            assert!(parse_url(wrong).is_err(), "{wrong}");
        }
    }
}
