//! Lints nginx.conf: TCP through the stream module, or HTTP where it should not be used (nginx.org,
//! `ngx_stream_proxy_module` and `ngx_stream_upstream_module`).

use std::collections::HashMap;

use super::blocks::Block;
use super::lexer::seconds;
use super::pool::{Check, Member, Pool};
use super::proxies::Proxies;
use super::rule::Rule;
use super::sink::Location;
use super::{MAX_CONNECT_TIMEOUT_SECONDS, MIN_IDLE_TIMEOUT_SECONDS, Sink};
use crate::frontend::is_ours;

/// nginx's configuration directory on a host.
pub(super) const CONFIG_DIR: &str = "/etc/nginx";

/// The `stream` or `http` block that contains servers and upstreams.
struct Section<'b> {
    block: &'b Block,
    is_http: bool,
    /// False for a fragment, whose missing settings may be in the including file.
    is_whole: bool,
    upstreams: HashMap<&'b str, &'b Block>,
}

/// Checks a file with all that it includes.
pub(super) fn check(root: &Block, proxies: &mut Proxies, sink: &mut Sink<'_>) {
    for name in ["stream", "http"] {
        for block in root.named(name) {
            part(block, name == "http", true, proxies, sink);
        }
    }
    // A fragment that was given without the file that includes it.
    if root.find("server").or(root.find("upstream")).is_some() {
        let mut passes = root.all("proxy_pass").into_iter();
        let is_http = passes.any(|pass| pass.value().is_some_and(|it| it.contains("://")));
        part(root, is_http, false, proxies, sink);
    }
}

fn part(block: &Block, is_http: bool, is_whole: bool, proxies: &mut Proxies, sink: &mut Sink<'_>) {
    let upstreams = block.named("upstream");
    let part = Section {
        block,
        is_http,
        is_whole,
        upstreams: upstreams.filter_map(|it| Some((it.value()?, it))).collect(),
    };
    let variables = variables(block);
    let mut clients = HashMap::<Location, Vec<&Block>>::new();
    for server in block.named("server") {
        for listen in server.named("listen") {
            proxies.add_port(port(listen.value().unwrap_or_default()));
        }
        for target in targets(server, &variables) {
            match part.upstreams.get(target) {
                Some(upstream) => clients.entry(upstream.at).or_default().push(server),
                None => check_direct_pass(&part, server, target, proxies, sink),
            }
        }
    }
    for upstream in part.upstreams.values() {
        let mut servers = clients.remove(&upstream.at).unwrap_or_default();
        servers.dedup_by_key(|server| server.at);
        self::upstream(&part, upstream, &servers, proxies, sink);
    }
}

/// The values that `map` can give each variable, by its name including the `$`.
fn variables(block: &Block) -> HashMap<&str, Vec<&str>> {
    let mut variables = HashMap::new();
    for map in block.named("map") {
        if let Some(name) = map.words.get(2) {
            let values = map.children.iter().filter_map(Block::value);
            variables.insert(name.as_str(), values.collect());
        }
    }
    variables
}

/// Where a server's connections go: names of upstreams, or addresses.
fn targets<'b>(server: &'b Block, variables: &HashMap<&'b str, Vec<&'b str>>) -> Vec<&'b str> {
    let mut targets = Vec::new();
    for pass in server.all("proxy_pass") {
        let target = pass.value().unwrap_or_default();
        let target = target.split_once("://").map_or(target, |(_, rest)| rest);
        let target = target.split('/').next().unwrap_or_default();
        match variables.get(target) {
            Some(values) => targets.extend(values),
            None => targets.push(target),
        }
    }
    targets
}

/// The port of `6443`, `*:6443` or `[::]:6443`.
fn port(address: &str) -> Option<u16> {
    address.rsplit(':').next()?.parse().ok()
}

fn upstream(
    part: &Section<'_>,
    block: &Block,
    servers: &[&Block],
    proxies: &mut Proxies,
    sink: &mut Sink<'_>,
) {
    let is_server = |it: &&Block| it.value().is_some();
    let listed: Vec<_> = block.named("server").filter(is_server).collect();
    let wanted = Some(sink.apiserver_port());
    if !listed.iter().any(|it| port(&it.words[1]) == wanted) {
        return;
    }
    let has = |server: &Block, word: &str| server.words.iter().any(|it| it == word);
    let member = |server: &&Block| Member {
        at: server.at,
        label: format!("server {}", server.words[1]),
        address: server.words[1].clone(),
        slots: if has(server, "resolve") { 2 } else { 1 },
        in_use: !has(server, "down"),
        check: Check::Unanalysed,
    };
    let pool = Pool {
        at: block.at,
        name: format!("upstream {}", block.value().unwrap_or_default()),
        members: listed.iter().map(member).collect(),
    };
    proxies.add_servers(pool.members.iter().map(|member| member.address.as_str()));
    pool.lint(sink);
    for server in listed.iter().filter(|it| has(it, "max_fails=0")) {
        let what = format!("{} with max_fails=0", server.words[1]);
        sink.report(Rule::FailuresNotCounted, server.at, what);
    }
    // The commercial nginx and some third-party modules have active health checks.
    let has_active_checks = block.find("check").is_some()
        || servers.iter().any(|it| !it.all("health_check").is_empty());
    check_passive(block.at, &pool.name, has_active_checks, sink);
    for server in servers {
        self::server(part, server, sink);
    }
}

