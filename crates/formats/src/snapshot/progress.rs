//! Progress reporting and cancellation for long operations.

use std::sync::atomic::{AtomicU64, Ordering};

/// Receives the number of bytes read so far, about once per megabyte; returns false to cancel.
pub type ProgressFn<'a> = &'a (dyn Fn(u64) -> bool + Sync);

/// The number of bytes between two calls of a [`ProgressFn`].
pub(super) const REPORT_INTERVAL: u64 = 1 << 20;

/// Sums the bytes read by several threads.
pub(super) struct SharedProgress<'a> {
    on_progress: ProgressFn<'a>,
    bytes: AtomicU64,
}

impl<'a> SharedProgress<'a> {
    pub(super) fn new(on_progress: ProgressFn<'a>) -> Self {
        Self {
            on_progress,
            bytes: AtomicU64::new(0),
        }
    }

    /// Returns a counter for one thread.
    pub(super) fn for_thread(&self) -> ThreadProgress<'_> {
        ThreadProgress {
            shared: self,
            bytes: 0,
            is_reported: false,
        }
    }

    /// Returns a counter for data that was already reported: it only polls for cancellation.
    pub(super) fn cancel_check(&self) -> ThreadProgress<'_> {
        ThreadProgress {
            is_reported: true,
            ..self.for_thread()
        }
    }

    /// Adds bytes and reports the total. Returns false if cancelled.
    #[must_use]
    pub(super) fn report(&self, more: u64) -> bool {
        (self.on_progress)(self.bytes.fetch_add(more, Ordering::Relaxed) + more)
    }
}

/// Counts what one thread reads.
pub(super) struct ThreadProgress<'a> {
    shared: &'a SharedProgress<'a>,
    /// The bytes not reported yet.
    bytes: u64,
    is_reported: bool,
}

impl ThreadProgress<'_> {
    /// Adds bytes. Returns false if cancelled.
    #[must_use]
    pub(super) fn add(&mut self, bytes: usize) -> bool {
        self.bytes += bytes as u64;
        if self.bytes < REPORT_INTERVAL {
            return true;
        }
        let bytes = std::mem::take(&mut self.bytes);
        self.shared.report(if self.is_reported { 0 } else { bytes })
    }
}
