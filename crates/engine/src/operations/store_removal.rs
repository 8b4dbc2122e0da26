//! Collects the results of removals from a store, where one object's failure must not stop the rest.

use etcdha_clients::s3::{Removal, S3Error};
use etcdha_steps::Outcome;

#[derive(Default)]
pub(super) struct StoreRemoval {
    error: Option<S3Error>,
    is_only_hidden: bool,
}

impl StoreRemoval {
    /// Returns true if the object was removed.
    pub(super) fn note(&mut self, result: Result<Removal, S3Error>) -> bool {
        match result {
            Ok(removal) => {
                self.is_only_hidden |= removal.is_only_hidden;
                true
            }
            Err(error) => {
                // A lock needs nobody's attention, so any other error is the one to report.
                if self.error.as_ref().is_none_or(S3Error::is_locked) {
                    self.error = Some(error);
                }
                false
            }
        }
    }

    pub(super) fn outcome(self) -> Outcome {
        Outcome::RemovedFromStore {
            is_locked: self.error.as_ref().is_some_and(S3Error::is_locked),
            problem: self.error.map(|error| error.to_string()),
            is_only_hidden: self.is_only_hidden,
        }
    }
}
