//! Tests of the planner of `certs gen` and `certs renew`.

use etcdha_examples::{MASTERS_AND_WORKER, name, templates};
use etcdha_inventory::PairState;
use etcdha_inventory::issuance::{CaState, Issuance, KeyState, LeafState, NodeCerts, Retained};
use etcdha_model::CaFiles;
use etcdha_pki::CertificateKind;

use crate::commands::tests::planning;
use crate::member_files::pair_in;
use crate::request::{Existing, IssueRequest};

#[test]
fn a_renewal_does_not_bypass_an_intermediate_ca() {
    let renewal = IssueRequest {
        existing: Existing::Renew,
        new_keys: false,
    };
    let request = planning(MASTERS_AND_WORKER, renewal);
    let (spec, kind) = (&request.spec, CertificateKind::Server);
    let leaf = LeafState {
        kind,
        paths: pair_in(&spec.pki.host_dir, spec, &spec.members[0], kind),
        state: PairState::Valid,
        certificate: None,
        key: KeyState::Missing,
        names: Vec::new(),
        retained: Retained::default(),
        bypassed_issuer: Some("CN=issuing".to_owned()),
    };
    let node = NodeCerts {
        name: name(1),
        on: "m1".to_owned(),
        directory: spec.pki.host_dir.clone(),
        ca_path: "/ca.crt".into(),
        has_ca: Ok(true),
        peer_ca_file: None,
        leaves: vec![leaf],
    };
    let mut facts = Issuance {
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
    };
    let refusal = super::plan(&request, &facts).unwrap_err();
    assert!(refusal.what.contains("would drop its chain"), "{refusal:?}");
    facts.nodes[0].leaves[0].bypassed_issuer = None;
    assert!(!super::plan(&request, &facts).unwrap().is_empty());
}
