//! Cuts an inventory down to what the collector would have filled.

use etcdha_inventory::{Fact, Inventory, Part};

/// Returns the inventory without the facts of the examples that are not among these parts. A planner
/// that reads a part without asking for it then fails its test.
pub fn only(inventory: &Inventory, parts: &[Part]) -> Inventory {
    fn keep<T>(fact: &mut Fact<T>, is_wanted: bool) {
        if !is_wanted {
            *fact = Fact::NotCollected;
        }
    }
    let wants = |part| parts.contains(&part);
    let mut left = inventory.clone();
    keep(&mut left.etcd, wants(Part::Etcd));
    keep(&mut left.apiservers, wants(Part::Apiservers));
    keep(&mut left.drift, wants(Part::Drift));
    keep(&mut left.lint, wants(Part::Lint));
    keep(&mut left.kubernetes, wants(Part::Kubernetes));
    if !wants(Part::Releases) {
        left.etcd_details.cluster_versions.clear();
    }
    for host in &mut left.hosts {
        keep(&mut host.setup, wants(Part::Setups));
        keep(&mut host.process, wants(Part::Setups));
        keep(&mut host.start_file, wants(Part::StartFiles));
        keep(&mut host.data, wants(Part::DataDirectories));
        keep(&mut host.database, wants(Part::Databases));
        keep(&mut host.log_owner, wants(Part::Databases));
        keep(&mut host.programs, wants(Part::Databases));
        keep(&mut host.next_start, wants(Part::NextStarts));
        keep(&mut host.flawed_tls_files, wants(Part::Releases));
        keep(&mut host.health, wants(Part::Health));
        keep(&mut host.front_end, wants(Part::FrontEnds));
        keep(
            &mut host.drains,
            wants(Part::FrontEnds) || wants(Part::Leftovers),
        );
    }
    left
}
