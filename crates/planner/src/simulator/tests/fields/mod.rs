//! Sets, changes and deletes every field of the cluster file on a running cluster, and compares what
//! `apply` does with `tests/examples/fields.yaml`. `drift.rs` asks `doctor` about each of these edits.

mod drift;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use etcdha_examples::fields::{Case, Expected, Kind, cases, fields_of_schema};
use etcdha_examples::{POD, add_apiservers, empty_setup, inventory, setup_of, templates, view};
use etcdha_inventory::node_setup::{FoundFile, MasterSettings, Server, ServerCertificate};
use etcdha_inventory::nodes::{ClusterNodes, Newcomers};
use etcdha_inventory::{EtcdSetup, Fact, HostFacts, Runs, StartFile};
use etcdha_manifest::kubeadm::UserConfig;
use etcdha_manifest::{ClusterState, EtcdService, render, render_unit};
use etcdha_model::systemd::{Service, ServiceFile, Specifiers};
use etcdha_model::{ClusterSpec, MemberSpec, ProxyMode, Refusal};
use etcdha_pki::inspect::CertificateFacts;
use etcdha_pki::{CertificateKind, LeafRequest, issue_leaf};
use etcdha_steps::{FileExpectation, Plan};
use serde_json::{Value, json};

use super::certificates::clusters::{ca, key, subject};
use crate::commands::apply::components::tests::stock_settings;
use crate::commands::apply::endpoint::shared_endpoint;
use crate::commands::apply::etcd_changes::{EtcdChange, upgrade_to};
use crate::commands::apply::inputs::{InputFiles, input_paths, parse_inputs};
use crate::commands::apply::order::{self, OrderRequest, Work};
use crate::commands::apply::tests::{join, request, stock};
use crate::commands::apply::{ApplyFacts, facts, fields, preflight, repair};
use crate::member_files::{pod_config, unit_config};
use crate::request::AddRequest;
use crate::{Options, Request, commands};

/// The files that every host has for its backup job.
const JOB_FILES: [&str; 7] = [
    "/ca", "/cert", "/key", "/a.pem", "/b.pem", "/a.ini", "/b.ini",
];

fn file_of(kind: Kind) -> Value {
    let count = if kind == Kind::SingleMaster { 1 } else { 3 };
    let member = |id| json!({"name": format!("m{id}"), "address": format!("10.0.0.1{id}")});
    let mut file = json!({
        "apiVersion": "etcdha.dev/v1alpha1",
        "kind": "Cluster",
        "name": "prod",
        "etcd": {"version": "3.5.16"},
        "members": Vec::from_iter((1..=count).map(member)),
    });
    if kind == Kind::ThreeMasters {
        file["apiserver"] = json!({"controlPlaneEndpoint": "api.prod.internal:6443"});
        file["frontend"] = json!({"vip": "169.254.247.1"});
    } else if kind == Kind::PlainEtcd {
        file["topology"] = "external".into();
    }
    file
}

fn parse(file: &Value) -> Result<ClusterSpec, String> {
    let checked = ClusterSpec::parse(&file.to_string());
    Ok(checked
        .map_err(|error| format!("{:?}", error.mistakes))?
        .spec)
}

fn service_file(path: &Path, text: String) -> ServiceFile {
    ServiceFile {
        path: path.to_owned(),
        mode: 0o600,
        text: text.into(),
    }
}

