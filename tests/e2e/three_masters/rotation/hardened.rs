//! A rotation on a cluster with the settings of the CIS benchmark, custom resources of several versions,
//! an aggregated API, a webhook, and workloads with disruption budgets.
//!
//! There is no image of such servers, so haproxy answers in their place. Like many aggregated apiservers,
//! it reads the front proxy's CA only once.

use std::fs;

use etcdha_testbed::capture;

use super::{PKI, kubectl, wait_for_account};
use crate::every_command::{midway, next_backup};
use crate::guide::words;
use crate::kubernetes::masters::Masters;
use crate::support::json;
use crate::takeover::fixture::{assert_has, etcdha, shell};
use crate::three_masters::apply::read;
use crate::three_masters::bare::{bare, declare, edit, is_complete, reinstall_all};

const NODES: [&str; 2] = ["m1", "w1"];

const SETTINGS: &str = "apiserver:
  extraArgs:
  - {name: profiling, value: 'false'}
  - {name: encryption-provider-config, value: /etc/kubernetes/pki/keys.yaml}
  - {name: enable-admission-plugins, value: 'NodeRestriction,DenyServiceExternalIPs'}
  - {name: kubelet-certificate-authority, value: /etc/kubernetes/pki/ca.crt}
  - {name: service-account-lookup, value: 'true'}
  - {name: service-account-extend-token-expiration, value: 'false'}
  - {name: tls-min-version, value: VersionTLS13}
  - {name: audit-log-path, value: /var/log/audit/api.log}
  - {name: audit-log-maxage, value: '30'}
  - {name: audit-policy-file, value: /etc/kubernetes/pki/audit.yaml}
  extraVolumes: [{name: audit, hostPath: /var/log/audit, mountPath: /var/log/audit, pathType: DirectoryOrCreate}]
  files:
  - {path: /etc/kubernetes/pki/audit.yaml, from: audit.yaml}
  - {path: /etc/kubernetes/pki/keys.yaml, from: keys.yaml}
controllerManager:
  extraArgs: [{name: profiling, value: 'false'}, {name: terminated-pod-gc-threshold, value: '10'}]
scheduler: {extraArgs: [{name: profiling, value: 'false'}]}
";

const FILE_MODES: &str = "cd /etc/kubernetes; chmod 600 manifests/* *.conf $(find pki -type f)";

/// The group's preferred version, v1, has no knots.
const RESOURCES: &str = "
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: ropes.example.com}
spec:
  group: example.com
  scope: Cluster
  names: {plural: ropes, kind: Rope}
  versions: [{name: v1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}]
---
apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: knots.example.com}
spec:
  group: example.com
  scope: Namespaced
  names: {plural: knots, kind: Knot}
  versions:
  - {name: v1alpha1, served: true, storage: false, schema: {openAPIV3Schema: {type: object}}}
  - {name: v1beta1, served: true, storage: true, schema: {openAPIV3Schema: {type: object}}}
---
apiVersion: v1
kind: Service
metadata: {name: extension, namespace: default}
spec: {ports: [{port: 443, targetPort: 9444}]}
---
apiVersion: v1
kind: Endpoints
metadata: {name: extension, namespace: default}
subsets: [{addresses: [{ip: SERVER}], ports: [{port: 9444}]}]
---
apiVersion: apiregistration.k8s.io/v1
kind: APIService
metadata: {name: v1.extension.example.com}
spec:
  {group: extension.example.com, version: v1, groupPriorityMinimum: 100, versionPriority: 100,
   caBundle: AUTHORITY, service: {namespace: default, name: extension}}
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingWebhookConfiguration
metadata: {name: policy}
webhooks:
- name: policy.example.com
  clientConfig: {url: 'https://SERVER:9443/', caBundle: AUTHORITY}
  rules: [{operations: [UPDATE], apiGroups: ['', example.com], apiVersions: ['*'], resources: [secrets, knots]}]
  admissionReviewVersions: [v1]
  sideEffects: None
";

const WORKLOAD: &str = "---
apiVersion: apps/v1
kind: Deployment
metadata: {name: NAME}
spec:
  replicas: 2
  selector: {matchLabels: {app: NAME}}
  template:
    metadata: {labels: {app: NAME}}
    spec: {hostNetwork: true, containers: [{name: pause, image: IMAGE}]}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata: {name: NAME}
spec: {maxUnavailable: BUDGET, selector: {matchLabels: {app: NAME}}}
";

const HAPROXY: &str = r#"defaults
  mode http
frontend webhook
  bind :9443 ssl crt /etc/haproxy/server.pem
  option http-buffer-request
  http-request return content-type application/json lf-string '{"apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview", "response": {"uid": "%[req.body,json_query($.request.uid)]", "allowed": true}}'
