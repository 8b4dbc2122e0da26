//! Lints the parts of haproxy.cfg that lead to the apiservers.

mod config;
mod health;
mod server;

use std::collections::HashMap;

use self::config::{Config, Section, Settings, is_local};
use self::server::Server;
use super::lexer::seconds;
use super::pool::{Member, Pool};
use super::proxies::Proxies;
use super::rule::Rule;
use super::sink::Setting;
use super::{MAX_CONNECT_TIMEOUT_SECONDS, MIN_IDLE_TIMEOUT_SECONDS, Sink};

/// A bare number is milliseconds.
const UNIT: f64 = 0.001;

/// Checks the files. Each is a separate haproxy, unless it has neither `global` nor `defaults`.
pub(super) fn check(files: &[usize], proxies: &mut Proxies, sink: &mut Sink<'_>) {
    let texts = sink.files;
    let is_whole = |index: &usize| {
        let mut lines = texts[*index].text.lines().map(str::trim_start);
        lines.any(|line| line.starts_with("defaults") || line.starts_with("global"))
    };
    let (whole, parts): (Vec<usize>, Vec<usize>) = files.iter().partition(|it| is_whole(it));
    // `haproxy -f haproxy.cfg -f conf.d`: such files continue the previous one.
    let mut groups: Vec<Vec<usize>> = whole.iter().map(|index| vec![*index]).collect();
    for part in parts {
        let before = whole.partition_point(|index| *index < part);
        match groups.get_mut(before.saturating_sub(1)) {
            Some(group) if !whole.is_empty() => group.push(part),
            _ => groups.push(vec![part]),
        }
    }
    for group in groups {
        let files = group
            .into_iter()
            .map(|index| (index, texts[index].text.as_str()));
        check_config(&Config::read(files), proxies, sink);
    }
}

fn check_config(config: &Config, proxies: &mut Proxies, sink: &mut Sink<'_>) {
    let frontends_by_backend = frontends_by_backend(config);
    if let Some(at) = config.open_socket {
        sink.report(
            Rule::StatsOpen,
            at,
            "haproxy's command socket is open to everybody",
        );
    }
    for section in &config.sections {
        section
            .binds
            .iter()
            .for_each(|bind| proxies.add_port(bind.port));
        check_statistics(section, sink);
        let fronts = match section.kind.as_str() {
            "backend" => frontends_by_backend.get(section.name.as_str()).cloned(),
            "listen" => Some(vec![section]),
            _ => continue,
        };
        backend(config, section, &fronts.unwrap_or_default(), proxies, sink);
    }
}

/// Checks a backend and its frontends, if it leads to apiservers.
fn backend(
    config: &Config,
    section: &Section,
    fronts: &[&Section],
    proxies: &mut Proxies,
    sink: &mut Sink<'_>,
) {
    if section.settings.is_disabled && fronts.is_empty() {
        return;
    }
    let port = sink.apiserver_port();
    let clients = fronts.iter().find_map(|front| front.port());
    let pool = pool(config, section, clients);
    let is_apiserver = |server: &Server| {
        let check_port = server.check_port(&section.settings.health);
        [server.port(clients), check_port].contains(&Some(port))
    };
    let checks_apiservers = sink.expected.is_none() && pool.has_apiserver_checks();
    if !section.servers.iter().any(is_apiserver) && !checks_apiservers {
        return;
    }
    proxies.add_servers(pool.members.iter().map(|member| member.address.as_str()));
    pool.lint(sink);
    mode(section, sink);
    timeout(section, "server", &section.settings, sink);
    connect(section, sink);
    retries(section, sink);
    for server in &section.servers {
        self::server(server, sink);
    }
    for front in fronts {
        self::front(front, section, port, sink);
    }
}

/// The sections that send clients to each backend, by backend name.
fn frontends_by_backend(config: &Config) -> HashMap<&str, Vec<&Section>> {
    let mut frontends_by_backend = HashMap::<_, Vec<&Section>>::new();
    for section in config.sections.iter().filter(|it| it.kind != "backend") {
        let named = section.settings.default_backend.iter().chain(&section.uses);
        for name in named {
            let fronts = frontends_by_backend.entry(name.as_str()).or_default();
            // Many rules may lead to one backend.
            if fronts.last().is_none_or(|last| last.at != section.at) {
                fronts.push(section);
            }
        }
    }
    frontends_by_backend
}

