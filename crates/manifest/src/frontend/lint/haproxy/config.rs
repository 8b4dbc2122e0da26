//! Parses haproxy.cfg as haproxy does: each section starts with a copy of its defaults, and later
//! lines override earlier ones (haproxy's configuration manual, 2.6, chapters 2 and 4).

use std::collections::HashMap;

use super::super::kind::SECTIONS;
use super::super::lexer::{HAPROXY, words};
use super::super::sink::{Location, Setting};
use super::health::HealthCheck;
use super::server::{Params, Server};

/// The effective settings of a section, including its defaults.
#[derive(Clone, Debug, Default)]
pub(super) struct Settings {
    pub(super) mode: Option<Setting>,
    pub(super) client: Option<Setting>,
    pub(super) server: Option<Setting>,
    pub(super) tunnel: Option<Setting>,
    pub(super) connect: Option<Setting>,
    pub(super) check: Option<Setting>,
    pub(super) retries: Option<Setting>,
    /// Where `option redispatch` was switched on or off.
    pub(super) redispatch: Option<(Location, bool)>,
    pub(super) health: HealthCheck,
    pub(super) default_server: Params,
    pub(super) default_backend: Option<String>,
    pub(super) statistics: Option<Location>,
    /// True if the statistics have some access control.
    pub(super) has_stats_auth: bool,
    pub(super) is_disabled: bool,
}

/// An address that clients connect to.
#[derive(Clone, Debug)]
pub(super) struct Bind {
    pub(super) at: Location,
    pub(super) address: String,
    pub(super) port: Option<u16>,
    /// True if TLS is terminated here.
    pub(super) tls: bool,
}

/// A frontend, backend or listen.
#[derive(Clone, Debug)]
pub(super) struct Section {
    pub(super) kind: String,
    pub(super) name: String,
    pub(super) at: Location,
    pub(super) settings: Settings,
    pub(super) servers: Vec<Server>,
    pub(super) binds: Vec<Bind>,
    /// The backends of `use_backend`.
    pub(super) uses: Vec<String>,
}

/// All files of one haproxy.
#[derive(Debug, Default)]
pub(super) struct Config {
    pub(super) sections: Vec<Section>,
    /// `ssl-server-verify none`.
    pub(super) skips_verification: bool,
    /// A `stats socket` that other hosts can reach.
    pub(super) open_socket: Option<Location>,
}

impl Section {
    pub(super) fn is_http(&self) -> bool {
        self.settings
            .mode
            .as_ref()
            .is_some_and(|it| it.text == "http")
    }

    /// The port that clients connect to.
    pub(super) fn port(&self) -> Option<u16> {
        self.binds.iter().find_map(|bind| bind.port)
    }
}

/// A line-by-line parser.
struct Reader {
    config: Config,
    /// The settings of each named `defaults` section.
    named: HashMap<String, Settings>,
    /// The most recent `defaults` section, which applies unless another one is named.
    last: Settings,
    /// The name of the `defaults` that is being read.
    reading: Option<String>,
    is_global: bool,
}

impl Config {
    /// Parses the files of one haproxy in order.
    pub(super) fn read<'t>(files: impl Iterator<Item = (usize, &'t str)>) -> Self {
        let mut reader = Reader {
            config: Self::default(),
            named: HashMap::new(),
            last: Settings::default(),
            reading: None,
            is_global: false,
        };
        for (file, text) in files {
            for (index, line) in text.lines().enumerate() {
                let words = words(line, HAPROXY);
                if !words.is_empty() {
                    reader.line(Location::new(file, index + 1), &words);
                }
            }
        }
        reader.store_defaults();
        let Reader { mut config, .. } = reader;
        // Clients still reach a disabled backend, but not a disabled frontend.
        config
            .sections
            .retain(|section| match section.kind.as_str() {
                "frontend" | "listen" => !section.settings.is_disabled,
                kind => kind == "backend",
            });
        config
    }
}

impl Reader {
    fn line(&mut self, at: Location, words: &[String]) {
        if SECTIONS.contains(&words[0].as_str()) {
            return self.section(at, words);
        }
        if self.is_global {
            return self.global(at, words);
        }
        if self.reading.is_some() {
            return self.last.line(at, words);
        }
        if let Some(section) = self.config.sections.last_mut() {
            section.line(at, words);
        }
    }

