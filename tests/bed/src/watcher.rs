//! A client that watches a writer's keys, and fails over to the next member when one goes silent.
//!
//! Invariant: it resumes from the last revision it saw, so every write is seen once and in order.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use etcd_client::WatchOptions;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use crate::etcd::{Acked, connect};
use crate::writer::WriterConfig;

const IDLE_TIMEOUT: Duration = Duration::from_secs(2);

/// Revisions and their keys.
type Seen = Vec<(i64, String)>;

/// A running watcher. It stops when this value is dropped.
#[derive(Debug)]
pub struct Watcher {
    seen: watch::Receiver<Seen>,
    task: JoinHandle<()>,
}

impl Watcher {
    /// Watches what a writer with this configuration writes, from the first revision.
    pub fn start(config: WriterConfig) -> Watcher {
        let (events, seen) = watch::channel(Seen::new());
        let task = tokio::spawn(async move {
            for endpoint in config.endpoints.iter().cycle() {
                // Members come and go.
                let _ = follow(&config, endpoint, &events).await;
                sleep(IDLE_TIMEOUT / 10).await;
            }
        });
        Watcher { seen, task }
    }

    /// Verifies that each of these writes was seen.
    ///
    /// # Errors
    /// One was not, or events came twice or out of order.
    pub async fn verify(&self, writes: &[Acked], deadline: Duration) -> Result<()> {
        let (mut seen, last) = (self.seen.clone(), writes.last().map(|write| write.revision));
        let caught_up = seen.wait_for(|seen| seen.last().map(|event| event.0) >= last);
        let seen = timeout(deadline, caught_up)
            .await
            .context("the watch did not catch up")??;
        ensure!(
            seen.is_sorted_by(|one, next| one.0 < next.0),
            "events are out of order"
        );
        for write in writes {
            let event = (write.revision, write.key.clone());
            ensure!(
                seen.binary_search(&event).is_ok(),
                "the watch missed {event:?}"
            );
        }
        Ok(())
    }
}

impl Drop for Watcher {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn follow(config: &WriterConfig, endpoint: &str, events: &watch::Sender<Seen>) -> Result<()> {
    let next = events.borrow().last().map_or(1, |event| event.0 + 1);
    let options = WatchOptions::new().with_prefix().with_start_revision(next);
    let mut client = connect(endpoint, config.tls.as_ref(), IDLE_TIMEOUT).await?;
    let mut stream = timeout(
        IDLE_TIMEOUT,
        client.watch(config.prefix.as_str(), Some(options)),
    )
    .await??;
    while let Some(response) = timeout(IDLE_TIMEOUT, stream.message()).await?? {
        for pair in response.events().iter().filter_map(etcd_client::Event::kv) {
            let event = (pair.mod_revision(), pair.key_str()?.to_owned());
            events.send_modify(|seen| seen.push(event));
        }
    }
    Ok(())
}
