//! Converts between a front end's services and the chains, rules and maps of our table.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use etcdha_model::{Forward, Scheduler, ServiceKey, Settings};

use super::expression::{Expression, family_of};
use super::spread::spread;
use crate::dataplane::state::{KernelServer, KernelService};

/// Name of the table.
pub(in crate::dataplane) const TABLE: &str = "etcdha";
/// Map keys from this value up are metadata: their lowest bits hold a server's weight.
const METADATA_BASE: u32 = 1 << 31;
const WEIGHT_BITS: u32 = 10;
/// Runs before the standard DNAT priority (`NF_IP_PRI_NAT_DST`, -100). The first chain that
/// translates a connection wins, and a port published by Docker or the CNI plugin portmap captures
/// connections to every local address.
const DNAT_PRIORITY: i32 = -110;
/// Runs after the standard SNAT priority (`NF_IP_PRI_NAT_SRC`, 100), so that a rule that sets the
/// source of direct connections to a server also applies to ours.
const SNAT_PRIORITY: i32 = 110;
/// The masquerading chains: for connections of remote clients, and for this node's own.
const REMOTE_SNAT_CHAIN: &str = "postrouting";
const LOCAL_SNAT_CHAIN: &str = "sources";
/// The suffix that map names have after every second update. The preceding port has no dot.
const ALTERNATE_SUFFIX: &str = ".2";

/// What the table holds.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Table {
    /// Services that are balanced here.
    pub services: BTreeMap<ServiceKey, KernelService>,
    /// Services that remote clients reach through this node, balanced here or by IPVS.
    pub remote: BTreeSet<ServiceKey>,
    /// Services whose connections from this node are masqueraded, balanced here or by IPVS.
    pub masqueraded: BTreeSet<ServiceKey>,
    /// Whether the table was read from the kernel and differs from what we would write for it.
    pub is_damaged: bool,
    /// Which of two alternating names the maps have. The previous maps stay until the next update,
    /// because a packet may still be traversing an old rule.
    pub uses_alternate_names: bool,
}

/// A chain as the kernel reports it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Chain {
    pub name: String,
    /// Its type, such as `nat`.
    pub kind: String,
    /// Number of its hook.
    pub hook: u32,
    pub priority: i32,
}

/// A rule as the kernel reports it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rule {
    /// Name of its chain.
    pub chain: String,
    /// Its expressions, or `None` if it is not one of our rules.
    pub expressions: Option<Vec<Expression>>,
}

/// An element of a map: a number and a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Element {
    pub number: u32,
    pub server: SocketAddr,
}

/// The table as the kernel stores it: chains, rules and maps.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TableParts {
    pub chains: BTreeSet<Chain>,
    /// Its rules in order.
    pub rules: Vec<Rule>,
    /// Its maps by name.
    pub maps: BTreeMap<String, BTreeSet<Element>>,
}

impl TableParts {
    /// Maps that no rule refers to: those from before the last update, and those that only record
    /// drained servers.
    pub(super) fn unused_maps(&self) -> impl Iterator<Item = &String> {
        let used: BTreeSet<_> = self.rules.iter().filter_map(Rule::map).collect();
        let names = self.maps.keys();
        names.filter(move |name| !used.contains(name.as_str()))
    }

    /// The maps, without those that servers were picked from before the last update.
    fn current_maps(&self) -> BTreeMap<String, BTreeSet<Element>> {
        let mut maps = self.maps.clone();
        for name in self.unused_maps() {
            if self.maps[name].iter().any(|it| it.number < METADATA_BASE) {
                maps.remove(name);
            }
        }
        maps
    }
}

impl Table {
    /// True when there is nothing to hold.
    pub(crate) fn is_empty(&self) -> bool {
        self.services.is_empty() && self.remote.is_empty() && self.masqueraded.is_empty()
    }

