//! The members that kubeadm gives the apiservers of a stacked cluster.
//!
//! By itself, it gives each apiserver only its own member. A list in `apiServer.extraArgs` takes the
//! place of that on all masters. A single server there is the operator's, and is left alone.

use std::collections::BTreeSet;

use etcdha_model::ClientUrl;

use super::component::Component;
use super::{ClusterConfiguration, KubeadmApi};

const FLAG: &str = "etcd-servers";

impl ClusterConfiguration {
    /// Sets the list. With fewer than two servers, and for an external etcd, it removes the list.
    ///
    /// # Errors
    /// A field has an unexpected type.
    pub fn set_etcd_servers(
        &mut self,
        api: KubeadmApi,
        urls: &BTreeSet<String>,
    ) -> Result<(), String> {
        let wanted = (urls.len() > 1 && !self.is_external()).then_some(urls);
        if self.etcd_servers()?.as_ref() == wanted {
            return Ok(());
        }
        let list = wanted.map(|urls| Vec::from_iter(urls.iter().map(String::as_str)).join(","));
        self.changes.push(match &list {
            Some(list) => format!("apiServer.extraArgs: --{FLAG}={list}"),
            None => format!("apiServer.extraArgs: remove --{FLAG}"),
        });
        let mut all = self.extra_args(Component::Apiserver)?;
        all.retain(|(name, _)| name != FLAG);
        all.extend(list.map(|list| (FLAG.to_owned(), list)));
        self.set_extra_args(api, Component::Apiserver, all)
    }

    /// Takes the servers out of the list that are not among the `members`, as after a rebuild.
    ///
    /// # Errors
    /// A field has an unexpected type.
    pub fn drop_former_members(
        &mut self,
        api: KubeadmApi,
        members: &[ClientUrl],
    ) -> Result<(), String> {
        let mut urls = self.etcd_servers()?.unwrap_or_default();
        urls.retain(|url| {
            let parsed = url.parse::<ClientUrl>().ok();
            parsed.is_none_or(|it| it.0.host.is_loopback() || members.contains(&it))
        });
        self.set_etcd_servers(api, &urls)
    }

    fn etcd_servers(&self) -> Result<Option<BTreeSet<String>>, String> {
        let mut all = self.extra_args(Component::Apiserver)?.into_iter();
        let found = all.find(|(name, list)| name == FLAG && list.contains(','));
        Ok(found.map(|(_, list)| list.split(',').map(str::to_owned).collect()))
    }
}
