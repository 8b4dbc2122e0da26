//! Reads a member's settings from etcd's static pod, whoever wrote it.

use std::net::IpAddr;
use std::path::PathBuf;

use etcdha_host::probe::resolve;
use etcdha_manifest::flags::{Flags, Program};
use etcdha_manifest::pod::{Container, StaticPod};
use etcdha_manifest::{is_default_flag, is_derived_flag, is_etcd_flag, names_a_file};
use etcdha_model::request::{SetupRequest, WorkflowRequest};
use etcdha_model::{EtcdUrl, EtcdVersion, ExtraArg, Host, NodeName, Scheme, tagged_release};

use super::identity::{
    HostHints, Identity, Undetermined, identity, is_own_entry, node_of, other_name,
};
use super::overrides::Overrides;
use super::storage::{data_dir, host_path};
use super::urls;

/// A member as its manifest describes it.
#[derive(Clone, Debug)]
pub(super) struct EtcdPodFacts {
    pub(super) name: NodeName,
    /// The etcd member name, if it differs from the node name.
    pub(super) etcd_name: Option<String>,
    pub(super) address: IpAddr,
    pub(super) extra_addresses: Vec<IpAddr>,
    /// Names under which it is advertised.
    pub(super) names: Vec<String>,
    pub(super) client_host: Option<Host>,
    pub(super) peer_host: Option<Host>,
    pub(super) client_tls: bool,
    pub(super) peer_tls: bool,
    pub(super) image: Option<String>,
    pub(super) version: Option<EtcdVersion>,
    /// The path on the host, not in the pod.
    pub(super) data_dir: Option<PathBuf>,
    pub(super) client_port: Option<u16>,
    pub(super) peer_port: Option<u16>,
    pub(super) metrics_port: Option<u16>,
    pub(super) cluster_token: Option<String>,
    pub(super) quota: Option<u64>,
    pub(super) snapshot_count: Option<u64>,
    pub(super) extra_args: Vec<ExtraArg>,
    /// Members that `--initial-cluster` lists before this one, if their address is known.
    pub(super) before: Vec<Neighbour>,
    /// Members that it lists after this one.
    pub(super) after: Vec<Neighbour>,
    /// Paths on the host, like the data directory.
    pub(super) cert_file: Option<PathBuf>,
    pub(super) peer_cert_file: Option<PathBuf>,
    pub(super) trusted_ca: Option<PathBuf>,
    /// Notes about the translation for the operator.
    pub(super) notes: Vec<String>,
}

/// Reads the facts. `hints` is what is known about the host apart from this manifest.
///
/// # Errors
/// What is missing, and what to do about it.
pub(super) fn read(pod: &StaticPod, hints: &HostHints<'_>) -> Result<EtcdPodFacts, Undetermined> {
    let container = Program::Etcd.container(pod);
    let container = container.ok_or_else(|| {
        let fix = format!(
            "name the manifest's host with --root DIR, or describe the cluster by flags: {}",
            SetupRequest::InitFromFlags { etcd_version: None }
        );
        Undetermined::new("no container runs etcd", fix)
    })?;
    let flags = Program::Etcd.flags(container);
    let image = container.image.as_ref().map(|image| image.value.clone());
    ensure_flags_visible(&flags, image.as_deref())?;
    let mut notes = Vec::new();
    let version = version(image.as_deref(), hints)?;
    let too_new = version.as_ref().and_then(EtcdVersion::too_new);
    notes.extend(too_new.map(|it| format!("{it}: it can be shown and backed up, but not changed")));
    let own = identity(&flags, hints, &mut notes)?;
    let data_dir = data_dir(pod, container, &flags, hints, &mut notes)?;
    let file = |flag: &str| Some(PathBuf::from(host_path(pod, container, flags.value(flag)?)));
    let number = |flag: &str| flags.value(flag).and_then(|text| text.parse().ok());
    let (before, after) = others(&flags, &own, hints, &mut notes);
    note_insecure_flags(&flags, hints.is_service, &mut notes);
    if flags.is_true("force-new-cluster") == Some(true) {
        notes.push(
            "etcd runs with --force-new-cluster, so each start removes all other members: take the \
             flag out of its manifest before you add any"
                .to_owned(),
        );
    }
    urls::note_dropped_urls(&flags, &mut notes);
    let mut extra_args = extra_args(pod, container, &flags, &mut notes);
    if let Some(version) = version.as_ref().filter(|_| hints.is_service) {
        // etcd ignores variables and keys that it does not know.
        extra_args.retain(|it| is_etcd_flag(version, &it.name));
    }
    let other_host = |flag| urls::other_host(urls::urls(&flags, flag).iter(), own.address);
    Ok(EtcdPodFacts {
        extra_args,
        client_host: other_host("advertise-client-urls"),
        peer_host: other_host("initial-advertise-peer-urls"),
        client_tls: urls::has_tls(&flags, "advertise-client-urls", hints.is_service),
        peer_tls: urls::has_tls(&flags, "initial-advertise-peer-urls", hints.is_service),
        version,
        data_dir,
        client_port: urls::port(&flags, "advertise-client-urls"),
        peer_port: urls::port(&flags, "initial-advertise-peer-urls"),
        metrics_port: urls::metrics_port(&flags),
        cluster_token: flags.value("initial-cluster-token").map(str::to_owned),
        quota: number("quota-backend-bytes").filter(|quota| *quota > 0),
        snapshot_count: number("snapshot-count").filter(|count| *count > 0),
        cert_file: file("cert-file"),
        peer_cert_file: file("peer-cert-file"),
        trusted_ca: file("trusted-ca-file").or_else(|| file("peer-trusted-ca-file")),
        names: urls::names(&flags),
        name: own.name,
        etcd_name: own.etcd_name,
        address: own.address,
        extra_addresses: own.extra_addresses,
        image,
        before,
        after,
        notes,
    })
}

