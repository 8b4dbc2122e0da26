//! Keeps an old cluster file from bringing back what an operator has removed, and says what a command
//! adds to the cluster's record.
//!
//! Invariant: `--yes` is no consent to that. The host or the recipient has to be named.

use etcdha_inventory::applied::{AppliedState, Author, RemovedHost};
use etcdha_inventory::nodes::is_node;
use etcdha_model::{ClusterSpec, NodeName, Refusal, RefusalId, Section, advice};
use etcdha_steps::{Action, Plan, Request, Step};

use crate::request::{AddRequest, WorkflowRequest};

/// The option of `apply` that names them.
const BRING_BACK: &str = "bring-back";

/// Refuses a plan from a cluster file that has a recipient or a host which was removed.
///
/// # Errors
/// `brings-back`.
pub fn ensure_nothing_comes_back(
    state: &AppliedState,
    spec: &ClusterSpec,
    request: &Request,
    plan: &Plan,
) -> Result<(), Refusal> {
    ensure_no_removed_recipient(state, spec, request)?;
    ensure_no_removed_host(state, spec, request, plan)
}

/// Refuses a cluster file with a recipient that was removed, whatever the command is: most of them
/// save a backup, and the recipient's key may have leaked.
///
/// # Errors
/// `brings-back`.
pub fn ensure_no_removed_recipient(
    state: &AppliedState,
    spec: &ClusterSpec,
    request: &Request,
) -> Result<(), Refusal> {
    let mut removed = state.removed_recipients_in(spec).into_iter();
    let Some(removed) = removed.find(|it| !is_named(request, &it.recipient)) else {
        return Ok(());
    };
    let what = format!(
        "the cluster file has the recipient {}, which was removed by {}",
        removed.recipient, removed.author
    );
    let fix = advice!(
        "get the current cluster file, or delete that recipient from this one; to encrypt for it \
         again, run: {}",
        WorkflowRequest::BringBack(removed.recipient)
    );
    Err(Refusal::new(RefusalId::BringsBack, what, fix))
}

/// Refuses a plan that lets a removed host join, or gives it data, keys or credentials.
///
/// # Errors
/// `brings-back`.
fn ensure_no_removed_host(
    state: &AppliedState,
    spec: &ClusterSpec,
    request: &Request,
    plan: &Plan,
) -> Result<(), Refusal> {
    // A move asks for etcd on the hosts that the file has for it.
    if request.command == "etcd move" {
        return Ok(());
    }
    let comes_back = |host: &RemovedHost| {
        !is_named(request, host.name.as_str())
            && plan.steps.iter().any(|step| gives_access(step, &host.name))
    };
    let Some(host) = state.removed_hosts_in(spec).into_iter().find(comes_back) else {
        return Ok(());
    };
    let name = &host.name;
    let what = format!(
        "the cluster file has {name}, which was removed from the cluster by {}",
        host.author
    );
    let fix = advice!(
        "get the current cluster file, or give {name} state: absent in this one; to let it join \
         again, run: {}",
        bringing_back(spec, name)
    );
    Err(Refusal::new(RefusalId::BringsBack, what, fix))
}

/// Returns the command that lets a removed host join again.
pub(crate) fn bringing_back(spec: &ClusterSpec, name: &NodeName) -> crate::Request {
    // `apply` needs ssh, which a member of a plain etcd may lack.
    match spec
        .member(name)
        .filter(|it| !is_node(it) && it.ssh.is_none())
    {
        Some(_) => crate::Request::Add(AddRequest::new(vec![name.clone()])),
        None => WorkflowRequest::BringBack(name.to_string()).into(),
    }
}

/// A name counts in any place of the command line, as in `member add m3=10.0.0.13` and `--with m3`.
fn is_named(request: &Request, name: &str) -> bool {
    let options = request.options.iter().flat_map(|options| options.values());
    let mut words = options.flatten().chain(&request.operands);
    words.any(|word| word.split('=').next() == Some(name))
}

fn gives_access(step: &Step, name: &NodeName) -> bool {
    match &step.action {
        Action::AddLearner(add) => add.member.name == *name,
        Action::MakeLeaves(make) => make.leaves.iter().any(|leaf| leaf.node == name.as_str()),
        Action::KubeadmJoin(_)
        | Action::CopyFromMaster(_)
        | Action::InstallKey(_)
        | Action::CopySecret(_)
        | Action::FirstSnapshot(_)
        | Action::StageData(_) => step.on.node() == Some(name.as_str()),
        _ => false,
    }
}

