//! Corrects a ClusterConfiguration for another release of etcd or Kubernetes, so that kubeadm's next `upgrade`
//! and `join` neither undo nor break it.

use etcdha_model::{EtcdVersion, KubernetesVersion};
use serde_json::{Value, json};

use super::etcd::split_image;
use super::merge::{ClusterConfiguration, flags};
use crate::EtcdSettings;
use crate::etcd_release::translated;

/// Before 1.34, kubeadm writes these for any etcd. 3.6 exits if their new spellings stand beside
/// them.
const KUBEADMS_FLAGS: [&str; 2] = [
    "experimental-initial-corrupt-check",
    "experimental-watch-progress-notify-interval",
];

const ARGUMENTS: &str = "/etcd/local/extraArgs";

impl ClusterConfiguration {
    /// Sets the release of Kubernetes that new masters get.
    ///
    /// # Errors
    /// The field has an unexpected type.
    pub fn set_version(&mut self, version: &KubernetesVersion) -> Result<(), String> {
        if self.version().as_ref() == Some(version) {
            return Ok(());
        }
        self.set("/kubernetesVersion", &version.to_string().into())
    }

    /// Returns true if kubeadm would give a new master another release of etcd. Without a tag, only
    /// the minor release is known.
    pub fn names_other_etcd(&self, release: &EtcdVersion) -> bool {
        match self.text_at("/etcd/local/imageTag") {
            Some(tag) => EtcdVersion::from_image(&format!("etcd:{tag}")).as_ref() != Some(release),
            None => {
                let own = self.version().and_then(|it| it.kubeadm_etcd());
                own.is_some_and(|minor| minor != release.minor())
            }
        }
    }

    /// Returns the text for a local etcd that runs `image`. A tag holds etcd at that release
    /// through every `kubeadm upgrade`, so none is added where kubeadm's own choice would do.
    ///
    /// `next` is the release of Kubernetes that is about to take the place of this configuration's.
    ///
    /// # Errors
    /// Why this kubeadm can't run that image.
    pub fn with_etcd(
        &mut self,
        image: &str,
        release: &EtcdVersion,
        is_downgrade: bool,
        next: Option<&KubernetesVersion>,
    ) -> Result<String, String> {
        let kubernetes = next.cloned().or_else(|| self.version());
        let is_from = |minor| kubernetes.as_ref().map(|it| it.at_least(minor));
        if is_from(36) == Some(true) && !release.at_least(3, 6, 0) {
            return Err("kubeadm 1.36 and later write flags that need etcd 3.6".to_owned());
        }
        let writes_old_flags = is_from(34) == Some(false);
        if writes_old_flags && release.at_least(3, 7, 0) {
            return Err("kubeadm before 1.34 writes flags on which etcd 3.7 exits".to_owned());
        }
        let (repository, tag) =
            split_image(image).ok_or("kubeadm needs an image REPOSITORY/etcd:TAG")?;
        let text = |pointer| self.document.pointer(pointer).and_then(Value::as_str);
        let usual = text("/etcd/local/imageRepository").or(text("/imageRepository"));
        let is_moved = usual.unwrap_or("registry.k8s.io") != repository;
        let own = kubernetes
            .as_ref()
            .and_then(KubernetesVersion::kubeadm_etcd);
        if is_downgrade
            || is_moved
            || own != Some(release.minor())
            || text("/etcd/local/imageTag").is_some()
        {
            self.set("/etcd/local/imageTag", &tag.into())?;
        }
        if is_moved {
            self.set("/etcd/local/imageRepository", &repository.into())?;
        }
        self.translate_flags(release, writes_old_flags)?;
        self.text()
    }

    fn translate_flags(
        &mut self,
        release: &EtcdVersion,
        writes_old_flags: bool,
    ) -> Result<(), String> {
        let found = self.document.pointer(ARGUMENTS);
        let old =
            EtcdSettings::from_iter(flags(found).ok_or("etcd.local.extraArgs can't be read")?);
        let mut new = old.clone();
        if writes_old_flags && release.at_least(3, 6, 0) {
            for flag in KUBEADMS_FLAGS
                .into_iter()
                .filter(|it| new.remove(*it).is_some())
            {
                self.skipped.push(format!(
                    "--{flag} leaves kubeadm-config: no spelling suits both this kubeadm and 1.34."
                ));
            }
        }
        let new = translated(&new, release)?;
        if new == old {
            return Ok(());
        }
        let list = if found.is_some_and(Value::is_array) {
            new.iter()
                .map(|(name, value)| json!({"name": name, "value": value}))
                .collect()
        } else {
            json!(new)
        };
        self.set(ARGUMENTS, &list)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn local(kubernetes: &str, before: &str, to: &str, is_downgrade: bool) -> Option<Value> {
        let text = format!(
            "apiVersion: kubeadm.k8s.io/v1beta4\nkubernetesVersion: v1.{kubernetes}.0\netcd: \
             {{local: {{{before}}}}}"
        );
        let (mut config, _) = ClusterConfiguration::parse(&text).unwrap();
        config
            .with_etcd(
                &format!("registry.k8s.io/etcd:{to}-0"),
                &to.parse().unwrap(),
                is_downgrade,
                None,
            )
            .ok()?;
        Some(config.document["etcd"]["local"].clone())
    }

    #[test]
    fn the_tag_is_set_only_where_kubeadm_would_choose_wrongly() {
        let tag = |it: &str| Some(json!({"imageTag": it}));
        assert_eq!(local("33", "", "3.5.30", false), Some(json!({})));
        assert_eq!(
            local("33", "imageTag: 3.5.1-0", "3.5.30", false),
            tag("3.5.30-0")
        );
        assert_eq!(local("33", "", "3.5.16", true), tag("3.5.16-0"));
        assert_eq!(local("33", "", "3.6.5", false), tag("3.6.5-0"));
        assert_eq!(local("33", "", "3.7.1", false), None);
        assert_eq!(local("36", "", "3.5.30", true), None);
    }

    #[test]
    fn no_flag_collides_with_kubeadms_own() {
        let old = "extraArgs: [{name: experimental-watch-progress-notify-interval, value: 1s}]";
        let new = json!([{"name": "watch-progress-notify-interval", "value": "1s"}]);
        assert_eq!(local("34", old, "3.6.5", false).unwrap()["extraArgs"], new);
        assert_eq!(
            local("33", old, "3.6.5", false).unwrap()["extraArgs"],
            json!([])
        );
    }
}
