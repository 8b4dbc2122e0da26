//! Collects the facts of a rebuild: all of them before its first change, and those of one phase again
//! when its turn comes.

use std::fs::File;
use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

use etcdha_clients::etcd::connect_all;
use etcdha_engine::Poll;
use etcdha_host::files::FileError;
use etcdha_host::{HostPath, interrupt, parallel_map};
use etcdha_inventory::Inventory;
use etcdha_inventory::node_setup::JobHost;
use etcdha_inventory::rebuilding::{KeptData, Rebuilding};
use etcdha_inventory::restoring::ObservedSnapshot;
use etcdha_manifest::kubeadm::component::Component;
use etcdha_planner::commands::apply::create::check_etcd;
use etcdha_planner::commands::apply::etcd_only::ensure_declared_release;
use etcdha_planner::commands::apply::front_end::check_proxies;
use etcdha_planner::commands::apply::hosts;
use etcdha_planner::commands::apply::still_used::Servers;
use etcdha_planner::commands::restore::rebuild::{
    Phase, Rebuild, RebuildRequest, check_backup, has_replaced_members, key_prefix, readable,
    restored_members,
};
use etcdha_planner::commands::schedule;
use etcdha_planner::kubeadm_config::unread;
use etcdha_steps::{Action, Step};
use jiff::Timestamp;

use super::{RebuildRun, first_master, nodes};
use crate::apply::create::etcd;
use crate::apply::{ApplyRequest, check_hosts};
use crate::collect::pods::read_component;
use crate::collect::{observe_kubernetes, rebuilding};
use crate::snapshot::restore;
use crate::snapshot::schedule::find_installed;
use crate::{Cluster, ObserveError};

const INTERVAL: Duration = Duration::from_millis(500);

impl RebuildRun {
    /// Reads the snapshot and the hosts, and lets the planner check them.
    pub(super) async fn observe(
        apply: ApplyRequest,
        request: RebuildRequest,
        snapshot: Arc<File>,
    ) -> Result<Self, ObserveError> {
        let spec = &apply.spec;
        let mut facts = Rebuilding::new(read_snapshot(&request, &snapshot)?);
        for member in restored_members(spec)
            .into_iter()
            .filter(|_| !request.lost.keeps_data())
        {
            let directory = spec.node(member).backups(&apply.add.backup_dir);
            facts
                .backup_dirs
                .insert(member.name.clone(), directory.to_owned());
        }
        read_kept_masters(&apply, &request, &mut facts).await?;
        let mut inventory = apply.empty_inventory();
        rebuilding::files(spec, &mut inventory, &request.paths_to_examine(&facts))?;
        check_backup(&request, &inventory, &facts)?;

        read_etcd_hosts(&apply, &request, &mut facts)?;
        if !request.lost.has_master {
            check_etcd(spec, &facts.external, apply.add.allow_two)?;
            read_other_programs(spec, &request, &mut facts)?;
        }
        let bare = first_master::observe(&apply, &request, &inventory, &facts.external)?;
        if let Some(bare) = bare.as_ref().filter(|bare| !bare.is_resumed) {
            let survey = check_hosts::survey(&apply, &bare.facts, Servers::Declared);
            let (mut surveyed, mut checks) = Box::pin(survey).await?;
            hosts::check(&apply.planning(), &surveyed, &checks)?;
            check_hosts::add_proxies(&apply, &mut surveyed, &mut checks)?;
            check_proxies(&surveyed, &checks)?;
        }
        facts.first_master = bare
            .as_ref()
            .map(|bare| first_master::init_files(bare, Vec::new()));
        if request.lost.needs_snapshot() {
            facts.members = rebuilding::members(spec, &request, &facts)?;
        } else if request.lost.marker.is_none() {
            facts.kept_data = read_kept_data(&apply, &request).await?;
        }
        Ok(Self {
            rebuild: Rebuild::new(request, &inventory, &facts)?,
            apply,
            snapshot,
            bare,
            facts,
            inventory,
        })
    }

