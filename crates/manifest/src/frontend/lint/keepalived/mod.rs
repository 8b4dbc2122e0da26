//! Lints keepalived.conf: VRRP and virtual servers (keepalived.conf(5)).

mod cross_host;
mod hosts;
mod instance;
mod tracked;
mod virtual_server;
mod weight;

use std::collections::{HashMap, HashSet};
use std::net::IpAddr;

use self::instance::{Globals, Instance, addresses};
use self::tracked::Definitions;
use super::blocks::{Block, parse_keepalived};
use super::include::Fragments;
use super::proxies::Proxies;
use super::rule::Rule;
use super::sink::Location;
use super::{Sink, check_script};

/// keepalived's configuration directory on a host.
const CONFIG_DIR: &str = "/etc/keepalived";

/// Checks all hosts' files, individually and against each other, and the scripts that they call.
/// `maybe` are files that can only be recognised by being included. Returns the included files.
pub(super) fn check(
    files: &[usize],
    maybe: &[usize],
    scripts: &[usize],
    proxies: &Proxies,
    sink: &mut Sink<'_>,
) -> HashSet<usize> {
    let texts = sink.files;
    let read = |index: &usize| (*index, parse_keepalived(*index, &texts[*index].text));
    let fragments = Fragments::new(CONFIG_DIR, texts, files.iter().chain(maybe).map(read));
    let included = fragments.included();
    let mut all = AllHosts::new(scripts, sink);
    let mut seen = HashSet::new();
    for index in files.iter().filter(|it| !included.contains(it)) {
        let hosts = hosts::texts(&texts[*index].text);
        // A file that several hosts share may be given once per host.
        if hosts.len() > 1 && !seen.insert(&texts[*index].text) {
            sink.mark_checked(*index);
            continue;
        }
        for (host, text) in hosts {
            let root = fragments.expand(*index, parse_keepalived(*index, &text));
            let file = &texts[*index].name;
            let name = host.map_or_else(|| file.clone(), |host| format!("{file} on {host}"));
            all.check_host(&root, &name, proxies, sink);
        }
    }
    all.instances.iter().for_each(|it| check_instance(it, sink));
    cross_host::compare(&all.instances, sink);
    weight::check(&all.instances, sink);
    for (index, held) in &all.called {
        let lines = texts[*index].text.lines().enumerate();
        let lines = lines.map(|(line, text)| (Location::new(*index, line + 1), text));
        check_script::check(lines, held, proxies, sink);
        sink.mark_checked(*index);
    }
    included
}

/// State collected across all hosts.
struct AllHosts {
    instances: Vec<Instance>,
    hosts: usize,
    /// The given scripts by file name.
    scripts: HashMap<String, Vec<usize>>,
    /// The scripts that a check calls, with the addresses that move when it fails.
    called: HashMap<usize, HashSet<IpAddr>>,
}

impl AllHosts {
    fn new(scripts: &[usize], sink: &Sink<'_>) -> Self {
        let mut named = HashMap::<_, Vec<_>>::new();
        for index in scripts {
            let name = file_name(sink.name(*index));
            named.entry(name.to_owned()).or_default().push(*index);
        }
        Self {
            instances: Vec::new(),
            hosts: 0,
            scripts: named,
            called: HashMap::new(),
        }
    }

    /// Checks one host's configuration.
    fn check_host(&mut self, root: &Block, name: &str, proxies: &Proxies, sink: &mut Sink<'_>) {
        let globals = Globals::of(root);
        let mut definitions = Definitions::new(root);
        let groups = groups(root);
        let mut tracking = HashSet::new();
        let first = self.instances.len();
        for block in &root.children {
            definitions.read(block);
            if block.name() != "vrrp_instance" {
                continue;
            }
            let mut instance = Instance::of(block, self.hosts, name, &globals);
            let group = groups.get(instance.name.as_str());
            let keeps_weights =
                group.is_none_or(|it| it.find("sync_group_tracking_weight").is_some());
            let is_tracking = definitions.read_tracking(block, &mut instance, keeps_weights, sink);
            if is_tracking || group.is_some_and(|group| tracked::has_tracking(group)) {
                tracking.insert(instance.at);
            }
            self.instances.push(instance);
        }
        self.hosts += 1;
        let own = &self.instances[first..];
        for instance in own.iter().filter(|it| !tracking.contains(&it.at)) {
            let what = format!("{} tracks nothing", instance.name);
            sink.report(Rule::NothingTracked, instance.at, what);
        }
        check_duplicate_ids(own, sink);
        let lists = ["virtual_ipaddress", "virtual_ipaddress_excluded"];
        let held = root.named("vrrp_instance");
        let held = held.flat_map(|block| lists.map(|list| addresses(block, list)));
        let held = held.flatten().filter_map(|it| it.parse().ok()).collect();
        self.scripts(root, &globals, &held, proxies, sink);
        for server in root.named("virtual_server") {
            virtual_server::check(server, sink);
        }
    }

