//! `node prepare`: the host setup that installation guides do by hand before Kubernetes can run.
//! Sets kernel modules, sysctls, swap and host names, both now and for every boot.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use etcdha_host::kernel::KernelChange;
use etcdha_host::node::Node;
use etcdha_host::node::check::{
    CheckedHost, MODULES_FILE, Rule, SETTINGS_FILE, SwapPolicy, evaluate, is_swap_line,
    swap_drop_in,
};
use etcdha_host::{parallel_map, stat};
use etcdha_manifest::frontend::hosts::{self, BlockKind, HostName};
use etcdha_model::{ClusterSpec, MemberSpec, NodeName, RefusalId, counted, file_text};
use etcdha_plan::{Action, ChangeKernel, FileExpectation, Plan, Step, WriteFile};

use super::check::{HostObservations, NodeCheckError, SlowProbes, observe_hosts};
use crate::frontend::files::{HOSTS, name_conflict};
use crate::hosts::files::operator_node;
use crate::{Cluster, Refusal};

/// The command name in plans and receipts.
pub(crate) const COMMAND: &str = "node prepare";
/// Lists the swap that is enabled at boot (fstab(5)).
pub(crate) const FSTAB: &str = "/etc/fstab";
/// The first line of the files that etcdha owns.
pub(crate) const FILE_HEADER: &str = "# Written by etcdha node prepare.\n";
/// The prefix of an fstab line that etcdha has commented out.
pub(crate) const DISABLED_PREFIX: &str = "# switched off by etcdha: ";

/// The facts about a host to prepare.
#[derive(Clone, Debug)]
pub struct HostToPrepare {
    checked: CheckedHost,
    /// Whether some node name does not resolve to that node's address.
    has_name_problems: bool,
    modules: Option<Vec<u8>>,
    settings: Option<Vec<u8>>,
    fstab: Vec<u8>,
    hosts: Option<Vec<u8>>,
    /// Permission bits of the files that exist.
    modes: BTreeMap<&'static str, u32>,
    /// Files that resolve to a device: a link to `/dev/null` masks a file (sysctl.d(5)).
    masked: Vec<&'static str>,
}

/// Observes the hosts in `only`, or all if that is empty.
///
/// # Errors
/// As `observe_hosts`; refusal `host-files-only`.
pub fn observe(spec: &Cluster, only: &[NodeName]) -> Result<Vec<HostToPrepare>, NodeCheckError> {
    let HostObservations {
        checked,
        not_checked,
        ..
    } = observe_hosts(spec, only, SlowProbes::Names)?;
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
        Ok(HostToPrepare {
            has_name_problems: names
                .any(|it| it.rule == Rule::NameDiffers && it.location == checked.name),
            modules: read(MODULES_FILE)?,
            settings: read(SETTINGS_FILE)?,
            fstab: read(FSTAB)?.unwrap_or_default(),
            hosts: read(HOSTS)?,
            modes,
            masked,
            checked,
        })
    };
    parallel_map(checked, host).into_iter().collect()
}

/// Plans what is missing. Pure.
///
/// # Errors
/// A [`Refusal`]: `setting-overruled`, `hosts-name-taken`, `hosts-block-torn`, `file-masked`,
/// `swap-policy-unknown`.
pub fn plan(spec: &ClusterSpec, hosts: &[HostToPrepare]) -> Result<Plan, Refusal> {
    let mut stages_by_host = Vec::new();
    for host in hosts {
        let stages = vec![
            modules(host),
            settings(host)?,
            swap(host)?,
            Vec::from_iter(names(spec, host)?),
        ];
        ensure_not_masked(host, &stages)?;
        stages_by_host.push((&host.checked.name, stages));
    }
    let steps = interleave(stages_by_host);
    Ok(Plan {
        command: COMMAND.into(),
        headline: format!("prepare {} for Kubernetes", counted(hosts.len(), "host")),
        steps,
        checked: Vec::new(),
        notes: hosts
            .iter()
            .flat_map(|host| name_notes(spec, host).into_iter().chain(swap_note(host)))
            .collect(),
        ..Plan::default()
    })
}

