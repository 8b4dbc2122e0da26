//! A period in which a command only looks at its cluster, so that nothing needs to be asked twice.

use std::any::Any;
use std::sync::{Arc, Mutex};

use crate::locked;
use crate::remote::{Payload, RemoteHost};

/// Returns the request for the survey of the host with a name.
pub type SurveyRequest = Box<dyn Fn(&str) -> Payload + Send + Sync>;

/// While this exists, each host answers a read only once, and most reads in a single round trip.
/// Connections to servers are used again. A change to a host discards its answers.
///
/// Invariant: it ends before a command asks for consent or runs a step.
#[must_use]
pub struct Observation {
    survey: SurveyRequest,
    hosts: Mutex<Vec<Arc<RemoteHost>>>,
    connections: Mutex<Vec<(ConnectionKey, Box<dyn Any + Send>)>>,
}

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
    pub fn new(server: &impl ToString, tls: Option<&crate::http::request::HttpTls<'_>>) -> Self {
        let identity = tls.and_then(|tls| tls.identity);
        Self {
            server: server.to_string(),
            ca: tls.map(|tls| tls.ca.to_vec()).unwrap_or_default(),
            certificate: identity.map(|(pem, _)| pem.to_vec()).unwrap_or_default(),
            runtime: tokio::runtime::Handle::current().id(),
        }
    }
}

impl Observation {
    pub(crate) fn new(survey: SurveyRequest) -> Self {
        Self {
            survey,
            hosts: Mutex::default(),
            connections: Mutex::default(),
        }
    }

    pub(crate) fn include(&self, host: &Arc<RemoteHost>) {
        if host.begin_observation(&self.survey) {
            locked(&self.hosts).push(Arc::clone(host));
        }
    }

    pub(crate) fn forget(&self) {
        locked(&self.connections).clear();
        let hosts = locked(&self.hosts).clone();
        for host in hosts {
            host.forget_answers();
        }
    }

    pub(crate) fn keep_connection<T: Send + 'static>(&self, key: ConnectionKey, connection: T) {
        locked(&self.connections).push((key, Box::new(connection)));
    }

    pub(crate) fn take_connection<T: 'static>(&self, key: &ConnectionKey) -> Option<T> {
        let mut kept = locked(&self.connections);
        let index = kept.iter().position(|(of, it)| of == key && it.is::<T>())?;
        kept.swap_remove(index).1.downcast().ok().map(|it| *it)
    }
}

impl Drop for Observation {
    fn drop(&mut self) {
        for host in locked(&self.hosts).iter() {
            host.end_observation();
        }
    }
}
