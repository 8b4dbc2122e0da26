//! The preflight checks of `member add`.

use crate::guards::agreement::{ensure_lists_agree, flaw_refusal};
use etcdha_inventory::PairState;
use etcdha_inventory::etcd::{ClusterView, MemberView};
use etcdha_inventory::joining::{
    CaFileState, ConsistencyError, DataDirState, JoiningHost, PortState,
};
use etcdha_manifest::is_unit_of;
use etcdha_model::{MemberSpec, PeerUrl, Refusal, RefusalId, bytes, shell_word};
use etcdha_pki::CertificateKind;

use super::facts::Facts;
use super::{links, releases};
use crate::Planning;
use crate::guards::health::{
    ensure_can_add_member, ensure_no_alarm, ensure_no_loopback_peer, no_quorum,
};
use crate::guards::next_start::ensure_no_lint_errors;
use crate::request::AddRequest;

/// Every refusal of this command; `docs/reference/refusals.md` explains each.
#[cfg(test)]
pub(crate) const REFUSALS: [&str; 29] = [
    "no-quorum",
    "member-unhealthy",
    "alarm-raised",
    "two-clusters",
    "data-inconsistent",
    "not-compared",
    "learner-limit",
    "version-mismatch",
    "promotions-forgotten",
    "clock-skew",
    "peer-url-in-use",
    "name-in-use",
    "data-dir-occupied",
    "port-in-use",
    "host-unreachable",
    "manifest-present",
    "certificate-invalid",
    "ca-unusable",
    "disk-space",
    "two-voters",
    "unknown-member",
    "template-unusable",
    "manifest-impossible",
    "user-unknown",
    "program-missing",
    "lint-error",
    "kubelet-down",
    "peer-url-loopback",
    "source-address",
];

/// The maximum clock skew, in seconds. The measurement is accurate to one second. With more skew,
/// hosts begin to disagree about the validity of certificates and leases.
const MAX_SKEW_SECONDS: i64 = 3;

/// A joining member needs space for the database, for a snapshot of it while that is received, and
/// for the write-ahead log (several segments of 64 MB).
const DISK_FACTOR: u64 = 2;

/// Space for the write-ahead log, in bytes.
const WAL_SPACE: u64 = 512 * 1024 * 1024;

/// A host's status in the member list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Membership {
    NotListed,
    /// A learner, from an earlier run or added by hand.
    Learner,
    /// A voting member: nothing to do.
    Voter,
}

pub(super) fn membership(facts: &Facts, peer_url: &PeerUrl) -> Membership {
    match find(facts, peer_url) {
        None => Membership::NotListed,
        Some(member) if member.info.is_learner => Membership::Learner,
        Some(_) => Membership::Voter,
    }
}

fn find<'a>(facts: &'a Facts, peer_url: &PeerUrl) -> Option<&'a MemberView> {
    facts
        .view
        .members
        .iter()
        .find(|member| member.info.peer_urls.contains(peer_url))
}

/// Returns the first refusal that applies.
pub(super) fn check(request: &Planning<AddRequest>, facts: &Facts) -> Result<(), Refusal> {
    check_cluster_identity(facts)?;
    check_cluster_health(request, facts)?;
    let mut staying = facts.configs.clone();
    staying.retain(|config| Some(&config.node) != request.existing.replaced.as_ref());
    ensure_no_lint_errors(&staying, &request.existing.ignore_lint)?;
    for target in &facts.joining.hosts {
        let spec = request
            .spec
            .member(&target.name)
            .ok_or_else(|| unknown(target))?;
        let peer_url = request.spec.peer_url(spec);
        check_name_and_url_unused(spec, &peer_url, facts)?;
        if membership(facts, &peer_url) == Membership::Voter {
            continue;
        }
        check_host(request, spec, target, facts)?;
    }
    links::check(&facts.joining.links)?;
    check_final_voter_count(request, &facts.view)
}

fn unknown(target: &JoiningHost) -> Refusal {
    Refusal::new(
        RefusalId::UnknownMember,
        format!("{} is not in the cluster file", target.name),
        "add it under members: with its name and address",
    )
}

