//! M090–M099: whether the members agree with each other.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use etcdha_model::{EtcdUrl, counted};

use crate::lint::check::{Check, Sink};
use crate::lint::evidence::{DataDirFact, MemberIdentity};
use crate::lint::file_set::{FileSet, other_files};
use crate::lint::report::Missing;
use crate::lint::rule::Rule;
use crate::lint::subject::Workload;

pub(super) const CHECKS: &[(Rule, Check)] = &[
    (
        Rule::InitialClusterDisagrees,
        Check::CrossFile(initial_cluster_disagrees),
    ),
    (Rule::NameOnTwoNodes, Check::CrossFile(name_on_two_nodes)),
    (Rule::UrlOnTwoNodes, Check::CrossFile(url_on_two_nodes)),
    (Rule::TokenDiffers, Check::CrossFile(token_differs)),
    (Rule::CaDiffers, Check::CrossFile(ca_differs)),
    (Rule::ReleasesApart, Check::CrossFile(releases_apart)),
    (
        Rule::DataOfTwoClusters,
        Check::CrossFile(data_of_two_clusters),
    ),
    (Rule::EvenMembers, Check::CrossFile(even_members)),
    (Rule::NewOnJoin, Check::CrossFile(new_on_join)),
    (Rule::DataCopied, Check::CrossFile(data_copied)),
];

const CLUSTER: &str = "initial-cluster";

