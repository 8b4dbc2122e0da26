//! Guesses which program changed our kernel state. Runs only after a repair.

use std::collections::BTreeSet;
use std::net::IpAddr;

use etcdha_host::machine;
use etcdha_model::{PlaneChoice, counted};

use crate::dataplane::plan::Operation;

/// The network interface that kube-proxy creates in IPVS mode.
const LINK: &str = "kube-ipvs0";
/// kube-proxy's process name.
const PROGRAM: &str = "kube-proxy";

/// The probable source of a drift in the kernel's state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DriftSource {
    /// kube-proxy in IPVS mode.
    KubeProxy {
        /// The evidence for it.
        evidence: Vec<String>,
        /// Virtual addresses that it must be configured to exclude.
        exclude: Vec<IpAddr>,
    },
    /// Some other program.
    Unknown,
}

/// Signs of kube-proxy on this node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct KubeProxySigns {
    foreign_services: usize,
    link: bool,
    running: bool,
}

impl DriftSource {
    /// Guesses who made the changes that `repairs` reverted. `foreign_services` is the number of
    /// other programs' virtual services in the same table.
    pub(super) fn find(plane: PlaneChoice, repairs: &[Operation], foreign_services: usize) -> Self {
        let signs = KubeProxySigns {
            foreign_services,
            link: machine::has_link(LINK),
            running: machine::is_running(PROGRAM),
        };
        Self::evaluate(plane, repairs, signs)
    }

    fn evaluate(plane: PlaneChoice, repairs: &[Operation], signs: KubeProxySigns) -> Self {
        // kube-proxy deletes services that it does not own, and touches nothing else of ours.
        let lost = repairs.iter().filter_map(|operation| match operation {
            Operation::AddService { key, .. } | Operation::AddServer { key, .. } => Some(key.vip),
            _ => None,
        });
        let exclude: BTreeSet<_> = lost.collect();
        // In its other modes it leaves IPVS alone, so a running process is not enough evidence.
        if plane != PlaneChoice::Ipvs
            || exclude.is_empty()
            || (!signs.link && signs.foreign_services == 0)
        {
            return Self::Unknown;
        }
        let mut evidence = Vec::new();
        if signs.link {
            evidence.push("the interface kube-ipvs0 exists".to_owned());
        }
        if signs.foreign_services > 0 {
            evidence.push(format!(
                "the same table holds {} of other programs",
                counted(signs.foreign_services, "service")
            ));
        }
        if signs.running {
            evidence.push("a kube-proxy process is running".to_owned());
        }
        Self::KubeProxy {
            evidence,
            exclude: exclude.into_iter().collect(),
        }
    }

    /// The metric label value.
    pub(crate) fn label(&self) -> &'static str {
        match self {
            Self::KubeProxy { .. } => PROGRAM,
            Self::Unknown => "unknown",
        }
    }

    /// A sentence that names the source and says what to do.
    pub fn describe(&self) -> String {
        match self {
            Self::Unknown => "another program changed it".to_owned(),
            Self::KubeProxy { evidence, exclude } => {
                let networks = exclude.iter().map(|vip| match vip {
                    IpAddr::V4(vip) => format!("{vip}/32"),
                    IpAddr::V6(vip) => format!("{vip}/128"),
                });
                format!(
                    "probably kube-proxy in ipvs mode ({}): add {} to ipvs.excludeCIDRs of its configuration",
                    evidence.join(", "),
                    networks.collect::<Vec<_>>().join(", ")
                )
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use etcdha_model::{ServiceKey, Settings};

    use super::*;

    #[test]
    fn kube_proxy_is_blamed_only_with_evidence() {
        let key = ServiceKey {
            vip: "169.254.247.1".parse().unwrap(),
            port: 6443,
        };
        let settings = Settings::default();
        let lost = [Operation::AddService { key, settings }];
        let route = [Operation::SetRoute {
            vip: key.vip,
            source: key.vip,
        }];
        let signs = KubeProxySigns {
            foreign_services: 12,
            link: true,
            running: true,
        };
        let found = DriftSource::evaluate(PlaneChoice::Ipvs, &lost, signs);
        insta::assert_snapshot!(found.describe(), @"probably kube-proxy in ipvs mode (the interface kube-ipvs0 exists, the same table holds 12 services of other programs, a kube-proxy process is running): add 169.254.247.1/32 to ipvs.excludeCIDRs of its configuration");
        let running = KubeProxySigns {
            running: true,
            ..KubeProxySigns::default()
        };
        for (plane, repairs, signs) in [
            (PlaneChoice::Nft, &lost[..], signs),
            (PlaneChoice::Ipvs, &route[..], signs),
            (PlaneChoice::Ipvs, &lost[..], running),
        ] {
            assert_eq!(
                DriftSource::evaluate(plane, repairs, signs),
                DriftSource::Unknown
            );
        }
    }
}
