//! What `restore --only` knows: the keys and objects of an earlier moment, and what exists of them now.

use std::collections::BTreeMap;

use etcdha_formats::snapshot::objects::{ObjectSummary, Owner, Unreadable};
use etcdha_formats::snapshot::undelete::StoredKey;
use etcdha_model::kubernetes::{ApiResource, ObjectId};
use serde_json::Value;

/// A key that does not belong to Kubernetes.
#[derive(Clone, Debug, Default)]
pub struct EarlierKey {
    pub stored: StoredKey,
    pub now: KeyState,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum KeyState {
    #[default]
    Missing,
    Same,
    Different {
        /// The revision of its last change.
        revision: i64,
        /// It says what differs, without the values.
        difference: String,
    },
}

#[derive(Clone, Debug, Default)]
pub struct EarlierObject {
    pub stored: StoredKey,
    pub summary: ObjectSummary,
    /// False if it was only read because a named object may need it.
    pub is_named: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LiveObject {
    pub uid: String,
    pub is_being_deleted: bool,
    /// True if an earlier run has created it, and has not completed it.
    pub is_unfinished: bool,
}

/// The facts about Kubernetes' objects.
#[derive(Clone, Debug, Default)]
pub struct Objects {
    pub earlier: Vec<EarlierObject>,
    /// True if the operator means what the named objects own, too.
    pub includes_dependents: bool,
    /// The named keys whose values give no object.
    pub unreadable: BTreeMap<Unreadable, Vec<String>>,
    /// The resources of all versions that the wanted objects and their owners have.
    pub resources: Vec<ApiResource>,
    /// It has all objects of those kinds, in the namespaces of the wanted ones.
    pub live: BTreeMap<ObjectId, LiveObject>,
    /// The `spec` of every Service and every PersistentVolume, if the wanted objects need that.
    pub specs: BTreeMap<ObjectId, Value>,
    /// For `--replace`: the fields of an object that would change, or why the API rejects that.
    pub differences: BTreeMap<ObjectId, Result<Vec<String>, String>>,
}

impl Objects {
    /// Returns `None` if the apiserver does not serve the kind in this version.
    pub fn resource(&self, api_version: &str, kind: &str) -> Option<&ApiResource> {
        let mut resources = self.resources.iter();
        resources.find(|it| it.api_version == api_version && it.kind == kind)
    }

    /// Returns the object that one in `namespace` names as its owner.
    pub fn owner_id(&self, owner: &Owner, namespace: &str) -> ObjectId {
        let resource = self.resource(&owner.api_version, &owner.kind);
        let is_namespaced = resource.is_none_or(|it| it.is_namespaced);
        let namespace = if is_namespaced { namespace } else { "" };
        ObjectId::new(&owner.api_version, &owner.kind, namespace, &owner.name)
    }

    /// True if the object's namespace is being deleted, which nothing can stop.
    pub fn is_doomed(&self, id: &ObjectId) -> bool {
        let name = if id.is("", "Namespace") {
            &id.name
        } else {
            &id.namespace
        };
        let namespace = self.live.get(&ObjectId::new("v1", "Namespace", "", name));
        namespace.is_some_and(|it| it.is_being_deleted)
    }

    /// Returns the object as it is now, unless it is going away with its namespace.
    pub fn existing(&self, id: &ObjectId) -> Option<&LiveObject> {
        self.live.get(id).filter(|_| !self.is_doomed(id))
    }
}
