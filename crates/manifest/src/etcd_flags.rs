//! The flags that each etcd release accepts, and their types.
//!
//! Read from the flag sets of every release of 3.4 (to 3.4.45), 3.5 (to 3.5.33) and 3.6 (to
//! 3.6.14): `etcdmain/config.go` and `embed/config.go`. Within a minor release flags were only ever
//! added. 3.7 (3.7.1) adds none, and drops every `experimental-*` flag, `discovery` and
//! `discovery-proxy`. etcd exits with status 2 on a flag it does not know, so this decides whether
//! a pod starts.

use etcdha_model::{EtcdVersion, ExtraArg};

/// The type of a flag's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    /// A boolean, which takes no separate argument.
    Boolean,
    /// An integer.
    Number,
    /// A Go duration.
    Duration,
    /// A comma-separated list of URLs.
    Urls,
    /// A file's path.
    File,
    /// A directory's path.
    Directory,
    /// Anything else.
    Text,
    /// Accepted and without effect.
    Ignored,
}

/// A flag of etcd.
#[derive(Clone, Copy, Debug)]
pub(crate) struct KnownFlag {
    pub(crate) name: &'static str,
    pub(crate) kind: Kind,
    /// The first patch release of each supported minor release that knows it.
    since: [u8; 4],
}

/// Stands for "no release of this minor".
const NEVER: u8 = u8::MAX;

const fn row(name: &'static str, kind: Kind, since: [u8; 4]) -> KnownFlag {
    KnownFlag { name, kind, since }
}

/// Looks up a flag of any release by name.
pub(crate) fn find(name: &str) -> Option<&'static KnownFlag> {
    TABLE
        .binary_search_by(|flag| flag.name.cmp(name))
        .ok()
        .map(|index| &TABLE[index])
}

/// True for a boolean flag, for which Go's parser consumes no separate argument.
pub(crate) fn is_boolean(name: &str) -> bool {
    find(name).is_some_and(|flag| matches!(flag.kind, Boolean | Ignored))
}

/// True for a flag that names a file which etcd reads.
pub fn names_a_file(name: &str) -> bool {
    find(name).is_some_and(|flag| flag.kind == File)
}

/// Returns the files that etcd reads because of a flag. `--auth-token` names its keys among other
/// options, as in `jwt,pub-key=FILE,priv-key=FILE,sign-method=RS256`.
pub fn files_in_flag<'a>(name: &str, value: &'a str) -> Vec<&'a str> {
    if name != "auth-token" {
        return Vec::from_iter((names_a_file(name) && !value.is_empty()).then_some(value));
    }
    let options = value.split(',').filter_map(|option| option.split_once('='));
    let keys = options
        .filter(|(option, path)| matches!(*option, "pub-key" | "priv-key") && !path.is_empty());
    keys.map(|(_, path)| path).collect()
}

/// True when `version` accepts the flag.
pub fn knows(version: &EtcdVersion, name: &str) -> bool {
    find(name).is_some_and(|flag| flag.is_in(version))
}

/// True for a flag that only other releases than `version` have.
pub(crate) fn is_lacking(version: &EtcdVersion, name: &str) -> bool {
    find(name).is_some_and(|flag| !flag.is_in(version))
}

/// The known name that is most similar to `name`, if any is close enough.
pub(crate) fn nearest(name: &str) -> Option<&'static str> {
    const NEAR: f64 = 0.85;
    let scored = TABLE
        .iter()
        .map(|flag| (strsim::jaro_winkler(flag.name, name), flag.name));
    let best = scored.max_by(|a, b| a.0.total_cmp(&b.0))?;
    (best.0 >= NEAR).then_some(best.1)
}

/// What to write instead of a flag that is deprecated, removed or not yet added in a release.
pub(crate) fn replacement(name: &str, version: &EtcdVersion) -> Option<String> {
    if let (Some(gate), true) = (gate_of(name), knows(version, "feature-gates")) {
        return Some(format!("--feature-gates={gate}=true"));
    }
    let candidate = match name {
        "debug" => return Some("--log-level=debug".into()),
        "log-output" => "log-outputs".to_owned(),
        _ => match name.strip_prefix("experimental-") {
            Some(plain) => plain.to_owned(),
            None => format!("experimental-{name}"),
        },
    };
    knows(version, &candidate).then(|| format!("--{candidate}"))
}

