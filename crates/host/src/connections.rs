//! The connections to servers that several requests share.

use std::any::Any;
use std::sync::Mutex;

use crate::http::request::HttpTls;
use crate::locked;

/// Open connections of any protocol. A clone of one is another handle to it.
#[derive(Default)]
pub struct Connections(Mutex<Vec<(ConnectionKey, Box<dyn Any + Send>)>>);

/// Describes all that a connection depends on: its server, the trusted CAs and the client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConnectionKey {
    server: String,
    ca: Vec<u8>,
    certificate: Vec<u8>,
    /// A connection ends with the runtime that has opened it.
    runtime: tokio::runtime::Id,
}

impl ConnectionKey {
    /// It has to be called within a runtime.
    pub fn new(server: &impl ToString, tls: Option<&HttpTls<'_>>) -> Self {
        let identity = tls.and_then(|tls| tls.identity);
        Self {
            server: server.to_string(),
            ca: tls.map(|tls| tls.ca.to_vec()).unwrap_or_default(),
            certificate: identity.map(|(pem, _)| pem.to_vec()).unwrap_or_default(),
            runtime: tokio::runtime::Handle::current().id(),
        }
    }
}

impl Connections {
    /// Returns the connection with this key, and keeps the one from `open` if there is none. The
    /// server may have closed it since.
    pub fn get_or_open<T: Clone + Send + 'static>(
        &self,
        key: ConnectionKey,
        open: impl FnOnce() -> Option<T>,
    ) -> Option<T> {
        let mut kept = locked(&self.0);
        let mut of_key = kept.iter().filter(|(of, _)| *of == key);
        if let Some(connection) = of_key.find_map(|(_, it)| it.downcast_ref::<T>()) {
            return Some(connection.clone());
        }
        let connection = open()?;
        kept.push((key, Box::new(connection.clone())));
        Some(connection)
    }

    pub(crate) fn clear(&self) {
        locked(&self.0).clear();
    }
}
