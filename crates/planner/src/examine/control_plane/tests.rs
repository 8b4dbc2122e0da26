//! Starts from a control plane that outlives any master, and breaks one thing at a time.

use std::collections::BTreeMap;
use std::net::IpAddr;

use etcdha_examples::view;
use etcdha_inventory::PendingRemovals;
use etcdha_inventory::control_plane::{
    ApiserverProbes, Balancing, Behaviour, ConfigMap, ControlPlaneFacts, ELECTED, Master,
    NodeFacts, ServingCertificate,
};
use etcdha_model::kubernetes::{
    ClusterDns, ComponentHealth, DnsDeployment, ListedNode, Pod, ProbeResult, ProxySync,
};
use etcdha_model::{ClusterSpec, Endpoint, Host};

use super::*;
use crate::examine::status::cluster_status;

const MEMBERS: &str = "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: a\n\
    etcd: {version: 3.5.16}\nmembers:\n- {name: m1, address: 10.0.0.1}\n\
    - {name: m2, address: 10.0.0.2}\n- {name: m3, address: 10.0.0.3}\n\
    - {name: w1, address: 10.0.0.21, roles: [worker]}\n";
const ENDPOINT: &str =
    "apiserver: {controlPlaneEndpoint: 'api.test:6443'}\nfrontend: {vip: 169.254.247.1}\n";

struct Case {
    file: String,
    /// Whether each member of etcd is healthy.
    etcd: Vec<(u64, bool)>,
    facts: ControlPlaneFacts,
}

fn ip(text: &str) -> IpAddr {
    text.parse().unwrap()
}

fn server(text: &str) -> Endpoint {
    text.parse().unwrap()
}

fn dns_on(nodes: &[&str]) -> Option<ClusterDns> {
    let pod = |node: &&str| Pod {
        node: Some((*node).to_owned()),
        is_ready: true,
        ..Pod::default()
    };
    Some(ClusterDns {
        pods: nodes.iter().map(pod).collect(),
        deployment: Some(DnsDeployment::default()),
    })
}

fn sound_behaviour() -> Behaviour {
    let nodes = ["m1", "m2", "m3", "w1"];
    let probes = |name: &str| ApiserverProbes {
        master: name.parse().unwrap(),
        secrets: ProbeResult::Passed,
        kubelets: nodes
            .map(|node| (node.to_owned(), ProbeResult::Passed))
            .into(),
    };
    let synced = ProxySync::Synced(Some(server("api.test:6443")));
    Behaviour {
        shared_addresses: BTreeMap::new(),
        pinned_daemons: Vec::new(),
        members: nodes
            .map(|node| (node.to_owned(), node.parse().unwrap()))
            .into(),
        apiservers: ["m1", "m2", "m3"].map(probes).into(),
        service: Some(["10.0.0.1", "10.0.0.2", "10.0.0.3"].map(ip).into()),
        kube_proxies: nodes
            .map(|node| (node.parse().unwrap(), synced.clone()))
            .into(),
        missing_proxies: 0,
        dns: dns_on(&["m1", "m2"]),
        pod_nodes: Some(vec!["w1".to_owned()]),
        unanswered: Vec::new(),
    }
}

impl Case {
    fn behaviour(&mut self) -> &mut Behaviour {
        self.facts.behaviour.as_mut().unwrap()
    }

    fn scheduler_of_m2(&mut self, health: ComponentHealth) {
        self.facts.nodes[1]
            .components
            .insert("kube-scheduler".to_owned(), health);
    }

