//! Renders the desired manifest. Pure, except for a callback that checks whether files exist.

use std::path::Path;

use etcdha_inventory::apiserver_manifest::ApiserverManifest;
use etcdha_inventory::matching::MatchBy;
use etcdha_manifest::apiserver::{EtcdEndpoints, repoint};
use etcdha_manifest::node_address::with_node_address;
use etcdha_model::etcd::ClusterView;
use etcdha_model::{ClientUrl, ClusterSpec, MemberSpec, Refusal, RefusalId, advice};
use etcdha_pki::CertificateKind;

use crate::Planning;
use crate::member_files::{ca_in, pair_in};
use crate::request::{Query, RepointRequest, ServerSelection, WorkflowRequest};

/// Returns the node's manifest, edited to use the requested etcd servers and the TLS `files`.
///
/// # Errors
/// A [`Refusal`] if the selection yields no servers, or the text can't be edited.
pub fn text(
    request: &Planning<RepointRequest>,
    member: &MemberSpec,
    current: &ApiserverManifest,
    view: Option<&ClusterView>,
    files: Files,
) -> Result<String, Refusal> {
    let servers = servers(request, member, view)?;
    let [ca_file, cert_file, key_file] = files;
    let endpoints = EtcdEndpoints {
        servers,
        ca_file,
        cert_file,
        key_file,
    };
    let text = repoint(&current.text, &endpoints).and_then(|text| {
        if request.moved.as_ref() == Some(&member.name) {
            with_node_address(&text, member.address)
        } else {
            Ok(text)
        }
    });
    text.map_err(|error| {
        let what = format!(
            "{} on {} can't be edited: {}:{error}",
            current.path.display(),
            member.name,
            current.path.display()
        );
        let fix =
            "write that part as plain YAML, or change the flags there by hand and run it again";
        Refusal::new(RefusalId::ManifestNotEditable, what, fix)
    })
}

fn servers(
    request: &Planning<RepointRequest>,
    member: &MemberSpec,
    view: Option<&ClusterView>,
) -> Result<Vec<ClientUrl>, Refusal> {
    let spec = &request.spec;
    let own = spec.client_url(member);
    let mut servers: Vec<ClientUrl> = match view {
        Some(view) => voters(request, view)
            .map(|voter| spec.client_url(voter))
            .collect(),
        None => Vec::new(),
    };
    let name = &member.name;
    match &request.selection {
        ServerSelection::Urls(urls) => return Ok(urls.clone()),
        ServerSelection::All | ServerSelection::Previous => {}
        ServerSelection::LocalFirst => servers.sort_by_key(|url| *url != own),
        ServerSelection::Local => {
            servers.retain(|url| *url == own);
            if servers.is_empty() {
                let what = format!("no voting member of etcd that stays runs on {name}");
                let fix = "use all members: --servers all";
                return Err(Refusal::new(RefusalId::NoEtcdServers, what, fix));
            }
        }
    }
    if servers.is_empty() {
        Err(no_voters_refusal(spec))
    } else {
        Ok(servers)
    }
}

fn no_voters_refusal(spec: &ClusterSpec) -> Refusal {
    let id = RefusalId::NoEtcdServers;
    match spec.leaving_members().next() {
        None => Refusal::new(
            id,
            "no member of the cluster file is a voting member of the running cluster",
            advice!(
                "correct the addresses in the cluster file: {} shows the current ones",
                Query::ListMembers
            ),
        ),
        Some(_) => {
            let topology = spec.topology.as_str();
            let what = format!("no {topology} member of the cluster file votes yet");
            Refusal::new(
                id,
                what,
                advice!("add them in the same plan: {}", WorkflowRequest::MoveEtcd),
            )
        }
    }
}

/// Returns the cluster file's members that stay and vote in the running cluster, in file order.
fn voters<'a>(
    request: &'a Planning<RepointRequest>,
    view: &'a ClusterView,
) -> impl Iterator<Item = &'a MemberSpec> {
    let spec = &request.spec;
    spec.staying_members()
        .filter(|member| request.joining.contains(&member.name) || votes(spec, view, member))
}

/// True if the member votes.
pub fn votes(spec: &ClusterSpec, view: &ClusterView, member: &MemberSpec) -> bool {
    MatchBy::PeerOrClientUrl
        .find(spec, member, view.voters())
        .is_some()
}

/// CA, certificate and key.
pub type Files = [String; 3];

/// Lists candidate sets of TLS files, best first: those in the manifest, to change as little as
/// possible, then those of the cluster file. Files that the operator names override both. `has`
/// reports whether the node has a file.
pub fn candidates(
    request: &Planning<RepointRequest>,
    member: &MemberSpec,
    current: &ApiserverManifest,
    has: &dyn Fn(&Path) -> bool,
) -> Vec<Files> {
    let spec = &request.spec;
    let kind = CertificateKind::ApiserverEtcdClient;
    let pair = pair_in(&spec.pki.host_dir, spec, member, kind);
    let declared = [ca_in(&spec.pki.host_dir, spec), pair.cert, pair.key];
    let declared = declared.map(|path| path.to_string_lossy().into_owned());
    let flags = current.settings.etcd.flags.clone();
    let mut sets = Vec::new();
    if let (Some(ca), Some(cert), Some(key)) = (flags.ca_file, flags.cert_file, flags.key_file) {
        sets.push([ca, cert, key]);
    }
    if sets.is_empty() || declared.iter().all(|path| has(Path::new(path))) {
        sets.push(declared);
    }
    let overrides = &request.files;
    let overrides = [
        &overrides.ca_file,
        &overrides.cert_file,
        &overrides.key_file,
    ];
    for set in &mut sets {
        for (file, options) in set.iter_mut().zip(overrides) {
            if let Some(options) = options {
                *file = options.to_string_lossy().into_owned();
            }
        }
    }
    sets.dedup();
    sets
}
