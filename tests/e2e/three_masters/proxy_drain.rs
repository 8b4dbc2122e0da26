//! The proxies for outside clients leave an apiserver out during its master's turn.

use std::net::Ipv4Addr;

use super::NAMES;
use super::bare::{bare, declare};
use crate::guide::words;
use crate::kubernetes::masters::Masters;
use crate::takeover::fixture::etcdha;

/// Returns how many of the running haproxies give m2 new connections.
fn proxies_using_m2(masters: &Masters) -> usize {
    let uses_it = |name: &&str| {
        let metrics = masters
            .host(name)
            .check(&words("curl -sf 127.0.0.1:8404/metrics"));
        let weight = r#"haproxy_server_weight{proxy="apiservers",server="m2"} 1"#;
        metrics.unwrap().stdout.contains(weight)
    };
    NAMES.into_iter().filter(uses_it).count()
}

#[test]
fn haproxy_is_drained_for_a_restart_and_undrained_also_after_a_kill() {
    let masters = &bare(&NAMES);
    let outside = Ipv4Addr::from_bits(masters.host("m1").address().to_bits() + 100);
    let proxy =
        format!("frontend: {{proxy: {{program: haproxy, address: {outside}, interface: eth0}}}}\n");
    declare(masters, &NAMES, &proxy);
    etcdha(masters, 0, "apply --yes");
    assert_eq!(proxies_using_m2(masters), 3);

    let mut run = masters.start(&words("member restart m2 --yes"));
    for _ in NAMES {
        run.wait_for(false, &["proxy: drain"]);
    }
    run.kill();
    assert_eq!(proxies_using_m2(masters), 0);
    etcdha(masters, 0, "member restart m2 --yes");
    assert_eq!(proxies_using_m2(masters), 3);
}
