//! Renders nginx's configuration: TCP passthrough to the apiservers with the stream module
//! (nginx.org, ngx_stream_proxy_module and ngx_stream_upstream_module).

use std::fmt::Write as _;

use super::MARK;
use super::setup::ProxySetup;

/// Renders `nginx.conf`.
pub fn render_nginx(setup: &ProxySetup) -> String {
    let mut text = format!(
        "{MARK}# The apiservers of cluster {}. TLS stays between client and apiserver.\n\
         #\n\
         # Open-source nginx does not ask servers for their health. It learns from the clients' connections: one that is\n\
         # refused or not taken within a second is tried elsewhere, and its server left alone for a while. An apiserver that\n\
         # accepts and then hangs, or that is not ready, is not noticed: haproxy notices.\n\
         \n\
         # Distributions have the module stream in a file of its own (Debian, Red Hat, Alpine); where it is built in, nothing is there.\n\
         include /etc/nginx/modules-enabled/*.conf;\n\
         include /usr/share/nginx/modules/*.conf;\n\
         include /etc/nginx/modules/*.conf;\n\
         worker_processes auto;\n\
         worker_rlimit_nofile 20000;\n\
         pid /run/nginx.pid;\n\
         error_log stderr warn;\n\
         \n\
         events {{\n    \
         worker_connections 8192;\n\
         }}\n\
         \n\
         stream {{\n    \
         upstream apiservers {{\n        \
         # What one worker process learns, all know.\n        \
         zone apiservers 64k;\n",
        setup.cluster
    );
    if matches!(setup.scheduler, "lc" | "wlc" | "sed" | "nq") {
        text += "        least_conn;\n";
    }
    for server in &setup.servers {
        // Writing to a string can't fail.
        let _ = writeln!(
            text,
            "        server {} max_fails=1 fail_timeout=5s; # {}",
            server.address, server.name
        );
    }
    text += "    }\n\n    server {\n";
    for (is_wanted, address) in setup.families.into_iter().zip(["", "[::]:"]) {
        if is_wanted {
            let _ = writeln!(text, "        listen {address}{};", setup.port);
        }
    }
    let _ = write!(
        text,
        "        proxy_pass apiservers;\n        \
         # Once for every apiserver, then the client is told.\n        \
         proxy_connect_timeout 1s;\n        \
         proxy_next_upstream on;\n        \
         proxy_next_upstream_tries {};\n        \
         # Watches are quiet for minutes: a short timeout here would cut them.\n        \
         proxy_timeout 1h;\n        \
         proxy_socket_keepalive on;\n    \
         }}\n\
         \n    \
         # For the kubelet: this proxy lives.\n    \
         server {{\n        \
         listen 127.0.0.1:{};\n        \
         return \"ok\\n\";\n    \
         }}\n\
         }}\n",
        setup.servers.len(),
        setup.proxy.health_port
    );
    text
}
