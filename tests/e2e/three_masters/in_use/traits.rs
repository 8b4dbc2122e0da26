//! What a cluster may have after years of use. A comment names the public report that a trait is
//! modelled on.

use std::fs;

use etcdha_testbed::{Host, wait};
use serde_json::{Value, json};

use super::build::{COMPONENTS, Cluster, Pods, Setup, command_line, manifest_path, push};
use crate::kubernetes::masters::READY;
use crate::three_masters::NAMES;
use crate::three_masters::apply::read;

const APISERVER: usize = 0;
const CONTROLLERS: usize = 1;
const SCHEDULER: usize = 2;

/// It comes before the real kubeadm in the search path.
const WRAPPER: &str = "/usr/local/sbin/kubeadm";
const KUBELET_CONFIG: &str = "/var/lib/kubelet/config.yaml";
const NO_LOAD_BALANCER: &str = "node.kubernetes.io/exclude-from-external-load-balancers";

/// The right result of `apply`. A later one outweighs an earlier one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Expect {
    Yes,
    No,
    Refusal,
}

/// A trait, with what it does at each stage of the build.
pub(super) struct Trait {
    pub(super) name: &'static str,
    pub(super) expect: Expect,
    pub(super) before_init: fn(&Cluster, &mut Setup),
    pub(super) before_join: fn(&Cluster),
    pub(super) edit_pods: fn(&Cluster, &mut Pods),
    pub(super) at_last: fn(&Cluster),
    /// Asserts what `apply` must have made of it, beyond a cluster that works.
    pub(super) check: fn(&Cluster),
}

const PLAIN: Trait = Trait {
    name: "",
    expect: Expect::Yes,
    before_init: |_, _| {},
    before_join: |_| {},
    edit_pods: |_, _| {},
    at_last: |_| {},
    check: |_| {},
};

pub(super) fn named(name: &str) -> &'static Trait {
    ALL.iter().find(|found| found.name == name).unwrap()
}