/// Gives a host the manifest or the unit that etcdha writes for its member.
fn install(spec: &ClusterSpec, member: &MemberSpec, host: &mut HostFacts) {
    let peer = |it: &MemberSpec| (it.etcd_name().to_owned(), spec.peer_url(it));
    let peers = spec.members.iter().map(peer).collect();
    let state = match spec.members.len() {
        1 => ClusterState::New,
        _ => ClusterState::Existing,
    };
    let (setup, text) = if spec.is_static_pod(member) {
        let text = render(&pod_config(spec, member, peers, state)).unwrap();
        (setup_of(&text), text)
    } else {
        let files = render_unit(&unit_config(spec, member, peers, state)).unwrap();
        let paths = &spec.etcd.service;
        let specifiers = Specifiers {
            unit: paths.unit.file_name().unwrap().display().to_string(),
            ..Specifiers::default()
        };
        let unit = service_file(&paths.unit, files.unit.clone());
        let mut service = Service::of_files(vec![unit], &specifiers);
        service
            .files
            .push(service_file(&paths.environment_file, files.environment));
        let service = EtcdService {
            service,
            config: None,
        };
        (
            EtcdSetup::of_service(paths.unit.clone(), service),
            files.unit,
        )
    };
    host.start_file = Fact::Known(StartFile {
        file: service_file(&setup.path, text),
        can_restart: true,
    });
    host.setup = Fact::Known(setup);
}

/// The files that the cases name. Their names end up in their contents.
fn input_files(spec: &ClusterSpec) -> InputFiles {
    let file = |path: &PathBuf| {
        let stem = path.file_stem().unwrap().display();
        let text = format!(
            "apiVersion: kubeadm.k8s.io/v1beta4\nkind: ClusterConfiguration\n\
             networking: {{dnsDomain: {stem}}}\n"
        );
        let bytes = text.into_bytes();
        (path.clone(), Ok(FoundFile { bytes, mode: 0o600 }))
    };
    input_paths(spec).map(file).collect()
}

fn nodes_of(spec: &ClusterSpec) -> ClusterNodes {
    let mut nodes = stock();
    let server = shared_endpoint(spec).map_or("10.0.0.11:6443".to_owned(), |it| it.to_string());
    nodes.nodes.truncate(spec.control_planes().count());
    for (node, member) in nodes.nodes.iter_mut().zip(&spec.members) {
        node.member = member.clone();
        join(node, &server, true);
    }
    for map in &mut nodes.config_maps {
        map.server = server.parse().unwrap();
    }
    nodes.newcomers = Newcomers::default();
    nodes.source = spec.members[0].name.clone();
    let mode = spec.kubernetes.proxy_mode.map_or("''", ProxyMode::as_str);
    nodes.kube_proxy.config_map["data"]["config.conf"] = format!("mode: {mode}").into();
    let (kubernetes, networking) = (&spec.kubernetes, &spec.networking);
    let domain = spec
        .kubeadm
        .config
        .as_ref()
        .and_then(|it| it.file_stem()?.to_str());
    let config = json!({
        "apiVersion": "kubeadm.k8s.io/v1beta4",
        "kubernetesVersion": kubernetes.version.as_ref().map_or("v1.34.3".to_owned(), ToString::to_string),
        "imageRepository": kubernetes.image_repository.as_deref().unwrap_or("registry.k8s.io"),
        "networking": {
            "serviceSubnet": networking.service_subnet.to_string(),
            "podSubnet": networking.pod_subnet.as_ref().map(ToString::to_string).unwrap_or_default(),
            "dnsDomain": domain.unwrap_or(&networking.dns_domain),
        },
        "etcd": {"local": {"dataDir": spec.etcd.data_dir}},
    });
    nodes.kubeadm.text = config.to_string();
    nodes
}

fn certificates(spec: &ClusterSpec, now: jiff::Timestamp) -> Vec<ServerCertificate> {
    let (authority, _) = ca("CA", now, 1000);
    let profile = templates()
        .config
        .profile_for(CertificateKind::Server)
        .unwrap();
    let mut all = Vec::new();
    for member in &spec.members {
        let request = LeafRequest {
            subject: subject(member.name.as_str()),
            sans: vec![member.address.to_string().parse().unwrap()],
            crl_url: None,
        };
        let issued = issue_leaf(&authority, &profile, &request, key().public_key(), now).unwrap();
        let found = CertificateFacts::from_der(&issued.der).unwrap();
        all.extend(
            [Server::Member, Server::Peer, Server::Apiserver].map(|server| ServerCertificate {
                node: member.name.clone(),
                server,
                cert_path: format!("/{server:?}.crt").into(),
                key_path: format!("/{server:?}.key").into(),
                found: Ok((found.clone(), FileExpectation::of(&issued.der))),
                authority: Fact::Known(authority.clone()),
            }),
        );
    }
    all
}

