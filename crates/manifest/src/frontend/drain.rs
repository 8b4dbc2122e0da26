//! Takes a server out of the configuration that etcdha has rendered for haproxy or nginx, or puts it
//! back. Either program lets that server's connections finish after a reload.

use std::net::SocketAddr;

use super::is_ours;
use crate::proxy_pod::ProxyProgram;

/// Returns the configuration with the server drained or not. It is `None` if etcdha has not written
/// it, or if it lacks the server.
pub fn with_drained(
    program: ProxyProgram,
    config: &str,
    server: SocketAddr,
    is_drained: bool,
) -> Option<String> {
    let (usual, drained) = match program {
        ProxyProgram::Haproxy => (format!(" {server}\n"), format!(" {server} weight 0\n")),
        ProxyProgram::Nginx => (format!(" {server} "), format!(" {server} down ")),
        ProxyProgram::Keepalived => return None,
    };
    let config = config.replace(&drained, &usual);
    let wanted = if is_drained { &drained } else { &usual };
    (is_ours(&config) && config.contains(&usual)).then(|| config.replace(&usual, wanted))
}
