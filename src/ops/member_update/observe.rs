//! What `member update` looks at. Changes nothing.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::path::Path;

use jiff::Timestamp;

use crate::cluster::{self, ClusterAccess, ClusterView, MemberView};
use crate::manifest::{AddressError, EtcdAddresses, readdress, readdress_environment, silenced};
use crate::model::{ClientUrl, ClusterSpec, Host, MemberSpec, NodeName, PeerUrl};
use crate::ops::ObserveError;
use crate::ops::apiserver_nodes::users_of;
use crate::ops::apiserver_repoint::{self, FileWish, RepointRequest, Wish, unproven_first};
use crate::ops::host_certificates::{PairState, Standard, judge};
use crate::ops::host_identity;
use crate::ops::issuing::load_templates;
use crate::ops::kubernetes_view::KubernetesView;
use crate::ops::member_ca::{signer, trusted};
use crate::ops::member_files::MemberFiles;
use crate::ops::node_files::{kinds_for, local_node, pair_in};
use crate::pki::{CertificateAuthority, CertificateKind, Strictness, TemplateSet};
use crate::plan::{FileExpectation, LeafIssue, WriteFile};
use crate::sys::files::FileError;
use crate::sys::look;
use crate::sys::tcp::{self, TcpAnswer};

use super::{MemberUpdateRequest, kubeadm_node};

/// What was found.
#[derive(Debug)]
pub struct Looked {
    /// The facts.
    pub observed: Observed,
    /// The CA, where its key can be used.
    pub authority: Option<CertificateAuthority>,
    /// How to reach the cluster, before and after.
    pub access: ClusterAccess,
}

/// What the plan is made of.
#[derive(Clone, Debug)]
pub struct Observed {
    /// The cluster.
    pub view: ClusterView,
    /// The member as it is listed.
    pub listed: Option<MemberView>,
    /// What it is to run with; or why that can't be changed.
    pub restart: Result<Restart, String>,
    /// Why no host seems to have its address.
    pub address_is_silent: Option<String>,
    /// Its certificates.
    pub certificates: Vec<(CertificateKind, PairState)>,
    /// The certificate that the node's apiserver needs.
    pub apiserver_certificate: Option<LeafIssue>,
    /// Templates for new ones.
    pub templates: TemplateSet,
    /// Why no certificate can be issued.
    pub no_ca: Option<String>,
    /// The node whose copy of the CA signs, where the named one is out of reach.
    pub ca_lender: Option<NodeName>,
    /// Nodes whose apiservers use an address that falls silent.
    pub stranded: Vec<NodeName>,
    /// The apiservers that use a former address, and what they are to use.
    pub apiservers: Option<(RepointRequest, apiserver_repoint::Observed)>,
    /// What Kubernetes knows.
    pub kubernetes: KubernetesView,
}

/// What a member is to run with.
#[derive(Clone, Debug)]
pub struct Restart {
    /// Its manifest or environment file, which may be as it is.
    pub file: WriteFile,
    /// Where it serves no clients afterwards.
    pub silenced: Vec<ClientUrl>,
    /// Its unit, and whether etcdha may restart that.
    pub unit: Option<(String, bool)>,
}

/// Looks at the cluster, the member's host, and at who uses the member.
///
/// # Errors
/// [`ObserveError`].
pub async fn observe(
    request: &MemberUpdateRequest,
    member: &MemberSpec,
    access: &ClusterAccess,
) -> Result<Looked, ObserveError> {
    let spec = &request.spec;
    // A single member answers only where it was.
    let known = [access.endpoints.clone(), former_urls(spec, member)].concat();
    let view = cluster::observe_settled(&access.with_endpoints(known)).await?;
    host_identity::demand_running(spec, [member])?;
    let node = local_node(member);
    let trusted = trusted(access);
    let standard = Standard {
        spec,
        trusted: &trusted,
        now: Timestamp::now(),
        warn_days: 0,
    };
    let mut certificates = Vec::new();
    for kind in kinds_for(member) {
        let paths = pair_in(&spec.pki.host_dir, spec, member, kind);
        certificates.push((kind, judge(standard, &node, member, kind, &paths)?));
    }
    let passphrase = request.passphrase.as_deref().map(String::as_str);
    let signer = signer(spec, passphrase, &trusted);
    let restart = restart(request, member)?;
    let stranded = match &restart {
        Ok(restart) if !restart.silenced.is_empty() => users_of(spec, &restart.silenced)?,
        _ => Vec::new(),
    };
    let address_is_silent =
        match tcp::probe(member.address, spec.etcd.client_port, access.timeout).await {
            TcpAnswer::Silent(why) => Some(why),
            TcpAnswer::Open | TcpAnswer::Refused => None,
        };
    let listed = listed(request, member, &view);
    let moves_along = kubeadm_node::moves_along(request, member, listed.as_ref())?;
    let apiserver_certificate = match moves_along {
        true => kubeadm_node::certificate(&spec.pki.host_dir, member)?,
        false => None,
    };
    let mut endpoints = view.live_endpoints();
    endpoints.push(spec.client_url(member));
    endpoints.dedup();
    Ok(Looked {
        observed: Observed {
            listed,
            apiserver_certificate,
            restart,
            address_is_silent,
            stranded,
            certificates,
            templates: load_templates(&spec.pki, Strictness::Lenient)?.value,
            no_ca: signer.as_ref().err().cloned(),
            ca_lender: signer.as_ref().ok().and_then(|it| it.lender.clone()),
            apiservers: apiservers(
                request,
                member,
                moves_along,
                &access.with_endpoints(view.live_endpoints()),
            )
            .await?,
            kubernetes: KubernetesView::look(spec, request.kubeconfig.as_deref(), access.timeout)
                .await,
            view,
        },
        authority: signer.ok().map(|it| it.authority),
        access: access.with_endpoints(endpoints),
    })
}

