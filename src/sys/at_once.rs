//! Work that mostly waits, such as for other hosts, done side by side.

use std::panic::resume_unwind;
use std::thread::{self, ScopedJoinHandle};

/// Does something with all, each on a thread of its own. The results are in their order.
pub fn at_once<T: Send, R: Send>(
    all: impl IntoIterator<Item = T>,
    work: impl Fn(T) -> R + Sync,
) -> Vec<R> {
    thread::scope(|scope| {
        let work = &work;
        let doing = all.into_iter().map(|one| scope.spawn(move || work(one)));
        let doing: Vec<_> = doing.collect();
        let done = doing.into_iter().map(ScopedJoinHandle::join);
        done.map(|one| one.unwrap_or_else(|panic| resume_unwind(panic)))
            .collect()
    })
}
