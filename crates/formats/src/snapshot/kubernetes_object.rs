//! Reads the metadata of a Kubernetes object from the value that an apiserver has stored in etcd.
//!
//! Built-in kinds are stored as `k8s\0` and a protobuf envelope (`runtime.Unknown` in
//! k8s.io/apimachinery), and custom resources as JSON. An encrypted value can't be read.

use jiff::Timestamp;
use prost::Message;
use serde::Deserialize;

pub(super) const PROTOBUF_PREFIX: &[u8] = b"k8s\0";

/// The fields of an object's metadata that say which object it is.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ObjectMetadata {
    pub(super) uid: String,
    pub(super) created_at: Option<Timestamp>,
}

impl ObjectMetadata {
    /// Returns `None` for a value that is not a readable Kubernetes object.
    pub(super) fn parse(value: &[u8]) -> Option<Self> {
        let metadata = match value.strip_prefix(PROTOBUF_PREFIX) {
            Some(envelope) => Self::from_protobuf(envelope)?,
            None => Self::from_json(value)?,
        };
        (!metadata.uid.is_empty()).then_some(metadata)
    }

    fn from_protobuf(envelope: &[u8]) -> Option<Self> {
        let metadata = Envelope::decode(envelope).ok()?.object?.metadata?;
        let created = metadata.creation_timestamp;
        Some(Self {
            uid: metadata.uid,
            created_at: created.and_then(|time| Timestamp::from_second(time.seconds).ok()),
        })
    }

    fn from_json(value: &[u8]) -> Option<Self> {
        let metadata = serde_json::from_slice::<JsonObject>(value).ok()?.metadata;
        Some(Self {
            uid: metadata.uid,
            created_at: metadata.creation_timestamp,
        })
    }
}

#[derive(Clone, PartialEq, Message)]
struct Envelope {
    #[prost(message, optional, tag = "2")]
    object: Option<Object>,
}

#[derive(Clone, PartialEq, Message)]
struct Object {
    #[prost(message, optional, tag = "1")]
    metadata: Option<Metadata>,
}

#[derive(Clone, PartialEq, Message)]
struct Metadata {
    #[prost(string, tag = "5")]
    uid: String,
    #[prost(message, optional, tag = "8")]
    creation_timestamp: Option<Time>,
}

#[derive(Clone, Copy, PartialEq, Message)]
struct Time {
    #[prost(int64, tag = "1")]
    seconds: i64,
}

#[derive(Deserialize)]
struct JsonObject {
    metadata: JsonMetadata,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct JsonMetadata {
    uid: String,
    creation_timestamp: Option<Timestamp>,
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn protobuf_and_json_give_the_same_metadata() {
        // The envelope has a kind, and the metadata has a name, a UID and two times.
        let protobuf = b"k8s\0\x0a\x04\x0a\x02v1\x12\x11\x0a\x0f\x0a\x01a\x2a\x02u1\x42\x02\x08\x3c\x4a\x02\x08\x78";
        let json = br#"{"metadata": {"name": "a", "uid": "u1",
            "creationTimestamp": "1970-01-01T00:01:00Z", "deletionTimestamp": "1970-01-01T00:02:00Z"}}"#;
        let expected = Some(ObjectMetadata {
            uid: "u1".to_owned(),
            created_at: Timestamp::from_second(60).ok(),
        });
        assert_eq!(ObjectMetadata::parse(protobuf), expected);
        assert_eq!(ObjectMetadata::parse(json), expected);
        for other in [&b"k8s:enc:aescbc:v1:key1:"[..], b"k8s\0", b"{}", b""] {
            assert_eq!(ObjectMetadata::parse(other), None);
        }
    }

    proptest! {
        #[test]
        fn arbitrary_values_never_panic(value: Vec<u8>) {
            let _ = ObjectMetadata::parse(&value);
            let _ = ObjectMetadata::parse(&[PROTOBUF_PREFIX, &value].concat());
        }
    }
}
