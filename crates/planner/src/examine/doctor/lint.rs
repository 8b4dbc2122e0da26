//! Turns what `lint` finds in the files on the hosts into findings.

use etcdha_inventory::Inventory;
use etcdha_inventory::programs::LintViolation;
use etcdha_manifest::frontend::lint::Rule as BalancerRule;
use etcdha_manifest::lint::{Rule as ManifestRule, Severity};
use etcdha_model::some_of;

use super::Examination;
use crate::findings::{Danger, Finding, FindingId};

/// These rules judge settings that etcd reads only when it starts without data.
const ABOUT_FIRST_START: [ManifestRule; 11] = [
    ManifestRule::NameNotInInitialCluster,
    ManifestRule::MemberTwice,
    ManifestRule::PeerUrlTwice,
    ManifestRule::PeerUrlDiffers,
    ManifestRule::InitialClusterMalformed,
    ManifestRule::ExistingAlone,
    ManifestRule::InitialClusterMissing,
    ManifestRule::InitialClusterDisagrees,
    ManifestRule::TokenDiffers,
    ManifestRule::EvenMembers,
    ManifestRule::NewOnJoin,
];

/// These rules warn of what a file might lead to, and object to what kubeadm and etcdha write. In a
/// cluster that answers, the findings `quota-nearly-full`, `apiserver-etcd` and `learner` say whether it
/// does.
const JUDGED_BY_RESULT: [ManifestRule; 3] = [
    ManifestRule::QuotaDefault,
    ManifestRule::LocalMemberOnly,
    ManifestRule::StartupKillsLearner,
];

/// Returns the id of each rule that applies, with its danger in this cluster.
fn dangers(inventory: &Inventory) -> impl Iterator<Item = (FindingId, Danger)> {
    let of_manifests = ManifestRule::ALL.iter().filter_map(|&rule| {
        let is_outdated = inventory.etcd.known().is_some() && ABOUT_FIRST_START.contains(&rule);
        let danger = match rule.severity() {
            // This rule counts the members in `--initial-cluster`, and the member list knows better.
            _ if is_outdated && rule == ManifestRule::EvenMembers => return None,
            _ if inventory.etcd.known().is_some() && JUDGED_BY_RESULT.contains(&rule) => {
                return None;
            }
            Severity::Error if !is_outdated => Danger::Warning,
            _ => Danger::Notice,
        };
        Some((FindingId::ManifestRule(rule), danger))
    });
    // The nodes' own requests show whether a balancer works, but not whether it knows every master.
    let have_all_joined = inventory
        .apiserver_rows()
        .iter()
        .all(|row| !row.pod.is_absent());
    let of_balancers = BalancerRule::ALL.iter().map(move |&rule| {
        let is_urgent = rule == BalancerRule::ApiserverMissing && have_all_joined;
        (
            FindingId::BalancerRule(rule),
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
        for (id, danger) in dangers(inventory) {
            let own = Vec::from_iter(violations.iter().filter(|it| it.rule == id.as_str()));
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
            self.add(Finding::new(id, message).with_danger(danger).with_fix(fix));
        }
    }
}
