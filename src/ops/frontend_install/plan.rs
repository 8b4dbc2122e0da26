//! Which files go where, in which order. Pure: facts in, plan or refusal out.

use std::path::Path;

use super::InstallRequest;
use super::observe::{ObservedNode, UNIT, UnitFacts, wanted};
use crate::frontend::hosts;
use crate::manifest::frontend_job;
use crate::model::{Frontend, Host, MemberSpec, Role, counted};
use crate::ops::Refusal;
use crate::ops::frontend::without_drained;
use crate::ops::frontend_files::{
    self, CONFIG_DIR, CONFIG_FILE, FrontendKind, HOSTS, NodeFile, NodeRequest, is_own, pod_path,
    unit_path,
};
use crate::pki::inspect;
use crate::plan::{
    Action, FileExpectation, Plan, RemoveFile, SetKernel, SetService, StartService, Step,
    StopService, WriteFile,
};

/// Plans what is missing, or refuses.
///
/// # Errors
/// A [`Refusal`]: `no-services`, `endpoint-port-differs`, `host-root-missing`, `hosts-share-root`, `no-apiserver-ca`,
/// `apiserver-ca-differs`, `front-end-file-foreign`, `hosts-name-taken`, `hosts-block-torn`.
pub fn plan(
    request: &InstallRequest,
    nodes: &[ObservedNode],
    ca: Option<&str>,
) -> Result<Plan, Refusal> {
    let frontend = request.spec.node_frontend();
    if frontend.services.is_empty() {
        let what = "The cluster file has no virtual address, or no control plane of its family.";
        let fix = format!("set frontend.vip, such as {}", crate::model::DEFAULT_VIP);
        return Err(Refusal::new("no-services", what, fix));
    }
    if let Some(refusal) = frontend_files::port_differs(&request.spec) {
        return Err(refusal);
    }
    let meant = wanted(request, nodes);
    roots_are_known(&meant)?;
    let ca = trusted(nodes, ca)?;
    let mut steps = Vec::new();
    let mut notes = Vec::new();
    for (node, member) in &meant {
        let role = Place::of(request, node, member);
        let one = OneNode {
            request,
            node,
            member,
            role,
            ca: &ca,
        };
        let before = steps.len();
        one.steps(&mut steps)?;
        one.notes(steps.len() > before, &mut notes);
    }
    let vips: Vec<_> = frontend.services.keys().map(ToString::to_string).collect();
    Ok(Plan {
        command: "frontend install".into(),
        hosts_at_once: false,
        headline: format!(
            "balance {} on {} of cluster {}, by {}",
            vips.join(" and "),
            counted(meant.len(), "node"),
            request.spec.name,
            request.kind.as_str()
        ),
        steps,
        checked: Vec::new(),
        notes,
    })
}

/// What a node is to the front end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Place {
    /// It balances.
    balances: bool,
    /// The control plane's name leads to its own apiserver.
    is_own: bool,
}

impl Place {
    /// A worker balances. A master that serves is led to itself; it balances only where the endpoint is the
    /// virtual address itself or has another port than the apiservers, or where it did before it joined.
    fn of(request: &InstallRequest, node: &ObservedNode, member: &MemberSpec) -> Self {
        let spec = &request.spec;
        let endpoint = spec.control_plane_endpoint().map(|it| it.host);
        let is_name = matches!(endpoint, Some(Host::Dns(_)));
        if !member.roles.contains(&Role::ControlPlane) {
            let balances = member.is_worker();
            return Self {
                balances,
                is_own: false,
            };
        }
        let is_own = is_own(spec, member, node.serves);
        let starters = [pod_path(), unit_path()];
        let did = starters.iter().any(|path| node.files.contains_key(path));
        Self {
            balances: !is_name || !is_own || did,
            is_own,
        }
    }
}

struct OneNode<'a> {
    request: &'a InstallRequest,
    node: &'a ObservedNode,
    member: &'a MemberSpec,
    role: Place,
    ca: &'a str,
}

