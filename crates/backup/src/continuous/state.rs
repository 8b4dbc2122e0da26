//! What a follower knows: how far its timeline reaches, what is not stored yet, and whether a
//! snapshot belongs to it. It does no I/O, and the time is an argument.

use std::collections::{BTreeMap, VecDeque};
use std::io;

use etcdha_formats::snapshot::packing::Recipient;
use etcdha_formats::snapshot::schedule::FollowerStatus;
use etcdha_formats::snapshot::segments::{
    Changes, Checkpoint, MAX_SEGMENT_BYTES, Position, SegmentName, SegmentWriter, Settings,
    TimelineName, Window,
};
use jiff::{SignedDuration, Timestamp};

/// The size at which a segment is closed before its time. Packing one takes several times as much.
pub(super) const FULL_SEGMENT_BYTES: usize = 1 << 20;

/// The largest revision that fits into a segment beside others.
pub(super) const MAX_REVISION_BYTES: usize = MAX_SEGMENT_BYTES - 8 * FULL_SEGMENT_BYTES;

/// A follower that has not confirmed for so long that it has every revision counts as behind.
const BEHIND: SignedDuration = SignedDuration::from_secs(10);

/// A timeline claims that the cluster had its history for all of its time, and periods are joined
/// by that claim. A follower that was out of touch for longer than this can't make it: the cluster
/// may have gone on, and then have been restored to a moment after the follower's last revision.
const OUT_OF_TOUCH: SignedDuration = SignedDuration::from_secs(60);

/// The most revisions that a follower catches up with. For each thousand that it sends, a member
/// reads all that are left, and applies no write meanwhile (`syncWatchers` in etcd's
/// `server/storage/mvcc/watchable_store.go`).
const MAX_MISSED_REVISIONS: i64 = 100_000;

/// Why a watch has ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum WatchEnd {
    /// Another watch may continue the timeline.
    Lost(String),
    /// The same, but the cause is only that the connection's token is not valid any more.
    Expired(String),
    /// Nothing can continue the timeline.
    Broken(String),
    /// The queue has no space for more.
    Full,
}

/// What a watch has to deliver next. It begins at a revision that the timeline has already.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Expected {
    /// That revision again, with this digest.
    Overlap([u8; 32]),
    /// The first revision of a new timeline, if that has rows, or else the next one.
    Origin,
    Next,
}

/// The end of the timeline.
pub(super) struct Tail {
    pub(super) timeline: TimelineName,
    pub(super) segment: SegmentWriter,
    /// From the earliest time of the segment's first revision to the arrival of its last one.
    window: Option<Window>,
    /// When the segment's first revision arrived.
    opened: Option<Timestamp>,
    pub(super) expected: Expected,
}

impl Tail {
    fn new(timeline: TimelineName, after: Position, expected: Expected) -> Self {
        Self {
            timeline,
            segment: SegmentWriter::new(after),
            window: None,
            opened: None,
            expected,
        }
    }
}

/// A segment that waits for its upload.
#[derive(Clone)]
pub(super) struct Queued {
    pub(super) timeline: TimelineName,
    pub(super) name: SegmentName,
    pub(super) packed: Vec<u8>,
    after: Position,
    since: Timestamp,
}

/// A snapshot that belongs to a timeline.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct SavedBase {
    pub(super) timeline: TimelineName,
    pub(super) settings: Settings,
    /// Its revision. After a restart, it is unknown until the location has been listed.
    pub(super) revision: Option<i64>,
}

/// The parts of a follower that can fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Task {
    Watch,
    Upload,
    Base,
    Hash,
}

pub(super) struct State {
    pub(super) tail: Option<Tail>,
    pub(super) queue: VecDeque<Queued>,
    pub(super) base: Option<SavedBase>,
    /// The last time at which the timeline is known to have had every revision.
    pub(super) contact: Timestamp,
    /// The last time at which a new watch has found the timeline's history.
    resumed: Timestamp,
    pub(super) errors: BTreeMap<Task, String>,
    /// Since when writes have been on no timeline with a snapshot, unless this one has one.
    gap_since: Timestamp,
    saved_revision: Option<i64>,
}

