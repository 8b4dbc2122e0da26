//! Tests of the order of steps, for a first run and for resuming from every intermediate state.

use etcdha_inventory::joining::{JoiningService, PortState};
use etcdha_model::host::{Account, DataDirState};
use etcdha_model::{MemberId, Topology};
use etcdha_pki::CertificateKind;
use etcdha_steps::{Action, FileExpectation, Plan, Reversibility, WriteFile};

use super::fixtures::{CLUSTER, facts, member, prepare, request, unstarted};
use crate::Planning;
use crate::commands::add::facts::Facts;
use crate::commands::add::plan::plan;
use crate::request::AddRequest;

/// One line for each step, as the operator sees it.
fn lines(plan: &Plan) -> String {
    let lines = plan.steps.iter().map(|step| {
        let voters = step.voters.unwrap();
        format!(
            "{:<56}{:<4} {} {}",
            step.action.to_string(),
            step.on,
            voters.voters,
            voters.tolerates
        )
        .trim_end()
        .to_owned()
    });
    lines.collect::<Vec<_>>().join("\n")
}

fn manifest_of<'a>(plan: &'a Plan, node: &str) -> &'a WriteFile {
    let mut steps = plan.steps.iter().filter(|step| step.on.name() == node);
    let file = steps.find_map(|step| match &step.action {
        Action::WriteFile(file) => Some(file),
        _ => None,
    });
    file.unwrap()
}

/// The manifest that a first run writes on m2.
fn first_manifest(request: &Planning<AddRequest>) -> String {
    let plan = plan(request, &facts(request)).unwrap();
    manifest_of(&plan, "m2").contents.to_string()
}

/// m2 has joined as a learner and runs.
fn learner_runs(request: &Planning<AddRequest>) -> Facts {
    let mut facts = facts(request);
    facts.view.members.push(member("m2", 12, true));
    let target = &mut facts.joining.hosts[0];
    prepare(target, Some(first_manifest(request)));
    target.data_dir = DataDirState::Member {
        member_id: MemberId(12),
        cluster_id: CLUSTER,
    };
    target.ports = vec![(2380, PortState::InUse), (2379, PortState::InUse)];
    facts
}