fn ensure_not_masked(host: &HostToPrepare, stages: &[Vec<Action>]) -> Result<(), Refusal> {
    let is_written = |path: &&&str| {
        let mut actions = stages.iter().flatten();
        actions.any(|it| matches!(it, Action::WriteFile(file) if file.path == Path::new(path)))
    };
    let Some(path) = host.masked.iter().find(is_written) else {
        return Ok(());
    };
    let what = format!(
        "{}: {path} is masked: it links to a device",
        host.checked.name
    );
    let fix = "remove that link, or make these changes in a file of your own";
    Err(Refusal::new(RefusalId::FileMasked, what, fix))
}

/// The steps of hosts that don't depend on each other, listed stage by stage.
pub(crate) fn interleave(stages_by_host: Vec<(&NodeName, Vec<Vec<Action>>)>) -> Vec<Step> {
    let mut steps = Vec::new();
    for (name, stages) in stages_by_host {
        for (stage, actions) in stages.into_iter().enumerate() {
            for (index, action) in actions.into_iter().enumerate() {
                steps.push(((stage, index), Step::new(name, action).independent()));
            }
        }
    }
    steps.sort_by_key(|(position, _)| *position);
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
    if modules.iter().any(|module| !module.is_persistent) {
        let lines = modules.iter().map(|module| format!("{}\n", module.name));
        let text = FILE_HEADER.to_owned() + &lines.collect::<String>();
        let what = "the modules to load at boot";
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
    // The bridge sysctls appear once their module is loaded.
    let has_bridges = facts.modules.iter().any(|it| it.name == "br_netfilter");
    let settings = facts.settings.iter();
    let settings: Vec<_> = settings
        .filter(|setting| setting.found.is_some() || has_bridges)
        .collect();
    let mut actions = Vec::new();
    if settings.iter().any(|setting| !setting.is_persistent) {
        let overruled = settings
            .iter()
            .find_map(|setting| Some((&setting.name, setting.overridden_by.as_ref()?)));
        if let Some((name, file)) = overruled {
            let what = format!(
                "{}: {file} sets {name} to another value at boot",
                host.checked.name
            );
            let fix = format!("remove that line: {SETTINGS_FILE} is read before it");
            return Err(Refusal::new(RefusalId::SettingOverruled, what, fix));
        }
        let lines = settings
            .iter()
            .map(|setting| format!("{} = {}\n", setting.name, setting.required));
        let text = FILE_HEADER.to_owned() + &lines.collect::<String>();
        let what = "the kernel settings to apply at boot";
        actions.push(write(
            host,
            what,
            SETTINGS_FILE,
            host.settings.as_deref(),
            text,
        ));
    }
    for setting in settings {
        let Some(found) = setting.found.as_ref().filter(|it| *it != setting.required) else {
            continue;
        };
        let set = |value: &str| KernelChange::Set {
            setting: setting.name.clone(),
            value: value.to_owned(),
        };
        actions.push(Action::ChangeKernel(ChangeKernel {
            now: set(setting.required),
            back: set(found),
        }));
    }
    Ok(actions)
}

fn swap(host: &HostToPrepare) -> Result<Vec<Action>, Refusal> {
    let facts = &host.checked.facts;
    let sources = [&facts.swaps, &facts.fstab_swaps, &facts.swap_units];
    let has_swap = sources.iter().any(|it| !it.is_empty());
    if !host.checked.roles.pods || !has_swap || facts.swap_policy == SwapPolicy::Allowed {
        return Ok(Vec::new());
    }
    if let SwapPolicy::Unknown(path) = &facts.swap_policy {
        let name = &host.checked.name;
        let what = format!("{name}: {path} is not valid, and may allow the swap that it has");
        return Err(Refusal::new(
            RefusalId::SwapPolicyUnknown,
            what,
            "repair that file",
        ));
    }
    let mut actions = Vec::new();
    if !facts.fstab_swaps.is_empty() {
        let text = file_text(&host.fstab);
        let lines = text.split_inclusive('\n').map(|line| {
            if is_swap_line(line) {
                format!("{DISABLED_PREFIX}{line}")
            } else {
                line.to_owned()
            }
        });
        let what = "/etc/fstab without swap";
        actions.push(write(host, what, FSTAB, Some(&host.fstab), lines.collect()));
    }
    for unit in &facts.swap_units {
        let (path, settings) = swap_drop_in(unit);
        let (what, path) = (
            format!("a drop-in that disables {unit}"),
            path.to_string_lossy(),
        );
        actions.push(write(
            host,
            &what,
            &path,
            None,
            format!("{FILE_HEADER}{settings}"),
        ));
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

fn swap_note(host: &HostToPrepare) -> Option<String> {
    let CheckedHost {
        name, roles, facts, ..
    } = &host.checked;
    let is_turned_off = roles.pods && facts.swap_policy == SwapPolicy::Fails;
    let has_no_source = facts.fstab_swaps.is_empty() && facts.swap_units.is_empty();
    (is_turned_off && has_no_source && !facts.swaps.is_empty()).then(|| {
        format!(
            "On {name}, neither /etc/fstab nor a known unit turns its swap on. If a script does, \
             it comes back: run etcdha node check after the next boot."
        )
    })
}

/// Lists the other nodes whose names a host resolves to none of their addresses.
fn misdirected<'a>(spec: &'a ClusterSpec, host: &HostToPrepare) -> Vec<&'a MemberSpec> {
    let resolved = host.checked.names.iter().zip(&host.checked.probe.names);
    let wrong = resolved.filter_map(|((_, owner), found)| {
        let member = spec.member(owner)?;
        let is_right = found.is_empty() || member.addresses().any(|own| found.contains(&own));
        // A host may resolve its own name to anything: Debian maps it to 127.0.1.1.
        (!is_right && *owner != host.checked.name).then_some(member)
    });
    wrong.collect()
}

/// Lists the names in etcdha's own block of `/etc/hosts`.
fn own_names(host: &HostToPrepare) -> Vec<String> {
    let block = hosts::names(BlockKind::Nodes, host.hosts.as_deref().unwrap_or_default());
    let lines = block.ok().flatten().unwrap_or_default();
    lines.into_iter().map(|line| line.name).collect()
}

fn name_notes(spec: &ClusterSpec, host: &HostToPrepare) -> Vec<String> {
    let own = own_names(host);
    let names = misdirected(spec, host)
        .into_iter()
        .map(|it| it.name.to_string());
    let note = |name| {
        let host = &host.checked.name;
        format!("On {host}, the name {name} resolves to another address. Correct its DNS record.")
    };
    names.filter(|name| !own.contains(name)).map(note).collect()
}

/// Adds the names of nodes that a host can't resolve, and updates those that were added before. A
/// name that resolves is left alone, because a line here would override its DNS record.
fn names(spec: &ClusterSpec, host: &HostToPrepare) -> Result<Option<Action>, Refusal> {
    if !host.has_name_problems {
        return Ok(None);
    }
    let line = |member: &MemberSpec, name: &str| HostName {
        address: member.address,
        name: name.to_owned(),
    };
    let resolved = host.checked.names.iter().zip(&host.checked.probe.names);
    let unknown = resolved.filter(|(_, found)| found.is_empty());
    let mut wanted = own_names(host);
    wanted.extend(unknown.map(|((name, _), _)| name.clone()));
    let mut all = Vec::new();
    for member in &spec.members {
        // Earlier releases wrote extra names, too, and members may use them by now.
        let extra = member.extra_names.iter().map(String::as_str);
        for name in std::iter::once(member.name.as_str()).chain(extra) {
            if wanted.iter().any(|it| it == name) && name.parse::<IpAddr>().is_err() {
                all.push(line(member, name));
            }
        }
    }
    let found = host.hosts.as_deref();
    let broken_block = |error: hosts::HostsError| {
        let what = format!("{}: {HOSTS}: {error}", host.checked.name);
        Refusal::new(RefusalId::HostsBlockTorn, what, "repair that line")
    };
    let before = found.unwrap_or_default();
    let wrong = misdirected(spec, host).into_iter();
    let wrong: Vec<_> = wrong.map(|it| line(it, it.name.as_str())).collect();
    if let Some(refusal) =
        name_conflict(BlockKind::Nodes, &host.checked.name, before, &wrong).map_err(broken_block)?
    {
        return Err(refusal);
    }
    if all.is_empty() {
        return Ok(None);
    }
    let text = hosts::with_block(BlockKind::Nodes, before, &all).map_err(broken_block)?;
    if text == before {
        // The host prefers DNS to `/etc/hosts`, so there is nothing to do here.
        return Ok(None);
    }
    let text = file_text(&text);
    let what = format!(
        "/etc/hosts with the names of {}",
        counted(all.len(), "node")
    );
    Ok(Some(write(host, &what, HOSTS, found, text)))
}

#[cfg(test)]
pub(crate) mod tests {
    use std::time::Duration;

    use etcdha_host::node::check::{Module, NodeFacts, Roles, Setting};
    use etcdha_host::probe::{Clock, ProbeReport};

    use super::*;

    const FILE: &str = "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: prod\n\
        etcd: {version: 3.5.16}\nmembers:\n- {name: m1, address: 10.0.0.11}\n- {name: m2, address: 10.0.0.12}\n";

    pub(crate) fn spec() -> ClusterSpec {
        ClusterSpec::parse(FILE).unwrap().spec
    }

    fn setting(name: &str, found: Option<&str>, is_kept: bool) -> Setting {
        Setting {
            name: name.to_owned(),
            required: "1",
            found: found.map(str::to_owned),
            is_persistent: is_kept,
            overridden_by: None,
        }
    }

    /// A host that needs every change.
    pub(crate) fn fresh() -> HostToPrepare {
        let fstab = "/dev/sda1 / ext4 defaults 0 1\n/swap.img none swap sw 0 0\n";
        HostToPrepare {
            checked: CheckedHost {
                name: "m1".parse().unwrap(),
                addresses: BTreeMap::new(),
                roles: Roles {
                    pods: true,
                    ..Roles::default()
                },
                facts: NodeFacts {
                    swaps: vec!["/swap.img".into()],
                    fstab_swaps: vec!["/swap.img none swap sw 0 0".into()],
                    swap_units: vec!["dev-zram0.swap".into()],
                    modules: vec![Module {
                        name: "br_netfilter",
                        is_loaded: false,
                        is_persistent: false,
                    }],
                    settings: vec![
                        setting("net.ipv4.ip_forward", Some("0"), false),
                        setting("net.bridge.bridge-nf-call-iptables", None, false),
                    ],
                    ..NodeFacts::default()
                },
                clock: Clock {
                    ahead: 0,
                    uncertainty: Duration::ZERO,
                },
                probe: ProbeReport {
                    names: vec![vec![[127, 0, 1, 1].into()], Vec::new()],
                    ..ProbeReport::default()
                },
                names: ["m1", "m2"]
                    .map(|name| (name.to_owned(), name.parse().unwrap()))
                    .into(),
                servers: Vec::new(),
            },
            has_name_problems: true,
            modes: BTreeMap::new(),
            masked: Vec::new(),
            modules: None,
            settings: None,
            fstab: fstab.into(),
            hosts: Some(b"127.0.1.1 m1\n".to_vec()),
        }
    }

    fn render_host(host: &HostToPrepare) -> String {
        render(&plan(&spec(), std::slice::from_ref(host)).unwrap())
    }

    pub(crate) fn render(plan: &Plan) -> String {
        let lines = plan.steps.iter().map(|step| match &step.action {
            Action::WriteFile(file) => format!("{}\n{}", file.path.display(), file.contents),
            other => format!("{other}\n"),
        });
        lines.collect()
    }

    #[test]
    fn a_fresh_host_gets_all_of_it_now_and_for_each_start() {
        insta::assert_snapshot!(render_host(&fresh()), @r"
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
        /etc/systemd/system/dev-zram0.swap.d/90-etcdha-node.conf
        # Written by etcdha node prepare.
        [Unit]
        ConditionPathExists=!/
        turn off swap at /swap.img
        /etc/hosts
        127.0.1.1 m1
        # BEGIN etcdha nodes (written by etcdha; changes are lost)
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
        host.has_name_problems = false;
        assert_eq!(render_host(&host), "");
        let mut etcd_alone = fresh();
        etcd_alone.checked.roles.pods = false;
        etcd_alone.checked.facts.modules.clear();
        etcd_alone.checked.facts.settings.clear();
        etcd_alone.has_name_problems = false;
        assert_eq!(render_host(&etcd_alone), "");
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
        assert_eq!(render_host(&host), "");
    }

    #[test]
    fn conflicting_configuration_by_others_is_refused() {
        let refused = |host: HostToPrepare| plan(&spec(), &[host]).unwrap_err().id.as_str();
        let mut overruled = fresh();
        overruled.checked.facts.settings[0].overridden_by = Some("/etc/sysctl.conf".into());
        assert_eq!(refused(overruled), "setting-overruled");
        let mut taken = fresh();
        taken.hosts = Some(b"10.9.9.9 m2\n".to_vec());
        taken.checked.probe.names[1] = vec![[10, 9, 9, 9].into()];
        assert_eq!(refused(taken), "hosts-name-taken");
        let mut broken_block = fresh();
        broken_block.hosts = Some(b"# END etcdha nodes\n".to_vec());
        assert_eq!(refused(broken_block), "hosts-block-torn");
        let mut masked = fresh();
        masked.masked = vec![SETTINGS_FILE];
        assert_eq!(refused(masked), "file-masked");
        let mut unknown = fresh();
        unknown.checked.facts.swap_policy = SwapPolicy::Unknown("/config.yaml".into());
        assert_eq!(refused(unknown), "swap-policy-unknown");
    }

    #[test]
    fn a_name_that_dns_answers_for_is_not_taken_over() {
        let mut host = fresh();
        host.checked.facts = NodeFacts::default();
        let before = render_host(&host).replace("/etc/hosts\n", "");
        host.checked.probe.names[1] = vec![[10, 9, 9, 9].into()];
        let left = plan(&spec(), &[host.clone()]).unwrap();
        assert!(left.is_empty() && left.notes[0].contains("the name m2"));
        // An outdated line of our own is corrected.
        host.hosts = Some(before.replace("10.0.0.12", "10.9.9.9").into_bytes());
        assert_eq!(render_host(&host), format!("/etc/hosts\n{before}"));
    }

    #[test]
    fn swap_is_disabled_whatever_the_line_ends_with_and_an_unknown_source_is_noted() {
        let mut host = fresh();
        host.fstab = b"/swap.img none swap sw\r\n".to_vec();
        assert!(render_host(&host).contains("etcdha: /swap.img none swap sw\r\n"));
        assert_eq!(swap_note(&host), None);
        host.checked.facts.fstab_swaps.clear();
        host.checked.facts.swap_units.clear();
        assert!(swap_note(&host).unwrap().contains("after the next boot"));
    }

    #[test]
    fn the_rest_of_fstab_stays_out_of_the_plan() {
        let mut host = fresh();
        host.fstab
            .extend(b"//nas/b /b cifs user=etcd,pass=hush 0 0\n");
        assert!(
            render_host(&host).contains("hush"),
            "the file keeps the line"
        );
        let stored = serde_json::to_string(&plan(&spec(), &[host]).unwrap()).unwrap();
        assert!(!stored.contains("hush"), "{stored}");
    }
}
