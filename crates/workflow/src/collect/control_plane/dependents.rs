//! Finds the DaemonSets and Deployments that name a master, such as a network plugin that can't use
//! the Service `kubernetes`. etcdha does not change them: their installer would change them back.

use std::collections::{BTreeMap, BTreeSet};

use etcdha_clients::apiserver::{ApiAccess, ApiError, Pages};
use etcdha_inventory::matching::endpoint_owner;
use etcdha_model::kubernetes::config_map_path;
use etcdha_model::{ClusterSpec, Endpoint, Host, MemberSpec, NodeName, some_of};
use futures_util::{StreamExt, stream};
use serde_json::Value;

const DAEMON_SETS: &str = "/apis/apps/v1/daemonsets";
const KUBE_PROXY: &str = "DaemonSet kube-system/kube-proxy";

/// How many ConfigMaps are read at a time.
const PARALLEL: usize = 8;

/// A DaemonSet or a Deployment.
struct Workload {
    /// Its kind, namespace and name.
    label: String,
    namespace: String,
    /// True for a DaemonSet that has at least one node to run on.
    is_scheduled: bool,
    /// True if its pods have the node's `/etc/hosts`, which is where the endpoint's name is.
    is_on_host_network: bool,
    /// The variables and arguments of its containers, each with a name.
    settings: Vec<(String, String)>,
    /// The ConfigMaps that it uses.
    config_maps: BTreeSet<String>,
    /// Those of them that are searched. The files of a Deployment are left out, because they are many
    /// and large, and a network plugin's agent is a DaemonSet.
    searched: BTreeSet<String>,
}

/// Returns a warning for each setting of a DaemonSet or a Deployment that names a master.
pub(crate) async fn pinned_workloads(
    spec: &ClusterSpec,
    access: &ApiAccess,
) -> Result<Vec<String>, ApiError> {
    let (mut workloads, deployments) = tokio::try_join!(
        list(access, "DaemonSet", DAEMON_SETS),
        list(access, "Deployment", "/apis/apps/v1/deployments"),
    )?;
    workloads.extend(deployments);
    Ok(search(spec, access, &workloads, None).await)
}

/// Returns those warnings only for the DaemonSets that have pods, since one of them may be the
/// network plugin. kube-proxy has checks of its own.
pub(super) async fn pinned_daemons(
    spec: &ClusterSpec,
    access: &ApiAccess,
) -> Result<Vec<String>, ApiError> {
    Ok(search(spec, access, &scheduled_daemons(access).await?, None).await)
}

/// Like [`pinned_daemons`], for the settings that name one master.
pub(crate) async fn daemons_pinned_to(
    spec: &ClusterSpec,
    access: &ApiAccess,
    master: &NodeName,
) -> Result<Vec<String>, ApiError> {
    Ok(search(
        spec,
        access,
        &scheduled_daemons(access).await?,
        Some(master),
    )
    .await)
}

async fn scheduled_daemons(access: &ApiAccess) -> Result<Vec<Workload>, ApiError> {
    let mut daemons = list(access, "DaemonSet", DAEMON_SETS).await?;
    daemons.retain(|daemon| daemon.is_scheduled && daemon.label != KUBE_PROXY);
    Ok(daemons)
}

async fn list(access: &ApiAccess, kind: &str, path: &str) -> Result<Vec<Workload>, ApiError> {
    let pages = Pages::new(access, path);
    pages.collect(|object| Workload::of(kind, object)).await
}

