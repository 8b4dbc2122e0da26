//! Tests of the guards of the renewals and the rotation. The simulator's tests cover whole runs.

use etcdha_examples::{name, spec_of};
use etcdha_inventory::Fact;
use etcdha_inventory::certificate_files::{APISERVER, CertificateUse, ETCD, kubernetes_dir};
use etcdha_inventory::needed_files::OtherPod;
use etcdha_manifest::pod::StaticPod;
use etcdha_model::{Refusal, RefusalId};
use etcdha_steps::{Action, Starter};
use jiff::SignedDuration;

use super::renew::{Renewed, plan_all, plan_authorities};
use super::{Renewal, rotated_ca};
use crate::request::{CertificateRequest, Existing, RotateOptions};
use crate::simulator::tests::certificates::clusters::{
    Pki, WithCertificates, plan, prepare_rotation,
};
use crate::{Options, Request};

const RENEW_CA: CertificateRequest = CertificateRequest::RenewCa { validity: None };

fn refusal(request: CertificateRequest, cluster: &WithCertificates) -> Refusal {
    plan(
        &Request::Certificates(request),
        &Options::default(),
        cluster,
    )
    .unwrap_err()
}

fn changed(change: impl FnOnce(&mut CertificateUse)) -> WithCertificates {
    let mut cluster = Pki::USUAL.cluster();
    change(&mut cluster.facts.certificates);
    cluster
}

#[test]
fn a_master_that_was_not_reached_stops_the_change() {
    let silent = Refusal::new(RefusalId::HostUnreachable, "m2 is silent", "start it");
    let cluster = changed(|found| found.unreached.push((name(2), silent)));
    let refusal = refusal(RENEW_CA, &cluster);
    assert!(
        refusal.fix.starts_with("start it; if it is lost"),
        "{refusal:?}"
    );
}

#[test]
fn an_etcd_that_is_not_a_member_stops_the_restarts() {
    let cluster = changed(|found| {
        let program = found.programs[&(name(1), ETCD)].clone();
        found.programs.insert((name(4), ETCD), program);
    });
    let refusal = refusal(RENEW_CA, &cluster);
    assert!(refusal.what.starts_with("m4 has an etcd"), "{refusal:?}");
}

#[test]
fn nothing_is_renewed_with_a_wrong_clock_a_damaged_file_or_no_key() {
    type Change = fn(&mut CertificateUse);
    let cases: [(Change, _); 5] = [
        (|found| found.clocks[1].1 = None, RefusalId::HostFilesOnly),
        (
            |found| found.clocks[1].1 = Some(SignedDuration::from_mins(-6)),
            RefusalId::ClockSkew,
        ),
        (
            |found| found.now -= SignedDuration::from_hours(500 * 24),
            RefusalId::ClockSkew,
        ),
        (
            |found| found.stored.files[0].damage = Some("it is empty".into()),
            RefusalId::CertificateUnreadable,
        ),
        (|found| found.authorities.clear(), RefusalId::CaUnusable),
    ];
    for (change, expected) in cases {
        assert_eq!(
            refusal(CertificateRequest::RENEW_ALL, &changed(change)).id,
            expected
        );
    }
    let expired = Pki {
        leaf_days: -1,
        ..Pki::USUAL
    };
    assert_eq!(
        refusal(RENEW_CA, &expired.cluster()).id,
        RefusalId::CertificatesExpired
    );
}

#[test]
fn a_rotation_is_finished_before_anything_else_changes_a_ca() {
    let mut cluster = Pki {
        has_peer_ca: true,
        ..Pki::USUAL
    }
    .cluster();
    prepare_rotation(&mut cluster, false);
    cluster.inventory.rotation = Fact::Known("/ca-rotation.pem".to_owned());
    let of_peers = RotateOptions {
        for_peers: true,
        ..RotateOptions::default()
    };
    for request in [
        RENEW_CA,
        CertificateRequest::issue(Vec::new(), Existing::Renew),
        CertificateRequest::RotateCa(of_peers),
    ] {
        assert_eq!(refusal(request, &cluster).id, RefusalId::CaRotating);
    }
}

#[test]
fn a_rotation_does_not_lock_other_clients_out_unasked() {
    let mut cluster = Pki::USUAL.cluster();
    prepare_rotation(&mut cluster, false);
    let state = cluster.facts.etcd_ca.as_mut().unwrap();
    state.other_clients.push("10.0.0.50".to_owned());
    let request = CertificateRequest::RotateCa(RotateOptions::default());
    assert_eq!(refusal(request, &cluster).id, RefusalId::OtherClients);
}

#[test]
fn only_a_root_that_is_etcds_alone_is_rotated() {
    let why = |for_peers, change: fn(&mut CertificateUse)| {
        let cluster = changed(change);
        let stored = &cluster.facts.certificates.stored;
        rotated_ca::with_leaves(&spec_of(3), stored, for_peers)
            .unwrap_err()
            .what
    };
    assert_eq!(why(true, |_| {}), "peers have no CA of their own");
    let shared = why(false, |found| found.stored.files[1].is_for_etcd = false);
    assert!(shared.contains("Kubernetes uses the same CA"), "{shared}");
    let mixed = why(false, |found| {
        let other = Pki::USUAL.cluster().facts.certificates;
        found.stored.files[2] = other.stored.files[2].clone();
    });
    assert!(mixed.contains("not all signed by one CA"), "{mixed}");
    let intermediate = why(false, |found| {
        let chains = found
            .stored
            .files
            .iter_mut()
            .flat_map(|file| &mut file.chains);
        chains
            .flatten()
            .for_each(|certificate| certificate.self_signed = false);
    });
    assert!(
        intermediate.contains("is an intermediate CA"),
        "{intermediate}"
    );
}

