//! Reads the revocation lists of a cluster, and plans the first one of a new cluster.

use std::path::Path;

use etcdha_host::files::{self, FileError};
use etcdha_host::node::Node;
use etcdha_inventory::EtcdSetup;
use etcdha_inventory::certificate_files::YEAR;
use etcdha_inventory::revocation_lists::{CLIENT_LIST_FLAG, PEER_LIST_FLAG, PortList};
use etcdha_manifest::etcd_release::settings_of;
use etcdha_model::{ClusterSpec, MemberSpec, Scheme};
use etcdha_pki::{RevocationList, format_lifetime, inspect};
use etcdha_planner::commands::issue::local_step;
use etcdha_planner::plain_etcd::default_list;
use etcdha_steps::{Action, CaTarget, CrlParams, CrlWrite, FileExpectation, Step, Transient};

use super::revoke::crl_path;
use super::sign::absolute;
use crate::Cluster;
use crate::hosts::ca_location::{ca_files, is_reachable};
use crate::hosts::files::if_readable;

fn parsed(bytes: Option<&[u8]>) -> Option<RevocationList> {
    RevocationList::unverified(bytes?).ok()
}

/// Reads the list beside the CA.
pub(super) fn of_ca(spec: &Cluster) -> Result<Option<RevocationList>, FileError> {
    let path = crl_path(&ca_files(&spec.pki));
    if !is_reachable(spec, &path) {
        return Ok(None);
    }
    let bytes = if_readable(files::read_optional(spec.hosts.resolve(&path)))?.flatten();
    Ok(parsed(bytes.as_deref()))
}

/// Reads the lists of a member. A port without one gets the place that the cluster file names, or else
/// that beside its CA, which a pod has mounted already.
pub(super) fn of_member(
    spec: &ClusterSpec,
    member: &MemberSpec,
    node: &Node,
    setup: &EtcdSetup,
) -> Result<Vec<PortList>, FileError> {
    let declared = settings_of(&spec.etcd.extra_args);
    let mut ports: Vec<PortList> = Vec::new();
    for (ca_flag, flag, url) in [
        (
            "trusted-ca-file",
            CLIENT_LIST_FLAG,
            spec.client_url(member).0,
        ),
        (
            EtcdSetup::PEER_CA_FLAG,
            PEER_LIST_FLAG,
            spec.peer_url(member).0,
        ),
    ] {
        let ca = setup.file(ca_flag).zip(setup.value(ca_flag));
        let Some((ca_file, ca_value)) = ca.filter(|_| url.scheme == Scheme::Https) else {
            continue;
        };
        let bundle = if_readable(node.read(ca_file))?.flatten();
        let trusted = inspect::certificates(&bundle.unwrap_or_default()).unwrap_or_default();
        let shares_ca = |clients: &PortList| clients.trusted.iter().any(|ca| trusted.contains(ca));
        if !ports.iter().all(shares_ca) {
            continue;
        }
        let (path, missing_value) = match (setup.file(flag), declared.get(flag)) {
            (Some(path), _) => (path.to_owned(), None),
            (None, Some(value)) if value.starts_with('/') => (value.into(), Some(value.clone())),
            (None, _) => {
                let value = Path::new(ca_value).with_extension("crl");
                (
                    ca_file.with_extension("crl"),
                    Some(value.display().to_string()),
                )
            }
        };
        let bytes = if_readable(node.read(&path))?.flatten();
        let modified = if_readable(node.modified(&path))?.flatten();
        ports.push(PortList {
            node: node.name.clone(),
            url,
            trusted,
            flag,
            missing_value,
            list: parsed(bytes.as_deref()),
            modified: modified.and_then(|time| time.try_into().ok()),
            path,
        });
    }
    Ok(ports)
}

/// Plans the list with which the members of a new cluster start, unless they all have it. etcd rejects
/// every client while that file is missing. What an earlier list of the CA revokes stays revoked.
pub(crate) fn first(spec: &Cluster) -> Result<Option<Step>, FileError> {
    let on_hosts = default_list(spec);
    let mut arguments = spec.etcd.extra_args.iter();
    if !arguments.any(|it| it.name.ends_with("-crl-file") && Path::new(&it.value) == on_hosts) {
        return Ok(None);
    }
    let path = absolute(&crl_path(&ca_files(&spec.pki)));
    let own = files::read_optional(spec.hosts.resolve(&path))?;
    let (mut copies, mut revoked, mut is_due) = (Vec::new(), Vec::new(), false);
    for node in spec.nodes(spec.etcd_members()) {
        let bytes = node.read(&on_hosts)?;
        is_due |= bytes.is_none() || (own.is_some() && bytes != own);
        revoked.extend(
            parsed(bytes.as_deref())
                .iter()
                .flat_map(|it| it.entries().to_vec()),
        );
        copies.push(CaTarget {
            on: node.name.to_string(),
            path: on_hosts.clone(),
        });
    }
    let (before, lifetime) = (parsed(own.as_deref()), 10 * YEAR);
    let number = before.as_ref().map_or(0, RevocationList::number);
    let write = CrlWrite {
        path,
        expect: own
            .as_deref()
            .map_or(FileExpectation::Absent, FileExpectation::of),
        number: number.saturating_add(1).to_string(),
        serials: Vec::new(),
        reason: None,
        lifetime: format_lifetime(lifetime),
        copies,
        order: Transient::new(CrlParams {
            before,
            revoked,
            lifetime,
        }),
    };
    Ok(is_due.then(|| local_step(Action::WriteCrl(write))))
}
