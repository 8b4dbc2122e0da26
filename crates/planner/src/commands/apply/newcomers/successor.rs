//! Makes the first master of a rebuilt cluster like the one whose files are in the backup. Pure.

use std::collections::BTreeMap;
use std::net::IpAddr;

use etcdha_inventory::EtcdSetup;
use etcdha_inventory::nodes::is_node;
use etcdha_manifest::etcd_edit::{FlagChanges, pod_with};
use etcdha_manifest::kubeadm::component::{ComponentPod, FlagValues, HostChange};
use etcdha_manifest::kubeadm::{KubeletConfiguration, RestoredSettings};
use etcdha_model::{ClusterSpec, Host, MemberSpec, Refusal, RefusalId, Topology};
use etcdha_steps::{ApiClient, FirstMember, MarkMaster};
use serde_json::Value;

use super::kubelet::substitute_for_lacking;
use super::node::{CONTROL_PLANE, NO_LOAD_BALANCER, ROLE_PREFIX, labels, lasting_taints};
use crate::commands::apply::create::first_member;
use crate::commands::apply::endpoint::shared_endpoint;

/// kubeadm before 1.34 can't upgrade a Node without this annotation.
const CRI_SOCKET: &str = "kubeadm.alpha.kubernetes.io/cri-socket";

/// The kubelet's flags that kubeadm sets for each host.
const OWN_KUBELET_FLAGS: [&str; 6] = [
    "container-runtime",
    "container-runtime-endpoint",
    "hostname-override",
    "node-ip",
    "pod-infra-container-image",
    "provider-id",
];

/// The master in a backup.
#[derive(Clone)]
pub struct OldMaster {
    /// The name of its Node.
    pub name: String,
    pub addresses: Vec<IpAddr>,
    /// Its pods, the apiserver first.
    pub pods: Vec<ComponentPod>,
    /// Its own etcd member, if it had one.
    pub etcd: Option<EtcdSetup>,
    /// The names and addresses in its apiserver's certificate.
    pub certified_names: Vec<String>,
    pub kubelet: KubeletConfiguration,
    pub kubelet_flags: FlagValues,
    pub cri_socket: Option<String>,
}

