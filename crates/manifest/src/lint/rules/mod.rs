//! The rules, one file per topic. Ids are grouped by ten and never reused.

mod apiserver;
mod authentication;
mod certificates;
mod cluster;
mod flags;
mod mounts;
mod nodes;
mod operation;
mod pod;
mod probes;
mod storage;
mod urls;

use std::fmt::Write as _;

pub(super) use apiserver::ETCD_FILES as APISERVER_FILES;
pub(super) use certificates::CHAINS;
pub(super) use mounts::file_flags;
pub(super) use pod::UNREADABLE;

use super::rule::Rule;

/// Every rule, in the order of ids.
pub(super) static RULES: [&[Rule]; 12] = [
    pod::RULES,
    mounts::RULES,
    authentication::RULES,
    urls::RULES,
    cluster::RULES,
    flags::RULES,
    probes::RULES,
    storage::RULES,
    certificates::RULES,
    apiserver::RULES,
    nodes::RULES,
    operation::RULES,
];

/// Every rule with its documentation, in the order of ids.
pub fn all_rules() -> impl Iterator<Item = &'static Rule> {
    RULES.iter().copied().flatten()
}

/// Generates `docs/reference/lint-rules.md`.
pub fn document() -> String {
    let mut text = String::from(
        "# Findings of `etcdha lint`\n\nIds are stable. Rules that need files of the host are \
         skipped if these can't be read.\n\n\
         - **error**: the pod does not start, does not join the cluster, loses data or is open to anyone\n\
         - **warning**: it runs, but is unsafe or will fail in a foreseeable case\n\
         - **info**: good to know\n\n| Id | Name | Severity | Why | Fix |\n\
         |---|---|---|---|---|\n",
    );
    for rule in all_rules() {
        let Rule {
            id,
            name,
            severity,
            why,
            fix,
            ..
        } = rule;
        // Writing to a string can't fail.
        let _ = writeln!(text, "| {id} | {name} | {severity} | {why} | {fix} |");
    }
    text
}
