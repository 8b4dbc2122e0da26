//! Groups findings under the finding that probably causes them, so that one fault is read as one.
//!
//! A table has the links between particular kinds of finding. Beyond those, a fault explains what fails
//! in the layers above it.

use etcdha_manifest::lint::Rule as ManifestRule;
use etcdha_pki::check::Rule;

use super::{Danger, Finding, FindingId, Fix, Layer, Nature};
use crate::Request;

/// A finding that nothing else explains, and those that it explains.
#[derive(Debug, PartialEq)]
pub struct Group<'a> {
    pub cause: &'a Finding,
    pub effects: Vec<&'a Finding>,
    /// The highest danger in the group.
    pub danger: Danger,
}

/// When one kind of finding explains another.
#[derive(Clone, Copy)]
enum Link {
    /// Both are about the same node or the same program, and differ in neither.
    SameSubject,
    /// The cause is critical, which means that it affects the whole cluster.
    IfCritical,
    /// The effect is more than a notice.
    IfUrgent,
    /// The cause is more than a notice.
    IfCauseIsUrgent,
    Always,
}

/// The faults that a master's host shows about one of its pods.
const POD_FAULTS: [FindingId; 7] = [
    FindingId::FilesLost,
    FindingId::ManifestMissing,
    FindingId::ManifestInvalid,
    FindingId::KubeletStopped,
    FindingId::ComponentExits,
    FindingId::ComponentNotRunning,
    FindingId::ApiserverLogsError,
];

/// Returns what can explain a kind of finding, the most direct cause first. A test makes sure that
/// no kind explains itself by way of others.
fn possible_causes(effect: FindingId) -> Vec<(FindingId, Link)> {
    use FindingId as Id;
    let linked = |link, ids: &[Id]| -> Vec<_> { ids.iter().map(|id| (*id, link)).collect() };
    let same_subject = |ids: &[Id]| linked(Link::SameSubject, ids);
    let if_critical = |ids: &[Id]| linked(Link::IfCritical, ids);
    let always = |id| vec![(id, Link::Always)];
    let etcd_outage = if_critical(&[Id::NoQuorum, Id::EtcdUnreachable]);
    let empty_start = always(Id::StartedEmpty);
    match effect {
        Id::MemberDown => [
            same_subject(&[Id::MemberFault, Id::HostUnreachable, Id::MembersDisagree]),
            if_critical(&[Id::NoQuorum]),
        ]
        .concat(),
        Id::NoQuorum | Id::EtcdUnreachable => if_critical(&[
            Id::MemberFault,
            Id::EtcdNotSetUp,
            Id::HostUnreachable,
            Id::FilesLost,
        ]),
        Id::NoLeader => etcd_outage,
        Id::ComponentExits | Id::ComponentNotRunning | Id::ApiserverLogsError => {
            [same_subject(&[Id::FilesLost]), etcd_outage, empty_start].concat()
        }
        Id::MemberRejectsClient => same_subject(&[Id::MemberFault]),
        Id::MemberFault => same_subject(&[Id::FilesLost]),
        // These rules read the same files, and know less about what is wrong with them.
        Id::CertificateRule(rule)
            if ![Rule::Expired, Rule::ExpiresSoon, Rule::NotYetValid].contains(&rule) =>
        {
            linked(
                Link::IfUrgent,
                &[
                    Id::FilesLost,
                    Id::FilesDamaged,
                    Id::NodeNotSetUp,
                    Id::MemberFault,
                ],
            )
        }
        Id::ManifestRule(_) | Id::BalancerRule(_) => causes_of_lint(effect),
        Id::ApiserverDown => [
            same_subject(&POD_FAULTS),
            same_subject(&[Id::HostUnreachable, Id::MemberDown]),
            etcd_outage,
            empty_start,
        ]
        .concat(),
        Id::NoComponentLeader | Id::StillStarting => [
            if_critical(&[Id::ApiserverDown]),
            etcd_outage,
            same_subject(&POD_FAULTS),
            empty_start,
        ]
        .concat(),
        Id::WorkerNotReady | Id::ApiserverKubelet => same_subject(&[Id::NodeLeaseLapsed]),
        // An apiserver stays in the Service only while it can write its lease.
        Id::ApiserverService => always(Id::WriteFails),
        Id::ServiceFails => vec![(Id::KubeProxy, Link::IfCauseIsUrgent)],
        Id::EtcdQuorum => linked(Link::Always, &[Id::MemberDown, Id::MemberRejectsClient]),
        Id::EndpointNotRedundant => linked(Link::Always, &[Id::MemberDown, Id::ApiserverDown]),
        Id::KubernetesNotChecked => if_critical(&[Id::ApiserverDown]),
        Id::EvenVoters => linked(Link::Always, &[Id::LeftoverEntry, Id::VoteDiffers]),
        // A restore by hand lists the member at localhost, unless it is given the members.
        Id::PeerUrlLoopback => always(Id::SecondCluster),
        Id::StartedEmpty => always(Id::DataInContainer),
        Id::MemberAlarm => always(Id::Alarm),
        Id::MemberCertificateExpired | Id::ApiserverCertificateExpired => {
            always(Id::CertificateRule(Rule::Expired))
        }
        Id::MemberCertificateExpires | Id::ApiserverCertificateExpires => {
            always(Id::CertificateRule(Rule::ExpiresSoon))
        }
        Id::PromotionsForgotten | Id::ReleaseLosesData => always(Id::ReleaseFaults),
        Id::NoDrill => always(Id::NoSchedule),
        _ => Vec::new(),
    }
}

