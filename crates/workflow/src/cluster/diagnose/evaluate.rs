//! Names the one cause that has to be corrected first. Pure.

use etcdha_model::{MemberSpec, bytes, shell_word};

use super::observe::{CertificateFault, Facts};

/// etcd allocates its log in segments of this size.
const SEGMENT_BYTES: u64 = 64_000_000;

/// With less skew, a certificate that has expired here has expired there, too.
const MAX_SKEW_SECONDS: i64 = 300;

/// Parts of the messages with which etcd rejects its own data.
const DAMAGE: [&str; 9] = [
    "walpb:",
    "wal:",
    "snap:",
    "invalid database",
    "checksum error",
    "freepages",
    "database snapshot file",
    "out of range",
    "already been bootstrapped",
];

/// The cause for a member that runs and does not answer, if its host shows nothing wrong.
pub(super) const RUNS_IN_SILENCE: &str =
    "etcd runs, so it waits for the other members or is cut off";

/// What helps.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Remedy {
    Run(String),
    /// The member needs new data.
    Rebuild,
    Unknown,
}

pub(super) fn evaluate(member: &MemberSpec, facts: &Facts) -> Option<(String, Remedy)> {
    let (name, data_dir) = (&member.name, facts.data_dir.display());
    let is_down = facts.runs == Some(false);
    let start = facts
        .unit
        .as_deref()
        .or(facts.is_stopped.then_some("kubelet"));
    let start =
        start.map(|unit| format!("on {name}: systemctl start --no-block {}", shell_word(unit)));
    let then_start = |fix: String| match start.as_ref().filter(|_| is_down && facts.is_stopped) {
        Some(start) => Remedy::Run(format!("{fix}, then {start}")),
        None => Remedy::Run(fix),
    };
    if facts.free_bytes < SEGMENT_BYTES && facts.runs != Some(true) {
        let cause = format!(
            "the disk of {data_dir} is full ({} free)",
            bytes(facts.free_bytes)
        );
        return Some((cause, then_start(format!("free up space on {name}"))));
    }
    if !facts.has_data {
        return Some((
            format!("{data_dir} holds no member's data"),
            Remedy::Rebuild,
        ));
    }
    if !facts.is_set_up {
        return Some((
            "it has data, but no manifest or unit starts etcd".to_owned(),
            Remedy::Unknown,
        ));
    }
    if let Some(address) = facts.lost_address {
        let flag = if address == member.address {
            " --address NEW_ADDRESS"
        } else {
            ""
        };
        let cause = format!("the host no longer has {address}");
        return Some((
            cause,
            Remedy::Run(format!("etcdha member update {name}{flag}")),
        ));
    }
    if let Some((cause, fix)) = certificate(member, facts) {
        return Some((cause, fix.map_or(Remedy::Unknown, then_start)));
    }
    match (&facts.failure, facts.runs) {
        (_, Some(true)) => Some((RUNS_IN_SILENCE.to_owned(), Remedy::Unknown)),
        (Some(failure), _) => {
            let remedy = if DAMAGE.iter().any(|it| failure.contains(it)) {
                Remedy::Rebuild
            } else {
                then_start(format!("correct that on {name}"))
            };
            Some((format!("etcd has exited with: {failure}"), remedy))
        }
        (None, _) if facts.is_stopped => {
            let cause = format!(
                "{} is stopped",
                facts.unit.as_deref().unwrap_or("the kubelet")
            );
            Some((cause, Remedy::Run(start?)))
        }
        (None, _) => is_down.then(|| {
            (
                "etcd does not run, and has logged no reason".to_owned(),
                Remedy::Unknown,
            )
        }),
    }
}

fn certificate(member: &MemberSpec, facts: &Facts) -> Option<(String, Option<String>)> {
    let (path, fault) = facts.certificate.as_ref()?;
    let (name, path) = (&member.name, path.display());
    let renew = Some(format!("etcdha certs renew {name}"));
    Some(match fault {
        CertificateFault::Missing => (
            format!("{path} does not exist"),
            Some(format!("etcdha certs gen {name} --hosts --replace")),
        ),
        CertificateFault::Unreadable => (format!("{path} holds no certificate"), renew),
        CertificateFault::Lacks(host) => (format!("{path} is not valid for {host}"), renew),
        _ if facts.clock_ahead.abs() > MAX_SKEW_SECONDS => (
            format!(
                "{path} is not valid now, and the clocks differ by {} s",
                facts.clock_ahead.abs()
            ),
            Some(format!("correct the clock of this machine or of {name}")),
        ),
        CertificateFault::Expired(at) => (format!("{path} expired at {at}"), renew),
        CertificateFault::NotYetValid(at) => (format!("{path} is not valid before {at}"), renew),
        CertificateFault::CaExpired(at) => (format!("the CA {path} expired at {at}"), None),
    })
}

#[cfg(test)]
mod tests {
    use jiff::Timestamp;

    use super::*;
    use crate::member::remove::tests::spec_of;

    fn remedy(change: impl FnOnce(&mut Facts)) -> Remedy {
        let mut facts = Facts {
            is_set_up: true,
            has_data: true,
            free_bytes: u64::MAX,
            runs: Some(false),
            ..Facts::default()
        };
        change(&mut facts);
        evaluate(&spec_of(3).members[0], &facts).unwrap().1
    }

    #[test]
    fn data_is_given_up_only_if_nothing_else_explains_the_failure() {
        let damage = || Some("walpb: crc mismatch".to_owned());
        assert_eq!(remedy(|it| it.failure = damage()), Remedy::Rebuild);
        assert_eq!(
            remedy(|it| (it.failure, it.runs) = (damage(), Some(true))),
            Remedy::Unknown
        );
        assert_eq!(
            remedy(|it| (it.failure, it.free_bytes) = (damage(), 0)),
            Remedy::Run("free up space on m1".into())
        );
        assert_eq!(
            remedy(|it| it.failure = Some("bind: address already in use".into())),
            Remedy::Run("correct that on m1".into())
        );
    }

    #[test]
    fn a_wrong_clock_or_an_expired_ca_is_no_reason_to_renew() {
        let with = |fault: fn(Timestamp) -> CertificateFault, ahead| {
            remedy(|it| {
                it.certificate = Some(("/a.crt".into(), fault(Timestamp::UNIX_EPOCH)));
                it.clock_ahead = ahead;
            })
        };
        assert_eq!(
            with(CertificateFault::Expired, 2),
            Remedy::Run("etcdha certs renew m1".into())
        );
        assert_eq!(
            with(CertificateFault::Expired, -86_400),
            Remedy::Run("correct the clock of this machine or of m1".into())
        );
        assert_eq!(with(CertificateFault::CaExpired, 0), Remedy::Unknown);
    }
}
