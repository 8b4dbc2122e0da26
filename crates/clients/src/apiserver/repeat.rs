//! Repeats a read after a timeout, a lost connection, or the status 429 or 5xx.
//!
//! A refused connection is not repeated: that apiserver is down, and the caller should ask another.
//! Priority and fairness answers 429 with `Retry-After`, also to an administrator.

use std::time::Duration;

use etcdha_host::http::request::{HttpError, HttpErrorKind, HttpRequest, HttpResponse};
use tokio::time::{Instant, sleep};

use super::access::ApiAccess;

/// The pause before the first repetition. Each further one is twice as long.
const FIRST_PAUSE: Duration = Duration::from_millis(250);

/// The limits for one read.
#[derive(Clone, Copy)]
struct RetryLimits {
    /// No attempt starts later than this many timeouts after the first.
    timeouts: u32,
    /// The most attempts, unless the server itself asks for another.
    attempts: u32,
}

/// Outlasts an election in etcd, and two timeouts.
const USUAL: RetryLimits = RetryLimits {
    timeouts: 3,
    attempts: 5,
};

const QUICK: RetryLimits = RetryLimits {
    timeouts: 1,
    attempts: 3,
};

tokio::task_local! {
    static LIMITS: RetryLimits;
}

/// Runs `work` so that none of its reads is repeated after a timeout. Commands that only report use
/// this, because a dead apiserver must cost them one timeout and no more.
pub async fn with_quick_reads<T>(work: impl Future<Output = T>) -> T {
    LIMITS.scope(QUICK, work).await
}

/// Undoes [`with_quick_reads`] for `work`, whose apiservers have just answered. A timeout then means
/// that they are busy.
pub async fn with_usual_reads<T>(work: impl Future<Output = T>) -> T {
    LIMITS.scope(USUAL, work).await
}

/// The failures after which a request is sent again.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Repeat {
    /// None.
    Never,
    /// Those that leave the question open. For a health check, 500 is an answer.
    Unanswered,
    /// Also errors of the server.
    AnyFailure,
}

impl Repeat {
    fn applies_to(self, result: &Result<HttpResponse, HttpError>) -> bool {
        match result {
            _ if self == Self::Never => false,
            Ok(response) if response.status >= 500 => self == Self::AnyFailure,
            Ok(response) => response.status == 429,
            Err(error) => matches!(
                error.kind,
                HttpErrorKind::Timeout | HttpErrorKind::Interrupted
            ),
        }
    }
}

impl ApiAccess {
    /// Sends a request that changes nothing, and returns the result of the last attempt.
    pub(super) async fn send_repeating(
        &self,
        request: HttpRequest<'_>,
        repeat: Repeat,
    ) -> Result<HttpResponse, HttpError> {
        let limits = LIMITS.try_with(|limits| *limits).unwrap_or(USUAL);
        let limit = self.timeout.saturating_mul(limits.timeouts);
        let begin = Instant::now();
        let mut failures = 0;
        loop {
            let result = self.send(request.clone()).await;
            if !repeat.applies_to(&result) {
                return result;
            }
            let pause = match result
                .as_ref()
                .ok()
                .and_then(|response| response.retry_after)
            {
                Some(wanted) => wanted.max(FIRST_PAUSE),
                None => {
                    failures += 1;
                    FIRST_PAUSE * 2_u32.pow(failures - 1)
                }
            };
            if failures >= limits.attempts || begin.elapsed().saturating_add(pause) >= limit {
                return result;
            }
            tracing::debug!("{request:?} at {} is repeated in {pause:?}", self.url);
            sleep(pause).await;
        }
    }
}

#[cfg(test)]
pub(super) mod tests {
    use std::sync::{Arc, Mutex};

    use serde_json::json;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;
    use crate::apiserver::{Credentials, ensure_ready_with_retries};