/// Some rules of `lint` find what a finding of its own says too. This returns that finding.
pub(crate) fn repeated_by(id: FindingId) -> Option<FindingId> {
    use FindingId as Id;
    let Id::ManifestRule(rule) = id else {
        return None;
    };
    Some(match rule {
        ManifestRule::ClientHttp | ManifestRule::PeerHttp => Id::PlainHttp,
        ManifestRule::TwoFilesOnePod => Id::ManifestCopied,
        ManifestRule::DataDirOutsideMounts => Id::DataInContainer,
        ManifestRule::ForceNewCluster => Id::ForceNewCluster,
        ManifestRule::CertificateValidity => Id::CertificateRule(Rule::Expired),
        ManifestRule::CertificateExpires => Id::CertificateRule(Rule::ExpiresSoon),
        _ => return None,
    })
}

/// A rule of `lint` that repeats no other finding may be broken because of damage.
fn causes_of_lint(id: FindingId) -> Vec<(FindingId, Link)> {
    use FindingId as Id;
    let damage = [
        Id::FilesLost,
        Id::FilesDamaged,
        Id::ManifestInvalid,
        Id::MemberFault,
        Id::ComponentExits,
        Id::ServiceExits,
    ];
    match repeated_by(id) {
        Some(same) => vec![(same, Link::Always)],
        None => damage.map(|id| (id, Link::IfUrgent)).into(),
    }
}

impl Link {
    fn holds(self, cause: &Finding, effect: &Finding) -> bool {
        match self {
            Self::Always => true,
            Self::IfUrgent => effect.danger != Danger::Notice,
            Self::IfCauseIsUrgent => cause.danger != Danger::Notice,
            Self::IfCritical => cause.danger == Danger::Critical,
            Self::SameSubject => {
                let pairs = [
                    cause.node.as_ref().zip(effect.node.as_ref()),
                    cause.program.as_ref().zip(effect.program.as_ref()),
                ];
                let mut comparable = pairs.iter().flatten().peekable();
                comparable.peek().is_some() && comparable.all(|(one, other)| one == other)
            }
        }
    }
}

/// Returns true if `effect` is in a layer that needs what `cause` says is broken.
fn depends_on(effect: &Finding, cause: &Finding) -> bool {
    let (of_cause, of_effect) = (cause.id.nature(), effect.id.nature());
    // A balancer is a part of the endpoint, and its exit says more than a failed request does.
    let is_part = cause.layer == effect.layer
        && (cause.id, effect.id) == (FindingId::ServiceExits, FindingId::EndpointFails);
    let is_below = is_part || (cause.layer, of_cause) < (effect.layer, of_effect);
    // A symptom only explains what lies in a higher layer, and no exit with an error of its own.
    if of_cause == Nature::Symptom && effect.id == FindingId::ComponentExits {
        return false;
    }
    let can_explain =
        of_cause < Nature::Symptom || (of_cause == Nature::Symptom && cause.layer < effect.layer);
    if !is_below
        || !can_explain
        || cause.danger == Danger::Notice
        || !matches!(of_effect, Nature::Failure | Nature::Symptom)
    {
        return false;
    }
    match (&cause.node, &effect.node) {
        (Some(one), Some(other)) if one == other => true,
        (_, None) => !cause.is_on_worker || effect.layer >= Layer::Endpoint,
        (None, Some(_)) => cause.danger == Danger::Critical || of_cause == Nature::Damage,
        // What runs on one master serves the other nodes too, but no service of theirs needs it to start.
        (Some(_), Some(_)) => {
            !cause.is_on_worker
                && match (cause.danger, of_effect) {
                    (Danger::Critical, Nature::Symptom) => true,
                    (Danger::Critical, _) | (_, Nature::Symptom) => effect.layer >= Layer::Endpoint,
                    _ => effect.layer == Layer::Endpoint,
                }
        }
    }
}