/// The member with one of the host's addresses, old or new.
fn listed(
    request: &MemberUpdateRequest,
    member: &MemberSpec,
    view: &ClusterView,
) -> Option<MemberView> {
    let at = |address| {
        let mut host = member.clone();
        host.address = address;
        request.spec.peer_url(&host)
    };
    let urls: Vec<_> = member.addresses().map(at).collect();
    let mut members = view.members.iter();
    let found = members.find(|known| known.info.peer_urls.iter().any(|url| urls.contains(url)));
    found.cloned()
}

/// Where clients may have asked the member so far.
pub(super) fn former_urls(spec: &ClusterSpec, member: &MemberSpec) -> Vec<ClientUrl> {
    let addresses = member.extra_addresses.iter();
    addresses
        .map(|ip| ClientUrl::https(Host::Ip(*ip), spec.etcd.client_port))
        .collect()
}

async fn apiservers(
    request: &MemberUpdateRequest,
    member: &MemberSpec,
    moves_along: bool,
    access: &ClusterAccess,
) -> Result<Option<(RepointRequest, apiserver_repoint::Observed)>, ObserveError> {
    let spec = &request.spec;
    let mut names = users_of(spec, &former_urls(spec, member))?;
    let moved = moves_along.then(|| member.name.clone());
    names.extend(moved.clone().filter(|name| !names.contains(name)));
    let names = unproven_first(spec, &request.receipts, "member update", names);
    if names.is_empty() {
        return Ok(None);
    }
    let repoint = RepointRequest {
        spec: spec.clone(),
        names,
        wish: Wish::of(spec.topology),
        files: FileWish::default(),
        joining: vec![member.name.clone()],
        moved,
        migrate: false,
        wait_seconds: request.wait_seconds,
        kubeconfig: request.kubeconfig.clone(),
        receipts: request.receipts.clone(),
        backup_dir: request.backup_dir.clone(),
    };
    let seen = apiserver_repoint::observe(&repoint, access).await?;
    Ok(Some((repoint, seen)))
}

fn restart(
    request: &MemberUpdateRequest,
    member: &MemberSpec,
) -> Result<Result<Restart, String>, FileError> {
    let files = match MemberFiles::look(&request.spec, member, &request.backup_dir)? {
        Ok(files) => files,
        Err(why) => return Ok(Err(why)),
    };
    let (node, path) = (
        local_node(member),
        &request.spec.etcd.service.environment_file,
    );
    let restart = match (files.pod.filter(|pod| !pod.is_aside), files.unit) {
        (Some(pod), _) => Restart::of(request, member, (&pod.path, pod.mode, &pod.text), None),
        (None, None) => return Ok(Err("it has no manifest".to_owned())),
        (None, unit) => {
            let Some(Ok(text)) = node.read(path)?.map(String::from_utf8) else {
                return Ok(Err(format!("{} is missing, or no text", path.display())));
            };
            let mode = look::demand(&node.local(path))?.mode;
            Restart::of(request, member, (path, mode, &text), unit)
        }
    };
    Ok(restart.map_err(|error| error.to_string()))
}

impl Restart {
    /// From the file that has the member's addresses now.
    pub(super) fn of(
        request: &MemberUpdateRequest,
        member: &MemberSpec,
        (path, mode, text): (&Path, u32, &str),
        unit: Option<(String, bool)>,
    ) -> Result<Self, AddressError> {
        let to = addresses(request, member);
        let (contents, silenced) = match unit {
            Some(_) => readdress_environment(text, &to)?,
            None => (readdress(text, &to)?, silenced(text, &to)?),
        };
        let file = WriteFile {
            what: format!(
                "{} ({})",
                path.file_name().unwrap_or_default().display(),
                member.address
            ),
            path: path.to_owned(),
            mode,
            contents,
            expect: FileExpectation::of(text.as_bytes()),
            starts: None,
        };
        Ok(Self {
            file,
            silenced,
            unit,
        })
    }
}

fn addresses(request: &MemberUpdateRequest, member: &MemberSpec) -> EtcdAddresses {
    let ports = &request.spec.etcd;
    let client = |ip| ClientUrl::https(Host::Ip(ip), ports.client_port);
    let peer = |ip| PeerUrl::https(Host::Ip(ip), ports.peer_port);
    let loopback = match member.address {
        IpAddr::V4(_) => IpAddr::V4(Ipv4Addr::LOCALHOST),
        IpAddr::V6(_) => IpAddr::V6(Ipv6Addr::LOCALHOST),
    };
    EtcdAddresses {
        client: client(member.address),
        peer: peer(member.address),
        listen_client: std::iter::once(loopback)
            .chain(member.addresses())
            .map(client)
            .collect(),
        listen_peer: member.addresses().map(peer).collect(),
    }
}
