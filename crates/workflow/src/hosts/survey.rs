//! Tells each host's agent what a command is going to read, so that those reads cost one round trip
//! together. `agent.rs` has the other side.

use std::path::PathBuf;
use std::sync::Arc;

use etcdha_host::remote::encode;
use etcdha_host::{Observation, SurveyRequest, parallel_map};
use etcdha_inventory::Part;
use etcdha_model::{ClusterSpec, MemberSpec};
use serde::{Deserialize, Serialize};

use super::identity;
use crate::Cluster;

/// What a command is going to read on the hosts.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Survey {
    pub parts: Vec<Part>,
    /// The file to which drills write their metrics.
    pub drill_metrics: Option<PathBuf>,
    pub readers: Vec<Reader>,
}

/// Code that reads the hosts besides the collector.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub enum Reader {
    /// The plan of `apply`, which includes that of the front end.
    Apply,
    /// The list of the files for a rebuild.
    BackupFiles,
    /// The plans that renew certificates or replace keys.
    Renewal,
    /// The plan of a restore.
    Restore,
    /// The plans of an upgrade of Kubernetes.
    Upgrade,
}

impl Survey {
    /// A survey always includes the check of the host's identity.
    pub fn of(parts: &[Part]) -> Self {
        Self {
            parts: parts.to_vec(),
            ..Self::default()
        }
    }

    #[must_use]
    pub fn with(mut self, reader: Reader) -> Self {
        self.readers.push(reader);
        self
    }

    /// Begins an observation, or joins the one that is under way.
    pub fn begin(&self, spec: &Cluster) -> Arc<Observation> {
        spec.hosts.observe(&|| self.request(spec))
    }

    /// Like [`Self::begin`], but these hosts also make this survey if an observation is under way.
    pub fn begin_or_add<'m>(
        &self,
        spec: &Cluster,
        members: impl IntoIterator<Item = &'m MemberSpec>,
    ) -> Arc<Observation> {
        let (observation, request) = (self.begin(spec), self.request(spec));
        parallel_map(members, |member| spec.host(member).add_survey(&request));
        observation
    }

    fn request(&self, spec: &Cluster) -> SurveyRequest {
        let (spec, survey) = (spec.spec.clone(), self.clone());
        Box::new(move |name| encode(&Some((file_for(name, &spec), &survey))))
    }

    /// Like [`Self::begin`], and has all hosts surveyed at once instead of when each is first read.
    pub fn begin_on_all_hosts(&self, spec: &Cluster) -> Arc<Observation> {
        let observation = self.begin(spec);
        identity::reachable(spec, &spec.members);
        observation
    }
}

/// Returns the cluster file without the other workers. An agent reads nothing of theirs, and with them
/// the traffic would grow with the square of the hosts.
fn file_for(host: &str, spec: &ClusterSpec) -> String {
    let mut spec = spec.clone();
    spec.members
        .retain(|it| !it.is_worker() || it.name.as_str() == host);
    spec.render_short()
}