    /// Keeps the connection open without an answer.
    const SILENCE: &str = "silence";
    /// Closes the connection without an answer.
    const CLOSE: &str = "";
    const OBJECT: &str = "HTTP/1.1 200 OK\r\n\r\n{}";
    const BROKEN: &str = "HTTP/1.1 500 Error\r\n\r\n";

    /// Serves these responses in turn, and records the path of each request.
    pub(in crate::apiserver) async fn serve(
        responses: &[&str],
    ) -> (ApiAccess, Arc<Mutex<Vec<String>>>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        let responses: Vec<_> = responses.iter().map(ToString::to_string).collect();
        let paths = Arc::new(Mutex::new(Vec::new()));
        let recorded = Arc::clone(&paths);
        tokio::spawn(async move {
            let mut silent = Vec::new();
            for response in responses {
                let (mut stream, _) = listener.accept().await.unwrap();
                let mut request = vec![0; 4096];
                let length = stream.read(&mut request).await.unwrap();
                let request = String::from_utf8_lossy(&request[..length]);
                let path = request.split(' ').nth(1).unwrap();
                recorded.lock().unwrap().push(path.to_owned());
                if response == SILENCE {
                    silent.push(stream);
                } else {
                    // The client hangs up on a response that is too large.
                    let _ = stream.write_all(response.as_bytes()).await;
                }
            }
        });
        let access = ApiAccess {
            hosts: etcdha_host::Hosts::default(),
            url: url.parse().unwrap(),
            credentials: Credentials {
                ca: Vec::new(),
                identity: None,
                token: None,
            },
            timeout: Duration::from_secs(20),
        };
        (access, paths)
    }

    #[tokio::test]
    async fn a_read_outlasts_failures_and_waits_as_long_as_it_is_told() {
        let throttled = "HTTP/1.1 429 Busy\r\nRetry-After: 2\r\n\r\n";
        let (access, _) = serve(&[CLOSE, BROKEN, throttled, OBJECT]).await;
        let begin = Instant::now();
        assert_eq!(access.object("/x").await, Ok(Some(json!({}))));
        assert!(begin.elapsed() >= Duration::from_millis(2750));
    }

    #[tokio::test]
    async fn a_timeout_is_repeated_unless_reads_are_to_be_quick() {
        let (mut access, _) = serve(&[SILENCE, SILENCE, OBJECT]).await;
        access.timeout = Duration::from_secs(2);
        let error = with_quick_reads(access.object("/x")).await.unwrap_err();
        assert!(error.to_string().contains("no answer within"), "{error}");
        assert_eq!(access.object("/x").await, Ok(Some(json!({}))));
    }

    #[tokio::test]
    async fn repetitions_end() {
        let (access, paths) = serve(&[BROKEN; 9]).await;
        let error = with_quick_reads(access.object("/x")).await.unwrap_err();
        assert_eq!(error.status(), Some(500));
        assert_eq!(paths.lock().unwrap().len(), 3);

        let (access, _) = serve(&["HTTP/1.1 429 Busy\r\nRetry-After: 3600\r\n\r\n", OBJECT]).await;
        assert_eq!(access.object("/x").await.unwrap_err().status(), Some(429));
    }

    #[tokio::test]
    async fn writes_refusals_and_failed_health_checks_are_not_repeated() {
        let (access, paths) = serve(&[
            BROKEN,
            "HTTP/1.1 403 No\r\n\r\n",
            CLOSE,
            BROKEN,
            BROKEN,
            OBJECT,
        ])
        .await;
        let written = access.patch("/write", &json!({})).await;
        assert_eq!(written.unwrap_err().status(), Some(500));
        assert_eq!(
            access.object("/read").await.unwrap_err().status(),
            Some(403)
        );
        let health = ensure_ready_with_retries(&access).await;
        assert_eq!(health.unwrap_err(), "/livez answers 500");
        // Of the two health checks, only the one without an answer was sent again.
        let paths = paths.lock().unwrap();
        assert_eq!(paths[..2], ["/write", "/read"]);
        assert_eq!(paths.len(), 5, "{paths:?}");
    }
}