pub(super) static ALL: &[Trait] = &[
    // metallb/metallb issue 2274: a node with kubeadm's label gets no traffic.
    Trait {
        name: "m2 is a worker",
        before_init: |_, setup| setup.workers.push("m2"),
        check: |cluster| still_takes_pods(cluster, "m2"),
        ..PLAIN
    },
    // `all_traits` needs a bare host, so the trait that follows takes precedence.
    Trait {
        name: "m3 is a worker",
        before_init: |cluster, setup| {
            setup
                .workers
                .extend((!cluster.has("two interfaces")).then_some("m3"));
        },
        check: |cluster| {
            if !is_bare(cluster, "m3") {
                still_takes_pods(cluster, "m3");
            }
        },
        ..PLAIN
    },
    Trait {
        name: "two interfaces",
        at_last: |cluster| {
            let commands = "ip link add nat0 type veth peer name nat1; ip link set nat0 up; ip link set nat1 up
                ip address add 192.0.2.15/24 dev nat0; ip route replace default via 192.0.2.2";
            shell(cluster.host("m3"), commands);
        },
        check: |cluster| {
            let address = &cluster.node("m3")["status"]["addresses"][0]["address"];
            assert_eq!(*address, cluster.host("m3").address().to_string());
        },
        ..PLAIN
    },
    Trait {
        name: "m1 runs the workloads",
        at_last: |cluster| {
            for line in [
                "taint node m1 node-role.kubernetes.io/control-plane-",
                "label node m1 ingress=yes",
                "taint node w1 reserved=gpu:NoSchedule",
            ] {
                cluster.kubectl("m1", line).unwrap();
            }
        },
        check: |cluster| {
            for name in bare_masters(cluster) {
                still_takes_pods(cluster, name);
                assert_eq!(cluster.node(name)["metadata"]["labels"]["ingress"], "yes");
            }
        },
        ..PLAIN
    },
    Trait {
        name: "the endpoint is a name of m1",
        before_init: |cluster, setup| {
            setup.config["controlPlaneEndpoint"] = "k8s.corp.test:6443".into();
            let line = format!("{} k8s.corp.test first\n", cluster.host("m1").address());
            for host in ["m1", "m2", "w1"].map(|name| cluster.host(name)) {
                host.write("/etc/hosts", &(read(host, "/etc/hosts") + &line))
                    .unwrap();
            }
            if !is_bare(cluster, "m3") {
                let m3 = cluster.host("m3");
                m3.write("/etc/hosts", &(read(m3, "/etc/hosts") + &line))
                    .unwrap();
            }
        },
        check: |cluster| {
            let found = |name| {
                cluster
                    .host("w1")
                    .check(&["getent", "hosts", name])
                    .unwrap()
                    .stdout
            };
            assert!(found("k8s.corp.test").starts_with("169.254.247.1 "));
            assert!(found("first").starts_with(&cluster.host("m1").address().to_string()));
        },
        ..PLAIN
    },
    // Nothing listens at the proxy's address, as if it could not reach the cluster.
    Trait {
        name: "HTTP proxy",
        before_init: |cluster, _| {
            let variables = proxy_variables(cluster);
            wrap_kubeadm(cluster.host("m1"), &format!("export {variables}"));
            for host in ["m1", "m2", "w1"].map(|name| cluster.host(name)) {
                let drop_in = format!("[Service]\nEnvironment={variables}\n");
                host.write("/etc/systemd/system/kubelet.service.d/proxy.conf", &drop_in)
                    .unwrap();
            }
        },
        before_join: |cluster| fs::remove_file(cluster.host("m1").path(WRAPPER)).unwrap(),
        check: |cluster| {
            for name in NAMES {
                let manifest = read(cluster.host(name), &manifest_path(COMPONENTS[APISERVER]));
                assert!(manifest.contains("HTTPS_PROXY"), "{name}");
            }
            let get = "get daemonset kube-proxy --namespace=kube-system \
                       --output=jsonpath={.spec.updateStrategy.type}";
            assert_eq!(cluster.kubectl("m1", get).unwrap(), "RollingUpdate");
        },
        ..PLAIN
    },
    Trait {
        name: "m1's address in kubeadm-config",
        before_init: |cluster, setup| {
            let address = cluster.host("m1").address().to_string();
            setup.flag("apiServer", "advertise-address", &address);
            setup.flag("scheduler", "bind-address", &address);
        },
        check: |cluster| {
            let flag = format!("--bind-address={}", cluster.host("m3").address());
            assert!(command_line(cluster.host("m3"), "kube-scheduler").contains(&flag));
            assert!(!kubeadm_config(cluster).contains("advertise-address"));
        },
        ..PLAIN
    },
    Trait {
        name: "encrypted Secrets",
        edit_pods: |cluster, pods| {
            let m1 = cluster.host("m1");
            let key = shell(m1, "head -c 32 /dev/urandom | base64");
            let providers = json!([{"secretbox": {"keys": [{"name": "a", "secret": key.trim()}]}}, {"identity": {}}]);
            let config = json!({
                "apiVersion": "apiserver.config.k8s.io/v1",
                "kind": "EncryptionConfiguration",
                "resources": [{"resources": ["secrets"], "providers": providers}],
            });
            m1.write("/etc/encryption/config.json", &config.to_string())
                .unwrap();
            pods.set_flag(
                APISERVER,
                "--encryption-provider-config=/etc/encryption/config.json",
            );
            pods.mount(APISERVER, "/etc/encryption", "Directory", true);
        },
        // The Secret is encrypted when it is written again.
        at_last: |cluster| drop(cluster.kubectl("m1", "label secret old again=yes").unwrap()),
        check: |cluster| {
            let config = kubeadm_config(cluster);
            assert!(config.contains("encryption-provider-config"), "{config}");
            assert!(config.contains("hostPath: /etc/encryption"), "{config}");
        },
        ..PLAIN
    },
    Trait {
        name: "edited controller manager",
        edit_pods: |_, pods| {
            pods.set_flag(CONTROLLERS, "--leader-elect=false");
            pods.set_flag(CONTROLLERS, "--terminated-pod-gc-threshold=100");
            pods.container(CONTROLLERS)["resources"] = json!({"requests": {"cpu": "50m"}});
        },
        check: |cluster| {
            all_run_with(cluster, CONTROLLERS, "--leader-elect=true");
            all_run_with(cluster, CONTROLLERS, "--terminated-pod-gc-threshold=100");
            assert!(
                read(cluster.host("m3"), &manifest_path(COMPONENTS[CONTROLLERS]))
                    .contains("cpu: 50m")
            );
        },
        ..PLAIN
    },
    Trait {
        name: "scheduler with a configuration file",
        edit_pods: |cluster, pods| {
            let config = json!({
                "apiVersion": "kubescheduler.config.k8s.io/v1",
                "kind": "KubeSchedulerConfiguration",
                "clientConnection": {"kubeconfig": "/etc/kubernetes/scheduler.conf"},
                "profiles": [{"schedulerName": "default-scheduler"}, {"schedulerName": "second"}],
            });
            cluster
                .host("m1")
                .write("/etc/profiles.json", &config.to_string())
                .unwrap();
            pods.set_flag(SCHEDULER, "--config=/etc/profiles.json");
            pods.mount(SCHEDULER, "/etc/profiles.json", "File", true);
        },
        check: |cluster| all_run_with(cluster, SCHEDULER, "--config=/etc/profiles.json"),
        ..PLAIN
    },
    Trait {
        name: "audit log and host alias",
        edit_pods: |cluster, pods| {
            let policy = "apiVersion: audit.k8s.io/v1\nkind: Policy\nrules: [{level: None}]";
            cluster.host("m1").write("/etc/audit.yaml", policy).unwrap();
            cluster
                .host("m1")
                .write("/var/log/audit/old.log", "")
                .unwrap();
            pods.set_flag(APISERVER, "--audit-policy-file=/etc/audit.yaml");
            pods.set_flag(APISERVER, "--audit-log-path=/var/log/audit/api.log");
            pods.mount(APISERVER, "/etc/audit.yaml", "File", true);
            pods.mount(APISERVER, "/var/log/audit", "Directory", false);
            pods.0[APISERVER]["spec"]["hostAliases"] =
                json!([{"ip": "192.0.2.1", "hostnames": ["issuer"]}]);
        },
        check: |cluster| {
            let m3 = cluster.host("m3");
            assert!(read(m3, &manifest_path(COMPONENTS[APISERVER])).contains("- issuer\n"));
            assert!(!m3.path("/var/log/audit/old.log").exists());
        },
        ..PLAIN
    },
    Trait {
        name: "CoreDNS on m1",
        before_join: |cluster| cluster.start_dns(json!({})),
        ..PLAIN
    },
    // kubernetes/kubeadm issue 3310. The wrapper issues the certificate as that kubeadm does.
    Trait {
        name: "newer kubeadm on m3",
        at_last: |cluster| {
            let script = r#"case "$*" in *control-plane-prepare*)
                name=/etc/kubernetes/pki/apiserver-kubelet-client
                openssl req -x509 -newkey rsa:2048 -nodes -days 365 -subj /CN=kube-apiserver-kubelet-client \
                    -CA /etc/kubernetes/pki/ca.crt -CAkey /etc/kubernetes/pki/ca.key -keyout $name.key -out $name.crt \
                    -addext extendedKeyUsage=clientAuth -addext basicConstraints=CA:FALSE
                esac"#;
            wrap_kubeadm(cluster.host("m3"), script);
        },
        check: |cluster| {
            let get = "get clusterrolebinding kubeadm:apiserver-kubelet-client";
            cluster.kubectl("m1", get).unwrap();
        },
        ..PLAIN
    },
    Trait {
        name: "read-only /usr on m3",
        at_last: |cluster| {
            let commands = "mount --rbind /usr /usr; mount -o remount,bind,ro /usr";
            shell(cluster.host("m3"), commands);
        },
        check: |cluster| assert!(cluster.host("m3").path("/opt/bin/etcdha").exists()),
        ..PLAIN
    },
    // kubernetes/kubeadm issue 3034.
    Trait {
        name: "only m1 has the resolver's file",
        at_last: |cluster| {
            let m1 = cluster.host("m1");
            m1.write("/var/lib/resolved/resolv.conf", "").unwrap();
            let get = "get configmap kubelet-config --namespace=kube-system --output=jsonpath={.data.kubelet}";
            let line = "resolvConf: /var/lib/resolved/resolv.conf\n";
            let patch = json!({"data": {"kubelet": cluster.kubectl("m1", get).unwrap() + line}});
            let patch = [
                "patch",
                "configmap",
                "kubelet-config",
                "-n=kube-system",
                "-p",
                &patch.to_string(),
            ];
            cluster.masters.kubectl("m1").run(&patch).unwrap();
            m1.write(KUBELET_CONFIG, &(read(m1, KUBELET_CONFIG) + line))
                .unwrap();
        },
        ..PLAIN
    },
    // kubernetes/kubeadm issue 1495.
    Trait {
        name: "two container runtimes",
        at_last: |cluster| {
            add_second_runtime(cluster.host("m2"));
            add_second_runtime(cluster.host("m3"));
        },
        ..PLAIN
    },
    // kubernetes/kubeadm issue 1170.
    Trait {
        name: "other Node name",
        before_join: |cluster| {
            let script = r#"[ "$1 $3" != "join --token" ] || set -- "$@" --node-name=pi-2.lan"#;
            wrap_kubeadm(cluster.host("m2"), script);
        },
        ..PLAIN
    },
    // kubernetes/kubeadm issue 1682.
    Trait {
        name: "edited kubelet configuration",
        at_last: |cluster| {
            let m1 = cluster.host("m1");
            m1.write(
                KUBELET_CONFIG,
                &(read(m1, KUBELET_CONFIG) + "maxPods: 201\n"),
            )
            .unwrap();
        },
        check: |cluster| {
            for name in bare_masters(cluster) {
                assert_eq!(cluster.node(name)["status"]["capacity"]["pods"], "201");
            }
        },
        ..PLAIN
    },
    // kubernetes/kubernetes issue 48617. The name is m1's own, and must not be passed on.
    Trait {
        name: "kubelet flags outside kubeadm",
        before_init: |cluster, _| {
            let line = "KUBELET_EXTRA_ARGS=--hostname-override=m1 --registry-qps 7\n";
            cluster
                .host("m1")
                .write("/etc/default/kubelet", line)
                .unwrap();
        },
        check: |cluster| {
            for name in bare_masters(cluster) {
                let running = command_line(cluster.host(name), "kubelet");
                assert!(
                    running.contains("--registry-qps=7") && !running.contains("=m1"),
                    "{running}"
                );
            }
        },
        ..PLAIN
    },
    // kubernetes/kubeadm issue 2157, and banzaicloud/pke issue 50.
    Trait {
        name: "admission configuration",
        edit_pods: |cluster, pods| {
            let m1 = cluster.host("m1");
            let limits = "apiVersion: eventratelimit.admission.k8s.io/v1alpha1\nkind: Configuration\n\
                          limits: [{type: Server, qps: 500, burst: 500}]";
            let config = "apiVersion: apiserver.config.k8s.io/v1\nkind: AdmissionConfiguration\n\
                          plugins: [{name: EventRateLimit, path: limits.yaml}]";
            m1.write("/etc/admission/limits.yaml", limits).unwrap();
            m1.write("/etc/admission/config.yaml", config).unwrap();
            pods.set_flag(
                APISERVER,
                "--enable-admission-plugins=NodeRestriction,EventRateLimit",
            );
            pods.set_flag(
                APISERVER,
                "--admission-control-config-file=/etc/admission/config.yaml",
            );
            // This is not read-only, so only the configuration says that the limits are needed.
            pods.mount(APISERVER, "/etc/admission", "Directory", false);
        },
        check: |cluster| all_run_with(cluster, APISERVER, "NodeRestriction,EventRateLimit"),
        ..PLAIN
    },
    // kubernetes/kubernetes issue 53036.
    Trait {
        name: "more node ports",
        edit_pods: |_, pods| {
            pods.container(APISERVER)["args"] = json!(["--service-node-port-range", "25000-60000"]);
        },
        check: |cluster| {
            let create = "create service nodeport high --tcp=80 --node-port=59000";
            cluster.kubectl("m3", create).unwrap();
        },
        ..PLAIN
    },
    // kubernetes/kubernetes issue 20165.
    Trait {
        name: "a second key for service accounts",
        edit_pods: |cluster, pods| {
            let key = "/etc/kubernetes/pki/sa-old.pub";
            shell(
                cluster.host("m1"),
                &format!("openssl genrsa 2048 | openssl rsa -pubout -out {key}"),
            );
            let flag = format!("--service-account-key-file={key}");
            push(&mut pods.container(APISERVER)["command"], flag.into());
        },
        check: |cluster| {
            all_run_with(cluster, APISERVER, "pki/sa.pub");
            all_run_with(cluster, APISERVER, "pki/sa-old.pub");
        },
        ..PLAIN
    },
    // kubernetes/kubeadm issue 798.
    Trait {
        name: "no anonymous requests",
        edit_pods: |_, pods| {
            pods.set_flag(APISERVER, "--anonymous-auth=false");
            for probe in ["livenessProbe", "readinessProbe", "startupProbe"] {
                let probe = pods.container(APISERVER)[probe].as_object_mut().unwrap();
                let host = probe.remove("httpGet").unwrap()["host"].take();
                probe.insert("tcpSocket".to_owned(), json!({"host": host, "port": 6443}));
            }
        },
        check: |cluster| {
            let manifest = read(cluster.host("m3"), &manifest_path(COMPONENTS[APISERVER]));
            assert!(
                manifest.contains("tcpSocket") && !manifest.contains("httpGet"),
                "{manifest}"
            );
        },
        ..PLAIN
    },
    Trait {
        name: "CoreDNS is tied to m1",
        expect: Expect::No,
        before_join: |cluster| {
            cluster.start_dns(json!({"nodeSelector": {"kubernetes.io/hostname": "m1"}}));
        },
        ..PLAIN
    },
    // kubernetes/kubeadm issue 2823. A kubelet that starts with both files runs the later one.
    Trait {
        name: "a copy shadows the manifest",
        expect: Expect::Refusal,
        at_last: |cluster| {
            let m1 = cluster.host("m1");
            let path = manifest_path(COMPONENTS[SCHEDULER]);
            let text = read(m1, &path);
            let old = command_line(m1, "kube-scheduler");
            shell(m1, "systemctl stop kubelet");
            m1.write(&format!("{path}.bak"), &text).unwrap();
            m1.write(&path, &text.replace("--leader-elect=true", "--v=2"))
                .unwrap();
            shell(m1, "systemctl start kubelet");
            wait::until_true("the scheduler of the copy", READY, || {
                let now = command_line(m1, "kube-scheduler");
                now.lines().count() == 1 && now != old
            })
            .unwrap();
        },
        ..PLAIN
    },
    Trait {
        name: "KMS plugin",
        expect: Expect::Refusal,
        edit_pods: |cluster, pods| {
            shell(
                cluster.host("m1"),
                "mkdir /var/lib/kms; systemd-run systemd-socket-activate -l /var/lib/kms/socket true",
            );
            pods.mount(APISERVER, "/var/lib/kms", "Directory", false);
        },
        ..PLAIN
    },
    // It comes last, since other traits use the host.
    Trait {
        name: "w1 is off",
        at_last: |cluster| cluster.host("w1").power_off().unwrap(),
        ..PLAIN
    },
];

