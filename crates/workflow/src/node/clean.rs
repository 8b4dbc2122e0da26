//! `node clean` reverts `node prepare`. File changes are planned from the current contents, so
//! later edits by others are kept. The previous kernel state comes from the receipts.
//!
//! Invariant: a host that runs pods or etcd stays prepared. Without IP forwarding, its pods would
//! immediately lose connectivity.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use etcdha_host::node::check::swap_drop_ins;
use etcdha_host::{files, parallel_map, stat, sysctl};
use etcdha_inventory::MANIFEST_DIR;
use etcdha_inventory::node_setup::FSTAB;
use etcdha_manifest::frontend::hosts::{self, BlockKind, HostsError};
use etcdha_model::host::{KernelChange, MODULES_FILE, SETTINGS_FILE};
use etcdha_model::{ClusterSpec, MemberSpec, NodeName, RefusalId, counted};
use etcdha_planner::commands::node_prepare::{self, DISABLED_PREFIX, FILE_HEADER, interleave};
use etcdha_planner::frontend_files::{HOSTS, config_path};
use etcdha_planner::member_files::etcd_manifest;
use etcdha_steps::{
    Action, ChangeKernel, CleanFrontend, ClusterRecord, DependsOn, FileExpectation, Plan, Receipt,
    RemoveFile, Step, WriteFile,
};

use super::check::NodeCheckError;
use crate::hosts::identity;
use crate::receipts::owner::is_for_other_cluster;
use crate::receipts::store::read_all;
use crate::receipts::{APPLY, RESET};
use crate::{Cluster, ObserveError, Refusal};

const COMMAND: &str = "node clean";

/// The files that `node prepare` writes.
const FILES: [&str; 4] = [HOSTS, FSTAB, SETTINGS_FILE, MODULES_FILE];

/// Written when a node joins, and deleted by `kubeadm reset`.
const KUBELET_CONF: &str = "/etc/kubernetes/kubelet.conf";
/// Where any kubelet keeps its pods' volumes.
const PODS: &str = "/var/lib/kubelet/pods";

/// The prepared hosts according to the receipts, each with its kernel changes in order.
pub type Prepared = BTreeMap<String, Vec<ChangeKernel>>;

/// Reads the prepared hosts from the cluster's receipts, ignoring those that can't be read.
pub fn prepared(spec: &ClusterSpec, receipts: &Path) -> Prepared {
    let (cluster, mut prepared) = (ClusterRecord::of(spec), Prepared::new());
    for found in read_all(receipts).unwrap_or_default().receipts {
        if !is_for_other_cluster(&found.receipt, Some(&cluster)) {
            apply_receipt(&mut prepared, &found.receipt);
        }
    }
    prepared
}

fn apply_receipt(prepared: &mut Prepared, receipt: &Receipt) {
    let is_done = receipt.steps.iter().all(|record| record.state.is_done());
    for (step, record) in receipt.plan.steps.iter().zip(&receipt.steps) {
        match receipt.command() {
            command if is_done && cleans(command, step) => {
                prepared.remove(step.on.name());
            }
            command if record.state.has_begun() && prepares(command, &step.action) => {
                let known = prepared.entry(step.on.to_string()).or_default();
                if let Action::ChangeKernel(change) = &step.action
                    && known.iter().all(|earlier| earlier.now != change.now)
                {
                    known.push(change.clone());
                }
            }
            _ => {}
        }
    }
}

/// True for a step on a host whose preparation is reverted. Other steps stop former members, or update
/// the front ends of nodes that stay.
fn cleans(command: &str, step: &Step) -> bool {
    let reverts = match &step.action {
        Action::KubeadmReset(_) | Action::CleanFrontend(_) | Action::ChangeKernel(_) => true,
        Action::RemoveFile(file) => FILES.iter().any(|path| file.path == Path::new(path)),
        _ => false,
    };
    step.depends_on == DependsOn::OwnHost && (command == COMMAND || (command == RESET && reverts))
}

/// True for a step that makes a host ready to join: of `node prepare`, or of its front end.
fn prepares(command: &str, action: &Action) -> bool {
    match (command, action) {
        (node_prepare::COMMAND, _) | (APPLY, Action::ChangeKernel(_)) => true,
        (APPLY | "frontend install", Action::WriteFile(file)) if file.path == config_path() => true,
        (APPLY, Action::WriteFile(file)) => {
            file.contents.starts_with(FILE_HEADER)
                || FILES.iter().any(|path| file.path == Path::new(path))
        }
        _ => false,
    }
}

/// The current state of a prepared host.
#[derive(Clone, Debug)]
struct HostToClean {
    name: NodeName,
    is_in_use: bool,
    /// True if it has a front end, which `kubeadm reset` leaves.
    has_frontend: bool,
    kernel: Vec<ChangeKernel>,
    /// Path, permission bits and contents.
    files: Vec<(String, u32, Vec<u8>)>,
}

