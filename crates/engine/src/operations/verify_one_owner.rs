//! Runs the step [`VerifyOneOwner`].

use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;

use etcdha_host::node::Node;
use etcdha_model::{NodeName, hex};
use etcdha_steps::{Outcome, VerifyOneOwner};

use super::Operation;
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;
use crate::poll::Poll;

const INTERVAL: Duration = Duration::from_secs(1);

/// How many checks in a row must succeed. A keepalived that has just started and hears no other
/// takes the address after two good checks of its proxy and three missed announcements, which is
/// about four seconds.
const STEADY: u32 = 8;

fn judge(step: &VerifyOneOwner, owners: &[&str]) -> Result<Outcome, String> {
    match owners {
        [] if !step.has_other_candidates => {
            Err("no host has it; journalctl -u etcdha-keepalived on each says why".to_owned())
        }
        [] | [_] => Ok(Outcome::Plain),
        _ => Err(format!(
            "{} all have it, so they don't hear each other; allow VRRP (IP protocol 112) \
                 between them in their firewalls",
            owners.join(", ")
        )),
    }
}

impl Operation for VerifyOneOwner {
    async fn run(
        &self,
        context: &mut Context,
        _on: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let check = async || {
            let mut owners = Vec::new();
            for name in self.nodes.iter().map(NodeName::as_str) {
                if has_address(context.node(name)?, self.address)? {
                    owners.push(name);
                }
            }
            Ok(judge(self, &owners))
        };
        let poll = Poll::for_seconds(self.deadline_seconds, INTERVAL).steady(STEADY);
        let what = format!("one host to have {}", self.address);
        poll.reporting(progress).until(what, check).await
    }
}

fn has_address(node: &Node, address: IpAddr) -> Result<bool, StepError> {
    let file = match address {
        IpAddr::V4(_) => "/proc/net/fib_trie",
        IpAddr::V6(_) => "/proc/net/if_inet6",
    };
    let missing = || StepError::Message(format!("{} has no {file}", node.name));
    let table = node.read(Path::new(file))?.ok_or_else(missing)?;
    Ok(is_local(&String::from_utf8_lossy(&table), address))
}

/// `if_inet6` begins a line with each address, in hexadecimal. `fib_trie` has a line `|-- ADDRESS`
/// for each destination, and below it one for each of its routes.
fn is_local(table: &str, address: IpAddr) -> bool {
    let mut lines = table.lines().map(str::trim);
    match address {
        IpAddr::V6(address) => {
            let digits = hex(&address.octets());
            lines.any(|line| line.starts_with(&digits))
        }
        IpAddr::V4(address) => {
            let wanted = format!("|-- {address}");
            let mut is_wanted = false;
            lines.any(|line| {
                if !line.starts_with('/') {
                    is_wanted = line == wanted;
                }
                is_wanted && line == "/32 host LOCAL"
            })
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_route_to_an_address_is_not_the_address() {
        let routes = "Main:\n  +-- 10.0.0.0/24 2 0 2\n     |-- 10.0.0.10\n        /32 link UNICAST\n\
                      \x20    |-- 10.0.0.100\n        /32 link UNICAST\n        /32 host LOCAL\n";
        assert!(is_local(routes, [10, 0, 0, 100].into()));
        assert!(!is_local(routes, [10, 0, 0, 10].into()));
        let addresses = "fd000000000000000000000000000100 02 80 00 80     eth0\n";
        assert!(is_local(addresses, "fd00::100".parse().unwrap()));
        assert!(!is_local(addresses, "fd00::10".parse().unwrap()));
    }

    #[test]
    fn two_owners_are_always_wrong_and_none_only_if_all_hosts_were_asked() {
        for has_other_candidates in [false, true] {
            let step = VerifyOneOwner {
                address: [10, 0, 0, 100].into(),
                nodes: Vec::new(),
                has_other_candidates,
                deadline_seconds: 1,
            };
            assert_eq!(judge(&step, &[]).is_ok(), has_other_candidates);
            assert!(judge(&step, &["m1"]).is_ok());
            assert!(judge(&step, &["m1", "m3"]).unwrap_err().contains("VRRP"));
        }
    }
}
