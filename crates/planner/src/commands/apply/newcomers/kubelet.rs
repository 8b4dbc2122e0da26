//! Decides what the kubelet of a host that joins runs with. Pure.
//!
//! A bare master gets the model's flags, the model's edits of its configuration file, and the
//! variables of its unit. What the new host's own unit sets takes precedence. A node that has joined
//! keeps its kubelet as it is.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use etcdha_inventory::MANIFEST_DIR;
use etcdha_inventory::nodes::{
    ClusterNodes, Model, NODE_CA, NewHost, Newcomer, Newcomers, NodeFacts,
};
use etcdha_manifest::kubeadm::KubeletConfiguration;
use etcdha_manifest::kubeadm::component::{HostChange, flag_values};
use etcdha_manifest::proxy_variables::{bypass, is_proxy_variable};
use etcdha_model::{ClusterSpec, Refusal, some_of};
use etcdha_steps::{FileExpectation, WriteFile};
use serde_json::Value;

use super::not_transferable;
use super::pods::with_host_change;
use crate::commands::apply::http_proxy::direct_hosts;
use crate::commands::apply::kubelet::{ENVIRONMENT_DROP_IN, drop_in};

/// The flags that kubeadm or this module set for each node, and those that identify one.
const OWN_FLAGS: [&str; 12] = [
    "bootstrap-kubeconfig",
    "config",
    "container-runtime",
    "container-runtime-endpoint",
    "hostname-override",
    "kubeconfig",
    "network-plugin",
    "node-ip",
    "node-labels",
    "pod-infra-container-image",
    "provider-id",
    "register-with-taints",
];

/// The flags whose values add up if they are repeated. Of any other flag, the last value counts.
const ACCUMULATING_FLAGS: [&str; 11] = [
    "allowed-unsafe-sysctls",
    "cluster-dns",
    "enforce-node-allocatable",
    "eviction-hard",
    "eviction-minimum-reclaim",
    "eviction-soft",
    "eviction-soft-grace-period",
    "feature-gates",
    "kube-reserved",
    "system-reserved",
    "tls-cipher-suites",
];

/// The settings that name a directory which the kubelet creates by itself.
const CREATED_PATHS: [&str; 7] = [
    "cert-dir",
    "log-dir",
    "log-file",
    "podLogsDir",
    "root-dir",
    "volume-plugin-dir",
    "volumePluginDir",
];

/// kubeadm takes patches of the kubelet's configuration from this minor release on.
const FIRST_PATCHED_MINOR: u64 = 25;

const DEFAULT_RESOLV_CONF: &str = "/etc/resolv.conf";

/// The paths that the settings for a new kubelet may name, and that must exist for it to work.
pub fn named_paths(model: &Model) -> Vec<String> {
    let edits = config_edits(model);
    let flags: Vec<_> = extra_flags(model).collect();
    let flags = flags.iter().map(|(_, value)| value.as_str());
    let fields = edits.fields.values().filter_map(Value::as_str);
    let others = [socket_path(model), model.shared_kubelet.text("resolvConf")];
    let values = flags.chain(fields).chain(others.into_iter().flatten());
    // kubeadm puts these two in place when the host joins.
    let paths =
        values.filter(|value| value.starts_with('/') && ![NODE_CA, MANIFEST_DIR].contains(value));
    paths.map(str::to_owned).collect()
}

