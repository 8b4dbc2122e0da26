//! Gives the apiservers, controller managers and schedulers the flags, volumes and files that the cluster
//! file declares. `edit.rs` works out what one master lacks, this file orders the restarts, and
//! `restart.rs` has the steps of one.
//!
//! For each component, the masters take turns. A failed turn is undone and ends the run, so the masters
//! after it are not touched. kubeadm's configuration is changed last, because `kubeadm upgrade` and new
//! masters must not get a setting with which no master has served.
//!
//! Invariant: a setting is removed only if the cluster's record shows that the file has declared it. The
//! record gains a name before the first turn, and loses one only after all masters have had theirs.

mod edit;
pub(super) mod encryption;
pub(super) mod restart;
#[cfg(test)]
pub(crate) mod tests;

use std::collections::BTreeSet;

use etcdha_inventory::Inventory;
use etcdha_inventory::node_setup::{ComponentFacts, ComponentSettings};
use etcdha_inventory::nodes::ClusterNodes;
use etcdha_manifest::kubeadm::ClusterConfiguration;
use etcdha_manifest::kubeadm::component::{Component, DeclaredNames};
use etcdha_model::{
    ClusterSpec, ComponentSpec, ExtraArg, Refusal, RefusalId, counted, without_secret,
};
use etcdha_steps::{Action, CopySecret, Plan, RecordSettings, Step, Target, UpdateKubeadmConfig};

use crate::Planning;
use crate::commands::apply::ApplyFacts;
use crate::commands::apply::masters::pod_of;
use crate::guards::known::require;
use crate::request::{NodesRequest, WorkflowRequest};
use edit::Turn;
use restart::ComponentRestart;

/// What the file asks of one component.
#[derive(Clone)]
struct Wanted {
    component: Component,
    /// Its key in the cluster file.
    key: &'static str,
    declared: ComponentSpec,
    recorded: DeclaredNames,
    /// The recorded names that the file no longer has.
    deleted: DeclaredNames,
}

impl Wanted {
    fn of(spec: &ClusterSpec, settings: &ComponentSettings, component: Component) -> Self {
        let (key, declared) = component.declared(spec);
        let recorded = settings
            .recorded
            .get(&component)
            .cloned()
            .unwrap_or_default();
        let deleted = recorded.without(&DeclaredNames::of(&declared));
        Self {
            component,
            key,
            declared,
            recorded,
            deleted,
        }
    }

    /// Returns the names of the declared and of the deleted flags.
    fn flag_names(&self) -> BTreeSet<&str> {
        let declared = self.declared.extra_args.iter().map(|arg| &arg.name);
        declared
            .chain(&self.deleted.flags)
            .map(String::as_str)
            .collect()
    }

    /// Returns kubeadm's configuration with these settings.
    fn configuration(&self, text: &str) -> Result<ClusterConfiguration, Refusal> {
        let (mut config, api) =
            ClusterConfiguration::parse(text).map_err(|why| self.not_recordable(&why))?;
        config
            .declare(api, self.component, &self.declared, &self.deleted)
            .map_err(|why| self.not_recordable(&why))?;
        Ok(config)
    }

    fn not_recordable(&self, why: &str) -> Refusal {
        let what = format!(
            "kubeadm-config can't get the settings under {}: {why}",
            self.key
        );
        let fix = "correct the cluster file, or that ConfigMap: kubectl -n kube-system edit configmap kubeadm-config";
        Refusal::new(RefusalId::KubeadmConfigByHand, what, fix)
    }
}

/// Returns kubeadm's configuration with the flags that a master has now, and with those of the file,
/// unless they are the same. What kubeadm renders from them shows the default of a deleted flag, and which
/// other flags it adds or drops for the declared ones.
///
/// # Errors
/// The configuration or the manifest can't be edited.
pub fn configurations_to_render(
    spec: &ClusterSpec,
    facts: &ClusterNodes,
    settings: &ComponentSettings,
    found: &ComponentFacts,
) -> Result<Option<[ClusterConfiguration; 2]>, Refusal> {
    let wanted = Wanted::of(spec, settings, found.component);
    let pod = pod_of(found)?;
    let mut present = wanted.clone();
    present.declared.extra_args.clear();
    present.deleted.flags.clear();
    let mut differs = !wanted.deleted.flags.is_empty();
    for name in wanted.flag_names() {
        let values = pod.flags().get(name).cloned().unwrap_or_default();
        differs |= values != wanted.declared.values_of(name);
        present
            .deleted
            .flags
            .extend(values.is_empty().then(|| name.to_owned()));
        let args = values.into_iter().map(|value| ExtraArg {
            name: name.to_owned(),
            value,
        });
        present.declared.extra_args.extend(args);
    }
    if !differs {
        return Ok(None);
    }
    let text = &facts.kubeadm.text;
    Ok(Some([
        present.configuration(text)?,
        wanted.configuration(text)?,
    ]))
}

