//! Orders the steps of a cluster restore.
//!
//! First the new data is staged on every host, beside the old, while everything still runs. Then
//! the apiservers and all members are stopped, their logs are checked for new writes, the data is
//! swapped, and the members are started and verified. After that verification there is no rollback,
//! because the apiservers are restarted one by one and clients write again.
//!
//! Every earlier step is planned even if a previous run has done it: a step that finds its work
//! done changes nothing, and can still be undone.

use std::path::PathBuf;

use etcdha_inventory::Inventory;
use etcdha_inventory::apiserver_manifest::{ApiserverManifest, FoundManifest};
use etcdha_inventory::restoring::{ObservedApiserver, ObservedMember, Restoring};
use etcdha_inventory::supervisor::{EtcdPod, FoundEtcd, MemberSupervisor};
use etcdha_manifest::patch::{Edit, patch};
use etcdha_manifest::{ATTEMPT_ANNOTATION, attempt_of};
use etcdha_model::{ClusterId, NodeName, Refusal, RefusalId, advice};
use etcdha_steps::{
    Action, ApiserverTarget, DataSwap, Plan, RestoredCluster, RewriteEncrypted, StageData,
    StartPod, Step, StopPod, Target, VerifyRestored, VerifyWriteThrough, WaitApiserver,
    WaitRestored, WaitStopped,
};

use super::loss::Comparison;
use super::notes::{checked, headline, notes, old_data_dirs};
use super::preflight::{self, Revisions};
use super::stages::{
    ensure_backup_path_free, ensure_free_space, ids, restored_members, stages, validated_snapshot,
};
use super::{
    COMMAND, ClusterRestore, access, bootstrap_guard, encryption, kubelets, late_writes, members,
    retired_cas, retired_keys,
};
use crate::commands::apply::clients::api_of;
use crate::request::{Backup, SnapshotRequest};

/// A plan, and the cluster that results from applying it.
#[derive(Clone, Debug)]
pub struct PlannedRestore {
    /// The plan; empty if the cluster already runs from this snapshot.
    pub plan: Plan,
    /// The restored cluster.
    pub cluster: RestoredCluster,
    /// Old data directories by node, apart from those that this plan sets aside.
    pub old_data_dirs: Vec<(NodeName, PathBuf)>,
    /// The keys of the v2 API that only the replaced data has.
    pub dropped_v2_keys: Vec<String>,
    /// The names of the Nodes that must report to the restored cluster.
    pub nodes: Vec<String>,
    /// When the restore was verified, if it was.
    pub verified_at: Option<jiff::Timestamp>,
}

/// Plans the restore, or refuses it.
///
/// # Errors
/// A [`Refusal`] if the snapshot can't be trusted, a host is not ready, or more data would be lost
/// than the operator has accepted.
pub fn plan(
    request: &ClusterRestore,
    inventory: &Inventory,
    observed: &Restoring,
) -> Result<PlannedRestore, Refusal> {
    let snapshot = validated_snapshot(request, observed)?;
    preflight::check_hosts(request, observed)?;
    let stages = stages(request, observed, snapshot)?;
    let ids = ids(&stages)?;
    let Some(expected_hash) = &observed.snapshot.expected_hash else {
        let what = format!("{}: its keys can't be read", request.snapshot.display());
        let fix = advice!(
            "use another snapshot: {} shows all that is wrong",
            SnapshotRequest::Verify(Backup::by_default())
        );
        return Err(Refusal::new(RefusalId::SnapshotDamaged, what, fix));
    };
    let revisions = Revisions {
        snapshot: snapshot.summary.revision,
        first: expected_hash.current_revision,
    };
    let mut cluster = RestoredCluster {
        cluster_id: ids.first().map_or(ClusterId(0), |ids| ids.cluster),
        members: restored_members(observed, &stages, &ids),
        snapshot_sha256: snapshot.sha256.clone(),
        first_revision: revisions.first,
        hash_kv: expected_hash.hash,
        deadline_seconds: request.wait_seconds,
    };
    let is_verified = is_verified(observed, cluster.cluster_id);
    let mut notes = notes(request, observed, snapshot, &cluster, is_verified);
    let comparison = Comparison::new(request, observed, revisions.snapshot, cluster.cluster_id);
    if is_verified {
        preflight::ensure_not_restored_before(request, observed, cluster.cluster_id)?;
        // A member that was replaced since has another ID.
        for (member, seen) in cluster.members.iter_mut().zip(&observed.members) {
            member.id = preflight::id_in(seen, cluster.cluster_id).unwrap_or(member.id);
        }
    } else {
        let users = observed.snapshot.users.as_ref();
        access::ensure_snapshot_knows_user(users, observed.user.as_deref())?;
        let (keys, size) = (
            &snapshot.summary.encryption_keys,
            snapshot.summary.used_bytes,
        );
        notes.extend(encryption::check(request, observed, keys)?);
        preflight::ensure_apiservers_can_start(request, inventory)?;
        notes.extend(preflight::check_quotas(request, observed, size)?);
        preflight::ensure_beyond_earlier_restores(observed, revisions)?;
        comparison.ensure_other_state()?;
        preflight::check_running_cluster(request, observed, &ids, revisions, &comparison)?;
        notes.extend(comparison.ensure_own_data()?);
        notes.extend(kubelets::notes(&observed.kubelets, &observed.later_nodes));
        notes.extend(retired_cas::note(observed));
        ensure_free_space(request, observed, snapshot, &stages)?;
        ensure_backup_path_free(observed, &stages, &ids)?;
    }
    let builder = Builder {
        request,
        observed,
        cluster: &cluster,
        stages: &stages,
        revision: revisions.snapshot,
    };
    let steps = if is_verified {
        builder.remaining()
    } else {
        builder.all()
    }?;
    Ok(PlannedRestore {
        plan: Plan {
            command: COMMAND.into(),
            headline: headline(request, stages.len()),
            replacement: comparison.replacement().filter(|_| !is_verified),
            checked: checked(observed, snapshot),
            notes,
            steps,
            ..Plan::default()
        },
        old_data_dirs: old_data_dirs(observed),
        dropped_v2_keys: observed.dropped_v2_keys(cluster.cluster_id),
        nodes: kubelets::awaited_nodes(observed),
        verified_at: verified_at(observed, cluster.cluster_id),
        cluster,
    })
}

