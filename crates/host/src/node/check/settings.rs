//! Parses the kernel state that Kubernetes depends on, and the files that persist it across
//! reboots.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

/// Parents of the `sysctl.d(5)` and `modules-load.d(5)` directories, highest priority first: a file
/// hides those of the same name in later ones.
pub(super) const CONFIG_ROOTS: [&str; 4] = ["/etc", "/run", "/usr/local/lib", "/usr/lib"];

/// Returns the listening sockets in `/proc/net/tcp` or `tcp6`.
pub(super) fn listening(text: &str) -> Vec<SocketAddr> {
    sockets(text, "0A").map(|(local, _)| local).collect()
}

/// Returns the local and the remote end of the sockets in a state. The tables print an address as
/// 32-bit little-endian words.
pub(super) fn sockets(text: &str, state: &str) -> impl Iterator<Item = (SocketAddr, SocketAddr)> {
    let parse = |field: &str| {
        let (address, port) = field.split_once(':')?;
        let word = |at| u32::from_str_radix(address.get(at..at + 8)?, 16).ok();
        let words: Option<Vec<_>> = (0..address.len()).step_by(8).map(word).collect();
        let bytes = Vec::from_iter(words?.into_iter().flat_map(u32::to_le_bytes));
        let ipv4 = <[u8; 4]>::try_from(&*bytes).map(IpAddr::from);
        let ip = ipv4.or(<[u8; 16]>::try_from(&*bytes).map(IpAddr::from));
        let port = u16::from_str_radix(port, 16).ok()?;
        Some(SocketAddr::new(ip.ok()?.to_canonical(), port))
    };
    text.lines().skip(1).filter_map(move |row| {
        let mut fields = row.split_whitespace().skip(1);
        let ends = (parse(fields.next()?)?, parse(fields.next()?)?);
        (fields.next()? == state).then_some(ends)
    })
}

/// Returns each setting's effective value and the file that sets it. Files apply in name order,
/// followed by `last`; later ones win.
pub(super) fn persistent_settings(
    files: &BTreeMap<String, String>,
    last: (&str, &str),
) -> BTreeMap<String, (String, String)> {
    let files = files
        .iter()
        .map(|(name, text)| (name.as_str(), text.as_str()));
    let lines = files.chain([last]).flat_map(|(file, text)| {
        let lines = text.lines().map(str::trim);
        let lines = lines.filter(|line| !line.starts_with(['#', ';']));
        lines.filter_map(move |line| Some((file, line.split_once('=')?)))
    });
    lines
        .map(|(file, (name, value))| {
            let name = name.trim().trim_start_matches('-').replace('/', ".");
            // The kernel has two names for this setting.
            let name = name.replace("net.ipv4.conf.all.forwarding", "net.ipv4.ip_forward");
            (name, (value.trim().to_owned(), file.to_owned()))
        })
        .collect()
}

/// Returns the modules that these files load at boot.
pub(super) fn persistent_modules(
    files: &BTreeMap<String, String>,
    last: Option<&str>,
) -> Vec<String> {
    let texts = files.values().map(String::as_str).chain(last);
    let lines = texts.flat_map(str::lines).map(str::trim);
    let lines = lines.filter(|line| !line.is_empty() && !line.starts_with(['#', ';']));
    // Dashes and underscores are equivalent in module names.
    lines
        .filter_map(|line| line.split_whitespace().next())
        .map(|name| name.replace('-', "_"))
        .collect()
}

#[cfg(test)]
mod tests {
    use etcdha_model::host::is_swap_line;

    use super::*;
    use crate::kernel::swaps;

    #[test]
    fn swap_is_read_from_the_kernel_and_from_fstab() {
        let text = "Filename\tType\tSize\tUsed\tPriority\n/dev/sda2  partition\t1\t0\t-2\n";
        assert_eq!(swaps(text), ["/dev/sda2"]);
        assert_eq!(swaps("Filename\n/my\\040swap file 1 0 -2\n"), ["/my swap"]);
        assert_eq!(swaps("Filename\tType\n"), [""; 0]);
        for (line, expected) in [
            ("UUID=1 none swap sw 0 0", true),
            ("/swap.img\tnone\tswap\tsw\t0\t0", true),
            ("/swap.img none swap noauto,sw 0 0", false),
            ("#/swap.img none swap sw 0 0", false),
            ("/dev/sda1 / ext4 defaults 0 1", false),
            ("", false),
        ] {
            assert_eq!(is_swap_line(line), expected, "{line}");
        }
    }

    #[test]
    fn only_listeners_take_a_port() {
        let text = "  sl  local_address rem_address   st\n   \
                    0: 0100007F:094B 00000000:0000 0A 00000000\n   \
                    1: 0B00000A:094C 0C00000A:C001 01 00000000\n   \
                    2: 00000000000000000000000000000000:1A0B 00000000000000000000000000000000:0000 0A 0\n\
                    torn";
        let expected = ["127.0.0.1:2379", "[::]:6667"].map(|it| it.parse().unwrap());
        assert_eq!(listening(text), expected);
    }

    #[test]
    fn the_last_file_wins_and_names_are_normalized() {
        let files = BTreeMap::from([
            (
                "10-a.conf".to_owned(),
                "# x\n-net/ipv4/ip_forward = 0\n;a=b".to_owned(),
            ),
            (
                "90-b.conf".to_owned(),
                "net.ipv4.conf.all.forwarding=1\nvm.swappiness=10".to_owned(),
            ),
        ]);
        let kept = persistent_settings(&files, ("sysctl.conf", "vm.swappiness = 0"));
        let kept: BTreeMap<_, _> = kept
            .into_iter()
            .map(|(name, (value, file))| (name, format!("{value} by {file}")))
            .collect();
        let expected = [
            ("net.ipv4.ip_forward", "1 by 90-b.conf"),
            ("vm.swappiness", "0 by sysctl.conf"),
        ];
        assert_eq!(
            kept,
            expected.map(|(a, b)| (a.to_owned(), b.to_owned())).into()
        );
        let files = BTreeMap::from([("k8s.conf".to_owned(), "# a\nbr-netfilter\n\n".to_owned())]);
        assert_eq!(
            persistent_modules(&files, Some("ip_vs\n")),
            ["br_netfilter", "ip_vs"]
        );
    }
}
