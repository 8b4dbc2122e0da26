//! A Lease as a kube-apiserver stores it in etcd: who holds it, and when it was renewed.
//!
//! Stored objects begin with `k8s\0`, followed by a protobuf `runtime.Unknown` whose second field
//! holds the object (apimachinery's `pkg/runtime/generated.proto` and the Lease of
//! `k8s.io/api/coordination/v1/generated.proto`); apiservers told to store JSON write that.
//!
//! Schedulers and controller managers before Kubernetes 1.17 write no Lease. They annotate an
//! Endpoints object of their name, or a ConfigMap if `--leader-elect-resource-lock` says so
//! (client-go's `tools/leaderelection/resourcelock`).

use std::collections::BTreeMap;

use jiff::Timestamp;
use prost::Message;
use serde::Deserialize;

use super::object::Envelope;
use crate::snapshot::encrypted_values::ENCRYPTED;
use crate::snapshot::kubernetes_object::PROTOBUF_PREFIX;

/// The annotation that holds a lease if there is no Lease object.
const LEADER: &str = "control-plane.alpha.kubernetes.io/leader";

/// Who holds a lease.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lease {
    /// The holder's identity: its host name, `_` and a UUID; empty if nobody holds it.
    pub holder: String,
    /// When it was last renewed.
    pub renewed: Option<Timestamp>,
    /// The lease duration in seconds.
    pub seconds: i32,
}

/// Why a value can't be read as a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LeaseError {
    /// The apiserver encrypts it.
    #[error("it is encrypted")]
    Encrypted,
    /// It is not a stored Lease.
    #[error("it is not a Lease as kube-apiserver stores it")]
    Unreadable,
}

#[derive(Clone, PartialEq, Message)]
struct StoredLease {
    #[prost(message, optional, tag = "2")]
    spec: Option<LeaseSpec>,
}

/// An object of which only the annotations are used.
#[derive(Clone, PartialEq, Message)]
struct StoredObject {
    #[prost(message, optional, tag = "1")]
    metadata: Option<ObjectMeta>,
}

#[derive(Clone, PartialEq, Message)]
struct ObjectMeta {
    #[prost(btree_map = "string, string", tag = "12")]
    annotations: BTreeMap<String, String>,
}

#[derive(Clone, PartialEq, Message)]
struct LeaseSpec {
    #[prost(string, optional, tag = "1")]
    holder_identity: Option<String>,
    #[prost(int32, optional, tag = "2")]
    lease_duration_seconds: Option<i32>,
    #[prost(message, optional, tag = "4")]
    renew_time: Option<MicroTime>,
}

#[derive(Clone, PartialEq, Message)]
struct MicroTime {
    #[prost(int64, tag = "1")]
    seconds: i64,
    #[prost(int32, tag = "2")]
    nanos: i32,
}

#[derive(Deserialize)]
struct JsonObject {
    kind: String,
    #[serde(default)]
    metadata: JsonMeta,
    spec: Option<JsonSpec>,
}

#[derive(Default, Deserialize)]
struct JsonMeta {
    #[serde(default)]
    annotations: BTreeMap<String, String>,
}

/// The spec of a Lease, and the record of the annotation: their fields have the same names.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct JsonSpec {
    #[serde(default)]
    holder_identity: String,
    #[serde(default)]
    lease_duration_seconds: i32,
    renew_time: Option<Timestamp>,
}

impl Lease {
    /// The keys that may hold the named lease in `kube-system`, the usual one first. `prefix` is
    /// the apiservers' `--etcd-prefix`.
    pub fn keys(prefix: &str, name: &str) -> [String; 3] {
        let prefix = prefix.trim_matches('/');
        ["leases", "services/endpoints", "configmaps"]
            .map(|kind| format!("/{prefix}/{kind}/kube-system/{name}"))
    }

    /// Reads the value of one of the [`keys`](Self::keys).
    ///
    /// # Errors
    /// `LeaseError`.
    pub fn decode(value: &[u8]) -> Result<Self, LeaseError> {
        if value.starts_with(ENCRYPTED) {
            return Err(LeaseError::Encrypted);
        }
        match value.strip_prefix(PROTOBUF_PREFIX) {
            Some(message) => Self::of_protobuf(message),
            None => Self::of_json(value),
        }
        .ok_or(LeaseError::Unreadable)
    }

    fn of_protobuf(message: &[u8]) -> Option<Self> {
        let envelope = Envelope::decode(message).ok()?;
        match envelope.of_type.kind.as_str() {
            "Lease" => {}
            "Endpoints" | "ConfigMap" => {
                let object = StoredObject::decode(envelope.object.as_slice()).ok()?;
                return Self::of_annotations(&object.metadata?.annotations);
            }
            _ => return None,
        }
        let spec = StoredLease::decode(envelope.object.as_slice()).ok()?.spec?;
        let renewed = spec.renew_time;
        Some(Self {
            holder: spec.holder_identity.unwrap_or_default(),
            renewed: renewed.and_then(|time| Timestamp::new(time.seconds, time.nanos).ok()),
            seconds: spec.lease_duration_seconds.unwrap_or_default(),
        })
    }

