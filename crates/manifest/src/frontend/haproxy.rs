//! Renders haproxy's configuration: TCP passthrough to the apiservers, with health checks over TLS
//! (haproxy's configuration manual, 2.6).

use std::fmt::Write as _;

use super::MARK;
use super::setup::{ProxySetup, healthy_codes};

/// How haproxy is started, which decides whether it can drop privileges itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Runner {
    /// The distribution's service, which starts as root and then drops privileges.
    Service,
    /// A container without the capabilities to change its user.
    Pod,
}

/// Renders `haproxy.cfg`.
pub fn render_haproxy(setup: &ProxySetup, runner: Runner) -> String {
    let mut text = format!(
        "{MARK}# The apiservers of cluster {}. TLS stays between client and apiserver.\n",
        setup.cluster
    );
    text += &global(runner);
    text += DEFAULTS;
    text += "\nfrontend apiserver\n";
    for (is_wanted, bind) in setup.families.into_iter().zip(["*:", "[::]:"]) {
        if is_wanted {
            let only = if bind.starts_with('[') { " v6only" } else { "" };
            // Writing to a string can't fail.
            let _ = writeln!(text, "    bind {bind}{}{only}", setup.port);
        }
    }
    text += "    default_backend apiservers\n";
    text += &backend(setup);
    text += &health(setup);
    text
}

fn global(runner: Runner) -> String {
    let own_user = match runner {
        Runner::Service => "    user haproxy\n    group haproxy\n    chroot /var/lib/haproxy\n",
        Runner::Pod => "",
    };
    format!(
        "\nglobal\n    \
         log stdout format raw daemon notice\n    \
         # Left out, it follows the limit of open files, which in containers is so high that the tables take gigabytes.\n    \
         maxconn 8000\n\
         {own_user}    \
         # A process that a reload replaced keeps its watches this long.\n    \
         hard-stop-after 30m\n"
    )
}

const DEFAULTS: &str = "
defaults
    mode tcp
    log global
    option dontlognull
    # A connection that an apiserver refuses is tried at the next one; the client notices nothing.
    timeout connect 1s
    retries 3
    option redispatch 1
    # Watches are quiet for minutes: short timeouts here would cut them.
    timeout client 1h
    timeout server 1h
    # Peers that vanished are found out nevertheless.
    option clitcpka
    option srvtcpka
    timeout check 1s
";

fn backend(setup: &ProxySetup) -> String {
    let balance = match setup.scheduler {
        "lc" | "wlc" | "sed" | "nq" => "leastconn",
        "sh" | "mh" => "source",
        _ => "roundrobin",
    };
    let (name, ca) = (&setup.server_name, setup.ca.display());
    let (path, codes) = (setup.readiness_path, healthy_codes(&setup.accept, ","));
    let mut text = format!(
        "\nbackend apiservers\n    \
         balance {balance}\n    \
         # Ready, not just listening: over TLS that is verified, so that a hung or foreign server does not pass.\n    \
         option httpchk\n    \
         http-check send meth GET uri {path} ver HTTP/1.1 hdr Host {name}\n    \
         http-check expect status {codes}\n    \
         default-server check check-ssl check-sni {name} verify required verifyhost {name} ca-file {ca}\n    \
         # Out after two failures 200 ms apart. A client's failed connection has the server asked at once, but\n    \
         # does not take it out itself: that would end this very client, which is about to try the next one.\n    \
         default-server inter 1s fastinter 200ms downinter 1s fall 2 rise 2\n    \
         default-server observe layer4 error-limit 1 on-error fastinter\n    \
         # Clients of a dead apiserver are told at once rather than after their own timeouts.\n    \
         default-server on-marked-down shutdown-sessions\n"
    );
    for server in &setup.servers {
        let _ = writeln!(text, "    server {} {}", server.name, server.address);
    }
    text
}

/// The health endpoints for keepalived, the kubelet and Prometheus, on the loopback address only.
fn health(setup: &ProxySetup) -> String {
    let (mut users, mut stats) = (String::new(), String::new());
    if let Some(hash) = &setup.proxy.stats_password {
        users = format!("\nuserlist operators\n    user admin password {hash}\n");
        stats = "    stats enable\n    \
                 stats uri /stats\n    \
                 stats http-request auth realm haproxy unless { http_auth(operators) }\n"
            .to_owned();
    }
    format!(
        "{users}\nfrontend health\n    \
         mode http\n    \
         bind 127.0.0.1:{}\n    \
         timeout client 5s\n    \
         timeout http-request 5s\n    \
         option dontlog-normal\n    \
         # For keepalived: this proxy lives and has an apiserver to offer.\n    \
         monitor-uri /healthz\n    \
         monitor fail if {{ nbsrv(apiservers) lt 1 }}\n    \
         # For the kubelet: this proxy lives.\n    \
         http-request return status 200 content-type text/plain string ok if {{ path /livez }}\n    \
         http-request use-service prometheus-exporter if {{ path /metrics }}\n\
         {stats}",
        setup.proxy.health_port
    )
}