    /// Chains, rules and maps as they should be.
    pub fn parts(&self) -> TableParts {
        let mut parts = TableParts::default();
        let chain = |name: &str, kind: &str, hook, priority| Chain {
            name: name.to_owned(),
            kind: kind.to_owned(),
            hook,
            priority,
        };
        // NF_INET_LOCAL_OUT, NF_INET_PRE_ROUTING, NF_INET_POST_ROUTING.
        parts
            .chains
            .insert(chain("output", "nat", 3, DNAT_PRIORITY));
        if !self.remote.is_empty() {
            parts
                .chains
                .insert(chain("prerouting", "nat", 0, DNAT_PRIORITY));
        }
        for (name, keys) in [
            (REMOTE_SNAT_CHAIN, &self.remote),
            (LOCAL_SNAT_CHAIN, &self.masqueraded),
        ] {
            if !keys.is_empty() {
                parts.chains.insert(chain(name, "nat", 4, SNAT_PRIORITY));
            }
            let rules = keys.iter().map(|key| Rule::new(name, masquerade(*key)));
            parts.rules.extend(rules);
        }
        for (key, service) in &self.services {
            let (elements, map) = (elements(service), self.map_name(*key));
            let balance = balance(*key, service, &elements, &map);
            if self.remote.contains(key) {
                parts.rules.push(Rule::new("prerouting", balance.clone()));
            }
            parts.rules.push(Rule::new("output", balance));
            if !elements.is_empty() {
                parts.maps.insert(map, elements);
            }
        }
        parts
    }

    /// Reconstructs the table from its parts. If they are not exactly what the recorded weights
    /// imply, the services get no settings, so that they are recreated.
    pub fn read(parts: &TableParts) -> Self {
        let mut table = Self::default();
        if parts.chains.is_empty() {
            return table;
        }
        let maps = parts.current_maps();
        table.uses_alternate_names = maps.keys().any(|name| name.ends_with(ALTERNATE_SUFFIX));
        for rule in &parts.rules {
            let Some(key) = rule.service() else { continue };
            match rule.chain.as_str() {
                "output" => {
                    let map = maps.get(&table.map_name(key));
                    table.services.insert(key, rule.read_service(map));
                }
                REMOTE_SNAT_CHAIN => {
                    table.remote.insert(key);
                }
                LOCAL_SNAT_CHAIN => {
                    table.masqueraded.insert(key);
                }
                _ => {}
            }
        }
        // Any extra, missing or changed part marks the whole table as damaged.
        let expected = table.parts();
        let mut rules = parts.rules.clone();
        rules.retain(|rule| !expected.rules.contains(rule));
        let is_intact = rules.is_empty()
            && parts.rules.len() == expected.rules.len()
            && parts.chains == expected.chains
            && maps == expected.maps;
        table.is_damaged = !is_intact;
        if !is_intact {
            for service in table.services.values_mut() {
                service.settings = None;
            }
        }
        table
    }

    /// A name that nft(8) can read as well.
    fn map_name(&self, key: ServiceKey) -> String {
        let family = if key.vip.is_ipv4() { 4 } else { 6 };
        let vip = key.vip.to_string().replace(':', "-");
        let suffix = if self.uses_alternate_names {
            ALTERNATE_SUFFIX
        } else {
            ""
        };
        format!("servers{family}-{vip}-{}{suffix}", key.port)
    }
}

impl Rule {
    fn new(chain: &str, expressions: Vec<Expression>) -> Self {
        Self {
            chain: chain.to_owned(),
            expressions: Some(expressions),
        }
    }

    /// The service that the rule matches.
    fn service(&self) -> Option<ServiceKey> {
        let expressions = self.expressions.as_ref()?;
        let vip = expressions.iter().find_map(|it| match it {
            Expression::Destination(ip) | Expression::OriginalDestination(ip) => Some(*ip),
            _ => None,
        });
        let port = expressions.iter().find_map(|it| match it {
            Expression::Port(port) | Expression::OriginalPort(port) => Some(*port),
            _ => None,
        });
        Some(ServiceKey {
            vip: vip?,
            port: port?,
        })
    }

