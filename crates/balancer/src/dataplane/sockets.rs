//! Resets the sockets of local clients whose server was deleted. A client that only reads would
//! otherwise not notice until it next sends, which may be never.
//!
//! See sock_diag(7) and `include/uapi/linux/inet_diag.h`. A kernel without
//! `CONFIG_INET_DIAG_DESTROY` refuses the request, and the sockets then stay as they are.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use rustix::io::Errno;

use super::netlink::{Encoder, Malformed, Message, NetlinkError, NetlinkSocket, Protocol, Request};

/// `SOCK_DIAG_BY_FAMILY` and `SOCK_DESTROY`.
const BY_FAMILY: u16 = 20;
const DESTROY: u16 = 21;
const AF_INET: u8 = 2;
const AF_INET6: u8 = 10;
const TCP: u8 = 6;
/// `TCP_ESTABLISHED` and `TCP_CLOSE_WAIT` as bits. A client that is still connecting reaches
/// another server without help.
const STATES: u32 = 1 << 1 | 1 << 8;
/// `struct inet_diag_sockid`, and where it begins in `struct inet_diag_msg`.
const ID: usize = 48;
const ID_OFFSET: usize = 4;

/// The endpoints of a connection: the client's address and the address that it connected to.
pub(crate) type Endpoints = (SocketAddr, SocketAddr);

/// A TCP socket of a program on this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct LocalSocket {
    family: u8,
    /// Identifies the socket to the kernel.
    id: [u8; ID],
}

/// Resets the given connections in this network namespace. Returns how many were reset.
///
/// # Errors
/// A netlink request failed.
pub(super) fn reset(gone: &BTreeSet<Endpoints>) -> Result<usize, NetlinkError> {
    if gone.is_empty() {
        return Ok(0);
    }
    let mut socket = NetlinkSocket::open(Protocol::Sockets)?;
    let mut count = 0;
    // An IPv6 socket may be connected to an IPv4-mapped address.
    for family in [AF_INET, AF_INET6] {
        let found = socket.dump(&list(family), |message| {
            let local = read(message)?;
            Ok(gone.contains(&local.endpoints()).then_some(local))
        })?;
        for local in found {
            match socket.change(destroy(&local)) {
                Ok(()) => count += 1,
                // The kernel does not support it, or we lack the permission.
                Err(error)
                    if has_errno(&error, Errno::OPNOTSUPP) || has_errno(&error, Errno::PERM) =>
                {
                    return Ok(count);
                }
                // The connection has already ended.
                Err(error) if has_errno(&error, Errno::NOENT) => {}
                Err(error) => return Err(error),
            }
        }
    }
    Ok(count)
}

fn has_errno(error: &NetlinkError, errno: Errno) -> bool {
    error.errno() == Some(errno.raw_os_error())
}

/// `ss -t state established state close-wait`, of one family.
fn list(family: u8) -> Request {
    request(BY_FAMILY, family, &[0; ID])
}

/// `ss -K`, of exactly this one.
fn destroy(local: &LocalSocket) -> Request {
    request(DESTROY, local.family, &local.id)
}

/// `struct inet_diag_req_v2`.
fn request(kind: u16, family: u8, id: &[u8; ID]) -> Request {
    let head = [family, TCP, 0, 0];
    Request {
        kind,
        flags: 0,
        body: Encoder::new().raw(&head).raw(&STATES.to_ne_bytes()).raw(id),
    }
}

/// Reads a socket of a dump.
///
/// # Errors
/// The message is malformed.
pub(super) fn read(message: Message<'_>) -> Result<LocalSocket, Malformed> {
    let body = message.body;
    let short = || Malformed::Missing("ID of a socket");
    let id = body.get(ID_OFFSET..ID_OFFSET + ID).ok_or_else(short)?;
    Ok(LocalSocket {
        family: body.first().copied().ok_or_else(short)?,
        id: id.try_into().map_err(|_| short())?,
    })
}

impl LocalSocket {
    /// The local and the peer address. The ID holds two ports, then two addresses of sixteen bytes.
    pub(crate) fn endpoints(&self) -> Endpoints {
        let [a, b, c, d, rest @ ..] = self.id;
        let address = |at: usize| {
            let bytes = rest.get(at..at + 16).unwrap_or_default();
            let bytes: [u8; 16] = bytes.try_into().unwrap_or_default();
            let [a, b, c, d, ..] = bytes;
            match self.family {
                AF_INET => IpAddr::V4(Ipv4Addr::new(a, b, c, d)),
                _ => IpAddr::V6(Ipv6Addr::from(bytes)).to_canonical(),
            }
        };
        (
            SocketAddr::new(address(0), u16::from_be_bytes([a, b])),
            SocketAddr::new(address(16), u16::from_be_bytes([c, d])),
        )
    }
}

#[cfg(test)]
mod tests {
    use std::io::Read as _;
    use std::net::{TcpListener, TcpStream};

    use proptest::prelude::*;

    use super::*;
    use crate::dataplane::netlink::Messages;

    proptest! {
        #[test]
        fn no_bytes_panic(bytes: Vec<u8>) {
            for message in Messages::new(&bytes).flatten() {
                let _ = read(message).map(|it| it.endpoints());
            }
        }
    }

    /// As root, on a kernel that supports it, the connection is reset. Otherwise nothing happens
    /// and nothing fails.
    #[test]
    fn exactly_the_connections_that_are_named_end() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut clients =
            [(); 2].map(|()| TcpStream::connect(listener.local_addr().unwrap()).unwrap());
        let endpoints =
            |client: &TcpStream| (client.local_addr().unwrap(), client.peer_addr().unwrap());
        let count = reset(&[endpoints(&clients[0])].into()).unwrap();
        clients[1].set_nonblocking(true).unwrap();
        let other = clients[1].read(&mut [0]).unwrap_err();
        assert_eq!(other.kind(), std::io::ErrorKind::WouldBlock);
        if count > 0 {
            let ended = clients[0].read(&mut [0]).unwrap_err();
            assert_eq!(ended.kind(), std::io::ErrorKind::ConnectionAborted);
        }
    }
}
