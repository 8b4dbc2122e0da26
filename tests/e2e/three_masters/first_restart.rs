//! The restart with which `member add` keeps the first master from bootstrapping a second cluster
//! has the guards and the drains of every other restart.

use super::NAMES;
use crate::kubernetes::masters::Masters;
use crate::member_add::run::StepEvent;
use crate::takeover::fixture::{assert_has, etcdha, shell};

#[test]
fn it_waits_for_a_cordoned_node_and_drains_the_front_ends() {
    let masters = &Masters::initialized(&NAMES);
    masters.declare_stacked(&NAMES);
    let kubectl = masters.kubectl("m1");

    // The plan has the restart, so a run that has to leave it out is not a success.
    let mut run = masters.start(&["apply", "--yes", "--output=wide"]);
    let is_late = |event: &StepEvent| matches!(event, StepEvent::Started(step) if step.contains("call the kubelets"));
    std::iter::from_fn(|| run.next()).find(is_late).unwrap();
    run.while_suspended(|| kubectl.run(&["cordon", "m2"]).unwrap());
    let (status, text) = run.end();
    assert_eq!(status.code(), Some(5), "{text}");
    assert_has(&text, "postponed: node m2 is Cordoned");

    assert_has(
        &etcdha(masters, 3, "member add m1 --yes"),
        "[node-about-to-fail]",
    );
    assert_has(
        &etcdha(masters, 0, "apply --yes"),
        "postponed: node m2 is Cordoned",
    );
    etcdha(masters, 0, "member add m1 --yes --no-restart");
    kubectl.run(&["uncordon", "m2"]).unwrap();

    let apiserver = |name| {
        let found = masters.host(name).check(&["pgrep", "-x", "kube-apiserver"]);
        found.unwrap().stdout
    };
    let before = NAMES.map(apiserver);
    let said = etcdha(masters, 0, "member add m1 --yes");
    assert_eq!(NAMES.map(apiserver), before, "{said}");
    assert_has(&said, "front end: drain");
    assert_has(&said, "m1 was restarted");
    let drains = "ls /var/lib/etcdha/frontend/restarting";
    for name in NAMES {
        shell(masters.host(name), &format!("test -z \"$({drains})\""));
    }
    masters.wait_healthy();

    let m2 = masters.host("m2");
    let firewall = "nft 'table inet test { chain out { type filter hook output priority 0; \
                    oifname != lo tcp dport 2379 reject; }; }'";
    shell(m2, firewall);
    let said = etcdha(masters, 0, "member restart m2 --yes");
    assert_has(&said, "the apiserver of m2 restarts too");
    assert_ne!(apiserver("m2"), before[1]);
    shell(m2, "nft delete table inet test");

    let copy = "cd /etc/kubernetes/manifests; cp etcd.yaml etcd.yaml.bak";
    shell(masters.host("m1"), copy);
    assert_has(
        &etcdha(masters, 3, "member restart m1 --yes"),
        "[etcd-manifest-ambiguous]",
    );
}
