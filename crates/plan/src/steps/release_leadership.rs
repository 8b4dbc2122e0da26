//! Ends the Leases by which the controller manager and the scheduler of a lost master lead.
//!
//! Their successors would otherwise wait 15 s for those Leases to end.

use std::fmt;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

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
            let Some(patch) = release(&lease, self.first_revision) else {
                continue;
            };
            match access.patch(&path, &patch).await {
                // The new master has taken the Lease since it was read.
                Err(error) if error.status() == Some(409) => {}
                result => result?,
            }
        }
        Ok(Outcome::Plain)
    }
}

/// Returns the patch that frees a Lease from the backup. A candidate takes a Lease without a holder
/// at once.
fn release(lease: &Value, first_revision: i64) -> Option<Value> {
    let version = lease["metadata"]["resourceVersion"].as_str()?;
    let is_old = version.parse::<i64>().ok()? <= first_revision;
    is_old
        .then(|| json!({"metadata": {"resourceVersion": version}, "spec": {"holderIdentity": ""}}))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_version_of_a_lease_that_is_from_the_backup_is_changed() {
        let lease = |version| json!({"metadata": {"resourceVersion": version}});
        let patch = release(&lease("700"), 700).unwrap();
        assert_eq!(patch["metadata"], lease("700")["metadata"]);
        assert_eq!(release(&lease("701"), 700), None);
        assert_eq!(release(&Value::Null, 700), None);
    }
}