/// The feature gate that replaces an experimental flag.
pub(crate) fn gate_of(name: &str) -> Option<&'static str> {
    let found = FEATURE_GATES.iter().find(|(flag, _)| *flag == name);
    found.map(|(_, gate)| *gate)
}

/// True when `--name=value` is the newer spelling of the experimental flag `old`, or sets its gate.
///
/// etcd 3.6 is the only release that reads both, and exits when it gets both, even with equal
/// values (`Validate` and `SetFeatureGatesFromExperimentalFlags` in `server/embed/config.go`).
pub(crate) fn supersedes(name: &str, value: &str, old: &str) -> bool {
    let Some(gate) = gate_of(old) else {
        return old.strip_prefix("experimental-") == Some(name);
    };
    let mut gates = value.split(',').filter_map(|entry| entry.split_once('='));
    name == "feature-gates" && gates.any(|(found, _)| found.trim() == gate)
}

/// The same settings with every experimental flag in its newer spelling, if `version` has one.
/// Flags that became gates are added to the last `feature-gates`, or else to `default_gates`.
pub(crate) fn respelled(
    args: &[ExtraArg],
    version: &EtcdVersion,
    default_gates: &str,
) -> Vec<ExtraArg> {
    let mut result: Vec<ExtraArg> = Vec::new();
    let mut gates = Vec::new();
    for arg in args {
        let plain = arg.name.strip_prefix("experimental-");
        match gate_of(&arg.name).filter(|_| knows(version, "feature-gates")) {
            Some(gate) => gates.push((gate, arg)),
            None => result.push(ExtraArg {
                name: (plain.filter(|plain| knows(version, plain)))
                    .unwrap_or(&arg.name)
                    .to_owned(),
                value: arg.value.clone(),
            }),
        }
    }
    if gates.is_empty() {
        return result;
    }
    let given = result.iter().rposition(|arg| arg.name == "feature-gates");
    let given = given.map_or_else(|| default_gates.to_owned(), |at| result.remove(at).value);
    let is_replaced = |entry: &str| {
        let mut gates = gates.iter();
        gates.any(|(_, old)| supersedes("feature-gates", entry, &old.name))
    };
    let kept = given.split(',').filter(|entry| !is_replaced(entry));
    let mut entries: Vec<String> = kept.map(str::to_owned).collect();
    entries.extend(
        gates
            .iter()
            .map(|(gate, old)| format!("{gate}={}", old.value)),
    );
    result.push(ExtraArg {
        name: "feature-gates".to_owned(),
        value: entries.join(","),
    });
    result
}

impl KnownFlag {
    /// True when `version` accepts it.
    pub(crate) fn is_in(&self, version: &EtcdVersion) -> bool {
        let (3, minor) = version.minor() else {
            return false;
        };
        let index = usize::try_from(minor.saturating_sub(4)).unwrap_or(usize::MAX);
        let since = self
            .since
            .get(index)
            .copied()
            .filter(|&since| since != NEVER);
        since.is_some_and(|since| version.patch() >= u64::from(since))
    }

    /// The releases that know it, formatted for a message.
    pub(crate) fn releases(&self) -> String {
        let minors = EtcdVersion::SUPPORTED.iter().zip(self.since);
        let known = minors.filter(|(_, since)| *since != NEVER);
        let texts: Vec<String> = known
            .map(|(minor, since)| match since {
                0 => (*minor).to_owned(),
                since => format!("{minor} from {minor}.{since}"),
            })
            .collect();
        texts.join(", ")
    }
}

/// Experimental booleans of 3.5 that became feature gates in 3.6 (`server/features`).
pub(crate) const FEATURE_GATES: [(&str, &str); 6] = [
    ("experimental-initial-corrupt-check", "InitialCorruptCheck"),
    (
        "experimental-compact-hash-check-enabled",
        "CompactHashCheck",
    ),
    (
        "experimental-txn-mode-write-with-shared-buffer",
        "TxnModeWriteWithSharedBuffer",
    ),
    (
        "experimental-stop-grpc-service-on-defrag",
        "StopGRPCServiceOnDefrag",
    ),
    ("experimental-enable-lease-checkpoint", "LeaseCheckpoint"),
    (
        "experimental-enable-lease-checkpoint-persist",
        "LeaseCheckpointPersist",
    ),
];

use Kind::{Boolean, Directory, Duration, File, Ignored, Number, Text, Urls};

