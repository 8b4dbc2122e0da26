//! Serves the status page, the JSON report and the metrics over HTTP.
//!
//! Invariant: a failure to listen never stops reconciliation. It is logged once and retried.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use etcdha_host::http::server::{Content, ContentKind};
use etcdha_host::{Hosts, http};
use etcdha_model::render_families;
use jiff::Timestamp;

use super::event::Event;
use super::page;
use super::report::{API_VERSION, ControllerReport, KIND};
use super::status::SharedStatus;

/// Delay before the next attempt to listen.
const RETRY_DELAY: Duration = Duration::from_secs(5);

/// Serves the shared status forever.
pub(super) async fn serve(address: SocketAddr, status: Arc<SharedStatus>, emit: impl Fn(Event)) {
    let mut reported = false;
    let listener = loop {
        match http::server::listen(address).await {
            Ok(listener) => break listener,
            Err(error) => {
                let why = error.to_string();
                let first = !std::mem::replace(&mut reported, true);
                emit(Event::NotListening {
                    address,
                    why,
                    first,
                });
                tokio::time::sleep(RETRY_DELAY).await;
            }
        }
    };
    if reported {
        emit(Event::Listening(address));
    }
    let handler = move |path: &str| respond(&status, path);
    http::server::serve(listener, Arc::new(handler)).await;
}

fn respond(status: &SharedStatus, path: &str) -> Option<Content> {
    match path {
        "/healthz" => Some(Content {
            kind: ContentKind::Plain,
            is_healthy: status.is_alive(),
            body: if status.is_alive() {
                "ok\n".to_owned()
            } else {
                "the reconcile loop is stuck\n".to_owned()
            },
        }),
        "/metrics" => Some(render_families(&status.lock().metrics()).into()),
        "/status.json" => {
            status.report_requests.notify_one();
            let report = status.lock().report(Timestamp::now());
            let body = serde_json::to_string_pretty(&report).ok()?;
            Some(Content {
                kind: ContentKind::Json,
                is_healthy: true,
                body: body + "\n",
            })
        }
        "/" => {
            let report = status.lock().report(Timestamp::now());
            Some(Content {
                kind: ContentKind::Html {
                    policy: page::content_security_policy(),
                },
                is_healthy: true,
                body: page::page(&report),
            })
        }
        _ => None,
    }
}

/// Fetches the status from a controller. Returns `None` if there is no response, or if another
/// program responds.
pub async fn fetch_status(
    hosts: &Hosts,
    address: SocketAddr,
    timeout: Duration,
) -> Option<ControllerReport> {
    let url = format!("http://{address}").parse().ok()?;
    let answer = http::request::get(hosts, &url, "/status.json", None, timeout).await;
    let body = answer.ok().filter(|it| it.status == 200)?.body;
    let report: ControllerReport = serde_json::from_str(&body).ok()?;
    (report.kind == KIND && report.api_version == API_VERSION).then_some(report)
}
