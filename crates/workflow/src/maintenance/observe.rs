//! Collects the facts for a rolling change: members, their files, apiservers and front ends.

use std::time::{Duration, Instant};

use etcdha_clients::apiserver::NodeState;
use etcdha_clients::etcd::{ClusterAccess, ClusterView, MemberView, observe_settled};
use etcdha_host::files::FileError;
use etcdha_host::node::service_file;
use etcdha_host::{parallel_map, space, stat, systemd};
use etcdha_model::systemd::ServiceFile;
use etcdha_model::{MemberSpec, RefusalId};
use etcdha_plan::Action;

use super::RollingRequest;
use crate::certs::lifetime::rotation_file;
use crate::cluster::matching::is_listed_as;
use crate::member::drift::changed_since_start;
use crate::node::etcd_setup::EtcdSetup;
use crate::node::files::if_readable;
use crate::node::identity;
use crate::rolling::Surroundings;
use crate::{Cluster, ObserveError, Refusal};

const SETTLE_INTERVAL: Duration = Duration::from_millis(500);

/// The input of the planners.
#[derive(Clone, Debug)]
pub struct Observed {
    /// The cluster without the alarm NOSPACE, which maintenance is there to end.
    pub view: ClusterView,
    pub(crate) is_full: bool,
    pub(crate) members: Vec<Member>,
    pub(crate) surroundings: Surroundings,
}

#[derive(Clone, Debug)]
pub(crate) struct Member {
    pub(crate) spec: MemberSpec,
    pub(crate) listed: MemberView,
    /// The member's host, or the refusal to restart it.
    pub(crate) host: Result<MemberHost, Refusal>,
}

#[derive(Clone, Debug)]
pub(crate) struct MemberHost {
    pub(crate) setup: EtcdSetup,
    /// Its manifest or unit.
    pub(crate) file: ServiceFile,
    /// The ID and start time of its process.
    pub(crate) process: Option<(u32, u64)>,
    /// True if its files have changed since that started.
    pub(crate) is_outdated: bool,
    /// The free bytes on the file system of its data directory.
    pub(crate) free_bytes: Option<u64>,
}

impl Member {
    pub(crate) fn host(&self) -> Result<&MemberHost, Refusal> {
        self.host.as_ref().map_err(Clone::clone)
    }
}

/// Observes the cluster. A killed run may have left a member in the middle of its turn, which the
/// kubelet, systemd or etcd finishes; that is waited for.
pub async fn observe(
    request: &RollingRequest,
    access: &ClusterAccess,
) -> Result<Observed, ObserveError> {
    let begin = Instant::now();
    loop {
        let found = Box::pin(observe_once(request, access)).await;
        let is_settled = match (&found, &request.interrupted) {
            (Ok(found), Some(receipt)) => {
                receipt.plan.steps.iter().all(|it| found.serves(&it.action))
            }
            (Err(ObserveError::Cluster(_)), Some(_)) => false,
            _ => true,
        };
        if is_settled || begin.elapsed().as_secs() >= request.wait_seconds {
            return found;
        }
        tokio::time::sleep(SETTLE_INTERVAL).await;
    }
}

impl Observed {
    /// False if the member or the apiserver of this step is down, and may come back.
    fn serves(&self, action: &Action) -> bool {
        let id = match action {
            Action::WaitRestarted(wait) => wait.id,
            Action::RestartMember(restart) => restart.id,
            Action::Defragment(defragment) => defragment.id,
            Action::WaitApiserver(wait) => {
                // A master's kubelet may use only that apiserver, so its Node recovers later.
                let name = &wait.target.name;
                let mut nodes = self.surroundings.kubernetes.nodes.iter();
                let is_stale = nodes.any(|(node, state)| {
                    node == name && matches!(state, NodeState::NotReady | NodeState::Silent)
                });
                let apiserver = self.surroundings.apiserver(name);
                return apiserver.is_none_or(|apiserver| apiserver.is_ready && !is_stale);
            }
            _ => return true,
        };
        // One that has answered may have stopped before its host was read.
        let mut own = self.members.iter().filter(|it| it.listed.info.id == id);
        own.all(|it| match &it.host {
            Ok(host) => it.listed.is_healthy() && host.process.is_some(),
            // A failed login is not repeated, so waiting would only delay the refusal.
            Err(why) => it.listed.is_healthy() || why.id == RefusalId::HostRootMissing,
        })
    }
}

