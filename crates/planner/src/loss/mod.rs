//! Says what a cluster has lost, and which repair loses least. `restore`, `recover` and `doctor` share
//! it.
//!
//! It needs each host's files, data directories and processes, which `Part::Remains` collects once.
//! `restore` carries out the repair that `least_loss` names or refuses with its advice, `recover`
//! refuses if another repair keeps more, and `doctor` prints the advice.
//!
//! An unfinished run takes precedence, because half-replaced data looks like a loss.

pub mod data;
pub mod diagnosis;
pub(crate) mod hosts;
pub mod lost_files;
