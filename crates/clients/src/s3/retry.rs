//! Decides whether a request that has failed is sent again, and when.

use std::time::Duration;

use super::error::S3Error;

/// The delays between attempts, in milliseconds.
const DELAYS: [u64; 3] = [300, 1000, 3000];

/// The further delays of a job that nobody waits for, while the store asks it to slow down.
const UNATTENDED_DELAYS: [u64; 5] = [10_000, 20_000, 30_000, 60_000, 60_000];

/// The attempts of one request.
pub(super) struct Retries {
    failures: usize,
    is_unattended: bool,
}

impl Retries {
    pub(super) fn new(is_unattended: bool) -> Self {
        Self {
            failures: 0,
            is_unattended,
        }
    }

    /// Waits for the next attempt, or returns the error if there is none.
    pub(super) async fn wait(&mut self, error: S3Error) -> Result<(), S3Error> {
        let Some(delay) = self.delay_after(&error) else {
            return Err(error);
        };
        tracing::debug!(%error, "asked again");
        self.failures += 1;
        tokio::time::sleep(delay).await;
        Ok(())
    }

    fn delay_after(&self, error: &S3Error) -> Option<Duration> {
        let attempts = if error.is_throttling() && self.is_unattended {
            DELAYS.len() + UNATTENDED_DELAYS.len()
        } else if error.is_transient() {
            DELAYS.len()
        } else {
            // A policy that has just been changed may not have reached all of the store's servers.
            usize::from(error.is_denial())
        };
        let mut delays = DELAYS.into_iter().chain(UNATTENDED_DELAYS).take(attempts);
        delays.nth(self.failures).map(Duration::from_millis)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn total_wait(is_unattended: bool, status: u16, code: &str) -> u128 {
        let error = S3Error::refused("get", status, &format!("<Code>{code}</Code>"));
        let delay = |failures| {
            let retries = Retries {
                failures,
                is_unattended,
            };
            retries.delay_after(&error)
        };
        (0..).map_while(delay).map(|it| it.as_millis()).sum()
    }

    #[test]
    fn only_an_unattended_job_waits_for_minutes_and_only_for_throttling() {
        assert_eq!(total_wait(false, 503, "SlowDown"), 4300);
        assert_eq!(total_wait(true, 503, "SlowDown"), 184_300);
        assert_eq!(total_wait(true, 500, "InternalError"), 4300);
        assert_eq!(total_wait(true, 403, "AccessDenied"), 300);
        assert_eq!(total_wait(true, 403, "SignatureDoesNotMatch"), 0);
        assert_eq!(total_wait(true, 404, "NoSuchKey"), 0);
    }
}
