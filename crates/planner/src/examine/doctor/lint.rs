//! Turns what `lint` finds in the files on the hosts into findings.

use etcdha_inventory::Inventory;
use etcdha_inventory::programs::LintViolation;
use etcdha_manifest::frontend;
use etcdha_manifest::lint::{Severity, all_rules};
use etcdha_model::some_of;

use super::Examination;
use crate::findings::{Danger, Finding, FindingId};

/// These rules judge settings that etcd reads only when it starts without data.
const ABOUT_FIRST_START: [&str; 11] = [
    "M040", "M041", "M042", "M043", "M044", "M046", "M049", "M090", "M093", "M097", "M098",
];
/// This rule counts the members in `--initial-cluster`, and the member list knows better.
const EVEN_MEMBERS: &str = "M097";

/// This rule finds a master that a load balancer does not lead to.
const MASTER_LEFT_OUT: &str = "F003";

/// Returns the id of each rule that applies, with its danger in this cluster.
fn dangers(inventory: &Inventory) -> impl Iterator<Item = (&'static str, Danger)> {
    let of_manifests = all_rules().filter_map(|rule| {
        let is_outdated = inventory.etcd.known().is_some() && ABOUT_FIRST_START.contains(&rule.id);
        let danger = match rule.severity {
            _ if is_outdated && rule.id == EVEN_MEMBERS => return None,
            Severity::Error if !is_outdated => Danger::Warning,
            _ => Danger::Notice,
        };
        Some((rule.id, danger))
    });
    // The nodes' own requests show whether a balancer works, but not whether it knows every master.
    let have_all_joined = inventory
        .apiserver_rows()
        .iter()
        .all(|row| !row.pod.is_absent());
    let of_balancers = frontend::lint::RULES.iter().map(move |rule| {
        let is_urgent = rule.id == MASTER_LEFT_OUT && have_all_joined;
        (
            rule.id,
            if is_urgent {
                Danger::Warning
            } else {
                Danger::Notice
            },
        )
    });
    of_manifests.chain(of_balancers)
}

impl Examination {
    /// The hosts of a cluster usually break the same rules, so each rule gives one finding.
    pub(super) fn add_lint(&mut self, inventory: &Inventory) {
        if let Some(why) = inventory.lint.failure() {
            self.add_failure(FindingId::HostsNotChecked, why);
        }
        let violations = inventory.lint.known().map_or(&[][..], Vec::as_slice);
        for (rule, danger) in dangers(inventory) {
            let own = Vec::from_iter(violations.iter().filter(|it| it.rule == rule));
            let Some(LintViolation {
                place,
                message,
                fix,
                ..
            }) = own.first()
            else {
                continue;
            };
            let mut nodes = Vec::from_iter(own.iter().map(|it| it.node.as_str()));
            nodes.dedup();
            let message = format!("{}: {place}: {message}", some_of(nodes));
            self.add(
                Finding::new(FindingId::LintRule(rule), message)
                    .with_danger(danger)
                    .with_fix(fix),
            );
        }
    }
}
