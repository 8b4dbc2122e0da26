//! An object as an apiserver has stored it, which the API also accepts in a request.
//!
//! Built-in kinds are protobuf, of which only the fields in `tables.rs` are understood. Custom resources
//! are JSON.

use etcdha_model::kubernetes::{ObjectBody, ObjectId};
use prost::Message;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::patch::{patch_json, patch_protobuf};
use super::tables;
use crate::snapshot::kubernetes_object::PROTOBUF_PREFIX;
use crate::snapshot::stored_objects::{Fields, MAX_VALUE_BYTES, message};

/// It has no `Debug`, because it may be a Secret.
pub struct StoredObject {
    /// The whole object, or of a protobuf the fields that are understood.
    view: Value,
    protobuf: Option<(Envelope, Fields)>,
    was_encrypted: bool,
}

/// This is `runtime.Unknown` of k8s.io/apimachinery.
#[derive(Clone, PartialEq, Message)]
pub(super) struct Envelope {
    #[prost(message, required, tag = "1")]
    pub(super) of_type: TypeMeta,
    #[prost(bytes = "vec", tag = "2")]
    pub(super) object: Vec<u8>,
}

#[derive(Clone, PartialEq, Message)]
pub(super) struct TypeMeta {
    #[prost(string, tag = "1")]
    pub(super) api_version: String,
    #[prost(string, tag = "2")]
    pub(super) kind: String,
}

/// An entry of `metadata.ownerReferences`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Owner {
    pub api_version: String,
    pub kind: String,
    pub name: String,
    pub uid: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub controller: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub block_owner_deletion: Option<bool>,
}

/// What a plan needs of an object. It has none of a Secret's data.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ObjectSummary {
    pub id: ObjectId,
    pub api_version: String,
    pub uid: String,
    pub owners: Vec<Owner>,
    pub is_being_deleted: bool,
    /// True for an object that a kubelet or a built-in controller derives from another one.
    pub is_derived: bool,
    /// True if server-side apply manages some of its fields.
    pub was_applied: bool,
    pub was_encrypted: bool,
    /// True for a custom resource with a status.
    pub has_custom_status: bool,
    /// The `spec`, `status` and `type` of a kind that needs special care, as far as they are understood.
    pub details: Value,
}

impl ObjectSummary {
    pub fn controller(&self) -> Option<&Owner> {
        self.owners.iter().find(|it| it.controller == Some(true))
    }

    /// True if it comes and goes without anybody's asking.
    pub(in crate::snapshot) fn is_managed(&self) -> bool {
        self.is_derived
            || self.controller().is_some()
            || self.id.is("", "Endpoints")
            || self.id.is("coordination.k8s.io", "Lease")
    }
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

impl StoredObject {
    pub(super) fn parse(value: &[u8], was_encrypted: bool) -> Option<Self> {
        let Some(envelope) = value.strip_prefix(PROTOBUF_PREFIX) else {
            let view: Value = serde_json::from_slice(value).ok()?;
            return view["kind"].is_string().then_some(Self {
                view,
                protobuf: None,
                was_encrypted,
            });
        };
        // etcd's limit for a request can be raised, but an apiserver takes no more than 3 MiB.
        let envelope = (envelope.len() <= 2 * MAX_VALUE_BYTES).then_some(envelope)?;
        let mut envelope = Envelope::decode(envelope).ok()?;
        // Kubernetes 1.34 stores this version, but serves only v1, which has the same fields.
        if envelope.of_type.api_version == "resource.k8s.io/v1beta2" {
            "resource.k8s.io/v1".clone_into(&mut envelope.of_type.api_version);
        }
        let TypeMeta { api_version, kind } = &envelope.of_type;
        let fields = tables::of_kind(api_version, kind).unwrap_or(tables::ANY_KIND);
        let mut view = Value::Object(message(&envelope.object, fields)?);
        (view["apiVersion"], view["kind"]) = (json!(api_version), json!(kind));
        Some(Self {
            view,
            protobuf: Some((envelope, fields)),
            was_encrypted,
        })
    }

    /// Returns `None` for what an apiserver keeps for itself, which has no UID.
    pub fn summary(&self) -> Option<ObjectSummary> {
        let (view, metadata) = (&self.view, &self.view["metadata"]);
        let (api_version, kind) = (text(&view["apiVersion"]), text(&view["kind"]));
        let (namespace, name) = (text(&metadata["namespace"]), text(&metadata["name"]));
        let id = ObjectId::new(api_version, kind, namespace, name);
        let slice_manager = text(&metadata["labels"]["endpointslice.kubernetes.io/managed-by"]);
        let is_derived = slice_manager.ends_with("-controller.k8s.io")
            || metadata["annotations"]["kubernetes.io/config.mirror"].is_string()
            || (id.is("", "ConfigMap") && name == "kube-root-ca.crt")
            || id.is("", "Event")
            || id.is("networking.k8s.io", "IPAddress")
            || id.is("storage.k8s.io", "VolumeAttachment");
        let details = tables::of_kind(api_version, kind)
            .map(|_| json!({"spec": view["spec"], "status": view["status"], "type": view["type"]}));
        let is_built_in = self.protobuf.is_some() || !id.group.contains('.');
        Some(ObjectSummary {
            id,
            api_version: api_version.to_owned(),
            uid: metadata["uid"].as_str()?.to_owned(),
            owners: Vec::deserialize(&metadata["ownerReferences"]).unwrap_or_default(),
            is_being_deleted: !metadata["deletionTimestamp"].is_null(),
            is_derived,
            was_applied: self.managers().any(|it| it["operation"] == "Apply"),
            was_encrypted: self.was_encrypted,
            has_custom_status: !is_built_in && !view["status"].is_null(),
            details: details.unwrap_or_default(),
        })
    }

    fn managers(&self) -> impl Iterator<Item = &Value> {
        let managers = self.view["metadata"]["managedFields"].as_array();
        managers.into_iter().flatten()
    }

    /// Returns `metadata.managedFields` as the API has it in JSON.
    pub fn managed_fields(&self) -> Value {
        let in_json = |manager: &Value| {
            let mut manager = manager.clone();
            if let Some(fields) = manager["fieldsV1"].as_str() {
                manager["fieldsV1"] = serde_json::from_str(fields).unwrap_or_default();
            }
            manager
        };
        self.managers().map(in_json).collect()
    }

    /// Returns the status of a custom resource.
    pub fn custom_status(&self) -> Option<&Value> {
        self.protobuf.is_none().then(|| &self.view["status"])
    }

    /// Applies merge patches in turn. It is `None` if one names a field that is not understood.
    pub fn patched(&self, patches: &[&Value]) -> Option<ObjectBody> {
        let Some((envelope, fields)) = &self.protobuf else {
            let mut object = self.view.clone();
            patches.iter().for_each(|it| patch_json(&mut object, it));
            return Some(ObjectBody::Json(object.to_string()));
        };
        let mut envelope = envelope.clone();
        for patch in patches {
            envelope.object = patch_protobuf(&envelope.object, fields, patch.as_object()?)?;
        }
        let bytes = [PROTOBUF_PREFIX, &envelope.encode_to_vec()].concat();
        Some(ObjectBody::Protobuf(bytes))
    }
}
