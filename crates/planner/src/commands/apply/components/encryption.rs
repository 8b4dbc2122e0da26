//! Switches the encryption of Secrets on, for `apiserver.encryptSecrets`.
//!
//! First every master gets a key that only decrypts, and its apiserver restarts with the flag, as for any
//! other setting. In a second round the key encrypts, and then the existing Secrets are written again.
//! Their former values stay in etcd's history and free pages, and so in every new backup, until a
//! compaction and a defragmentation drop them.
//!
//! Invariant: no apiserver encrypts before all of them run with the key.

use std::path::Path;

use etcdha_inventory::Inventory;
use etcdha_inventory::node_setup::{ComponentSettings, ConfiguredComponent, EncryptionState};
use etcdha_manifest::kubeadm::component::Component;
use etcdha_model::{ApiserverSpec, ClusterSpec, NodeName, Refusal, RefusalId, Sha256, advice, hex};
use etcdha_steps::{
    Action, Compact, CopyFromMaster, EncryptSecrets, Plan, ProveComponent, RemoveFile,
    RestartProgram, RewriteEncrypted, Serves, Starter, Step, Target,
};

use super::restart;
use crate::Planning;
use crate::commands::apply::ApplyFacts;
use crate::commands::apply::masters::pod_of;
use crate::commands::defrag;
use crate::guards::known::{not_collected, require};
use crate::guards::rotation::ensure_no_rotation_of_kubernetes;
use crate::request::{NodesRequest, WorkflowRequest};
use crate::rolling::{RollingCluster, controller_manager};

const FLAG: &str = ApiserverSpec::ENCRYPTION_FLAG;

fn apiservers(settings: &ComponentSettings) -> impl Iterator<Item = &ConfiguredComponent> {
    settings
        .found
        .iter()
        .filter(|found| found.facts.component == Component::Apiserver)
}

fn unusable(why: &str, fix: impl Into<etcdha_model::Fix>) -> Refusal {
    Refusal::new(
        RefusalId::ComponentSettingUnusable,
        format!("apiserver.encryptSecrets is set, but {why}"),
        fix.into(),
    )
}

/// Returns the step that gives the first master of a new cluster a key that encrypts from the start.
pub(super) fn first_key(spec: &ClusterSpec, master: &NodeName) -> Option<Step> {
    let create = EncryptSecrets {
        path: spec.encryption_file()?,
        creates: true,
        encrypts: true,
    };
    Some(Step::new(master, Action::EncryptSecrets(create)))
}

/// Returns the steps that give every master the same key, before the apiservers get the flag.
///
/// # Errors
/// The cluster has another encryption configuration, or has lost this one.
pub(super) fn provide_key(
    spec: &ClusterSpec,
    settings: &ComponentSettings,
) -> Result<Vec<Step>, Refusal> {
    let Some(path) = spec.encryption_file() else {
        return Ok(Vec::new());
    };
    if let Some(damage) = &settings.encryption.damage {
        return Err(unusable(
            &format!("a configuration is damaged, {damage}"),
            "copy it from another master, or from a backup",
        ));
    }
    let declared = spec.apiserver.settings();
    let mut named = Vec::from_iter(declared.values_of(FLAG).into_iter().map(str::to_owned));
    let mut is_in_use = false;
    for found in apiservers(settings) {
        let own = pod_of(&found.facts)?.flag(FLAG).map(str::to_owned);
        is_in_use |= own.is_some();
        named.extend(own);
    }
    if let Some(other) = named.iter().find(|value| Path::new(value) != path) {
        let why = format!("the apiservers have an encryption configuration of their own, {other}");
        return Err(unusable(
            &why,
            "delete apiserver.encryptSecrets; that file stays in use",
        ));
    }
    let holders = &settings.encryption.masters;
    let mut lacking = apiservers(settings)
        .map(|found| &found.facts.node)
        .filter(|name| !holders.contains_key(*name));
    let mut steps = Vec::new();
    let source = match holders.keys().next() {
        Some(holder) => holder,
        None if is_in_use => {
            let why = format!(
                "no master has {}, with the key of the stored Secrets",
                path.display()
            );
            return Err(unusable(
                &why,
                advice!("put it back: {}", WorkflowRequest::RestoreFiles(None)),
            ));
        }
        None => {
            let Some(first) = lacking.next() else {
                return Ok(steps);
            };
            let create = EncryptSecrets {
                path: path.clone(),
                creates: true,
                encrypts: false,
            };
            steps.push(Step::new(first, Action::EncryptSecrets(create)));
            first
        }
    };
    for name in lacking {
        let copy = CopyFromMaster {
            from: source.clone(),
            paths: vec![path.clone()],
            directories: Vec::new(),
        };
        steps.push(Step::new(name, Action::CopyFromMaster(copy)));
    }
    Ok(steps)
}

/// Returns true if [`plan`] may have steps, so that it needs the apiservers and the members.
pub(super) fn is_due(spec: &ClusterSpec, settings: &ComponentSettings) -> bool {
    let encryption = &settings.encryption;
    let is_loaded = encryption
        .masters
        .values()
        .all(|state| *state == EncryptionState::Encrypts);
    let is_done = is_loaded && encryption.is_complete && encryption.with_history_mark.is_empty();
    spec.apiserver.encrypt_secrets && !is_done
}

