//! Reads what a node's kubelet runs with, and which Node it is.

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;

use etcdha_host::files::FileError;
use etcdha_host::node::{Node, find_service};
use etcdha_manifest::kubeadm::KubeletConfiguration;
use etcdha_manifest::kubeadm::component::{FlagValues, flag_values};
use etcdha_manifest::proxy_variables::is_proxy_variable;
use etcdha_model::file_text;
use etcdha_model::systemd::Service;
use etcdha_pki::inspect::first_certificate;
use etcdha_plan::{CredentialFiles, KUBELET_CONF};

use crate::hosts::files::{environment_of, removal};

/// The drop-in that extends `NO_PROXY`. It comes last, so that it takes precedence.
pub(super) const BYPASS_DROP_IN: &str =
    "/etc/systemd/system/kubelet.service.d/zz-etcdha-no-proxy.conf";

/// The drop-in with the variables that a new master's kubelet takes over from a running one.
pub(super) const ENVIRONMENT_DROP_IN: &str =
    "/etc/systemd/system/kubelet.service.d/00-etcdha-environment.conf";

/// The kubelet of a node that has joined.
#[derive(Clone, Default)]
pub(super) struct KubeletFacts {
    /// The Node that its client certificate names.
    pub(super) node_name: Option<String>,
    /// The flags of its process, or of its unit if it does not run.
    pub(super) flags: FlagValues,
    /// The variables of its process that configure an HTTP proxy.
    pub(super) proxy_variables: BTreeMap<String, String>,
    /// Its configuration file, if that can be read.
    pub(super) config: Option<KubeletConfiguration>,
}

/// A proxy's URL may hold a password.
impl fmt::Debug for KubeletFacts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("KubeletFacts")
            .field(&self.node_name)
            .finish()
    }
}

impl KubeletFacts {
    pub(super) fn observe(node: &Node) -> Result<Self, FileError> {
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
        let mut facts = Self {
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

    pub(super) fn flag(&self, name: &str) -> Option<&str> {
        self.flags.get(name)?.last().map(String::as_str)
    }

    /// The socket of its container runtime; `None` if it uses the default.
    pub(super) fn cri_socket(&self) -> Option<&str> {
        let configured = || self.config.as_ref()?.text("containerRuntimeEndpoint");
        self.flag("container-runtime-endpoint").or_else(configured)
    }
}

/// Reads the kubelet's unit. A host without one yields a service that runs nothing.
pub(super) fn service(node: &Node) -> Result<Service, FileError> {
    let found = find_service(node, Path::new("kubelet.service"))?;
    Ok(found.map(|found| found.service).unwrap_or_default())
}

/// Returns a drop-in that sets these variables.
pub(super) fn drop_in<'a>(variables: impl IntoIterator<Item = (&'a str, &'a str)>) -> String {
    let mut text = "# Written by etcdha apply.\n[Service]\n".to_owned();
    for (name, value) in variables {
        let value = value.replace('\\', r"\\").replace('"', "\\\"");
        let value = value.replace('%', "%%").replace('\n', r"\n");
        text.push_str(&format!("Environment=\"{name}={value}\"\n"));
    }
    text
}

/// Returns the steps that remove etcdha's drop-ins from a host.
pub(super) fn drop_in_removals(node: &Node) -> Result<Vec<etcdha_plan::Action>, FileError> {
    let removals = [BYPASS_DROP_IN, ENVIRONMENT_DROP_IN].map(|path| removal(node, path.as_ref()));
    removals.into_iter().filter_map(Result::transpose).collect()
}

/// A Node's name need not be the host's or the member's, and its address may be that of another
/// interface. The certificate is what the API itself goes by.
fn certified_name(node: &Node) -> Option<String> {
    let kubeconfig = CredentialFiles::Kubeconfig {
        on: node.name.to_string(),
        path: KUBELET_CONF.into(),
    };
    let (pem, _) = kubeconfig.load(std::slice::from_ref(node)).ok()?.identity?;
    let subject = first_certificate(&pem).ok()?.subject.text;
    let mut parts = subject.split(',');
    let name = parts.find_map(|part| part.trim().strip_prefix("CN=system:node:"))?;
    Some(name.to_owned())
}

#[cfg(test)]
mod tests {
    use etcdha_model::systemd::{Specifiers, Unit};

    use super::*;

    #[test]
    fn systemd_reads_a_drop_in_back() {
        let value = r#"http://a%40b:"c\ d@proxy"#;
        let text = drop_in([("HTTPS_PROXY", value)]);
        let service = Service::of(&Unit::parse([text.as_str()]), &Specifiers::default());
        assert_eq!(service.environment()["HTTPS_PROXY"], value);
    }
}
