//! One HTTPS request on a new connection. Its local address is reported even if there is no
//! response.

use std::net::SocketAddr;
use std::time::Duration;

use tokio::time::timeout;

use super::keep_alive::{KeepAliveConnection, RequestError, TlsTrust};
use crate::tcp_connect::TcpConnector;

/// The result of a single request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OnceResult {
    /// The response's status code, or why there is no response.
    pub response: Result<u16, RequestError>,
    /// The connection's local address; `None` if no packet was sent.
    pub local_addr: Option<SocketAddr>,
}

/// Connects, sends a `GET` request and closes the connection, with a timeout.
pub async fn get_once(
    address: SocketAddr,
    trust: &TlsTrust,
    path: &str,
    time_limit: Duration,
) -> OnceResult {
    let pending = match TcpConnector::from(address).begin() {
        Ok(pending) => pending,
        Err(error) => {
            return OnceResult {
                response: Err(RequestError::from_connect(&error)),
                local_addr: None,
            };
        }
    };
    let local_addr = pending.local_addr();
    let mut is_connected = false;
    let sending = async {
        let stream = pending.established().await;
        let stream = stream.map_err(|error| RequestError::from_connect(&error))?;
        let mut connection = KeepAliveConnection::handshake(stream, address, trust).await?;
        is_connected = true;
        connection.get(path).await
    };
    let response = timeout(time_limit, sending).await;
    let response = response.unwrap_or_else(|_| {
        Err(if is_connected {
            RequestError::unresponsive(time_limit)
        } else {
            RequestError::timed_out(time_limit)
        })
    });
    OnceResult {
        response,
        local_addr,
    }
}
