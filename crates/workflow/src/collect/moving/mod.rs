//! Collects the inventory for `member update`.

pub mod address_gone;
mod certificates;
mod kubeadm_node;

use etcdha_clients::etcd::ClusterAccess;
use etcdha_host::files::FileError;
use etcdha_host::tcp;
use etcdha_inventory::moving::{MovedFiles, Moving, addresses, rewrite};
use etcdha_inventory::repointing::Repointing;
use etcdha_inventory::{EtcdSetup, Inventory, RestartedBy};
use etcdha_manifest::readdress_service;
use etcdha_model::host::TcpProbeResult;
use etcdha_model::{Host, MemberSpec};
use etcdha_pki::CertificateAuthority;
use etcdha_planner::commands::update::{self, former_urls};
use etcdha_planner::guards::known::require_cluster;
use etcdha_planner::request::{RepointRequest, ServerSelection};

use super::repointing::{self, unverified_first};
use super::{Purpose, Sources, collect};
use crate::apiserver::nodes::apiservers_using;
use crate::certs::signer::{signer, trusted};
use crate::hosts::installed::locate_member;
use crate::hosts::{etcd_service, identity};
use crate::request::MemberUpdateRequest;
use crate::{ObserveError, certs};

/// The facts, with the CA and the cluster access needed to apply the plan.
#[derive(Debug)]
pub struct UpdateObservation {
    pub inventory: Inventory,
    pub moving: Moving,
    /// The apiservers that have to follow the member, if there are any.
    pub repointing: Option<Repointing>,
    /// The CA, if its key can be used.
    pub authority: Option<CertificateAuthority>,
    /// Access to the cluster that works both before and after the move.
    pub access: ClusterAccess,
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
    let known = access.with_endpoints(known);
    let sources = Sources::for_change(Purpose::Change, request, &known);
    let inventory = collect(sources, &update::NEEDS).with_etcd()?;
    let view = require_cluster(&inventory)?.1.clone();
    identity::ensure_running(spec, [member])?;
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
    let listed = update::listed(spec, member, &view);
    let kubeadm_address_moves = kubeadm_node::kubeadm_address_moves(request, member, listed)?;
    let apiserver_certificate = if kubeadm_address_moves {
        certs::servers::with_host(spec, member, &Host::Ip(member.address))?
    } else {
        None
    };
    let live = access.with_endpoints(view.live_endpoints());
    let mut endpoints = view.live_endpoints();
    endpoints.push(spec.client_url(member));
    endpoints.dedup();
    let moving = Moving {
        apiserver_certificate,
        restart,
        address_error,
        stranded,
        certificates,
        no_ca: signer.as_ref().err().cloned(),
        ca_fallback_node: signer
            .as_ref()
            .ok()
            .and_then(|signer| signer.fallback_node.clone()),
    };
    let repointing = Box::pin(apiservers(request, member, kubeadm_address_moves, &live)).await?;
    Ok(UpdateObservation {
        inventory,
        moving,
        repointing,
        authority: signer.ok().map(|signer| signer.authority),
        access: access.with_endpoints(endpoints),
    })
}

async fn apiservers(
    request: &MemberUpdateRequest,
    member: &MemberSpec,
    kubeadm_address_moves: bool,
    access: &ClusterAccess,
) -> Result<Option<Repointing>, ObserveError> {
    let spec = &request.spec;
    let mut names = apiservers_using(spec, &former_urls(spec, member))?;
    let moved = kubeadm_address_moves.then(|| member.name.clone());
    names.extend(moved.clone().filter(|name| !names.contains(name)));
    let names = unverified_first(spec, &request.receipts, &["member update"], names);
    if names.is_empty() {
        return Ok(None);
    }
    let repoint = request.with(RepointRequest {
        names,
        joining: vec![member.name.clone()],
        moved,
        ..RepointRequest::new(ServerSelection::of(spec.topology))
    });
    repointing::observe(&repoint, access).await.map(Some)
}

fn restart(
    request: &MemberUpdateRequest,
    member: &MemberSpec,
) -> Result<Result<MovedFiles, String>, FileError> {
    let files = match locate_member(&request.spec, member, &request.backup_dir)? {
        Ok(files) => files,
        Err(why) => return Ok(Err(why)),
    };
    let moved = match (files.pod.filter(|pod| !pod.is_set_aside), files.unit) {
        (Some(pod), _) => {
            MovedFiles::of_pod(&request.spec, member, (&pod.path, pod.mode, &pod.text))
        }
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
            let edited = readdress_service(&etcd, &addresses(&request.spec, member));
            edited.map(|(file, contents, dropped_urls)| MovedFiles {
                setup: EtcdSetup::of_service(declared.unit.clone(), etcd.clone()),
                file: rewrite(member, (&file.path, file.mode, &file.text), &contents),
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