/// A running cluster, and what the manifests of its masters say.
#[derive(Clone)]
struct Cluster(ApplyFacts, Vec<MasterSettings>);

impl Cluster {
    /// Returns the cluster that was set up from a file, after `apply` has done the rest.
    fn of(file: &Value) -> Result<Self, String> {
        // Most cases start from the same file, and setting it up takes longer than their edits.
        static KNOWN: Mutex<BTreeMap<String, Cluster>> = Mutex::new(BTreeMap::new());
        if let Some(known) = KNOWN.lock().unwrap().get(&file.to_string()) {
            return Ok(known.clone());
        }
        let cluster = Self::set_up(file)?;
        KNOWN
            .lock()
            .unwrap()
            .insert(file.to_string(), cluster.clone());
        Ok(cluster)
    }

    fn set_up(file: &Value) -> Result<Self, String> {
        let spec = parse(file)?;
        let mut members = view(&Vec::from_iter(
            (1..).zip(&spec.members).map(|(id, _)| (id, true)),
        ));
        for (listed, member) in members.members.iter_mut().zip(&spec.members) {
            member.etcd_name().clone_into(&mut listed.info.name);
            listed.info.peer_urls = vec![spec.peer_url(member)];
            listed.info.client_urls = vec![spec.client_url(member)];
        }
        let mut inventory = inventory(&spec, members, POD);
        for (host, member) in inventory.hosts.iter_mut().zip(&spec.members) {
            install(&spec, member, host);
        }
        let nodes = nodes_of(&spec);
        let mut setup = empty_setup(&spec, &nodes);
        setup.certificates = Fact::Known(certificates(&spec, inventory.collected_at));
        let masters = Vec::from_iter(spec.control_planes().map(|master| MasterSettings {
            port: Some(spec.apiserver.port.to_string()),
            ..MasterSettings::of(master.name.clone(), b"", b"")
        }));
        for host in &mut setup.backup_jobs.known_mut().unwrap().hosts {
            host.existing = JOB_FILES.map(PathBuf::from).into();
            host.apiserver_tls = Some(["/ca", "/cert", "/key"].map(PathBuf::from));
        }
        if !nodes.nodes.is_empty() {
            setup.components = Fact::Known(stock_settings(&spec));
            add_apiservers(&mut inventory, nodes.nodes.len() as u64);
        }
        inventory.runs = Fact::Known(Runs::default());
        let nodes = Some(nodes).filter(|it| !it.nodes.is_empty());
        let observed = ApplyFacts {
            setup,
            ..ApplyFacts::new(inventory, nodes)
        };
        let mut cluster = Self(observed, masters);
        cluster.apply(file)?;
        Ok(cluster)
    }

    /// Runs `apply`, and returns how many steps it took, or why it refused. A second run must have
    /// nothing to do.
    fn apply(&mut self, file: &Value) -> Result<usize, String> {
        let spec = parse(file)?;
        let said = |it: Refusal| format!("{}; {}", it.what, it.fix);
        let mut after = self.clone();
        let mut run = || after.run(&spec, false).map(|plan| plan.steps.len());
        let first = run().map_err(said)?;
        match run().map_err(said) {
            Ok(0) => *self = after,
            second => panic!("the second run gives {second:?} for {file}"),
        }
        Ok(first)
    }

    fn check_fields(&self, kubeadm: &UserConfig, no_restart: bool) -> Result<Vec<String>, Refusal> {
        let Self(observed, masters) = self;
        fields::check(
            &observed.inventory,
            observed.nodes.as_ref(),
            masters,
            kubeadm,
            no_restart,
        )
    }

