//! Tests of the diagnosis, from facts and on hosts that are directories.

use etcdha_host::files;
use etcdha_host::node::Node;

use super::evaluate::evaluate;
use super::*;
use crate::findings::Danger;

const MANIFESTS: [&str; 3] = [
    include_str!("../../../../../tests/data/control-plane/kube-apiserver.yaml"),
    include_str!("../../../../../tests/data/control-plane/kube-controller-manager.yaml"),
    include_str!("../../../../../tests/data/control-plane/kube-scheduler.yaml"),
];

const APISERVER: usize = 0;
const SCHEDULER: usize = 2;

fn healthy(name: &str) -> MasterPods {
    let pod = |component: Component| PodFacts {
        component,
        manifest: Manifest::Valid(component.manifest().into()),
        process: Process::Runs,
        logged: None,
        kubelet_logged: None,
    };
    MasterPods {
        name: name.parse().unwrap(),
        pods: Component::ALL.map(pod).into(),
        is_kubelet_stopped: false,
    }
}

fn exited(pod: usize, text: &str) -> MasterPods {
    let mut master = healthy("m1");
    master.pods[pod].process = Process::Absent;
    master.pods[pod].logged = Some(Reason {
        text: text.to_owned(),
        is_fatal: true,
    });
    master
}

fn verdicts(masters: &[MasterPods], are_all_seen: bool) -> Vec<(FindingId, Danger)> {
    let findings = evaluate(masters, are_all_seen);
    findings
        .iter()
        .map(|found| (found.id, found.danger))
        .collect()
}

#[test]
fn healthy_masters_have_no_finding() {
    assert_eq!(verdicts(&[healthy("m1"), healthy("m2")], true), []);
}

#[test]
fn a_pod_that_exits_is_critical_only_if_no_other_master_can_do_its_work() {
    let broken = || exited(SCHEDULER, "Error: unknown flag: --typo");
    let with = |danger| [(FindingId::ComponentExits, danger)];
    assert_eq!(verdicts(&[broken()], true), with(Danger::Critical));
    assert_eq!(
        verdicts(&[broken(), healthy("m2")], true),
        with(Danger::Warning)
    );
    // A master that could not be read may well have a scheduler.
    assert_eq!(verdicts(&[broken()], false), with(Danger::Warning));
    insta::assert_snapshot!(evaluate(&[broken()], true)[0], @"m1: kube-scheduler has exited with: Error: unknown flag: --typo; fix: on m1, correct that in /etc/kubernetes/manifests/kube-scheduler.yaml or in a file that it names");
}

#[test]
fn a_scheduler_that_has_lost_the_api_needs_no_correction() {
    let findings = evaluate(&[exited(SCHEDULER, "Leaderelection lost")], true);
    assert_eq!(
        (findings[0].danger, &findings[0].fix),
        (Danger::Notice, &None)
    );
}

#[test]
fn a_stopped_kubelet_is_named_once_and_before_an_old_error() {
    let mut master = exited(APISERVER, "Error: of last week");
    master.is_kubelet_stopped = true;
    master.pods[SCHEDULER].process = Process::Absent;
    let expected = [(FindingId::KubeletStopped, Danger::Critical)];
    assert_eq!(verdicts(&[master], true), expected);
}

#[test]
fn the_kubelets_reason_is_quoted_if_the_pod_has_never_started() {
    let mut master = healthy("m1");
    master.pods[APISERVER].process = Process::Absent;
    master.pods[APISERVER].kubelet_logged = Some("Error syncing pod: ErrImagePull".to_owned());
    let findings = evaluate(&[master], true);
    assert!(
        findings[0].message.ends_with("ErrImagePull"),
        "{findings:?}"
    );
}

#[test]
fn a_program_that_runs_as_a_service_needs_no_manifest() {
    let mut master = healthy("m1");
    master.pods[SCHEDULER].manifest = Manifest::Missing;
    let expected = [(FindingId::ManifestMissing, Danger::Critical)];
    assert_eq!(verdicts(std::slice::from_ref(&master), true), expected);
    master.pods[SCHEDULER].process = Process::RunsAsService;
    assert_eq!(verdicts(&[master], true), []);
}

/// Diagnoses a mounted host with these files below /etc/kubernetes.
fn on_host(contents: &[(&str, &str)]) -> Vec<String> {
    let root = tempfile::tempdir().unwrap();
    let directory = root.path().join("etc/kubernetes");
    std::fs::create_dir_all(directory.join("manifests")).unwrap();
    for (name, text) in contents {
        files::write_atomic(directory.join(name), text.as_bytes(), 0o600).unwrap();
    }
    let node = Node {
        name: "m1".parse().unwrap(),
        host: etcdha_host::Host::at(root.path()),
    };
    let findings = evaluate(&[observe::observe(&node, false).unwrap()], true);
    let describe = |found: Finding| format!("{} {}", found.id, found.program.unwrap());
    findings.into_iter().map(describe).collect()
}

#[test]
fn a_manifest_is_missed_only_on_a_host_that_has_been_a_master() {
    assert_eq!(on_host(&[("kubelet.conf", "")]), [""; 0]);
    let kubeconfigs = [("controller-manager.conf", ""), ("scheduler.conf", "")];
    assert_eq!(
        on_host(&kubeconfigs),
        Component::ALL.map(|component| format!("manifest-missing {}", component.name()))
    );
    let renamed = [
        ("manifests/a.yaml", MANIFESTS[0]),
        ("manifests/b.yaml", MANIFESTS[1]),
        ("manifests/c.yaml", MANIFESTS[2]),
    ];
    assert_eq!(on_host(&[&kubeconfigs[..], &renamed].concat()), [""; 0]);
    assert_eq!(on_host(&renamed[1..]), ["manifest-missing kube-apiserver"]);
}

#[test]
fn a_manifest_that_is_not_yaml_is_named_unless_it_is_only_a_copy() {
    let broken = MANIFESTS[0].replace("    - --", "\t- --");
    let file = ("manifests/kube-apiserver.yaml", broken.as_str());
    assert_eq!(on_host(&[file]), ["manifest-invalid kube-apiserver"]);
    for sound in ["manifests/api.yaml", "manifests/z.yaml"] {
        assert_eq!(on_host(&[file, (sound, MANIFESTS[0])]), [""; 0]);
    }
}
