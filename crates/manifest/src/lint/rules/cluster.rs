//! M040–M049: whether a member's cluster flags are consistent.

use std::collections::HashMap;

use etcdha_model::request::WorkflowRequest;
use etcdha_model::{EtcdUrl, Host};

use crate::lint::check::{Check, Sink};
use crate::lint::evidence::DataDirFact;
use crate::lint::rule::Rule;
use crate::lint::subject::Workload;

pub(super) const CHECKS: &[(Rule, Check)] = &[
    (Rule::NameNotInInitialCluster, Check::Etcd(name_not_listed)),
    (Rule::MemberTwice, Check::Etcd(member_twice)),
    (Rule::PeerUrlTwice, Check::Etcd(peer_url_twice)),
    (Rule::PeerUrlDiffers, Check::Etcd(peer_url_differs)),
    (Rule::InitialClusterMalformed, Check::Etcd(malformed)),
    (Rule::ClusterStateValue, Check::Etcd(state_value)),
    (Rule::ExistingAlone, Check::Etcd(existing_alone)),
    (Rule::NewWithData, Check::Etcd(new_with_data)),
    (
        Rule::DataOfAnotherCluster,
        Check::Etcd(data_of_another_cluster),
    ),
    (Rule::InitialClusterMissing, Check::Etcd(missing)),
];

const FLAG: &str = "initial-cluster";
const STATE: &str = "initial-cluster-state";

/// The initial cluster only matters at the first start; with data, etcd does not even read it.
fn is_first_start(workload: &Workload<'_>) -> bool {
    !workload.has_data()
}

fn name_not_listed(workload: &Workload<'_>, sink: &mut Sink) {
    let names = workload.initial_names();
    let Some(name) = workload.member_name().filter(|name| !is_quoted(name)) else {
        return;
    };
    if is_first_start(workload) && !names.is_empty() && !names.contains(&name) {
        let message = format!(
            "--name={name} is not in --initial-cluster, which lists {}",
            names.join(", ")
        );
        let fix = match strsim_nearest(&names, name) {
            Some(near) => format!("--name={near}, or list {name}"),
            None => format!("list {name} in --initial-cluster"),
        };
        sink.report(workload.at("name"), message, fix);
    }
}

fn strsim_nearest<'n>(names: &[&'n str], name: &str) -> Option<&'n str> {
    let scored = names
        .iter()
        .map(|known| (strsim::jaro_winkler(known, name), *known));
    let best = scored.max_by(|a, b| a.0.total_cmp(&b.0))?;
    (best.0 > 0.7).then_some(best.1)
}

/// Literal quotes have a rule of their own.
fn is_quoted(text: &str) -> bool {
    text.contains(['"', '\''])
}

fn member_twice(workload: &Workload<'_>, sink: &mut Sink) {
    if !is_first_start(workload) {
        return;
    }
    let advertised = workload.flags.list("initial-advertise-peer-urls");
    for name in workload.initial_names() {
        let entries = workload.initial_cluster();
        let urls: Vec<&str> = entries
            .iter()
            .filter(|(n, _)| *n == name)
            .map(|(_, url)| *url)
            .collect();
        let mut distinct = urls.clone();
        distinct.sort_unstable();
        distinct.dedup();
        // A member that advertises several peer URLs lists each.
        let is_own = workload.member_name() == Some(name)
            && distinct.iter().all(|url| advertised.contains(url));
        if distinct.len() > 1 && !is_own {
            let message = format!(
                "--initial-cluster lists {name} {} times: {}",
                urls.len(),
                urls.join(" and ")
            );
            sink.report(workload.at(FLAG), message, "give every member its own name");
        }
    }
}

fn peer_url_twice(workload: &Workload<'_>, sink: &mut Sink) {
    if !is_first_start(workload) {
        return;
    }
    let mut owners: HashMap<&str, &str> = HashMap::new();
    for (name, url) in workload.initial_cluster() {
        match owners.insert(url, name) {
            Some(first) => {
                let message = format!("--initial-cluster gives {url} to {first} and to {name}");
                sink.report(
                    workload.at(FLAG),
                    message,
                    "give every member its own address",
                );
            }
            None => continue,
        }
    }
}

