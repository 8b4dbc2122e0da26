//! Groups findings under the finding that probably causes them, so that one fault is read as one.

use etcdha_pki::check::Rule;

use super::{Danger, Finding, FindingId};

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
        Id::CertificateRule(Rule::MissingFile | Rule::EmptyFile) => always(Id::FilesLost),
        Id::ApiserverDown => [
            same_subject(&POD_FAULTS),
            same_subject(&[Id::HostUnreachable, Id::MemberDown]),
            etcd_outage,
            empty_start,
        ]
        .concat(),
        Id::NoComponentLeader => [
            if_critical(&[Id::ApiserverDown]),
            etcd_outage,
            same_subject(&POD_FAULTS),
            empty_start,
        ]
        .concat(),
        Id::EtcdQuorum => linked(Link::Always, &[Id::MemberDown, Id::MemberRejectsClient]),
        Id::EndpointNotRedundant => linked(Link::Always, &[Id::MemberDown, Id::ApiserverDown]),
        Id::KubernetesNotChecked => if_critical(&[Id::ApiserverDown]),
        Id::EvenVoters => linked(Link::Always, &[Id::LeftoverEntry, Id::VoteDiffers]),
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

impl Link {
    fn holds(self, cause: &Finding, effect: &Finding) -> bool {
        match self {
            Self::Always => true,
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

/// Returns the index of the finding at the start of the chain of causes.
fn root_cause(findings: &[Finding], index: usize) -> usize {
    let effect = &findings[index];
    let direct = possible_causes(effect.id)
        .into_iter()
        .find_map(|(id, link)| {
            let explains = |cause: &Finding| cause.id == id && link.holds(cause, effect);
            findings.iter().position(explains)
        });
    direct.map_or(index, |cause| root_cause(findings, cause))
}

/// Groups the findings. The most dangerous groups come first, and equal ones are ordered by area.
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
    groups.sort_by_key(|group| (group.danger, group.cause.area()));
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
