//! Works out what each host that joins is given, so that a new master is like a running one.
//!
//! kubeadm sets a new master up from its ConfigMaps, and a master that has run for years differs
//! from those. So the whole of a running master, the model, is compared with what kubeadm would
//! write: its three pods (`pods.rs`), its Node (`node.rs`) and its kubelet (`kubelet.rs`). Each
//! difference is carried over, adapted to the new host, or refused by name.
//!
//! There is no list of settings that etcdha knows. The model wins every difference, because it is
//! known to work. A value that is exactly the model's address is replaced. A URL is not, since it
//! names a server or an identity. The kubelet's settings and the Node's taints and labels are carried
//! over only to a host that has not joined, so a worker keeps what it has.

use super::masters::unreproducible;

pub mod kubelet;
mod node;
mod pods;
pub mod successor;
#[cfg(test)]
mod tests;

use etcdha_inventory::nodes::{ClusterNodes, Model, NewHost, Newcomer, Newcomers, NodeFacts};
use etcdha_model::{ClusterSpec, Fix, Refusal, RefusalId};

use crate::Planning;
use crate::request::NodesRequest;

/// Compares the model with the hosts that join.
///
/// # Errors
/// The model has something that a new master can't get.
pub fn compare(
    request: &Planning<NodesRequest>,
    facts: &ClusterNodes,
    model: &Model,
    hosts: &[NewHost<'_>],
) -> Result<Newcomers, Refusal> {
    pods::ensure_reaches_new_kubelets(facts, model)?;
    let mut newcomers = Newcomers::default();
    let spec: &ClusterSpec = &request.spec;
    let mut compared = Vec::new();
    for host in hosts {
        let refusal =
            |obstacle| unreproducible(&host.facts.member.name, &model.member.name, obstacle);
        let mut newcomer = Newcomer {
            missing: host.missing.as_ref().map_err(refusal)?.clone(),
            ..Newcomer::default()
        };
        kubelet::give(spec, facts, model, host, &mut newcomer)?;
        node::give(model, host.facts, &mut newcomer);
        if let Some(rendered) = &host.rendered {
            let pods = pods::compare(spec, model, host.facts, rendered)?;
            pods::give(facts, host, &pods, &mut newcomer)?;
            compared.push(pods);
        }
        let name = host.facts.member.name.clone();
        newcomers.hosts.insert(name, newcomer);
    }
    // The new masters differ from kubeadm's in the same parts, so one of them stands for all.
    if let Some(pods) = compared.first() {
        pods::explain(spec, facts, model, pods, &mut newcomers)?;
    }
    newcomers.warnings.extend(pods::flex_volume_warning(hosts));
    newcomers
        .warnings
        .extend(kubelet::approval_warning(model, hosts));
    if hosts.iter().any(NewHost::is_bare_master) {
        kubelet::explain(model, &mut newcomers);
    }
    newcomers
        .differences
        .extend(kubelet::kept_by_workers(model, hosts));
    node::explain(request, facts, model, &mut newcomers);
    Ok(newcomers)
}

/// Returns the refusal for something that the model has and a new master can't get.
fn not_transferable(model: &Model, node: &NodeFacts, why: &str, fix: impl Into<Fix>) -> Refusal {
    let new = &node.member.name;
    let old = &model.member.name;
    let what = format!("{new} can't be set up like {old}: {why}");
    Refusal::new(RefusalId::MasterNotReproducible, what, fix)
}
