//! The last part of a rotation of Kubernetes' CA: the restart of the pods from before it.
//!
//! Those pods need the cross certificate, and kubeadm writes a renewed leaf without its chain. It would
//! leave a second pair alone, but that would expire although the operator renews as before, and a master
//! that kubeadm joins would lack the file and not start. So the rotation is unfinished while they run.
//!
//! Invariant: only `certs rotate` without a key restarts them, and a named key is always replaced. No
//! record tells the two apart, so none can make a later rotation do nothing.

use etcdha_model::some_of;
use etcdha_steps::{Action, ApiClient, Plan, RestartOlderPods, Step, Target};

use crate::request::CertificateRequest;

/// The warning of a plan that restarts them.
pub(super) const WARNING: &str = "Each pod that has a token and a controller restarts, within its \
                                  disruption budget. It loses its emptyDir volumes.";

pub(super) fn step(api: ApiClient, deadline_seconds: u64) -> Step {
    let restart = RestartOlderPods {
        api,
        deadline_seconds,
    };
    Step::new(Target::Cluster, Action::RestartOlderPods(restart))
}

/// Plans the restart of these pods, for a rotation whose keys are retired.
pub fn plan(pods: &[String], api: ApiClient, deadline_seconds: u64) -> Plan {
    Plan {
        command: super::COMMAND.to_owned(),
        headline: "finish the rotation".to_owned(),
        steps: Vec::from_iter((!pods.is_empty()).then(|| step(api, deadline_seconds))),
        notes: Vec::from_iter((!pods.is_empty()).then(|| WARNING.to_owned())),
        ..Plan::default()
    }
}

/// Says what is left to do if these pods still run. `were_restarted` is true after a try.
pub fn remaining(pods: &[String], were_restarted: bool) -> Option<String> {
    let names = some_of(pods.iter().map(String::as_str));
    let advice = if were_restarted {
        "etcdha restarts no pod of a Job or without a controller, and none beyond its disruption \
         budget. Restart these yourself, or try again"
    } else {
        "To restart them within their disruption budgets"
    };
    (!pods.is_empty()).then(|| {
        format!(
            "the rotation is unfinished, because these pods have only the old CA: {names}. Whoever has \
             its key can pose as the apiserver to them, and the next kubeadm upgrade or kubeadm certs \
             renew would cut them off.\n{advice}: {}",
            CertificateRequest::FINISH_ROTATION
        )
    })
}
