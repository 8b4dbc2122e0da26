//! Tries each guard of a rotation, for the keys that it matters for and for the others.

use etcdha_examples::name;
use etcdha_inventory::Inventory;
use etcdha_inventory::certificate_files::CertificateUse;
use etcdha_inventory::keys::KeyFacts;
use etcdha_inventory::restoring::FoundEncryption;
use etcdha_model::{ComponentFile, RefusalId};

use super::preflight::{check, choose_keys};
use crate::Options;
use crate::commands::cert_lifetime::Renewal;
use crate::request::{Key, KeyChoice};
use crate::simulator::tests::certificates::masters::{
    ENCRYPTION, apiserver_pod, encryption, inventory, prepare,
};

fn certificates(inventory: &mut Inventory) -> &mut CertificateUse {
    inventory.certificate_use.known_mut().unwrap()
}

fn facts(inventory: &mut Inventory) -> &mut KeyFacts {
    inventory.keys.known_mut().unwrap()
}

/// Asserts that exactly these keys are refused after a change, and for this reason.
#[track_caller]
fn assert_refused(refused: &[Key], reason: &str, change: impl Fn(&mut Inventory)) {
    let mut inventory = inventory();
    change(&mut inventory);
    let request = Renewal::of(&inventory, &Options::default()).unwrap();
    for key in Key::ALL {
        let what = check(&request, &[key].into())
            .err()
            .map(|refusal| refusal.what);
        assert_eq!(what.is_some(), refused.contains(&key), "{key}: {what:?}");
        assert!(
            what.as_ref().is_none_or(|what| what.contains(reason)),
            "{key}: {what:?}"
        );
    }
}

#[test]
fn nodes_that_could_not_follow_are_refused_where_it_matters() {
    let of_nodes = [Key::Ca, Key::ServiceAccounts];
    assert_refused(&of_nodes, "w1 can't be reached", |inventory| {
        certificates(inventory)
            .stored
            .unreachable
            .push("w1".parse().unwrap());
    });
    assert_refused(
        &of_nodes,
        "the Node w9 is not in the cluster file",
        |inventory| "w9".clone_into(&mut facts(inventory).nodes[0].name),
    );
    assert_refused(&Key::ALL, "is not ready", |inventory| {
        inventory.apiservers.known_mut().unwrap()[1].ready = Err("down".to_owned());
    });
    assert_refused(&Key::ALL, "is not healthy", |inventory| {
        inventory.etcd = etcdha_inventory::Fact::Known(etcdha_examples::view(&[
            (1, true),
            (2, true),
            (3, false),
        ]));
    });
}

#[test]
fn a_ca_without_its_key_and_files_under_other_names_are_refused() {
    assert_refused(&[Key::Ca, Key::FrontProxyCa], "external CA", |inventory| {
        certificates(inventory).authorities.clear();
    });
    assert_refused(
        &[Key::ServiceAccounts],
        "--service-account-key-file",
        |inventory| {
            facts(inventory).masters[2].pods[0] =
                apiserver_pod("service-account-key-file=/other.pub");
        },
    );
    assert_refused(&[Key::Ca], "second purpose", |inventory| {
        let mut files = certificates(inventory).stored.files.iter_mut();
        files
            .find(|file| file.path.ends_with("pki/ca.crt"))
            .unwrap()
            .is_for_etcd = true;
    });
}

#[test]
fn an_encryption_that_can_not_be_rewritten_is_refused() {
    for (from, to, reason) in [
        ("[{aescbc", "[{kms: {name: vault}}, {aescbc", "KMS"),
        ("[{aescbc", "[{identity: {}}, {aescbc", "does not write"),
        ("[secrets]", "['*.*']", "*.*"),
        ("name: old", "name: other", "other keys"),
    ] {
        assert_refused(&[Key::Encryption], reason, |inventory| {
            facts(inventory).masters[1].encryption = encryption(&ENCRYPTION.replace(from, to));
        });
    }
    assert_refused(&[Key::Encryption], "another etcd", |inventory| {
        facts(inventory).masters[0].pods[0] =
            apiserver_pod("etcd-servers-overrides=/secrets#https://e1:2379");
    });
    assert_refused(&[Key::Encryption], "next apply", |inventory| {
        let file = ComponentFile {
            path: "/keys.yaml".into(),
            from: "keys.yaml".into(),
        };
        inventory
            .declared
            .as_mut()
            .unwrap()
            .apiserver
            .files
            .push(file);
    });
}

#[test]
fn all_means_the_keys_that_exist_and_one_rotation_is_finished_before_the_next() {
    let mut inventory = inventory();
    let spec = inventory.declared.clone().unwrap();
    assert_eq!(
        choose_keys(&KeyChoice::All, &inventory, &spec).unwrap(),
        Key::ALL.into()
    );
    facts(&mut inventory)
        .masters
        .iter_mut()
        .for_each(|master| master.encryption = FoundEncryption::None);
    assert!(
        !choose_keys(&KeyChoice::All, &inventory, &spec)
            .unwrap()
            .contains(&Key::Encryption)
    );

    prepare(&mut inventory, &[Key::Ca]);
    inventory.rotation = etcdha_inventory::Fact::Known(format!("{}:/key-rotation.json", name(1)));
    assert_eq!(
        choose_keys(&KeyChoice::UnderWay, &inventory, &spec).unwrap(),
        [Key::Ca].into()
    );
    assert_eq!(
        choose_keys(&KeyChoice::All, &inventory, &spec)
            .unwrap_err()
            .id,
        RefusalId::CaRotating
    );
}