fn pool(config: &Config, section: &Section, clients: Option<u16>) -> Pool {
    let verifies = !config.skips_verification;
    let member = |server: &Server| Member {
        at: server.at,
        label: format!("server {}", server.name),
        address: server.address(clients),
        slots: server.slots(),
        in_use: server.is_in_use() && !section.settings.is_disabled,
        check: server.check(&section.settings, clients, verifies),
    };
    Pool {
        at: section.at,
        name: format!("{} {}", section.kind, section.name),
        members: section.servers.iter().map(member).collect(),
    }
}

/// Checks the server settings that are specific to haproxy.
fn server(server: &Server, sink: &mut Sink<'_>) {
    let name = &server.name;
    if server.is_never_resolved() {
        let what = format!("server {name} has init-addr none, but no resolvers");
        sink.report(Rule::NameNeverResolved, server.at, what);
    }
    if server.params.is_checked() && !server.params.ends_sessions {
        let what = format!("server {name} keeps its connections when it is marked down");
        sink.report(Rule::SessionsKept, server.at, what);
    }
}

fn mode(section: &Section, sink: &mut Sink<'_>) {
    let mode = section.settings.mode.as_ref();
    if let Some(mode) = mode.filter(|_| section.is_http()) {
        sink.report(
            Rule::TlsEndsHere,
            mode.at,
            "mode http in front of apiservers",
        );
    }
}

/// Checks one side's timeout. `behind` are the backend's settings: once data has flowed both ways,
/// its `timeout tunnel` overrides the timeouts of both sides.
fn timeout(section: &Section, side: &str, behind: &Settings, sink: &mut Sink<'_>) {
    let own = match side {
        "client" => &section.settings.client,
        _ => &section.settings.server,
    };
    let (side, said) = match &behind.tunnel {
        Some(tunnel) => ("tunnel", Some(tunnel)),
        None => (side, own.as_ref()),
    };
    let Some(Setting { at, text }) = said else {
        return;
    };
    // Zero means no limit.
    if seconds(text, UNIT).is_some_and(|it| it > 0.0 && it < MIN_IDLE_TIMEOUT_SECONDS) {
        sink.report(Rule::WatchesCut, *at, format!("timeout {side} {text}"));
    }
}

fn connect(section: &Section, sink: &mut Sink<'_>) {
    match &section.settings.connect {
        None => sink.report(
            Rule::ConnectTimeoutLong,
            section.at,
            "there is no timeout connect",
        ),
        Some(Setting { at, text }) => {
            let is_long = |it| it == 0.0 || it > MAX_CONNECT_TIMEOUT_SECONDS;
            if seconds(text, UNIT).is_some_and(is_long) {
                sink.report(
                    Rule::ConnectTimeoutLong,
                    *at,
                    format!("timeout connect {text}"),
                );
            }
        }
    }
}

/// A refused connection goes to another server only if both `redispatch` and `retries` are on.
fn retries(section: &Section, sink: &mut Sink<'_>) {
    match section.settings.redispatch {
        Some((_, true)) => {}
        Some((at, false)) => sink.report(Rule::NoRedispatch, at, "no option redispatch"),
        None => {
            let what = "there is no option redispatch";
            sink.report(Rule::NoRedispatch, section.at, what);
        }
    }
    let retries = section.settings.retries.as_ref();
    if let Some(retries) = retries.filter(|it| it.text == "0") {
        sink.report(Rule::NoRedispatch, retries.at, "retries 0");
    }
}

/// Checks the client side.
fn front(front: &Section, behind: &Section, port: u16, sink: &mut Sink<'_>) {
    timeout(front, "client", &behind.settings, sink);
    if front.kind == "frontend" {
        mode(front, sink);
    }
    for bind in &front.binds {
        if bind.tls && !front.is_http() {
            let what = format!("bind {} ssl in front of apiservers", bind.address);
            sink.report(Rule::TlsEndsHere, bind.at, what);
        }
        let host = bind.address.strip_suffix(&format!(":{port}"));
        let everywhere = ["*", "", "[::]", "::", "0.0.0.0", "ipv4@", "ipv6@", "ipv4@*"];
        if host.is_some_and(|host| everywhere.contains(&host)) {
            sink.report(Rule::PortClash, bind.at, format!("bind {}", bind.address));
        }
    }
}

/// haproxy serves statistics only in HTTP mode.
fn check_statistics(section: &Section, sink: &mut Sink<'_>) {
    let settings = &section.settings;
    let Some(at) = settings.statistics.filter(|_| section.is_http()) else {
        return;
    };
    let is_local = section.binds.iter().all(|bind| is_local(&bind.address));
    if !settings.has_stats_auth && !is_local {
        sink.report(Rule::StatsOpen, at, "the statistics are open to everybody");
    }
}
