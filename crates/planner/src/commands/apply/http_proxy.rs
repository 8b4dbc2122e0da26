//! Extends `NO_PROXY` for the kubelets that would send requests for the API to an HTTP proxy.
//!
//! The proxy can't reach a name that exists only on the nodes, and need not know the new masters.
//! The value is changed in the file that sets it, so that the operator's later edits of that file
//! still take effect.

use etcdha_inventory::node_setup::{BYPASS_DROP_IN, NodeSetup};
use etcdha_inventory::nodes::{ClusterNodes, NodeFacts};
use etcdha_manifest::proxy_variables::{Bypass, bypass};
use etcdha_model::systemd::{Service, ServiceFile, variables};
use etcdha_model::{ClusterSpec, Host, Refusal};
use etcdha_steps::{Action, FileExpectation, Step, WriteFile};

use super::endpoint::shared_endpoint;
use super::kubelet;
use crate::guards::known::require_present;

/// The servers that a node's kubelet is going to call. A master's kubelet may use any apiserver for
/// a while. A load balancer that the kubelet reaches already is left alone.
pub fn direct_hosts(spec: &ClusterSpec, facts: &ClusterNodes, node: &NodeFacts) -> Vec<Host> {
    let is_new =
        |endpoint: &_| spec.frontend.vip.is_some() || node.kubelet_server() != Some(endpoint);
    let endpoint = shared_endpoint(spec).filter(is_new);
    let mut hosts = Vec::from_iter(endpoint.map(|endpoint| endpoint.host));
    if !node.member.is_worker() && facts.masters().any(|master| !master.is_marked()) {
        hosts.extend(spec.control_planes().map(|master| Host::Ip(master.address)));
    }
    hosts
}

/// An environment file takes precedence over every `Environment=`, so a drop-in can't help there.
pub fn edit(service: &Service, change: &Bypass) -> WriteFile {
    let sets_it = |file: &&ServiceFile| variables(&file.text).contains_key(change.variable);
    let file = match service.files.iter().rfind(sets_it) {
        Some(file) => {
            let mut edited = file.clone();
            edited.set(change.variable, &change.after);
            WriteFile::replacing(file, edited.text)
        }
        None => edit_drop_in(service, change).unwrap_or_else(|| own_drop_in(service, change)),
    };
    WriteFile {
        what: format!("the kubelet's {} to {}", change.variable, file.what),
        ..file
    }
}

/// Edits the operator's own file below `/etc`, if the unit then has the wanted value.
fn edit_drop_in(service: &Service, change: &Bypass) -> Option<WriteFile> {
    let old = format!("{}={}", change.variable, change.before);
    let new = format!("{}={}", change.variable, change.after);
    let has_it = |file: &ServiceFile| file.path.starts_with("/etc") && file.text.contains(&old);
    let index = service.unit_files.iter().rposition(has_it)?;
    let mut files = service.unit_files.clone();
    let text = files[index].text.replace(&old, &new);
    files[index].text = files[index].text.edited(&text);
    let environment = Service::of_files(files, &service.specifiers).environment();
    (environment.get(change.variable) == Some(&change.after))
        .then(|| WriteFile::replacing(&service.unit_files[index], text))
}

fn own_drop_in(service: &Service, change: &Bypass) -> WriteFile {
    let contents = kubelet::drop_in([(change.variable, change.after.as_str())]).into();
    let mut files = service.unit_files.iter();
    let existing = files.find(|file| file.path.as_os_str() == BYPASS_DROP_IN);
    WriteFile {
        what: "a drop-in".to_owned(),
        path: BYPASS_DROP_IN.into(),
        mode: 0o644,
        contents,
        expect: existing.map_or(FileExpectation::Absent, |file| {
            FileExpectation::of_text(&file.text)
        }),
        starts: None,
    }
}

/// Returns true if the node's kubelet may send a request for the API to an HTTP proxy.
pub fn may_use_proxy(spec: &ClusterSpec, facts: &ClusterNodes, node: &NodeFacts) -> bool {
    let may_have_proxy = !node.has_joined() || !node.kubelet.proxy_variables.is_empty();
    may_have_proxy && !direct_hosts(spec, facts, node).is_empty()
}

/// Plans the edits. The kubelets restart in later phases.
pub(super) fn plan(
    spec: &ClusterSpec,
    facts: &ClusterNodes,
    setup: &NodeSetup,
) -> Result<Vec<Step>, Refusal> {
    let units = require_present(&setup.kubelet_units, "the kubelets' units")?;
    let mut steps = Vec::new();
    for node in &facts.nodes {
        let Some(unit) = units.get(&node.member.name) else {
            continue;
        };
        let mut environment = unit.inherited.clone();
        environment.extend(unit.service.environment());
        if let Some(change) = bypass(&environment, &direct_hosts(spec, facts, node)) {
            let write = Action::WriteFile(edit(&unit.service, &change));
            steps.push(Step::new(&node.member.name, write).independent());
        }
    }
    Ok(steps)
}

#[cfg(test)]
mod tests {
    use etcdha_manifest::proxy_variables::bypass;
    use etcdha_model::systemd::Specifiers;

    use super::*;

    #[test]
    fn the_value_is_changed_where_it_takes_effect() {
        let file = |path: &str, text: &str| ServiceFile {
            path: path.into(),
            mode: 0o644,
            text: text.into(),
        };
        let edited = |unit_path: &str, environment_file: &str| {
            let unit = file(
                unit_path,
                "[Service]\nEnvironment=\"NO_PROXY=a\" HTTPS_PROXY=p\n",
            );
            let mut service = Service::of_files(vec![unit], &Specifiers::default());
            service.files = vec![file("/etc/default/kubelet", environment_file)];
            let change = bypass(&service.environment(), &["api".parse().unwrap()]).unwrap();
            let step = edit(&service, &change);
            format!("{}: {}", step.path.display(), step.contents)
        };
        let all = [
            edited("/etc/proxy.conf", "NO_PROXY=b\n"),
            edited("/etc/proxy.conf", "OTHER=b\n"),
            edited("/usr/lib/proxy.conf", ""),
        ];
        insta::assert_snapshot!(all.concat(), @r#"
        /etc/default/kubelet: NO_PROXY=b,api
        /etc/proxy.conf: [Service]
        Environment="NO_PROXY=a,api" HTTPS_PROXY=p
        /etc/systemd/system/kubelet.service.d/zz-etcdha-no-proxy.conf: # Written by etcdha apply.
        [Service]
        Environment="NO_PROXY=a,api"
        "#);
    }
}
