//! `node clean` takes back what `node prepare` did. Files are planned from what they hold now, so later edits by others stay. What
//! the kernel was like, only receipts know.
//!
//! Invariant: a host that runs pods or etcd stays prepared. Without forwarding its pods would be cut off at once.

use std::collections::BTreeMap;
use std::path::Path;

use crate::frontend::hosts::{self, HostsError, Part};
use crate::model::{ClusterSpec, MemberSpec, NodeName, counted};
use crate::node::check::{MODULES_FILE, SETTINGS_FILE};
use crate::plan::{
    Action, ChangeKernel, ClusterRecord, FileExpectation, Plan, Receipt, RemoveFile, WriteFile,
};
use crate::sys::kernel::KernelChange;
use crate::sys::{at_once, files, look};

use super::frontend_files::HOSTS;
use super::node_check::NodeCheckError;
use super::node_files::{MANIFEST_DIR, local_node};
use super::node_prepare::{self, FSTAB, MARK, OFF, abreast};
use super::receipt_owner::is_of_another;
use super::receipts::read_all;
use super::{Refusal, host_identity};

const COMMAND: &str = "node clean";

/// Written when a node joins, and deleted by `kubeadm reset`.
const KUBELET_CONF: &str = "/etc/kubernetes/kubelet.conf";
/// Where any kubelet keeps its pods' volumes.
const PODS: &str = "/var/lib/kubelet/pods";

/// The hosts that are prepared according to receipts, each with the changes of its kernel in their order.
pub type Prepared = BTreeMap<String, Vec<ChangeKernel>>;

/// Reads the cluster's receipts; those that can't be read tell nothing.
pub fn prepared(spec: &ClusterSpec, receipts: &Path) -> Prepared {
    let (cluster, mut prepared) = (ClusterRecord::of(spec), Prepared::new());
    for found in read_all(receipts).unwrap_or_default().receipts {
        if !is_of_another(&found.receipt, Some(&cluster)) {
            learn(&mut prepared, &found.receipt);
        }
    }
    prepared
}

