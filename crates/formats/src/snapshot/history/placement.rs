//! Sorts the backups of one location into histories.
//!
//! Backups that continue each other form a sequence. A restore ends one sequence and begins the
//! next, and both belong to one history. Sequences that overlap in time are never joined: a copy of a
//! cluster has the same data as its original, and must not push the original's backups out.

use super::relation::Pair;
use super::{Evidence, Relation, relation};

/// Where a backup belongs among the others of its location.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Placement {
    /// The index of the newest backup of its history.
    pub history: usize,
    /// How it relates to the newest backup of the location.
    pub relation: Relation,
    /// True for the first backup after an empty start. Later ones may no longer show that start.
    pub shows_empty_start: bool,
    /// True for the last backup before a restore onto other members, which may be only a copy.
    pub is_last_of_its_members: bool,
}

/// The indices of the first and the last of some backups that continue each other.
#[derive(Clone, Copy)]
struct Sequence {
    first: usize,
    last: usize,
}

struct Sequences<'a> {
    backups: &'a [Evidence],
    /// They are in the order in which they begin.
    all: Vec<Sequence>,
}

/// Places backups that are in the order of their times. The result has the same order.
pub fn place(backups: &[Evidence]) -> Vec<Placement> {
    let (sequences, numbers) = Sequences::of(backups);
    let Some(current) = numbers.last().copied() else {
        return Vec::new();
    };
    let placed: Vec<_> = (0..sequences.all.len())
        .map(|number| sequences.place(number, current))
        .collect();
    let place_one = |(index, number): (usize, &usize)| {
        let (sequence, placement) = (sequences.all[*number], placed[*number]);
        Placement {
            shows_empty_start: placement.shows_empty_start && index == sequence.first,
            is_last_of_its_members: placement.is_last_of_its_members && index == sequence.last,
            ..placement
        }
    };
    numbers.iter().enumerate().map(place_one).collect()
}

impl<'a> Sequences<'a> {
    /// Also returns the number of each backup's sequence.
    fn of(backups: &'a [Evidence]) -> (Self, Vec<usize>) {
        let mut all: Vec<Sequence> = Vec::new();
        let mut numbers = Vec::new();
        for (index, backup) in backups.iter().enumerate() {
            let is_continued = |number: &usize| {
                relation(&backups[all[*number].last], backup) == Relation::SameHistory
            };
            let continued = (0..all.len()).filter(is_continued);
            let number = continued.max_by_key(|number| all[*number].last);
            numbers.push(number.unwrap_or(all.len()));
            match number {
                Some(number) => all[number].last = index,
                None => all.push(Sequence {
                    first: index,
                    last: index,
                }),
            }
        }
        (Self { backups, all }, numbers)
    }

    /// Returns how one sequence relates to another, if that begins after its end.
    fn transition(&self, from: usize, to: usize) -> Option<Relation> {
        let (last, first) = (self.all[from].last, self.all[to].first);
        (last < first).then(|| relation(&self.backups[last], &self.backups[first]))
    }

    /// Returns the sequence that a restore has put in the place of this one.
    fn successor(&self, number: usize) -> Option<usize> {
        (number + 1..self.all.len()).find(|to| {
            self.transition(number, *to) == Some(Relation::BeforeRestore)
                && !self.may_have_restored_empty_start(number, *to)
        })
    }

    /// Returns true if the cluster has started empty between two sequences, and the later one may have
    /// that data. Only `kube-system` rules this out by itself.
    fn may_have_restored_empty_start(&self, from: usize, to: usize) -> bool {
        let origin = |index: usize| &self.backups[index].origin;
        let (lost, restored) = (origin(self.all[from].last), origin(self.all[to].first));
        if lost.kube_system.is_some() && restored.kube_system.is_some() {
            return false;
        }
        let is_restored = |between: usize| match lost.oldest_entry {
            Some(_) => lost.oldest_entry != restored.oldest_entry,
            None => !restored.is_empty() && origin(self.all[between].last) == restored,
        };
        (from + 1..to).any(|between| {
            self.transition(from, between) == Some(Relation::BeforeEmptyStart)
                && is_restored(between)
        })
    }

    /// Returns the last sequence of the same history.
    fn latest(&self, mut number: usize) -> usize {
        while let Some(next) = self.successor(number) {
            number = next;
        }
        number
    }

    /// Returns true if the history of `from` has ended, and `to` begins after an empty start.
    fn is_empty_start(&self, from: usize, to: usize) -> bool {
        self.transition(from, to) == Some(Relation::BeforeEmptyStart)
            && self.successor(from).is_none()
    }

    fn place(&self, number: usize, current: usize) -> Placement {
        let latest = self.latest(number);
        let has_moved = self.successor(number).is_some_and(|next| {
            let pair = Pair {
                backup: &self.backups[self.all[number].last],
                later: &self.backups[self.all[next].first],
            };
            !pair.has_same_members()
        });
        Placement {
            history: self.all[latest].last,
            relation: if number == current {
                Relation::SameHistory
            } else {
                self.relation_of_history(latest, current)
            },
            shows_empty_start: (0..number).any(|from| self.is_empty_start(from, number)),
            is_last_of_its_members: has_moved,
        }
    }

    /// Says how the history that ends with the sequence `latest` relates to the current sequence.
    fn relation_of_history(&self, latest: usize, current: usize) -> Relation {
        if latest == current {
            return Relation::BeforeRestore;
        }
        let mut later = latest + 1..self.all.len();
        if later.any(|to| self.is_empty_start(latest, to) && self.latest(to) == current) {
            return Relation::BeforeEmptyStart;
        }
        let (last, newest) = (self.all[latest].last, self.all[current].last);
        let has_overlapped = last > self.all[current].first;
        match relation(&self.backups[last], &self.backups[newest]) {
            Relation::OtherCluster => Relation::OtherCluster,
            Relation::BeforeRestore | Relation::BeforeEmptyStart if has_overlapped => {
                Relation::OtherCluster
            }
            _ => Relation::Unknown,
        }
    }
}
