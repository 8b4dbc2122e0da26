//! `node prepare`: what the guides do by hand before Kubernetes runs on a host: modules, settings, swap and names, now and for
//! each start.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use crate::frontend::hosts::{self, HostName, Part};
use crate::model::{ClusterSpec, NodeName, counted};
use crate::node::LocalNode;
use crate::node::check::{Checked, MODULES_FILE, Rule, SETTINGS_FILE, judge};
use crate::plan::{Action, ChangeKernel, FileExpectation, Plan, Step, WriteFile};
use crate::sys::kernel::KernelChange;
use crate::sys::{at_once, look};

use super::frontend_files::{HOSTS, taken};
use super::node_check::{Looked, NodeCheckError, look_at};
use super::node_files::local_node;
use super::{Refusal, node_check};

/// What its plans are called in receipts.
pub(super) const COMMAND: &str = "node prepare";
/// Which swap comes with each start (fstab(5)).
pub(super) const FSTAB: &str = "/etc/fstab";
/// Begins the files that are etcdha's alone.
pub(super) const MARK: &str = "# Written by etcdha node prepare.\n";
/// Begins a line of fstab that etcdha has switched off.
pub(super) const OFF: &str = "# switched off by etcdha: ";

/// A host and what is to be changed there.
#[derive(Clone, Debug)]
pub struct HostToPrepare {
    checked: Checked,
    /// True where names lead elsewhere than to their hosts.
    mistakes_names: bool,
    modules: Option<Vec<u8>>,
    settings: Option<Vec<u8>>,
    fstab: Vec<u8>,
    hosts: Option<Vec<u8>>,
    /// Permission bits of the files that are there.
    modes: BTreeMap<&'static str, u32>,
}

/// Looks at these members' hosts, or at all.
///
/// # Errors
/// As [`look_at`]; refusal `host-files-only`.
pub fn observe(
    spec: &ClusterSpec,
    only: &[NodeName],
) -> Result<Vec<HostToPrepare>, NodeCheckError> {
    let Looked {
        checked,
        not_checked,
        ..
    } = look_at(spec, only, false)?;
    if let Some(name) = not_checked.first() {
        let what =
            format!("{name}: only its files are here, and its kernel can't be told anything");
        let fix = "run this on that host, or set ssh: in the cluster file";
        return Err(Refusal::new("host-files-only", what, fix).into());
    }
    let findings = judge(&checked);
    let host = |checked: Checked| {
        let member = spec.member(&checked.name);
        let node = member.map_or_else(super::node_files::operator_node, local_node);
        let read = |path: &str| LocalNode::read(&node, Path::new(path));
        let mode = |path| Some((path, look::demand(&node.local(Path::new(path))).ok()?.mode));
        let mut names = findings.iter();
        Ok(HostToPrepare {
            mistakes_names: names.any(|it| it.rule == Rule::NameDiffers && it.node == checked.name),
            modules: read(MODULES_FILE)?,
            settings: read(SETTINGS_FILE)?,
            fstab: read(FSTAB)?.unwrap_or_default(),
            hosts: read(HOSTS)?,
            modes: [FSTAB, HOSTS].into_iter().filter_map(mode).collect(),
            checked,
        })
    };
    at_once(checked, host).into_iter().collect()
}

/// Plans what is missing. Pure.
///
/// # Errors
/// A [`Refusal`]: `setting-overruled`, `hosts-name-taken`, `hosts-block-torn`.
pub fn plan(spec: &ClusterSpec, hosts: &[HostToPrepare]) -> Result<Plan, Refusal> {
    let mut shares = Vec::new();
    for host in hosts {
        let stages = vec![
            modules(host),
            settings(host)?,
            swap(host)?,
            Vec::from_iter(names(spec, host)?),
        ];
        shares.push((&host.checked.name, stages));
    }
    let steps = abreast(shares);
    Ok(Plan {
        command: COMMAND.into(),
        hosts_at_once: true,
        headline: format!("prepare {} for Kubernetes", counted(hosts.len(), "host")),
        steps,
        checked: Vec::new(),
        notes: Vec::new(),
    })
}

