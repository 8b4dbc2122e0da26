//! Table tests of the host identity check.

use std::path::Path;

use etcdha_host::Host;
use etcdha_model::{ClusterSpec, MemberSpec};

use super::claims::{Claim, Source};
use super::evaluate::{HostFacts, evaluate};
use super::observe::{observe, service_claim};

fn spec(m2: &str) -> ClusterSpec {
    let file = format!(
        "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: prod\netcd: {{version: 3.5.16}}\nmembers:\n\
         - {{name: m1, address: 10.0.0.11}}\n\
         - {{name: m2, address: 10.0.0.12, extraAddresses: [fd00::12]{m2}}}\n\
         - {{name: m3, address: 10.0.0.13}}\n"
    );
    ClusterSpec::parse(&file).unwrap().spec
}

fn etcd(name: &str, address: &str) -> Claim {
    let url = format!("https://{address}:2380");
    Claim::of_member(
        Source::EtcdConfig,
        "/etcd.yaml".into(),
        Some(name),
        [url.as_str()],
    )
}

fn data(name: &str, address: &str) -> Claim {
    Claim {
        source: Source::Data,
        path: "/var/lib/etcd".into(),
        ..etcd(name, address)
    }
}

fn certificate(names: &[&str], addresses: &[&str]) -> Claim {
    Claim::new(
        Source::Certificate,
        "/server.crt".into(),
        names.iter().map(ToString::to_string),
        addresses.iter().map(|address| address.parse().unwrap()),
    )
}

/// This machine, as it would be taken for m2.
fn here(host_name: &str, addresses: &[&str], claims: Vec<Claim>) -> HostFacts {
    HostFacts {
        host: Host::Local,
        is_here: true,
        host_name: Some(host_name.to_owned()),
        addresses: addresses
            .iter()
            .map(|address| address.parse().unwrap())
            .collect(),
        claims,
    }
}

fn mounted(host_name: Option<&str>, claims: Vec<Claim>) -> HostFacts {
    HostFacts {
        host: Host::at("/mnt/m2"),
        host_name: host_name.map(str::to_owned),
        claims,
        ..HostFacts::default()
    }
}

fn verdict(spec: &ClusterSpec, facts: &HostFacts) -> &'static str {
    let member = spec.member(&"m2".parse().unwrap()).unwrap();
    evaluate(spec, member, facts).map_or_else(|refusal| refusal.id.as_str(), |()| "m2")
}

const ANOTHER: &str = "host-is-another";
const UNPROVEN: &str = "host-unproven";

#[test]
fn without_a_root_something_must_identify_this_machine() {
    let spec = spec("");
    let cases = [
        (
            "its address is on a link",
            "m2",
            here("x", &["10.0.0.12"], vec![]),
        ),
        ("so is an extra one", "m2", here("x", &["fd00::12"], vec![])),
        (
            "behind NAT its name tells",
            "m2",
            here("m2.example.com", &[], vec![]),
        ),
        (
            "or what etcd is started with",
            "m2",
            here("x", &[], vec![etcd("m2", "10.0.0.12")]),
        ),
        (
            "or its data",
            "m2",
            here("x", &[], vec![data("m2", "10.0.0.12")]),
        ),
        (
            "or its certificate",
            "m2",
            here("x", &[], vec![certificate(&["m2"], &["10.0.0.12"])]),
        ),
        (
            "etcd may have a name of its own",
            "m2",
            here("x", &[], vec![etcd("infra0", "10.0.0.12")]),
        ),
    ];
    for (what, expected, facts) in cases {
        assert_eq!(verdict(&spec, &facts), expected, "{what}");
    }
}

