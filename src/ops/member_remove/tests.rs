//! Plans and refusals of removals, from facts that were put together by hand.

use std::time::Duration;

use super::*;
use crate::apiserver::NodeState;
use crate::cluster::{ClusterView, MemberInfo, MemberStatus, MemberView};
use crate::model::{ClusterId, MemberId, Revision};
use crate::ops::kubernetes_view::KubernetesView;
use crate::plan::{FileExpectation, Starter};

pub(in crate::ops) const FILE: &str = "\
apiVersion: etcdha.dev/v1alpha1
kind: Cluster
name: prod
etcd: {version: 3.5.16}
members:
- {name: m1, address: 10.0.0.11, root: /m1}
- {name: m2, address: 10.0.0.12, root: /m2}
- {name: m3, address: 10.0.0.13, root: /m3}
";

/// A cluster file with so many hosts, at the addresses that [`view`] gives them.
pub(in crate::ops) fn spec_of(hosts: u64) -> ClusterSpec {
    let line = |id| format!("- {{name: m{id}, address: 10.0.0.1{id}, root: /m{id}}}\n");
    let more: String = (4..=hosts).map(line).collect();
    ClusterSpec::parse(&format!("{FILE}{more}")).unwrap().spec
}

pub(in crate::ops) fn request(who: &str) -> MemberRemoveRequest {
    MemberRemoveRequest {
        spec: ClusterSpec::parse(FILE).unwrap().spec,
        who: who.into(),
        rejoins: false,
        keep_apiservers: false,
        allow_quorum_risk: false,
        wait_seconds: 180,
        kubeconfig: None,
        receipts: "/state/receipts".into(),
        backup_dir: "/state/backups".into(),
    }
}

/// Members by their numbers; the first one that works leads.
pub(in crate::ops) fn view(members: &[(u64, bool)]) -> ClusterView {
    let leader = members.iter().find(|(_, works)| *works);
    let leader = leader.map(|(id, _)| MemberId(*id));
    let member = |(id, works): &(u64, bool)| MemberView {
        info: MemberInfo {
            id: MemberId(*id),
            name: format!("m{id}"),
            peer_urls: vec![format!("https://10.0.0.1{id}:2380").parse().unwrap()],
            client_urls: vec![format!("https://10.0.0.1{id}:2379").parse().unwrap()],
            is_learner: false,
        },
        status: match works {
            true => Ok(MemberStatus {
                cluster_id: ClusterId(7),
                member_id: MemberId(*id),
                version: "3.5.16".into(),
                db_size: 1,
                db_in_use: 1,
                leader,
                is_learner: false,
                raft_index: 100 + id,
                applied_index: 100,
                raft_term: 2,
                revision: Revision(5),
                errors: vec![],
            }),
            false => Err("refused".into()),
        },
        read: match works {
            true => Ok(Duration::ZERO),
            false => Err("refused".into()),
        },
        seen_at: None,
    };
    ClusterView {
        cluster_id: ClusterId(7),
        members: members.iter().map(member).collect(),
        alarms: vec![],
        has_quorum: members.iter().filter(|(_, works)| *works).count() * 2 > members.len(),
        others: vec![],
    }
}

fn observed(request: &MemberRemoveRequest, members: &[(u64, bool)], host: Host) -> Observed {
    let view = view(members);
    let mut nodes = request.spec.etcd_members();
    let mut listed = view.members.iter();
    Observed {
        node: nodes.find(|it| it.name.as_str() == request.who).cloned(),
        listed: listed.find(|it| it.info.name == request.who).cloned(),
        host,
        keeps_ca: false,
        kubernetes: KubernetesView::default(),
        apiservers: None,
        view,
    }
}

pub(in crate::ops) fn found(id: u64, cluster: u64) -> Host {
    Host::Found(ObservedHost {
        starter: Starter::Manifest {
            path: "/etc/kubernetes/manifests/etcd.yaml".into(),
            expect: FileExpectation::of(b"text"),
        },
        unmanaged_unit: None,
        data_dir: "/var/lib/etcd".into(),
        wal_dir: None,
        data_of: Some((MemberId(id), ClusterId(cluster))),
        has_data: true,
    })
}