/// Checks that the responding cluster is the one that the cluster file describes.
fn check_cluster_identity(facts: &Facts) -> Result<(), Refusal> {
    let Some((name, cluster)) = facts.foreign_members.first() else {
        return Ok(());
    };
    let what = format!(
        "{name} of the cluster file holds data of cluster {cluster}, and cluster {} answers: the file mixes two",
        facts.view.cluster_id
    );
    let fix = format!(
        "start {name} and check etcdha status; then keep one cluster in the file. Where that data is only left \
         over, move it away"
    );
    Err(Refusal::new(RefusalId::TwoClusters, what, fix))
}

/// Applies the guards that need only the members' answers.
pub(crate) fn try_guards(
    request: &Planning<AddRequest>,
    view: &ClusterView,
) -> Result<(), Refusal> {
    check_members(request, view)?;
    releases::try_guards(request, view)?;
    check_final_voter_count(request, view)
}

fn check_members(request: &Planning<AddRequest>, view: &ClusterView) -> Result<(), Refusal> {
    ensure_no_alarm(view)?;
    if !view.has_quorum {
        return Err(no_quorum(view.quorum_status()));
    }
    ensure_no_loopback_peer(&request.spec, view)?;
    // The entry at a joining member's URL is no exception: it would be taken for that member.
    ensure_lists_agree(view, |_| false)?;
    if let Some(refusal) = view.members.iter().find_map(flaw_refusal) {
        return Err(refusal);
    }

    let joining = joining_urls(request);
    ensure_can_add_member(view, |member| {
        let mut urls = member.info.peer_urls.iter();
        urls.any(|url| joining.contains(url))
    })
}

fn check_cluster_health(request: &Planning<AddRequest>, facts: &Facts) -> Result<(), Refusal> {
    check_members(request, &facts.view)?;
    match &facts.joining.consistency {
        Ok(_) => {}
        Err(ConsistencyError::Differ(why)) => {
            let fix = "find the member that differs and replace it before growing";
            return Err(Refusal::new(RefusalId::DataInconsistent, why.clone(), fix));
        }
        Err(ConsistencyError::NotCompared(why)) => {
            let fix = "run it again, with a longer --timeout where a member was slow; where a user was refused, \
                       name one with the role root: ETCDHA_USER=NAME:PASSWORD";
            return Err(Refusal::new(RefusalId::NotCompared, why.clone(), fix));
        }
    }
    releases::check_hosts(&request.spec, facts)?;
    check_clock_skew(facts)
}

fn joining_urls(request: &Planning<AddRequest>) -> Vec<PeerUrl> {
    let specs = request
        .names
        .iter()
        .filter_map(|name| request.spec.member(name));
    specs.map(|spec| request.spec.peer_url(spec)).collect()
}

fn check_clock_skew(facts: &Facts) -> Result<(), Refusal> {
    let skewed = facts
        .joining
        .clocks
        .iter()
        .find(|(_, skew)| skew.abs() > MAX_SKEW_SECONDS);
    let Some((name, skew)) = skewed else {
        return Ok(());
    };
    let side = if *skew > 0 { "ahead of" } else { "behind" };
    let what = format!("the clock of {name} is {} s {side} this host's", skew.abs());
    Err(Refusal::new(
        RefusalId::ClockSkew,
        what,
        "synchronise the clocks (chrony, systemd-timesyncd)",
    ))
}

fn check_name_and_url_unused(
    spec: &MemberSpec,
    peer_url: &PeerUrl,
    facts: &Facts,
) -> Result<(), Refusal> {
    let name = spec.etcd_name();
    if let Some(member) = find(facts, peer_url)
        && member.info.has_started()
        && member.info.name != name
    {
        let node = &spec.name;
        let taken = &member.info.name;
        let what = format!("{peer_url} is the peer URL of member {taken}");
        let fix = format!(
            "give {node} an address of its own in the cluster file; if that is its name in etcd: etcdName: {taken} at {node}"
        );
        return Err(Refusal::new(RefusalId::PeerUrlInUse, what, fix));
    }
    let namesake = facts
        .view
        .members
        .iter()
        .find(|member| member.info.name == name);
    if let Some(member) = namesake.filter(|member| !member.info.peer_urls.contains(peer_url)) {
        let urls: Vec<_> = member
            .info
            .peer_urls
            .iter()
            .map(ToString::to_string)
            .collect();
        let what = format!(
            "a member named {name} exists with peer URL {}",
            urls.join(", ")
        );
        let fix = "choose another name, or correct the address in the cluster file";
        return Err(Refusal::new(RefusalId::NameInUse, what, fix));
    }
    Ok(())
}

