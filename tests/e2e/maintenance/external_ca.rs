//! A renewal by a CA whose key is on no host.

use std::fs;
use std::path::Path;

use etcdha_pki::inspect::first_certificate;
use etcdha_testbed::capture;

use super::discovered;
use crate::support::json;
use crate::takeover::fixture::{NAMES, assert_has, etcdha, shell};
use crate::takeover::layouts::Layout;

#[test]
fn what_the_issuer_returns_is_checked_and_installed() {
    let cluster = discovered(Layout::Kubeasz);
    let hosts = &cluster.hosts;
    let e1 = hosts.host("e1");
    assert_has(&etcdha(hosts, 0, "certs csr --all"), "No request is needed");
    for file in ["ca.pem", "ca-key.pem"] {
        fs::copy(
            e1.path(format!("/etc/kubernetes/ssl/{file}")),
            hosts.file(file),
        )
        .unwrap();
    }
    shell(e1, "rm /etc/kubernetes/ssl/ca-key.pem");
    assert_has(&etcdha(hosts, 0, "certs csr --all"), "e3/etcd.csr made");
    let again = capture(&mut hosts.etcdha(&["certs", "csr", "--all", "-o", "json"])).unwrap();
    let again = json(&again.stdout);
    let requests = again["requests"].as_array().unwrap();
    assert!(
        requests.len() == 3
            && requests
                .iter()
                .all(|request| request["result"] == "waiting")
    );

    let sign = |options: &str| {
        for request in requests {
            let path = Path::new(request["path"].as_str().unwrap());
            let line = format!(
                "cd {}; openssl x509 -req -in {} -out {} -CA ca.pem -CAkey ca-key.pem -days 3000 {options}",
                path.ancestors().nth(4).unwrap().display(),
                path.display(),
                path.with_extension("crt").display()
            );
            shell(hosts.host("op"), &line);
        }
    };
    let ends = || {
        NAMES.map(|name| {
            first_certificate(&fs::read(hosts.host(name).path("/etc/etcd/ssl/etcd.pem")).unwrap())
                .unwrap()
                .not_after
        })
    };
    let before = ends();
    // By default, openssl drops the names of a request.
    sign("");
    assert_has(
        &etcdha(hosts, 3, "certs renew --all --yes"),
        "it lacks the name",
    );
    assert_eq!(ends(), before);
    sign("-copy_extensions copy");
    etcdha(hosts, 0, "certs renew --all --yes");
    assert!(ends().iter().zip(before).all(|(new, old)| *new > old));
    assert_has(
        &etcdha(hosts, 0, "certs renew --all --yes"),
        "Nothing to do",
    );
    etcdha(hosts, 0, "status");
    cluster.assert_word("first");
}
