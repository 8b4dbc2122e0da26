//! Judges the follower of a continuous backup by what it has last recorded.

use etcdha_inventory::{Follower, Schedule};
use jiff::Timestamp;

use crate::findings::{Finding, FindingId};

/// A follower saves every ten seconds. This leaves time for a slow upload, and for a second attempt.
const MAX_UNSAVED_SECONDS: u64 = 60;

/// Returns for how long writes may have gone unsaved. What a follower has recorded says nothing about
/// the time since.
pub(super) fn unsaved_seconds(follower: &Follower, now: Timestamp) -> Option<u64> {
    let status = follower.status.as_ref()?;
    let since = status.unsaved_since.unwrap_or(status.updated_at);
    Some(u64::try_from(now.as_second() - since.as_second()).unwrap_or(0))
}

pub(super) fn problem(host: &str, follower: &Follower, now: Timestamp) -> Option<Finding> {
    let unit = Schedule::FOLLOWER;
    let finding =
        |id, what: String| Finding::new(id, format!("{host}: the continuous backup {what}"));
    if follower.is_stopped {
        let what = format!("does not run, because {unit} is enabled but stopped");
        let finding = finding(FindingId::FollowerFails, what);
        return Some(finding.with_fix_if("run there", format!("systemctl start {unit}")));
    }
    let error = follower.status.as_ref().and_then(|it| it.error.as_ref());
    let finding = match (error, unsaved_seconds(follower, now)) {
        (Some(error), _) => finding(FindingId::FollowerFails, format!("fails: {error}")),
        (None, None) => finding(FindingId::FollowerFails, "has recorded nothing".to_owned()),
        (None, Some(seconds)) if seconds > MAX_UNSAVED_SECONDS => {
            let what = format!("may lack the writes of the last {seconds} s");
            finding(FindingId::FollowerLags, what)
        }
        (None, Some(_)) => return None,
    };
    Some(finding.with_fix_if("see there", "journalctl -u etcdha-follow"))
}

#[cfg(test)]
mod tests {
    use etcdha_formats::snapshot::schedule::FollowerStatus;

    use super::*;

    #[test]
    fn a_follower_that_lags_is_silent_or_fails_is_reported() {
        let at = |second| Timestamp::from_second(second).unwrap();
        let judge = |updated, unsaved: Option<i64>, error: Option<&str>, is_stopped| {
            let status = Some(FollowerStatus {
                updated_at: at(updated),
                saved_revision: Some(7),
                unsaved_since: unsaved.map(at),
                error: error.map(str::to_owned),
            });
            problem("m1", &Follower { status, is_stopped }, at(1000)).map(|it| it.id.as_str())
        };
        assert_eq!(judge(995, Some(990), None, false), None);
        assert_eq!(judge(1003, None, None, false), None);
        assert_eq!(judge(995, Some(900), None, false), Some("follower-lags"));
        assert_eq!(judge(900, None, None, false), Some("follower-lags"));
        assert_eq!(
            judge(995, None, Some("full"), false),
            Some("follower-fails")
        );
        assert_eq!(judge(995, None, None, true), Some("follower-fails"));
    }
}
