//! Finds the members whose next start would split the cluster, or lose their data.

use etcdha_inventory::matching::is_listed_as;
use etcdha_inventory::{Fact, KubernetesView, MemberConfig};
use etcdha_manifest::bootstrap::Bootstrap;
use etcdha_manifest::lint::Rule;
use etcdha_model::etcd::ClusterView;
use etcdha_model::{ClusterSpec, MemberSpec};

use crate::Request;
use crate::findings::{Danger, Finding, FindingId, Fix};
use crate::guards::next_start::{FORCE_RULE, bootstrap_warning};
use crate::kubeadm_config::by_hand;
use crate::request::AddRequest;

/// The rule of `lint` for a data directory that is not on the host.
pub(super) const OUTSIDE_MOUNTS_RULE: &str = Rule::DataDirOutsideMounts.id();

/// Returns the problems and the notes for `status`. A single member can't cause a split, and one
/// that is being removed serves no apiserver.
pub fn warnings(
    spec: &ClusterSpec,
    view: &ClusterView,
    configs: &[MemberConfig],
) -> (Vec<Finding>, Vec<Finding>) {
    let mut problems = Vec::new();
    let mut notes = Vec::new();
    let voters = view.voters().count();
    let has_peers = voters > 1;
    for config in configs.iter().filter(|config| config.is_reachable) {
        let errors = config.errors.iter();
        for error in errors.filter(|error| error.rule == FORCE_RULE) {
            let message = format!("{}: {}", config.node, error.message);
            let finding = Finding::new(FindingId::ForceNewCluster, message).with_fix(&error.fix);
            if has_peers {
                problems.push(finding);
            } else {
                notes.push(finding.with_danger(Danger::Notice));
            }
        }
        for error in config
            .errors
            .iter()
            .filter(|error| error.rule == OUTSIDE_MOUNTS_RULE)
        {
            let message = format!("{}: {}", config.node, error.message);
            problems.push(Finding::new(FindingId::DataInContainer, message).with_fix(&error.fix));
        }
        let is_leaving = spec
            .leaving_members()
            .any(|leaving| leaving.name == config.node);
        if has_peers && !is_leaving {
            problems.extend(
                (config.bootstrap == Bootstrap::Founds).then(|| bootstrap_warning(config, voters)),
            );
            let unchecked = config.unchecked_note();
            notes.extend(unchecked.map(|note| Finding::new(FindingId::EtcdNotChecked, note)));
        }
    }
    (problems, notes)
}

/// Returns the note for `status` if `kubeadm upgrade` would let a member bootstrap a second
/// cluster.
pub(crate) fn upgrade_hazard(
    kubernetes: &Fact<KubernetesView>,
    spec: &ClusterSpec,
    view: &ClusterView,
) -> Option<Finding> {
    let is_healthy = |node: &&MemberSpec| {
        view.voters()
            .any(|voter| voter.is_healthy() && is_listed_as(spec, node, voter))
    };
    let node = &spec.etcd_members().find(is_healthy)?.name;
    let fix = match kubernetes.known()?.kubeadm_state.as_ref()? {
        Ok(_) => Fix::request(Request::Add(AddRequest::new(vec![node.clone()]))),
        Err(why) => Fix::action(by_hand(why)),
    };
    let message =
        "after `kubeadm upgrade`, a member would bootstrap a second cluster on an empty disk";
    let finding = Finding::new(FindingId::UpgradeWouldBootstrap, message);
    (view.voters().count() > 1).then(|| Finding {
        fix: Some(fix.when("to prevent that")),
        ..finding
    })
}

#[cfg(test)]
mod tests {
    use etcdha_examples::{first_member, spec_of, view};

    use super::*;
    use crate::guards::next_start::ensure_no_lint_errors;

    #[test]
    fn a_leftover_force_new_cluster_is_refused_unless_ignored() {
        ensure_no_lint_errors(&[first_member(1, "initial-cluster-state=existing")], &[]).unwrap();
        let forced = [first_member(1, "force-new-cluster")];
        let refusal = ensure_no_lint_errors(&forced, &["M069".into()]).unwrap_err();
        assert!(refusal.fix.contains("force-new-cluster"), "{refusal:?}");
        assert!(refusal.fix.ends_with("--ignore-lint M068"), "{refusal:?}");
        ensure_no_lint_errors(&forced, &["M068".into()]).unwrap();
    }

    #[test]
    fn data_inside_the_container_is_a_problem_even_for_a_single_member() {
        let config = first_member(1, "data-dir=/restored");
        let (problems, _) = warnings(&spec_of(3), &view(&[(1, true)]), &[config]);
        let ids = Vec::from_iter(problems.iter().map(|it| it.id));
        assert_eq!(ids, [FindingId::DataInContainer]);
    }

    #[test]
    fn status_warns_only_if_there_are_other_members() {
        let problems = |members: &[(u64, bool)], flag| {
            let (problems, _) = warnings(&spec_of(3), &view(members), &[first_member(1, flag)]);
            crate::findings::lines(&problems)
        };
        let three = [(1, true), (2, true), (3, true)];
        assert_eq!(problems(&three[..1], "force-new-cluster"), [""; 0]);
        assert_eq!(problems(&three, "initial-cluster-state=existing"), [""; 0]);
        let found = problems(&three, "force-new-cluster");
        assert!(found[0].contains("force-new-cluster"), "{found:?}");
        assert!(found[1].contains("etcdha member add m1"), "{found:?}");
        let found = problems(&three[..2], "initial-cluster-state=new");
        assert!(found[0].contains("add a third member"), "{found:?}");
    }
}
