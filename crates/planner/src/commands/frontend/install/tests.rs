//! Plans of installing and removing, from facts alone.

use std::collections::BTreeMap;
use std::path::PathBuf;

use etcdha_inventory::node_setup::{
    BINARY_ON_HOST, FoundFile, FrontEndHost, HostProgram, KernelFacts, UnitFacts,
};
use etcdha_model::{ClusterSpec, Drains, Frontend, Refusal};
use etcdha_steps::{Action, InstallProgram, Plan};

use super::*;
use crate::frontend_files::HOSTS;

const CLUSTER: &str = "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: a\netcd: {version: 3.5.16}\n\
    apiserver: {controlPlaneEndpoint: 'api.example:6443'}\nfrontend: {vip: 169.254.247.1}\nmembers:\n\
    - {name: m1, address: 10.0.0.11, root: /m1}\n- {name: m2, address: 10.0.0.12, root: /m2}\n\
    - {name: m3, address: 10.0.0.13, root: /m3}\n\
    - {name: w1, address: 10.0.0.21, roles: [worker]}\n";
const CA: &str = include_str!("../../../../../../tests/data/pki/cfssl-ca.pem");

fn request() -> InstallRequest {
    InstallRequest::new(&ClusterSpec::parse(CLUSTER).unwrap().spec)
}

/// m1 serves, the others have nothing yet; w1 is this host.
fn nodes(request: &InstallRequest) -> Vec<FrontEndHost> {
    let members = request.spec.members.iter();
    let node = |member: &etcdha_model::MemberSpec| FrontEndHost {
        name: member.name.clone(),
        root: Some(member.root().to_owned()),
        files: BTreeMap::from([(PathBuf::from(HOSTS), found("127.0.0.1 localhost\n"))]),
        ca: (member.name.as_str() == "m1").then(|| CA.to_owned()),
        has_client: false,
        has_ip_vs: Some(true),
        serves: member.name.as_str() == "m1",
        reaches_apiserver: false,
        kubelet_server: None,
        has_joined: false,
        has_empty_dir: false,
        has_state: false,
        unit: None,
        program: None,
        shows_processes: true,
        kernel: member.is_worker().then_some(KernelFacts {
            missing: 5,
            has_controller: false,
            to_remove: Frontend::default(),
            drains: Drains::default(),
        }),
    };
    members.map(node).collect()
}

fn found(text: &str) -> FoundFile {
    FoundFile {
        bytes: text.as_bytes().to_vec(),
        mode: 0o644,
    }
}

fn shown(plan: &Plan) -> String {
    let steps = plan.steps.iter();
    let steps = steps.map(|step| format!("{} {}", step.on, step.action));
    let notes = plan.notes.iter().map(|note| format!("! {note}"));
    steps.chain(notes).collect::<Vec<_>>().join("\n")
}

#[test]
fn under_cloud_init_the_name_is_also_in_the_template_of_the_hosts_file() {
    let template = "/etc/cloud/templates/hosts.debian.tmpl";
    let generated = format!("# a.) make changes to the master file in {template}\n");
    let named = |text: &str| cloud_init_template(text.as_bytes());
    assert_eq!(named(&generated), Some(template.into()));
    assert_eq!(named("# /etc/cloud/templates/hosts.d/../../x.tmpl"), None);
    let request = request();
    let mut nodes = nodes(&request);
    nodes[3].files.insert(template.into(), found(&generated));
    apply(&plan(&request, &nodes, None).unwrap(), &mut nodes);
    let text = |nodes: &[FrontEndHost]| {
        String::from_utf8(nodes[3].files[&PathBuf::from(template)].bytes.clone()).unwrap()
    };
    assert!(text(&nodes).contains("169.254.247.1"), "{}", text(&nodes));
    apply(&plan_removal(&request, &nodes).unwrap(), &mut nodes);
    assert_eq!(text(&nodes), generated);
}

/// What the nodes are once the plan is applied.
fn apply(plan: &Plan, nodes: &mut [FrontEndHost]) {
    for step in &plan.steps {
        let node = nodes
            .iter_mut()
            .find(|node| node.name.as_str() == step.on.name());
        let node = node.unwrap();
        match &step.action {
            Action::WriteFile(file) => {
                node.files.insert(file.path.clone(), found(&file.contents));
            }
            Action::RemoveFile(file) => drop(node.files.remove(&file.path)),
            Action::SetKernel(_) => node.kernel.as_mut().unwrap().missing = 0,
            Action::SetService(set) => node.unit.as_mut().unwrap().is_on = set.runs,
            Action::InstallProgram(_) => node.program.as_mut().unwrap().1 = HostProgram::Present,
            Action::WaitFrontend(_)
            | Action::StartService(_)
            | Action::StopService(_)
            | Action::RemoveDir(_) => {}
            other => panic!("{other}"),
        }
    }
}

