//! Files as found in guides trigger every rule; generated files trigger none.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::path::Path;

use proptest::prelude::*;

use super::*;

mod cases;
mod size;

use crate::frontend::{
    LvsSetup, ProxySetup, Runner, VrrpSetup, render_haproxy, render_keepalived,
    render_keepalived_lvs, render_nginx,
};

macro_rules! data {
    ($name:literal) => {
        LintFile {
            name: $name.to_owned(),
            text: include_str!(concat!("../../../../../tests/data/frontend/", $name)).to_owned(),
        }
    };
}

fn cluster() -> ClusterSpec {
    cluster_of(3)
}

fn cluster_of(masters: usize) -> ClusterSpec {
    let mut text = "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: prod\netcd: {version: 3.5.16}\n\
        frontend: {vip: 10.0.0.100, secondVip: 'fd01::100', port: 8443, proxy: {interface: eth0}}\nmembers:\n"
        .to_owned();
    for host in 1..=masters {
        let _ = writeln!(
            text,
            "- {{name: m{host}, address: 10.0.0.1{host}, extraAddresses: ['fd01::1{host}']}}"
        );
    }
    ClusterSpec::parse(&text).unwrap().spec
}

fn howtos() -> Vec<LintFile> {
    vec![
        data!("haproxy.cfg"),
        data!("keepalived-a.conf"),
        data!("keepalived-b.conf"),
        data!("keepalived-c.conf"),
        data!("nginx.conf"),
        data!("kube-proxy.yaml"),
        LintFile {
            name: "kube-apiserver.yaml".to_owned(),
            text: include_str!("../../../../../tests/data/manifests/apiserver-kubeadm-1.20.yaml")
                .to_owned(),
        },
        LintFile {
            name: "resolv.conf".to_owned(),
            text: "nameserver 10.96.0.10\n".to_owned(),
        },
        LintFile {
            name: "empty.cfg".to_owned(),
            text: "global\n".to_owned(),
        },
    ]
}

#[test]
fn files_from_guides_trigger_every_rule() {
    let findings = lint(&howtos(), Some(&Expected::of(&cluster()))).findings;
    let mut text = String::new();
    for it in &findings {
        let (id, name) = (it.rule.id(), it.rule.name());
        let _ = writeln!(
            text,
            "{}:{} {id} {name}: {}",
            it.location.file, it.location.line, it.message
        );
    }
    insta::assert_snapshot!(text);
    let mut found: BTreeSet<_> = findings.iter().map(|it| it.rule.id()).collect();
    found.extend(cases::all_ids());
    // This module does not read certificates.
    let all: BTreeSet<_> = Rule::ALL
        .iter()
        .map(|rule| rule.id())
        .filter(|id| *id != "F062")
        .collect();
    assert_eq!(
        all.difference(&found).collect::<Vec<_>>(),
        Vec::<&&str>::new()
    );
}

/// The rules that the files violate, without those of severity info.
fn violated_rules(files: &[LintFile], expected: Option<&Expected>) -> Vec<&'static str> {
    let findings = lint(files, expected).findings;
    let bad = findings.iter();
    let bad = bad.filter(|it| it.rule.severity() > Severity::Info);
    bad.map(|it| it.rule.id()).collect()
}

fn ids(name: &str, text: &str) -> Vec<&'static str> {
    let file = LintFile {
        name: name.to_owned(),
        text: text.to_owned(),
    };
    violated_rules(&[file], Some(&Expected::of(&cluster())))
}

#[test]
fn unrelated_services_and_group_tracking_are_not_reported() {
    let text = "global_defs {\n    enable_script_security\n}\n\
        vrrp_script serves {\n    script \"/usr/local/bin/etcdha frontend probe http://127.0.0.1:8404/healthz\"\n}\n\
        vrrp_sync_group all {\n    group {\n        one\n    }\n    track_script {\n        serves\n    }\n}\n\
        vrrp_instance one {\n    state BACKUP\n    nopreempt\n    virtual_router_id 7\n    priority 100\n    \
        unicast_peer {\n        10.0.0.12\n    }\n    virtual_ipaddress {\n        10.0.0.100/32\n    }\n}\n\
        virtual_server 10.0.0.100 443 {\n    real_server 10.0.0.21 443 {\n        TCP_CHECK {\n        }\n    }\n}\n";
    assert_eq!(ids("keepalived.conf", text), [""; 0]);
    let alone = text.replace("        one\n", "        two\n");
    assert_eq!(ids("keepalived.conf", &alone).len(), 1);
}

#[test]
fn the_mode_of_a_kubelet_is_not_kube_proxy_s() {
    let text = "kind: KubeletConfiguration\nauthorization:\n  mode: Webhook\n---\n\
        kind: KubeProxyConfiguration\nmode: ipvs\n";
    assert!(!ids("kubeadm.yaml", text).is_empty());
}

/// Every configuration that etcdha generates, for every host.
fn rendered(spec: &ClusterSpec) -> Vec<LintFile> {
    let mut files = Vec::new();
    for node in &spec.members {
        let setup = ProxySetup::of(spec, node).unwrap();
        let instances = VrrpSetup::of(spec, node).unwrap();
        let etcdha = Path::new("/usr/local/bin/etcdha");
        let name = node.name.as_str();
        let texts = [
            render_haproxy(&setup, Runner::Service),
            render_keepalived(name, &instances, etcdha, 8404, None),
            render_keepalived_lvs(name, &LvsSetup::of(spec, node).unwrap()),
            render_nginx(&setup),
        ];
        for (index, text) in texts.into_iter().enumerate() {
            let name = format!("{name}-{index}");
            files.push(LintFile { name, text });
        }
    }
    files
}

#[test]
fn generated_files_have_no_findings() {
    for masters in [1, 2, 3] {
        let spec = cluster_of(masters);
        let files = rendered(&spec);
        let report = lint(&files, Some(&Expected::of(&spec)));
        assert_eq!(report.findings, []);
        assert_eq!(report.unchecked, []);
        // Without the cluster file, a single server may mean that the others were forgotten.
        if masters > 1 {
            assert_eq!(lint(&files, None).findings, []);
        }
    }
}

proptest! {
    #[test]
    fn no_text_panics(
        a in "((global|listen a|backend b|defaults( a)?|from a|server x 10\\.0\\.0\\.1:6443|server-template m 3 a:6443|option httpchk|\
              http-check (send uri|connect ssl|expect)|tcp-check send|timeout client|default-server|disabled|check|inter|port 22)[ \n]|\
              [{};\"'\\\\!#@$]|\\PC{0,9}[ \n]){0,40}",
        b in "((vrrp_instance a|vrrp_script a|vrrp_sync_group g|group|track_script|weight -9|priority 255|virtual_router_id 1|@a|@\\^b|\
              \\$A=1|\\$\\{A\\}|virtual_ipaddress|unicast_peer|script|virtual_server a 6443|real_server a 6443|SSL_GET|include \\*|stream|\
              upstream|server|proxy_pass|map|#!|curl http://|nc|ip a|excludeCIDRs:|mode: ipvs|KubeProxyConfiguration)[ \n]|\
              [{};\"'\\\\!#@$]|\\PC{0,9}[ \n]){0,40}",
    ) {
        let files = [("a", &a), ("b", &b), ("c/b", &b)].map(|(name, text)| LintFile {
            name: name.to_owned(),
            text: text.clone(),
        });
        let report = lint(&files, Some(&Expected::of(&cluster())));
        prop_assert_eq!(report.checked.len() + report.unchecked.len(), files.len());
    }
}