impl State {
    pub(super) fn new(checkpoint: Option<Checkpoint>, now: Timestamp) -> Self {
        let since = checkpoint.as_ref().map_or(now, |it| it.since.min(now));
        let tail = checkpoint.as_ref();
        Self {
            tail: tail.map(|it| Tail::new(it.timeline.clone(), it.position, Expected::Next)),
            queue: VecDeque::new(),
            base: checkpoint.map(|it| SavedBase {
                timeline: it.timeline,
                settings: it.settings,
                revision: None,
            }),
            contact: since,
            resumed: since,
            errors: BTreeMap::new(),
            gap_since: since,
            saved_revision: None,
        }
    }

    /// Returns the revision to watch from, in a cluster that had revision `current` after `asked`.
    ///
    /// The watch begins at the last revision and not after it. That shows whether this is still
    /// the same history, and old releases omit deletes from the revision of a compaction.
    pub(super) fn connect(
        &mut self,
        cluster: &str,
        current: i64,
        asked: Timestamp,
    ) -> Result<i64, WatchEnd> {
        let Some(tail) = &mut self.tail else {
            let timeline = timeline_name(cluster, current, asked);
            let origin = Position {
                revision: current,
                digest: None,
            };
            self.tail = Some(Tail::new(timeline, origin, Expected::Origin));
            self.contact = asked;
            return Ok(current);
        };
        let Position { revision, digest } = tail.segment.end();
        let why = match digest {
            _ if tail.timeline.cluster != cluster => format!("the cluster's id is now {cluster}"),
            _ if current < revision => {
                format!("the cluster has gone back from revision {revision} to {current}")
            }
            _ if current.saturating_sub(revision) > MAX_MISSED_REVISIONS => format!(
                "catching up from revision {revision} to {current} would hold up etcd's writes"
            ),
            None => format!("revision {revision} has no rows that could be compared"),
            Some(digest) => {
                tail.expected = Expected::Overlap(digest);
                return Ok(revision);
            }
        };
        Err(WatchEnd::Broken(why))
    }

    /// Takes a revision from the watch. `ttls` has the granted TTLs of its leases.
    pub(super) fn receive(
        &mut self,
        changes: &Changes,
        ttls: &BTreeMap<i64, i64>,
        arrived: Timestamp,
    ) -> Result<(), WatchEnd> {
        let Some(tail) = &mut self.tail else {
            return Err(WatchEnd::Lost("there is no timeline".to_owned()));
        };
        let (last, found) = (tail.segment.revision(), changes.revision);
        match tail.expected {
            Expected::Overlap(digest) if found == last && changes.digest() == digest => {
                self.resume(arrived);
                return Ok(());
            }
            Expected::Overlap(_) => {
                let why = format!("the cluster's revision {last} is not the one that was saved");
                return Err(WatchEnd::Broken(why));
            }
            Expected::Origin if found == last => {
                tail.segment = SegmentWriter::new(Position {
                    revision: last,
                    digest: Some(changes.digest()),
                });
            }
            _ if last.checked_add(1) != Some(found) => {
                let why = format!("the watch has delivered revision {found} after {last}");
                return Err(WatchEnd::Lost(why));
            }
            _ => {
                let since = self.contact;
                tail.segment.push(changes, Window { since, arrived }, ttls);
                let since = tail.window.map_or(since, |window| window.since);
                tail.window = Some(Window { since, arrived });
                tail.opened.get_or_insert(arrived);
            }
        }
        tail.expected = Expected::Next;
        Ok(())
    }

    /// Goes on after a new watch has delivered the last revision unchanged. After a long time out of
    /// touch, that happens under a new name, and so with a new snapshot.
    fn resume(&mut self, now: Timestamp) {
        let is_late = now.duration_since(self.contact.max(self.resumed)) > OUT_OF_TOUCH;
        self.resumed = now;
        if is_late && self.base_revision().is_some() {
            self.gap_since = self.contact;
        }
        let Some(tail) = &mut self.tail else {
            return;
        };
        tail.expected = Expected::Next;
        if is_late {
            let origin = tail.segment.after().revision;
            tail.timeline = timeline_name(&tail.timeline.cluster, origin, now);
        }
    }