#[test]
fn another_or_an_unidentified_host_is_refused() {
    let spec = spec("");
    let all = certificate(
        &["m1", "m2", "m3"],
        &["10.0.0.11", "10.0.0.12", "10.0.0.13"],
    );
    let cases = [
        ("a third machine", UNPROVEN, here("desk", &[], vec![])),
        (
            "a certificate for all tells nothing",
            UNPROVEN,
            here("desk", &[], vec![all.clone()]),
        ),
        (
            "etcd's defaults tell nothing",
            UNPROVEN,
            here("x", &[], vec![etcd("default", "127.0.0.1")]),
        ),
        (
            "m1 by its address",
            ANOTHER,
            here("m1", &["10.0.0.11"], vec![]),
        ),
        (
            "m1 by its address, whatever it is called",
            ANOTHER,
            here("m2", &["10.0.0.11"], vec![]),
        ),
        ("m1 by its name", ANOTHER, here("m1", &[], vec![])),
        (
            "m1 by its manifest",
            ANOTHER,
            here("x", &[], vec![etcd("m1", "10.0.0.11"), all]),
        ),
        (
            "m1 by its data",
            ANOTHER,
            here("m2", &["10.0.0.12"], vec![data("m1", "10.0.0.11")]),
        ),
        (
            "m1 by its certificate",
            ANOTHER,
            here("x", &[], vec![certificate(&["m1"], &["10.0.0.11"])]),
        ),
        (
            "m2 of another cluster",
            ANOTHER,
            here("m2", &[], vec![etcd("m2", "10.9.0.12")]),
        ),
        (
            "m2 after its address was changed",
            "m2",
            here("m2", &["10.0.0.12"], vec![etcd("m2", "10.9.0.12")]),
        ),
        (
            "m2 with a certificate from before",
            "m2",
            here("x", &["10.0.0.12"], vec![certificate(&["m1"], &[])]),
        ),
    ];
    for (what, expected, facts) in cases {
        assert_eq!(verdict(&spec, &facts), expected, "{what}");
    }
}

#[test]
fn a_mounted_root_is_trusted_unless_it_claims_another_member() {
    let spec = spec(", root: /mnt/m2");
    let cases = [
        ("a fresh host", "m2", mounted(None, vec![])),
        (
            "a name that no member has",
            "m2",
            mounted(Some("debian"), vec![]),
        ),
        (
            "its own",
            "m2",
            mounted(Some("m2"), vec![etcd("m2", "10.0.0.12")]),
        ),
        (
            "an address that was changed",
            "m2",
            mounted(None, vec![etcd("m2", "10.9.0.12")]),
        ),
        (
            "a clone whose name was kept",
            "m2",
            mounted(Some("m1"), vec![etcd("m2", "10.0.0.12")]),
        ),
        ("the host name", ANOTHER, mounted(Some("m3"), vec![])),
        (
            "the manifest",
            ANOTHER,
            mounted(Some("m2"), vec![etcd("m1", "10.0.0.11")]),
        ),
        (
            "the data",
            ANOTHER,
            mounted(None, vec![data("m1", "10.0.0.11")]),
        ),
        (
            "a certificate that was copied",
            "m2",
            mounted(None, vec![certificate(&["m1"], &["10.0.0.11"])]),
        ),
        (
            "a stranger's certificate is the CA's matter",
            "m2",
            mounted(None, vec![certificate(&["x"], &[])]),
        ),
    ];
    for (what, expected, facts) in cases {
        assert_eq!(verdict(&spec, &facts), expected, "{what}");
    }
}

