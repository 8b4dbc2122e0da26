//! Runs work that mostly waits, such as calls to other hosts, in parallel.

use std::panic::resume_unwind;
use std::thread::{self, ScopedJoinHandle};

/// Calls `work` on each item, each on its own thread. The results are in input order.
pub fn parallel_map<T: Send, R: Send>(
    items: impl IntoIterator<Item = T>,
    work: impl Fn(T) -> R + Sync,
) -> Vec<R> {
    thread::scope(|scope| {
        let work = &work;
        let threads = items
            .into_iter()
            .map(|item| scope.spawn(move || work(item)));
        let threads: Vec<_> = threads.collect();
        let done = threads.into_iter().map(ScopedJoinHandle::join);
        done.map(|item| item.unwrap_or_else(|panic| resume_unwind(panic)))
            .collect()
    })
}
