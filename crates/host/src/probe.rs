//! Measurements that must run on a host itself: its clock, disk latency, name resolution and
//! connectivity.

use std::fs::File;
use std::io::{self, ErrorKind, Seek, Write};
use std::net::{IpAddr, SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant, SystemTime};

use etcdha_model::host::SyncLatency;
use serde::{Deserialize, Serialize};

use super::files::{FileError, failed};
use super::host::Host;
use super::names;
use super::remote::Request;

/// A host's clock, relative to this machine's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Clock {
    /// Milliseconds that it is ahead.
    pub ahead: i64,
    /// The measurement's uncertainty.
    pub uncertainty: Duration,
}

/// What to probe.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProbeRequest {
    /// A directory on the disk to measure.
    pub disk: Option<PathBuf>,
    /// Host names to resolve.
    pub names: Vec<String>,
    /// How long a name may take to resolve. The default allows for a name server that is down.
    pub name_timeout: Option<Duration>,
    /// Servers to connect to.
    pub servers: Vec<SocketAddr>,
    /// True if no answer is expected, so that it is not waited for as long.
    pub expects_silence: bool,
}

/// The results of a probe.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProbeReport {
    /// The disk's sync latency, or why it could not be measured.
    pub disk: Option<Result<SyncLatency, String>>,
    /// The addresses of each name; empty if it does not resolve.
    pub names: Vec<Vec<IpAddr>>,
    /// The result of connecting to each server.
    pub servers: Vec<ConnectResult>,
}

/// The result of a connection attempt.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ConnectResult {
    /// The connection was accepted.
    Open,
    /// The host refused the connection.
    Refused,
    /// No response, with the reason.
    Silent(String),
}

/// About the size of a write to etcd's WAL.
const WRITE_BYTES: usize = 2300;
/// The file is preallocated to this size so that it does not grow, like etcd's WAL.
const FILE_BYTES: usize = 1 << 20;
/// Writes that are not counted: the first ones wait for other data in the disk's cache.
const WARM_UP: usize = 30;
/// Writes that are counted.
const WRITES: usize = 300;
/// Time limit for the measurement; fewer writes are enough to identify a slow disk.
const MAX_MEASURE_TIME: Duration = Duration::from_secs(4);
/// Timeout for an address that should be free. A host nearby answers within milliseconds.
const SILENCE_TIMEOUT: Duration = Duration::from_millis(500);
/// Timeout for connecting to a server.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// Clock samples; the one with the shortest round trip is the most accurate.
const CLOCK_SAMPLES: usize = 3;

impl Clock {
    /// The time on the host.
    pub fn now(&self) -> SystemTime {
        let difference = Duration::from_millis(self.ahead.unsigned_abs());
        if self.ahead < 0 {
            SystemTime::now() - difference
        } else {
            SystemTime::now() + difference
        }
    }
}

/// Measures the host's clock offset.
///
/// # Errors
/// The host can't be reached any more.
pub fn clock(host: &Host) -> Result<Clock, FileError> {
    let mut best: Option<Clock> = None;
    for _ in 0..CLOCK_SAMPLES {
        let (sent_at, started) = (SystemTime::now(), Instant::now());
        let remote_time = host.dispatch(Request::Clock, |_| Ok(SystemTime::now()))?;
        let uncertainty = started.elapsed() / 2;
        let ahead = ahead(remote_time, sent_at + uncertainty);
        if best.is_none_or(|best| uncertainty < best.uncertainty) {
            best = Some(Clock { ahead, uncertainty });
        }
    }
    Ok(best.unwrap_or(Clock {
        ahead: 0,
        uncertainty: Duration::ZERO,
    }))
}

fn ahead(remote_time: SystemTime, local_time: SystemTime) -> i64 {
    let millis = |duration: Duration| i64::try_from(duration.as_millis()).unwrap_or(i64::MAX);
    match remote_time.duration_since(local_time) {
        Ok(ahead) => millis(ahead),
        Err(behind) => -millis(behind.duration()),
    }
}

/// Runs a probe on the host. Paths are those on the host.
///
/// # Errors
/// The host can't be reached any more.
pub fn run(host: &Host, request: &ProbeRequest) -> Result<ProbeReport, FileError> {
    host.dispatch(Request::Probe(request.clone()), |_| Ok(run_local(request)))
}

/// False if the host does not have this address, so that a server could not bind to it.
///
/// # Errors
/// The host can't be reached any more.
pub fn can_listen(host: &Host, address: IpAddr) -> Result<bool, FileError> {
    host.dispatch(Request::CanListen(address), |_| {
        let error = std::net::UdpSocket::bind((address, 0)).err();
        Ok(error.is_none_or(|error| error.kind() != ErrorKind::AddrNotAvailable))
    })
}