/// Orders each host's stages so that the hosts go through them together: turning off swap can take minutes on each.
pub(super) fn abreast(shares: Vec<(&NodeName, Vec<Vec<Action>>)>) -> Vec<Step> {
    let mut steps = Vec::new();
    for (name, stages) in shares {
        for (stage, actions) in stages.into_iter().enumerate() {
            for (place, action) in actions.into_iter().enumerate() {
                steps.push((
                    (stage, place),
                    Step {
                        on: name.to_string(),
                        action,
                        voters: None,
                    },
                ));
            }
        }
    }
    steps.sort_by_key(|(turn, _)| *turn);
    steps.into_iter().map(|(_, step)| step).collect()
}

fn write(
    host: &HostToPrepare,
    what: &str,
    path: &str,
    found: Option<&[u8]>,
    contents: String,
) -> Action {
    Action::WriteFile(WriteFile {
        what: what.to_owned(),
        path: PathBuf::from(path),
        mode: host.modes.get(path).copied().unwrap_or(0o644),
        contents,
        expect: found.map_or(FileExpectation::Absent, FileExpectation::of),
        starts: None,
    })
}

fn modules(host: &HostToPrepare) -> Vec<Action> {
    let modules = &host.checked.facts.modules;
    let mut actions = Vec::new();
    if modules.iter().any(|module| !module.is_kept) {
        let lines = modules.iter().map(|module| format!("{}\n", module.name));
        let text = MARK.to_owned() + &lines.collect::<String>();
        let what = "the modules to load at each start";
        actions.push(write(
            host,
            what,
            MODULES_FILE,
            host.modules.as_deref(),
            text,
        ));
    }
    for module in modules.iter().filter(|module| !module.is_loaded) {
        let module = module.name.to_owned();
        actions.push(Action::ChangeKernel(ChangeKernel {
            now: KernelChange::Load {
                module: module.clone(),
            },
            back: KernelChange::Unload { module },
        }));
    }
    actions
}

fn settings(host: &HostToPrepare) -> Result<Vec<Action>, Refusal> {
    let facts = &host.checked.facts;
    // Settings of bridges are there once their module is.
    let has_bridges = facts.modules.iter().any(|it| it.name == "br_netfilter");
    let settings = facts.settings.iter();
    let settings: Vec<_> = settings
        .filter(|setting| setting.found.is_some() || has_bridges)
        .collect();
    let mut actions = Vec::new();
    if settings.iter().any(|setting| !setting.is_kept) {
        let overruled = settings
            .iter()
            .find_map(|setting| Some((setting.name, setting.overruled_by.as_ref()?)));
        if let Some((name, file)) = overruled {
            let what = format!(
                "{}: {file} sets {name} otherwise at each start",
                host.checked.name
            );
            let fix = format!("remove that line: {SETTINGS_FILE} is read before it");
            return Err(Refusal::new("setting-overruled", what, fix));
        }
        let lines = settings
            .iter()
            .map(|setting| format!("{} = {}\n", setting.name, setting.wanted));
        let text = MARK.to_owned() + &lines.collect::<String>();
        let what = "the kernel settings to make at each start";
        actions.push(write(
            host,
            what,
            SETTINGS_FILE,
            host.settings.as_deref(),
            text,
        ));
    }
    for setting in settings {
        let Some(found) = setting.found.as_ref().filter(|it| *it != setting.wanted) else {
            continue;
        };
        let set = |value: &str| KernelChange::Set {
            setting: setting.name.to_owned(),
            value: value.to_owned(),
        };
        actions.push(Action::ChangeKernel(ChangeKernel {
            now: set(setting.wanted),
            back: set(found),
        }));
    }
    Ok(actions)
}