#[test]
fn a_mounted_root_is_known_by_what_its_kubelet_and_its_services_run() {
    let manifest = include_str!("../../../../../tests/data/manifests/etcd-kubeadm-1.20.yaml");
    let unit = "[Service]\nExecStart=/usr/bin/etcd --name m1\n";
    let variables = "ETCD_INITIAL_ADVERTISE_PEER_URLS=https://10.0.0.11:2380\n";
    for (file, text, expected) in [
        ("etc/kubernetes/manifests/etcd.yaml", manifest, ANOTHER),
        ("etc/kubernetes/manifests/other.yaml", manifest, ANOTHER),
        // Kubelets skip hidden files, which editors leave behind.
        ("etc/kubernetes/manifests/.etcd.yaml.swp", manifest, "m2"),
        ("etc/systemd/system/etcd.service", unit, ANOTHER),
        ("etc/etcd/etcd.env", variables, ANOTHER),
        ("etc/hostname", "# its name\n\nm3.example.com\n", ANOTHER),
        ("etc/hostname", "debian\n", "m2"),
    ] {
        let root = tempfile::tempdir().unwrap();
        let path = root.path().join(file);
        etcdha_host::files::ensure_dir(path.parent().unwrap(), 0o755).unwrap();
        etcdha_host::files::write_atomic(&path, text.as_bytes(), 0o644).unwrap();
        let spec = spec(&format!(", root: {}", root.path().display()));
        let member = spec.member(&"m2".parse().unwrap()).unwrap();
        let facts = observe(&spec, member, Host::at(&root)).unwrap();
        assert_eq!(verdict(&spec, &facts), expected, "{file}");
    }
}

#[test]
fn a_host_without_a_connection_is_not_taken_for_blank() {
    let spec = crate::Cluster::from(spec(", ssh: m2"));
    let member = spec.member(&"m2".parse().unwrap()).unwrap();
    assert!(observe(&spec, member, spec.host(member)).is_err());
    let refusal = super::ensure(&spec, [member]).unwrap_err();
    assert_eq!(refusal.id.as_str(), "host-root-missing");
}

#[test]
fn an_explicit_local_root_is_trusted_like_a_mounted_one() {
    let spec = spec(", root: /");
    assert_eq!(verdict(&spec, &here("x", &[], vec![])), "m2");
    assert_eq!(
        verdict(&spec, &here("x", &[], vec![etcd("m2", "10.9.0.12")])),
        "m2"
    );
    assert_eq!(verdict(&spec, &here("x", &["10.0.0.11"], vec![])), ANOTHER);
}

