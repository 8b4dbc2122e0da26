//! TCP connections from a chosen source address, whose local address is known before the peer
//! responds.
//!
//! IPVS preserves the source port of a client on its own node. A direct connection to a server from
//! the same port would look identical to that server and to IPVS, and one connection would get the
//! other's responses. So direct connections use a port outside the ephemeral range, while
//! connections to a virtual address use an ephemeral port, as clients do.

use std::fs;
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::ops::RangeInclusive;
use std::sync::atomic::{AtomicU16, Ordering};

use rustix::net::sockopt::set_socket_reuseaddr;
use rustix::net::{AddressFamily, SocketFlags, SocketType, bind, connect, socket_with};
use tokio::net::TcpStream;

/// The kernel's ephemeral port range.
const EPHEMERAL_RANGE: &str = "/proc/sys/net/ipv4/ip_local_port_range";
/// Fewest ports needed above that range, since each stays in TIME_WAIT for a minute after use.
const MIN_PORTS: u16 = 256;
/// Privileged ports that few servers use: the fallback if the ephemeral range covers the rest.
const PRIVILEGED: RangeInclusive<u16> = 600..=1023;
/// Ports to try before letting the kernel choose.
const TRIES: u16 = 32;

/// The destination and the source address of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TcpConnector {
    /// The destination.
    pub to: SocketAddr,
    /// The source address; `None` lets the kernel choose.
    pub from: Option<IpAddr>,
}

impl From<SocketAddr> for TcpConnector {
    fn from(to: SocketAddr) -> Self {
        Self { to, from: None }
    }
}

/// A connection in progress.
pub struct PendingConnection {
    stream: TcpStream,
}

impl TcpConnector {
    /// Connects from a port outside the ephemeral range.
    ///
    /// # Errors
    /// As connect(2).
    pub(crate) async fn connect(self) -> io::Result<TcpStream> {
        self.begin_non_ephemeral()?.established().await
    }

    fn begin_non_ephemeral(self) -> io::Result<PendingConnection> {
        let ports = non_ephemeral_ports(&fs::read_to_string(EPHEMERAL_RANGE).unwrap_or_default());
        for _ in 0..TRIES {
            match self.begin_from(next(&ports)) {
                Err(error) if is_port_unavailable(&error) => {}
                begun => return begun,
            }
        }
        self.begin()
    }

    /// Starts connecting from an ephemeral port, without waiting.
    ///
    /// # Errors
    /// There is no route, or the source address does not belong to this host.
    pub(crate) fn begin(self) -> io::Result<PendingConnection> {
        self.begin_from(0)
    }

    fn begin_from(self, port: u16) -> io::Result<PendingConnection> {
        let (family, any) = match self.to {
            SocketAddr::V4(_) => (AddressFamily::INET, IpAddr::V4(Ipv4Addr::UNSPECIFIED)),
            SocketAddr::V6(_) => (AddressFamily::INET6, IpAddr::V6(Ipv6Addr::UNSPECIFIED)),
        };
        let flags = SocketFlags::NONBLOCK | SocketFlags::CLOEXEC;
        let socket = socket_with(family, SocketType::STREAM, flags, None)?;
        if self.from.is_some() || port != 0 {
            // Don't block a server that starts to listen on this port.
            set_socket_reuseaddr(&socket, port != 0)?;
            bind(&socket, &SocketAddr::new(self.from.unwrap_or(any), port))?;
        }
        match connect(&socket, &self.to) {
            Ok(()) | Err(rustix::io::Errno::INPROGRESS) => {}
            Err(errno) => return Err(errno.into()),
        }
        let stream = TcpStream::from_std(socket.into())?;
        Ok(PendingConnection { stream })
    }
}

/// Returns ports outside the ephemeral range, which the kernel gives as two numbers.
fn non_ephemeral_ports(ephemeral_range: &str) -> RangeInclusive<u16> {
    let last = ephemeral_range.split_whitespace().nth(1);
    match last.and_then(|it| it.parse::<u16>().ok()) {
        Some(last) if last <= u16::MAX - MIN_PORTS => last + 1..=u16::MAX,
        _ => PRIVILEGED,
    }
}

