//! Turns the stored form of a Pod or a ConfigMap into its JSON form.
//!
//! The tables have the field numbers of `k8s.io/api/core/v1/generated.proto`. For a Pod, they list what
//! kubeadm writes and what operators commonly add. They leave out what the apiserver fills in, so the
//! mirror of kubeadm's static pod reads as that pod's manifest.

use prost::encoding::{DecodeContext, WireType, decode_key, decode_varint, skip_field};
use serde_json::{Map, Value};

use super::kubernetes_object::PROTOBUF_PREFIX;

/// The number, the name in JSON, and the type of each field. A field without a name is inlined.
pub(super) type Fields = &'static [(u32, &'static str, Type)];

#[derive(Clone, Copy)]
pub(super) enum Type {
    /// A string, a number and a boolean are stored even if they were not set, so zero means unset.
    Text,
    Number,
    Boolean,
    /// These are stored only if they were set.
    OptionalNumber,
    OptionalBoolean,
    Message(Fields),
    /// A message that stands for whichever of its fields is set, such as a port's number or name.
    OneOf(Fields),
    List(&'static Type),
    /// The fields are those of one entry, named `key` and `value`.
    Dictionary(Fields),
}

use Type::{
    Boolean, Dictionary, List, Message, Number, OneOf, OptionalBoolean, OptionalNumber, Text,
};

pub(super) const TEXTS: Type = Dictionary(&[(1, "key", Text), (2, "value", Text)]);
const QUANTITIES: Type = Dictionary(&[(1, "key", Text), (2, "value", OneOf(&[(1, "text", Text)]))]);
const PORT: Type = OneOf(&[(2, "number", Number), (3, "name", Text)]);

const HTTP_GET: Fields = &[
    (1, "path", Text),
    (2, "port", PORT),
    (3, "host", Text),
    (4, "scheme", Text),
];

const PROBE_HANDLER: Fields = &[
    (1, "exec", Message(&[(1, "command", List(&Text))])),
    (2, "httpGet", Message(HTTP_GET)),
    (
        3,
        "tcpSocket",
        Message(&[(1, "port", PORT), (2, "host", Text)]),
    ),
];

const PROBE: Fields = &[
    (1, "", Message(PROBE_HANDLER)),
    (2, "initialDelaySeconds", Number),
    (3, "timeoutSeconds", Number),
    (4, "periodSeconds", Number),
    (6, "failureThreshold", Number),
];

const CONTAINER_PORT: Fields = &[
    (1, "name", Text),
    (3, "containerPort", Number),
    (4, "protocol", Text),
];

const VARIABLE_SOURCE: Fields = &[(1, "fieldRef", Message(&[(2, "fieldPath", Text)]))];

const VARIABLE: Fields = &[
    (1, "name", Text),
    (2, "value", Text),
    (3, "valueFrom", Message(VARIABLE_SOURCE)),
];

const RESOURCES: Fields = &[(1, "limits", QUANTITIES), (2, "requests", QUANTITIES)];

const MOUNT: Fields = &[
    (1, "name", Text),
    (2, "readOnly", Boolean),
    (3, "mountPath", Text),
    (4, "subPath", Text),
    (5, "mountPropagation", Text),
];

const CAPABILITIES: Fields = &[(1, "add", List(&Text)), (2, "drop", List(&Text))];

const CONTAINER_SECURITY: Fields = &[
    (1, "capabilities", Message(CAPABILITIES)),
    (2, "privileged", OptionalBoolean),
    (4, "runAsUser", OptionalNumber),
    (5, "runAsNonRoot", OptionalBoolean),
    (6, "readOnlyRootFilesystem", OptionalBoolean),
    (7, "allowPrivilegeEscalation", OptionalBoolean),
    (8, "runAsGroup", OptionalNumber),
];

const CONTAINER: Fields = &[
    (1, "name", Text),
    (2, "image", Text),
    (3, "command", List(&Text)),
    (4, "args", List(&Text)),
    (5, "workingDir", Text),
    (6, "ports", List(&Message(CONTAINER_PORT))),
    (7, "env", List(&Message(VARIABLE))),
    (8, "resources", Message(RESOURCES)),
    (9, "volumeMounts", List(&Message(MOUNT))),
    (10, "livenessProbe", Message(PROBE)),
    (11, "readinessProbe", Message(PROBE)),
    (14, "imagePullPolicy", Text),
    (15, "securityContext", Message(CONTAINER_SECURITY)),
    (22, "startupProbe", Message(PROBE)),
    (24, "restartPolicy", Text),
];

const VOLUME_SOURCE: Fields = &[
    (
        1,
        "hostPath",
        Message(&[(1, "path", Text), (2, "type", Text)]),
    ),
    (2, "emptyDir", Message(&[(1, "medium", Text)])),
];

const VOLUME: Fields = &[(1, "name", Text), (2, "", Message(VOLUME_SOURCE))];
const SECCOMP: Fields = &[(1, "type", Text), (2, "localhostProfile", Text)];

const POD_SECURITY: Fields = &[
    (2, "runAsUser", OptionalNumber),
    (4, "supplementalGroups", List(&OptionalNumber)),
    (6, "runAsGroup", OptionalNumber),
    (10, "seccompProfile", Message(SECCOMP)),
];

const HOST_ALIAS: Fields = &[(1, "ip", Text), (2, "hostnames", List(&Text))];

const POD_SPEC: Fields = &[
    (1, "volumes", List(&Message(VOLUME))),
    (2, "containers", List(&Message(CONTAINER))),
    (10, "nodeName", Text),
    (11, "hostNetwork", Boolean),
    (14, "securityContext", Message(POD_SECURITY)),
    (20, "initContainers", List(&Message(CONTAINER))),
    (23, "hostAliases", List(&Message(HOST_ALIAS))),
    (24, "priorityClassName", Text),
    (25, "priority", Number),
];

const METADATA: Fields = &[
    (1, "name", Text),
    (3, "namespace", Text),
    (11, "labels", TEXTS),
    (12, "annotations", TEXTS),
];

const POD: Fields = &[
    (1, "metadata", Message(METADATA)),
    (2, "spec", Message(POD_SPEC)),
];

/// etcd's default limit for a request is 1.5 MiB. The JSON form of a larger value could take gigabytes.
pub(super) const MAX_VALUE_BYTES: usize = 2 << 20;

/// Returns `None` for a value that is encrypted or damaged.
pub(super) fn pod(value: &[u8]) -> Option<Value> {
    object(value, &[(2, "", Message(POD))])
}

/// Returns the entries of a ConfigMap, or `None` as [`pod`] does.
pub(super) fn config_map(value: &[u8]) -> Option<Value> {
    let mut map = object(value, &[(2, "", Message(&[(2, "data", TEXTS)]))])?;
    map.get_mut("data").map(Value::take)
}

fn object(value: &[u8], envelope: Fields) -> Option<Value> {
    let bytes = value.strip_prefix(PROTOBUF_PREFIX)?;
    (bytes.len() <= MAX_VALUE_BYTES).then(|| message(bytes, envelope).map(Value::Object))?
}

pub(super) fn message(mut bytes: &[u8], fields: Fields) -> Option<Map<String, Value>> {
    let mut object = Map::new();
    while !bytes.is_empty() {
        let (number, wire_type) = decode_key(&mut bytes).ok()?;
        let Some(&(_, name, kind)) = fields.iter().find(|(known, ..)| *known == number) else {
            skip_field(wire_type, number, &mut bytes, DecodeContext::default()).ok()?;
            continue;
        };
        match (kind, field(&mut bytes, wire_type, kind)?) {
            (List(_), item) => {
                let list = object.entry(name).or_insert(Value::Array(Vec::new()));
                list.as_array_mut()?.push(item);
            }
            (Dictionary(_), entry) => {
                let entries = object.entry(name).or_insert(Value::Object(Map::new()));
                let value = entry.get("value").cloned().unwrap_or_else(|| "".into());
                entries[entry["key"].as_str()?] = value;
            }
            (_, Value::Object(inlined)) if name.is_empty() => object.extend(inlined),
            (Text, value) if value == "" => {}
            (Number, value) if value == 0 => {}
            (Boolean, Value::Bool(false)) => {}
            (_, value) => drop(object.insert(name.to_owned(), value)),
        }
    }
    Some(object)
}

fn field(bytes: &mut &[u8], wire_type: WireType, kind: Type) -> Option<Value> {
    if let List(item) = kind {
        return field(bytes, wire_type, *item);
    }
    let number = decode_varint(bytes).ok()?;
    let mut take = || bytes.split_off(..usize::try_from(number).ok()?);
    match (kind, wire_type) {
        (Number | OptionalNumber, WireType::Varint) => Some(number.cast_signed().into()),
        (Boolean | OptionalBoolean, WireType::Varint) => Some((number != 0).into()),
        (Text, WireType::LengthDelimited) => Some(str::from_utf8(take()?).ok()?.into()),
        (Message(fields) | Dictionary(fields), WireType::LengthDelimited) => {
            message(take()?, fields).map(Value::Object)
        }
        (OneOf(fields), WireType::LengthDelimited) => {
            let mut set = message(take()?, fields)?.into_values();
            Some(set.next().unwrap_or_default())
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn no_damage_makes_the_decoder_panic(at: prop::sample::Index, byte: u8, cut: bool) {
            let mut value = include_bytes!("../../../../tests/data/control-plane/kube-apiserver.stored").to_vec();
            let at = at.index(value.len());
            value[at] = byte;
            let value = if cut { &value[..at] } else { &value[..] };
            drop((pod(value), config_map(value)));
        }
    }
}
