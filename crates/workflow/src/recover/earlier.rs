//! Finds what earlier recoveries have left: their receipts and their snapshots.

use std::path::{Path, PathBuf};

use etcdha_engine::ReceiptError;
use etcdha_host::files::FileError;
use etcdha_host::stat;
use etcdha_model::ClusterSpec;
use etcdha_steps::{ClusterRecord, Receipt};

use crate::receipts::owner::is_for_other_cluster;
use crate::receipts::store::list;

/// The cluster's receipts, oldest first.
///
/// # Errors
/// The directory can't be read or trusted.
pub fn receipts_of(spec: &ClusterSpec, receipts: &Path) -> Result<Vec<Receipt>, ReceiptError> {
    let cluster = ClusterRecord::of(spec);
    let all = list(receipts)?.into_iter().map(|found| found.receipt);
    Ok(all
        .filter(|it| !is_for_other_cluster(it, Some(&cluster)))
        .collect())
}

/// Returns `rescued.db`, or `rescued-2.db` if that file already exists.
///
/// # Errors
/// The directory can't be searched.
pub fn unused_name(preferred: &Path) -> Result<PathBuf, FileError> {
    let numbered = |number: usize| {
        let mut name = preferred.file_stem().unwrap_or_default().to_owned();
        name.push(format!("-{number}"));
        preferred
            .with_file_name(name)
            .with_added_extension(preferred.extension().unwrap_or_default())
    };
    let (mut name, mut number) = (preferred.to_owned(), 1);
    while stat::is_file(&name)? {
        number += 1;
        name = numbered(number);
    }
    Ok(name)
}
