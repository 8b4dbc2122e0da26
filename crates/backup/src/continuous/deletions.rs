//! Searches the segments of a period for the deletion of some keys.

use etcdha_formats::snapshot::segments::{
    Choice, Deletion, DeletionSearch, KeySelector, Period, Segment, Stop,
};

use super::MomentError;
use super::reader::{Consumer, Reader, SegmentFault, Unusable};
use crate::source::SourceRequest;

/// Returns the deletions of the selected keys in a period, the earliest first. `progress` receives the
/// revision that has been reached.
///
/// # Errors
/// A segment can't be read, and no deletion was found before it.
pub async fn find_deletions(
    request: &SourceRequest,
    period: &Period<'_>,
    selector: &KeySelector,
    progress: &dyn Fn(i64),
) -> Result<Vec<Deletion>, MomentError> {
    let Some(start) = period.start() else {
        return Ok(Vec::new());
    };
    let stop = Stop {
        revision: period.end().revision,
        time: None,
    };
    let mut search = DeletionSearch::new(selector.clone(), start.revision);
    let reader = Reader::new(request)?;
    let read = reader
        .read(&mut search, Choice { period, stop }, progress)
        .await;
    let deletions = search.finish();
    match read {
        Ok(_) => Ok(deletions),
        // Nothing after that segment can be restored anyway.
        Err(MomentError::Segments {
            why,
            fault: SegmentFault::Damaged,
            ..
        }) if !deletions.is_empty() => {
            tracing::warn!("later deletions were not searched for: {why}");
            Ok(deletions)
        }
        Err(error) => Err(error),
    }
}

impl Consumer for DeletionSearch {
    fn revision(&self) -> i64 {
        DeletionSearch::revision(self)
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
