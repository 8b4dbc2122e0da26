//! The booleans that the proxies need where SELinux is enforcing. Their names and effects are those
//! of Fedora's policy, which RHEL and its relatives use.

use std::path::Path;

use etcdha_host::files::FileError;
use etcdha_host::node::Node;
use etcdha_manifest::proxy_pod::ProxyProgram;
use etcdha_model::RefusalId;

use crate::{ObserveError, Refusal};

const SELINUX_FS: &str = "/sys/fs/selinux";

/// The boolean that lets a program connect to an apiserver, or to the health port of a proxy.
fn boolean_of(program: ProxyProgram) -> &'static str {
    match program {
        ProxyProgram::Haproxy => "haproxy_connect_any",
        ProxyProgram::Nginx => "httpd_can_network_connect",
        ProxyProgram::Keepalived => "keepalived_connect_any",
    }
}

/// Refuses a host whose policy has one of the programs' booleans, and has it turned off.
pub(super) fn ensure_allowed(node: &Node, programs: &[ProxyProgram]) -> Result<(), ObserveError> {
    if state(node, "enforce")? != Some(true) {
        return Ok(());
    }
    let mut off = Vec::new();
    for boolean in programs.iter().copied().map(boolean_of) {
        if state(node, &format!("booleans/{boolean}"))? == Some(false) {
            off.push(boolean);
        }
    }
    if off.is_empty() {
        return Ok(());
    }
    let name = &node.name;
    let what = format!(
        "{name}: SELinux is enforcing, and would block the proxy's connections; found off: {}",
        off.join(", ")
    );
    let fix = format!("on {name}: setsebool -P {}=1", off.join("=1 "));
    Err(Refusal::new(RefusalId::HostUnfit, what, fix).into())
}

/// Reads a switch of the kernel. A boolean's file has its current value, and then the pending one.
fn state(node: &Node, name: &str) -> Result<Option<bool>, FileError> {
    let contents = node.read(&Path::new(SELINUX_FS).join(name))?;
    Ok(contents.map(|bytes| bytes.starts_with(b"1")))
}

#[cfg(test)]
mod tests {
    use etcdha_host::{Host, files};

    use super::*;

    /// Returns the advice for a host with these files, if haproxy and keepalived are refused there.
    fn fix_for(switches: &[(&str, &str)]) -> Option<String> {
        let root = tempfile::tempdir().unwrap();
        let directory = root.path().join("sys/fs/selinux");
        files::ensure_dir(directory.join("booleans"), 0o755).unwrap();
        for (name, state) in switches {
            files::write_new(directory.join(name), state.as_bytes(), 0o644).unwrap();
        }
        let node = Node {
            name: "m1".parse().unwrap(),
            host: Host::at(root.path()),
        };
        match ensure_allowed(&node, &[ProxyProgram::Haproxy, ProxyProgram::Keepalived]) {
            Ok(()) => None,
            Err(ObserveError::Refused(refusal)) => Some(refusal.fix),
            Err(error) => panic!("{error}"),
        }
    }

    #[test]
    fn only_booleans_that_are_off_and_enforced_are_refused() {
        let haproxy = ("booleans/haproxy_connect_any", "0 1");
        let keepalived = |state| ("booleans/keepalived_connect_any", state);
        assert_eq!(
            fix_for(&[("enforce", "1"), haproxy, keepalived("0 0")]).unwrap(),
            "on m1: setsebool -P haproxy_connect_any=1 keepalived_connect_any=1"
        );
        assert_eq!(fix_for(&[("enforce", "1"), keepalived("1 1")]), None);
        assert_eq!(fix_for(&[("enforce", "0"), haproxy]), None);
        assert_eq!(fix_for(&[]), None);
    }
}
