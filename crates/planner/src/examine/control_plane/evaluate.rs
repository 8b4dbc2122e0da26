//! Finds what fails when a single master dies. Pure.

use std::collections::{BTreeMap, BTreeSet};

use etcdha_inventory::control_plane::{ConfigMap, ControlPlaneFacts, KUBELET_CONF, Master};
use etcdha_inventory::matching::endpoint_owner;
use etcdha_model::{
    ClusterSpec, Endpoint, Host, MemberSpec, NodeName, Topology, advice, counted, some_of,
};
use etcdha_pki::check::WARN_DAYS;

use super::behaviour;
use super::route::Route;
use crate::Request;
use crate::examine::status::{ClusterStatus, MemberRole};
use crate::findings::{Danger, Finding, FindingId, Fix};
use crate::request::{
    AddRequest, CertificateRequest, FrontEndRequest, RepointRequest, ServerSelection,
    WorkflowRequest,
};

/// Whether the control plane outlives any one master.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ControlPlaneStatus {
    /// The nodes that have an apiserver.
    pub masters: Vec<NodeName>,
    /// What fails when one of them dies.
    pub weaknesses: Vec<Finding>,
    /// What could not be checked, one line each.
    pub unchecked: Vec<String>,
    /// What makes the cluster unhealthy.
    pub problems: Vec<Finding>,
    /// What is worth knowing, and leaves it healthy.
    pub notes: Vec<Finding>,
    /// True if a probe had no result, so that asking again may give another answer.
    pub has_unanswered: bool,
}

impl ControlPlaneStatus {
    /// `None` if nothing speaks against it, but something could not be checked.
    pub fn tolerates_master_failure(&self) -> Option<bool> {
        let is_sound = self.weaknesses.is_empty();
        (!is_sound || self.unchecked.is_empty()).then_some(is_sound)
    }

    pub(super) fn add_weakness(&mut self, id: FindingId, message: String, fix: impl Into<Fix>) {
        self.weaknesses
            .push(Finding::new(id, message).with_fix(fix.into()));
    }

    /// Records a probe that had no result.
    pub(super) fn add_unanswered(&mut self, line: String) {
        self.unchecked.push(line);
        self.has_unanswered = true;
    }
}

/// What names a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Client<'a> {
    Kubeconfig(&'a str),
    ConfigMap(ConfigMap),
    /// A running kube-proxy that uses another server than its ConfigMap names.
    KubeProxy,
}

struct Evaluation<'a> {
    spec: &'a ClusterSpec,
    facts: &'a ControlPlaneFacts,
    /// The cluster file's endpoint, unless it is a master's own address.
    endpoint: Option<Endpoint>,
    status: ControlPlaneStatus,
}

/// Evaluates the facts together with the state of etcd.
pub fn evaluate(
    spec: &ClusterSpec,
    etcd: &ClusterStatus,
    facts: &ControlPlaneFacts,
) -> ControlPlaneStatus {
    let endpoint = spec.control_plane_endpoint();
    let mut evaluation = Evaluation {
        spec,
        facts,
        endpoint: endpoint.filter(|endpoint| endpoint_owner(spec, endpoint).is_none()),
        status: ControlPlaneStatus::default(),
    };
    evaluation.expiry();
    evaluation.returned_masters();
    evaluation.proxies();
    if let [only] = facts.masters.as_slice() {
        let message = format!("{} runs the only apiserver", only.name);
        evaluation.add(
            FindingId::SingleApiserver,
            message,
            match spec.topology {
                Topology::Stacked => {
                    Fix::request(WorkflowRequest::Apply).after("add masters to the cluster file")
                }
                Topology::External => Fix::action("add control plane nodes with kubeadm"),
            },
        );
        evaluation.note_undeclared_nodes();
        behaviour::judge_single_master(facts, &mut evaluation.status);
    } else {
        evaluation.status.unchecked.clone_from(&facts.unchecked);
        if let Some(names) = evaluation.undeclared_nodes() {
            let line = format!("Nodes that are not in the cluster file: {names}");
            evaluation.status.unchecked.push(line);
        }
        evaluation.quorum(etcd);
        evaluation.apiservers();
        evaluation.endpoint_address();
        let shared = evaluation.clients();
        evaluation.certificates(&shared);
        behaviour::judge(facts, &mut evaluation.status);
    }
    evaluation.finish()
}