/// Ensures that the manifest shows the flags that etcd runs with.
fn ensure_flags_visible(flags: &Flags<'_>, image: Option<&str>) -> Result<(), Undetermined> {
    let known = image.and_then(EtcdVersion::from_image);
    let version = known.map_or_else(|| "3.5.24".to_owned(), |version| version.to_string());
    let by_flags = format!(
        "describe the cluster by flags alone: {}",
        SetupRequest::InitFromFlags {
            etcd_version: Some(version)
        }
    );
    if flags.in_shell() {
        let what = "a shell script starts etcd, so its flags can't be determined";
        let fix = "make etcd the container's command and its flags the args";
        return Err(Undetermined::new(what, fix).or(format!("or {by_flags}")));
    }
    if flags.get("config-file").is_some() {
        let what = "etcd takes its settings from --config-file and ignores its flags";
        return Err(Undetermined::new(what, by_flags));
    }
    Ok(())
}

/// Returns the etcd release. The operator's override takes precedence, unless the image tag names
/// an unsupported release.
fn version(
    image: Option<&str>,
    hints: &HostHints<'_>,
) -> Result<Option<EtcdVersion>, Undetermined> {
    let tagged = image.and_then(tagged_release);
    let overrides = hints
        .overrides
        .and_then(|overrides| overrides.version.clone());
    let known = image.and_then(EtcdVersion::from_image);
    match tagged {
        Some(release) if known.is_none() => {
            let supported = EtcdVersion::SUPPORTED_RANGE;
            let what = format!("etcd {release} runs here; etcdha manages etcd {supported}");
            let fix = "upgrade etcd first, one minor release at a time up to 3.4; kubeadm brings 3.4 \
                       with Kubernetes 1.17";
            Err(Undetermined::new(what, fix))
        }
        _ => match overrides.or(known).or_else(|| hints.version.clone()) {
            Some(version) => Ok(Some(version)),
            None => {
                let what = if hints.is_service {
                    "its program can't be asked for its release, or is older than etcd 3.4"
                        .to_owned()
                } else {
                    format!(
                        "the image {} does not name a release of etcd",
                        image.unwrap_or("none")
                    )
                };
                let fix =
                    "name the release that runs (etcd --version shows it): --etcd-version 3.5.24";
                Err(Undetermined::new(what, fix))
            }
        },
    }
}

/// Another member of the same cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Neighbour {
    pub(super) name: NodeName,
    /// Its etcd member name, if that differs from its node name.
    pub(super) etcd_name: Option<String>,
    pub(super) address: IpAddr,
    pub(super) peer_host: Option<Host>,
}

type Members = Vec<Neighbour>;

/// Returns the other members, split at this one's position: their order determines cfssl's file
/// names.
fn others(
    flags: &Flags<'_>,
    own: &Identity,
    hints: &HostHints<'_>,
    notes: &mut Vec<String>,
) -> (Members, Members) {
    let nothing = Overrides::default();
    let overrides = hints.overrides.unwrap_or(&nothing);
    let (mut before, mut after) = (Members::new(), Members::new());
    let mut passed = false;
    let mut seen: Vec<&str> = Vec::new();
    for entry in flags.list("initial-cluster") {
        let Some((name, url)) = entry.split_once('=') else {
            continue;
        };
        if is_own_entry(flags, own, name, url) {
            passed = true;
            continue;
        }
        if seen.contains(&name) {
            continue;
        }
        seen.push(name);
        let list = if passed { &mut after } else { &mut before };
        let address = urls::in_initial_cluster(url);
        let node = node_of(name, address.as_slice(), overrides, notes).ok();
        let address =
            address.or_else(|| overrides.addresses(Some(node.as_ref()?)).first().copied());
        let url = url.parse::<EtcdUrl>().ok();
        let address = address.or_else(|| resolve(hints.host?, &url.as_ref()?.host).ok()?);
        match (node, address) {
            (Some(node), Some(address)) => list.push(Neighbour {
                etcd_name: other_name(Some(name), &node),
                name: node,
                address,
                peer_host: urls::other_host(url.iter(), address),
            }),
            _ => notes.push(format!(
                "--initial-cluster names {entry}, which has no address: add that member yourself"
            )),
        }
    }
    (before, after)
}

