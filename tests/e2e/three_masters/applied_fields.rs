//! Sets every field that `apply` applies on a running cluster, and looks for each value on the hosts.
//! `applied_fields.yaml` has the values, and says where to look.

use std::collections::BTreeSet;
use std::fs::{self, Permissions};
use std::net::Ipv4Addr;
use std::os::unix::fs::PermissionsExt;

use etcdha_examples::fields::{Expected, Kind, cases, edited};
use etcdha_model::yaml;
use serde_json::Value;

use super::apply::read;
use super::bare::{bare, declare};
use crate::guide::words;
use crate::kubernetes::masters::Masters;
use crate::snapshot::store_server::{KEY_ID, SECRET, StoreServer};
use crate::takeover::fixture::{assert_has, etcdha};

const TABLE: &str = include_str!("applied_fields.yaml");

/// This needs the image of a second release. The tests of upgrades apply it.
const LEFT_OUT: &str = "etcd.version";

const NODES: [&str; 2] = ["m1", "w1"];
const ENDPOINT: &str =
    "apiserver: {controlPlaneEndpoint: 'api.prod.internal:6443'}\nfrontend: {vip: 169.254.247.1}\n";

const ADDON: &str =
    "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: from-addon, namespace: default}\n";

fn table(text: &str) -> serde_json::Map<String, Value> {
    let table: Value = yaml::from_str(text).unwrap();
    table["fields"].as_object().unwrap().clone()
}

/// Returns what the entry's command prints, unless the presence of its value is as `is_expected`.
fn surprise(masters: &Masters, field: &str, entry: &Value, is_expected: bool) -> Option<String> {
    let host = masters.host(entry["host"].as_str().unwrap_or("m1"));
    let output = host
        .run(&["sh", "-c", entry["run"].as_str().unwrap()])
        .unwrap();
    let is_there = output.stdout.contains(entry["shows"].as_str().unwrap());
    (is_there != is_expected).then(|| format!("{field}: {}{}", output.stdout, output.stderr))
}

fn write_named_files(masters: &Masters) {
    let credentials =
        format!("[default]\naws_access_key_id = {KEY_ID}\naws_secret_access_key = {SECRET}\n");
    let ca = read(masters.host("m1"), "/etc/kubernetes/pki/ca.crt");
    for (name, text) in [
        ("addon.yaml", ADDON),
        ("store-ca.crt", &ca),
        ("s3-credentials", &credentials),
    ] {
        masters.operator().write(name, text).unwrap();
        fs::set_permissions(masters.file(name), Permissions::from_mode(0o600)).unwrap();
    }
}

#[test]
fn the_table_has_every_field_that_is_applied() {
    let kinds = [Kind::SingleMaster, Kind::ThreeMasters, Kind::PlainEtcd];
    let mut applied = cases();
    applied.retain(|case| {
        kinds
            .iter()
            .any(|kind| case.expected(*kind)[0] == Expected::Applied)
    });
    let applied = applied
        .into_iter()
        .map(|case| case.field)
        .filter(|field| field != LEFT_OUT);
    let listed = table(TABLE).into_iter().map(|(field, _)| field);
    assert_eq!(BTreeSet::from_iter(listed), BTreeSet::from_iter(applied));
}

#[test]
fn every_value_reaches_the_hosts() {
    let masters = &bare(&NODES);
    declare(masters, &NODES, ENDPOINT);
    etcdha(masters, 0, "apply --yes");
    let store = StoreServer::beside(masters, "m1");
    write_named_files(masters);
    for (name, address) in [("m1", "fd00:1::11"), ("w1", "fd00:1::21")] {
        let add = format!("ip address add {address}/64 dev eth0 nodad");
        masters.host(name).check(&words(&add)).unwrap();
    }
    let outside = Ipv4Addr::from_bits(masters.host("m1").address().to_bits() + 100);
    let table = table(
        &TABLE
            .replace("OUTSIDE", &outside.to_string())
            .replace("STORE", &store.address().to_string()),
    );
    let surprises = |is_expected| {
        let found = table
            .iter()
            .filter_map(|(field, entry)| surprise(masters, field, entry, is_expected));
        Vec::from_iter(found).join("\n")
    };
    assert_eq!(surprises(false), "");

    let mut file: Value =
        yaml::from_str(&fs::read_to_string(masters.file("etcdha.yaml")).unwrap()).unwrap();
    for (field, entry) in &table {
        file = edited(&file, field, Some(&entry["value"]));
    }
    masters
        .operator()
        .write("etcdha.yaml", &format!("{file:#}"))
        .unwrap();
    etcdha(masters, 0, "apply --yes --allow-quorum-risk");
    let missing = surprises(true);
    assert!(missing.is_empty(), "{missing}");
    assert_has(&etcdha(masters, 0, "apply"), "Nothing to do");
}
