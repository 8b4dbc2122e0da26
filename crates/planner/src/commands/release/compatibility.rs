//! What a member's settings and files need so that another release starts with them and serves.

use etcdha_inventory::tls_files::{FlawedFile, TlsFlaw, flags_in_use};
use etcdha_inventory::{EtcdSetup, Inventory};
use etcdha_manifest::etcd_edit::FlagChanges;
use etcdha_manifest::etcd_release::{ReleaseChange, changes_for_release};
use etcdha_model::{EtcdVersion, NodeName, Refusal, RefusalId, advice};

use crate::guards::known::{require_host, require_present};
use crate::request::{Query, Request};
use crate::rolling::RollingCluster;

/// Returns the edits of a member's flags, variables or configuration file for the release `to`.
/// `from` is the release that it runs.
///
/// # Errors
/// `flag-unsupported`.
pub(super) fn flag_changes(
    name: &NodeName,
    setup: &EtcdSetup,
    from: Option<&EtcdVersion>,
    to: &EtcdVersion,
) -> Result<FlagChanges, Refusal> {
    let change = ReleaseChange { from, to };
    changes_for_release(&setup.settings, setup.service.as_ref(), change).map_err(|why| {
        Refusal::new(
            RefusalId::FlagUnsupported,
            format!("{name}: {why}"),
            advice!(
                "correct it or switch it off, in etcd.extraArgs or in the members' files; then: \
                 {}",
                Request::APPLY_SETTINGS
            ),
        )
    })
}

/// Refuses a certificate or a revocation list with which the release `to` would exit, or reject
/// clients or peers.
///
/// # Errors
/// `tls-file-unsupported`, `fact-unknown`.
pub(super) fn check_tls_files(
    inventory: &Inventory,
    cluster: &RollingCluster,
    to: &EtcdVersion,
) -> Result<(), Refusal> {
    for member in &cluster.members {
        let name = &member.spec.name;
        let running = member.listed.release();
        if running.as_ref() == Some(to) || flags_in_use(&member.host()?.setup).is_empty() {
            continue;
        }
        let change = ReleaseChange {
            from: running.as_ref(),
            to,
        };
        let subject = format!("the form of the certificates and revocation lists of {name}");
        let files = require_present(&require_host(inventory, name)?.flawed_tls_files, subject)?;
        if let Some(file) = files.iter().find(|file| is_rejected(file.flaw, change)) {
            return Err(refusal(name, file, to));
        }
    }
    Ok(())
}

fn is_rejected(flaw: TlsFlaw, change: ReleaseChange<'_>) -> bool {
    // Go's libraries judge certificates, so a rule arrives with the first patch releases of 3.4 and
    // 3.5 whose `go.mod` names that Go. A member that runs on a later one has another build.
    let arrives_with = |patch_of_3_4, patch_of_3_5| {
        let has_rule = |release: &EtcdVersion| match release.minor() {
            (3, 4) => release.patch() >= patch_of_3_4,
            _ => release.at_least(3, 5, patch_of_3_5),
        };
        has_rule(change.to) && change.from.is_some_and(|from| !has_rule(from))
    };
    match flaw {
        TlsFlaw::RevocationList(flaw) => flaw.affects(change.to),
        // Go 1.23 does not parse it, so `NewCertPool` and `NewCert` fail (etcd's
        // `client/pkg/tlsutil/tlsutil.go`, v3.6.14). Debian's builds of 3.5 still accept it.
        TlsFlaw::NegativeSerial => change.to.at_least(3, 6, 0) || arrives_with(36, 19),
        // Go 1.18 has stopped verifying it.
        TlsFlaw::Sha1Signature => arrives_with(25, 8),
    }
}

