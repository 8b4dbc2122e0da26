//! Tests of the plans and refusals of `member update`, from constructed facts.

use std::path::Path;

use etcdha_examples::view;
use etcdha_inventory::issuance::Retained;
use etcdha_inventory::lost_address::{LostAddress, Move};
use etcdha_inventory::moving::MovedFiles;
use etcdha_manifest::{EtcdAddresses, readdress};
use etcdha_model::kubernetes::NodeState;
use etcdha_model::{MemberId, MemberSpec};
use etcdha_pki::CertificateKind;
use etcdha_steps::{LeafIssue, Step};

use super::*;
use crate::issuing::{LeafDestination, leaf_issue};
use crate::rolling::Surroundings;

pub(crate) use super::plan::plan;

const MANIFEST: &str = include_str!("../../../../../tests/data/manifests/etcd-kubeadm-1.20.yaml");

/// m2 is to move from 10.0.0.12, where it listens, to 10.0.0.22.
pub(crate) fn request(extra: &str) -> Planning<UpdateRequest> {
    let file = format!(
        "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: prod\netcd: {{version: 3.5.16}}\nmembers:\n\
         - {{name: m1, address: 10.0.0.11, root: /m1}}\n\
         - {{name: m2, address: 10.0.0.22, root: /m2, extraAddresses: [{extra}]}}\n\
         - {{name: m3, address: 10.0.0.13, root: /m3}}\n"
    );
    let request = UpdateRequest {
        name: "m2".parse().unwrap(),
        declaration: None,
        ignore_lint: Vec::new(),
    };
    Planning {
        allow_quorum_risk: true,
        ..crate::commands::tests::planning(&file, request)
    }
}

fn server_certificate(request: &Planning<UpdateRequest>) -> LeafIssue {
    let templates = etcdha_examples::templates();
    let spec = &request.spec;
    let destination = LeafDestination {
        on: "m2",
        directory: &spec.pki.host_dir,
        replace: false,
    };
    leaf_issue(
        spec,
        &templates,
        &spec.members[1],
        CertificateKind::Server,
        destination,
        &Retained::default(),
    )
    .unwrap()
}

/// Edits a manifest for the addresses of `member`.
pub(crate) fn moved_pod(
    request: &Planning<UpdateRequest>,
    member: &MemberSpec,
    manifest: &str,
) -> MovedFiles {
    let path = Path::new("/etc/kubernetes/manifests/etcd.yaml");
    MovedFiles::of_pod(&request.spec, member, (path, 0o600, manifest)).unwrap()
}

/// The facts for a host whose manifest has the addresses in `listens`.
pub(crate) fn facts(
    request: &Planning<UpdateRequest>,
    members: &[(u64, bool)],
    listens: &[&str],
) -> Facts {
    let view = view(members);
    let listed = view
        .members
        .iter()
        .find(|member| member.info.name == "m2")
        .cloned();
    let url = |host: &str, port: u16| format!("https://{host}:{port}");
    let to = EtcdAddresses {
        client: url(listens[0], 2379).parse().unwrap(),
        peer: url(listens[0], 2380).parse().unwrap(),
        listen_client: ["127.0.0.1"]
            .iter()
            .chain(listens)
            .map(|host| url(host, 2379).parse().unwrap())
            .collect(),
        listen_peer: listens
            .iter()
            .map(|host| url(host, 2380).parse().unwrap())
            .collect(),
    };
    // That is the release of the other members.
    let manifest = MANIFEST.replace("etcd:3.4.13-0", "etcd:3.5.16-0");
    let text = readdress(&manifest, &to).unwrap();
    let restart = moved_pod(request, request.spec.member(&request.name).unwrap(), &text);
    Facts {
        view,
        listed,
        configs: Vec::new(),
        surroundings: Surroundings::default(),
        moving: Moving {
            restart: Ok(restart),
            address_error: None,
            stranded: Vec::new(),
            certificates: vec![server_certificate(request)],
            no_ca: None,
            ca_fallback_node: None,
            apiserver_certificate: None,
        },
        repointing: Ok(Plan::default()),
    }
}

fn render(request: &Planning<UpdateRequest>, facts: &Facts) -> String {
    let member = request.spec.member(&request.name).unwrap();
    match plan(request, member, facts) {
        Err(refusal) => format!("refused [{}]", refusal.id),
        Ok(plan) => {
            let line = |step: &Step| format!("{}: {}", step.on, step.action);
            plan.steps.iter().map(line).collect::<Vec<_>>().join("\n")
        }
    }
}

const ALL: [(u64, bool); 3] = [(1, true), (2, true), (3, true)];

