//! Lints virtual servers, which keepalived balances with IPVS.

use super::super::Sink;
use super::super::blocks::Block;
use super::super::pool::{ActiveCheck, Check, CheckMethod, Member, Pool, is_ready_path};
use super::super::rule::Rule;
use super::super::sink::Setting;

/// Checks a `virtual_server` block, if it leads to apiservers.
pub(super) fn check(block: &Block, sink: &mut Sink<'_>) {
    let servers: Vec<_> = block.named("real_server").collect();
    let port = sink.apiserver_port().to_string();
    let is_apiserver = |server: &&Block| server.words.get(2) == Some(&port);
    let pool = Pool {
        at: block.at,
        name: format!("virtual_server {}", block.rest()),
        members: servers.iter().map(|it| member(block, it)).collect(),
    };
    let checks_apiservers = sink.expected.is_none() && pool.has_apiserver_checks();
    let is_unrelated = block.words.get(2) != Some(&port) && !servers.iter().any(is_apiserver);
    if is_unrelated && !checks_apiservers {
        // An unrelated service, to which these rules don't apply.
        return;
    }
    pool.lint(sink);
    for line in block.all("inhibit_on_failure") {
        sink.report(Rule::InhibitOnFailure, line.at, &pool.name);
    }
}

fn member(virtual_server: &Block, server: &Block) -> Member {
    let label = server.rest();
    let (ip, port) = (server.value().unwrap_or_default(), server.words.get(2));
    let port = port.map_or("", String::as_str);
    let address = if ip.contains(':') {
        format!("[{ip}]:{port}")
    } else {
        format!("{ip}:{port}")
    };
    let weight = server.find("weight").and_then(Block::value);
    Member {
        at: server.at,
        label: format!("real_server {label}"),
        address,
        slots: 1,
        in_use: weight != Some("0"),
        check: check_of(virtual_server, server),
    }
}

/// Checks that only test reachability.
const SHALLOW: [&str; 2] = ["TCP_CHECK", "PING_CHECK"];
/// Other kinds of check, which are not analysed.
const OTHERS: [&str; 6] = [
    "MISC_CHECK",
    "DNS_CHECK",
    "SMTP_CHECK",
    "UDP_CHECK",
    "BFD_CHECK",
    "FILE_CHECK",
];

/// All checks of a server must pass, so the strictest one counts.
fn check_of(virtual_server: &Block, server: &Block) -> Check {
    let has = |name: &&str| server.find(name);
    let request = ["SSL_GET", "HTTP_GET"].iter().find_map(has);
    if let Some(get) = request {
        return active_check(virtual_server, server, get, request_of(get));
    }
    if let Some(found) = SHALLOW.iter().find_map(has) {
        return active_check(virtual_server, server, found, CheckMethod::Connect);
    }
    match OTHERS.iter().find_map(has) {
        Some(_) => Check::Unanalysed,
        None => Check::None,
    }
}

fn request_of(get: &Block) -> CheckMethod {
    let paths = get.all("path");
    let is_ready = |path: &&&Block| path.value().is_some_and(is_ready_path);
    let path = paths.iter().find(is_ready).or(paths.first());
    let path = path.map(|path| Setting::new(path.at, path.value().unwrap_or("/")));
    CheckMethod::Request {
        path: path.unwrap_or_else(|| Setting::new(get.at, "/")),
        tls: get.name() == "SSL_GET",
    }
}

fn active_check(
    virtual_server: &Block,
    server: &Block,
    check: &Block,
    method: CheckMethod,
) -> Check {
    let scopes = [check, server, virtual_server];
    let number = |name: &str, default: f64| {
        let found = scopes.iter().find_map(|scope| scope.find(name)?.value());
        found.and_then(|it| it.parse().ok()).unwrap_or(default)
    };
    let each = number("connect_timeout", 5.0);
    let pause = match method {
        CheckMethod::Request { .. } => 3.0,
        _ => 1.0,
    };
    let again = number("retry", 1.0) * (number("delay_before_retry", pause) + each);
    let port = check.find("connect_port").and_then(Block::value);
    Check::Active(ActiveCheck {
        method,
        port: port
            .filter(|port| server.words.get(2).is_none_or(|own| own != port))
            .and_then(|port| port.parse().ok()),
        // keepalived never verifies certificates, whatever the configuration says.
        verifies: true,
        seconds: number("delay_loop", 60.0) + each + again,
    })
}