fn check_host(
    request: &Planning<AddRequest>,
    spec: &MemberSpec,
    target: &JoiningHost,
    facts: &Facts,
) -> Result<(), Refusal> {
    let listed = find(facts, &request.spec.peer_url(spec));
    let resuming = listed.is_some();
    check_service_is_unused(request, target)?;
    check_data_dir(request, target, listed, facts)?;
    check_separate_log(request, target, listed)?;
    for (port, state) in &target.ports {
        // systemd keeps restarting a staged service until its member is listed.
        check_port(spec, *port, state, resuming || is_staged(target))?;
    }
    check_manifest(request, target, resuming)?;
    check_service(request, target)?;
    check_kubelet(target)?;
    check_certificates(request, target, facts)?;
    check_disk_space(request, target, facts)
}

fn check_data_dir(
    request: &Planning<AddRequest>,
    target: &JoiningHost,
    listed: Option<&MemberView>,
    facts: &Facts,
) -> Result<(), Refusal> {
    let found = match &target.data_dir {
        DataDirState::Empty => return Ok(()),
        DataDirState::Member {
            member_id,
            cluster_id,
        } => {
            let its_own = listed.is_some_and(|member| member.info.id == *member_id);
            if its_own && *cluster_id == facts.view.cluster_id {
                return Ok(());
            }
            format!("holds the data of member {member_id} of cluster {cluster_id}")
        }
        // The learner of an earlier run is still initializing its directory, or is stuck there.
        partial
            if (listed.is_some() && target.manifest.is_some() || is_staged(target))
                && partial.is_member_without_log() =>
        {
            return Ok(());
        }
        DataDirState::Occupied(names) => format!("is not empty: {}", names.join(", ")),
    };
    let directory = target.data_path(&request.spec).display();
    let what = format!("the data directory {directory} of {} {found}", target.name);
    let mut fix =
        "etcd would start with that data instead of joining: move it away first".to_owned();
    // An etcd that still runs there would fill the directory again.
    if target.manifest.is_some() && listed.is_none() {
        let stop = match target.service {
            Some(_) => "stop and disable its etcd service",
            None => "move etcd.yaml out of the manifest directory",
        };
        let name = &target.name;
        fix = format!(
            "if {name} is a former member: etcdha node clean {name}. Otherwise {stop}; when etcd \
             has stopped, move the data away"
        );
    }
    Err(Refusal::new(RefusalId::DataDirOccupied, what, fix))
}

fn check_separate_log(
    request: &Planning<AddRequest>,
    target: &JoiningHost,
    listed: Option<&MemberView>,
) -> Result<(), Refusal> {
    let Some(log) = target.separate_log() else {
        return Ok(());
    };
    let name = &target.name;
    let path = log.path.display();
    if !log.has_parent {
        // etcdha does not create it, because it is usually where a disk of its own is mounted.
        let parent = shell_word(log.path.parent().unwrap_or(&log.path));
        let user = shell_word(&request.spec.etcd.service.user);
        let what =
            format!("etcd is to keep its log in {path} (--wal-dir), and {name} has no {parent}");
        let fix = format!(
            "mount the disk for it, if it has one; then on {name}: install -d -o {user} {parent}"
        );
        return Err(Refusal::new(RefusalId::ManifestImpossible, what, fix));
    }
    match log.owner {
        Some(owner) if listed.is_none_or(|member| member.info.id != owner) => Err(Refusal::new(
            RefusalId::DataDirOccupied,
            format!("{path} on {name} holds the log of member {owner}"),
            format!(
                "if {name} is a former member: etcdha node clean {name}. Otherwise move it away"
            ),
        )),
        _ => Ok(()),
    }
}

fn check_port(
    spec: &MemberSpec,
    port: u16,
    state: &PortState,
    resuming: bool,
) -> Result<(), Refusal> {
    match state {
        PortState::Free => Ok(()),
        // The member of an earlier run may be up already.
        PortState::InUse if resuming => Ok(()),
        PortState::InUse => {
            let what = format!("something listens on port {port} of {} already", spec.name);
            let fix = format!(
                "stop it: ss -tlnp 'sport = :{port}' on {} names it",
                spec.name
            );
            Err(Refusal::new(RefusalId::PortInUse, what, fix))
        }
        PortState::Unreachable(_) if resuming => Ok(()),
        PortState::Unreachable(why) => {
            let what = format!("{} ({}) does not answer: {why}", spec.name, spec.address);
            let fix = "check address, network and firewall; members must reach each other";
            Err(Refusal::new(RefusalId::HostUnreachable, what, fix))
        }
    }
}