pub(super) fn give(
    spec: &ClusterSpec,
    facts: &ClusterNodes,
    model: &Model,
    host: &NewHost<'_>,
    newcomer: &mut Newcomer,
) -> Result<(), Refusal> {
    let node = host.facts;
    if node.has_joined() {
        newcomer.join.cri_socket = node.kubelet.cri_socket().map(str::to_owned);
        return Ok(());
    }
    if socket_path(model).is_some_and(|path| !host.lacking_paths.contains(path)) {
        newcomer.join.cri_socket = model.kubelet.cri_socket().map(str::to_owned);
    }
    let node_ip = node_ip(facts, model, host)?;
    let mut flags = Vec::from_iter(node_ip.map(|list| ("node-ip".to_owned(), list)));
    let mut resolv_conf = model.shared_kubelet.text("resolvConf").map(str::to_owned);
    if host.is_bare_master() {
        let mut edits = config_edits(model);
        with_host_change(spec, model, node, |change| {
            flags.extend(adapted_flags(model, host, change)?);
            adapt_edits(model, host, change, &mut edits)
        })?;
        resolv_conf = edits.text("resolvConf").map(str::to_owned).or(resolv_conf);
        newcomer.kubelet_patches = Vec::from_iter(config_patch(facts, model, host, &edits)?);
        newcomer.kubelet_environment = environment(spec, facts, model, host);
    } else if let Some(driver) = own_cgroup_driver(model) {
        // A worker's runtime was compared with this driver, too.
        flags.push(("cgroup-driver".to_owned(), driver.to_owned()));
    }
    // kubeadm stores the first master's path for all nodes. Without that file, no pod starts.
    let is_lacking = resolv_conf.is_some_and(|path| host.lacking_paths.contains(&path));
    if is_lacking && flags.iter().all(|(name, _)| name != "resolv-conf") {
        flags.push(("resolv-conf".to_owned(), DEFAULT_RESOLV_CONF.to_owned()));
    }
    newcomer.join.kubelet_flags = flags;
    Ok(())
}

/// Says what the kubelets of bare masters get.
pub(super) fn explain(model: &Model, newcomers: &mut Newcomers) {
    let flags = extra_flags(model).map(|(name, _)| format!("--{name}"));
    let fields = config_edits(model).fields.into_iter().map(|(name, _)| name);
    let variables = unit_variables(model)
        .into_keys()
        .map(|name| format!("${name}"));
    let mut settings: Vec<_> = flags.chain(fields).chain(variables).collect();
    settings.dedup();
    let name = &model.member.name;
    if !settings.is_empty() {
        newcomers.differences.push(format!(
            "The kubelets of new masters get {name}'s own settings: {}.",
            settings.join(", ")
        ));
    }
    let has_provider_id = model.kubelet.flag("provider-id").is_some()
        || model
            .kubelet
            .config
            .iter()
            .any(|config| config.text("providerID").is_some());
    if has_provider_id {
        newcomers.warnings.push(format!(
            "The kubelet of {name} has a provider ID, which names its machine. Set one on each new master if your cloud needs it."
        ));
    }
}