fn initial_cluster_disagrees(file_set: &FileSet<'_>, sink: &mut Sink) {
    let mut known: HashMap<&str, (&Workload<'_>, Vec<&str>)> = HashMap::new();
    let mut seen = BTreeSet::new();
    let mut reported = BTreeSet::new();
    for member in file_set.members() {
        let mut own: HashMap<&str, Vec<&str>> = HashMap::new();
        for (name, url) in member.initial_cluster() {
            own.entry(name).or_default().push(url);
        }
        let contradiction = member
            .initial_cluster()
            .into_iter()
            .find_map(|(name, url)| {
                let (first, listed) = known.get(name)?;
                (!listed.contains(&url)).then_some((name, url, first, listed))
            });
        if let Some((name, url, first, listed)) = contradiction {
            reported.insert(member.index);
            // Report copies of the same list only once.
            if seen.insert((name, url)) {
                let listed = listed.join(" and ");
                let message = format!(
                    "{name} is at {url} here, at {listed} in {}",
                    first.file.file
                );
                let fix = "list the same members at the same URLs";
                sink.report_in(member.index, member.at(CLUSTER), message, fix);
            }
        }
        for (name, urls) in own {
            known.entry(name).or_insert((member, urls));
        }
    }
    for joins in [false, true] {
        lists_diverge(file_set, joins, &reported, sink);
    }
}

/// Reports lists of which neither can be an earlier state of the other. A member lists those that
/// existed when it joined, so one list may be a subset of another.
fn lists_diverge(file_set: &FileSet<'_>, joins: bool, reported: &BTreeSet<usize>, sink: &mut Sink) {
    // The list of a member that has data no longer matters.
    let starts = |member: &Workload<'_>| member.joins() == joins && !member.has_data();
    let lists = file_set.groups(|member| {
        let names: BTreeSet<String> = member
            .initial_names()
            .into_iter()
            .map(str::to_owned)
            .collect();
        let counts = starts(member) && !names.is_empty() && !reported.contains(&member.index);
        counts.then_some((names.len(), names))
    });
    let mut by_size: Vec<_> = lists.iter().collect();
    by_size.sort_by_key(|((size, _), _)| *size);
    // Nested lists form a chain; where it breaks, two lists diverge.
    for pair in by_size.windows(2) {
        let [((_, small), one), ((_, large), other)] = pair else {
            continue;
        };
        let (Some(one), Some(other)) = (one.first(), other.first()) else {
            continue;
        };
        if small.is_subset(large) {
            continue;
        }
        let (first, second) = if one.index < other.index {
            (one, other)
        } else {
            (other, one)
        };
        let message = format!(
            "lists {}, but {} lists {}",
            second.initial_names().join(", "),
            first.file.file,
            first.initial_names().join(", ")
        );
        let fix = "list the same members at the same URLs";
        sink.report_in(second.index, second.at(CLUSTER), message, fix);
    }
}

fn name_on_two_nodes(file_set: &FileSet<'_>, sink: &mut Sink) {
    for (name, members) in file_set.groups(|member| member.member_name().map(str::to_owned)) {
        if let [first, second, ..] = members.as_slice() {
            let others = other_files(&first.file.file, members.len());
            let are = if members.len() == 2 { "is" } else { "are" };
            let message = format!("{others} {are} member {name:?} as well");
            let fix = "give it its own name";
            sink.report_in(second.index, second.at("name"), message, fix);
        }
    }
}

fn url_on_two_nodes(file_set: &FileSet<'_>, sink: &mut Sink) {
    for flag in ["initial-advertise-peer-urls", "advertise-client-urls"] {
        let mut known: BTreeMap<EtcdUrl, Vec<&Workload<'_>>> = BTreeMap::new();
        // A default is the same everywhere, and another rule reports it.
        let members = file_set.members().into_iter();
        for member in members.filter(|member| member.flags.get(flag).is_some()) {
            let urls: BTreeSet<EtcdUrl> = member.valid_urls(flag).into_iter().collect();
            for url in urls {
                known.entry(url).or_default().push(member);
            }
        }
        for (url, members) in known {
            if let [first, second, ..] = members.as_slice() {
                let others = other_files(&first.file.file, members.len());
                let advertise = if members.len() == 2 {
                    "advertises"
                } else {
                    "advertise"
                };
                let message = format!("{others} {advertise} {url} as well");
                let fix = "advertise this host's address";
                sink.report_in(second.index, second.at(flag), message, fix);
            }
        }
    }
}

/// Reports the first member of each group that contradicts an earlier group.
fn contradictions<'t, 'a, K>(
    groups: &'t [(K, Vec<&'t Workload<'a>>)],
    sink: &mut Sink,
    flag: &str,
    describe_conflict: impl Fn(
        (&K, &Workload<'a>),
        (&K, &Workload<'a>),
    ) -> Option<(String, &'static str)>,
) {
    for (at, (key, members)) in groups.iter().enumerate() {
        let Some(second) = members.first() else {
            continue;
        };
        let found = groups[..at].iter().find_map(|(other, first)| {
            let first = first.first()?;
            describe_conflict((other, first), (key, second))
        });
        if let Some((message, fix)) = found {
            sink.report_in(second.index, second.at(flag), message, fix);
        }
    }
}

fn token_differs(file_set: &FileSet<'_>, sink: &mut Sink) {
    let flag = "initial-cluster-token";
    let groups = file_set.groups(|member| {
        let token = member.flags.value(flag).map(str::to_owned);
        let starts = !member.joins() && member.initial_names().len() > 1;
        (!member.is_unresolved(flag)).then_some((token, member.joins(), starts))
    });
    contradictions(
        &groups,
        sink,
        flag,
        |((a, first_joins, _), first), ((b, _, starts), _)| {
            let both_set = a.is_some() && b.is_some();
            let default =
                |token: &Option<String>| token.clone().unwrap_or("etcd-cluster".to_owned());
            let (a, b) = (default(a), default(b));
            let differs = a != b && (!first_joins && *starts || both_set);
            let message = format!("the token is {b:?} here, {a:?} in {}", first.file.file);
            differs.then_some((message, "use one token"))
        },
    );
}

fn ca_differs(file_set: &FileSet<'_>, sink: &mut Sink) {
    let flags = ["trusted-ca-file", "peer-trusted-ca-file"];
    let members = file_set.members();
    for member in members.iter().filter(|_| members.len() > 1) {
        if flags.iter().any(|flag| member.certificate(flag).is_none()) {
            sink.unknown_in(member.index);
        }
    }
    let mut seen = BTreeSet::new();
    for flag in flags {
        let groups = file_set.groups(|member| Some(member.certificate(flag)?.fingerprint.clone()));
        for (_, others) in groups.iter().skip(1) {
            let (Some((_, known)), Some(second)) = (groups.first(), others.first()) else {
                continue;
            };
            // If both flags name the same file, report it once.
            if let (Some(first), true) = (
                known.first(),
                seen.insert((second.index, second.host_path(flag))),
            ) {
                let message = format!("--{flag} holds a different CA than in {}", first.file.file);
                let fix = "install the same CA file on every host";
                sink.report_in(second.index, second.at(flag), message, fix);
            }
        }
    }
}

fn releases_apart(file_set: &FileSet<'_>, sink: &mut Sink) {
    let members = file_set.members();
    for member in members.iter().filter(|_| members.len() > 1) {
        if member.release.is_none() {
            sink.unknown.insert((member.index, Missing::Release));
        }
    }
    let groups = file_set.groups(|member| Some(member.release.as_ref()?.minor()));
    for (at, (minor, later)) in groups.iter().enumerate() {
        let apart = groups[..at]
            .iter()
            .find(|(other, _)| other.1.abs_diff(minor.1) > 1);
        let (Some((_, earlier)), Some(second)) = (apart, later.first()) else {
            continue;
        };
        let Some(first) = earlier.first() else {
            continue;
        };
        let image = second.container.image.as_ref();
        let at = image.map_or(second.container.at, |image| image.at);
        let shown = |member: &Workload<'_>| {
            let release = member.release.as_ref();
            release.map_or_else(String::new, ToString::to_string)
        };
        let message = format!(
            "etcd {} here, {} in {}: more than one minor release",
            shown(second),
            shown(first),
            first.file.file
        );
        let fix = "upgrade one minor release at a time";
        sink.report_in(second.index, at, message, fix);
    }
}

fn identity(workload: &Workload<'_>) -> Option<MemberIdentity> {
    match workload.data_dir()? {
        DataDirFact::Member(identity) => identity,
        DataDirFact::Fresh => None,
    }
}

/// Notes the members whose data directory is unknown, if there are others to compare it with.
fn note_unknown_data(file_set: &FileSet<'_>, sink: &mut Sink) {
    let members = file_set.members();
    for member in members.iter().filter(|_| members.len() > 1) {
        if member.data_dir().is_none() {
            sink.unknown_in(member.index);
        }
    }
}

fn data_of_two_clusters(file_set: &FileSet<'_>, sink: &mut Sink) {
    note_unknown_data(file_set, sink);
    let groups = file_set.groups(|member| Some(identity(member)?.cluster));
    contradictions(&groups, sink, "data-dir", |(a, first), (b, _)| {
        let message = format!(
            "the data directory belongs to cluster {b}, that of {} to cluster {a}",
            first.file.file
        );
        Some((message, "move the wrong one away and join again"))
    });
}

fn data_copied(file_set: &FileSet<'_>, sink: &mut Sink) {
    note_unknown_data(file_set, sink);
    let key = |member: &Workload<'_>| {
        let identity = identity(member)?;
        Some((identity.cluster, identity.member))
    };
    for ((_, id), members) in file_set.groups(key) {
        if let [first, second, ..] = members.as_slice() {
            let others = other_files(&first.file.file, members.len());
            let message = format!("the data directory is member {id}, as that of {others}");
            let fix = "remove the copy and join as a member of its own";
            sink.report_in(second.index, second.at("data-dir"), message, fix);
        }
    }
}

fn even_members(file_set: &FileSet<'_>, sink: &mut Sink) {
    let members = file_set.members();
    let largest = members
        .iter()
        .max_by_key(|member| member.initial_names().len());
    let Some(member) = largest else {
        return;
    };
    let count = member.initial_names().len();
    if count > 0 && count.is_multiple_of(2) {
        let tolerates = (count - 1) / 2;
        let message = format!(
            "{count} members tolerate {}, no more than {} would",
            counted(tolerates, "failure"),
            count - 1
        );
        sink.report_in(
            member.index,
            member.at(CLUSTER),
            message,
            "use an odd number of members",
        );
    }
}

fn new_on_join(file_set: &FileSet<'_>, sink: &mut Sink) {
    let members = file_set.members();
    let runs = |member: &&&Workload<'_>| member.joins() || member.has_data();
    let running = members.iter().find(runs);
    let smaller = file_set.groups(|member| {
        let names: BTreeSet<String> = member
            .initial_names()
            .into_iter()
            .map(str::to_owned)
            .collect();
        (!member.joins() && !names.is_empty()).then_some(names)
    });
    for member in &members {
        let names = member.initial_names();
        if member.joins() || member.has_data() || names.len() < 2 {
            continue;
        }
        let starts_empty = member.data_dir() == Some(DataDirFact::Fresh);
        let is_smaller = |known: &BTreeSet<String>| {
            known.len() < names.len() && known.iter().all(|name| names.contains(&name.as_str()))
        };
        let earlier = smaller.iter().find(|(known, _)| is_smaller(known));
        let earlier = earlier.and_then(|(_, members)| members.first());
        if let Some(other) = running.filter(|_| starts_empty).or(earlier) {
            let message = format!(
                "the member starts a new cluster, but {} belongs to one that runs already",
                other.file.file
            );
            let fix = "--initial-cluster-state=existing";
            sink.report_in(
                member.index,
                member.at("initial-cluster-state"),
                message,
                fix,
            );
        }
    }
}