    /// Parses a section header: `defaults`, `defaults NAME`, `backend NAME from NAME`.
    fn section(&mut self, at: Location, words: &[String]) {
        self.store_defaults();
        self.is_global = words[0] == "global";
        let from = words.iter().position(|word| word == "from");
        let parent = from.and_then(|at| self.named.get(words.get(at + 1)?));
        let name = words.get(1).filter(|name| *name != "from").cloned();
        if words[0] == "defaults" {
            self.last = parent.cloned().map(Settings::inherited).unwrap_or_default();
            self.reading = Some(name.unwrap_or_default());
            return;
        }
        let settings = parent.unwrap_or(&self.last).clone();
        self.config.sections.push(Section {
            kind: words[0].clone(),
            name: name.unwrap_or_default(),
            at,
            settings: settings.inherited(),
            servers: Vec::new(),
            binds: Vec::new(),
            uses: Vec::new(),
        });
    }

    fn store_defaults(&mut self) {
        if let Some(name) = self.reading.take().filter(|name| !name.is_empty()) {
            self.named.insert(name, self.last.clone());
        }
    }

    fn global(&mut self, at: Location, words: &[String]) {
        let word = |at: usize| words.get(at).map_or("", String::as_str);
        match (word(0), word(1)) {
            ("ssl-server-verify", how) => self.config.skips_verification = how == "none",
            ("stats", "socket") => {
                let (address, is_file) = (word(2), word(2).contains('/'));
                let is_open = address.contains(':') && !is_file && !is_local(address);
                if is_open {
                    self.config.open_socket = Some(at);
                }
            }
            _ => {}
        }
    }
}

impl Settings {
    fn inherited(mut self) -> Self {
        self.health = self.health.inherited();
        self
    }

    /// Parses a line that is valid in both defaults and sections. Later lines override earlier
    /// ones.
    fn line(&mut self, at: Location, words: &[String]) {
        let word = |at: usize| words.get(at).map_or("", String::as_str);
        let setting = |at_word: usize| Some(Setting::new(at, word(at_word)));
        match (word(0), word(1)) {
            ("mode", _) => self.mode = setting(1),
            ("timeout", "client") => self.client = setting(2),
            ("timeout", "server") => self.server = setting(2),
            ("timeout", "tunnel") => self.tunnel = setting(2),
            ("timeout", "connect") => self.connect = setting(2),
            ("timeout", "check") => self.check = setting(2),
            ("retries", _) => self.retries = setting(1),
            ("option", "redispatch") => self.redispatch = Some((at, true)),
            ("option", _) if words.len() > 1 => self.health.option(at, words),
            ("no", "option") if word(2) == "redispatch" => self.redispatch = Some((at, false)),
            ("http-check", _) => self.health.http_check(at, words),
            ("tcp-check", _) => self.health.tcp_check(at, words),
            ("default-server", _) => self.default_server.read(&words[1..]),
            ("default_backend", _) => self.default_backend = Some(word(1).to_owned()),
            ("stats", "auth") | ("http-request", "auth" | "deny") => self.has_stats_auth = true,
            ("stats", "http-request") if ["auth", "deny"].contains(&word(2)) => {
                self.has_stats_auth = true;
            }
            ("stats", _) => {
                self.statistics.get_or_insert(at);
            }
            ("disabled", _) => self.is_disabled = true,
            ("enabled", _) => self.is_disabled = false,
            _ => {}
        }
    }
}

impl Section {
    fn line(&mut self, at: Location, words: &[String]) {
        match words[0].as_str() {
            "server" | "server-template" => {
                let server = Server::read(at, words, &self.settings.default_server);
                self.servers.extend(server);
            }
            "bind" => {
                let addresses = words.get(1).map_or("", String::as_str).split(',');
                let tls = words.iter().skip(2).any(|word| word == "ssl");
                self.binds.extend(addresses.map(|address| Bind {
                    at,
                    address: address.to_owned(),
                    port: address.rsplit(':').next().and_then(|it| it.parse().ok()),
                    tls,
                }));
            }
            "use_backend" => self.uses.extend(words.get(1).cloned()),
            _ => self.settings.line(at, words),
        }
    }
}

/// True for an address that only this host can reach.
pub(super) fn is_local(address: &str) -> bool {
    let address = ["ipv4@", "ipv6@"]
        .iter()
        .find_map(|family| address.strip_prefix(family))
        .unwrap_or(address);
    ["127.", "[::1]", "::1:", "localhost", "unix@", "abns@", "/"]
        .iter()
        .any(|start| address.starts_with(start))
}
