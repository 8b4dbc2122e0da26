//! The record of a walk, in `target/tmp/walk`: every command with its output, and every fault.
//!
//! Invariant: each entry is written at once, so the record survives a test that is killed.

use std::fmt::Display;
use std::fs::{self, File};
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::time::Instant;

use etcdha_testbed::Host;

use super::settings::Settings;

pub(super) struct Transcript {
    dir: PathBuf,
    file: File,
    start: Instant,
    /// The moves and their commands, without output.
    outline: Mutex<Vec<String>>,
}

impl Transcript {
    /// Replaces the record of an earlier walk with the same settings.
    pub(super) fn create(settings: Settings) -> Transcript {
        let (seed, moves, release) = (settings.seed, settings.moves, settings.release_name());
        let name = format!("walk/seed-{seed}-moves-{moves}-etcd-{release}");
        let dir = Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
        let _ = fs::remove_dir_all(&dir);
        fs::create_dir_all(&dir).unwrap();
        Transcript {
            file: File::create(dir.join(FILE)).unwrap(),
            dir,
            start: Instant::now(),
            outline: Mutex::default(),
        }
    }

    pub(super) fn path(&self) -> PathBuf {
        self.dir.join(FILE)
    }

    /// Adds an entry to the file alone.
    pub(super) fn detail(&self, text: impl Display) {
        let entry = format!("{}\n", self.stamped(text).trim_end());
        (&self.file).write_all(entry.as_bytes()).unwrap();
    }

    /// Adds a line to the file and to the outline.
    pub(super) fn event(&self, line: impl Display) {
        self.outline.lock().unwrap().push(self.stamped(&line));
        self.detail(line);
    }

    pub(super) fn outline(&self) -> String {
        self.outline.lock().unwrap().join("\n")
    }

    /// Copies the hosts' logs, which are removed with the bed.
    pub(super) fn keep_logs(&self, hosts: &[Host]) {
        for host in hosts {
            for program in ["etcd", "kubelet"] {
                let copy = self.dir.join(format!("{}-{program}.log", host.name()));
                fs::write(copy, host.log(program)).unwrap();
            }
        }
    }

    fn stamped(&self, text: impl Display) -> String {
        format!("[{:4} s] {text}", self.start.elapsed().as_secs())
    }
}

const FILE: &str = "transcript.txt";
