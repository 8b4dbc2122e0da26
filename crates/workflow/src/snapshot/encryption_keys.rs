//! The words for the encryption keys that a snapshot needs, and does not contain.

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