#[test]
fn a_refusal_says_what_was_found_where_and_what_to_type() {
    let spec = spec("");
    let member = spec.member(&"m2".parse().unwrap()).unwrap();
    let rendered = |facts: &HostFacts| {
        let refusal = evaluate(&spec, member, facts).unwrap_err();
        format!("[{}] {}\nfix: {}", refusal.id, refusal.what, refusal.fix)
    };
    insta::assert_snapshot!([
        rendered(&here("m1", &["10.0.0.11"], vec![etcd("m1", "10.0.0.11")])),
        rendered(&here("m1", &["10.0.0.11"], vec![])),
        rendered(&here("m2", &[], vec![etcd("m2", "10.9.0.12")])),
        rendered(&here("desk", &[], vec![])),
    ].join("\n\n"), @r"
    [host-is-another] this machine is not m2: /etcd.yaml starts m1 at 10.0.0.11
    expected: m2 at 10.0.0.12, fd00::12
    fix: run it on m2, or say how to reach it: ssh: HOST or root: DIR at m2 in the cluster file (--member-root m2=DIR); if it is m2, move /etcd.yaml away first

    [host-is-another] this machine is not m2: 10.0.0.11, the address of m1, is on a link of this machine
    expected: m2 at 10.0.0.12, fd00::12
    fix: run it on m2, or say how to reach it: ssh: HOST or root: DIR at m2 in the cluster file (--member-root m2=DIR)

    [host-is-another] this machine may be another m2: /etcd.yaml starts m2 at 10.9.0.12
    expected: m2 at 10.0.0.12, fd00::12
    fix: correct the address of m2 in the cluster file; if this machine is m2 and its address has changed, say so: root: / at m2 (--member-root m2=/)

    [host-unproven] m2 has no root: in the cluster file, and nothing shows that this machine is m2
    its host name is desk, and none of its links has an address of m2
    expected: m2 at 10.0.0.12, fd00::12
    fix: run it on m2, or say how to reach it: ssh: HOST or root: DIR at m2 in the cluster file (--member-root m2=DIR); if it is m2 after all: --member-root m2=/
    ");
}

#[test]
fn two_names_are_never_one_machine() {
    let dir = tempfile::tempdir().unwrap();
    let (root, link) = (dir.path().join("m1"), dir.path().join("link"));
    std::fs::create_dir(&root).unwrap();
    std::os::unix::fs::symlink(&root, &link).unwrap();
    let member = |name: &str, root: Option<&Path>| {
        let address = "10.0.0.11".parse().unwrap();
        let mut member = MemberSpec::new(name.parse().unwrap(), address, Default::default());
        member.root = root.map(Path::to_owned);
        member
    };
    let id = |first: Option<&Path>, second: Option<&Path>| {
        let (first, second) = (member("m1", first), member("m2", second));
        let hosts = [&first, &second].map(|member| (member, Host::at(member.root())));
        super::ensure_distinct(&hosts).map_err(|refusal| refusal.id.as_str())
    };
    let missing = dir.path().join("m9");
    assert_eq!(id(Some(&root), Some(&missing)), Ok(()));
    for (first, second) in [
        (Some(root.as_path()), Some(link.as_path())),
        (Some(&missing), Some(&missing)),
        (None, None),
        (Some(Path::new("/")), None),
    ] {
        assert_eq!(id(first, second), Err("hosts-share-root"));
    }
}

#[test]
fn units_and_their_variables_say_who_they_start() {
    let names = |text: &str| {
        let root = tempfile::tempdir().unwrap();
        let (name, host) = ("m1".parse().unwrap(), Host::at(root.path()));
        let (node, declared) = (
            etcdha_host::node::Node { name, host },
            spec("").etcd.service.clone(),
        );
        let path = if text.starts_with("[Service]") {
            node.path(&declared.unit)
        } else {
            node.path(&declared.environment_file)
        };
        etcdha_host::files::ensure_dir(path.parent().unwrap(), 0o755).unwrap();
        etcdha_host::files::write_new(path, text.as_bytes(), 0o644).unwrap();
        let (path, settings) = crate::hosts::etcd_service::settings(&node, &declared).unwrap()?;
        let claim = service_claim(&settings, path)?;
        Some(format!("{:?} {:?}", claim.names, claim.addresses))
    };
    let expected = Some(r#"["e1"] [10.1.0.1]"#.to_owned());
    let variables = "# ETCD_NAME=old\nETCD_NAME=\"e1\"\nETCD_INITIAL_ADVERTISE_PEER_URLS=https://10.1.0.1:2380\n";
    assert_eq!(names(variables), expected);
    let again = format!("ETCD_NAME=before\n{variables}");
    assert_eq!(names(&again), expected, "the last one counts");
    let words = "[Service]\nExecStart=/usr/bin/etcd --name e1 \\\n  --advertise-client-urls=https://10.1.0.1:2379,https://127.0.0.1:2379\n";
    assert_eq!(names(words), expected);
    let inline = "[Service]\nExecStart=/usr/bin/etcd\nEnvironment=\"ETCD_NAME=e1\" ETCD_ADVERTISE_CLIENT_URLS=https://10.1.0.1:2379\n";
    assert_eq!(names(inline), expected);
    assert_eq!(
        names("[Service]\nEnvironmentFile=/etc/etcd/etcd.env\nExecStart=/usr/bin/etcd\n"),
        None
    );
}

#[test]
fn data_may_record_a_former_address_of_its_member() {
    let spec = spec("");
    let runs_m2 = etcd("m2", "10.0.0.12");
    let joined_at = |address| data("", address);
    let facts = mounted(None, vec![runs_m2.clone(), joined_at("10.0.0.99")]);
    assert_eq!(verdict(&spec, &facts), "m2");
    let facts = mounted(None, vec![runs_m2, joined_at("10.0.0.13")]);
    assert_eq!(verdict(&spec, &facts), ANOTHER, "that is m3's");
    let facts = mounted(None, vec![joined_at("10.0.0.99")]);
    assert_eq!(
        verdict(&spec, &facts),
        ANOTHER,
        "nothing else says that it is m2"
    );
}