fn swap(host: &HostToPrepare) -> Result<Vec<Action>, Refusal> {
    let facts = &host.checked.facts;
    if !host.checked.duties.pods || facts.may_swap {
        return Ok(Vec::new());
    }
    let mut actions = Vec::new();
    if !facts.kept_swaps.is_empty() {
        let text = hosts::text(host.fstab.clone()).map_err(|error| {
            let what = format!("{}: {FSTAB}: {error}", host.checked.name);
            Refusal::new("fstab-no-text", what, "repair that line")
        })?;
        let lines = text.split_inclusive('\n').map(|line| {
            let is_swap = facts
                .kept_swaps
                .iter()
                .any(|it| it == line.trim_end_matches('\n'));
            match is_swap {
                true => format!("{OFF}{line}"),
                false => line.to_owned(),
            }
        });
        let what = "/etc/fstab without swap";
        actions.push(write(host, what, FSTAB, Some(&host.fstab), lines.collect()));
    }
    actions.extend(facts.swaps.iter().map(|place| {
        let place = place.clone();
        Action::ChangeKernel(ChangeKernel {
            now: KernelChange::SwapOff {
                place: place.clone(),
            },
            back: KernelChange::SwapOn { place },
        })
    }));
    Ok(actions)
}

/// The names of all nodes, where some lead elsewhere or are unknown.
fn names(spec: &ClusterSpec, host: &HostToPrepare) -> Result<Option<Action>, Refusal> {
    if !host.mistakes_names {
        return Ok(None);
    }
    let address = |(name, owner): (String, NodeName)| {
        let address = spec.member(&owner)?.address;
        Some(HostName { address, name })
    };
    let all: Vec<_> = node_check::names(spec)
        .into_iter()
        .filter_map(address)
        .collect();
    let found = host.hosts.as_deref();
    let torn = |error: hosts::HostsError| {
        let what = format!("{}: {HOSTS}: {error}", host.checked.name);
        Refusal::new("hosts-block-torn", what, "repair that line")
    };
    let before = found.unwrap_or_default();
    // A host may call itself what it likes: Debian leads its name to 127.0.1.1.
    let others: Vec<_> = all
        .iter()
        .filter(|it| !host.checked.addresses.contains(&it.address))
        .cloned()
        .collect();
    if let Some(refusal) = taken(Part::Nodes, &host.checked.name, before, &others).map_err(torn)? {
        return Err(refusal);
    }
    let text = hosts::with(Part::Nodes, before, &all).map_err(torn)?;
    if text == before {
        // The host asks a server of names first: nothing to be done here.
        return Ok(None);
    }
    let text = hosts::text(text).map_err(torn)?;
    Ok(Some(write(
        host,
        "/etc/hosts with the names of all nodes",
        HOSTS,
        found,
        text,
    )))
}

#[cfg(test)]
pub(super) mod tests {
    use std::time::Duration;

    use super::*;
    use crate::node::check::{Duties, Module, NodeFacts, Setting};
    use crate::sys::probe::{Answer, Clock};

    const FILE: &str = "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: prod\n\
        etcd: {version: 3.5.16}\nmembers:\n- {name: m1, address: 10.0.0.11}\n- {name: m2, address: 10.0.0.12}\n";

    pub(in crate::ops) fn spec() -> ClusterSpec {
        ClusterSpec::parse(FILE).unwrap().spec
    }

    fn setting(name: &'static str, found: Option<&str>, is_kept: bool) -> Setting {
        Setting {
            name,
            wanted: "1",
            found: found.map(str::to_owned),
            is_kept,
            overruled_by: None,
        }
    }

    /// A host on which everything is to be done.
    pub(in crate::ops) fn fresh() -> HostToPrepare {
        let fstab = "/dev/sda1 / ext4 defaults 0 1\n/swap.img none swap sw 0 0\n";
        HostToPrepare {
            checked: Checked {
                name: "m1".parse().unwrap(),
                addresses: vec!["10.0.0.11".parse().unwrap()],
                duties: Duties {
                    pods: true,
                    ..Duties::default()
                },
                facts: NodeFacts {
                    swaps: vec!["/swap.img".into()],
                    kept_swaps: vec!["/swap.img none swap sw 0 0".into()],
                    modules: vec![Module {
                        name: "br_netfilter",
                        is_loaded: false,
                        is_kept: false,
                    }],
                    settings: vec![
                        setting("net.ipv4.ip_forward", Some("0"), false),
                        setting("net.bridge.bridge-nf-call-iptables", None, false),
                    ],
                    ..NodeFacts::default()
                },
                clock: Clock {
                    ahead: 0,
                    within: Duration::ZERO,
                },
                answer: Answer::default(),
                names: Vec::new(),
                servers: Vec::new(),
            },
            mistakes_names: true,
            modes: BTreeMap::new(),
            modules: None,
            settings: None,
            fstab: fstab.into(),
            hosts: Some(b"127.0.1.1 m1\n".to_vec()),
        }
    }

