//! `etcdha kubeadm`.

use std::os::unix::fs::symlink;

use crate::harness::{Sandbox, expect};

const ETCD: &str = include_str!("../data/manifests/etcd-kubeadm-1.20.yaml");
const APISERVER: &str = include_str!("../data/manifests/apiserver-kubeadm-1.20.yaml");

const THREE: &str = "\
apiVersion: etcdha.dev/v1alpha1
kind: Cluster
name: prod
etcd: {version: 3.5.24}
members:
  - {name: m1, address: 10.0.0.11}
  - {name: m2, address: 10.0.0.12}
kubernetes: {version: v1.31.2, proxyMode: ipvs}
frontend: {vip: 10.0.0.100}
";

#[test]
fn a_file_is_printed_for_the_release_that_is_declared() {
    let sandbox = Sandbox::new();
    sandbox.file("etcdha.yaml", THREE);
    insta::assert_snapshot!(sandbox.run("render kubeadm").all());
    let join = expect(0, sandbox.run("render kubeadm --kind join --node m2"));
    assert!(join.stdout.contains("kind: JoinConfiguration"));
    let json = expect(0, sandbox.run("render kubeadm --kind cluster -o json"));
    let document: serde_json::Value = serde_json::from_str(&json.stdout).unwrap();
    assert_eq!(document["kind"], "KubeadmConfig");
    assert_eq!(document["api"], "v1beta4");
    assert_eq!(
        document["documents"][0]["controlPlaneEndpoint"],
        "10.0.0.100:6443"
    );
    assert_eq!(document["documents"][1]["mode"], "ipvs");
}

