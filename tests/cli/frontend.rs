//! The `frontend` commands, as far as they can run without the kernel.

use crate::harness::Sandbox;

const CLUSTER: &str = "\
apiVersion: etcdha.dev/v1alpha1
kind: Cluster
name: prod
etcd: {version: 3.5.16}
members:
  - {name: m1, address: 10.0.0.11}
";

#[test]
fn without_a_declaration_it_says_where_it_looked() {
    insta::assert_snapshot!(Sandbox::new().run("frontend once").all());
}

#[test]
fn a_cluster_without_a_virtual_address_is_refused() {
    let sandbox = Sandbox::new();
    sandbox.file("etcdha.yaml", CLUSTER);
    insta::assert_snapshot!(sandbox.run("frontend status").all());
    insta::assert_snapshot!(sandbox.run("frontend run").all());
}

#[test]
fn a_vip_in_the_service_range_is_a_cluster_file_error() {
    let sandbox = Sandbox::new();
    sandbox.file(
        "etcdha.yaml",
        &format!("{CLUSTER}frontend: {{vip: 10.103.97.2}}\n"),
    );
    insta::assert_snapshot!(sandbox.run("frontend check").all());
}

#[test]
fn errors_in_a_node_s_file_are_reported_with_their_lines() {
    let sandbox = Sandbox::new();
    sandbox.file(
        "frontend.yaml",
        "apiVersion: etcdha.dev/v1alpha1\nkind: Frontend\nservices:\n  - vip: 224.0.0.1\n    schedular: rr\n    servers: []\n",
    );
    insta::assert_snapshot!(
        sandbox
            .run("frontend once --config frontend.yaml --dry-run")
            .all()
    );
}

#[test]
fn flags_are_validated_as_strictly_as_a_file() {
    let sandbox = Sandbox::new();
    let run = |args: &str| sandbox.run(args).all();
    insta::assert_snapshot!(run("frontend once --vip 169.254.247.1 --yes"));
    insta::assert_snapshot!(run(
        "frontend once --vip 169.254.247.1 --server fd00::11 --yes"
    ));
    insta::assert_snapshot!(run("frontend once --vip 169.254.247.1 --server m1 --yes"));
    insta::assert_snapshot!(run("frontend once --server 10.0.0.11"));
    insta::assert_snapshot!(run(
        "frontend once --vip 169.254.247.1 --server 10.0.0.11 --plane dpdk"
    ));
}

const NODE: &str = "\
apiVersion: etcdha.dev/v1alpha1
kind: Frontend
services:
  - vip: 169.254.247.1
    servers:
      - {address: 10.0.0.11}
      - {address: 10.0.0.12}
      - {address: 10.0.0.12, port: 7443}
";

#[test]
fn a_server_that_is_not_there_can_not_be_drained() {
    let sandbox = Sandbox::new();
    sandbox.file("frontend.yaml", NODE);
    let run = |args: &str| {
        let args = format!("frontend {args} --config frontend.yaml --state-dir state");
        sandbox.run(&args).all()
    };
    insta::assert_snapshot!(run("drain 10.0.0.13 --yes"));
    insta::assert_snapshot!(run("undrain 10.0.0.11:7443 --dry-run"));
    insta::assert_snapshot!(run("drain m1 --yes"));
    insta::assert_snapshot!(run("drain --yes"));
    sandbox.file("state/frontend/drained.json", "{\"kind\": \"Pod\"}");
    insta::assert_snapshot!(run("drain 10.0.0.11 --dry-run"));
    insta::assert_snapshot!(run("run --listen everywhere"));
}