/// Returns true if a component has to restart, so that the plan needs what the turns depend on.
///
/// # Errors
/// A setting can't work.
pub fn is_restart_due(
    request: &Planning<NodesRequest>,
    facts: &ClusterNodes,
    settings: &ComponentSettings,
) -> Result<bool, Refusal> {
    let mut is_due = encryption::is_due(&request.spec, settings);
    for component in Component::ALL {
        is_due |= !edit::turns(
            request,
            facts,
            &Wanted::of(&request.spec, settings, component),
            settings,
        )?
        .is_empty();
    }
    Ok(is_due)
}

/// Says what will change, for a run that changes the members first. The turns of masters that have yet
/// to join can't be predicted.
///
/// # Errors
/// A setting can't work on a master that runs now.
pub fn announce(request: &Planning<NodesRequest>, observed: &ApplyFacts) -> Result<Plan, Refusal> {
    let mut plan = Plan::default();
    let Some(settings) = require(
        &observed.setup.components,
        "the settings of the control plane",
    )?
    else {
        return Ok(plan);
    };
    let (_, facts) = observed.require_nodes()?;
    encryption::provide_key(&request.spec, settings)?;
    for component in Component::ALL {
        let wanted = Wanted::of(&request.spec, settings, component);
        let turns = edit::turns(request, facts, &wanted, settings)?;
        describe(&mut plan, request, &wanted, &turns);
        if request.no_restart && !turns.is_empty() {
            continue;
        }
        let all_names = DeclaredNames::of(&wanted.declared).union(&wanted.recorded);
        plan.steps
            .extend(record(facts, component, &wanted.recorded, &all_names));
        if !turns.is_empty() {
            plan.notes.push(format!(
                "Afterwards, each {} restarts in turn with the settings of the file.",
                component.name()
            ));
        }
    }
    Ok(plan)
}

pub(super) fn plan(
    request: &Planning<NodesRequest>,
    observed: &ApplyFacts,
) -> Result<Plan, Refusal> {
    let mut plan = Plan::default();
    let Some(settings) = require(
        &observed.setup.components,
        "the settings of the control plane",
    )?
    else {
        return Ok(plan);
    };
    let (_, facts) = observed.require_nodes()?;
    let mut config = facts.kubeadm.text.clone();
    let key = encryption::provide_key(&request.spec, settings)?;
    plan.steps
        .extend(key.into_iter().filter(|_| !request.no_restart));
    for component in Component::ALL {
        let wanted = Wanted::of(&request.spec, settings, component);
        let turns = edit::turns(request, facts, &wanted, settings)?;
        describe(&mut plan, request, &wanted, &turns);
        if request.no_restart && !turns.is_empty() {
            continue;
        }
        let names = DeclaredNames::of(&wanted.declared);
        let all_names = names.union(&wanted.recorded);
        plan.steps
            .extend(record(facts, component, &wanted.recorded, &all_names));
        if !turns.is_empty() {
            let restarts = take_turns(request, &observed.inventory, turns)?;
            plan.steps.extend(restarts.steps);
            plan.notes.extend(restarts.notes);
            plan.notes.extend(issuer_warning(facts, &wanted.declared));
        }
        update_kubeadm_config(&mut plan, facts, &wanted, &mut config)?;
        // A master that can't be reached may still have a deleted setting.
        let reached = settings
            .found
            .iter()
            .filter(|found| found.facts.component == component);
        if reached.count() >= request.spec.control_planes().count() {
            plan.steps
                .extend(record(facts, component, &all_names, &names));
        }
    }
    Ok(plan)
}