/// Returns the sections of the cluster file that a command has put into effect once it has succeeded.
pub fn sections_of(request: &Request, plan: &Plan, edits_file: bool) -> Vec<Section> {
    match request.command.as_str() {
        "apply" if plan.postponed.is_empty() => Section::ALL.into(),
        "apply" => vec![Section::FrontEnd, Section::Backup],
        "member restart" if request.has_option("settings") => vec![Section::Etcd],
        "frontend install" => vec![Section::FrontEnd],
        // With a location of its own, the schedule is not the declared one.
        "snapshot schedule install" if request.operands.is_empty() || edits_file => {
            vec![Section::Backup]
        }
        _ => Vec::new(),
    }
}

/// Records the hosts that leave or come back by these steps. A member that is replaced on its own host
/// does both, in this order.
pub fn record_hosts<'s>(
    state: &mut AppliedState,
    spec: &ClusterSpec,
    steps: impl Iterator<Item = &'s Step>,
    author: &Author,
) {
    for step in steps {
        let joined = match &step.action {
            Action::RemoveMember(remove) if !remove.is_leftover => {
                // A master stays a node of the cluster without its member.
                let name = remove.name.parse().ok();
                if let Some(name) = name.filter(|it| !spec.member(it).is_some_and(is_node)) {
                    record_removal(state, spec, &name, author);
                }
                continue;
            }
            Action::Promote(promote) => promote.member.name.as_str(),
            Action::KubeadmJoin(_) | Action::SwapData(_) => step.on.name(),
            _ => continue,
        };
        state.removed_hosts.retain(|it| it.name.as_str() != joined);
    }
}

/// Records the hosts that a command which has succeeded has removed or brought back by name.
pub fn record_named_hosts(
    state: &mut AppliedState,
    spec: &ClusterSpec,
    request: &Request,
    author: &Author,
) {
    let is_removed = |name: &&NodeName| match request.command.as_str() {
        "apply" => spec.member(name).is_none(),
        "reset" => is_named(request, name.as_str()),
        _ => false,
    };
    let names = spec.members.iter().chain(&spec.absent).map(|it| &it.name);
    for name in names.filter(is_removed) {
        record_removal(state, spec, name, author);
    }
    let named = request.options.iter().filter_map(|it| it.get(BRING_BACK));
    for name in named.flatten() {
        state.removed_hosts.retain(|it| it.name.as_str() != name);
    }
}

fn record_removal(state: &mut AppliedState, spec: &ClusterSpec, name: &NodeName, author: &Author) {
    let entry = spec
        .members
        .iter()
        .chain(&spec.absent)
        .find(|it| it.name == *name);
    let address = entry.map(|it| it.address);
    let mut known = state.removed_hosts.iter();
    if !known.any(|it| it.name == *name && (address.is_none() || it.address == address)) {
        state.removed_hosts.push(RemovedHost {
            name: name.clone(),
            address,
            author: author.clone(),
        });
    }
}

/// Returns true for a `reset` after which no cluster is left to remember anything.
pub fn ends_cluster(spec: &ClusterSpec, request: &Request) -> bool {
    let is_reset =
        |name: &NodeName| request.operands.is_empty() || is_named(request, name.as_str());
    request.command == "reset" && spec.control_planes().all(|it| is_reset(&it.name))
}

#[cfg(test)]
mod tests {
    use etcdha_examples::spec_of;
    use etcdha_model::{BackupSpec, MemberId, SnapshotLocation, Topology};
    use etcdha_steps::{AddLearner, JoinTarget, Promote, RemoveMember, Target};
    use jiff::Timestamp;

    use super::*;

    fn author() -> Author {
        Author {
            name: "admin@laptop".to_owned(),
            at: Timestamp::UNIX_EPOCH,
        }
    }

    fn plain_etcd() -> ClusterSpec {
        let mut spec = spec_of(3);
        for member in &mut spec.members {
            member.roles = Topology::External.default_roles();
        }
        spec
    }

