//! Records a running master's flags and volumes in kubeadm's configuration, so that `kubeadm
//! upgrade` keeps them.
//!
//! Only what is missing is added. Where the configuration has another value, nobody knows which of
//! the two is the newer one, so it stays.

use std::collections::BTreeSet;
use std::net::IpAddr;

use serde_json::{Value, json};

use super::adapt::server_of;
use super::{Component, ComponentPod, Difference, HostVolume, items};
use crate::flags::parse_bool;
use crate::kubeadm::merge::flags;
use crate::kubeadm::{ClusterConfiguration, KubeadmApi};
use crate::proxy_variables::is_proxy_variable;

impl ClusterConfiguration {
    /// Adds what the `running` pod has and this configuration lacks. `wanted` is that pod as
    /// adapted to a new host, and `differences` are those of `wanted` from kubeadm's pod. Returns
    /// the differences that `kubeadm upgrade` would still remove.
    ///
    /// # Errors
    /// A field has an unexpected type.
    pub fn adopt(
        &mut self,
        api: KubeadmApi,
        running: &ComponentPod,
        wanted: &ComponentPod,
        differences: &BTreeSet<Difference>,
    ) -> Result<BTreeSet<Difference>, String> {
        let component = running.component;
        let volumes = wanted.mounts(wanted.container());
        let mut left = BTreeSet::new();
        for difference in differences {
            let is_kept = match difference {
                // kubeadm gives each master its own address, and elects unless it is told not to.
                Difference::Flag(name) if name == "advertise-address" || name == "leader-elect" => {
                    running.flags.get(name) != wanted.flags.get(name)
                        || self.add_flag(api, wanted, name)?
                }
                Difference::Flag(name) => {
                    running.flags.get(name) == wanted.flags.get(name)
                        && self.add_flag(api, wanted, name)?
                }
                Difference::Volume(name) => {
                    let mut mounts = volumes.iter().filter(|volume| volume.name == *name);
                    match (mounts.next(), mounts.next()) {
                        (Some(volume), None) => self.add_volume(component, volume)?,
                        _ => false,
                    }
                }
                // kubeadm takes these from the environment of whoever runs it.
                Difference::Variable(name) => is_proxy_variable(name),
                // An upgrade replaces the image anyway.
                Difference::Field(name) => name == "image",
                Difference::NoFlag(_) | Difference::Container(_) => false,
            };
            if !is_kept {
                left.insert(difference.clone());
            }
        }
        Ok(left)
    }

    /// Removes the flags that suit only a single master and whose defaults suit several: its own
    /// address as `advertise-address`, and `leader-elect=false`. Returns the other flags that have
    /// one of the `masters`' addresses, which an upgrade would give to all masters.
    ///
    /// # Errors
    /// A field has an unexpected type.
    pub fn drop_single_master_flags(
        &mut self,
        api: KubeadmApi,
        masters: &[IpAddr],
    ) -> Result<Vec<String>, String> {
        let is_address = |value: &str| value.parse().is_ok_and(|ip| masters.contains(&ip));
        let is_one_member = |list: &str| {
            !list.contains(',')
                && server_of(list).is_some_and(|(_, server)| is_address(&server.host.bare()))
        };
        let mut left = Vec::new();
        for component in Component::ALL {
            let (dropped, kept): (Vec<_>, Vec<_>) = self
                .extra_args(component)?
                .into_iter()
                .partition(|(name, value)| {
                    (name == "advertise-address" && is_address(value))
                        || (name == "leader-elect" && parse_bool(value) == Some(false))
                });
            let with_address = kept.iter().filter(|(name, value)| {
                is_address(value) || (name == "etcd-servers" && is_one_member(value))
            });
            left.extend(with_address.map(|(name, _)| format!("{} --{name}", component.name())));
            for (name, _) in &dropped {
                let section = component.section();
                self.changes
                    .push(format!("{section}.extraArgs: remove --{name}"));
            }
            if !dropped.is_empty() {
                self.set_extra_args(api, component, kept)?;
            }
        }
        Ok(left)
    }

    /// Returns false if the configuration can't have the flag with the pod's values.
    fn add_flag(
        &mut self,
        api: KubeadmApi,
        pod: &ComponentPod,
        name: &str,
    ) -> Result<bool, String> {
        let values = pod.flags.get(name).map(Vec::as_slice).unwrap_or_default();
        let mut all = self.extra_args(pod.component)?;
        let present = all.iter().filter(|(other, _)| other == name);
        let present: Vec<_> = present.map(|(_, value)| value.clone()).collect();
        if !present.is_empty() {
            return Ok(present == values);
        }
        let needs_variable = values.iter().any(|value| value.contains("$("));
        if needs_variable || (values.len() > 1 && !api.lists_arguments()) {
            return Ok(false);
        }
        all.extend(values.iter().map(|value| (name.to_owned(), value.clone())));
        self.set_extra_args(api, pod.component, all)?;
        let section = pod.component.section();
        self.changes
            .push(format!("{section}.extraArgs: add --{name}"));
        let flag = format!("{section}.extraArgs: --{name}=");
        self.skipped.retain(|note| !note.starts_with(&flag));
        Ok(true)
    }

    /// Returns false if the configuration has another volume of that name or at that path.
    fn add_volume(&mut self, component: Component, volume: &HostVolume) -> Result<bool, String> {
        let section = component.section();
        let mut entry = json!({
            "name": volume.name,
            "hostPath": volume.path.to_string_lossy(),
            "mountPath": volume.mount_path.to_string_lossy(),
        });
        if volume.is_read_only {
            entry["readOnly"] = true.into();
        }
        if !volume.path_type.is_empty() {
            entry["pathType"] = volume.path_type.as_str().into();
        }
        let mut all: Vec<_> = items(&self.document[section]["extraVolumes"])
            .cloned()
            .collect();
        let overlaps = |other: &&Value| {
            other["name"] == entry["name"] || other["mountPath"] == entry["mountPath"]
        };
        if let Some(present) = all.iter().find(overlaps) {
            return Ok(*present == entry);
        }
        all.push(entry);
        *self.field(&format!("/{section}/extraVolumes"))? = all.into();
        self.changes
            .push(format!("{section}.extraVolumes: add {}", volume.name));
        Ok(true)
    }

    pub(in crate::kubeadm) fn extra_args(
        &self,
        component: Component,
    ) -> Result<Vec<(String, String)>, String> {
        let section = component.section();
        flags(self.document[section].get("extraArgs"))
            .ok_or_else(|| format!("{section}.extraArgs is not written the way kubeadm writes it"))
    }

    pub(in crate::kubeadm) fn set_extra_args(
        &mut self,
        api: KubeadmApi,
        component: Component,
        all: Vec<(String, String)>,
    ) -> Result<(), String> {
        *self.field(&format!("/{}/extraArgs", component.section()))? = api.arguments(all);
        Ok(())
    }
}