#[test]
fn names_resolve_to_a_working_address_before_the_controller_starts() {
    let request = request();
    let mut nodes = nodes(&request);
    let first = plan(&request, &nodes, None).unwrap();
    insta::assert_snapshot!(shown(&first));
    apply(&first, &mut nodes);
    let again = plan(&request, &nodes, None).unwrap();
    assert!(again.is_empty(), "{}", shown(&again));

    // m2 has joined: its name resolves to itself, and it keeps its front end.
    nodes[1].serves = true;
    nodes[1].ca = Some(CA.to_owned());
    let joined = plan(&request, &nodes, None).unwrap();
    assert_eq!(
        shown(&joined),
        "m2 write /etc/hosts (api.example is 10.0.0.12)"
    );

    // Another master: every node's file is rewritten, and nothing is restarted.
    let mut grown = request.clone();
    let mut m4 = grown.spec.members[2].clone();
    (m4.name, m4.address) = ("m4".parse().unwrap(), "10.0.0.14".parse().unwrap());
    m4.root = Some("/m4".into());
    grown.spec.members.push(m4);
    grown.nodes = vec!["w1".parse().unwrap()];
    let changed = plan(&grown, &nodes, None).unwrap();
    assert_eq!(shown(&changed), "w1 write frontend.yaml");
}

#[test]
fn the_first_master_waits_for_kubeadm_init_only_if_there_is_no_cluster() {
    let request = request();
    let mut nodes = nodes(&request);
    let m1_balances = |nodes: &[FrontEndHost]| {
        let steps = shown(&plan(&request, nodes, None).unwrap());
        let balances = steps.contains("m1 write frontend.yaml");
        let address = if balances {
            "169.254.247.1"
        } else {
            "10.0.0.11"
        };
        let name = format!("m1 write /etc/hosts (api.example is {address})");
        assert!(steps.contains(&name), "{steps}");
        balances
    };
    nodes[0].serves = false;
    assert!(!m1_balances(&nodes));
    nodes[0].reaches_apiserver = true;
    assert!(m1_balances(&nodes));
    (nodes[0].reaches_apiserver, nodes[1].serves) = (false, true);
    assert!(m1_balances(&nodes));
}

#[test]
fn a_removal_warns_of_kubelets_that_use_the_front_end() {
    let request = request();
    let mut nodes = nodes(&request);
    apply(&plan(&request, &nodes, None).unwrap(), &mut nodes);
    for (server, is_warned) in [
        ("api.example:6443", true),
        ("169.254.247.1:6443", true),
        ("10.0.0.11:6443", false),
        ("lb.example:6443", false),
    ] {
        nodes[3].kubelet_server = Some(server.parse().unwrap());
        let removal = shown(&plan_removal(&request, &nodes).unwrap());
        let warning = format!("The kubelet of w1 uses {server}");
        assert_eq!(removal.contains(&warning), is_warned, "{removal}");
    }
}

#[test]
fn removal_reverses_the_installation() {
    let request = request();
    let mut nodes = nodes(&request);
    let before: Vec<_> = nodes.iter().map(|node| node.files.clone()).collect();
    apply(&plan(&request, &nodes, None).unwrap(), &mut nodes);
    nodes[3].has_state = true;
    nodes[3].kernel = Some(KernelFacts {
        missing: 3,
        has_controller: true,
        to_remove: request.spec.node_frontend(),
        drains: Drains::default(),
    });
    let removal = plan_removal(&request, &nodes).unwrap();
    insta::assert_snapshot!(shown(&removal));
    apply(&removal, &mut nodes);
    let after: Vec<_> = nodes.iter().map(|node| node.files.clone()).collect();
    assert_eq!(after, before);
    nodes[3].has_state = false;
    let again = plan_removal(&request, &nodes).unwrap();
    assert!(again.is_empty(), "{}", shown(&again));
}

