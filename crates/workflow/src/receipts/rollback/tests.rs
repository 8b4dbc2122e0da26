//! Tests of what a rollback keeps, for receipts of this release and of 0.1.0.

use etcdha_pki::{CaRequest, CaSection, PrivateKey, Subject, issue_ca};
use etcdha_steps::{
    AddLearner, CaTarget, CreatedFile, FileBackup, FileExpectation, InstallCa, JoinTarget, Plan,
    PrepareDataDir, Promote, StepState, WriteFile,
};

use super::*;

fn install_ca(on: &str) -> Action {
    Action::InstallCa(InstallCa {
        targets: vec![CaTarget {
            on: on.into(),
            path: "/pki/ca.crt".into(),
        }],
    })
}

fn member() -> JoinTarget {
    JoinTarget {
        name: "m2".parse().unwrap(),
        peer_url: "https://10.0.0.2:2380".parse().unwrap(),
        client_url: "https://10.0.0.2:2379".parse().unwrap(),
    }
}

fn add_learner() -> Action {
    Action::AddLearner(AddLearner {
        member: member(),
        listed: false,
        manifest: None,
    })
}

fn receipt(steps: impl IntoIterator<Item = (&'static str, Action)>) -> Receipt {
    let steps = steps.into_iter().map(|(on, action)| Step::new(on, action));
    let plan = Plan {
        command: "member add".into(),
        headline: String::new(),
        steps: steps.collect(),
        checked: vec![],
        notes: vec![],
        ..Plan::default()
    };
    let mut receipt = Receipt::new(plan, vec![], "/".into(), Timestamp::UNIX_EPOCH);
    for record in &mut receipt.steps {
        record.state = StepState::Done;
    }
    receipt
}

/// A CA certificate for `m2` and one for `m3`, then `m2` as a learner; all done.
fn growth(created: impl Fn(&str) -> Outcome) -> Receipt {
    let mut receipt = receipt([
        ("m2", install_ca("m2")),
        ("m3", install_ca("m3")),
        ("m1", add_learner()),
    ]);
    for (record, on) in receipt.steps.iter_mut().zip(["m2", "m3", ""]) {
        record.outcome = created(on);
    }
    receipt
}

fn current_outcome(on: &str) -> Outcome {
    let created = CreatedFile {
        on: on.into(),
        path: "/pki/ca.crt".into(),
        sha256: String::new(),
    };
    Outcome::Files {
        created: vec![created],
        replaced: vec![],
        notes: vec![],
    }
}

fn legacy_outcome(_: &str) -> Outcome {
    Outcome::CreatedFiles {
        paths: vec!["/pki/ca.crt".into()],
        notes: vec![],
    }
}

fn votes_of(m2: Vote, m3: Vote) -> BTreeMap<String, Vote> {
    BTreeMap::from([("m2".into(), m2), ("m3".into(), m3)])
}

#[test]
fn a_member_that_votes_or_may_vote_keeps_what_it_runs_with() {
    for receipt in [growth(current_outcome), growth(legacy_outcome)] {
        assert_eq!(
            affected_nodes(&receipt),
            ["m2", "m3"].map(String::from).into()
        );
        let rollback = |m2, m3| plan_rollback(&receipt, &votes_of(m2, m3), &BTreeSet::new());
        let whole = rollback(Vote::No, Vote::No);
        assert_eq!(
            (whole.steps, whole.end, whole.why),
            (vec![2, 1, 0], 0, None)
        );
        // No step before the first one that stays is undone, on any node.
        let none = rollback(Vote::Yes, Vote::No);
        assert_eq!((none.steps, none.end), (vec![], 3));
        assert!(none.why.unwrap().contains("m2 votes"));
        let some = rollback(Vote::No, Vote::Unknown("no answer".into()));
        assert_eq!((some.steps, some.end), (vec![2], 2));
        assert!(some.why.unwrap().contains("(no answer)"));
    }
}

#[test]
fn a_voter_keeps_its_manifest_its_data_and_its_place_in_the_list() {
    let manifest = Action::WriteFile(WriteFile {
        what: "etcd.yaml".into(),
        path: "/etcd.yaml".into(),
        mode: 0o600,
        contents: "".into(),
        expect: FileExpectation::Absent,
        starts: Some(member()),
    });
    let data = Action::PrepareDataDir(PrepareDataDir {
        wal_dir: None,
        path: "/etcd".into(),
        member: member(),
    });
    for (on, action) in [("m2", manifest), ("m2", data), ("m1", add_learner())] {
        let receipt = receipt([(on, action)]);
        assert_eq!(affected_nodes(&receipt), BTreeSet::from(["m2".to_owned()]));
        let rollback = plan_rollback(&receipt, &votes_of(Vote::Yes, Vote::No), &BTreeSet::new());
        assert_eq!((rollback.steps, rollback.end), (vec![], 1));
    }
}

#[test]
fn the_rollback_stops_at_a_promotion_even_if_its_member_is_gone() {
    let promote = Action::Promote(Promote {
        member: member(),
        deadline_seconds: 1,
    });
    let mut receipt = receipt([
        ("m1", add_learner()),
        ("m1", promote),
        ("m3", install_ca("m3")),
    ]);
    let none = votes_of(Vote::No, Vote::No);
    let rollback = plan_rollback(&receipt, &none, &BTreeSet::new());
    assert_eq!((rollback.steps, rollback.end), (vec![2], 2));
    // A promotion that failed may have had no effect.
    receipt.steps[1].state = StepState::Failed;
    let rollback = plan_rollback(&receipt, &none, &BTreeSet::new());
    assert_eq!((rollback.steps, rollback.end), (vec![2, 0], 0));
}

#[test]
fn who_votes_is_known_by_name_or_address() {
    let topology = etcdha_model::Topology::Stacked;
    let mut spec = ClusterSpec::new("prod", topology, etcdha_model::EtcdSpec::default());
    let address = "10.0.0.2".parse().unwrap();
    spec.members
        .push(MemberSpec::new("m2".parse().unwrap(), address, topology));
    let listed = |name: &str, address: &str, is_learner| MemberInfo {
        id: etcdha_model::MemberId(7),
        name: name.into(),
        peer_urls: vec![format!("https://{address}:2380").parse().unwrap()],
        client_urls: vec![],
        is_learner,
    };
    for (members, expected) in [
        (vec![listed("m2", "10.9.0.2", false)], Vote::Yes),
        (vec![listed("infra1", "10.0.0.2", false)], Vote::Yes),
        (vec![listed("m2", "10.0.0.2", true)], Vote::No),
        (vec![listed("m3", "10.0.0.3", false)], Vote::No),
        (
            vec![
                listed("", "10.0.0.2", true),
                listed("m2", "10.9.0.2", false),
            ],
            Vote::Yes,
        ),
    ] {
        assert_eq!(vote(&spec, &members, "m2"), expected, "{members:?}");
    }
}

#[test]
fn the_local_etcd_votes_if_its_manifest_uses_a_created_file() {
    for created in [current_outcome, legacy_outcome] {
        let receipt = growth(created);
        let manifest = "    - --trusted-ca-file=/pki/ca.crt\n";
        assert_eq!(runs_with(manifest, &receipt), Vote::Yes);
        assert_eq!(runs_with("    - --name=m1\n", &receipt), Vote::No);
    }
}

#[test]
fn without_a_member_list_only_an_empty_host_has_no_vote() {
    let dir = tempfile::tempdir().unwrap();
    let text = ["m1", "m2", "m3"].map(|name| {
        let root = dir.path().join(name);
        std::fs::create_dir_all(root.join("var/lib/etcd")).unwrap();
        (name, root)
    });
    std::fs::create_dir(text[0].1.join("var/lib/etcd/member")).unwrap();
    // m3 was started a moment ago.
    let manifest = text[2].1.join("etc/kubernetes/manifests/etcd.yaml");
    etcdha_host::files::ensure_dir(manifest.parent().unwrap(), 0o755).unwrap();
    etcdha_host::files::write_atomic(&manifest, b"", 0o600).unwrap();
    let mut spec = ClusterSpec::new(
        "prod",
        etcdha_model::Topology::Stacked,
        etcdha_model::EtcdSpec::default(),
    );
    for (index, (name, root)) in text.into_iter().enumerate() {
        let address = format!("10.0.0.{}", index + 1).parse().unwrap();
        let topology = etcdha_model::Topology::Stacked;
        let mut member = MemberSpec::new(name.parse().unwrap(), address, topology);
        member.root = Some(root);
        spec.members.push(member);
    }
    let nodes = ["m1", "m2", "m3"].map(String::from).into();
    let found = votes_without_member_list(&spec.into(), &nodes, "no answer");
    for name in ["m1", "m3"] {
        assert_eq!(found[name], Vote::Unknown("no answer".into()), "{name}");
    }
    assert_eq!(found["m2"], Vote::No);
}

#[test]
fn a_certificate_that_has_expired_since_is_not_put_back() {
    let dir = tempfile::tempdir().unwrap();
    let key = PrivateKey::generate(etcdha_model::KeyAlgorithm::EcdsaP256).unwrap();
    let request = CaRequest {
        subject: Subject::common_name("old").to_name().unwrap(),
        sans: Vec::new(),
        ca: CaSection::default(),
        crl_url: None,
    };
    let (_, issued) = issue_ca(&request, key, Timestamp::now()).unwrap();
    let backup = dir.path().join("server.crt.0");
    etcdha_host::files::write_atomic(&backup, issued.pem().as_bytes(), 0o600).unwrap();
    let mut receipt = growth(current_outcome);
    receipt.steps[1].outcome = Outcome::Files {
        created: vec![],
        replaced: vec![ReplacedFile {
            on: "here".into(),
            path: "/pki/server.crt".into(),
            sha256: String::new(),
            before: FileBackup {
                backup,
                mode: 0o644,
                uid: 0,
                gid: 0,
            },
        }],
        notes: vec![],
    };
    let now = Timestamp::now();
    assert_eq!(
        expired(&receipt, None, &BTreeMap::new(), now).unwrap(),
        BTreeSet::new()
    );
    let later = now + jiff::SignedDuration::from_hours(24 * 365 * 50);
    let found = expired(&receipt, None, &BTreeMap::new(), later).unwrap();
    assert_eq!(found, BTreeSet::from([1]));
    let rollback = plan_rollback(&receipt, &votes_of(Vote::No, Vote::No), &found);
    assert_eq!((rollback.steps, rollback.end), (vec![2], 2));
    assert!(rollback.why.unwrap().contains("expired"));
}
