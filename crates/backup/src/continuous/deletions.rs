//! Searches the segments of a period for the deletion of some keys.

use etcdha_formats::snapshot::segments::{Choice, DeletionSearch, Period, Segment, Stop};

use super::MomentError;
use super::reader::{Consumer, Reader, Unusable};
use crate::source::SourceRequest;

/// Continues a search, which has reached a revision of this period, to the period's end. `progress`
/// receives the revision that has been reached.
///
/// # Errors
/// A segment can't be read. The search keeps what it has found before that.
pub async fn find_deletions(
    request: &SourceRequest,
    period: &Period<'_>,
    search: &mut DeletionSearch,
    progress: &dyn Fn(i64),
) -> Result<(), MomentError> {
    let stop = Stop {
        revision: period.end().revision,
        time: None,
    };
    let reader = Reader::new(request)?;
    let read = reader.read(search, Choice { period, stop }, progress);
    read.await.map(drop)
}

impl Consumer for DeletionSearch {
    fn revision(&self) -> i64 {
        self.reached().revision
    }

    fn is_complete(&self) -> bool {
        false
    }

    fn append(
        &mut self,
        segment: &Segment<'_>,
        _: usize,
    ) -> Result<Result<(), Unusable>, MomentError> {
        Ok(DeletionSearch::append(self, segment).map_err(|error| error.to_string().into()))
    }
}
