//! A steady stream of new connections to the virtual address, to measure how many fail and for how
//! long.

use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use etcdha_testbed::{Daemon, Host};

/// New clients per second. Their handshakes share the machine's CPUs with three real apiservers.
const RATE: &str = "10";
/// Timeout of each client: so long that a connection fails only if it is closed or finds no server,
/// not if it waits for a CPU.
const LIMIT: &str = "10s";

/// The running clients, on a host.
pub(super) struct Load {
    out: PathBuf,
    daemon: Daemon,
}

/// The results of the clients since a moment.
#[derive(Debug, Clone, Copy)]
pub(super) struct LoadStats {
    pub(super) clients: usize,
    pub(super) failed: usize,
    /// From that moment to the start of the last client that failed for the same reason.
    pub(super) out: Duration,
}

/// Failures further apart than this are unrelated: while an unresponsive server is in use, every
/// third client fails, and on a busy machine one occasionally times out.
const APART: Duration = Duration::from_secs(1);

/// A wall-clock time, as used in the clients' results.
#[derive(Debug, Clone, Copy)]
pub(super) struct Moment {
    wall_ms: u128,
}

impl Moment {
    pub(super) fn now() -> Moment {
        let wall = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH);
        Moment {
            wall_ms: wall.unwrap().as_millis(),
        }
    }
}

impl Load {
    /// Requests `/version`, which an apiserver answers regardless of etcd's state.
    pub(super) fn start(host: &Host, ca: &str, vip: &str, name: &str) -> Load {
        let out = host.path("/var/log/load.jsonl");
        let url = format!("https://{vip}:6443/version");
        let args = [
            "load",
            "--url",
            &url,
            "--ca",
            ca,
            "--server-name",
            name,
            "--rate",
            RATE,
            "--seconds",
            "3600",
            "--limit",
            LIMIT,
            "--out",
            &out.to_string_lossy(),
        ];
        let daemon = host.spawn_testbed("load", &args).unwrap();
        Load { out, daemon }
    }

    /// The results of the clients that started since `moment` and have finished.
    pub(super) fn since(&self, moment: Moment) -> LoadStats {
        let text = std::fs::read_to_string(&self.out).unwrap_or_default();
        // The last line may be half written.
        let lines = text
            .lines()
            .filter_map(|line| serde_json::from_str(line).ok());
        let lines = lines.filter(|line: &serde_json::Value| start(line) >= moment.wall_ms);
        let mut since = LoadStats {
            clients: 0,
            failed: 0,
            out: Duration::ZERO,
        };
        let mut failures = Vec::new();
        for line in lines {
            since.clients += 1;
            if line["ok"] != true {
                since.failed += 1;
                let after = u64::try_from(start(&line) - moment.wall_ms).unwrap();
                failures.push(Duration::from_millis(after));
            }
        }
        failures.sort_unstable();
        for after in failures {
            if after - since.out > APART {
                break;
            }
            since.out = after;
        }
        since
    }

    pub(super) fn end(mut self) {
        self.daemon.kill().unwrap();
    }
}

fn start(line: &serde_json::Value) -> u128 {
    line["start_ms"].as_u64().unwrap_or_default().into()
}
