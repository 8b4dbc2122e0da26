//! Fuzzes `doctor --from`: a saved inventory is refused or examined, and can be saved again.

use etcdha_inventory::Inventory;
use etcdha_planner::examine::doctor::{Examination, html, metrics};

pub(crate) fn run(bytes: &[u8]) {
    let Ok(inventory) = Inventory::from_json(bytes) else {
        return;
    };
    if let Some(spec) = &inventory.declared {
        let found = Examination::of(&inventory, spec, &[]);
        assert!(html::render(&found).contains("</h1>"));
        assert!(metrics::render(&found).contains("etcdha_findings"));
    }
    inventory.to_json().expect("what was read can be written");
}
