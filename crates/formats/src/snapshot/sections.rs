//! Reads a bucket in parallel sections. The `key` bucket is nearly all of a file, so this makes use
//! of several CPUs.

use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use rustix::process::setpriority_process;

use crate::datadir::bolt::{BoltError, Bucket, Entries, Image, PageSet, ReadAt};

/// A few per CPU, so that the workers finish at about the same time.
const SECTIONS: u16 = 16;
/// More workers would only wait for the disk or for memory.
const MAX_WORKERS: usize = 4;
/// Workers yield to the digest thread, whose work can't be split, and to an etcd on this machine.
const NICENESS: i32 = 5;

/// Calls `read` with the number and entries of each section; the sections are the same on every
/// call. Returns the results in file order, and `reached` with the bucket's pages added.
///
/// # Errors
/// The error of the first section for which `read` fails; the source fails; a page is in two trees.
pub(super) fn read_in_parallel<R, P, E>(
    image: &Image<R>,
    bucket: &Bucket,
    reached: PageSet,
    read: impl Fn(usize, &mut Entries<'_, R>) -> Result<P, E> + Sync,
) -> Result<(Vec<P>, PageSet), E>
where
    R: ReadAt + Sync,
    P: Send,
    E: From<BoltError> + Send,
{
    let sections = image.sections(bucket, SECTIONS)?;
    let workers = thread::available_parallelism().map_or(1, |n| n.get().min(MAX_WORKERS));
    let workers = workers.min(sections.len());
    let sections: Vec<_> = sections
        .into_iter()
        .map(|it| Mutex::new(Some(it)))
        .collect();
    let next = AtomicUsize::new(0);
    let work = || -> Vec<_> {
        let claims = std::iter::repeat_with(|| next.fetch_add(1, Ordering::Relaxed));
        let claims = claims.map_while(|claim| Some((claim, take(sections.get(claim)?)?)));
        claims
            .map(|(number, mut section)| {
                (
                    number,
                    read(number, &mut section).map(|results| (results, section)),
                )
            })
            .collect()
    };
    let mut parts = thread::scope(|scope| {
        let work = || {
            // If this is not permitted, the run only takes longer.
            let _ = setpriority_process(None, NICENESS);
            work()
        };
        let workers: Vec<_> = (0..workers).map(|_| scope.spawn(work)).collect();
        let mut parts = Vec::new();
        for worker in workers {
            match worker.join() {
                Ok(more) => parts.extend(more),
                Err(panic) => std::panic::resume_unwind(panic),
            }
        }
        parts
    });
    parts.sort_unstable_by_key(|(number, _)| *number);
    let (mut results, mut sections) = (Vec::new(), Vec::new());
    for (_, part) in parts {
        let (this, section) = part?;
        results.push(this);
        sections.push(section);
    }
    Ok((results, image.join(sections, reached)?))
}

fn take<T>(section: &Mutex<Option<T>>) -> Option<T> {
    // A worker that panicked ends the run anyway.
    section.lock().ok()?.take()
}