async fn search(
    spec: &ClusterSpec,
    access: &ApiAccess,
    workloads: &[Workload],
    only: Option<&NodeName>,
) -> Vec<String> {
    // Without an endpoint, there is nothing better that a workload could name.
    let endpoint = spec.control_plane_endpoint();
    let Some(endpoint) = &endpoint.filter(|server| endpoint_owner(spec, server).is_none()) else {
        return Vec::new();
    };
    let mut warnings = BTreeSet::new();
    let mut check = |place: &str, name: &str, value: &str, users: &[&Workload]| {
        if let Some(master) = named_master(spec, name, value)
            && only.is_none_or(|only| *only == master.name)
        {
            let advice = advice(spec, endpoint, name, users);
            warnings.insert(format!(
                "{name} of {place} names {}, and fails with it: {advice}",
                master.name
            ));
        }
    };
    let mut maps = BTreeMap::new();
    for workload in workloads {
        for (name, value) in &workload.settings {
            check(&workload.label, name, value, &[workload]);
        }
        for name in &workload.searched {
            let key = (&workload.namespace, name);
            maps.insert(key, config_map_path(&workload.namespace, name));
        }
    }
    let reads = maps
        .iter()
        .map(async |(key, path)| (*key, access.object(path).await));
    let mut reads = stream::iter(reads).buffered(PARALLEL);
    let mut unread = Vec::new();
    while let Some(((namespace, name), map)) = reads.next().await {
        let place = format!("ConfigMap {namespace}/{name}");
        let uses_it =
            |user: &&Workload| user.namespace == *namespace && user.config_maps.contains(name);
        let users: Vec<_> = workloads.iter().filter(uses_it).collect();
        match map.map(Option::unwrap_or_default) {
            Ok(map) => {
                for (key, value) in map["data"].as_object().into_iter().flatten() {
                    check(&place, key, text(value), &users);
                }
            }
            Err(error) => unread.push(format!("the {place} was not checked: {error}")),
        }
    }
    warnings.into_iter().chain(unread).collect()
}

impl Workload {
    fn of(kind: &str, object: &Value) -> Self {
        let namespace = text(&object["metadata"]["namespace"]);
        let pod = &object["spec"]["template"]["spec"];
        let mut settings = Vec::new();
        let mut variables = Vec::new();
        for container in items(&pod["containers"]).chain(items(&pod["initContainers"])) {
            for variable in items(&container["env"]) {
                settings.push((
                    text(&variable["name"]).to_owned(),
                    text(&variable["value"]).to_owned(),
                ));
                variables.push(&variable["valueFrom"]["configMapKeyRef"]);
            }
            for word in items(&container["command"]).chain(items(&container["args"])) {
                settings.push(("an argument".to_owned(), text(word).to_owned()));
            }
            variables.extend(items(&container["envFrom"]).map(|source| &source["configMapRef"]));
        }
        let name_of = |reference: &Value| reference["name"].as_str().map(str::to_owned);
        let variables: BTreeSet<_> = variables.into_iter().filter_map(name_of).collect();
        let files = items(&pod["volumes"]).filter_map(|volume| name_of(&volume["configMap"]));
        let config_maps: BTreeSet<_> = files.chain(variables.clone()).collect();
        Self {
            label: format!("{kind} {namespace}/{}", text(&object["metadata"]["name"])),
            namespace: namespace.to_owned(),
            is_scheduled: object["status"]["desiredNumberScheduled"].as_u64() > Some(0),
            is_on_host_network: pod["hostNetwork"] == true,
            settings,
            searched: if kind == "DaemonSet" {
                config_maps.clone()
            } else {
                variables
            },
            config_maps,
        }
    }
}

/// Says what to put into a setting instead, so that it works for all of its `users`.
fn advice(spec: &ClusterSpec, endpoint: &Endpoint, name: &str, users: &[&Workload]) -> String {
    let set = |host: &str, port: u16, joined: &str| {
        if is_host_setting(name) {
            format!("set it to {host}, and the port beside it to {port}")
        } else {
            format!("replace that server with {joined}")
        }
    };
    let with_endpoint = set(&endpoint.host.bare(), endpoint.port, &endpoint.to_string());
    let ordinary = users.iter().filter(|user| !user.is_on_host_network);
    let ordinary: Vec<_> = ordinary.map(|user| user.label.as_str()).collect();
    // Without the front end, the endpoint is a load balancer that every pod can reach.
    if ordinary.is_empty() || spec.frontend.vip.is_none() {
        with_endpoint
    } else if ordinary.len() < users.len() {
        format!(
            "{with_endpoint}, but only for pods on the host's network. The pods of {} can't use \
             that endpoint: give them the Service kubernetes instead, which is their default",
            some_of(ordinary)
        )
    } else if is_host_setting(name) {
        "remove it and the port beside it, so that these pods use the Service kubernetes".to_owned()
    } else {
        "replace that server with kubernetes.default.svc:443".to_owned()
    }
}

