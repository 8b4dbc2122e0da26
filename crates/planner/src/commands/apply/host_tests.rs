//! Tests of what `apply` and `reset` refuse because of a host.

use etcdha_examples::{POD, inventory, name, spec_of, spec_with_endpoint, view};
use etcdha_inventory::nodes::{
    AbsentFacts, AbsentHost, Balancer, BareHosts, ClusterNodes, EtcdHost, NodeChecks,
};
use etcdha_inventory::{Fact, Inventory};
use etcdha_model::host::{Account, Finding, Rule};
use etcdha_model::{ClusterSpec, MemberSpec, RefusalId, Severity, Topology};

use super::tests::{listed, request, stock};
use super::{ApplyFacts, create, hosts, reset};

fn violation(rule: Rule, number: u64) -> Finding {
    Finding {
        rule,
        severity: Severity::Error,
        location: name(number),
        message: "something".to_owned(),
        fix: "correct it".to_owned(),
    }
}

/// Checks a cluster to which m2 and m3 join, and which the master m4 leaves.
fn check(change: fn(&mut ClusterNodes, &mut NodeChecks)) -> Result<Vec<String>, RefusalId> {
    let mut facts = stock();
    facts.absent.push(AbsentFacts {
        removal: None,
        joined_at: None,
        member: MemberSpec::new(name(4), "10.0.0.14".parse().unwrap(), Topology::Stacked),
        listed: Some(listed("m4", true)),
        host: AbsentHost::Joined { has_etcd: true },
    });
    let programs = |number| (name(number), [(); 2].map(|()| "v1.34.3".parse().ok()));
    let mut checks = NodeChecks {
        programs: (2..=4).map(programs).collect(),
        ..NodeChecks::default()
    };
    change(&mut facts, &mut checks);
    let inventory = Inventory {
        declared: Some(spec_with_endpoint()),
        ..Inventory::default()
    };
    let observed = ApplyFacts::new(inventory, Some(facts));
    hosts::check(&request(), &observed, &checks).map_err(|refusal| refusal.id)
}

#[test]
fn a_host_that_can_not_join_or_leave_is_refused() {
    use RefusalId::{
        EndpointInUse, FactUnknown, HostUnfit, KubernetesMissing, NodeNameTaken, VipInUse,
    };
    type Change = fn(&mut ClusterNodes, &mut NodeChecks);
    let cases: [(Change, _); 10] = [
        (
            |_, checks| drop(checks.programs.insert(name(2), [None, None])),
            KubernetesMissing,
        ),
        (
            |_, checks| drop(checks.programs.insert(name(4), [None, None])),
            KubernetesMissing,
        ),
        (|_, checks| checks.programs.clear(), FactUnknown),
        (
            |facts, _| facts.nodes[1].listed = Some(listed("m2", true)),
            NodeNameTaken,
        ),
        (
            |facts, _| facts.absent[0].host = AbsentHost::Bare,
            NodeNameTaken,
        ),
        (
            |_, checks| checks.violations.push(violation(Rule::PortTaken, 2)),
            HostUnfit,
        ),
        (
            |_, checks| checks.violations.push(violation(Rule::NoRuntime, 2)),
            HostUnfit,
        ),
        (
            |_, checks| {
                checks
                    .violations
                    .push(violation(Rule::CgroupDriverDiffers, 2));
            },
            HostUnfit,
        ),
        (
            |_, checks| checks.taken_address = Some(("10.0.0.9:6443".parse().unwrap(), name(1))),
            VipInUse,
        ),
        (
            |_, checks| {
                checks
                    .only_holders
                    .extend([(name(4), "10.0.0.9".parse().unwrap())]);
            },
            EndpointInUse,
        ),
    ];
    for (number, (change, expected)) in cases.into_iter().enumerate() {
        assert_eq!(check(change), Err(expected), "{number}");
    }
}

#[test]
fn what_apply_corrects_or_what_is_gone_is_no_obstacle() {
    let accepted = check(|facts, checks| {
        facts.nodes[1].listed = Some(listed("m2", true));
        checks.without_kubelet.push(name(2));
        checks.gets_runtime = true;
        checks.violations = vec![
            violation(Rule::NoRuntime, 2),
            violation(Rule::CgroupDriverDiffers, 1),
        ];
        checks.with_schedule = vec![name(4), name(1)];
        // m2 is about to join, and may take the pods.
        checks.open_nodes.push("m4".to_owned());
    });
    assert_eq!(accepted, Ok(Vec::new()));
}

#[test]
fn kube_proxy_is_not_restarted_if_its_pods_would_be_rejected() {
    let result = check(|_, checks| checks.kube_proxy_rejection = Some("a webhook".to_owned()));
    assert_eq!(result, Err(RefusalId::PodRejected));
}

fn balancer(reached: &[u64]) -> Vec<Balancer> {
    vec![Balancer {
        server: "10.0.0.2:6443".parse().unwrap(),
        reached: reached.iter().copied().map(name).collect(),
        is_on_leaving_master: false,
    }]
}