    fn sound() -> Self {
        let node = |name: &str, address: IpAddr| NodeFacts {
            name: name.parse().unwrap(),
            kubeconfigs: vec![("kubelet.conf".to_owned(), server("api.test:6443"))],
            addresses: [("api.test".to_owned(), vec![address])].into(),
            frontend: BTreeMap::new(),
            components: if name == "w1" {
                BTreeMap::new()
            } else {
                ELECTED
                    .map(|component| (component.name.to_owned(), ComponentHealth::Healthy))
                    .into()
            },
            unreached: Some(BTreeMap::new()),
        };
        let mut facts = ControlPlaneFacts::default();
        for (name, address) in [("m1", "10.0.0.1"), ("m2", "10.0.0.2"), ("m3", "10.0.0.3")] {
            facts.nodes.push(node(name, ip(address)));
            facts.masters.push(Master {
                name: name.parse().unwrap(),
                server: (ip(address), 6443).into(),
                addresses: vec![ip(address)],
                is_ready: true,
                etcd_servers: Some(vec![name.to_owned()]),
                certificate: Some(ServingCertificate {
                    days_left: 300,
                    lacks: Vec::new(),
                }),
            });
        }
        facts.nodes.push(node("w1", ip("169.254.247.1")));
        facts.config_maps = ConfigMap::ALL
            .map(|map| (map, Some(server("api.test:6443"))))
            .to_vec();
        facts.behaviour = Some(sound_behaviour());
        let mut case = Self {
            file: format!("{MEMBERS}{ENDPOINT}"),
            etcd: vec![(1, true), (2, true), (3, true)],
            facts,
        };
        case.balance(Balancing::Over(vec![ip("10.0.0.1"), ip("10.0.0.2")]));
        case
    }

    fn balance(&mut self, state: Balancing) {
        self.facts.nodes[3].frontend = [("169.254.247.1:6443".parse().unwrap(), state)].into();
    }

    fn resolve(&mut self, addresses: &[&str]) {
        let addresses = addresses.iter().copied().map(ip).collect();
        self.facts.nodes[3].addresses = [("api.test".to_owned(), addresses)].into();
    }

    fn certificate(&mut self, master: usize) -> &mut ServingCertificate {
        self.facts.masters[master].certificate.as_mut().unwrap()
    }

    fn evaluate(&self) -> ControlPlaneStatus {
        let spec = ClusterSpec::parse(&self.file).unwrap().spec;
        let view = view(&self.etcd);
        let removals = PendingRemovals::default();
        let etcd = cluster_status(Some(&spec), &view, &BTreeMap::new(), &removals);
        evaluate(&spec, &etcd, &self.facts)
    }
}

fn changed(change: impl FnOnce(&mut Case)) -> ControlPlaneStatus {
    let mut case = Case::sound();
    change(&mut case);
    case.evaluate()
}

fn lines(status: &ControlPlaneStatus) -> Vec<String> {
    let weaknesses = status.weaknesses.iter();
    weaknesses
        .map(|weakness| format!("{}: {}", weakness.id, weakness.message))
        .collect()
}

#[test]
fn a_sound_control_plane_outlives_any_master() {
    let variants: [fn(&mut Case); 4] = [
        |_| {},
        |case| case.resolve(&["10.0.0.1", "10.0.0.2"]),
        |case| case.facts.nodes[1].kubeconfigs[0].1 = server("127.0.0.1:6443"),
        // Only m1 uses its own address, so the others need not have it.
        |case| {
            case.facts.nodes[0].kubeconfigs[0].1 = server("10.0.0.1:6443");
            case.certificate(1).lacks = vec![Host::Ip(ip("10.0.0.1"))];
        },
    ];
    for variant in variants {
        let status = changed(variant);
        assert_eq!(status.tolerates_master_failure(), Some(true), "{status:?}");
        assert!(status.problems.is_empty(), "{status:?}");
    }
}