#[test]
fn a_file_is_written_for_its_owner_and_not_over_another() {
    let sandbox = Sandbox::new();
    sandbox.file("etcdha.yaml", THREE);
    insta::assert_snapshot!(sandbox.run("render kubeadm --out k.yaml").all(), @r"
    exit 0
    --- stdout
    --- stderr
    Wrote k.yaml.
    It is for a new cluster. For a running one: etcdha config upload
    ");
    assert_eq!(sandbox.mode("k.yaml"), 0o600);
    expect(0, sandbox.run("render kubeadm --out k.yaml"));
    let other = expect(3, sandbox.run("render kubeadm --kind cluster --out k.yaml"));
    assert!(other.stderr.contains("file-exists"), "{}", other.stderr);
    expect(
        0,
        sandbox.run("render kubeadm --kind cluster --out k.yaml --force"),
    );
}

#[test]
fn what_kubeadm_cannot_express_is_a_usage_error() {
    let sandbox = Sandbox::new();
    sandbox.file("etcdha.yaml", THREE);
    let mut outputs = vec![
        sandbox.run("render kubeadm --api v1beta2").all(),
        sandbox.run("render kubeadm --kind join").all(),
        sandbox.run("render kubeadm --kind join --node m9").all(),
    ];
    sandbox.file(
        "etcdha.yaml",
        &THREE.replace("frontend: {vip: 10.0.0.100}\n", ""),
    );
    outputs.push(sandbox.run("render kubeadm").all());
    let elsewhere = Sandbox::new();
    expect(
        0,
        elsewhere.run("init --topology external --member e1=10.1.0.1 --etcd-version 3.5.24"),
    );
    outputs.push(elsewhere.run("render kubeadm").all());
    insta::assert_snapshot!(outputs.join("\n"));
}

const OWN_FILE: &str = "\
apiVersion: kubeadm.k8s.io/v1beta4
kind: ClusterConfiguration
imageRepository: mirror.test/k8s
apiServer: {extraArgs: [{name: audit-log-maxage, value: '30'}]}
---
apiVersion: kubeadm.k8s.io/v1beta4
kind: InitConfiguration
nodeRegistration: {criSocket: 'unix:///own.sock'}
";

#[test]
fn the_users_own_configuration_is_part_of_what_is_rendered() {
    let sandbox = Sandbox::new();
    sandbox.file(
        "etcdha.yaml",
        &format!("{THREE}kubeadm: {{config: own.yaml}}\n"),
    );
    expect(2, sandbox.run("render kubeadm"));
    sandbox.file("own.yaml", OWN_FILE);
    insta::assert_snapshot!(sandbox.run("render kubeadm").all());
    let printed = |line| expect(0, sandbox.run(line)).stdout;
    assert!(!printed("render kubeadm --kind cluster").contains("InitConfiguration"));
    assert!(printed("render kubeadm --kind join --node m2").contains("own.sock"));
    expect(2, sandbox.run("render kubeadm --api v1beta3"));
    let pod = printed("render static-pod m1");
    assert!(pod.contains("mirror.test/k8s/etcd:3.5.24-0"), "{pod}");
    let older = sandbox.read("etcdha.yaml").replace("3.5.24", "3.5.21");
    sandbox.file("etcdha.yaml", &older);
    let pod = printed("render static-pod m1");
    assert!(pod.contains("mirror.test/k8s/etcd:3.5.21-0"), "{pod}");
}

#[test]
fn lint_reads_the_files_that_the_cluster_file_names() {
    let sandbox = Sandbox::new();
    let files = "kubeadm: {config: own.yaml}\naddons: [missing.yaml, large.yaml]\n";
    let flag = "apiserver: {extraArgs: [{name: audit-log-maxage, value: '7'}]}\n";
    let head = THREE.replace("frontend: {vip: 10.0.0.100}\n", flag);
    sandbox.file("etcdha.yaml", &format!("{head}{files}"));
    let (value, aliases) = ("x".repeat(500_000), "*a,".repeat(20_000));
    sandbox.file(
        "large.yaml",
        &format!("apiVersion: v1\nkind: A\na: &a {value}\nb: [{aliases}]\n"),
    );
    let mut outputs = vec![sandbox.run("lint etcdha.yaml").all()];
    sandbox.file(
        "own.yaml",
        &OWN_FILE.replace("apiServer:", "etcd: {local: {dataDir: /data}}\napiServer:"),
    );
    sandbox.file(
        "etcdha.yaml",
        &format!("{head}kubeadm: {{config: own.yaml}}\n"),
    );
    outputs.push(sandbox.run("lint etcdha.yaml").all());
    insta::assert_snapshot!(outputs.join("\n"));
}

/// A host below `name`, kubeadm's files with these replacements.
fn host(sandbox: &Sandbox, name: &str, changes: &[(&str, &str)]) {
    for (file, text) in [("etcd", ETCD), ("kube-apiserver", APISERVER)] {
        let changed = |text: String, (from, to): &(&str, &str)| text.replace(from, to);
        let text = changes.iter().fold(text.to_owned(), changed);
        let path = format!("{name}/etc/kubernetes/manifests/{file}.yaml");
        sandbox.file(&path, &text);
    }
}

const SECOND: [(&str, &str); 2] = [("10.0.0.11", "10.0.0.12"), ("=m1", "=m2")];

#[test]
fn hosts_become_one_cluster_file() {
    let sandbox = Sandbox::new();
    host(&sandbox, "m1", &[]);
    host(&sandbox, "m2", &SECOND);
    insta::assert_snapshot!(sandbox.run("discover --root m1 --root m2").all());
    let shown = expect(0, sandbox.run("config show -o json")).stdout;
    let spec: serde_json::Value = serde_json::from_str(&shown).unwrap();
    assert_eq!(spec["members"][1]["name"], "m2");
    assert_eq!(spec["kubernetes"]["version"], "v1.20.2");
    let again = sandbox.run("discover --root m1 --root m2");
    assert_eq!(again.code, 3, "{}", again.all());
}

#[test]
fn a_discovered_file_is_short_and_the_next_command_adds_the_new_members() {
    let sandbox = Sandbox::new();
    host(&sandbox, "m1", &[]);
    let discover = "discover --root m1 --member m2=10.0.0.12 --force";
    let said = expect(0, sandbox.run(&format!("{discover} --member-root m2=m2"))).stdout;
    assert!(
        said.ends_with("Next: to add m2: etcdha member add\n"),
        "{said}"
    );
    let said = expect(0, sandbox.run(discover)).stdout;
    assert!(
        said.contains("Next: to add m2, set ssh: for each"),
        "{said}"
    );
    insta::assert_snapshot!(sandbox.read("etcdha.yaml"));
    expect(0, sandbox.run("lint etcdha.yaml"));
}

#[test]
fn an_endpoint_that_is_the_first_masters_address_is_kept_with_a_warning() {
    let sandbox = Sandbox::new();
    host(&sandbox, "m1", &[]);
    host(&sandbox, "m2", &SECOND);
    let discover = |code, servers: [&str; 2]| {
        for (name, server) in ["m1", "m2"].into_iter().zip(servers) {
            let text = format!(
                "current-context: a\ncontexts: [{{name: a, context: {{cluster: c}}}}]\n\
                 clusters: [{{name: c, cluster: {{server: 'https://{server}:6443'}}}}]\n"
            );
            sandbox.file(&format!("{name}/etc/kubernetes/admin.conf"), &text);
        }
        let run = sandbox.run("discover --root m1 --root m2 --dry-run");
        expect(code, run).all()
    };
    let shared = discover(0, ["10.0.0.11", "10.0.0.11"]);
    assert!(
        shared.contains("10.0.0.11:6443 is the address of m1"),
        "{shared}"
    );
    let own = discover(0, ["10.0.0.11", "10.0.0.12"]);
    assert!(!own.contains("10.0.0.11:6443"), "{own}");
    let mixed = discover(3, ["10.0.0.11", "10.0.0.100"]);
    assert!(mixed.contains("m2 says 10.0.0.100:6443"), "{mixed}");
}

#[test]
fn one_host_by_two_paths_is_not_two_masters() {
    let sandbox = Sandbox::new();
    host(&sandbox, "m1", &[]);
    symlink("m1", sandbox.path().join("again")).unwrap();
    for second in ["m1", "./m1", "again"] {
        let args = format!("discover --root m1 --root {second}");
        let run = expect(3, sandbox.run(&args));
        assert!(
            run.stderr.contains("are the same host: m1"),
            "{}",
            run.all()
        );
        assert!(run.stderr.contains("fix: name the root of each host once"));
        assert!(!sandbox.has("etcdha.yaml"));
    }
}

#[test]
fn hosts_that_are_not_one_cluster_are_refused_by_name() {
    let sandbox = Sandbox::new();
    host(&sandbox, "m1", &[]);
    let other = [
        &SECOND[..],
        &[("10.96.0.0/12", "10.32.0.0/12"), ("6443", "7443")],
    ]
    .concat();
    host(&sandbox, "m2", &other);
    sandbox.file("worker/etc/hostname", "w1\n");
    let outputs = [
        sandbox.run("discover --root m1 --root m2").all(),
        sandbox.run("discover --root m1 --root m1").all(),
        sandbox.run("discover --root m1 --root worker").all(),
    ];
    insta::assert_snapshot!(outputs.join("\n"));
    assert!(!sandbox.has("etcdha.yaml"));
}
