//! What an instance tracks. keepalived parses from top to bottom, so it ignores anything that is
//! defined below the instance.

use std::collections::HashMap;

use super::super::Sink;
use super::super::blocks::Block;
use super::super::rule::Rule;
use super::instance::{Instance, Weight};

/// The tracking lists of an instance or a group, and the blocks that define their entries.
const TRACKED: [(&str, &[&str]); 3] = [
    ("track_script", &["vrrp_script"]),
    ("track_process", &["vrrp_track_process"]),
    ("track_file", &["vrrp_track_file", "track_file"]),
];

/// True if a group tracks something for all of its instances.
pub(super) fn has_tracking(group: &Block) -> bool {
    TRACKED.iter().any(|(list, _)| group.find(list).is_some())
}

/// The definitions seen so far.
pub(super) struct Definitions<'b> {
    known: HashMap<(&'static str, &'b str), &'b Block>,
    /// True if some definitions may be in a file that was not given.
    is_partial: bool,
}

impl<'b> Definitions<'b> {
    pub(super) fn new(root: &Block) -> Self {
        let begins = |it: &Block| {
            let name = it.name();
            name == "global_defs" || name == "vrrp_script" || name == "vrrp_track_process"
        };
        Self {
            known: HashMap::new(),
            is_partial: !root.children.iter().any(begins) || !root.all("include").is_empty(),
        }
    }

    /// Records the block if it is a definition.
    pub(super) fn read(&mut self, block: &'b Block) {
        for (list, kinds) in TRACKED {
            if let Some(name) = block.value().filter(|_| kinds.contains(&block.name())) {
                self.known.insert((list, name), block);
            }
        }
    }

    /// Reads an instance's tracking lists. Returns true if it tracks anything.
    pub(super) fn read_tracking(
        &self,
        block: &Block,
        instance: &mut Instance,
        keeps_weights: bool,
        sink: &mut Sink<'_>,
    ) -> bool {
        let mut has_tracking = false;
        for (list, kinds) in TRACKED {
            for entry in block.named(list).flat_map(|it| &it.children) {
                let defined = self.known.get(&(list, entry.name()));
                if defined.is_none() && !self.is_partial {
                    let what = format!(
                        "{} tracks {}, which no {} above it defines",
                        instance.name,
                        entry.name(),
                        kinds[0]
                    );
                    sink.report(Rule::NothingTracked, entry.at, what);
                    // Avoid a second finding for the same problem.
                    has_tracking = true;
                    continue;
                }
                has_tracking = true;
                let Some(weight) = weight(entry, defined.copied()) else {
                    continue;
                };
                if keeps_weights && !instance.is_owner() {
                    instance.weights.push(weight);
                } else {
                    report_ignored_weight(instance, &weight, sink);
                }
            }
        }
        has_tracking
    }
}

fn report_ignored_weight(instance: &Instance, weight: &Weight, sink: &mut Sink<'_>) {
    let why = if instance.is_owner() {
        "with priority 255"
    } else {
        "in a vrrp_sync_group"
    };
    let Weight { name, by, .. } = weight;
    let what = format!(
        "{} ignores {name}, which has weight {by}, {why}",
        instance.name
    );
    sink.report(Rule::NothingTracked, weight.at, what);
}

/// The weight of the list entry, or else that of the definition; `None` if it is zero.
fn weight(entry: &Block, defined: Option<&Block>) -> Option<Weight> {
    let own = entry.after("weight").map(|text| (entry.at, text));
    let general = || {
        let line = defined?.find("weight")?;
        Some((line.at, line.value()?))
    };
    let (at, text) = own.or_else(general)?;
    let by = text.parse::<i32>().ok().filter(|by| *by != 0)?;
    let name = entry.name().to_owned();
    Some(Weight { at, name, by })
}
