//! Finds an apiserver, the directory of its keys, and the keys with which it has encrypted values.

use std::path::Path;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use etcdha_clients::apiserver::{ApiAccess, ApiError, ensure_ready_with_retries, find_resource};
use etcdha_formats::snapshot::objects::StorageKeys;
use etcdha_host::files::FileError;
use etcdha_host::node::Node;
use etcdha_host::parallel_map;
use etcdha_inventory::backup_files::OpenedFiles;
use etcdha_inventory::restoring::FoundEncryption;
use etcdha_manifest::apiserver::etcd_of;
use etcdha_manifest::encryption_keys::keys_in;
use etcdha_manifest::kubeadm::component::Component;
use etcdha_manifest::pod::StaticPod;
use etcdha_model::kubernetes::ApiResource;
use etcdha_model::{Refusal, file_text};
use etcdha_planner::commands::apply::facts::no_apiserver;
use etcdha_steps::ApiClient;
use futures_util::future::select_ok;
use zeroize::Zeroizing;

use crate::Cluster;
use crate::apiserver::api::Api;
use crate::hosts::{encryption, identity};

pub struct Kubernetes {
    pub(super) api: ApiAccess,
    /// The directory of its keys in etcd, such as `/registry/`.
    pub root: String,
    pub keys: StorageKeys,
    /// The masters whose files could not be read, each with the reason.
    pub unread: Vec<String>,
}

/// What one master's files say.
#[derive(Default)]
struct MasterFiles {
    prefix: Option<String>,
    /// Its encryption configuration, and those that rotations have retired.
    configs: Vec<Zeroizing<Vec<u8>>>,
}

impl Kubernetes {
    /// Returns `None` for a cluster without masters.
    ///
    /// # Errors
    /// No apiserver is ready.
    pub async fn find(
        spec: &Cluster,
        kubeconfig: Option<&Path>,
        timeout: Duration,
    ) -> Result<Option<Self>, Refusal> {
        if spec.control_planes().next().is_none() {
            return Ok(None);
        }
        let api = Api::find(spec, kubeconfig, timeout.max(ApiClient::TIMEOUT));
        let no_kubeconfig = "no master has an admin.conf; name one with --kubeconfig".to_owned();
        let api = api.and_then(|api| api.ok_or(no_kubeconfig));
        let api = api.map_err(|why| no_apiserver(&[why]))?;
        let masters = identity::reachable(spec, spec.control_planes());
        let files = parallel_map(&masters, read_master);
        let ready = api.all().iter().map(|access| {
            Box::pin(async move { ensure_ready_with_retries(access).await.map(|()| access) })
        });
        let (api, _) = select_ok(ready).await.map_err(|why| no_apiserver(&[why]))?;
        let mut found = Self {
            api: api.clone(),
            root: "/registry/".to_owned(),
            keys: StorageKeys::default(),
            unread: Vec::new(),
        };
        for (master, files) in masters.iter().zip(files) {
            match files {
                Ok(files) => found.add(&files),
                Err(error) => found.unread.push(format!("{}: {error}", master.name)),
            }
        }
        Ok(Some(found))
    }

    fn add(&mut self, files: &MasterFiles) {
        if let Some(prefix) = &files.prefix {
            self.root = format!("/{}/", prefix.trim_matches('/')).replace("//", "/");
        }
        files
            .configs
            .iter()
            .for_each(|config| self.add_keys(config));
    }

    fn add_keys(&mut self, config: &[u8]) {
        for (name, secret) in keys_in(&Zeroizing::new(file_text(config))) {
            if let Ok(secret) = STANDARD.decode(&*Zeroizing::new(secret)) {
                self.keys.add(name, secret.into());
            }
        }
    }

    /// Adds the keys that the masters had when a backup was saved.
    pub fn add_keys_of(&mut self, files: &OpenedFiles) {
        for origin in files.saved.hosts.keys() {
            files
                .of(*origin)
                .for_each(|file| self.add_keys(file.contents));
        }
    }

    /// Returns the way to the apiserver for many requests.
    pub(super) fn shared_api(&self) -> ApiAccess {
        ApiAccess {
            hosts: self.api.hosts.with_own_connections(),
            ..self.api.clone()
        }
    }

    /// False also for a namespace that is being deleted, or that an earlier run has not completed.
    ///
    /// # Errors
    /// The apiserver does not answer.
    pub async fn has_namespace(&self, name: &str) -> Result<bool, ApiError> {
        let found = self.api.list_metadata("/api/v1/namespaces", |metadata| {
            let live = super::objects::live_object(metadata);
            metadata["name"] == name && !live.is_being_deleted && !live.is_unfinished
        });
        Ok(found.await?.contains(&true))
    }

    /// Finds the resource that kubectl would take this name for.
    ///
    /// # Errors
    /// The apiserver does not answer.
    pub async fn resource(&self, name: &str) -> Result<Option<ApiResource>, ApiError> {
        find_resource(&self.shared_api(), name).await
    }
}

fn read_master(node: &Node) -> Result<MasterFiles, FileError> {
    let manifest = node
        .read(Path::new(&Component::Apiserver.manifest()))?
        .unwrap_or_default();
    let pod = StaticPod::parse(&manifest).ok();
    let manifest = file_text(&manifest);
    let mut files = MasterFiles {
        prefix: pod.and_then(|pod| etcd_of(&pod)?.prefix),
        configs: Vec::new(),
    };
    let found = encryption::find(node, &manifest)?;
    if let FoundEncryption::Config(path, _) = &found {
        let retired = encryption::retired_keys(node, &found)?.files;
        for path in retired.iter().map(|(path, _)| path).chain([path]) {
            files.configs.extend(node.read(path)?.map(Zeroizing::new));
        }
    }
    Ok(files)
}
