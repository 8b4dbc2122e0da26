use etcdha_steps::{
    ApiClient, Compact, CopyFromMaster, CredentialFiles, DeleteNode, DrainNode, JoinPart,
    KubeadmJoin, KubeadmReset, Kubelet, RestartProgram, SetServer, Starter, Target, WaitLease,
};

use super::*;
use crate::cli::output::{Output, strip_marks};

fn api() -> ApiClient {
    ApiClient {
        url: "https://10.0.0.11:6443".parse().unwrap(),
        credentials: CredentialFiles::Kubeconfig {
            on: "m1".into(),
            path: "/etc/kubernetes/admin.conf".into(),
        },
    }
}

fn phase(headline: &str, steps: impl IntoIterator<Item = Step>) -> Plan {
    Plan {
        headline: headline.to_owned(),
        steps: steps.into_iter().collect(),
        ..Plan::default()
    }
}

fn join(node: &str, part: JoinPart) -> Step {
    let join = KubeadmJoin {
        part,
        node: node.to_owned(),
        api: api(),
        server: api().url,
        config: String::new(),
        ignored_checks: Vec::new(),
        certificates_dir: "/etc/kubernetes/pki".into(),
        patches: etcdha_steps::Transient::default(),
        more_patches: None,
    };
    Step::new(node, Action::KubeadmJoin(Box::new(join)))
}

fn restart_kubelet(node: &str) -> Step {
    let set = SetServer {
        path: "/etc/kubernetes/kubelet.conf".into(),
        from: api().url,
        to: api().url,
        kubelet: Some(Kubelet {
            node: node.to_owned(),
            api: api(),
        }),
    };
    Step::new(node, Action::SetServer(Box::new(set)))
}

/// The phases by which a worker leaves.
fn departure(node: &str) -> [Plan; 2] {
    let drain = Action::DrainNode(DrainNode {
        name: node.to_owned(),
        url: api().url,
        kubeconfig: "/etc/kubernetes/admin.conf".into(),
        kubeconfig_on: None,
        deadline_seconds: 600,
        is_for_upgrade: false,
    });
    let reset = Action::KubeadmReset(KubeadmReset {
        certificates_dir: "/etc/kubernetes/pki".into(),
        cri_socket: None,
    });
    let delete = Action::DeleteNode(DeleteNode {
        api: api(),
        name: format!("{node}.example"),
        saves_labels: false,
    });
    [
        phase("drain a node", [Step::new("m1", drain)]),
        phase(
            "reset a node",
            [Step::new(node, reset), Step::new(node, delete)],
        ),
    ]
}

/// m2 becomes a master, and this many workers join, stay and leave.
fn change(workers: usize) -> Plan {
    let names = |prefix: &'static str| (1..=workers).map(move |number| format!("{prefix}{number}"));
    let mut plan = phase("make cluster prod agree with its file", []);
    let staying = names("w").chain(["m1".to_owned(), "m1".to_owned()]);
    let mut clients = phase(
        "let clients use the endpoint",
        staying.map(|name| restart_kubelet(&name)),
    );
    clients.add_detail("networking.podSubnet: 10.244.0.0/16");
    clients
        .notes
        .extend(names("w").map(|name| format!("{name}: its swap stays on.")));
    plan.append_phase(clients);
    let copy = Action::CopyFromMaster(CopyFromMaster {
        from: "m1".parse().unwrap(),
        paths: vec!["/pki/ca.key".into(), "/pki/sa.key".into()],
        directories: Vec::new(),
    });
    let joins = names("new").map(|name| join(&name, JoinPart::Node));
    let first = [Step::new("m2", copy), join("m2", JoinPart::Node)];
    plan.append_phase(phase("join the nodes", first.into_iter().chain(joins)));
    plan.append_phase(Plan {
        differences: vec!["m2 takes pods.".into()],
        ..phase("start the new control planes", [join("m2", JoinPart::Mark)])
    });
    for leaving in names("old").flat_map(|name| departure(&name)) {
        plan.append_phase(leaving);
    }
    plan.append_phase(Plan {
        phases: vec![PlanPhase {
            title: "restart etcd".into(),
            steps: 0..0,
            restarts: vec!["m1".parse().unwrap()],
            changes_release: false,
        }],
        ..Plan::default()
    });
    plan
}

fn text(plan: &Plan, detail: Detail) -> String {
    let output = Output::new(Format::Table, false, clap::ColorChoice::Never);
    strip_marks(&output.page(&PhasedPlanReport::new(plan, detail)))
}

/// Ignores how the text is wrapped and aligned.
fn assert_has(text: &str, parts: &[&str]) {
    let words = Vec::from_iter(text.split_whitespace()).join(" ");
    for part in parts {
        assert!(words.contains(part), "{part}:\n{text}");
    }
}

