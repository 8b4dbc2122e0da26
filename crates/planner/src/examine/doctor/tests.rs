//! Tests of whole examinations: their advice, and their way through a saved file.

use std::cell::RefCell;
use std::collections::BTreeSet;

use etcdha_examples::{POD, inventory, only, run_as_service, spec_of, view};
use etcdha_inventory::host_check::NodeCheckReport;
use etcdha_inventory::{Access, Certificates, Fact, MemberConfig, Trouble};
use etcdha_model::etcd::{ErrorClass, Rejection};
use etcdha_model::host::Rule;
use etcdha_model::{ExtraArg, MemberId, Refusal, RefusalId};
use etcdha_pki::check::{CheckRequest, Location, WARN_DAYS, check_lifetime};
use etcdha_steps::WriteFile;
use proptest::prelude::*;
use proptest::test_runner::TestRunner;
use serde_json::{Value, json};

use super::*;
use crate::findings::lines;
use crate::simulator::Simulator;
use crate::simulator::tests::certificates::clusters::{self, Pki, WithCertificates};
use crate::simulator::tests::clusters::{OTHER_PROGRAM, shapes};
use crate::{Command, Options, Request, commands};

fn examine(inventory: &Inventory) -> Examination {
    let collected = only(inventory, &Examination::needs());
    Examination::of(&collected, inventory.declared.as_ref().unwrap(), &[])
}

fn healthy() -> Inventory {
    inventory(&spec_of(3), view(&[(1, true), (2, true), (3, true)]), POD)
}

#[test]
fn an_ignored_finding_is_counted_and_no_longer_decides_the_verdict() {
    let ids = [FindingId::EvenVoters, FindingId::NoDrill];
    let mut found = Examination {
        findings: ids.map(|id| Finding::new(id, "something")).into(),
        ..Examination::default()
    };
    assert_eq!(found.verdict(), "1 warning, 1 notice");
    found.ignore(&[FindingId::EvenVoters, FindingId::Alarm]);
    assert!(found.is_healthy());
    assert_eq!(found.verdict(), "nothing urgent, 1 notice, 1 ignored");
}

#[test]
fn the_rules_of_lint_that_repeat_an_ignored_finding_are_ignored_with_it() {
    use etcdha_manifest::lint::Rule::{ClientHttp, ForceNewCluster};

    let ids = [ClientHttp, ForceNewCluster].map(FindingId::ManifestRule);
    let mut found = Examination {
        findings: ids.map(|id| Finding::new(id, "something")).into(),
        ..Examination::default()
    };
    found.ignore(&[FindingId::PlainHttp]);
    assert_eq!(
        Vec::from_iter(found.findings.iter().map(|it| it.id)),
        ids[1..]
    );
}

#[test]
fn a_repair_waits_for_a_server_to_load_its_new_certificate() {
    use etcdha_pki::check::Rule::{KeyMismatch, ServedDiffers};

    let is_awaited = |rule| {
        let finding = Finding::new(FindingId::CertificateRule(rule), "something");
        let found = Examination {
            findings: vec![finding.with_danger(Danger::Warning)],
            ..Examination::default()
        };
        found.may_be_settling()
    };
    assert!(is_awaited(ServedDiffers));
    assert!(!is_awaited(KeyMismatch));
}

/// Does what a fix asks the operator to do before its command.
fn prepare(inventory: &mut Inventory, command: &Command) {
    match &command.request {
        Request::ApplySettings { .. } => {
            let etcd = &mut inventory.declared.as_mut().unwrap().etcd;
            etcd.quota_backend_bytes = Some(4 << 30);
        }
        Request::ChangeRelease(release) => {
            for programs in inventory
                .hosts
                .iter_mut()
                .filter_map(|host| host.programs.known_mut())
            {
                programs.insert(OTHER_PROGRAM.to_owned(), release.to.clone());
            }
        }
        _ => {}
    }
}

/// `simulator/tests/membership/` has the advice that changes the members. A workflow needs more facts
/// than an examination has.
fn is_simulated_here(command: &Command) -> bool {
    !matches!(
        command.request,
        Request::Add(_)
            | Request::Remove(_)
            | Request::Replace { .. }
            | Request::Workflow(_)
            | Request::Query(_)
            | Request::Snapshot(_)
            | Request::FrontEnd(_)
            | Request::Setup(_)
    )
}

