//! What host names resolve to for the programs of this machine.
//!
//! The static binary's own resolver reads `/etc/hosts` and DNS only. The machine's `getent` also
//! asks the other sources in `nsswitch.conf`, so it comes first.

use std::env;
use std::net::{IpAddr, ToSocketAddrs};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use super::process::{self, CapturedOutput};

/// The system's own limit is five seconds for each name server.
pub(super) const TIMEOUT: Duration = Duration::from_secs(6);

/// The exit code of getent(1) for an unknown name.
const NOT_FOUND: i32 = 2;

/// Resolves all names in parallel. A name whose lookup times out has no addresses.
pub(super) fn resolve_all(names: &[String], timeout: Duration) -> Vec<Vec<IpAddr>> {
    let (sender, receiver) = mpsc::channel();
    for (index, name) in names.iter().enumerate() {
        let (name, sender) = (name.clone(), sender.clone());
        thread::spawn(move || {
            let mut found = with_getent(&name).unwrap_or_else(|| built_in(&name));
            found.sort_unstable();
            found.dedup();
            // The receiver is gone after the timeout.
            let _ = sender.send((index, found));
        });
    }
    drop(sender);
    let (mut all, deadline) = (vec![Vec::new(); names.len()], Instant::now() + timeout);
    let left = || deadline.saturating_duration_since(Instant::now());
    while let Ok((index, found)) = receiver.recv_timeout(left()) {
        all[index] = found;
    }
    all
}

/// `None` where `getent` is missing or fails.
fn with_getent(name: &str) -> Option<Vec<IpAddr>> {
    let getent = process::find_in_path("getent", env::var_os("PATH").as_deref())?;
    parse(&process::run_captured(&getent, &["ahosts", name], TIMEOUT).ok()?)
}

fn parse(output: &CapturedOutput) -> Option<Vec<IpAddr>> {
    let lines = output.text.lines();
    let addresses = lines.filter_map(|line| line.split([' ', '\t', '%']).next()?.parse().ok());
    match output.code? {
        0 => Some(addresses.collect()),
        NOT_FOUND => Some(Vec::new()),
        _ => None,
    }
}

fn built_in(name: &str) -> Vec<IpAddr> {
    let found = (name, 0).to_socket_addrs().into_iter().flatten();
    found.map(|address| address.ip()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_name_differs_from_a_getent_that_failed() {
        let parsed = |code, text: &str| {
            let text = text.to_owned();
            parse(&CapturedOutput { code, text })
        };
        let both = ["10.0.0.11", "fe80::1"].map(|it| it.parse().unwrap());
        let text = "10.0.0.11       STREAM m1\nfe80::1%2 DGRAM\n";
        assert_eq!(parsed(Some(0), text), Some(both.to_vec()));
        assert_eq!(parsed(Some(2), ""), Some(Vec::new()));
        assert_eq!(parsed(Some(1), "Unknown database: ahosts"), None);
        assert_eq!(parsed(None, ""), None);
    }

    #[test]
    fn without_getent_names_are_still_resolved() {
        let own = built_in("localhost");
        assert!(!own.is_empty() && own.iter().all(IpAddr::is_loopback));
        assert!(built_in("no-such-name.invalid").is_empty());
    }
}