fn renewal(cluster: &WithCertificates) -> Renewal<'_> {
    Renewal::of(
        &cluster.inventory,
        &cluster.facts.certificates,
        &Options::default(),
    )
    .unwrap()
}

#[test]
fn a_renewal_misses_only_the_unreachable_nodes_that_it_is_about() {
    let missed = |cluster: &WithCertificates, nodes: &[_]| {
        plan_all(&renewal(cluster), nodes, None)
            .unwrap()
            .missed_nodes
    };
    assert!(missed(&Pki::USUAL.cluster(), &[]).is_empty());
    let without_m3 = changed(|found| {
        found.stored.files.retain(|file| file.node != name(3));
        found.stored.unreachable.push(name(3));
    });
    assert_eq!(missed(&without_m3, &[]), [name(3)]);
    assert!(missed(&without_m3, &[name(1)]).is_empty());
}

#[test]
fn a_renewal_names_what_it_leaves_out() {
    let exceptions = |cluster: &WithCertificates, nodes: &[_]| {
        let renewed = plan_all(&renewal(cluster), nodes, None).unwrap();
        renewed.exceptions.join("\n")
    };
    assert_eq!(exceptions(&Pki::USUAL.cluster(), &[]), "");
    let without_m3 = changed(|found| {
        found.stored.files.retain(|file| file.node != name(3));
        found.stored.unreachable.push(name(3));
    });
    assert_eq!(
        exceptions(&without_m3, &[]),
        "m3 can't be reached, and keeps its certificates."
    );
    assert_eq!(exceptions(&without_m3, &[name(1)]), "");
    let without_keys = Pki {
        has_keys: false,
        leaf_days: 100,
        ..Pki::USUAL
    };
    let said = exceptions(&without_keys.cluster(), &[]);
    assert!(said.starts_with("Not renewed: CN=m1 expires"), "{said}");
    let said = plan_authorities(&renewal(&without_keys.cluster()), None)
        .unwrap()
        .exceptions;
    assert!(
        said[0].starts_with("Not renewed: CN=clients expires"),
        "{said:?}"
    );
    let ending_with_the_ca = Pki {
        ca_days: 100,
        leaf_days: 100,
        ..Pki::USUAL
    };
    let said = exceptions(&ending_with_the_ca.cluster(), &[]);
    assert!(
        said.ends_with("etcdha certs renew-ca") && said.lines().count() == 1,
        "{said}"
    );
}

#[test]
fn cluster_info_gets_a_renewed_ca_although_nothing_else_is_left_to_do() {
    let mut cluster = changed(|found| {
        let mut ca = found.stored.files[1].clone();
        ca.path = kubernetes_dir(&spec_of(3)).join("ca.crt");
        found.stored.files.push(ca);
        let program = found.programs[&(name(1), ETCD)].clone();
        found.programs.insert((name(1), APISERVER), program);
        found.kubeconfig = Some("/admin.conf".into());
    });
    let current = cluster.facts.certificates.stored.files[1].chains[0].clone();
    let mut outdated = current.clone();
    outdated[0].not_after -= SignedDuration::from_hours(1);
    let mut planned = |cluster_info| -> Renewed {
        cluster.facts.certificates.cluster_info = cluster_info;
        // With this validity, no CA would last longer.
        plan_authorities(&renewal(&cluster), Some(SignedDuration::from_hours(1))).unwrap()
    };
    let steps = planned(Fact::Known(outdated)).plan.steps;
    assert!(steps.len() == 1 && matches!(steps[0].action, Action::SetClusterInfoCa(_)));
    assert!(planned(Fact::Known(current)).plan.is_empty());
    let unknown = planned(Fact::Unreadable("no apiserver answers".to_owned()));
    assert!(unknown.plan.is_empty() && unknown.exceptions[0].contains("cluster-info"));
}

#[test]
fn another_static_pod_restarts_for_a_renewed_file_or_is_named() {
    let manifest = std::path::PathBuf::from("/etc/kubernetes/manifests/vip.yaml");
    let planned = |is_seen_to_run: bool| {
        let inventory = changed(|found| {
            let key = (name(1), "kube-vip");
            let files = found.stored.files.iter_mut();
            for file in files.filter(|file| file.node == key.0) {
                file.readers.push(key.1);
            }
            let pod = OtherPod {
                manifest: manifest.clone(),
                pod: StaticPod::parse(etcdha_examples::POD.as_bytes()).unwrap(),
            };
            found.stored.other_pods.insert(key.clone(), pod);
            let mut program = found.programs[&(name(1), ETCD)].clone();
            (program.starter, program.setup) = (Starter::Manifest(manifest.clone()), None);
            found
                .programs
                .extend(is_seen_to_run.then_some((key, program)));
        });
        let validity = SignedDuration::from_hours(20 * 365 * 24);
        let renewed = plan_authorities(&renewal(&inventory), Some(validity)).unwrap();
        let restarts = renewed.plan.steps.iter().filter(|step| {
            matches!(&step.action, Action::RestartProgram(it) if it.starter == Starter::Manifest(manifest.clone()))
        });
        (restarts.count(), renewed.exceptions)
    };
    assert_eq!(planned(true), (1, Vec::new()));
    let (restarts, exceptions) = planned(false);
    assert_eq!(restarts, 0);
    assert!(exceptions[0].contains("kube-vip on m1"), "{exceptions:?}");
}
