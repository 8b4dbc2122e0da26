//! The schema of a node's file and its reader know the same keys, and accept the same files.

use std::collections::BTreeSet;

use proptest::prelude::*;
use serde_json::Value;

use super::frontend::arbitrary;
use crate::Frontend;
use crate::spec::frontend_file::KEYS;

/// Returns the subschema of a section.
fn section<'s>(schema: &'s Value, name: &str) -> &'s Value {
    let services = &schema["properties"]["services"]["items"];
    match name {
        "" => schema,
        "services[]" => services,
        "services[].servers[]" => &services["properties"]["servers"]["items"],
        "probe" => &schema["properties"]["probe"],
        other => panic!("{other} has no schema"),
    }
}

#[test]
fn the_schema_knows_every_key_with_a_description() {
    let schema = Frontend::json_schema();
    for (name, keys) in KEYS {
        let properties = section(&schema, name)["properties"].as_object().unwrap();
        let found: BTreeSet<_> = properties.keys().map(String::as_str).collect();
        assert_eq!(found, keys.iter().copied().collect(), "{name}");
        for (key, rule) in properties {
            assert!(rule["description"].is_string(), "{name}.{key}");
        }
    }
    insta::assert_snapshot!(serde_json::to_string_pretty(&schema).unwrap());
}

/// Returns the first schema violation in `value`. Supports only the keywords that this schema uses.
fn violation(schema: &Value, value: &Value, path: &str) -> Option<String> {
    let wrong = |what: &str| Some(format!("{path}: {what}: {value}"));
    for (keyword, rule) in schema.as_object()? {
        let fits = match keyword.as_str() {
            "const" => value == rule,
            "enum" => rule.as_array()?.contains(value),
            "type" => match rule {
                Value::Array(kinds) => kinds.iter().any(|kind| has_type(value, kind)),
                kind => has_type(value, kind),
            },
            "minimum" => value.as_i64().is_none_or(|it| it >= rule.as_i64().unwrap()),
            "maximum" => value.as_i64().is_none_or(|it| it <= rule.as_i64().unwrap()),
            "minItems" => value.as_array()?.len() as u64 >= rule.as_u64()?,
            "pattern" => value.as_str().is_none_or(|it| {
                regex::Regex::new(rule.as_str().unwrap())
                    .unwrap()
                    .is_match(it)
            }),
            "required" => rule
                .as_array()?
                .iter()
                .all(|key| !value[key.as_str().unwrap()].is_null()),
            "additionalProperties" => {
                let known = schema["properties"].as_object()?;
                value.as_object()?.keys().all(|key| known.contains_key(key))
            }
            "properties" => {
                for (key, value) in value.as_object()? {
                    if let Some(violation) = violation(&rule[key], value, &format!("{path}.{key}"))
                    {
                        return Some(violation);
                    }
                }
                true
            }
            "items" => {
                for item in value.as_array()? {
                    if let Some(violation) = violation(rule, item, &format!("{path}[]")) {
                        return Some(violation);
                    }
                }
                true
            }
            "$schema" | "$id" | "title" | "description" | "default" => true,
            other => return wrong(&format!("{other} is not known to this test")),
        };
        if !fits {
            return wrong(keyword);
        }
    }
    None
}

fn has_type(value: &Value, kind: &Value) -> bool {
    match kind.as_str().unwrap() {
        "object" => value.is_object(),
        "array" => value.is_array(),
        "string" => value.is_string(),
        "integer" => value.is_i64() || value.is_u64(),
        "boolean" => value.is_boolean(),
        other => panic!("{other}"),
    }
}

fn schema_violation(text: &str) -> Option<String> {
    let value: Value = serde_saphyr::from_str(text).unwrap();
    violation(&Frontend::json_schema(), &value, "file")
}

const GOOD: &str = "apiVersion: etcdha.dev/v1alpha1\nkind: Frontend\n\
    services: [{vip: 169.254.247.1, servers: [{address: 10.0.0.11}]}]\n";

#[test]
fn schema_and_parser_reject_the_same_files() {
    assert_eq!(schema_violation(GOOD), None);
    for more in [
        "drain: 0",
        "drain: 1h30m",
        "probe: {accept: [401], fall: 3, cert: a, key: b}",
    ] {
        let text = format!("{GOOD}{more}\n");
        assert!(Frontend::parse(&text).is_ok(), "{text}");
        assert_eq!(schema_violation(&text), None);
    }
    for more in [
        "drain: 5",
        "plane: ebpf",
        "drian: 1s",
        "probe: {fall: 0}",
        "probe: {path: readyz}",
        "probe: {accept: [99]}",
        "failClosed: maybe",
    ] {
        let text = format!("{GOOD}{more}\n");
        assert!(Frontend::parse(&text).is_err(), "{text}");
        assert!(schema_violation(&text).is_some(), "{text}");
    }
}

proptest! {
    #[test]
    fn what_the_reader_accepts_the_schema_accepts(frontend in arbitrary()) {
        let text = frontend.render();
        prop_assert!(Frontend::parse(&text).is_ok());
        prop_assert_eq!(schema_violation(&text), None, "{}", text);
    }
}
