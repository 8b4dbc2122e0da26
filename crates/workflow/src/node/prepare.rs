//! Collects the facts for `node prepare`.

use std::collections::BTreeMap;
use std::path::Path;

use etcdha_host::node::Node;
use etcdha_host::node::check::{CheckedHost, evaluate};
use etcdha_host::{parallel_map, stat};
use etcdha_inventory::Part;
use etcdha_inventory::node_setup::{FSTAB, HostToPrepare, KernelState, ResolvedName};
use etcdha_model::host::{MODULES_FILE, Rule, SETTINGS_FILE};
use etcdha_model::{NodeName, RefusalId};
use etcdha_planner::frontend_files::HOSTS;

use super::check::{HostObservations, NodeCheckError, SlowProbes, observe_hosts};
use crate::hosts::files::operator_node;
use crate::hosts::survey::Survey;
use crate::{Cluster, Refusal};

/// Observes the hosts in `only`, or all if that is empty.
///
/// # Errors
/// As `observe_hosts`; refusal `host-files-only`.
pub fn observe(spec: &Cluster, only: &[NodeName]) -> Result<Vec<HostToPrepare>, NodeCheckError> {
    let named = spec.members.iter().filter(|it| only.contains(&it.name));
    let _observation = Survey::of(&[Part::HostCheck]).begin_or_add(spec, named);
    let HostObservations {
        checked,
        not_checked,
        ..
    } = observe_hosts(spec, only, SlowProbes::ForPreparation)?;
    if let Some(name) = not_checked.first() {
        let what =
            format!("{name}: only its files are available here, so its kernel can't be changed");
        let fix = "run this on that host, or set ssh: in the cluster file";
        return Err(Refusal::new(RefusalId::HostFilesOnly, what, fix).into());
    }
    let findings = evaluate(&checked);
    let host = |checked: CheckedHost| {
        let member = spec.member(&checked.name);
        let node = member.map_or_else(operator_node, |it| spec.node(it));
        let read = |path: &str| Node::read(&node, Path::new(path));
        let (mut modes, mut masked) = (BTreeMap::new(), Vec::new());
        for path in [FSTAB, HOSTS] {
            modes.extend(node.mode(Path::new(path))?.map(|mode| (path, mode)));
        }
        for path in [MODULES_FILE, SETTINGS_FILE, HOSTS] {
            if stat::at(node.path(path))?.is_some_and(|it| it.kind == stat::FileKind::Other) {
                masked.push(path);
            }
        }
        let mut names = findings.iter();
        let resolved = checked.names.into_iter().zip(checked.probe.names);
        let facts = checked.facts;
        Ok(HostToPrepare {
            has_name_problems: names
                .any(|it| it.rule == Rule::NameDiffers && it.location == checked.name),
            runs_pods: checked.roles.pods,
            kernel: KernelState {
                swaps: facts.swaps,
                fstab_swaps: facts.fstab_swaps,
                swap_units: facts.swap_units,
                swap_policy: facts.swap_policy,
                modules: facts.modules,
                settings: facts.settings,
            },
            names: resolved
                .map(|((name, owner), addresses)| ResolvedName {
                    name,
                    owner,
                    addresses,
                })
                .collect(),
            modules: read(MODULES_FILE)?,
            settings: read(SETTINGS_FILE)?,
            fstab: read(FSTAB)?.unwrap_or_default(),
            hosts: read(HOSTS)?,
            modes,
            masked,
            name: checked.name,
        })
    };
    parallel_map(checked, host).into_iter().collect()
}
