//! What `status` shows of an examination.
//!
//! Invariant: its problems are exactly the findings that are more than notices, so `status` and `doctor`
//! can't disagree.

use super::Examination;
use crate::examine::overview::Overview;
use crate::findings::{Danger, Finding, FindingId, Layer, Nature, grouped};

impl Examination {
    /// Returns the overview with all urgent findings as its problems, each cause before its effects. Of
    /// the notices it keeps those about the members and the control plane. It is `None` if no member has
    /// answered.
    pub fn into_short_view(mut self) -> Option<Overview> {
        let mut overview = self.overview.take()?;
        let mut shown = overview.kubernetes_notes();
        shown.append(&mut overview.cluster.notes);
        let is_shown = |it: &Finding| {
            shown.iter().any(|other| other.message == it.message)
                || matches!(
                    it.id,
                    FindingId::KubernetesNotChecked | FindingId::EtcdNotChecked
                )
        };
        // The answer on a master's death lists these.
        let unchecked = Vec::from_iter(overview.control_plane.iter().flat_map(|it| &it.unchecked));
        let is_listed = |it: &Finding| unchecked.iter().any(|line| it.message.ends_with(*line));
        let (mut problems, mut notes): (Vec<_>, Vec<_>) = self
            .in_order()
            .into_iter()
            .cloned()
            .partition(|it| it.danger != Danger::Notice);
        notes.retain(|it| is_shown(it) && !is_listed(it));
        // This advice is about all members together, and ends the page.
        let closing = overview.cluster.advice();
        for problem in &mut problems {
            if matches!(problem.id, FindingId::MemberDown | FindingId::SecondCluster) {
                problem.fix.take_if(|fix| Some(&*fix) == closing.as_ref());
            }
        }
        (overview.cluster.problems, overview.cluster.notes) = (problems, notes);
        Some(overview)
    }

    /// Returns what the hosts show about the reason for which no member answers.
    pub fn causes_of_outage(&self) -> Vec<&Finding> {
        let mut causes = Vec::new();
        for group in grouped(&self.findings) {
            let cause = group.cause;
            // The error has the reason of each host that can't be reached.
            let may_stop_etcd = cause.layer <= Layer::Etcd
                && cause.id.nature() < Nature::Symptom
                && cause.id != FindingId::HostUnreachable;
            causes.extend((may_stop_etcd && group.danger != Danger::Notice).then_some(cause));
            causes.extend(
                group
                    .effects
                    .iter()
                    .filter(|it| it.id == FindingId::MemberFault),
            );
        }
        causes
    }
}