#[test]
fn an_advised_command_ends_its_finding_unless_the_advice_says_what_has_to_come_first() {
    let mut runner = TestRunner::new(ProptestConfig {
        failure_persistence: None,
        max_shrink_iters: 200,
        ..ProptestConfig::with_cases(400)
    });
    let ended = RefCell::new(BTreeSet::new());
    let quotas = prop::sample::select(&[60_u64 << 20, 450 << 20, 2 << 30][..]);
    let result = runner.run(&(shapes(), quotas), |(shape, quota)| {
        let mut inventory = shape.inventory();
        for setup in inventory
            .hosts
            .iter_mut()
            .filter_map(|host| host.setup.known_mut())
        {
            setup
                .settings
                .insert("quota-backend-bytes".to_owned(), quota.to_string());
        }
        let mut tried = BTreeSet::new();
        for finding in examine(&inventory).findings {
            let Some(fix) = finding.fix.as_ref().filter(|_| tried.insert(finding.id)) else {
                continue;
            };
            let Some(command) = fix.command.as_ref().filter(|it| is_simulated_here(it)) else {
                continue;
            };
            let mut simulator = Simulator::new(inventory.clone());
            prepare(&mut simulator.inventory, command);
            let options = Options {
                allow_quorum_risk: command.allow_quorum_risk,
                ..Options::default()
            };
            let planned = commands::plan(&command.request, &options, &simulator.inventory);
            if fix
                .obstacles
                .iter()
                .any(|obstacle| obstacle.starts_with("once "))
            {
                continue;
            }
            let plan = planned.unwrap_or_else(|refusal| panic!("{finding}: {refusal:?}"));
            plan.steps.iter().for_each(|step| simulator.apply(step));
            if commands::release::is_repair(&plan) {
                let Ok(rest) = commands::plan(&command.request, &options, &simulator.inventory)
                else {
                    continue;
                };
                rest.steps.iter().for_each(|step| simulator.apply(step));
            }
            let after = examine(&simulator.inventory).findings;
            assert!(
                after.iter().all(|left| left.message != finding.message),
                "{finding}"
            );
            ended.borrow_mut().insert(finding.id);
        }
        Ok(())
    });
    result.unwrap();
    let expected = [
        FindingId::Alarm,
        FindingId::MemberFault,
        FindingId::MembersDisagree,
        FindingId::Learner,
        FindingId::DatabaseFragmented,
        FindingId::QuotaNearlyFull,
        FindingId::ReleaseFaults,
    ];
    assert_eq!(ended.into_inner(), expected.into());
}

/// Returns the findings about expiries, after the rules that the collector applies to the files.
fn expiry_findings(cluster: &mut WithCertificates) -> Vec<Finding> {
    let found = &cluster.facts.certificates;
    let request = CheckRequest {
        nodes: Vec::new(),
        trusted: Vec::new(),
        now: found.now,
        warn_days: WARN_DAYS,
    };
    let mut report = Certificates::default();
    for file in &found.stored.files {
        let location = Location {
            node: Some(file.node.clone()),
            path: file.shown.clone(),
            line: None,
        };
        let violations = file
            .certificates()
            .flat_map(|held| check_lifetime(&location, held, &request));
        report.violations.extend(violations);
    }
    let signers = found
        .stored
        .certificates()
        .filter(|ca| found.authority(ca).is_some());
    report.expiries = found
        .stored
        .expiries(found.now, &Vec::from_iter(signers.cloned()));
    cluster.inventory.certificates = Fact::Known(report);
    let mut findings = examine(&cluster.inventory).findings;
    findings.retain(|finding| matches!(finding.id, FindingId::CertificateRule(_)));
    findings
}

