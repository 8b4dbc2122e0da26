//! Collects the facts for `member update`. Read-only.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::path::Path;

use etcdha_clients::etcd::{self, ClusterAccess, ClusterView, MemberView};
use etcdha_host::files::FileError;
use etcdha_host::tcp::{self, TcpProbeResult};
use etcdha_inventory::matching::MatchBy;
use etcdha_inventory::{EtcdSetup, MemberConfig};
use etcdha_manifest::pod::StaticPod;
use etcdha_manifest::{
    AddressError, EtcdAddresses, dropped_client_urls, readdress, readdress_service,
};
use etcdha_model::{ClientUrl, ClusterSpec, Host, MemberSpec, NodeName};
use etcdha_pki::CertificateAuthority;
use etcdha_plan::{FileExpectation, LeafIssue, WriteFile};
use etcdha_planner::guards::health::loopback_peer;
use etcdha_planner::rolling::{RestartedBy, Surroundings};

use super::{MemberUpdateRequest, certificates, kubeadm_node};
use crate::apiserver::nodes::apiservers_using;
use crate::apiserver::repoint::{EtcdTlsFiles, RepointRequest, ServerSelection, unverified_first};
use crate::certs::signer::{signer, trusted};
use crate::collect::next_start::observe_next_starts;
use crate::maintenance::observe_surroundings;
use crate::member::files::MemberFiles;
use crate::node::{self, etcd_service};
use crate::{ObserveError, apiserver, certs};

/// The facts, with the CA and the cluster access needed to apply the plan.
#[derive(Debug)]
pub struct UpdateObservation {
    /// The facts.
    pub observed: Observed,
    /// The CA, if its key can be used.
    pub authority: Option<CertificateAuthority>,
    /// Access to the cluster that works both before and after the move.
    pub access: ClusterAccess,
}

/// The input of the `member update` planner.
#[derive(Clone, Debug)]
pub struct Observed {
    /// The cluster.
    pub view: ClusterView,
    /// Its entry in the member list.
    pub listed: Option<MemberView>,
    /// The files to restart it with, or why they can't be edited.
    pub(crate) restart: Result<MovedFiles, String>,
    /// The configurations of the running members.
    pub configs: Vec<MemberConfig>,
    /// The connection error, if no host responds at its address.
    pub address_error: Option<String>,
    /// The certificates that it needs.
    pub certificates: Vec<LeafIssue>,
    /// The certificate that the node's apiserver needs.
    pub apiserver_certificate: Option<LeafIssue>,
    /// Why no certificate can be issued.
    pub no_ca: Option<String>,
    /// The node whose copy of the CA signs, if the configured one is unavailable.
    pub ca_fallback_node: Option<NodeName>,
    /// Nodes whose apiservers use an address that the member will stop listening on.
    pub stranded: Vec<NodeName>,
    /// The apiservers that use a former address, and the request to repoint them.
    pub apiservers: Option<(RepointRequest, apiserver::repoint::Observed)>,
    pub(crate) surroundings: Surroundings,
}

/// A member's files, edited for its new addresses.
#[derive(Clone, Debug)]
pub(crate) struct MovedFiles {
    /// What the files say before the edit.
    pub(crate) setup: EtcdSetup,
    /// Its manifest or environment file, possibly unchanged.
    pub(crate) file: WriteFile,
    /// The client URLs that it will stop listening on.
    pub(crate) dropped_urls: Vec<ClientUrl>,
    pub(crate) restarted_by: RestartedBy,
}

/// Observes the cluster, the member's host and the apiservers that use the member.
pub async fn observe(
    request: &MemberUpdateRequest,
    member: &MemberSpec,
    access: &ClusterAccess,
) -> Result<UpdateObservation, ObserveError> {
    let spec = &request.spec;
    // A single member responds only at its old address.
    let known = [access.endpoints.clone(), former_urls(spec, member)].concat();
    let view = etcd::observe_settled(&access.with_endpoints(known)).await?;
    node::identity::ensure_running(spec, [member])?;
    let passphrase = request.passphrase.as_deref().map(String::as_str);
    let signer = signer(spec, passphrase, &trusted(access));
    let certificates = certificates::needed(spec, member, access, signer.as_ref().ok())?;
    let restart = restart(request, member)?;
    let stranded = match &restart {
        Ok(restart) if !restart.dropped_urls.is_empty() => {
            apiservers_using(spec, &restart.dropped_urls)?
        }
        _ => Vec::new(),
    };
    let port = spec.etcd.client_port;
    let address_error = match tcp::probe(&spec.hosts, member.address, port, access.timeout).await {
        TcpProbeResult::NoResponse(why) => Some(why),
        TcpProbeResult::Open | TcpProbeResult::Refused => None,
    };
    let listed = listed(request, member, &view);
    let kubeadm_address_moves =
        kubeadm_node::kubeadm_address_moves(request, member, listed.as_ref())?;
    let apiserver_certificate = if kubeadm_address_moves {
        certs::apiserver::with_host(spec, member, &Host::Ip(member.address), &[])?
    } else {
        None
    };
    let live = access.with_endpoints(view.live_endpoints());
    let kubeconfig = request.kubeconfig.as_deref();
    let mut endpoints = view.live_endpoints();
    endpoints.push(spec.client_url(member));
    endpoints.dedup();
    Ok(UpdateObservation {
        observed: Observed {
            listed,
            apiserver_certificate,
            configs: observe_next_starts(spec, &view, &request.backup_dir),
            restart,
            address_error,
            stranded,
            certificates,
            no_ca: signer.as_ref().err().cloned(),
            ca_fallback_node: signer.as_ref().ok().and_then(|it| it.fallback_node.clone()),
            apiservers: apiservers(request, member, kubeadm_address_moves, &live).await?,
            surroundings: observe_surroundings(
                spec,
                kubeconfig,
                access.timeout,
                request.wait_seconds,
            )?,
            view,
        },
        authority: signer.ok().map(|it| it.authority),
        access: access.with_endpoints(endpoints),
    })
}

