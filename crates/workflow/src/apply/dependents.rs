//! Finds the DaemonSets that name a master, such as a network plugin that can't use the Service
//! `kubernetes`. etcdha does not change them: their installer would change them back.

use std::collections::{BTreeMap, BTreeSet};

use etcdha_clients::apiserver::{ApiAccess, ApiError, config_map_path};
use etcdha_model::{ClusterSpec, Endpoint, Host, MemberSpec};
use serde_json::Value;

use super::endpoint::shared_endpoint;
use super::{observe, preflight};
use crate::Cluster;

/// Returns a warning for each setting that names a master, or for the failure to look.
pub async fn dependents(spec: &Cluster) -> Vec<String> {
    let Some(endpoint) = shared_endpoint(spec) else {
        return Vec::new();
    };
    let found = match observe::find_source(spec, &preflight::reachable(spec)).await {
        Ok((.., access)) => search(spec, &access)
            .await
            .map_err(|error| error.to_string()),
        Err(_) => Err("no apiserver can be used".to_owned()),
    };
    match found {
        Ok(found) => Vec::from_iter(found.iter().map(|(place, master)| {
            format!("{place} names {master}, and fails with it: set it to {endpoint}")
        })),
        Err(why) => vec![format!(
            "the DaemonSets' own settings were not checked: {why}"
        )],
    }
}

/// The master that each place names.
async fn search(
    spec: &ClusterSpec,
    access: &ApiAccess,
) -> Result<BTreeMap<String, String>, ApiError> {
    let sets = access
        .object("/apis/apps/v1/daemonsets")
        .await?
        .unwrap_or_default();
    let (mut found, mut maps) = (BTreeMap::new(), BTreeSet::new());
    let mut check = |owner: &str, name: &str, value: &Value| {
        let master = value
            .as_str()
            .and_then(|value| named_master(spec, name, value));
        found.extend(master.map(|it| (format!("{name} of {owner}"), it.name.to_string())));
    };
    for set in items(&sets["items"]) {
        let [namespace, name] = ["namespace", "name"].map(|field| text(&set["metadata"][field]));
        let (pod, owner) = (
            &set["spec"]["template"]["spec"],
            format!("DaemonSet {namespace}/{name}"),
        );
        let mut used = Vec::from_iter(items(&pod["volumes"]).map(|it| &it["configMap"]));
        for container in items(&pod["containers"]).chain(items(&pod["initContainers"])) {
            for variable in items(&container["env"]) {
                check(&owner, text(&variable["name"]), &variable["value"]);
                used.push(&variable["valueFrom"]["configMapKeyRef"]);
            }
            for word in items(&container["command"]).chain(items(&container["args"])) {
                check(&owner, "an argument", word);
            }
            used.extend(items(&container["envFrom"]).map(|it| &it["configMapRef"]));
        }
        maps.extend(
            used.iter()
                .filter_map(|it| Some((namespace, it["name"].as_str()?))),
        );
    }
    for (namespace, name) in maps {
        let map = access
            .object(&config_map_path(namespace, name))
            .await?
            .unwrap_or_default();
        for (key, value) in map["data"].as_object().into_iter().flatten() {
            check(&format!("ConfigMap {namespace}/{name}"), key, value);
        }
    }
    Ok(found)
}

/// A master's address counts with the apiservers' port, or alone under a name such as
/// `KUBERNETES_SERVICE_HOST` or Cilium's `k8s-service-host`. A list of several masters is fine.
fn named_master<'s>(spec: &'s ClusterSpec, name: &str, value: &str) -> Option<&'s MemberSpec> {
    let is_host = name
        .to_ascii_lowercase()
        .replace('-', "_")
        .ends_with("service_host");
    let is_separator = |it: char| !it.is_ascii_alphanumeric() && !".:-[]".contains(it);
    let is_named = |master: &&MemberSpec| {
        let name = Host::Dns(master.name.to_string());
        master.addresses().map(Host::Ip).chain([name]).any(|host| {
            let is_alone = is_host && value == host.bare();
            let port = spec.apiserver.port;
            let server = Endpoint { host, port }.to_string();
            is_alone || value.split(is_separator).any(|word| word == server)
        })
    };
    let absent = spec.absent.iter().filter(|it| !it.is_worker());
    let mut named = spec.control_planes().chain(absent).filter(is_named);
    named.next().filter(|_| named.next().is_none())
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_single_masters_apiserver_counts() {
        let spec = super::super::tests::spec();
        for (name, value, expected) in [
            ("KUBERNETES_SERVICE_HOST", "10.0.0.11", Some("m1")),
            ("k8s-service-host", "m2", Some("m2")),
            (
                "kubeconfig",
                "a: b\n  server: \"https://10.0.0.13:6443\"",
                Some("m3"),
            ),
            ("NTP_SERVER", "10.0.0.11", None),
            ("server", "https://110.0.0.11:6443", None),
            (
                "urls",
                "https://10.0.0.11:6443 https://10.0.0.12:6443",
                None,
            ),
        ] {
            let found = named_master(&spec, name, value);
            assert_eq!(found.map(|it| it.name.as_str()), expected, "{value}");
        }
    }
}
