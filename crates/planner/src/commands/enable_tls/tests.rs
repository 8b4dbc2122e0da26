//! Tests of the planner of `certs enable-tls`, and facts for the tests of `Rolling`.

use etcdha_examples::{inventory, name, spec_of, view};
use etcdha_inventory::{Fact, Inventory, PortSecurity};
use etcdha_model::{Refusal, RefusalId};
use etcdha_steps::{Action, Plan};

use super::Facts;
use crate::Options;
use crate::commands::refusal_tests::fill;

/// The manifest of a member without TLS.
pub(crate) const POD: &str = "apiVersion: v1
kind: Pod
metadata:
  name: etcd
spec:
  containers:
  - name: etcd
    image: etcd
    command:
    - etcd
    - --name=m1
    - --listen-client-urls=http://10.0.0.11:2379
    - --advertise-client-urls=http://10.0.0.11:2379
    - --listen-peer-urls=http://10.0.0.11:2380
    - --initial-advertise-peer-urls=http://10.0.0.11:2380
";

/// Plans the command for members of which none has TLS yet.
pub(crate) fn enable_tls(inventory: &Inventory, allow_quorum_risk: bool) -> Result<Plan, Refusal> {
    let mut inventory = inventory.clone();
    for host in &mut inventory.hosts {
        host.ports = Fact::Known(PortSecurity::default());
    }
    let options = Options {
        allow_quorum_risk,
        ..Options::default()
    };
    super::plan(&Facts::of(&inventory, &options)?, false, Plan::default())
}

fn of_three(works: [bool; 3]) -> Result<Plan, Refusal> {
    let members: Vec<_> = (1..).zip(works).collect();
    enable_tls(&inventory(&spec_of(3), view(&members), POD), false)
}

#[test]
fn nothing_is_planned_while_any_member_is_down() {
    for down in 0..3 {
        let refusal = of_three([0, 1, 2].map(|index| index != down)).unwrap_err();
        assert_eq!(refusal.id, RefusalId::MemberUnhealthy);
        assert!(refusal.what.starts_with(&format!("m{}", down + 1)));
    }
}

#[test]
fn in_each_round_the_leader_comes_last_and_hands_over_first() {
    let steps = of_three([true; 3]).unwrap().steps;
    let turns = steps.iter().filter_map(|step| match &step.action {
        Action::RestartMember(_) => Some(format!("restart {}", step.on)),
        Action::MoveLeader(transfer) => Some(format!("{} leads", transfer.name)),
        _ => None,
    });
    assert_eq!(
        turns.collect::<Vec<_>>().join(", "),
        "restart m2, restart m3, m3 leads, restart m1, \
         restart m2, restart m1, m2 leads, restart m3"
    );
}

fn healthy(manifest: &str) -> Inventory {
    inventory(&spec_of(3), view(&[1, 2, 3].map(|id| (id, true))), manifest)
}

#[test]
fn a_full_database_and_a_default_url_are_refused() {
    let mut full = healthy(POD);
    fill(&mut full);
    let refusal = enable_tls(&full, false).unwrap_err();
    assert_eq!(refusal.what, "the alarm NOSPACE is raised");

    let by_default = POD.replace("    - --listen-peer-urls=http://10.0.0.11:2380\n", "");
    let refusal = enable_tls(&healthy(&by_default), false).unwrap_err();
    assert!(
        refusal.what.contains("do not set --listen-peer-urls"),
        "{refusal:?}"
    );
}

#[test]
fn plain_http_stays_open_while_an_apiserver_uses_it() {
    let mut inventory = healthy(POD);
    for host in &mut inventory.hosts {
        host.ports = Fact::Known(PortSecurity::default());
    }
    let mut facts = Facts::of(&inventory, &Options::default()).unwrap();
    facts.plain_apiservers.push(name(2));
    let refusal = super::plan(&facts, true, Plan::default()).unwrap_err();
    assert_eq!(refusal.what, "the apiserver of m2 reaches etcd without TLS");
}
