//! No restored member can bootstrap a cluster, not even after `kubeadm upgrade`.

use etcdha_manifest::EtcdService;
use etcdha_manifest::bootstrap::Bootstrap;
use etcdha_model::systemd::ServiceFile;

use super::*;

fn service(variables: &str) -> EtcdService {
    EtcdService::of_variables(ServiceFile {
        path: "/etc/etcd.env".into(),
        mode: 0o600,
        text: variables.into(),
    })
}

fn with_manifest(observed: &mut Restoring, flag: &str) {
    if let Some(MemberSupervisor::Pod(FoundEtcd::One(pod))) = &mut observed.members[0].supervisor {
        pod.text = ETCD.replace(" [etcd]", &format!("\n    - etcd\n    - --{flag}"));
    }
}

#[test]
fn members_start_with_the_state_existing_and_without_a_rescue_flag() {
    let request = request();
    let mut observed = observed(&request);
    with_manifest(&mut observed, "force-new-cluster");
    observed.members[2].supervisor = Some(MemberSupervisor::Service {
        unit: "etcd".into(),
        is_managed: true,
        found: Some(Box::new(EtcdUnit {
            etcd: service("ETCD_NAME=m3\nETCD_FORCE_NEW_CLUSTER=true\n"),
            ..EtcdUnit::default()
        })),
    });
    let mut started = Vec::new();
    for step in plan(&request, &observed).unwrap().plan.steps {
        let (bootstrap, text) = match step.action {
            Action::StartPod(pod) if pod.member.is_some() => {
                (Bootstrap::of_pod(&pod.contents), pod.contents)
            }
            Action::WriteFile(file) => (
                Bootstrap::of_service(&service(&file.contents)),
                file.contents.to_string(),
            ),
            _ => continue,
        };
        assert_eq!(bootstrap, Bootstrap::NeedsOthers, "{text}");
        assert!(!text.to_lowercase().contains("force"), "{text}");
        started.push(step.on.to_string());
    }
    assert_eq!(started, ["m3", "m1", "m2"]);

    with_manifest(&mut observed, "config-file=/etc/etcd.yaml");
    let notes = plan(&request, &observed).unwrap().plan.notes.join("\n");
    assert!(notes.contains("Check that m1 has"), "{notes}");
}

#[test]
fn kubeadms_configuration_is_edited_last_and_by_a_repeated_run() {
    let request = request();
    let last = |observed: &Restoring| {
        let mut observed = observed.clone();
        observed.apiservers[0].target.as_mut().unwrap().credentials = CredentialFiles::Kubeconfig {
            on: "m1".into(),
            path: "/etc/kubernetes/admin.conf".into(),
        };
        step_lines(&plan(&request, &observed).unwrap()).pop()
    };
    let edit = Some("all set etcd's state to existing in kubeadm-config".to_owned());
    assert_eq!(last(&observed(&request)), edit);
    let mut observed = after_verification(&request);
    assert_eq!(last(&observed), edit);
    for apiserver in &mut observed.apiservers {
        (apiserver.is_set_aside, apiserver.ready) = (false, Ok(()));
    }
    assert_eq!(last(&observed), None);
    observed.kubeadm_lacks_state = true;
    assert_eq!(last(&observed), edit);
}
