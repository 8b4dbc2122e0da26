//! The check of each rule, one file per topic.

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

pub(super) use apiserver::ETCD_FILES as APISERVER_FILES;
pub(super) use certificates::CHAINS;
pub(super) use mounts::file_flags;

use super::check::Check;
use super::rule::Rule;

/// Every rule with its check, in the order of ids.
pub(super) static CHECKS: [&[(Rule, Check)]; 12] = [
    pod::CHECKS,
    mounts::CHECKS,
    authentication::CHECKS,
    urls::CHECKS,
    cluster::CHECKS,
    flags::CHECKS,
    probes::CHECKS,
    storage::CHECKS,
    certificates::CHECKS,
    apiserver::CHECKS,
    nodes::CHECKS,
    operation::CHECKS,
];