/// Observes the prepared hosts of the cluster file in parallel, and plans for those that respond.
/// Returns the errors of the others, too. `retired` are the hosts whose etcd will have been set
/// aside by then.
///
/// # Errors
/// A [`Refusal`]: `hosts-block-torn`.
pub fn observe_and_plan(
    spec: &Cluster,
    prepared: &Prepared,
    retired: &[&str],
) -> Result<(Plan, Vec<NodeCheckError>), Refusal> {
    let members = spec.members.iter();
    let selected = members.filter_map(|member| Some((member, prepared.get(member.name.as_str())?)));
    let observed = parallel_map(selected, |(member, kernel)| {
        observe_host(
            spec,
            member,
            kernel,
            retired.contains(&member.name.as_str()),
        )
    });
    let (mut hosts, mut failed) = (Vec::new(), Vec::new());
    for host in observed {
        match host {
            Ok(host) => hosts.push(host),
            Err(error) => failed.push(error),
        }
    }
    Ok((plan(&hosts)?, failed))
}

/// Plans for hosts that have lost Kubernetes and etcd by then.
pub(crate) fn plan_after_reset(spec: &Cluster, prepared: &Prepared) -> Result<Plan, ObserveError> {
    let members = spec.members.iter();
    let selected = members.filter_map(|member| Some((member, prepared.get(member.name.as_str())?)));
    let observed = parallel_map(selected, |(member, kernel)| {
        observe_host(spec, member, kernel, true)
    });
    let mut hosts = observed.into_iter().collect::<Result<Vec<_>, _>>()?;
    for host in &mut hosts {
        (host.is_in_use, host.has_frontend) = (false, false);
    }
    Ok(plan(&hosts)?)
}

fn observe_host(
    spec: &Cluster,
    member: &MemberSpec,
    kernel: &[ChangeKernel],
    is_retired: bool,
) -> Result<HostToClean, NodeCheckError> {
    identity::ensure_running(spec, [member])?;
    let node = spec.node(member);
    let has = |path: &str| stat::at(node.path(path)).map(|found| found.is_some());
    let mut host = HostToClean {
        name: member.name.clone(),
        is_in_use: has(KUBELET_CONF)?,
        has_frontend: node.host.can_run() && stat::exists(node.path(config_path()))?,
        kernel: Vec::new(),
        files: Vec::new(),
    };
    let entries = |directory: &Path| {
        let names = files::list(node.path(directory));
        names.map(|names| names.iter().filter(|name| !name.starts_with('.')).count())
    };
    // A retired member takes one manifest, one pod and its data with it.
    let own = usize::from(is_retired && has(&etcd_manifest().to_string_lossy())?);
    host.is_in_use |= entries(Path::new(MANIFEST_DIR))? > own
        || entries(Path::new(PODS))? > own
        || (!is_retired && entries(&spec.data_dir(&member.name).join("member"))? > 0);
    for change in kernel {
        // A swap file may have been deleted since, and a sysctl disappears with its module.
        let is_possible = match &change.back {
            KernelChange::SwapOn { place } => has(place)?,
            KernelChange::Set { setting, .. } => has(&sysctl::path(setting).to_string_lossy())?,
            _ => true,
        };
        host.kernel.extend(is_possible.then(|| change.clone()));
    }
    let drop_ins = swap_drop_ins(&node)?.into_iter();
    let drop_ins = drop_ins.map(|path| path.to_string_lossy().into_owned());
    for path in FILES.map(str::to_owned).into_iter().chain(drop_ins) {
        if let Some(found) = node.read(Path::new(&path))? {
            let mode = stat::require(node.path(&path))?.mode;
            host.files.push((path, mode, found));
        }
    }
    Ok(host)
}

/// Plans the cleanup. Pure.
fn plan(hosts: &[HostToClean]) -> Result<Plan, Refusal> {
    let (mut stages_by_host, mut notes) = (Vec::new(), Vec::new());
    for host in hosts {
        let name = &host.name;
        if host.is_in_use {
            notes.push(format!(
                "{name} still has Kubernetes or etcd, so it keeps what node prepare has set."
            ));
            continue;
        }
        let mut files = Vec::new();
        for (path, mode, found) in &host.files {
            files.extend(revert_file(path, *mode, found).map_err(|error| {
                Refusal::new(
                    RefusalId::HostsBlockTorn,
                    format!("{name}: {path}: {error}"),
                    "repair that line",
                )
            })?);
        }
        let kernel = host.kernel.iter().rev().cloned();
        let kernel = kernel.map(|it| {
            Action::ChangeKernel(ChangeKernel {
                now: it.back,
                back: it.now,
            })
        });
        // It comes after the edit of /etc/hosts, which was planned from the file as it is now.
        let frontend = host
            .has_frontend
            .then_some(Action::CleanFrontend(CleanFrontend {}));
        stages_by_host.push((
            name,
            vec![files, Vec::from_iter(frontend), kernel.collect()],
        ));
    }
    let steps = interleave(stages_by_host);
    let changed_hosts: BTreeSet<_> = steps.iter().map(|step| step.on.to_string()).collect();
    Ok(Plan {
        command: COMMAND.into(),
        headline: format!(
            "revert node prepare on {}",
            counted(changed_hosts.len(), "host")
        ),
        steps,
        checked: Vec::new(),
        notes,
        ..Plan::default()
    })
}

