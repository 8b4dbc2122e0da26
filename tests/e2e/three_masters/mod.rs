//! Control planes of three masters on real Kubernetes. Each takes minutes, so `tests/nextest.toml` has them begin, and says how
//! many run at a time.

mod frontend;
mod frontend_load;
mod repoint;
mod restore;

use crate::kubernetes::masters::Masters;

const NAMES: [&str; 3] = ["m1", "m2", "m3"];

#[test]
fn apiservers_are_repointed_and_go_back_whatever_happens_on_the_way() {
    repoint::play(&Masters::grown(NAMES));
}

#[tokio::test(flavor = "multi_thread")]
async fn all_masters_lose_their_data_and_get_it_back_whatever_happens_on_the_way() {
    println!("{}", restore::play(&Masters::grown(NAMES)).await);
}