fn note_insecure_flags(flags: &Flags<'_>, is_service: bool, notes: &mut Vec<String>) {
    for (flag, prefix) in [
        ("advertise-client-urls", ""),
        ("initial-advertise-peer-urls", "peer-"),
    ] {
        if !urls::has_tls(flags, flag, is_service) {
            notes.push(format!(
                "--{flag} is http: whoever reaches the port can connect, and nothing is \
                 encrypted; {} ends that",
                WorkflowRequest::EnableTls { close_plain: false }
            ));
            continue;
        }
        if urls::urls(flags, flag)
            .iter()
            .any(|url| url.scheme == Scheme::Http)
        {
            notes.push(format!("--{flag} is http: the cluster file has TLS there"));
        }
        let has_files = flags.value(&format!("{prefix}cert-file")).is_some();
        if !has_files && flags.is_true(&format!("{prefix}auto-tls")) == Some(true) {
            notes.push(format!(
                "etcd makes its own certificates (--{prefix}auto-tls), which etcdha does not \
                 support: see docs/reference/hosts.md#other-installers"
            ));
            continue;
        }
        let flag = format!("{prefix}client-cert-auth");
        let is_open = flags.is_true(&flag) == Some(false);
        if is_open && !is_service {
            notes.push(format!(
                "--{flag} is off here: whoever reaches the port can connect; etcdha switches it on"
            ));
        } else if is_open && flags.get(&format!("{prefix}trusted-ca-file")).is_none() {
            notes.push(format!(
                "--{flag} is off here: whoever reaches the port can connect"
            ));
        }
    }
}

/// Returns the flags that no other field of the cluster file covers. Files are given as host paths,
/// because a new manifest mounts them at those paths.
fn extra_args(
    pod: &StaticPod,
    container: &Container,
    flags: &Flags<'_>,
    notes: &mut Vec<String>,
) -> Vec<ExtraArg> {
    let mut extra = Vec::new();
    for flag in flags.iter() {
        let name = flag.name.as_str();
        if name == "listen-metrics-urls" {
            extra.extend(urls::metrics_arg(flags, notes));
            continue;
        }
        // No new member may get the first, and the notes about storage report the second.
        let is_left_out = ["force-new-cluster", "wal-dir"].contains(&name);
        if is_left_out || is_derived_flag(name) && !urls::listens_everywhere(flags, name) {
            continue;
        }
        let Some(value) = &flag.value else {
            notes.push(format!(
                "--{name}: its value is not in the manifest, so it is left out"
            ));
            continue;
        };
        if !is_default_flag(name, value) {
            extra.push(ExtraArg {
                name: name.to_owned(),
                value: if names_a_file(name) {
                    host_path(pod, container, value)
                } else {
                    value.clone()
                },
            });
        }
    }
    extra
}

#[cfg(test)]
mod tests {
    use super::*;

    fn facts(manifest: &str) -> Result<EtcdPodFacts, Undetermined> {
        facts_with(manifest, &HostHints::default())
    }

    fn facts_with(manifest: &str, hints: &HostHints<'_>) -> Result<EtcdPodFacts, Undetermined> {
        read(&StaticPod::parse(manifest.as_bytes()).unwrap(), hints)
    }

    fn pod(flags: &str) -> String {
        format!(
            "apiVersion: v1\nkind: Pod\nmetadata: {{name: etcd}}\nspec:\n  containers:\n  - name: \
             etcd\n    image: registry.k8s.io/etcd:3.5.16-0\n    command: [etcd, --name=m1, {flags}]\n"
        )
    }

    #[test]
    fn ipv6_and_dual_stack_members_keep_both_addresses() {
        let manifest = include_str!("../../../../tests/data/manifests/etcd-ipv6.json");
        let facts = facts(manifest).unwrap();
        assert!(facts.address.is_ipv6(), "{facts:?}");
        let both = pod("'--initial-advertise-peer-urls=https://[fd00::1]:2380', \
             '--listen-client-urls=https://[::1]:2379,https://[fd00::1]:2379,https://10.0.0.1:2379'");
        let facts = self::facts(&both).unwrap();
        assert_eq!(facts.address.to_string(), "fd00::1");
        assert_eq!(
            facts.extra_addresses,
            ["10.0.0.1".parse::<IpAddr>().unwrap()]
        );
    }