#[test]
fn the_advice_for_an_expiry_depends_on_the_cluster_and_ends_it() {
    type Change = fn(&mut WithCertificates);
    let unchanged: Change = |_| {};
    let lose_host: Change = |cluster| {
        cluster.inventory.hosts[2].access = Fact::Known(Access::LoginFailed {
            what: "no route".to_owned(),
            fix: "start it".to_owned(),
        });
    };
    let lose_key: Change = |cluster| {
        cluster.inventory.signing_key = Fact::Absent;
        cluster.facts.certificates.authorities.clear();
    };
    let csr = "once the CA's key is beside its certificate, or the CA has signed what etcdha certs csr --all \
               requests: etcdha certs renew --all";
    for (ca_days, leaf_days, change, expected) in [
        (2000, 20, unchanged, "etcdha certs renew"),
        (2000, 20, lose_host, "etcdha certs renew --all"),
        (2000, 20, lose_key, csr),
        (-1, -1, unchanged, "etcdha certs renew --all"),
    ] {
        let mut cluster = Pki {
            ca_days,
            leaf_days,
            ..Pki::USUAL
        }
        .cluster();
        change(&mut cluster);
        let findings = expiry_findings(&mut cluster);
        assert_eq!(
            Vec::from_iter(findings.iter().filter_map(Finding::advice)),
            [expected]
        );
        if expected == "etcdha certs renew --all" {
            let command = findings[0].fix.clone().unwrap().command.unwrap();
            let plan = clusters::plan(&command.request, &Options::default(), &cluster).unwrap();
            plan.steps.iter().for_each(|step| cluster.apply(step));
            assert_eq!(expiry_findings(&mut cluster), []);
        }
    }
}

#[test]
fn the_only_member_is_advised_the_flag_that_it_needs() {
    let single = inventory(&spec_of(1), view(&[(1, true)]), POD);
    let findings = examine(&single).findings;
    let faults = findings
        .iter()
        .find(|found| found.id == FindingId::ReleaseFaults);
    let advice = faults.unwrap().advice().unwrap();
    assert!(
        advice.starts_with("when clients can bear a short pause: etcdha etcd upgrade --to 3.5.")
    );
    assert!(advice.ends_with(" --allow-quorum-risk"), "{advice}");
}

#[test]
fn sound_data_is_not_offered_for_replacement_once_the_cause_is_known() {
    let mut inventory = inventory(&spec_of(3), view(&[(1, true), (2, true), (3, false)]), POD);
    let leftovers = etcdha_model::host::Finding {
        rule: Rule::Leftovers,
        severity: etcdha_model::Severity::Warning,
        location: etcdha_examples::name(3),
        message: "data is there, and no etcd runs".to_owned(),
        fix: "etcdha recover".to_owned(),
    };
    inventory.host_check = Fact::Known(NodeCheckReport {
        nodes: Vec::new(),
        not_checked: Vec::new(),
        findings: vec![leftovers],
    });
    let is_offered = |inventory: &Inventory| {
        lines(&examine(inventory).findings)
            .concat()
            .contains("recover")
    };
    assert!(is_offered(&inventory));
    inventory.hosts[2].trouble = Fact::Known(Trouble {
        lost_address: "10.0.0.13".parse().ok(),
        ..Trouble::default()
    });
    assert!(!is_offered(&inventory));
    // The diagnosis of m3 says nothing about the data on another host.
    inventory.host_check.known_mut().unwrap().findings[0].location = etcdha_examples::name(2);
    assert!(is_offered(&inventory));
}

#[test]
fn a_removed_host_needs_no_cleaning_once_it_is_seen_to_have_nothing() {
    let mut inventory = healthy();
    let mut runs = etcdha_inventory::Runs::default();
    runs.removals.uncleaned.push(etcdha_examples::name(3));
    inventory.runs = Fact::Known(runs);
    for (setup, has_log, is_named) in [
        (inventory.hosts[2].setup.clone(), false, true),
        (Fact::Unreadable("no login".to_owned()), false, true),
        (Fact::Absent, true, true),
        (Fact::Absent, false, false),
    ] {
        inventory.hosts[2].setup = setup;
        inventory.hosts[2].data = Fact::Known(etcdha_inventory::DataDirectory {
            path: "/var/lib/etcd".into(),
            log: "/var/lib/etcd/member/wal".into(),
            has_log,
            has_remains: false,
            free_bytes: Fact::NotCollected,
            removed: Vec::new(),
        });
        let mut ids = examine(&inventory).findings.into_iter().map(|it| it.id);
        assert_eq!(ids.any(|id| id == FindingId::RemovedMemberFiles), is_named);
    }
}

