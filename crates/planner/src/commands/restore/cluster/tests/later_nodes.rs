//! What a restore does for nodes that have joined after the snapshot.

use super::*;

fn kubelets() -> Vec<ObservedKubelet> {
    let registrations = [
        ("m1", Registration::InSnapshot),
        ("m2", Registration::Missing(Vec::new())),
        ("w1", Registration::Missing(vec![(7, 1)])),
        ("w2", Registration::Unknown),
    ];
    let kubelet = |(name, registration): (&str, _)| ObservedKubelet {
        name: name.parse().unwrap(),
        node: format!("{name}.example.com"),
        registration,
        has_node_now: false,
    };
    registrations.map(kubelet).into()
}

const STEPS: [&str; 4] = [
    "m2 restart kubelet",
    "m2 wait for kubelet",
    "m2 mark it as a master",
    "w1 restart kubelet",
];

#[test]
fn the_plan_names_them_and_ends_with_the_restart_of_their_kubelets() {
    let request = request();
    let mut observed = observed(&request);
    observed.kubelets = kubelets();
    let planned = plan(&request, &observed).unwrap();
    assert!(step_lines(&planned).ends_with(&STEPS.map(String::from)));
    let notes = planned.plan.notes.join("\n");
    assert!(notes.contains("no Node for m2, w1."), "{notes}");
    assert!(notes.contains("no Node named w2,"), "{notes}");
    assert_eq!(planned.nodes.len(), 4);
}

#[test]
fn a_repeated_restore_restarts_only_those_that_still_have_no_node() {
    let request = request();
    let mut observed = after_verification(&request);
    observed.kubelets = kubelets();
    let planned = plan(&request, &observed).unwrap();
    assert!(step_lines(&planned).ends_with(&STEPS.map(String::from)));

    observed.kubelets[2].has_node_now = true;
    let lines = step_lines(&plan(&request, &observed).unwrap());
    assert_eq!(lines.last().unwrap(), STEPS[2]);
}

#[test]
fn a_node_outside_the_cluster_file_is_named_and_awaited() {
    let request = request();
    let mut observed = observed(&request);
    observed.later_nodes = vec!["w9".to_owned()];
    let planned = plan(&request, &observed).unwrap();
    let notes = planned.plan.notes.join("\n");
    assert!(
        notes.contains("no Node named w9, which the cluster file lacks"),
        "{notes}"
    );
    assert_eq!(planned.nodes, ["w9"]);
}
