//! A server's health over the last hour, in 30-second cells that each keep the worst state seen.

use std::time::Duration;

use super::health::{Health, Moment};

/// The time span of a cell.
pub(super) const CELL: Duration = Duration::from_secs(30);
/// Number of cells in an hour.
pub(super) const CELLS: usize = 120;

/// The state during one cell, ordered from best to worst.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Cell {
    /// Nothing was recorded.
    #[default]
    Unseen,
    /// The health was unknown.
    Unknown,
    /// Ready all the time.
    Ready,
    /// Manually drained for a while.
    Drained,
    /// Unready for a while.
    Unready,
    /// Dead for a while.
    Dead,
}

impl Cell {
    pub(super) fn of(health: Health, manually_drained: bool) -> Self {
        match health {
            Health::Dead => Self::Dead,
            Health::Unready => Self::Unready,
            _ if manually_drained => Self::Drained,
            Health::Up => Self::Ready,
            Health::Unknown => Self::Unknown,
        }
    }

    /// The letter used in reports.
    pub(super) fn letter(self) -> char {
        match self {
            Self::Unseen => '.',
            Self::Unknown => '?',
            Self::Ready => 'r',
            Self::Drained => 'h',
            Self::Unready => 'u',
            Self::Dead => 'd',
        }
    }
}

/// A ring buffer of the last hour's cells.
#[derive(Clone, Debug)]
pub(super) struct History {
    cells: [Cell; CELLS],
    /// Sequence number of the newest cell.
    newest: u64,
}

impl Default for History {
    fn default() -> Self {
        Self {
            cells: [Cell::Unseen; CELLS],
            newest: 0,
        }
    }
}

impl History {
    /// Records the current state.
    pub(super) fn record(&mut self, now: Moment, cell: Cell) {
        self.advance(now);
        let slot_index = slot_index(self.newest);
        if let Some(slot) = self.cells.get_mut(slot_index) {
            *slot = cell.max(*slot);
        }
    }

    /// Advances to `now`, clearing cells that are older than an hour.
    fn advance(&mut self, now: Moment) {
        let number = now.as_secs() / CELL.as_secs();
        let skipped = number.saturating_sub(self.newest).min(CELLS as u64);
        for passed in 0..skipped {
            if let Some(slot) = self.cells.get_mut(slot_index(number - passed)) {
                *slot = Cell::Unseen;
            }
        }
        self.newest = self.newest.max(number);
    }

    /// One letter per cell, oldest first.
    pub(super) fn letters(&self) -> String {
        let next = slot_index(self.newest + 1);
        let (new, old) = self.cells.split_at(next);
        old.iter().chain(new).map(|cell| cell.letter()).collect()
    }
}

fn slot_index(number: u64) -> usize {
    usize::try_from(number % CELLS as u64).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn the_ring_buffer_matches_an_unbounded_list(events in prop::collection::vec((0..200_u64, 0..6_usize), 0..300)) {
            const ALL: [Cell; 6] =
                [Cell::Unseen, Cell::Unknown, Cell::Ready, Cell::Drained, Cell::Unready, Cell::Dead];
            let (mut history, mut all, mut now) = (History::default(), vec![Cell::Unseen], 0);
            for (pause, cell) in events {
                now += pause;
                history.record(Duration::from_secs(now), ALL[cell]);
                all.resize(now as usize / 30 + 1, Cell::Unseen);
                let last = all.last_mut().unwrap();
                *last = ALL[cell].max(*last);
            }
            let mut expected = vec![Cell::Unseen; CELLS];
            expected.extend(all);
            let expected: String = expected[expected.len() - CELLS..].iter().map(|it| it.letter()).collect();
            prop_assert_eq!(history.letters(), expected);
        }
    }
}
