//! Finds the kube-apiservers of a cluster file: their manifests and addresses, and which etcd they
//! use.

use std::net::IpAddr;
use std::path::Path;

use etcdha_clients::apiserver::RunningApiserver;
use etcdha_host::files::FileError;
use etcdha_host::node::Node;
use etcdha_inventory::MANIFEST_DIR;
use etcdha_inventory::apiserver_manifest::{
    ApiserverManifest, ApiserverSettings, FileProblem, FoundManifest, read_manifest,
};
use etcdha_manifest::flags::Program;
use etcdha_manifest::pod::{PathInPod, StaticPod, VolumeSource};
use etcdha_model::kubernetes::{EtcdFlags, ProcessIdentity};
use etcdha_model::{ClientUrl, ClusterSpec, MemberSpec, NodeName, Role};
use etcdha_planner::member_files::MANIFEST_MODE;

use crate::Cluster;
use crate::hosts::files::NOT_UTF8;
use crate::hosts::identity;

/// The nodes that run an apiserver, in the file's order.
pub fn control_plane(spec: &ClusterSpec) -> impl Iterator<Item = &MemberSpec> {
    let members = spec.members.iter();
    members.filter(|member| member.roles.contains(&Role::ControlPlane))
}

/// Returns the reachable nodes whose apiservers connect to etcd at one of these URLs.
///
/// # Errors
/// If a manifest can't be read.
pub(crate) fn apiservers_using(
    spec: &Cluster,
    urls: &[ClientUrl],
) -> Result<Vec<NodeName>, FileError> {
    apiservers_where(spec, |used| used.iter().any(|url| urls.contains(url)))
}

/// Returns the reachable nodes whose apiservers' etcd URLs meet a condition.
pub(crate) fn apiservers_where(
    spec: &Cluster,
    condition: impl Fn(&[ClientUrl]) -> bool,
) -> Result<Vec<NodeName>, FileError> {
    let mut names = Vec::new();
    for node in identity::reachable(spec, control_plane(spec)) {
        if let Some(member) = spec.member(&node.name)
            && let FoundManifest::One(manifest) = find_manifest(&node, member, spec)?
            && condition(&manifest.settings.etcd.dial)
        {
            names.push(node.name);
        }
    }
    Ok(names)
}

/// Looks for the apiserver's manifest. The kubelet reads every file there, whatever its name.
///
/// # Errors
/// If the directory or a file can't be read.
pub(crate) fn find_manifest(
    node: &Node,
    member: &MemberSpec,
    spec: &ClusterSpec,
) -> Result<FoundManifest, FileError> {
    find_manifest_in(Path::new(MANIFEST_DIR), node, member, spec)
}

/// As [`find_manifest`], in another directory of the node.
///
/// # Errors
/// As [`find_manifest`].
pub(crate) fn find_manifest_in(
    directory: &Path,
    node: &Node,
    member: &MemberSpec,
    spec: &ClusterSpec,
) -> Result<FoundManifest, FileError> {
    let mut found = Vec::new();
    for name in node.manifests(directory)? {
        let path = directory.join(&name);
        let bytes = node.read(&path)?.unwrap_or_default();
        // After a lossy conversion, different bytes would be written back.
        let Ok(text) = String::from_utf8(bytes) else {
            if name.contains("apiserver") {
                return Ok(FoundManifest::Unreadable(path, NOT_UTF8.to_owned()));
            }
            continue;
        };
        match read_manifest(&text, member) {
            Ok(Some(settings)) => found.push(ApiserverManifest {
                mode: node.mode(&path)?.unwrap_or(MANIFEST_MODE),
                path,
                text,
                settings,
            }),
            Ok(None) => {}
            Err(why) if name.contains("apiserver") => {
                return Ok(FoundManifest::Unreadable(path, why));
            }
            Err(_) => {}
        }
    }
    Ok(match found.len() {
        0 => FoundManifest::None,
        1 => check_owner(found.remove(0), member, spec),
        _ => FoundManifest::Several(found.into_iter().map(|manifest| manifest.path).collect()),
    })
}