fn check_manifest(
    request: &Planning<AddRequest>,
    target: &JoiningHost,
    resuming: bool,
) -> Result<(), Refusal> {
    let name = &target.name;
    if let Some(other) = target.other_etcd_manifests.first() {
        let what = format!("{other} on {name} holds an etcd pod as well");
        let fix = "the kubelet reads every file there: move it out of the manifest directory";
        return Err(Refusal::new(RefusalId::ManifestPresent, what, fix));
    }
    if let (Some(service), false) = (&target.service, resuming) {
        let spec = &request.spec.etcd.service;
        let unit = target.manifest.as_ref().map(|_| &spec.unit);
        if is_staged(target) {
            return Ok(());
        }
        // systemd.unit(5): an empty unit file, or a link to /dev/null, masks the unit.
        if target.manifest.as_deref() == Some("") {
            let unit = spec.unit.file_name().unwrap_or_default().display();
            let what = format!("{unit} is masked on {name}");
            let fix = format!("on {name}: systemctl unmask {unit}");
            return Err(Refusal::new(RefusalId::ManifestPresent, what, fix));
        }
        if service.inherited.is_some() {
            return Ok(());
        }
        let environment = service.environment.as_ref();
        let found = unit.or(environment.map(|_| &spec.environment_file));
        let Some(found) = found else { return Ok(()) };
        let what = format!("{name} has {} although it is not a member", found.display());
        let fix = "stop that etcd and move the file away first";
        return Err(Refusal::new(RefusalId::ManifestPresent, what, fix));
    }
    if target.manifest.is_some() && !resuming {
        let what = format!("{name} has an etcd manifest although it is not a member");
        let fix = "move etcd.yaml out of the manifest directory first";
        return Err(Refusal::new(RefusalId::ManifestPresent, what, fix));
    }
    Ok(())
}

/// Whether an earlier run has written the unit, which happens before the member is listed.
fn is_staged(target: &JoiningHost) -> bool {
    let unit = target
        .manifest
        .as_deref()
        .filter(|_| target.service.is_some());
    unit.is_some_and(|unit| is_unit_of(unit, &target.name))
        || target.inherited().is_some_and(|inherited| inherited.is_own)
}

fn check_service_is_unused(
    request: &Planning<AddRequest>,
    target: &JoiningHost,
) -> Result<(), Refusal> {
    let Some(inherited) = target.inherited().filter(|inherited| inherited.runs_other) else {
        return Ok(());
    };
    let name = &target.name;
    let unit = &inherited.etcd.service.specifiers.unit;
    let what = format!(
        "{unit} runs on {name}, which is not a member; a package starts it when it is installed"
    );
    let mut fix = format!(
        "if nothing uses it, on {name}: systemctl stop {}",
        shell_word(unit)
    );
    if target.data_dir != DataDirState::Empty {
        let data = target.data_path(&request.spec);
        let [old, new] = ["member", ".etcdha-unused"].map(|entry| shell_word(data.join(entry)));
        fix += &format!(" && mv {old} {new}");
    }
    Err(Refusal::new(RefusalId::ManifestPresent, what, fix))
}

fn check_kubelet(target: &JoiningHost) -> Result<(), Refusal> {
    if !target.is_kubelet_down {
        return Ok(());
    }
    let name = &target.name;
    let what = format!("no kubelet runs on {name}, so its etcd would never start");
    let fix = format!(
        "on {name}: systemctl start kubelet; if it keeps restarting because the host is new, join \
         it to the cluster first (kubeadm join)"
    );
    Err(Refusal::new(RefusalId::KubeletDown, what, fix))
}

/// Checks that the etcd binary and the service's user exist.
fn check_service(request: &Planning<AddRequest>, target: &JoiningHost) -> Result<(), Refusal> {
    let Some(found) = &target.service else {
        return Ok(());
    };
    check_service_host(
        &request.spec,
        &target.name,
        found.binary_exists,
        found.account.is_some(),
    )
}

