//! `apply` takes nothing away from the nodes that it can't give back.

use etcdha_testbed::{BedConfig, wait};

use crate::kubernetes::masters::{Masters, READY};
use crate::support::PROGRAM;
use crate::takeover::fixture::{assert_has, edit, etcdha, shell};

const KUBECTL: &str = "kubectl --kubeconfig /etc/kubernetes/admin.conf";

const DEAD_WEBHOOK: &str = "\
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata: {name: policy}
webhooks:
- name: policy.example.test
  admissionReviewVersions: [v1]
  sideEffects: None
  failurePolicy: Fail
  clientConfig: {service: {namespace: default, name: gone}}
  rules: [{apiGroups: [''], apiVersions: [v1], operations: [CREATE], resources: [pods]}]
";

fn discover(masters: &Masters) {
    let [m2, m3] = ["m2", "m3"].map(|name| masters.host(name).address());
    etcdha(
        masters,
        0,
        &format!("discover m1 --member m2={m2} --member m3={m3}"),
    );
}

#[test]
fn kube_proxy_stays_while_a_webhook_would_reject_its_successor() {
    let mut masters = Masters::booted(BedConfig::new(PROGRAM).systemd_hosts(&super::NAMES));
    masters.init("");
    let m1 = masters.host("m1");
    let process = || m1.check(&["pgrep", "-x", "kube-proxy"]);
    let before = wait::until("kube-proxy", READY, process).unwrap().stdout;
    discover(&masters);
    etcdha(&masters, 0, "apply --dry-run");

    m1.write("/root/webhook.yaml", DEAD_WEBHOOK).unwrap();
    shell(
        m1,
        &format!("{KUBECTL} apply --filename /root/webhook.yaml"),
    );
    let said = etcdha(&masters, 3, "apply --yes");
    assert_has(&said, "[pod-rejected]");
    assert_has(&said, "policy.example.test");
    assert_eq!(process().unwrap().stdout, before);
}

/// Makes the host `lb` forward the API's port to one master.
fn forward_to(masters: &Masters, name: &str) {
    let address = masters.host(name).address();
    let script = format!(
        "systemctl stop balancer.socket balancer.service || true
         systemd-run --collect --unit balancer --socket-property ListenStream=6443 \
             /lib/systemd/systemd-socket-proxyd {address}:6443"
    );
    shell(masters.host("lb"), &script);
}

#[test]
fn the_only_master_behind_a_load_balancer_stays_until_that_leads_to_another() {
    let hosts = BedConfig::new(PROGRAM).systemd_hosts(&["m1", "m2", "m3", "lb"]);
    let mut masters = Masters::booted(hosts);
    forward_to(&masters, "m1");
    let endpoint = format!("{}:6443", masters.host("lb").address());
    masters.init(&format!("controlPlaneEndpoint: {endpoint}"));
    discover(&masters);
    etcdha(&masters, 0, "apply --yes");

    edit(
        &masters,
        "etcdha.yaml",
        "- name: m1\n",
        "- name: m1\n    state: absent\n",
    );
    let said = etcdha(&masters, 3, "apply --yes --allow-quorum-risk");
    assert_has(
        &said,
        &format!("every connection to {endpoint} has reached m1"),
    );
    forward_to(&masters, "m2");
    let said = etcdha(&masters, 0, "apply --dry-run --allow-quorum-risk");
    assert!(!said.contains("No connection to"), "{said}");
}
