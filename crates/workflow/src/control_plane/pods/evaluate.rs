//! Names the cause for each pod of the control plane that does not work. Pure.

use etcdha_manifest::kubeadm::component::Component;

use super::{Manifest, MasterPods, PodFacts, Process};
use crate::findings::{Danger, Finding, FindingId};

/// Parts of the messages with which a scheduler or a controller manager exits because the API was
/// away. The kubelet restarts it, and nothing has to be corrected.
const LOST_THE_API: [&str; 4] = [
    "leaderelection lost",
    "leader election lost",
    "connection refused",
    "failed to wait for apiserver",
];

/// Returns the findings for all masters. `are_all_seen` is false if one of them could not be read.
pub(super) fn evaluate(masters: &[MasterPods], are_all_seen: bool) -> Vec<Finding> {
    let is_lost_everywhere = |component: Component| {
        let pods = masters.iter().flat_map(|master| &master.pods);
        let mut pods = pods.filter(|pod| pod.component == component);
        are_all_seen && pods.all(|pod| !may_work(pod))
    };
    let mut findings = Vec::new();
    for master in masters {
        let mut is_kubelet_named = false;
        for pod in &master.pods {
            let Some(mut finding) = cause(master, pod) else {
                continue;
            };
            if finding.id != FindingId::KubeletStopped {
                finding = finding.about(pod.component.name());
            } else if std::mem::replace(&mut is_kubelet_named, true) {
                continue;
            }
            if finding.danger == Danger::Warning && is_lost_everywhere(pod.component) {
                finding.danger = Danger::Critical;
            }
            findings.push(finding.on(master.name.as_str()));
        }
    }
    findings
}

fn may_work(pod: &PodFacts) -> bool {
    match pod.process {
        Process::RunsAsService => true,
        // A pod whose manifest is gone runs only until the kubelet has stopped it.
        Process::Runs | Process::Unknown => matches!(pod.manifest, Manifest::Valid(_)),
        Process::Absent => false,
    }
}

fn cause(master: &MasterPods, pod: &PodFacts) -> Option<Finding> {
    let name = &master.name;
    let program = pod.component.name();
    let path = match &pod.manifest {
        _ if pod.process == Process::RunsAsService => return None,
        Manifest::Missing => return Some(missing_manifest(master, pod.component)),
        Manifest::Invalid(path, why) => {
            let path = path.display();
            let message = format!("{name}: the kubelet can't run {program}: {path}:{why}");
            let finding = Finding::new(FindingId::ManifestInvalid, message);
            return Some(finding.with_fix(format!("on {name}, correct {path}")));
        }
        Manifest::Valid(path) => path.display(),
    };
    let correct = format!("on {name}, correct that in {path} or in a file that it names");
    match (pod.process, &pod.logged) {
        (Process::Absent, _) if master.is_kubelet_stopped => {
            let message = format!("{name}: the kubelet is stopped, so nothing starts {program}");
            let finding = Finding::new(FindingId::KubeletStopped, message);
            Some(finding.with_fix(format!("on {name}: systemctl start kubelet")))
        }
        (Process::Absent, Some(logged)) if logged.is_fatal => {
            let message = format!("{name}: {program} has exited with: {}", logged.text);
            let text = logged.text.to_lowercase();
            let has_lost_api = LOST_THE_API.iter().any(|part| text.contains(part));
            Some(if pod.component != Component::Apiserver && has_lost_api {
                Finding::new(FindingId::ComponentNotRunning, message).with_danger(Danger::Notice)
            } else {
                Finding::new(FindingId::ComponentExits, message).with_fix(correct)
            })
        }
        (Process::Absent, _) => {
            let message = match &pod.kubelet_logged {
                Some(line) => format!("{name}: {program} does not run; the kubelet logs: {line}"),
                None => format!("{name}: {program} does not run, and has logged no reason"),
            };
            let finding = Finding::new(FindingId::ComponentNotRunning, message);
            Some(finding.with_fix_if("if it does not start, see there", "journalctl -u kubelet"))
        }
        (Process::Runs, Some(logged)) => {
            let message = format!("{name}: {program} is not ready, and logs: {}", logged.text);
            Some(Finding::new(FindingId::ApiserverLogsError, message))
        }
        _ => None,
    }
}

fn missing_manifest(master: &MasterPods, component: Component) -> Finding {
    let name = &master.name;
    let message = format!("{name}: {} does not exist", component.manifest());
    let phase = component.name().trim_start_matches("kube-");
    // Without its configuration, kubeadm would write default flags, and so drop settings such as
    // the encryption of Secrets.
    let fix = format!(
        "on {name}, put that file back, or write it again with the configuration that the cluster \
         was created with: kubeadm init phase control-plane {phase} --config FILE"
    );
    Finding::new(FindingId::ManifestMissing, message).with_fix(fix)
}
