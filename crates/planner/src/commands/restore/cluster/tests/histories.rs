//! What a restore does with a backup of each history.

use super::*;

fn refusal(request: &ClusterRestore, observed: &Restoring) -> Option<&'static str> {
    plan(request, observed).err().map(|it| it.id.as_str())
}

#[test]
fn a_lower_revision_does_not_show_that_a_cluster_has_nothing_to_lose() {
    use Relation::{BeforeEmptyStart, OtherCluster, SameHistory, Unknown};
    let request = request();
    // Each row says whether there are apiservers, for how many seconds their data has existed, which
    // revision the cluster serves, and whether it may be replaced without a flag.
    for (relation, has_apiservers, age, revision, is_accepted) in [
        (OtherCluster, true, None, 1, true),
        (OtherCluster, true, None, 2, false),
        (OtherCluster, false, None, 2, false),
        (OtherCluster, true, None, REVISION, false),
        (Unknown, true, None, REVISION, false),
        (BeforeEmptyStart, false, None, 1, true),
        (BeforeEmptyStart, false, None, 2, false),
        (SameHistory, false, None, REVISION, true),
        (BeforeEmptyStart, true, None, 311, true),
        (BeforeEmptyStart, true, Some(600), REVISION + 1, true),
        (BeforeEmptyStart, true, Some(86_400), 311, false),
    ] {
        let mut observed = observed(&request);
        observed.origin.relation = relation;
        observed.origin.age_of_present_data = age;
        observed.apiservers.retain(|_| has_apiservers);
        observed.running.push(running("m2", OLD, revision, true));
        assert_eq!(
            refusal(&request, &observed),
            (!is_accepted).then_some("cluster-lives"),
            "{relation:?} {has_apiservers} {age:?} {revision}"
        );
    }
}

#[test]
fn the_data_of_stopped_members_gives_way_to_another_cluster_only_on_request() {
    let mut request = request();
    let mut observed = observed(&request);
    observed.origin.relation = Relation::OtherCluster;
    assert_eq!(refusal(&request, &observed), None);
    // No member could start from data without a readable log.
    observed.members[0].data.as_mut().unwrap().has_member = true;
    assert_eq!(refusal(&request, &observed), None);
    observed.members[0].data.as_mut().unwrap().identity = Some((MemberId(7), OLD));
    assert_eq!(
        refusal(&request, &observed),
        Some("backup-of-other-cluster")
    );
    request.from_other_cluster = true;
    let replacement = plan(&request, &observed).unwrap().plan.replacement.unwrap();
    assert!(replacement.source.contains("another cluster"));
    assert_eq!(
        replacement.loss.unwrap(),
        "all that was written to this cluster"
    );
}

#[test]
fn old_data_is_put_under_new_cas_only_on_request_and_a_retired_ca_is_named() {
    let mut request = request();
    request.replace_running = true;
    let mut observed = observed(&request);
    observed.origin.masters_with_other_ca = vec!["m1".parse().unwrap()];
    let is_warned = |request: &ClusterRestore, observed: &Restoring| {
        let notes = plan(request, observed).unwrap().plan.notes.join("\n");
        notes.contains("cluster-info")
    };
    assert!(is_warned(&request, &observed));
    for relation in [
        Relation::BeforeEmptyStart,
        Relation::OtherCluster,
        Relation::Unknown,
    ] {
        observed.origin.relation = relation;
        assert_eq!(
            refusal(&request, &observed),
            Some("backup-of-other-cluster")
        );
    }
    request.from_other_cluster = true;
    assert!(is_warned(&request, &observed));
}

#[test]
fn a_healthy_cluster_is_restored_to_its_present_state_only_if_that_is_named() {
    let mut request = request();
    request.replace_running = true;
    let mut observed = observed(&request);
    observed.running = ["m1", "m2", "m3"]
        .map(|name| running(name, OLD, REVISION, true))
        .into();
    assert_eq!(refusal(&request, &observed), None);
    request.backup.is_newest = true;
    assert_eq!(refusal(&request, &observed), Some("nothing-to-restore"));
    observed.running.pop();
    assert_eq!(refusal(&request, &observed), None);
}

#[test]
fn a_member_without_a_quorum_does_not_show_that_nothing_is_lost() {
    let request = request();
    let mut observed = observed(&request);
    observed.running = vec![running("m1", OLD, REVISION, false)];
    let replacement = plan(&request, &observed).unwrap().plan.replacement.unwrap();
    assert!(replacement.loss.is_some());
}