#[test]
fn each_dependency_on_one_master_is_found() {
    let expect = |line: &str, change: fn(&mut Case)| {
        let status = changed(change);
        assert_eq!(lines(&status), [line]);
        assert_eq!(status.tolerates_master_failure(), Some(false));
        assert_eq!(status.problems.len(), 1, "{status:?}");
    };
    expect("etcd-quorum: etcd has no quorum without m1 or m2", |case| {
        case.etcd[2].1 = false;
    });
    expect(
        "single-apiserver: only the apiserver of m1 is ready",
        |case| {
            case.facts.masters[1..]
                .iter_mut()
                .for_each(|master| master.is_ready = false);
        },
    );
    expect(
        "apiserver-etcd: the other apiservers use only the etcd on m1",
        |case| {
            for master in &mut case.facts.masters {
                master.etcd_servers = Some(vec!["m1".to_owned()]);
            }
        },
    );
    expect(
        "no-endpoint: only m1 has the endpoint's address 10.0.0.100, so the nodes would lose the API with m1",
        |case| case.facts.only_holder = Some(("m1".parse().unwrap(), ip("10.0.0.100"))),
    );
    expect("single-component: only m1 has kube-scheduler", |case| {
        case.facts.nodes[1..]
            .iter_mut()
            .for_each(|node| drop(node.components.remove("kube-scheduler")));
    });
    expect("front-end: the front end on w1 can use m2 only", |case| {
        case.balance(Balancing::Over(vec![ip("10.0.0.2")]));
    });
    expect(
        "front-end: the front end on w1 does not work: why",
        |case| {
            case.balance(Balancing::Broken("why".to_owned()));
        },
    );
    expect(
        "endpoint-unresolved: api.test does not resolve on w1",
        |case| case.resolve(&[]),
    );
    expect(
        "config-map: the ConfigMap kube-proxy leads to m1 only (10.0.0.1:6443)",
        |case| {
            case.facts.config_maps[2].1 = Some(server("10.0.0.1:6443"));
        },
    );
    expect(
        "apiserver-certificate: the apiserver's certificate on m2 lacks api.test",
        |case| {
            case.certificate(1).lacks = vec![Host::Dns("api.test".to_owned())];
        },
    );
}

/// Returns the only weakness that a change causes.
fn weakness(change: impl FnOnce(&mut Case)) -> String {
    let status = changed(change);
    assert_eq!(status.tolerates_master_failure(), Some(false));
    assert_eq!(status.weaknesses.len(), 1, "{status:?}");
    lines(&status).remove(0)
}