    /// Lints what a host's checks probe.
    fn scripts(
        &mut self,
        root: &Block,
        globals: &Globals,
        held: &HashSet<IpAddr>,
        proxies: &Proxies,
        sink: &mut Sink<'_>,
    ) {
        let scripts: Vec<_> = root.named("vrrp_script").collect();
        if let Some(first) = scripts.first().filter(|_| !globals.secures_scripts) {
            let what = "vrrp_script without enable_script_security";
            sink.report(Rule::ScriptSecurityOff, first.at, what);
        }
        for script in scripts.iter().filter_map(|it| it.find("script")) {
            let text = script.rest();
            check_script::check(std::iter::once((script.at, &*text)), held, proxies, sink);
            let called = text.split_whitespace().map(file_name);
            let called = called.filter_map(|name| self.scripts.get(name));
            for index in called.flatten() {
                self.called.entry(*index).or_default().extend(held);
            }
        }
        for process in root.named("vrrp_track_process") {
            if let Some(process) = process.find("process") {
                let what = format!("it only checks that a process exists: {}", process.rest());
                sink.report(Rule::WrongCheck, process.at, what);
            }
        }
    }
}

/// The names of the files that a configuration's checks call.
pub fn called(text: &str) -> Vec<String> {
    let root = parse_keepalived(0, text);
    let scripts = root.named("vrrp_script");
    let calls = scripts.filter_map(|it| Some(it.find("script")?.rest()));
    let mut names = Vec::new();
    for call in calls {
        let paths = call.split_whitespace().filter(|word| word.contains('/'));
        names.extend(paths.map(|path| file_name(path).to_owned()));
    }
    names
}

fn file_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

/// The sync groups by instance name.
fn groups(root: &Block) -> HashMap<&str, &Block> {
    let mut groups = HashMap::new();
    for group in root.named("vrrp_sync_group") {
        for name in group.named("group").flat_map(|list| &list.children) {
            groups.insert(name.name(), group);
        }
    }
    groups
}

/// Checks an instance on its own.
fn check_instance(instance: &Instance, sink: &mut Sink<'_>) {
    let name = &instance.name;
    sink.count_instance(instance.at);
    if let Some(at) = instance.begins_as_master {
        sink.report(Rule::Preempts, at, format!("{name} begins as MASTER"));
    } else if instance.preempts {
        sink.report(
            Rule::Preempts,
            instance.at,
            format!("{name} has no nopreempt"),
        );
    }
    let is_only_proxy = sink.expected.is_some_and(|it| it.is_one_proxy);
    if instance.peers.is_empty() && instance.password.is_none() && !is_only_proxy {
        let what = format!("{name} has neither unicast_peer nor an effective password");
        sink.report(Rule::VrrpUnguarded, instance.at, what);
    }
    if let Some(at) = instance.drops_packets {
        let held = instance.addresses.iter().next().map_or("", String::as_str);
        let what = format!("{name} drops what is sent to {held}");
        sink.report(Rule::AddressDropsPackets, at, what);
    }
    match &instance.router_id {
        None => {
            let what = format!("{name} has no virtual_router_id");
            sink.report(Rule::RouterIdInvalid, instance.at, what);
        }
        Some(setting)
            if setting.text.parse::<i64>().is_ok() && instance.valid_router_id().is_none() =>
        {
            let what = format!("{name} has virtual_router_id {}", setting.text);
            sink.report(Rule::RouterIdInvalid, setting.at, what);
        }
        Some(_) => {}
    }
}

/// Reports instances of one host that have the same router ID on one interface.
fn check_duplicate_ids(instances: &[Instance], sink: &mut Sink<'_>) {
    let mut taken = HashMap::new();
    for instance in instances {
        let Some(number) = instance.valid_router_id() else {
            continue;
        };
        let is_ipv6 = instance.addresses.iter().any(|it| it.contains(':'));
        let is_unicast = !instance.peers.is_empty();
        let key = (number, &instance.interface, is_ipv6, is_unicast);
        let Some(other) = taken.insert(key, instance) else {
            continue;
        };
        // Two instances with disjoint unicast peers may share an ID.
        if !is_unicast || !instance.peers.is_disjoint(&other.peers) {
            let (name, other) = (&instance.name, &other.name);
            let what = format!("{other} and {name} both have virtual_router_id {number}");
            sink.report(Rule::RouterIdInvalid, instance.at, what);
        }
    }
}
