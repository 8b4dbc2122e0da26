//! Snapshots for every API version, and settings that none of them can express.

use etcdha_model::ExtraArg;

use super::*;

const STACKED: &str = "\
apiVersion: etcdha.dev/v1alpha1
kind: Cluster
name: prod
etcd:
  image: registry.k8s.io/etcd:3.5.16-0
  quotaBackendBytes: 8Gi
  extraArgs: [{name: heartbeat-interval, value: '200'}]
members:
  - {name: m1, address: 10.0.0.11}
  - {name: m2, address: 10.0.0.12, extraAddresses: ['fd00::12'], extraNames: [m2.example.com]}
pki: {keyAlgorithm: ecdsa-p256, leafValidity: 5y, caValidity: 10y}
kubernetes: {imageRepository: registry.example.com/k8s, proxyMode: ipvs}
networking: {podSubnet: 10.244.0.0/16}
apiserver:
  certSANs: [api.example.com, 10.0.0.100]
  extraArgs: [{name: audit-log-maxage, value: '30'}, {name: feature-gates, value: 'A=true,B=false'}]
frontend: {vip: 10.0.0.100}
";

const EXTERNAL: &str = "\
apiVersion: etcdha.dev/v1alpha1
kind: Cluster
name: prod
topology: external
etcd: {version: 3.5.16}
members:
  - {name: m1, address: 'fd00::11', roles: [control-plane]}
  - {name: e1, address: 'fd00::21'}
  - {name: e2, address: 'fd00::22'}
  - {name: e3, address: 'fd00::23'}
kubernetes: {version: v1.20.2, proxyMode: iptables}
networking: {serviceSubnet: 'fd00:96::/112', dnsDomain: k8s.example.com}
apiserver: {port: 8443, controlPlaneEndpoint: 'api.example.com:443'}
";

fn spec(text: &str) -> ClusterSpec {
    ClusterSpec::parse(text).unwrap().spec
}

fn local() -> KubeadmEtcd {
    KubeadmEtcd::Local {
        server_sans: vec!["m2.example.com".into(), "10.0.0.100".into()],
        peer_sans: vec!["m2.example.com".into()],
    }
}

fn external() -> KubeadmEtcd {
    KubeadmEtcd::External {
        ca: "/etc/kubernetes/pki/etcd/ca.crt".into(),
        cert: "/etc/kubernetes/pki/apiserver-etcd-client.crt".into(),
        key: "/etc/kubernetes/pki/apiserver-etcd-client.key".into(),
    }
}

fn rendered(spec: &ClusterSpec, api: KubeadmApi, etcd: KubeadmEtcd, pick: &str) -> String {
    let config = KubeadmConfig { spec, api, etcd };
    let member = spec.members.first().unwrap();
    let file = match pick {
        "init" => KubeadmFile::Init(member),
        "join" => KubeadmFile::Join(member),
        _ => KubeadmFile::Cluster,
    };
    render_kubeadm(&config, file).unwrap()
}

#[test]
fn init_with_a_stacked_etcd_in_v1beta4() {
    let spec = spec(STACKED);
    let text = rendered(&spec, KubeadmApi::V1beta4, local(), "init");
    assert_eq!(text, rendered(&spec, KubeadmApi::V1beta4, local(), "init"));
    insta::assert_snapshot!(text);
}

#[test]
fn init_with_a_stacked_etcd_in_v1beta3() {
    insta::assert_snapshot!(rendered(
        &spec(STACKED),
        KubeadmApi::V1beta3,
        local(),
        "init"
    ));
}

#[test]
fn init_with_an_external_etcd_in_v1beta2() {
    insta::assert_snapshot!(rendered(
        &spec(EXTERNAL),
        KubeadmApi::V1beta2,
        external(),
        "init"
    ));
}

#[test]
fn a_control_plane_joins_in_each_api_version() {
    let spec = spec(&EXTERNAL.replace("version: v1.20.2, ", ""));
    insta::assert_snapshot!(rendered(&spec, KubeadmApi::V1beta4, external(), "join"));
    let head = |api| rendered(&spec, api, external(), "join").replace("v1beta4", "X");
    let same = |api: KubeadmApi| head(api).replace(api.as_str(), "X");
    assert_eq!(same(KubeadmApi::V1beta2), head(KubeadmApi::V1beta4));
    assert_eq!(same(KubeadmApi::V1beta3), head(KubeadmApi::V1beta4));
}

