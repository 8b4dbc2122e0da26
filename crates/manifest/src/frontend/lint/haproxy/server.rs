//! Parses `server`, `server-template` and `default-server` lines (haproxy's configuration manual,
//! 2.6, chapter 5.2).

use std::net::{IpAddr, SocketAddr};

use super::super::lexer::seconds;
use super::super::pool::{ActiveCheck, Check};
use super::super::sink::Location;
use super::health::HealthCheck;
use super::{Settings, UNIT};

/// Parameters that take a value, which must not be read as a parameter itself.
const WITH_VALUE: &str = "addr agent-addr agent-inter agent-port agent-send alpn ca-file check-alpn check-proto check-sni \
     ciphers ciphersuites cookie crl-file crt downinter error-limit fall fastinter id init-addr inter log-proto max-reuse maxconn \
     maxqueue minconn namespace npn observe on-error on-marked-down on-marked-up pool-low-conn pool-max-conn pool-purge-delay port \
     proto proxy-v2-options redir resolve-net resolve-opts resolve-prefer resolvers rise shard slowstart sni socks4 source \
     ssl-max-ver ssl-min-ver tcp-ut track verify verifyhost weight ws";

/// A server's parameters, on top of those from preceding `default-server` lines.
#[derive(Clone, Debug, Default)]
pub(super) struct Params {
    check: bool,
    agent: bool,
    tracks: bool,
    is_disabled: bool,
    ssl: bool,
    check_ssl: Option<bool>,
    /// The check's own address.
    addr: Option<String>,
    port: Option<u16>,
    verify: Option<String>,
    inter: Option<f64>,
    fastinter: Option<f64>,
    fall: Option<u16>,
    pub(super) ends_sessions: bool,
    resolvers: bool,
    init_addr: Option<String>,
}

impl Params {
    /// Reads parameters; each overrides its previous value.
    pub(super) fn read(&mut self, words: &[String]) {
        let mut words = words.iter().map(String::as_str);
        while let Some(word) = words.next() {
            let has_value = WITH_VALUE.split(' ').any(|it| it == word);
            match has_value.then(|| words.next().unwrap_or_default()) {
                Some(value) => self.set(word, value),
                None => self.switch(word),
            }
        }
    }

    fn switch(&mut self, word: &str) {
        match word {
            "check" => self.check = true,
            "no-check" => self.check = false,
            "agent-check" => self.agent = true,
            "no-agent-check" => self.agent = false,
            "disabled" => self.is_disabled = true,
            "enabled" => self.is_disabled = false,
            "ssl" => self.ssl = true,
            "no-ssl" => self.ssl = false,
            "check-ssl" => self.check_ssl = Some(true),
            "no-check-ssl" => self.check_ssl = Some(false),
            _ => {}
        }
    }

    fn set(&mut self, word: &str, value: &str) {
        let text = || Some(value.to_owned());
        match word {
            "addr" => self.addr = text(),
            "port" => self.port = value.parse().ok(),
            "verify" => self.verify = text(),
            "inter" => self.inter = seconds(value, UNIT),
            "fastinter" => self.fastinter = seconds(value, UNIT),
            "fall" => self.fall = value.parse().ok(),
            "on-marked-down" => self.ends_sessions = value == "shutdown-sessions",
            "track" => self.tracks = true,
            "resolvers" => self.resolvers = true,
            "init-addr" => self.init_addr = text(),
            _ => {}
        }
    }

    /// True if haproxy itself checks this server.
    pub(super) fn is_checked(&self) -> bool {
        self.check && !self.tracks
    }

    /// Worst-case seconds from when a server stops responding until it is marked down.
    fn detection_seconds(&self, timeout: Option<f64>) -> f64 {
        let inter = self.inter.unwrap_or(2.0);
        let fast = self.fastinter.unwrap_or(inter);
        let again = f64::from(self.fall.unwrap_or(3).saturating_sub(1));
        // Without its own timeout, a check may take as long as the check interval.
        let each = timeout.unwrap_or(inter);
        inter + each + again * (fast + each)
    }
}

/// A `server` or `server-template` line.
#[derive(Clone, Debug)]
pub(super) struct Server {
    pub(super) at: Location,
    pub(super) name: String,
    host: String,
    port: Port,
    /// How many servers it defines.
    count: usize,
    pub(super) params: Params,
}

/// Where a server listens.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Port {
    Fixed(u16),
    /// The port that the client connected to, plus this offset.
    Offset(i32),
}

impl Server {
    /// Reads the words of the line.
    pub(super) fn read(at: Location, words: &[String], defaults: &Params) -> Option<Self> {
        let is_template = words[0] == "server-template";
        let index = if is_template { 3 } else { 2 };
        let (host, port) = host_and_port(words.get(index)?);
        let mut params = defaults.clone();
        params.read(&words[index + 1..]);
        Some(Self {
            at,
            name: words[1].clone(),
            host,
            port,
            count: if is_template { slots(&words[2]) } else { 1 },
            params,
        })
    }

