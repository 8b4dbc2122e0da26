//! Preflight checks of a cluster restore. Everything that can be checked is checked before the
//! first process is stopped.

use std::collections::BTreeMap;
use std::path::Path;

use etcdha_inventory::Inventory;
use etcdha_inventory::apiserver_manifest::FoundManifest;
use etcdha_inventory::restoring::{ObservedApiserver, ObservedMember, Restoring, RunningMember};
use etcdha_inventory::supervisor::{EtcdPod, FoundEtcd, MemberSupervisor};
use etcdha_model::{ClusterId, Fix, MemberId, MemberSpec, NodeName, Refusal, RefusalId, bytes};
use etcdha_model::{advice, some_of};

use super::loss::{Comparison, INITIAL_REVISION};
use super::{ClusterRestore, DEFAULT_BUMP, access, undeclared, urls};
use crate::commands::restore::member::RestoredIds;
use crate::findings::v2_keys::describe as describe_v2_keys;
use crate::loss::data::ensure_fits_quota;
use crate::request::{Query, Request, SetupRequest, SnapshotRequest, WorkflowRequest};

/// How many revisions a running cluster may write between being observed and being stopped.
const MARGIN: i64 = 1_000_000;

/// Checks everything about the hosts except their data.
pub(super) fn check_hosts(request: &ClusterRestore, observed: &Restoring) -> Result<(), Refusal> {
    ensure_distinct_roots(observed)?;
    undeclared::check(request, observed)?;
    ensure_left_out_are_down(observed, request)?;
    access::ensure_members_can_be_asked(request, observed)?;
    for member in &observed.members {
        self::member(request, member)?;
    }
    for apiserver in &observed.apiservers {
        self::apiserver(request, observed, apiserver)?;
    }
    Ok(())
}

/// Members without `ssh:` or `root:` would all be the host that etcdha runs on.
fn ensure_distinct_roots(observed: &Restoring) -> Result<(), Refusal> {
    let members = observed.members.iter().map(|m| (&m.name, &m.root));
    let apiservers = observed.apiservers.iter().map(|a| (&a.name, &a.root));
    let mut seen: Vec<(&NodeName, &Path)> = Vec::new();
    for (name, root) in members.chain(apiservers) {
        if let Some((other, _)) = seen
            .iter()
            .find(|(other, known)| *other != name && *known == root)
        {
            let what = format!(
                "{other} and {name} have one root directory: {}",
                root.display()
            );
            let fix = "say how to reach each host: ssh: HOST or root: DIR at each member";
            return Err(Refusal::new(RefusalId::HostsShareRoot, what, fix));
        }
        seen.push((name, root));
    }
    Ok(())
}

fn ensure_left_out_are_down(observed: &Restoring, request: &ClusterRestore) -> Result<(), Refusal> {
    let running = observed.running.iter().map(|member| &member.name);
    let unreadable = observed.unreadable.iter().map(|member| &member.name);
    let mut running = running.chain(unreadable).map(|name| (name, "etcd"));
    let stray = observed.stray_apiservers.iter();
    let is_running = running
        .find(|(name, _)| request.is_left_out(name))
        .or_else(|| stray.map(|name| (name, "apiserver")).next());
    let Some((name, what)) = is_running else {
        return Ok(());
    };
    let what = format!(
        "{name} is to be left out, but its {what} answers: its clients would go on with the old data"
    );
    let fix = format!("switch {name} off, or restore it as well: leave it out of --without");
    Err(Refusal::new(RefusalId::LeftOutLives, what, fix))
}