#[test]
fn every_document_is_valid_yaml() {
    let spec = spec(STACKED);
    for api in KubeadmApi::ALL {
        for document in rendered(&spec, api, local(), "init").split("---\n") {
            let read: serde_json::Value = serde_saphyr::from_str(document).unwrap();
            assert!(read["apiVersion"].is_string(), "{document}");
        }
    }
}

#[test]
fn what_kubeadm_can_not_express_is_refused() {
    let refused = |text: &str, api, file: &str| {
        let spec = spec(text);
        let etcd = if text.contains("external") {
            external()
        } else {
            local()
        };
        let config = KubeadmConfig {
            spec: &spec,
            api,
            etcd,
        };
        let file = match file {
            "join" => KubeadmFile::Join(&spec.members[0]),
            _ => KubeadmFile::Cluster,
        };
        let error = render_kubeadm(&config, file).unwrap_err();
        format!("{error}\n  fix: {}", error.fix())
    };
    let stacked = |from: &str, to: &str| {
        let text = STACKED.replace(from, to);
        assert_ne!(text, STACKED, "{from}");
        refused(&text, KubeadmApi::V1beta3, "cluster")
    };
    let cases = [
        refused(EXTERNAL, KubeadmApi::V1beta4, "cluster"),
        refused(
            &EXTERNAL.replace("v1.20.2", "v1.27.0"),
            KubeadmApi::V1beta2,
            "cluster",
        ),
        refused(
            &EXTERNAL.replace(", controlPlaneEndpoint: 'api.example.com:443'", ""),
            KubeadmApi::V1beta2,
            "join",
        ),
        stacked("frontend: {vip: 10.0.0.100}\n", ""),
        stacked("  quotaBackendBytes: 8Gi\n", "  clientPort: 12379\n"),
        stacked("pki: {", "pki: {layout: cfssl, "),
        stacked(
            "image: registry.k8s.io/etcd:3.5.16-0",
            "image: quay.io/coreos/my-etcd:v3.5.16",
        ),
        stacked(
            "[{name: heartbeat-interval, value: '200'}]",
            "[{name: log-outputs, value: a}, {name: log-outputs, value: b}]",
        ),
    ];
    insta::assert_snapshot!(cases.join("\n"));
}

