//! Turns the service of one member into that of a member that joins.

use std::net::IpAddr;

use etcdha_model::systemd::Specifiers;
use etcdha_model::{EtcdUrl, Host, replace_word};

use super::EtcdService;
use crate::EtcdConfig;
use crate::etcd_declared::{SettingsRecord, declared_for};
use crate::etcd_pod::FlagSet;

/// The flags that say who a member is.
const IDENTITY: [&str; 6] = [
    "name",
    "data-dir",
    "initial-advertise-peer-urls",
    "advertise-client-urls",
    "initial-cluster",
    "initial-cluster-state",
];

/// The flags that name the certificates of a member, which etcdha provides.
pub const MEMBER_FILES: [&str; 6] = [
    "cert-file",
    "key-file",
    "trusted-ca-file",
    "peer-cert-file",
    "peer-key-file",
    "peer-trusted-ca-file",
];

impl EtcdService {
    /// The same files on another host, with addresses and paths replaced wherever they stand, as in
    /// the variables for etcdctl.
    #[must_use]
    pub fn on_host(&self, specifiers: Specifiers, replacements: &[(String, String)]) -> Self {
        let mut copy = self.clone();
        for file in copy.files_mut() {
            for (old, new) in replacements {
                file.text = file.text.edited(&replace_word(&file.text, old, new));
            }
        }
        copy.service.specifiers = specifiers;
        copy.reload();
        copy
    }

    /// Returns the service with the identity, the listeners and the files of `member`. Its other
    /// settings stay, and extra flags that it lacks are added.
    ///
    /// # Errors
    /// Why a setting can't be edited.
    pub fn for_member(&self, member: &EtcdConfig) -> Result<Self, String> {
        let wanted = FlagSet::of(member).map_err(|error| error.to_string())?;
        let (found, mut edited) = (self.all_settings()?, self.clone());
        let files = MEMBER_FILES
            .into_iter()
            .filter(|flag| found.contains_key(*flag));
        let extra = member.extra_args.iter().map(|it| it.name.as_str());
        let extra = extra.filter(|flag| !found.contains_key(*flag));
        // A script may name the data directory, and etcd would exit if a variable did so too.
        let is_left_to_script =
            self.is_behind_script() && self.unresolved().iter().any(|flag| flag == "data-dir");
        let identity = IDENTITY
            .into_iter()
            .filter(|flag| *flag != "data-dir" || !is_left_to_script);
        for flag in identity.chain(files).chain(extra) {
            edited.set(flag, wanted.value(flag))?;
        }
        for (flag, urls) in found.iter().filter(|(flag, _)| flag.starts_with("listen-")) {
            edited.set(flag, Some(&own_listeners(urls, member)))?;
        }
        if crate::bootstrap::forces_new_cluster(self) {
            edited.set("force-new-cluster", None)?;
        }
        // etcd refuses these beside --initial-cluster.
        for flag in ["discovery", "discovery-srv"] {
            edited.set(flag, None)?;
        }
        let record = SettingsRecord::of_service(self).unwrap_or_default();
        let declared = declared_for(member);
        let record = record.after(
            &self.settings()?,
            &edited.settings()?,
            &declared,
            &member.version,
        );
        record.add_to_service(self, &mut edited);
        Ok(edited)
    }
}

/// Moves listeners at another host's addresses to the member's address of the same family.
fn own_listeners(urls: &str, member: &EtcdConfig) -> String {
    let own = || std::iter::once(&member.advertise_address).chain(&member.extra_listen_addresses);
    let is_foreign =
        |ip: IpAddr| !ip.is_loopback() && !ip.is_unspecified() && own().all(|it| *it != ip);
    let mut all = Vec::new();
    for text in urls.split(',') {
        let moved = match text.trim().parse() {
            Ok(
                url @ EtcdUrl {
                    host: Host::Ip(ip), ..
                },
            ) if is_foreign(ip) => {
                let host = own()
                    .find(|it| it.is_ipv4() == ip.is_ipv4())
                    .map(|it| Host::Ip(*it));
                host.map(|host| EtcdUrl { host, ..url }.to_string())
            }
            _ => Some(text.to_owned()),
        };
        if let Some(url) = moved.filter(|url| !all.contains(url)) {
            all.push(url);
        }
    }
    all.join(",")
}