#[rustfmt::skip]
const TABLE: &[KnownFlag] = &[
    row("advertise-client-urls", Urls, [0, 0, 0, 0]),
    row("auth-token", Text, [0, 0, 0, 0]),
    row("auth-token-ttl", Number, [10, 0, 0, 0]),
    row("auto-compaction-mode", Text, [0, 0, 0, 0]),
    row("auto-compaction-retention", Text, [0, 0, 0, 0]),
    row("auto-tls", Boolean, [0, 0, 0, 0]),
    row("backend-batch-interval", Duration, [0, 0, 0, 0]),
    row("backend-batch-limit", Number, [0, 0, 0, 0]),
    row("backend-bbolt-freelist-type", Text, [NEVER, 0, 0, 0]),
    row("bcrypt-cost", Number, [0, 0, 0, 0]),
    row("bootstrap-defrag-threshold-megabytes", Number, [NEVER, NEVER, 0, 0]),
    row("cert-file", File, [0, 0, 0, 0]),
    row("cipher-suites", Text, [0, 0, 0, 0]),
    row("client-cert-allowed-hostname", Text, [0, 0, 0, 0]),
    row("client-cert-auth", Boolean, [0, 0, 0, 0]),
    row("client-cert-file", File, [NEVER, 0, 0, 0]),
    row("client-crl-file", File, [0, 0, 0, 0]),
    row("client-key-file", File, [NEVER, 0, 0, 0]),
    row("cluster-active-size", Ignored, [0, 0, 0, 0]),
    row("cluster-remove-delay", Ignored, [0, 0, 0, 0]),
    row("cluster-sync-interval", Ignored, [0, 0, 0, 0]),
    row("compact-hash-check-time", Duration, [NEVER, NEVER, 0, 0]),
    row("compaction-batch-limit", Number, [NEVER, NEVER, 0, 0]),
    row("compaction-sleep-interval", Duration, [NEVER, NEVER, 0, 0]),
    row("config", Ignored, [0, 0, 0, 0]),
    row("config-file", File, [0, 0, 0, 0]),
    row("corrupt-check-time", Duration, [NEVER, NEVER, 0, 0]),
    row("cors", Text, [0, 0, 0, 0]),
    row("data-dir", Directory, [0, 0, 0, 0]),
    row("debug", Boolean, [0, NEVER, NEVER, NEVER]),
    row("discovery", Text, [0, 0, 0, NEVER]),
    row("discovery-cacert", File, [NEVER, NEVER, 0, 0]),
    row("discovery-cert", File, [NEVER, NEVER, 0, 0]),
    row("discovery-dial-timeout", Duration, [NEVER, NEVER, 0, 0]),
    row("discovery-endpoints", Text, [NEVER, NEVER, 0, 0]),
    row("discovery-fallback", Text, [0, 0, 0, 0]),
    row("discovery-insecure-skip-tls-verify", Boolean, [NEVER, NEVER, 0, 0]),
    row("discovery-insecure-transport", Boolean, [NEVER, NEVER, 0, 0]),
    row("discovery-keepalive-time", Duration, [NEVER, NEVER, 0, 0]),
    row("discovery-keepalive-timeout", Duration, [NEVER, NEVER, 0, 0]),
    row("discovery-key", File, [NEVER, NEVER, 0, 0]),
    row("discovery-password", Text, [NEVER, NEVER, 0, 0]),
    row("discovery-proxy", Text, [0, 0, 0, NEVER]),
    row("discovery-request-timeout", Duration, [NEVER, NEVER, 0, 0]),
    row("discovery-srv", Text, [0, 0, 0, 0]),
    row("discovery-srv-name", Text, [0, 0, 0, 0]),
    row("discovery-token", Text, [NEVER, NEVER, 0, 0]),
    row("discovery-user", Text, [NEVER, NEVER, 0, 0]),
    row("distributed-tracing-address", Text, [NEVER, NEVER, 0, 0]),
    row("distributed-tracing-instance-id", Text, [NEVER, NEVER, 0, 0]),
    row("distributed-tracing-sampling-rate", Number, [NEVER, NEVER, 0, 0]),
    row("distributed-tracing-service-name", Text, [NEVER, NEVER, 0, 0]),
    row("downgrade-check-time", Duration, [NEVER, NEVER, 0, 0]),
    row("election-timeout", Number, [0, 0, 0, 0]),
    row("enable-distributed-tracing", Boolean, [NEVER, NEVER, 0, 0]),
    row("enable-grpc-gateway", Boolean, [0, 0, 0, 0]),
    row("enable-log-rotation", Boolean, [NEVER, 0, 0, 0]),
    row("enable-pprof", Boolean, [0, 0, 0, 0]),
    row("enable-v2", Boolean, [0, 0, NEVER, NEVER]),
    row("experimental-backend-bbolt-freelist-type", Text, [0, NEVER, NEVER, NEVER]),
    row("experimental-bootstrap-defrag-threshold-megabytes", Number, [NEVER, 0, 0, NEVER]),
    row("experimental-compact-hash-check-enabled", Boolean, [NEVER, 5, 0, NEVER]),
    row("experimental-compact-hash-check-time", Duration, [NEVER, 5, 0, NEVER]),
    row("experimental-compaction-batch-limit", Number, [0, 0, 0, NEVER]),
    row("experimental-compaction-sleep-interval", Duration, [NEVER, 16, 0, NEVER]),
    row("experimental-corrupt-check-time", Duration, [0, 0, 0, NEVER]),
    row("experimental-distributed-tracing-address", Text, [NEVER, 0, 0, NEVER]),
    row("experimental-distributed-tracing-instance-id", Text, [NEVER, 0, 0, NEVER]),
    row("experimental-distributed-tracing-sampling-rate", Number, [NEVER, 11, 0, NEVER]),
    row("experimental-distributed-tracing-service-name", Text, [NEVER, 0, 0, NEVER]),
    row("experimental-downgrade-check-time", Duration, [NEVER, 0, 0, NEVER]),
    row("experimental-enable-distributed-tracing", Boolean, [NEVER, 0, 0, NEVER]),
    row("experimental-enable-lease-checkpoint", Boolean, [0, 0, 0, NEVER]),
    row("experimental-enable-lease-checkpoint-persist", Boolean, [20, 2, 0, NEVER]),
    row("experimental-enable-v2v3", Text, [0, 0, NEVER, NEVER]),
    row("experimental-initial-corrupt-check", Boolean, [0, 0, 0, NEVER]),
    row("experimental-memory-mlock", Boolean, [NEVER, 0, 0, NEVER]),
    row("experimental-peer-skip-client-san-verification", Boolean, [0, 0, 0, NEVER]),
    row("experimental-snapshot-catchup-entries", Number, [NEVER, 14, 0, NEVER]),
    row("experimental-stop-grpc-service-on-defrag", Boolean, [NEVER, 14, 0, NEVER]),
    row("experimental-txn-mode-write-with-shared-buffer", Boolean, [NEVER, 0, 0, NEVER]),
    row("experimental-warning-apply-duration", Duration, [16, 0, 0, NEVER]),
    row("experimental-warning-unary-request-duration", Duration, [NEVER, NEVER, 0, NEVER]),
    row("experimental-watch-progress-notify-interval", Duration, [11, 0, 0, NEVER]),
    row("feature-gates", Text, [NEVER, NEVER, 0, 0]),
    row("force", Ignored, [0, 0, 0, 0]),
    row("force-new-cluster", Boolean, [0, 0, 0, 0]),
    row("grpc-keepalive-interval", Duration, [0, 0, 0, 0]),
    row("grpc-keepalive-min-time", Duration, [0, 0, 0, 0]),
    row("grpc-keepalive-timeout", Duration, [0, 0, 0, 0]),
    row("heartbeat-interval", Number, [0, 0, 0, 0]),
    row("host-whitelist", Text, [0, 0, 0, 0]),
    row("initial-advertise-peer-urls", Urls, [0, 0, 0, 0]),
    row("initial-cluster", Text, [0, 0, 0, 0]),
    row("initial-cluster-state", Text, [0, 0, 0, 0]),
    row("initial-cluster-token", Text, [0, 0, 0, 0]),
    row("initial-election-tick-advance", Boolean, [0, 0, 0, 0]),
    row("key-file", File, [0, 0, 0, 0]),
    row("listen-client-http-urls", Urls, [25, 8, 0, 0]),
    row("listen-client-urls", Urls, [0, 0, 0, 0]),
    row("listen-metrics-urls", Urls, [0, 0, 0, 0]),
    row("listen-peer-urls", Urls, [0, 0, 0, 0]),
    row("log-format", Text, [NEVER, NEVER, 0, 0]),
    row("log-level", Text, [0, 0, 0, 0]),
    row("log-output", Text, [0, NEVER, NEVER, NEVER]),
    row("log-outputs", Text, [0, 0, 0, 0]),
    row("log-package-levels", Text, [0, NEVER, NEVER, NEVER]),
    row("log-rotation-config-json", Text, [NEVER, 0, 0, 0]),
    row("logger", Text, [0, 0, 0, 0]),
    row("max-concurrent-streams", Number, [20, 5, 0, 0]),
    row("max-learners", Number, [NEVER, NEVER, 0, 0]),
    row("max-request-bytes", Number, [0, 0, 0, 0]),
    row("max-result-buffer", Ignored, [0, 0, 0, 0]),
    row("max-retry-attempts", Ignored, [0, 0, 0, 0]),
    row("max-snapshots", Number, [0, 0, 0, 0]),
    row("max-txn-ops", Number, [0, 0, 0, 0]),
    row("max-wals", Number, [0, 0, 0, 0]),
    row("memory-mlock", Boolean, [NEVER, NEVER, 0, 0]),
    row("metrics", Text, [0, 0, 0, 0]),
    row("name", Text, [0, 0, 0, 0]),
    row("next-cluster-version-compatible", Boolean, [31, NEVER, NEVER, NEVER]),
    row("peer-auto-tls", Boolean, [0, 0, 0, 0]),
    row("peer-cert-allowed-cn", Text, [0, 0, 0, 0]),
    row("peer-cert-allowed-hostname", Text, [0, 0, 0, 0]),
    row("peer-cert-file", File, [0, 0, 0, 0]),
    row("peer-client-cert-auth", Boolean, [0, 0, 0, 0]),
    row("peer-client-cert-file", File, [NEVER, 0, 0, 0]),
    row("peer-client-key-file", File, [NEVER, 0, 0, 0]),
    row("peer-crl-file", File, [0, 0, 0, 0]),
    row("peer-election-timeout", Ignored, [0, 0, 0, 0]),
    row("peer-heartbeat-interval", Ignored, [0, 0, 0, 0]),
    row("peer-key-file", File, [0, 0, 0, 0]),
    row("peer-skip-client-san-verification", Boolean, [NEVER, NEVER, 0, 0]),
    row("peer-trusted-ca-file", File, [0, 0, 0, 0]),
    row("pre-vote", Boolean, [0, 0, 0, 0]),
    row("proxy", Text, [0, 0, NEVER, NEVER]),
    row("proxy-dial-timeout", Number, [0, 0, NEVER, NEVER]),
    row("proxy-failure-wait", Number, [0, 0, NEVER, NEVER]),
    row("proxy-read-timeout", Number, [0, 0, NEVER, NEVER]),
    row("proxy-refresh-interval", Number, [0, 0, NEVER, NEVER]),
    row("proxy-write-timeout", Number, [0, 0, NEVER, NEVER]),
    row("quota-backend-bytes", Number, [0, 0, 0, 0]),
    row("raft-read-timeout", Duration, [NEVER, 0, 0, 0]),
    row("raft-write-timeout", Duration, [NEVER, 0, 0, 0]),
    row("retry-interval", Ignored, [0, 0, 0, 0]),
    row("self-signed-cert-validity", Number, [NEVER, 0, 0, 0]),
    row("snapshot", Ignored, [0, 0, 0, 0]),
    row("snapshot-catchup-entries", Number, [NEVER, NEVER, 0, 0]),
    row("snapshot-count", Number, [0, 0, 0, 0]),
    row("socket-reuse-address", Boolean, [NEVER, 0, 0, 0]),
    row("socket-reuse-port", Boolean, [NEVER, 0, 0, 0]),
    row("strict-reconfig-check", Boolean, [0, 0, 0, 0]),
    row("test.coverprofile", Ignored, [0, 0, 0, 0]),
    row("test.outputdir", Ignored, [0, 0, 0, 0]),
    row("tls-max-version", Text, [25, 8, 0, 0]),
    row("tls-min-version", Text, [25, 8, 0, 0]),
    row("trusted-ca-file", File, [0, 0, 0, 0]),
    row("unsafe-no-fsync", Boolean, [10, 0, 0, 0]),
    row("v", Ignored, [0, 0, 0, 0]),
    row("v2-deprecation", Text, [NEVER, 0, 0, 0]),
    row("version", Boolean, [0, 0, 0, 0]),
    row("vv", Ignored, [0, 0, 0, 0]),
    row("wal-dir", Directory, [0, 0, 0, 0]),
    row("warning-apply-duration", Duration, [NEVER, NEVER, 0, 0]),
    row("warning-unary-request-duration", Duration, [NEVER, NEVER, 0, 0]),
    row("watch-progress-notify-interval", Duration, [NEVER, NEVER, 0, 0]),
];

