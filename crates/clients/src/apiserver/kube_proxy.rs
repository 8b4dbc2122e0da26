//! Finds out whether a kube-proxy has synced.
//!
//! Its pod has no probe, and its `/healthz` answers 200 "while it's starting up", however long that
//! takes (`pkg/proxy/healthcheck`). The proof is the metric [`LAST_SYNC`], which is set only after
//! it has received all Services and endpoints and has written its rules. Metrics are served on the
//! node's loopback address. Where that can't be reached, the start of its log tells whether it has
//! received them.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};

use etcdha_host::Hosts;
use etcdha_host::http::request::{self, HttpErrorKind, HttpRequest};
use etcdha_model::kubernetes::{Pod, ProxySync};
use etcdha_model::{EtcdUrl, Host};
use hyper::Method;
use serde::Deserialize;
use serde_json::{Value, json};

use super::access::ApiAccess;
use super::config_map::config_map_entry;
use super::error::ApiError;
use super::pod::list_pods;

const NAME: &str = "kube-proxy";
const DAEMON_SET: &str = "/apis/apps/v1/namespaces/kube-system/daemonsets/kube-proxy";
const SELECTOR: &str = "labelSelector=k8s-app%3Dkube-proxy";
const CONTROLLER: &str = "system:serviceaccount:kube-system:daemon-set-controller";
const METRICS_PORT: u16 = 10249;
const LAST_SYNC: &str = "kubeproxy_sync_proxy_rules_last_timestamp_seconds";

/// The most characters of a line of the log that are quoted. The cause is at its end.
const MAX_QUOTE: usize = 160;

/// kubeadm's DaemonSet of kube-proxy.
#[derive(Clone, Debug)]
pub struct KubeProxy {
    pub pods: Vec<Pod>,
    /// The number of Nodes that should have one.
    pub desired: usize,
    metrics: SocketAddr,
}

/// True if the authorizer has denied a request, and not an admission plugin.
fn lacks_permission(error: &ApiError) -> bool {
    let text = error.to_string();
    text.contains("cannot impersonate") || text.contains("cannot create resource")
}

impl KubeProxy {
    /// Reads it; `None` if there is none, because a network plugin does its work.
    pub async fn read(access: &ApiAccess) -> Result<Option<Self>, ApiError> {
        let (set, pods, config) = tokio::try_join!(
            access.object(DAEMON_SET),
            Self::list(access, SELECTOR),
            config_map_entry(access, "kube-system", NAME, "config.conf"),
        )?;
        Ok(set.map(|set| {
            let desired = set["status"]["desiredNumberScheduled"].as_u64();
            Self {
                pods,
                desired: desired.and_then(|count| count.try_into().ok()).unwrap_or(0),
                metrics: Self::metrics_address(&config.unwrap_or_default()),
            }
        }))
    }

    /// Asks the apiserver, without creating anything, whether it would accept a new pod of this
    /// DaemonSet from its controller. It does not while an admission webhook is down, for example.
    ///
    /// # Errors
    /// The pod would be rejected, or the apiserver does not answer.
    pub async fn try_new_pod(access: &ApiAccess, daemon_set: &Value) -> Result<(), ApiError> {
        let (set, template) = (&daemon_set["metadata"], &daemon_set["spec"]["template"]);
        let pod = json!({
            "apiVersion": "v1",
            "kind": "Pod",
            "metadata": {
                "generateName": "kube-proxy-",
                "labels": template["metadata"]["labels"],
                "annotations": template["metadata"]["annotations"],
                "ownerReferences": [{
                    "apiVersion": "apps/v1",
                    "kind": "DaemonSet",
                    "name": set["name"],
                    "uid": set["uid"],
                    "controller": true,
                }],
            },
            "spec": template["spec"],
        });
        let request = |impersonate| HttpRequest {
            method: Method::POST,
            json: Some(pod.to_string()),
            impersonate,
            ..HttpRequest::get("/api/v1/namespaces/kube-system/pods?dryRun=All")
        };
        match access.send_checked(request(Some(CONTROLLER))).await {
            // A policy may treat an administrator differently, so that is only the second choice.
            Err(error) if error.status() == Some(403) && lacks_permission(&error) => {
                access.send_checked(request(None)).await.map(drop)
            }
            answer => answer.map(drop),
        }
    }

    /// Like [`KubeProxy::try_new_pod`], for the DaemonSet as it is now.
    ///
    /// # Errors
    /// As for that function.
    pub async fn ensure_replaceable(access: &ApiAccess) -> Result<(), ApiError> {
        match access.object(DAEMON_SET).await? {
            Some(daemon_set) => Self::try_new_pod(access, &daemon_set).await,
            None => Ok(()),
        }
    }

