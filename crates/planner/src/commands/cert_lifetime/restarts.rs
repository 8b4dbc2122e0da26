//! Restarts the programs that read a changed file only once, and waits until they work.

use etcdha_inventory::certificate_files::{
    APISERVER, CONTROLLER_MANAGER, CertificateFile, ETCD, KUBELET, SCHEDULER,
};
use etcdha_manifest::etcd_edit::FlagChanges;
use etcdha_model::{ApiserverUrl, Host, NodeName, Refusal, RefusalId, advice};
use etcdha_steps::{
    Action, ApiClient, RestartProgram, Step, WaitApi, WaitLease, in_batches, together,
};

use super::Stop;
use super::draft::Draft;
use crate::credentials::{ADMIN_CONF, kubeconfigs};
use crate::guards::next_start::ensure_restart_keeps_members;
use crate::request::Request;
use crate::rolling::{Apiserver, RollingCluster, controller_manager};

impl Draft<'_> {
    /// Takes a program from those that are due.
    fn restart(&mut self, node: &NodeName, name: &'static str, in_place: bool) -> Option<Action> {
        let program = self
            .observed
            .programs
            .get(&self.due.take(&(node.clone(), name))?)?;
        Some(Action::RestartProgram(RestartProgram {
            program: name.to_owned(),
            starter: program.starter.clone(),
            old: program.processes.clone(),
            in_place,
        }))
    }

    pub(super) fn is_due(&self, name: &str) -> bool {
        self.due.iter().any(|(_, program)| *program == name)
    }

    /// Members and apiservers in turn, and then the static pods that are not ours.
    pub(super) fn restart_servers(&mut self) -> Result<(), Stop> {
        self.restart_members_and_apiservers()?;
        let others = self.other_pod_restarts(|_| true, false);
        self.plan.steps.extend(others);
        Ok(())
    }

    /// One of them may hold the API's address, as kube-vip does, so they take turns.
    fn other_pod_restarts(
        &mut self,
        is_wanted: impl Fn(&NodeName) -> bool,
        in_place: bool,
    ) -> Vec<Step> {
        let mut steps = Vec::new();
        let pods = self.observed.stored.other_pods.keys();
        for (node, name) in pods.filter(|(node, _)| is_wanted(node)) {
            if let Some(restart) = self.restart(node, name, in_place) {
                tracing::info!(%node, pod = name, in_place, "a pod reads a changed file, and restarts");
                steps.push(Step::new(node, restart));
            }
        }
        steps
    }

    fn restart_members_and_apiservers(&mut self) -> Result<(), Stop> {
        let was_rolling = self.earlier_steps().iter().any(|step| {
            matches!(
                step.action,
                Action::SetDrained(_) | Action::WaitRestarted(_) | Action::WaitApiserver(_)
            )
        });
        if !self.is_due(ETCD) && !self.is_due(APISERVER) && !was_rolling {
            return Ok(());
        }
        let inventory = self.request.inventory;
        if inventory.etcd.is_not_collected() {
            return Err(Stop::NeedsMembers);
        }
        let observed = RollingCluster::of(inventory, &self.request.options)?;
        let mut rolling = observed.rolling()?;
        if self.is_due(ETCD) {
            self.ensure_no_former_member(&observed)?;
        }
        for member in observed.in_turn() {
            let name = &member.spec.name;
            if self.due.remove(&(name.clone(), ETCD)) {
                let edit = self.edits.remove(name).unwrap_or_default();
                let mut restart = member.restart(&observed.options, &edit)?;
                restart.with_apiserver = observed.surroundings.dependent_apiserver(name).is_some()
                    && member.host()?.setup.service.is_none()
                    && self.due.remove(&(name.clone(), APISERVER));
                rolling.restart(restart)?;
            }
        }
        for name in self
            .request
            .spec
            .control_planes()
            .map(|master| &master.name)
        {
            let Some(restart) = self.restart(name, APISERVER, false) else {
                continue;
            };
            let apiserver = observed
                .surroundings
                .apiserver(name)
                .filter(|apiserver| apiserver.is_ready);
            rolling.drained(apiserver, |rolling| {
                let wait = apiserver.map(|apiserver| Action::WaitApiserver(apiserver.wait.clone()));
                [restart]
                    .into_iter()
                    .chain(wait)
                    .chain(apiserver.and_then(Apiserver::after_restart))
                    .for_each(|action| rolling.push(name, action));
            })?;
        }
        self.plan.steps.append(&mut rolling.plan.steps);
        self.plan.notes.append(&mut rolling.plan.notes);
        Ok(())
    }

    /// Takes out the restarts that only protect a controller manager from a second outage of its
    /// apiserver (see [`controller_manager`]), for a plan that restarts it anyway.
    pub(super) fn drop_precautionary_restarts(&mut self) {
        let steps = &mut self.plan.steps;
        steps.retain(|step| step.action != controller_manager::restart());
    }

    /// Restarts all controller managers, and waits until they run and one of them leads. A successor
    /// has to wait for the leader's Lease to expire, so taking turns would gain nothing.
    pub(super) fn restart_controller_managers_together(&mut self) {
        let mut steps = Vec::new();
        for master in self.request.spec.control_planes() {
            self.due.insert((master.name.clone(), CONTROLLER_MANAGER));
            steps.extend(self.client_restarts(&master.name, &[CONTROLLER_MANAGER]));
        }
        self.plan.steps.extend(together(steps));
    }

    /// Lets each master's controller manager restart right after its apiserver, in a round that
    /// closely follows another one.
    pub(super) fn restart_controller_managers_in_turns(&mut self) {
        self.drop_precautionary_restarts();
        for step in std::mem::take(&mut self.plan.steps) {
            let restarted = match &step.action {
                Action::WaitApiserver(wait) => Some(wait.target.name.clone()),
                _ => None,
            };
            self.plan.steps.push(step);
            if let Some(node) = restarted {
                self.due.insert((node.clone(), CONTROLLER_MANAGER));
                let restart = self.restart(&node, CONTROLLER_MANAGER, false);
                self.plan
                    .steps
                    .extend(restart.map(|action| Step::new(&node, action)));
            }
        }
    }

    /// Refuses an etcd that is not a member. It gets no turn, so it would keep trusting the old CA.
    fn ensure_no_former_member(&self, cluster: &RollingCluster) -> Result<(), Refusal> {
        for (name, _) in self
            .observed
            .programs
            .keys()
            .filter(|(_, program)| *program == ETCD)
        {
            if cluster
                .members
                .iter()
                .all(|member| member.spec.name != *name)
            {
                return Err(Refusal::new(
                    RefusalId::UnknownMember,
                    format!("{name} has an etcd that is not a member of the cluster"),
                    advice!(
                        "if it is a former member, set its data aside: {}",
                        self.request.options.abandon_first(Request::remove(&name))
                    ),
                ));
            }
        }
        Ok(())
    }

    /// Restarts the API's clients. The kubelets come first, because their pods need a minute to read new
    /// tokens.
    pub(super) fn restart_clients(&mut self) {
        self.on_each_node(|draft, node| draft.client_restarts(node, &[KUBELET]));
        self.on_each_node(|draft, node| {
            let mut steps = draft.client_restarts(node, &[CONTROLLER_MANAGER, SCHEDULER]);
            steps.extend(draft.other_pod_restarts(|on| on == node, false));
            steps
        });
    }

    /// Adds steps master by master, and then for the other nodes in batches: a kubelet that restarts
    /// reports its pods as not ready for a moment.
    fn on_each_node(&mut self, steps_of: impl Fn(&mut Self, &NodeName) -> Vec<Step>) {
        let spec = self.request.spec;
        let mut others = Vec::new();
        for member in &spec.members {
            let steps = steps_of(self, &member.name);
            if spec.control_planes().any(|master| master == member) {
                self.plan.steps.extend(steps);
            } else {
                others.push(steps);
            }
        }
        self.plan.steps.extend(in_batches(others));
    }

    fn client_restarts(&mut self, node: &NodeName, programs: &[&'static str]) -> Vec<Step> {
        let (mut restarts, mut waits) = (Vec::new(), Vec::new());
        for name in programs {
            if let Some(restart) = self.restart(node, name, false) {
                restarts.push(restart);
                waits.extend(self.wait_for(node, name));
            }
        }
        let actions = restarts.into_iter().chain(waits);
        actions.map(|action| Step::new(node, action)).collect()
    }

    /// Everything on these nodes at once, for they serve nobody. A kubelet must run for its pods to
    /// be stopped, and its second restart ends their back-off.
    pub(super) fn revive(&mut self, nodes: &[NodeName]) -> Result<(), Refusal> {
        for node in nodes {
            let etcd = (node.clone(), ETCD);
            if self.observed.former_members.contains(node) {
                self.due.remove(&etcd);
            }
            if self.due.contains(&etcd)
                && let Some(program) = self.observed.programs.get(&etcd)
                && let Some(setup) = &program.setup
            {
                ensure_restart_keeps_members(node, setup, &FlagChanges::new())?;
            }
            self.due.insert((node.clone(), KUBELET));
            let kubelet = self.restart(node, KUBELET, true);
            let others = [ETCD, APISERVER, CONTROLLER_MANAGER, SCHEDULER]
                .map(|program| self.restart(node, program, true));
            let again = kubelet
                .clone()
                .filter(|_| others.iter().any(Option::is_some));
            for action in [kubelet].into_iter().chain(others).chain([again]).flatten() {
                self.push_parallel(node, action);
            }
        }
        let others = self.other_pod_restarts(|node| nodes.contains(node), true);
        self.plan.steps.extend(others);
        Ok(())
    }

    /// The apiserver of a master, if there is an administrator's kubeconfig for it.
    pub(super) fn api_of(&self, node: &NodeName) -> Option<ApiClient> {
        let spec = self.request.spec;
        self.observed.programs.get(&(node.clone(), APISERVER))?;
        // The master's own kubeconfig is renewed, whereas the operator's may have expired. So the
        // operator's is only offered if the master has none.
        let mut files = self.stored.on(node);
        let has_own = files.any(|file| file.path.as_os_str() == ADMIN_CONF);
        let of_operator = self.observed.kubeconfig.as_deref().filter(|_| !has_own);
        let credentials = kubeconfigs(of_operator, has_own.then_some(node)).next()?;
        Some(ApiClient {
            url: ApiserverUrl::https(Host::Ip(spec.member(node)?.address), spec.apiserver.port),
            credentials,
        })
    }

    /// The first such master, preferably one whose apiserver runs.
    pub(super) fn any_api(&self) -> Option<(NodeName, ApiClient)> {
        let masters = self
            .request
            .spec
            .control_planes()
            .filter_map(|master| Some((master.name.clone(), self.api_of(&master.name)?)));
        masters.min_by_key(|(node, _)| !self.observed.runs(node, APISERVER))
    }

    /// Returns the name of a host's Node, which is in the certificate of its kubelet.
    pub(super) fn node_name(&self, node: &NodeName) -> Option<String> {
        let certificates = self.stored.on(node).flat_map(CertificateFile::certificates);
        let mut parts = certificates.flat_map(|certificate| certificate.subject.text.split(','));
        parts
            .find_map(|part| part.trim().strip_prefix("CN=system:node:"))
            .map(str::to_owned)
    }

    /// The step that sees a program of Kubernetes work, if the node has that program.
    pub(super) fn wait_for(&self, node: &NodeName, name: &'static str) -> Option<Action> {
        let deadline_seconds = self.request.options.wait_seconds;
        self.observed.programs.get(&(node.clone(), name))?;
        if name == APISERVER {
            return Some(Action::WaitApi(WaitApi {
                api: self.api_of(node)?,
                deadline_seconds,
            }));
        }
        let node = match name {
            KUBELET => Some(self.node_name(node)?),
            _ => None,
        };
        Some(Action::WaitLease(WaitLease {
            api: self.any_api()?.1,
            program: name.to_owned(),
            node,
            deadline_seconds,
        }))
    }
}