impl OneNode<'_> {
    fn steps(&self, steps: &mut Vec<Step>) -> Result<(), Refusal> {
        if self.role.balances {
            let mut files = self.files()?;
            // What starts the loop comes last, behind the kernel and the name.
            let starter = files.pop();
            for file in &files {
                steps.extend(self.write(file)?);
            }
            steps.extend(self.kernel());
            if !self.name_waits() {
                steps.extend(self.name()?);
            }
            steps.extend(self.others_starter());
            let starter = starter.map(|file| self.write(&file)).transpose()?.flatten();
            let is_new = starter.is_some();
            if is_new {
                steps.extend(self.stop_for_change());
            }
            steps.extend(starter);
            if is_new || self.is_idle() || self.is_off() {
                steps.extend(self.start());
            }
        } else if self.role.is_own {
            steps.extend(self.name()?);
        }
        Ok(())
    }

    fn step(&self, action: Action) -> Step {
        Step {
            on: self.node.name.to_string(),
            action,
            voters: None,
        }
    }

    fn node_request(&self) -> NodeRequest<'_> {
        NodeRequest {
            spec: &self.request.spec,
            member: self.member,
            kind: self.request.kind,
            image: &self.request.image,
            binary: &self.request.binary,
            ca: self.ca,
            has_client: self.node.has_client,
            has_ip_vs: self.node.has_ip_vs,
        }
    }

    fn files(&self) -> Result<Vec<NodeFile>, Refusal> {
        frontend_files::files(&self.node_request()).map_err(|error| {
            let fix = "correct --image or --binary";
            Refusal::new("front-end-unrenderable", error.to_string(), fix)
        })
    }

    fn write(&self, file: &NodeFile) -> Result<Option<Step>, Refusal> {
        let found = self.node.files.get(&file.path);
        if found.is_some_and(|found| found.bytes == file.contents.as_bytes()) {
            return Ok(None);
        }
        let expect = match found {
            None => FileExpectation::Absent,
            Some(found) if is_ours(&file.path, &found.bytes) => FileExpectation::of(&found.bytes),
            Some(_) => return Err(self.foreign(&file.path)),
        };
        let mode = found.map_or(file.mode, |found| match file.path == Path::new(HOSTS) {
            true => found.mode,
            false => file.mode,
        });
        let action = Action::WriteFile(WriteFile {
            what: file.what.clone(),
            path: file.path.clone(),
            mode,
            contents: file.contents.clone(),
            expect,
            starts: None,
        });
        Ok(Some(self.step(action)))
    }

    fn foreign(&self, path: &Path) -> Refusal {
        let what = format!(
            "{}: {} was not written by etcdha",
            self.node.name,
            path.display()
        );
        let fix = "look at it, and move it away";
        Refusal::new("front-end-file-foreign", what, fix)
    }

    /// The kernel of this very host, unless a loop looks after it already.
    fn kernel(&self) -> Option<Step> {
        let here = self.node.here.as_ref()?;
        if here.missing == 0 || here.is_cared_for {
            return None;
        }
        let config = Path::new(CONFIG_DIR).join(CONFIG_FILE);
        let before = self.node.files.get(&config);
        let before = before.and_then(|found| String::from_utf8(found.bytes.clone()).ok());
        let readable = before.filter(|text| Frontend::parse(text).is_ok());
        let after = frontend_files::node_frontend(&self.node_request());
        let after = without_drained(after, &here.drains).render();
        Some(self.step(Action::SetKernel(SetKernel {
            before: readable,
            after: Some(after),
            gone: Vec::new(),
        })))
    }

    /// True where this host's kernel could be looked after, and is not: whoever was asked to start the unit did not.
    fn is_idle(&self) -> bool {
        let here = self.node.here.as_ref();
        here.is_some_and(|here| !here.is_cared_for)
    }

    /// True on another host that has joined and on which nothing balances yet: a name that led to the virtual address now would take
    /// the apiservers away from its kubelet. The next run sets it.
    fn name_waits(&self) -> bool {
        let starters = [pod_path(), unit_path()];
        let is_there = starters.iter().any(|it| self.node.files.contains_key(it));
        self.node.here.is_none() && self.node.has_joined && !is_there
    }

    fn name(&self) -> Result<Option<Step>, Refusal> {
        let names = frontend_files::names(&self.request.spec, self.member, self.role.is_own);
        let empty = Vec::new();
        let found = self.node.files.get(Path::new(HOSTS));
        let found = found.map_or(&empty, |found| &found.bytes);
        let torn = |error: hosts::HostsError| hosts_unusable(self.node, &error);
        if let Some(refusal) =
            frontend_files::taken(hosts::Part::Frontend, &self.node.name, found, &names)
                .map_err(torn)?
        {
            return Err(refusal);
        }
        if names.is_empty() && !self.node.files.contains_key(Path::new(HOSTS)) {
            return Ok(None);
        }
        let file = frontend_files::hosts(found, &names).map_err(torn)?;
        self.write(&file)
    }

    /// A pod where a unit is wanted, or the other way round: two loops would do the same work.
    fn others_starter(&self) -> Vec<Step> {
        let other = match self.request.kind {
            FrontendKind::Unit => pod_path(),
            FrontendKind::Pod | FrontendKind::PrivilegedPod => unit_path(),
        };
        let found = self.node.files.get(&other);
        let Some(found) = found.filter(|found| is_ours(&other, &found.bytes)) else {
            return Vec::new();
        };
        let stop = (other == unit_path()).then(|| stop_unit(self.node));
        let actions = stop.into_iter().chain([removal(&other, found)]);
        actions.map(|action| self.step(action)).collect()
    }

    /// What is known of the unit, where one is wanted and etcdha can start it itself.
    fn managed(&self) -> Option<UnitFacts> {
        let is_wanted = self.request.kind == FrontendKind::Unit;
        self.node.unit.filter(|unit| is_wanted && unit.has_program)
    }

    /// True where a run was killed before it had started the unit.
    fn is_off(&self) -> bool {
        self.managed().is_some_and(|unit| !unit.is_on)
    }

    /// The old loop goes on with the old flags until it is stopped. The kernel balances meanwhile.
    fn stop_for_change(&self) -> Option<Step> {
        let is_there = self.node.files.contains_key(&unit_path());
        self.managed().filter(|_| is_there)?;
        Some(self.step(set_unit(false)))
    }

    /// Where systemd can't be told, a person starts the unit.
    fn start(&self) -> Option<Step> {
        if self.request.kind != FrontendKind::Unit {
            return None;
        }
        if self.managed().is_some() {
            return Some(self.step(set_unit(true)));
        }
        let commands = [
            "systemctl daemon-reload",
            "systemctl enable --now etcdha-frontend",
        ];
        Some(self.step(Action::StartService(StartService {
            commands: commands.map(str::to_owned).into(),
        })))
    }

    fn notes(&self, changes: bool, notes: &mut Vec<String>) {
        let name = &self.node.name;
        if !changes {
            return;
        }
        if self.role.balances && self.name_waits() {
            notes.push(format!(
                "{name} is another host and has joined already: run this again when the loop runs there; until then the control \
                 plane's name stays as it is"
            ));
        } else if self.role.balances && !self.role.is_own && self.node.here.is_none() {
            notes.push(format!(
                "{name} is another host: its kernel is set up by the loop once it runs there; \
                 before kubeadm join: etcdha frontend once"
            ));
        }
        if self.role.is_own && !self.node.serves {
            notes.push(format!(
                "{name} has no apiserver yet: it is the one for kubeadm init"
            ));
        }
        let will_be_own = is_own(&self.request.spec, self.member, true) && !self.role.is_own;
        if self.role.balances && will_be_own {
            notes.push(format!(
                "{name} joins as a control plane: run this again when its apiserver runs, so that it uses its own"
            ));
        }
    }
}

