//! Probes whether a port is open, and whether its host responds at all.

use std::io::{self, ErrorKind};
use std::net::{IpAddr, Ipv4Addr, TcpListener};
use std::time::Duration;

use etcdha_model::Host;
use etcdha_model::host::TcpProbeResult;
use tokio::time::timeout;

use super::dial::dial;
use super::hosts::Hosts;

/// Tries to connect, with a timeout.
pub async fn probe(hosts: &Hosts, ip: IpAddr, port: u16, time_limit: Duration) -> TcpProbeResult {
    let host = Host::Ip(ip);
    let connect = async {
        match dial(hosts, &host, port).await {
            // A reset ends one connection, and says nothing about the port. Behind address
            // translation it may be the answer to a clash with an earlier connection.
            Err(error) if error.kind() == ErrorKind::ConnectionReset => {
                dial(hosts, &host, port).await
            }
            connected => connected,
        }
    };
    match timeout(time_limit, connect).await {
        Ok(Ok(_)) => TcpProbeResult::Open,
        Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => TcpProbeResult::Refused,
        Ok(Err(error)) => TcpProbeResult::NoResponse(error.to_string()),
        Err(_) => TcpProbeResult::NoResponse(format!("no answer within {time_limit:?}")),
    }
}

/// Returns distinct unused ports on the loopback address. Another process may take one before it is
/// used, so a caller that fails to listen must ask again.
///
/// # Errors
/// The system has no free port.
pub fn free_ports<const N: usize>() -> io::Result<[u16; N]> {
    let mut ports = [0; N];
    // Hold the listeners until all ports are chosen, so that none is returned twice.
    let mut held = Vec::with_capacity(N);
    for port in &mut ports {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
        *port = listener.local_addr()?.port();
        held.push(listener);
    }
    Ok(ports)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn open_and_refused_ports_are_distinguished() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let timeout = Duration::from_secs(5);
        assert_eq!(
            probe(&Hosts::default(), address.ip(), address.port(), timeout).await,
            TcpProbeResult::Open
        );
        drop(listener);
        assert_eq!(
            probe(&Hosts::default(), address.ip(), address.port(), timeout).await,
            TcpProbeResult::Refused
        );
    }

    #[tokio::test]
    async fn a_port_that_resets_one_connection_is_open() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        // Runs after the probe has begun to connect, and before it reads the outcome.
        let reset = async {
            let (stream, _) = listener.accept().unwrap();
            rustix::net::sockopt::set_socket_linger(&stream, Some(Duration::ZERO)).unwrap();
        };
        let hosts = Hosts::default();
        let probe = probe(
            &hosts,
            address.ip(),
            address.port(),
            Duration::from_secs(60),
        );
        let (state, ()) = tokio::join!(biased; probe, reset);
        assert_eq!(state, TcpProbeResult::Open);
    }
}