    /// Reads a command line such as `apply --yes --bring-back=m3`. Its command has one word.
    fn request(line: &str) -> Request {
        let (flags, words): (Vec<_>, Vec<_>) = line.split(' ').partition(|it| it.starts_with("--"));
        let option = |flag: &str| {
            let mut parts = flag[2..].split('=').map(str::to_owned);
            (parts.next().unwrap(), parts.collect())
        };
        Request {
            command: words[0].to_owned(),
            operands: words[1..].iter().map(|it| (*it).to_owned()).collect(),
            options: Some(flags.into_iter().map(option).collect()),
            ..Request::default()
        }
    }

    /// Returns the steps that remove m3, add it and promote it.
    fn steps(spec: &ClusterSpec) -> [Step; 3] {
        let node = &spec.members[2];
        let member = JoinTarget {
            name: node.name.clone(),
            peer_url: spec.peer_url(node),
            client_url: spec.client_url(node),
        };
        let actions = [
            Action::RemoveMember(RemoveMember {
                id: MemberId(3),
                name: "m3".to_owned(),
                is_leftover: false,
                spare: 0,
            }),
            Action::AddLearner(AddLearner {
                member: member.clone(),
                listed: false,
                manifest: None,
            }),
            Action::Promote(Promote {
                member,
                deadline_seconds: 0,
            }),
        ];
        actions.map(|action| Step::new(Target::Cluster, action))
    }

    #[test]
    fn a_removed_host_joins_again_only_if_it_is_named_or_its_entry_is_new() {
        let mut spec = plain_etcd();
        let [remove, add, promote] = steps(&spec);
        let mut state = AppliedState::default();
        record_hosts(&mut state, &spec, [remove].iter(), &author());
        let plan = Plan {
            steps: vec![add, promote],
            ..Plan::default()
        };
        let check = |spec: &_, line| ensure_no_removed_host(&state, spec, &request(line), &plan);
        for line in ["apply --yes", "add", "add m2", "apply --bring-back=m33"] {
            let refusal = check(&spec, line).unwrap_err();
            assert!(
                refusal
                    .what
                    .ends_with("by admin@laptop at 1970-01-01 00:00Z"),
                "{line}"
            );
        }
        for line in [
            "apply --bring-back=m3",
            "add m3",
            "add m3=10.0.0.13",
            "replace m1 --with=m3",
        ] {
            check(&spec, line).unwrap();
        }
        ensure_no_removed_host(&state, &spec, &request("apply"), &Plan::default()).unwrap();
        spec.members[2].address = "10.0.0.99".parse().unwrap();
        check(&spec, "apply").unwrap();
    }

    #[test]
    fn a_host_is_recorded_as_removed_only_if_it_has_left_altogether() {
        let removed = |spec: &ClusterSpec, steps: &[Step], line: &str| {
            let mut state = AppliedState::default();
            record_hosts(&mut state, spec, steps.iter(), &author());
            record_named_hosts(&mut state, spec, &request(line), &author());
            state.removed_hosts.len()
        };
        let (plain, mut masters) = (plain_etcd(), spec_of(3));
        let steps = steps(&plain);
        assert_eq!(removed(&plain, &steps[..1], "remove m3"), 1);
        assert_eq!(removed(&plain, &steps, "replace m3"), 0);
        assert_eq!(removed(&masters, &steps[..1], "remove m3"), 0);
        assert_eq!(removed(&masters, &steps[..1], "reset m3"), 1);
        assert!(!ends_cluster(&masters, &request("reset m3")));
        assert!(ends_cluster(&masters, &request("reset")));
        masters.absent = masters.members.split_off(2);
        assert_eq!(removed(&masters, &steps[..1], "apply"), 1);
    }

    #[test]
    fn a_removed_recipient_is_refused_until_it_is_named() {
        let mut spec = spec_of(1);
        spec.backup = Some(BackupSpec {
            recipients: vec!["age1old".to_owned()],
            ..BackupSpec::new(SnapshotLocation::Path("/b".into()))
        });
        let mut state = AppliedState::default();
        for (recipient, is_accepted) in [("age1old", true), ("age1new", false)] {
            state.set_recipients(&[recipient.to_owned()], &author());
            let checked = ensure_no_removed_recipient(&state, &spec, &request("apply --yes"));
            assert_eq!(checked.is_ok(), is_accepted);
        }
        ensure_no_removed_recipient(&state, &spec, &request("apply --bring-back=age1old")).unwrap();
    }
}