fn verified_at(observed: &Restoring, cluster_id: ClusterId) -> Option<jiff::Timestamp> {
    let marks = observed.members.iter().filter_map(|m| m.mark.as_ref());
    let own = marks.filter(|mark| mark.cluster_id == cluster_id);
    own.map(|mark| mark.proven_at).min()
}

pub(super) fn pod(member: &ObservedMember) -> Option<&EtcdPod> {
    match &member.supervisor {
        Some(MemberSupervisor::Pod(FoundEtcd::One(pod))) => Some(pod),
        _ => None,
    }
}

/// True if this restore's members were already verified: a marker says so or, if the markers were
/// lost, they serve and nothing is set aside.
fn is_verified(observed: &Restoring, cluster_id: ClusterId) -> bool {
    if verified_at(observed, cluster_id).is_some() {
        return true;
    }
    let mut running = observed.running.iter();
    let serves = running.any(|member| member.cluster_id == cluster_id && member.has_quorum);
    let is_set_aside = observed
        .apiservers
        .iter()
        .any(|apiserver| apiserver.is_set_aside)
        || observed
            .members
            .iter()
            .filter_map(pod)
            .any(|pod| pod.is_set_aside);
    serves && !is_set_aside
}

struct Builder<'a> {
    request: &'a ClusterRestore,
    observed: &'a Restoring,
    cluster: &'a RestoredCluster,
    stages: &'a [StageData],
    /// The snapshot's revision.
    revision: i64,
}

