//! Checks that a kube-apiserver is up and reaches its etcd.
//!
//! A starting apiserver is first unreachable, then answers 403 (to anonymous clients, before RBAC
//! is loaded), then 500, then 200. So anything but full success means "not yet", and the caller
//! sets the deadline. Paths and responses: `apiserver/pkg/server/healthz/healthz.go`.

use etcdha_host::http::request::HttpRequest;
use etcdha_model::KubernetesVersion;
use futures_util::future::join_all;
use serde::Deserialize;

use super::access::ApiAccess;
use super::error::ApiError;
use super::repeat::Repeat;

/// The check for whether the apiserver reaches etcd; a verbose response marks it `[+]` or `[-]`.
const ETCD_CHECK: &str = "etcd";

/// The health paths since Kubernetes 1.16. The last response must list etcd as ok.
const HEALTH_PATHS: &[&str] = &["/livez", "/readyz?verbose"];

/// The health paths before 1.16.
const OLD_HEALTH_PATHS: &[&str] = &["/healthz?verbose"];

/// Why an apiserver is not ready.
#[derive(Debug)]
pub struct NotReady {
    /// The HTTP status, if it has answered.
    pub status: Option<u16>,
    pub why: String,
}

/// Checks that `/livez` and `/readyz?verbose` succeed (`/healthz?verbose` before Kubernetes 1.16),
/// and that etcd is listed as ok.
///
/// # Errors
/// A human-readable reason why it is not ready.
pub async fn ensure_ready(access: &ApiAccess) -> Result<(), String> {
    readiness(access).await.map_err(|not_ready| not_ready.why)
}

/// As [`ensure_ready`], for callers that tell the answers apart.
///
/// # Errors
/// It is not ready.
pub async fn readiness(access: &ApiAccess) -> Result<(), NotReady> {
    check_readiness(access, Repeat::Never).await
}

/// As [`ensure_ready`], but asks again if the apiserver is too slow or too busy to answer. This is
/// for callers that do not poll.
///
/// # Errors
/// As [`ensure_ready`].
pub async fn ensure_ready_with_retries(access: &ApiAccess) -> Result<(), String> {
    check_readiness(access, Repeat::Unanswered)
        .await
        .map_err(|not_ready| not_ready.why)
}

async fn check_readiness(access: &ApiAccess, repeat: Repeat) -> Result<(), NotReady> {
    let mut found = check_paths(access, HEALTH_PATHS, repeat).await;
    // The apiserver lacks the path, or its rules for anonymous clients don't include it.
    let is_unknown = |it: &NotReady| matches!(it.status, Some(403 | 404));
    if found.as_ref().is_err_and(is_unknown) && is_old(access).await {
        found = check_paths(access, OLD_HEALTH_PATHS, repeat).await;
    }
    found
}

async fn check_paths(access: &ApiAccess, paths: &[&str], repeat: Repeat) -> Result<(), NotReady> {
    let requests = paths
        .iter()
        .map(|target| access.send_repeating(HttpRequest::get(target), repeat));
    for (target, answer) in paths.iter().zip(join_all(requests).await) {
        let path = target.split('?').next().unwrap_or(target);
        let answer = answer.map_err(|error| NotReady {
            status: None,
            why: error.to_string(),
        })?;
        let not_ready = |why| NotReady {
            status: Some(answer.status),
            why,
        };
        if answer.status != 200 {
            let failed = failed_checks(&answer.body);
            let detail = if failed.is_empty() {
                String::new()
            } else {
                format!(" (not ok: {})", failed.join(", "))
            };
            return Err(not_ready(format!(
                "{target} answers {}{detail}",
                answer.status
            )));
        }
        if path != *target {
            etcd_is_ok(path, &answer.body).map_err(not_ready)?;
        }
    }
    Ok(())
}

/// Returns true if the apiserver reports a release without `/readyz`.
async fn is_old(access: &ApiAccess) -> bool {
    let version = version(access).await.ok();
    let version = version.and_then(|text| text.parse::<KubernetesVersion>().ok());
    version.is_some_and(|version| !version.at_least(16))
}

/// The release it runs, such as `v1.31.2`.
pub async fn version(access: &ApiAccess) -> Result<String, ApiError> {
    #[derive(Deserialize)]
    #[serde(rename_all = "camelCase")]
    struct Version {
        git_version: String,
    }
    let target = "GET /version";
    let answer = access.send(HttpRequest::get("/version")).await?;
    if answer.status != 200 {
        return Err(ApiError::refused(target, &answer));
    }
    let version: Result<Version, _> = serde_json::from_str(&answer.body);
    version
        .map(|version| version.git_version)
        .map_err(|error| ApiError::Unreadable {
            request: target.to_owned(),
            reason: error.to_string(),
        })
}

