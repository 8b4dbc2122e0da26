use std::collections::BTreeMap;

use etcdha_examples::{POD, add_apiservers, inventory, spec_with_endpoint, view};
use etcdha_inventory::Fact;
use etcdha_inventory::node_setup::{
    ComponentFacts, ConfiguredComponent, FoundFile, RenderedComponent,
};
use etcdha_manifest::kubeadm::component::ComponentPod;
use etcdha_model::{ComponentFile, ExtraArg, ExtraVolume};

use super::*;
use crate::commands::apply::masters::{pod_of, text_of};
use crate::commands::apply::tests::{finished, request};

const MANIFESTS: [&str; 3] = [
    include_str!("../../../../../../tests/data/control-plane/kube-apiserver.yaml"),
    include_str!("../../../../../../tests/data/control-plane/kube-controller-manager.yaml"),
    include_str!("../../../../../../tests/data/control-plane/kube-scheduler.yaml"),
];
const POLICY: &str = "/etc/kubernetes/audit/policy.yaml";

/// Returns three masters as kubeadm has made them.
fn stock() -> ApplyFacts {
    let spec = spec_with_endpoint();
    let mut inventory = inventory(&spec, view(&[(1, true), (2, true), (3, true)]), POD);
    add_apiservers(&mut inventory, 3);
    let mut observed = ApplyFacts::new(inventory, Some(finished()));
    observed.setup.components = Fact::Known(stock_settings(&spec));
    observed
}

/// Returns the components of a file's masters as kubeadm has made them.
pub(crate) fn stock_settings(spec: &ClusterSpec) -> ComponentSettings {
    let mut settings = ComponentSettings::default();
    for (component, manifest) in Component::ALL.into_iter().zip(MANIFESTS) {
        let pod = ComponentPod::parse(component, manifest.as_bytes()).unwrap();
        settings
            .found
            .extend(spec.control_planes().map(|master| ConfiguredComponent {
                facts: ComponentFacts {
                    node: master.name.clone(),
                    component,
                    manifest: Some(FoundFile {
                        bytes: manifest.into(),
                        mode: 0o600,
                    }),
                    running: vec![pod.flags().clone()],
                },
                processes: vec![100],
                files: BTreeMap::new(),
                has_newer_file: false,
                missing_paths: vec!["/etc/kubernetes/audit".into(), "/mnt/absent".into()],
                rendered: Some(RenderedComponent {
                    before: pod.clone(),
                    after: pod.clone(),
                }),
            }));
    }
    settings
}

fn flags(flags: &[(&str, &str)]) -> ComponentSpec {
    let arg = |(name, value): &(&str, &str)| ExtraArg {
        name: (*name).to_owned(),
        value: (*value).to_owned(),
    };
    ComponentSpec {
        extra_args: flags.iter().map(arg).collect(),
        ..ComponentSpec::default()
    }
}

fn volume(path: &str, is_read_only: bool) -> ExtraVolume {
    ExtraVolume {
        name: "audit".into(),
        host_path: path.into(),
        mount_path: path.into(),
        read_only: is_read_only,
        path_type: Some("Directory".into()),
    }
}

fn audit(from: &str) -> ComponentSpec {
    ComponentSpec {
        extra_volumes: vec![volume("/etc/kubernetes/audit", from == "first.yaml")],
        files: vec![ComponentFile {
            path: POLICY.into(),
            from: from.into(),
        }],
        ..flags(&[
            ("audit-policy-file", POLICY),
            ("enable-admission-plugins", from),
            ("tls-sni-cert-key", "a,b"),
            ("tls-sni-cert-key", from),
        ])
    }
}

fn declaring(component: Component, declared: ComponentSpec) -> Planning<NodesRequest> {
    let mut request = request();
    match component {
        Component::Apiserver => request.spec.apiserver.set_settings(declared),
        Component::ControllerManager => request.spec.controller_manager = declared,
        Component::Scheduler => request.spec.scheduler = declared,
    }
    for name in ["first.yaml", "second.yaml"] {
        request
            .request
            .inputs
            .component_files
            .insert(name.into(), Ok(format!("digest of {name}")));
    }
    request
}

fn applied(request: &Planning<NodesRequest>, observed: ApplyFacts) -> ApplyFacts {
    let steps = plan(request, &observed).unwrap().steps;
    observed.predict(&steps)
}

fn found(observed: &ApplyFacts, component: Component) -> Vec<&ConfiguredComponent> {
    let all = observed.setup.components.known().unwrap().found.iter();
    all.filter(|found| found.facts.component == component)
        .collect()
}

fn config(observed: &ApplyFacts) -> &str {
    &observed.nodes.as_ref().unwrap().kubeadm.text
}

fn restarted(plan: &Plan) -> Vec<String> {
    let changes = plan
        .steps
        .iter()
        .filter(|step| matches!(step.action, Action::ChangeComponent(_)));
    changes.map(|step| step.on.to_string()).collect()
}

