//! Runs `frontend status` or `frontend check` on the nodes of a cluster.
//!
//! Both read a node's kernel and connect from its network, so the copy of etcdha that serves the
//! ssh connection runs them there.

use std::time::Duration;

use etcdha_host::files::FileError;
use etcdha_host::node::Node;
use etcdha_host::{parallel_map, program, stat};
use etcdha_model::request::FrontEndRequest;
use etcdha_model::{ClusterSpec, MemberSpec, NodeName};
use etcdha_planner::frontend_files::config_path;

use super::local::{ServerOverrides, ServerState, controller_installed, read_status};
use crate::Cluster;
use crate::hosts::identity;

/// A check makes a few rounds of connections, each with its own timeout.
const TIMEOUT: Duration = Duration::from_secs(300);

/// What a command has printed on a node.
#[derive(Clone, Debug)]
pub struct NodeOutput {
    pub name: NodeName,
    /// True if it exited with 0.
    pub is_success: bool,
    /// Its stdout and stderr, or why it did not run.
    pub text: Result<String, String>,
}

/// True if the cluster's nodes are reached by ssh, and this machine is none of them and has no
/// front end of its own.
pub fn is_outside(spec: &ClusterSpec) -> bool {
    let is_in_kernel = || {
        let status = read_status(&spec.node_frontend(), &ServerOverrides::default());
        let services = status.into_iter().flat_map(|status| status.services);
        let mut servers = services.flat_map(|service| service.servers);
        servers.any(|server| server.state != ServerState::Out)
    };
    spec.members.iter().any(|member| member.ssh.is_some())
        && identity::on_this_machine(spec).is_empty()
        && identity::resembling_this_machine(spec).is_empty()
        && controller_installed().is_none()
        && !is_in_kernel()
}

/// Runs `etcdha frontend ARGS` on the nodes in `only`. If that is empty, it runs on every worker,
/// and on the control plane nodes that have a front end.
pub fn run_on_nodes(spec: &Cluster, only: &[NodeName], args: &[&str]) -> Vec<NodeOutput> {
    let masters: Vec<_> = spec.control_planes().map(|it| &it.name).collect();
    let is_selected = |member: &&MemberSpec| match only {
        [] => member.is_worker() || masters.contains(&&member.name),
        only => only.contains(&member.name),
    };
    let outputs = parallel_map(spec.members.iter().filter(is_selected), |member| {
        let ran = identity::ensure(spec, [member]).map_err(|refusal| refusal.what);
        let ran = ran.and_then(|()| {
            let ran = run(&spec.node(member), args);
            ran.map_err(|error| format!("{error}: {}", error.source))
        });
        let (is_success, text) = match ran {
            Ok(Some((None, _))) => (false, Err("the command there did not finish".to_owned())),
            Ok(Some((Some(code), text))) => (code == 0, Ok(text)),
            // A control plane node uses its own apiserver.
            Ok(None) if only.is_empty() && !member.is_worker() => return None,
            Ok(None) => {
                let why = format!(
                    "it has no front end; to install it: {}",
                    FrontEndRequest::INSTALL
                );
                (false, Err(why))
            }
            Err(why) => (false, Err(why)),
        };
        Some(NodeOutput {
            name: member.name.clone(),
            is_success,
            text,
        })
    });
    outputs.into_iter().flatten().collect()
}

/// Returns the exit code and the output; `None` if the node has no front end.
fn run(node: &Node, args: &[&str]) -> Result<Option<(Option<i32>, String)>, FileError> {
    if !stat::is_file(node.path(config_path()))? {
        return Ok(None);
    }
    let config = format!("--config={}", config_path().display());
    let args = [&["frontend"], args, &[&config]].concat();
    let mut text = String::new();
    let code = node
        .host
        .stream(program::RUNNING, &args, TIMEOUT, &mut |line| {
            text += line.trim_end();
            text.push('\n');
            true
        })?;
    Ok(Some((code, text)))
}
