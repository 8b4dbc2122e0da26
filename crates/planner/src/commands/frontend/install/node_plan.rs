//! Which files go to one node, and in which order.

use std::path::Path;

use etcdha_inventory::node_setup::{BINARY_ON_HOST, FrontEndHost, HostProgram, UnitFacts};
use etcdha_manifest::frontend::hosts;
use etcdha_model::request::FrontEndRequest;
use etcdha_model::{
    Frontend, Host, MemberSpec, Refusal, RefusalId, Role, file_text, without_drained,
};
use etcdha_steps::{
    Action, FileExpectation, SetKernel, StartService, Step, WaitFrontend, WriteFile,
};

use super::InstallRequest;
use super::actions::{at_path, hosts_unusable, is_ours, set_unit, stop_unit};
use super::deployment::Deployment;
use super::node_files::own_file;
use crate::frontend_files::{
    self, BINARY_IN_IMAGE, CONFIG_DIR, CONFIG_FILE, FrontendKind, HOSTS, NodeFile, NodeRequest,
    UNIT, is_first_master, is_hosts_file, pod_path, resolves_to_self, unit_path,
};

/// Longest wait for a unit to run, in seconds.
const UNIT_TIMEOUT: u64 = 30;

/// Longest wait for a pod to run: the kubelet may have to pull its image.
const POD_TIMEOUT: u64 = 180;

/// A node's role in the front end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct NodeRole {
    pub(super) balances: bool,
    /// The control plane's name resolves to its own apiserver.
    resolves_to_self: bool,
}

impl NodeRole {
    /// A worker balances. A master that serves uses its own apiserver. It balances only if the
    /// endpoint is the virtual address itself or has a different port from the apiservers, or if it
    /// balanced before it joined. The first master waits for `kubeadm init` only while there is no
    /// other apiserver; after a reset it joins like any other.
    pub(super) fn of(
        request: &InstallRequest,
        node: &FrontEndHost,
        member: &MemberSpec,
        all: &[FrontEndHost],
    ) -> Self {
        let spec = &request.spec;
        let endpoint = spec.control_plane_endpoint().map(|it| it.host);
        let is_name = matches!(endpoint, Some(Host::Dns(_)));
        if !member.roles.contains(&Role::ControlPlane) {
            let balances = member.is_worker();
            return Self {
                balances,
                resolves_to_self: false,
            };
        }
        let is_running = node.reaches_apiserver || all.iter().any(|other| other.serves);
        let bootstraps = (is_first_master(spec, member) && !is_running)
            || request.starting.contains(&member.name);
        let resolves_to_self = resolves_to_self(spec, member, node.serves || bootstraps);
        let controller_files = [pod_path(), unit_path(), frontend_files::config_path()];
        let was_installed = controller_files
            .iter()
            .any(|path| node.files.contains_key(path));
        Self {
            balances: !is_name || !resolves_to_self || was_installed,
            resolves_to_self,
        }
    }
}

pub(super) struct NodePlanner<'a> {
    pub(super) request: &'a InstallRequest,
    pub(super) node: &'a FrontEndHost,
    pub(super) member: &'a MemberSpec,
    pub(super) role: NodeRole,
    pub(super) deployment: Deployment,
    pub(super) ca: &'a str,
}