fn direct_cause(findings: &[Finding], effect: &Finding) -> Option<usize> {
    let by_table = possible_causes(effect.id)
        .into_iter()
        .find_map(|(id, link)| {
            let explains = |cause: &Finding| cause.id == id && link.holds(cause, effect);
            findings.iter().position(explains)
        });
    by_table.or_else(|| {
        let causes = findings
            .iter()
            .enumerate()
            .filter(|(_, cause)| depends_on(effect, cause));
        let nearest = causes.min_by_key(|(_, cause)| {
            (
                cause.node != effect.node,
                cause.id.nature() == Nature::Symptom,
                cause.layer,
                cause.id.nature(),
            )
        });
        nearest.map(|(index, _)| index)
    })
}

/// Returns the index of the finding at the start of the chain of causes. If the chain is a circle, that
/// is the lowest finding in it.
fn root_cause(findings: &[Finding], index: usize) -> usize {
    let mut chain = vec![index];
    let mut last = index;
    while let Some(cause) = direct_cause(findings, &findings[last]) {
        if let Some(start) = chain.iter().position(|seen| *seen == cause) {
            let lowest = chain[start..]
                .iter()
                .min_by_key(|it| (findings[**it].id.nature(), findings[**it].layer, **it));
            return lowest.copied().unwrap_or(cause);
        }
        chain.push(cause);
        last = cause;
    }
    last
}

/// Takes the advice from each failure that another finding explains, since it would send the reader to a
/// part that is sound. Advice with a command that does more than restart stays, as the way out if the
/// cause can't be repaired.
pub(crate) fn drop_advice_for_effects(findings: &mut [Finding]) {
    let is_misleading = |index: usize| {
        let (effect, root) = (&findings[index], root_cause(findings, index));
        let cause = &findings[root];
        let mut commands = effect.fix.iter().flat_map(Fix::all_commands);
        root != index
            // This knows how its member is started, which no cause does.
            && effect.id != FindingId::MemberFault
            && matches!(effect.id.nature(), Nature::Failure | Nature::Symptom)
            && cause.fix.is_some()
            && commands.all(|it| matches!(it.request, Request::Repair(_)))
    };
    for index in Vec::from_iter((0..findings.len()).filter(|it| is_misleading(*it))) {
        findings[index].fix = None;
    }
}

/// Groups the findings. The most dangerous groups come first, and among equal ones the lowest broken part does.
pub fn grouped(findings: &[Finding]) -> Vec<Group<'_>> {
    let mut groups: Vec<_> = findings
        .iter()
        .map(|cause| Group {
            cause,
            effects: Vec::new(),
            danger: cause.danger,
        })
        .map(Some)
        .collect();
    for (index, finding) in findings.iter().enumerate() {
        let root = root_cause(findings, index);
        if root != index
            && let Some(group) = &mut groups[root]
        {
            group.effects.push(finding);
            group.danger = group.danger.min(finding.danger);
            groups[index] = None;
        }
    }
    let mut groups: Vec<_> = groups.into_iter().flatten().collect();
    groups.sort_by_key(|Group { cause, danger, .. }| {
        let nature = cause.id.nature();
        let is_broken = nature != Nature::Unrelated && *danger != Danger::Notice;
        let place = is_broken.then_some((
            nature == Nature::Symptom,
            cause.is_on_worker,
            cause.layer,
            nature,
            cause.fix.is_none(),
        ));
        (*danger, !is_broken, place, cause.area())
    });
    groups
}

#[cfg(test)]
mod tests {
    use super::FindingId as Id;
    use super::*;

