//! The files beside a snapshot, from which `restore` rebuilds a control plane: collecting them,
//! reading them back, and judging whether they would be enough.
//!
//! Invariant: a file leaves its host only encrypted for the backup's recipients, and a host that
//! can't be read never keeps the snapshot from being saved.

mod collect;
mod earlier;
mod extract;
mod host;
mod open;
mod place;
mod sign;

pub(super) use collect::CarriedFiles;
pub(crate) use collect::read_ahead;
pub use collect::{FileSources, collect, trust_in_use};
pub use earlier::{open_earlier, open_last_complete};
pub use etcdha_formats::snapshot::{Survival, survival};
pub use extract::{EXTRACTED_SNAPSHOT, ensure_new, extract};
pub(crate) use host::{needed_by, of_master, signers_of};
pub use open::open;
pub use place::{is_elsewhere, outlives_host};
