//! Installs or removes the proxies for clients outside the cluster: keepalived, with haproxy, nginx
//! or IPVS.
//!
//! They run as units of their own, so the distribution's services and their files stay untouched.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use etcdha_host::files::FileError;
use etcdha_host::node::Node;
use etcdha_host::probe::{self, ConnectResult, ProbeRequest};
use etcdha_host::{parallel_map, stat, systemd};
use etcdha_manifest::frontend::{is_ours, render_proxy_unit};
use etcdha_manifest::proxy_pod::ProxyProgram;
use etcdha_model::{MemberSpec, NodeName, OutsideProxy, RefusalId, Role, Sha256, hex};
use etcdha_steps::{
    Action, FileExpectation, InstallService, PackageManager, ReloadService, SetService, Step,
    Target, VerifyOneOwner, WriteFile,
};

use super::files::{ProxyKind, ProxyRequest, proxy_configuration};
use super::install::has_ip_vs;
use super::selinux;
use crate::hosts::files::removal;
use crate::hosts::program;
use crate::{Cluster, ObserveError, Refusal};

const DIRECTORY: &str = "/etc/etcdha/proxy";

/// Longest wait for the hosts to agree on who has the address, in seconds.
const OWNER_TIMEOUT: u64 = 60;

/// In the order of their removal: the address goes before the proxy behind it.
const KINDS: [ProxyKind; 3] = [ProxyKind::Keepalived, ProxyKind::Haproxy, ProxyKind::Nginx];

/// What is missing.
#[derive(Default)]
pub(crate) struct ProxyPlan {
    /// Installs programs, on all hosts at once.
    pub(crate) packages: Vec<Step>,
    /// Configures and starts them, one host after the other.
    pub(crate) services: Vec<Step>,
    pub(crate) notes: Vec<String>,
    /// True if one of the hosts has keepalived's unit already.
    is_installed: bool,
}

/// Observes these nodes and plans for them. Without `frontend.proxy.program` nothing is removed: the
/// cluster file may be outdated.
pub(crate) fn plan(spec: &Cluster, names: &[NodeName]) -> Result<ProxyPlan, ObserveError> {
    let members = names.iter().filter_map(|name| spec.member(name));
    let mut all = ProxyPlan::default();
    for plan in parallel_map(members, |member| plan_node(spec, member)) {
        let plan = plan?;
        all.packages.extend(plan.packages);
        all.services.extend(plan.services);
        all.notes.extend(plan.notes);
        all.is_installed |= plan.is_installed;
    }
    if !all.services.is_empty() {
        all.services.extend(verify_owner(spec, names));
    }
    Ok(all)
}

/// Hosts that don't hear each other all take the address, and the API answers on each of them.
fn verify_owner(spec: &Cluster, names: &[NodeName]) -> Option<Step> {
    let declared = spec.proxy_nodes();
    let mut nodes: Vec<_> = declared.iter().map(|member| member.name.clone()).collect();
    nodes.retain(|name| names.contains(name));
    let verify = VerifyOneOwner {
        address: spec.frontend.proxy.outside()?.ip(),
        has_other_candidates: nodes.len() < declared.len(),
        nodes,
        deadline_seconds: OWNER_TIMEOUT,
    };
    (verify.nodes.len() > 1).then(|| Step::new(Target::Cluster, Action::VerifyOneOwner(verify)))
}

/// Refuses what would keep the proxies from working, as seen from the first of these nodes.
pub(crate) fn check(spec: &Cluster, names: &[NodeName]) -> Result<(), ObserveError> {
    let proxy = &spec.frontend.proxy;
    let Some(outside) = proxy.outside().filter(|_| proxy.program.is_some()) else {
        return Ok(());
    };
    for member in spec.proxy_nodes() {
        let name = &member.name;
        if !member.is_worker() && !member.roles.contains(&Role::ControlPlane) {
            let what = format!("{name} runs only etcd, and lacks the CA that a proxy needs");
            let fix = "name masters or workers under frontend.proxy.nodes";
            return Err(Refusal::new(RefusalId::NotAProxyNode, what, fix).into());
        }
        let needs_ip_vs = proxy.program == Some(OutsideProxy::Lvs) && names.contains(name);
        if needs_ip_vs && has_ip_vs(&spec.node(member).path("/lib/modules"))? == Some(false) {
            let what = format!("the kernel of {name} has no module ip_vs");
            return Err(
                Refusal::new(RefusalId::HostUnfit, what, "install it, or use haproxy").into(),
            );
        }
        let interface = proxy.interface.as_deref().unwrap_or_default();
        let settings = Path::new("/proc/sys/net/ipv4/conf").join(interface);
        if names.contains(name) && !stat::exists(spec.node(member).path(settings))? {
            let what = format!("{name} has no interface {interface}");
            return Err(Refusal::new(
                RefusalId::NoInterface,
                what,
                "correct frontend.proxy.interface",
            )
            .into());
        }
    }
    let first = names.first().and_then(|name| spec.member(name));
    match first {
        Some(first) if !plan(spec, names)?.is_installed => ensure_free(&spec.node(first), outside),
        _ => Ok(()),
    }
}

