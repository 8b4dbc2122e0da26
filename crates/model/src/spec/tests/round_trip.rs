//! Rendered files round-trip, and no input makes the parser panic.

use std::collections::BTreeSet;
use std::net::IpAddr;

use proptest::prelude::*;

use super::GOOD;
use crate::spec::render::EXAMPLE;
use crate::{
    CaFiles, ClusterSpec, EtcdSpec, EtcdVersion, ExtraArg, KeyAlgorithm, KubernetesSpec,
    MemberSpec, NetworkingSpec, ProxyMode, Role, Topology,
};

#[test]
fn a_short_file_gets_every_default() {
    let checked = ClusterSpec::parse(GOOD).unwrap();
    assert_eq!(checked.warnings, []);
    let spec = checked.spec;
    assert_eq!(spec.etcd.image, "registry.k8s.io/etcd:3.5.16-0");
    assert_eq!(spec.members[0].roles, Topology::Stacked.default_roles());
    insta::assert_snapshot!(serde_json::to_string_pretty(&spec).unwrap());
}

#[test]
fn the_short_file_has_no_defaults_and_no_empty_sections() {
    let etcd = "3.5.16, service: {user: e}, resources: {limits: {cpu: 2}}";
    let text = GOOD.replace("3.5.16", etcd) + "frontend: {proxy: {routerId: 7}}\n";
    insta::assert_snapshot!(ClusterSpec::parse(&text).unwrap().spec.render_short(), @r"
    # Missing fields have their defaults. etcdha config schema describes every field.
    apiVersion: etcdha.dev/v1alpha1
    kind: Cluster
    name: prod
    topology: stacked
    etcd:
      version: 3.5.16
      resources:
        limits: {cpu: 2}
      service:
        user: e
    members:
      - name: m1
        address: 10.0.0.11
    frontend:
      proxy:
        routerId: 7
    ");
}

#[test]
fn etcds_image_comes_from_the_repository_of_kubernetes_unless_it_is_named() {
    let text = format!("{GOOD}kubernetes: {{imageRepository: mirror.test/k8s}}\n");
    let image = |text: &str| ClusterSpec::parse(text).unwrap().spec.etcd.image;
    assert_eq!(image(&text), "mirror.test/k8s/etcd:3.5.16-0");
    let public = "registry.k8s.io/etcd:3.5.16-0";
    assert_eq!(
        image(&text.replace("3.5.16", &format!("3.5.16, image: '{public}'"))),
        public
    );
}

#[test]
fn a_boolean_may_have_any_of_yamls_spellings() {
    for (word, value) in [
        ("TRUE", true),
        ("False", false),
        ("yes", true),
        ("off", false),
    ] {
        let text = GOOD.replace("3.5.16", &format!("3.5.16, clientTls: {word}"));
        let text = format!("{text}frontend: {{vip: 10.0.0.100}}\npki: {{includeVip: {word}}}\n");
        let spec = ClusterSpec::parse(&text).unwrap().spec;
        assert_eq!((spec.etcd.client_tls, spec.pki.include_vip), (value, value));
    }
}

#[test]
fn the_commented_file_reads_well() {
    let mut spec = ClusterSpec::parse(GOOD).unwrap().spec;
    let name = "m2".parse().unwrap();
    let address = "fd00::12".parse().unwrap();
    let mut member = MemberSpec::new(name, address, spec.topology);
    member.extra_names = vec!["*.example.com".into()];
    member.root = Some("/mnt/m 2".into());
    spec.members.push(member);
    insta::assert_snapshot!(spec.render());
}

/// An etcd without Kubernetes.
fn plain_etcd() -> ClusterSpec {
    let text = format!("{GOOD}topology: external\n");
    ClusterSpec::parse(&text).unwrap().spec
}

#[test]
fn the_file_of_a_plain_etcd_has_nothing_of_kubernetes_unless_it_is_set() {
    let mut spec = plain_etcd();
    let text = spec.render().to_lowercase();
    // The default directory of the certificates is kubeadm's, and so are the names of their files.
    let text = text.replace("/etc/kubernetes/pki", "");
    for word in [
        "kubernetes",
        "apiserver",
        "frontend",
        "vip",
        "pod",
        "image",
        "resources",
    ] {
        assert!(!text.contains(word), "{word} in\n{text}");
    }
    spec.apiserver.port = 443;
    assert!(spec.render().ends_with("\napiserver:\n  port: 443\n"));
}

#[test]
fn a_commented_field_changes_nothing_unless_it_is_marked_as_an_example() {
    let stacked = ClusterSpec::parse(GOOD).unwrap().spec;
    let with_backups = format!("{GOOD}backup: {{location: /var/backups/etcd}}\n");
    let with_backups = ClusterSpec::parse(&with_backups).unwrap().spec;
    for spec in [stacked, plain_etcd(), with_backups] {
        let text = spec.render();
        let defaults = text.lines().filter_map(uncommented_default);
        assert!(defaults.count() > 10, "{text}");
        let lines = text.lines();
        let lines = lines.map(|line| uncommented_default(line).unwrap_or_else(|| line.to_owned()));
        let text = Vec::from_iter(lines).join("\n");
        let read = ClusterSpec::parse(&text).map(|checked| checked.spec);
        assert_eq!(read, Ok(spec), "{text}");
    }
}

/// Uncomments a `# key: value` line. Returns `None` for prose and for an example.
fn uncommented_default(line: &str) -> Option<String> {
    let (indent, rest) = line.split_once("# ")?;
    let (key, _) = rest.trim_start().split_once(':')?;
    let is_key = key.starts_with(char::is_lowercase) && key.chars().all(char::is_alphabetic);
    // A comment on a whole section is not indented.
    let is_field = is_key && !indent.is_empty();
    (is_field && !line.ends_with(EXAMPLE)).then(|| format!("{indent}{rest}"))
}

#[test]
fn relative_paths_start_at_the_file() {
    let mut spec = ClusterSpec::parse(GOOD).unwrap().spec;
    spec.pki.ca = Some(CaFiles {
        cert: "/ca.crt".into(),
        key: "../ca.key".into(),
    });
    spec.pki.dir = "./pki".into();
    spec.members[0].root = Some("hosts/m1".into());
    spec.resolve_paths(std::path::Path::new("/srv/prod"));
    let ca = spec.pki.ca.unwrap();
    let paths = [
        &spec.pki.dir,
        &ca.cert,
        &ca.key,
        spec.members[0].root.as_ref().unwrap(),
    ];
    let paths = paths.map(|path| path.display().to_string());
    assert_eq!(
        paths,
        [
            "/srv/prod/pki",
            "/ca.crt",
            "/srv/prod/../ca.key",
            "/srv/prod/hosts/m1"
        ]
    );
}

fn words() -> impl Strategy<Value = String> {
    // U+FFFD stands for a byte that could not be decoded, so no value may have it.
    "[ -~]{1,12}|[\\PC&&[^\u{fffd}]]{1,8}|null|true|3\\.5|0x10|a: b|# c|\\[x\\]"
}

fn arbitrary_member() -> impl Strategy<Value = (bool, u8, Vec<String>, Option<String>)> {
    let names = proptest::collection::vec("(\\*\\.)?[a-z]{1,5}\\.[a-z]{1,3}", 0..3);
    (
        any::<bool>(),
        any::<u8>(),
        names,
        proptest::option::of(words()),
    )
}

prop_compose! {
    fn arbitrary_kubernetes()(
        minor in proptest::option::of(29_u8..40),
        repository in proptest::option::of("[a-z]{1,9}(\\.[a-z]{2}:[0-9]{2})?/[a-z]{1,4}"),
        mode in proptest::option::of(proptest::sample::select(&ProxyMode::ALL[..])),
        services in proptest::sample::select(&["10.96.0.0/12", "172.20.0.0/16,fd01:96::/112"][..]),
        pods in proptest::option::of(proptest::sample::select(&["10.244.0.0/16", "fd01:244::/56"][..])),
        domain in "[a-z]{1,5}(\\.[a-z]{1,5})?",
        upgrade in (0..3_u16, proptest::option::of(0..4000_u64), proptest::bool::ANY),
    ) -> (KubernetesSpec, NetworkingSpec) {
        let kubernetes = KubernetesSpec {
            version: minor.map(|minor| format!("v1.{minor}.0").parse().unwrap()),
            image_repository: repository,
            proxy_mode: mode,
            upgrade: crate::UpgradeSpec {
                batch_size: std::num::NonZeroU16::new(upgrade.0),
                drain_timeout: upgrade.1.map(crate::DrainTimeout),
                masters_only: upgrade.2,
            },
        };
        let networking = NetworkingSpec {
            service_subnet: services.parse().unwrap(),
            pod_subnet: pods.map(|pods| pods.parse().unwrap()),
            dns_domain: domain,
        };
        (kubernetes, networking)
    }
}

prop_compose! {
    fn arbitrary_spec()(
        name in "[A-Za-z0-9_.-]{1,20}",
        external in any::<bool>(),
        members in proptest::collection::vec(arbitrary_member(), 1..6),
        patch in 0_u64..40,
        ports in (1_u16..1000, 1000_u16..2000, 2000_u16..3000, 3000_u16..8000),
        image in proptest::option::of("[a-z]{1,9}(\\.[a-z]{2}:[0-9]{2})?/[a-z]{1,4}(:v?[0-9.]{1,5})?"),
        args in proptest::collection::vec(("[a-z]{1,4}-x", words()), 0..3),
        algorithm in proptest::option::of(proptest::sample::select(&KeyAlgorithm::ALL[..])),
        texts in (words(), words(), proptest::option::of(words())),
        cpu in proptest::option::of("[1-9]00m"),
        quota in proptest::option::of(prop_oneof![1_u64.., (1_u64..99).prop_map(|gib| gib << 30)]),
        user in proptest::option::of("[a-z]{1,8}"),
        kubernetes in arbitrary_kubernetes(),
        (endpoint, sans) in (any::<Option<bool>>(), proptest::collection::vec("[a-z]{1,5}\\.[a-z]{1,3}", 0..3)),
    ) -> ClusterSpec {
        let topology = if external { Topology::External } else { Topology::Stacked };
        let mut etcd = EtcdSpec::for_version(EtcdVersion::new(3, 5, patch));
        etcd.image = image.unwrap_or(etcd.image);
        (etcd.client_port, etcd.peer_port, etcd.metrics_port) = (ports.0, ports.1, ports.2);
        etcd.extra_args = args.into_iter().map(|(name, value)| ExtraArg { name, value }).collect();
        etcd.resources.requests.cpu = cpu;
        etcd.quota_backend_bytes = quota;
        if external {
            etcd.service.user = "etcd-2".into();
            etcd.service.unit = "/etc/systemd/system/etcd@2.service".into();
        }
        let mut spec = ClusterSpec::new(name, topology, etcd);
        for (index, (is_v6, host, names, root)) in members.into_iter().enumerate() {
            let address = if is_v6 { format!("fd00::{index}:{host:x}") } else { format!("10.0.{index}.{host}") };
            let address: IpAddr = address.parse().unwrap();
            let mut member = MemberSpec::new(format!("m{index}").parse().unwrap(), address, topology);
            member.extra_names = names;
            member.etcd_name = (host % 4 == 0).then(|| format!("Infra_{index}:{host}"));
            // The first member stays, so that not all of them are leaving.
            if index > 0 && host % 2 == 1 {
                member.topology = Topology::ALL.into_iter().find(|other| *other != topology);
                member.roles = spec.topology_of(&member).default_roles();
            } else if index > 0 && host % 4 == 2 {
                member.roles = BTreeSet::from([Role::Worker]);
            }
            member.root = root.map(|root| format!("{index}{root}").into());
            if index > 0 && host % 5 == 0 {
                member.state = Some(crate::MemberState::Absent);
                spec.absent.push(member);
            } else {
                spec.members.push(member);
            }
        }
        spec.pki.key_algorithm = algorithm;
        spec.pki.dir = texts.0.into();
        spec.pki.ca = texts.2.map(|key| CaFiles { cert: "c".into(), key: format!("{key}.key").into() });
        spec.pki.profile = Some(texts.1.clone());
        spec.pki.templates = Some(texts.1.into());
        spec.apiserver.port = ports.3;
        spec.apiserver.extra_args = spec.etcd.extra_args.clone();
        spec.scheduler.extra_args = spec.etcd.extra_args.clone();
        let path = format!("/etc/{}", ports.3);
        spec.controller_manager.files = vec![crate::ComponentFile { path: path.clone().into(), from: spec.pki.dir.clone() }];
        spec.apiserver.extra_volumes = vec![crate::ExtraVolume { name: "a".into(), host_path: path.clone(), mount_path: path, read_only: endpoint.is_some(), path_type: endpoint.map(|_| "File".into()) }];
        spec.apiserver.cert_sans = sans;
        let endpoints = ["api.example.com:443", "[fd00:ffff::1]:6443"];
        spec.apiserver.control_plane_endpoint =
            endpoint.map(|is_v6| endpoints[usize::from(is_v6)].parse().unwrap());
        (spec.kubernetes, spec.networking) = kubernetes;
        spec.ssh.user = user;
        spec
    }
}

proptest! {
    #[test]
    fn a_rendered_spec_parses_to_itself(spec in arbitrary_spec()) {
        for text in [spec.render(), spec.render_short()] {
            let read = ClusterSpec::parse(&text);
            prop_assert_eq!(read.map(|checked| checked.spec), Ok(spec.clone()), "{}", text);
        }
    }

    #[test]
    fn no_text_panics(text in "\\PC*|([a-z]{1,9}: ?[\\[{\"'&*|>0-9a-z,\\]}-]{0,9}\n? {0,4}){0,12}") {
        let _ = ClusterSpec::parse(&text);
        let _ = ClusterSpec::parse(&format!("{GOOD}{text}"));
    }

    #[test]
    fn no_damage_to_a_good_file_panics(at in 0..GOOD.len(), text in "\\PC{0,3}") {
        let _ = ClusterSpec::parse(&format!("{}{text}{}", &GOOD[..at], &GOOD[at..]));
    }
}