#[cfg(test)]
mod tests {
    use super::*;

    fn version(text: &str) -> EtcdVersion {
        text.parse().unwrap()
    }

    #[test]
    fn the_table_is_sorted_so_that_it_can_be_searched() {
        assert!(TABLE.windows(2).all(|pair| pair[0].name < pair[1].name));
    }

    #[test]
    fn releases_differ_as_etcds_own_flag_sets_do() {
        for (flag, release, known) in [
            (
                "experimental-watch-progress-notify-interval",
                "3.4.10",
                false,
            ),
            (
                "experimental-watch-progress-notify-interval",
                "3.4.23",
                true,
            ),
            ("watch-progress-notify-interval", "3.5.16", false),
            ("watch-progress-notify-interval", "3.6.0", true),
            ("feature-gates", "3.5.30", false),
            ("enable-v2", "3.6.4", false),
            ("debug", "3.4.23", true),
            ("snapshot-count", "3.6.4", true),
            ("no-such-flag", "3.6.4", false),
        ] {
            assert_eq!(knows(&version(release), flag), known, "{flag} in {release}");
        }
        assert_eq!(
            find("tls-min-version").unwrap().releases(),
            "3.4 from 3.4.25, 3.5 from 3.5.8, 3.6, 3.7"
        );
    }

