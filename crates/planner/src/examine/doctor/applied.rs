//! The rules of `doctor` for a cluster file that differs from the one that was last applied.

use etcdha_inventory::Inventory;
use etcdha_model::{ClusterSpec, advice};

use crate::findings::{Finding, FindingId};
use crate::guards::applied::bringing_back;
use crate::request::WorkflowRequest;

pub(super) fn findings(inventory: &Inventory, spec: &ClusterSpec) -> Vec<Finding> {
    let Some(applied) = inventory.runs.known().map(|runs| &runs.applied) else {
        return Vec::new();
    };
    let mut findings = Vec::new();
    for removed in &applied.removed_recipients {
        let message = format!(
            "the cluster file has the recipient {}, which was removed by {}",
            removed.recipient, removed.author
        );
        let fix = "get the current cluster file, or delete that recipient from this one";
        findings.push(Finding::new(FindingId::FileOutdated, message).with_fix(fix));
    }
    for removed in &applied.removed_hosts {
        let (name, author) = (&removed.name, &removed.author);
        let message = format!("the cluster file has {name}, which was removed by {author}");
        let fix = advice!(
            "give it state: absent; or, to let it join again: {}",
            bringing_back(spec, name)
        );
        findings.push(Finding::new(FindingId::FileNotApplied, message).with_fix(fix));
    }
    for edited in applied.sections.iter().filter(|it| it.is_edited) {
        let message = format!(
            "in {}, the cluster file differs from the one that was applied by {}",
            edited.section.as_str(),
            edited.author
        );
        let finding = Finding::new(FindingId::FileNotApplied, message);
        findings.push(
            finding
                .with_condition("if yours is the newer one")
                .with_request(WorkflowRequest::Apply),
        );
    }
    findings
}
