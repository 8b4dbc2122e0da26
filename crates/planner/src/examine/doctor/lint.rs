//! Turns what `lint` finds in the files on the hosts into findings.

use etcdha_inventory::Inventory;
use etcdha_inventory::programs::LintViolation;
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

impl Examination {
    /// The hosts of a cluster usually break the same rules, so each rule gives one finding.
    pub(super) fn add_lint(&mut self, inventory: &Inventory) {
        if let Some(why) = inventory.lint.failure() {
            self.add_failure(FindingId::HostsNotChecked, why);
        }
        let violations = inventory.lint.known().map_or(&[][..], Vec::as_slice);
        for rule in all_rules() {
            let is_outdated =
                inventory.etcd.known().is_some() && ABOUT_FIRST_START.contains(&rule.id);
            let danger = match rule.severity {
                _ if is_outdated && rule.id == EVEN_MEMBERS => continue,
                _ if is_outdated => Danger::Notice,
                Severity::Error => Danger::Warning,
                Severity::Warning | Severity::Info => Danger::Notice,
            };
            let own = Vec::from_iter(violations.iter().filter(|it| it.rule == rule.id));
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
                Finding::new(FindingId::LintRule(rule.id), message)
                    .with_danger(danger)
                    .with_fix(fix),
            );
        }
    }
}
