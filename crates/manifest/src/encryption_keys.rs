//! Writes an apiserver's `EncryptionConfiguration`, and replaces its keys in three edits.
//!
//! An apiserver writes with the first key of the first provider, and reads with all of them. So every
//! apiserver must have loaded one edit before any gets the next.
//!
//! Invariant: no error quotes the file, because its text is secret.

use etcdha_model::yaml;
use serde_json::{Value, json};

use crate::encryption_config::{
    EncryptionConfig, EncryptionConfigError, PROVIDERS_WITH_KEYS, key_name,
};
use crate::yaml::{Yaml, write};

/// The place that an edit gives the new key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Place {
    /// It is added, unless it is there. It only reads then.
    Last,
    /// It writes, and the old keys still read.
    First,
    /// It is the only key. The provider `identity` stays if it is there.
    Only,
}

/// Returns a configuration for Secrets with one key, which only reads until [`with_identity_last`].
pub fn for_secrets(name: &str, secret: &str) -> String {
    let key = json!({"secretbox": {"keys": [{"name": name, "secret": secret}]}});
    text_of(&json!({
        "apiVersion": "apiserver.config.k8s.io/v1",
        "kind": "EncryptionConfiguration",
        "resources": [{"resources": ["secrets"], "providers": [{"identity": {}}, key]}],
    }))
}

/// Returns the configuration with its keys before the provider `identity`, which stays so that plain values
/// and earlier backups can be read.
///
/// # Errors
/// The text is not an encryption configuration.
pub fn with_identity_last(text: &str) -> Result<String, EncryptionConfigError> {
    edit_providers(text, |providers| {
        providers.sort_by_key(|provider| provider.get("identity").is_some());
    })
}

/// Returns the configuration with the key of this `name` in every entry that encrypts. Comments are
/// not kept.
///
/// # Errors
/// The text is not an encryption configuration.
pub fn with_key(
    text: &str,
    name: &str,
    secret: &str,
    place: Place,
) -> Result<String, EncryptionConfigError> {
    edit_providers(text, |providers| {
        let Some(keys) = providers.first_mut().and_then(keys_of) else {
            return;
        };
        let new = json!({"name": name, "secret": secret});
        match place {
            Place::Last if keys.contains(&new) => {}
            Place::Last => keys.push(new),
            Place::First => {
                keys.retain(|key| *key != new);
                keys.insert(0, new);
            }
            Place::Only => {
                *keys = vec![new];
                let mut others = providers.split_off(1);
                others.retain_mut(|provider| keys_of(provider).is_none());
                providers.append(&mut others);
            }
        }
    })
}

/// Returns the configuration with those of the `wanted` keys that an `earlier` one has. They come last in
/// every entry, so they only read. Keys are named as in encrypted values, such as `aescbc:v1:key1`.
///
/// # Errors
/// One of the texts is not an encryption configuration.
pub fn with_keys_of(
    text: &str,
    earlier: &str,
    wanted: &[String],
) -> Result<String, EncryptionConfigError> {
    let keys = listed_keys(earlier)?.into_iter();
    let keys = keys.filter(|(name, ..)| wanted.contains(name));
    let added = Vec::from_iter(keys.map(|(_, kind, key)| json!({kind: {"keys": [key]}})));
    edit_providers(text, |providers| {
        for provider in &added {
            if !providers.contains(provider) {
                providers.push(provider.clone());
            }
        }
    })
}

/// Returns each key's name as encrypted values have it, and its secret in base64. Another document has none.
pub fn keys_in(text: &str) -> Vec<(String, String)> {
    let keys = listed_keys(text).unwrap_or_default().into_iter();
    keys.filter_map(|(name, _, key)| Some((name, key["secret"].as_str()?.to_owned())))
        .collect()
}

/// Returns each key's name as encrypted values have it, its provider, and its entry.
fn listed_keys(text: &str) -> Result<Vec<(String, &'static str, Value)>, EncryptionConfigError> {
    let mut listed = Vec::new();
    edit_providers(text, |providers| {
        for (provider, kind) in providers
            .iter()
            .flat_map(|it| PROVIDERS_WITH_KEYS.map(|kind| (it, kind)))
        {
            for key in provider[kind]["keys"].as_array().into_iter().flatten() {
                let name = key["name"].as_str().unwrap_or_default();
                listed.push((key_name(kind, "v1", name), kind, key.clone()));
            }
        }
    })?;
    Ok(listed)
}

