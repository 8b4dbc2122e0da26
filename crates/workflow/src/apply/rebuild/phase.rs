//! The phases of a rebuild up to its first apiserver. Most are those that create a cluster.

use etcdha_host::files::FileError;
use etcdha_host::node::Node;
use etcdha_host::parallel_map;
use etcdha_inventory::remains::RebuildMarker;
use etcdha_plan::{Context, Plan, Step};
use etcdha_planner::commands::apply::external_etcd::{self, Part};
use etcdha_planner::commands::apply::join;
use etcdha_planner::commands::apply::stage::of_steps;

use super::{
    Rebuild, data, files, first_master, kept_masters, kubeadm_config, member_files, nodes, progress,
};
use crate::apply::create::etcd;
use crate::apply::{http_proxy, stage};
use crate::run::phases::{self, PlannedPhase};
use crate::snapshot::schedule;
use crate::{Cluster, ObserveError};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    Packages,
    Preflight,
    Prepare,
    SupplyEtcd,
    ClusterFile,
    Files,
    EtcdCertificates,
    Etcd(Part),
    Data,
    FirstMaster,
    KeptMasters,
    KubeadmConfig,
    TakeOver,
}

/// The data is in place before anything starts, so no kubelet ever sees an empty cluster.
pub(super) const ALL: [Phase; 15] = [
    Phase::Packages,
    Phase::Preflight,
    Phase::Prepare,
    Phase::SupplyEtcd,
    Phase::ClusterFile,
    Phase::Files,
    Phase::EtcdCertificates,
    Phase::Etcd(Part::Files),
    Phase::Data,
    Phase::Etcd(Part::Start),
    Phase::Etcd(Part::Verify),
    Phase::FirstMaster,
    Phase::KeptMasters,
    Phase::KubeadmConfig,
    Phase::TakeOver,
];

impl phases::Phase for Phase {
    type Shared = Rebuild;
    type Summary = ();

    async fn plan_now(&self, rebuild: &Rebuild) -> Result<PlannedPhase<()>, ObserveError> {
        Box::pin(self.plan(rebuild, false)).await
    }

    /// These can be planned only when the CA is back, and when an apiserver serves.
    fn may_gain_work(&self) -> bool {
        matches!(
            self,
            Self::EtcdCertificates | Self::KubeadmConfig | Self::TakeOver
        )
    }
}

