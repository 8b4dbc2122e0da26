//! Applies a merge patch (RFC 7386) to JSON, or to the fields of a protobuf message that a table names.
//!
//! Unlike in the RFC, an object may patch a list: its names are then the indices of the items.

use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use serde_json::{Map, Value, json};

use crate::datadir::protobuf::{put_bytes, put_number};
use crate::snapshot::stored_objects::{Fields, Type, message};

type Patch = Map<String, Value>;

pub(super) fn patch_json(target: &mut Value, patch: &Value) {
    match (target, patch) {
        (Value::Array(items), Value::Object(patch)) => {
            for (index, item) in items.iter_mut().enumerate() {
                if let Some(patch) = patch.get(&index.to_string()) {
                    patch_json(item, patch);
                }
            }
        }
        (Value::Object(fields), Value::Object(patch)) => {
            for (name, change) in patch {
                if change.is_null() {
                    fields.shift_remove(name);
                } else {
                    patch_json(fields.entry(name).or_insert_with(|| json!({})), change);
                }
            }
        }
        (target, patch) => target.clone_from(patch),
    }
}

/// Returns `None` if the message is damaged, or if the patch does not fit the table.
pub(super) fn patch_protobuf(mut bytes: &[u8], fields: Fields, patch: &Patch) -> Option<Vec<u8>> {
    let mut patched = Vec::with_capacity(bytes.len());
    let mut seen = Vec::new();
    while !bytes.is_empty() {
        let (number, whole, contents) = next_field(&mut bytes)?;
        let field = fields.iter().find(|(known, ..)| *known == number);
        match field.and_then(|(_, name, kind)| Some((kind, patch.get(*name)?))) {
            None => patched.extend_from_slice(whole),
            Some((Type::Message(inner), Value::Object(patch))) => {
                put_bytes(
                    &mut patched,
                    number,
                    &patch_protobuf(contents, inner, patch)?,
                );
                seen.push(number);
            }
            Some((Type::List(Type::Message(inner)), Value::Object(patches))) => {
                let index = seen.iter().filter(|it| **it == number).count();
                let item = match patches.get(&index.to_string()) {
                    Some(patch) => &patch_protobuf(contents, inner, patch.as_object()?)?,
                    None => contents,
                };
                put_bytes(&mut patched, number, item);
                seen.push(number);
            }
            Some((Type::Dictionary(entry), Value::Object(patch))) => {
                let entry = message(contents, entry)?;
                let key = entry.get("key").and_then(Value::as_str);
                if !patch.contains_key(key.unwrap_or_default()) {
                    patched.extend_from_slice(whole);
                }
            }
            // It is removed, or added again below.
            Some(_) => {}
        }
    }
    for (name, value) in patch {
        let (number, _, kind) = fields.iter().find(|(_, known, _)| known == name)?;
        if !seen.contains(number) {
            put(&mut patched, *number, *kind, value)?;
        }
    }
    Some(patched)
}

/// Returns a field's number, all of its bytes, and those after its length.
fn next_field<'a>(bytes: &mut &'a [u8]) -> Option<(u32, &'a [u8], &'a [u8])> {
    let start = *bytes;
    let (number, wire_type) = decode_key(bytes).ok()?;
    let mut contents = *bytes;
    skip_field(wire_type, number, bytes, DecodeContext::default()).ok()?;
    if wire_type == WireType::LengthDelimited {
        decode_varint(&mut contents).ok()?;
    }
    let without_rest = |from: &'a [u8]| &from[..from.len() - bytes.len()];
    Some((number, without_rest(start), without_rest(contents)))
}

fn put(into: &mut Vec<u8>, number: u32, kind: Type, value: &Value) -> Option<()> {
    match (kind, value) {
        (_, Value::Null) => {}
        (Type::Text, Value::String(text)) => put_bytes(into, number, text.as_bytes()),
        (Type::Boolean | Type::OptionalBoolean, Value::Bool(is_set)) => {
            put_number(into, number, u64::from(*is_set));
        }
        (Type::Message(fields), Value::Object(patch)) => {
            put_bytes(into, number, &patch_protobuf(&[], fields, patch)?);
        }
        (Type::Dictionary(fields), Value::Object(entries)) => {
            for (key, value) in entries.iter().filter(|(_, value)| !value.is_null()) {
                let entry = json!({"key": key, "value": value});
                put(into, number, Type::Message(fields), &entry)?;
            }
        }
        (Type::List(item), Value::Array(values)) => {
            for value in values {
                put(into, number, *item, value)?;
            }
        }
        _ => return None,
    }
    Some(())
}
