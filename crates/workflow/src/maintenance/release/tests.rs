//! Facts for the planner of `upgrade`, which the tests of `Rolling` call.

use std::collections::BTreeMap;

use etcdha_model::systemd::ServiceFile;
use etcdha_plan::Plan;

use super::ReleaseRequest;
use super::observe::Facts;
use crate::Refusal;
use crate::maintenance::{Observed, RollingRequest};
use crate::member::remove::tests::FILE;

/// Plans the upgrade of static pods to a later patch release of 3.5.
pub(crate) fn upgrade(
    rolling: &RollingRequest,
    observed: &Observed,
    to: &str,
) -> Result<Plan, Refusal> {
    let request = ReleaseRequest {
        to: to.parse().unwrap(),
        is_downgrade: false,
        image: None,
        binary: None,
        file: "etcdha.yaml".into(),
    };
    let image = format!("registry.k8s.io/etcd:{to}-0");
    let names = observed.members.iter().map(|member| &member.spec.name);
    let facts = Facts {
        cluster_version: (3, 5),
        sources: names.map(|name| (name.clone(), image.clone())).collect(),
        stored: BTreeMap::new(),
        kubeadm: None,
        cluster_file: ServiceFile {
            text: FILE.to_owned(),
            ..ServiceFile::default()
        },
        may_edit: Ok(()),
    };
    super::plan::plan(rolling, &request, observed, &facts)
}