    /// The server's port, given the port that clients connect to.
    pub(super) fn port(&self, clients: Option<u16>) -> Option<u16> {
        match self.port {
            Port::Fixed(port) => Some(port),
            Port::Offset(more) => u16::try_from(i32::from(clients?) + more).ok(),
        }
    }

    /// The health check's port, if a line sets one.
    pub(super) fn check_port(&self, health: &HealthCheck) -> Option<u16> {
        health.port().or(self.params.port)
    }

    /// The server's address in the usual `HOST:PORT` form.
    pub(super) fn address(&self, clients: Option<u16>) -> String {
        let port = self.port(clients);
        match (self.host.parse::<IpAddr>(), port) {
            (Ok(ip), Some(port)) => SocketAddr::new(ip, port).to_string(),
            (_, Some(port)) => format!("{}:{port}", self.host),
            (_, None) => self.host.clone(),
        }
    }

    /// How many apiservers it can stand for. Without resolvers, a name is resolved once and all
    /// servers get its first address.
    pub(super) fn slots(&self) -> usize {
        if self.params.resolvers { self.count } else { 1 }
    }

    /// True for a name that will never be resolved.
    pub(super) fn is_never_resolved(&self) -> bool {
        let first = self.params.init_addr.as_deref().unwrap_or("last,libc");
        // `last` needs a state file, which may hold nothing.
        let mut methods = first.split(',').filter(|way| *way != "last");
        let is_name = self.host.parse::<IpAddr>().is_err() && !self.host.starts_with(['/', '$']);
        is_name && !self.params.resolvers && methods.next() == Some("none")
    }

    pub(super) fn is_in_use(&self) -> bool {
        !self.params.is_disabled && !self.is_never_resolved()
    }

    /// The server's effective health check.
    pub(super) fn check(&self, settings: &Settings, clients: Option<u16>, verifies: bool) -> Check {
        let params = &self.params;
        if !params.check {
            return if params.agent || params.tracks {
                Check::Unanalysed
            } else {
                Check::None
            };
        }
        // A check at another address goes to another program, which is assumed to be correct.
        if params.tracks || params.addr.is_some() {
            return Check::Unanalysed;
        }
        // `ssl` also applies to the check, unless the check has its own port.
        let tls = params
            .check_ssl
            .unwrap_or(params.ssl && params.port.is_none());
        let Some(method) = settings.health.method(tls) else {
            return Check::Unanalysed;
        };
        let port = self.check_port(&settings.health);
        let verifies = params.verify.as_deref().map_or(verifies, |it| it != "none");
        Check::Active(ActiveCheck {
            method,
            port: port.filter(|port| self.port(clients) != Some(*port)),
            verifies,
            seconds: params.detection_seconds(
                settings
                    .check
                    .as_ref()
                    .and_then(|it| seconds(&it.text, UNIT)),
            ),
        })
    }
}

/// The number of servers that a template defines: `3`, or `2-4`.
fn slots(range: &str) -> usize {
    let (first, last) = range.split_once('-').unwrap_or(("1", range));
    let number = |text: &str| text.parse::<u16>().ok();
    let count = number(first)
        .zip(number(last))
        .and_then(|(first, last)| last.checked_sub(first));
    count.map_or(1, |count| usize::from(count) + 1)
}

/// Splits `10.0.0.1:6443`, `[fd00::1]:6443`, `fd00::1:6443`, `m1` or `m1:+1`. As in haproxy, the
/// last colon starts the port.
fn host_and_port(text: &str) -> (String, Port) {
    let text = ["ipv4@", "ipv6@", "tcp@", "tcp4@", "tcp6@"]
        .iter()
        .find_map(|family| text.strip_prefix(family))
        .unwrap_or(text);
    let (host, port) = match text.rsplit_once(':') {
        Some((host, port)) if !port.ends_with(']') => (host, port),
        _ => (text, ""),
    };
    let host = host.trim_matches(['[', ']']).to_owned();
    let port = if port.starts_with(['+', '-']) {
        Port::Offset(port.parse::<i16>().map_or(0, i32::from))
    } else {
        port.parse().map_or(Port::Offset(0), Port::Fixed)
    };
    (host, port)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_split_as_haproxy_does() {
        for (text, host, port) in [
            ("10.0.0.1:6443", "10.0.0.1", Port::Fixed(6443)),
            ("[fd00::1]:6443", "fd00::1", Port::Fixed(6443)),
            ("[fd00::1]", "fd00::1", Port::Offset(0)),
            ("fd00::1:6443", "fd00::1", Port::Fixed(6443)),
            ("ipv4@m1", "m1", Port::Offset(0)),
            ("m1:-100", "m1", Port::Offset(-100)),
        ] {
            assert_eq!(host_and_port(text), (host.to_owned(), port), "{text}");
        }
        assert_eq!(["3", "2-4", "x", "9-1"].map(slots), [3, 3, 1, 1]);
    }
}
