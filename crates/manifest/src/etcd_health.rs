//! The health endpoints that each etcd release serves.
//!
//! Read from `etcdhttp/health.go` (earlier: `metrics.go`) of every release. etcd ignores unknown
//! query parameters, so `serializable=true` on an older release does a full check.

use etcdha_model::EtcdVersion;

/// True from the given patch release of 3.4 or 3.5, and for all later minor releases.
fn since_patch(version: &EtcdVersion, patch_of_3_4: u64, patch_of_3_5: u64) -> bool {
    match version.minor() {
        (3, 4) => version.patch() >= patch_of_3_4,
        (3, 5) => version.patch() >= patch_of_3_5,
        minor => minor > (3, 5),
    }
}

/// `/livez` and `/readyz` exist.
pub(crate) fn has_livez(version: &EtcdVersion) -> bool {
    since_patch(version, 29, 11)
}

/// `/health?serializable=true` reads locally and needs no leader.
pub(crate) fn has_serializable(version: &EtcdVersion) -> bool {
    since_patch(version, 29, 3)
}

/// `/health?exclude=NOSPACE` ignores an exhausted quota.
pub(crate) fn has_exclude(version: &EtcdVersion) -> bool {
    since_patch(version, 16, 0)
}

/// `/readyz` fails on a learner.
pub(crate) fn readyz_fails_on_learner(version: &EtcdVersion) -> bool {
    since_patch(version, u64::MAX, 19)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoints_came_with_patch_releases() {
        let has = |text: &str| {
            let v = &text.parse().unwrap();
            (
                has_exclude(v),
                has_serializable(v),
                has_livez(v),
                readyz_fails_on_learner(v),
            )
        };
        assert_eq!(has("3.4.13"), (false, false, false, false));
        assert_eq!(has("3.4.23"), (true, false, false, false));
        assert_eq!(has("3.4.29"), (true, true, true, false));
        assert_eq!(has("3.5.0"), (true, false, false, false));
        assert_eq!(has("3.5.10"), (true, true, false, false));
        assert_eq!(has("3.5.16"), (true, true, true, false));
        assert_eq!(has("3.5.19"), (true, true, true, true));
        assert_eq!(has("3.6.0"), (true, true, true, true));
    }
}
