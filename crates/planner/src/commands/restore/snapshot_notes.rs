//! What every command that reads a snapshot says about an unusual one.

use etcdha_model::request::{SnapshotRequest, WorkflowRequest};
use etcdha_model::{Fix, advice};

/// Explains what a copy of a member's database lacks. etcd commits to the file in batches, and the
/// latest writes are only in its log.
pub const COPY_LACKS: &str = "it ends without a digest, as the copy of a member's database does (member/snap/db): the last \
     writes that were acknowledged, up to a hundred or so, may be in that member's log alone";

/// The recommended alternative to such a copy.
pub fn copy_instead_advice() -> Fix {
    advice!(
        "save from a running member: {}; where none is left, from the whole data directory: {}",
        SnapshotRequest::Save("FILE".into()),
        WorkflowRequest::rescue()
    )
}

/// Returns a sentence that names these keys, if there are any.
pub fn encryption_keys_note(keys: &[String]) -> Option<String> {
    (!keys.is_empty()).then(|| {
        format!(
            "The snapshot has encrypted values, which can be read only with these keys of the \
             apiservers' encryption configuration: {}.",
            keys.join(", ")
        )
    })
}
