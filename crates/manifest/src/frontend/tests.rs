//! Snapshots of the generated files, and the refusals.

use std::path::Path;

use etcdha_model::ClusterSpec;

use super::*;

/// A cluster of control plane nodes m1, m2, … with these lines in its `frontend` section.
fn cluster(masters: usize, frontend: &str) -> ClusterSpec {
    let mut text = format!(
        "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: prod\netcd: {{version: 3.5.16}}\n\
         frontend:\n{frontend}members:\n"
    );
    for index in 1..=masters {
        text += &format!(
            "- {{name: m{index}, address: 10.0.0.1{index}, extraAddresses: ['fd01::1{index}']}}\n"
        );
    }
    ClusterSpec::parse(&text).unwrap().spec
}

const BOTH: &str =
    "  vip: 10.0.0.100\n  secondVip: 'fd01::100'\n  port: 8443\n  proxy:\n    interface: eth0\n";

/// `tests/ipvs/outside.sh` runs the commands of this snapshot.
#[test]
fn the_unit_of_a_director_sets_up_the_kernel() {
    let (program, file) = (
        crate::proxy_pod::ProxyProgram::Keepalived,
        "/run/keepalived.conf",
    );
    insta::assert_snapshot!(render_proxy_unit(
        program,
        Path::new(file),
        "10.0.0.100:8443".parse().ok()
    ));
}

fn keepalived(spec: &ClusterSpec, index: usize) -> Result<String, SetupError> {
    let node = &spec.members[index];
    let instances = VrrpSetup::of(spec, node)?;
    let port = spec.frontend.proxy.health_port;
    let program = Path::new("/usr/local/bin/etcdha");
    Ok(render_keepalived(
        node.name.as_str(),
        &instances,
        program,
        port,
        None,
    ))
}

#[test]
fn haproxy_in_full() {
    let hash =
        "    statsPassword: \"$6$saltsalt$u1C4BduJmuVUnSz3nJKcsyvcJ8ZXJhPtTSdWQ0AjKqe0Dg\"\n";
    let spec = cluster(3, &format!("{BOTH}{hash}"));
    let setup = ProxySetup::of(&spec, &spec.members[0]).unwrap();
    insta::assert_snapshot!(render_haproxy(&setup, Runner::Service));
    let pod = render_haproxy(&setup, Runner::Pod);
    assert!(!pod.contains("chroot") && is_ours(&pod));
}

#[test]
fn keepalived_in_full() {
    insta::assert_snapshot!(keepalived(&cluster(3, BOTH), 1).unwrap());
}

#[test]
fn keepalived_with_ipvs_in_full() {
    let spec = cluster(
        2,
        "  vip: 169.254.247.1\n  secondVip: 'fd65:7463:6468:6100::1'\n",
    );
    let services = LvsSetup::of(&spec, &spec.members[0]).unwrap();
    insta::assert_snapshot!(render_keepalived_lvs("m1", &services));
}

#[test]
fn nginx_in_full() {
    let spec = cluster(3, BOTH);
    let setup = ProxySetup::of(&spec, &spec.members[0]).unwrap();
    insta::assert_snapshot!(render_nginx(&setup));
}

#[test]
fn apiservers_before_1_16_are_checked_on_healthz() {
    for (release, path) in [("v1.15.12", "/healthz"), ("v1.16.0", "/readyz")] {
        let mut spec = cluster(2, BOTH);
        spec.kubernetes.version = Some(release.parse().unwrap());
        let node = &spec.members[0];
        let haproxy = render_haproxy(&ProxySetup::of(&spec, node).unwrap(), Runner::Service);
        assert!(
            haproxy.contains(&format!("GET uri {path} ver")),
            "{haproxy}"
        );
        let keepalived = render_keepalived_lvs("m1", &LvsSetup::of(&spec, node).unwrap());
        assert!(
            keepalived.contains(&format!("path {path}\n")),
            "{keepalived}"
        );
        assert_eq!(spec.node_frontend().probe.path, path);
    }
}

#[test]
fn hosts_differ_in_priority_and_know_all_others() {
    for hosts in [1, 2, 3, 5, 9] {
        let spec = cluster(hosts, BOTH);
        let setups = spec
            .members
            .iter()
            .map(|member| VrrpSetup::of(&spec, member).unwrap());
        let setups: Vec<_> = setups.flatten().collect();
        for family in [true, false] {
            let of_family = setups
                .iter()
                .filter(|setup| setup.vip.is_ipv4() == family)
                .collect::<Vec<_>>();
            let priorities: Vec<_> = of_family.iter().map(|setup| setup.priority).collect();
            assert!(
                priorities.is_sorted_by(|a, b| a > b && *b > 0),
                "{priorities:?}"
            );
            for setup in of_family {
                assert_eq!(setup.peers.len(), hosts - 1);
                assert!(!setup.peers.contains(&setup.source));
                assert_eq!(setup.router_id, if family { 51 } else { 52 });
            }
        }
    }
}

#[test]
fn invalid_setups_are_refused() {
    let message = |result: Result<(), SetupError>| {
        let error = result.unwrap_err();
        format!("{} {error}; fix: {}", error.id(), error.fix())
    };
    let proxy = |frontend: &str| {
        let spec = cluster(2, frontend);
        message(ProxySetup::of(&spec, &spec.members[0]).map(drop))
    };
    let vrrp = |frontend: &str| {
        let spec = cluster(2, frontend);
        message(VrrpSetup::of(&spec, &spec.members[0]).map(drop))
    };
    insta::assert_snapshot!(
        [
            proxy("  vip: 10.0.0.100\n"),
            vrrp("  port: 8443\n"),
            vrrp("  vip: 169.254.247.1\n  port: 8443\n"),
            vrrp("  vip: 'fd65:7463:6468:6100::1'\n  port: 8443\n"),
            vrrp("  vip: 10.0.0.100\n  port: 8443\n"),
            vrrp("  vip: 10.0.0.100\n  port: 8443\n  proxy: {nodes: [m2]}\n"),
        ]
        .join("\n")
    );
}

#[test]
fn draining_a_server_changes_its_line_and_can_be_taken_back() {
    use crate::proxy_pod::ProxyProgram::{Haproxy, Nginx};
    let spec = cluster(3, BOTH);
    let setup = ProxySetup::of(&spec, &spec.members[0]).unwrap();
    let server = "10.0.0.12:6443".parse().unwrap();
    for (program, config, line) in [
        (
            Haproxy,
            render_haproxy(&setup, Runner::Service),
            "server m2 10.0.0.12:6443 weight 0",
        ),
        (
            Nginx,
            render_nginx(&setup),
            "server 10.0.0.12:6443 down max_fails=1 fail_timeout=5s; # m2",
        ),
    ] {
        let drained = with_drained(program, &config, server, true).unwrap();
        let changed = drained
            .lines()
            .filter(|it| !config.lines().any(|old| old == *it));
        assert_eq!(Vec::from_iter(changed.map(str::trim)), [line]);
        assert_eq!(
            with_drained(program, &drained, server, true).unwrap(),
            drained
        );
        assert_eq!(
            with_drained(program, &drained, server, false).unwrap(),
            config
        );
        let other = "10.0.0.1:6443".parse().unwrap();
        assert_eq!(with_drained(program, &config, other, true), None);
        assert_eq!(with_drained(program, &config[1..], server, true), None);
    }
}
