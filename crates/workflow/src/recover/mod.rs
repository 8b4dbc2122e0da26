//! `recover`: saves a snapshot from what is left on the members' disks, which may be damaged.
//!
//! Every disk is copied to this machine and examined (`disk`). The planner joins the intact parts to
//! a history. A real etcd applies its entries (`boot`), and a snapshot is saved from that (`rescue`).
//!
//! Invariant: nothing on a host changes here. The booted etcd is the only member of a new cluster, so
//! it knows no address of the old one.

mod backups;
mod boot;
mod database;
mod disk;
mod earlier;
mod image_store;
mod program;
mod rescue;

pub use backups::{BackupPlaces, newest_backup};
pub use disk::{CollectError, DiskCopies, collect};
pub use earlier::{receipts_of, unused_name};
pub use rescue::{Rescue, RescueEvents};
