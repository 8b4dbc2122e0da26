//! Plans `restore --only`, which brings back some keys or objects and leaves all others alone.
//!
//! Objects go through the API, although that gives them new UIDs. Written into etcd, a Service would not
//! get its address reserved, and one value that an apiserver can't read would keep it from becoming ready.

mod difference;
mod kinds;
mod objects;
mod order;
pub mod refusals;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, HashMap};

pub use difference::{changed_fields, changed_value};
use etcdha_inventory::undeleting::{EarlierKey, KeyState, Objects};
use etcdha_model::kubernetes::ObjectId;
use etcdha_model::{counted, some_of};
use etcdha_steps::{Action, KeyWrite, ObjectWrite, Plan, RestoreKeys, Step, Target};
pub use objects::{replaceable, wanted};

pub const COMMAND: &str = "restore --only";

/// The most keys and objects whose differences a plan shows.
const MAX_DIFFERENCES: usize = 100;

/// What the operator has asked for.
#[derive(Clone, Debug, Default)]
pub struct Undelete {
    /// The selection, and the moment that it is taken from.
    pub what: String,
    pub source: String,
    pub replaces: bool,
    pub wait_seconds: u64,
}

/// A plan, and what its steps write.
#[derive(Debug, Default)]
pub struct Planned {
    pub plan: Plan,
    pub keys: Vec<KeyWrite>,
    pub batches: Vec<Vec<ObjectWrite>>,
    /// For the former UID of each object that exists, the one that it has now.
    pub uids: HashMap<String, String>,
    pub expectations: Vec<Expectation>,
    /// The number of keys and objects that should come back and can't.
    pub lost: usize,
}

/// A claim that was bound, or a workload that had ready pods.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Expectation {
    pub id: ObjectId,
    pub path: String,
    ready_pods: u64,
}

/// The notes of a plan. Each is one sentence with the names that it applies to.
#[derive(Default)]
struct Notes(BTreeMap<String, Vec<String>>);

impl Notes {
    fn add(&mut self, sentence: impl Into<String>, name: String) {
        let sentence = sentence.into();
        tracing::info!("{sentence}: {name}");
        self.0.entry(sentence).or_default().push(name);
    }
}

pub fn plan(request: &Undelete, keys: Vec<EarlierKey>, objects: &Objects) -> Planned {
    let mut planned = Planned::default();
    let mut notes = Notes::default();
    add_keys(request, keys, &mut planned, &mut notes);
    objects::add(request, objects, &mut planned, &mut notes);
    let plan = &mut planned.plan;
    plan.command = COMMAND.to_owned();
    plan.headline = format!("bring back {} from {}", request.what, request.source);
    for (sentence, names) in notes.0 {
        let names = some_of(names.iter().map(String::as_str));
        plan.notes.push(format!("{sentence}: {names}."));
    }
    if plan.replaced_values.len() > MAX_DIFFERENCES {
        let more = plan.replaced_values.split_off(MAX_DIFFERENCES).len();
        let more = format!("and {}", counted(more, "more difference"));
        plan.replaced_values.push(more);
    }
    planned
}

fn add_keys(request: &Undelete, keys: Vec<EarlierKey>, planned: &mut Planned, notes: &mut Notes) {
    for EarlierKey { stored, now } in keys {
        let name = stored.shown();
        let revision = match now {
            _ if stored.has_lease => Err("These keys had a lease, and are left out"),
            KeyState::Missing => Ok(0),
            KeyState::Same => Err("These keys exist, with the same value"),
            KeyState::Different { .. } if !request.replaces => {
                Err("These keys have another value now, and keep it without --replace")
            }
            KeyState::Different {
                revision,
                difference,
            } => {
                let line = format!("{name}: {difference}");
                planned.plan.replaced_values.push(line);
                Ok(revision)
            }
        };
        match revision {
            Ok(revision) => {
                tracing::info!("it comes back: {name}");
                planned.keys.push(KeyWrite { stored, revision });
            }
            Err(why) => notes.add(why, name),
        }
    }
    for replaces in [false, true] {
        let writes = planned.keys.iter();
        let writes = writes.filter(|write| (write.revision != 0) == replaces);
        let names = Vec::from_iter(writes.map(|write| write.stored.shown()));
        if !names.is_empty() {
            let step = RestoreKeys {
                replaces,
                count: names.len(),
                examples: some_of(names.iter().map(String::as_str)),
            };
            planned.push(Action::RestoreKeys(step));
        }
    }
}

impl Planned {
    /// The steps are those of any client. They change no host, so an interrupted run holds up no other
    /// command, and no other command holds them up.
    fn push(&mut self, action: Action) {
        self.plan.steps.push(Step::new(Target::Operator, action));
    }
}