/// Finds the listed member that has one of the host's addresses, old or new.
fn listed(
    request: &MemberUpdateRequest,
    member: &MemberSpec,
    view: &ClusterView,
) -> Option<MemberView> {
    MatchBy::AnyAddress
        .find(&request.spec, member, &view.members)
        .or(loopback_peer(view).filter(|it| it.info.name == member.etcd_name()))
        .cloned()
}

/// The member's client URLs at its former addresses.
pub(super) fn former_urls(spec: &ClusterSpec, member: &MemberSpec) -> Vec<ClientUrl> {
    let addresses = member.extra_addresses.iter();
    addresses
        .map(|ip| spec.etcd.client_url(Host::Ip(*ip)))
        .collect()
}

async fn apiservers(
    request: &MemberUpdateRequest,
    member: &MemberSpec,
    kubeadm_address_moves: bool,
    access: &ClusterAccess,
) -> Result<Option<(RepointRequest, apiserver::repoint::Observed)>, ObserveError> {
    let spec = &request.spec;
    let mut names = apiservers_using(spec, &former_urls(spec, member))?;
    let moved = kubeadm_address_moves.then(|| member.name.clone());
    names.extend(moved.clone().filter(|name| !names.contains(name)));
    let names = unverified_first(spec, &request.receipts, &["member update"], names);
    if names.is_empty() {
        return Ok(None);
    }
    let repoint = RepointRequest {
        spec: spec.clone(),
        names,
        selection: ServerSelection::of(spec.topology),
        files: EtcdTlsFiles::default(),
        joining: vec![member.name.clone()],
        moved,
        migrate: false,
        wait_seconds: request.wait_seconds,
        kubeconfig: request.kubeconfig.clone(),
        receipts: request.receipts.clone(),
        backup_dir: request.backup_dir.clone(),
    };
    let facts = apiserver::repoint::observe(&repoint, access).await?;
    Ok(Some((repoint, facts)))
}

fn restart(
    request: &MemberUpdateRequest,
    member: &MemberSpec,
) -> Result<Result<MovedFiles, String>, FileError> {
    let files = match MemberFiles::locate(&request.spec, member, &request.backup_dir)? {
        Ok(files) => files,
        Err(why) => return Ok(Err(why)),
    };
    let moved = match (files.pod.filter(|pod| !pod.is_set_aside), files.unit) {
        (Some(pod), _) => MovedFiles::of_pod(request, member, (&pod.path, pod.mode, &pod.text)),
        (None, None) => return Ok(Err("it has no manifest".to_owned())),
        (None, Some((unit, is_managed))) => {
            let node = request.spec.node(member);
            let declared = &request.spec.etcd.service;
            let etcd = match etcd_service::find(&node, &declared.unit)? {
                Some(found) => Some(found.etcd),
                None => etcd_service::of_declared_file(&node, declared)?,
            };
            let Some(etcd) = etcd else {
                return Ok(Err("its unit was not found".to_owned()));
            };
            let edited = readdress_service(&etcd, &addresses(request, member));
            edited.map(|(file, contents, dropped_urls)| MovedFiles {
                setup: EtcdSetup::of_service(declared.unit.clone(), etcd.clone()),
                file: rewrite(member, (&file.path, file.mode, &file.text), contents),
                dropped_urls,
                restarted_by: if is_managed {
                    RestartedBy::Systemd(unit)
                } else {
                    RestartedBy::Operator(unit)
                },
            })
        }
    };
    Ok(moved.map_err(|error| error.to_string()))
}

impl MovedFiles {
    /// Edits the member's manifest, which is given by its path, its mode and its text.
    pub(super) fn of_pod(
        request: &MemberUpdateRequest,
        member: &MemberSpec,
        old @ (path, _, text): (&Path, u32, &str),
    ) -> Result<Self, AddressError> {
        let to = addresses(request, member);
        let pod = StaticPod::parse(text.as_bytes())?;
        Ok(Self {
            setup: EtcdSetup::of_pod(path.to_owned(), &pod).ok_or(AddressError::NoEtcd)?,
            file: rewrite(member, old, readdress(text, &to)?),
            dropped_urls: dropped_client_urls(text, &to)?,
            restarted_by: RestartedBy::Kubelet,
        })
    }
}

fn rewrite(
    member: &MemberSpec,
    (path, mode, text): (&Path, u32, &str),
    contents: String,
) -> WriteFile {
    let name = path.file_name().unwrap_or_default().display();
    WriteFile {
        what: format!("{name} ({})", member.address),
        path: path.to_owned(),
        mode,
        contents,
        expect: FileExpectation::of_text(text),
        starts: None,
    }
}

fn addresses(request: &MemberUpdateRequest, member: &MemberSpec) -> EtcdAddresses {
    let spec = &request.spec;
    let client = |ip| spec.etcd.client_url(Host::Ip(ip));
    let peer = |ip| spec.etcd.peer_url(Host::Ip(ip));
    let loopback = match member.address {
        IpAddr::V4(_) => IpAddr::V4(Ipv4Addr::LOCALHOST),
        IpAddr::V6(_) => IpAddr::V6(Ipv6Addr::LOCALHOST),
    };
    EtcdAddresses {
        client: spec.client_url(member),
        peer: spec.peer_url(member),
        listen_client: std::iter::once(loopback)
            .chain(member.addresses())
            .map(client)
            .collect(),
        listen_peer: member.addresses().map(peer).collect(),
    }
}
