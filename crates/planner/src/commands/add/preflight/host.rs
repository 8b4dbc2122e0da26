//! Checks that a joining host can run its member, and has nothing that is in the way.

use etcdha_inventory::PairState;
use etcdha_inventory::joining::{CaFileState, JoiningHost, PortState};
use etcdha_manifest::is_unit_of;
use etcdha_model::etcd::MemberView;
use etcdha_model::host::DataDirState;
use etcdha_model::{Fix, MemberSpec, Refusal, RefusalId, advice, bytes, shell_word};
use etcdha_pki::CertificateKind;

use super::find;
use crate::Planning;
use crate::commands::add::facts::Facts;
use crate::request::{AddRequest, Request};

/// A joining member needs space for the database, for a snapshot of it while that is received, and
/// for the write-ahead log (several segments of 64 MB).
const DISK_FACTOR: u64 = 2;

/// Space for the write-ahead log, in bytes.
const WAL_SPACE: u64 = 512 * 1024 * 1024;

pub(super) fn check_host(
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
        Fix::action("etcd would start with that data instead of joining: move it away first");
    // An etcd that still runs there would fill the directory again.
    if target.manifest.is_some() && listed.is_none() {
        let stop = match target.service {
            Some(_) => "stop and disable its etcd service",
            None => "move etcd.yaml out of the manifest directory",
        };
        let name = &target.name;
        fix = advice!(
            "if {name} is a former member: {}. Otherwise {stop}; when etcd has stopped, move the \
             data away",
            Request::clean(name)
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
            advice!(
                "if {name} is a former member: {}. Otherwise move it away",
                Request::clean(name)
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
            "download etcd {} from https://github.com/etcd-io/etcd/releases, unpack it, and add \
             --install-etcd DIRECTORY/etcd; or install it there yourself, or set etcd.service.binary",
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
            "the CA file on {} is not the CA this cluster trusts",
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
