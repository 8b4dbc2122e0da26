//! Kernel settings, named as in sysctl(8). Network settings are those of this network namespace.

use std::collections::BTreeSet;
use std::fs::{self, OpenOptions};
use std::io::{self, Write as _};
use std::path::PathBuf;

/// Why a setting could not be read or changed.
#[derive(Debug, thiserror::Error)]
#[error("{action} the kernel setting {name}")]
pub struct SysctlError {
    /// `read` or `set`.
    pub action: &'static str,
    /// The setting, such as `net.ipv4.ip_forward`.
    pub name: String,
    /// The cause.
    #[source]
    pub source: io::Error,
}

/// Reads a setting; `None` if the kernel does not know it.
///
/// # Errors
/// It exists but can't be read.
pub fn read(name: &str) -> Result<Option<String>, SysctlError> {
    match fs::read_to_string(path(name)) {
        Ok(value) => Ok(Some(value.trim_end().to_owned())),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        Err(source) => Err(failed("read", name, source)),
    }
}

/// Changes a setting.
///
/// # Errors
/// The kernel does not know the setting or rejects the value, or `/proc/sys` is read-only, as in an
/// unprivileged container.
pub fn set(name: &str, value: &str) -> Result<(), SysctlError> {
    let opened = OpenOptions::new().write(true).open(path(name));
    let written = opened.and_then(|mut file| file.write_all(value.as_bytes()));
    written.map_err(|source| failed("set", name, source))
}

/// Returns a setting's file. As in sysctl.d(5), a slash in the name stands for a dot, as in the
/// name of a VLAN link.
pub fn path(name: &str) -> PathBuf {
    let mut path = PathBuf::from("/proc/sys");
    path.extend(name.split('.').map(|part| part.replace('/', ".")));
    path
}

/// The setting that makes a host an IPv6 router.
pub const IPV6_FORWARDING: &str = "net.ipv6.conf.all.forwarding";

/// The kernel's IPv6 routes.
pub(crate) const IPV6_ROUTES: &str = "/proc/net/ipv6_route";

/// Names the setting `accept_ra` of each link on which the kernel has learnt a route from a router
/// advertisement, given [`IPV6_ROUTES`]. Forwarding drops such routes at once and ignores further
/// advertisements, unless that setting is 2 (the kernel's ip-sysctl.rst).
pub(crate) fn accept_ra_settings(routes: &str) -> BTreeSet<String> {
    const RTF_ADDRCONF: u32 = 0x4_0000;
    let setting = |row: &str| {
        let mut fields = row.split_whitespace().skip(8);
        let flags = u32::from_str_radix(fields.next()?, 16).ok()?;
        let link = fields.next()?.replace('.', "/");
        (flags & RTF_ADDRCONF != 0).then(|| format!("net.ipv6.conf.{link}.accept_ra"))
    };
    routes.lines().filter_map(setting).collect()
}

/// Lets this machine keep the routes of router advertisements once it forwards IPv6.
///
/// # Errors
/// The routes can't be read, or a setting can't be changed.
pub fn keep_advertised_routes() -> Result<(), SysctlError> {
    let routes = fs::read_to_string(IPV6_ROUTES);
    let routes = routes.map_err(|source| failed("set", IPV6_FORWARDING, source))?;
    for setting in accept_ra_settings(&routes) {
        if read(&setting)?.as_deref() == Some("1") {
            set(&setting, "2")?;
        }
    }
    Ok(())
}

fn failed(action: &'static str, name: &str, source: io::Error) -> SysctlError {
    SysctlError {
        action,
        name: name.to_owned(),
        source,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_are_read_and_unknown_ones_are_absent() {
        assert!(
            read("kernel.ostype")
                .unwrap()
                .is_some_and(|it| it == "Linux")
        );
        assert_eq!(read("kernel.no_such_setting").unwrap(), None);
        assert!(set("kernel.no_such_setting", "1").is_err());
    }

    #[test]
    fn links_with_advertised_routes_are_found() {
        let zero = "0".repeat(32);
        let row = |flags: &str, link: &str| {
            format!("{zero} 00 {zero} 00 {zero} 00000400 00000001 00000000 {flags} {link}\n")
        };
        let routes = row("00450003", "eth0.7") + &row("00000003", "eth1") + "torn";
        let found = Vec::from_iter(accept_ra_settings(&routes));
        assert_eq!(found, ["net.ipv6.conf.eth0/7.accept_ra"]);
        let file = PathBuf::from("/proc/sys/net/ipv6/conf/eth0.7/accept_ra");
        assert_eq!(path(&found[0]), file);
    }
}