#[test]
fn flags_that_the_file_overrides_appear_once() {
    let mut spec = spec(STACKED);
    spec.etcd.metrics_port = 12381;
    spec.etcd.snapshot_count = 5000;
    spec.etcd.cluster_token = Some("prod-2".into());
    spec.etcd.extra_args.push(ExtraArg {
        name: "experimental-initial-corrupt-check".into(),
        value: "false".into(),
    });
    let text = rendered(&spec, KubeadmApi::V1beta2, local(), "cluster");
    let etcd = text.split_once("\netcd:\n").unwrap().1;
    let args = etcd.split_once("extraArgs:\n").unwrap().1;
    insta::assert_snapshot!(args.split_once("    serverCertSANs").unwrap().0, @r#"
          experimental-initial-corrupt-check: "false"
          heartbeat-interval: "200"
          initial-cluster-token: prod-2
          listen-metrics-urls: http://127.0.0.1:12381
          quota-backend-bytes: "8589934592"
          snapshot-count: "5000"
    "#);
}

#[test]
fn a_dollar_reaches_etcd_as_it_was_written() {
    let text = STACKED.replace("etcd:\n", "etcd:\n  dataDir: /srv/a$$b\n");
    let text = rendered(&spec(&text), KubeadmApi::V1beta3, local(), "cluster");
    assert!(text.contains("dataDir: /srv/a$$b\n"), "{text}");
    assert!(text.contains("data-dir: /srv/a$$$$b\n"), "{text}");

    let text = STACKED.replace("pki: {", "pki: {hostDir: /srv/a$$b, ");
    let (spec, etcd) = (spec(&text), local());
    let config = KubeadmConfig {
        spec: &spec,
        api: KubeadmApi::V1beta3,
        etcd,
    };
    let error = render_kubeadm(&config, KubeadmFile::Cluster).unwrap_err();
    assert!(matches!(error, KubeadmError::Dollar { .. }), "{error}");
}

/// The stacked cluster with these releases.
fn releases(kubernetes: &str, etcd_image: &str) -> ClusterSpec {
    let text = STACKED.replace("registry.k8s.io/etcd:3.5.16-0", etcd_image);
    let version = format!("version: {kubernetes}");
    spec(&text.replace("imageRepository: registry.example.com/k8s", &version))
}

fn local_etcd(spec: &ClusterSpec) -> serde_json::Value {
    let api = KubeadmApi::newest_for(spec.kubernetes.version.as_ref());
    let text = rendered(spec, api, local(), "cluster");
    let first = text.split("---\n").next().unwrap();
    serde_saphyr::from_str::<serde_json::Value>(first).unwrap()["etcd"]["local"].clone()
}

#[test]
fn only_an_image_other_than_kubeadms_is_pinned() {
    for (kubernetes, image, repository, tag) in [
        ("1.20.2", "k8s.gcr.io/etcd:3.4.13-0", None, None),
        ("1.30.3", "registry.k8s.io/etcd:3.5.12-0", None, None),
        ("1.34.3", "registry.k8s.io/etcd:3.6.5-0", None, None),
        ("1.37.1", "registry.k8s.io/etcd:3.7.0-0", None, None),
        (
            "1.37.1",
            "mirror.example.com/etcd:3.7.0-0",
            Some("mirror.example.com"),
            None,
        ),
        (
            "1.34.3",
            "registry.k8s.io/etcd:3.5.24-0",
            None,
            Some("3.5.24-0"),
        ),
        (
            "1.36.0",
            "registry.k8s.io/etcd:3.7.0-0",
            None,
            Some("3.7.0-0"),
        ),
        (
            "1.34.3",
            "quay.io/coreos/etcd:v3.6.14",
            Some("quay.io/coreos"),
            Some("v3.6.14"),
        ),
    ] {
        let etcd = local_etcd(&releases(kubernetes, image));
        let found = (etcd["imageRepository"].as_str(), etcd["imageTag"].as_str());
        assert_eq!(found, (repository, tag), "{kubernetes} with {image}");
        assert!(!etcd.to_string().contains("experimental"), "{etcd}");
    }
}

#[test]
fn kubeadm_gets_no_old_spelling_of_a_flag_that_it_writes_itself() {
    let mut spec = releases("1.34.3", "registry.k8s.io/etcd:3.6.5-0");
    spec.etcd.extra_args = vec![ExtraArg {
        name: "experimental-watch-progress-notify-interval".into(),
        value: "10s".into(),
    }];
    let args = local_etcd(&spec)["extraArgs"].to_string();
    assert!(
        args.contains(r#""watch-progress-notify-interval""#),
        "{args}"
    );
    assert!(!args.contains("experimental"), "{args}");
}

#[test]
fn kubernetes_1_36_needs_a_stacked_etcd_of_3_6() {
    let image = "registry.k8s.io/etcd:3.5.24-0";
    check_stacked_release(&releases("1.35.2", image)).unwrap();
    check_stacked_release(&spec(&EXTERNAL.replace("v1.20.2", "v1.37.1"))).unwrap();
    let config = KubeadmConfig {
        spec: &releases("1.36.0", image),
        api: KubeadmApi::V1beta4,
        etcd: local(),
    };
    let error = render_kubeadm(&config, KubeadmFile::Cluster).unwrap_err();
    assert!(matches!(error, KubeadmError::EtcdTooOld { .. }), "{error}");
}

#[test]
fn a_join_skips_the_phase_that_adds_etcd_in_its_release() {
    for (kubernetes, phase) in [
        ("1.32.3", "control-plane-join/etcd"),
        ("1.33.0", "etcd-join"),
    ] {
        let spec = releases(kubernetes, "registry.k8s.io/etcd:3.5.21-0");
        let text = rendered(&spec, KubeadmApi::V1beta4, local(), "join");
        assert!(text.contains(&format!("--skip-phases={phase} ")), "{text}");
    }
}
