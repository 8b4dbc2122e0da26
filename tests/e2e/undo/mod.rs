//! Undo concurrently with other runs, after other runs have continued, and on a full disk.

mod fixture;
mod growth;
mod restore;
