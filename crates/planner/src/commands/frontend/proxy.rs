//! Plans the proxies for clients outside the cluster: keepalived, with haproxy, nginx or IPVS.
//!
//! They run as units of their own, so the distribution's services and their files stay untouched.

use std::path::{Path, PathBuf};

use etcdha_inventory::node_setup::{ProxyHost, Services};
use etcdha_manifest::frontend::{
    SetupError, is_ours, proxy_config_path, proxy_unit_name, render_proxy_unit,
};
use etcdha_manifest::proxy_pod::ProxyProgram;
use etcdha_model::{
    ClusterSpec, MemberSpec, NodeName, OutsideProxy, Refusal, RefusalId, Role, Sha256, hex,
};
use etcdha_steps::{
    Action, FileExpectation, InstallService, PackageManager, ReloadService, SetService, Step,
    Target, VerifyOneOwner, WriteFile,
};

use crate::frontend_files::{ProxyKind, ProxyRequest, proxy_configuration};
use crate::guards::known::not_collected;

/// Longest wait for the hosts to agree on who has the address, in seconds.
const OWNER_TIMEOUT: u64 = 60;

/// In the order of their removal: the address goes before the proxy behind it.
pub const KINDS: [ProxyKind; 3] = [ProxyKind::Keepalived, ProxyKind::Haproxy, ProxyKind::Nginx];

/// Hosts that don't hear each other all take the address, and the API answers on each of them.
fn verify_owner(spec: &ClusterSpec, names: &[NodeName]) -> Option<Step> {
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

fn stop(kind: ProxyKind) -> Action {
    Action::SetService(SetService {
        unit: unit_name(kind),
        runs: false,
        at_boot: true,
        release: None,
    })
}

/// Returns the step that makes a running haproxy read its CA again. `digest` is what its record holds.
pub(crate) fn reload_haproxy(digest: &str) -> Action {
    Action::ReloadService(ReloadService {
        unit: unit_name(ProxyKind::Haproxy),
        starts: false,
        record: record_path(ProxyKind::Haproxy),
        digest: digest.to_owned(),
    })
}

pub fn unit_name(kind: ProxyKind) -> String {
    proxy_unit_name(kind.program())
}

pub fn unit_path(kind: ProxyKind) -> PathBuf {
    Path::new("/etc/systemd/system").join(unit_name(kind))
}

fn config_path(kind: ProxyKind) -> PathBuf {
    proxy_config_path(kind.program())
}

pub fn record_path(kind: ProxyKind) -> PathBuf {
    config_path(kind).with_extension("loaded")
}

/// What the hosts lack.
#[derive(Debug, Default)]
pub struct ProxyPlan {
    /// The steps that install programs, on all hosts at once.
    pub packages: Vec<Step>,
    /// The steps that configure and start them, one host after the other.
    pub services: Vec<Step>,
    pub notes: Vec<String>,
}

/// Returns the files that a proxy has on a host, in the order of their removal. The unit's file goes
/// last, because it shows a later run that there is something to remove.
pub fn files_of(kind: ProxyKind) -> [PathBuf; 3] {
    [record_path(kind), config_path(kind), unit_path(kind)]
}

/// Returns the paths of the proxies' programs, and of the package managers that can install them.
pub fn programs() -> impl Iterator<Item = PathBuf> {
    let proxies = KINDS.map(|kind| program_path(kind.program()));
    proxies
        .into_iter()
        .chain(PackageManager::ALL.map(manager_path))
}

pub fn program_path(program: ProxyProgram) -> PathBuf {
    Path::new("/usr/sbin").join(program.as_str())
}

fn manager_path(manager: PackageManager) -> PathBuf {
    Path::new("/usr/bin").join(manager.program())
}

/// Returns the boolean of SELinux that lets a program connect to an apiserver, or to the health port of
/// a proxy. The names are those of Fedora's policy, which RHEL and its relatives use.
pub fn boolean_of(program: ProxyProgram) -> &'static str {
    match program {
        ProxyProgram::Haproxy => "haproxy_connect_any",
        ProxyProgram::Nginx => "httpd_can_network_connect",
        ProxyProgram::Keepalived => "keepalived_connect_any",
    }
}

/// Returns true if the host has keepalived's unit.
pub fn is_installed(host: &ProxyHost) -> bool {
    has_unit(&host.services, ProxyKind::Keepalived)
}

fn has_unit(services: &Services, kind: ProxyKind) -> bool {
    services.files.contains_key(&unit_path(kind))
}