frontend extension
  bind :9444 ssl crt /etc/haproxy/server.pem verify required ca-file /etc/haproxy/front-proxy-ca.crt
  http-request return content-type application/json string '{"apiVersion": "v1", "kind": "APIResourceList", "groupVersion": "extension.example.com/v1", "resources": []}' if { path /apis/extension.example.com/v1 }
  http-request return status 404
"#;

fn hardened_cluster() -> Masters {
    let masters = bare(&NODES);
    let keys = "---\n{apiVersion: apiserver.config.k8s.io/v1, kind: EncryptionConfiguration, resources: \
                [{resources: [secrets, knots.example.com], providers: [{aescbc: {keys: [{name: first, secret: KEY}]}}]}]}";
    let secret = masters.host("m1").check(&words("openssl rand -base64 32"));
    let keys = keys.replace("KEY", &format!("'{}'", secret.unwrap().stdout.trim()));
    let audit = "---\n{apiVersion: audit.k8s.io/v1, kind: Policy, rules: [{level: Metadata, verbs: [create]}]}";
    masters.operator().write("keys.yaml", &keys).unwrap();
    masters.operator().write("audit.yaml", audit).unwrap();
    let key = json(&etcdha(&masters, 0, "snapshot keygen backup.key -o json"));
    let backup = format!(
        "backup: {{location: /var/backups/etcd, recipients: [{}]}}\n",
        key["recipient"]
    );
    declare(&masters, &NODES, &format!("{SETTINGS}{backup}"));
    edit(
        &masters,
        "kubeadm.yaml",
        "failSwapOn",
        "serverTLSBootstrap: true\nfailSwapOn",
    );
    // Until its request is approved, a kubelet has no certificate. That of w1 gets none for now.
    let created = capture(&mut masters.etcdha(&["apply", "--yes"])).unwrap();
    assert!(matches!(created.status.code(), Some(0 | 5)), "{created:?}");
    approve_requests(&masters, "m1");
    let entry = "  - {path: /etc/kubernetes/pki/keys.yaml, from: keys.yaml}\n";
    edit(&masters, "etcdha.yaml", entry, "");
    shell(masters.host("m1"), FILE_MODES);
    masters
}

fn approve_requests(masters: &Masters, node: &str) {
    let of_node = format!("?(@.spec.username==\"system:node:{node}\")");
    let names = kubectl(
        masters,
        &format!("get csr -o 'jsonpath={{.items[{of_node}].metadata.name}}'"),
    );
    kubectl(masters, &format!("certificate approve {names}"));
}

fn start_servers_and_workloads(masters: &Masters) {
    let (m1, w1) = (masters.host("m1"), masters.host("w1"));
    shell(w1, "apt-get update; apt-get install --yes haproxy");
    w1.write("/etc/haproxy/haproxy.cfg", HAPROXY).unwrap();
    let front_proxy_ca = read(m1, &format!("{PKI}/front-proxy-ca.crt"));
    w1.write("/etc/haproxy/front-proxy-ca.crt", &front_proxy_ca)
        .unwrap();
    let script = format!(
        "cd /etc/haproxy; openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=server -keyout key -out crt \
         -addext subjectAltName=IP:{},DNS:extension.default.svc; cat crt key >server.pem
         systemctl restart haproxy; base64 -w 0 crt",
        w1.address()
    );
    let authority = w1.check(&["sh", "-ec", &script]).unwrap().stdout;
    let pause = w1.check(&["sh", "-c", "ctr -n=k8s.io images ls -q | grep -m 1 /pause:"]);
    let workload = WORKLOAD.replace("IMAGE", pause.unwrap().stdout.trim());
    let mut objects = RESOURCES.replace("SERVER", &w1.address().to_string());
    for (name, budget) in [("web", "1"), ("strict", "0")] {
        objects += &workload.replace("NAME", name).replace("BUDGET", budget);
    }
    m1.write(
        "/root/objects.yaml",
        &objects.replace("AUTHORITY", &authority),
    )
    .unwrap();
    wait_for_account(masters, "default");
    kubectl(masters, "create -f /root/objects.yaml");
    kubectl(
        masters,
        "wait --for condition=Available --timeout 120s apiservice/v1.extension.example.com deployment/web deployment/strict",
    );
    let knot = "{apiVersion: example.com/v1alpha1, kind: Knot, metadata: {name: bowline}}";
    m1.write("/root/knot.yaml", &format!("---\n{knot}"))
        .unwrap();
    kubectl(masters, "create -f /root/knot.yaml");
    kubectl(masters, "create secret generic early");
}

fn pods(masters: &Masters, name: &str) -> String {
    kubectl(masters, &format!("get pods -l app={name} -o name"))
}