#[test]
fn each_part_that_could_not_take_over_is_found() {
    let failed = || ProbeResult::Failed("why".to_owned());
    let found = [
        weakness(|case| {
            case.facts.nodes[3].unreached =
                Some([("m2".parse().unwrap(), "why".to_owned())].into());
        }),
        weakness(|case| case.behaviour().apiservers[1].secrets = failed()),
        weakness(|case| case.behaviour().apiservers[1].kubelets[3].1 = failed()),
        weakness(|case| case.behaviour().service = Some(vec![ip("10.0.0.1"), ip("10.0.0.3")])),
        weakness(|case| case.scheduler_of_m2(ComponentHealth::Unhealthy("why".to_owned()))),
        weakness(|case| case.scheduler_of_m2(ComponentHealth::WithoutElection)),
        weakness(|case| {
            case.behaviour().kube_proxies[3].1 = ProxySync::NotSynced("why".to_owned());
        }),
        weakness(|case| {
            case.behaviour().kube_proxies[3].1 = ProxySync::Synced(Some(server("10.0.0.1:6443")));
        }),
        weakness(|case| case.behaviour().missing_proxies = 2),
        weakness(|case| case.behaviour().dns = dns_on(&["m1", "m1"])),
        weakness(|case| case.behaviour().pod_nodes = Some(vec!["m3".to_owned()])),
    ];
    insta::assert_snapshot!(found.join("\n"), @r"
    apiserver-unreachable: the apiserver of m2 can't be reached from w1: why
    apiserver-secrets: the apiserver of m2 can't read Secrets: why
    apiserver-kubelet: the apiserver of m2 can't use the kubelet of w1, so logs and exec fail: why
    apiserver-service: the Service kubernetes, by which pods reach the API, does not lead to m2
    component-unhealthy: kube-scheduler on m2 can't take over: why
    leader-election: kube-scheduler on m2 uses no leader election, so it works beside the leader
    kube-proxy: kube-proxy has not synced on w1: why
    kube-proxy: the server that the running kube-proxy on w1 uses leads to m1 only (10.0.0.1:6443)
    kube-proxy: kube-proxy has no pod on 2 Nodes
    cluster-dns: all ready pods of cluster DNS are on m1
    single-pod-node: only m3 takes ordinary pods; the other nodes are tainted, cordoned or not ready
    ");
}

#[test]
fn apiservers_that_all_reach_no_kubelet_are_all_at_fault() {
    let status = changed(|case| {
        let all = case.behaviour().apiservers.iter_mut();
        for (_, result) in all.flat_map(|probes| &mut probes.kubelets) {
            *result =
                ProbeResult::Failed("Forbidden (user=kube-apiserver-kubelet-client)".to_owned());
        }
    });
    assert_eq!(status.weaknesses.len(), 3, "{status:?}");
    assert!(
        status.weaknesses[0]
            .to_string()
            .contains("clusterrolebinding"),
        "{status:?}"
    );
}

#[test]
fn a_kubelet_that_waits_for_its_serving_certificate_is_not_blamed_on_a_firewall() {
    let status = changed(|case| {
        let all = case.behaviour().apiservers.iter_mut();
        for (_, result) in all.flat_map(|probes| &mut probes.kubelets) {
            *result = ProbeResult::Failed("remote error: tls: internal error".to_owned());
        }
    });
    let advice = status.weaknesses[0].to_string();
    assert!(advice.contains("kubectl certificate approve"), "{advice}");
}

#[test]
fn what_a_cluster_never_had_is_not_lost_with_a_master() {
    let status = changed(|case| {
        case.behaviour().dns = Some(ClusterDns::default());
        case.behaviour().pod_nodes = Some(Vec::new());
        case.behaviour().kube_proxies.clear();
    });
    assert_eq!(status.tolerates_master_failure(), Some(true), "{status:?}");
    assert_eq!(status.notes.len(), 2, "{status:?}");
    let on_worker = changed(|case| case.behaviour().dns = dns_on(&["w1", "w1"]));
    assert_eq!(on_worker.tolerates_master_failure(), Some(true));
}

#[test]
fn a_probe_without_a_result_is_not_a_yes() {
    fn why() -> String {
        "why".to_owned()
    }
    let variants: [fn(&mut Case); 9] = [
        |case| case.facts.nodes[3].unreached = None,
        |case| case.scheduler_of_m2(ComponentHealth::Unknown(why())),
        |case| case.behaviour().apiservers[1].secrets = ProbeResult::Unknown(why()),
        |case| case.behaviour().apiservers[1].kubelets[0].1 = ProbeResult::Unknown(why()),
        |case| {
            for probes in &mut case.behaviour().apiservers {
                probes.kubelets[3].1 = ProbeResult::Failed(why());
            }
        },
        |case| {
            case.behaviour().service = Some(["10.0.0.1", "10.0.0.2", "10.0.0.99"].map(ip).into());
        },
        |case| case.behaviour().kube_proxies[0].1 = ProxySync::Unknown(why()),
        |case| case.behaviour().dns = dns_on(&[]),
        |case| case.behaviour().unanswered.push(why()),
    ];
    for variant in variants {
        let status = changed(variant);
        assert_eq!(status.tolerates_master_failure(), None, "{status:?}");
        assert_eq!(status.unchecked.len(), 1, "{status:?}");
    }
}

#[test]
fn a_cluster_without_an_endpoint_is_reported_and_stays_healthy() {
    let status = changed(|case| {
        case.file = MEMBERS.to_owned();
        let first = server("10.0.0.1:6443");
        for node in &mut case.facts.nodes {
            node.kubeconfigs[0].1 = first.clone();
        }
        let maps = [
            (ConfigMap::KubeadmConfig, None),
            (ConfigMap::ClusterInfo, Some(first)),
        ];
        case.facts.config_maps = maps.to_vec();
    });
    insta::assert_snapshot!(lines(&status).join("\n"), @r"
    no-endpoint: the cluster has no endpoint that outlives a master
    config-map: the ConfigMap kubeadm-config has no endpoint, so no master can join
    kubeconfig: /etc/kubernetes/kubelet.conf on m2, m3, w1 leads to m1 only (10.0.0.1:6443)
    config-map: the ConfigMap cluster-info leads to m1 only (10.0.0.1:6443)
    ");
    assert!(status.problems.is_empty(), "{status:?}");
}

#[test]
fn what_was_not_seen_is_not_a_yes() {
    let variants: [fn(&mut Case); 6] = [
        |case| case.resolve(&["10.0.0.100"]),
        |case| case.facts.nodes[3].kubeconfigs[0].1 = server("127.0.0.1:6443"),
        |case| case.facts.nodes[3].addresses.clear(),
        |case| case.balance(Balancing::Unknown),
        |case| case.facts.masters[0].certificate = None,
        |case| case.facts.unchecked.push("w2: no route to host".to_owned()),
    ];
    for variant in variants {
        let status = changed(variant);
        assert_eq!(status.tolerates_master_failure(), None, "{status:?}");
        assert_eq!(
            (status.unchecked.len(), status.problems.len()),
            (1, 0),
            "{status:?}"
        );
    }
}

#[test]
fn a_single_master_is_healthy_until_its_certificate_runs_out() {
    let single = |days| {
        changed(|case| {
            case.facts.masters.truncate(1);
            case.certificate(0).days_left = days;
        })
    };
    assert_eq!(
        lines(&single(30)),
        ["single-apiserver: m1 runs the only apiserver"]
    );
    assert!(single(30).problems.is_empty());
    assert!(
        single(29).problems[0]
            .message
            .contains("on m1 expires in 29 days")
    );
    assert!(
        single(-1).problems[0]
            .message
            .contains("on m1 expired 1 day ago")
    );
}

#[test]
fn a_node_that_the_cluster_file_lacks_is_named_with_any_number_of_masters() {
    let with_stranger = |masters: usize, is_ready: bool| {
        changed(|case| {
            case.facts.masters.truncate(masters);
            case.facts.undeclared_nodes = vec![ListedNode {
                name: "w9".to_owned(),
                address: None,
                is_control_plane: false,
                is_ready,
                is_cordoned: false,
                release: None,
            }];
        })
    };
    let unchecked = with_stranger(3, true).unchecked;
    assert_eq!(unchecked, ["Nodes that are not in the cluster file: w9"]);
    for (is_ready, danger) in [(true, "notice"), (false, "warning")] {
        let notes = with_stranger(1, is_ready).notes;
        assert_eq!(notes[0].danger.as_str(), danger);
        assert!(notes[0].message.contains("w9"), "{notes:?}");
    }
}

#[test]
fn a_stopped_proxy_is_a_problem_also_with_a_single_master() {
    for masters in [1, 3] {
        let status = changed(|case| {
            case.facts.masters.truncate(masters);
            let units = vec!["etcdha-haproxy.service".to_owned()];
            case.facts.stopped_proxies = vec![("m1".parse().unwrap(), units)];
        });
        let expected = "m1 can't serve clients outside the cluster, because it does not run \
                        etcdha-haproxy.service";
        let [problem] = &status.problems[..] else {
            panic!("{status:?}");
        };
        assert_eq!(problem.id.to_string(), "proxy-stopped");
        assert_eq!(problem.message, expected);
    }
}

#[test]
fn a_master_that_serves_after_it_has_left_is_a_problem() {
    let status = changed(|case| case.facts.returned_masters = vec!["m9".parse().unwrap()]);
    let ids = Vec::from_iter(status.problems.iter().map(|it| it.id.to_string()));
    assert_eq!(ids, ["former-master-serves"]);
}
