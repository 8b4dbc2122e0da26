//! Says whom a rotation locks out, and what it can't undo.

use etcdha_inventory::keys::{KeyFacts, KeyRotation};
use etcdha_model::{ClusterSpec, KubernetesVersion, some_of};
use etcdha_steps::Plan;
use etcdha_steps::key_rotation::RotationStage;

use super::{Course, older_pods};
use crate::request::{CertificateRequest, Key, SetupRequest, WorkflowRequest};

/// Parts of the names of images whose pods write their token into a file on the node, for a network plugin.
const TOKEN_COPYING_IMAGES: [&str; 5] = [
    "calico/node",
    "calico/cni",
    "multus",
    "istio/install-cni",
    "istio.io/release/install-cni",
];

const PRINT_KEYS: &str = "kubectl get --raw /openid/v1/jwks";

/// What holds tokens of the old service account key that no kubelet replaces.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Copies {
    /// The token Secrets, as `NAMESPACE/NAME`.
    pub secrets: Vec<String>,
    /// The DaemonSets of network plugins that copy their token.
    pub plugins: Vec<String>,
    /// Why some pods may have read their token only once.
    pub stale_tokens: Option<String>,
}

impl Copies {
    pub(super) fn of(facts: &KeyFacts, rotation: &KeyRotation) -> Self {
        let Some(key) = &rotation.record.service_accounts else {
            return Self::default();
        };
        let secrets = facts
            .token_secrets
            .iter()
            .filter(|(_, id)| id.as_ref() != Some(&key.id));
        let is_copying =
            |image: &String| TOKEN_COPYING_IMAGES.iter().any(|part| image.contains(part));
        let plugins = facts
            .daemon_sets
            .iter()
            .filter(|(_, images)| images.iter().any(is_copying));
        Self {
            secrets: secrets.map(|(name, _)| name.clone()).collect(),
            plugins: plugins.map(|(name, _)| name.clone()).collect(),
            stale_tokens: facts.stale_tokens.clone(),
        }
    }

    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// Returns the URL at which others find the public keys of the service accounts, if that is outside the
/// cluster, as for a cloud's workload identity.
pub(super) fn published_keys(facts: &KeyFacts) -> Option<String> {
    let mut pods = facts.masters.iter().flat_map(|master| &master.pods);
    let is_outside =
        |url: &&str| url.starts_with("https://") && !url.contains("kubernetes.default");
    let url = pods.find_map(|pod| {
        let issuers = pod.flags().get("service-account-issuer");
        let mut issuers = issuers.into_iter().flatten().map(String::as_str);
        pod.flag("service-account-jwks-uri")
            .filter(is_outside)
            .or(issuers.find(is_outside))
    });
    url.map(str::to_owned)
}

fn names(names: &[String]) -> String {
    some_of(names.iter().map(String::as_str))
}

pub(super) fn describe(plan: &mut Plan, course: &Course, spec: &ClusterSpec, facts: &KeyFacts) {
    let nouns = Vec::from_iter(course.keys.iter().map(|key| key.noun())).join(", ");
    plan.differences.push(format!("New keys: {nouns}."));
    let when = if course.keeps_old {
        plan.differences
            .push("The old keys are still accepted, until a later run.".to_owned());
        "The later run"
    } else {
        "This"
    };
    if course.keys.contains(&Key::Ca) {
        plan.notes.push(format!(
            "{when} locks out every kubeconfig and client certificate that is not kubeadm's own file on a node, such as \
             ~/.kube/config. It also deletes all bootstrap tokens."
        ));
    }
    if course.keys.contains(&Key::ServiceAccounts) {
        plan.notes.push(format!("{when} locks out every copy of a service account's token, such as one in a CI system. Pods get new tokens."));
    }
    if let Some(url) = course
        .published
        .as_ref()
        .filter(|_| course.awaits_publication)
    {
        plan.notes.push(format!(
            "The issuer's keys are published at {url}. This stops before the new key signs, so that you can publish it."
        ));
    }
    let Copies {
        secrets,
        plugins,
        stale_tokens,
    } = &course.copies;
    if let Some(why) = stale_tokens {
        plan.notes.push(format!(
            "{when} locks out the pods that read their token only once, and {why}."
        ));
    }
    if !secrets.is_empty() {
        plan.notes.push(format!(
            "{when} replaces the tokens in these Secrets, and locks out their copies: {}.",
            names(secrets)
        ));
    }
    if !plugins.is_empty() {
        plan.notes.push(format!(
            "These network plugins keep a copy of their token on each node: {}. Unless they restart after the new key is in use, no new pod starts.",
            names(plugins)
        ));
    }
    plan.notes
        .extend(course.restarts_pods.then(|| older_pods::WARNING.to_owned()));
    plan.notes.extend(unready_pods(course, facts));
    let is_beginning = course.stages.contains(&RotationStage::Accept);
    if is_beginning
        && spec
            .backup
            .as_ref()
            .is_some_and(|backup| !backup.recipients.is_empty())
    {
        plan.notes.push(
            "Scheduled backups will have the new keys. If the identity that opens them has leaked, first change \
             backup.recipients, and apply that."
                .to_owned(),
        );
    }
    plan.notes
        .push("Run no kubeadm join, upgrade or certs renew meanwhile.".to_owned());
}

/// Before 1.35, a kubelet that starts reports pods as not ready until it has probed them
/// (kubernetes/kubernetes issue 100277).
fn unready_pods(course: &Course, facts: &KeyFacts) -> Option<String> {
    let restarts_kubelets = course.stages.contains(&RotationStage::Use)
        && (course.keys.contains(&Key::Ca) || course.keys.contains(&Key::ServiceAccounts));
    let pods = facts.masters.iter().flat_map(|master| &master.pods);
    let mut releases = pods.filter_map(|pod| KubernetesVersion::from_image(pod.images().next()?));
    (restarts_kubelets && releases.any(|release| !release.at_least(35))).then(|| {
        "The kubelets restart in turn. Each then reports its pods as not ready until it has probed \
         them, so a Service with a single pod pauses for some seconds."
            .to_owned()
    })
}

/// Returns the sentences with which a run ends. The first one is its result.
pub fn result(course: &Course, spec: &ClusterSpec) -> Vec<String> {
    match &course.published {
        Some(url) if course.awaits_publication => vec![
            "The new keys are accepted, and the old ones are still in use.".to_owned(),
            format!(
                "Publish the old and the new key of the issuer at {url}. This prints them: {PRINT_KEYS}"
            ),
            format!(
                "When those who verify tokens have fetched them: {}",
                CertificateRequest::FINISH_ROTATION
            ),
        ],
        _ if course.keeps_old => next_steps(course),
        _ => aftermath(course, spec),
    }
}

fn next_steps(course: &Course) -> Vec<String> {
    let mut lines =
        vec!["The new keys are in use, and the old ones are still accepted.".to_owned()];
    if course.keys.contains(&Key::Ca) {
        lines.push(format!(
            "Give people and programs new kubeconfigs: {}",
            SetupRequest::WriteKubeconfig
        ));
    }
    let Copies {
        secrets,
        plugins,
        stale_tokens,
    } = &course.copies;
    if stale_tokens.is_some() {
        lines.push(
            "Restart the pods that read their token only once. The audit log names them in the annotation \
             authentication.k8s.io/stale-token."
                .to_owned(),
        );
    }
    if !secrets.is_empty() {
        lines.push(format!(
            "For each of {}, get a new token and hand it to its users: kubectl -n NAMESPACE patch secret NAME -p '{{\"data\":{{\"token\":null}}}}'",
            names(secrets)
        ));
    }
    if !plugins.is_empty() {
        lines.push(format!(
            "Restart each of {}: kubectl -n NAMESPACE rollout restart daemonset NAME",
            names(plugins)
        ));
    }
    lines.extend(course.handovers.iter().cloned());
    lines.push(format!(
        "Then lock the old keys out: {}",
        CertificateRequest::FINISH_ROTATION
    ));
    lines
}

fn aftermath(course: &Course, spec: &ClusterSpec) -> Vec<String> {
    let mut lines = vec!["The keys are replaced. Every apiserver has restarted since, which has ended all open watches.".to_owned()];
    for key in &course.keys {
        lines.extend(match key {
            Key::Ca => Some("Every apiserver, controller manager and scheduler has refused the old administrator, and so has every kubelet that has a serving certificate.".to_owned()),
            Key::FrontProxyCa => Some("Every apiserver has refused the old certificate of the front proxy.".to_owned()),
            Key::ServiceAccounts => Some("Every apiserver has refused a token of the old key.".to_owned()),
            Key::Encryption => Some("No current value in etcd has an old encryption key. Earlier backups need those keys, which each master keeps beside its configuration.".to_owned()),
            Key::EtcdCa => None,
        });
    }
    if course.keys.contains(&Key::Ca) {
        lines.push(format!(
            "Get a new kubeconfig: {}",
            SetupRequest::WriteKubeconfig
        ));
    }
    if let Some(url) = &course.published {
        lines.push(format!(
            "Those who trust {url} accept the old key until you publish the issuer's keys again: {PRINT_KEYS}"
        ));
    }
    if let Some(file) = spec
        .backup
        .as_ref()
        .and_then(|it| it.store.credentials.as_ref())
    {
        lines.push(format!(
            "The masters have the credentials of the backups' store. Revoke those, put new ones into {}, and run: {}",
            file.display(),
            WorkflowRequest::Apply
        ));
    }
    lines.push("A rotation can't undo what was done with the old keys: change the Secrets that may have leaked, and check the role bindings.".to_owned());
    lines
}
