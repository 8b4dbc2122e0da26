//! Fetches and unpacks the segments of a period, in the order of their revisions.
//!
//! Invariant: no revision is left out. A segment that can't be used is replaced by those of other
//! followers, and without them the reading fails.

use etcdha_clients::s3::S3Client;
use etcdha_formats::snapshot::packing::{Identities, UnpackError, unpack};
use etcdha_formats::snapshot::segments::{
    Choice, ListedSegment, MAX_SEGMENT_BYTES, Segment, TimelineName,
};
use etcdha_host::{files, interrupt};
use etcdha_model::SnapshotLocation;
use futures_util::StreamExt as _;
use futures_util::stream::FuturesOrdered;

use super::MomentError;
use crate::save::run_blocking;
use crate::source::{SourceError, SourceRequest, identities};

/// How many segments are fetched ahead of their turn, and how many bytes they may have together.
const AHEAD: usize = 128;
const AHEAD_BYTES: u64 = 16 << 20;

/// If more segments than this can't be fetched, the fault is the store's, and no others are tried.
const MAX_UNAVAILABLE: usize = 3;

type Listed<'a> = (&'a TimelineName, &'a ListedSegment);

/// Whatever the segments are read for.
pub(super) trait Consumer {
    /// The last revision that it has.
    fn revision(&self) -> i64;

    /// Returns true if it needs no further segment.
    fn is_complete(&self) -> bool;

    /// Takes a segment of `size` bytes. The outer error ends the reading, and the inner one is about
    /// this segment alone.
    fn append(
        &mut self,
        segment: &Segment<'_>,
        size: usize,
    ) -> Result<Result<(), Unusable>, MomentError>;
}

/// The kind of reason for which a segment can't be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SegmentFault {
    Damaged,
    /// The key is missing, and nothing is known to be damaged.
    Encrypted,
    /// The store or the host has not handed it out. It may do so later.
    Unavailable,
}

/// Why one segment can't be used.
pub(super) struct Unusable {
    why: String,
    fault: SegmentFault,
}

impl Unusable {
    fn unavailable(why: &impl ToString) -> Self {
        Self {
            why: why.to_string(),
            fault: SegmentFault::Unavailable,
        }
    }
}

impl From<String> for Unusable {
    fn from(why: String) -> Self {
        let fault = SegmentFault::Damaged;
        Self { why, fault }
    }
}

/// Reads the segments of a location.
pub(super) struct Reader<'a> {
    request: &'a SourceRequest,
    client: Option<S3Client>,
    identities: Option<Identities>,
}

impl<'a> Reader<'a> {
    pub(super) fn new(request: &'a SourceRequest) -> Result<Self, SourceError> {
        let client = match (&request.location, &request.store) {
            (SnapshotLocation::Path(_), _) => None,
            (SnapshotLocation::Object(it), Some(store)) => Some(S3Client::new(store, &it.bucket)?),
            (SnapshotLocation::Object(it), None) => return Err(SourceError::NoStore(it.clone())),
        };
        Ok(Self {
            request,
            client,
            identities: request.identity.as_deref().map(identities).transpose()?,
        })
    }

    fn location_of(&self, (timeline, segment): Listed<'_>) -> SnapshotLocation {
        self.request.location.join(&segment.name.path(timeline))
    }