impl Phase {
    fn headline(self) -> &'static str {
        match self {
            Self::Packages => "install the packages",
            Self::Preflight => "check the masters",
            Self::Prepare => "prepare the hosts",
            Self::SupplyEtcd => "give the hosts etcd and its user",
            Self::ClusterFile => "write the cluster file",
            Self::Files => "put the CAs and keys back",
            Self::EtcdCertificates => "issue etcd's certificates",
            Self::Etcd(part) => part.headline(),
            Self::Data => "restore the data",
            Self::FirstMaster => "start the first master",
            Self::KeptMasters => "connect the apiservers to the restored etcd",
            Self::KubeadmConfig => "update kubeadm's configuration",
            Self::TakeOver => "take over from the lost hosts",
        }
    }

    /// A prediction is made before the earlier phases have run, and is never applied.
    pub(super) async fn plan(
        self,
        rebuild: &Rebuild,
        is_prediction: bool,
    ) -> Result<PlannedPhase<()>, ObserveError> {
        let (request, apply) = (&rebuild.request, &rebuild.request.apply);
        let (spec, bare) = (&apply.spec, rebuild.bare.as_ref());
        let (mut authority, mut access) = (None, None);
        let mut plan = match (self, bare) {
            (Self::Packages, Some(bare)) => stage::packages(apply, &bare.facts)?,
            (Self::Preflight, Some(bare)) if !bare.is_resumed => {
                of_steps(join::preflight(&apply.planning(), &bare.facts))
            }
            (Self::Prepare, Some(bare)) => {
                let mut plan = stage::prepare(spec, &bare.facts)?;
                plan.steps.extend(http_proxy::plan(spec, &bare.facts)?);
                plan
            }
            (Self::SupplyEtcd, _) => of_steps(rebuild.supplies.clone()),
            (Self::ClusterFile, _) => of_steps(request.file.steps(&apply.file, &request.backup)),
            (Self::Files, _) => {
                // A job that a reset has left would save the restored data, and a repeated run
                // would then find another newest backup.
                let mut steps = for_schedules(spec, schedule::pause)?;
                let first = bare.and_then(|_| spec.control_planes().next());
                let ca_place = rebuild.ca_place.as_ref();
                steps.extend(files::plan(spec, first, &request.backup, ca_place)?);
                if !request.lost.keeps_data {
                    steps.extend(member_files::plan(
                        spec,
                        &request.backup,
                        &rebuild.external,
                    )?);
                }
                steps.extend(progress::write_marker(spec, &rebuild.marker)?);
                of_steps(steps)
            }
            (Self::EtcdCertificates, _) if !is_prediction && request.backup.etcd_ca().is_some() => {
                let facts = bare.map(|bare| &bare.facts);
                let plan;
                (plan, authority) = etcd::certificates(apply, facts, &rebuild.external)?;
                plan
            }
            (Self::Etcd(part), _) if rebuild.marker.cluster_id.is_some() => {
                if part == Part::Verify && !is_prediction && !rebuild.external.is_empty() {
                    access = Some(apply.etcd()?);
                }
                of_steps(external_etcd::plan(spec, &rebuild.external, part)?)
            }
            (Self::Data, _) if rebuild.marker.cluster_id.is_some() => {
                let first_revision = rebuild.marker.first_revision;
                let (snapshot, hosts) = (&rebuild.snapshot, &rebuild.external);
                of_steps(data::plan(request, snapshot, hosts, first_revision)?.0)
            }
            (Self::FirstMaster, Some(bare)) => match &rebuild.old_master {
                Some(old) => first_master::start(apply, bare, old, is_prediction)?,
                None => Plan::default(),
            },
            (Self::KeptMasters, _) if request.lost.keeps_masters => {
                of_steps(kept_masters::reconnect(apply)?)
            }
            (Self::KubeadmConfig, _) if !is_prediction => {
                Box::pin(kubeadm_config::plan(request)).await?
            }
            (Self::TakeOver, _) => Box::pin(take_over(rebuild, is_prediction)).await?,
            _ => Plan::default(),
        };
        self.headline().clone_into(&mut plan.headline);
        let mut context = Context {
            authority,
            access,
            snapshot: Some(request.opened.clone()),
            ..apply.context_for(&plan)
        };
        if let (Self::SupplyEtcd, Some(program)) = (self, &apply.add.program) {
            context.packages = program.contents();
        }
        Ok(PlannedPhase::new(plan, context))
    }
}

async fn take_over(rebuild: &Rebuild, is_prediction: bool) -> Result<Plan, ObserveError> {
    let (request, mut steps) = (&rebuild.request, Vec::new());
    if let Some(old) = rebuild.old_master.as_ref().filter(|_| !is_prediction) {
        steps = nodes::replace_masters(&request.apply, old, rebuild.marker.first_revision).await?;
    }
    steps.extend(data::marks(request, &rebuild.marker)?);
    let serving = RebuildMarker {
        has_served: true,
        ..rebuild.marker.clone()
    };
    if !is_prediction {
        steps.extend(for_schedules(&request.apply.spec, schedule::resumption)?);
    }
    steps.extend(progress::write_marker(&request.apply.spec, &serving)?);
    Ok(of_steps(steps))
}

fn for_schedules(
    spec: &Cluster,
    steps_of: fn(&Node) -> Result<Vec<Step>, FileError>,
) -> Result<Vec<Step>, FileError> {
    let found = parallel_map(spec.all_but_workers(), |it| steps_of(&spec.node(it)));
    Ok(found.into_iter().collect::<Result<Vec<_>, _>>()?.concat())
}
