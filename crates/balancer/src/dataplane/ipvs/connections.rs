//! The connections that IPVS tracks, as `/proc/net/ip_vs_conn` lists them (`ipvsadm -L -n -c`).

use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use etcdha_model::ServiceKey;

/// A connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Connection {
    /// The client's address.
    pub client: SocketAddr,
    /// The service that it connected to.
    pub service: ServiceKey,
    /// The real server that was picked.
    pub server: SocketAddr,
}

/// Parses the list, skipping lines that are not TCP connections.
pub(crate) fn read_connections(text: &str) -> impl Iterator<Item = Connection> {
    text.lines().filter_map(|line| {
        let mut fields = line.split_whitespace();
        (fields.next()? == "TCP").then_some(())?;
        let client = parse_endpoint(fields.next()?, fields.next()?)?;
        let service = parse_endpoint(fields.next()?, fields.next()?)?;
        let server = parse_endpoint(fields.next()?, fields.next()?)?;
        Some(Connection {
            client,
            service: ServiceKey {
                vip: service.ip(),
                port: service.port(),
            },
            server,
        })
    })
}

/// Parses a hexadecimal address and port. IPv6 addresses have colon-separated groups.
fn parse_endpoint(address: &str, port: &str) -> Option<SocketAddr> {
    let ip = if address.contains(':') {
        IpAddr::V6(address.parse().ok()?)
    } else {
        Ipv4Addr::from_bits(u32::from_str_radix(address, 16).ok()?).into()
    };
    Some(SocketAddr::new(ip, u16::from_str_radix(port, 16).ok()?))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn both_families_are_read() {
        let text = "\
Pro FromIP   FPrt ToIP     TPrt DestIP   DPrt State       Expires PEName PEData
TCP 0A000015 A3F2 A9FEF701 192B 0A00000B 192B ESTABLISHED     899
UDP 0A000015 A3F2 A9FEF701 0035 0A00000B 0035 UDP             299
TCP fd00:0000:0000:0000:0000:0000:0000:0021 9C40 fd65:7463:6468:6100:0000:0000:0000:0001 192B fd00:0000:0000:0000:0000:0000:0000:0012 192B ESTABLISHED     899
";
        let found: Vec<_> = read_connections(text)
            .map(|it| format!("{} {} {}", it.client, it.service, it.server))
            .collect();
        assert_eq!(
            found,
            [
                "10.0.0.21:41970 169.254.247.1:6443 10.0.0.11:6443",
                "[fd00::21]:40000 [fd65:7463:6468:6100::1]:6443 [fd00::12]:6443",
            ]
        );
    }

    proptest! {
        #[test]
        fn no_text_panics(text in "(TCP [0-9A-F: ]*\n|\\PC*)*") {
            read_connections(&text).for_each(drop);
        }
    }
}
