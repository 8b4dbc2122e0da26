//! Tests of each kind's files, and of what names resolve to.

use etcdha_model::Frontend;

use super::*;
use etcdha_inventory::node_setup::BINARY_ON_HOST;

const CLUSTER: &str = "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: a\netcd: {version: 3.5.16}\n\
    apiserver: {controlPlaneEndpoint: 'api.example:6443'}\n\
    frontend: {vip: 169.254.247.1, secondVip: 'fd65:7463:6468:6100::1'}\nmembers:\n\
    - {name: m1, address: 10.0.0.11, extraAddresses: [10.9.0.11, 'fd00::11']}\n\
    - {name: w1, address: 10.0.0.21, roles: [worker]}\n";

fn spec() -> ClusterSpec {
    ClusterSpec::parse(CLUSTER).unwrap().spec
}

fn request(spec: &ClusterSpec, kind: FrontendKind) -> NodeRequest<'_> {
    NodeRequest {
        spec,
        member: &spec.members[1],
        kind,
        image: IMAGE,
        binary: Path::new(BINARY_ON_HOST),
        ca: "PEM\n",
        has_client: false,
        has_ip_vs: None,
        installed: None,
    }
}

fn shown(kind: FrontendKind, change: fn(&mut NodeRequest<'_>)) -> Vec<String> {
    let spec = spec();
    let mut request = request(&spec, kind);
    change(&mut request);
    let files = files(&request).unwrap();
    for file in &files {
        assert!(all_paths().contains(&file.path), "{:?}", file.path);
    }
    files
        .iter()
        .map(|file| format!("{:o} {}", file.mode, file.path.display()))
        .collect()
}

#[test]
fn the_file_that_starts_the_controller_comes_last() {
    let ours = [
        "644 /etc/etcdha/frontend/ca.crt",
        "644 /etc/etcdha/frontend/frontend.yaml",
    ];
    let pod = "600 /etc/kubernetes/manifests/etcdha-frontend.yaml";
    let kernel = [
        "644 /etc/modules-load.d/etcdha-frontend.conf",
        "644 /etc/sysctl.d/90-etcdha-frontend.conf",
    ];
    let all = [&ours[..], &kernel, &[pod]].concat();
    assert_eq!(shown(FrontendKind::Pod, |_| {}), all);
    let without = shown(FrontendKind::Pod, |it| it.has_ip_vs = Some(false));
    assert_eq!(without, [ours[0], ours[1], pod]);
    assert_eq!(
        shown(FrontendKind::PrivilegedPod, |_| {}),
        [ours[0], ours[1], pod]
    );
    let unit = "644 /etc/systemd/system/etcdha-frontend.service";
    assert_eq!(shown(FrontendKind::Unit, |_| {}), [ours[0], ours[1], unit]);
}

#[test]
fn the_node_s_file_reads_back_and_names_files_of_the_node() {
    let spec = spec();
    let mut request = request(&spec, FrontendKind::Pod);
    request.has_client = true;
    let files = files(&request).unwrap();
    let read = Frontend::parse(&files[1].contents).unwrap().frontend;
    assert_eq!(read, node_frontend(&request));
    assert_eq!(
        read.probe.trust.ca,
        Path::new("/etc/etcdha/frontend/ca.crt")
    );
    let name = read.probe.trust.server_name.unwrap();
    assert_eq!(name.to_string(), "api.example");
    assert!(read.probe.trust.identity.is_some());
}

/// A host that only balances has no Kubernetes files.
#[test]
fn haproxy_gets_its_ca_where_the_host_has_none() {
    let mut spec = spec();
    spec.frontend.port = Some(8443);
    for (image, directory) in [(None, "/etc/haproxy"), (Some("a"), "/etc/etcdha/haproxy")] {
        let files = proxy_files(&ProxyRequest {
            spec: &spec,
            member: &spec.members[1],
            kind: ProxyKind::Haproxy,
            image,
            binary: Path::new(BINARY_ON_HOST),
            ca: Some("PEM\n"),
        });
        let files = files.unwrap();
        let path = format!("{directory}/ca.crt");
        assert_eq!(files[0].path, Path::new(&path));
        assert!(files[0].contents.ends_with("PEM\n"));
        assert!(files[1].contents.contains(&format!("ca-file {path}")));
        let all: String = files.iter().map(|file| file.contents.as_str()).collect();
        assert!(!all.contains("/etc/kubernetes/pki"), "{all}");
    }
}

#[test]
fn only_a_master_that_serves_resolves_to_itself() {
    let mut spec = spec();
    let (master, worker) = (spec.members[0].clone(), spec.members[1].clone());
    let mut second = master.clone();
    second.name = "m2".parse().unwrap();
    spec.members.push(second.clone());
    assert!(
        is_first_master(&spec, &master) && !is_first_master(&spec, &second),
        "kubeadm init makes it"
    );
    assert!(resolves_to_self(&spec, &second, true));
    assert!(
        !resolves_to_self(&spec, &second, false),
        "it joins through others"
    );
    assert!(!resolves_to_self(&spec, &worker, true));
    spec.apiserver.port = 7443;
    assert!(
        !resolves_to_self(&spec, &master, true),
        "nobody listens on the name's port"
    );
}

#[test]
fn a_worker_s_name_is_virtual_and_a_master_s_its_own() {
    let mut spec = spec();
    let lines = |spec: &ClusterSpec, node: usize, serves: bool| -> Vec<String> {
        let names = names(spec, &spec.members[node], serves);
        names
            .iter()
            .map(|it| format!("{} {}", it.address, it.name))
            .collect()
    };
    let vips = [
        "169.254.247.1 api.example",
        "fd65:7463:6468:6100::1 api.example",
    ];
    assert_eq!(lines(&spec, 1, false), vips);
    assert_eq!(lines(&spec, 0, false), vips);
    assert_eq!(
        lines(&spec, 0, true),
        ["10.0.0.11 api.example", "fd00::11 api.example"]
    );
    spec.apiserver.control_plane_endpoint = None;
    assert_eq!(lines(&spec, 1, false), [""; 0]);
    let file = hosts(b"127.0.0.1 localhost\n", &[]).unwrap();
    assert_eq!(file.contents, "127.0.0.1 localhost\n");
}