#[test]
fn settings_are_set_changed_and_deleted_wherever_a_run_is_killed() {
    for (component, manifest) in Component::ALL.into_iter().zip(MANIFESTS) {
        let mut observed = stock();
        for declared in [
            audit("first.yaml"),
            audit("second.yaml"),
            ComponentSpec::default(),
        ] {
            let request = declaring(component, declared.clone());
            let whole = plan(&request, &observed).unwrap();
            assert_eq!(restarted(&whole), ["m1", "m2", "m3"]);
            for count in 0..=whole.steps.len() {
                let end = applied(&request, observed.clone().predict(&whole.steps[..count]));
                assert!(
                    plan(&request, &end).unwrap().is_empty(),
                    "after {count} steps"
                );
                for found in found(&end, component) {
                    let running = &found.facts.running[0];
                    assert!(
                        declared
                            .extra_args
                            .iter()
                            .all(|arg| running[&arg.name] == declared.values_of(&arg.name))
                    );
                    assert!(declared.files.iter().all(|file| found.files[&file.path]
                        == format!("digest of {}", file.from.display())));
                    assert_eq!(
                        pod_of(&found.facts)
                            .unwrap()
                            .unmounted_configuration_files()
                            .len(),
                        0
                    );
                }
                assert_eq!(
                    config(&end).contains("/etc/kubernetes/audit"),
                    !declared.is_empty()
                );
            }
            observed = applied(&request, observed);
        }
        // A flag that kubeadm sets has its value again, and the rest of the manifest was never touched.
        assert!(
            found(&observed, component)
                .iter()
                .all(|found| text_of(&found.facts) == manifest)
        );
    }
}

#[test]
fn a_flag_that_kubeadm_drops_for_a_declared_one_goes_and_comes_back() {
    let parse = |text: &str| ComponentPod::parse(Component::Apiserver, text.as_bytes()).unwrap();
    let (mode, config) = ("authorization-mode", "authorization-config");
    let path = "/etc/kubernetes/pki/authorization.yaml";
    let with_config =
        MANIFESTS[0].replace(&format!("{mode}=Node,RBAC"), &format!("{config}={path}"));
    let mut observed = stock();
    for (declared, before, after) in [
        (flags(&[(config, path)]), MANIFESTS[0], &*with_config),
        (flags(&[]), &*with_config, MANIFESTS[0]),
    ] {
        let (before, after) = (parse(before), parse(after));
        // The apiservers come first.
        for found in &mut observed.setup.components.known_mut().unwrap().found[..3] {
            found.rendered = Some(RenderedComponent {
                before: before.clone(),
                after: after.clone(),
            });
        }
        observed = applied(&declaring(Component::Apiserver, declared), observed);
        for found in found(&observed, Component::Apiserver) {
            assert_eq!(pod_of(&found.facts).unwrap().flags(), after.flags());
        }
    }
}

#[test]
fn each_apiserver_is_drained_and_kubeadm_learns_the_settings_last() {
    let plan = plan(
        &declaring(Component::Apiserver, audit("first.yaml")),
        &stock(),
    )
    .unwrap();
    let kinds = plan.steps.iter().map(|step| match &step.action {
        Action::RecordSettings(_) => "record",
        Action::SetDrained(drain) if drain.is_drained => "drain",
        Action::SetDrained(_) => "undrain",
        Action::ChangeComponent(_) => "change",
        Action::ProveComponent(_) => "prove",
        Action::UpdateKubeadmConfig(_) => "kubeadm",
        other => panic!("{other:?}"),
    });
    let mut kinds = Vec::from_iter(kinds);
    kinds.dedup();
    let turn = "drain change prove undrain";
    assert_eq!(
        kinds.join(" "),
        format!("record {turn} {turn} {turn} kubeadm")
    );
}

#[test]
fn a_setting_that_the_file_never_had_stays() {
    let mut observed = applied(
        &declaring(Component::Scheduler, audit("first.yaml")),
        stock(),
    );
    observed
        .setup
        .components
        .known_mut()
        .unwrap()
        .recorded
        .clear();
    let end = applied(
        &declaring(Component::Scheduler, flags(&[("v", "2")])),
        observed,
    );
    for text in [
        &text_of(&found(&end, Component::Scheduler)[0].facts),
        config(&end),
    ] {
        assert!(
            text.contains("audit-policy-file") && text.contains("mountPath: /etc/kubernetes/audit")
        );
    }
}

#[test]
fn a_master_that_has_crashed_with_a_setting_has_its_turn_before_the_others() {
    let request = declaring(Component::Scheduler, flags(&[("mistyped", "1")]));
    let first = plan(&request, &stock()).unwrap();
    let on_m3 = first.steps.iter().filter(|step| {
        step.on.to_string() == "m3" && matches!(step.action, Action::ChangeComponent(_))
    });
    let killed = stock().predict(&Vec::from_iter(
        first.steps[..1].iter().chain(on_m3).cloned(),
    ));
    assert_eq!(
        restarted(&plan(&request, &killed).unwrap()),
        ["m3", "m1", "m2"]
    );
    // Once the flag is deleted from the file, only that master restarts.
    let corrected = declaring(Component::Scheduler, ComponentSpec::default());
    assert_eq!(restarted(&plan(&corrected, &killed).unwrap()), ["m3"]);
}