    /// The map that the rule looks up.
    fn map(&self) -> Option<&str> {
        let mut expressions = self.expressions.iter().flatten();
        expressions.find_map(|it| match it {
            Expression::Lookup(map) => Some(map.as_str()),
            _ => None,
        })
    }

    /// Reconstructs the service from the rule and its map.
    fn read_service(&self, map: Option<&BTreeSet<Element>>) -> KernelService {
        let mut service = KernelService::default();
        for element in map
            .into_iter()
            .flatten()
            .filter(|it| it.number >= METADATA_BASE)
        {
            let server = KernelServer {
                weight: element.number & ((1 << WEIGHT_BITS) - 1),
                forward: Some(Forward::Masquerade),
                ..KernelServer::default()
            };
            service.servers.insert(element.server, server);
        }
        let mut expressions = self.expressions.iter().flatten();
        let random = expressions.any(|it| matches!(it, Expression::Numgen { random: true, .. }));
        service.settings = Some(Settings {
            scheduler: if random { RANDOM } else { Scheduler::Rr },
            ..Settings::default()
        });
        service
    }
}

/// Stands for random selection, the only alternative to round robin in nftables.
pub(super) const RANDOM: Scheduler = Scheduler::Twos;

/// Reduces `settings` to what nftables supports: round robin or random selection.
pub(in crate::dataplane) fn supported_settings(settings: Settings) -> Settings {
    Settings {
        scheduler: match settings.scheduler {
            Scheduler::Rr | Scheduler::Wrr => Scheduler::Rr,
            _ => RANDOM,
        },
        ..Settings::default()
    }
}

fn match_service(key: ServiceKey) -> Vec<Expression> {
    vec![
        Expression::Family(family_of(key.vip)),
        Expression::Destination(key.vip),
        Expression::Tcp,
        Expression::Port(key.port),
    ]
}

/// Masquerades connections whose original destination is the service. Matching on conntrack needs
/// no bit of the packet mark, all of which are used by some program. The connection's status can't
/// be used, because it does not show that IPVS translated the destination.
fn masquerade(key: ServiceKey) -> Vec<Expression> {
    vec![
        Expression::Tcp,
        Expression::OriginalDestination(key.vip),
        Expression::OriginalPort(key.port),
        Expression::Masquerade,
    ]
}

fn balance(
    key: ServiceKey,
    service: &KernelService,
    elements: &BTreeSet<Element>,
    map: &str,
) -> Vec<Expression> {
    let slots = elements
        .iter()
        .filter(|it| it.number < METADATA_BASE)
        .count();
    let mut expressions = match_service(key);
    // Emitted even without a usable server, because this expression records the scheduler.
    let slots = u32::try_from(slots).unwrap_or(u32::MAX);
    expressions.push(Expression::Numgen {
        modulus: slots.max(1),
        random: service.settings.is_some_and(|it| it.scheduler == RANDOM),
    });
    if slots == 0 {
        expressions.push(Expression::Reset);
    } else {
        expressions.push(Expression::Lookup(map.to_owned()));
        expressions.push(Expression::Dnat(family_of(key.vip)));
    }
    expressions
}

/// A service's map elements: the slots to pick from, and the metadata with the weights.
fn elements(service: &KernelService) -> BTreeSet<Element> {
    let weights: Vec<_> = service
        .servers
        .iter()
        .map(|(address, server)| (*address, server.weight))
        .collect();
    let slots = (0..).zip(spread(&weights));
    let slots = slots.map(|(number, server)| Element { number, server });
    let metadata = (0_u32..)
        .zip(&weights)
        .map(|(index, (server, weight))| Element {
            number: METADATA_BASE | index << WEIGHT_BITS | (*weight).min((1 << WEIGHT_BITS) - 1),
            server: *server,
        });
    slots.chain(metadata).collect()
}
