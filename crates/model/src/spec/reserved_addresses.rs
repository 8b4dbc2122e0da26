//! Well-known addresses that can't be virtual addresses, because programs on a node expect another
//! service there. A virtual address captures all ports of its IP on that node.
//!
//! Sources: the cloud providers' metadata service documentation; NodeLocal DNSCache in Kubernetes
//! and kubespray.

use std::net::IpAddr;

/// Reserved addresses, and the service that is expected at them.
const RESERVED: [(&[&str], &str); 3] = [
    (
        &[
            "169.254.169.254",
            "fd00:ec2::254",
            "fd20:ce::254",
            "100.100.100.200",
            "169.254.0.23",
            "169.254.42.42",
        ],
        "a cloud's metadata service",
    ),
    (
        &[
            "169.254.169.123",
            "169.254.169.253",
            "169.254.170.2",
            "169.254.170.23",
            "fd00:ec2::23",
            "fd00:ec2::123",
            "fd00:ec2::253",
            "168.63.129.16",
        ],
        "a cloud provider's instance service (DNS, time, credentials)",
    ),
    (
        &["169.254.20.10", "169.254.25.10"],
        "the Kubernetes node-local DNS cache",
    ),
];

/// Returns the service expected at `ip`, or `None` if the address is not known to be reserved.
pub(super) fn service_at(ip: IpAddr) -> Option<&'static str> {
    let is_match = |text: &&str| text.parse() == Ok(ip);
    let found = RESERVED.iter().find(|(all, _)| all.iter().any(&is_match));
    found.map(|(_, service)| *service)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ClusterSpec, DEFAULT_VIP, DEFAULT_VIP6, Frontend};

    /// Validation only: this test configures nothing and makes no connections.
    #[test]
    fn reserved_addresses_are_refused_in_both_files() {
        for (addresses, service) in RESERVED {
            for vip in addresses {
                let server = if vip.contains(':') {
                    "fd01::11"
                } else {
                    "10.0.0.11"
                };
                let node = format!(
                    "apiVersion: etcdha.dev/v1alpha1\nkind: Frontend\nservices:\n- vip: '{vip}'\n  servers: [{{address: '{server}'}}]\n"
                );
                let cluster = format!(
                    "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: prod\netcd: {{version: 3.5.16}}\n\
                     members:\n- {{name: m1, address: 10.0.0.11}}\nfrontend: {{vip: '{vip}'}}\n"
                );
                let errors = [
                    Frontend::parse(&node).unwrap_err(),
                    ClusterSpec::parse(&cluster).unwrap_err(),
                ];
                for error in errors {
                    let text = error.mistakes.first().unwrap().to_string();
                    assert!(text.contains(service) && text.contains(vip), "{text}");
                }
            }
        }
        assert_eq!(service_at(DEFAULT_VIP.into()), None);
        assert_eq!(service_at(DEFAULT_VIP6.into()), None);
    }
}