/// Returns false if the apiserver rejects the credentials. If nothing answers, that is unknown, and
/// the result is true.
pub async fn accepts_credentials(access: &ApiAccess) -> bool {
    let answer = access.send(HttpRequest::get("/version")).await;
    !answer.is_ok_and(|answer| answer.status == 401)
}

/// The names of the checks marked `[-]`.
pub(super) fn failed_checks(body: &str) -> Vec<&str> {
    let failed = body.lines().filter_map(|line| line.strip_prefix("[-]"));
    failed
        .map(|rest| rest.split_whitespace().next().unwrap_or(rest))
        .collect()
}

/// Looks for `[+]etcd ok`. An excluded check (`[+]etcd excluded: ok`) says nothing about etcd.
fn etcd_is_ok(path: &str, body: &str) -> Result<(), String> {
    let mut signs = body.lines().filter_map(|line| {
        let (sign, rest) = (line.get(..3)?, line.get(3..)?);
        (rest.split_whitespace().next() == Some(ETCD_CHECK)).then_some((sign, rest.trim()))
    });
    match signs.next() {
        Some(("[+]", "etcd ok")) => Ok(()),
        Some((_, rest)) => Err(format!("{path} says {rest}")),
        None => Err(format!("{path} does not report etcd's health")),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::super::access::Credentials;
    use super::*;

    const HEALTHY: &str = "[+]ping ok\n[+]log ok\n[+]etcd ok\n[+]etcd-readiness ok\ncheck passed\n";

    #[test]
    fn only_an_etcd_that_is_ok_counts() {
        let said = |body: &str| etcd_is_ok("/readyz", body);
        assert_eq!(said(HEALTHY), Ok(()));
        let ill = HEALTHY.replace("[+]etcd ok", "[-]etcd failed: reason withheld");
        let why = "/readyz says etcd failed: reason withheld";
        assert_eq!(said(&ill), Err(why.to_owned()));
        assert_eq!(failed_checks(&ill), ["etcd"]);
        let excluded = HEALTHY.replace("[+]etcd ok", "[+]etcd excluded: ok");
        let why = "/readyz says etcd excluded: ok";
        assert_eq!(said(&excluded), Err(why.to_owned()));
        let why = "/readyz does not report etcd's health";
        assert_eq!(said("ok"), Err(why.to_owned()));
    }

    /// What an apiserver of `release` answers when its etcd is as `etcd` says.
    fn answer(release: &str, etcd: &str, path: &str) -> (u16, String) {
        let is_old = ["v1.14.10", "v1.15.12"].contains(&release);
        let checks = HEALTHY.replace("[+]etcd ok", etcd);
        let status = if checks == HEALTHY { 200 } else { 500 };
        match path {
            "/version" => (200, format!(r#"{{"major":"1","gitVersion":"{release}"}}"#)),
            "/livez" if !is_old => (200, "ok".to_owned()),
            "/readyz?verbose" if !is_old => (status, checks),
            "/healthz?verbose" => (status, checks),
            _ => (404, "404 page not found".to_owned()),
        }
    }

    async fn apiserver(release: &'static str, etcd: &'static str) -> ApiAccess {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        tokio::spawn(async move {
            loop {
                let (mut stream, _) = listener.accept().await.unwrap();
                let mut request = vec![0; 4096];
                let length = stream.read(&mut request).await.unwrap();
                let request = String::from_utf8_lossy(&request[..length]).into_owned();
                let path = request.split(' ').nth(1).unwrap_or_default();
                let (status, body) = answer(release, etcd, path);
                let answer = format!(
                    "HTTP/1.1 {status} X\r\nContent-Length: {}\r\n\r\n{body}",
                    body.len()
                );
                stream.write_all(answer.as_bytes()).await.unwrap();
            }
        });
        ApiAccess {
            hosts: etcdha_host::Hosts::default(),
            url: url.parse().unwrap(),
            credentials: Credentials {
                ca: Vec::new(),
                identity: None,
                token: None,
            },
            timeout: Duration::from_secs(5),
        }
    }

    #[tokio::test]
    async fn each_release_is_checked_on_the_paths_that_it_has() {
        let ill = "[-]etcd failed: reason withheld";
        for (release, etcd, expected) in [
            ("v1.15.12", "[+]etcd ok", Ok(())),
            ("v1.31.2", "[+]etcd ok", Ok(())),
            (
                "v1.15.12",
                ill,
                Err("/healthz?verbose answers 500 (not ok: etcd)"),
            ),
            (
                "v1.31.2",
                ill,
                Err("/readyz?verbose answers 500 (not ok: etcd)"),
            ),
            // Older than the supported releases.
            ("v1.14.10", "[+]etcd ok", Err("/livez answers 404")),
        ] {
            let access = apiserver(release, etcd).await;
            let found = ensure_ready(&access).await;
            assert_eq!(found, expected.map_err(str::to_owned), "{release} {etcd}");
        }
    }
}
