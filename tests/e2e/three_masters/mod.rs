//! Control planes of three masters on real Kubernetes. Each takes minutes, so `tests/tiers` leaves
//! most of them to `scripts/soak`, and limits how many run at a time.

mod applied_fields;
pub(crate) mod apply;
mod bare;
mod components;
mod endpoint;
mod endpoint_guards;
mod etcdctl_snapshot;
mod expired;
pub(crate) mod fields;
mod first_restart;
mod frontend;
mod frontend_load;
pub(crate) mod hand_back;
mod histories;
mod in_use;
mod ipvs_worker;
mod least_loss;
mod lost_files;
mod maintenance;
mod other_releases;
mod prediction;
mod proxy_drain;
mod repoint;
mod restore;
mod rotation;
mod total_loss;
mod total_loss_with_store;
mod traffic;
mod undelete;
mod upgrade;
mod verdict;
mod worst_day;
mod writer;

use crate::kubernetes::masters::Masters;

const NAMES: [&str; 3] = ["m1", "m2", "m3"];

#[test]
fn apiservers_are_repointed_and_rolled_back_despite_failures() {
    repoint::run(&Masters::grown(NAMES));
}

#[tokio::test(flavor = "multi_thread")]
async fn all_masters_lose_their_data_and_are_restored_despite_failures() {
    println!("{}", restore::run_all(&Masters::stock(&NAMES)).await);
}

#[test]
fn the_documented_commands_grow_a_cluster_and_bring_it_back_after_power_cuts() {
    println!("{}", worst_day::run());
}
