//! A period in which a command only looks at its cluster, so that nothing needs to be asked twice.

use std::sync::{Arc, Mutex};

use crate::connections::Connections;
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
    pub(crate) connections: Arc<Connections>,
}

impl Observation {
    pub(crate) fn new(survey: SurveyRequest) -> Self {
        Self {
            survey,
            hosts: Mutex::default(),
            connections: Arc::default(),
        }
    }

    pub(crate) fn include(&self, host: &Arc<RemoteHost>) {
        if host.begin_observation(&self.survey) {
            locked(&self.hosts).push(Arc::clone(host));
        }
    }

    pub(crate) fn forget(&self) {
        self.connections.clear();
        let hosts = locked(&self.hosts).clone();
        for host in hosts {
            host.forget_answers();
        }
    }
}

impl Drop for Observation {
    fn drop(&mut self) {
        for host in locked(&self.hosts).iter() {
            host.end_observation();
        }
    }
}
