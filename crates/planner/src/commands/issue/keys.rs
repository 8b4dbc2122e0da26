//! Decides whether a pair keeps its key, and says so in the plan.

use etcdha_inventory::issuance::KeyState;
use etcdha_model::KeyAlgorithm;
use etcdha_pki::KeyKind;

/// Notes about keys that the operator should see before confirming.
#[derive(Debug, Default)]
pub(super) struct KeyNotes {
    unusable: Vec<String>,
    other_kind: Vec<String>,
    read_by_group: Vec<String>,
    some_are_new: bool,
}

impl KeyNotes {
    /// Decides whether the key of a replaced pair is reused, and records any note about it.
    /// `requested` is the algorithm that the operator asked for, if any.
    pub(super) fn can_reuse(
        &mut self,
        label: &str,
        key: &KeyState,
        requested: Option<KeyAlgorithm>,
        wants_new: bool,
    ) -> bool {
        let (kind, group_reads) = match key {
            _ if wants_new => {
                self.some_are_new = true;
                return false;
            }
            KeyState::Missing => return false,
            KeyState::Unusable(why) => {
                self.unusable.push(format!(
                    "{label} gets a new key, the old one can't be reused: {why}"
                ));
                self.some_are_new = true;
                return false;
            }
            KeyState::Usable { kind, group_reads } => (*kind, *group_reads),
        };
        if let Some(requested) = requested
            .map(KeyKind::from)
            .filter(|requested| *requested != kind)
        {
            self.other_kind.push(format!(
                "{label} keeps its key, {kind}; --new-key makes it {requested}"
            ));
        }
        if group_reads {
            self.read_by_group.push(label.to_owned());
        }
        true
    }

    /// The notes, most important first.
    pub(super) fn into_lines(self) -> Vec<String> {
        let mut lines = self.unusable;
        if self.some_are_new {
            lines.push(
                "a new key and its certificate take two renames: a connection that a running member \
                 makes or accepts in between fails"
                    .to_owned(),
            );
        }
        lines.extend(self.other_kind);
        if !self.read_by_group.is_empty() {
            let pairs = self.read_by_group.join(", ");
            lines.push(format!("keys that stay readable to their group: {pairs}"));
        }
        lines
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replaced_or_mismatched_keys_are_reported() {
        let usable = |group_reads| KeyState::Usable {
            kind: KeyKind::Rsa(2048),
            group_reads,
        };
        let mut notes = KeyNotes::default();
        let p384 = Some(KeyAlgorithm::EcdsaP384);
        assert!(notes.can_reuse("m1 server", &usable(false), None, false));
        assert!(notes.can_reuse(
            "m1 server",
            &usable(false),
            Some(KeyAlgorithm::Rsa2048),
            false
        ));
        assert_eq!(std::mem::take(&mut notes).into_lines(), [""; 0]);

        assert!(notes.can_reuse("m1 peer", &usable(true), p384, false));
        assert!(!notes.can_reuse(
            "m2 peer",
            &KeyState::Unusable("it is torn".into()),
            None,
            false
        ));
        let lines = notes.into_lines();
        assert_eq!(
            lines[0],
            "m2 peer gets a new key, the old one can't be reused: it is torn"
        );
        assert!(lines[1].contains("two renames"), "{lines:?}");
        assert_eq!(
            lines[2..],
            [
                "m1 peer keeps its key, RSA 2048; --new-key makes it ECDSA P-384",
                "keys that stay readable to their group: m1 peer",
            ]
        );

        let mut notes = KeyNotes::default();
        assert!(!notes.can_reuse("m1 server", &usable(true), p384, true));
        assert_eq!(
            notes.into_lines().len(),
            1,
            "what was asked for needs one word only"
        );
    }
}
