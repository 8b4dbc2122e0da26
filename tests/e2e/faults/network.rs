//! The ports on which other hosts reach a host, and the endpoint's name and address.

use std::collections::BTreeSet;

use super::case::Case;
use super::cluster::{BALANCED_NAME, Cluster, Shape};

pub(super) fn cases(cluster: &Cluster, name: &str) -> Vec<Case> {
    let mut cases = Vec::from_iter(ports(cluster, name).iter().map(|port| closed(name, port)));
    let server = cluster.ask(
        name,
        "grep -oP 'server: https://\\K[a-z][^:]*' /etc/kubernetes/kubelet.conf",
    );
    let endpoint = server.trim();
    if !endpoint.is_empty() {
        let forget = format!("cp /etc/hosts /root/hosts; sed -i '/{endpoint}/d' /etc/hosts");
        let mut case = Case::of_script(
            name,
            "the endpoint's name is taken away",
            &[endpoint],
            forget,
        )
        .undone_by("cat /root/hosts >/etc/hosts");
        // Only the operator knows the address of their own balancer.
        case.needs_person = endpoint == BALANCED_NAME;
        cases.push(case);
    }
    if cluster.shape == Shape::OneMaster && name == "m1" {
        let address = format!("$(getent hosts {BALANCED_NAME} | cut -d ' ' -f 1)/24 dev eth0");
        let what = "the endpoint's address is taken away";
        let case = Case::of_script(
            name,
            what,
            &[BALANCED_NAME],
            format!("ip address del {address}"),
        );
        cases.push(
            case.for_a_person()
                .undone_by(format!("ip address add {address}")),
        );
    }
    cases
}

/// Returns the ports that the cluster's programs offer to other hosts.
fn ports(cluster: &Cluster, name: &str) -> BTreeSet<String> {
    let mut programs = "kube-apiserver|kubelet|haproxy".to_owned();
    if cluster.shape != Shape::OneMaster {
        programs += "|etcd";
    }
    let list =
        format!("ss -Hltnp | grep -E '\"({programs})\"' | awk '{{ print $4 }}' | grep -v ^127");
    let listening = cluster.ask(name, &list);
    let ports = listening
        .lines()
        .filter_map(|line| Some(line.rsplit_once(':')?.1.to_owned()));
    ports.collect()
}

fn closed(name: &str, port: &str) -> Case {
    let rule = format!("INPUT ! -i lo -p tcp --dport {port} -j DROP");
    let what = format!("packets to port {port} are dropped");
    let mut case = Case::of_script(name, what, &[port], format!("iptables -I {rule}"))
        .for_a_person()
        .undone_by(format!("iptables -D {rule}"));
    // The only master reaches its own kubelet all the same.
    case.may_be_harmless = port == "10250" && name.starts_with('m');
    case
}