/// Picks ports round-robin, starting at a different one in each process.
fn next(ports: &RangeInclusive<u16>) -> u16 {
    static TURN: AtomicU16 = AtomicU16::new(0);
    let turn = u32::from(TURN.fetch_add(1, Ordering::Relaxed));
    let count = u32::from(ports.end() - ports.start()) + 1;
    let chosen = std::process::id().wrapping_add(turn) % count;
    ports.start() + u16::try_from(chosen).unwrap_or_default()
}

/// True if the port is in use, in TIME_WAIT, or privileged. A foreign source address fails the same
/// way, and is reported by the last attempt, which names no port.
fn is_port_unavailable(error: &io::Error) -> bool {
    use io::ErrorKind::{AddrInUse, AddrNotAvailable, PermissionDenied};
    matches!(
        error.kind(),
        AddrInUse | AddrNotAvailable | PermissionDenied
    )
}

impl PendingConnection {
    /// The local address.
    pub(crate) fn local_addr(&self) -> Option<SocketAddr> {
        self.stream.local_addr().ok()
    }

    /// Waits until the connection is established.
    ///
    /// # Errors
    /// The peer refused, or is unreachable.
    pub(crate) async fn established(self) -> io::Result<TcpStream> {
        self.stream.writable().await?;
        match self.stream.take_error()? {
            Some(error) => Err(error),
            None => Ok(self.stream),
        }
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn it_uses_the_source_address_and_knows_its_local_address_before_connecting() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let to = listener.local_addr().unwrap();
        let from = "127.0.0.77".parse().ok();
        let pending = TcpConnector { to, from }.begin().unwrap();
        let client = pending.local_addr().unwrap();
        let (connected, accepted) = tokio::join!(pending.established(), listener.accept());
        assert_eq!(connected.unwrap().peer_addr().unwrap(), to);
        assert_eq!(accepted.unwrap().1, client);
        assert_eq!(Some(client.ip()), from);
        drop(listener);
        let refused = TcpConnector { to, from }.connect().await.unwrap_err();
        assert_eq!(refused.kind(), io::ErrorKind::ConnectionRefused);
    }

    #[tokio::test]
    async fn a_direct_connection_uses_a_non_ephemeral_port() {
        let ports = non_ephemeral_ports(&fs::read_to_string(EPHEMERAL_RANGE).unwrap());
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let connector = TcpConnector::from(listener.local_addr().unwrap());
        let mut found = Vec::new();
        for _ in 0..3 {
            found.push(
                connector
                    .connect()
                    .await
                    .unwrap()
                    .local_addr()
                    .unwrap()
                    .port(),
            );
        }
        // The kernel chooses only for a user who may not bind privileged ports.
        if ports != PRIVILEGED {
            assert!(found.iter().all(|port| ports.contains(port)), "{found:?}");
        }
        found.dedup();
        assert_eq!(found.len(), 3);
        let foreign = TcpConnector {
            from: "192.0.2.1".parse().ok(),
            ..connector
        };
        let refused = foreign.connect().await.unwrap_err();
        assert_eq!(refused.kind(), io::ErrorKind::AddrNotAvailable);
    }

    #[test]
    fn the_ephemeral_range_is_avoided() {
        assert_eq!(non_ephemeral_ports("32768\t60999\n"), 61000..=65535);
        assert_eq!(non_ephemeral_ports("1024\t65535\n"), PRIVILEGED);
        assert_eq!(non_ephemeral_ports("1024\t65500\n"), PRIVILEGED);
        assert_eq!(non_ephemeral_ports(""), PRIVILEGED);
        let all: Vec<u16> = (0..300).map(|_| next(&(1..=100))).collect();
        assert!((1..=100).all(|port| all.contains(&port)));
        assert!(all.iter().all(|port| (1..=100).contains(port)));
    }
}