    /// Lists the pods that are on one Node now.
    pub async fn pods_on(access: &ApiAccess, node: &str) -> Result<Vec<Pod>, ApiError> {
        let query = format!("{SELECTOR}&fieldSelector=spec.nodeName%3D{node}");
        Self::list(access, &query).await
    }

    async fn list(access: &ApiAccess, query: &str) -> Result<Vec<Pod>, ApiError> {
        let mut pods = list_pods(access, query).await?;
        pods.retain(|pod| pod.owner.as_deref() == Some(NAME));
        Ok(pods)
    }

    /// Asks one of its pods. `from_node` dials from that pod's node, if that is possible.
    pub async fn sync_of(
        &self,
        access: &ApiAccess,
        pod: &Pod,
        from_node: Option<&Hosts>,
    ) -> ProxySync {
        if !pod.is_running {
            let stopped = ProxySync::NotSynced(format!("its pod does not run ({})", pod.state));
            return Self::add_log(stopped, access, pod).await;
        }
        let url = EtcdUrl::new(false, Host::Ip(self.metrics.ip()), self.metrics.port());
        let mut by_metrics = ProxySync::Unknown("its node can't be reached by ssh".to_owned());
        if let Some(hosts) = from_node {
            let answer = request::get(hosts, &url, "/metrics", None, access.timeout).await;
            by_metrics = match answer {
                Ok(response) if response.status == 200 => match sync_in_metrics(&response.body) {
                    synced @ ProxySync::Synced(_) => return synced,
                    other => other,
                },
                Ok(response) => ProxySync::Unknown(format!("{url} answers {}", response.status)),
                // It serves its metrics only after it has read its Node.
                Err(error) if error.kind == HttpErrorKind::Refused => {
                    ProxySync::Unknown(format!("nothing listens at {url}"))
                }
                Err(error) => ProxySync::Unknown(error.to_string()),
            };
        }
        Self::add_log(by_metrics, access, pod).await
    }

    async fn add_log(found: ProxySync, access: &ApiAccess, pod: &Pod) -> ProxySync {
        let path = format!("{}/log?container={NAME}&limitBytes=262144", pod.path());
        match access.send_checked(HttpRequest::get(&path)).await {
            Ok(log) => sync_with_log(found, &log.body),
            Err(_) => found,
        }
    }

    /// Where a kube-proxy with this KubeProxyConfiguration serves its metrics, seen from its node.
    pub fn metrics_address(config: &str) -> SocketAddr {
        #[derive(Default, Deserialize)]
        #[serde(default, rename_all = "camelCase")]
        struct Config {
            bind_address: Option<String>,
            metrics_bind_address: Option<String>,
        }
        let config: Config = etcdha_model::yaml::from_str(config).unwrap_or_default();
        let text = config.metrics_bind_address.unwrap_or_default();
        let is_ipv6 = config
            .bind_address
            .is_some_and(|address| address.contains(':'));
        let default = if is_ipv6 {
            IpAddr::from(Ipv6Addr::LOCALHOST)
        } else {
            IpAddr::from(Ipv4Addr::LOCALHOST)
        };
        let mut address = text
            .parse()
            .unwrap_or_else(|_| SocketAddr::new(text.parse().unwrap_or(default), METRICS_PORT));
        if address.ip().is_unspecified() {
            address.set_ip(default);
        }
        address
    }
}

/// The labels and the value of each sample of a metric.
fn samples<'a>(metrics: &'a str, name: &'a str) -> impl Iterator<Item = &'a str> {
    let rests = metrics
        .lines()
        .filter_map(move |line| line.strip_prefix(name));
    rests.filter(|rest| rest.starts_with([' ', '{']))
}

/// Judges kube-proxy's metrics, in Prometheus' text format.
pub fn sync_in_metrics(metrics: &str) -> ProxySync {
    // Since 1.33 there is one sample for each address family, and none before the first sync.
    let mut times = samples(metrics, LAST_SYNC).filter_map(|sample| {
        let (_, value) = sample.rsplit_once(' ')?;
        value.parse::<f64>().ok()
    });
    if !times.any(|time| time > 0.0) {
        return ProxySync::NotSynced("it has not written its rules".to_owned());
    }
    let server = samples(metrics, "rest_client_requests_total").find_map(|sample| {
        let (_, rest) = sample.split_once("host=\"")?;
        let (host, _) = rest.split_once('"')?;
        host.parse().or_else(|_| format!("{host}:443").parse()).ok()
    });
    ProxySync::Synced(server)
}