/// True for a setting that takes no port, such as `KUBERNETES_SERVICE_HOST` or Cilium's
/// `k8s-service-host`.
fn is_host_setting(name: &str) -> bool {
    name.to_ascii_lowercase()
        .replace('-', "_")
        .ends_with("service_host")
}

/// A master's address counts with the apiservers' port, or alone in a setting that takes no port. A
/// list of several masters is fine.
fn named_master<'s>(spec: &'s ClusterSpec, name: &str, value: &str) -> Option<&'s MemberSpec> {
    let is_host = is_host_setting(name);
    let is_separator =
        |character: char| !character.is_ascii_alphanumeric() && !".:-[]".contains(character);
    let is_named = |master: &&MemberSpec| {
        let name = Host::Dns(master.name.to_string());
        master.addresses().map(Host::Ip).chain([name]).any(|host| {
            let is_alone = is_host && value == host.bare();
            let port = spec.apiserver.port;
            let server = Endpoint { host, port }.to_string();
            is_alone || value.split(is_separator).any(|word| word == server)
        })
    };
    let absent = spec.absent.iter().filter(|absent| !absent.is_worker());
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

    fn workload(kind: &str, is_on_host_network: bool) -> Workload {
        let pod = serde_json::json!({
            "hostNetwork": is_on_host_network,
            "containers": [{"envFrom": [{"configMapRef": {"name": "variables"}}]}],
            "volumes": [{"configMap": {"name": "files"}}],
        });
        let object = serde_json::json!({
            "metadata": {"namespace": "net", "name": "plugin"},
            "spec": {"template": {"spec": pod}},
        });
        Workload::of(kind, &object)
    }

    #[test]
    fn the_advice_suits_the_setting_and_the_network_of_its_pods() {
        let spec = etcdha_examples::spec_with_endpoint();
        let endpoint = spec.control_plane_endpoint().unwrap();
        let agent = workload("DaemonSet", true);
        let controller = workload("Deployment", false);
        assert_eq!(agent.searched, controller.config_maps);
        assert_eq!(Vec::from_iter(&controller.searched), ["variables"]);
        let host = "KUBERNETES_SERVICE_HOST";
        let found = [
            advice(&spec, &endpoint, host, &[&agent]),
            advice(&spec, &endpoint, "kubeconfig", &[&agent]),
            advice(&spec, &endpoint, host, &[&controller]),
            advice(&spec, &endpoint, "kubeconfig", &[&controller]),
            advice(&spec, &endpoint, host, &[&agent, &controller]),
        ];
        insta::assert_snapshot!(found.join("\n"), @r"
        set it to api.prod.internal, and the port beside it to 6443
        replace that server with api.prod.internal:6443
        remove it and the port beside it, so that these pods use the Service kubernetes
        replace that server with kubernetes.default.svc:443
        set it to api.prod.internal, and the port beside it to 6443, but only for pods on the host's network. The pods of Deployment net/plugin can't use that endpoint: give them the Service kubernetes instead, which is their default
        ");
    }

    #[test]
    fn only_a_single_masters_apiserver_counts() {
        let spec = etcdha_examples::spec_with_endpoint();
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
            assert_eq!(
                found.map(|master| master.name.as_str()),
                expected,
                "{value}"
            );
        }
    }
}
