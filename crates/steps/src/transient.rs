//! Runtime-only data of a step; never displayed, serialized or compared.
//!
//! A receipt does not need it: its plan is never applied again, but made again.

use std::sync::Arc;

/// A value that a step carries, but that is never displayed, serialized or compared.
#[derive(Debug)]
pub struct Transient<T>(Option<Arc<T>>);

impl<T> Transient<T> {
    /// Wraps a value.
    pub fn new(value: T) -> Self {
        Self(Some(Arc::new(value)))
    }

    /// Returns the value; `None` in a plan that was read from a receipt.
    pub fn get(&self) -> Option<&T> {
        self.0.as_deref()
    }
}

impl<T> Clone for Transient<T> {
    fn clone(&self) -> Self {
        Self(self.0.clone())
    }
}

impl<T> Default for Transient<T> {
    fn default() -> Self {
        Self(None)
    }
}

impl<T> PartialEq for Transient<T> {
    fn eq(&self, _other: &Self) -> bool {
        true
    }
}
