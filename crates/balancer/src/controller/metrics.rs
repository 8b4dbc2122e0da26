//! Prometheus metrics of the controller; they are listed in `docs/reference/metrics.md`.

use etcdha_model::{MetricFamily, MetricKind, Sample};
use jiff::Timestamp;

use super::health::Health;
use super::probe::Failure;
use super::probe_stats::{BOUNDS, ProbeStats};
use super::status::{ServerView, ServiceView, Status};

type Labels = Vec<(&'static str, String)>;

impl Status {
    /// Collects all metrics.
    pub(super) fn metrics(&self) -> Vec<MetricFamily> {
        let mut families = self.process_metrics();
        families.extend(self.service_metrics());
        families.extend(self.server_metrics());
        families.extend(self.probe_metrics());
        families
    }

    fn process_metrics(&self) -> Vec<MetricFamily> {
        let config = &self.config;
        let one = |value| vec![sample(Vec::new(), value)];
        let info = |label, text: &str| vec![sample(vec![(label, text.to_owned())], 1.0)];
        let sources = self.repairs.iter();
        let repairs = sources
            .map(|(name, count)| sample(vec![("culprit", (*name).to_owned())], number(*count)));
        let reloads = [("taken", config.accepted), ("refused", config.rejected)];
        let reloads =
            reloads.map(|(name, count)| sample(vec![("result", name.to_owned())], number(count)));
        vec![
            gauge(
                "etcdha_build_info",
                "Always 1; the version is a label.",
                info("version", env!("CARGO_PKG_VERSION")),
            ),
            gauge(
                "etcdha_frontend_start_time_seconds",
                "When this process started to manage the front end.",
                one(seconds(self.started_at)),
            ),
            gauge(
                "etcdha_frontend_plane_info",
                "Always 1; the part of the kernel that balances is a label.",
                info("plane", self.plane.as_str()),
            ),
            gauge(
                "etcdha_frontend_config_info",
                "Always 1; the hash of the active configuration is a label.",
                info("sha256", &config.hash),
            ),
            gauge(
                "etcdha_frontend_config_loaded_timestamp_seconds",
                "When the active configuration was loaded.",
                one(seconds(config.loaded)),
            ),
            gauge(
                "etcdha_frontend_config_last_reload_timestamp_seconds",
                "When a configuration was last loaded or rejected.",
                one(seconds(config.last_attempt)),
            ),
            gauge(
                "etcdha_frontend_config_last_reload_successful",
                "0 while the current file can't be loaded.",
                one(flag(config.error.is_none())),
            ),
            counter(
                "etcdha_frontend_config_reloads_total",
                "Configurations that were loaded or rejected since the start.",
                reloads.into(),
            ),
            gauge(
                "etcdha_frontend_kernel_right",
                "0 while the kernel can't be brought in sync.",
                one(flag(self.kernel_error.is_none())),
            ),
            counter(
                "etcdha_frontend_reconcile_failures_total",
                "Failed attempts to bring the kernel in sync.",
                one(number(self.reconcile_failures)),
            ),
            counter(
                "etcdha_frontend_repairs_total",
                "Times that other programs' changes in the kernel were reverted, by probable source.",
                repairs.collect(),
            ),
            counter(
                "etcdha_frontend_listen_failures_total",
                "Failed attempts to listen on the address of this page.",
                one(number(self.listen_failures)),
            ),
            counter(
                "etcdha_frontend_fail_opens_total",
                "Times that no server was healthy, so that others were tried.",
                one(number(self.fail_opens)),
            ),
        ]
    }

    fn service_metrics(&self) -> Vec<MetricFamily> {
        let open = self.services.iter().map(|service| {
            let labels = vec![("service", service.key.to_string())];
            sample(labels, flag(self.failed_open.contains_key(&service.key)))
        });
        let reachable = self.services.iter().map(|service| {
            let labels = vec![("service", service.key.to_string())];
            sample(labels, flag(!self.blocked.contains_key(&service.key)))
        });
        vec![
            gauge(
                "etcdha_frontend_failed_open",
                "1 while no server is healthy, so that others are tried.",
                open.collect(),
            ),
            gauge(
                "etcdha_frontend_reachable",
                "0 while clients of this node do not get through to servers that are ready, or not always.",
                reachable.collect(),
            ),
        ]
    }

    fn server_metrics(&self) -> Vec<MetricFamily> {
        let by_count = |count: fn(&ServerView) -> Option<u64>| {
            self.per_server(|_, server| count(server).map(number).into_iter().collect())
        };
        let words = ["ready", "unready", "dead"];
        let transitions = self
            .transitions
            .iter()
            .flat_map(|((key, address), counts)| {
                words.iter().zip(counts).map(move |(word, count)| {
                    let mut labels = labels(key.to_string(), address.to_string());
                    labels.push(("to", (*word).to_owned()));
                    sample(labels, number(*count))
                })
            });
        vec![
            gauge(
                "etcdha_frontend_server_up",
                "1 where the server is ready, whether drained by hand or not.",
                self.per_server(|_, it| vec![flag(it.health == Health::Up)]),
            ),
            gauge(
                "etcdha_frontend_server_state",
                "1 for the state that the server is in, 0 for the others.",
                self.states(),
            ),
            gauge(
                "etcdha_frontend_server_drained_by_hand",
                "1 where somebody drained the server.",
                self.per_server(|_, it| vec![flag(it.manual_drain.is_some())]),
            ),
            gauge(
                "etcdha_frontend_server_weight",
                "The server's weight in the kernel; absent where it is not in the table.",
                self.per_server(|_, it| it.weight.map(f64::from).into_iter().collect()),
            ),
            gauge(
                "etcdha_frontend_server_active_connections",
                "Established connections.",
                by_count(|it| it.connections.map(|it| it.0.into())),
            ),
            gauge(
                "etcdha_frontend_server_inactive_connections",
                "Connections that are opening or closing.",
                by_count(|it| it.connections.map(|it| it.1.into())),
            ),
            counter(
                "etcdha_frontend_server_connections_total",
                "Connections since the server was added to the kernel's table (IPVS only).",
                by_count(|it| it.counters.map(|it| it.connections)),
            ),
            counter(
                "etcdha_frontend_server_client_bytes_total",
                "Bytes from clients since then (IPVS only).",
                by_count(|it| it.counters.map(|it| it.bytes_in)),
            ),
            counter(
                "etcdha_frontend_server_answer_bytes_total",
                "Bytes to clients since then (IPVS only).",
                by_count(|it| it.counters.map(|it| it.bytes_out)),
            ),
            counter(
                "etcdha_frontend_server_transitions_total",
                "Changes of the server's health, by what it became.",
                transitions.collect(),
            ),
        ]
    }

    fn states(&self) -> Vec<Sample> {
        let all = ["ready", "draining", "drained", "unready", "dead", "unknown"];
        let servers = self.services.iter().flat_map(|service| {
            let servers = service.servers.iter();
            servers.map(|server| (service.key.to_string(), server))
        });
        let samples = servers.flat_map(|(key, server)| {
            let state = server.state();
            all.map(|word| {
                let mut labels = labels(key.clone(), server.address.to_string());
                labels.push(("state", word.to_owned()));
                sample(labels, flag(word == state))
            })
        });
        samples.collect()
    }

    fn probe_metrics(&self) -> Vec<MetricFamily> {
        let servers = || self.probes.iter();
        let failures = servers().flat_map(|(address, probes)| {
            let counts = Failure::NAMES.iter().zip(probes.failures);
            counts.map(|(reason, count)| {
                let labels = vec![
                    ("server", address.to_string()),
                    ("reason", (*reason).to_owned()),
                ];
                sample(labels, number(count))
            })
        });
        let times = servers().flat_map(|(address, probes)| histogram(&address.to_string(), probes));
        vec![
            MetricFamily {
                name: "etcdha_frontend_probe_seconds",
                help: "How long probes took, including failed ones.",
                kind: MetricKind::Histogram,
                samples: times.collect(),
            },
            counter(
                "etcdha_frontend_probe_failures_total",
                "Failed probes, by class.",
                failures.collect(),
            ),
        ]
    }

    /// One sample for each value of each server.
    fn per_server(&self, values: impl Fn(&ServiceView, &ServerView) -> Vec<f64>) -> Vec<Sample> {
        let mut samples = Vec::new();
        for service in &self.services {
            for server in &service.servers {
                let values = values(service, server).into_iter();
                samples.extend(values.map(|value| {
                    sample(
                        labels(service.key.to_string(), server.address.to_string()),
                        value,
                    )
                }));
            }
        }
        samples
    }
}

fn labels(service: String, server: String) -> Labels {
    vec![("service", service), ("server", server)]
}

fn histogram(server: &str, probes: &ProbeStats) -> Vec<Sample> {
    let part = |suffix, more: Option<String>, value| {
        let mut labels = vec![("server", server.to_owned())];
        labels.extend(more.map(|bound| ("le", bound)));
        Sample {
            suffix,
            labels,
            value,
        }
    };
    let mut below = 0;
    let buckets = BOUNDS.iter().zip(probes.buckets);
    let mut samples: Vec<_> = buckets
        .map(|(bound, count)| {
            below += count;
            part("_bucket", Some(bound.to_string()), number(below))
        })
        .collect();
    let all = number(probes.count);
    samples.push(part("_bucket", Some("+Inf".to_owned()), all));
    samples.push(part("_sum", None, probes.sum.as_secs_f64()));
    samples.push(part("_count", None, all));
    samples
}

fn sample(labels: Labels, value: f64) -> Sample {
    Sample {
        suffix: "",
        labels,
        value,
    }
}

fn gauge(name: &'static str, help: &'static str, samples: Vec<Sample>) -> MetricFamily {
    family(MetricKind::Gauge, name, help, samples)
}

fn counter(name: &'static str, help: &'static str, samples: Vec<Sample>) -> MetricFamily {
    family(MetricKind::Counter, name, help, samples)
}

fn family(
    kind: MetricKind,
    name: &'static str,
    help: &'static str,
    samples: Vec<Sample>,
) -> MetricFamily {
    MetricFamily {
        name,
        help,
        kind,
        samples,
    }
}

#[expect(clippy::cast_precision_loss, reason = "exact up to 9 petabytes")]
fn number(count: u64) -> f64 {
    count as f64
}

fn flag(yes: bool) -> f64 {
    f64::from(u8::from(yes))
}

#[expect(clippy::cast_precision_loss, reason = "milliseconds have 42 bits")]
fn seconds(time: Timestamp) -> f64 {
    time.as_millisecond() as f64 / 1000.0
}
