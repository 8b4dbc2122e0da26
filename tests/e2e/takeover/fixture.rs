//! Three hosts, of which the first ones run a cluster that etcdha has never seen.

use std::fs;
use std::net::Ipv4Addr;

use etcdha_testbed::{BedConfig, Host, HostConfig, KubeadmPki, Leaf, wait};

use super::layouts::{Layout, PEER_CA, SEPARATE_LOG, key_of};
use crate::kubernetes::masters::Masters;
use crate::support::{PROGRAM, TIMEOUT};

pub(crate) const NAMES: [&str; 3] = ["e1", "e2", "e3"];

pub(crate) struct Installed {
    pub(crate) hosts: Masters,
    pub(super) layout: Layout,
}

impl Installed {
    /// The cluster has one key, and there is no cluster file. Only e1 has the CA's key.
    pub(crate) fn new(layout: Layout, members: usize) -> Self {
        let configs = NAMES.map(HostConfig::workstation).into_iter();
        let hosts = Masters::booted(configs.fold(BedConfig::new(PROGRAM), BedConfig::host));
        let all = &hosts.bed.hosts()[..NAMES.len()];
        let pki = KubeadmPki::create(&hosts.bed.scratch().unwrap()).unwrap();
        let peer_pki = (layout == Layout::Script)
            .then(|| KubeadmPki::create(&pki.dir().join("peers")).unwrap());
        let names = String::from_iter(
            all.iter()
                .map(|it| format!("{} {}.lab\n", it.address(), it.name())),
        );
        for host in all {
            layout.install(host);
            host.write(
                "/etc/hosts",
                &format!("127.0.0.1 localhost {}\n{names}", host.name()),
            )
            .unwrap();
        }
        for host in &all[..members] {
            certify(layout, &pki, host, &all[..members]);
            if let Some(pki) = &peer_pki {
                certify_peer(pki, host);
            }
            layout.configure(host, &all[..members]);
            shell(
                host,
                "systemctl enable etcd; systemctl start --no-block etcd",
            );
        }
        all[..members].iter().for_each(wait_for_cluster_version);
        let installed = Self { hosts, layout };
        installed.etcdctl("e1", "put word first");
        installed
    }

    /// Runs etcdctl on a host with the installer's files, until it succeeds.
    pub(crate) fn etcdctl(&self, name: &str, line: &str) -> String {
        self.etcdctl_at(self.hosts.host(name), self.layout.local_url(), line)
    }

    pub(super) fn etcdctl_at(&self, host: &Host, url: &str, line: &str) -> String {
        let mut line = format!("/usr/local/bin/etcdctl {line} --endpoints={url}");
        if let Some([ca, .., client]) = self
            .layout
            .certificates(host)
            .filter(|_| url.starts_with("https"))
        {
            line += &format!(" --cacert={ca} --cert={client} --key={}", key_of(&client));
        }
        wait::until(&line, TIMEOUT, || {
            host.check(&Vec::from_iter(line.split(' ')))
        })
        .unwrap()
        .stdout
    }

    pub(crate) fn assert_word(&self, word: &str) {
        for name in NAMES {
            assert_eq!(self.etcdctl(name, "get word"), format!("word\n{word}\n"));
        }
    }

    pub(crate) fn lose_data(&self, name: &str) {
        shell(
            self.hosts.host(name),
            &format!(
                "systemctl stop etcd; rm -r {}/member; rm -rf {SEPARATE_LOG}",
                self.layout.data_dir(self.hosts.host(name))
            ),
        );
    }
}

/// Each certificate has the names of all members, as with kubespray and kubeasz.
/// A new cluster accepts writes up to four seconds before its members have agreed on its version.
/// Until then, `upgrade` refuses.
fn wait_for_cluster_version(host: &Host) {
    // The version is 3.0 at first, if the leader has not heard from every member yet.
    let agreed = r"(set (the )?initial|updated( the)?) cluster version.*3\.[1-9]";
    let script = format!("journalctl -u etcd | grep -E '{agreed}'");
    wait::until("the cluster version", TIMEOUT, || {
        host.check(&["sh", "-c", &script])
    })
    .unwrap();
}