/// The step that removes etcdha's part from a file, or `None` if it has none.
fn revert_file(path: &str, mode: u32, found: &[u8]) -> Result<Option<Action>, HostsError> {
    let expect = FileExpectation::of(found);
    let (how, left) = match (path, &expect) {
        (HOSTS, _) => (
            "without the names of the nodes",
            hosts::without_block(BlockKind::Nodes, found)?,
        ),
        (FSTAB, _) => {
            let lines = found.split_inclusive(|byte| *byte == b'\n');
            let lines = lines.flat_map(|line| line.trim_prefix(DISABLED_PREFIX.as_bytes()));
            ("with its swap", lines.copied().collect())
        }
        (_, FileExpectation::Sha256 { hash }) if found.starts_with(FILE_HEADER.as_bytes()) => {
            return Ok(Some(Action::RemoveFile(RemoveFile {
                what: path.into(),
                path: path.into(),
                mode,
                sha256: hash.clone(),
            })));
        }
        _ => return Ok(None),
    };
    if left == found {
        return Ok(None);
    }
    Ok(Some(Action::WriteFile(WriteFile {
        what: format!("{path} {how}"),
        path: path.into(),
        mode,
        contents: left.into(),
        expect,
        starts: None,
    })))
}

#[cfg(test)]
mod tests {
    use etcdha_examples::unprepared_host;
    use etcdha_steps::StepState;
    use jiff::Timestamp;

    use super::*;

    fn applied(plan: &Plan) -> Receipt {
        let mut receipt = Receipt::new(plan.clone(), vec![], "/".into(), Timestamp::UNIX_EPOCH);
        for record in &mut receipt.steps {
            record.state = StepState::Done;
        }
        receipt
    }

    fn spec() -> ClusterSpec {
        etcdha_examples::spec_of(2)
    }

    fn render(plan: &Plan) -> String {
        let lines = plan.steps.iter().map(|step| match &step.action {
            Action::WriteFile(file) => format!("{}\n{}", file.path.display(), file.contents),
            other => format!("{other}\n"),
        });
        lines.collect()
    }

    #[test]
    fn a_node_stays_prepared_when_the_reset_of_another_updates_its_front_end() {
        let restart = Action::SetService(etcdha_steps::SetService {
            unit: "etcdha-frontend".into(),
            runs: true,
            at_boot: false,
            release: None,
        });
        let reset = Plan {
            command: RESET.into(),
            steps: vec![Step::new("w1", restart).independent()],
            ..Plan::default()
        };
        let mut prepared = Prepared::from([("w1".to_owned(), Vec::new())]);
        apply_receipt(&mut prepared, &applied(&reset));
        assert!(prepared.contains_key("w1"));
    }

    #[test]
    fn a_preparation_is_fully_reverted_and_later_lines_stay() {
        let preparation = node_prepare::plan(&spec(), &[unprepared_host()]).unwrap();
        let mut prepared = Prepared::new();
        // Twice, as after a killed run.
        apply_receipt(&mut prepared, &applied(&preparation));
        apply_receipt(&mut prepared, &applied(&preparation));
        let written = preparation
            .steps
            .iter()
            .filter_map(|step| match &step.action {
                Action::WriteFile(file) => Some(format!("{}# later\n", file.contents)),
                _ => None,
            });
        let drop_in = "/etc/systemd/system/dev-zram0.swap.d/90-etcdha-node.conf";
        let files = [MODULES_FILE, SETTINGS_FILE, FSTAB, drop_in, HOSTS]
            .into_iter()
            .zip(written);
        let mut host = HostToClean {
            name: "m1".parse().unwrap(),
            is_in_use: false,
            has_frontend: false,
            kernel: prepared["m1"].clone(),
            files: files
                .map(|(path, text)| (path.to_owned(), 0o644, text.into_bytes()))
                .collect(),
        };
        let already_clean = HostToClean {
            name: "m2".parse().unwrap(),
            kernel: Vec::new(),
            files: Vec::new(),
            ..host.clone()
        };
        let cleanup = plan(&[host.clone(), already_clean]).unwrap();
        assert_eq!(cleanup.headline, "revert node prepare on 1 host");
        insta::assert_snapshot!(render(&cleanup), @r"
        remove /etc/modules-load.d/90-etcdha-node.conf
        remove /etc/sysctl.d/90-etcdha-node.conf
        /etc/fstab
        /dev/sda1 / ext4 defaults 0 1
        /swap.img none swap sw 0 0
        # later
        remove /etc/systemd/system/dev-zram0.swap.d/90-etcdha-node.conf
        /etc/hosts
        127.0.1.1 m1
        # later
        turn on swap at /swap.img
        set net.ipv4.ip_forward to 0
        unload the module br_netfilter
        ");
        apply_receipt(&mut prepared, &applied(&cleanup));
        assert!(prepared.is_empty());
        host.is_in_use = true;
        assert!(plan(&[host]).unwrap().is_empty());
        assert_eq!(revert_file(SETTINGS_FILE, 0o644, b"somebody's"), Ok(None));
    }
}
