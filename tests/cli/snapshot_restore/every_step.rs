//! A restore killed on entering any system call that changes the disk: existing data is untouched,
//! the new directory is complete or absent, and the next run finishes.

use std::fs;
use std::path::Path;
use std::thread;
use std::time::Duration;

use etcdha_testbed::{Call, kill_at_syscall};

use super::{names, sandbox};
use crate::harness::{Sandbox, expect};

/// Longer than a live run may take to lock what it has created.
const SETTLED: Duration = Duration::from_millis(210);

const SEGMENT: &str = "0000000000000000-0000000000000000.wal";

/// No run makes so many calls of one kind.
const MAX_CALLS: usize = 200;

struct Case {
    args: &'static str,
    wal: &'static str,
    /// Empty directories that exist beforehand.
    existing_dirs: &'static [&'static str],
    calls: &'static [Call],
    expected: &'static [&'static str],
}

/// A directory of another member, which no restore may touch.
fn write_old_data(sandbox: &Sandbox) {
    sandbox.file("old/member/snap/db", "old data");
}

fn clear(sandbox: &Sandbox, case: &Case) {
    for name in names(sandbox).iter().filter(|name| *name != "old") {
        fs::remove_dir_all(sandbox.path().join(name)).unwrap();
    }
    for name in case.existing_dirs {
        fs::create_dir(sandbox.path().join(name)).unwrap();
    }
}

fn staged_below(sandbox: &Sandbox, directory: &str) -> Vec<String> {
    let mut files = sandbox.files_below(directory);
    files.retain(|name| name.contains(".etcdha-"));
    files
}

/// Returns the database if the directory exists, and asserts that its WAL is complete then.
fn whole_or_nothing(sandbox: &Sandbox, case: &Case, when: &str) -> Option<Vec<u8>> {
    assert_eq!(sandbox.read("old/member/snap/db"), "old data", "{when}");
    let segment = Path::new(case.wal).join(SEGMENT);
    if !sandbox.has("etcd/member") {
        return None;
    }
    let metadata = fs::metadata(sandbox.path().join(segment)).expect(when);
    assert_eq!(metadata.len(), 64_000_000, "{when}");
    Some(fs::read(sandbox.path().join("etcd/member/snap/db")).expect(when))
}

fn killed_everywhere(case: &Case) {
    let sandbox = sandbox("etcd-3.5-auth.snapshot.db");
    write_old_data(&sandbox);
    clear(&sandbox, case);
    let args: Vec<&str> = case.args.split(' ').collect();
    expect(0, sandbox.run(case.args));
    let expected = whole_or_nothing(&sandbox, case, "first").unwrap();
    let (mut kills, mut unfinished) = (0, 0);
    for call in case.calls {
        for number in 1.. {
            assert!(number < MAX_CALLS, "{call:?} never ends");
            clear(&sandbox, case);
            let when = format!("{call:?} {number}");
            if let Some(output) =
                kill_at_syscall(&sandbox.plain_command(&args), *call, number).unwrap()
            {
                assert_eq!(output.status.code(), Some(0), "{when}: {}", output.stderr);
                break;
            }
            kills += 1;
            let found = whole_or_nothing(&sandbox, case, &when);
            assert!(found.is_none_or(|found| found == expected), "{when}");
            unfinished += usize::from(!sandbox.has("etcd/member"));
            thread::sleep(SETTLED);
            let again = expect(0, sandbox.run(case.args));
            let found = whole_or_nothing(&sandbox, case, &when);
            assert!(found == Some(expected.clone()), "{when}: {}", again.all());
            assert_eq!(names(&sandbox), case.expected, "{when}");
            for directory in case.expected.iter().filter(|name| **name != "old") {
                let left = staged_below(&sandbox, directory);
                assert!(left.is_empty(), "{when}: {left:?}");
            }
        }
    }
    assert!(kills > 15 && unfinished > 10, "{kills} {unfinished}");
    // Later runs have removed the partial receipts of the killed ones.
    expect(0, sandbox.run(case.args));
    let left = staged_below(&sandbox, "state");
    assert!(left.is_empty(), "{left:?}");
}

#[test]
fn killed_at_any_call_with_a_separate_wal_dir() {
    killed_everywhere(&Case {
        args: "snapshot restore s.db --yes --data-dir etcd --wal-dir wal",
        wal: "wal",
        existing_dirs: &[],
        calls: &[
            Call::MKDIR,
            Call::CHMOD,
            Call::FALLOCATE,
            Call::SYNC,
            Call::RENAME,
            Call::UNLINK,
        ],
        expected: &["etcd", "old", "wal"],
    });
}

#[test]
fn killed_at_any_call_within_a_directory_that_is_there() {
    killed_everywhere(&Case {
        args: "snapshot restore s.db --yes --data-dir etcd",
        wal: "etcd/member/wal",
        existing_dirs: &["etcd"],
        calls: &[Call::MKDIR, Call::SYNC, Call::RENAME, Call::UNLINK],
        expected: &["etcd", "old"],
    });
}