    /// Takes note of a revision that is too large for a segment. A timeline can only begin with it.
    pub(super) fn skip(&mut self, revision: i64) -> Result<(), WatchEnd> {
        match &mut self.tail {
            Some(tail)
                if tail.expected == Expected::Origin && tail.segment.revision() == revision =>
            {
                tail.expected = Expected::Next;
                Ok(())
            }
            _ => Err(WatchEnd::Broken(format!(
                "revision {revision} is too large for a segment"
            ))),
        }
    }

    /// True if the open segment should be closed, because it is `age` old or the clock was set back.
    pub(super) fn is_due(&self, age: SignedDuration, now: Timestamp) -> bool {
        let opened = self.tail.as_ref().and_then(|tail| tail.opened);
        opened.is_some_and(|opened| now < opened || now.duration_since(opened) >= age)
    }

    /// Moves the open segment to the queue, unless it is empty.
    pub(super) fn close_segment(&mut self, recipients: &[Recipient]) -> io::Result<()> {
        let Some(tail) = &mut self.tail else {
            return Ok(());
        };
        let Some(window) = tail.window else {
            return Ok(());
        };
        let (after, end) = (tail.segment.after(), tail.segment.end());
        self.queue.push_back(Queued {
            timeline: tail.timeline.clone(),
            name: SegmentName {
                after: after.revision,
                last: end.revision,
                until: window.arrived,
                is_encrypted: !recipients.is_empty(),
            },
            packed: tail.segment.pack(recipients)?,
            after,
            since: window.since,
        });
        *tail = Tail::new(tail.timeline.clone(), end, tail.expected);
        Ok(())
    }

    /// Ends the timeline. Its queued segments are still uploaded.
    pub(super) fn end_timeline(&mut self) {
        if self.base_revision().is_some() {
            self.gap_since = self.contact;
        }
        self.tail = None;
    }

    /// Takes note that the timeline has no snapshot in the location any more.
    pub(super) fn lose_base(&mut self) {
        self.gap_since = self.contact;
        self.base = None;
    }

    /// The memory that the revisions take which are not stored yet.
    pub(super) fn waiting_bytes(&self) -> usize {
        let queued = self.queue.iter().map(|queued| queued.packed.len());
        queued.sum::<usize>() + self.tail.as_ref().map_or(0, |tail| tail.segment.bytes())
    }

    /// The revision of the snapshot that belongs to the present timeline.
    fn base_revision(&self) -> Option<i64> {
        let (base, tail) = self.base.as_ref().zip(self.tail.as_ref())?;
        base.revision.filter(|_| base.timeline == tail.timeline)
    }

    /// Returns the end of what is stored, if a snapshot belongs to that timeline.
    pub(super) fn checkpoint(&self) -> Option<Checkpoint> {
        let (timeline, position, since) = match (self.queue.front(), &self.tail) {
            (Some(first), _) => (&first.timeline, first.after, first.since),
            (None, Some(tail)) => {
                let since = tail.window.map_or(self.contact, |window| window.since);
                (&tail.timeline, tail.segment.after(), since)
            }
            (None, None) => return None,
        };
        let base = self.base.as_ref().filter(|it| it.timeline == *timeline)?;
        Some(Checkpoint {
            timeline: timeline.clone(),
            position,
            since,
            settings: base.settings.clone(),
        })
    }

    pub(super) fn status(&mut self, now: Timestamp) -> FollowerStatus {
        let base = self.base.as_ref().and_then(|base| base.revision);
        if let Some((base, stored)) = base.zip(self.checkpoint()) {
            self.saved_revision = Some(base.max(stored.position.revision));
        }
        let open = self.tail.as_ref().and_then(|tail| tail.window);
        let is_behind =
            self.errors.contains_key(&Task::Watch) || now.duration_since(self.contact) > BEHIND;
        let times = [
            self.queue.front().map(|first| first.since),
            open.map(|window| window.since),
            is_behind.then_some(self.contact),
            self.base_revision().is_none().then_some(self.gap_since),
        ];
        FollowerStatus {
            updated_at: now,
            saved_revision: self.saved_revision,
            unsaved_since: times.into_iter().flatten().min(),
            error: self.errors.values().next().cloned(),
        }
    }
}

fn timeline_name(cluster: &str, origin: i64, now: Timestamp) -> TimelineName {
    TimelineName {
        cluster: cluster.to_owned(),
        origin,
        // Its name has milliseconds.
        begun: Timestamp::from_millisecond(now.as_millisecond()).unwrap_or(now),
    }
}
