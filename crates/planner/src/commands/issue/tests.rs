//! Tests of the planner of `certs gen` and `certs renew`.

use etcdha_examples::{MASTERS_AND_WORKER, name, templates};
use etcdha_inventory::Inventory;
use etcdha_inventory::PairState;
use etcdha_inventory::issuance::{CaState, Issuance, KeyState, LeafState, NodeCerts, Retained};
use etcdha_model::CaFiles;
use etcdha_pki::CertificateKind;

use crate::Planning;
use crate::commands::tests::planning;
use crate::member_files::pair_in;
use crate::request::{Existing, IssueRequest};
use crate::simulator::predict_with;

fn request(existing: Existing) -> Planning<IssueRequest> {
    let request = IssueRequest {
        existing,
        new_keys: false,
    };
    planning(MASTERS_AND_WORKER, request)
}

/// Returns a CA that can sign, and one node with a valid pair.
pub(crate) fn issuance() -> Issuance {
    let spec = &request(Existing::Keep).spec;
    let kind = CertificateKind::Server;
    let leaf = LeafState {
        kind,
        paths: pair_in(&spec.pki.host_dir, spec, &spec.members[0], kind),
        state: PairState::Valid,
        certificate: None,
        key: KeyState::Missing,
        not_after: None,
        names: Vec::new(),
        retained: Retained::default(),
        bypassed_issuer: None,
    };
    let node = NodeCerts {
        name: name(1),
        on: "m1".to_owned(),
        directory: spec.pki.host_dir.clone(),
        ca_path: "/ca.crt".into(),
        has_ca: Ok(true),
        peer_ca_file: None,
        service_access: None,
        leaves: vec![leaf],
    };
    Issuance {
        observed_at: jiff::Timestamp::UNIX_EPOCH,
        ca_files: CaFiles {
            cert: "/ca.crt".into(),
            key: "/ca.key".into(),
        },
        ca: CaState::Ready,
        ca_fallback_node: None,
        has_ca_certificate: true,
        templates: templates(),
        warnings: Vec::new(),
        peer_ca: None,
        nodes: vec![node],
    }
}

#[test]
fn a_renewal_does_not_bypass_an_intermediate_ca() {
    let mut facts = issuance();
    assert!(
        !super::plan(&request(Existing::Renew), &facts)
            .unwrap()
            .is_empty()
    );
    facts.nodes[0].leaves[0].bypassed_issuer = Some("CN=issuing".to_owned());
    let refusal = super::plan(&request(Existing::Renew), &facts).unwrap_err();
    assert!(refusal.what.contains("would drop its chain"), "{refusal:?}");
}

#[test]
fn after_a_kill_only_what_is_missing_is_issued() {
    let mut facts = issuance();
    facts.ca = CaState::Absent;
    facts.nodes[0].has_ca = Ok(false);
    facts.nodes[0].leaves[0].state = PairState::Missing;
    let request = request(Existing::Keep);
    let all = super::plan(&request, &facts).unwrap().steps;
    assert_eq!(all.len(), 3);
    for done in 1..=all.len() {
        let (_, killed) = predict_with(Inventory::default(), facts.clone(), &all[..done]);
        let rest = super::plan(&request, &killed).unwrap();
        assert_eq!(rest.steps, all[done..]);
    }
}
