//! Snapshots with values that an apiserver can't decrypt.

use etcdha_formats::snapshot::ValueGroup;
use etcdha_manifest::encryption_config::EncryptionConfig;

use super::*;

const CONFIG: &str = "resources:\n\
                      - resources: [secrets, widgets.example.com]\n  \
                        providers: [{aescbc: {keys: [{name: new}]}}]\n";

/// Every apiserver has [`CONFIG`], and the snapshot has these values.
fn holding(directory: &str, key: Option<&str>) -> Restoring {
    let mut observed = observed(&request());
    observed.stored_values.insert(ValueGroup {
        directory: directory.to_owned(),
        encryption_key: key.map(str::to_owned),
    });
    for apiserver in &mut observed.apiservers {
        let config = EncryptionConfig::parse(CONFIG).unwrap();
        apiserver.encryption = FoundEncryption::Config("/enc.yaml".into(), config);
    }
    observed
}

#[test]
fn values_that_the_configuration_can_not_read_are_refused() {
    let new = Some("aescbc:v1:new");
    let old = Some("aescbc:v1:old");
    for (directory, key, is_refused) in [
        ("/registry/secrets", new, false),
        ("/registry/secrets", old, true),
        ("/registry/secrets", None, true),
        ("/registry/configmaps", None, false),
        ("/registry/configmaps", new, true),
        ("/registry/example.com/widgets", new, false),
        ("/registry/example.com/gadgets", new, true),
        ("/registry/deployments", old, true),
        ("/registry/deployments", None, false),
        ("/another-cluster/secrets", old, false),
    ] {
        let refusal = plan(&request(), &holding(directory, key)).err();
        let expected = is_refused.then_some("encryption-key-missing");
        assert_eq!(
            refusal.map(|refusal| refusal.id.as_str()),
            expected,
            "{directory} {key:?}"
        );
    }
}

#[test]
fn each_apiserver_is_checked() {
    let mut observed = holding("/registry/secrets", Some("aescbc:v1:new"));
    observed.apiservers[1].encryption = FoundEncryption::None;
    observed.apiservers[2].encryption = FoundEncryption::Missing("/enc.yaml".into());
    assert_eq!(
        plan(&request(), &observed).unwrap_err().what,
        "the apiserver of m2 has no --encryption-provider-config, so it lacks the key aescbc:v1:new \
         for /registry/secrets\n\
         the apiserver of m3 can't start: its encryption configuration /enc.yaml does not exist"
    );
}

#[test]
fn a_recovery_and_a_configuration_that_can_not_be_seen_get_a_note() {
    let mut observed = holding("/registry/secrets", Some("aescbc:v1:old"));
    observed.apiservers[0].encryption = FoundEncryption::Unknown("it is in the image".into());
    let recovery = ClusterRestore {
        last_writes: Some(LastWrites::new()),
        ..request()
    };
    let notes = plan(&recovery, &observed).unwrap().plan.notes.join("\n");
    for words in [
        "whether the apiserver of m1 can decrypt",
        "on m2 lacks the key",
    ] {
        assert!(notes.contains(words), "{notes}");
    }
}