/// Names the model's own settings that a worker lacks, since it keeps its kubelet as a master.
pub(super) fn kept_by_workers(model: &Model, hosts: &[NewHost<'_>]) -> Option<String> {
    let mut workers = Vec::new();
    let mut settings = BTreeSet::new();
    for host in hosts.iter().filter(|host| host.facts.has_joined()) {
        let own = &host.facts.kubelet;
        let flags = extra_flags(model).map(|(name, _)| name);
        let flags = flags.filter(|name| own.flags.get(*name) != model.kubelet.flags.get(*name));
        let mut differing: Vec<_> = flags.map(|name| format!("--{name}")).collect();
        let fields =
            config_edits(model).beyond(own.config.as_ref().unwrap_or(&model.shared_kubelet));
        differing.extend(fields.fields.into_iter().map(|(name, _)| name));
        workers.extend((!differing.is_empty()).then_some(host.facts.member.name.as_str()));
        settings.extend(differing);
    }
    (!workers.is_empty()).then(|| {
        format!(
            "The kubelets that run on {} stay as they are, and differ from {}'s in: {}.",
            some_of(workers),
            model.member.name,
            Vec::from_iter(settings).join(", ")
        )
    })
}

/// Returns each flag once, because kubeadm would reorder or drop the values of a repeated one.
fn extra_flags(model: &Model) -> impl Iterator<Item = (&str, String)> {
    let flags = model.kubelet.flags.iter();
    let extra = flags.filter(|(name, _)| !OWN_FLAGS.contains(&name.as_str()));
    extra.filter_map(|(name, values)| {
        let value = if ACCUMULATING_FLAGS.contains(&name.as_str()) {
            values.join(",")
        } else {
            values.last()?.clone()
        };
        Some((name.as_str(), value))
    })
}

fn config_edits(model: &Model) -> KubeletConfiguration {
    let own = model.kubelet.config.as_ref();
    // Without the ConfigMap, kubeadm can't join a node, and says so.
    let own = own.filter(|_| !model.shared_kubelet.fields.is_empty());
    own.map(|own| own.beyond(&model.shared_kubelet))
        .unwrap_or_default()
}

/// The variables with which kubeadm's unit passes flags are left out, since the flags are copied.
fn unit_variables(model: &Model) -> BTreeMap<String, String> {
    let mut variables = model.kubelet_variables.clone();
    variables.retain(|name, _| !name.starts_with("KUBELET_") && name != "PATH");
    variables
}

fn socket_path(model: &Model) -> Option<&str> {
    let socket = model.kubelet.cri_socket()?;
    Some(socket.trim_start_matches("unix://"))
}

/// Without this flag, a kubelet registers the address of the interface with the default route. A
/// Node gets a second address only in a cluster whose Nodes have both families.
fn node_ip(
    facts: &ClusterNodes,
    model: &Model,
    host: &NewHost<'_>,
) -> Result<Option<String>, Refusal> {
    let main = host.facts.member.address;
    if !host.addresses.contains(&main) {
        return Ok(None);
    }
    let is_dual_stack = model
        .kubelet
        .flag("node-ip")
        .is_some_and(|list| list.contains(','));
    let is_second = |address: &&IpAddr| is_dual_stack && address.is_ipv4() != main.is_ipv4();
    match host.addresses.iter().find(is_second) {
        Some(second) => Ok(Some(format!("{main},{second}"))),
        None if is_dual_stack && host.is_bare_master() => {
            let why = "its kubelet's --node-ip has an IPv4 and an IPv6 address";
            let lacks_second = |master: &&NodeFacts| {
                master.member.name == host.facts.member.name
                    || (!master.has_joined() && master.member.extra_addresses.is_empty())
            };
            let names = facts
                .masters()
                .filter(lacks_second)
                .map(|it| it.member.name.as_str());
            let fix = format!(
                "in the cluster file, put the other address of {} under its extraAddresses",
                Vec::from_iter(names).join(" and of ")
            );
            Err(not_transferable(model, host.facts, why, fix))
        }
        None => Ok(Some(main.to_string())),
    }
}

/// The model's cgroup driver, if it is not the one that kubeadm gives a new node.
fn own_cgroup_driver(model: &Model) -> Option<&str> {
    let in_file = || model.kubelet.config.as_ref()?.text("cgroupDriver");
    let own = model.kubelet.flag("cgroup-driver").or_else(in_file)?;
    (Some(own) != model.shared_kubelet.text("cgroupDriver")).then_some(own)
}

/// Such a kubelet serves no logs until somebody has approved its request for a certificate.
pub(super) fn approval_warning(model: &Model, hosts: &[NewHost<'_>]) -> Option<String> {
    let asks = |config: &KubeletConfiguration| {
        config.fields.get("serverTLSBootstrap") == Some(&Value::Bool(true))
    };
    let model_asks = model.kubelet.config.iter().any(asks)
        || model.kubelet.flag("rotate-server-certificates") == Some("true");
    let waits = |host: &&NewHost<'_>| {
        (asks(&model.shared_kubelet) && !host.facts.has_joined())
            || (model_asks && host.is_bare_master())
    };
    let names = hosts.iter().filter(waits);
    let names = some_of(names.map(|host| host.facts.member.name.as_str()));
    (!names.is_empty()).then(|| {
        format!(
            "The kubelets of {names} will request serving certificates. Logs and exec fail there \
             until those are approved: kubectl get csr; kubectl certificate approve NAME."
        )
    })
}

fn adapted_flags(
    model: &Model,
    host: &NewHost<'_>,
    change: &HostChange<'_>,
) -> Result<Vec<(String, String)>, Refusal> {
    // A failed join has left its flags in kubeadm's file, and the next one replaces that.
    let mut service = host.service.clone();
    service
        .files
        .retain(|file| !file.path.ends_with("kubeadm-flags.env"));
    let own = flag_values(service.command().iter().skip(1).map(String::as_str));
    let mut flags = Vec::new();
    for (name, value) in extra_flags(model).filter(|(name, _)| !own.contains_key(*name)) {
        if value.contains(char::is_whitespace) {
            let why = format!(
                "the value of its kubelet's --{name} has a space, which kubeadm can't pass on"
            );
            let fix = format!(
                "give the kubelet on {} that flag yourself",
                host.facts.member.name
            );
            return Err(not_transferable(model, host.facts, &why, fix));
        }
        flags.push((name.to_owned(), adapted(model, host, change, name, &value)?));
    }
    Ok(flags)
}

fn adapt_edits(
    model: &Model,
    host: &NewHost<'_>,
    change: &HostChange<'_>,
    edits: &mut KubeletConfiguration,
) -> Result<(), Refusal> {
    for (name, value) in &mut edits.fields {
        if let Value::String(text) = value {
            *text = adapted(model, host, change, name, text)?;
        }
    }
    Ok(())
}

/// Returns what a setting can be on a host that lacks the path which it names, if anything.
pub(super) fn substitute_for_lacking<'a>(name: &str, path: &'a str) -> Option<&'a str> {
    match name {
        "resolv-conf" | "resolvConf" => Some(DEFAULT_RESOLV_CONF),
        // kubeadm puts these two in place.
        _ if CREATED_PATHS.contains(&name) || [NODE_CA, MANIFEST_DIR].contains(&path) => Some(path),
        _ => None,
    }
}