#[test]
fn a_unit_takes_the_pod_s_place_and_a_person_starts_it() {
    let mut request = request();
    request.nodes = vec!["w1".parse().unwrap()];
    let mut nodes = nodes(&request);
    apply(&plan(&request, &nodes, None).unwrap(), &mut nodes);
    request.kind = Some(FrontendKind::Unit);
    nodes[3].program = Some((BINARY_ON_HOST.into(), HostProgram::Missing));
    let first = plan(&request, &nodes, None).unwrap();
    insta::assert_snapshot!(shown(&first), @r"
    w1 write etcdha-frontend.service
    w1 start: systemctl daemon-reload && systemctl enable --now etcdha-frontend
    ! w1 keeps its old front end for now: once the unit runs there, run this again with --as systemd
    ! w1: /usr/local/bin/etcdha is missing: copy etcdha there before you start the unit
    ");
    apply(&first, &mut nodes);
    nodes[3].kernel.as_mut().unwrap().has_controller = true;
    assert!(plan(&request, &nodes, None).unwrap().is_empty());
    nodes[3].program = Some((BINARY_ON_HOST.into(), HostProgram::Present));
    insta::assert_snapshot!(shown(&plan(&request, &nodes, None).unwrap()), @r"
    w1 wait until the unit runs (≤ 30s)
    w1 remove /etc/kubernetes/manifests/etcdha-frontend.yaml
    ");
}

/// w1 has joined, is reached by ssh, and runs this kind of front end.
fn running(kind: FrontendKind, image: Option<&str>) -> (InstallRequest, Vec<FrontEndHost>) {
    let mut request = request();
    request.nodes = vec!["w1".parse().unwrap()];
    (request.kind, request.image) = (Some(kind), image.map(str::to_owned));
    let mut nodes = nodes(&request);
    (nodes[3].kernel, nodes[3].unit) = (None, Some(UnitFacts { is_on: false }));
    nodes[3].has_joined = true;
    apply(&plan(&request, &nodes, None).unwrap(), &mut nodes);
    (request.kind, request.image) = (None, None);
    (request, nodes)
}

#[test]
fn the_old_deployment_is_removed_only_after_the_new_one_runs() {
    let (mut request, mut nodes) = running(FrontendKind::PrivilegedPod, None);
    request.kind = Some(FrontendKind::Unit);
    let copy = HostProgram::Install(InstallProgram {
        path: BINARY_ON_HOST.into(),
        sha256: String::new(),
        replaces: None,
    });
    nodes[3].program = Some((BINARY_ON_HOST.into(), copy));
    let to_unit = plan(&request, &nodes, None).unwrap();
    insta::assert_snapshot!(shown(&to_unit), @r"
    w1 copy etcdha to /usr/local/bin/etcdha
    w1 write etcdha-frontend.service
    w1 enable and start etcdha-frontend.service
    w1 wait until the unit runs (≤ 30s)
    w1 remove /etc/kubernetes/manifests/etcdha-frontend.yaml
    ");

    // Killed while it waited, it waits again.
    let (mut killed, mut partial) = (nodes.clone(), to_unit.clone());
    let rest = partial.steps.split_off(3);
    apply(&partial, &mut killed);
    assert_eq!(plan(&request, &killed, None).unwrap().steps, rest);

    apply(&to_unit, &mut nodes);
    request.kind = Some(FrontendKind::PrivilegedPod);
    insta::assert_snapshot!(shown(&plan(&request, &nodes, None).unwrap()), @r"
    w1 write etcdha-frontend.yaml (static pod)
    w1 wait until the pod runs (≤ 3m)
    w1 stop and disable etcdha-frontend.service
    w1 remove /etc/systemd/system/etcdha-frontend.service
    ");
}

#[test]
fn without_flags_a_node_keeps_its_deployment_and_a_new_one_follows() {
    for kind in FrontendKind::ALL {
        let (mut request, nodes) = running(kind, Some("registry.example/etcdha:7"));
        let again = plan(&request, &nodes, None).unwrap();
        assert!(again.is_empty(), "{}", shown(&again));
        request.nodes = vec!["m2".parse().unwrap()];
        let new = plan(&request, &nodes, None).unwrap();
        assert!(
            new.headline.ends_with(&format!("by {}", kind.as_str())),
            "{}",
            new.headline
        );
    }
    // etcdha's own image follows its release.
    let (request, nodes) = running(FrontendKind::Pod, Some("localhost/etcdha:0.0.1"));
    let upgrade = shown(&plan(&request, &nodes, None).unwrap());
    assert_eq!(upgrade, "w1 write etcdha-frontend.yaml (static pod)");
}

#[test]
fn a_managed_unit_is_started_changed_and_removed() {
    let mut request = request();
    request.nodes = vec!["w1".parse().unwrap()];
    request.kind = Some(FrontendKind::Unit);
    let mut nodes = nodes(&request);
    nodes[3].kernel = None;
    nodes[3].unit = Some(UnitFacts { is_on: false });
    let first = plan(&request, &nodes, None).unwrap();
    // The wait comes after it.
    let last = |plan: &Plan| plan.steps[plan.steps.len() - 2].action.to_string();
    assert_eq!(last(&first), "enable and start etcdha-frontend.service");

    // Killed just before that, the run goes on with it.
    let mut killed = nodes.clone();
    let mut partial = first.clone();
    partial.steps.truncate(partial.steps.len() - 2);
    apply(&partial, &mut killed);
    let rest = plan(&request, &killed, None).unwrap();
    assert_eq!(
        shown(&rest).lines().next().unwrap(),
        "w1 enable and start etcdha-frontend.service"
    );
    apply(&first, &mut nodes);
    assert!(plan(&request, &nodes, None).unwrap().is_empty());

    nodes[3].program = Some(("/opt/etcdha".into(), HostProgram::Present));
    let changed = plan(&request, &nodes, None).unwrap();
    let mut killed = nodes.clone();
    let mut partial = changed.clone();
    partial.steps.truncate(partial.steps.len() - 2);
    apply(&partial, &mut killed);
    let rest = plan(&request, &killed, None).unwrap();
    assert_eq!(last(&rest), "enable and start etcdha-frontend.service");
    let changed = changed.steps.iter().map(|it| it.action.to_string());
    insta::assert_snapshot!(changed.collect::<Vec<_>>().join("\n"), @r"
    stop and disable etcdha-frontend.service
    write etcdha-frontend.service
    enable and start etcdha-frontend.service
    wait until the unit runs (≤ 30s)
    ");
    let removal = plan_removal(&request, &nodes).unwrap();
    let first = removal.steps.first().unwrap().action.to_string();
    assert_eq!(first, "stop and disable etcdha-frontend.service");
}

/// With haproxy on the masters, the virtual service has its own port, on which no apiserver
/// listens.
#[test]
fn a_name_with_another_port_than_the_apiservers_is_balanced_on_masters_too() {
    let mut request = request();
    request.spec.frontend.port = Some(8443);
    request.spec.apiserver.control_plane_endpoint = Some("api.example:8443".parse().unwrap());
    let mut nodes = nodes(&request);
    let first = plan(&request, &nodes, None).unwrap();
    let text = shown(&first);
    assert!(
        text.contains("m1 write /etc/hosts (api.example is 169.254.247.1)"),
        "{text}"
    );
    apply(&first, &mut nodes);
    let again = plan(&request, &nodes, None).unwrap();
    assert!(again.is_empty(), "{}", shown(&again));
}

#[test]
fn the_name_of_a_host_that_has_joined_waits_for_what_balances_it() {
    let mut request = request();
    request.kind = Some(FrontendKind::Pod);
    request.nodes = vec!["w1".parse().unwrap()];
    let mut nodes = nodes(&request);
    (nodes[3].kernel, nodes[3].has_joined) = (None, true);
    let name = "w1 write /etc/hosts (api.example is 169.254.247.1)";
    let by_ssh = shown(&plan(&request, &nodes, None).unwrap());
    let end = format!("w1 wait until the pod runs (≤ 3m)\n{name}");
    assert!(by_ssh.ends_with(&end), "{by_ssh}");

    // A mount shows no processes.
    nodes[3].shows_processes = false;
    let first = plan(&request, &nodes, None).unwrap();
    assert!(!shown(&first).contains("/etc/hosts"), "{}", shown(&first));
    assert!(
        shown(&first).contains("run this again"),
        "{}",
        shown(&first)
    );
    apply(&first, &mut nodes);
    let second = plan(&request, &nodes, None).unwrap();
    assert!(shown(&second).starts_with(name), "{}", shown(&second));
}

#[test]
fn an_endpoint_that_is_the_address_itself_is_balanced_everywhere() {
    let mut request = request();
    request.spec.apiserver.control_plane_endpoint = None;
    let nodes = nodes(&request);
    let shown = shown(&plan(&request, &nodes, None).unwrap());
    for name in ["m1", "m2", "m3", "w1"] {
        let pod = format!("{name} write etcdha-frontend.yaml (static pod)");
        assert!(shown.contains(&pod), "{shown}");
    }
    assert!(!shown.contains("/etc/hosts"), "{shown}");
}

#[test]
fn what_stands_in_the_way_is_refused() {
    type Change = fn(&mut InstallRequest, &mut Vec<FrontEndHost>);
    let cases: [(&str, Change); 9] = [
        ("no-services", |request, _| request.spec.frontend.vip = None),
        ("endpoint-port-differs", |request, _| {
            request.spec.frontend.port = Some(8443);
        }),
        ("host-root-missing", |_, nodes| nodes[3].root = None),
        ("hosts-share-root", |_, nodes| {
            nodes[1].root = nodes[0].root.clone();
        }),
        ("no-apiserver-ca", |_, nodes| nodes[0].ca = None),
        ("apiserver-ca-differs", |_, nodes| {
            nodes[3].ca = Some("another".into());
        }),
        ("front-end-file-foreign", |_, nodes| {
            let pod = "/etc/kubernetes/manifests/etcdha-frontend.yaml".into();
            nodes[3].files.insert(pod, found("kind: Pod\n"));
        }),
        ("hosts-name-taken", |_, nodes| {
            let text = "10.0.0.12 api.example\n";
            nodes[3].files.insert(HOSTS.into(), found(text));
        }),
        ("hosts-block-torn", |_, nodes| {
            let text = "# END etcdha frontend\n";
            nodes[3].files.insert(HOSTS.into(), found(text));
        }),
    ];
    for (id, change) in cases {
        let mut request = request();
        let mut nodes = nodes(&request);
        change(&mut request, &mut nodes);
        let refused: Refusal = plan(&request, &nodes, None).unwrap_err();
        assert_eq!(refused.id.as_str(), id, "{refused}");
    }
}

#[test]
fn a_node_keeps_its_weights_and_times_when_the_masters_change() {
    let mut request = request();
    let mut nodes = nodes(&request);
    apply(&plan(&request, &nodes, None).unwrap(), &mut nodes);
    let mut own = node_files::own_file(&nodes[3]).unwrap();
    own.drain *= 2;
    own.probe.interval *= 3;
    own.probe.timeout *= 2;
    (own.probe.fall, own.probe.path) = (5, "/livez".to_owned());
    let service = own.services.values_mut().next().unwrap();
    service.servers.first_entry().unwrap().get_mut().weight = 7;
    let path = crate::frontend_files::config_path();
    nodes[3].files.insert(path, found(&own.render()));
    let again = plan(&request, &nodes, None).unwrap();
    assert!(again.is_empty(), "{}", shown(&again));

    let moved = CLUSTER.replace("10.0.0.13", "10.0.0.14");
    request.spec = ClusterSpec::parse(&moved).unwrap().spec;
    apply(&plan(&request, &nodes, None).unwrap(), &mut nodes);
    let now = node_files::own_file(&nodes[3]).unwrap();
    let servers = now.services.values().flat_map(|service| &service.servers);
    let weights = servers.map(|(address, server)| format!("{} {}", address.ip(), server.weight));
    let expected = ["10.0.0.11 7", "10.0.0.12 1", "10.0.0.14 1"];
    assert_eq!(Vec::from_iter(weights), expected);
    assert_eq!((now.drain, now.probe), (own.drain, own.probe));
}

#[test]
fn only_a_pod_that_nobody_has_asked_for_gets_a_warning_about_its_image() {
    let warnings = |kind, image: Option<&str>| {
        let image = image.map(str::to_owned);
        let request = InstallRequest {
            kind,
            image,
            ..request()
        };
        let plan = plan(&request, &nodes(&request), None).unwrap();
        shown(&plan).matches("--as systemd needs no image").count()
    };
    assert_eq!(warnings(None, None), 1);
    assert_eq!(warnings(Some(FrontendKind::Pod), None), 0);
    assert_eq!(warnings(None, Some("registry.example/etcdha:7")), 0);
}

#[test]
fn the_first_installation_is_a_unit_if_etcdha_can_start_units_and_no_image_is_named() {
    let mut request = request();
    let mut nodes = nodes(&request);
    assert_eq!(kind_on(&request, &nodes[3], &nodes), FrontendKind::Pod);
    for node in &mut nodes {
        node.unit = Some(UnitFacts { is_on: false });
    }
    assert_eq!(kind_on(&request, &nodes[3], &nodes), FrontendKind::Unit);
    request.image = Some("registry.example/etcdha:7".to_owned());
    assert_eq!(kind_on(&request, &nodes[3], &nodes), FrontendKind::Pod);
}
