//! Applies the rules of `lint` to the configurations of the operator's load balancers on the nodes.

use std::path::Path;

use etcdha_host::files::FileError;
use etcdha_host::node::Node;
use etcdha_host::parallel_map;
use etcdha_inventory::programs::LintViolation;
use etcdha_manifest::frontend::lint::{Expected, LintFile, called, lint};
use etcdha_manifest::kubeadm::component::Component;
use etcdha_model::{ClusterSpec, file_text};

use super::can_run;
use crate::Cluster;

/// The proxies that people put in front of apiservers, each with its configuration.
pub(super) const BALANCERS: [(&str, &str); 3] = [
    ("haproxy", "/etc/haproxy/haproxy.cfg"),
    ("nginx", "/etc/nginx/nginx.conf"),
    ("keepalived", "/etc/keepalived/keepalived.conf"),
];

/// Returns true if the configuration of a proxy has what leads to the apiservers.
pub(super) fn names_api(spec: &ClusterSpec, name: &str, bytes: &[u8]) -> bool {
    let text = file_text(bytes);
    if name == "keepalived" {
        text.contains("virtual_ipaddress")
    } else {
        text.contains(&format!(":{}", spec.apiserver.port))
    }
}

pub(super) fn lint_balancers(spec: &Cluster) -> Result<Vec<LintViolation>, FileError> {
    if spec.apiserver.control_plane_endpoint.is_none() {
        return Ok(Vec::new());
    }
    let of_hosts = parallel_map(&spec.members, |member| {
        if can_run(spec, member) {
            read(spec, &spec.node(member))
        } else {
            Ok(Vec::new())
        }
    });
    let files = of_hosts
        .into_iter()
        .collect::<Result<Vec<_>, _>>()?
        .concat();
    let findings = lint(&files, Some(&Expected::of(spec))).findings.into_iter();
    let violations = findings.map(|it| {
        LintViolation::new(
            it.rule.id(),
            &it.location.file,
            it.location.line,
            it.message,
            it.fix,
        )
    });
    Ok(violations.collect())
}

/// Returns the configurations of a host, their check scripts, and the manifest of an apiserver beside them.
fn read(spec: &ClusterSpec, node: &Node) -> Result<Vec<LintFile>, FileError> {
    let read_file = |path: &Path| {
        let name = format!("{}:{}", node.name, path.display());
        Ok::<_, FileError>(node.read(path)?.map(|bytes| LintFile {
            name,
            text: file_text(&bytes),
        }))
    };
    let mut files = Vec::new();
    for (program, path) in BALANCERS {
        let found = read_file(Path::new(path))?;
        let Some(file) = found.filter(|it| names_api(spec, program, it.text.as_bytes())) else {
            continue;
        };
        for script in called(&file.text) {
            // A script that is elsewhere, or is a program, is not judged.
            let script = read_file(&Path::new(path).with_file_name(script));
            files.extend(script.ok().flatten().filter(|it| it.text.starts_with("#!")));
        }
        files.push(file);
    }
    if !files.is_empty() {
        files.extend(read_file(Path::new(&Component::Apiserver.manifest()))?);
    }
    Ok(files)
}
