//! Lists the segments of a continuous backup by their names, without reading any.

use etcdha_clients::s3::{S3Access, S3Client, S3Error};
use etcdha_formats::snapshot::is_in_future;
use etcdha_formats::snapshot::segments::{
    Base, ListedSegment, ListedTimeline, Moment, Period, SEGMENTS, SegmentName, TimelineName,
    periods,
};
use etcdha_host::files::{self, FileError};
use etcdha_host::{HostPath, stat};
use etcdha_model::{ObjectLocation, SnapshotLocation};
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use jiff::Timestamp;

use super::list::{SnapshotListing, State, StoredSnapshot};
use super::{ListError, list_snapshots};

/// How many folders are listed at a time.
const CONCURRENCY: usize = 8;

/// Lists the snapshots and the segments in a directory or below a prefix.
pub async fn list_with_segments(
    location: &SnapshotLocation,
    store: Option<&S3Access>,
    now: Timestamp,
) -> Result<SnapshotListing, ListError> {
    let mut found = list_snapshots(location, store, now).await?;
    let timelines = match (location.join(SEGMENTS), store) {
        (SnapshotLocation::Path(path), _) => list_directories(&path.into())?,
        (SnapshotLocation::Object(prefix), Some(access)) => list_prefixes(access, &prefix).await?,
        (SnapshotLocation::Object(_), None) => return Err(ListError::NoStore(location.clone())),
    };
    found.add_timelines(timelines, now);
    Ok(found)
}

impl StoredSnapshot {
    /// Returns its cluster's id and its moment, if segments may be applied to it.
    pub fn as_base(&self, now: Timestamp) -> Option<(&str, Moment)> {
        let record = self.record.as_ref()?;
        let is_usable = !matches!(self.state, State::Damaged(_)) && !self.is_future_dated(now);
        let moment = Moment {
            revision: record.revision,
            time: record.taken_at,
        };
        is_usable.then_some((record.cluster.id.as_str(), moment))
    }
}

impl SnapshotListing {
    pub(super) fn add_timelines(&mut self, mut timelines: Vec<ListedTimeline>, now: Timestamp) {
        for timeline in &mut timelines {
            // Such a segment would make its history the latest until that day.
            let is_ahead = |it: &mut ListedSegment| is_in_future(it.name.until, now);
            let ahead = timeline.segments.extract_if(.., is_ahead);
            self.future_segments
                .extend(ahead.map(|it| it.name.path(&timeline.name)));
            timeline.segments.sort();
        }
        timelines.retain(|it| !it.segments.is_empty());
        self.timelines = timelines;
    }

    /// Returns the highest revision of any snapshot or segment.
    pub fn highest_revision(&self, now: Timestamp) -> Option<i64> {
        self.periods(now).iter().map(|it| it.end().revision).max()
    }

    /// Returns what can be restored. The index of a base is its place among the snapshots.
    pub fn periods(&self, now: Timestamp) -> Vec<Period<'_>> {
        periods(bases(&self.snapshots, now), &self.timelines)
    }
}

pub(super) fn bases<'a>(
    snapshots: impl IntoIterator<Item = &'a StoredSnapshot>,
    now: Timestamp,
) -> Vec<Base> {
    let base = |(index, stored): (usize, &StoredSnapshot)| {
        let (cluster, moment) = stored.as_base(now)?;
        Some(Base {
            index,
            cluster: cluster.to_owned(),
            moment,
        })
    };
    snapshots.into_iter().enumerate().filter_map(base).collect()
}

/// A segment counts only in the folder where a reader looks for it.
fn segment_in(hour: &str, name: &str) -> Option<SegmentName> {
    SegmentName::parse(name).filter(|name| name.hour() == hour)
}

pub(super) fn list_directories(root: &HostPath) -> Result<Vec<ListedTimeline>, FileError> {
    let names_in = |path: &HostPath| {
        if stat::is_dir(path)? {
            files::list(path)
        } else {
            Ok(Vec::new())
        }
    };
    let mut timelines = Vec::new();
    for name in names_in(root)?
        .iter()
        .filter_map(|it| TimelineName::parse(it))
    {
        let (directory, mut segments) = (root.join(name.to_string()), Vec::new());
        for hour in names_in(&directory)? {
            let folder = directory.join(&hour);
            if !stat::is_dir(&folder)? {
                continue;
            }
            for (file, size) in files::list_with_sizes(&folder)? {
                segments.extend(segment_in(&hour, &file).map(|name| ListedSegment { name, size }));
            }
        }
        timelines.push(ListedTimeline { name, segments });
    }
    Ok(timelines)
}

async fn list_prefixes(
    access: &S3Access,
    root: &ObjectLocation,
) -> Result<Vec<ListedTimeline>, S3Error> {
    let client = &S3Client::new(access, &root.bucket)?;
    let names = client.folders(&root.join("").key).await?;
    let mut timelines = Vec::new();
    for name in names.iter().filter_map(|it| TimelineName::parse(it)) {
        let prefix = &root.join(&name.to_string());
        let hours = client.folders(&prefix.join("").key).await?;
        let lists = hours.iter().map(|hour| list_hour(client, prefix, hour));
        let lists = stream::iter(lists).buffer_unordered(CONCURRENCY);
        let segments = lists.try_concat().await?;
        timelines.push(ListedTimeline { name, segments });
    }
    Ok(timelines)
}

async fn list_hour(
    client: &S3Client,
    timeline: &ObjectLocation,
    hour: &str,
) -> Result<Vec<ListedSegment>, S3Error> {
    let prefix = timeline.join(hour).join("").key;
    let objects = client.list(&prefix).await?.into_iter();
    let segments = objects.filter_map(|object| {
        Some(ListedSegment {
            name: segment_in(hour, object.key.strip_prefix(&prefix)?)?,
            size: object.size,
        })
    });
    Ok(segments.collect())
}
