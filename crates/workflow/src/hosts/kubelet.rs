//! Reads what a node's kubelet runs with, and which Node it is.
//!
//! A host's Node is the one that its kubelet's certificate names. That need not be the host's name in
//! the cluster file.

use std::path::Path;

use etcdha_engine::load_credentials;
use etcdha_host::files::FileError;
use etcdha_host::node::{Node, find_service};
use etcdha_host::stat;
use etcdha_inventory::KubeletNames;
use etcdha_inventory::node_setup::BYPASS_DROP_IN;
use etcdha_inventory::nodes::KubeletFacts;
use etcdha_manifest::kubeadm::KubeletConfiguration;
use etcdha_manifest::kubeadm::component::flag_values;
use etcdha_manifest::proxy_variables::is_proxy_variable;
use etcdha_model::file_text;
use etcdha_model::systemd::Service;
use etcdha_pki::inspect::first_certificate;
use etcdha_planner::commands::apply::kubelet::ENVIRONMENT_DROP_IN;
use etcdha_steps::{CredentialFiles, KUBELET_CONF};
use jiff::{SignedDuration, Timestamp};

use crate::hosts::files::{environment_of, removal};

/// The client certificate that the kubelet of a node which has joined renews by itself.
pub(crate) const KUBELET_CERTIFICATE: &str = etcdha_steps::BootstrapKubelet::CERTIFICATE;

/// A certificate from the controller manager is valid from this long before it was signed
/// (`Backdate` in Kubernetes' `pkg/controller/certificates/signer/signer.go`).
const BACKDATE: SignedDuration = SignedDuration::from_mins(5);

pub(crate) fn observe(node: &Node) -> Result<KubeletFacts, FileError> {
    let mut processes = node.processes("kubelet")?;
    // A cluster inside a container, as with kind, has kubelets too.
    processes.retain(|process| process.container.is_none());
    let (command, mut variables) = match processes.into_iter().next() {
        Some(process) => {
            let variables = environment_of(node, &process)?.unwrap_or_default();
            (process.argv, variables)
        }
        None => {
            let service = service(node)?;
            (service.command(), service.environment())
        }
    };
    variables.retain(|name, _| is_proxy_variable(name));
    let mut facts = KubeletFacts {
        node_name: certified_name(node),
        flags: flag_values(command.iter().skip(1).map(String::as_str)),
        proxy_variables: variables,
        config: None,
    };
    if let Some(path) = facts.flag("config") {
        let text = node.read(Path::new(path))?.as_deref().map(file_text);
        facts.config = text.and_then(|text| KubeletConfiguration::parse(&text).ok());
    }
    Ok(facts)
}

/// Returns `None` if there is no kubelet with a certificate, or its name does not come from the host.
pub(crate) fn names(node: &Node) -> Result<Option<KubeletNames>, FileError> {
    // Below a mounted root, the kernel is another host's.
    if !node.host.can_run() || !stat::exists(node.path(KUBELET_CONF))? {
        return Ok(None);
    }
    let kubelet = observe(node)?;
    let is_named_by_cloud = kubelet
        .flag("cloud-provider")
        .is_some_and(|provider| provider != "external");
    let taken = match kubelet
        .flag("hostname-override")
        .filter(|name| !name.is_empty())
    {
        _ if is_named_by_cloud => None,
        Some(name) => Some(name.to_owned()),
        None => node
            .read(Path::new("/proc/sys/kernel/hostname"))?
            .as_deref()
            .map(file_text),
    };
    Ok(kubelet
        .node_name
        .zip(taken)
        .map(|(certified, taken)| KubeletNames {
            certified,
            taken: taken.trim().to_lowercase(),
        }))
}

/// Reads the kubelet's unit. A host without one yields a service that runs nothing.
pub(crate) fn service(node: &Node) -> Result<Service, FileError> {
    let found = find_service(node, Path::new("kubelet.service"))?;
    Ok(found.map(|found| found.service).unwrap_or_default())
}

/// Returns the steps that remove etcdha's drop-ins from a host.
pub(crate) fn drop_in_removals(node: &Node) -> Result<Vec<etcdha_steps::Action>, FileError> {
    let removals = [BYPASS_DROP_IN, ENVIRONMENT_DROP_IN].map(|path| removal(node, path.as_ref()));
    removals.into_iter().filter_map(Result::transpose).collect()
}

/// A Node's name need not be the host's or the member's, and its address may be that of another
/// interface. The certificate is what the API itself goes by.
pub(crate) fn certified_name(node: &Node) -> Option<String> {
    let subject = first_certificate(&client_certificate(node)?)
        .ok()?
        .subject
        .text;
    let mut parts = subject.split(',');
    let name = parts.find_map(|part| part.trim().strip_prefix("CN=system:node:"))?;
    Some(name.to_owned())
}

/// Returns when the kubelet's client certificate was signed.
pub(crate) fn certified_at(node: &Node) -> Option<Timestamp> {
    let certificate = first_certificate(&client_certificate(node)?).ok()?;
    certificate.not_before.checked_add(BACKDATE).ok()
}

fn client_certificate(node: &Node) -> Option<Vec<u8>> {
    let kubeconfig = CredentialFiles::Kubeconfig {
        on: node.name.to_string(),
        path: KUBELET_CONF.into(),
    };
    let (pem, _) = load_credentials(&kubeconfig, std::slice::from_ref(node))
        .ok()?
        .identity?;
    Some(pem)
}