#[test]
fn the_new_address_is_tried_before_the_members_learn_of_it() {
    let facts = facts(&request("10.0.0.12"), &ALL, &["10.0.0.12"]);
    insta::assert_snapshot!(render(&request("10.0.0.12"), &facts), @r"
    m2: write the server certificate
    all: verify: 3 members equal at one revision
    m2: write etcd.yaml (10.0.0.22)
    m2: wait until it serves at 10.0.0.22 (≤ 3m)
    all: verify: 3 members equal at one revision
    all: tell the members that m2 is at https://10.0.0.22:2380
    all: verify: 3 members equal at one revision
    ");
}

#[test]
fn the_old_address_goes_when_nobody_uses_it() {
    let both = ["10.0.0.22", "10.0.0.12"];
    let kept = facts(&request("10.0.0.12"), &ALL, &both).moving.restart;
    let mut facts = facts(&request(""), &ALL, &both);
    facts.moving.certificates.clear();
    let info = &mut facts.listed.as_mut().unwrap().info;
    info.peer_urls = vec!["https://10.0.0.22:2380".parse().unwrap()];
    info.client_urls = vec!["https://10.0.0.22:2379".parse().unwrap()];
    insta::assert_snapshot!(render(&request(""), &facts), @r"
    all: verify: 3 members equal at one revision
    m2: write etcd.yaml (10.0.0.22)
    m2: wait until it serves at 10.0.0.22 (≤ 3m)
    all: verify: 3 members equal at one revision
    ");
    assert_eq!(
        render(
            &request("10.0.0.12"),
            &Facts {
                moving: Moving {
                    restart: kept,
                    ..facts.moving.clone()
                },
                ..facts.clone()
            }
        ),
        "",
        "it is there already"
    );
    facts.moving.stranded = vec!["m1".parse().unwrap()];
    assert_eq!(render(&request(""), &facts), "refused [address-in-use]");
}

#[test]
fn a_killed_run_is_resumed() {
    let mut facts = facts(&request("10.0.0.12"), &ALL, &["10.0.0.22", "10.0.0.12"]);
    facts.moving.certificates.clear();
    insta::assert_snapshot!(render(&request("10.0.0.12"), &facts), @r"
    m2: wait until it serves at 10.0.0.22 (≤ 3m)
    all: tell the members that m2 is at https://10.0.0.22:2380
    all: verify: 3 members equal at one revision
    ");
}

#[test]
fn a_member_restarts_only_while_all_others_work() {
    let options = request("10.0.0.12");
    let unhealthy = facts(
        &request("10.0.0.12"),
        &[(1, true), (2, true), (3, false)],
        &["10.0.0.12"],
    );
    assert_eq!(render(&options, &unhealthy), "refused [member-unhealthy]");
    let restarting = facts(
        &request("10.0.0.12"),
        &[(1, true), (2, false), (3, true)],
        &["10.0.0.12"],
    );
    assert!(!render(&options, &restarting).starts_with("refused"));
    let mut learner = facts(&request("10.0.0.12"), &ALL, &["10.0.0.12"]);
    learner.listed.as_mut().unwrap().info.is_learner = true;
    assert_eq!(render(&options, &learner), "refused [member-is-learner]");
    learner.listed = None;
    assert_eq!(render(&options, &learner), "refused [unknown-member]");
    let mut service = facts(&request("10.0.0.12"), &ALL, &["10.0.0.12"]);
    service.moving.restart = Err("it has no manifest".into());
    assert_eq!(render(&options, &service), "refused [update-by-hand]");
    let mut no_ca = facts(&request("10.0.0.12"), &ALL, &["10.0.0.12"]);
    no_ca.moving.no_ca = Some("no key".into());
    assert_eq!(render(&options, &no_ca), "refused [ca-unusable]");
}

#[test]
fn a_restart_that_leaves_no_member_to_spare_needs_the_flag() {
    let mut options = request("10.0.0.12");
    options.allow_quorum_risk = false;
    let five = [2, 1, 3, 4, 5].map(|id| (id, true));
    for voters in 1..=5 {
        let mut facts = facts(&options, &five[..voters], &["10.0.0.12"]);
        let output = render(&options, &facts);
        assert_eq!(output == "refused [quorum-at-risk]", voters < 5, "{output}");
        assert_eq!(output.contains("write etcd.yaml"), voters == 5, "{output}");
        facts.surroundings.kubernetes =
            etcdha_examples::with_nodes(vec![("m3".parse().unwrap(), NodeState::Cordoned)]);
        let output = render(&options, &facts);
        assert_eq!(
            output == "refused [node-about-to-fail]",
            voters >= 3,
            "{output}"
        );
    }
}

#[test]
fn a_silent_address_and_a_member_that_is_down_are_refused_even_without_a_restart() {
    let request = request("10.0.0.12");
    let mut silent = facts(&request, &ALL, &["10.0.0.12"]);
    silent.moving.address_error = Some("no route".to_owned());
    assert_eq!(render(&request, &silent), "refused [host-unreachable]");

    let m3_is_down = [(1, true), (2, true), (3, false)];
    let mut restarted = facts(&request, &m3_is_down, &["10.0.0.22", "10.0.0.12"]);
    restarted.moving.certificates.clear();
    assert_eq!(render(&request, &restarted), "refused [member-unhealthy]");
}

#[test]
fn a_lost_address_that_another_member_has_now_is_refused() {
    let request = request("");
    let moved = Move {
        member: request.spec.members[1].clone(),
        old: request.spec.members[2].address,
        id: MemberId(2),
        files: Vec::new(),
        service: None,
        certificates: Vec::new(),
    };
    let lost = LostAddress {
        moves: vec![moved],
        view: None,
        has_unmoved: true,
        nodes: Vec::new(),
        unreachable: Vec::new(),
    };
    let refusal = address_gone::plan(&request, &lost).unwrap_err();
    assert!(
        refusal.what.starts_with("m3 has 10.0.0.13 now"),
        "{refusal:?}"
    );
}

#[test]
fn a_member_whose_disk_has_moved_is_found_where_it_answers() {
    let spec = request("").spec;
    let mut view = view(&[(1, true), (2, true), (3, true)]);
    assert!(listed(&spec, &spec.members[1], &view).is_none());
    view.members[1].seen_at = Some(spec.client_url(&spec.members[1]));
    assert_eq!(
        listed(&spec, &spec.members[1], &view).unwrap().info.id,
        MemberId(2)
    );
}