#[test]
fn a_host_that_was_not_seen_is_named_and_is_not_called_bare() {
    let mut inventory = healthy();
    inventory.etcd = Fact::Unreadable("no endpoint answers".to_owned());
    for host in &mut inventory.hosts {
        host.setup = Fact::Absent;
        host.data.known_mut().unwrap().has_log = false;
        host.trouble = Fact::Known(Trouble::default());
    }
    let has = |inventory: &Inventory, id| {
        examine(inventory)
            .findings
            .iter()
            .any(|found| found.id == id)
    };
    assert!(has(&inventory, FindingId::EtcdNotSetUp));
    assert!(!has(&inventory, FindingId::HostsNotChecked));

    let mut unreadable = inventory.clone();
    unreadable.hosts[2].data = Fact::Unreadable("Permission denied".to_owned());
    let mut another = inventory;
    another.hosts[2] = etcdha_inventory::HostFacts::new(etcdha_examples::name(3));
    let refusal = Refusal::new(RefusalId::HostIsAnother, "m3 is m1", "correct ssh:");
    another.hosts[2].access = Fact::Known(Access::Refused(refusal));
    for inventory in [unreadable, another] {
        assert!(!has(&inventory, FindingId::EtcdNotSetUp));
        assert!(has(&inventory, FindingId::HostsNotChecked));
    }
}

#[test]
fn a_saved_inventory_has_no_secret() {
    const SECRET: &str = "hunter2";
    let manifest = format!("{POD}    - --discovery-password={SECRET}\n");
    let mut spec = spec_of(3);
    spec.ssh.command = Some(format!("sshpass -p {SECRET} ssh"));
    spec.etcd.extra_args.push(ExtraArg {
        name: "discovery-password".to_owned(),
        value: SECRET.to_owned(),
    });
    let mut inventory = inventory(&spec, view(&[(1, true), (2, true), (3, true)]), &manifest);
    run_as_service(
        &mut inventory.hosts[1],
        &format!("ETCD_NAME=m2\nOTHER={SECRET}\n"),
    );
    let mut config = MemberConfig::unknown(&spec.members[0], MemberId(1));
    let file = &inventory.hosts[0].start_file.known().unwrap().file;
    config.join_edit = Ok(WriteFile::replacing(file, format!("# {SECRET}")));
    inventory.hosts[0].next_start = Fact::Known(config);
    inventory.hosts[2].trouble = Fact::Known(Trouble {
        failure: Some(format!("proxy https://me:{SECRET}@proxy.test refused")),
        ..Trouble::default()
    });
    let saved = inventory.to_json().unwrap();
    assert!(!saved.contains(SECRET), "{saved}");
    assert!(saved.contains("discovery-password"));
}

/// Returns the pointers of all values in a document.
fn pointers(value: &Value, pointer: &str, found: &mut Vec<String>) {
    found.push(pointer.to_owned());
    let children: Vec<_> = match value {
        Value::Array(values) => (0..)
            .map(|index: usize| index.to_string())
            .zip(values)
            .collect(),
        Value::Object(fields) => fields
            .iter()
            .map(|(key, value)| (key.clone(), value))
            .collect(),
        _ => Vec::new(),
    };
    for (key, child) in children {
        pointers(
            child,
            &format!("{pointer}/{}", key.replace('/', "~1")),
            found,
        );
    }
}

#[test]
fn an_outage_is_judged_by_its_message_only_if_it_was_saved_without_a_class() {
    let judged = |message: &str, etcd_error_class| {
        let inventory = Inventory {
            etcd: Fact::Unreadable(message.to_owned()),
            etcd_error_class,
            ..Inventory::default()
        };
        let saved = inventory.to_json().unwrap();
        let has_class = etcd_error_class != ErrorClass::Unclassified;
        assert_eq!(saved.contains("etcdErrorClass"), has_class);
        Inventory::from_json(saved.as_bytes())
            .unwrap()
            .etcd_rejection()
    };
    let denied = Rejection::PermissionDenied;
    assert_eq!(
        judged("any text", ErrorClass::Rejected(denied)),
        Some(denied)
    );
    assert_eq!(
        judged("ca.crt: permission denied", ErrorClass::NoRejection),
        None
    );
    assert_eq!(
        judged("permission denied", ErrorClass::Unclassified),
        Some(denied)
    );
}