async fn observe_once(
    request: &RollingRequest,
    access: &ClusterAccess,
) -> Result<Observed, ObserveError> {
    let (spec, view) = (&request.spec, observe_settled(access).await?);
    let (is_full, view) = (view.is_full(), view.ignoring_nospace());
    let members = parallel_map(&view.members, |listed| member(request, listed));
    let members = members.into_iter().collect::<Result<_, _>>()?;
    let kubeconfig = request.kubeconfig.as_deref();
    let surroundings =
        Surroundings::observe(spec, kubeconfig, access.timeout, request.wait_seconds).await?;
    Ok(Observed {
        view,
        is_full,
        members,
        surroundings,
    })
}

fn member(request: &RollingRequest, listed: &MemberView) -> Result<Member, ObserveError> {
    let spec = &request.spec;
    let declared = spec
        .etcd_members()
        .find(|it| is_listed_as(spec, it, listed));
    let declared = declared.ok_or_else(|| {
        let what = format!("{} is not in the cluster file", listed.info.display_name());
        Refusal::new(
            RefusalId::UnknownMember,
            what,
            "add it under members:, or remove it",
        )
    })?;
    let host = match member_host(spec, declared) {
        Err(ObserveError::Refused(refusal)) => Err(refusal),
        found => Ok(found?),
    };
    let mut member = Member {
        spec: declared.clone(),
        listed: listed.clone(),
        host,
    };
    if listed.status.is_err() {
        rule_out_if_lost(request, &mut member)?;
    }
    Ok(member)
}

/// Rules out the restart of a member that is down and lacks its data or its setup. Without data it
/// would crash, or start a second cluster.
fn rule_out_if_lost(request: &RollingRequest, member: &mut Member) -> Result<(), FileError> {
    let (spec, name) = (&request.spec, &member.spec.name);
    let lack = match &member.host {
        Ok(host) => {
            let log = spec.node(&member.spec).path(host.setup.log_dir(spec));
            if stat::exists(&log)? {
                return Ok(());
            }
            format!("{log} does not exist")
        }
        Err(why) if why.id == RefusalId::UpdateByHand => why.what.clone(),
        Err(_) => return Ok(()),
    };
    let mut refusal = member.unhealthy(request);
    refusal.what += &format!("\n{lack}");
    if rotation_file(spec)?.is_some() {
        refusal.fix = format!(
            "it can't be replaced until the CA's rotation has finished: {}",
            request.continue_without(name)
        );
    }
    member.host = Err(refusal);
    Ok(())
}

pub(crate) fn member_host(spec: &Cluster, member: &MemberSpec) -> Result<MemberHost, ObserveError> {
    identity::ensure_running(spec, [member])?;
    let node = spec.node(member);
    let can_restart_unit = spec.etcd.service.manage && systemd::is_controllable(&node.host)?;
    let setup =
        EtcdSetup::read(spec, member, &node)?.filter(|it| it.service.is_none() || can_restart_unit);
    let setup = setup.ok_or_else(|| {
        let what = format!(
            "{} has no static pod, and no service that etcdha may restart",
            member.name
        );
        Refusal::new(
            RefusalId::UpdateByHand,
            what,
            "check ssh: and etcd.service in the cluster file",
        )
    })?;
    Ok(MemberHost {
        file: service_file(&node, &setup.path)?.unwrap_or_default(),
        process: setup.process(&node)?.map(|(it, _)| (it.pid, it.started)),
        is_outdated: node.host.can_run() && changed_since_start(&node, &setup)?.is_some(),
        free_bytes: if_readable(space::free_bytes(node.path(setup.snap_dir(spec))))?,
        setup,
    })
}