/// The first issuer signs. Before 1.36, kubeadm sorts the values of a flag, and its configuration has no
/// way to keep their order (kubernetes/kubernetes pull request 135400).
fn issuer_warning(facts: &ClusterNodes, declared: &ComponentSpec) -> Option<String> {
    let issuers = declared.values_of("service-account-issuer");
    let sorted_first = issuers.iter().min()?;
    let sorts = (facts.kubeadm.config.version()).is_none_or(|it| !it.at_least(36));
    (sorts && issuers.first() != Some(sorted_first)).then(|| {
        format!(
            "Before 1.36, kubeadm upgrade sorts the issuers, so that {sorted_first} signs new tokens. \
             After each upgrade, run: {}",
            WorkflowRequest::Apply
        )
    })
}

fn describe(
    plan: &mut Plan,
    request: &Planning<NodesRequest>,
    wanted: &Wanted,
    turns: &[Turn<'_>],
) {
    let program = wanted.component.name();
    if turns.is_empty() {
        return;
    }
    if request.no_restart {
        plan.postponed.push(format!(
            "--no-restart postpones the restart of {program} with the settings under {}.",
            wanted.key
        ));
        return;
    }
    plan.settings
        .extend(turns.iter().flat_map(|turn| turn.changes.clone()));
    if turns.iter().any(|turn| turn.changes_encryption) && !request.spec.apiserver.encrypt_secrets {
        plan.notes.push("An apiserver can't read a Secret that another has encrypted with a key that it lacks. Add a new key after the present ones, apply that, and only then move it to the first place.".to_owned());
    }
    if turns.iter().any(|turn| turn.changes.is_empty()) {
        plan.differences.push(format!(
            "Each {program} runs with the settings of the file."
        ));
    }
}

fn record(
    facts: &ClusterNodes,
    component: Component,
    before: &DeclaredNames,
    after: &DeclaredNames,
) -> Option<Step> {
    let record = RecordSettings {
        api: facts.api.clone(),
        component,
        before: before.clone(),
        after: after.clone(),
    };
    (before != after).then(|| Step::new(Target::Cluster, Action::RecordSettings(Box::new(record))))
}

fn take_turns(
    request: &Planning<NodesRequest>,
    inventory: &Inventory,
    turns: Vec<Turn<'_>>,
) -> Result<Plan, Refusal> {
    let surroundings = restart::surroundings(request, inventory)?;
    let mut rolling = restart::rolling(request, inventory, &surroundings, false)?;
    for turn in turns {
        let turn = ComponentRestart {
            facts: &turn.found.facts,
            processes: &turn.found.processes,
            manifest: turn.manifest,
            files: turn.files,
            release: None,
        };
        restart::add(&mut rolling, request, &surroundings, turn)?;
    }
    Ok(rolling.plan)
}

/// `text` is the configuration as the earlier steps leave it.
fn update_kubeadm_config(
    plan: &mut Plan,
    facts: &ClusterNodes,
    wanted: &Wanted,
    text: &mut String,
) -> Result<(), Refusal> {
    let config = wanted.configuration(text)?;
    if !plan.is_empty() {
        let skipped = config.skipped.iter().map(|note| without_secret(note));
        plan.notes.extend(skipped.map(|note| {
            format!("kubeadm upgrade will not keep a flag. In kubeadm-config, {note}.")
        }));
    }
    if config.changes.is_empty() {
        return Ok(());
    }
    let after = config.text().map_err(|why| wanted.not_recordable(&why))?;
    let update = UpdateKubeadmConfig {
        url: facts.api.url.clone(),
        credentials: facts.api.credentials.clone(),
        before: std::mem::replace(text, after.clone()),
        after,
        what: Some(format!(
            "make {} for {}",
            counted(config.changes.len(), "change"),
            wanted.component.name()
        )),
    };
    plan.steps.push(Step::new(
        Target::Cluster,
        Action::UpdateKubeadmConfig(update),
    ));
    Ok(())
}

/// Returns the steps that give the first master of a new cluster the files of its components.
pub(super) fn first_files(
    request: &Planning<NodesRequest>,
    facts: &ClusterNodes,
) -> Result<Vec<Step>, Refusal> {
    let mut steps = Vec::from_iter(encryption::first_key(&request.spec, &facts.source));
    for (key, declared) in request.spec.components() {
        for file in declared.files {
            edit::digest_of(request, key, &file)?;
            steps.push(Step::new(
                &facts.source,
                Action::CopySecret(CopySecret {
                    from: file.from,
                    path: file.path,
                }),
            ));
        }
    }
    Ok(steps)
}
