//! Tests of the plans and refusals of `member remove`, from constructed facts.

use etcdha_examples::{FILE, other, view};
use etcdha_inventory::{Fact, InstalledMember, PendingRemovals};
use etcdha_model::kubernetes::NodeState;
use etcdha_model::{ClusterId, MemberId};
use etcdha_steps::{FileExpectation, Supervisor};

use super::*;

pub(crate) fn request(who: &str) -> Planning<RemoveRequest> {
    crate::commands::tests::planning(FILE, RemoveRequest::new(who))
}

fn plan(request: &Planning<RemoveRequest>, facts: &Facts) -> Result<Plan, Refusal> {
    preflight::check(request, facts)?;
    Ok(plan::plan(request, facts, Plan::default()))
}

fn facts(request: &Planning<RemoveRequest>, members: &[(u64, bool)], host: Host) -> Facts {
    let view = view(members);
    let mut nodes = request.spec.etcd_members();
    let mut listed = view.members.iter();
    Facts {
        node: nodes
            .find(|node| node.name.as_str() == request.who)
            .cloned(),
        listed: listed
            .find(|member| member.info.name == request.who)
            .cloned(),
        host,
        earlier: PendingRemovals::default(),
        holds_ca_key: false,
        kubernetes: Fact::Absent,
        to_wipe: None,
        view,
    }
}

pub(crate) fn found(id: u64, cluster: u64) -> Host {
    Host::Found(InstalledMember {
        supervisor: Supervisor::Manifest {
            path: "/etc/kubernetes/manifests/etcd.yaml".into(),
            expect: FileExpectation::of(b"text"),
        },
        unmanaged_unit: None,
        data_dir: "/var/lib/etcd".into(),
        wal_dir: None,
        data_identity: Some((MemberId(id), ClusterId(cluster))),
        has_data: true,
    })
}

fn render(request: &Planning<RemoveRequest>, facts: &Facts) -> String {
    match plan(request, facts) {
        Ok(plan) => {
            let line = |step: &etcdha_steps::Step| {
                let voters = step.voters.unwrap();
                let on = &step.on;
                let action = &step.action;
                format!("{on}: {action} [{}/{}]", voters.voters, voters.tolerates)
            };
            let steps: Vec<_> = plan.steps.iter().map(line).collect();
            format!("{}\n{}", steps.join("\n"), plan.notes.join("\n"))
        }
        Err(refusal) => format!("[{}] {}\nfix: {}", refusal.id, refusal.what, refusal.fix),
    }
}

const FIVE: [(u64, bool); 5] = [(1, true), (2, true), (3, true), (4, true), (5, true)];

#[test]
fn a_leader_hands_over_leaves_and_is_stopped_in_that_order() {
    let request = request("m1");
    insta::assert_snapshot!(render(&request, &facts(&request, &FIVE, found(1, 7))));
}

#[test]
fn an_unreachable_host_does_not_block_the_removal() {
    let request = request("m2");
    let members = [(1, true), (2, false), (3, true)];
    let away = Host::Unreachable("m2: ssh m2 failed: no route".into());
    insta::assert_snapshot!(render(&request, &facts(&request, &members, away)));
    // The host is back, and is no longer a member.
    let members = [(1, true), (3, true)];
    insta::assert_snapshot!(render(&request, &facts(&request, &members, found(2, 7))));
}

#[test]
fn a_service_is_stopped_although_its_data_is_lost_or_damaged() {
    let request = request("m2");
    let is_stopped = |members: &[(u64, bool)], has_data| {
        let Host::Found(mut host) = found(2, 7) else {
            unreachable!()
        };
        let name = "etcd".into();
        (host.supervisor, host.data_identity, host.has_data) =
            (Supervisor::Unit { name }, None, has_data);
        render(&request, &facts(&request, members, Host::Found(host))).contains("stop it")
    };
    assert!(is_stopped(&[(1, true), (2, false), (3, true)], false));
    assert!(is_stopped(&[(1, true), (3, true)], true));
    assert!(!is_stopped(&[(1, true), (3, true)], false), "all is done");
}