impl Builder<'_> {
    fn members(&self) -> impl Iterator<Item = (&ObservedMember, &StageData)> {
        self.observed.members.iter().zip(self.stages)
    }

    fn apiservers(
        &self,
    ) -> impl Iterator<Item = (&ObservedApiserver, &ApiserverManifest, &ApiserverTarget)> {
        self.observed
            .apiservers
            .iter()
            .filter_map(|seen| match (&seen.manifest, &seen.target) {
                (FoundManifest::One(manifest), Some(target)) => {
                    Some((seen, manifest.as_ref(), target))
                }
                _ => None,
            })
    }

    /// Plans the whole restore.
    fn all(&self) -> Result<Vec<Step>, Refusal> {
        let mut steps = Vec::new();
        for (member, stage) in self.members() {
            let stage = Action::StageData(Box::new(stage.clone()));
            steps.push(Step::new(&member.name, stage).independent());
        }
        for (seen, manifest, _) in self.apiservers() {
            steps.push(stop_apiserver(&seen.name, manifest, &manifest.text));
        }
        let targets: Vec<_> = self
            .apiservers()
            .map(|(.., target)| target.clone())
            .collect();
        if !targets.is_empty() {
            steps.push(Step::new(
                Target::Cluster,
                self.wait_stopped(targets, Vec::new()),
            ));
        }
        steps.extend(members::stops(self.observed, self.stages));
        let swaps = self.members();
        let swaps = swaps.map(|(member, stage)| (member.name.clone(), stage.swap.clone()));
        steps.push(Step::new(
            Target::Cluster,
            self.wait_stopped(Vec::new(), swaps.collect()),
        ));
        if !self.request.replace_running {
            let check = late_writes::check(self.request, self.observed, self.stages, self.revision);
            steps.push(Step::new(Target::Cluster, Action::VerifyNoWrites(check)));
        }
        steps.extend(bootstrap_guard::unit_steps(self.observed));
        let additions = retired_keys::additions(self.observed);
        let gets_keys = !additions.is_empty();
        steps.extend(additions);
        for (member, stage) in self.members() {
            let swap = Action::SwapData(Box::new(stage.swap.clone()));
            steps.push(Step::new(&member.name, swap));
        }
        steps.extend(members::starts(self.observed, self.stages)?);
        steps.push(Step::new(Target::Cluster, self.wait_restored()));
        steps.push(Step::new(
            Target::Cluster,
            Action::ProveRestored(VerifyRestored {
                cluster: self.cluster.clone(),
            }),
        ));
        self.restart_apiservers(&mut steps, true)?;
        steps.extend(retired_cas::step(self.request, self.observed));
        steps.extend(bootstrap_guard::kubeadm_step(self.request, self.observed));
        steps.extend(kubelets::steps(self.request, &self.observed.kubelets));
        self.drop_retired_keys(&mut steps, gets_keys, true)?;
        Ok(steps)
    }

    /// Plans what remains after the members were verified.
    fn remaining(&self) -> Result<Vec<Step>, Refusal> {
        let mut steps = Vec::new();
        for (member, _) in self.members() {
            // Started like an apiserver: it keeps running whatever fails later.
            let aside = pod(member).filter(|pod| pod.is_set_aside);
            if let Some(pod) = aside {
                let start = Action::StartPod(StartPod {
                    path: pod.path.clone(),
                    mode: pod.mode,
                    contents: with_next_attempt(&member.name, &bootstrap_guard::manifest(pod))?,
                    member: None,
                });
                steps.push(Step::new(&member.name, start));
            }
            steps.extend(members::start_if_stopped(self.observed, member));
        }
        let is_ours = |name: &NodeName| {
            let mut running = self.observed.running.iter();
            running.any(|member| {
                member.name == *name
                    && member.cluster_id == self.cluster.cluster_id
                    && member.has_quorum
            })
        };
        let has_marker = |member: &ObservedMember| {
            let mark = member.mark.as_ref();
            mark.is_some_and(|mark| mark.cluster_id == self.cluster.cluster_id)
        };
        let members = &self.observed.members;
        let is_settled = members.iter().all(|m| is_ours(&m.name) && has_marker(m));
        let mut restarts = Vec::new();
        self.restart_apiservers(&mut restarts, false)?;
        if !is_settled || !restarts.is_empty() {
            steps.push(Step::new(Target::Cluster, self.wait_restored()));
        }
        if !is_settled {
            steps.push(Step::new(
                Target::Cluster,
                Action::ProveRestored(VerifyRestored {
                    cluster: self.cluster.clone(),
                }),
            ));
        }
        let updates_kubeadm = !restarts.is_empty() || self.observed.kubeadm_lacks_state;
        steps.extend(restarts);
        steps.extend(
            retired_cas::step(self.request, self.observed)
                .filter(|_| updates_kubeadm || self.observed.has_retired_ca),
        );
        steps.extend(
            bootstrap_guard::kubeadm_step(self.request, self.observed).filter(|_| updates_kubeadm),
        );
        let kubelets = self.observed.kubelets.iter();
        steps.extend(kubelets::steps(
            self.request,
            kubelets.filter(|it| !it.has_node_now),
        ));
        self.drop_retired_keys(&mut steps, false, false)?;
        Ok(steps)
    }

    /// Writes the objects again with the present key, and restarts the apiservers that have retired ones.
    /// A key is taken out while its apiserver is stopped, so a run that is killed never leaves a
    /// process with a key that the file lacks. With `has_started_all`, earlier steps have started them.
    fn drop_retired_keys(
        &self,
        steps: &mut Vec<Step>,
        gets_keys: bool,
        has_started_all: bool,
    ) -> Result<(), Refusal> {
        let spec = &self.request.spec;
        let mut is_rewritten = false;
        for (seen, manifest, target) in self.apiservers() {
            let (Some(removal), Some(config), Some(master)) = (
                retired_keys::removal(seen, gets_keys),
                retired_keys::config_of(seen),
                spec.member(&seen.name),
            ) else {
                continue;
            };
            if !std::mem::replace(&mut is_rewritten, true) {
                let rewrite = RewriteEncrypted {
                    api: api_of(spec, master, &master.name),
                    etcd: manifest.settings.etcd.clone(),
                    resources: config.encrypted_resources(),
                    key: config.writing_key().map(str::to_owned),
                };
                let rewrite = Action::RewriteEncrypted(Box::new(rewrite));
                steps.push(Step::new(&seen.name, rewrite));
            }
            let text = if has_started_all || seen.is_set_aside {
                with_next_attempt(&seen.name, &manifest.text)?
            } else {
                manifest.text.clone()
            };
            let stopped = self.wait_stopped(vec![target.clone()], Vec::new());
            steps.extend([
                stop_apiserver(&seen.name, manifest, &text),
                Step::new(Target::Cluster, stopped),
                removal,
                start_apiserver(&seen.name, manifest, &text)?,
            ]);
            steps.extend(self.prove_apiserver(&seen.name, manifest, target, Vec::new()));
        }
        Ok(())
    }

    fn wait_restored(&self) -> Action {
        let running = self.observed.running.iter();
        let served = running.filter(|it| it.has_quorum && it.cluster_id != self.cluster.cluster_id);
        Action::WaitRestored(WaitRestored {
            cluster: self.cluster.clone(),
            served_before: Some(served.map(|member| member.name.clone()).collect()),
        })
    }

    fn wait_stopped(
        &self,
        apiservers: Vec<ApiserverTarget>,
        members: Vec<(NodeName, DataSwap)>,
    ) -> Action {
        Action::WaitStopped(WaitStopped {
            apiservers,
            members,
            deadline_seconds: self.request.wait_seconds,
        })
    }

    /// Restarts the apiservers one at a time. The next one follows once a write through the
    /// previous one was seen in etcd.
    fn restart_apiservers(&self, steps: &mut Vec<Step>, all: bool) -> Result<(), Refusal> {
        let mut restarted: Vec<ApiserverTarget> = Vec::new();
        for (seen, manifest, target) in self.apiservers() {
            let is_running = !all && !seen.is_set_aside && seen.ready.is_ok();
            if !is_running {
                if all || seen.is_set_aside {
                    steps.push(start_apiserver(&seen.name, manifest, &manifest.text)?);
                }
                steps.extend(self.prove_apiserver(&seen.name, manifest, target, restarted.clone()));
            }
            restarted.insert(0, target.clone());
        }
        Ok(())
    }

    /// Waits for an apiserver, and for a write through it, which the `others` must show too.
    fn prove_apiserver(
        &self,
        name: &NodeName,
        manifest: &ApiserverManifest,
        target: &ApiserverTarget,
        others: Vec<ApiserverTarget>,
    ) -> [Step; 2] {
        let wait = Action::WaitApiserver(WaitApiserver {
            target: Box::new(target.clone()),
            etcd: manifest.settings.etcd.clone(),
            file: manifest.path.clone(),
            deadline_seconds: self.request.wait_seconds,
        });
        let verify = Action::ProveWriteThrough(VerifyWriteThrough {
            target: Box::new(target.clone()),
            others,
            etcd: manifest.settings.etcd.clone(),
            is_same_manifest: true,
        });
        [wait, verify].map(|action| Step::new(name, action))
    }
}

