//! haproxy's health checks: the kind of check, and its sequence of connect, send and expect rules
//! (`src/tcpcheck.c` of haproxy 2.6).

use super::super::pool::{CheckMethod, is_ready_path};
use super::super::sink::{Location, Setting};

/// Which kind of check was chosen last.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Kind {
    /// No `option` chose one.
    #[default]
    Connect,
    Tcp,
    Http,
    /// `option ssl-hello-chk`.
    Hello,
    /// For another protocol, or by a program.
    Other,
}

/// How a sequence connects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Connect {
    /// According to the server's own settings.
    AsServer,
    Tls,
    Plain,
}

/// A summary of a check sequence.
#[derive(Clone, Debug, Default)]
struct Steps {
    connect: Option<Connect>,
    port: Option<u16>,
    sends: bool,
    path: Option<Setting>,
    expects: bool,
    /// True if it comes from the defaults. A section's own sequence replaces it as a whole.
    is_inherited: bool,
}

impl Steps {
    /// Discards the inherited sequence at the section's first own step.
    fn own(&mut self) -> &mut Self {
        if self.is_inherited {
            *self = Self::default();
        }
        self
    }

    fn connects(&mut self, words: &[String]) {
        let has = |word: &str| words.iter().any(|it| it == word);
        let how = match (has("ssl"), has("default")) {
            (true, _) => Connect::Tls,
            (_, true) => Connect::AsServer,
            _ => Connect::Plain,
        };
        // Of several connections, only one with TLS can query an apiserver.
        if self.connect != Some(Connect::Tls) {
            self.connect = Some(how);
        }
        let port = words.iter().position(|word| word == "port");
        let port = port.and_then(|at| words.get(at + 1)?.parse().ok());
        self.port = self.port.or(port);
    }

    /// A later request replaces the previous one, unless a response was expected in between.
    fn sends(&mut self, path: Option<Setting>) {
        self.sends = true;
        let checks_readiness = self.path.as_ref().is_some_and(|it| is_ready_path(&it.text));
        if let Some(path) = path.filter(|_| !(self.expects && checks_readiness)) {
            self.path = Some(path);
        }
    }
}

/// The health check of a section's servers.
#[derive(Clone, Debug, Default)]
pub(super) struct HealthCheck {
    kind: Kind,
    at: Location,
    http: Steps,
    tcp: Steps,
}

impl HealthCheck {
    /// The check that a section inherits from its defaults.
    pub(super) fn inherited(mut self) -> Self {
        self.http.is_inherited = true;
        self.tcp.is_inherited = true;
        self
    }

    /// Reads `option …`; each kind of check replaces the previous one.
    pub(super) fn option(&mut self, at: Location, words: &[String]) {
        let kind = match words[1].as_str() {
            "httpchk" => Kind::Http,
            "tcp-check" => Kind::Tcp,
            "ssl-hello-chk" => Kind::Hello,
            "smtpchk" | "mysql-check" | "pgsql-check" | "redis-check" | "ldap-check"
            | "spop-check" | "external-check" => Kind::Other,
            _ => return,
        };
        (self.kind, self.at) = (kind, at);
        if kind == Kind::Http {
            // `option httpchk [METHOD] URI [VERSION]`
            let path = words.get(3).or(words.get(2));
            self.http
                .own()
                .sends(path.map(|path| Setting::new(at, path)));
        }
    }

    /// Reads `http-check …`.
    pub(super) fn http_check(&mut self, at: Location, words: &[String]) {
        match words.get(1).map_or("", String::as_str) {
            "disable-on-404" | "send-state" => {}
            "connect" => self.http.own().connects(words),
            "send" => {
                let uri = words.iter().position(|it| it == "uri" || it == "uri-lf");
                let uri = uri.and_then(|uri| words.get(uri + 1));
                self.http.own().sends(uri.map(|uri| Setting::new(at, uri)));
            }
            "expect" => self.http.own().expects = true,
            _ => {
                self.http.own();
            }
        }
    }

    /// Reads `tcp-check …`.
    pub(super) fn tcp_check(&mut self, at: Location, words: &[String]) {
        match words.get(1).map_or("", String::as_str) {
            "connect" => self.tcp.own().connects(words),
            "send" | "send-lf" | "send-binary" | "send-binary-lf" => {
                let text = words.get(2).map_or("", String::as_str);
                // A request's first line: the method, the path, the version.
                let path = text.split_whitespace().nth(1);
                let path = path.filter(|path| path.starts_with('/'));
                self.tcp
                    .own()
                    .sends(path.map(|path| Setting::new(at, path)));
            }
            "expect" => self.tcp.own().expects = true,
            _ => {
                self.tcp.own();
            }
        }
    }

    fn steps(&self) -> Option<&Steps> {
        match self.kind {
            Kind::Http => Some(&self.http),
            Kind::Tcp => Some(&self.tcp),
            _ => None,
        }
    }

    /// The port that the sequence itself names.
    pub(super) fn port(&self) -> Option<u16> {
        self.steps()?.port
    }

    /// What the check does, given whether the server's own checks use TLS. `None` for kinds that
    /// are not analysed.
    pub(super) fn method(&self, server_tls: bool) -> Option<CheckMethod> {
        let tls = match self.steps().and_then(|steps| steps.connect) {
            None | Some(Connect::AsServer) => server_tls,
            Some(Connect::Tls) => true,
            Some(Connect::Plain) => false,
        };
        let connect_only = if tls {
            CheckMethod::Handshake
        } else {
            CheckMethod::Connect
        };
        Some(match self.kind {
            Kind::Connect => connect_only,
            Kind::Hello => CheckMethod::Handshake,
            Kind::Other => return None,
            Kind::Http if !self.http.sends => CheckMethod::ExpectOnly,
            Kind::Http => {
                let path = self.http.path.clone();
                let path = path.unwrap_or_else(|| Setting::new(self.at, "/"));
                CheckMethod::Request { path, tls }
            }
            // A request whose response is ignored checks nothing.
            Kind::Tcp if !(self.tcp.sends && self.tcp.expects) => connect_only,
            Kind::Tcp => {
                let path = self.tcp.path.clone()?;
                CheckMethod::Request { path, tls }
            }
        })
    }
}
