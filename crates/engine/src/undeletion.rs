//! What the steps of `restore --only` share: the snapshot, the keys and objects to write, and the results.

use std::collections::HashMap;
use std::fs::File;
use std::sync::{Arc, Mutex};

use etcdha_clients::apiserver::ApiAccess;
use etcdha_formats::snapshot::objects::StorageKeys;
use etcdha_formats::snapshot::undelete::StoredKey;
use etcdha_host::locked;
use etcdha_steps::{KeyWrite, ObjectWrite};
use zeroize::Zeroizing;

use crate::context::Context;
use crate::error::StepError;

#[derive(Debug)]
pub struct Undeletion {
    pub snapshot: Arc<File>,
    pub storage_keys: StorageKeys,
    pub api: Option<ApiAccess>,
    pub keys: Vec<KeyWrite>,
    pub batches: Vec<Vec<ObjectWrite>>,
    /// For the UID that an object had, the one that it has now.
    pub uids: Mutex<HashMap<String, String>>,
    /// What was not written, and why. A step goes on after that, so that the rest comes back.
    pub failures: Mutex<Vec<(String, String)>>,
}

impl Undeletion {
    pub(crate) fn of(context: &Context) -> Result<&Self, StepError> {
        let missing = || StepError::Message("this run has no snapshot to restore from".into());
        context.undeletion.as_deref().ok_or_else(missing)
    }

    pub(crate) fn value(&self, stored: &StoredKey) -> Result<Zeroizing<Vec<u8>>, StepError> {
        let failed = |error| StepError::Message(format!("read {}: {error}", stored.shown()));
        stored.value(&*self.snapshot).map_err(failed)
    }

    pub(crate) fn fail(&self, what: String, why: String) {
        locked(&self.failures).push((what, why));
    }
}