/// kubeadm counts each socket that it can connect to as a runtime.
pub(super) fn add_second_runtime(host: &Host) {
    shell(
        host,
        "ln -sf /run/containerd/containerd.sock /run/cri-dockerd.sock",
    );
}

fn shell(host: &Host, script: &str) -> String {
    host.check(&["sh", "-ec", script]).unwrap().stdout
}

/// Makes kubeadm run these lines first.
fn wrap_kubeadm(host: &Host, lines: &str) {
    let script = format!("#!/bin/sh\n{lines}\nexec /usr/bin/kubeadm \"$@\"\n");
    host.write(&format!("{WRAPPER}.new"), &script).unwrap();
    // A copy by another process is never still open for writing when it is run.
    shell(host, &format!("install {WRAPPER}.new {WRAPPER}"));
}

fn proxy_variables(cluster: &Cluster) -> String {
    format!(
        "HTTPS_PROXY=http://{}:3128 NO_PROXY=198.18.0.0/15,10.96.0.0/12,10.244.0.0/16,.corp.test",
        cluster.host("op").address()
    )
}

fn is_bare(cluster: &Cluster, name: &str) -> bool {
    !cluster.has(&format!("{name} is a worker")) || (name == "m3" && cluster.has("two interfaces"))
}

fn bare_masters(cluster: &Cluster) -> impl Iterator<Item = &'static str> {
    ["m2", "m3"]
        .into_iter()
        .filter(|name| is_bare(cluster, name))
}

fn kubeadm_config(cluster: &Cluster) -> String {
    let get = "get configmap kubeadm-config --namespace=kube-system --output=jsonpath={.data.ClusterConfiguration}";
    cluster.kubectl("m1", get).unwrap()
}

fn still_takes_pods(cluster: &Cluster, name: &'static str) {
    let node = cluster.node(name);
    assert_eq!(node["spec"]["taints"], Value::Null, "{name}");
    let labels = &node["metadata"]["labels"];
    assert_eq!(labels[NO_LOAD_BALANCER], Value::Null, "{name}");
    assert_eq!(
        labels["node-role.kubernetes.io/control-plane"], "",
        "{name}"
    );
}

fn all_run_with(cluster: &Cluster, component: usize, flag: &str) {
    for name in NAMES {
        let running = command_line(cluster.host(name), COMPONENTS[component]);
        assert!(running.contains(flag), "{name}: {running}");
    }
}
