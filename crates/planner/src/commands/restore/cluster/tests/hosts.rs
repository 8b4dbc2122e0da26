//! The hosts' current state takes precedence over the cluster file and earlier observations.

use super::*;

fn pod_of(observed: &mut Restoring, index: usize) -> &mut EtcdPod {
    match &mut observed.members[index].supervisor {
        Some(MemberSupervisor::Pod(FoundEtcd::One(pod))) => pod,
        other => panic!("{other:?}"),
    }
}

#[test]
fn peer_urls_are_those_of_the_manifests() {
    let request = request();
    let mut observed = observed(&request);
    pod_of(&mut observed, 0).peer_urls = vec!["https://m1.lab.example:2380".into()];
    pod_of(&mut observed, 1).peer_urls = vec!["http://10.0.0.12:12380".into()];
    let pod = pod_of(&mut observed, 2);
    pod.peer_urls = vec![
        "https://10.1.0.13:2380".into(),
        "https://10.2.0.13:2380".into(),
    ];
    pod.client_urls = vec!["https://10.0.0.13:2379".into()];
    let steps = plan(&request, &observed).unwrap().plan.steps;
    let probed = ["10.0.0.11:2380", "10.0.0.12:12380", "10.1.0.13:2380"];
    for (index, probed) in probed.into_iter().enumerate() {
        let Action::StageData(stage) = &steps[index].action else {
            panic!("{}", steps[index].action)
        };
        assert!(stage.swap.peer_url.to_string().ends_with(probed));
        for (other, peer) in stage.order.members.iter().enumerate() {
            let urls: Vec<_> = peer.peer_urls.iter().map(ToString::to_string).collect();
            assert_eq!(urls, pod_of(&mut observed, other).peer_urls);
        }
    }
    // A manifest copied from another host.
    pod_of(&mut observed, 2).client_urls.clear();
    assert_eq!(id(&request, &observed), "etcd-manifest-differs");
}

#[test]
fn the_release_is_that_of_each_manifest() {
    let request = request();
    let mut observed = observed(&request);
    let written_by = |observed: &mut Restoring, version: &str| {
        let snapshot = observed.snapshot.contents.as_mut().unwrap();
        snapshot.summary.storage_version = Some(version.into());
    };
    written_by(&mut observed, "3.6.0");
    let refusal = plan(&request, &observed).unwrap_err();
    assert!(refusal.what.ends_with("according to the cluster file"));
    for index in 0..3 {
        pod_of(&mut observed, index).release = Some(EtcdVersion::new(3, 6, 14));
    }
    plan(&request, &observed).unwrap();
    for newer in ["3.7.0", "3.99.0", "4.0.0"] {
        written_by(&mut observed, newer);
        assert_eq!(id(&request, &observed), "snapshot-newer", "{newer}");
    }
    written_by(&mut observed, "3.6.0");
    pod_of(&mut observed, 1).release = Some(EtcdVersion::new(3, 5, 30));
    let refusal = plan(&request, &observed).unwrap_err();
    assert!(refusal.what.starts_with("m2: "), "{}", refusal.what);
}

#[test]
fn a_left_out_member_is_queried_with_the_scheme_and_port_of_the_others() {
    let request = request();
    let mut members = observed(&request).members;
    members.pop();
    let m3 = &request.spec.members[2];
    let asked = |members: &[_]| urls::url_to_ask(&request.spec, members, m3).to_string();
    members[0].client_url = "http://10.0.0.11:4001".parse().unwrap();
    assert_eq!(asked(&members), "https://10.0.0.13:2379");
    members[1].client_url = "http://10.0.0.12:4001".parse().unwrap();
    assert_eq!(asked(&members), "http://10.0.0.13:4001");
}

#[test]
fn a_service_needs_its_unit_and_its_files_before_anything_stops() {
    let mut request = request();
    let mut observed = observed(&request);
    let service = |found: Option<EtcdUnit>| {
        Some(MemberSupervisor::Service {
            unit: "etcd".into(),
            is_managed: true,
            found: found.map(Box::new),
        })
    };
    observed.members[2].supervisor = service(Some(EtcdUnit::default()));
    plan(&request, &observed).unwrap();
    observed.members[2].supervisor = service(Some(EtcdUnit {
        missing: vec!["--cert-file=/x".into()],
        ..EtcdUnit::default()
    }));
    assert_eq!(id(&request, &observed), "file-not-in-pod");
    observed.members[2].supervisor = service(None);
    assert_eq!(id(&request, &observed), "etcd-manifest-missing");
    request.spec.etcd.service.manage = false;
    plan(&request, &observed).unwrap();
}

#[test]
fn a_member_that_was_replaced_since_the_restore_has_lost_nothing() {
    let request = request();
    let mut observed = after_verification(&request);
    let data = observed.members[1].data.as_mut().unwrap();
    data.identity.as_mut().unwrap().0 = MemberId(7);
    let cluster = plan(&request, &observed).unwrap().cluster;
    assert_eq!(cluster.members[1].id, MemberId(7));

    observed.members[2].data.as_mut().unwrap().has_member = false;
    let refusal = plan(&request, &observed).unwrap_err();
    assert!(refusal.what.ends_with("; m3 has lost that data since"));
    assert!(refusal.fix.ends_with("then etcdha member replace m3"));
    observed.members[0].data.as_mut().unwrap().has_member = false;
    let refusal = plan(&request, &observed).unwrap_err();
    assert!(refusal.fix.ends_with("etcdha recover"));
}

/// The nodes whose logs are compared after the stop, and the writes that are known.
fn compared(request: &ClusterRestore, observed: &Restoring) -> Option<String> {
    let mut steps = plan(request, observed).unwrap().plan.steps.into_iter();
    steps.find_map(|step| match step.action {
        Action::VerifyNoWrites(check) => {
            let nodes: Vec<_> = check.logs.iter().map(|(node, _)| node.as_str()).collect();
            Some(format!("{} {:?}", nodes.join(","), check.known))
        }
        _ => None,
    })
}

#[test]
fn logs_are_compared_again_unless_the_plan_discards_their_writes() {
    let mut request = request();
    let mut observed = observed(&request);
    for (index, member) in (7..).zip(&mut observed.members) {
        let data = member.data.as_mut().unwrap();
        (data.has_member, data.is_log_readable) = (true, true);
        data.identity = Some((MemberId(index), OLD));
        data.last_write = Some((2, index));
    }
    let known = "[(2, 7), (2, 8), (2, 9)]";
    assert_eq!(
        compared(&request, &observed).unwrap(),
        format!("m1,m2,m3 {known}")
    );
    // m1 has started on an empty disk, and an apiserver writes to it.
    observed.running = vec![running("m1", OLD, 3, true)];
    observed.origin.relation = Relation::BeforeEmptyStart;
    assert_eq!(
        compared(&request, &observed).unwrap(),
        format!("m2,m3 {known}")
    );
    // The whole cluster was set up again.
    observed.running.push(running("m2", OLD, 3, true));
    assert_eq!(compared(&request, &observed).unwrap(), format!(" {known}"));
    // In a recovery that is the old quorum, and the baseline is the observation before the copy.
    request.last_writes = Some([("m2".parse().unwrap(), Some((2, 5)))].into());
    assert_eq!(compared(&request, &observed).unwrap(), "m2 [(2, 5)]");
    request.replace_running = true;
    assert_eq!(compared(&request, &observed), None);
}