/// Plans the second round of restarts, and the rewriting.
pub(in crate::commands::apply) fn plan(
    request: &Planning<NodesRequest>,
    observed: &ApplyFacts,
) -> Result<Plan, Refusal> {
    let settings = require(
        &observed.setup.components,
        "the settings of the control plane",
    )?;
    let settings = settings.filter(|settings| is_due(&request.spec, settings));
    let (Some(path), Some(settings)) = (request.spec.encryption_file(), settings) else {
        return Ok(Plan::default());
    };
    let has_key = |found: &&ConfiguredComponent| {
        let running = &found.facts.running;
        !running.is_empty() && running.iter().all(|flags| flags.contains_key(FLAG))
    };
    let mut plan = Plan::default();
    if request.no_restart {
        plan.postponed
            .push("--no-restart postpones the encryption of Secrets.".to_owned());
    } else if apiservers(settings).filter(has_key).count() < request.spec.control_planes().count() {
        plan.notes.push(
            "Secrets are encrypted only once the apiservers of all masters run with the key."
                .to_owned(),
        );
    } else {
        plan = switch_on(request, observed, settings, &path)?;
    }
    Ok(plan)
}

fn switch_on(
    request: &Planning<NodesRequest>,
    observed: &ApplyFacts,
    settings: &ComponentSettings,
    path: &Path,
) -> Result<Plan, Refusal> {
    ensure_no_rotation_of_kubernetes(&observed.inventory)?;
    let (_, facts) = observed.require_nodes()?;
    let surroundings = restart::surroundings(request, &observed.inventory)?;
    let apiserver_of = |name: &NodeName| {
        surroundings
            .apiserver(name)
            .ok_or_else(|| not_collected(format!("the apiserver of {name}")))
    };
    let mut rolling = restart::rolling(request, &observed.inventory, &surroundings, false)?;
    for found in apiservers(settings) {
        let name = &found.facts.node;
        if settings.encryption.masters.get(name) == Some(&EncryptionState::Encrypts) {
            continue;
        }
        let apiserver = apiserver_of(name)?;
        let edit = EncryptSecrets {
            path: path.to_owned(),
            creates: false,
            encrypts: true,
        };
        let restart = RestartProgram {
            program: Component::Apiserver.name().to_owned(),
            starter: Starter::Manifest(apiserver.wait.file.clone()),
            old: Vec::new(),
            in_place: false,
        };
        let proof = ProveComponent {
            serves: Serves::Apiserver(Box::new(apiserver.wait.clone())),
            old_processes: found.processes.clone(),
            release: None,
        };
        rolling.drained(Some(apiserver).filter(|found| found.is_ready), |rolling| {
            for action in [
                Action::EncryptSecrets(edit),
                Action::RestartProgram(restart),
                Action::ProveComponent(Box::new(proof)),
                // The first round has just interrupted this apiserver.
                controller_manager::restart(),
            ] {
                rolling.plan.steps.push(Step::new(name, action));
            }
        })?;
    }
    let rewrite = RewriteEncrypted {
        api: facts.api.clone(),
        etcd: apiserver_of(&facts.source)?.wait.etcd.clone(),
        resources: vec!["secrets".to_owned()],
        key: None,
    };
    let mut plan = rolling.plan;
    plan.steps.push(Step::new(
        &facts.source,
        Action::RewriteEncrypted(Box::new(rewrite)),
    ));
    drop_history(request, &observed.inventory, &mut plan)?;
    for name in apiservers(settings).map(|found| &found.facts.node) {
        let remove = RemoveFile {
            what: "the mark of an unfinished encryption".to_owned(),
            path: EncryptSecrets::history_mark(path),
            mode: 0o600,
            sha256: hex(&Sha256::digest(b"")),
        };
        plan.steps.push(Step::new(name, Action::RemoveFile(remove)));
    }
    plan.differences
        .push("All Secrets are encrypted in etcd, and its history is dropped.".to_owned());
    plan.notes
        .push("Earlier backups still have the Secrets in clear text.".to_owned());
    plan.notes.push(format!(
        "Later backups are useless without {}, which only a backup with a recipient includes.",
        path.display()
    ));
    Ok(plan)
}

/// Adds the steps that take the former values of the Secrets out of every member's database.
fn drop_history(
    request: &Planning<NodesRequest>,
    inventory: &Inventory,
    plan: &mut Plan,
) -> Result<(), Refusal> {
    let options = request.options();
    let turns = defrag::plan(&RollingCluster::of(inventory, &options)?, &[], true)?;
    let revision = Compact::CURRENT;
    let compact = Action::Compact(Compact { revision });
    plan.steps.push(Step::new(Target::Cluster, compact));
    plan.steps.extend(turns.steps);
    for note in turns.notes {
        if !plan.notes.contains(&note) {
            plan.notes.push(note);
        }
    }
    Ok(())
}