/// Plans for these hosts. Without `frontend.proxy.program` nothing is removed, because the cluster file
/// may be outdated.
///
/// # Errors
/// A host can't get a program or a file, or SELinux would block the proxy.
pub fn plan(spec: &ClusterSpec, hosts: &[ProxyHost]) -> Result<ProxyPlan, Refusal> {
    let mut plan = ProxyPlan::default();
    let Some(program) = spec.frontend.proxy.program else {
        for host in hosts.iter().filter(|host| is_installed(host)) {
            plan.notes.push(format!(
                "{} has a proxy that the cluster file lacks; it stays.",
                host.name
            ));
        }
        return Ok(plan);
    };
    let wanted: &[ProxyKind] = match program {
        OutsideProxy::Haproxy => &[ProxyKind::Haproxy, ProxyKind::Keepalived],
        OutsideProxy::Nginx => &[ProxyKind::Nginx, ProxyKind::Keepalived],
        OutsideProxy::Lvs => &[ProxyKind::Keepalived],
    };
    let declared = spec.proxy_nodes();
    for host in hosts {
        let actions = match declared.iter().find(|member| member.name == host.name) {
            Some(member) => {
                let actions = installation(spec, member, host, wanted)?;
                for kind in wanted {
                    let package = package(host, kind.program())?;
                    plan.packages
                        .extend(package.map(|it| Step::new(&host.name, it).independent()));
                }
                actions
            }
            None => removal(&host.services),
        };
        plan.services
            .extend(actions.into_iter().map(|it| Step::new(&host.name, it)));
    }
    if !plan.services.is_empty() {
        let names = Vec::from_iter(hosts.iter().map(|host| host.name.clone()));
        plan.services.extend(verify_owner(spec, &names));
    }
    Ok(plan)
}

/// Refuses what would keep the proxies from working. `sees_address` is a node from which something
/// answers at their address already.
///
/// # Errors
/// A host is unfit, or the address is taken.
pub fn check(
    spec: &ClusterSpec,
    hosts: &[ProxyHost],
    sees_address: Option<&NodeName>,
) -> Result<(), Refusal> {
    let proxy = &spec.frontend.proxy;
    let Some(outside) = proxy.outside().filter(|_| proxy.program.is_some()) else {
        return Ok(());
    };
    for member in spec.proxy_nodes() {
        let name = &member.name;
        if !member.is_worker() && !member.roles.contains(&Role::ControlPlane) {
            let what = format!("{name} runs only etcd, and lacks the CA that a proxy needs");
            let fix = "name masters or workers under frontend.proxy.nodes";
            return Err(Refusal::new(RefusalId::NotAProxyNode, what, fix));
        }
        let Some(host) = hosts.iter().find(|host| host.name == *name) else {
            continue;
        };
        if proxy.program == Some(OutsideProxy::Lvs) && host.has_ip_vs == Some(false) {
            let what = format!("the kernel of {name} has no module ip_vs");
            return Err(Refusal::new(
                RefusalId::HostUnfit,
                what,
                "install it, or use haproxy",
            ));
        }
        if !host.has_interface {
            let interface = proxy.interface.as_deref().unwrap_or_default();
            let what = format!("{name} has no interface {interface}");
            return Err(Refusal::new(
                RefusalId::NoInterface,
                what,
                "correct frontend.proxy.interface",
            ));
        }
    }
    match sees_address {
        Some(from) => {
            let what = format!(
                "a host has the address {}, as seen from {from}",
                outside.ip()
            );
            Err(Refusal::new(
                RefusalId::VipInUse,
                what,
                "choose another frontend.proxy.address",
            ))
        }
        None => Ok(()),
    }
}

/// Returns the steps that stop and remove a node's proxies.
pub fn removal(services: &Services) -> Vec<Action> {
    KINDS
        .into_iter()
        .flat_map(|kind| remove(services, kind))
        .collect()
}

fn remove(services: &Services, kind: ProxyKind) -> Vec<Action> {
    if !has_unit(services, kind) {
        return Vec::new();
    }
    let mut actions = vec![stop(kind)];
    actions.extend(
        files_of(kind)
            .iter()
            .filter_map(|path| services.removal(path)),
    );
    actions
}

fn installation(
    spec: &ClusterSpec,
    member: &MemberSpec,
    host: &ProxyHost,
    wanted: &[ProxyKind],
) -> Result<Vec<Action>, Refusal> {
    let services = &host.services;
    let unwanted = KINDS.into_iter().filter(|kind| !wanted.contains(kind));
    let mut actions = Vec::from_iter(unwanted.flat_map(|kind| remove(services, kind)));
    let program = services.program.as_ref();
    let (binary, found) =
        program.ok_or_else(|| not_collected(format_args!("etcdha on {}", host.name)))?;
    found.ensure_installable(&host.name, binary)?;
    actions.extend(found.step().cloned().map(Action::InstallProgram));
    ensure_selinux_allows(host, wanted)?;
    for &kind in wanted {
        let request = ProxyRequest {
            spec,
            member,
            kind,
            image: None,
            binary,
            ca: None,
        };
        actions.extend(service(host, &request)?);
    }
    Ok(actions)
}

