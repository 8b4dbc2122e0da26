//! Writes a large new file on a background thread while its contents are still being produced. A
//! second thread syncs it periodically, so that the final sync is short.
//!
//! Invariant: data written before a `seek` reaches the file before data written after it. An I/O
//! error is returned by the next call, or by [`WriteBehind::finish`].

use std::fs::File;
use std::io::{self, Seek, SeekFrom, Write};
use std::mem;
use std::sync::mpsc::{self, Receiver, SyncSender, TrySendError};
use std::thread::{self, JoinHandle};

/// Bytes buffered for one write: small enough to stay in the CPU cache.
const CHUNK_BYTES: usize = 1 << 18;
/// Chunks that may be queued.
const MAX_QUEUED: usize = 4;
/// A sync is started after this many chunks.
const SYNC_EVERY: usize = 128;

/// A file that is written in the background.
#[derive(Debug)]
pub struct WriteBehind {
    buffer: Vec<u8>,
    commands: Option<SyncSender<Command>>,
    /// Buffers that were written and can be filled again.
    spare: Receiver<Vec<u8>>,
    writer: Option<JoinHandle<io::Result<File>>>,
}

#[derive(Debug)]
enum Command {
    Write(Vec<u8>),
    Seek(u64),
}

impl WriteBehind {
    /// Starts writing at the file's current position.
    ///
    /// # Errors
    /// The file handle can't be cloned for the second thread.
    pub fn new(file: File) -> io::Result<Self> {
        let (commands, received) = mpsc::sync_channel(MAX_QUEUED);
        let (recycle, spare) = mpsc::sync_channel(MAX_QUEUED + 1);
        let shared = file.try_clone()?;
        let writer = thread::spawn(move || write_all(file, shared, &received, &recycle));
        Ok(Self {
            buffer: Vec::with_capacity(CHUNK_BYTES),
            commands: Some(commands),
            spare,
            writer: Some(writer),
        })
    }

    /// Waits until everything is written. The caller must still sync the file.
    ///
    /// # Errors
    /// A write or sync failed.
    pub fn finish(mut self) -> io::Result<File> {
        self.flush_buffer()?;
        self.end()
    }

    fn flush_buffer(&mut self) -> io::Result<()> {
        if self.buffer.is_empty() {
            return Ok(());
        }
        let mut next = self.spare.try_recv().unwrap_or_default();
        next.clear();
        next.reserve(CHUNK_BYTES);
        let full = mem::replace(&mut self.buffer, next);
        self.send_command(Command::Write(full))
    }

    fn send_command(&mut self, command: Command) -> io::Result<()> {
        let sent = self
            .commands
            .as_ref()
            .is_some_and(|to| to.send(command).is_ok());
        if sent {
            Ok(())
        } else {
            // The writer has stopped because of an error.
            self.end().and_then(|_| Err(gone()))
        }
    }

    fn end(&mut self) -> io::Result<File> {
        self.commands = None;
        match self.writer.take().ok_or_else(gone)?.join() {
            Ok(ended) => ended,
            Err(panic) => std::panic::resume_unwind(panic),
        }
    }
}

fn gone() -> io::Error {
    io::Error::other("the file's writer has ended")
}

impl Write for WriteBehind {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.buffer.len() + bytes.len() > CHUNK_BYTES {
            self.flush_buffer()?;
        }
        self.buffer.extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        self.flush_buffer()
    }
}

impl Seek for WriteBehind {
    /// Supports only `SeekFrom::Start`; other positions are unknown while writes are queued.
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        let SeekFrom::Start(offset) = to else {
            return Err(io::ErrorKind::Unsupported.into());
        };
        self.flush_buffer()?;
        self.send_command(Command::Seek(offset))?;
        Ok(offset)
    }
}

impl Drop for WriteBehind {
    /// Waits for the writer, so nothing writes to the file afterwards.
    fn drop(&mut self) {
        self.commands = None;
        if let Some(writer) = self.writer.take() {
            let _ = writer.join();
        }
    }
}

fn write_all(
    mut file: File,
    shared: File,
    received: &Receiver<Command>,
    recycle: &SyncSender<Vec<u8>>,
) -> io::Result<File> {
    // One sync at a time. The final sync also reports a failure.
    let (request_sync, sync_requests) = mpsc::sync_channel(1);
    let syncing = thread::spawn(move || sync_requests.iter().try_for_each(|()| shared.sync_data()));
    let mut written = 0;
    for command in received {
        match command {
            Command::Seek(offset) => {
                file.seek(SeekFrom::Start(offset))?;
            }
            Command::Write(chunk) => {
                file.write_all(&chunk)?;
                // Drop the buffer if enough spare ones are queued.
                let _ = recycle.try_send(chunk);
                written += 1;
                if written % SYNC_EVERY == 0
                    && request_sync.try_send(()) == Err(TrySendError::Disconnected(()))
                {
                    break;
                }
            }
        }
    }
    drop(request_sync);
    match syncing.join() {
        Ok(synced) => synced.map(|()| file),
        Err(panic) => std::panic::resume_unwind(panic),
    }
}

#[cfg(test)]
mod tests {
    use std::fs::OpenOptions;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(16))]
        #[test]
        fn what_is_written_is_what_is_read(
            pieces in proptest::collection::vec(0_usize..3_000_000, 0..8),
            head in proptest::collection::vec(any::<u8>(), 1..64),
        ) {
            let dir = tempfile::tempdir().unwrap();
            let path = dir.path().join("file");
            let mut expected = vec![0; 64];
            let mut behind = WriteBehind::new(File::create(&path).unwrap()).unwrap();
            behind.write_all(&expected).unwrap();
            for (number, size) in (1_u8..).zip(pieces) {
                let piece = vec![number; size];
                behind.write_all(&piece).unwrap();
                expected.extend(piece);
            }
            behind.seek(SeekFrom::Start(0)).unwrap();
            behind.write_all(&head).unwrap();
            expected[..head.len()].copy_from_slice(&head);
            behind.finish().unwrap();
            prop_assert!(std::fs::read(&path).unwrap() == expected);
        }
    }

    #[test]
    fn the_error_is_that_of_the_file() {
        let full = OpenOptions::new().write(true).open("/dev/full").unwrap();
        let mut behind = WriteBehind::new(full).unwrap();
        let written = behind.write_all(&vec![1; 64 << 20]);
        let error = written
            .and_then(|()| behind.finish().map(|_| ()))
            .unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::StorageFull);
    }
}