/// Refuses a host that lacks etcd, or the user who is to run it.
pub fn check_service_host(
    spec: &etcdha_model::ClusterSpec,
    name: &etcdha_model::NodeName,
    has_binary: bool,
    has_user: bool,
) -> Result<(), Refusal> {
    let service = &spec.etcd.service;
    if !has_binary {
        let what = format!("{name} has no {}", service.binary.display());
        let fix = format!(
            "install etcd {} there, or set etcd.service.binary",
            spec.etcd.version
        );
        return Err(Refusal::new(RefusalId::ProgramMissing, what, fix));
    }
    if !has_user {
        let user = &service.user;
        let what = format!("{name} has no user {user}, who is to run etcd");
        let fix = format!("on {name}: useradd --system --no-create-home {user}");
        return Err(Refusal::new(RefusalId::UserUnknown, what, fix));
    }
    Ok(())
}

fn check_certificates(
    request: &Planning<AddRequest>,
    target: &JoiningHost,
    facts: &Facts,
) -> Result<(), Refusal> {
    let mut must_issue = target.ca_file == CaFileState::Missing;
    if target.ca_file == CaFileState::Foreign {
        let what = format!(
            "the CA file on {} is not the CA this cluster trusts, or predates its renewal",
            target.name
        );
        let fix = "move it away: etcdha puts the right one there";
        return Err(Refusal::new(RefusalId::CertificateInvalid, what, fix));
    }
    for (kind, state) in &target.certificates {
        // A separate CA for peers is asked for its key when the certificate is planned.
        let needs_usual_ca = facts.joining.peer_ca.is_none() || *kind != CertificateKind::Peer;
        match state {
            PairState::Valid => {}
            PairState::Missing => must_issue |= needs_usual_ca,
            PairState::Invalid(_) if request.replace_certificates => must_issue |= needs_usual_ca,
            PairState::Invalid(why) => {
                let what = format!(
                    "the {kind} certificate of {}: {}",
                    target.name,
                    why.join("; ")
                );
                let fix = "--replace-certificates reissues it";
                return Err(Refusal::new(RefusalId::CertificateInvalid, what, fix));
            }
        }
    }
    match &facts.joining.ca {
        Err(why) if must_issue => {
            let fix = "name the CA's certificate and key under pki.ca, or put valid certificates in place";
            Err(Refusal::new(RefusalId::CaUnusable, why.clone(), fix))
        }
        _ => Ok(()),
    }
}

fn check_disk_space(
    request: &Planning<AddRequest>,
    target: &JoiningHost,
    facts: &Facts,
) -> Result<(), Refusal> {
    let sizes = facts.view.members.iter();
    let sizes = sizes.filter_map(|member| Some(member.status.as_ref().ok()?.db_size));
    let needed = sizes
        .max()
        .unwrap_or(0)
        .saturating_mul(DISK_FACTOR)
        .saturating_add(WAL_SPACE);
    // A member that is catching up has already used some of the space.
    if target.free_bytes >= needed || target.data_dir != DataDirState::Empty {
        return Ok(());
    }
    let what = format!(
        "{} has {} free at {}, and {} are needed",
        target.name,
        bytes(target.free_bytes),
        target.data_path(&request.spec).display(),
        bytes(needed)
    );
    Err(Refusal::new(
        RefusalId::DiskSpace,
        what,
        "free up space, or put the data directory elsewhere",
    ))
}

fn check_final_voter_count(
    request: &Planning<AddRequest>,
    view: &ClusterView,
) -> Result<(), Refusal> {
    let voters = voters_at_end(request, view);
    if voters != 2 || request.allow_two || voters == view.quorum().voters {
        return Ok(());
    }
    let what = "the cluster would have two voting members: both must be up for any write, which \
                is worse than one";
    let fix = "add two members at once: etcdha member add NAME NAME (or --allow-two)";
    Err(Refusal::new(RefusalId::TwoVoters, what, fix))
}

/// The number of voters once all members are added.
pub(super) fn voters_at_end(request: &Planning<AddRequest>, view: &ClusterView) -> usize {
    let joining = joining_urls(request);
    let new = joining
        .iter()
        .filter(|url| {
            !view
                .voters()
                .any(|voter| voter.info.peer_urls.contains(url))
        })
        .count();
    view.quorum().voters + new
}