#[test]
fn a_master_leaves_only_if_the_load_balancer_reaches_another() {
    let only_m4 = check(|_, checks| checks.balancers = balancer(&[4]));
    assert_eq!(only_m4, Err(RefusalId::EndpointInUse));
    let also_m1 = check(|_, checks| checks.balancers = balancer(&[1, 4]));
    assert_eq!(also_m1, Ok(Vec::new()));
    let unknown = check(|_, checks| checks.balancers = balancer(&[]));
    assert!(unknown.unwrap()[0].starts_with("No connection to 10.0.0.2:6443"));
    let floating = check(|_, checks| {
        checks.balancers = balancer(&[4]);
        checks.balancers[0].is_on_leaving_master = true;
    });
    assert_eq!(floating.unwrap().len(), 1);
    let pinned = check(|_, checks| checks.pinned_daemons.push("a setting".to_owned()));
    assert_eq!(pinned, Err(RefusalId::EndpointInUse));
}

#[test]
fn what_only_one_host_does_is_a_warning() {
    let warnings = check(|facts, checks| {
        facts.nodes.remove(1);
        checks.open_nodes.push("m4".to_owned());
        checks.with_schedule.push(name(4));
        checks
            .only_holders
            .insert(name(1), "10.0.0.9".parse().unwrap());
    });
    let starts = [
        "No node but m4 takes",
        "Only m4 saves",
        "Only m1 has the endpoint's",
    ];
    let warnings = warnings.unwrap();
    assert_eq!(warnings.len(), starts.len());
    assert!(
        warnings
            .iter()
            .zip(starts)
            .all(|(warning, start)| warning.starts_with(start))
    );
}

#[test]
fn no_cluster_is_created_beside_the_remains_of_another() {
    use RefusalId::{ClusterExists, HostUnexpected, HostUnfit, TwoVoters};
    type Change = fn(&mut ClusterSpec, &mut BareHosts);
    let cases: [(Change, _); 8] = [
        (|_, _| {}, None),
        (
            |_, hosts| hosts.with_data.push(name(2)),
            Some(ClusterExists),
        ),
        (
            |_, hosts| hosts.still_joined.push(name(4)),
            Some(ClusterExists),
        ),
        (|spec, _| spec.members.truncate(2), Some(TwoVoters)),
        (
            |_, hosts| hosts.external[0].unit = Some(b"[Unit]".into()),
            Some(HostUnexpected),
        ),
        (
            |_, hosts| hosts.external[0].has_systemd = false,
            Some(HostUnfit),
        ),
        (|spec, _| spec.etcd.static_pod = true, Some(HostUnfit)),
        // Somebody else has set up this etcd.
        (|_, hosts| hosts.external[0].has_data = true, None),
    ];
    for (number, (change, expected)) in cases.into_iter().enumerate() {
        let mut spec = spec_of(3);
        let mut hosts = BareHosts::default();
        hosts.external.push(EtcdHost {
            has_member: false,
            preparations: Vec::new(),
            member: spec.members[0].clone(),
            has_data: false,
            unit: None,
            environment: None,
            account: Some(Account { uid: 1, gid: 1 }),
            has_binary: true,
            has_systemd: true,
        });
        change(&mut spec, &mut hosts);
        let refused = |nodes| {
            create::check(&spec, &hosts, nodes, false)
                .err()
                .map(|refusal| refusal.id)
        };
        let with_cluster = stock().nodes;
        assert_eq!(refused(&with_cluster[1..2]), expected, "{number}");
        assert_eq!(refused(&with_cluster), Some(ClusterExists));
    }
}

#[test]
fn no_cluster_is_created_whose_pods_would_have_the_addresses_of_its_nodes() {
    let mut spec = spec_of(3);
    spec.networking.pod_subnet = "10.0.0.0/16".parse().ok();
    let refusal = create::check(&spec, &BareHosts::default(), &[], false).unwrap_err();
    assert_eq!(refusal.id, RefusalId::NetworksOverlap);
}

#[test]
fn a_cluster_ends_only_if_no_member_is_left_without_a_quorum() {
    let spec = spec_of(3);
    let refused = |inventory: &Inventory| {
        reset::ensure_all_declared(&spec, inventory)
            .err()
            .map(|refusal| refusal.id)
    };
    let mut found = inventory(&spec, view(&[(1, true), (4, true)]), POD);
    assert_eq!(refused(&found), Some(RefusalId::NodeUndeclared));
    found.etcd = Fact::Unreadable("etcdserver: user name is empty".to_owned());
    assert_eq!(refused(&found), Some(RefusalId::UserNeeded));
    found.etcd = Fact::Unreadable("Connection refused".to_owned());
    assert_eq!(refused(&found), None);
    found.etcd = Fact::NotCollected;
    assert_eq!(refused(&found), Some(RefusalId::QuorumUnknown));
    found
        .hosts
        .iter_mut()
        .for_each(|host| host.process = Fact::Absent);
    assert_eq!(refused(&found), None);

    let checks = NodeChecks {
        foreign: Some((name(2), name(1))),
        ..NodeChecks::default()
    };
    assert_eq!(
        reset::ensure_one_cluster(&checks).unwrap_err().id,
        RefusalId::HostOfOtherCluster
    );
}