fn member(request: &ClusterRestore, member: &ObservedMember) -> Result<(), Refusal> {
    let name = &member.name;
    let Some(supervisor) = &member.supervisor else {
        let what = format!("{name}: its root {} is not there", member.root.display());
        let fix = format!("mount it; or, if {name} is lost for good: --without {name}");
        return Err(Refusal::new(RefusalId::HostRootMissing, what, fix));
    };
    let pod = match supervisor {
        MemberSupervisor::Service {
            found: Some(unit), ..
        } => return ensure_files(name, &unit.missing),
        // An operator who runs the service by hand may do so without a unit.
        MemberSupervisor::Service { .. } if !request.spec.etcd.service.manage => return Ok(()),
        MemberSupervisor::Service { unit, .. } => {
            let what = format!("{name} has no unit {unit}.service, or it is masked");
            let fix = advice!(
                "put it back, or write one: {}; or leave {name} out: --without {name}",
                SetupRequest::RenderUnit(name.clone())
            );
            return Err(Refusal::new(RefusalId::EtcdManifestMissing, what, fix));
        }
        MemberSupervisor::Pod(FoundEtcd::One(pod)) => pod,
        MemberSupervisor::Pod(FoundEtcd::None) => {
            let what = format!("{name} has no manifest of etcd in /etc/kubernetes/manifests");
            let fix = advice!(
                "put it back there, or write one: {}; or leave {name} out: --without {name}",
                SetupRequest::RenderStaticPod(name.clone())
            );
            return Err(Refusal::new(RefusalId::EtcdManifestMissing, what, fix));
        }
        MemberSupervisor::Pod(FoundEtcd::Several(paths)) => {
            let paths: Vec<_> = paths.iter().map(|p| p.display().to_string()).collect();
            let what = format!("{name} has several manifests of etcd: {}", paths.join(", "));
            let fix = "move all but one out of the directory";
            return Err(Refusal::new(RefusalId::EtcdManifestAmbiguous, what, fix));
        }
        MemberSupervisor::Pod(FoundEtcd::Unreadable(path, why)) => {
            let what = format!("{} on {name} can't be read: {why}", path.display());
            return Err(Refusal::new(
                RefusalId::ManifestNotEditable,
                what,
                "correct it by hand",
            ));
        }
    };
    self::pod(request, member, pod)
}

/// The pod must be the cluster file's member, and able to start.
fn pod(request: &ClusterRestore, member: &ObservedMember, pod: &EtcdPod) -> Result<(), Refusal> {
    let (name, path) = (&member.name, pod.path.display());
    let spec = request.spec.member(name);
    let stated = pod.name.as_deref().unwrap_or("default");
    let expected = spec.map_or(name.as_str(), MemberSpec::etcd_name);
    if stated != expected {
        let what =
            format!("{path} on {name} starts member {stated}, the cluster file says {expected}");
        let fix = format!(
            "if that is etcd's name for {name}, say so in the cluster file: etcdName: {stated} at {name}"
        );
        return Err(Refusal::new(RefusalId::EtcdManifestDiffers, what, fix));
    }
    if pod.data_dir.is_none() {
        let what = format!("{path} on {name}: its data directory is not a directory of the host");
        let fix = "in that manifest, set --data-dir to the mountPath of the volume etcd-data, and name the \
                   directory of the host as the hostPath of that volume";
        return Err(Refusal::new(RefusalId::EtcdManifestDiffers, what, fix));
    }
    ensure_files(name, &pod.missing)
}

fn ensure_files(name: &NodeName, missing: &[String]) -> Result<(), Refusal> {
    if missing.is_empty() {
        return Ok(());
    }
    let what = format!(
        "{name} lacks files without which its etcd does not start: {}",
        missing.join(" ")
    );
    let fix = advice!(
        "put them back, or issue them: {}; see {}",
        SetupRequest::ISSUE,
        Query::CheckCertificates
    );
    Err(Refusal::new(RefusalId::FileNotInPod, what, fix))
}