/// Adds what the start of the log shows to what the metrics have shown.
pub fn sync_with_log(sync: ProxySync, log: &str) -> ProxySync {
    let is_logged = |cache: &str| {
        let mut lines = log.lines();
        lines.any(|line| line.contains("Caches are synced") && line.contains(cache))
    };
    let has_received = is_logged("service config") && is_logged("endpoint");
    // A log that was rotated lacks both the start and these lines.
    let has_start = log.contains("Waiting for caches to sync");
    let error = log.lines().rfind(|line| line.starts_with(['E', 'W']));
    let explained = |why: &str| match error {
        Some(line) => {
            // The cause is at the end of the error, and only source locations follow it.
            let line = line.split(" logger=").next().unwrap_or(line);
            let skipped = line.chars().count().saturating_sub(MAX_QUOTE);
            let quote: String = line.chars().skip(skipped).collect();
            let cut = if skipped > 0 { "…" } else { "" };
            ProxySync::NotSynced(format!("{why}; it has logged: {cut}{quote}"))
        }
        None => ProxySync::NotSynced(why.to_owned()),
    };
    let has_exited = error
        .is_some_and(|line| line.starts_with("Error: ") || line.contains("\"command failed\""));
    let lacks_node = log.contains("failed to list *v1.Node") || log.contains("retrieve node");
    match sync {
        ProxySync::NotSynced(why) => explained(&why),
        ProxySync::Unknown(_) if has_received => ProxySync::Synced(None),
        ProxySync::Unknown(_) if has_exited => explained("it has exited"),
        ProxySync::Unknown(_) if has_start || lacks_node => {
            explained("it has not received the Services")
        }
        other => other,
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn only_a_time_of_the_last_sync_is_proof() {
        let requests = "rest_client_requests_total{code=\"200\",host=\"api.test:6443\"} 4\n";
        let server = Some("api.test:6443".parse().unwrap());
        for sample in [" 1.7e+09", "{ip_family=\"IPv4\"} 1.7e+09"] {
            let metrics = format!("{LAST_SYNC}{sample}\n{requests}");
            assert_eq!(sync_in_metrics(&metrics), ProxySync::Synced(server.clone()));
        }
        for sample in [" 0", "_other 5"] {
            let found = sync_in_metrics(&format!("{LAST_SYNC}{sample}\n{requests}"));
            assert!(matches!(found, ProxySync::NotSynced(_)), "{sample}");
        }
    }

    #[test]
    fn the_log_decides_only_without_metrics() {
        let unknown = || ProxySync::Unknown("no ssh".to_owned());
        let old = "I1 Caches are synced for service config\nI1 Caches are synced for endpoint slice config";
        let new = "I1 \"Caches are synced\" controller=\"endpoint slice config\"\n\
                   I1 \"Caches are synced\" controller=\"service config\"";
        for log in [old, new] {
            assert_eq!(sync_with_log(unknown(), log), ProxySync::Synced(None));
            let failing = ProxySync::NotSynced("no rules".to_owned());
            assert_eq!(sync_with_log(failing.clone(), log), failing);
        }
        assert_eq!(sync_with_log(unknown(), "I1 a later line"), unknown());
        let stuck = sync_with_log(
            unknown(),
            "I1 Waiting for caches to sync\nE1 Service Unavailable logger=\"x\"",
        );
        let why = "it has not received the Services; it has logged: E1 Service Unavailable";
        assert_eq!(stuck, ProxySync::NotSynced(why.to_owned()));
    }

    #[test]
    fn the_configuration_says_where_the_metrics_are() {
        for (config, expected) in [
            ("metricsBindAddress: \"\"\nmode: ipvs", "127.0.0.1:10249"),
            ("metricsBindAddress: 0.0.0.0", "127.0.0.1:10249"),
            ("metricsBindAddress: 0.0.0.0:9000", "127.0.0.1:9000"),
            ("bindAddress: '::'", "[::1]:10249"),
            ("", "127.0.0.1:10249"),
        ] {
            assert_eq!(
                KubeProxy::metrics_address(config).to_string(),
                expected,
                "{config}"
            );
        }
    }

    proptest! {
        #[test]
        fn no_text_panics_or_passes_for_proof(text in "(E|\\PC|\n){0,300}") {
            let _ = KubeProxy::metrics_address(&text);
            let found = sync_with_log(sync_in_metrics(&text), &text);
            prop_assert!(matches!(found, ProxySync::NotSynced(_)));
        }
    }
}