impl NodePlanner<'_> {
    pub(super) fn steps(&self, steps: &mut Vec<Step>) -> Result<(), Refusal> {
        if self.role.balances {
            let mut files = self.files()?;
            // The file that starts the controller comes last, after the kernel and the name.
            let controller_file = files.pop();
            for file in &files {
                steps.extend(self.write(file)?);
            }
            steps.extend(self.kernel());
            let mut name = if self.name_waits() {
                Vec::new()
            } else {
                self.name()?
            };
            if !self.name_needs_start() {
                steps.append(&mut name);
            }
            let controller_file = controller_file
                .map(|file| self.write(&file))
                .transpose()?
                .flatten();
            self.run(controller_file, name, steps);
        } else if self.role.resolves_to_self {
            steps.extend(self.name()?);
        }
        Ok(())
    }

    /// Installs and starts the controller. Once it runs, sets `name` and removes the old pod or
    /// unit.
    fn run(&self, controller_file: Option<Step>, name: Vec<Step>, steps: &mut Vec<Step>) {
        let program = self.program().and_then(HostProgram::step).cloned();
        let changes = controller_file.is_some() || program.is_some();
        if changes {
            steps.extend(self.stop_for_change());
        }
        steps.extend(program.map(|it| self.step(Action::InstallProgram(it))));
        steps.extend(controller_file);
        let starts = changes || self.is_idle() || self.is_off();
        if starts {
            steps.extend(self.start());
        }
        let mut afterwards = name;
        if !self.starts_unseen() {
            afterwards.extend(self.remove_old_controller());
        }
        if (starts && self.managed().is_some()) || (!afterwards.is_empty() && self.can_wait()) {
            steps.push(self.wait());
        }
        steps.extend(afterwards);
    }

    fn is_unit(&self) -> bool {
        self.deployment.kind == FrontendKind::Unit
    }

    fn binary(&self) -> &Path {
        let program = self.node.program.as_ref();
        program.map_or(Path::new(BINARY_ON_HOST), |(path, _)| path)
    }

    fn program(&self) -> Option<&HostProgram> {
        self.node.program.as_ref().map(|(_, program)| program)
    }

    /// Before a node has joined, its kubelet starts no pod, and nothing depends on the front end.
    fn can_wait(&self) -> bool {
        self.node.shows_processes && (self.is_unit() || self.node.has_joined)
    }

    /// True if this run can't see the new pod or unit start. Steps that depend on it are left until
    /// the operator runs the command again.
    fn starts_unseen(&self) -> bool {
        let starts_itself = !self.is_unit() || self.managed().is_some();
        let new = if self.is_unit() {
            unit_path()
        } else {
            pod_path()
        };
        let is_first_run = !self.node.files.contains_key(&new);
        let is_seen = starts_itself && self.node.shows_processes;
        self.program() == Some(&HostProgram::Missing) || (is_first_run && !is_seen)
    }

    fn wait(&self) -> Step {
        self.step(Action::WaitFrontend(if self.is_unit() {
            WaitFrontend {
                program: self.binary().to_owned(),
                unit: Some(format!("{UNIT}.service")),
                deadline_seconds: UNIT_TIMEOUT,
            }
        } else {
            WaitFrontend {
                program: BINARY_IN_IMAGE.into(),
                unit: None,
                deadline_seconds: POD_TIMEOUT,
            }
        }))
    }

    fn step(&self, action: Action) -> Step {
        Step::new(&self.node.name, action)
    }

    fn node_request(&self) -> NodeRequest<'_> {
        NodeRequest {
            spec: &self.request.spec,
            member: self.member,
            kind: self.deployment.kind,
            image: &self.deployment.image,
            binary: self.binary(),
            ca: self.ca,
            has_client: self.node.has_client,
            has_ip_vs: self.node.has_ip_vs,
            installed: own_file(self.node),
        }
    }

    fn files(&self) -> Result<Vec<NodeFile>, Refusal> {
        frontend_files::files(&self.node_request()).map_err(|error| {
            let fix = "correct --image or --binary";
            Refusal::new(RefusalId::FrontEndUnrenderable, error.to_string(), fix)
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
        let mode = found.map_or(file.mode, |found| {
            if is_hosts_file(&file.path) {
                found.mode
            } else {
                file.mode
            }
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
        let fix = "check it, and move it away";
        Refusal::new(RefusalId::FrontEndFileForeign, what, fix)
    }

    /// Returns a step that sets up this host's kernel, unless a controller already manages it.
    fn kernel(&self) -> Option<Step> {
        let kernel_facts = self.node.kernel.as_ref()?;
        if kernel_facts.missing == 0 || kernel_facts.has_controller {
            return None;
        }
        let config = Path::new(CONFIG_DIR).join(CONFIG_FILE);
        let before = self.node.files.get(&config);
        let before = before.map(|found| file_text(&found.bytes));
        let readable = before.filter(|text| Frontend::parse(text).is_ok());
        let after = frontend_files::node_frontend(&self.node_request());
        let after = without_drained(after, &kernel_facts.drains).render();
        Some(self.step(Action::SetKernel(SetKernel {
            before: readable,
            after: Some(after),
            gone: Vec::new(),
        })))
    }

    /// True if the node is this host and no controller runs: the operator was asked to start the
    /// unit and did not.
    fn is_idle(&self) -> bool {
        let kernel_facts = self.node.kernel.as_ref();
        kernel_facts.is_some_and(|kernel_facts| !kernel_facts.has_controller)
    }

    /// True on another host that has joined: if the name resolved to the virtual address before the
    /// front end runs, its kubelet would lose the apiservers.
    fn name_needs_start(&self) -> bool {
        self.node.kernel.is_none() && self.node.has_joined && !self.role.resolves_to_self
    }

    /// True if the name is left to the next run.
    fn name_waits(&self) -> bool {
        self.name_needs_start() && self.starts_unseen()
    }

    fn name(&self) -> Result<Vec<Step>, Refusal> {
        let names =
            frontend_files::names(&self.request.spec, self.member, self.role.resolves_to_self);
        let empty = Vec::new();
        let found = self.node.files.get(Path::new(HOSTS));
        let found = found.map_or(&empty, |found| &found.bytes);
        let broken_block = |error: hosts::HostsError| hosts_unusable(self.node, &error);
        let freed = |text: &[u8]| {
            if !self.request.may_take_name {
                return Ok(text.to_owned());
            }
            frontend_files::without_masters_lines(&self.request.spec, text, &names)
                .map_err(broken_block)
        };
        let found = &freed(found)?;
        if let Some(refusal) = frontend_files::name_conflict(
            hosts::BlockKind::Frontend,
            &self.node.name,
            found,
            &names,
        )
        .map_err(broken_block)?
        {
            return Err(refusal);
        }
        if names.is_empty() && !self.node.files.contains_key(Path::new(HOSTS)) {
            return Ok(Vec::new());
        }
        let file = frontend_files::hosts(found, &names).map_err(broken_block)?;
        let mut steps = Vec::from_iter(self.write(&file)?);
        for (path, template) in &self.node.files {
            if is_hosts_file(path) && *path != file.path {
                let file = frontend_files::hosts(&freed(&template.bytes)?, &names)
                    .map_err(broken_block)?;
                steps.extend(self.write(&at_path(file, path))?);
            }
        }
        Ok(steps)
    }

    /// Removes the pod if a unit is wanted, or vice versa: two controllers would do the same work.
    fn remove_old_controller(&self) -> Vec<Step> {
        let other = match self.deployment.kind {
            FrontendKind::Unit => pod_path(),
            FrontendKind::Pod | FrontendKind::PrivilegedPod => unit_path(),
        };
        let found = self.node.files.get(&other);
        let Some(found) = found.filter(|found| is_ours(&other, &found.bytes)) else {
            return Vec::new();
        };
        let stop = (other == unit_path()).then(|| stop_unit(self.node));
        let actions = stop.into_iter().chain([found.removal(&other)]);
        actions.map(|action| self.step(action)).collect()
    }

    /// The state of the unit, if one is wanted and etcdha can start it itself.
    fn managed(&self) -> Option<UnitFacts> {
        self.node.unit.filter(|_| self.is_unit())
    }

    /// True if a run was killed before it started the unit.
    fn is_off(&self) -> bool {
        self.managed().is_some_and(|unit| !unit.is_on)
    }

    /// The old controller keeps its old flags until it is stopped. The kernel keeps balancing
    /// meanwhile.
    fn stop_for_change(&self) -> Option<Step> {
        let exists = self.node.files.contains_key(&unit_path());
        self.managed().filter(|_| exists)?;
        Some(self.step(set_unit(false)))
    }

    /// Starts the unit, or asks the operator to if etcdha can't control systemd.
    fn start(&self) -> Option<Step> {
        if !self.is_unit() {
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

    /// True if nothing will balance on the node before it joins, unless the operator sets it up.
    fn needs_once(&self) -> bool {
        self.node.kernel.is_none() && !self.node.has_joined && self.managed().is_none()
    }

    pub(super) fn notes(&self, changes: bool, notes: &mut Vec<String>) {
        let name = &self.node.name;
        if self.starts_unseen() && !self.remove_old_controller().is_empty() {
            let kind = self.deployment.kind.as_str();
            notes.push(format!(
                "{name} keeps its old front end for now: once the {kind} runs there, run this \
                 again with --as {}",
                self.deployment.kind.flag_value()
            ));
        }
        let program = self.program().filter(|_| self.role.balances);
        let note = program.and_then(|program| program.note(self.binary()));
        notes.extend(note.map(|note| format!("{name}: {note}")));
        if !changes {
            return;
        }
        let has_name = || self.name().is_ok_and(|steps| steps.is_empty());
        if self.role.balances && self.name_waits() && !has_name() {
            notes.push(format!(
                "{name} has joined already: run this again when the front end runs there; until \
                 then the control plane's name stays as it is"
            ));
        } else if self.role.balances && !self.role.resolves_to_self && self.needs_once() {
            notes.push(format!(
                "{name} is another host: its kernel is set up by the front end once it runs \
                 there; before kubeadm join: {}",
                FrontEndRequest::Once
            ));
        }
        if self.role.resolves_to_self && !self.node.serves {
            notes.push(format!(
                "{name} has no apiserver yet: it is the one for kubeadm init"
            ));
        }
        let will_resolve_to_self =
            resolves_to_self(&self.request.spec, self.member, true) && !self.role.resolves_to_self;
        if self.role.balances && will_resolve_to_self {
            notes.push(format!(
                "{name} joins as a control plane: run this again when its apiserver runs, so that it uses its own"
            ));
        }
    }
}
