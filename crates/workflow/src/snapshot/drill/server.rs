//! Runs a real etcd on the restored directory: starts it, waits for it, and stops it with the run.
//!
//! Invariant: it listens only on loopback, and requires clients and peers to have a certificate
//! from this run's CA.

use std::ffi::OsString;
use std::fs::File;
use std::io::{Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::time::Duration;

use etcdha_clients::etcd::{ClusterAccess, Connection, TlsMaterial};
use etcdha_host::Hosts;
use etcdha_host::files::FileError;
use etcdha_host::process::SupervisedChild;
use etcdha_host::staged_dir::{create_file, make_dir};
use etcdha_host::tcp::free_ports;
use etcdha_model::ClientUrl;
use jiff::Timestamp;
use serde_json::Value;

use super::certificates::{self, CA_FILE, CERT_FILE, CertificateError, KEY_FILE};

/// Attempts to start etcd, since another process may take a free port before etcd binds it.
const ATTEMPTS: u32 = 3;

/// What etcd logs in that case.
const PORT_TAKEN: &str = "address already in use";

/// The polling interval while etcd starts.
const POLL_INTERVAL: Duration = Duration::from_millis(25);

/// Timeout for one attempt to reach it.
const CALL_TIMEOUT: Duration = Duration::from_secs(5);

/// The minimum quota: etcd's own default (`DefaultQuotaBytes`).
const MIN_QUOTA: u64 = 2 << 30;

/// How many bytes at the end of etcd's log are searched for the reason that it exited.
const LOG_TAIL: u64 = 64 * 1024;

/// How many log lines are shown, and how many characters of each.
const SHOWN_LINES: usize = 3;
const SHOWN_CHARS: usize = 300;

/// Options for booting etcd.
pub(crate) struct BootOptions<'a> {
    /// The member's name.
    pub(crate) name: &'a str,
    /// The etcd binary.
    pub(crate) program: &'a Path,
    /// Bytes of its database that are in use.
    pub(crate) used_bytes: u64,
    /// Additional flags.
    pub(crate) extra_args: &'a [&'a str],
}

/// A running etcd, which is stopped on drop.
pub(crate) struct Server {
    _child: SupervisedChild,
    access: ClusterAccess,
}