#[test]
fn it_is_refused_or_finishes_and_then_kubeadm_undoes_nothing() {
    let masters = &hardened_cluster();
    let (m1, w1) = (masters.host("m1"), masters.host("w1"));
    start_servers_and_workloads(masters);
    let logging = "Defaults log_input, log_output, !compress_io, iolog_dir=/var/log/sudo-io\n";
    m1.write("/etc/sudoers.d/logging", logging).unwrap();
    let rotate = "certs rotate --all --yes --allow-quorum-risk";

    shell(w1, "systemctl stop haproxy");
    assert_has(&etcdha(masters, 3, rotate), "policy.example.com");
    assert!(!m1.path(PKI).join("key-rotation.json").exists());
    shell(w1, "systemctl start haproxy");

    let [web, strict] = ["web", "strict"].map(|name| pods(masters, name));
    assert_has(&etcdha(masters, 5, rotate), "default/strict-");
    assert_eq!(pods(masters, "web"), web);
    assert_has(&etcdha(masters, 5, "status"), "etcdha certs rotate");
    let refused = etcdha(masters, 3, "node clean --hand-back --dry-run");
    assert_has(&refused, "from before the last rotation");
    let secret = format!("grep -o 'secret: [^}}]*' {PKI}/keys.yaml | tr -d \"'\\\"\" | cut -c 9-");
    shell(
        m1,
        &format!(
            "key=$({secret}); test ${{#key}} = 44; grep -rq serves /var/log/sudo-io; test -z \"$(grep -rlF \"$key\" /var/log/sudo-io)\""
        ),
    );

    let said = etcdha(masters, 5, "certs rotate --yes --wait 20s");
    assert_has(&said, "disruption budget");
    assert!(pods(masters, "web").lines().all(|pod| !web.contains(pod)));
    assert_eq!(pods(masters, "strict"), strict);
    kubectl(masters, "delete poddisruptionbudget strict");
    etcdha(masters, 0, "certs rotate --yes");

    kubectl(masters, "get --raw /apis/extension.example.com/v1");
    assert_has(&kubectl(masters, "get knots -o name"), "bowline");
    shell(w1, "systemctl stop haproxy");
    let front_proxy_ca = read(m1, &format!("{PKI}/front-proxy-ca.crt"));
    w1.write("/etc/haproxy/front-proxy-ca.crt", &front_proxy_ca)
        .unwrap();
    shell(w1, "systemctl start haproxy");
    approve_requests(masters, "w1");
    shell(m1, "kubeadm certs renew all");
    masters.wait_healthy();
    masters.assert_works();
}

fn declare_encrypted_backups(masters: &Masters, names: &[&str]) {
    let key = json(&etcdha(masters, 0, "snapshot keygen backup.key -o json"));
    let settings = format!(
        "apiserver: {{encryptSecrets: true}}\nbackup: {{location: /var/backups/etcd, recipients: [{}]}}\n",
        key["recipient"]
    );
    declare(masters, names, &settings);
}

#[test]
fn the_scheduled_backup_of_a_waiting_rotation_rebuilds_the_master() {
    let masters = &bare(&NODES);
    declare_encrypted_backups(masters, &NODES);
    etcdha(masters, 0, "apply --yes");
    kubectl(masters, "create secret generic early");
    etcdha(
        masters,
        0,
        "certs rotate --all --keep-old --yes --allow-quorum-risk",
    );
    let m1 = masters.host("m1");
    assert!(next_backup::save(m1).unwrap());

    fs::remove_dir_all(masters.file(".local/state/etcdha")).unwrap();
    reinstall_all(masters, &["m1"]);
    println!(
        "{}",
        etcdha(
            masters,
            0,
            "restore m1:/var/backups/etcd --identity backup.key --yes"
        )
    );
    kubectl(masters, "get secret early");
    etcdha(masters, 0, "certs rotate --yes --allow-quorum-risk");
    is_complete(masters, &NODES);
}

#[test]
fn a_backup_from_each_moment_of_a_rotation_can_rebuild_three_masters() {
    let names = ["m1", "m2", "m3"];
    let masters = &bare(&names);
    declare_encrypted_backups(masters, &names);
    etcdha(masters, 0, "apply --yes");
    kubectl(masters, "create secret generic early");
    let rotate = "certs rotate --all --yes";
    let backups = midway::backups_during(masters, "m2", 0, rotate);
    reinstall_all(masters, &names);
    for backup in &backups {
        println!("the backup after: {}", backup.step);
        let plan = etcdha(masters, 0, &format!("{} --dry-run", backup.restore()));
        assert_has(&plan, "signed by the cluster's");
    }
    // The file of etcd's CA then begins with a certificate whose key is not yet beside it.
    let mut rebuilding = backups.iter().filter(|it| it.step.contains("trust both"));
    let restore = rebuilding.next().unwrap().restore() + " --yes";
    etcdha(masters, 0, &restore);
    kubectl(masters, "get secret early");
    etcdha(masters, 0, "certs rotate --yes");
    is_complete(masters, &names);
    masters.assert_works();
}
