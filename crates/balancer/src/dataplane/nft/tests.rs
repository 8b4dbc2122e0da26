//! Table tests: round trips and arbitrary input.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use etcdha_model::{Forward, RealServer, Scheduler, ServiceKey, Settings};
use proptest::prelude::*;

use super::messages::read_dropping_chain;
use super::table::{self, Table, TableParts, supported_settings};
use super::{read_chain, read_elements, read_flow, read_map, read_rule};
use crate::dataplane::netlink::{Message, Messages, Request};
use crate::dataplane::state::{KernelServer, KernelService};

fn service(vip: &str, weights: &[u32], scheduler: Scheduler) -> (ServiceKey, KernelService) {
    let key = ServiceKey {
        vip: vip.parse().unwrap(),
        port: 6443,
    };
    let servers = (1_u8..).zip(weights).map(|(n, weight)| {
        let ip = if key.vip.is_ipv4() {
            format!("10.0.0.{n}")
        } else {
            format!("fd00::{n}")
        };
        let server = RealServer {
            weight: *weight,
            forward: Forward::Masquerade,
        };
        (
            SocketAddr::new(ip.parse().unwrap(), 6443),
            KernelServer::new(server),
        )
    });
    let settings = supported_settings(Settings {
        scheduler,
        ..Settings::default()
    });
    (
        key,
        KernelService {
            settings: Some(settings),
            servers: servers.collect(),
            counters: Default::default(),
        },
    )
}

/// Reads the requests as if the kernel had dumped them.
fn echo(table: &Table) -> TableParts {
    apply_requests(TableParts::default(), table.replace())
}

/// Simulates the effect of `requests` on a table.
fn apply_requests(mut parts: TableParts, requests: Vec<Request>) -> TableParts {
    for request in requests {
        let command = request.kind & 0xff;
        let bytes = request.encode(1).unwrap();
        let message = Messages::new(&bytes).next().unwrap().unwrap();
        match command {
            3 => parts.chains.extend(read_chain(message).unwrap()),
            5 => {
                let name = read_chain(message).unwrap().unwrap().name;
                assert!(parts.rules.iter().all(|rule| rule.chain != name));
                parts.chains.retain(|chain| chain.name != name);
            }
            6 => parts.rules.extend(read_rule(message).unwrap()),
            8 => {
                let chain = read_rule(message).unwrap().unwrap().chain;
                assert!(parts.chains.iter().any(|it| it.name == chain));
                parts.rules.retain(|rule| rule.chain != chain);
            }
            9 => {
                parts
                    .maps
                    .entry(read_map(message).unwrap().unwrap())
                    .or_default();
            }
            11 => {
                let name = read_map(message).unwrap().unwrap();
                assert!(
                    parts.unused_maps().any(|it| *it == name),
                    "{name} is in use"
                );
                parts.maps.remove(&name);
            }
            12 => {
                // The map's name is in the same attribute as in a message about the map itself.
                let name = read_map(message).unwrap().unwrap();
                parts
                    .maps
                    .entry(name)
                    .or_default()
                    .extend(read_elements(message).unwrap());
            }
            _ => {}
        }
    }
    parts
}

proptest! {
    #[test]
    fn a_table_reads_back(
        weights in prop::collection::vec(0..=256_u32, 0..7),
        more in prop::collection::vec(0..4_u32, 0..5),
        scheduler in prop::sample::select(Scheduler::ALL.to_vec()),
        remote: bool,
        mixed: bool,
    ) {
        let services = [service("169.254.247.1", &weights, scheduler), service("fd65::1", &more, Scheduler::Rr)];
        let services = BTreeMap::from(services);
        let keys = |wanted: bool| services.keys().copied().filter(move |_| wanted).collect();
        let (remote, masqueraded) = (keys(remote), keys(mixed));
        let table = Table {
            services,
            remote,
            masqueraded,
            ..Table::default()
        };
        let parts = echo(&table);
        prop_assert_eq!(&parts, &table.parts());
        prop_assert_eq!(Table::read(&parts), table);
    }

    #[test]
    fn a_table_changes_into_any_other(
        weights in prop::collection::vec(prop::collection::vec(0..4_u32, 0..4), 2..6),
        others in prop::collection::vec(any::<[bool; 2]>(), 6),
    ) {
        let mut parts = TableParts::default();
        for (weights, [remote, mixed]) in weights.iter().zip(others) {
            let (key, service) = service("169.254.247.1", weights, Scheduler::Rr);
            let keys = |wanted: bool| [key].into_iter().filter(|_| wanted).collect();
            let table = Table {
                services: [(key, service)].into(),
                remote: keys(remote),
                masqueraded: keys(mixed),
                ..Table::default()
            };
            let change = table.change(&parts);
            prop_assert_eq!(change.is_none(), parts.chains.is_empty());
            parts = apply_requests(parts, change.unwrap_or_else(|| table.replace()));
            let found = Table::read(&parts);
            let expected = Table { uses_alternate_names: found.uses_alternate_names, ..table };
            prop_assert_eq!(found, expected);
            prop_assert!(parts.maps.len() <= 2, "{:?}", parts.maps);
        }
    }

    #[test]
    fn arbitrary_bytes_never_panic(bytes in prop::collection::vec(any::<u8>(), 0..300)) {
        let message = Message { kind: 0xa06, flags: 0, sequence: 1, body: &bytes };
        let _ = (read_chain(message), read_rule(message), read_map(message), read_elements(message), read_flow(message), read_dropping_chain(message));
        let _ = super::read_expressions(crate::dataplane::netlink::Attributes::new(&bytes));
    }
}

#[test]
fn a_table_that_is_not_there_holds_nothing() {
    assert_eq!(Table::read(&TableParts::default()), Table::default());
    assert_eq!(echo(&Table::default()), TableParts::default());
}

#[test]
fn an_externally_modified_table_is_recreated() {
    let (key, kernel_service) = service("169.254.247.1", &[1, 2, 0], Scheduler::Rr);
    let table = Table {
        services: [(key, kernel_service)].into(),
        remote: Default::default(),
        masqueraded: [key].into(),
        ..Table::default()
    };
    let changes: [fn(&mut TableParts); 4] = [
        |parts| {
            parts.rules.push(table::Rule {
                chain: "output".into(),
                expressions: None,
            });
        },
        |parts| {
            parts.chains.pop_first();
        },
        |parts| {
            parts.maps.values_mut().next().unwrap().pop_first();
        },
        |parts| parts.maps.clear(),
    ];
    for change in changes {
        let mut parts = table.parts();
        change(&mut parts);
        let read = Table::read(&parts);
        assert_eq!(read.services.get(&key).unwrap().settings, None);
        assert!(table.change(&parts).is_none());
    }
}