#[test]
fn unsafe_removals_are_refused() {
    let mut text = String::new();
    for (who, members, host) in [
        ("m1", &[(1, true), (2, true), (3, true)][..], found(1, 7)),
        ("m1", &[(1, true), (2, true), (3, false)], found(1, 7)),
        ("m3", &[(1, true), (2, false), (3, false)], found(3, 7)),
        ("m1", &[(1, true)], found(1, 7)),
        ("m1", &FIVE, found(1, 8)),
        ("m9", &FIVE, Host::Unknown),
    ] {
        let request = request(who);
        text += &render(&request, &facts(&request, members, host));
        text += "\n";
    }
    insta::assert_snapshot!(text);
    let willing = Planning {
        allow_quorum_risk: true,
        ..request("m1")
    };
    let three = [(1, true), (2, true), (3, true)];
    plan(&willing, &facts(&willing, &three, found(1, 7))).unwrap();
    // The flag does not allow losing the quorum outright.
    let dead = [(1, true), (2, true), (3, false)];
    plan(&willing, &facts(&willing, &dead, found(1, 7))).unwrap_err();
}

#[test]
fn a_listed_member_is_never_mistaken_for_a_removed_one() {
    let request = request("m2");
    let five = facts(&request, &FIVE, found(2, 7));
    assert_eq!(
        facts::find_by_data(&five.view, &five.host).unwrap().info.id,
        MemberId(2)
    );
    // No member has the address in the cluster file, and the host can't be reached.
    let unknown = Facts {
        listed: None,
        host: Host::Unreachable("no route".into()),
        ..five.clone()
    };
    assert_eq!(
        plan(&request, &unknown).unwrap_err().id.as_str(),
        "member-differs"
    );
    // The address is m2's, and the data m3's.
    let mixed = Facts {
        host: found(3, 7),
        ..five
    };
    assert_eq!(
        plan(&request, &mixed).unwrap_err().id.as_str(),
        "member-differs"
    );
}

#[test]
fn a_cordoned_master_counts_as_about_to_fail() {
    let output = |who, cordoned: &str, allow_quorum_risk| {
        let request = Planning {
            allow_quorum_risk,
            ..request(who)
        };
        let mut facts = facts(&request, &FIVE, Host::Unknown);
        facts.kubernetes =
            etcdha_examples::with_nodes(vec![(cordoned.parse().unwrap(), NodeState::Cordoned)]);
        render(&request, &facts)
    };
    assert!(output("m2", "m3", false).starts_with("[node-about-to-fail] node m3 is Cordoned"));
    assert!(output("m2", "m3", true).contains("remove member m2"));
    assert!(output("m2", "m2", false).contains("remove member m2"));
}

#[test]
fn a_member_list_without_quorum_is_not_trusted() {
    let request = request("m2");
    let cut_off = facts(&request, &[(1, true), (3, false), (4, false)], found(2, 7));
    assert!(render(&request, &cut_off).starts_with("[no-quorum]"));
}

#[test]
fn a_host_that_runs_a_second_cluster_is_stopped_first() {
    let request = request("m1");
    let mut split = facts(&request, &[(1, false), (2, true), (3, true)], found(9, 8));
    let first = |facts: &Facts| render(&request, facts).lines().next().unwrap().to_owned();
    assert!(
        first(&split).contains("remove member m1"),
        "it was stopped by hand"
    );
    split.view.others.push(other(8, &[1]));
    assert!(first(&split).starts_with("m1: stop it"));
    // The members that respond are those that a restore on m1 left out.
    split.earlier.restored = Some(ClusterId(8));
    assert!(first(&split).starts_with("[two-clusters]"));

    let mut returned = facts(&request, &[(2, true), (3, true)], found(9, 8));
    assert!(first(&returned).starts_with("[two-clusters]"));
    returned.earlier.uncleaned.push("m1".parse().unwrap());
    assert!(first(&returned).starts_with("m1: stop it"));
}
