//! Collects what a rotation has to know about the masters and the workloads.

use std::collections::BTreeSet;
use std::path::Path;

use etcdha_clients::apiserver::{
    ApiAccess, ApiError, Writing, daemon_set_images, has_seen_stale_tokens, list_nodes,
    rewrite_all, rewrite_object, token_secrets,
};
use etcdha_host::files::FileError;
use etcdha_host::node::Node;
use etcdha_host::{parallel_map, systemd};
use etcdha_inventory::keys::{KeyFacts, MasterKeys};
use etcdha_inventory::restoring::FoundEncryption;
use etcdha_manifest::kubeadm::component::{Component, ComponentPod};
use etcdha_model::file_text;
use etcdha_model::kubernetes::{PUBLISHED_CAS, config_map_path};
use etcdha_model::request::Key;
use etcdha_planner::commands::frontend::proxy::{record_path, unit_name};
use etcdha_planner::frontend_files::ProxyKind;
use etcdha_steps::ApiClient;
use futures_util::future::join_all;

use super::record;
use crate::apiserver::api::Api;
use crate::hosts::{encryption, identity};
use crate::{Cluster, ObserveError};

/// The inner error says why the API can't be read.
pub(super) async fn observe(spec: &Cluster) -> Result<Result<KeyFacts, String>, ObserveError> {
    let masters = parallel_map(spec.control_planes(), |master| {
        read_master(&spec.node(master))
    });
    let mut facts = KeyFacts {
        masters: masters.into_iter().collect::<Result<_, _>>()?,
        rotation: record::read(spec)?,
        ..KeyFacts::default()
    };
    if spec.frontend.proxy.program.is_some() {
        for node in identity::reachable(spec, spec.proxy_nodes()) {
            if let Some(digest) = node.read(&record_path(ProxyKind::Haproxy))?
                && systemd::is_active(&node.host, &unit_name(ProxyKind::Haproxy))?
            {
                facts.haproxies.push((node.name, file_text(&digest)));
            }
        }
    }
    Ok(add_workloads(spec, &mut facts).await.map(|()| facts))
}

fn read_master(node: &Node) -> Result<MasterKeys, FileError> {
    let mut master = MasterKeys {
        name: node.name.clone(),
        pods: Vec::new(),
        encryption: FoundEncryption::None,
    };
    for component in [Component::Apiserver, Component::ControllerManager] {
        let Some(bytes) = node.read(Path::new(&component.manifest()))? else {
            continue;
        };
        master
            .pods
            .extend(ComponentPod::parse(component, &bytes).ok());
        if component == Component::Apiserver {
            master.encryption = encryption::find(node, &file_text(&bytes))?;
        }
    }
    Ok(master)
}

async fn add_workloads(spec: &Cluster, facts: &mut KeyFacts) -> Result<(), String> {
    let api = Api::find(spec, None, ApiClient::TIMEOUT)?.ok_or("no master has an admin.conf")?;
    let query = |access| async move {
        tokio::try_join!(
            list_nodes(&access),
            token_secrets(&access),
            daemon_set_images(&access)
        )
    };
    (facts.nodes, facts.token_secrets, facts.daemon_sets) = Box::pin(api.query(query)).await?;
    let mut answers = join_all(api.all().iter().map(has_seen_stale_tokens))
        .await
        .into_iter();
    facts.stale_tokens = answers.find_map(|answer| match answer {
        Ok(has_seen) => has_seen.then(|| "an apiserver has seen such tokens".to_owned()),
        Err(error) => Some(format!(
            "an apiserver's count of them can't be read: {error}"
        )),
    });
    Ok(())
}

/// Tries the writes of the later stages as dry runs. A webhook or a policy may reject them.
pub(super) async fn try_writes(
    spec: &Cluster,
    facts: &KeyFacts,
    keys: &BTreeSet<Key>,
) -> Result<(), String> {
    let api = Api::find(spec, None, ApiClient::TIMEOUT)?.ok_or("no master has an admin.conf")?;
    // All apiservers are ready, and each would call the webhooks for every object.
    let Some(access) = api.all().first() else {
        return Ok(());
    };
    let maps = PUBLISHED_CAS.into_iter().filter(|it| keys.contains(&it.ca));
    let mut paths = Vec::from_iter(maps.map(|it| config_map_path(it.namespace, it.name)));
    if keys.contains(&Key::ServiceAccounts) {
        let secrets = facts.token_secrets.iter();
        let names = secrets.filter_map(|(name, _)| name.split_once('/'));
        paths.extend(
            names.map(|(namespace, name)| format!("/api/v1/namespaces/{namespace}/secrets/{name}")),
        );
    }
    let resources = match facts.masters.first().map(|master| &master.encryption) {
        Some(FoundEncryption::Config(_, config)) if keys.contains(&Key::Encryption) => {
            config.encrypted_resources()
        }
        _ => Vec::new(),
    };
    let tried = dry_runs(access, &paths, &resources).await;
    tried.map_err(|error| error.to_string())
}

async fn dry_runs(
    access: &ApiAccess,
    paths: &[String],
    resources: &[String],
) -> Result<(), ApiError> {
    for path in paths {
        rewrite_object(access, path, Writing::DryRun).await?;
    }
    for resource in resources {
        if let Some(error) = rewrite_all(access, resource, Writing::DryRun).await? {
            return Err(error);
        }
    }
    Ok(())
}