    #[test]
    fn misspelt_and_deprecated_names_get_a_suggestion() {
        assert_eq!(nearest("trusted-cafile"), Some("trusted-ca-file"));
        assert_eq!(nearest("inital-cluster"), Some("initial-cluster"));
        assert_eq!(nearest("zzz"), None);
        let new = |flag| replacement(flag, &version("3.6.4"));
        assert_eq!(
            new("experimental-initial-corrupt-check").as_deref(),
            Some("--feature-gates=InitialCorruptCheck=true")
        );
        assert_eq!(
            new("experimental-corrupt-check-time").as_deref(),
            Some("--corrupt-check-time")
        );
        assert_eq!(new("enable-v2"), None);
        assert_eq!(
            replacement("experimental-corrupt-check-time", &version("3.5.16")),
            None
        );
    }

    #[test]
    fn etcd_3_7_drops_25_flags_and_adds_none() {
        let (old, new) = (version("3.6.14"), version("3.7.1"));
        let count = |keep: &dyn Fn(&KnownFlag) -> bool| TABLE.iter().filter(|it| keep(it)).count();
        assert_eq!(count(&|flag| flag.is_in(&old)), 153);
        assert_eq!(count(&|flag| flag.is_in(&old) && !flag.is_in(&new)), 25);
        assert_eq!(count(&|flag| !flag.is_in(&old) && flag.is_in(&new)), 0);
        for flag in TABLE.iter().filter(|flag| flag.is_in(&old)) {
            if flag.name.starts_with("experimental-") {
                assert!(replacement(flag.name, &new).is_some(), "{}", flag.name);
            }
        }
    }