    /// Updates the facts that the collector derives from the cluster file.
    fn observe(&mut self, spec: &ClusterSpec) -> Result<(), Refusal> {
        let inventory = &mut self.0.inventory;
        inventory.declared = Some(spec.clone());
        inventory
            .operator
            .cluster_file
            .known_mut()
            .unwrap()
            .file
            .text = spec.render().into();
        for (host, member) in inventory.hosts.iter_mut().zip(&spec.members) {
            host.name = member.name.clone();
            // The operator installs the program of a service's new release.
            let program = spec.etcd.service.binary.display().to_string();
            host.programs = Fact::Known([(program, spec.etcd.version.clone())].into());
        }
        preflight::ensure_roles_fit(spec)?;
        let Some(nodes) = &mut self.0.nodes else {
            return Ok(());
        };
        for (node, member) in nodes.nodes.iter_mut().zip(&spec.members) {
            node.member = member.clone();
        }
        nodes.etcd_hosts = Vec::from_iter(spec.etcd_members().map(|it| (it.clone(), true)));
        nodes.kubeadm = facts::kubeadm(spec, &nodes.api, Some(&nodes.kubeadm.text))?;
        preflight::check(spec, nodes, &[]).map(drop)
    }

    /// Returns the plan that was carried out. `is_repair` runs it as `doctor --fix` does.
    fn run(&mut self, spec: &ClusterSpec, is_repair: bool) -> Result<Plan, Refusal> {
        self.observe(spec)?;
        let mut planning = request();
        planning.spec = spec.clone();
        planning.request.allows_pause = true;
        planning.request.inputs = parse_inputs(spec, &input_files(spec))?;
        if !is_repair {
            self.check_fields(&planning.request.inputs.kubeadm, false)?;
        } else if let Some(nodes) = &self.0.nodes {
            planning.request.repaired = Some(repair::broken_nodes(spec, nodes)?);
        }
        let options = Options {
            allow_quorum_risk: true,
            ..Options::default()
        };
        let ordering = OrderRequest {
            add: AddRequest::new(Vec::new()),
            is_new: false,
            may_upgrade: true,
            was_restarting: false,
            remove_again: Vec::new(),
        };
        let phases = if self.0.nodes.is_some() {
            order::of_apply(&ordering, &options, &self.0)?
        } else {
            let hosts = Vec::from_iter(spec.etcd_members().map(|it| (it.clone(), true)));
            order::of_etcd_only(&ordering, &options, &self.0.inventory, &hosts, &[])?
        };
        let mut whole = Plan::default();
        for work in phases
            .into_iter()
            .filter(|it| !is_repair || repair::needs(it))
        {
            let turns = |request: Request| commands::plan(&request, &options, &self.0.inventory);
            let plan = match work {
                Work::Nodes(stage) => stage.plan(&planning, &self.0),
                Work::Turns(EtcdChange::Release) => {
                    turns(Request::ChangeRelease(upgrade_to(&spec.etcd)))
                }
                Work::Turns(EtcdChange::Settings) => {
                    turns(Request::ApplySettings { names: Vec::new() })
                }
                other => panic!("{other:?}"),
            }?;
            self.0 = std::mem::take(&mut self.0).predict(&plan.steps);
            whole.append_phase(plan);
        }
        Ok(whole)
    }
}

