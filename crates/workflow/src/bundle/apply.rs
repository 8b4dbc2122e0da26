//! Plans the installation of the bundle's files that are not on this machine yet.

use std::path::Path;

use etcdha_host::node::Node;
use etcdha_inventory::PairState;
use etcdha_model::request::SetupRequest;
use etcdha_model::{NodeName, RefusalId, SecretBytes, advice};
use etcdha_pki::{inspect, kinds_of};
use etcdha_planner::member_files::{ca_in, chown_unreadable_files, pair_in};
use etcdha_steps::{
    Action, FileExpectation, PlaceCertificates, Plan, ReadyPair, Step, Transient, WriteFile,
};
use jiff::Timestamp;

use super::open::{OpenedBundle, public_paths};
use super::{BundlingError, trusted};
use crate::Refusal;
use crate::certs::names_in_use::NamesInUse;
use crate::certs::on_host::{PairCriteria, check_pair};
use crate::certs::paths::service_access;
use crate::hosts::identity;

/// Plans the installation. Without `replace`, valid certificates are kept, and any other file that
/// differs is refused.
pub fn plan(opened: &OpenedBundle, replace: bool) -> Result<Plan, BundlingError> {
    let OpenedBundle {
        bundle,
        spec,
        member,
        ..
    } = opened;
    // Match by address: a host in another cluster may have the same name.
    if !identity::on_this_machine(spec).contains(&member.name) {
        let what = format!(
            "this is the bundle of {} in cluster {}, and this machine does not have its address {}",
            member.name, spec.name, member.address
        );
        return Err(Refusal::new(
            RefusalId::BundleOfAnother,
            what,
            format!("apply it on {}", member.name),
        )
        .into());
    }
    identity::ensure(spec, [member])?;
    let node = spec.node(member);
    let mut notes = Vec::new();
    let certificates = certificates(opened, &node, replace, &mut notes)?;
    let mut actions = Vec::new();
    for file in public_paths().iter().filter_map(|path| bundle.file(path)) {
        let found = node.read(&file.path)?;
        match &found {
            Some(found) if *found == *file.contents => continue,
            Some(_) if !replace => return Err(exists(&file.path, "has other contents").into()),
            _ => {}
        }
        actions.push(Action::WriteFile(WriteFile {
            what: file.path.display().to_string(),
            path: file.path.clone(),
            mode: file.mode,
            contents: file.contents.to_vec().into(),
            expect: expectation(found.as_deref()),
            starts: None,
        }));
    }
    // Certificates come after the cluster file, which `undo` needs to check whether the member
    // votes.
    let written = certificates
        .as_ref()
        .map(Action::written)
        .unwrap_or_default();
    let access = service_access(spec, member)?;
    let owners = access.and_then(|access| chown_unreadable_files(spec, &access, &written));
    actions.extend(certificates.into_iter().chain(owners));
    let step = |action| Step::new(&member.name, action);
    Ok(Plan {
        command: "bundle apply".into(),
        headline: format!(
            "install the files of {} in cluster {}",
            member.name, spec.name
        ),
        steps: actions.into_iter().map(step).collect(),
        checked: vec![
            "digests".into(),
            "certificates".into(),
            format!("this is {}", member.name),
        ],
        notes,
        ..Plan::default()
    })
}

fn certificates(
    opened: &OpenedBundle,
    node: &Node,
    replace: bool,
    notes: &mut Vec<String>,
) -> Result<Option<Action>, BundlingError> {
    let OpenedBundle {
        bundle,
        spec,
        member,
        ..
    } = opened;
    let Some(ca) = bundle.file(&ca_in(&spec.pki.host_dir, spec)) else {
        return Ok(None);
    };
    let trusted = &trusted(bundle, spec);
    let found = node
        .read(&ca.path)?
        .map(|found| inspect::certificates(&found).unwrap_or_default());
    if found
        .as_ref()
        .is_some_and(|held| !trusted.iter().all(|ca| ca.is_covered_by(held)))
    {
        let what = format!(
            "{} is another CA, not the bundle's, or predates its renewal",
            ca.path.display()
        );
        let fix = "issue the certificates with this cluster's CA (pki.ca); if that file is only left over, move it away";
        return Err(Refusal::new(RefusalId::BundleOfAnother, what, fix).into());
    }
    let mut install = PlaceCertificates {
        ca: found.is_none().then(|| {
            (
                ca.path.clone(),
                String::from_utf8_lossy(&ca.contents).into_owned(),
            )
        }),
        pairs: Vec::new(),
    };
    let criteria = PairCriteria {
        spec,
        trusted,
        now: Timestamp::now(),
        warn_days: 0,
    };
    let in_use = NamesInUse::read(spec, node)?;
    for kind in kinds_of(spec, member) {
        let paths = pair_in(&spec.pki.host_dir, spec, member, kind);
        let (Some(cert), Some(key)) = (bundle.file(&paths.cert), bundle.file(&paths.key)) else {
            continue;
        };
        let found = node.read(&paths.cert)?;
        let state = check_pair(criteria, node, member, kind, &paths)?;
        if kind.is_dialled() && (replace || state != PairState::Valid) {
            let old = found.as_deref().unwrap_or_default();
            ensure_names_stay(&in_use, &member.name, old, &cert.contents)?;
        }
        match state {
            PairState::Valid if found.as_ref() == Some(&cert.contents) => {}
            PairState::Valid if !replace => notes.push(format!(
                "The {kind} certificate here is valid, and is kept without --force."
            )),
            PairState::Invalid(why) if !replace => {
                return Err(
                    exists(&paths.cert, &format!("is not valid: {}", why.join("; "))).into(),
                );
            }
            _ => install.pairs.push(ReadyPair {
                cert_path: paths.cert,
                key_path: paths.key,
                expect: expectation(found.as_deref()),
                contents: Transient::new((
                    cert.contents.to_vec(),
                    SecretBytes(key.contents.clone()),
                )),
            }),
        }
    }
    Ok((install.ca.is_some() || !install.pairs.is_empty())
        .then_some(Action::PlaceCertificates(install)))
}

/// Refuses a new certificate that lacks a name that the current one has and the host uses.
fn ensure_names_stay(
    in_use: &NamesInUse,
    node: &NodeName,
    old: &[u8],
    new: &[u8],
) -> Result<(), Refusal> {
    let [mut lost, kept] = [old, new].map(|bytes| {
        let certificate = inspect::first_certificate(bytes);
        certificate
            .map(|it| in_use.covered_by(&it))
            .unwrap_or_default()
    });
    lost.retain(|name| !kept.contains(name));
    if lost.is_empty() {
        return Ok(());
    }
    let what = format!(
        "{node} uses {}, which the bundle's certificate lacks",
        lost.join(", ")
    );
    let fix = advice!(
        "correct the address or extraNames of {node} in the cluster file, then: {}; {}",
        SetupRequest::RenewForBundle(node.clone()),
        SetupRequest::CreateBundle(Some(node.clone()))
    );
    Err(Refusal::new(RefusalId::NameDropped, what, fix))
}

fn expectation(found: Option<&[u8]>) -> FileExpectation {
    found.map_or(FileExpectation::Absent, FileExpectation::of)
}

fn exists(path: &Path, how: &str) -> Refusal {
    let what = format!("{} exists and {how}", path.display());
    Refusal::new(
        RefusalId::FileExists,
        what,
        "--force writes the bundle's, and keeps a copy",
    )
}
