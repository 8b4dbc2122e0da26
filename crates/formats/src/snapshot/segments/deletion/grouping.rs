//! Joins deleted keys into deletions, and tells an application's routine from a loss.
//!
//! A deletion is a fall in the number of keys in a folder. It ends when the folder has been filled
//! again, or has not shrunk for a while. It is routine only on evidence: the folder must have had
//! several falls of about that size, with keys of about that age, and must have been filled again
//! after them. Everything else may be the loss.

use std::cmp::Reverse;

use jiff::{SignedDuration, Timestamp};

/// A script deletes the next key within this time.
const SHORT_PAUSE: SignedDuration = SignedDuration::from_secs(2);

/// A person or a controller does so within this time.
const LONG_PAUSE: SignedDuration = SignedDuration::from_secs(60);

/// What goes on for longer may be a queue that drains, with the loss somewhere in it.
const LONGEST_CERTAIN: SignedDuration = SignedDuration::from_mins(5);

/// By this factor, a size or an age is out of line with its neighbours.
const FAR_MORE: i32 = 4;

/// Keys of about the same age may differ by this much, however young they are.
const AGE_TOLERANCE: SignedDuration = SignedDuration::from_secs(5);

/// How often something must have happened to be routine.
const REPETITIONS: usize = 4;

/// Some keys that were deleted together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Deletion {
    /// The part of the backups that has the revision `before`.
    pub part: usize,
    /// The last revision that has all of its keys.
    pub before: i64,
    pub began: Timestamp,
    pub ended: Timestamp,
    pub keys: usize,
    /// False if no segment has it, and it is only known to lie between two backups of these times.
    pub is_recorded: bool,
}

impl Deletion {
    fn position(&self) -> (usize, i64) {
        (self.part, self.before)
    }

    /// True if both are recorded, and `next` begins at most `pause` after `time`.
    fn is_followed_by(&self, next: &Self, time: Timestamp, pause: SignedDuration) -> bool {
        self.is_recorded && next.is_recorded && next.began.duration_since(time) <= pause
    }
}

/// A deletion, with what is needed to compare it with its neighbours.
#[derive(Clone, Copy)]
struct Fall {
    deletion: Deletion,
    /// The number of keys in its folder before it.
    from: usize,
    lowest: usize,
    lowest_at: Timestamp,
    /// The most keys that went at once.
    peak: usize,
    /// The age of its oldest key.
    age: SignedDuration,
}

fn is_far_older(age: SignedDuration, usual: SignedDuration) -> bool {
    age > usual.saturating_mul(FAR_MORE).saturating_add(AGE_TOLERANCE)
}

impl Fall {
    fn depth(&self) -> usize {
        self.from - self.lowest
    }

    fn is_far_smaller_than(&self, next: &Self) -> bool {
        next.peak >= self.peak.saturating_mul(FAR_MORE as usize)
    }

    /// Whether the next fall of the same folder is a part of this one.
    fn goes_on_in(&self, next: &Self, pause: SignedDuration) -> bool {
        let is_soon = (self.deletion).is_followed_by(&next.deletion, self.lowest_at, pause);
        let is_alike = !self.is_far_smaller_than(next) && !is_far_older(next.age, self.age);
        is_soon && is_alike && next.from < self.from
    }

    fn extend(&mut self, next: &Self) {
        self.deletion.keys += next.deletion.keys;
        self.deletion.ended = self.deletion.ended.max(next.deletion.ended);
        self.peak = self.peak.max(next.peak);
        self.age = self.age.max(next.age);
        if next.lowest < self.lowest {
            (self.lowest, self.lowest_at) = (next.lowest, next.lowest_at);
        }
    }
}

/// Adds `next` to the last fall if they belong together, or else to the list.
fn push(falls: &mut Vec<Fall>, next: Fall, belong_together: impl Fn(&Fall, &Fall) -> bool) {
    match falls.last_mut() {
        Some(last) if belong_together(last, &next) => last.extend(&next),
        _ => falls.push(next),
    }
}

/// The history of the number of keys in one folder.
#[derive(Default)]
pub(super) struct Folder {
    keys: usize,
    /// The falls without more than a short pause.
    bursts: Vec<Fall>,
}

