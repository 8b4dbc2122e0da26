//! The agent's side of a survey (`answers.rs`). It runs the client's own code for observing a host,
//! against a host that executes each read in this process and records the answer.
//!
//! Invariant: that code can change nothing and connect to nothing. It reaches no other host.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use serde::de::DeserializeOwned;

use super::agent::{Job, JobResult, run_request};
use super::answers::Response;
use super::keys::KeyStore;
use super::link::RpcError;
use super::{RemoteHost, decode, encode};
use crate::Hosts;

/// Name of the agent job.
pub const JOB: &str = "survey";

const ONLY_READS: &str = "a survey only reads";

/// Takes the place of a connection.
pub(super) struct InProcess {
    keys: Arc<KeyStore>,
    has_ended: AtomicBool,
}

impl InProcess {
    pub(super) fn read(&self, request: &str) -> Response {
        run_request(&self.keys, request, Vec::new()).map_err(RpcError::Failed)
    }

    /// Lets all further reads fail. Code that waits for a change is left to the client.
    pub(super) fn end(&self) {
        self.has_ended.store(true, Ordering::Relaxed);
    }

    pub(super) fn has_ended(&self) -> bool {
        self.has_ended.load(Ordering::Relaxed)
    }
}

/// Calls `observe` with the name of this host and the client's request, and sends the client all
/// that it has read.
///
/// # Errors
/// The request can't be decoded.
pub fn serve_job<T: DeserializeOwned>(
    job: &Job<'_>,
    observe: impl FnOnce(Hosts, &str, T),
) -> JobResult {
    let invalid = |error: serde_json::Error| encode(&error.to_string());
    let (name, request): (String, String) = decode(&job.request).map_err(invalid)?;
    let in_process = InProcess {
        keys: Arc::clone(job.keys),
        has_ended: AtomicBool::new(false),
    };
    let answers = Arc::default();
    let host = Arc::new(RemoteHost {
        login_error: None,
        in_process: Some(in_process),
        ..RemoteHost::without_link(&name, ONLY_READS, String::new())
    });
    host.keep_answers_in(Some(Arc::clone(&answers)));
    let request = decode(&request).map_err(invalid)?;
    observe(Hosts::only(host), &name, request);
    answers.export(job.send_bytes);
    Ok(encode(&()))
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::path::{Path, PathBuf};
    use std::time::Duration;

    use etcdha_model::RemoteKey;

    use super::super::Target;
    use super::super::tests::{link, remote_host};
    use super::*;
    use crate::{Host, files};

    const TIMEOUT: Duration = Duration::from_secs(30);

    fn named(name: &str) -> Target {
        Target {
            name: name.to_owned(),
            ..Target::default()
        }
    }

    /// Reads the files `a` and `b` of a directory, and tries to make others.
    fn surveying(job: &Job<'_>) -> JobResult {
        serve_job(job, |hosts, name, dir: PathBuf| {
            let host = hosts.connect(&named(name));
            let _ = files::read(host.path(dir.join("a")));
            let _ = files::write_atomic(host.path(dir.join("written")), b"", 0o600);
            let _ = host.run("touch", &[dir.join("run").to_str().unwrap()], TIMEOUT);
            let _ = files::read(host.path(dir.join("b")));
        })
    }

    fn connected() -> (Hosts, Host, tempfile::TempDir) {
        let host = remote_host(link(surveying), None);
        let hosts = Hosts::only(Arc::clone(host.remote().unwrap()));
        let dir = tempfile::tempdir().unwrap();
        write_all(dir.path(), "1");
        (hosts.clone(), hosts.connect(&named("m1")), dir)
    }

    fn observe(hosts: &Hosts, dir: &Path) -> Arc<crate::Observation> {
        hosts.observe(&|| {
            let request = encode(&dir);
            Box::new(move |_| request.clone())
        })
    }

    fn write_all(dir: &Path, text: &str) {
        for name in ["a", "b", "c"] {
            files::write_atomic(dir.join(name), text.as_bytes(), 0o600).unwrap();
        }
    }

    fn read(host: &Host, dir: &Path, name: &str) -> String {
        String::from_utf8(files::read(host.path(dir.join(name))).unwrap()).unwrap()
    }

    #[test]
    fn the_first_read_brings_the_whole_survey_which_changes_nothing() {
        let (hosts, host, dir) = connected();
        let _observation = observe(&hosts, dir.path());
        assert_eq!(read(&host, dir.path(), "a"), "1");
        write_all(dir.path(), "2");
        assert_eq!(read(&host, dir.path(), "b"), "1");
        assert_eq!(read(&host, dir.path(), "c"), "2");
        write_all(dir.path(), "3");
        assert_eq!(read(&host, dir.path(), "c"), "2");
        assert_eq!(fs::read_dir(&dir).unwrap().count(), 3);
    }

    #[test]
    fn an_added_survey_runs_once_and_replaces_no_answer() {
        let (hosts, host, dir) = connected();
        let other = tempfile::tempdir().unwrap();
        write_all(other.path(), "1");
        let _observation = observe(&hosts, dir.path());
        assert_eq!(read(&host, other.path(), "a"), "1");
        write_all(other.path(), "2");
        let request = encode(&other.path());
        let survey: crate::SurveyRequest = Box::new(move |_| request.clone());
        host.add_survey(&survey);
        assert_eq!(read(&host, other.path(), "a"), "1");
        write_all(other.path(), "3");
        assert_eq!(read(&host, other.path(), "b"), "2");

        host.forget_answers();
        host.add_survey(&survey);
        assert_eq!(read(&host, other.path(), "a"), "3");
        write_all(other.path(), "4");
        assert_eq!(read(&host, other.path(), "b"), "3");
    }

    #[test]
    fn no_answer_outlives_a_change_a_pause_or_the_observation() {
        let (hosts, host, dir) = connected();
        let observation = observe(&hosts, dir.path());
        let write = || files::write_atomic(host.path(dir.path().join("d")), b"", 0o600).unwrap();
        let run = || drop(host.run("true", &[], TIMEOUT).unwrap());
        let ends: [&dyn Fn(); 4] = [&write, &run, &|| host.forget_answers(), &|| {
            hosts.forget_answers();
        }];
        for (number, end) in (2..).zip(ends) {
            let before = read(&host, dir.path(), "a");
            write_all(dir.path(), &number.to_string());
            drop(observe(&hosts, Path::new("")));
            host.query("true", &[], TIMEOUT).unwrap();
            assert_eq!(read(&host, dir.path(), "a"), before);
            end();
            assert_eq!(read(&host, dir.path(), "a"), number.to_string());
        }
        drop(observation);
        for text in ["x", "y"] {
            write_all(dir.path(), text);
            assert_eq!(read(&host, dir.path(), "a"), text);
        }
    }

    #[test]
    fn a_surveyed_key_stays_on_its_host_and_can_be_written_there() {
        let (hosts, host, dir) = connected();
        let key = rcgen::KeyPair::generate().unwrap().serialize_pem();
        write_all(dir.path(), &key);
        let _observation = observe(&hosts, dir.path());
        let placeholder = read(&host, dir.path(), "a");
        assert_eq!(RemoteKey::all_in(placeholder.as_bytes()).len(), 1);
        assert!(!placeholder.contains(key.lines().nth(1).unwrap()));
        write_all(dir.path(), "");
        let copy = dir.path().join("copy");
        files::write_atomic(host.path(&copy), placeholder.as_bytes(), 0o600).unwrap();
        assert_eq!(fs::read_to_string(copy).unwrap(), key);
    }
}
