//! Deletes the Leases by which the controller manager and the scheduler of a lost master lead.
//!
//! Their successors would otherwise wait 15 s for those Leases to end.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::Operation;
use crate::apiserver::ApiClient;
use crate::context::Context;
use crate::engine::Progress;
use crate::step::{Outcome, Reversibility, StepError};

const LEASES: &str = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases";

/// It is planned only while the rebuilt cluster has a single master.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ReleaseLeadership {
    /// The apiserver to use.
    pub api: ApiClient,
    /// A Lease that was written after this revision belongs to the new master, and stays.
    pub first_revision: i64,
}

impl fmt::Display for ReleaseLeadership {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("end the Leases of the lost leaders")
    }
}

impl Operation for ReleaseLeadership {
    fn reversibility(&self) -> Reversibility {
        Reversibility::NotNeeded
    }

    async fn run(
        &self,
        context: &mut Context,
        _on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let access = self.api.access(context)?;
        for program in ["kube-controller-manager", "kube-scheduler"] {
            let path = format!("{LEASES}/{program}");
            let lease = access.object(&path).await?.unwrap_or_default();
            let revision = lease["metadata"]["resourceVersion"].as_str();
            let revision = revision.and_then(|text| text.parse::<i64>().ok());
            if revision.is_some_and(|revision| revision <= self.first_revision) {
                access.delete(&path).await?;
            }
        }
        Ok(Outcome::Plain)
    }
}