/// True for a file that etcdha wrote, or that holds nothing of anybody's own making.
pub(super) fn is_ours(path: &Path, bytes: &[u8]) -> bool {
    let config = Path::new(CONFIG_DIR);
    if path == Path::new(HOSTS) || path == config.join("ca.crt") {
        return true;
    }
    if path == config.join(CONFIG_FILE) {
        return std::str::from_utf8(bytes).is_ok_and(Frontend::is_meant);
    }
    frontend_job::is_ours(bytes)
}

/// Starts the unit or ends it, now and with the node.
fn set_unit(runs: bool) -> Action {
    Action::SetService(SetService {
        unit: UNIT.to_owned(),
        runs,
        at_boot: true,
    })
}

/// What ends the unit. A person may do it when its file is gone already, which `systemctl disable` wants.
pub(super) fn stop_unit(node: &ObservedNode) -> Action {
    if node.unit.is_some() {
        return set_unit(false);
    }
    let commands = [
        "systemctl stop etcdha-frontend",
        "rm -f /etc/systemd/system/multi-user.target.wants/etcdha-frontend.service",
        "systemctl daemon-reload",
    ];
    Action::StopService(StopService {
        commands: commands.map(str::to_owned).into(),
    })
}

pub(super) fn removal(path: &Path, found: &super::FileFound) -> Action {
    let FileExpectation::Sha256 { hash } = FileExpectation::of(&found.bytes) else {
        unreachable!("contents have a hash");
    };
    Action::RemoveFile(RemoveFile {
        what: path.display().to_string(),
        path: path.to_owned(),
        mode: found.mode,
        sha256: hash,
    })
}

