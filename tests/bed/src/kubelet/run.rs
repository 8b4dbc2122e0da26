//! The stand-in's main loop: scan the directory, advance every pod, write the status.
//!
//! Invariant: nothing in the loop blocks; probes run in threads of their own.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result};

use super::backoff::Backoff;
use super::source::Source;
use super::status::Status;
use super::worker::Worker;

/// How long a change may go unnoticed. The real kubelet is notified by the kernel immediately.
const TICK: Duration = Duration::from_millis(50);

/// Command-line options of the stand-in.
#[derive(Debug, Clone, clap::Args)]
pub struct Options {
    /// The manifest directory
    #[arg(long, value_name = "DIR")]
    pub manifests: PathBuf,
    /// A program that every image holds
    #[arg(long = "bin", value_name = "NAME=PATH", value_parser = parse_program)]
    pub programs: Vec<(String, PathBuf)>,
    /// Where the containers' outputs go, as CONTAINER.log
    #[arg(long, value_name = "DIR", default_value = "/var/log/testbed")]
    pub log_dir: PathBuf,
    /// Where the containers' root directories are built
    #[arg(long, value_name = "DIR", default_value = "/run/testbed-kubelet")]
    pub state_dir: PathBuf,
    /// Where the state of the pods is written, as JSON
    #[arg(long, value_name = "FILE")]
    pub status: Option<PathBuf>,
    /// Start a changed pod beside the old one that is still ending
    #[arg(long)]
    pub overlapping: bool,
    /// Delete no pod, as a kubelet that has reached no apiserver since it started
    #[arg(long)]
    pub without_apiserver: bool,
    /// With --without-apiserver, start the ended container of a changed pod once more
    #[arg(long)]
    pub restart_old_containers: bool,
    /// The node's name
    #[arg(long, value_name = "NAME", default_value = "localhost")]
    pub node: String,
}

fn parse_program(text: &str) -> Result<(String, PathBuf), String> {
    let (name, path) = text
        .split_once('=')
        .ok_or_else(|| format!("expected NAME=PATH, found {text}"))?;
    Ok((name.to_owned(), PathBuf::from(path)))
}

/// The file next to the status file whose creation makes the stand-in simulate a restart.
pub(crate) fn restart_request(status: &Path) -> PathBuf {
    status.with_extension("restart")
}

/// Runs static pods until this process is killed.
///
/// # Errors
/// A directory cannot be created, or the status cannot be written.
pub fn run(options: &Options) -> Result<()> {
    // Linux shares CPU time between sessions first: with its own session, this host gets as much as
    // one with a real kubelet.
    let _ = rustix::process::setsid();
    for directory in [&options.log_dir, &options.state_dir] {
        fs::create_dir_all(directory).with_context(|| format!("make {}", directory.display()))?;
    }
    super::images::serve(&options.state_dir)?;
    let mut source = Source::new(options.manifests.clone());
    let mut backoff = Backoff::default();
    let mut workers: BTreeMap<String, Worker> = BTreeMap::new();
    let mut orphans: Vec<Worker> = Vec::new();
    let mut last_status = None;
    log(&format!("watching {}", options.manifests.display()));
    loop {
        let now = Instant::now();
        for line in source.poll(now) {
            log(&line);
        }
        let request = options.status.as_deref().map(restart_request);
        if request.is_some_and(|request| fs::remove_file(request).is_ok()) {
            // Containers survive a kubelet restart; its in-memory state does not.
            log("restarted");
            backoff = Backoff::default();
            let forgotten = workers.extract_if(.., |_, worker| worker.is_abandoned);
            orphans.extend(forgotten.map(|(_, worker)| worker));
        }
        reconcile(&source, &mut workers, options);
        for worker in workers.values_mut().chain(&mut orphans) {
            worker.tick(now, &mut backoff, options);
        }
        workers.retain(|_, worker| !worker.is_gone());
        let status = Status {
            pods: workers.values().map(Worker::status).collect(),
            refused: source.refused(),
        };
        if let Some(path) = options.status.as_deref()
            && last_status.as_ref() != Some(&status)
        {
            write_status(path, &status)?;
            last_status = Some(status);
        }
        thread::sleep(TICK);
    }
}

/// Stops the pods that are no longer desired, and starts the new ones whose key is free: their name
/// or, when pods may overlap, their name and UID.
fn reconcile(source: &Source, workers: &mut BTreeMap<String, Worker>, options: &Options) {
    let desired = source.desired();
    for worker in workers.values_mut() {
        let same_name = desired.get(&worker.pod.full_name());
        let is_unwanted = same_name.is_none_or(|pod| pod.uid != worker.pod.uid);
        if options.without_apiserver {
            worker.is_abandoned = is_unwanted;
            if is_unwanted && same_name.is_some() && options.restart_old_containers {
                worker.restart_once();
            }
        } else if is_unwanted {
            worker.terminate();
        }
    }
    for (name, pod) in desired {
        let key = if options.overlapping {
            format!("{name}/{}", pod.uid)
        } else {
            name.clone()
        };
        workers
            .entry(key)
            .or_insert_with(|| Worker::new(pod.clone()));
    }
}

fn write_status(path: &Path, status: &Status) -> Result<()> {
    let staged = path.with_extension("new");
    let text = serde_json::to_vec_pretty(status).context("encode the status")?;
    fs::write(&staged, text).with_context(|| format!("write {}", staged.display()))?;
    fs::rename(&staged, path).with_context(|| format!("write {}", path.display()))
}

/// Writes a line to the stand-in's log, which is its standard error.
pub(crate) fn log(line: &str) {
    let now = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default();
    let seconds = now.as_secs() % 86_400;
    eprintln!(
        "{:02}:{:02}:{:02}.{:03} {line}",
        seconds / 3600,
        seconds / 60 % 60,
        seconds % 60,
        now.subsec_millis()
    );
}
