//! Which walks to run, from the environment.
//!
//! | Variable | Meaning | Default |
//! |---|---|---|
//! | `ETCDHA_WALK_SEED` | seed of the first walk; the others count up from it | 1 |
//! | `ETCDHA_WALK_MOVES` | moves in each walk | 10 |
//! | `ETCDHA_WALK_MAINTENANCE` | percentage of the moves that maintenance follows | 30 |
//! | `ETCDHA_WALK_ETCD` | `3.4` or `3.5` | 3.4 for every fourth seed |
//! | `ETCDHA_WALK_COUNT` | number of walks | 1 |
//! | `ETCDHA_WALK_JOBS` | walks that run side by side | 2 |

use std::env;
use std::fmt;
use std::num::NonZeroUsize;
use std::str::FromStr;

use etcdha_testbed::EtcdRelease;

/// Everything that determines the choices of one walk.
#[derive(Clone, Copy, Debug)]
pub(super) struct Settings {
    pub(super) seed: u64,
    pub(super) moves: usize,
    pub(super) maintenance: usize,
    pub(super) release: EtcdRelease,
}

impl Settings {
    /// The walk that a seed stands for if no variable changes it.
    pub(super) fn of_seed(seed: u64) -> Self {
        Self {
            seed,
            moves: 10,
            maintenance: 30,
            release: match seed % 4 {
                0 => EtcdRelease::V3_4,
                _ => EtcdRelease::V3_5,
            },
        }
    }

    /// The release as `ETCDHA_WALK_ETCD` names it.
    pub(super) fn release_name(self) -> &'static str {
        name_of(self.release)
    }
}

/// Prints the variables that repeat the walk.
impl fmt::Display for Settings {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (seed, moves, release) = (self.seed, self.moves, self.release_name());
        write!(
            f,
            "ETCDHA_WALK_SEED={seed} ETCDHA_WALK_MOVES={moves} ETCDHA_WALK_ETCD={release} \
             ETCDHA_WALK_MAINTENANCE={}",
            self.maintenance
        )
    }
}

/// Walks with consecutive seeds.
pub(super) struct Series {
    pub(super) walks: Vec<Settings>,
    pub(super) jobs: usize,
}

impl Series {
    pub(super) fn from_environment() -> Series {
        let positive = |name, default| variable(name).map_or(default, NonZeroUsize::get);
        let first: u64 = variable("ETCDHA_WALK_SEED").unwrap_or(1);
        let release = variable("ETCDHA_WALK_ETCD").map(|name: String| {
            let found = EtcdRelease::ALL.into_iter().find(|it| name_of(*it) == name);
            found.unwrap_or_else(|| panic!("ETCDHA_WALK_ETCD is {name}, expected 3.4 or 3.5"))
        });
        let walks = (first..).map(Settings::of_seed).map(|usual| Settings {
            seed: usual.seed,
            moves: positive("ETCDHA_WALK_MOVES", usual.moves),
            maintenance: variable("ETCDHA_WALK_MAINTENANCE").unwrap_or(usual.maintenance),
            release: release.unwrap_or(usual.release),
        });
        Series {
            walks: walks.take(positive("ETCDHA_WALK_COUNT", 1)).collect(),
            jobs: positive("ETCDHA_WALK_JOBS", 2),
        }
    }
}

fn name_of(release: EtcdRelease) -> &'static str {
    release.directory().trim_start_matches("etcd-")
}

fn variable<T: FromStr<Err: fmt::Display>>(name: &str) -> Option<T> {
    let text = env::var(name).ok()?;
    let parsed = text.parse();
    Some(parsed.unwrap_or_else(|error| panic!("{name} is {text:?}: {error}")))
}