/// The address that the host of a URL has for programs on `on`. Debian resolves a machine's own name
/// to a loopback address, which is skipped. A host that is only mounted resolves no names.
///
/// # Errors
/// The host can't be reached any more.
pub fn resolve(on: &Host, host: &etcdha_model::Host) -> Result<Option<IpAddr>, FileError> {
    let names = match host {
        etcdha_model::Host::Ip(ip) => return Ok(Some(*ip)),
        etcdha_model::Host::Dns(_) if !on.can_run() => return Ok(None),
        etcdha_model::Host::Dns(name) => vec![name.clone()],
    };
    let found = run(
        on,
        &ProbeRequest {
            names,
            ..ProbeRequest::default()
        },
    )?
    .names;
    Ok(found.into_iter().flatten().find(|it| !it.is_loopback()))
}

/// The address from which the host's kernel sends to `server`; `None` if it has no route.
///
/// # Errors
/// The host can't be reached any more.
pub fn source_address(host: &Host, server: SocketAddr) -> Result<Option<IpAddr>, FileError> {
    host.dispatch(Request::SourceAddress(server), |_| {
        // Connecting a UDP socket chooses the route, and sends nothing.
        let socket = std::net::UdpSocket::bind(if server.is_ipv4() {
            "0.0.0.0:0"
        } else {
            "[::]:0"
        });
        let source = socket.and_then(|it| it.connect(server).and_then(|()| it.local_addr()));
        Ok(source.ok().map(|it| it.ip()))
    })
}

/// Runs a probe on this machine.
pub(super) fn run_local(request: &ProbeRequest) -> ProbeReport {
    let (names, servers) = thread::scope(|scope| {
        let servers: Vec<_> = request
            .servers
            .iter()
            .map(|server| scope.spawn(|| try_connect(server, request.expects_silence)))
            .collect();
        let names = names::resolve_all(
            &request.names,
            request.name_timeout.unwrap_or(names::TIMEOUT),
        );
        let lost = |_| ConnectResult::Silent("the attempt was aborted".to_owned());
        let servers = servers
            .into_iter()
            .map(|server| server.join().unwrap_or_else(lost));
        (names, servers.collect())
    });
    // Measured last, so that our other probes don't add load.
    let measured = request.disk.as_deref().map(sync_latency);
    ProbeReport {
        disk: measured.map(|measured| measured.map_err(|error| error.to_string())),
        names,
        servers,
    }
}

fn try_connect(server: &SocketAddr, expects_silence: bool) -> ConnectResult {
    let timeout = if expects_silence {
        SILENCE_TIMEOUT
    } else {
        CONNECT_TIMEOUT
    };
    match TcpStream::connect_timeout(server, timeout) {
        Ok(_) => ConnectResult::Open,
        Err(error) if error.kind() == ErrorKind::ConnectionRefused => ConnectResult::Refused,
        Err(error) => ConnectResult::Silent(error.to_string()),
    }
}

/// Measures writes like etcd's, using an unnamed temporary file.
fn sync_latency(dir: &Path) -> Result<SyncLatency, FileError> {
    let mut samples = measure(dir).map_err(failed("measure the disk of", dir))?;
    samples.sort_unstable();
    let at = |percent: usize| samples[(samples.len() * percent / 100).min(samples.len() - 1)];
    Ok(SyncLatency {
        p50: at(50),
        p99: at(99),
    })
}

/// Returns at least one sample.
fn measure(dir: &Path) -> io::Result<Vec<Duration>> {
    let mut file: File = tempfile::tempfile_in(dir)?;
    file.write_all(&vec![0; FILE_BYTES])?;
    file.sync_all()?;
    file.rewind()?;
    let (began, text) = (Instant::now(), [b'.'; WRITE_BYTES]);
    let mut samples = Vec::with_capacity(WARM_UP + WRITES);
    while samples.len() < WARM_UP + WRITES && began.elapsed() < MAX_MEASURE_TIME {
        let started = Instant::now();
        file.write_all(&text)?;
        file.sync_data()?;
        samples.push(started.elapsed());
    }
    let count = samples.len();
    Ok(samples.split_off(WARM_UP.min(count - 1)))
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn this_machine_can_be_probed() {
        let dir = tempfile::tempdir().unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let open = listener.local_addr().unwrap();
        let found = run(
            &Host::Local,
            &ProbeRequest {
                disk: Some(dir.path().to_owned()),
                names: Vec::new(),
                servers: vec![open],
                expects_silence: false,
                name_timeout: None,
            },
        );
        let found = found.unwrap();
        let sync_latency = found.disk.unwrap().unwrap();
        assert!(sync_latency.p50 > Duration::ZERO && sync_latency.p50 <= sync_latency.p99);
        assert_eq!(found.servers, [ConnectResult::Open]);
        assert!(super::super::files::list(dir.path()).unwrap().is_empty());

        let nowhere = ProbeRequest {
            disk: Some(dir.path().join("missing")),
            ..ProbeRequest::default()
        };
        assert!(run_local(&nowhere).disk.unwrap().is_err());
        assert!(clock(&Host::Local).unwrap().ahead.abs() < 1000);
    }

    #[test]
    fn a_clock_is_ahead_or_behind() {
        let now = SystemTime::now();
        assert_eq!(ahead(now + Duration::from_secs(2), now), 2000);
        assert_eq!(ahead(now - Duration::from_secs(2), now), -2000);
    }
}
