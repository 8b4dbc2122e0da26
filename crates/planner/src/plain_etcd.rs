//! The settings that an etcd without Kubernetes needs beyond kubeadm's.
//!
//! kubeadm's flags rely on an apiserver, which compacts the history and is the only client. These
//! settings go into `etcd.extraArgs` of the cluster file, so a member that is added, replaced or
//! rebuilt gets them like any other flag, and the operator can see and change them.
//!
//! Invariant: a setting that the operator has made, in the file or on a member, is never replaced.

use std::path::PathBuf;

use etcdha_inventory::revocation_lists::{CLIENT_LIST_FLAG, PEER_LIST_FLAG};
use etcdha_inventory::{EtcdSetup, Inventory};
use etcdha_manifest::etcd_release::settings_of;
use etcdha_manifest::{EtcdSettings, is_unit_of};
use etcdha_model::{ClusterSpec, NodeName};
use etcdha_pki::{DEFAULT_PEER_NAME, PEER_NAME_FLAG};

use crate::member_files::ca_in;

pub(crate) const RETENTION_FLAG: &str = "auto-compaction-retention";

/// etcd then keeps between one and two hours. A watch can be resumed after an outage of that length,
/// and the default quota holds the history of 250 kB of writes a second.
const RETENTION: &str = "1h";

/// Returns the settings that a new cluster's file lacks. Those that need the CA's key are left out
/// unless it `can_sign`.
pub fn for_new_cluster(spec: &ClusterSpec, can_sign: bool) -> EtcdSettings {
    let declared = settings_of(&spec.etcd.extra_args);
    let mut added = EtcdSettings::from_iter(lacking_in(spec, &declared));
    added.retain(|flag, _| can_sign || flag != PEER_NAME_FLAG);
    let list = default_list(spec).display().to_string();
    let shares_ca = !declared.contains_key(EtcdSetup::PEER_CA_FLAG);
    for (flag, is_checked) in [
        (CLIENT_LIST_FLAG, spec.etcd.client_tls),
        (PEER_LIST_FLAG, spec.etcd.peer_tls && shares_ca),
    ] {
        if can_sign && is_checked && !declared.contains_key(flag) {
            added.insert(flag.to_owned(), list.clone());
        }
    }
    added
}

/// Returns the setting that keeps applications from the peer port, if this etcd is without Kubernetes and
/// `present` has none for that.
pub(crate) fn lacking_peer_name(
    spec: &ClusterSpec,
    present: &EtcdSettings,
) -> Option<(String, String)> {
    let lacking = lacking_in(spec, present).find(|(flag, _)| flag == PEER_NAME_FLAG);
    lacking.filter(|_| spec.control_planes().next().is_none())
}

/// The path of the revocation list on the hosts of a new cluster.
pub fn default_list(spec: &ClusterSpec) -> PathBuf {
    ca_in(&spec.pki.host_dir, spec).with_extension("crl")
}

/// Returns the settings that every running member lacks, if etcdha has written the units of all of them.
/// A missing revocation list is not among them, because `certs revoke` adds that when it is needed.
pub(crate) fn lacking_on_members(inventory: &Inventory, spec: &ClusterSpec) -> EtcdSettings {
    let members = running_members(inventory, spec);
    let is_own = |(name, setup): &(&NodeName, &EtcdSetup)| {
        let service = setup.service.as_ref();
        let unit = service.and_then(|etcd| etcd.service.unit_files.first());
        unit.is_some_and(|unit| is_unit_of(&unit.text, name)) && setup.unresolved.is_empty()
    };
    if spec.control_planes().next().is_some() || members.is_empty() || !members.iter().all(is_own) {
        return EtcdSettings::new();
    }
    let mut present = EtcdSettings::new();
    for (_, setup) in members {
        let mut settings = setup.settings.clone();
        if setup.separate_peer_ca().is_none() {
            settings.remove(EtcdSetup::PEER_CA_FLAG);
        }
        present.extend(settings);
    }
    lacking_in(spec, &present).collect()
}

/// Returns those of the settings that the members lack which the cluster file lacks too.
pub fn for_running_cluster(inventory: &Inventory, spec: &ClusterSpec) -> EtcdSettings {
    let mut added = lacking_on_members(inventory, spec);
    let declared = settings_of(&spec.etcd.extra_args);
    added.retain(|flag, _| lacking_in(spec, &declared).any(|(lacking, _)| lacking == *flag));
    added
}

/// Returns the members whose etcd runs, each with its settings.
pub(crate) fn running_members<'a>(
    inventory: &'a Inventory,
    spec: &'a ClusterSpec,
) -> Vec<(&'a NodeName, &'a EtcdSetup)> {
    let members = spec.etcd_members().filter_map(|member| {
        let host = inventory.host(&member.name)?;
        // A host whose etcd does not run may have a package's defaults, and has yet to join.
        host.process.known()?;
        let setup = host.setup.known()?;
        (!setup.settings.is_empty()).then_some((&member.name, setup))
    });
    members.collect()
}

/// Returns compaction and the peers' name, unless `present` has a flag for the same purpose.
fn lacking_in(
    spec: &ClusterSpec,
    present: &EtcdSettings,
) -> impl Iterator<Item = (String, String)> + use<> {
    let has_none = |flags: &[&str]| flags.iter().all(|flag| !present.contains_key(*flag));
    let never_compacts = has_none(&[RETENTION_FLAG, "auto-compaction-mode"]);
    let accepts_clients = spec.etcd.peer_tls
        && has_none(&[
            PEER_NAME_FLAG,
            "peer-cert-allowed-cn",
            EtcdSetup::PEER_CA_FLAG,
        ]);
    [
        never_compacts.then_some((RETENTION_FLAG, RETENTION)),
        accepts_clients.then_some((PEER_NAME_FLAG, DEFAULT_PEER_NAME)),
    ]
    .into_iter()
    .flatten()
    .map(|(flag, value)| (flag.to_owned(), value.to_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn added_flags(etcd: &str, can_sign: bool) -> String {
        let text = format!(
            "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: etcd\ntopology: external\n\
             etcd: {{version: 3.5.30, {etcd}}}\nmembers: [{{name: e1, address: 10.0.0.1}}]\n"
        );
        let spec = ClusterSpec::parse(&text).unwrap().spec;
        Vec::from_iter(for_new_cluster(&spec, can_sign).into_keys()).join(" ")
    }

    #[test]
    fn a_new_cluster_gets_only_what_it_can_use_and_has_not_chosen() {
        assert_eq!(
            added_flags("", true),
            "auto-compaction-retention client-crl-file peer-cert-allowed-hostname peer-crl-file"
        );
        assert_eq!(added_flags("", false), RETENTION_FLAG);
        assert_eq!(
            added_flags("clientTls: false, peerTls: false", true),
            RETENTION_FLAG
        );
        let chosen = "extraArgs: [{name: auto-compaction-retention, value: '0'}, \
                      {name: peer-cert-allowed-cn, value: etcd}, \
                      {name: client-crl-file, value: /own.crl}]";
        assert_eq!(added_flags(chosen, true), PEER_LIST_FLAG);
    }
}