impl Folder {
    pub(super) fn create(&mut self, keys: usize) {
        self.keys += keys;
    }

    /// Takes what one revision has deleted. `age` is that of the oldest key.
    pub(super) fn delete(&mut self, deletion: Deletion, age: SignedDuration) {
        let fall = Fall {
            deletion,
            from: self.keys,
            lowest: self.keys.saturating_sub(deletion.keys),
            lowest_at: deletion.ended,
            peak: deletion.keys,
            age,
        };
        self.keys = fall.lowest;
        push(&mut self.bursts, fall, |a, b| a.goes_on_in(b, SHORT_PAUSE));
    }

    /// Returns the routine falls, and the others.
    fn finish(self) -> (Vec<Fall>, Vec<Fall>) {
        let mut falls = Vec::new();
        for mut burst in self.bursts {
            burst.peak = burst.depth();
            push(&mut falls, burst, |a, b| a.goes_on_in(b, LONG_PAUSE));
        }
        let (mut depths, mut ages, mut most_later) = (Vec::new(), Vec::new(), self.keys);
        for fall in falls.iter().rev() {
            if most_later >= fall.from {
                depths.push(Reverse(fall.depth()));
                ages.push(Reverse(fall.age));
            }
            most_later = most_later.max(fall.from);
        }
        depths.sort_unstable();
        ages.sort_unstable();
        let usual = depths.get(REPETITIONS - 1).zip(ages.get(REPETITIONS - 1));
        falls.into_iter().partition(|fall| {
            usual.is_some_and(|(Reverse(depth), Reverse(age))| {
                fall.depth() <= 2 * depth && !is_far_older(fall.age, *age)
            })
        })
    }
}

/// What a search has found. In each list, the earliest comes first.
#[derive(Debug, Default)]
pub struct Deletions {
    /// Those that may be the loss.
    pub unusual: Vec<Deletion>,
    pub routine: Vec<Deletion>,
}

impl Deletions {
    pub(super) fn of(folders: impl Iterator<Item = Folder>) -> Self {
        let (mut routine, mut unusual) = (Vec::new(), Vec::new());
        for (usual, others) in folders.map(Folder::finish) {
            routine.extend(usual.iter().map(|fall| fall.deletion));
            unusual.extend(others);
        }
        routine.sort_by_key(Deletion::position);
        unusual.sort_by_key(|fall| fall.deletion.position());
        let unusual = join_folders(unusual).into_iter();
        let unusual = unusual.map(|fall| fall.deletion).collect();
        Self { unusual, routine }
    }

    /// Returns the deletion that must be the loss, if there is no doubt.
    pub fn only(&self) -> Option<Deletion> {
        let [only] = self.unusual[..] else {
            return None;
        };
        let is_brief = only.ended.duration_since(only.began) <= LONGEST_CERTAIN;
        (is_brief || !only.is_recorded).then_some(only)
    }
}

/// Joins what one command has deleted in several folders: first what began at once, and then what
/// followed in a like manner.
fn join_folders(falls: Vec<Fall>) -> Vec<Fall> {
    let mut at_once: Vec<Fall> = Vec::new();
    for fall in falls {
        let is_with = |last: &&mut Fall| {
            let (last, next) = (&last.deletion, &fall.deletion);
            last.position() == next.position() || last.is_followed_by(next, last.began, SHORT_PAUSE)
        };
        match at_once.last_mut().filter(is_with) {
            Some(last) => {
                let peak = last.peak + fall.peak;
                last.extend(&Fall { peak, ..fall });
            }
            None => at_once.push(fall),
        }
    }
    let mut joined = Vec::new();
    for fall in at_once {
        push(&mut joined, fall, |last, next| {
            let deletion = &last.deletion;
            let follows = |time, pause| deletion.is_followed_by(&next.deletion, time, pause);
            // A new key or a hiccup may have cut off the first few keys of a script.
            let is_its_start =
                follows(deletion.ended, SHORT_PAUSE) && follows(deletion.began, LONG_PAUSE);
            is_its_start || (follows(deletion.ended, LONG_PAUSE) && !last.is_far_smaller_than(next))
        });
    }
    joined
}
