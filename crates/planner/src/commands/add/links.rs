//! Judges the connections that a join adds.

use etcdha_inventory::joining::Link;
use etcdha_model::request::{CertificateRequest, Existing};
use etcdha_model::{NodeName, Refusal, RefusalId, advice};

/// The addresses that a new certificate of this node needs beside the declared ones.
pub(super) fn sources_of(links: &[Link], node: &NodeName) -> Vec<String> {
    let own = links.iter().filter(|link| link.from == *node);
    own.filter_map(|link| Some(link.uncertified?.to_string()))
        .collect()
}

pub(super) fn check(links: &[Link]) -> Result<(), Refusal> {
    for link @ Link { from, to, .. } in links {
        if let Some(why) = &link.failure {
            let what = format!("{from} can't reach {to}: {why}");
            let fix = "check address, network and firewall; members must reach each other";
            return Err(Refusal::new(RefusalId::HostUnreachable, what, fix));
        }
        if let Some(source) = link.uncertified.filter(|_| link.has_certificate) {
            let what = format!(
                "{from} connects to {to} from {source}, which its peer certificate lacks, so {to} would reject it"
            );
            let fix = advice!(
                "add {source} to extraNames of {from} in the cluster file, then: {}",
                CertificateRequest::issue(vec![from.clone()], Existing::Renew)
            );
            return Err(Refusal::new(RefusalId::SourceAddress, what, fix));
        }
    }
    Ok(())
}
