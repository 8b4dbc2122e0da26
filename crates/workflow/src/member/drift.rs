//! Where a member's files differ from the cluster file, or from its running process.
//!
//! Invariant: of a process only the names of flags are shown, because a value may be a secret.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use etcdha_host::files::FileError;
use etcdha_host::node::Node;
use etcdha_host::probe;
use etcdha_manifest::{EtcdService, EtcdSettings};
use etcdha_model::{ClusterSpec, MemberSpec};
use etcdha_pki::CertificateKind;
use jiff::{SignedDuration, Timestamp};

use crate::Cluster;
use crate::findings::{Finding, FindingId};
use crate::node::etcd_setup::EtcdSetup;
use crate::node::files::pair_in;

/// A process's age is known only in whole seconds, and takes a while to arrive.
const AGE_TOLERANCE: Duration = Duration::from_secs(3);

/// Returns the notes for `status`.
pub(crate) fn notes(spec: &Cluster, member: &MemberSpec) -> Result<Vec<Finding>, FileError> {
    let (node, name) = (spec.node(member), &member.name);
    let Some(setup) = EtcdSetup::read(spec, member, &node)? else {
        return Ok(Vec::new());
    };
    let mut notes = Vec::new();
    let differences = differences(spec, member, &setup).join("; ");
    if !differences.is_empty() {
        let message = format!("{name} differs from the cluster file: {differences}");
        notes.push(Finding::new(FindingId::SetupDiffers, message));
    }
    let unresolved = setup
        .service
        .as_ref()
        .map(EtcdService::unresolved)
        .unwrap_or_default();
    if !unresolved.is_empty() {
        let flags = unresolved.join(", --");
        let message =
            format!("the files of {name} do not determine --{flags}, so the cluster file counts");
        notes.push(Finding::new(FindingId::EtcdNotChecked, message));
    }
    if node.host.can_run()
        && let Some(what) = changed_since_start(&node, &setup)?
    {
        let message = format!("{name} has not restarted since a change of {what}");
        notes.push(Finding::new(FindingId::RestartPending, message));
    }
    Ok(notes)
}

fn differences(spec: &ClusterSpec, member: &MemberSpec, setup: &EtcdSetup) -> Vec<String> {
    let mut found = Vec::new();
    match (spec.is_static_pod(member), &setup.service) {
        (true, Some(_)) => found.push("it is a service, not a static pod".to_owned()),
        (false, None) => found.push("it is a static pod: set etcd.staticPod to true".to_owned()),
        _ => {}
    }
    for (flag, declared) in [
        ("name", member.etcd_name().to_owned()),
        ("advertise-client-urls", spec.client_url(member).to_string()),
        (
            "initial-advertise-peer-urls",
            spec.peer_url(member).to_string(),
        ),
    ] {
        let value = setup.settings.get(flag);
        let value = value.filter(|list| list.split(',').all(|it| it.trim() != declared));
        found.extend(value.map(|value| format!("--{flag} is {value}, not {declared}")));
    }
    let cert = |kind| pair_in(&spec.pki.host_dir, spec, member, kind).cert;
    for (flag, declared) in [
        ("data-dir", spec.etcd.data_dir.clone()),
        ("cert-file", cert(CertificateKind::Server)),
        ("peer-cert-file", cert(CertificateKind::Peer)),
    ] {
        let path = setup
            .file(flag)
            .filter(|it| *it != declared)
            .map(Path::display);
        found.extend(path.map(|path| format!("--{flag} is {path}, not {}", declared.display())));
    }
    let extra = spec
        .etcd
        .extra_args
        .iter()
        .filter(|_| !setup.settings.is_empty());
    let lacking = extra.filter(|it| !setup.settings.contains_key(&it.name));
    found.extend(lacking.map(|it| format!("it lacks --{}", it.name)));
    found
}

/// Names what has changed in the files since the process started.
pub(crate) fn changed_since_start(
    node: &Node,
    setup: &EtcdSetup,
) -> Result<Option<String>, FileError> {
    let Some((process, started)) = setup.process(node)? else {
        return Ok(None);
    };
    let Some(config) = setup.service.as_ref().and_then(EtcdService::config_path) else {
        let unresolved = match &setup.service {
            Some(service) => service.unresolved(),
            // A pod's image, the kubelet and a shell add values that its manifest does not show.
            None => {
                let is_hidden = |flag: &&String| {
                    setup
                        .settings
                        .get(*flag)
                        .is_none_or(|it| it.contains(['$', '`']))
                };
                started.keys().filter(is_hidden).cloned().collect()
            }
        };
        let flags = changed_flags(&setup.settings, &started, &unresolved);
        return Ok((!flags.is_empty()).then(|| format!("--{}", flags.join(", --"))));
    };
    let now = Timestamp::now();
    let ahead = SignedDuration::from_millis(probe::clock(&node.host)?.ahead);
    let written = node
        .modified(&config)?
        .and_then(|it| Timestamp::try_from(it).ok());
    let is_newer = written
        .zip(process.age_seconds)
        .is_some_and(|(written, age)| {
            now.duration_since(written)
                .saturating_add(ahead)
                .unsigned_abs()
                + AGE_TOLERANCE
                < Duration::from_secs(age)
        });
    Ok(is_newer.then(|| config.display().to_string()))
}

fn changed_flags<'a>(
    files: &'a EtcdSettings,
    started: &'a EtcdSettings,
    unresolved: &[String],
) -> Vec<&'a str> {
    let flags: BTreeSet<_> = files.keys().chain(started.keys()).collect();
    // A member with data ignores the flags for its first start.
    let changed = flags.into_iter().filter(|flag| {
        !flag.starts_with("initial-cluster")
            && !unresolved.contains(flag)
            && files.get(*flag) != started.get(*flag)
    });
    changed.map(String::as_str).collect()
}