impl OldMaster {
    fn with_change<T>(
        &self,
        spec: &ClusterSpec,
        new: &MemberSpec,
        work: impl FnOnce(&HostChange<'_>) -> T,
    ) -> T {
        let nodes = spec.members.iter().filter(|member| is_node(member));
        let nodes = nodes.map(|member| Host::Ip(member.address));
        let endpoint = shared_endpoint(spec).map(|endpoint| endpoint.host);
        work(&HostChange {
            old_name: &self.name,
            new_name: new.name.as_str(),
            old_addresses: &self.addresses,
            new_addresses: &Vec::from_iter(new.addresses()),
            other_addresses: &[],
            direct_hosts: &Vec::from_iter(endpoint.into_iter().chain(nodes)),
            is_stacked: spec.topology == Topology::Stacked,
            is_successor: true,
        })
    }

    /// Returns the patches that turn the pods which kubeadm has `rendered` into this master's.
    ///
    /// # Errors
    /// A flag has an address for which the new host has no counterpart.
    pub fn patches(
        &self,
        spec: &ClusterSpec,
        new: &MemberSpec,
        rendered: &[ComponentPod],
    ) -> Result<Vec<(String, String)>, Refusal> {
        let mut patches = Vec::new();
        for (old, rendered) in self.pods.iter().zip(rendered) {
            let name = old.component().name();
            let wanted = self.with_change(spec, new, |change| old.adapted(change, rendered));
            let wanted = wanted.map_err(|error| {
                let what = format!("the backup's {name} can't run on {}: {error}", new.name);
                let fix = "give that host an address of the same family under extraAddresses";
                Refusal::new(RefusalId::MasterNotReproducible, what, fix)
            })?;
            let file = format!("{name}zz-etcdha+strategic.json");
            patches.extend(wanted.patch(rendered).map(|patch| (file, patch)));
        }
        Ok(patches)
    }

    /// Returns the paths that the settings of its kubelet name.
    pub fn kubelet_paths(&self) -> Vec<&str> {
        let fields = self.kubelet.fields.values().filter_map(Value::as_str);
        let flags = self.kubelet_flags.values().flatten().map(String::as_str);
        fields
            .chain(flags)
            .filter(|value| value.starts_with('/'))
            .collect()
    }

    /// Returns this master with a kubelet that can run on a host which lacks these paths.
    ///
    /// # Errors
    /// One of them has no substitute.
    pub fn without_paths(&self, new: &MemberSpec, lacking: &[&str]) -> Result<Self, Refusal> {
        let mut adapted = self.clone();
        let fields = adapted
            .kubelet
            .fields
            .iter_mut()
            .filter_map(|(name, value)| match value {
                Value::String(text) => Some((name, text)),
                _ => None,
            });
        let flags = adapted.kubelet_flags.iter_mut();
        let flags = flags.filter(|(name, _)| !OWN_KUBELET_FLAGS.contains(&name.as_str()));
        let flags = flags.filter_map(|(name, values)| Some((name, values.last_mut()?)));
        for (name, path) in fields
            .chain(flags)
            .filter(|(_, path)| lacking.contains(&path.as_str()))
        {
            let Some(substitute) = substitute_for_lacking(name, path) else {
                let new = &new.name;
                let what = format!(
                    "the setting {name} of the backup's kubelet names {path}, which {new} does not have"
                );
                let fix = format!("put {new}'s own {path} there");
                return Err(Refusal::new(RefusalId::MasterNotReproducible, what, fix));
            };
            *path = substitute.to_owned();
        }
        Ok(adapted)
    }

    /// Returns its settings for kubeadm, with the new host's addresses in the place of its own.
    pub fn settings(&self, spec: &ClusterSpec, new: &MemberSpec) -> RestoredSettings {
        let adapted = |value: &str| {
            let new = self.with_change(spec, new, |change| change.address_value(value));
            new.ok().flatten().unwrap_or_else(|| value.to_owned())
        };
        let mut kubelet = self.kubelet.beyond(&KubeletConfiguration::default());
        for value in kubelet.fields.values_mut() {
            if let Value::String(text) = value {
                *text = adapted(text);
            }
        }
        let flags = self.kubelet_flags.iter();
        let flags = flags.filter(|(name, _)| !OWN_KUBELET_FLAGS.contains(&name.as_str()));
        let flags =
            flags.filter_map(|(name, values)| Some((name.clone(), adapted(values.last()?))));
        RestoredSettings {
            apiserver_names: self.certified_names.clone(),
            kubelet,
            kubelet_flags: flags.collect(),
            cri_socket: self.cri_socket.clone(),
        }
    }

    /// Returns the first member of a stacked etcd, which starts on restored data. It gets the flags
    /// of the old member that the cluster file does not know of, such as a larger quota.
    ///
    /// # Errors
    /// Its manifest can't be rendered.
    pub fn first_member(
        &self,
        spec: &ClusterSpec,
        new: &MemberSpec,
    ) -> Result<Option<FirstMember>, Refusal> {
        let Some(mut member) = first_member(spec, new)? else {
            return Ok(None);
        };
        member.segment = None;
        let declared = |flag: &str| spec.etcd.extra_args.iter().any(|it| it.name == flag);
        let own = EtcdSetup::of_manifest("etcd.yaml".into(), &member.manifest);
        let is_set = |flag: &str| own.as_ref().is_some_and(|own| own.value(flag).is_some());
        let changes: FlagChanges = (self.etcd.iter().flat_map(|old| &old.settings))
            .filter(|(flag, value)| !declared(flag) && !is_set(flag) && is_portable(flag, value))
            .map(|(flag, value)| (flag.clone(), Some(value.clone())))
            .collect();
        if !changes.is_empty() {
            member.manifest = pod_with(&member.manifest, &changes).map_err(|why| {
                let what = format!("the flags of the backup's etcd can't be carried over: {why}");
                let fix = "set them under etcd.extraArgs in the cluster file";
                Refusal::new(RefusalId::ManifestImpossible, what, fix)
            })?;
        }
        Ok(Some(member))
    }
}

/// Returns false for a flag of etcd that is about one host, or about how a cluster begins.
fn is_portable(flag: &str, value: &str) -> bool {
    let is_about_start = ["initial-cluster", "discovery", "force-new-"]
        .iter()
        .any(|start| flag.starts_with(start));
    !is_about_start && !value.contains('/')
}

/// Returns the step that gives a new Node the role, the taints and the labels of an old master's.
pub fn take_over(api: &ApiClient, name: &str, old: &Value) -> MarkMaster {
    let old_name = old["metadata"]["name"].as_str();
    let is_passed_on = |(label, value): &(String, String)| {
        let is_operators = !label.contains('/') && Some(value.as_str()) != old_name;
        label.starts_with(ROLE_PREFIX) || label == NO_LOAD_BALANCER || is_operators
    };
    let mut labels: BTreeMap<_, _> = labels(old).filter(is_passed_on).collect();
    labels.entry(CONTROL_PLANE.to_owned()).or_default();
    let socket = old["metadata"]["annotations"][CRI_SOCKET].as_str();
    MarkMaster {
        api: api.clone(),
        node: name.to_owned(),
        labels,
        annotations: BTreeMap::from_iter(socket.map(|it| (CRI_SOCKET.to_owned(), it.to_owned()))),
        taints: lasting_taints(old),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::commands::apply::clients::api_of;

    fn spec() -> ClusterSpec {
        let text = etcdha_examples::MASTERS_AND_WORKER;
        ClusterSpec::parse(text).unwrap().spec
    }

    fn old() -> OldMaster {
        OldMaster {
            name: "old".into(),
            addresses: vec!["192.0.2.9".parse().unwrap()],
            pods: Vec::new(),
            etcd: None,
            certified_names: Vec::new(),
            kubelet: KubeletConfiguration::parse("{address: 192.0.2.9, providerID: x}").unwrap(),
            kubelet_flags: [("node-ip", "192.0.2.9"), ("cloud-provider", "external")]
                .map(|(name, value)| (name.to_owned(), vec![value.to_owned()]))
                .into(),
            cri_socket: None,
        }
    }

    #[test]
    fn the_kubelet_keeps_its_settings_but_not_the_old_hosts_identity() {
        let spec = spec();
        let settings = old().settings(&spec, &spec.members[0]);
        let address = spec.members[0].address.to_string();
        assert_eq!(
            Value::Object(settings.kubelet.fields),
            json!({"address": address})
        );
        assert_eq!(
            settings.kubelet_flags,
            [("cloud-provider".into(), "external".into())]
        );
    }

    #[test]
    fn the_kubelet_names_no_path_that_the_new_host_lacks() {
        let spec = spec();
        let on_bare_host = |text: &str| {
            let kubelet = KubeletConfiguration::parse(text).unwrap();
            let old = OldMaster { kubelet, ..old() };
            old.without_paths(&spec.members[0], &old.kubelet_paths())
        };
        let usual = "{resolvConf: /run/systemd/resolve/resolv.conf, staticPodPath: /etc/kubernetes/manifests}";
        let adapted = on_bare_host(usual).unwrap();
        assert_eq!(adapted.kubelet.text("resolvConf"), Some("/etc/resolv.conf"));
        let refusal = on_bare_host("{tlsCertFile: /etc/kubelet.crt}")
            .err()
            .unwrap();
        assert!(refusal.fix.contains("/etc/kubelet.crt"), "{refusal:?}");
    }

    #[test]
    fn etcd_keeps_a_flag_that_was_set_by_hand_and_never_starts_empty() {
        let spec = spec();
        let new = &spec.members[0];
        let plain = first_member(&spec, new).unwrap().unwrap().manifest;
        let flags = [("max-txn-ops", "999"), ("force-new-cluster", "true")];
        let flags = flags.map(|(flag, value)| (flag.to_owned(), Some(value.to_owned())));
        let edited = pod_with(&plain, &flags.into()).unwrap();
        let old = OldMaster {
            etcd: EtcdSetup::of_manifest("etcd.yaml".into(), &edited),
            ..old()
        };
        let member = old.first_member(&spec, new).unwrap().unwrap();
        assert!(member.manifest.contains("--max-txn-ops=999"));
        assert!(!member.manifest.contains("force-new-cluster"));
        assert_eq!(member.segment, None);
    }

    #[test]
    fn a_new_node_gets_the_lasting_taints_and_the_operators_labels() {
        let spec = spec();
        let api = api_of(&spec, &spec.members[0], &spec.members[0].name);
        let old = json!({
            "metadata": {"name": "old", "labels": {"rack": "a", "kubernetes.io/hostname": "old"}},
            "spec": {"taints": [
                {"key": "node.kubernetes.io/unreachable", "effect": "NoExecute"},
                {"key": CONTROL_PLANE, "effect": "NoSchedule"},
            ]},
        });
        let mark = take_over(&api, "new", &old);
        assert_eq!(Vec::from_iter(mark.labels.keys()), [CONTROL_PLANE, "rack"]);
        assert_eq!(mark.taints.len(), 1);
    }
}