fn edit_providers(
    text: &str,
    edit: impl FnMut(&mut Vec<Value>),
) -> Result<String, EncryptionConfigError> {
    EncryptionConfig::parse(text)?;
    let mut document: Value =
        yaml::from_str(text).map_err(|_| EncryptionConfigError::NoResources)?;
    let rules = document.get_mut("resources").and_then(Value::as_array_mut);
    let lists = rules
        .into_iter()
        .flatten()
        .filter_map(|rule| rule.get_mut("providers")?.as_array_mut());
    lists.for_each(edit);
    Ok(text_of(&document))
}

/// What the writer of YAML does not take is written as JSON, which an apiserver reads too.
fn text_of(document: &Value) -> String {
    Yaml::of(document).map_or_else(|| format!("{document:#}\n"), |yaml| write(&yaml))
}

fn keys_of(provider: &mut Value) -> Option<&mut Vec<Value>> {
    let mut settings = provider.as_object_mut()?.iter_mut();
    let (_, settings) = settings.find(|(kind, _)| PROVIDERS_WITH_KEYS.contains(&kind.as_str()))?;
    settings.get_mut("keys")?.as_array_mut()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const CONFIG: &str = "\
apiVersion: apiserver.config.k8s.io/v1
kind: EncryptionConfiguration
resources:
- resources: [events]
  providers: [{identity: {}}]
- resources: [secrets]
  providers:
  - aescbc: {keys: [{name: old, secret: aHVzaA==}]}
  - secretbox: {keys: [{name: older, secret: aHVzaA==}]}
  - identity: {}
";

    fn providers(text: &str, rule: usize) -> Value {
        yaml::from_str::<Value>(text).unwrap()["resources"][rule]["providers"].take()
    }

    #[test]
    fn only_the_wanted_keys_of_an_earlier_configuration_are_added_and_they_only_read() {
        let present = with_key(CONFIG, "new", "1234", Place::Only).unwrap();
        let wanted = ["secretbox:v1:older".to_owned()];
        let edited = with_keys_of(&present, CONFIG, &wanted).unwrap();
        let config = EncryptionConfig::parse(&edited).unwrap();
        assert_eq!(config.keys(), ["aescbc:v1:new", "secretbox:v1:older"]);
        assert_eq!(config.writing_key(), Some("new"));
        assert_eq!(config.encrypted_resources(), ["secrets"]);
        assert_eq!(with_keys_of(&edited, CONFIG, &wanted).unwrap(), edited);
    }

    #[test]
    fn the_new_key_reads_then_writes_and_then_is_alone() {
        let key = |name: &str, secret: &str| json!({"name": name, "secret": secret});
        let (old, new) = (key("old", "aHVzaA=="), key("new", "1234"));
        let older = json!({"secretbox": {"keys": [key("older", "aHVzaA==")]}});
        let mut text = CONFIG.to_owned();
        for (place, expected) in [
            (
                Place::Last,
                json!([{"aescbc": {"keys": [old, new]}}, older, {"identity": {}}]),
            ),
            (
                Place::First,
                json!([{"aescbc": {"keys": [new, old]}}, older, {"identity": {}}]),
            ),
            (
                Place::Only,
                json!([{"aescbc": {"keys": [new]}}, {"identity": {}}]),
            ),
        ] {
            text = with_key(&text, "new", "1234", place).unwrap();
            assert_eq!(providers(&text, 1), expected);
            assert_eq!(providers(&text, 0), providers(CONFIG, 0));
            // A repeated edit changes nothing, and the first one never takes a later one back.
            for again in [place, Place::Last] {
                assert_eq!(with_key(&text, "new", "1234", again).unwrap(), text);
            }
        }
    }

    #[test]
    fn a_first_key_reads_before_it_writes_and_plain_values_stay_readable() {
        let first = for_secrets("a", "1234");
        for (text, expected) in [
            (first.clone(), vec![]),
            (with_identity_last(&first).unwrap(), vec!["secrets"]),
        ] {
            let config = EncryptionConfig::parse(&text).unwrap();
            assert_eq!(config.encrypted_resources(), expected);
            assert!(
                config.can_read("secrets", "", None)
                    && config.can_read("secrets", "", Some("secretbox:v1:a"))
            );
        }
    }

    proptest! {
        #[test]
        fn no_input_panics_and_no_key_is_lost(at in 0..CONFIG.len(), inserted in "\\PC{0,20}") {
            let text = format!("{}{inserted}{}", &CONFIG[..at], &CONFIG[at..]);
            if let Ok(edited) = with_key(&text, "new", "1234", Place::First) {
                let [before, after] = [&text, &edited].map(|text| EncryptionConfig::parse(text).unwrap());
                prop_assert!(after.keys().len() >= before.keys().len());
            }
        }
    }
}
