//! The parts of the cluster file that are applied separately, and how one is taken from another file.
//!
//! Invariant: no path of the operator's machine, and nothing about ssh, is ever taken over. The other
//! file comes from the hosts, and root on a host must gain nothing on the operator's machine.
//!
//! Members, addresses and releases belong to no section, because the cluster itself shows them.

use serde::{Deserialize, Serialize};

use super::ClusterSpec;

/// Settings that one command can apply without the others.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Section {
    Etcd,
    ControlPlane,
    FrontEnd,
    Backup,
}

impl Section {
    pub const ALL: [Self; 4] = [Self::Etcd, Self::ControlPlane, Self::FrontEnd, Self::Backup];

    /// Its name in messages.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Etcd => "etcd's settings",
            Self::ControlPlane => "the control plane's settings",
            Self::FrontEnd => "the endpoint and the front end",
            Self::Backup => "the backups",
        }
    }
}

impl ClusterSpec {
    /// Replaces one section by that of `other`.
    pub fn take_section(&mut self, section: Section, other: Self) {
        match section {
            Section::Etcd => {
                self.etcd.quota_backend_bytes = other.etcd.quota_backend_bytes;
                self.etcd.snapshot_count = other.etcd.snapshot_count;
                self.etcd.extra_args = other.etcd.extra_args;
                self.etcd.resources = other.etcd.resources;
                self.pki.extra_names = other.pki.extra_names;
            }
            Section::ControlPlane => {
                self.apiserver.cert_sans = other.apiserver.cert_sans;
                self.apiserver.extra_args = other.apiserver.extra_args;
                self.apiserver.extra_volumes = other.apiserver.extra_volumes;
                self.apiserver.encrypt_secrets = other.apiserver.encrypt_secrets;
                for (own, other) in [
                    (&mut self.controller_manager, other.controller_manager),
                    (&mut self.scheduler, other.scheduler),
                ] {
                    (own.extra_args, own.extra_volumes) = (other.extra_args, other.extra_volumes);
                }
            }
            Section::FrontEnd => {
                self.frontend = other.frontend;
                self.apiserver.control_plane_endpoint = other.apiserver.control_plane_endpoint;
            }
            Section::Backup => {
                let own = self.backup.take().map(|it| it.store).unwrap_or_default();
                self.backup = other.backup.map(|mut backup| {
                    (backup.store.ca, backup.store.credentials) = (own.ca, own.credentials);
                    backup
                });
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_are_taken_over_but_nothing_that_names_a_file_or_a_program_of_the_operator() {
        let parse = |more: &str| {
            let head = "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: prod\n";
            ClusterSpec::parse(&format!("{head}{more}")).unwrap().spec
        };
        let mut own = parse("etcd: {version: 3.5.30}\nmembers: [{name: m1, address: 10.0.0.11}]\n");
        let other = parse(
            "etcd: {version: 3.5.30, quotaBackendBytes: 8Gi}
members: [{name: m1, address: 10.0.0.11, ssh: forged}]
ssh: {command: forged}
pki: {dir: forged, templates: forged, ca: {cert: forged, key: forged.key}}
addons: [forged]
kubeadm: {config: forged}
apiserver: {encryptSecrets: true, files: [{path: /etc/a, from: forged}]}
scheduler: {files: [{path: /etc/b, from: forged}]}
backup: {location: /var/backups/etcd, copies: [s3://bucket/prod], store: {ca: forged, credentials: forged}, recipients: [age1ql3z7hjy54pw3hyww5ayyfg7zqgvc7w3j2elw8zmrj2kg5sfn9aqmcac8p]}
",
        );
        for section in Section::ALL {
            own.take_section(section, other.clone());
        }
        assert_eq!(own.etcd.quota_backend_bytes, Some(8 << 30));
        assert!(own.apiserver.encrypt_secrets && own.backup.is_some());
        assert!(!format!("{own:?}").contains("forged"), "{own:?}");
    }
}