    /// Returns the inventory and the facts, with those of this phase as they are now.
    pub(super) async fn observe_again(
        &self,
        phase: Phase,
    ) -> Result<(Inventory, Rebuilding), ObserveError> {
        let Self { apply, rebuild, .. } = self;
        let spec = &apply.spec;
        let request = &rebuild.request;
        let mut inventory = self.inventory.clone();
        let mut facts = self.facts.clone();
        match phase {
            Phase::Files => read_other_programs(spec, request, &mut facts)?,
            Phase::Data if request.lost.needs_snapshot() => {
                facts.members = rebuilding::members(spec, request, &facts)?;
            }
            Phase::FirstMaster => {
                if let Some((bare, old)) = self.bare.as_ref().zip(request.old_master.as_ref()) {
                    let patches = first_master::patches(apply, bare, old)?;
                    facts.first_master = Some(first_master::init_files(bare, patches));
                }
            }
            Phase::KeptMasters => read_kept_masters(apply, request, &mut facts).await?,
            Phase::KubeadmConfig if has_replaced_members(request) => {
                let read = async || {
                    let found = observe_kubernetes(spec, None, apply.access.timeout).await;
                    found.failure().map(unread).map_or(Ok(found), Err)
                };
                let poll = Poll::for_seconds(apply.add.wait_seconds, INTERVAL);
                inventory.kubernetes = poll.retry(|_| true, read).await?;
            }
            Phase::TakeOver => {
                if let Some(old) = &request.old_master {
                    facts.nodes = Some(nodes::observe(apply, old).await?);
                }
                facts.job_resumptions = for_jobs(spec, schedule::resumption)?;
            }
            _ => {}
        }
        if matches!(
            phase,
            Phase::ClusterFile | Phase::Files | Phase::KeptMasters | Phase::TakeOver
        ) {
            rebuilding::files(spec, &mut inventory, &request.paths_to_examine(&facts))?;
        }
        inventory.collected_at = Timestamp::now();
        Ok((inventory, facts))
    }
}

fn read_snapshot(
    request: &RebuildRequest,
    opened: &Arc<File>,
) -> Result<ObservedSnapshot, ObserveError> {
    let keep_going = |_, _| !interrupt::is_requested();
    match restore::snapshot(&request.snapshot, Some(opened), &keep_going) {
        Ok(read) => Ok(readable(&request.snapshot, read)?),
        Err(restore::ObserveError::File(error)) => Err(error.into()),
        Err(restore::ObserveError::Interrupted) => {
            let path = HostPath::from(&request.snapshot);
            Err(path.error("read", ErrorKind::Interrupted.into()).into())
        }
    }
}

async fn read_kept_masters(
    apply: &ApplyRequest,
    request: &RebuildRequest,
    facts: &mut Rebuilding,
) -> Result<(), ObserveError> {
    let spec = &apply.spec;
    for master in spec
        .control_planes()
        .filter(|_| request.lost.keeps_masters())
    {
        let node = spec.node(master);
        let (pod, text) = read_component(&node, Component::Apiserver)?;
        let kept = rebuilding::kept_master(spec, &node, pod, text, apply.access.timeout).await?;
        facts.kept_masters.insert(master.name.clone(), kept);
    }
    Ok(())
}

/// The steps that supply etcd and its user are not left among the hosts' preparations, because the
/// backup's files need their owner before etcd is set up.
fn read_etcd_hosts(
    apply: &ApplyRequest,
    request: &RebuildRequest,
    facts: &mut Rebuilding,
) -> Result<(), ObserveError> {
    facts.external = etcd::observe(&apply.spec)?;
    if request.lost.keeps_data() {
        return Ok(());
    }
    etcd::add_preparations(apply, &mut facts.external)?;
    for host in &mut facts.external {
        let is_supply =
            |it: &mut Action| matches!(it, Action::InstallFiles(_) | Action::AddUser(_));
        let actions = host.preparations.extract_if(.., is_supply);
        facts
            .supplies
            .extend(actions.map(|action| Step::new(&host.member.name, action).independent()));
    }
    let is_installation = |step: &Step| matches!(step.action, Action::InstallFiles(_));
    if let Some(program) = &apply.add.program
        && facts.supplies.iter().any(is_installation)
    {
        ensure_declared_release(&apply.spec, program.release())?;
    }
    Ok(())
}

/// Reads the backup jobs on the hosts, and the first master's own static pods.
fn read_other_programs(
    spec: &Cluster,
    request: &RebuildRequest,
    facts: &mut Rebuilding,
) -> Result<(), FileError> {
    facts.job_pauses = for_jobs(spec, schedule::pause)?;
    if let Some(first) = request.bare_master() {
        facts.foreign_manifests = rebuilding::foreign_manifests(&spec.node(first))?;
    }
    Ok(())
}

fn for_jobs(spec: &Cluster, steps_of: fn(&JobHost) -> Vec<Step>) -> Result<Vec<Step>, FileError> {
    let found = parallel_map(spec.all_but_workers(), |member| {
        find_installed(&spec.node(member)).map(|host| steps_of(&host))
    });
    Ok(found.into_iter().collect::<Result<Vec<_>, _>>()?.concat())
}

async fn read_kept_data(
    apply: &ApplyRequest,
    request: &RebuildRequest,
) -> Result<Option<KeptData>, ObserveError> {
    let members = connect_all(&apply.etcd()?).await?;
    let Some(member) = members.first() else {
        return Ok(None);
    };
    let revision = member.linearizable_read().await?;
    let keys = member
        .count_at(&key_prefix(request.old_master.as_ref()), revision)
        .await?;
    Ok(Some(KeptData {
        revision: revision.0,
        keys,
    }))
}