fn apiserver(
    request: &ClusterRestore,
    observed: &Restoring,
    apiserver: &ObservedApiserver,
) -> Result<(), Refusal> {
    let name = &apiserver.name;
    let manifest = match &apiserver.manifest {
        FoundManifest::None => return Ok(()),
        FoundManifest::One(manifest) => manifest,
        FoundManifest::Several(paths) => {
            let paths: Vec<_> = paths.iter().map(|p| p.display().to_string()).collect();
            let what = format!("{name} has several apiservers: {}", paths.join(", "));
            let fix = "move all but one out of the directory";
            return Err(Refusal::new(
                RefusalId::ApiserverManifestAmbiguous,
                what,
                fix,
            ));
        }
        FoundManifest::Unreadable(path, why) => {
            let what = format!("{} on {name} can't be read: {why}", path.display());
            return Err(Refusal::new(
                RefusalId::ManifestNotEditable,
                what,
                "correct it by hand",
            ));
        }
        FoundManifest::OtherNode(path, address) => {
            let what = format!("{} of {name} advertises {address}", path.display());
            let fix = "name each host's root: root: DIR at each member";
            return Err(Refusal::new(RefusalId::ApiserverManifestForeign, what, fix));
        }
    };
    let is_served = manifest.settings.etcd.dial.iter().any(|url| {
        let mut members = request.members().zip(&observed.members);
        members.any(|(member, seen)| {
            let ip = |ip| url.0.host == etcdha_model::Host::Ip(ip);
            (member.addresses().any(ip) && url.0.port == seen.client_url.0.port)
                || urls::advertised(seen).contains(&url.0)
        })
    });
    if !is_served {
        let what = format!(
            "the apiserver of {name} uses {}, none of which is restored",
            manifest.settings.etcd.flags.servers.join(",")
        );
        let fix = "correct --etcd-servers in its manifest, or the cluster file";
        return Err(Refusal::new(RefusalId::NoEtcdServers, what, fix));
    }
    if apiserver.target.is_none() {
        let what = format!("there is nothing to verify the apiserver of {name} with");
        let fix = "name an administrator's kubeconfig: --kubeconfig FILE";
        return Err(Refusal::new(RefusalId::ApiserverUnverifiable, what, fix));
    }
    Ok(())
}

/// Refuses to stop an apiserver that lacks a file. It may still serve from memory, but would not start
/// again.
pub(super) fn ensure_apiservers_can_start(
    request: &ClusterRestore,
    inventory: &Inventory,
) -> Result<(), Refusal> {
    for host in inventory
        .hosts
        .iter()
        .filter(|host| !request.is_left_out(&host.name))
    {
        let master = host.remains.known().and_then(|it| it.master.as_ref());
        let lost = master.iter().flat_map(|it| &it.lost_by_apiserver);
        let lost = Vec::from_iter(lost.map(|path| path.display().to_string()));
        if !lost.is_empty() {
            let (name, lost) = (&host.name, some_of(lost.iter().map(String::as_str)));
            let what =
                format!("the apiserver of {name} would not start again, because it lacks {lost}");
            let fix = advice!(
                "put the files back first: {}; see docs/emergency/restore.md#a-host-has-lost-files",
                WorkflowRequest::RestoreFiles(None)
            );
            return Err(Refusal::new(RefusalId::SharedFileMissing, what, fix));
        }
    }
    Ok(())
}

/// Returns a warning instead of the refusal for a recovery, whose data the members have had already.
pub(super) fn check_quotas(
    request: &ClusterRestore,
    observed: &Restoring,
    size: u64,
) -> Result<Option<String>, Refusal> {
    let fits = observed
        .members
        .iter()
        .try_for_each(|member| match &member.supervisor {
            // Without a unit, nothing says which quota the operator gives it.
            None | Some(MemberSupervisor::Service { found: None, .. }) => Ok(()),
            Some(supervisor) => {
                let place = "--quota-backend-bytes in the manifest or the unit of every member";
                ensure_fits_quota(&member.name, size, supervisor.quota(), place)
            }
        });
    match fits {
        Err(refusal) if request.is_recovery() => Ok(Some(format!(
            "Afterwards, run {}: {}.",
            Request::DEFRAGMENT,
            refusal.what
        ))),
        fits => fits.map(|()| None),
    }
}

/// Refuses if this same restore was verified before and some members have since lost its data. The
/// others have moved on, and clients have seen the revisions they handed out.
pub(super) fn ensure_not_restored_before(
    request: &ClusterRestore,
    observed: &Restoring,
    cluster: ClusterId,
) -> Result<(), Refusal> {
    let members = observed.members.iter();
    let lost = members.filter(|member| id_in(member, cluster).is_none());
    let lost: Vec<_> = lost.map(|member| member.name.as_str()).collect();
    if lost.is_empty() {
        return Ok(());
    }
    let mark = observed.members.iter().find_map(|m| m.mark.as_ref());
    let since = mark.map_or(String::new(), |mark| {
        format!(
            " on {}, with revisions from {} on",
            mark.proven_at, mark.first_revision
        )
    });
    let what = format!(
        "this snapshot was restored before{since}; {} {} lost that data since",
        lost.join(", "),
        if lost.len() == 1 { "has" } else { "have" }
    );
    let more = request.bump.saturating_add(DEFAULT_BUMP);
    let mut fix = Fix::action(format!(
        "to lose everything since then: --bump-revision {more} --mark-compacted"
    ));
    if lost.len() * 2 < observed.members.len() {
        let replace = lost
            .iter()
            .map(|name| fix.quote(WorkflowRequest::ReplaceMember((*name).to_owned())));
        let replace = Vec::from_iter(replace).join(" and ");
        fix = fix.or_else(format!(
            "to keep it: let the other members run, then {replace}"
        ));
    } else if lost.len() < observed.members.len() {
        // The others have no quorum to replace anybody with.
        fix = fix.or_else(advice!("to keep it: {}", WorkflowRequest::recover()));
    }
    Err(Refusal::new(RefusalId::RestoredBefore, what, fix))
}

