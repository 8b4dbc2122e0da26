//! Checks that any value can be read and patched as an object of Kubernetes, or is rejected.

use etcdha_formats::snapshot::objects::{StorageKeys};
use etcdha_model::kubernetes::ObjectBody;
use serde_json::json;

pub(crate) fn run(bytes: &[u8]) {
    let mut keys = StorageKeys::default();
    for provider in ["aescbc", "aesgcm", "secretbox"] {
        keys.add(format!("{provider}:v1:a"), vec![7; 32].into());
    }
    let Ok(object) = keys.open(b"/registry/a", bytes) else {
        return;
    };
    drop((object.summary(), object.managed_fields()));
    let patch = json!({"metadata": {"uid": null, "labels": {"a": "b"}}});
    if let Some(ObjectBody::Protobuf(patched)) = object.patched(&[&patch]) {
        let summary = keys.open(b"", &patched).ok().and_then(|it| it.summary());
        assert_eq!(summary, None, "it still has a UID");
    }
}