fn learn(prepared: &mut Prepared, receipt: &Receipt) {
    let is_done = receipt.steps.iter().all(|record| record.state.is_done());
    for (step, record) in receipt.plan.steps.iter().zip(&receipt.steps) {
        match receipt.plan.command.as_str() {
            COMMAND if is_done => drop(prepared.remove(&step.on)),
            node_prepare::COMMAND if record.state.has_begun() => {
                let known = prepared.entry(step.on.clone()).or_default();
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

/// A prepared host as it is.
#[derive(Clone, Debug)]
pub struct HostToClean {
    name: NodeName,
    is_in_use: bool,
    kernel: Vec<ChangeKernel>,
    /// Path, permission bits and contents.
    files: Vec<(&'static str, u32, Vec<u8>)>,
}

/// Looks at the prepared hosts of the cluster file, at once.
pub fn observe(
    spec: &ClusterSpec,
    prepared: &Prepared,
) -> Vec<Result<HostToClean, NodeCheckError>> {
    let members = spec.members.iter();
    let meant = members.filter_map(|member| Some((member, prepared.get(member.name.as_str())?)));
    at_once(meant, |(member, kernel)| look_at(spec, member, kernel))
}

fn look_at(
    spec: &ClusterSpec,
    member: &MemberSpec,
    kernel: &[ChangeKernel],
) -> Result<HostToClean, NodeCheckError> {
    host_identity::demand_running(spec, [member])?;
    let node = local_node(member);
    let has = |path: &str| look::at(&node.local(Path::new(path))).map(|found| found.is_some());
    let mut host = HostToClean {
        name: member.name.clone(),
        is_in_use: has(KUBELET_CONF)?,
        kernel: Vec::new(),
        files: Vec::new(),
    };
    for place in [
        Path::new(MANIFEST_DIR),
        Path::new(PODS),
        &spec.etcd.data_dir.join("member"),
    ] {
        let names = files::list(&node.local(place))?;
        host.is_in_use |= names.iter().any(|name| !name.starts_with('.'));
    }
    for change in kernel {
        // A swap file may have been deleted since, and a setting goes with its module.
        let is_possible = match &change.back {
            KernelChange::SwapOn { place } => has(place)?,
            KernelChange::Set { setting, .. } => {
                has(&format!("/proc/sys/{}", setting.replace('.', "/")))?
            }
            _ => true,
        };
        host.kernel.extend(is_possible.then(|| change.clone()));
    }
    for path in [HOSTS, FSTAB, SETTINGS_FILE, MODULES_FILE] {
        if let Some(found) = node.read(Path::new(path))? {
            let mode = look::demand(&node.local(Path::new(path)))?.mode;
            host.files.push((path, mode, found));
        }
    }
    Ok(host)
}

/// Plans the way back. Pure.
///
/// # Errors
/// A [`Refusal`]: `hosts-block-torn`, `fstab-no-text`.
pub fn plan(hosts: &[HostToClean]) -> Result<Plan, Refusal> {
    let (mut shares, mut notes) = (Vec::new(), Vec::new());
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
            files.extend(file_back(path, *mode, found).map_err(|error| {
                let id = if *path == FSTAB {
                    "fstab-no-text"
                } else {
                    "hosts-block-torn"
                };
                Refusal::new(id, format!("{name}: {path}: {error}"), "repair that line")
            })?);
        }
        let kernel = host.kernel.iter().rev().cloned();
        let kernel = kernel.map(|it| {
            Action::ChangeKernel(ChangeKernel {
                now: it.back,
                back: it.now,
            })
        });
        shares.push((name, vec![files, kernel.collect()]));
    }
    Ok(Plan {
        command: COMMAND.into(),
        hosts_at_once: true,
        headline: format!(
            "take back node prepare on {}",
            counted(shares.len(), "host")
        ),
        steps: abreast(shares),
        checked: Vec::new(),
        notes,
    })
}

/// Takes etcdha's part out of a file; none where it has none.
fn file_back(path: &str, mode: u32, found: &[u8]) -> Result<Option<Action>, HostsError> {
    let expect = FileExpectation::of(found);
    let (how, left) = match (path, &expect) {
        (HOSTS, _) => (
            "without the names of the nodes",
            hosts::without(Part::Nodes, found)?,
        ),
        (FSTAB, _) => {
            let lines = found.split_inclusive(|byte| *byte == b'\n');
            let lines = lines.flat_map(|line| line.strip_prefix(OFF.as_bytes()).unwrap_or(line));
            ("with its swap", lines.copied().collect())
        }
        (_, FileExpectation::Sha256 { hash }) if found.starts_with(MARK.as_bytes()) => {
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
        contents: hosts::text(left)?,
        expect,
        starts: None,
    })))
}

#[cfg(test)]
mod tests {
    use jiff::Timestamp;

    use super::*;
    use crate::ops::node_prepare::tests::{fresh, shown, spec};
    use crate::plan::StepState;

    fn applied(plan: &Plan) -> Receipt {
        let mut receipt = Receipt::new(plan.clone(), vec![], "/".into(), Timestamp::UNIX_EPOCH);
        for record in &mut receipt.steps {
            record.state = StepState::Done;
        }
        receipt
    }

    #[test]
    fn all_of_a_preparation_goes_and_later_lines_stay() {
        let preparation = node_prepare::plan(&spec(), &[fresh()]).unwrap();
        let mut prepared = Prepared::new();
        // Twice, as after a killed run.
        learn(&mut prepared, &applied(&preparation));
        learn(&mut prepared, &applied(&preparation));
        let written = preparation
            .steps
            .iter()
            .filter_map(|step| match &step.action {
                Action::WriteFile(file) => Some(format!("{}# later\n", file.contents)),
                _ => None,
            });
        let files = [MODULES_FILE, SETTINGS_FILE, FSTAB, HOSTS]
            .into_iter()
            .zip(written);
        let mut host = HostToClean {
            name: "m1".parse().unwrap(),
            is_in_use: false,
            kernel: prepared["m1"].clone(),
            files: files
                .map(|(path, text)| (path, 0o644, text.into_bytes()))
                .collect(),
        };
        let back = plan(&[host.clone()]).unwrap();
        insta::assert_snapshot!(shown(&back), @r"
        remove /etc/modules-load.d/90-etcdha-node.conf
        remove /etc/sysctl.d/90-etcdha-node.conf
        /etc/fstab
        /dev/sda1 / ext4 defaults 0 1
        /swap.img none swap sw 0 0
        # later
        /etc/hosts
        127.0.1.1 m1
        # later
        turn on swap at /swap.img
        set net.ipv4.ip_forward to 0
        unload the module br_netfilter
        ");
        learn(&mut prepared, &applied(&back));
        assert!(prepared.is_empty());
        host.is_in_use = true;
        assert!(plan(&[host]).unwrap().is_empty());
        assert_eq!(file_back(SETTINGS_FILE, 0o644, b"somebody's"), Ok(None));
    }
}
