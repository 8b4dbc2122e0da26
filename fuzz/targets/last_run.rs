//! Fuzzes what `status` reads for a snapshot schedule: the installed file and the last-run record.

use etcdha_manifest::snapshot_job::status_file_in;
use etcdha_formats::snapshot::schedule::{LastRun, Share};

pub(crate) fn run(bytes: &[u8]) {
    if let Ok(run) = LastRun::parse(bytes) {
        assert!(!run.is_overdue(run.finished_at));
        let again = LastRun::parse(run.to_json().as_bytes());
        assert_eq!(again.expect("a written record reads back"), run);
    }
    let text = crate::text(bytes);
    assert!(status_file_in(text).is_none_or(|path| path.is_absolute()));
    if let Ok(share) = text.parse::<Share>() {
        assert_eq!(share.to_string().parse(), Ok(share));
    }
}