pub(super) fn hosts_unusable(node: &ObservedNode, error: &hosts::HostsError) -> Refusal {
    let what = format!("{}: {HOSTS}: {error}", node.name);
    Refusal::new("hosts-block-torn", what, "repair that line")
}

/// Every node has a root of its own, and it is there.
pub(super) fn roots_are_known(meant: &[(&ObservedNode, MemberSpec)]) -> Result<(), Refusal> {
    for (index, (node, member)) in meant.iter().enumerate() {
        if node.root.is_none() {
            let root = member.root().display();
            let what = format!("{}: there is no directory {root}", node.name);
            return Err(Refusal::new(
                "host-root-missing",
                what,
                "mount its root there",
            ));
        }
        let earlier = meant[..index]
            .iter()
            .find(|(other, _)| other.root == node.root);
        if let Some((other, _)) = earlier {
            let what = format!("{} and {} have one root directory", other.name, node.name);
            let fix = format!(
                "root: at each, or the one that is this host: --nodes {}",
                node.name
            );
            return Err(Refusal::new("hosts-share-root", what, fix));
        }
    }
    Ok(())
}

/// The CA that is named, or that of a control plane, or that of the nodes themselves.
fn trusted(nodes: &[ObservedNode], named: Option<&str>) -> Result<String, Refusal> {
    let masters = nodes.iter().filter(|node| node.serves);
    let (masters, all) = (
        masters.filter_map(|node| Some((&node.name, node.ca.as_ref()?))),
        nodes
            .iter()
            .filter_map(|node| Some((&node.name, node.ca.as_ref()?))),
    );
    let found: Vec<_> = masters.chain(all).collect();
    let ca = named.or_else(|| found.first().map(|(_, ca)| ca.as_str()));
    let Some(ca) = ca else {
        let what = "No node has /etc/kubernetes/pki/ca.crt, so probes could believe no apiserver.";
        let fix = "name the certificate of the cluster's CA: --ca FILE; its key is not needed";
        return Err(Refusal::new("no-apiserver-ca", what, fix));
    };
    if let Err(error) = inspect::first_certificate(ca.as_bytes()) {
        let what = format!("The apiservers' CA can't be read: {error}");
        return Err(Refusal::new(
            "no-apiserver-ca",
            what,
            "name another: --ca FILE",
        ));
    }
    if let Some((name, _)) = found.iter().find(|(_, other)| other.trim() != ca.trim()) {
        let what = format!(
            "{name} has another CA for apiservers: it is of another cluster, or one was renewed"
        );
        let fix = "put the same ca.crt on every node, or name the right one's file and move that node's away";
        return Err(Refusal::new("apiserver-ca-differs", what, fix));
    }
    Ok(ca.to_owned())
}