    fn outline(findings: &[Finding]) -> Vec<String> {
        let line = |group: &Group<'_>| {
            let effects: Vec<_> = group
                .effects
                .iter()
                .map(|found| found.id.as_str())
                .collect();
            let danger = group.danger.as_str();
            format!("{danger} {}: {}", group.cause.id, effects.join(" "))
        };
        grouped(findings).iter().map(line).collect()
    }

    fn finding(id: Id) -> Finding {
        Finding::new(id, "")
    }

    #[test]
    fn no_kind_of_finding_explains_itself() {
        fn visit(id: Id, path: &mut Vec<Id>) {
            assert!(!path.contains(&id), "{path:?}");
            path.push(id);
            for (cause, _) in possible_causes(id) {
                visit(cause, path);
            }
            path.pop();
        }
        FindingId::all().for_each(|id| visit(id, &mut Vec::new()));
    }

    #[test]
    fn the_cause_comes_first_and_takes_the_danger_of_its_effects() {
        let apiserver = |id| finding(id).on("m1").about("kube-apiserver");
        let findings = [
            finding(Id::NoSchedule),
            finding(Id::NoComponentLeader).about("kube-scheduler"),
            apiserver(Id::ApiserverDown).with_danger(Danger::Critical),
            apiserver(Id::ApiserverLogsError),
            finding(Id::KubernetesNotChecked),
            finding(Id::EvenVoters),
        ];
        let expected = [
            "critical apiserver-logs-error: no-component-leader apiserver-down kubernetes-not-checked",
            "warning even-voters: ",
            "notice no-schedule: ",
        ];
        assert_eq!(outline(&findings), expected);
    }

    #[test]
    fn an_effect_keeps_only_advice_that_is_another_way_out() {
        let name = "m1".parse().unwrap();
        let mut findings = [
            finding(Id::HostUnreachable).with_fix("start it"),
            finding(Id::ApiserverKubelet).with_fix("open the firewall"),
            finding(Id::MemberDown).with_request(Request::replace(&name)),
        ]
        .map(|it| it.on("m1"));
        drop_advice_for_effects(&mut findings);
        assert_eq!(findings.map(|it| it.fix.is_some()), [true, false, true]);
    }

    #[test]
    fn a_fault_of_another_node_or_program_explains_nothing() {
        let findings = [
            finding(Id::ComponentExits).on("m1").about("kube-scheduler"),
            finding(Id::ManifestMissing)
                .on("m2")
                .about("kube-apiserver"),
            finding(Id::ApiserverDown).on("m1").about("kube-apiserver"),
            // A worker that is switched off is no reason for a lost quorum.
            finding(Id::HostUnreachable)
                .on("w1")
                .with_danger(Danger::Notice),
            finding(Id::NoQuorum).with_danger(Danger::Warning),
        ];
        assert_eq!(grouped(&findings).len(), findings.len());
    }

    #[test]
    fn a_dead_master_comes_before_the_redundancy_that_it_has_cost() {
        let findings = [
            finding(Id::EndpointNotRedundant),
            finding(Id::EtcdQuorum).with_danger(Danger::Warning),
            finding(Id::MemberDown).on("m1"),
            finding(Id::HostUnreachable).on("m1"),
        ];
        let groups = outline(&findings);
        assert_eq!(groups.len(), 1, "{groups:?}");
        assert!(groups[0].starts_with("warning host-unreachable: "));
    }

    #[test]
    fn a_balancer_that_exits_explains_the_dead_endpoint() {
        let findings = [
            finding(Id::EndpointFails).with_danger(Danger::Critical),
            finding(Id::ServiceExits).on("m1").in_layer(Layer::Endpoint),
        ];
        assert_eq!(
            outline(&findings),
            ["critical service-exits: endpoint-fails"]
        );
    }

    #[test]
    fn an_apiserver_that_can_not_write_is_not_in_the_service_for_that_reason() {
        let findings = [
            finding(Id::ApiserverService).with_danger(Danger::Warning),
            finding(Id::WriteFails).on("m1"),
        ];
        assert_eq!(
            outline(&findings),
            ["warning write-fails: apiserver-service"]
        );
    }

    #[test]
    fn data_inside_the_container_explains_the_empty_cluster_and_its_apiserver() {
        let findings = [
            finding(Id::ApiserverLogsError).on("m1"),
            finding(Id::StartedEmpty),
            finding(Id::DataInContainer),
        ];
        assert_eq!(
            outline(&findings),
            ["critical data-in-container: apiserver-logs-error started-empty"]
        );
    }

    #[test]
    fn a_host_that_is_off_explains_its_member_and_its_apiserver() {
        let findings = [
            finding(Id::MemberDown).on("m2"),
            finding(Id::ApiserverDown).on("m2").about("kube-apiserver"),
            finding(Id::HostUnreachable).on("m2"),
        ];
        let expected = ["warning host-unreachable: member-down apiserver-down"];
        assert_eq!(outline(&findings), expected);
    }
}