fn peer_url_differs(workload: &Workload<'_>, sink: &mut Sink) {
    let flag = "initial-advertise-peer-urls";
    let (Some(name), false) = (workload.member_name(), workload.is_unresolved(flag)) else {
        return;
    };
    let parsed = |url: &str| url.parse::<EtcdUrl>().ok();
    let listed: Vec<EtcdUrl> = workload
        .initial_cluster()
        .into_iter()
        .filter(|(listed, _)| *listed == name)
        .filter_map(|(_, url)| parsed(url))
        .collect();
    let advertised = workload.valid_urls(flag);
    // etcd resolves names before it compares, apart from localhost.
    let is_name = |url: &EtcdUrl| matches!(&url.host, Host::Dns(name) if name != "localhost");
    let unknown = listed != advertised && listed.iter().chain(&advertised).any(is_name);
    if listed.is_empty() || advertised.is_empty() || unknown || !is_first_start(workload) {
        return;
    }
    let differs = advertised.iter().find(|url| !listed.contains(url));
    let missing = listed.iter().find(|url| !advertised.contains(url));
    if differs.is_some() || missing.is_some() {
        let show = |urls: &[EtcdUrl]| {
            let texts: Vec<String> = urls.iter().map(ToString::to_string).collect();
            texts.join(",")
        };
        let (listed, advertised) = (show(&listed), show(&advertised));
        let message =
            format!("{name} advertises {advertised}, but --initial-cluster lists it at {listed}");
        sink.report(workload.at(flag), message, "write the same URL in both");
    }
}

fn malformed(workload: &Workload<'_>, sink: &mut Sink) {
    if !is_first_start(workload) {
        return;
    }
    for entry in workload
        .flags
        .list(FLAG)
        .into_iter()
        .filter(|entry| !is_quoted(entry))
    {
        let problem = match entry.split_once('=') {
            None => Some("no NAME= before the URL"),
            Some(("", _)) => Some("no name before ="),
            Some((_, url)) => url.parse::<EtcdUrl>().err().map(|error| error.reason),
        };
        if let Some(problem) = problem {
            let message = format!("--initial-cluster: {entry:?}: {problem}");
            sink.report(
                workload.at(FLAG),
                message,
                "write NAME=https://ADDRESS:2380",
            );
        }
    }
}

fn state_value(workload: &Workload<'_>, sink: &mut Sink) {
    if let Some(state) = workload.flags.value(STATE)
        && !is_quoted(state)
        && !["new", "existing"].contains(&state)
    {
        let message = format!("--{STATE}={state}: etcd takes new or existing");
        sink.report(workload.at(STATE), message, "write new or existing");
    }
}

fn existing_alone(workload: &Workload<'_>, sink: &mut Sink) {
    let lists_nobody = workload.initial_names().len() <= 1
        && !workload.is_unresolved(FLAG)
        && !workload.uses_discovery();
    if workload.joins() && lists_nobody && is_first_start(workload) {
        // This is how a member with data is kept from bootstrapping a second cluster.
        let names_itself = workload.flags.value(FLAG).is_some_and(|it| !it.is_empty());
        if names_itself && workload.data_dir().is_none() {
            return sink.unknown();
        }
        let message = "the member joins an existing cluster, but --initial-cluster lists no other";
        sink.report(
            workload.at(STATE),
            message.into(),
            format!(
                "list every member; if this one has lost its data: {}",
                WorkflowRequest::ReplaceMember("NAME".into())
            ),
        );
    }
}

fn new_with_data(workload: &Workload<'_>, sink: &mut Sink) {
    if workload.flags.value(STATE) != Some("new") {
        return;
    }
    match workload.data_dir() {
        Some(DataDirFact::Member(_)) => {
            let message = format!("--{STATE}=new is ignored: the data directory holds a member");
            sink.report(workload.at(STATE), message, format!("remove --{STATE}"));
        }
        Some(DataDirFact::Fresh) => {}
        None => sink.unknown(),
    }
}

fn data_of_another_cluster(workload: &Workload<'_>, sink: &mut Sink) {
    let identity = match workload.data_dir() {
        Some(DataDirFact::Member(identity)) => identity,
        Some(DataDirFact::Fresh) => return,
        None => return sink.unknown(),
    };
    let (Some(identity), Some(cluster)) = (identity, workload.file.evidence.cluster) else {
        return sink.unknown();
    };
    if identity.cluster != cluster {
        let message = format!(
            "the data directory belongs to cluster {}, not {cluster}",
            identity.cluster
        );
        sink.report(
            workload.at("data-dir"),
            message,
            "move the old data directory away",
        );
    }
}

fn missing(workload: &Workload<'_>, sink: &mut Sink) {
    let flag = "initial-advertise-peer-urls";
    let is_named = workload.flags.get("name").is_some() || workload.flags.get(FLAG).is_some();
    if is_named
        || workload.uses_discovery()
        || workload.is_unresolved(flag)
        || !is_first_start(workload)
    {
        return;
    }
    let advertised = workload.valid_urls(flag);
    // etcd's default for its own entry.
    let usual = "http://localhost:2380".parse::<EtcdUrl>().ok();
    if let Some(url) = advertised.iter().find(|url| Some(*url) != usual.as_ref()) {
        let message = format!(
            "without --name and --initial-cluster etcd expects itself at http://localhost:2380, not at \
             {url} that it advertises, and exits"
        );
        let fix = "add --name=NAME with this node's name";
        sink.report(workload.at(flag), message, fix);
    }
}