    #[test]
    fn flags_of_the_operator_s_own_survive_and_usual_ones_do_not() {
        let flags = "'--advertise-client-urls=https://10.0.0.1:12379', --heartbeat-interval=200, \
                     --listen-metrics-urls=http://0.0.0.0:2381, --experimental-initial-corrupt-check=true, \
                     --snapshot-count=5000, --auto-compaction-retention=$(KEEP)";
        let facts = facts(&pod(flags)).unwrap();
        let extra: Vec<_> = facts
            .extra_args
            .iter()
            .map(|arg| format!("{}={}", arg.name, arg.value))
            .collect();
        assert_eq!(
            extra,
            [
                "heartbeat-interval=200",
                "listen-metrics-urls=http://0.0.0.0:2381",
                "auto-compaction-retention=$(KEEP)"
            ]
        );
        assert_eq!(
            (facts.client_port, facts.metrics_port),
            (Some(12379), Some(2381))
        );
        assert_eq!(facts.snapshot_count, Some(5000));
    }

    #[test]
    fn what_the_manifest_leaves_open_is_filled_in() {
        let overrides = Overrides {
            members: vec![("n1".parse().unwrap(), vec!["10.0.0.1".parse().unwrap()])],
            ..Overrides::default()
        };
        let hints = HostHints {
            overrides: Some(&overrides),
            ..HostHints::default()
        };
        let urls = "'--advertise-client-urls=https://10.0.0.1:2379'";
        let unnamed = pod(urls).replace("--name=m1, ", "");
        assert_eq!(facts(&unnamed).unwrap().name.as_str(), "default");
        let named = facts_with(&unnamed, &hints).unwrap();
        assert_eq!(named.name.as_str(), "n1");
        assert!(!named.notes.iter().any(|note| note.contains("--name")));
        let odd = pod(urls).replace("--name=m1", "--name=ETCD_1");
        assert_eq!(facts(&odd).unwrap().name.as_str(), "etcd-1");
        assert_eq!(facts_with(&odd, &hints).unwrap().name.as_str(), "n1");
        let dns = pod("'--advertise-client-urls=https://a.example.com:2379'").replace("m1", "n1");
        assert_eq!(
            facts_with(&dns, &hints).unwrap().address.to_string(),
            "10.0.0.1"
        );
    }

    #[test]
    fn the_data_directory_is_the_host_s() {
        let mounted = |mount: &str, host: &str| {
            let text = pod("--data-dir=/var/lib/etcd/x, --listen-client-urls=http://10.0.0.1:2379");
            format!(
                "{text}    volumeMounts: [{{name: d, mountPath: {mount}}}]\n  volumes: [{{name: d, \
                 hostPath: {{path: {host}}}}}]\n"
            )
        };
        let restored = facts(&mounted("/var/lib/etcd", "/srv/restored")).unwrap();
        assert_eq!(restored.data_dir, Some(PathBuf::from("/srv/restored/x")));
        let lost = facts(&mounted("/data", "/data")).unwrap();
        let warned = |note: &String| note.contains("lost with the container");
        assert!(lost.notes.iter().any(warned), "{:?}", lost.notes);
    }

    #[test]
    fn an_unidentifiable_member_is_an_error() {
        for (manifest, why) in [
            (pod("--data-dir=/d"), "its URLs name no address"),
            (
                pod("").replace("[etcd, --name=m1, ]", "[sh, -c, ./run.sh]"),
                "a shell script starts etcd, so its flags can't be determined",
            ),
            (
                pod("--config-file=/c"),
                "etcd takes its settings from --config-file and ignores its flags",
            ),
            (
                pod("").replace("[etcd,", "[backup,"),
                "no container runs etcd",
            ),
            (
                pod("").replace("3.5.16", "3.3.15"),
                "etcd 3.3.15 runs here; etcdha manages etcd 3.4 to 3.7",
            ),
        ] {
            assert_eq!(facts(&manifest).unwrap_err().what, why, "{manifest}");
        }
    }

    #[test]
    fn a_newer_release_is_read() {
        for (release, is_noted) in [("3.7.1", false), ("3.8.0", true)] {
            let manifest = pod("'--advertise-client-urls=https://10.0.0.1:2379'");
            let facts = facts(&manifest.replace("3.5.16", release)).unwrap();
            assert_eq!(facts.version.unwrap().to_string(), release);
            let noted = facts.notes.iter().any(|note| note.contains("is newer"));
            assert_eq!(noted, is_noted, "{:?}", facts.notes);
        }
    }
}
