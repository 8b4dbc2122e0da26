//! Every refusal, by its id.

use std::collections::BTreeSet;

use etcdha_inventory::PairState;
use etcdha_inventory::joining::{
    CaFileState, ConsistencyError, Inherited, JoiningService, Link, PortState, SeparateLog,
};
use etcdha_manifest::EtcdService;
use etcdha_model::etcd::{Alarm, ClusterError};
use etcdha_model::host::{Account, DataDirState};
use etcdha_model::{ClusterId, MemberId, Refusal, Topology};

use super::fixtures::{CLUSTER, facts, member, request, unstarted};
use crate::Planning;
use crate::commands::add::facts::Facts;
use crate::commands::add::plan::plan;
use crate::commands::add::preflight::REFUSALS;
use crate::request::AddRequest;

/// Turns the members into systemd services, and returns the first one's.
fn under_systemd<'a>(
    request: &mut Planning<AddRequest>,
    facts: &'a mut Facts,
) -> &'a mut JoiningService {
    request.spec.topology = Topology::External;
    for target in &mut facts.joining.hosts {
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
    facts.joining.hosts[0].service.as_mut().unwrap()
}

/// The expected refusal ID, and the change to the fixtures that causes it.
type Case = (&'static str, fn(&mut Planning<AddRequest>, &mut Facts));

const CASES: [Case; 48] = [
    ("lint-error", |_, o| {
        o.configs = vec![etcdha_examples::first_member(11, "force-new-cluster")];
    }),
    ("peer-url-loopback", |_, o| {
        o.view.members[0].info.peer_urls = vec!["http://localhost:2380".parse().unwrap()];
    }),
    ("source-address", |r, o| {
        o.joining.links.push(Link {
            from: r.names[0].clone(),
            to: r.names[1].clone(),
            failure: None,
            uncertified: "10.0.0.200".parse().ok(),
            has_certificate: true,
        });
    }),
    ("kubelet-down", |_, o| {
        o.joining.hosts[0].is_kubelet_down = true;
    }),
    ("program-missing", |r, o| {
        under_systemd(r, o).binary_exists = false;
    }),
    ("user-unknown", |r, o| under_systemd(r, o).account = None),
    ("manifest-present", |r, o| {
        under_systemd(r, o).environment = Some("ETCD_NAME=other\n".into());
    }),
    ("no-quorum", |_, o| o.view.has_quorum = false),
    ("alarm-raised", |_, o| raise(o, "NOSPACE")),
    ("alarm-raised", |_, o| raise(o, "CORRUPT")),
    ("member-unhealthy", |_, o| {
        o.view.members[0].status = Err("connection refused".into());
    }),
    ("member-unhealthy", |_, o| {
        o.view.members[0].read = Err("no leader".into());
    }),
    ("member-unhealthy", |_, o| {
        let mut added_by_hand = unstarted(14);
        added_by_hand.info.is_learner = false;
        o.view.members.push(added_by_hand);
    }),
    ("learner-limit", |_, o| {
        o.view.members.push(member("m9", 19, true));
    }),
    ("learner-limit", |_, o| o.view.members.push(unstarted(19))),
    ("data-inconsistent", |_, o| {
        o.joining.consistency = Err(ConsistencyError::Differ("members disagree".into()));
    }),
    ("not-compared", |_, o| {
        let error = ClusterError::NotCompared {
            why: "no answer within 5 s".into(),
        };
        o.joining.consistency = Err(error.into());
    }),
    ("two-clusters", |_, o| {
        o.foreign_members = vec![("m9".parse().unwrap(), ClusterId(0xdead))];
    }),
    ("version-mismatch", |_, o| {
        runs(o, "3.6.1");
    }),
    // An unsupported release is refused even if the cluster file names it.
    ("version-mismatch", |r, o| {
        r.spec.etcd.version = "3.8.0".parse().unwrap();
        runs(o, "3.8.0");
    }),
    ("version-mismatch", |_, o| {
        o.view.members[0].status.as_mut().unwrap().downgrade = Some("3.5.0".into());
    }),
    ("promotions-forgotten", |r, _| {
        r.spec.etcd.version = "3.6.9".parse().unwrap();
    }),
    ("clock-skew", |_, o| o.joining.clocks[0].1 = 4),
    ("clock-skew", |_, o| o.joining.clocks[0].1 = -3600),
    ("unknown-member", |_, o| {
        o.joining.hosts[1].name = "m7".parse().unwrap();
    }),
    ("peer-url-in-use", |_, o| {
        o.view.members.push(member("other", 12, false));
    }),
    ("peer-url-in-use", |_, o| {
        o.view.members.push(member("other", 12, true));
    }),
    ("name-in-use", |_, o| {
        o.view.members.push(member("m2", 22, false));
    }),
    ("data-dir-occupied", |_, o| {
        o.joining.hosts[0].data_dir = DataDirState::Occupied(vec!["notes.txt".into()]);
    }),
    ("data-dir-occupied", |_, o| {
        o.joining.hosts[1].data_dir = data_of(99, CLUSTER);
    }),
    // A half-initialized data directory, but not from a member of this cluster.
    ("data-dir-occupied", |_, o| {
        o.joining.hosts[0].data_dir = DataDirState::Occupied(vec!["member".into()]);
    }),
    // The learner is ours, but the data is its predecessor's.
    ("data-dir-occupied", |_, o| {
        o.view.members.push(unstarted(12));
        o.joining.hosts[0].data_dir = data_of(99, CLUSTER);
    }),
    ("data-dir-occupied", |_, o| {
        o.view.members.push(unstarted(12));
        o.joining.hosts[0].data_dir = data_of(12, ClusterId(0xdead));
    }),
    ("port-in-use", |_, o| {
        o.joining.hosts[0].ports[0].1 = PortState::InUse;
    }),
    ("port-in-use", |_, o| {
        o.joining.hosts[1].ports[1].1 = PortState::InUse;
    }),
    ("host-unreachable", |_, o| {
        o.joining.hosts[0].ports[0].1 = PortState::Unreachable("timed out".into());
    }),
    ("manifest-present", |_, o| {
        o.joining.hosts[0].manifest = Some("apiVersion: v1".into());
    }),
    ("manifest-present", |_, o| {
        let other = "/etc/kubernetes/manifests/etcd.yaml.bak".to_owned();
        o.joining.hosts[0].other_etcd_manifests.push(other);
    }),
    ("certificate-invalid", |_, o| invalid(o)),
    ("certificate-invalid", |_, o| {
        o.joining.hosts[0].ca_file = CaFileState::Foreign;
    }),
    ("ca-unusable", |_, o| o.joining.ca = Err("no key".into())),
    ("ca-unusable", |r, o| {
        r.replace_certificates = true;
        invalid(o);
        o.joining.ca = Err("no key".into());
    }),
    ("disk-space", |_, o| {
        o.joining.hosts[0].free_bytes = 551 << 20;
    }),
    ("two-voters", |r, o| {
        r.names.pop();
        o.joining.hosts.pop();
    }),
    ("two-voters", |r, o| {
        r.names.pop();
        o.joining.hosts.pop();
        o.view.members.push(unstarted(12));
    }),
    ("template-unusable", |r, _| {
        r.spec.pki.extra_names.push("no name".into());
    }),
    ("manifest-impossible", |r, _| {
        r.spec.etcd.data_dir = "relative".into();
    }),
    // Cluster-wide problems are reported before those of one host.
    ("no-quorum", |_, o| {
        o.view.has_quorum = false;
        o.joining.hosts[0].ports[0].1 = PortState::InUse;
    }),
];

fn raise(facts: &mut Facts, kind: &str) {
    facts.view.alarms.push(Alarm {
        member: MemberId(11),
        kind: kind.into(),
    });
}

/// Sets the release that the existing members run.
fn runs(facts: &mut Facts, version: &str) {
    for member in &mut facts.view.members {
        member.status.as_mut().unwrap().version = version.into();
    }
}

fn invalid(facts: &mut Facts) {
    let why = vec!["it is not valid for 10.0.0.12".to_owned()];
    facts.joining.hosts[0].certificates[0].1 = PairState::Invalid(why);
}

fn data_of(member: u64, cluster_id: ClusterId) -> DataDirState {
    DataDirState::Member {
        member_id: MemberId(member),
        cluster_id,
    }
}

fn refusal(mutate: fn(&mut Planning<AddRequest>, &mut Facts)) -> Option<Refusal> {
    let mut request = request();
    let mut facts = facts(&request);
    mutate(&mut request, &mut facts);
    plan(&request, &facts).err()
}

#[test]
fn every_refusal_has_its_id_and_a_fix() {
    for (number, (id, mutate)) in CASES.iter().enumerate() {
        let refusal = refusal(*mutate);
        let found = refusal.as_ref().map(|refusal| refusal.id.as_str());
        assert_eq!(found, Some(*id), "case {number}: {refusal:?}");
        let refusal = refusal.unwrap();
        assert!(!refusal.what.is_empty() && !refusal.fix.is_empty());
        assert!(!refusal.what.ends_with('.'), "{refusal}");
    }
}

#[test]
fn every_listed_refusal_has_a_case() {
    let listed: BTreeSet<_> = REFUSALS.into();
    assert_eq!(listed.len(), REFUSALS.len());
    let tested: BTreeSet<_> = CASES.iter().map(|(id, _)| *id).collect();
    assert_eq!(tested, listed, "each has a case");
}

#[test]
fn harmless_conditions_are_not_refused() {
    let fine: [fn(&mut Planning<AddRequest>, &mut Facts); 9] = [
        // etcd 3.6 may join a release that records promotions.
        |r, o| {
            runs(o, "3.5.26");
            r.spec.etcd.version = "3.6.9".parse().unwrap();
            r.spec.etcd.image = "registry.k8s.io/etcd:3.6.9-0".into();
        },
        |_, o| o.joining.clocks[0].1 = 3,
        |_, o| o.joining.clocks.clear(),
        |_, o| runs(o, "3.4.23"),
        |_, o| o.joining.hosts[0].free_bytes = 552 << 20,
        |r, o| {
            r.replace_certificates = true;
            invalid(o);
        },
        |r, o| {
            r.allow_two = true;
            r.names.pop();
            o.joining.hosts.pop();
        },
        // All certificates are there: the CA's key is not needed.
        |_, o| {
            o.joining.ca = Err("no key".into());
            for target in &mut o.joining.hosts {
                super::fixtures::prepare(target, None);
            }
        },
        // The learner of an earlier run has begun to initialize its directory.
        |_, o| {
            o.view.members.push(unstarted(12));
            super::fixtures::prepare(&mut o.joining.hosts[0], Some("apiVersion: v1".into()));
            o.joining.hosts[0].data_dir = DataDirState::Occupied(vec!["member".into()]);
            o.joining.hosts[0].ports[0].1 = PortState::InUse;
            o.joining.hosts[0].free_bytes = 0;
        },
    ];
    for (number, mutate) in fine.into_iter().enumerate() {
        assert_eq!(refusal(mutate), None, "case {number}");
    }
}

#[test]
fn a_masked_unit_is_to_be_unmasked() {
    let masked = refusal(|r, o| {
        under_systemd(r, o);
        for target in &mut o.joining.hosts {
            target.manifest = target.service.as_ref().map(|_| String::new());
        }
    });
    let fix = masked.unwrap().fix;
    assert!(fix.ends_with("systemctl unmask etcd.service"), "{fix}");
}

#[test]
fn an_etcd_that_would_fill_the_directory_again_is_to_be_stopped_first() {
    let occupied = refusal(|_, o| {
        o.joining.hosts[0].manifest = Some("apiVersion: v1".into());
        o.joining.hosts[0].data_dir = data_of(99, ClusterId(0xdead));
    });
    let fix = occupied.unwrap().fix;
    for words in ["etcdha node clean m2", "move etcd.yaml out"] {
        assert!(fix.contains(words), "{fix}");
    }
}

/// Lets m2 take over a service from the running member.
fn inheriting<'a>(request: &mut Planning<AddRequest>, facts: &'a mut Facts) -> &'a mut Inherited {
    under_systemd(request, facts).inherited.insert(Inherited {
        etcd: EtcdService::default(),
        present: Vec::new(),
        data_dir: "/var/lib/etcd".into(),
        is_own: false,
        runs_other: false,
        separate_log: None,
    })
}

#[test]
fn guards_that_share_an_id_name_their_own_reasons() {
    let cases: [Case; 4] = [
        ("m2 can't reach m3", |request, facts| {
            facts.joining.links.push(Link {
                from: request.names[0].clone(),
                to: request.names[1].clone(),
                failure: Some("no route".to_owned()),
                uncertified: None,
                has_certificate: false,
            });
        }),
        ("m2 has no /srv/log", |request, facts| {
            inheriting(request, facts).separate_log = Some(SeparateLog {
                path: "/srv/log/etcd".into(),
                has_parent: false,
                owner: None,
            });
        }),
        ("a package starts it", |request, facts| {
            inheriting(request, facts).runs_other = true;
        }),
        ("m1 runs, but etcd has too many requests", |_, facts| {
            facts.view.members[0].read = Err("too many requests".to_owned());
        }),
    ];
    for (reason, change) in cases {
        let refusal = refusal(change).unwrap();
        assert!(refusal.what.contains(reason), "{refusal:?}");
    }
}