proptest! {
    #![proptest_config(ProptestConfig { failure_persistence: None, ..ProptestConfig::with_cases(128) })]

    #[test]
    fn a_saved_inventory_gives_the_same_findings(shape in shapes()) {
        let inventory = shape.inventory();
        let loaded = Inventory::from_json(inventory.to_json().unwrap().as_bytes()).unwrap();
        prop_assert_eq!(examine(&loaded).findings, examine(&inventory).findings);
    }

    #[test]
    fn an_edited_file_is_refused_or_examined(
        shape in shapes(),
        edits in prop::collection::vec((any::<prop::sample::Index>(), 0..6_usize), 1..4),
    ) {
        let mut document: Value = serde_json::from_str(&shape.inventory().to_json().unwrap()).unwrap();
        let values = [json!(0), json!(u64::MAX), json!(i64::MIN), json!(""), json!([]), json!(true)];
        for (place, value) in edits {
            let mut all = Vec::new();
            pointers(&document, "", &mut all);
            *document.pointer_mut(place.get::<String>(&all)).unwrap() = values[value].clone();
        }
        let loaded = Inventory::from_json(document.to_string().as_bytes());
        if let Some(inventory) = loaded.ok().filter(|inventory| inventory.declared.is_some()) {
            let found = examine(&inventory);
            prop_assert!(html::render(&found).contains("</h1>"));
            prop_assert!(metrics::render(&found).contains("etcdha_findings"));
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(60))]

    #[test]
    fn status_has_a_problem_for_each_urgent_finding_of_doctor(shape in shapes()) {
        let found = examine(&shape.inventory());
        let urgent = found.in_order().into_iter().filter(|it| it.danger != Danger::Notice);
        let urgent = Vec::from_iter(urgent.map(|it| it.message.clone()));
        if let Some(short) = found.into_short_view() {
            let problems = short.cluster.problems.into_iter();
            prop_assert_eq!(Vec::from_iter(problems.map(|it| it.message)), urgent);
        }
    }
}

#[test]
fn advice_that_was_followed_in_vain_is_not_given_again() {
    let on = |node: &str| {
        let finding = Finding::new(FindingId::ComponentNotRunning, "it does not run").on(node);
        finding.with_request(Request::repair_of(&node.parse().unwrap()))
    };
    let mut found = Examination {
        findings: vec![on("m1"), on("m2")],
        ..Examination::default()
    };
    let first = found.repairs(&healthy(), false)[0].attempt();
    found.withdraw_advice(&[first]);
    let left = Vec::from_iter(found.findings.iter().filter_map(Finding::advice));
    assert!(
        left[0].starts_with("the repair above has not helped; on m1"),
        "{left:?}"
    );
    assert_eq!(left[1], "etcdha node repair m2");
}

#[test]
fn members_with_different_data_are_critical_and_left_to_a_person() {
    let mut inventory = healthy();
    let advice = |inventory: &Inventory| {
        let found = examine(inventory);
        assert!(found.repairs(inventory, true).is_empty());
        let first = found.in_order()[0].clone();
        assert_eq!(
            (first.id, first.danger),
            (FindingId::DataDiffers, Danger::Critical)
        );
        first.advice().unwrap()
    };
    let ids = [1, 2, 3].map(MemberId);
    inventory.etcd_details.data_groups = Fact::Known(vec![ids[..2].to_vec(), ids[2..].to_vec()]);
    assert!(advice(&inventory).ends_with("etcdha member replace m3"));
    inventory.etcd_details.data_groups = Fact::Known(ids.map(|id| vec![id]).into());
    assert!(advice(&inventory).starts_with("save the data of each"));
}