/// Stops an apiserver whose manifest has this `text`.
fn stop_apiserver(name: &NodeName, manifest: &ApiserverManifest, text: &str) -> Step {
    let stop = StopPod {
        path: manifest.path.clone(),
        mode: manifest.mode,
        contents: text.to_owned(),
        old_data: None,
        release: None,
    };
    Step::new(name, Action::StopPod(stop))
}

/// Starts an apiserver whose manifest last had this `text`.
fn start_apiserver(
    name: &NodeName,
    manifest: &ApiserverManifest,
    text: &str,
) -> Result<Step, Refusal> {
    let start = StartPod {
        path: manifest.path.clone(),
        mode: manifest.mode,
        contents: with_next_attempt(name, text)?,
        member: None,
    };
    Ok(Step::new(name, Action::StartPod(start)))
}

/// Increments the attempt annotation. A static pod's UID is a hash of its manifest, and the kubelet
/// remembers how often a pod has crashed. After a disaster it has, so the kubelet would back off
/// for up to five minutes.
pub(super) fn with_next_attempt(name: &NodeName, text: &str) -> Result<String, Refusal> {
    let attempt = attempt_of(text).unwrap_or(1).saturating_add(1);
    let edit = Edit::SetAnnotation {
        key: ATTEMPT_ANNOTATION.to_owned(),
        value: attempt.to_string(),
    };
    patch(text, &[edit]).map_err(|error| {
        let what = format!("a manifest of {name} can't be marked as another attempt: {error}");
        let fix = "give its metadata annotations of one line each";
        Refusal::new(RefusalId::ManifestNotEditable, what, fix)
    })
}