#[test]
fn the_summary_is_as_long_for_500_workers_as_for_5() {
    let summary = text(&change(500), Detail::Phases);
    assert_has(
        &summary,
        &[
            "- New workers: new1, new2, new3 and 497 more. - New masters: m2.",
            "- No longer in the cluster: old1, old2, old3 and 497 more. - m2 takes pods.",
            "drain a node 500 old1, old2, old3 and 497 more",
            "restart etcd later m1",
            "Restarts: the kubelet on w1, w2, w3 and 497 more; the kubelet on m1 (twice); etcd on m1.",
            "Can't be undone: joining m2, new1, new2 and 498 more; resetting old1,",
            "! w1: its swap stays on. The same holds for w2, w3, w4 and 496 more.",
        ],
    );
    assert!(!summary.contains("podSubnet"), "{summary}");
    assert!(summary.lines().count() <= 25, "{summary}");
    let short = text(&change(5), Detail::Phases);
    assert!(
        summary.lines().count() <= short.lines().count() + 1,
        "{short}"
    );
}

#[test]
fn the_full_plan_has_every_step_and_names_the_shared_files() {
    assert_has(
        &text(&change(1), Detail::Steps),
        &[
            "join the nodes 4 to 6 m2, new1",
            "6 kubeadm: join the cluster new1",
            "- networking.podSubnet: 10.244.0.0/16",
            "- Copied from m1 to m2: /pki/ca.key, /pki/sa.key",
        ],
    );
}

#[test]
fn losses_and_restarts_come_first_and_settings_have_both_values() {
    let mut plan = change(1);
    for (host, name, old, new) in [
        ("m1", "etcd --a", Some("1"), Some("2")),
        ("m1", "etcd --b", Some("1"), None),
        ("m2", "etcd --a", Some("1"), Some("2")),
        ("m3", "etcd --a", None, Some("2")),
    ] {
        let on = host.parse().unwrap();
        plan.settings
            .extend(etcdha_steps::SettingChange::between(&on, name, old, new));
    }
    let shown = text(&plan, Detail::Phases);
    assert!(
        shown
            .lines()
            .nth(1)
            .unwrap()
            .starts_with("Can't be undone:")
    );
    assert!(shown.find("Restarts:") < shown.find("- New workers"));
    let settings = "Settings: ~ etcd --a: 1 -> 2 (m1, m2) - etcd --b: 1 (m1) + etcd --a: 2 (m3)";
    assert_has(&shown, &[settings]);
}

#[test]
fn the_document_keeps_every_step_and_every_note() {
    let plan = change(2);
    let report = PhasedPlanReport::new(&plan, Detail::Phases);
    let document = serde_json::to_value(report.document()).unwrap();
    assert_eq!(
        document["steps"].as_array().unwrap().len(),
        plan.steps.len()
    );
    assert_eq!(document["notes"].as_array().unwrap().len(), 3);
    assert_eq!(
        document["warnings"],
        serde_json::json!(["w1: its swap stays on. The same holds for w2."])
    );
    assert_eq!(
        document["phases"][1],
        serde_json::json!({"title": "join the nodes", "steps": [5, 6, 7, 8]})
    );
}

#[test]
fn any_other_step_that_cannot_be_undone_is_named() {
    let compact = Action::Compact(Compact { revision: 7 });
    let expected = format!("{compact} (all)");
    let plan = phase("compact", [Step::new(Target::Cluster, compact)]);
    assert_eq!(Effects::of(&plan).irreversible, [expected]);
}

#[test]
fn a_postponed_restart_is_something_to_do() {
    let mut plan = phase("make cluster prod agree with its file", []);
    assert!(text(&plan, Detail::Phases).contains("Nothing to do."));
    plan.postponed
        .push("--no-restart postpones a restart.".into());
    let shown = text(&plan, Detail::Phases);
    assert!(!shown.contains("Nothing to do"), "{shown}");
    assert!(shown.contains("! --no-restart postpones"), "{shown}");
}

#[test]
fn a_restart_is_counted_once_and_under_one_name() {
    let restart = |program: &str| {
        let restart = RestartProgram {
            program: program.to_owned(),
            starter: Starter::Unit(program.to_owned()),
            old: vec![(1, 1)],
            in_place: false,
        };
        Step::new("m1", Action::RestartProgram(restart))
    };
    let wait = Action::WaitLease(WaitLease {
        api: api(),
        program: "kube-scheduler".to_owned(),
        node: None,
        deadline_seconds: 1,
    });
    let steps = [
        restart("kube-scheduler"),
        Step::new("m1", wait),
        restart("kubelet"),
    ];
    let mut plan = Plan::default();
    plan.append_phase(phase("restart", steps));
    assert_has(
        &text(&plan, Detail::Phases),
        &["Restarts: kube-scheduler on m1; the kubelet on m1."],
    );
}
