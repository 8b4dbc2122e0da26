//! Gives a static pod a new UID. The UID is a hash of the manifest, so changing an annotation
//! creates a new pod without the old one's crash back-off.

use super::patch::{Edit, PatchError, patch};
use super::{ATTEMPT_ANNOTATION, attempt_of};

/// The manifest with the next number in [`ATTEMPT_ANNOTATION`].
///
/// # Errors
/// Its annotations can't be edited.
pub fn another_attempt(text: &str) -> Result<String, PatchError> {
    numbered(text, attempt_of(text).unwrap_or(1).wrapping_add(1))
}

/// True if `later` is `original` after one or more calls of [`another_attempt`].
pub fn is_attempt_of(later: &str, original: &str) -> bool {
    let renumbered = attempt_of(later).map(|attempt| numbered(original, attempt));
    later != original && renumbered.is_some_and(|text| text.is_ok_and(|text| text == later))
}

fn numbered(text: &str, attempt: u32) -> Result<String, PatchError> {
    let edit = Edit::SetAnnotation {
        key: ATTEMPT_ANNOTATION.to_owned(),
        value: attempt.to_string(),
    };
    patch(text, &[edit])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_later_attempt_is_distinguished_from_any_other_change() {
        let first = include_str!("../../../tests/data/manifests/apiserver-kubeadm-1.20.yaml");
        let second = another_attempt(first).unwrap();
        let third = another_attempt(&second).unwrap();
        assert!(is_attempt_of(&second, first) && is_attempt_of(&third, first));
        assert!(is_attempt_of(&third, &second) && !is_attempt_of(first, first));
        assert!(!is_attempt_of(&second.replace("2379", "2389"), first));
    }
}