#[test]
fn from_one_to_three_everything_is_planned_before_the_first_step() {
    let request = request();
    let plan = plan(&request, &facts(&request)).unwrap();
    insta::assert_snapshot!(format!("{}\n\n{}\n\n{}\n\n{}", plan.headline, lines(&plan),
        plan.notes.join("\n"), plan.checked.join("\n")), @r"
    add 2 members to cluster prod (1 voting member, quorum 1, tolerates 0 failures)

    write the CA certificate                                m2   1 0
    write 4 certificates                                    m2   1 0
    write the CA certificate                                m3   1 0
    write 4 certificates                                    m3   1 0
    prepare data directory /var/lib/etcd                    m2   1 0
    add learner https://10.0.0.12:2380                      m1   1 0
    write etcd.yaml (existing, 2 members)                   m2   1 0
    wait until started (≤ 10m)                              m2   1 0
    wait until caught up (lag ≤ 1000, stalls ≤ 10m, ≥ 5s)   m2   1 0
    promote m2                                              m2   2 0
    prepare data directory /var/lib/etcd                    m3   2 0
    add learner https://10.0.0.13:2380                      m1   2 0
    write etcd.yaml (existing, 3 members)                   m3   2 0
    wait until started (≤ 10m)                              m3   2 0
    wait until caught up (lag ≤ 1000, stalls ≤ 10m)         m3   2 0
    promote m3                                              m3   3 1
    verify: 3 members equal at one revision                 all  3 1

    From step 10 to step 16 two members vote: losing either stops writes. etcdha continues immediately.
    etcd 3.5.16 does not record promotions in its database, and etcd 3.6 does not start from such data. Before an upgrade to 3.6, start every member twice with etcd 3.5.26 or a later 3.5.

    quorum
    1 of 1 healthy
    no alarms
    etcd 3.5.16
    the members' clocks within 1 s
    ports free, data directories empty
    disk 40 GiB free (data 20 MiB)
    ");
    // Every step before the first promotion can be undone.
    let first_vote = plan
        .steps
        .iter()
        .position(|step| matches!(step.action.reversibility(), Reversibility::Irreversible(_)));
    assert_eq!(
        plan.steps[first_vote.unwrap()].action.to_string(),
        "promote m2"
    );
    let manifest = manifest_of(&plan, "m3");
    assert_eq!(manifest.expect, FileExpectation::Absent);
    assert_eq!(manifest.starts.as_ref().unwrap().name.as_str(), "m3");
    let joins = "--initial-cluster=m1=https://10.0.0.11:2380,m2=https://10.0.0.12:2380,\
                 m3=https://10.0.0.13:2380";
    assert!(manifest.contents.contains(joins), "{}", manifest.contents);
    assert!(!manifest.contents.contains("etcdha.dev/attempt"));
}

#[test]
fn certificates_that_are_there_are_not_made_again() {
    let request = request();
    let mut facts = facts(&request);
    prepare(&mut facts.joining.hosts[0], None);
    facts.joining.hosts[1].certificates[1].1 = etcdha_inventory::PairState::Valid;
    let plan = plan(&request, &facts).unwrap();
    insta::assert_snapshot!(lines(&plan).lines().take(4).collect::<Vec<_>>().join("\n"), @r"
    write the CA certificate                                m3   1 0
    write 3 certificates                                    m3   1 0
    prepare data directory /var/lib/etcd                    m2   1 0
    add learner https://10.0.0.12:2380                      m1   1 0
    ");
}

#[test]
fn a_listed_learner_without_manifest_is_taken_over() {
    let request = request();
    let mut facts = facts(&request);
    facts.view.members.push(unstarted(12));
    prepare(&mut facts.joining.hosts[0], None);
    let plan = plan(&request, &facts).unwrap();
    insta::assert_snapshot!(lines(&plan), @r"
    write the CA certificate                                m3   1 0
    write 4 certificates                                    m3   1 0
    prepare data directory /var/lib/etcd                    m2   1 0
    take over learner https://10.0.0.12:2380                m1   1 0
    write etcd.yaml (existing, 2 members)                   m2   1 0
    wait until started (≤ 10m)                              m2   1 0
    wait until caught up (lag ≤ 1000, stalls ≤ 10m, ≥ 5s)   m2   1 0
    promote m2                                              m2   2 0
    prepare data directory /var/lib/etcd                    m3   2 0
    add learner https://10.0.0.13:2380                      m1   2 0
    write etcd.yaml (existing, 3 members)                   m3   2 0
    wait until started (≤ 10m)                              m3   2 0
    wait until caught up (lag ≤ 1000, stalls ≤ 10m)         m3   2 0
    promote m3                                              m3   3 1
    verify: 3 members equal at one revision                 all  3 1
    ");
}

#[test]
fn a_learner_that_runs_is_left_running() {
    let request = request();
    let plan = plan(&request, &learner_runs(&request)).unwrap();
    assert_eq!(manifest_of(&plan, "m2").contents, first_manifest(&request));
}

#[test]
fn a_stopped_learner_gets_a_changed_manifest_to_reset_the_back_off() {
    let request = request();
    let mut facts = learner_runs(&request);
    facts.view.members[1].status = Err("connection refused".into());
    let plan = plan(&request, &facts).unwrap();
    let file = manifest_of(&plan, "m2");
    assert_eq!(
        file.contents.replace("    etcdha.dev/attempt: \"2\"\n", ""),
        first_manifest(&request)
    );
    assert_eq!(
        file.expect,
        FileExpectation::of(first_manifest(&request).as_bytes())
    );
}

#[test]
fn a_retry_after_manifests_that_were_taken_away_is_numbered() {
    let request = request();
    let mut facts = facts(&request);
    facts.joining.hosts[0].earlier_attempts = 4;
    let plan = plan(&request, &facts).unwrap();
    let text = &manifest_of(&plan, "m2").contents;
    assert!(text.contains("etcdha.dev/attempt: \"5\""), "{text}");
}

#[test]
fn with_two_voters_only_the_third_is_added() {
    let request = request();
    let mut facts = learner_runs(&request);
    facts.view.members[1] = member("m2", 12, false);
    facts.joining.hosts.remove(0);
    let plan = plan(&request, &facts).unwrap();
    insta::assert_snapshot!(lines(&plan), @r"
    write the CA certificate                                m3   2 0
    write 4 certificates                                    m3   2 0
    prepare data directory /var/lib/etcd                    m3   2 0
    add learner https://10.0.0.13:2380                      m1   2 0
    write etcd.yaml (existing, 3 members)                   m3   2 0
    wait until started (≤ 10m)                              m3   2 0
    wait until caught up (lag ≤ 1000, stalls ≤ 10m)         m3   2 0
    promote m3                                              m3   3 1
    verify: 3 members equal at one revision                 all  3 1
    ");
}

#[test]
fn a_learner_is_finished_first_whatever_the_order_asked_for() {
    let mut request = request();
    request.names.reverse();
    let mut facts = learner_runs(&request);
    facts.joining.hosts.reverse();
    let plan = plan(&request, &facts).unwrap();
    let promoted: Vec<_> = plan
        .steps
        .iter()
        .map(|step| step.action.to_string())
        .filter(|text| text.starts_with("promote"))
        .collect();
    assert_eq!(promoted, ["promote m2", "promote m3"]);
}

#[test]
fn with_three_voters_there_is_nothing_to_do() {
    let request = request();
    let mut facts = facts(&request);
    facts.view.members.push(member("m2", 12, false));
    facts.view.members.push(member("m3", 13, false));
    facts.joining.hosts.clear();
    assert!(plan(&request, &facts).unwrap().is_empty());
}

fn written_on(plan: &Plan, node: &str) -> Option<String> {
    Some(manifest_of(plan, node).contents.to_string())
}

/// The same request with members under systemd.
fn external() -> (Planning<AddRequest>, Facts) {
    let mut request = request();
    request.spec.topology = Topology::External;
    for member in &mut request.spec.members {
        member.roles = Topology::External.default_roles();
    }
    let mut facts = facts(&request);
    for target in &mut facts.joining.hosts {
        target
            .certificates
            .retain(|(kind, _)| *kind != CertificateKind::ApiserverEtcdClient);
        target.service = Some(JoiningService {
            preparations: Vec::new(),
            release: None,
            inherited: None,
            environment: None,
            binary_exists: true,
            is_managed: false,
            account: Some(Account { uid: 112, gid: 118 }),
        });
    }
    (request, facts)
}

#[test]
fn under_systemd_a_person_starts_what_was_written() {
    let (request, facts) = external();
    let plan = plan(&request, &facts).unwrap();
    insta::assert_snapshot!(lines(&plan));
    let chown = plan.steps.iter().find_map(|step| match &step.action {
        Action::GiveFiles(chown) => Some(chown),
        _ => None,
    });
    insta::assert_snapshot!(serde_json::to_string_pretty(chown.unwrap()).unwrap());
    let mut unit = plan.steps.iter().filter_map(|step| match &step.action {
        Action::WriteFile(file) => Some(file),
        _ => None,
    });
    let unit = unit.next().unwrap();
    assert_eq!(
        unit.path,
        std::path::Path::new("/etc/systemd/system/etcd.service")
    );
    assert!(unit.contents.contains("User=etcd\n"), "{}", unit.contents);
}

#[test]
fn a_running_service_needs_no_operator_action() {
    let (request, mut facts) = external();
    let first = plan(&request, &facts).unwrap();
    let written: Vec<_> = first
        .steps
        .iter()
        .filter_map(|step| match &step.action {
            Action::WriteFile(file) if step.on.name() == "m2" => Some(file.contents.clone()),
            _ => None,
        })
        .collect();
    facts.view.members.push(member("m2", 12, true));
    let target = &mut facts.joining.hosts[0];
    prepare(target, Some(written[0].to_string()));
    target.service.as_mut().unwrap().environment = Some(written[1].clone());
    target.data_dir = DataDirState::Member {
        member_id: MemberId(12),
        cluster_id: CLUSTER,
    };
    target.ports = vec![(2380, PortState::InUse), (2379, PortState::InUse)];
    let again = plan(&request, &facts).unwrap();
    let of_m2 = |wanted: fn(&Action) -> bool| {
        again
            .steps
            .iter()
            .any(|step| step.on.name() == "m2" && wanted(&step.action))
    };
    assert!(!of_m2(|action| matches!(action, Action::StartService(_))));
    assert!(of_m2(|action| matches!(action, Action::WaitCaughtUp(_))));
    // m3 was staged by the first run and is trying to start, but is not listed yet.
    facts.joining.hosts[1].manifest = written_on(&first, "m3");
    facts.joining.hosts[1].data_dir = DataDirState::Occupied(vec!["member".into()]);
    let again = plan(&request, &facts).unwrap();
    assert!(lines(&again).contains("promote m3"));
}