    #[test]
    fn experimental_flags_are_respelled_from_3_6_on() {
        let respell = |release: &str, flags: &str| {
            let pairs = flags.split(' ').map(|flag| flag.split_once('=').unwrap());
            let args = pairs.map(|(name, value)| ExtraArg {
                name: name.replace("x-", "experimental-"),
                value: value.to_owned(),
            });
            let args = respelled(
                &Vec::from_iter(args),
                &version(release),
                "InitialCorruptCheck=true",
            );
            let flags = args.iter().map(|arg| format!("{}={}", arg.name, arg.value));
            Vec::from_iter(flags)
                .join(" ")
                .replace("experimental-", "x-")
        };
        for (old, new) in [
            (
                "x-corrupt-check-time=1h cors=*",
                "corrupt-check-time=1h cors=*",
            ),
            (
                "x-initial-corrupt-check=false",
                "feature-gates=InitialCorruptCheck=false",
            ),
            (
                "x-compact-hash-check-enabled=true",
                "feature-gates=InitialCorruptCheck=true,CompactHashCheck=true",
            ),
            (
                "feature-gates=LeaseCheckpointPersist=true x-enable-lease-checkpoint=true",
                "feature-gates=LeaseCheckpointPersist=true,LeaseCheckpoint=true",
            ),
        ] {
            assert_eq!(respell("3.6.5", old), new);
            assert_eq!(respell("3.5.24", old), old);
        }
    }
}
