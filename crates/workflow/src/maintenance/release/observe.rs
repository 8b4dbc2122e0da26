//! What a change of release needs to know beyond the facts of any rolling change.

use std::collections::BTreeMap;
use std::path::Path;

use etcdha_clients::etcd::{ClusterAccess, Versions};
use etcdha_formats::datadir::schema::MemberJson;
use etcdha_host::node::{Node, service_file};
use etcdha_manifest::etcd_release::image_of;
use etcdha_manifest::flags::Program;
use etcdha_manifest::pod::StaticPod;
use etcdha_model::systemd::ServiceFile;
use etcdha_model::{NodeName, RefusalId, Topology};
use etcdha_plan::UpdateKubeadmConfig;

use super::ReleaseRequest;
use crate::cluster::restore::members_in;
use crate::config::writable::ensure_writable;
use crate::kubeadm::update::unread;
use crate::maintenance::observe::MemberHost;
use crate::maintenance::{Observed, RollingRequest};
use crate::member::health::require_quorum;
use crate::member::kubernetes_view::KubernetesView;
use crate::node::etcd_service;
use crate::node::files::operator_node;
use crate::{ObserveError, Refusal};

/// A database that is being written may reuse a page between two reads.
const READ_ATTEMPTS: usize = 5;

pub(super) struct Facts {
    /// The minor release that the cluster has agreed on.
    pub(super) cluster_version: (u64, u64),
    /// Each member's new image, or the path of its new program.
    pub(super) sources: BTreeMap<NodeName, String>,
    /// The member list in each member's own database, if that can be read.
    pub(super) stored: BTreeMap<NodeName, Option<Vec<MemberJson>>>,
    /// kubeadm's ConfigMap, as a step that does not change it yet.
    pub(super) kubeadm: Option<UpdateKubeadmConfig>,
    pub(super) cluster_file: ServiceFile,
    /// The refusal to edit the cluster file, if this user can't.
    pub(super) may_edit: Result<(), Refusal>,
}

pub(super) async fn observe(
    rolling: &RollingRequest,
    request: &ReleaseRequest,
    observed: &Observed,
    access: &ClusterAccess,
) -> Result<Facts, ObserveError> {
    require_quorum(&observed.view)?;
    let spec = &rolling.spec;
    let mut facts = Facts {
        cluster_version: (0, 0),
        sources: BTreeMap::new(),
        stored: BTreeMap::new(),
        kubeadm: kubeadm_config(rolling, access).await?,
        cluster_file: service_file(&operator_node(), &request.file)?.unwrap_or_default(),
        may_edit: ensure_writable(&request.file),
    };
    for member in &observed.members {
        let (node, host) = (spec.node(&member.spec), member.host()?);
        facts
            .sources
            .insert(node.name.clone(), source(request, &node, host)?);
        let database = node.path(host.setup.snap_dir(spec).join("db"));
        let stored = (0..READ_ATTEMPTS).find_map(|_| members_in(&database).transpose());
        facts.stored.insert(node.name.clone(), stored.transpose()?);
        if member.listed.is_healthy() {
            let found = Versions::of(&member.listed.info, access)
                .await
                .map_err(|why| {
                    let what = format!("{} does not tell the cluster's version: {why}", node.name);
                    Refusal::new(
                        RefusalId::MemberUnhealthy,
                        what,
                        "run this again when it does",
                    )
                })?;
            facts.cluster_version = facts.cluster_version.max(found.cluster);
        }
    }
    Ok(facts)
}

async fn kubeadm_config(
    rolling: &RollingRequest,
    access: &ClusterAccess,
) -> Result<Option<UpdateKubeadmConfig>, Refusal> {
    if rolling.spec.topology == Topology::External {
        return Ok(None);
    }
    let config = KubernetesView::kubeadm_config(
        &rolling.spec,
        rolling.kubeconfig.as_deref(),
        access.timeout,
    )
    .await;
    config.map_err(|why| unread(&why))
}

fn source(request: &ReleaseRequest, node: &Node, host: &MemberHost) -> Result<String, Refusal> {
    let (name, to) = (&node.name, &request.to);
    if !node.host.can_run() {
        let what =
            format!("only the files of {name} are in reach, so it can't be checked for etcd {to}");
        return Err(Refusal::new(
            RefusalId::HostFilesOnly,
            what,
            "give it ssh: in the cluster file",
        ));
    }
    let Some(service) = &host.setup.service else {
        let derived = || {
            let pod = StaticPod::parse(host.file.text.as_bytes()).ok()?;
            image_of(&Program::Etcd.container(&pod)?.image.as_ref()?.value, to)
        };
        return request.image.clone().or_else(derived).ok_or_else(|| {
            let what =
                format!("the image of {name} does not show what that of etcd {to} is called");
            Refusal::new(
                RefusalId::ImageMissing,
                what,
                "name it with --image of upgrade or downgrade",
            )
        });
    };
    let own = service.program().ok_or_else(|| {
        let what = format!("the unit of {name} does not start etcd itself");
        Refusal::new(
            RefusalId::UpdateByHand,
            what,
            "change its release with the tool that has installed it",
        )
    })?;
    let program = request.binary.clone().unwrap_or(own);
    match etcd_service::release(node, Path::new(&program)) {
        Some(found) if found == *to => Ok(program),
        found => {
            let found = found.map_or("no program called etcd".to_owned(), |it| {
                format!("etcd {it}")
            });
            let fix = format!(
                "put it on every host beside the old one, and name it for upgrade or \
                 downgrade: --binary /opt/etcd-{to}/etcd"
            );
            Err(Refusal::new(
                RefusalId::ReleaseDiffers,
                format!("{program} on {name} is {found}, expected etcd {to}"),
                fix,
            ))
        }
    }
}