fn certify(layout: Layout, pki: &KubeadmPki, host: &Host, all: &[Host]) {
    let Some([ca, leaves @ ..]) = layout.certificates(host) else {
        return;
    };
    let copy = |from: &str, to: &str| {
        fs::create_dir_all(host.path(to).parent().unwrap()).unwrap();
        fs::copy(pki.dir().join(from), host.path(to)).unwrap();
    };
    copy("etcd/ca.crt", &ca);
    if host.name() == "e1" {
        copy("etcd/ca.key", &key_of(&ca));
    }
    let names = all.iter().map(|it| {
        format!(
            "DNS:{0},DNS:{0}.lab,IP:{1},IP:{2}",
            it.name(),
            it.address(),
            it.address6()
        )
    });
    let leaf = Leaf {
        common_name: "installer",
        organization: None,
        sans: names
            .chain(["DNS:localhost,IP:127.0.0.1,IP:::1".to_owned()])
            .collect(),
        usages: "serverAuth,clientAuth",
    };
    for path in leaves {
        pki.issue("leaf", &leaf).unwrap();
        copy("leaf.crt", &path);
        copy("leaf.key", &key_of(&path));
    }
}

/// Replaces a host's pair for peers with one from another CA.
fn certify_peer(pki: &KubeadmPki, host: &Host) {
    let leaf = Leaf {
        common_name: "peer",
        organization: None,
        sans: vec![format!(
            "DNS:{},IP:{},DNS:localhost,IP:127.0.0.1",
            host.name(),
            host.address()
        )],
        usages: "serverAuth,clientAuth",
    };
    pki.issue("leaf", &leaf).unwrap();
    let copy = |from: &str, to: &str| fs::copy(pki.dir().join(from), host.path(to)).unwrap();
    copy("leaf.crt", "/etc/etcd/pki/peer.crt");
    copy("leaf.key", "/etc/etcd/pki/peer.key");
    copy("etcd/ca.crt", PEER_CA);
    if host.name() == "e1" {
        copy("etcd/ca.key", &key_of(PEER_CA));
    }
}

pub(crate) fn shell(host: &Host, script: &str) {
    host.check(&["sh", "-ec", script]).unwrap();
}

/// Runs etcdha, and returns all that it has printed, on one line.
pub(crate) fn etcdha(hosts: &Masters, code: i32, line: &str) -> String {
    let output = hosts.run_expecting(code, &Vec::from_iter(line.split(' ')));
    Vec::from_iter((output.stdout + &output.stderr).split_whitespace()).join(" ")
}

#[track_caller]
pub(crate) fn assert_has(text: &str, part: &str) {
    assert!(text.contains(part), "no {part:?} in: {text}");
}

/// Edits a file of the operator.
pub(crate) fn edit(hosts: &Masters, file: &str, old: &str, new: &str) {
    let text = fs::read_to_string(hosts.file(file)).unwrap();
    assert_has(&text, old);
    hosts
        .operator()
        .write(file, &text.replace(old, new))
        .unwrap();
}

/// Gives a host another address in place of its own, and tells the operator's ssh.
pub(crate) fn renumber(hosts: &Masters, name: &str) -> Ipv4Addr {
    let host = hosts.host(name);
    let (old, new) = (host.address(), host.add_address().unwrap());
    shell(
        host,
        &format!(
            "echo 1 >/proc/sys/net/ipv4/conf/eth0/promote_secondaries; ip addr del {old}/24 dev eth0"
        ),
    );
    edit(
        hosts,
        ".ssh/config",
        &format!("{old}\n"),
        &format!("{new}\n"),
    );
    edit(
        hosts,
        ".ssh/known_hosts",
        &format!("{old} "),
        &format!("{new} "),
    );
    new
}
