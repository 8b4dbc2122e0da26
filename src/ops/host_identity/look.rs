//! What a machine tells about itself. What can't be read tells nothing; nothing is changed.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use crate::dataplane::RouteOwner;
use crate::dataplane::route::Routes;
use crate::manifest::flags::{Flags, Program};
use crate::manifest::pod::StaticPod;
use crate::model::{ClusterSpec, MemberSpec, PkiLayout};
use crate::node::LocalNode;
use crate::ops::node_files::{MANIFEST_DIR, local_node, pair_in};
use crate::pki::{CertificateKind, inspect};
use crate::sys::machine;

use super::RootId;
use super::claims::{Claim, Source};
use super::judge::Seen;

/// Looks at the machine that would be taken for the member.
pub(super) fn look(spec: &ClusterSpec, member: &MemberSpec) -> Seen {
    let node = local_node(member);
    let is_here = RootId::of(&node.root) == RootId::of(Path::new("/"));
    let mut claims = pods(&node);
    claims.extend(service(&node, spec));
    claims.extend(data(&node, spec));
    claims.extend(certificates(&node, spec, member));
    Seen {
        is_here,
        host_name: match is_here {
            true => Some(machine::name()).filter(|name| !name.is_empty()),
            false => host_name(&node),
        },
        addresses: match is_here {
            true => on_links(spec),
            false => Vec::new(),
        },
        claims,
        root: node.root,
    }
}

/// The first line of hostname(5) that is no comment.
fn host_name(node: &LocalNode) -> Option<String> {
    let bytes = node.read(Path::new("/etc/hostname")).ok()??;
    let text = String::from_utf8_lossy(&bytes);
    let mut lines = text.lines().map(str::trim);
    let name = lines.find(|line| !line.is_empty() && !line.starts_with('#'))?;
    Some(name.to_owned())
}

/// Those of the members' addresses that links of this machine have.
pub(super) fn on_links(spec: &ClusterSpec) -> Vec<IpAddr> {
    let all: BTreeSet<IpAddr> = spec
        .members
        .iter()
        .flat_map(MemberSpec::addresses)
        .collect();
    let found = Routes::open().and_then(|mut routes| routes.local(&all));
    let found = found.unwrap_or_default().into_iter();
    found
        .filter(|(address, route)| {
            all.contains(address) && matches!(route.owner, RouteOwner::Address(_))
        })
        .map(|(address, _)| address)
        .collect()
}

/// The static pods of etcd and of the apiserver, whatever their files are called.
fn pods(node: &LocalNode) -> Vec<Claim> {
    let directory = Path::new(MANIFEST_DIR);
    let names = node.manifests(directory).unwrap_or_default();
    names
        .iter()
        .filter_map(|name| {
            let path = directory.join(name);
            let pod = StaticPod::parse(&node.read(&path).ok()??).ok()?;
            pod_claim(&pod, path)
        })
        .collect()
}

fn pod_claim(pod: &StaticPod, path: PathBuf) -> Option<Claim> {
    if let Some(container) = Program::Etcd.container(pod) {
        let flags = Flags::of(container, Program::Etcd.dialect());
        let mut urls = flags.list("initial-advertise-peer-urls");
        urls.extend(flags.list("advertise-client-urls"));
        let name = flags.value("name");
        return Some(Claim::of_member(Source::Starter, path, name, urls));
    }
    let container = Program::Apiserver.container(pod)?;
    let flags = Flags::of(container, Program::Apiserver.dialect());
    let address = flags.value("advertise-address")?.parse().ok();
    Some(Claim::new(Source::Apiserver, path, [], address))
}

/// What systemd starts etcd with: words of the unit, or variables.
fn service(node: &LocalNode, spec: &ClusterSpec) -> Vec<Claim> {
    let service = &spec.etcd.service;
    let paths = [&service.environment_file, &service.unit].into_iter();
    paths
        .filter_map(|path| {
            let bytes = node.read(path).ok()??;
            service_claim(&String::from_utf8_lossy(&bytes), path)
        })
        .collect()
}

pub(super) fn service_claim(text: &str, path: &Path) -> Option<Claim> {
    let name = said(text, "name");
    let urls = ["initial-advertise-peer-urls", "advertise-client-urls"];
    let urls: Vec<_> = urls.iter().filter_map(|flag| said(text, flag)).collect();
    if name.is_none() && urls.is_empty() {
        return None;
    }
    let urls = urls.iter().flat_map(|list| list.split(','));
    Some(Claim::of_member(
        Source::Starter,
        path.to_owned(),
        name.as_deref(),
        urls,
    ))
}

/// The value of a flag of etcd in a unit or an environment file: `--name m1`, `--name=m1`, `ETCD_NAME=m1`.
fn said(text: &str, flag: &str) -> Option<String> {
    let long = format!("--{flag}");
    let variable = format!("ETCD_{}", flag.replace('-', "_").to_uppercase());
    let is_quote = |c: char| c == '"' || c == '\'';
    let lines = text.lines().map(str::trim);
    let lines = lines.filter(|line| !line.starts_with(['#', ';']));
    let mut words = lines.flat_map(str::split_whitespace).peekable();
    let mut found = None;
    while let Some(word) = words.next() {
        let word = word
            .trim_start_matches("Environment=")
            .trim_matches(is_quote);
        let value = match word.split_once('=') {
            Some((key, value)) if key == long || key == variable => Some(value.to_owned()),
            None if word == long => words.peek().map(|&value| value.to_owned()),
            _ => None,
        };
        found = value.or(found);
    }
    found.map(|value| value.trim_matches(is_quote).to_owned())
}

fn data(node: &LocalNode, spec: &ClusterSpec) -> Option<Claim> {
    let path = &spec.etcd.data_dir;
    let owner = node.data_owner(path)?;
    let urls = owner.peer_urls.iter().chain(&owner.client_urls);
    Some(Claim::of_member(
        Source::Data,
        path.clone(),
        Some(&owner.name),
        urls.map(String::as_str),
    ))
}

/// The certificates that the host's servers show.
fn certificates(node: &LocalNode, spec: &ClusterSpec, member: &MemberSpec) -> Vec<Claim> {
    let directory = &spec.pki.host_dir;
    let kinds = [CertificateKind::Server, CertificateKind::Peer].into_iter();
    let mut paths: Vec<_> = kinds
        .map(|kind| pair_in(directory, spec, member, kind).cert)
        .collect();
    if spec.pki.layout == PkiLayout::Kubeadm {
        paths.push(directory.join("apiserver.crt"));
    }
    paths
        .into_iter()
        .filter_map(|path| {
            let bytes = node.read(&path).ok()??;
            let names = inspect::first_certificate(&bytes).ok()?.extensions.names;
            Some(Claim::new(Source::Certificate, path, names.dns, names.ip))
        })
        .collect()
}