#[test]
fn a_file_that_is_newer_than_its_process_causes_a_restart_unless_that_is_postponed() {
    let mut request = declaring(Component::Apiserver, audit("first.yaml"));
    let mut observed = applied(&request, stock());
    observed.setup.components.known_mut().unwrap().found[1].has_newer_file = true;
    assert_eq!(restarted(&plan(&request, &observed).unwrap()), ["m2"]);
    request.request.no_restart = true;
    let postponed = plan(&request, &observed).unwrap();
    assert!(postponed.is_empty() && postponed.postponed.len() == 1);
}

#[test]
fn what_could_not_work_is_refused_by_the_name_of_its_field() {
    let absent = ComponentSpec {
        extra_volumes: vec![volume("/mnt/absent", true)],
        ..ComponentSpec::default()
    };
    let encrypted = flags(&[(
        "encryption-provider-config",
        "/etc/kubernetes/pki/keys.yaml",
    )]);
    let with_keys = applied(&declaring(Component::Apiserver, encrypted), stock());
    for (declared, observed, field) in [
        (
            flags(&[("audit-policy-file", POLICY)]),
            stock(),
            "apiserver.extraArgs names",
        ),
        (
            flags(&[("bind-address", "10.0.0.11")]),
            stock(),
            "apiserver.extraArgs gives",
        ),
        (absent, stock(), "apiserver.extraVolumes"),
        (audit("missing.yaml"), stock(), "apiserver.files"),
        (
            ComponentSpec::default(),
            with_keys,
            "deleted from apiserver.extraArgs",
        ),
    ] {
        let refusal = plan(&declaring(Component::Apiserver, declared), &observed).unwrap_err();
        assert_eq!(refusal.id, RefusalId::ComponentSettingUnusable);
        assert!(refusal.what.contains(field), "{}", refusal.what);
    }
}

/// Returns the steps of both phases that `apiserver.encryptSecrets` needs.
fn encryption_steps(request: &Planning<NodesRequest>, observed: &ApplyFacts) -> Vec<Step> {
    let first = plan(request, observed).unwrap().steps;
    let second = encryption::plan(request, &observed.clone().predict(&first)).unwrap();
    [first, second.steps].concat()
}

#[test]
fn no_apiserver_encrypts_before_all_have_the_key_wherever_a_run_is_killed() {
    let mut request = request();
    request.spec.apiserver.encrypt_secrets = true;
    let first = encryption_steps(&request, &stock());
    for done in 0..=first.len() {
        let killed = stock().predict(&first[..done]);
        let steps = [&first[..done], &encryption_steps(&request, &killed)].concat();
        let (mut keys, mut with_flag, mut encrypting) = (0, BTreeMap::new(), BTreeMap::new());
        for step in &steps {
            let on = step.on.name();
            match &step.action {
                Action::EncryptSecrets(edit) if edit.creates => keys += 1,
                Action::EncryptSecrets(_) => {
                    assert_eq!(with_flag.len(), 3, "killed after {done} steps");
                    encrypting.insert(on, false);
                }
                Action::ProveComponent(_) => {
                    with_flag.insert(on, ());
                    encrypting
                        .entry(on)
                        .and_modify(|is_loaded| *is_loaded = true);
                }
                Action::RewriteEncrypted(_) => assert_eq!(
                    Vec::from_iter(encrypting.values()),
                    [&true; 3],
                    "killed after {done} steps"
                ),
                _ => {}
            }
        }
        assert_eq!(keys, 1, "killed after {done} steps");
        // Each member drops its free pages after the last compaction, which follows the last rewrite.
        let last = |is_it: fn(&Action) -> bool| steps.iter().rposition(|it| is_it(&it.action));
        let rewrite = last(|it| matches!(it, Action::RewriteEncrypted(_))).unwrap();
        let compaction = last(|it| matches!(it, Action::Compact(_))).unwrap();
        let later = steps[compaction..].iter();
        let defragmented = later.filter(|it| matches!(it.action, Action::Defragment(_)));
        assert!(rewrite < compaction, "killed after {done} steps");
        assert_eq!(defragmented.count(), 3, "killed after {done} steps");
        assert_eq!(encryption_steps(&request, &stock().predict(&steps)), []);
    }
}

#[test]
fn another_encryption_configuration_and_a_lost_key_are_never_replaced() {
    let own = declaring(
        Component::Apiserver,
        flags(&[("encryption-provider-config", "/etc/kubernetes/pki/own.yaml")]),
    );
    let mut request = request();
    request.spec.apiserver.encrypt_secrets = true;
    let with_own = stock().predict(&plan(&own, &stock()).unwrap().steps);
    assert!(
        plan(&request, &with_own)
            .unwrap_err()
            .what
            .contains("own.yaml")
    );
    let mut lost = stock().predict(&encryption_steps(&request, &stock()));
    lost.setup
        .components
        .known_mut()
        .unwrap()
        .encryption
        .masters
        .clear();
    assert!(
        plan(&request, &lost)
            .unwrap_err()
            .what
            .contains("no master has")
    );
}
