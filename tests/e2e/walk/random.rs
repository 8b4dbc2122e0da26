//! The choices of a walk: SplitMix64 (Steele, Lea and Flood, 2014).
//!
//! Invariant: a seed gives the same numbers after any update of dependencies, which the generators
//! of `rand` and `proptest` don't promise.

/// A sequence of random choices.
pub(crate) struct Random(u64);

impl Random {
    /// Each move has its own sequence, so that one more retry does not change all later moves.
    pub(crate) fn for_move(seed: u64, number: usize) -> Random {
        Random(Random(seed).next().wrapping_add(number as u64))
    }

    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    /// A number in `0..limit`, or 0 if that is empty.
    pub(crate) fn below(&mut self, limit: usize) -> usize {
        (self.next() % limit.max(1) as u64) as usize
    }

    /// True in this percentage of the calls.
    pub(crate) fn chance(&mut self, percent: usize) -> bool {
        self.below(100) < percent
    }

    pub(crate) fn pick<T: Clone>(&mut self, items: &[T]) -> Option<T> {
        items.get(self.below(items.len())).cloned()
    }

    /// Up to `count` different items.
    pub(crate) fn sample<T: Clone>(&mut self, items: &[T], count: usize) -> Vec<T> {
        let mut left = items.to_vec();
        (0..count.min(items.len()))
            .map(|_| left.remove(self.below(left.len())))
            .collect()
    }

    /// Picks an item in proportion to its weight.
    pub(super) fn weighted<T: Copy>(&mut self, items: &[(T, usize)]) -> T {
        let repeated = items.iter().flat_map(|(item, weight)| vec![*item; *weight]);
        self.pick(&repeated.collect::<Vec<_>>()).unwrap()
    }
}