fn refusal(name: &NodeName, file: &FlawedFile, to: &EtcdVersion) -> Refusal {
    let path = file.path.display().to_string();
    let replace = || {
        advice!(
            "replace the certificate; {} says how",
            Query::CheckCertificates
        )
    };
    let (found, effect, fix) = match file.flaw {
        TlsFlaw::RevocationList(flaw) => (
            flaw.to_string(),
            "rejects every certificate",
            format!(
                "{}; do that for every member, which needs no restart",
                flaw.fix(&path)
            )
            .into(),
        ),
        TlsFlaw::NegativeSerial => (
            "has a negative serial number".to_owned(),
            "exits",
            replace(),
        ),
        TlsFlaw::Sha1Signature => (
            "is signed with SHA-1".to_owned(),
            "rejects that member",
            replace(),
        ),
    };
    Refusal::new(
        RefusalId::TlsFileUnsupported,
        format!(
            "{path} on {name} (--{}) {found}, so etcd {to} {effect}",
            file.flag
        ),
        fix,
    )
}

#[cfg(test)]
mod tests {
    use etcdha_examples::{POD, inventory, name, spec_of, view};
    use etcdha_inventory::Fact;
    use etcdha_pki::inspect::CrlFlaw;

    use super::*;
    use crate::{Options, ReleaseRequest, Request};

    /// Returns the refusal, if any, for three members with this flag, of which m2 has these files.
    fn refused(flag: &str, files: Fact<Vec<FlawedFile>>, from: &str, to: &str) -> Option<Refusal> {
        let mut view = view(&[1, 2, 3].map(|id| (id, true)));
        for member in &mut view.members {
            member.status.as_mut().unwrap().version = from.to_owned();
        }
        let mut inventory = inventory(&spec_of(3), view, &format!("{POD}    - {flag}\n"));
        inventory.host_mut(&name(2)).unwrap().flawed_tls_files = files;
        let to: EtcdVersion = to.parse().unwrap();
        let request = Request::ChangeRelease(ReleaseRequest {
            is_downgrade: to < from.parse().unwrap(),
            to,
            image: None,
            binary: None,
        });
        crate::commands::plan(&request, &Options::default(), &inventory).err()
    }

    #[test]
    fn a_file_is_refused_only_on_the_way_to_a_release_that_rejects_it() {
        let list = TlsFlaw::RevocationList;
        for (flaw, from, to, is_refused) in [
            (list(CrlFlaw::Pem), "3.5.30", "3.6.14", true),
            (list(CrlFlaw::Version1), "3.5.30", "3.6.14", true),
            (list(CrlFlaw::Pem), "3.5.16", "3.5.30", false),
            (list(CrlFlaw::TrailingBytes), "3.6.14", "3.5.30", true),
            (list(CrlFlaw::TrailingBytes), "3.6.14", "3.7.1", false),
            (TlsFlaw::NegativeSerial, "3.5.30", "3.6.14", true),
            (TlsFlaw::NegativeSerial, "3.5.16", "3.5.19", true),
            (TlsFlaw::NegativeSerial, "3.5.19", "3.5.30", false),
            (TlsFlaw::Sha1Signature, "3.4.23", "3.5.16", true),
            (TlsFlaw::Sha1Signature, "3.5.16", "3.5.30", false),
        ] {
            let file = FlawedFile {
                flag: "peer-crl-file".to_owned(),
                path: "/pki/file".into(),
                flaw,
            };
            let found = refused("--cert-file=/c", Fact::Known(vec![file]), from, to);
            assert_eq!(found.is_some(), is_refused, "{flaw:?} to {to}: {found:?}");
            if let Some(refusal) = found {
                assert_eq!(refusal.id, RefusalId::TlsFileUnsupported);
                assert!(refusal.what.starts_with("/pki/file on m2"), "{refusal:?}");
            }
        }
    }

    #[test]
    fn files_that_can_not_be_read_are_not_taken_for_good_ones() {
        let files = Fact::Unreadable("permission denied".to_owned());
        let found = refused("--cert-file=/c", files, "3.5.30", "3.6.14").unwrap();
        assert_eq!(found.id, RefusalId::FactUnknown);
    }

    #[test]
    fn a_value_that_the_release_rejects_is_refused() {
        let flag = "--auth-token=jwt,sign-method=EdDSA";
        let found = refused(flag, Fact::Absent, "3.6.14", "3.5.30").unwrap();
        assert_eq!(found.id, RefusalId::FlagUnsupported, "{found:?}");
    }
}
