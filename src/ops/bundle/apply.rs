//! What of a bundle is not on this machine yet, as a plan.

use std::path::Path;

use jiff::Timestamp;

use crate::node::LocalNode;
use crate::ops::host_certificates::{PairState, Standard, judge};
use crate::ops::node_files::{ca_in, kinds_for, local_node, pair_in};
use crate::ops::{Refusal, host_identity};
use crate::pki::inspect;
use crate::plan::{
    Action, FileExpectation, Order, PlaceCertificates, Plan, ReadyPair, Step, WriteFile,
};
use crate::sys::pairs::SecretBytes;

use super::open::{Opened, public_places};
use super::{BundlingError, trusted};

/// Plans it. Without `replace`, valid certificates are kept, and any other file that differs is refused.
///
/// # Errors
/// [`BundlingError`].
pub fn plan(opened: &Opened, replace: bool) -> Result<Plan, BundlingError> {
    let Opened {
        bundle,
        spec,
        member,
        ..
    } = opened;
    // By the address: a host's name may be the same in another cluster.
    if !host_identity::on_this_machine(spec).contains(&member.name) {
        let what = format!(
            "this is the bundle of {} in cluster {}, and this machine does not have its address {}",
            member.name, spec.name, member.address
        );
        return Err(Refusal::new(
            "bundle-of-another",
            what,
            format!("apply it on {}", member.name),
        )
        .into());
    }
    host_identity::demand(spec, [member])?;
    let node = local_node(member);
    let mut notes = Vec::new();
    let certificates = certificates(opened, &node, replace, &mut notes)?;
    let mut actions = Vec::new();
    for file in public_places().iter().filter_map(|path| bundle.file(path)) {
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
            contents: String::from_utf8_lossy(&file.contents).into_owned(),
            expect: expectation(found.as_deref()),
            starts: None,
        }));
    }
    // After the cluster file, by which `undo` finds out whether the member votes.
    actions.extend(certificates);
    let step = |action| Step {
        on: member.name.to_string(),
        action,
        voters: None,
    };
    Ok(Plan {
        command: "bundle apply".into(),
        hosts_at_once: false,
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
    })
}

fn certificates(
    opened: &Opened,
    node: &LocalNode,
    replace: bool,
    notes: &mut Vec<String>,
) -> Result<Option<Action>, BundlingError> {
    let Opened {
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
    if found.as_ref().is_some_and(|held| {
        !trusted
            .iter()
            .all(|ca| held.iter().any(|it| it.der == ca.der))
    }) {
        let what = format!("{} is another CA than the bundle's", ca.path.display());
        let fix = "issue the certificates with this cluster's CA (pki.ca); if that file is only left over, move it away";
        return Err(Refusal::new("bundle-of-another", what, fix).into());
    }
    let mut place = PlaceCertificates {
        ca: found.is_none().then(|| {
            (
                ca.path.clone(),
                String::from_utf8_lossy(&ca.contents).into_owned(),
            )
        }),
        pairs: Vec::new(),
    };
    let standard = Standard {
        spec,
        trusted,
        now: Timestamp::now(),
        warn_days: 0,
    };
    for kind in kinds_for(member) {
        let paths = pair_in(&spec.pki.host_dir, spec, member, kind);
        let (Some(cert), Some(key)) = (bundle.file(&paths.cert), bundle.file(&paths.key)) else {
            continue;
        };
        let found = node.read(&paths.cert)?;
        match judge(standard, node, member, kind, &paths)? {
            PairState::Valid if found.as_ref() == Some(&cert.contents) => {}
            PairState::Valid if !replace => notes.push(format!(
                "The {kind} certificate here is valid, and is kept without --replace."
            )),
            PairState::Invalid(why) if !replace => {
                return Err(
                    exists(&paths.cert, &format!("is not valid: {}", why.join("; "))).into(),
                );
            }
            _ => place.pairs.push(ReadyPair {
                cert_path: paths.cert,
                key_path: paths.key,
                expect: expectation(found.as_deref()),
                contents: Order::new((cert.contents.to_vec(), SecretBytes(key.contents.clone()))),
            }),
        }
    }
    Ok((place.ca.is_some() || !place.pairs.is_empty()).then_some(Action::PlaceCertificates(place)))
}

fn expectation(found: Option<&[u8]>) -> FileExpectation {
    found.map_or(FileExpectation::Absent, FileExpectation::of)
}

fn exists(path: &Path, how: &str) -> Refusal {
    let what = format!("{} exists and {how}", path.display());
    Refusal::new(
        "file-exists",
        what,
        "--replace writes the bundle's, and keeps a copy",
    )
}
