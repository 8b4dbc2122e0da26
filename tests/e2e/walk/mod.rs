//! Random walks through the life of a cluster on five hosts.
//!
//! A move is a command, mostly with a fault at one of its steps, or an event such as a host that
//! leaves. Two operators take turns. They do what each message advises, and the walk fails if that
//! does not lead to a healthy cluster, or if one of the [`invariants`] is broken.
//!
//! A seed fixes the choices, but not the timing or the leader, so a failure may take several runs
//! to repeat. [`settings`] lists the environment variables.

mod advice;
mod clients;
mod command;
mod driver;
mod faults;
mod follow;
mod goals;
mod hosts;
mod invariants;
mod maintenance;
mod moves;
mod named;
mod operators;
pub(crate) mod random;
mod settings;
mod transcript;
mod view;

use std::sync::Mutex;
use std::thread;

use etcdha_testbed::EtcdRelease;
use settings::{Series, Settings};

/// This seed has a restore while clients write, a cut connection, a kill with `resume`, an outdated
/// file, and a host that returns empty. After a change of the moves or their weights, read its
/// transcript, and choose another seed if it has become dull.
#[test]
fn a_fixed_walk_keeps_the_invariants() {
    let settings = Settings {
        seed: 21,
        moves: 8,
        maintenance: 0,
        release: EtcdRelease::V3_5,
    };
    if let Err(failure) = driver::run(settings) {
        panic!("{failure}");
    }
}

/// Left to `scripts/soak random`. A walk that fails does not stop the others.
#[test]
fn random_walks_keep_the_invariants() {
    let Series { walks, jobs } = Series::from_environment();
    let count = walks.len();
    let (waiting, failures) = (Mutex::new(walks.into_iter()), Mutex::new(Vec::new()));
    let next = || waiting.lock().unwrap().next();
    thread::scope(|scope| {
        for _ in 0..jobs {
            scope.spawn(|| {
                while let Some(settings) = next() {
                    let failure = driver::run(settings).err();
                    failures.lock().unwrap().extend(failure);
                }
            });
        }
    });
    let failures = failures.into_inner().unwrap();
    assert!(
        failures.is_empty(),
        "{} of {count} walks failed\n\n{}",
        failures.len(),
        failures.join("\n\n")
    );
}
