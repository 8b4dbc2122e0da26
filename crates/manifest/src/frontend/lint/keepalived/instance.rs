//! A VRRP instance as keepalived derives it from its block, the global definitions and its group
//! (`vrrp_complete_instance` in `keepalived/vrrp/vrrp.c` of 2.2.7).

use std::collections::{BTreeSet, HashSet};
use std::net::IpAddr;

use super::super::blocks::Block;
use super::super::sink::{Location, Setting};

/// The priority of an address's owner, which no check changes.
const OWNER_PRIORITY: i32 = 255;
/// keepalived truncates longer passwords.
const MAX_PASSWORD_LEN: usize = 8;

/// What `global_defs` says about instances.
#[derive(Debug, Default)]
pub(super) struct Globals {
    pub(super) strict: Option<Location>,
    version: Option<u8>,
    pub(super) secures_scripts: bool,
}

impl Globals {
    pub(super) fn of(root: &Block) -> Self {
        let mut globals = Self::default();
        for line in root.named("global_defs").flat_map(|it| &it.children) {
            match line.name() {
                "vrrp_strict" => globals.strict = Some(line.at),
                "vrrp_version" => globals.version = line.value().and_then(|it| it.parse().ok()),
                "enable_script_security" => globals.secures_scripts = true,
                _ => {}
            }
        }
        globals
    }
}

/// A tracked script, process or file that changes the priority.
#[derive(Clone, Debug)]
pub(super) struct Weight {
    pub(super) at: Location,
    pub(super) name: String,
    pub(super) by: i32,
}

/// One instance on one host.
#[derive(Clone, Debug)]
pub(super) struct Instance {
    pub(super) name: String,
    pub(super) at: Location,
    /// The index of its host; `host_name` is the name for messages.
    pub(super) host: usize,
    pub(super) host_name: String,
    pub(super) interface: Option<String>,
    pub(super) router_id: Option<Setting>,
    pub(super) begins_as_master: Option<Location>,
    pub(super) preempts: bool,
    /// `None` if the value is not a number.
    pub(super) priority: Option<i32>,
    pub(super) version: u8,
    /// The advertisement interval in seconds.
    pub(super) advert: f64,
    /// The authentication type and the password, as far as they take effect.
    pub(super) password: Option<(String, String)>,
    pub(super) source: Option<IpAddr>,
    /// Empty if it uses multicast.
    pub(super) peers: HashSet<IpAddr>,
    pub(super) addresses: BTreeSet<String>,
    /// The line that causes packets to the virtual address to be dropped.
    pub(super) drops_packets: Option<Location>,
    pub(super) weights: Vec<Weight>,
}

impl Instance {
    pub(super) fn of(block: &Block, host: usize, host_name: &str, globals: &Globals) -> Self {
        let addresses = addresses(block, "virtual_ipaddress");
        let is_ipv6 = addresses.first().is_some_and(|it| it.contains(':'));
        let setting = |name: &str| {
            let line = block.find(name)?;
            Some(Setting::new(line.at, line.value()?))
        };
        let version = setting("version").and_then(|it| it.text.parse().ok());
        let version = version.or(globals.version);
        let version = if is_ipv6 { 3 } else { version.unwrap_or(2) };
        let is_master = |line: &&Block| line.value() == Some("MASTER");
        let master = block.named("state").find(is_master).map(|it| it.at);
        let priority = priority(setting("priority").as_ref(), master.is_some());
        let strict = match block.find("strict_mode") {
            Some(line) if ["off", "false", "no"].contains(&line.value().unwrap_or("on")) => None,
            Some(line) => Some(line.at),
            None => globals.strict,
        };
        let advert = setting("advert_int").and_then(|it| it.text.parse::<f64>().ok());
        let is_owner = priority == Some(OWNER_PRIORITY);
        Self {
            name: block.value().unwrap_or_default().to_owned(),
            at: block.at,
            host,
            host_name: host_name.to_owned(),
            interface: setting("interface").map(|it| it.text),
            router_id: setting("virtual_router_id"),
            begins_as_master: master,
            // The later of `preempt` and `nopreempt` wins, unless the initial state is master.
            preempts: master.is_some() || is_owner || !refuses_to_preempt(block),
            priority,
            version,
            advert: rounded(advert.unwrap_or(1.0), version),
            password: password(block).filter(|_| version == 2 && strict.is_none()),
            source: setting("unicast_src_ip").and_then(|it| it.text.parse().ok()),
            peers: listed(block, "unicast_peer")
                .filter_map(|it| it.parse().ok())
                .collect(),
            addresses,
            drops_packets: drops_packets(block, strict, version).filter(|_| !is_owner),
            weights: Vec::new(),
        }
    }

