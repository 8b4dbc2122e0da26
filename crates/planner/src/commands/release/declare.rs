//! Puts the new release into kubeadm's configuration and the cluster file.

use std::path::Path;

use etcdha_manifest::cluster_file_edit::{with_binary, with_extra_args, with_scalar};
use etcdha_manifest::etcd_release::{image_of, settings_of, translated};
use etcdha_manifest::kubeadm::ClusterConfiguration;
use etcdha_model::{ClusterSpec, EtcdSpec, EtcdVersion, Refusal, RefusalId, without_secret};
use etcdha_steps::{Action, Target, UpdateKubeadmConfig, WriteFile};

use super::facts::Facts;
use crate::ReleaseRequest;
use crate::rolling::{Rolling, RollingCluster};

/// The new image of the first static pod, or the program that all services start afterwards.
fn source<'f>(cluster: &RollingCluster, facts: &'f Facts, of_pod: bool) -> Option<&'f str> {
    let members = cluster.members.iter().filter(|member| {
        member
            .host()
            .is_ok_and(|host| host.setup.service.is_none() == of_pod)
    });
    let mut sources = members.filter_map(|member| facts.sources.get(&member.spec.name));
    let first = sources.next()?;
    (of_pod || sources.all(|other| other == first)).then_some(first)
}

/// Refuses a release that kubeadm's configuration or the cluster file can't be given.
pub(super) fn check(
    request: &ReleaseRequest,
    cluster: &RollingCluster,
    facts: &Facts,
) -> Result<(), Refusal> {
    edited_config(request, cluster, facts)?;
    edited_file(request, cluster, facts).map(drop)
}

/// Returns kubeadm's configuration with the release, and the step that stores it, if it changes.
fn edited_config(
    request: &ReleaseRequest,
    cluster: &RollingCluster,
    facts: &Facts,
) -> Result<Option<(ClusterConfiguration, UpdateKubeadmConfig)>, Refusal> {
    let Some((config, image)) = facts.kubeadm.as_ref().zip(source(cluster, facts, true)) else {
        return Ok(None);
    };
    let refuse = |why: String| {
        let what = format!("kubeadm's next join or upgrade would fail with {image}: {why}");
        Refusal::new(
            RefusalId::KubeadmConfigByHand,
            what,
            "choose another release or image, or correct the ConfigMap kubeadm-config",
        )
    };
    let (mut live, _) = ClusterConfiguration::parse(&config.before).map_err(refuse)?;
    if live.is_external() {
        return Ok(None);
    }
    let next = cluster.options.next_kubernetes.as_ref();
    let after = live
        .with_etcd(image, &request.to, request.is_downgrade, next)
        .map_err(refuse)?;
    let step = UpdateKubeadmConfig {
        after,
        what: Some("set etcd's release".to_owned()),
        ..config.clone()
    };
    Ok((!live.changes.is_empty()).then_some((live, step)))
}

pub(super) fn kubeadm(
    rolling: &mut Rolling<'_>,
    request: &ReleaseRequest,
    cluster: &RollingCluster,
    facts: &Facts,
) -> Result<(), Refusal> {
    let Some((live, step)) = edited_config(request, cluster, facts)? else {
        return Ok(());
    };
    if cluster.is_full {
        rolling.note(
            "kubeadm-config can't be written while NOSPACE is raised. Run this again afterwards.",
        );
        return Ok(());
    }
    for change in &live.changes {
        rolling.plan.add_detail(without_secret(change));
    }
    live.skipped
        .iter()
        .for_each(|note| rolling.note(without_secret(note)));
    rolling.push(Target::Cluster, Action::UpdateKubeadmConfig(step));
    Ok(())
}

pub(super) fn cluster_file(
    rolling: &mut Rolling<'_>,
    request: &ReleaseRequest,
    cluster: &RollingCluster,
    facts: &Facts,
) -> Result<(), Refusal> {
    if let Some(write) = edited_file(request, cluster, facts)? {
        rolling.push(Target::Operator, Action::WriteFile(write));
    }
    Ok(())
}

