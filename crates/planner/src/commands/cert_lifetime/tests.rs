//! Tests of the guards that the renewals and the rotation share.

use std::collections::BTreeMap;

use etcdha_examples::{POD, inventory, name, spec_of, view};
use etcdha_inventory::certificate_files::{CertificateFiles, CertificateUse, ETCD, Program};
use etcdha_model::{Refusal, RefusalId};
use etcdha_plan::Starter;

use super::draft::Draft;
use super::{Renewal, Stop, ensure_intact};
use crate::Options;

/// The cluster file has four hosts, of which the first three are members.
fn example() -> (Renewal, CertificateUse) {
    let members = inventory(&spec_of(4), view(&[1, 2, 3].map(|id| (id, true))), POD);
    let found = CertificateUse {
        now: members.collected_at,
        inventory: CertificateFiles::default(),
        authorities: Vec::new(),
        returned: Vec::new(),
        key_errors: Vec::new(),
        unreached: Vec::new(),
        programs: BTreeMap::new(),
    };
    let request = Renewal {
        spec: spec_of(4),
        options: Options::default(),
        kubeconfig: None,
        ca_validity: None,
        leaf_validity: None,
        members: Some(members),
    };
    (request, found)
}

#[test]
fn a_master_that_was_not_reached_stops_the_change() {
    let (request, mut found) = example();
    assert_eq!(ensure_intact(&request, &found), Ok(()));
    let refusal = Refusal::new(RefusalId::HostUnreachable, "m2 is silent", "start it");
    found.unreached.push((name(2), refusal));
    let refusal = ensure_intact(&request, &found).unwrap_err();
    assert!(
        refusal.fix.starts_with("start it; if it is lost"),
        "{refusal:?}"
    );
}

#[test]
fn an_etcd_that_is_not_a_member_stops_the_restarts() {
    let (request, mut found) = example();
    let program = Program {
        starter: Starter::Unit("etcd.service".to_owned()),
        processes: Vec::new(),
        age: 0,
        has_outdated_ca: false,
        has_outdated_leaf: false,
        setup: None,
    };
    found.programs.insert((name(4), ETCD), program);
    let mut draft = Draft::new(&request, &found);
    draft.due.insert((name(1), ETCD));
    let Err(Stop::Refused(refusal)) = draft.restart_servers() else {
        panic!("the restarts were not refused");
    };
    assert!(refusal.what.starts_with("m4 has an etcd"), "{refusal:?}");
}