    /// True for the address's owner, whose priority never changes.
    pub(super) fn is_owner(&self) -> bool {
        self.priority == Some(OWNER_PRIORITY)
    }

    /// The virtual router ID, if keepalived accepts it.
    pub(super) fn valid_router_id(&self) -> Option<u8> {
        let valid_router_id = self.router_id.as_ref()?.text.parse().ok();
        valid_router_id.filter(|valid_router_id| *valid_router_id > 0)
    }

    /// The priority while all checks pass.
    pub(super) fn best_priority(&self) -> Option<i32> {
        let gained: i32 = self.weights.iter().map(|it| it.by.max(0)).sum();
        Some(clamp_priority(self.priority?.saturating_add(gained)))
    }

    /// The priority if only this check fails.
    pub(super) fn priority_on_failure(&self, weight: &Weight) -> Option<i32> {
        let gained: i32 = self.weights.iter().map(|it| it.by.max(0)).sum();
        let priority = self.priority?.saturating_add(gained);
        Some(clamp_priority(
            priority.saturating_sub(weight.by.saturating_abs()),
        ))
    }
}

/// Clamps an adjusted priority to the valid range.
fn clamp_priority(priority: i32) -> i32 {
    priority.clamp(1, OWNER_PRIORITY - 1)
}

fn priority(setting: Option<&Setting>, is_master: bool) -> Option<i32> {
    let Some(setting) = setting else {
        return Some(if is_master { OWNER_PRIORITY } else { 100 });
    };
    let number = setting.text.parse::<i32>().ok()?;
    // keepalived replaces an invalid value with the default.
    Some(if (1..=OWNER_PRIORITY).contains(&number) {
        number
    } else {
        100
    })
}

fn refuses_to_preempt(block: &Block) -> bool {
    let words = block.children.iter().map(Block::name);
    let mut words = words.filter(|word| ["preempt", "nopreempt"].contains(word));
    words.next_back() == Some("nopreempt")
}

/// Version 2 counts whole seconds.
fn rounded(advert: f64, version: u8) -> f64 {
    match version {
        2 => advert.round().max(1.0),
        _ => advert,
    }
}

fn password(block: &Block) -> Option<(String, String)> {
    let block = block.find("authentication")?;
    let kind = block.find("auth_type").and_then(Block::value)?;
    let password = block.find("auth_pass").and_then(Block::value)?;
    let bytes = &password.as_bytes()[..password.len().min(MAX_PASSWORD_LEN)];
    let password = String::from_utf8_lossy(bytes).into_owned();
    (!password.is_empty()).then(|| (kind.to_owned(), password))
}

/// The line that causes packets to the virtual address to be dropped. In strict mode, `accept` only
/// works with version 3.
fn drops_packets(block: &Block, strict: Option<Location>, version: u8) -> Option<Location> {
    let mut words = block.children.iter().rev();
    let setting = words.find(|line| ["accept", "no_accept"].contains(&line.name()));
    match setting {
        Some(line) if line.name() == "no_accept" => Some(line.at),
        Some(_) => strict.filter(|_| version == 2),
        None => strict,
    }
}

fn listed<'b>(block: &'b Block, name: &'b str) -> impl Iterator<Item = &'b str> {
    block
        .named(name)
        .flat_map(|list| &list.children)
        .map(Block::name)
}

/// The addresses of a list, in canonical form and without prefix lengths.
pub(super) fn addresses(block: &Block, list: &str) -> BTreeSet<String> {
    let addresses = listed(block, list).filter_map(|it| it.split('/').next());
    let addresses = addresses.map(|text| match text.parse::<IpAddr>() {
        Ok(ip) => ip.to_string(),
        Err(_) => text.to_owned(),
    });
    addresses.collect()
}