/// Returns what went otherwise than the table says.
fn try_case(case: &Case, kind: Kind) -> Result<(), String> {
    let [expected, on_change] = case.expected(kind);
    if expected == Expected::NotSimulated {
        return Ok(());
    }
    let start = case.prepared(&file_of(kind));
    let [first, second] = [0, 1].map(|index| case.file_with(&start, Some(&case.values[index])));
    let mut cluster = Cluster::of(&start).map_err(|why| format!("at the start: {why}"))?;
    let judge = |when: &str, result: Result<usize, String>| {
        let is_deleted = when == "deleted";
        let expected = if when == "changed" {
            on_change
        } else {
            expected
        };
        match (&result, expected) {
            (Err(why), Expected::Refused | Expected::AlwaysRefused) if case.is_named_in(why) => {
                Ok(())
            }
            // The field is required, or stands for something that `apply` does not take away.
            (Err(why), _) if is_deleted && case.is_named_in(why) => Ok(()),
            (Ok(1..), Expected::Applied) | (Ok(0), Expected::NoEffect) => Ok(()),
            (Ok(0), _) if is_deleted => Ok(()),
            // The front end's file in cluster-info names the networks that the cluster file has.
            (Ok(1), Expected::Refused) if is_deleted && case.field.ends_with("Subnet") => Ok(()),
            _ => Err(format!("{when}: expected {expected:?}, found {result:?}")),
        }
    };
    judge("set", cluster.apply(&first))?;
    if expected == Expected::Refused {
        cluster = Cluster::of(&first).map_err(|why| format!("set from the start: {why}"))?;
    }
    judge("changed", cluster.apply(&second))?;
    if expected == Expected::AlwaysRefused {
        return Ok(());
    }
    judge("deleted", cluster.apply(&case.file_with(&start, None)))
}

fn try_all(kind: Kind) {
    let failed = |case: &Case| {
        let result = std::panic::catch_unwind(|| try_case(case, kind));
        let result = result.unwrap_or_else(|_| Err("see the panic above".to_owned()));
        Some(format!("{}: {}", case.field, result.err()?))
    };
    let failures = Vec::from_iter(cases().iter().filter_map(failed));
    assert!(failures.is_empty(), "{kind:?}:\n{}", failures.join("\n"));
}

#[test]
fn every_field_of_the_schema_has_a_case() {
    let listed = BTreeSet::from_iter(cases().into_iter().map(|case| case.field));
    let all = fields_of_schema();
    let odd = Vec::from_iter(all.symmetric_difference(&listed));
    assert!(
        odd.is_empty(),
        "tests/examples/fields.yaml and the schema differ in {odd:?}"
    );
}

#[test]
fn every_field_on_a_single_master() {
    try_all(Kind::SingleMaster);
}

#[test]
fn every_field_on_three_masters() {
    try_all(Kind::ThreeMasters);
}

#[test]
fn every_field_on_a_plain_etcd() {
    try_all(Kind::PlainEtcd);
}

#[test]
fn a_difference_is_only_postponed_without_restarts_and_explains_a_cluster_that_is_not_found() {
    let mut file = file_of(Kind::PlainEtcd);
    let mut cluster = Cluster::of(&file).unwrap();
    assert!(fields::why_not_found(&cluster.0.inventory, &cluster.1).is_none());
    file["etcd"]["clientPort"] = 2479.into();
    cluster.0.inventory.declared = parse(&file).ok();
    let what = "etcd.clientPort is 2479 in the cluster file, but m1 has https://10.0.0.11:2379";
    assert_eq!(
        fields::why_not_found(&cluster.0.inventory, &cluster.1)
            .unwrap()
            .what,
        what
    );
    let postponed = cluster
        .check_fields(&request().request.inputs.kubeadm, true)
        .unwrap();
    assert!(postponed[0].starts_with(what), "{postponed:?}");
}

#[test]
fn a_single_master_gets_its_names_in_the_configuration_of_kubeadm() {
    let mut file = file_of(Kind::SingleMaster);
    let mut cluster = Cluster::of(&file).unwrap();
    file["apiserver"]["certSANs"] = json!(["api.example.com"]);
    cluster.apply(&file).unwrap();
    assert!(
        cluster
            .0
            .nodes
            .as_ref()
            .unwrap()
            .kubeadm
            .text
            .contains("api.example.com")
    );
}