/// A host that has the address refuses the connection at least.
fn ensure_free(from: &Node, outside: SocketAddr) -> Result<(), ObserveError> {
    let request = ProbeRequest {
        servers: vec![outside],
        expects_silence: true,
        ..ProbeRequest::default()
    };
    let results = probe::run(&from.host, &request)?.servers;
    if !matches!(results[..], [ConnectResult::Open | ConnectResult::Refused]) {
        return Ok(());
    }
    let what = format!(
        "a host has the address {}, as seen from {}",
        outside.ip(),
        from.name
    );
    Err(Refusal::new(
        RefusalId::VipInUse,
        what,
        "choose another frontend.proxy.address",
    )
    .into())
}

/// The steps that stop and remove a node's proxies.
pub(crate) fn plan_removal(node: &Node) -> Result<Vec<Action>, ObserveError> {
    let removals = KINDS.into_iter().map(|kind| remove(node, kind));
    Ok(removals.collect::<Result<Vec<_>, _>>()?.concat())
}

/// Returns the units of the proxies that are installed on a node, but don't run.
pub(crate) fn stopped_units(node: &Node) -> Result<Vec<String>, FileError> {
    let mut stopped = Vec::new();
    if !systemd::is_controllable(&node.host)? {
        return Ok(stopped);
    }
    for kind in KINDS {
        let unit = unit_name(kind);
        if stat::exists(node.path(unit_path(kind)))? && !systemd::is_active(&node.host, &unit)? {
            stopped.push(unit);
        }
    }
    Ok(stopped)
}

fn plan_node(spec: &Cluster, member: &MemberSpec) -> Result<ProxyPlan, ObserveError> {
    let node = spec.node(member);
    let mut plan = ProxyPlan {
        is_installed: stat::exists(node.path(unit_path(ProxyKind::Keepalived)))?,
        ..ProxyPlan::default()
    };
    let wanted: &[ProxyKind] = match spec.frontend.proxy.program {
        Some(OutsideProxy::Haproxy) => &[ProxyKind::Haproxy, ProxyKind::Keepalived],
        Some(OutsideProxy::Nginx) => &[ProxyKind::Nginx, ProxyKind::Keepalived],
        Some(OutsideProxy::Lvs) => &[ProxyKind::Keepalived],
        None => {
            let note = || {
                format!(
                    "{} has a proxy that the cluster file lacks; it stays.",
                    node.name
                )
            };
            plan.notes.extend(plan.is_installed.then(note));
            return Ok(plan);
        }
    };
    let actions = if spec.proxy_nodes().contains(&member) {
        let binary = program::default_path(&node)?;
        let mut actions = Vec::new();
        for other in KINDS.into_iter().filter(|kind| !wanted.contains(kind)) {
            actions.extend(remove(&node, other)?);
        }
        let found = program::observe(&node, &binary)?;
        found.ensure_installable(&node.name, &binary)?;
        actions.extend(found.step().cloned().map(Action::InstallProgram));
        // One that is installed may owe its connections to the operator's own policy.
        let mut new_programs = Vec::new();
        for &kind in wanted {
            if !stat::exists(node.path(unit_path(kind)))? {
                new_programs.push(kind.program());
            }
        }
        selinux::ensure_allowed(&node, &new_programs)?;
        for &kind in wanted {
            let package = package(&node, kind.program())?;
            plan.packages
                .extend(package.map(|it| Step::new(&node.name, it).independent()));
            let request = ProxyRequest {
                spec,
                member,
                kind,
                image: None,
                binary: &binary,
                ca: None,
            };
            actions.extend(service(&node, &request)?);
        }
        actions
    } else {
        plan_removal(&node)?
    };
    plan.services
        .extend(actions.into_iter().map(|it| Step::new(&node.name, it)));
    Ok(plan)
}

