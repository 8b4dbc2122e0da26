//! Snapshots of the manifests, and a check that they pass the lint.

use super::*;
use crate::lint::{LintFile, Severity, lint};
use crate::pod::StaticPod;

fn pod(program: ProxyProgram, files: &[&str], port: u16) -> String {
    let name = program.as_str();
    render_proxy_pod(&ProxyPod {
        program,
        image: format!("registry.example/{name}:1.2.3"),
        file: format!("/etc/etcdha/{name}/{name}.conf").into(),
        configuration: "text".into(),
        files: files.iter().map(PathBuf::from).collect(),
        port,
        health_port: 8404,
    })
}

#[test]
fn haproxy_in_full() {
    let text = pod(ProxyProgram::Haproxy, &["/etc/kubernetes/pki/ca.crt"], 8443);
    insta::assert_snapshot!(text);
}

#[test]
fn keepalived_in_full() {
    let text = pod(ProxyProgram::Keepalived, &["/usr/local/bin/etcdha"], 8443);
    insta::assert_snapshot!(text);
}

#[test]
fn nginx_in_full() {
    insta::assert_snapshot!(pod(ProxyProgram::Nginx, &[], 443));
}

#[test]
fn the_pods_pass_the_lint() {
    for program in [
        ProxyProgram::Haproxy,
        ProxyProgram::Keepalived,
        ProxyProgram::Nginx,
    ] {
        let text = pod(program, &["/etc/kubernetes/pki/ca.crt"], 8443);
        let parsed = StaticPod::parse(text.as_bytes()).unwrap();
        let name = format!("/etc/kubernetes/manifests/etcdha-{}.yaml", program.as_str());
        let report = lint(&[LintFile::new(name, parsed)]);
        let serious = report
            .findings
            .iter()
            .filter(|finding| finding.severity > Severity::Info);
        assert_eq!(serious.count(), 0, "{:?}", report.findings);
    }
}