/// Why etcd did not boot.
#[derive(Debug, thiserror::Error)]
pub enum ServerError {
    /// Its certificates can't be made.
    #[error(transparent)]
    Certificate(#[from] CertificateError),
    /// A file or process operation failed.
    #[error(transparent)]
    File(#[from] FileError),
    /// No free port was found.
    #[error("find a free port on 127.0.0.1")]
    Port(#[source] std::io::Error),
    /// etcd exited.
    #[error("{program} ended before it answered ({status}){}", as_suffix(.last_log_lines))]
    Exited {
        program: String,
        /// Its exit status.
        status: ExitStatus,
        /// The relevant last lines of its log.
        last_log_lines: Vec<String>,
    },
}

fn as_suffix(lines: &[String]) -> String {
    lines.iter().map(|line| format!("\n{line}")).collect()
}

impl Server {
    /// Boots etcd on `data_dir`, with its certificates and log in `scratch`. Returns once it serves
    /// a linearizable read.
    ///
    /// Must be called on a thread that outlives the server, see [`SupervisedChild::start`].
    pub(crate) async fn boot(
        boot: &BootOptions<'_>,
        scratch: &Path,
        data_dir: &Path,
    ) -> Result<Self, ServerError> {
        let pki = scratch.join("pki");
        make_dir(&pki)?;
        let tls = certificates::make(&pki, Timestamp::now())?;
        let mut attempt = 1;
        loop {
            let log = scratch.join(format!("etcd-{attempt}.log"));
            match Self::boot_once(boot, data_dir, &pki, &log, &tls).await {
                Err(ServerError::Exited { last_log_lines, .. })
                    if attempt < ATTEMPTS
                        && last_log_lines.iter().any(|line| line.contains(PORT_TAKEN)) => {}
                other => return other,
            }
            attempt += 1;
        }
    }

    async fn boot_once(
        boot: &BootOptions<'_>,
        data_dir: &Path,
        pki: &Path,
        log: &Path,
        tls: &TlsMaterial,
    ) -> Result<Self, ServerError> {
        let [client, peer] = free_ports().map_err(ServerError::Port)?;
        let output = create_file(log)?;
        let quota = MIN_QUOTA.max(boot.used_bytes.saturating_mul(2));
        let mut args = args(boot.name, data_dir, pki, Ports { client, peer }, quota);
        args.extend(boot.extra_args.iter().map(OsString::from));
        let program = boot.program;
        let mut child = SupervisedChild::start(program, &args, data_dir, &output)?;
        let access = ClusterAccess {
            endpoints: vec![endpoint(client)],
            tls: Some(tls.clone()),
            credentials: None,
            hosts: Hosts::default(),
            timeout: CALL_TIMEOUT,
        };
        loop {
            if let Some(status) = exit_status(&mut child, program)? {
                return Err(ServerError::Exited {
                    program: program.display().to_string(),
                    status,
                    last_log_lines: last_log_lines(log),
                });
            }
            if is_serving(&access).await {
                return Ok(Self {
                    _child: child,
                    access,
                });
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// How to connect to it.
    pub(crate) fn access(&self) -> &ClusterAccess {
        &self.access
    }

    /// A connection whose calls may take as long as `timeout`.
    pub(super) async fn connect(
        &self,
        timeout: Duration,
    ) -> Result<Connection, etcdha_model::etcd::ClusterError> {
        let access = ClusterAccess {
            timeout,
            ..self.access.clone()
        };
        Connection::open(&access.endpoints[0], &access).await
    }
}

fn exit_status(
    child: &mut SupervisedChild,
    program: &Path,
) -> Result<Option<ExitStatus>, FileError> {
    child.try_wait().map_err(|source| FileError {
        action: "wait for",
        path: program.to_owned(),
        source,
    })
}

async fn is_serving(access: &ClusterAccess) -> bool {
    let Ok(connection) = Connection::open(&access.endpoints[0], access).await else {
        return false;
    };
    connection.linearizable_read().await.is_ok()
}

fn endpoint(port: u16) -> ClientUrl {
    let url = format!("https://127.0.0.1:{port}");
    url.parse()
        .unwrap_or_else(|_| unreachable!("{url} is a client URL"))
}

#[derive(Clone, Copy)]
struct Ports {
    client: u16,
    peer: u16,
}

/// The flags, all supported by etcd 3.4 to 3.7. Its environment is empty.
fn args(name: &str, data_dir: &Path, pki: &Path, ports: Ports, quota: u64) -> Vec<OsString> {
    let with = |flag: &str, path: PathBuf| {
        let mut arg = OsString::from(format!("--{flag}="));
        arg.push(path);
        arg
    };
    let client = format!("https://127.0.0.1:{}", ports.client);
    let peer = format!("https://127.0.0.1:{}", ports.peer);
    let mut args = vec![with("data-dir", data_dir.to_owned())];
    args.extend(
        [
            format!("--name={name}"),
            format!("--listen-client-urls={client}"),
            format!("--advertise-client-urls={client}"),
            format!("--listen-peer-urls={peer}"),
            format!("--initial-advertise-peer-urls={peer}"),
            format!("--initial-cluster={name}={peer}"),
            format!("--quota-backend-bytes={quota}"),
            "--client-cert-auth".to_owned(),
            "--peer-client-cert-auth".to_owned(),
            "--logger=zap".to_owned(),
            "--log-outputs=stderr".to_owned(),
        ]
        .map(OsString::from),
    );
    for kind in ["", "peer-"] {
        args.push(with(&format!("{kind}trusted-ca-file"), pki.join(CA_FILE)));
        args.push(with(&format!("{kind}cert-file"), pki.join(CERT_FILE)));
        args.push(with(&format!("{kind}key-file"), pki.join(KEY_FILE)));
    }
    args
}

/// The log lines that explain why etcd exited.
fn last_log_lines(log: &Path) -> Vec<String> {
    let read = || -> std::io::Result<Vec<u8>> {
        let mut file = File::open(log)?;
        let length = file.metadata()?.len();
        file.seek(SeekFrom::Start(length.saturating_sub(LOG_TAIL)))?;
        let mut bytes = Vec::new();
        file.take(LOG_TAIL).read_to_end(&mut bytes)?;
        Ok(bytes)
    };
    let text = read().unwrap_or_default();
    chosen_lines(&String::from_utf8_lossy(&text))
}

/// The last error lines, or the last lines if there are no errors.
fn chosen_lines(log: &str) -> Vec<String> {
    let lines: Vec<&str> = log.lines().filter(|line| !line.trim().is_empty()).collect();
    let bad: Vec<String> = lines
        .iter()
        .filter_map(|line| error_message(line))
        .collect();
    let chosen = if bad.is_empty() {
        lines.iter().map(|line| (*line).to_owned()).collect()
    } else {
        bad
    };
    let from = chosen.len().saturating_sub(SHOWN_LINES);
    let shorten = |line: &String| line.chars().take(SHOWN_CHARS).collect();
    chosen[from..].iter().map(shorten).collect()
}

/// Extracts `msg: error` from a zap line of level `error` or worse. Keeps a Go panic line as it is.
fn error_message(line: &str) -> Option<String> {
    if line.starts_with("panic: ") || line.starts_with("error: ") {
        return Some(line.to_owned());
    }
    let entry: Value = serde_json::from_str(line).ok()?;
    let text = |field: &str| entry[field].as_str();
    if !matches!(text("level")?, "error" | "fatal" | "panic" | "dpanic") {
        return None;
    }
    let message = text("msg").unwrap_or("no message");
    Some(match text("error") {
        Some(error) => format!("{message}: {error}"),
        None => message.to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reason_of_an_end_is_found_in_the_log() {
        let log = r#"{"level":"info","msg":"starting"}
{"level":"fatal","ts":"x","msg":"discovery failed","error":"open /x: no such file"}
goroutine 1 [running]:
"#;
        assert_eq!(
            chosen_lines(log),
            ["discovery failed: open /x: no such file"]
        );
        let plain = "a\nb\n\nc\nd\n";
        assert_eq!(chosen_lines(plain), ["b", "c", "d"]);
        assert_eq!(chosen_lines("panic: oh\n\ngoroutine"), ["panic: oh"]);
        assert!(chosen_lines("").is_empty());
    }

    #[test]
    fn it_listens_on_the_loopback_address_with_certificates_only() {
        let ports = Ports {
            client: 4001,
            peer: 4002,
        };
        let args = args("drill", Path::new("/s/etcd"), Path::new("/s/pki"), ports, 7);
        let args: Vec<_> = args.iter().map(|arg| arg.to_str().unwrap()).collect();
        for arg in args.iter().filter(|arg| arg.contains("://")) {
            assert!(arg.contains("https://127.0.0.1:400"), "{arg}");
        }
        for wanted in [
            "--client-cert-auth",
            "--peer-client-cert-auth",
            "--trusted-ca-file=/s/pki/ca.crt",
            "--peer-trusted-ca-file=/s/pki/ca.crt",
            "--data-dir=/s/etcd",
            "--quota-backend-bytes=7",
        ] {
            assert!(args.contains(&wanted), "{wanted}");
        }
    }
}