/// A proxy that is installed may owe its connections to the operator's own policy, so only new ones count.
fn ensure_selinux_allows(host: &ProxyHost, wanted: &[ProxyKind]) -> Result<(), Refusal> {
    let new = wanted
        .iter()
        .filter(|kind| !has_unit(&host.services, **kind));
    let booleans = new.map(|kind| boolean_of(kind.program()));
    let off = Vec::from_iter(booleans.filter(|boolean| host.booleans_off.contains(boolean)));
    if off.is_empty() {
        return Ok(());
    }
    let name = &host.name;
    let what = format!(
        "{name}: SELinux is enforcing, and would block the proxy's connections; found off: {}",
        off.join(", ")
    );
    let fix = format!("on {name}: setsebool -P {}=1", off.join("=1 "));
    Err(Refusal::new(RefusalId::HostUnfit, what, fix))
}

fn package(host: &ProxyHost, program: ProxyProgram) -> Result<Option<Action>, Refusal> {
    if host.programs.contains(&program_path(program)) {
        return Ok(None);
    }
    let name = program.as_str();
    let mut managers = PackageManager::ALL.into_iter();
    let Some(manager) = managers.find(|manager| host.programs.contains(&manager_path(*manager)))
    else {
        let what = format!(
            "{} has no /usr/sbin/{name}, and neither apt-get nor dnf",
            host.name
        );
        return Err(Refusal::new(
            RefusalId::ProgramMissing,
            what,
            format!("install {name} there"),
        ));
    };
    let mut packages = vec![name.to_owned()];
    if program == ProxyProgram::Nginx {
        let module = match manager {
            PackageManager::AptGet => "libnginx-mod-stream",
            PackageManager::Dnf => "nginx-mod-stream",
        };
        packages.push(module.to_owned());
    }
    Ok(Some(Action::InstallService(InstallService {
        manager,
        packages,
    })))
}

fn service(host: &ProxyHost, request: &ProxyRequest<'_>) -> Result<Vec<Action>, Refusal> {
    let kind = request.kind;
    let services = &host.services;
    let refusal =
        |error: SetupError| Refusal::new(error.refusal_id(), error.to_string(), error.fix());
    let configuration = proxy_configuration(request).map_err(refusal)?;
    let proxy = &request.spec.frontend.proxy;
    let lvs = proxy
        .outside()
        .filter(|_| proxy.program == Some(OutsideProxy::Lvs));
    let unit = render_proxy_unit(kind.program(), &config_path(kind), lvs);
    let digest = hex(&Sha256::digest(format!("{unit}{configuration}").as_bytes()));
    let state = services.unit(&unit_name(kind));
    // A reload does not run a unit's commands again.
    let restarts = state.is_active && services.contents(&unit_path(kind)) != Some(unit.as_bytes());
    let mut actions = Vec::from_iter(restarts.then(|| stop(kind)));
    // haproxy's configuration may hold a password hash.
    actions.extend(write(host, config_path(kind), configuration, 0o600)?);
    actions.extend(write(host, unit_path(kind), unit, 0o644)?);
    let record = record_path(kind);
    let is_loaded = services.contents(&record) == Some(digest.as_bytes());
    if !actions.is_empty() || !is_loaded || !state.is_on() {
        actions.push(Action::ReloadService(ReloadService {
            starts: restarts || !state.is_active,
            unit: unit_name(kind),
            record,
            digest,
        }));
    }
    Ok(actions)
}

fn write(
    host: &ProxyHost,
    path: PathBuf,
    contents: String,
    mode: u32,
) -> Result<Option<Action>, Refusal> {
    let found = host.services.contents(&path);
    if found.is_some_and(|bytes| !is_ours(&String::from_utf8_lossy(bytes))) {
        let what = format!(
            "{}: {} was not written by etcdha",
            host.name,
            path.display()
        );
        return Err(Refusal::new(
            RefusalId::FrontEndFileForeign,
            what,
            "move it away",
        ));
    }
    if found == Some(contents.as_bytes()) {
        return Ok(None);
    }
    Ok(Some(Action::WriteFile(WriteFile {
        what: path.file_name().unwrap_or_default().display().to_string(),
        expect: found.map_or(FileExpectation::Absent, FileExpectation::of),
        path,
        mode,
        contents: contents.into(),
        starts: None,
    })))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_booleans_that_are_off_are_refused_with_the_command_that_sets_them() {
        let fix_for = |booleans_off: &[&'static str]| {
            let host = ProxyHost {
                name: "m1".parse().unwrap(),
                services: Services::default(),
                programs: [].into(),
                booleans_off: booleans_off.to_vec(),
                has_ip_vs: None,
                has_interface: true,
            };
            let checked =
                ensure_selinux_allows(&host, &[ProxyKind::Haproxy, ProxyKind::Keepalived]);
            checked.err().map(|refusal| refusal.fix)
        };
        assert_eq!(
            fix_for(&["haproxy_connect_any", "keepalived_connect_any"]).unwrap(),
            "on m1: setsebool -P haproxy_connect_any=1 keepalived_connect_any=1"
        );
        assert_eq!(fix_for(&["httpd_can_network_connect"]), None);
    }
}