    fn told(host: &HostToPrepare) -> String {
        shown(&plan(&spec(), std::slice::from_ref(host)).unwrap())
    }

    pub(in crate::ops) fn shown(plan: &Plan) -> String {
        let told = plan.steps.iter().map(|step| match &step.action {
            Action::WriteFile(file) => format!("{}\n{}", file.path.display(), file.contents),
            other => format!("{other}\n"),
        });
        told.collect()
    }

    #[test]
    fn a_fresh_host_gets_all_of_it_now_and_for_each_start() {
        insta::assert_snapshot!(told(&fresh()), @r"
        /etc/modules-load.d/90-etcdha-node.conf
        # Written by etcdha node prepare.
        br_netfilter
        load the module br_netfilter
        /etc/sysctl.d/90-etcdha-node.conf
        # Written by etcdha node prepare.
        net.ipv4.ip_forward = 1
        net.bridge.bridge-nf-call-iptables = 1
        set net.ipv4.ip_forward to 1
        /etc/fstab
        /dev/sda1 / ext4 defaults 0 1
        # switched off by etcdha: /swap.img none swap sw 0 0
        turn off swap at /swap.img
        /etc/hosts
        127.0.1.1 m1
        # BEGIN etcdha nodes (written by etcdha; changes are lost)
        10.0.0.11 m1
        10.0.0.12 m2
        # END etcdha nodes
        ");
    }

    #[test]
    fn a_prepared_host_and_one_without_pods_are_left_alone() {
        let mut host = fresh();
        host.checked.facts = NodeFacts {
            settings: vec![setting("net.ipv4.ip_forward", Some("1"), true)],
            ..NodeFacts::default()
        };
        host.mistakes_names = false;
        assert_eq!(told(&host), "");
        let mut etcd_alone = fresh();
        etcd_alone.checked.duties.pods = false;
        etcd_alone.checked.facts.modules.clear();
        etcd_alone.checked.facts.settings.clear();
        etcd_alone.mistakes_names = false;
        assert_eq!(told(&etcd_alone), "");
    }

    #[test]
    fn names_that_a_server_gets_wrong_are_written_once() {
        let mut host = fresh();
        host.checked.facts = NodeFacts::default();
        let Action::WriteFile(first) = &plan(&spec(), &[host.clone()]).unwrap().steps[0].action
        else {
            panic!("it is a file");
        };
        host.hosts = Some(first.contents.clone().into_bytes());
        assert_eq!(told(&host), "");
    }

    #[test]
    fn what_others_have_written_is_not_fought_over() {
        let refused = |host: HostToPrepare| plan(&spec(), &[host]).unwrap_err().id;
        let mut overruled = fresh();
        overruled.checked.facts.settings[0].overruled_by = Some("/etc/sysctl.conf".into());
        assert_eq!(refused(overruled), "setting-overruled");
        let mut taken = fresh();
        taken.hosts = Some(b"10.9.9.9 m2\n".to_vec());
        assert_eq!(refused(taken), "hosts-name-taken");
        let mut torn = fresh();
        torn.hosts = Some(b"# END etcdha nodes\n".to_vec());
        assert_eq!(refused(torn), "hosts-block-torn");
        let mut odd = fresh();
        odd.fstab = b"\xff\n/swap.img none swap sw 0 0\n".to_vec();
        assert_eq!(refused(odd), "fstab-no-text");
    }
}
