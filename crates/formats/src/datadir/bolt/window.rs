//! A read-ahead buffer, so that adjacent pages cost one read.
//!
//! Invariant: for any file, the bytes read needlessly are a fraction of those used.

use super::error::BoltError;
use super::read_at::ReadAt;

/// The largest read-ahead: small enough for a CPU's L2 cache, large enough that system calls don't
/// matter.
const MAX_READ_AHEAD: usize = 256 * 1024;
const MIN_READ_AHEAD: usize = 16 * 1024;

/// A range of a file's bytes. The buffer is reused.
#[derive(Debug)]
pub(super) struct Window {
    buffer: Vec<u8>,
    start: u64,
    length: usize,
    /// The bytes requested since the last read.
    served: usize,
    limit: usize,
}

impl Window {
    pub(super) fn new() -> Self {
        Self {
            buffer: Vec::new(),
            start: 0,
            length: 0,
            served: 0,
            limit: MAX_READ_AHEAD,
        }
    }

    /// The current read-ahead limit, which shrinks after reads that were mostly unused.
    pub(super) fn limit(&self) -> u64 {
        self.limit as u64
    }

    /// Returns where `need` bytes at `offset` start in [`Window::bytes`], if they are buffered.
    pub(super) fn find(&mut self, offset: u64, need: usize) -> Option<usize> {
        let inside = usize::try_from(offset.checked_sub(self.start)?).ok()?;
        let end = inside.checked_add(need)?;
        if end > self.length {
            return None;
        }
        self.served += need;
        Some(inside)
    }

    /// Reads `length` bytes at `offset`, which the caller has found to lie within the file.
    pub(super) fn read<R: ReadAt>(
        &mut self,
        source: &R,
        offset: u64,
        length: usize,
    ) -> Result<(), BoltError> {
        self.limit = if self.served < self.length / 4 {
            self.limit / 4
        } else {
            (self.limit * 2).clamp(MIN_READ_AHEAD, MAX_READ_AHEAD)
        };
        (self.length, self.served) = (0, 0);
        if self.buffer.len() < length {
            self.buffer.resize(length, 0);
        }
        source
            .read_exact_at(&mut self.buffer[..length], offset)
            .map_err(|error| BoltError::io(offset, length, error))?;
        (self.start, self.length) = (offset, length);
        Ok(())
    }

    /// The bytes of the last read.
    pub(super) fn bytes(&self) -> &[u8] {
        &self.buffer[..self.length]
    }
}
