//! Judges what still depends on the CAs that a rotation has replaced.

use etcdha_inventory::Inventory;
use etcdha_model::{advice, some_of};

use crate::Request;
use crate::findings::{Finding, FindingId};
use crate::request::CertificateRequest;

/// `certs check` shows these too.
pub fn findings(inventory: &Inventory) -> Vec<Finding> {
    let mut findings = Vec::new();
    if let Some(why) = inventory.retired_cas.failure() {
        findings.push(Finding::new(
            FindingId::RetiredCaTrusted,
            format!("not checked: {why}"),
        ));
    }
    // Until a rotation is finished, the old CAs are meant to be trusted.
    let Some(retired) = inventory
        .retired_cas
        .known()
        .filter(|_| inventory.rotation.known().is_none())
    else {
        return findings;
    };
    let repair = |finding: Finding| {
        finding.with_request(Request::Certificates(CertificateRequest::RepairRotation))
    };
    for name in &retired.config_maps {
        let message = format!(
            "the ConfigMap {name} has a CA that was replaced, so its readers accept old certificates"
        );
        findings.push(repair(Finding::new(FindingId::RetiredCaTrusted, message)));
    }
    let pods = some_of(retired.older_pods.iter().map(String::as_str));
    if !pods.is_empty() || retired.unchecked.is_some() {
        for (node, path) in &retired.lacking_cross {
            let message = format!(
                "{} on {node} lacks its cross certificate, so pods from before the rotation fail when they connect again",
                path.display()
            );
            findings.push(repair(
                Finding::new(FindingId::CrossCertificateMissing, message).on(node.as_str()),
            ));
        }
    }
    if !pods.is_empty() {
        let message = format!(
            "these pods have run since before the rotation, and may trust only the old CA: {pods}"
        );
        // This is no request, because a repair must not restart the operator's workloads.
        let fix = advice!(
            "the next kubeadm upgrade or kubeadm certs renew would cut them off, so restart them: {}",
            CertificateRequest::FINISH_ROTATION
        );
        findings.push(Finding::new(FindingId::PodsTrustOldCa, message).with_fix(fix));
    }
    findings
}

#[cfg(test)]
mod tests {
    use etcdha_examples::name;
    use etcdha_inventory::Fact;
    use etcdha_inventory::keys::RetiredCas;

    use super::*;

    #[test]
    fn a_missing_cross_certificate_matters_unless_no_older_pod_is_left() {
        let (missing, older) = (
            FindingId::CrossCertificateMissing,
            FindingId::PodsTrustOldCa,
        );
        for (has_older_pod, is_unchecked, expected) in [
            (true, false, vec![missing, older]),
            (false, true, vec![missing]),
            (false, false, vec![]),
        ] {
            let retired = RetiredCas {
                lacking_cross: vec![(name(1), "/apiserver.crt".into())],
                older_pods: Vec::from_iter(has_older_pod.then(|| "a/b".to_owned())),
                unchecked: is_unchecked.then(|| "no answer".to_owned()),
                ..RetiredCas::default()
            };
            let inventory = Inventory {
                retired_cas: Fact::Known(retired),
                ..Inventory::default()
            };
            assert_eq!(
                Vec::from_iter(findings(&inventory).iter().map(|finding| finding.id)),
                expected
            );
        }
    }
}