fn package(node: &Node, program: ProxyProgram) -> Result<Option<Action>, ObserveError> {
    let name = program.as_str();
    let has = |path: String| stat::exists(node.path(path));
    if has(format!("/usr/sbin/{name}"))? {
        return Ok(None);
    }
    for manager in PackageManager::ALL {
        if has(format!("/usr/bin/{}", manager.program()))? {
            let module = (program == ProxyProgram::Nginx).then_some(match manager {
                PackageManager::AptGet => "libnginx-mod-stream",
                PackageManager::Dnf => "nginx-mod-stream",
            });
            let packages = [name]
                .into_iter()
                .chain(module)
                .map(str::to_owned)
                .collect();
            return Ok(Some(Action::InstallService(InstallService {
                manager,
                packages,
            })));
        }
    }
    let what = format!(
        "{} has no /usr/sbin/{name}, and neither apt-get nor dnf",
        node.name
    );
    Err(Refusal::new(
        RefusalId::ProgramMissing,
        what,
        format!("install {name} there"),
    )
    .into())
}

fn service(node: &Node, request: &ProxyRequest<'_>) -> Result<Vec<Action>, ObserveError> {
    let kind = request.kind;
    let refusal = |error: etcdha_manifest::frontend::SetupError| {
        Refusal::new(error.refusal_id(), error.to_string(), error.fix())
    };
    let configuration = proxy_configuration(request).map_err(refusal)?;
    let proxy = &request.spec.frontend.proxy;
    let lvs = proxy
        .outside()
        .filter(|_| proxy.program == Some(OutsideProxy::Lvs));
    let unit = render_proxy_unit(kind.program(), &config_path(kind), lvs);
    let digest = hex(&Sha256::digest(format!("{unit}{configuration}").as_bytes()));
    let is_active = systemd::is_active(&node.host, &unit_name(kind))?;
    // A reload does not run a unit's commands again.
    let restarts = is_active && node.read(&unit_path(kind))?.as_deref() != Some(unit.as_bytes());
    let mut actions = Vec::from_iter(restarts.then(|| stop(kind)));
    // haproxy's configuration may hold a password hash.
    for (path, contents, mode) in [
        (config_path(kind), configuration, 0o600),
        (unit_path(kind), unit, 0o644),
    ] {
        let found = node.read(&path)?;
        if found
            .as_deref()
            .is_some_and(|it| !is_ours(&String::from_utf8_lossy(it)))
        {
            let what = format!(
                "{}: {} was not written by etcdha",
                node.name,
                path.display()
            );
            return Err(Refusal::new(RefusalId::FrontEndFileForeign, what, "move it away").into());
        }
        actions.extend((found.as_deref() != Some(contents.as_bytes())).then(|| {
            Action::WriteFile(WriteFile {
                what: path
                    .file_name()
                    .unwrap_or_default()
                    .to_string_lossy()
                    .into_owned(),
                expect: found
                    .as_deref()
                    .map_or(FileExpectation::Absent, FileExpectation::of),
                path,
                mode,
                contents,
                starts: None,
            })
        }));
    }
    let (unit, record) = (unit_name(kind), record_path(kind));
    if !actions.is_empty()
        || node.read(&record)?.as_deref() != Some(digest.as_bytes())
        || !systemd::is_enabled_and_active(&node.host, "multi-user.target", &unit)?
    {
        actions.push(Action::ReloadService(ReloadService {
            starts: restarts || !is_active,
            unit,
            record,
            digest,
        }));
    }
    Ok(actions)
}

/// The unit's file goes last, because it shows a later run that there is something to remove.
fn remove(node: &Node, kind: ProxyKind) -> Result<Vec<Action>, ObserveError> {
    if !stat::exists(node.path(unit_path(kind)))? {
        return Ok(Vec::new());
    }
    let mut actions = vec![stop(kind)];
    for path in [record_path(kind), config_path(kind), unit_path(kind)] {
        actions.extend(removal(node, &path)?);
    }
    Ok(actions)
}

fn stop(kind: ProxyKind) -> Action {
    Action::SetService(SetService {
        unit: unit_name(kind),
        runs: false,
        at_boot: true,
    })
}

fn unit_name(kind: ProxyKind) -> String {
    format!("etcdha-{}.service", kind.program().as_str())
}

fn unit_path(kind: ProxyKind) -> PathBuf {
    Path::new("/etc/systemd/system").join(unit_name(kind))
}

fn config_path(kind: ProxyKind) -> PathBuf {
    Path::new(DIRECTORY).join(kind.file_name())
}

fn record_path(kind: ProxyKind) -> PathBuf {
    config_path(kind).with_extension("loaded")
}
