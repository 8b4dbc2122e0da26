//! Checks that the nodes are distinct hosts, and that they agree on the apiservers' CA.

use etcdha_inventory::node_setup::FrontEndHost;
use etcdha_model::request::FrontEndRequest;
use etcdha_model::{MemberSpec, Refusal, RefusalId, advice};
use etcdha_pki::inspect;

/// Ensures that every node has its own host, and that its root directory exists.
pub(super) fn ensure_distinct_roots(
    selected: &[(&FrontEndHost, MemberSpec)],
) -> Result<(), Refusal> {
    for (index, (node, member)) in selected.iter().enumerate() {
        if node.root.is_none() {
            let root = member.root().display();
            let what = format!("{}: there is no directory {root}", node.name);
            return Err(Refusal::new(
                RefusalId::HostRootMissing,
                what,
                "mount its root there",
            ));
        }
        let earlier = selected[..index]
            .iter()
            .find(|(other, _)| other.root == node.root);
        if let Some((other, _)) = earlier {
            let what = format!("{} and {} have one root directory", other.name, node.name);
            let fix = advice!(
                "root: at each, or the one that is this host: {}",
                FrontEndRequest::install_on(vec![node.name.clone()])
            );
            return Err(Refusal::new(RefusalId::HostsShareRoot, what, fix));
        }
    }
    Ok(())
}

/// Returns the named CA, or else that of a control plane node, or else that of any node.
pub(super) fn select_ca(nodes: &[FrontEndHost], named: Option<&str>) -> Result<String, Refusal> {
    let masters = nodes.iter().filter(|node| node.serves);
    let (masters, all) = (
        masters.filter_map(|node| Some((&node.name, node.ca.as_ref()?))),
        nodes
            .iter()
            .filter_map(|node| Some((&node.name, node.ca.as_ref()?))),
    );
    let found: Vec<_> = masters.chain(all).collect();
    let ca = named.or_else(|| found.first().map(|(_, ca)| ca.as_str()));
    let Some(ca) = ca else {
        let what =
            "No node has /etc/kubernetes/pki/ca.crt, so probes could not verify any apiserver.";
        let fix = "name the certificate of the cluster's CA: --ca FILE; its key is not needed";
        return Err(Refusal::new(RefusalId::NoApiserverCa, what, fix));
    };
    if let Err(error) = inspect::first_certificate(ca.as_bytes()) {
        let what = format!("The apiservers' CA can't be read: {error}");
        return Err(Refusal::new(
            RefusalId::NoApiserverCa,
            what,
            "name another: --ca FILE",
        ));
    }
    if let Some((name, _)) = found.iter().find(|(_, other)| other.trim() != ca.trim()) {
        let what = format!(
            "{name} has a different CA for apiservers: it belongs to another cluster, or one was renewed"
        );
        let fix = "put the same ca.crt on every node, or name the right one's file and move that node's away";
        return Err(Refusal::new(RefusalId::ApiserverCaDiffers, what, fix));
    }
    Ok(ca.to_owned())
}
