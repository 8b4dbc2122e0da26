//! The command line of a running kube-apiserver: which etcd it uses, whatever its manifest says.

use etcdha_model::kubernetes::{EtcdFlags, ProcessIdentity};

/// A process that is a kube-apiserver.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RunningApiserver {
    /// Its process id as seen from here.
    pub pid: u32,
    /// The flags that identify it.
    pub identity: ProcessIdentity,
    /// The etcd it uses.
    pub etcd: EtcdFlags,
}

impl RunningApiserver {
    /// Parses a command line; `None` if it is not a kube-apiserver's.
    pub fn of(pid: u32, argv: &[String]) -> Option<Self> {
        // hyperkube takes the program's name as its first argument.
        let is_program = |arg: &String| arg.rsplit('/').next() == Some("kube-apiserver");
        let program = argv.iter().take(2).position(is_program)?;
        let args = &argv[program + 1..];
        let last = |name: &str| values(args, name).pop();
        let servers = values(args, "etcd-servers");
        let servers = servers.iter().flat_map(|value| value.split(','));
        Some(Self {
            pid,
            identity: ProcessIdentity {
                advertise_address: last("advertise-address"),
                secure_port: last("secure-port"),
            },
            etcd: EtcdFlags {
                servers: servers
                    .map(|server| server.trim().to_owned())
                    .filter(|server| !server.is_empty())
                    .collect(),
                ca_file: last("etcd-cafile"),
                cert_file: last("etcd-certfile"),
                key_file: last("etcd-keyfile"),
            },
        })
    }
}

/// Every value of a flag that takes one, as pflag reads it: `--x=v`, `--x v`, `_` for `-`.
pub(super) fn values(args: &[String], name: &str) -> Vec<String> {
    let mut found = Vec::new();
    for (index, arg) in args.iter().enumerate() {
        let Some(flag) = arg.strip_prefix("--") else {
            continue;
        };
        let (given, inline) = match flag.split_once('=') {
            Some((given, value)) => (given, Some(value.to_owned())),
            None => (flag, None),
        };
        if given.replace('_', "-") == name {
            found.extend(inline.or_else(|| args.get(index + 1).cloned()));
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    fn running(line: &str) -> Option<RunningApiserver> {
        let argv: Vec<String> = line.split_whitespace().map(str::to_owned).collect();
        RunningApiserver::of(7, &argv)
    }

    #[test]
    fn every_way_to_write_a_flag_is_read() {
        let found = running(
            "/usr/local/bin/kube-apiserver --advertise-address=10.0.0.11 --etcd_servers \
             https://a:2379,https://b:2379 --etcd-servers=https://c:2379 --etcd-cafile /ca",
        )
        .unwrap();
        assert_eq!(
            found.etcd.servers,
            ["https://a:2379", "https://b:2379", "https://c:2379"]
        );
        assert_eq!(found.etcd.ca_file.as_deref(), Some("/ca"));
        assert_eq!(
            found.identity.advertise_address.as_deref(),
            Some("10.0.0.11")
        );
        assert!(running("/hyperkube kube-apiserver --v=2").is_some());
        assert!(running("etcd --name=kube-apiserver").is_none());
        assert!(running("").is_none());
    }
}
