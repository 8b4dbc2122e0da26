use etcdha_model::kubernetes::ObjectBody;
use proptest::prelude::*;
use serde_json::{Value, json};

use super::*;
use crate::snapshot::stored_objects;

const POD: &[u8] = include_bytes!("../../../../../tests/data/control-plane/kube-apiserver.stored");

/// Python's `cryptography` and PyNaCl have made these, with a key of 32 times the byte 7.
#[test]
fn each_provider_is_read_with_the_right_one_of_its_keys() {
    for (provider, sealed) in [
        ("aescbc", &b"iiiiiiiiiiiiiiii\x79\xea\xca\x1d\xc6\xfe\x8f\x06\x85\x64\x5e\xa5\xdf\x43\x81\x68"[..]),
        ("aesgcm", b"nnnnnnnnnnnn\x17\xa2\x29\x80\x61\x44\xb3\x1e\x1f\x76\x91\x89\xb8\xc6\x07\x81\x73\xf7\xf1\x49\x97\x1b\x77\x2d\x99\xe4\xbd\x48"),
        ("secretbox", b"nnnnnnnnnnnnnnnnnnnnnnnn\x62\xaa\x25\xbd\x7e\xf9\x59\x79\x97\x1f\x52\x82\x99\x2b\x07\xe3\x94\x84\x57\xb2\x53\x0b\x21\x34\xb4\x70\x1c\x34"),
    ] {
        let name = format!("{provider}:v1:key1");
        let value = [format!("k8s:enc:{name}:").as_bytes(), sealed].concat();
        let mut keys = StorageKeys::default();
        keys.add(name.clone(), vec![8; 32].into());
        let error = keys.open(b"/registry/a", &value).err();
        assert_eq!(error, Some(Unreadable::NoKey(name.clone())));
        keys.add(name, vec![7; 32].into());
        assert!(keys.open(b"/registry/a", &value).is_ok(), "{provider}");
        for length in 0..value.len() {
            assert!(keys.open(b"/registry/a", &value[..length]).is_err());
        }
    }
    let error = StorageKeys::default()
        .open(b"", b"k8s:enc:kms:v2:vault:x")
        .err();
    assert_eq!(error, Some(Unreadable::Kms("kms:v2:vault".into())));
}

fn patched(value: &[u8], patch: &Value) -> Option<Vec<u8>> {
    let object = StorageKeys::default().open(b"", value).ok()?;
    Some(match object.patched(&[patch])? {
        ObjectBody::Protobuf(bytes) => bytes,
        ObjectBody::Json(text) => text.into_bytes(),
    })
}

#[test]
fn a_patch_changes_only_its_fields() {
    let patch =
        json!({"metadata": {"labels": {"tier": null, "a": "b"}}, "spec": {"nodeName": null}});
    let mut expected = stored_objects::pod(POD).unwrap();
    assert!(expected["spec"]["nodeName"].is_string());
    patch::patch_json(&mut expected, &patch);
    assert_eq!(
        stored_objects::pod(&patched(POD, &patch).unwrap()),
        Some(expected)
    );
    assert_eq!(patched(POD, &json!({"spec": {"unknown": 1}})), None);
}

proptest! {
    #[test]
    fn no_damage_to_an_object_causes_a_panic(at: prop::sample::Index, byte: u8) {
        let mut value = POD.to_vec();
        value[at.index(POD.len())] = byte;
        drop(patched(&value, &json!({"metadata": {"uid": null, "labels": {"a": "b"}}})));
        drop(StorageKeys::default().open(b"", &value).map(|it| (it.summary(), it.managed_fields())));
    }
}