    /// Returns what was wrong with the segments that others have replaced.
    pub(super) async fn read(
        &self,
        consumer: &mut impl Consumer,
        choice: Choice<'_, '_>,
        progress: &dyn Fn(i64),
    ) -> Result<Vec<String>, MomentError> {
        let mut unusable: Vec<(Listed<'_>, Unusable)> = Vec::new();
        loop {
            let chain = choice.period.chain(consumer.revision(), |timeline, it| {
                let mut known = unusable.iter();
                !known.any(|(other, _)| other.1 == it && other.0 == timeline)
            });
            match self.append_chain(consumer, &chain, progress).await? {
                Some(found) => unusable.push(found),
                None => break,
            }
            let faults = unusable.iter().map(|(_, it)| it.fault);
            if faults.filter(|it| *it == SegmentFault::Unavailable).count() > MAX_UNAVAILABLE {
                break;
            }
        }
        let good = consumer.revision();
        let message = |(listed, it): &(Listed<'_>, Unusable)| {
            format!("{} can't be used: {}", self.location_of(*listed), it.why)
        };
        let blocking = unusable.iter().find(|(it, _)| it.1.name.last > good);
        match blocking.filter(|_| !consumer.is_complete()) {
            Some(found) => Err(MomentError::Segments {
                why: message(found),
                good,
                fault: found.1.fault,
            }),
            None if good < choice.stop.revision => Err(MomentError::Segments {
                why: format!("no segment continues revision {good}"),
                good,
                fault: SegmentFault::Damaged,
            }),
            None => Ok(unusable.iter().map(message).collect()),
        }
    }

    /// Appends segments until the consumer has enough. Returns the first that can't be used.
    async fn append_chain<'l>(
        &self,
        consumer: &mut impl Consumer,
        chain: &[Listed<'l>],
        progress: &dyn Fn(i64),
    ) -> Result<Option<(Listed<'l>, Unusable)>, MomentError> {
        let (mut coming, mut fetches) = (chain.iter().peekable(), FuturesOrdered::new());
        let mut bytes_ahead = 0_u64;
        for listed in chain {
            if consumer.is_complete() {
                break;
            }
            while let Some(next) = coming.next_if(|(_, segment)| {
                let fits = bytes_ahead.saturating_add(segment.size) <= AHEAD_BYTES;
                fetches.is_empty() || (fetches.len() < AHEAD && fits)
            }) {
                bytes_ahead += next.1.size;
                fetches.push_back(self.fetch(*next));
            }
            let packed = fetches.next().await.filter(|_| !interrupt::is_requested());
            let packed = packed.ok_or(SourceError::Interrupted)??;
            bytes_ahead -= listed.1.size;
            let appended = match packed.and_then(|packed| self.unpack(&packed)) {
                Ok(plain) => Self::append(consumer, listed.1, &plain)?,
                Err(unusable) => Err(unusable),
            };
            if let Err(unusable) = appended {
                return Ok(Some((*listed, unusable)));
            }
            progress(consumer.revision());
        }
        Ok(None)
    }

    /// The outer error ends the build, and the inner one is about this segment alone.
    async fn fetch(&self, listed: Listed<'_>) -> Result<Result<Vec<u8>, Unusable>, SourceError> {
        let size = listed.1.size;
        if size > MAX_SEGMENT_BYTES as u64 {
            return Ok(Err(
                format!("it has {size} bytes, more than any segment").into()
            ));
        }
        match (self.location_of(listed), &self.client) {
            (SnapshotLocation::Path(path), _) => {
                let holder = self.request.for_location(&path.clone().into());
                let file = holder.file(&path);
                // A call to a host blocks its thread for a round trip.
                Ok(
                    match run_blocking(move || files::read_optional(file)).await {
                        Ok(Some(packed)) => Ok(packed),
                        Ok(None) => Err("it is gone".to_owned().into()),
                        Err(error) => Err(Unusable::unavailable(&error.source)),
                    },
                )
            }
            (SnapshotLocation::Object(object), Some(client)) => {
                let mut packed = Vec::new();
                let fetched = client.fetch(&object.key, size, &mut packed, |_| {}).await;
                match fetched {
                    Ok(_) => Ok(Ok(packed)),
                    Err(error) if error.status() == Some(404) => {
                        Ok(Err("it is gone".to_owned().into()))
                    }
                    Err(error) => Ok(Err(Unusable::unavailable(&error))),
                }
            }
            (SnapshotLocation::Object(object), None) => Err(SourceError::NoStore(object)),
        }
    }

    fn unpack(&self, packed: &[u8]) -> Result<Vec<u8>, Unusable> {
        let (mut plain, limit) = (Vec::new(), MAX_SEGMENT_BYTES as u64);
        let unpacked = unpack(packed, self.identities.as_ref(), limit, &mut plain, |_| {
            true
        });
        unpacked.map_err(|error| Unusable {
            fault: match error {
                UnpackError::NoIdentity | UnpackError::NoMatchingIdentity(_) => {
                    SegmentFault::Encrypted
                }
                _ => SegmentFault::Damaged,
            },
            why: error.to_string(),
        })?;
        Ok(plain)
    }

    fn append(
        consumer: &mut impl Consumer,
        listed: &ListedSegment,
        plain: &[u8],
    ) -> Result<Result<(), Unusable>, MomentError> {
        let name = listed.name;
        let segment = match Segment::parse(plain) {
            Ok(found) if (found.after.revision, found.last()) == (name.after, name.last) => found,
            Ok(_) => {
                return Ok(Err("it has other revisions than its name"
                    .to_owned()
                    .into()));
            }
            Err(error) => return Ok(Err(error.to_string().into())),
        };
        consumer.append(&segment, plain.len())
    }
}