/// Returns the new host's value for one of the model's settings.
fn adapted(
    model: &Model,
    host: &NewHost<'_>,
    change: &HostChange<'_>,
    name: &str,
    value: &str,
) -> Result<String, Refusal> {
    let old = &model.member.name;
    let new = &host.facts.member.name;
    if host.lacking_paths.contains(value) {
        if let Some(substitute) = substitute_for_lacking(name, value) {
            return Ok(substitute.to_owned());
        }
        // It may be a key or a certificate of the model's own, so it is not copied.
        let why = format!("its kubelet's setting {name} names {value}, which {new} does not have");
        let fix = format!("put {new}'s own {value} there");
        return Err(not_transferable(model, host.facts, &why, fix));
    }
    // A DNS cache has the same address on every node.
    if name == "cluster-dns" {
        return Ok(value.to_owned());
    }
    match change.address_value(value) {
        Ok(adapted) => Ok(adapted.unwrap_or_else(|| value.to_owned())),
        Err(address) => {
            let why = format!("its kubelet's setting {name} has the address {address}");
            let fix = format!(
                "in the cluster file, put {address} under {old}'s extraAddresses, and its \
                 counterpart under {new}'s"
            );
            Err(not_transferable(model, host.facts, &why, fix))
        }
    }
}

fn config_patch(
    facts: &ClusterNodes,
    model: &Model,
    host: &NewHost<'_>,
    edits: &KubeletConfiguration,
) -> Result<Option<(String, String)>, Refusal> {
    if edits.fields.is_empty() {
        return Ok(None);
    }
    let version = facts.kubeadm.config.version();
    if version.is_some_and(|version| !version.at_least(FIRST_PATCHED_MINOR)) {
        let names = Vec::from_iter(edits.fields.keys().map(String::as_str)).join(", ");
        let why = format!("its kubelet's configuration differs from the cluster's in {names}");
        let fix = "put those fields into the ConfigMap whose name begins with kubelet-config, in the \
                   namespace kube-system";
        return Err(not_transferable(model, host.facts, &why, fix));
    }
    let file = "kubeletconfigurationzz-etcdha+json.json".to_owned();
    Ok(Some((file, edits.patch())))
}

/// A host that has its own settings for an HTTP proxy gets none of the model's.
fn environment(
    spec: &ClusterSpec,
    facts: &ClusterNodes,
    model: &Model,
    host: &NewHost<'_>,
) -> Option<WriteFile> {
    let own = host.service.environment();
    let has_own_proxy = own.keys().any(|name| is_proxy_variable(name));
    let mut variables = unit_variables(model);
    variables
        .retain(|name, _| !(own.contains_key(name) || (has_own_proxy && is_proxy_variable(name))));
    if let Some(change) = bypass(&variables, &direct_hosts(spec, facts, host.facts)) {
        variables.insert(change.variable.to_owned(), change.after);
    }
    let mut files = host.service.unit_files.iter();
    let is_written = files.any(|file| file.path.as_os_str() == ENVIRONMENT_DROP_IN);
    let variables = variables
        .iter()
        .map(|(name, value)| (name.as_str(), value.as_str()));
    (variables.len() > 0 && !is_written).then(|| WriteFile {
        what: format!("the variables of {}'s kubelet", model.member.name),
        path: ENVIRONMENT_DROP_IN.into(),
        mode: 0o600,
        contents: drop_in(variables).into(),
        expect: FileExpectation::Absent,
        starts: None,
    })
}
