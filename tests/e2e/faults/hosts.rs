//! What can happen to a host as a whole.

use std::fs;

use super::case::Case;
use super::cluster::{Cluster, Shape};
use crate::takeover::fixture::{edit, renumber, shell};

pub(super) fn cases(cluster: &Cluster, name: &str) -> Vec<Case> {
    let mut cases = vec![powered_off(name), wiped(cluster, name)];
    if cluster.shape != Shape::PlainEtcd {
        let rename = |new: &str| format!("hostname {new}; systemctl restart kubelet");
        let case = Case::of_script(
            name,
            "the host has another name",
            &["renamed"],
            rename("renamed"),
        );
        cases.push(case.for_a_person().undone_by(rename(name)));
        cases.push(Case::of_script(
            name,
            "the host forwards no packets",
            &["ip_forward"],
            "sysctl net.ipv4.ip_forward=0",
        ));
    }
    if let Some(data) = cluster.data_dir(name) {
        cases.push(full_disk(cluster, name, &data));
        cases.push(moved(cluster, name));
        // Nothing shows that the only copy of the data is an old one.
        if cluster.shape != Shape::OneMaster {
            cases.push(earlier_copy(cluster, name, &data));
        }
        let restart = cluster.without_member(&format!(
            "rm -r {data}/member; pkill -KILL kube-apiserver || true"
        ));
        let mut case = Case::of_script(
            name,
            "etcd has restarted without its data",
            &[&data, "etcd"],
            restart,
        );
        case.needs_person = cluster.shape == Shape::OneMaster;
        cases.push(case.with_loss_of_data());
    }
    cases
}

fn powered_off(name: &str) -> Case {
    let host = name.to_owned();
    let power_off = move |cluster: &Cluster| cluster.host(&host).power_off().unwrap();
    let mut case = Case::new(
        name,
        "the host is powered off",
        &["can't be reached"],
        power_off,
    );
    let host = name.to_owned();
    case.undo = Some(Box::new(move |cluster| {
        cluster.host(&host).power_on().unwrap();
    }));
    case.for_a_person()
}

/// The host is installed again with its packages and its keys for ssh.
fn wiped(cluster: &Cluster, name: &str) -> Case {
    let host = name.to_owned();
    let wipe = move |cluster: &Cluster| {
        let host = cluster.host(&host);
        host.power_off().unwrap();
        let lost = [
            "/etc/etcd",
            "/etc/etcdha",
            "/etc/kubernetes",
            "/var/lib/etcd",
            "/var/lib/etcdha",
            "/var/lib/kubelet",
        ];
        for directory in lost.map(|it| host.path(it)).iter().filter(|it| it.exists()) {
            fs::remove_dir_all(directory).unwrap();
        }
        for entry in fs::read_dir(host.path("/etc/systemd/system"))
            .unwrap()
            .flatten()
        {
            if entry.file_name().to_string_lossy().starts_with("etcd") && entry.path().is_file() {
                fs::remove_file(entry.path()).unwrap();
            }
        }
        host.power_on().unwrap();
    };
    let mut case = Case::new(
        name,
        "the host is wiped",
        &["data", "joined", "set up"],
        wipe,
    );
    // The first host of these has the only copy of the data, or of the CA's key.
    case.needs_person = cluster.shape != Shape::ThreeMasters && name == cluster.shape.nodes()[0];
    case.loses_data = cluster.data_dir(name).is_some();
    case
}

/// The hosts share the machine's disk, so the data moves to a small one first.
fn full_disk(cluster: &Cluster, name: &str, data: &str) -> Case {
    let fill = format!(
        "cp -a {data} /var/tmp/data; mount -t tmpfs -o size=300m tmpfs {data}; \
         cp -a /var/tmp/data/. {data}; rm -r /var/tmp/data; cat /dev/zero >{data}/ballast || true"
    );
    let free = format!(
        "rm {data}/ballast; cp -a {data} /var/tmp/data; umount {data}; rm -r {data}; \
         mv /var/tmp/data {data}"
    );
    Case::of_script(
        name,
        "the disk is full",
        &["is full"],
        cluster.without_member(&fill),
    )
    .for_a_person()
    .undone_by(cluster.without_member(&free))
}

/// The operator has corrected the address in the cluster file and in their balancer, without which
/// nothing reaches the host.
fn moved(cluster: &Cluster, name: &str) -> Case {
    let (host, old) = (name.to_owned(), cluster.host(name).address().to_string());
    let names = [old.as_str(), "address"];
    let move_it = {
        let old = old.clone();
        move |cluster: &Cluster| {
            let new = renumber(&cluster.hosts, &host);
            if cluster.shape == Shape::OneMaster {
                let correct = format!("sed -i s/{old}:/{new}:/ /etc/haproxy/haproxy.cfg");
                shell(
                    cluster.host(&host),
                    &format!("{correct}; systemctl restart haproxy"),
                );
            }
            edit(
                &cluster.hosts,
                "etcdha.yaml",
                &format!("{old}\n"),
                &format!("{new}\n"),
            );
        }
    };
    let mut case = Case::new(name, "the host has another address", &names, move_it);
    // Its members find each other by names, whose addresses only the operator can change.
    case.needs_person = cluster.shape == Shape::PlainEtcd;
    case
}

fn earlier_copy(cluster: &Cluster, name: &str, data: &str) -> Case {
    let save = cluster.without_member(&format!("cp -a {data}/member /var/tmp/earlier"));
    let put_back = format!("rm -r {data}/member; mv /var/tmp/earlier {data}/member");
    let (host, put_back) = (name.to_owned(), cluster.without_member(&put_back));
    let go_back = move |cluster: &Cluster| {
        shell(cluster.host(&host), &save);
        cluster.hosts.assert_works();
        cluster.hosts.record_writes();
        shell(cluster.host(&host), &put_back);
    };
    let mut case = Case::new(
        name,
        "the host has an earlier copy of its data",
        &["etcd"],
        go_back,
    );
    // The member catches up if the leader has not seen it ahead.
    case.may_be_harmless = true;
    case.with_loss_of_data()
}