/// The member's ID, if it holds data of this cluster.
pub(super) fn id_in(member: &ObservedMember, cluster: ClusterId) -> Option<MemberId> {
    let data = member.data.as_ref()?;
    let (id, found) = data.identity?;
    (data.has_member && !data.is_log_blank && found == cluster).then_some(id)
}

/// True if this restore's data is in place.
pub(super) fn holds(member: &ObservedMember, ids: &RestoredIds) -> bool {
    let data = member.data.as_ref();
    data.is_some_and(|data| data.has_member && data.identity == Some((ids.member, ids.cluster)))
}

/// Ensures that a running cluster is replaced only on request, and only with revisions that it has
/// not handed out.
pub(super) fn check_running_cluster(
    request: &ClusterRestore,
    observed: &Restoring,
    ids: &[RestoredIds],
    revisions: Revisions,
    comparison: &Comparison<'_>,
) -> Result<(), Refusal> {
    let Revisions { snapshot, first } = revisions;
    let new = ids.first().map(|ids| ids.cluster);
    let others = || {
        let running = observed.running.iter();
        running.filter(|member| Some(member.cluster_id) != new)
    };
    let Some(newest) = others().map(|member| member.revision.0).max() else {
        return Ok(());
    };
    ensure_single_cluster(others())?;
    if first < newest.saturating_add(MARGIN) {
        // Twice the margin, because clients go on writing until the command is run again.
        let needed = newest
            .saturating_sub(snapshot)
            .max(0)
            .saturating_add(2 * MARGIN);
        let what = format!(
            "the restored cluster would begin with revision {first}, and revision {newest} has been \
             handed out: clients would silently miss changes"
        );
        let bump = u64::try_from(needed)
            .unwrap_or(DEFAULT_BUMP)
            .max(DEFAULT_BUMP);
        let fix = format!("--bump-revision {bump} --mark-compacted");
        return Err(Refusal::new(RefusalId::BumpTooSmall, what, fix));
    }
    let loss = comparison.loss_while_serving();
    // Writes through the v2 API do not raise the revision.
    let v2_keys = new.map_or_else(Vec::new, |new| observed.dropped_v2_keys(new));
    let serves_v2_keys = !v2_keys.is_empty() && others().any(|member| member.has_quorum);
    if request.replace_running || (loss.is_none() && !serves_v2_keys) {
        return Ok(());
    }
    let mut losses = Vec::from_iter(loss);
    // A snapshot that is saved beside the others would become the newest one.
    let mut fix = advice!(
        "keep what it has first: {}",
        SnapshotRequest::Save("before-restore/".into())
    );
    if serves_v2_keys {
        losses.push(format!("its {}", describe_v2_keys(&v2_keys)));
        fix = advice!(
            "{}, and a v2 client for the keys of that API, which no snapshot contains",
            fix
        );
    }
    let names: Vec<_> = others().map(|member| member.name.to_string()).collect();
    let mut what = format!(
        "the cluster is running: {} answer{}, at revision {newest}\n{} would be lost",
        names.join(", "),
        if names.len() == 1 { "s" } else { "" },
        losses.join(" and ")
    );
    if !request.is_recovery() {
        let source = comparison.describe_source();
        what += &format!("\nthe data would be {}", source.trim_end_matches('.'));
    }
    fix = advice!(
        "{}; then, to replace it, repeat this command with --replace-running",
        fix
    );
    if request.backup.is_newest {
        fix = advice!(
            "{}. The newest backup may have the mistake too: to choose an earlier moment, add \
                --before-delete PREFIX or --at TIME",
            fix
        );
    }
    Err(Refusal::new(RefusalId::ClusterLives, what, fix))
}

