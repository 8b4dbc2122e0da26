//! The rolling routine on every small cluster, and the choice of members to defragment.

use etcdha_clients::apiserver::NodeState;
use etcdha_clients::etcd::ClusterView;
use etcdha_manifest::pod::StaticPod;
use etcdha_model::ClusterSpec;
use etcdha_model::systemd::ServiceFile;
use etcdha_plan::Action;

use super::observe::{Member, MemberHost};
use super::{Observed, RollingRequest, defrag, restart};
use crate::member::remove::tests::{spec_of, view};
use crate::node::etcd_setup::EtcdSetup;
use crate::node::etcd_setup::tests::setup_of;
use crate::rolling::Surroundings;

const POD: &str = "apiVersion: v1\nkind: Pod\nmetadata: {name: etcd}\nspec: {containers: [{name: \
             etcd, command: [etcd, --name=a]}]}\n";

/// Bit N of `down` stands for the member N + 1.
pub(crate) fn cluster(voters: u64, down: u64) -> (RollingRequest, Observed) {
    let members = (0..voters).map(|index| (index + 1, (down >> index) & 1 == 0));
    with_manifest(&spec_of(voters), view(&members.collect::<Vec<_>>()), POD)
}

/// Returns the request and the facts for the members of `view`, which all have this manifest.
pub(crate) fn with_manifest(
    spec: &ClusterSpec,
    view: ClusterView,
    manifest: &str,
) -> (RollingRequest, Observed) {
    let setup = setup_of(manifest);
    let host = MemberHost {
        file: ServiceFile {
            path: setup.path.clone(),
            text: manifest.to_owned(),
            ..ServiceFile::default()
        },
        setup,
        process: Some((1, 1)),
        is_outdated: false,
        free_bytes: Some(1 << 30),
    };
    let members = spec.members.iter().cloned().zip(view.members.clone());
    let members = members.map(|(spec, listed)| Member {
        spec,
        listed,
        host: Ok(host.clone()),
    });
    let observed = Observed {
        members: members.collect(),
        view,
        is_full: false,
        surroundings: Surroundings::default(),
    };
    let request = RollingRequest {
        spec: spec.clone().into(),
        allow_quorum_risk: false,
        wait_seconds: 1,
        kubeconfig: None,
        interrupted: None,
    };
    (request, observed)
}

#[test]
fn at_most_one_member_is_down_and_the_data_is_compared_after_each() {
    for (voters, mut down) in
        (1..=5).flat_map(|voters| (0..1 << voters).map(move |it| (voters, it)))
    {
        let (request, observed) = cluster(voters, down);
        let plan = restart::plan(&request, &observed, &[]);
        assert_eq!(
            plan.is_ok(),
            voters > 2 && down.count_ones() < 2,
            "{voters} {down:b}"
        );
        for step in plan.iter().flat_map(|it| &it.steps) {
            match &step.action {
                Action::RestartMember(restart) => down |= 1 << (restart.id.0 - 1),
                Action::VerifyMembers(_) => down = 0,
                _ => {}
            }
            assert!(down.count_ones() < 2, "{plan:?}");
        }
    }
}

#[test]
fn no_member_restarts_with_force_new_cluster() {
    let m2 = ["m2".parse().unwrap()];
    for (end_of_command, is_refused) in [
        (", --force-new-cluster]", true),
        (", --force-new-cluster=1]", true),
        (
            "], env: [{name: ETCD_FORCE_NEW_CLUSTER, value: 'True'}]",
            true,
        ),
        (", --force-new-cluster=false]", false),
    ] {
        let (request, mut observed) = cluster(3, 0);
        let text = POD.replace("--name=a]", &format!("--name=a{end_of_command}"));
        let pod = StaticPod::parse(text.as_bytes()).unwrap();
        let host = observed.members[2].host.as_mut().unwrap();
        host.setup = EtcdSetup::of_pod("/etcd.yaml".into(), &pod).unwrap();
        let refusal = restart::plan(&request, &observed, &[]).err();
        assert_eq!(refusal.is_some(), is_refused, "{end_of_command}");
        if let Some(refusal) = refusal {
            assert_eq!(refusal.id.as_str(), "lint-error");
            assert!(refusal.fix.starts_with("on m3: "), "{refusal:?}");
        }
        assert!(restart::plan(&request, &observed, &m2).is_ok());
    }
}

#[test]
fn force_new_cluster_is_not_taken_from_the_cluster_file() {
    let (mut request, observed) = cluster(3, 0);
    request.spec.etcd.extra_args.push(etcdha_model::ExtraArg {
        name: "force-new-cluster".into(),
        value: "true".into(),
    });
    let refusal = restart::plan_settings(&request, &observed, &[]).unwrap_err();
    assert!(refusal.fix.contains("etcd.extraArgs"), "{refusal:?}");
}

#[test]
fn a_cordoned_node_is_not_counted_on() {
    let (request, mut observed) = cluster(3, 0);
    let m2 = ["m2".parse().unwrap()];
    observed.surroundings.kubernetes.nodes = m2.clone().map(|it| (it, NodeState::Cordoned)).into();
    assert_eq!(
        restart::plan(&request, &observed, &[])
            .unwrap_err()
            .id
            .as_str(),
        "node-about-to-fail"
    );
    assert!(restart::plan(&request, &observed, &m2).is_ok());
}

#[test]
fn a_member_is_defragmented_where_it_pays_and_is_safe() {
    for (size, in_use, release, expected) in [
        (100, 70, "3.5.16", Ok(true)),
        (100, 80, "3.5.16", Ok(false)),
        (10, 1, "3.5.16", Ok(false)),
        (100, 70, "3.5.5", Err("defrag-unsafe")),
        (2000, 1000, "3.5.16", Err("disk-space")),
    ] {
        let (request, mut observed) = cluster(3, 0);
        let status = observed.members[1].listed.status.as_mut().unwrap();
        (status.db_size, status.db_in_use, status.version) =
            (size << 20, in_use << 20, release.to_owned());
        let plan = defrag::plan(&request, &observed, &["m2".parse().unwrap()], false);
        assert_eq!(
            plan.map(|it| !it.is_empty()).map_err(|it| it.id.as_str()),
            expected
        );
    }
}