    fn of_json(value: &[u8]) -> Option<Self> {
        let object: JsonObject = serde_json::from_slice(value).ok()?;
        match object.kind.as_str() {
            "Lease" => object.spec.map(Self::from),
            "Endpoints" | "ConfigMap" => Self::of_annotations(&object.metadata.annotations),
            _ => None,
        }
    }

    fn of_annotations(annotations: &BTreeMap<String, String>) -> Option<Self> {
        let record: JsonSpec = serde_json::from_str(annotations.get(LEADER)?).ok()?;
        Some(record.into())
    }

    /// The host of the holder: its identity up to the last `_`.
    pub fn host(&self) -> &str {
        let host = self.holder.rsplit_once('_').map(|(host, _)| host);
        host.unwrap_or(&self.holder)
    }
}

impl From<JsonSpec> for Lease {
    fn from(spec: JsonSpec) -> Self {
        Self {
            holder: spec.holder_identity,
            renewed: spec.renew_time,
            seconds: spec.lease_duration_seconds,
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::snapshot::objects::object::TypeMeta;

    fn stored() -> Vec<u8> {
        let spec = LeaseSpec {
            holder_identity: Some("m1_b0a2".into()),
            lease_duration_seconds: Some(15),
            renew_time: Some(MicroTime {
                seconds: 1_795_247_700,
                nanos: 0,
            }),
        };
        let lease = StoredLease { spec: Some(spec) };
        stored_as("coordination.k8s.io/v1", "Lease", lease.encode_to_vec())
    }

    fn stored_as(api_version: &str, kind: &str, object: Vec<u8>) -> Vec<u8> {
        let of_type = TypeMeta {
            api_version: api_version.into(),
            kind: kind.into(),
        };
        let envelope = Envelope { of_type, object };
        [PROTOBUF_PREFIX, &envelope.encode_to_vec()].concat()
    }

    #[test]
    fn both_stored_forms_are_read() {
        let lease = Lease::decode(&stored()).unwrap();
        assert_eq!((lease.host(), lease.seconds), ("m1", 15));
        let json = br#"{"kind":"Lease","apiVersion":"coordination.k8s.io/v1","metadata":{},
            "spec":{"holderIdentity":"m1_b0a2","leaseDurationSeconds":15,
            "renewTime":"2026-11-21T07:55:00.000000Z"}}"#;
        assert_eq!(Lease::decode(json).unwrap(), lease);
    }

    #[test]
    fn a_lease_before_1_17_is_an_annotation() {
        let record = r#"{"holderIdentity":"m1_b0a2","leaseDurationSeconds":15,
            "acquireTime":"2026-11-21T07:00:00Z","renewTime":"2026-11-21T07:55:00Z","leaderTransitions":2}"#;
        let lease = Lease::decode(&stored()).unwrap();
        for kind in ["Endpoints", "ConfigMap"] {
            let annotated = |key: &str| StoredObject {
                metadata: Some(ObjectMeta {
                    annotations: BTreeMap::from([(key.to_owned(), record.to_owned())]),
                }),
            };
            let value = stored_as("v1", kind, annotated(LEADER).encode_to_vec());
            assert_eq!(Lease::decode(&value).unwrap(), lease);
            let value = stored_as("v1", kind, annotated("other").encode_to_vec());
            assert_eq!(Lease::decode(&value), Err(LeaseError::Unreadable));
            let annotations = serde_json::json!({LEADER: record});
            let value = serde_json::json!({"kind": kind, "metadata": {"annotations": annotations}});
            assert_eq!(Lease::decode(value.to_string().as_bytes()).unwrap(), lease);
        }
        let keys = Lease::keys("/registry", "kube-scheduler");
        assert_eq!(
            keys[1],
            "/registry/services/endpoints/kube-system/kube-scheduler"
        );
    }

    #[test]
    fn anything_else_is_told_apart() {
        let sealed = b"k8s:enc:aescbc:v1:key1:xyz";
        assert_eq!(Lease::decode(sealed), Err(LeaseError::Encrypted));
        let other = String::from_utf8_lossy(&stored()).replace("Lease", "Leash");
        assert_eq!(Lease::decode(other.as_bytes()), Err(LeaseError::Unreadable));
    }

    proptest! {
        #[test]
        fn no_bytes_panic(bytes in proptest::collection::vec(any::<u8>(), 0..200), at in any::<prop::sample::Index>(), byte in any::<u8>()) {
            let _ = Lease::decode(&bytes);
            let mut damaged = stored();
            let at = at.index(damaged.len());
            damaged[at] = byte;
            let _ = Lease::decode(&damaged);
        }
    }
}
