//! Refuses certificates and hosts with which no renewal can be planned.

use etcdha_inventory::certificate_files::{BACKDATE, CertificateFile, CertificateUse};
use etcdha_model::request::{CertificateRequest, Query};
use etcdha_model::{NodeName, Refusal, RefusalId, advice};
use jiff::{SignedDuration, Timestamp};

/// # Errors
/// A clock is wrong, a file is damaged, or nothing can be restarted on a host.
pub fn ensure_usable(found: &CertificateUse) -> Result<(), Refusal> {
    for (name, ahead) in &found.clocks {
        ensure_clock(name, *ahead)?;
    }
    let mut files = found.stored.files.iter();
    files.try_for_each(|file| ensure_readable(file, found.now))
}

fn ensure_clock(name: &NodeName, ahead: Option<SignedDuration>) -> Result<(), Refusal> {
    let Some(ahead) = ahead else {
        return Err(Refusal::new(
            RefusalId::HostFilesOnly,
            format!("only the files of {name} are in reach, so nothing can be restarted there"),
            "give it ssh: in the cluster file",
        ));
    };
    if ahead.abs() < BACKDATE {
        return Ok(());
    }
    let what = format!(
        "the clocks of {name} and of this machine differ by {:#}, which makes valid \
         certificates look invalid",
        ahead.abs()
    );
    let fix = advice!(
        "correct the wrong clock, then: {}",
        Query::CheckCertificates
    );
    Err(Refusal::new(RefusalId::ClockSkew, what, fix))
}

fn ensure_readable(file: &CertificateFile, now: Timestamp) -> Result<(), Refusal> {
    let path = file.shown.display();
    if let Some(why) = &file.damage {
        let fix = advice!(
            "restore it, or reissue it: {} for etcd's, kubeadm for the others",
            CertificateRequest::RENEW
        );
        return Err(Refusal::new(
            RefusalId::CertificateUnreadable,
            format!("{path}: {why}"),
            fix,
        ));
    }
    match file
        .certificates()
        .find(|certificate| certificate.not_before > now + BACKDATE)
    {
        Some(early) => {
            let what = format!(
                "{path} is valid from {}, and the clocks say {now:.0}",
                early.not_before
            );
            Err(Refusal::new(
                RefusalId::ClockSkew,
                what,
                "correct the clocks; if they are right, reissue that certificate",
            ))
        }
        None => Ok(()),
    }
}
