//! Finds where a running member's files differ from the cluster file, or from its process.

use std::path::Path;

use etcdha_inventory::{EtcdSetup, HostFacts, Inventory};
use etcdha_model::{ClusterSpec, MemberSpec};
use etcdha_pki::{CertificateKind, file_in, leaf_paths_of};

use crate::findings::{Finding, FindingId};

pub(super) fn notes(inventory: &Inventory, spec: &ClusterSpec) -> Vec<Finding> {
    let mut notes = Vec::new();
    for member in spec.etcd_members() {
        let host = inventory.host(&member.name);
        let answering = host.filter(|host| host.next_start.known().is_some());
        notes.extend(
            answering
                .into_iter()
                .flat_map(|host| of_member(spec, member, host)),
        );
    }
    notes
}

fn of_member(spec: &ClusterSpec, member: &MemberSpec, host: &HostFacts) -> Vec<Finding> {
    let name = &member.name;
    if let Some(why) = host.setup.failure() {
        let message = format!("{name} was not compared with the cluster file: {why}");
        return vec![Finding::new(FindingId::EtcdNotChecked, message)];
    }
    let Some(setup) = host.setup.known() else {
        return Vec::new();
    };
    let mut notes = Vec::new();
    let differences = differences(spec, member, setup).join("; ");
    if !differences.is_empty() {
        let message = format!("{name} differs from the cluster file: {differences}");
        notes.push(Finding::new(FindingId::SetupDiffers, message));
    }
    if !setup.unresolved.is_empty() {
        let flags = setup.unresolved.join(", --");
        let message =
            format!("the files of {name} do not determine --{flags}, so the cluster file counts");
        notes.push(Finding::new(FindingId::EtcdNotChecked, message));
    }
    if let Some(what) = host
        .process
        .known()
        .and_then(|process| process.changed.as_ref())
    {
        let message = format!("{name} has not restarted since a change of {what}");
        notes.push(Finding::new(FindingId::RestartPending, message));
    }
    notes
}

fn differences(spec: &ClusterSpec, member: &MemberSpec, setup: &EtcdSetup) -> Vec<String> {
    let mut found = Vec::new();
    match (spec.is_static_pod(member), &setup.unit) {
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
        let value = value.filter(|list| list.split(',').all(|url| url.trim() != declared));
        found.extend(value.map(|value| format!("--{flag} is {value}, not {declared}")));
    }
    let cert = |kind| {
        let relative = leaf_paths_of(spec, member, kind).cert;
        file_in(&spec.pki.host_dir, &spec.pki, &relative)
    };
    for (flag, declared) in [
        ("data-dir", spec.data_dir(&member.name).to_owned()),
        ("cert-file", cert(CertificateKind::Server)),
        ("peer-cert-file", cert(CertificateKind::Peer)),
    ] {
        let path = setup
            .file(flag)
            .filter(|path| *path != declared)
            .map(Path::display);
        found.extend(path.map(|path| format!("--{flag} is {path}, not {}", declared.display())));
    }
    let extra = spec
        .etcd
        .extra_args
        .iter()
        .filter(|_| !setup.settings.is_empty());
    let lacking = extra.filter(|argument| !setup.settings.contains_key(&argument.name));
    found.extend(lacking.map(|argument| format!("it lacks --{}", argument.name)));
    // A new service inherits the flags of a running one, but a new pod does not.
    if setup.unit.is_none() {
        let undeclared = setup.undeclared_shared_flags(spec).into_iter();
        found.extend(undeclared.map(|flag| format!("it has --{flag}, which etcd.extraArgs lacks")));
    }
    found
}