/// Refuses two clusters that both accept writes: one may be somebody else's, and its data would be
/// lost too. A member that lost its data and bootstrapped an empty cluster has nothing to lose.
fn ensure_single_cluster<'a>(
    running: impl Iterator<Item = &'a RunningMember>,
) -> Result<(), Refusal> {
    let mut clusters: BTreeMap<ClusterId, Vec<String>> = BTreeMap::new();
    for member in running.filter(|member| member.has_quorum && member.revision.0 > INITIAL_REVISION)
    {
        let names = clusters.entry(member.cluster_id).or_default();
        names.push(member.name.to_string());
    }
    if clusters.len() < 2 {
        return Ok(());
    }
    let lines: Vec<_> = clusters
        .iter()
        .map(|(cluster, names)| format!("{cluster}: {}", names.join(", ")))
        .collect();
    let what = format!(
        "the members of the cluster file belong to {} running clusters\n{}",
        clusters.len(),
        lines.join("\n")
    );
    let fix = "take those of the other cluster out of the cluster file; or, if all are to become one, stop \
               the etcd of those whose data is not wanted";
    Err(Refusal::new(RefusalId::TwoClusters, what, fix))
}

/// Requires a larger bump if the snapshot predates an earlier restore, which also bumped the
/// revision. No member may be left to report the revisions handed out since then.
pub(super) fn ensure_beyond_earlier_restores(
    observed: &Restoring,
    revisions: Revisions,
) -> Result<(), Refusal> {
    let Revisions { snapshot, first } = revisions;
    let marks = observed.members.iter().filter_map(|m| m.mark.as_ref());
    let later = marks.filter(|mark| mark.first_revision > snapshot);
    let Some(mark) = later.max_by_key(|mark| mark.first_revision) else {
        return Ok(());
    };
    let required = mark.first_revision.saturating_add_unsigned(DEFAULT_BUMP);
    if first >= required {
        return Ok(());
    }
    let what = format!(
        "the restored cluster would begin with revision {first}, and since {} revisions from {} on \
         have been handed out, by a cluster restored from another snapshot: clients would miss \
         changes silently",
        mark.proven_at, mark.first_revision
    );
    let fix = format!(
        "--bump-revision {} --mark-compacted",
        required.saturating_sub(snapshot)
    );
    Err(Refusal::new(RefusalId::BumpTooSmall, what, fix))
}

/// Returns the bump for an operator who has named none: the usual one, unless an earlier restore has
/// begun beyond this snapshot. A repeated run gets the bump of the first one.
pub fn bump_after_earlier_restores(observed: &Restoring) -> u64 {
    let marks = observed
        .members
        .iter()
        .filter_map(|member| member.mark.as_ref());
    let latest = marks.max_by_key(|mark| mark.first_revision);
    let Some((mark, snapshot)) = latest.zip(observed.snapshot.contents.as_ref().ok()) else {
        return DEFAULT_BUMP;
    };
    let ahead = mark
        .first_revision
        .saturating_sub(snapshot.summary.revision);
    let ahead = u64::try_from(ahead).unwrap_or(0);
    if mark.snapshot_sha256 == snapshot.sha256 {
        ahead.max(DEFAULT_BUMP)
    } else {
        ahead.saturating_add(DEFAULT_BUMP)
    }
}

/// The revisions that the checks compare.
#[derive(Clone, Copy, Debug)]
pub(super) struct Revisions {
    /// What the snapshot's server had reached.
    pub(super) snapshot: i64,
    /// What the restored cluster begins with.
    pub(super) first: i64,
}

/// Describes a host's free space for the new data beside the old.
pub(super) fn describe_free_space(member: &ObservedMember) -> Option<String> {
    let data = member.data.as_ref()?;
    Some(format!(
        "{} free on {}",
        bytes(data.data_dir.free_bytes),
        member.name
    ))
}

/// True if the member runs as a service rather than as a static pod.
pub(super) fn is_service(request: &ClusterRestore, name: &NodeName) -> bool {
    let member = request.spec.member(name);
    member.is_some_and(|member| !request.spec.is_static_pod(member))
}