impl Evaluation<'_> {
    fn add(&mut self, id: FindingId, message: String, fix: impl Into<Fix>) {
        self.status.add_weakness(id, message, fix);
    }

    fn finish(mut self) -> ControlPlaneStatus {
        let status = &mut self.status;
        status.masters = self
            .facts
            .masters
            .iter()
            .map(|master| master.name.clone())
            .collect();
        for name in &self.facts.unready_workers {
            let message = format!("the Node of {name} is NotReady");
            status.notes.push(
                Finding::new(FindingId::WorkerNotReady, message)
                    .on(name.as_str())
                    .with_fix_if(format!("to see why, on {name}"), "journalctl -u kubelet"),
            );
        }
        let mut drained = BTreeMap::<_, Vec<_>>::new();
        for (server, node) in &self.facts.drained {
            drained.entry(server).or_default().push(node.as_str());
        }
        for (server, nodes) in drained {
            let message = format!("somebody has drained {server} on {}", some_of(nodes));
            status
                .notes
                .push(Finding::new(FindingId::DrainedByHand, message));
        }
        for name in &self.facts.workers_without_node {
            let message =
                format!("{name} has joined the cluster but has no Node, so it runs no pod");
            let finding = Finding::new(FindingId::WorkerWithoutNode, message);
            status.problems.push(
                finding
                    .on(name.as_str())
                    .with_request(Request::repair_of(name)),
            );
        }
        // A cluster may depend on one master by choice. With such an endpoint it is meant not to.
        let is_weak = status.masters.len() > 1 && !status.weaknesses.is_empty();
        if let Some(endpoint) = self.endpoint.filter(|_| is_weak) {
            let message = format!(
                "the control plane has the endpoint {endpoint}, but does not outlive every master"
            );
            status
                .problems
                .push(Finding::new(FindingId::EndpointNotRedundant, message));
            for weakness in &mut status.weaknesses {
                weakness.danger = Danger::Warning;
            }
        }
        self.status
    }

    fn undeclared_nodes(&self) -> Option<String> {
        let nodes = &self.facts.undeclared_nodes;
        (!nodes.is_empty()).then(|| some_of(nodes.iter().map(|node| node.name.as_str())))
    }

    /// With one master, other Nodes don't change the answer. But nothing on them is checked, so an
    /// expired certificate there would go unnoticed.
    fn note_undeclared_nodes(&mut self) {
        let Some(names) = self.undeclared_nodes() else {
            return;
        };
        let mut message =
            format!("these Nodes are not in the cluster file, so they were not checked: {names}");
        let mut danger = Danger::Notice;
        let mut nodes = self.facts.undeclared_nodes.iter();
        if let Some(unready) = nodes.find(|node| !node.is_ready) {
            message += &format!("; {} is not ready", unready.name);
            danger = Danger::Warning;
        }
        let fix = "add each under members:, with its address, ssh: and roles: [worker]";
        let finding = Finding::new(FindingId::NodeNotInFile, message).with_danger(danger);
        self.status.notes.push(finding.with_fix(fix));
    }

    fn returned_masters(&mut self) {
        for name in &self.facts.returned_masters {
            let message = format!(
                "{name} has left the cluster, but its apiserver or its etcd runs, and the nodes \
                 would trust it"
            );
            let fix =
                format!("switch {name} off; or, to delete its data, on {name}: kubeadm reset");
            let finding = Finding::new(FindingId::FormerMasterServes, message);
            self.status.problems.push(finding.with_fix(fix));
        }
    }

    fn proxies(&mut self) {
        for (name, units) in &self.facts.stopped_proxies {
            let message = format!(
                "{name} can't serve clients outside the cluster, because it does not run {}",
                units.join(" and ")
            );
            let finding = Finding::new(FindingId::ProxyStopped, message);
            self.status
                .problems
                .push(finding.with_request(WorkflowRequest::Apply));
        }
    }

    fn expiry(&mut self) {
        for master in &self.facts.masters {
            let days_left = master.certificate.as_ref().map(|served| served.days_left);
            let (id, when) = match days_left {
                Some(days @ ..0) => (
                    FindingId::ApiserverCertificateExpired,
                    format!("expired {} ago", counted(days.saturating_neg(), "day")),
                ),
                Some(days @ ..WARN_DAYS) => (
                    FindingId::ApiserverCertificateExpires,
                    format!("expires in {}", counted(days, "day")),
                ),
                _ => continue,
            };
            let message = format!("the apiserver's certificate on {} {when}", master.name);
            let renewal = Request::Certificates(CertificateRequest::RENEW_ALL);
            let finding = Finding::new(id, message).with_request(renewal);
            self.status.problems.push(finding);
        }
    }

    fn quorum(&mut self, etcd: &ClusterStatus) {
        let votes = |master: &&Master| {
            let member = self.spec.member(&master.name).map(MemberSpec::etcd_name);
            etcd.members.iter().any(|row| {
                let is_voting = row.role != MemberRole::Learner && row.unhealthy_reason.is_none();
                is_voting && Some(row.name.as_str()) == member
            })
        };
        let voters = self.facts.masters.iter().filter(votes);
        let voters: Vec<_> = voters.map(|voter| voter.name.as_str()).collect();
        if etcd.tolerates == 0 && !voters.is_empty() {
            let message = format!("etcd has no quorum without {}", voters.join(" or "));
            let fix = if etcd
                .members
                .iter()
                .any(|row| row.unhealthy_reason.is_some())
            {
                Fix::action("bring back or replace the members that are down")
            } else {
                Fix::request(Request::Add(AddRequest::new(Vec::new())))
                    .after("list three members in the cluster file")
            };
            self.add(FindingId::EtcdQuorum, message, fix);
        }
    }

    fn endpoint_address(&mut self) {
        if let Some((name, address)) = &self.facts.only_holder {
            let message = format!(
                "only {name} has the endpoint's address {address}, so the nodes would lose the API with {name}"
            );
            self.add(
                FindingId::NoEndpoint,
                message,
                "run keepalived or kube-vip on the other masters too",
            );
        }
    }

    /// Another apiserver must be ready, and have an etcd server that is not on the dead master.
    fn apiservers(&mut self) {
        let masters = &self.facts.masters;
        for dead in masters.iter().filter(|master| master.is_ready) {
            let name = &dead.name;
            let others = || {
                masters
                    .iter()
                    .filter(|other| other.is_ready && other.name != *name)
            };
            let is_independent = |other: &Master| {
                let servers = other.etcd_servers.as_ref();
                servers.is_none_or(|all| all.iter().any(|server| server != name.as_str()))
            };
            if others().next().is_none() {
                let message = format!("only the apiserver of {name} is ready");
                self.add(
                    FindingId::SingleApiserver,
                    message,
                    Fix::action("repair the others"),
                );
            } else if !others().any(is_independent) {
                let message = format!("the other apiservers use only the etcd on {name}");
                let repoint = RepointRequest::new(ServerSelection::of(self.spec.topology));
                let finding = Finding::new(FindingId::ApiserverEtcd, message);
                self.status
                    .weaknesses
                    .push(finding.with_request(Request::Repoint(repoint)));
            }
        }
        if masters.iter().all(|master| !master.is_ready) {
            let message = "no apiserver is ready".to_owned();
            self.add(
                FindingId::SingleApiserver,
                message,
                Fix::action("repair them"),
            );
        }
    }

    /// Follows every client's server from each node. Returns the names and addresses by which
    /// clients may reach any master.
    fn clients(&mut self) -> BTreeSet<Host> {
        let facts = self.facts;
        let mut shared: BTreeSet<_> = self
            .endpoint
            .iter()
            .map(|endpoint| endpoint.host.clone())
            .collect();
        let mut groups = BTreeMap::<_, Vec<&str>>::new();
        for node in &facts.nodes {
            let has_joined = node
                .kubeconfigs
                .iter()
                .any(|(file, _)| *file == KUBELET_CONF);
            let files = node.kubeconfigs.iter();
            let files = files.map(|(file, server)| (Client::Kubeconfig(file), server));
            let maps = facts.config_maps.iter().filter(|_| has_joined);
            let maps =
                maps.filter_map(|(map, server)| Some((Client::ConfigMap(*map), server.as_ref()?)));
            let outdated = facts.proxy_servers().filter(|(name, server)| {
                let configured = (ConfigMap::KubeProxy, Some((*server).clone()));
                **name == node.name && !facts.config_maps.contains(&configured)
            });
            let outdated = outdated.map(|(_, server)| (Client::KubeProxy, server));
            for (client, server) in files.chain(maps).chain(outdated) {
                let route = Route::of(self.spec, node, server);
                shared.extend(route.is_shared().then(|| server.host.clone()));
                let client = match &route {
                    Route::Direct(to) | Route::Balanced(to) if to.len() > 1 => continue,
                    // What runs on a master may die with it.
                    Route::Direct(to) | Route::Balanced(to) if to.contains(&node.name) => continue,
                    Route::Direct(_) => Some(client),
                    // The fault is in the way to the server, whoever uses it.
                    _ => None,
                };
                let nodes = groups.entry((client, server, route)).or_default();
                nodes.extend(Some(node.name.as_str()).filter(|name| !nodes.contains(name)));
            }
        }
        let lacks_endpoint = facts
            .config_maps
            .contains(&(ConfigMap::KubeadmConfig, None));
        let names_master = groups.keys().any(|(client, ..)| client.is_some());
        if self.endpoint.is_none() && (lacks_endpoint || names_master) {
            let message = "the cluster has no endpoint that outlives a master".to_owned();
            let fix = match self.spec.topology {
                Topology::Stacked => WorkflowRequest::Apply.into(),
                Topology::External => Fix::action(
                    "set apiserver.controlPlaneEndpoint and frontend.vip in the cluster file",
                ),
            };
            self.add(FindingId::NoEndpoint, message, fix);
        }
        if lacks_endpoint {
            let message = "the ConfigMap kubeadm-config has no endpoint, so no master can join";
            self.add(
                FindingId::ConfigMap,
                message.to_owned(),
                WorkflowRequest::UploadConfig,
            );
        }
        for ((client, server, route), nodes) in groups {
            self.report(client, server, &route, &some_of(nodes));
        }
        shared
    }

    fn report(
        &mut self,
        client: Option<Client<'_>>,
        server: &Endpoint,
        route: &Route,
        nodes: &str,
    ) {
        let list = |masters: &BTreeSet<NodeName>| some_of(masters.iter().map(NodeName::as_str));
        match (route, client) {
            (Route::Direct(to), Some(client)) => {
                self.single_master(client, server, &list(to), nodes);
            }
            (Route::Balanced(to), _) => {
                let to = if to.is_empty() {
                    "no apiserver".to_owned()
                } else {
                    list(to) + " only"
                };
                let message = format!("the front end on {nodes} can use {to}");
                let fix = Fix::request(FrontEndRequest::INSTALL)
                    .or_else(advice!("if that does not help: {}", FrontEndRequest::Check));
                self.add(FindingId::FrontEnd, message, fix);
            }
            (Route::Broken(why), _) => {
                let message = format!("the front end on {nodes} does not work: {why}");
                self.add(FindingId::FrontEnd, message, FrontEndRequest::Check);
            }
            (Route::Unresolved, _) => {
                let message = format!("{} does not resolve on {nodes}", server.host);
                self.add(
                    FindingId::EndpointUnresolved,
                    message,
                    FrontEndRequest::INSTALL,
                );
            }
            (Route::Unmanaged, _) => self.status.unchecked.push(format!(
                "whether {server} outlives a master: on {nodes} it is not etcdha's front end"
            )),
            (Route::Direct(_) | Route::Unknown, _) => self.status.unchecked.push(format!(
                "where {server} leads on {nodes}: that needs ssh: in the cluster file"
            )),
        }
    }

    fn single_master(&mut self, client: Client<'_>, server: &Endpoint, master: &str, nodes: &str) {
        let url = self
            .endpoint
            .as_ref()
            .map_or("ENDPOINT".to_owned(), ToString::to_string);
        let set = format!("set its server to https://{url}");
        let (id, what, fix) = match client {
            Client::Kubeconfig(file) => {
                let fix = match file {
                    KUBELET_CONF => format!("{set}, and restart the kubelet"),
                    "admin.conf" => set,
                    _ => format!("{set}, and restart the pod that uses it"),
                };
                (
                    FindingId::Kubeconfig,
                    format!("/etc/kubernetes/{file} on {nodes}"),
                    Fix::action(fix),
                )
            }
            Client::ConfigMap(map) => {
                let fix = match map {
                    ConfigMap::KubeadmConfig => WorkflowRequest::UploadConfig.into(),
                    ConfigMap::ClusterInfo => Fix::action(set),
                    ConfigMap::KubeProxy => Fix::action(format!("{set}, and restart kube-proxy")),
                };
                (
                    FindingId::ConfigMap,
                    format!("the ConfigMap {}", map.name()),
                    fix,
                )
            }
            Client::KubeProxy => (
                FindingId::KubeProxy,
                format!("the server that the running kube-proxy on {nodes} uses"),
                Fix::action("kubectl -n kube-system rollout restart daemonset kube-proxy"),
            ),
        };
        // The server is the right one already, but its name leads to one master.
        let fix = if self.endpoint.as_ref() == Some(server) {
            advice!(
                "{}, or correct the name's address on {nodes}; then restart kube-proxy",
                FrontEndRequest::INSTALL
            )
        } else {
            fix
        };
        self.add(id, format!("{what} leads to {master} only ({server})"), fix);
    }

    fn certificates(&mut self, shared: &BTreeSet<Host>) {
        let masters = &self.facts.masters;
        for host in shared {
            let lacks = |master: &&Master| {
                master
                    .certificate
                    .iter()
                    .any(|served| served.lacks.contains(host))
            };
            let names: Vec<_> = masters
                .iter()
                .filter(lacks)
                .map(|master| master.name.as_str())
                .collect();
            if !names.is_empty() {
                let message = format!(
                    "the apiserver's certificate on {} lacks {host}",
                    some_of(names)
                );
                let fix = Fix::request(WorkflowRequest::UploadConfig)
                    .then("issue it again: kubeadm init phase certs apiserver");
                self.add(FindingId::ApiserverCertificate, message, fix);
            }
        }
        for master in masters.iter().filter(|master| master.is_ready) {
            let name = &master.name;
            if master.certificate.is_none() || master.etcd_servers.is_none() {
                let line =
                    format!("the certificate or the etcd servers of the apiserver on {name}");
                self.status.add_unanswered(line);
            }
        }
    }
}