/// Checks that the manifest belongs to this node: members without `ssh:` or `root:` share the host
/// that etcdha runs on.
fn check_owner(
    manifest: ApiserverManifest,
    member: &MemberSpec,
    spec: &ClusterSpec,
) -> FoundManifest {
    let advertised = manifest.settings.process.advertise_address.clone();
    let is_foreign = match &advertised {
        Some(address) => address
            .parse::<IpAddr>()
            .is_ok_and(|address| !member.addresses().any(|own_address| own_address == address)),
        None => {
            let mut others = control_plane(spec).filter(|other| other.name != member.name);
            others.any(|other| other.root() == member.root() && other.ssh == member.ssh)
        }
    };
    if is_foreign {
        FoundManifest::OtherNode(manifest.path, advertised.unwrap_or_default())
    } else {
        FoundManifest::One(Box::new(manifest))
    }
}

/// Checks that the manifest's etcd TLS files are readable inside the pod.
pub(crate) fn file_problems(
    node: &Node,
    text: &str,
    settings: &ApiserverSettings,
) -> Vec<(String, FileProblem)> {
    let outside = settings.outside.iter();
    let mut problems: Vec<_> = outside
        .map(|(flag, path)| (format!("--{flag}={path}"), FileProblem::NotHostMounted))
        .collect();
    let Ok(pod) = StaticPod::parse(text.as_bytes()) else {
        return problems;
    };
    let files = [
        ("etcd-cafile", &settings.etcd.flags.ca_file),
        ("etcd-certfile", &settings.etcd.flags.cert_file),
        ("etcd-keyfile", &settings.etcd.flags.key_file),
    ];
    for (flag, file) in files {
        let Some(file) = file else { continue };
        if let Some(problem) = file_problem(node, &pod, file) {
            problems.push((format!("--{flag}={file}"), problem));
        }
    }
    problems
}

fn file_problem(node: &Node, pod: &StaticPod, file: &str) -> Option<FileProblem> {
    let container = Program::Apiserver.container(pod)?;
    let PathInPod::Host { path, volume, .. } = pod.locate(container, file) else {
        // Already reported as `Outside`.
        return None;
    };
    let resolved = match node.follow(Path::new(&path)) {
        Ok(resolved) => resolved,
        Err(error) => return Some(FileProblem::Unreadable(error.to_string())),
    };
    match node.read(&resolved) {
        Ok(Some(_)) => {}
        Ok(None) => return Some(FileProblem::Missing),
        Err(error) => return Some(FileProblem::Unreadable(error.to_string())),
    }
    let VolumeSource::HostPath { path: mounted, .. } = &volume.source else {
        return None;
    };
    // Inside the pod, a symlink resolves against the pod's mounts.
    let is_within_mount = match node.follow(Path::new(&mounted.value)) {
        Ok(mounted) => resolved.starts_with(mounted),
        Err(error) => return Some(FileProblem::Unreadable(error.to_string())),
    };
    let resolved_text = resolved.to_string_lossy();
    let elsewhere = pod.locate(container, &resolved_text);
    let is_mounted = matches!(elsewhere, PathInPod::Host { path, .. } if path == resolved_text);
    (!is_within_mount && !is_mounted).then_some(FileProblem::LinkOutsideMount(resolved))
}

/// Returns the etcd flags of the apiserver process, if one is visible. Picks the newest of several:
/// a terminating one may serve its open watches for half a minute.
pub(crate) fn running_flags(
    node: &Node,
    process: &ProcessIdentity,
) -> Result<Option<EtcdFlags>, FileError> {
    let processes = node.processes("kube-apiserver")?;
    let running = processes.iter().filter_map(|found| {
        let running = RunningApiserver::of(found.pid, &found.argv)?;
        (running.identity == *process).then_some((found.started, running))
    });
    let youngest = running.max_by_key(|(started, _)| *started);
    Ok(youngest.map(|(_, running)| running.etcd))
}