/// Returns the step that puts the release into the cluster file, unless it is there.
fn edited_file(
    request: &ReleaseRequest,
    cluster: &RollingCluster,
    facts: &Facts,
) -> Result<Option<WriteFile>, Refusal> {
    let file = &facts.cluster_file;
    let to = &request.to;
    let text = edited(
        &file.text,
        to,
        source(cluster, facts, true),
        source(cluster, facts, false),
    );
    let text = text.ok_or_else(|| {
        let what = format!("{} can't be edited for etcd {to}", file.path.display());
        Refusal::new(
            RefusalId::UpdateByHand,
            what,
            "write it without aliases under etcd:, and without extraArgs that this \
             release lacks",
        )
    })?;
    if file.text == text {
        return Ok(None);
    }
    facts.may_edit.clone()?;
    Ok(Some(WriteFile::replacing(file, text)))
}

/// The result is parsed again, and must differ in nothing else.
fn edited(
    text: &str,
    to: &EtcdVersion,
    image: Option<&str>,
    binary: Option<&str>,
) -> Option<String> {
    let parse = |text: &str| Some(ClusterSpec::parse(text).ok()?.spec);
    let mut wanted = parse(text)?;
    let mut text = text.to_owned();
    let etcd = &mut wanted.etcd;
    let arguments = translated(&settings_of(&etcd.extra_args), to).ok()?;
    if arguments != settings_of(&etcd.extra_args) {
        text = with_extra_args(&text, &arguments)?;
    }
    if let Some(binary) = binary.filter(|binary| Path::new(binary) != etcd.service.binary) {
        (text, etcd.service.binary) = (with_binary(&text, binary)?, binary.into());
    }
    if etcd.version != *to {
        (text, etcd.version) = (
            with_scalar(&text, Some("etcd"), "version", Some(&to.to_string()))?,
            to.clone(),
        );
    }
    let image = image
        .map(str::to_owned)
        .or_else(|| image_of(&etcd.image, to));
    etcd.image = image.unwrap_or_else(|| EtcdSpec::default_image(to));
    if parse(&text).is_none_or(|parsed| parsed.etcd.image != etcd.image) {
        text = with_scalar(&text, Some("etcd"), "image", Some(&etcd.image))?;
    }
    let found = parse(&text).filter(|parsed| settings_of(&parsed.etcd.extra_args) == arguments)?;
    etcd.extra_args.clone_from(&found.etcd.extra_args);
    (found == wanted).then_some(text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_file_is_edited_in_any_style_and_keeps_its_comments() {
        let flag = "name: experimental-initial-corrupt-check";
        for etcd in [
            "\n  version: 3.5.16".to_owned(),
            "\n  image: r/etcd:v3.5.16\n  service:\n    user: root".to_owned(),
            format!(
                "\n  version: 3.5.16\n  service:\n    binary: /bin/etcd\n  extraArgs:\n  - {flag}\n    value: 'true'"
            ),
            format!(
                " {{version: 3.5.16, service: {{user: root}}, extraArgs: [{{{flag}, value: \
                 'true'}}]}}"
            ),
        ] {
            let text = format!(
                "apiVersion: etcdha.dev/v1alpha1\nkind: Cluster\nname: a\netcd:{etcd}\n# \
                 kept\nmembers: [{{name: m1, address: 10.0.0.1}}]\n"
            );
            for text in [text.replace('\n', "\r\n"), text] {
                let edit = |text| edited(text, &EtcdVersion::new(3, 6, 5), None, Some("/opt/etcd"));
                let new = edit(&text).expect(&text);
                assert!(
                    new.contains("# kept") && !new.contains("3.5") && !new.contains("experimental"),
                    "{new}"
                );
                assert_eq!(edit(&new).as_ref(), Some(&new));
            }
        }
    }
}