/// `proxy_pass` to an address rather than to an upstream.
fn check_direct_pass(
    part: &Section<'_>,
    server: &Block,
    target: &str,
    proxies: &mut Proxies,
    sink: &mut Sink<'_>,
) {
    if port(target) != Some(sink.apiserver_port()) {
        return;
    }
    let pass = server
        .all("proxy_pass")
        .first()
        .map_or(server.at, |it| it.at);
    // A name is resolved once, and all its addresses are used.
    let is_name = target.parse::<std::net::SocketAddr>().is_err();
    let pool = Pool {
        at: pass,
        name: format!("proxy_pass {target}"),
        members: vec![Member {
            at: pass,
            label: format!("server {target}"),
            address: target.to_owned(),
            slots: if is_name { 2 } else { 1 },
            in_use: true,
            check: Check::Unanalysed,
        }],
    };
    proxies.add_servers(std::iter::once(target));
    pool.lint(sink);
    check_passive(
        pass,
        &pool.name,
        !server.all("health_check").is_empty(),
        sink,
    );
    self::server(part, server, sink);
}

fn check_passive(at: Location, name: &str, has_active_checks: bool, sink: &mut Sink<'_>) {
    // The file that etcdha generates already explains this in its header.
    let is_generated = sink.files.get(at.file).is_some_and(|it| is_ours(&it.text));
    if !has_active_checks && !is_generated {
        let what = format!("{name} only detects failures through client connections");
        sink.report(Rule::PassiveChecks, at, what);
    }
}

/// Checks a `server` block, which clients connect to.
fn server(part: &Section<'_>, server: &Block, sink: &mut Sink<'_>) {
    if part.is_http {
        return sink.report(
            Rule::TlsEndsHere,
            server.at,
            "an http server in front of apiservers",
        );
    }
    let setting = |name: &str| server.find(name).or_else(|| part.block.find(name));
    // By default, proxy_timeout is 10m and proxy_connect_timeout is 60s.
    if let Some((at, text)) = setting("proxy_timeout").and_then(|it| Some((it.at, it.value()?)))
        && seconds(text, 1.0).is_some_and(|it| it < MIN_IDLE_TIMEOUT_SECONDS)
    {
        sink.report(Rule::WatchesCut, at, format!("proxy_timeout {text}"));
    }
    match setting("proxy_connect_timeout") {
        None => {
            let what = if part.is_whole {
                "there is no proxy_connect_timeout, which means one minute"
            } else {
                "there is no proxy_connect_timeout, which means one minute unless the including file has one"
            };
            sink.report(Rule::ConnectTimeoutLong, server.at, what);
        }
        Some(found) => {
            let text = found.value().unwrap_or_default();
            if seconds(text, 1.0).is_some_and(|it| it > MAX_CONNECT_TIMEOUT_SECONDS) {
                let what = format!("proxy_connect_timeout {text}");
                sink.report(Rule::ConnectTimeoutLong, found.at, what);
            }
        }
    }
    if let Some(next) = setting("proxy_next_upstream").filter(|it| it.value() == Some("off")) {
        sink.report(Rule::NoRedispatch, next.at, "proxy_next_upstream off");
    }
    server.named("listen").for_each(|it| listen(it, sink));
}

fn listen(listen: &Block, sink: &mut Sink<'_>) {
    let address = listen.value().unwrap_or_default();
    if listen.words.iter().any(|word| word == "ssl") {
        let what = format!("listen {address} ssl in front of apiservers");
        sink.report(Rule::TlsEndsHere, listen.at, what);
    }
    let wanted = sink.apiserver_port().to_string();
    let host = if address == wanted {
        Some("")
    } else {
        address.strip_suffix(&format!(":{wanted}"))
    };
    let everywhere = ["", "*", "0.0.0.0", "[::]"];
    if host.is_some_and(|host| everywhere.contains(&host)) {
        sink.report(Rule::PortClash, listen.at, format!("listen {address}"));
    }
}
