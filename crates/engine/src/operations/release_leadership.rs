//! Runs the step [`ReleaseLeadership`].

use etcdha_steps::{Outcome, ReleaseLeadership};
use serde_json::{Value, json};

use super::Operation;
use crate::apiserver::api_access;
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;

const LEASES: &str = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases";

impl Operation for ReleaseLeadership {
    async fn run(
        &self,
        context: &mut Context,
        _on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let access = api_access(&self.api, context)?;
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
