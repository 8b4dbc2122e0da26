//! How installers set a member up. Paths, flags and restart policies are those in their sources:
//! kubespray's and kubeasz's `roles/etcd`, and etcdadm's `constants` package.

use std::fs;

use etcdha_testbed::{Binaries, EtcdRelease, Host};

use super::fixture::shell;

pub(super) const UNIT: &str = "/etc/systemd/system/etcd.service";

/// The directory of the log and the CA for peers in [`Layout::Script`].
pub(super) const SEPARATE_LOG: &str = "/srv/log/etcd";
pub(super) const PEER_CA: &str = "/etc/etcd/pki/peer-ca.crt";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Layout {
    /// Variables; members are numbered, and certificates are named after the hosts.
    Kubespray,
    /// Flags in the unit; one pair for everything, and the CA in another directory. Here with dual stack.
    Kubeasz,
    /// Variables, and kubeadm's names in one directory. Here with IPv6 and a required common name.
    Etcdadm,
    /// The files of Debian's package. Here without TLS.
    Debian,
    /// A configuration file that only etcd's user reads. Here with DNS names, other ports, and data
    /// directories that are named after the members.
    ConfigFile,
    /// A script adds the data directory to the variables. The log is kept elsewhere, and peers have
    /// a CA of their own.
    Script,
}

use Layout::{ConfigFile, Debian, Etcdadm, Kubeasz, Kubespray, Script};

impl Layout {
    pub(super) fn data_dir(self, host: &Host) -> String {
        match self {
            Debian => "/var/lib/etcd/default".to_owned(),
            Script => "/srv/etcd".to_owned(),
            ConfigFile => format!("/var/lib/etcd/{}.etcd", host.name()),
            _ => "/var/lib/etcd".to_owned(),
        }
    }

    pub(super) fn release(self) -> EtcdRelease {
        if self == Debian {
            EtcdRelease::V3_4
        } else {
            EtcdRelease::V3_5
        }
    }