fn shown(request: &MemberRemoveRequest, observed: &Observed) -> String {
    match plan(request, observed) {
        Ok(plan) => {
            let line = |step: &crate::plan::Step| {
                let voters = step.voters.unwrap();
                let (on, action) = (&step.on, &step.action);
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
    insta::assert_snapshot!(shown(&request, &observed(&request, &FIVE, found(1, 7))));
}

#[test]
fn a_dead_host_stands_in_nobodys_way() {
    let request = request("m2");
    let members = [(1, true), (2, false), (3, true)];
    let away = Host::Away("m2: ssh m2 failed: no route".into());
    insta::assert_snapshot!(shown(&request, &observed(&request, &members, away)));
    // It is back, and no member any more.
    let members = [(1, true), (3, true)];
    insta::assert_snapshot!(shown(&request, &observed(&request, &members, found(2, 7))));
}

#[test]
fn a_service_is_stopped_although_its_data_is_lost_or_damaged() {
    let request = request("m2");
    let is_stopped = |members: &[(u64, bool)], has_data| {
        let Host::Found(mut host) = found(2, 7) else {
            unreachable!()
        };
        let name = "etcd".into();
        (host.starter, host.data_of, host.has_data) = (Starter::Unit { name }, None, has_data);
        shown(&request, &observed(&request, members, Host::Found(host))).contains("stop it")
    };
    assert!(is_stopped(&[(1, true), (2, false), (3, true)], false));
    assert!(is_stopped(&[(1, true), (3, true)], true));
    assert!(!is_stopped(&[(1, true), (3, true)], false), "all is done");
}

#[test]
fn a_quorum_is_never_given_away_by_mistake() {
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
        text += &shown(&request, &observed(&request, members, host));
        text += "\n";
    }
    insta::assert_snapshot!(text);
    let willing = MemberRemoveRequest {
        allow_quorum_risk: true,
        ..request("m1")
    };
    let three = [(1, true), (2, true), (3, true)];
    plan(&willing, &observed(&willing, &three, found(1, 7))).unwrap();
    // That is not what the flag is about.
    let dead = [(1, true), (2, true), (3, false)];
    plan(&willing, &observed(&willing, &dead, found(1, 7))).unwrap_err();
}

#[test]
fn a_living_member_is_never_taken_for_one_that_has_left() {
    let request = request("m2");
    let five = observed(&request, &FIVE, found(2, 7));
    assert_eq!(
        observe::known_by_data(&five.view, &five.host)
            .unwrap()
            .info
            .id,
        MemberId(2)
    );
    // The file has an address that nobody has, and its host can't be reached.
    let unknown = Observed {
        listed: None,
        host: Host::Away("no route".into()),
        ..five.clone()
    };
    assert_eq!(plan(&request, &unknown).unwrap_err().id, "member-differs");
    // The address is m2's, and the data m3's.
    let mixed = Observed {
        host: found(3, 7),
        ..five
    };
    assert_eq!(plan(&request, &mixed).unwrap_err().id, "member-differs");
}

#[test]
fn every_refusal_is_explained_once() {
    let document = include_str!("../../../docs/refusals.md");
    let all = REFUSALS
        .into_iter()
        .chain(crate::ops::member_roles::REFUSALS);
    for id in all.chain(crate::ops::member_replace::REFUSALS) {
        let row = format!("| `{id}` | ");
        assert_eq!(document.matches(&row).count(), 1, "{id}");
    }
}

#[test]
fn a_cordoned_master_counts_as_about_to_fail() {
    let told = |who, cordoned: &str, allow_quorum_risk| {
        let request = MemberRemoveRequest {
            allow_quorum_risk,
            ..request(who)
        };
        let mut observed = observed(&request, &FIVE, Host::Unknown);
        observed.kubernetes.nodes = vec![(cordoned.parse().unwrap(), NodeState::Cordoned)];
        shown(&request, &observed)
    };
    assert!(told("m2", "m3", false).starts_with("[node-about-to-fail] node m3 is Cordoned"));
    assert!(told("m2", "m3", true).contains("remove member m2"));
    assert!(told("m2", "m2", false).contains("remove member m2"));
}

#[test]
fn a_minority_is_not_believed_that_somebody_has_left() {
    let request = request("m2");
    let cut_off = observed(&request, &[(1, true), (3, false), (4, false)], found(2, 7));
    assert!(shown(&request, &cut_off).starts_with("[no-quorum]"));
}
