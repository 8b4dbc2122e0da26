//! The way through a virtual address, as clients of this node take it: tried often enough that every server has its turn.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use tokio::task::JoinSet;

use super::check::Finding;
use crate::dataplane::{Through, ask_through};
use crate::model::{Frontend, ServiceKey};
use crate::sys::http_kept::{NoAnswerKind, Trust};

/// Questions for each server of a virtual address: other clients take turns as well.
const TURNS: usize = 2;
/// Questions at most for one virtual address.
const MOST: usize = 16;

/// What came of the questions to all virtual addresses.
pub(super) async fn ask_often(
    frontend: &Frontend,
    trust: &Trust,
    patience: Duration,
) -> Vec<(ServiceKey, Through)> {
    let mut questions = JoinSet::new();
    for service in frontend.services.values() {
        let count = (service.servers.len() * TURNS).clamp(1, MOST);
        for _ in 0..count {
            let (key, trust, path) = (service.key, trust.clone(), frontend.probe.path.clone());
            questions.spawn(async move {
                let through = ask_through(key, &trust, &path, patience).await;
                (key, through)
            });
        }
    }
    questions.join_all().await
}

/// What is wrong with the ways. `ready` are the servers that answer well when they are asked directly. One finding for each that is to blame.
pub(super) fn findings(
    frontend: &Frontend,
    asked: &[(ServiceKey, Through)],
    ready: &BTreeSet<SocketAddr>,
) -> Vec<Finding> {
    let mut found = BTreeMap::new();
    for (key, through) in asked {
        let Some(service) = frontend.services.get(key) else {
            continue;
        };
        let known: BTreeSet<_> = service.servers.keys().copied().collect();
        let own_ready = ready.intersection(&known).copied().collect();
        let (blamed, finding) = match (through.blame(&known, &own_ready), &through.answer) {
            (Some(blame), _) => {
                let text = format!("virtual address {key}: {}", blame.text);
                (blame.server, error("vip-unreachable", text, REMEDY))
            }
            // Whose answer it is, its own line tells.
            (None, Ok(_)) => continue,
            (None, Err(silence)) => {
                let finding = match silence.kind {
                    NoAnswerKind::Tls => uncertified(frontend, *key, &silence.text),
                    NoAnswerKind::Mute | NoAnswerKind::Broken => error(
                        "vip-silent",
                        format!(
                            "virtual address {key} gives no answer to {}: {silence}",
                            frontend.probe.path
                        ),
                        "look at the apiservers",
                    ),
                    _ => error(
                        "vip-unreachable",
                        format!("virtual address {key}: {silence}"),
                        "etcdha frontend status tells what the kernel holds",
                    ),
                };
                (None, finding)
            }
        };
        found.entry((*key, blamed, finding.id)).or_insert(finding);
    }
    found.into_values().collect()
}

const REMEDY: &str = "correct what is named; etcdha frontend status shows what the kernel holds";

fn error(id: &'static str, message: String, fix: &str) -> Finding {
    Finding {
        id,
        is_error: true,
        message,
        fix: fix.to_owned(),
    }
}

/// Apiservers that prove to be somebody else. Without a name to ask for, that is the virtual address itself.
fn uncertified(frontend: &Frontend, key: ServiceKey, why: &str) -> Finding {
    if frontend.probe.trust.server_name.is_some() {
        let message = format!(
            "virtual address {key} gives no answer to {}: {why}",
            frontend.probe.path
        );
        let fix =
            "look at the apiserver, and whether its certificate bears the name that clients use";
        return error("vip-silent", message, fix);
    }
    Finding {
        id: "vip-not-certified",
        is_error: false,
        message: format!("apiservers behind {key} do not prove to be that: {why}"),
        fix: "clients that use the address itself need it in the apiservers' certificates; for those that use a name, set \
              probe.serverName to it"
            .to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{RealServer, Settings, VirtualService};
    use crate::sys::http_kept::NoAnswer;

    #[test]
    fn each_that_is_to_blame_is_named_once() {
        let key = ServiceKey {
            vip: "169.254.247.1".parse().unwrap(),
            port: 6443,
        };
        let server = |number: u8| SocketAddr::from(([10, 0, 0, number], 6443));
        let real = RealServer {
            weight: 1,
            forward: Default::default(),
        };
        let service = VirtualService {
            key,
            settings: Settings::default(),
            servers: [1, 2].map(|number| (server(number), real)).into(),
        };
        let frontend = Frontend {
            services: [(key, service)].into(),
            ..Frontend::default()
        };
        let late = || Err(NoAnswer::new(NoAnswerKind::Timeout, "no answer within 1s"));
        let asked = [
            (Ok(200), Some(server(1))),
            (late(), Some(server(2))),
            (late(), Some(server(2))),
            (Ok(404), Some(server(9))),
            (Ok(500), Some(server(1))),
        ];
        let asked = asked.map(|(answer, server)| (key, Through { answer, server }));
        let told = |ready: &[u8]| {
            let ready = ready.iter().map(|it| server(*it)).collect();
            let found = findings(&frontend, &asked, &ready);
            found.into_iter().map(|it| it.message).collect::<Vec<_>>()
        };
        let [late, stranger] = &told(&[1, 2])[..] else {
            panic!("{:?}", told(&[1, 2]))
        };
        assert!(
            late.contains("10.0.0.2:6443 answers when it is asked directly"),
            "{late}"
        );
        assert!(
            stranger.contains("10.0.0.9:6443, which is none of its servers"),
            "{stranger}"
        );
        // One that is down anyway is not the fault of the way.
        assert!(!told(&[1]).iter().any(|it| it.contains("asked directly")));
    }
}