    /// The file that has a member's settings.
    pub(super) fn settings_file(self) -> &'static str {
        match self {
            Kubespray => "/etc/etcd.env",
            Kubeasz => UNIT,
            Etcdadm | Script => "/etc/etcd/etcd.env",
            Debian => "/etc/default/etcd",
            ConfigFile => "/etc/etcd/etcd.yml",
        }
    }

    /// The certificates of the CA, the server, the peer and a client.
    pub(super) fn certificates(self, host: &Host) -> Option<[String; 4]> {
        let (directory, names) = match self {
            Kubespray => (
                "ssl/etcd/ssl",
                ["ca.pem", "member-@.pem", "member-@.pem", "admin-@.pem"],
            ),
            Kubeasz => ("etcd/ssl", ["ca.pem", "etcd.pem", "etcd.pem", "etcd.pem"]),
            Etcdadm | Script => (
                "etcd/pki",
                [
                    "ca.crt",
                    "server.crt",
                    "peer.crt",
                    "etcdctl-etcd-client.crt",
                ],
            ),
            ConfigFile => ("etcd/tls", ["root.crt", "@.crt", "@.crt", "@.crt"]),
            Debian => return None,
        };
        let mut paths =
            names.map(|it| format!("/etc/{directory}/{}", it.replace('@', host.name())));
        if self == Kubeasz {
            "/etc/kubernetes/ssl/ca.pem".clone_into(&mut paths[0]);
        }
        Some(paths)
    }

    pub(super) fn address(self, host: &Host) -> String {
        if self == Etcdadm {
            host.address6().to_string()
        } else {
            host.address().to_string()
        }
    }

    pub(super) fn url(self, host: &Host, port: u16) -> String {
        match self {
            Etcdadm => format!("https://[{}]:{port}", host.address6()),
            Debian => format!("http://{}:{port}", host.address()),
            ConfigFile => format!("https://{}.lab:1{port}", host.name()),
            Kubespray | Kubeasz | Script => format!("https://{}:{port}", host.address()),
        }
    }

    /// Where tools on a member's host connect.
    pub(super) fn local_url(self) -> &'static str {
        match self {
            Kubeasz | Debian => "http://127.0.0.1:2379",
            ConfigFile => "https://127.0.0.1:12379",
            Kubespray | Etcdadm | Script => "https://127.0.0.1:2379",
        }
    }

    fn member_name(self, host: &Host) -> String {
        match self {
            Kubespray => host.name().replace('e', "etcd"),
            Kubeasz => format!("etcd-{}", host.address()),
            _ => host.name().to_owned(),
        }
    }

    /// Installs the programs, as on a host that is to join.
    pub(super) fn install(self, host: &Host) {
        let (binaries, release) = (Binaries::find(), EtcdRelease::V3_5);
        host.install(&binaries.etcdctl(release).unwrap()).unwrap();
        shell(
            host,
            "useradd --system etcd; install -d -m 700 -o etcd /var/lib/etcd",
        );
        if self == Script {
            let script = format!(
                "#!/bin/sh\nexec /usr/local/bin/etcd --data-dir {}\n",
                self.data_dir(host)
            );
            host.write("/usr/local/bin/etcd-start.sh", &script).unwrap();
            shell(
                host,
                "chmod 755 /usr/local/bin/etcd-start.sh; mkdir -p /srv/log",
            );
        }
        if self != Debian {
            host.install(&binaries.etcd(release).unwrap()).unwrap();
            return;
        }
        let program = binaries.debian_etcd(self.release()).unwrap();
        host.install(&program).unwrap();
        shell(host, "mv /usr/local/bin/etcd /usr/bin");
        let package = program.ancestors().nth(3).unwrap();
        for file in ["usr/lib/systemd/system/etcd.service", "etc/default/etcd"] {
            host.write(
                &format!("/{file}"),
                &fs::read_to_string(package.join(file)).unwrap(),
            )
            .unwrap();
        }
    }

    fn settings(self, host: &Host, all: &[Host]) -> Vec<(&'static str, String)> {
        let entries = all
            .iter()
            .map(|it| format!("{}={}", self.member_name(it), self.url(it, 2380)));
        let (client, peer) = (self.url(host, 2379), self.url(host, 2380));
        let listeners = match self {
            ConfigFile => ["https://0.0.0.0:12379", "https://0.0.0.0:12380"].map(str::to_owned),
            Kubeasz => {
                let second = format!("https://[{}]", host.address6());
                [
                    format!("{client},{second}:2379,{}", self.local_url()),
                    format!("{peer},{second}:2380"),
                ]
            }
            _ => [format!("{client},{}", self.local_url()), peer.clone()],
        };
        let mut settings = vec![
            ("advertise-client-urls", client),
            ("initial-advertise-peer-urls", peer),
            ("initial-cluster", Vec::from_iter(entries).join(",")),
            ("auto-compaction-retention", "8".to_owned()),
        ];
        settings.extend(
            ["listen-client-urls", "listen-peer-urls"]
                .into_iter()
                .zip(listeners),
        );
        if self == Script {
            settings.extend([
                ("name", self.member_name(host)),
                ("wal-dir", SEPARATE_LOG.to_owned()),
            ]);
        } else if self != Debian {
            settings.extend([
                ("name", self.member_name(host)),
                ("data-dir", self.data_dir(host)),
            ]);
        }
        if let Some([ca, server, peer, _]) = self.certificates(host).filter(|_| self != ConfigFile)
        {
            settings.extend([
                ("key-file", key_of(&server)),
                ("cert-file", server),
                ("trusted-ca-file", ca.clone()),
            ]);
            settings.extend([
                ("peer-key-file", key_of(&peer)),
                ("peer-cert-file", peer),
                (
                    "peer-trusted-ca-file",
                    if self == Script {
                        PEER_CA.to_owned()
                    } else {
                        ca
                    },
                ),
            ]);
        }
        settings
    }

    /// Writes the files of one of the first members.
    pub(super) fn configure(self, host: &Host, all: &[Host]) {
        let settings = self.settings(host, all);
        let lines = |line: fn(&str, &str) -> String| {
            String::from_iter(settings.iter().map(|(flag, value)| line(flag, value)))
        };
        let variables = lines(|flag, value| {
            format!("ETCD_{}={value}\n", flag.to_uppercase().replace('-', "_"))
        });
        let [ca, server, _, client] = self.certificates(host).unwrap_or_default();
        let (file, start) = (self.settings_file(), "ExecStart=/usr/local/bin/etcd");
        let (service, text) = match self {
            Kubespray => (
                format!("EnvironmentFile={file}\n{start}\nRestart=always\nRestartSec=10s"),
                format!(
                    "{variables}ETCD_PROXY=off\nETCD_METRICS=basic\nETCD_PEER_CLIENT_CERT_AUTH=True\n\
                     ETCD_INITIAL_CLUSTER_TOKEN=k8s_etcd\nETCD_INITIAL_CLUSTER_STATE=new\nETCDCTL_CERT={client}\n"
                ),
            ),
            Kubeasz => {
                let flags = lines(|flag, value| format!(" \\\n  --{flag}={value}"));
                let flags = flags + " --wal-dir= --quota-backend-bytes=8589934592";
                (
                    format!(
                        "WorkingDirectory=/var/lib/etcd\n{start}{flags}\nRestart=always\nRestartSec=15"
                    ),
                    String::new(),
                )
            }
            Etcdadm => (
                format!("EnvironmentFile={file}\n{start}\nRestart=on-failure\nRestartSec=5s"),
                variables + "ETCD_PEER_CERT_ALLOWED_CN=installer\nGOMAXPROCS=1\n",
            ),
            Script => (
                format!("EnvironmentFile={file}\n{start}-start.sh\nRestart=always"),
                variables + "ETCD_PEER_CLIENT_CERT_AUTH=true\n",
            ),
            Debian => (String::new(), variables),
            ConfigFile => {
                let tls = format!(
                    "-transport-security:\n  cert-file: {server}\n  key-file: {}\n  trusted-ca-file: {ca}\n",
                    key_of(&server)
                );
                let text = lines(|flag, value| format!("{flag}: '{value}'\n"));
                (
                    format!("User=etcd\n{start} --config-file {file}\nRestart=always"),
                    format!("{text}client{tls}peer{tls}"),
                )
            }
        };
        if self != Debian {
            let unit = format!(
                "[Service]\nType=notify\n{service}\n[Install]\nWantedBy=multi-user.target\n"
            );
            host.write(UNIT, &unit).unwrap();
        }
        let before = fs::read_to_string(host.path(file)).unwrap_or_default();
        host.write(file, &format!("{before}# By the installer.\n{text}"))
            .unwrap();
        if self == ConfigFile {
            shell(host, &format!("chown -R etcd /etc/etcd; chmod 600 {file}"));
        }
    }
}

pub(super) fn key_of(certificate: &str) -> String {
    certificate
        .replace(".pem", "-key.pem")
        .replace(".crt", ".key")
}
