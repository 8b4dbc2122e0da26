//! Runs the step [`Repoint`].

use etcdha_clients::etcd::Connection;
use etcdha_steps::{Outcome, Repoint};

use super::wait_apiserver::{REQUEST_TIMEOUT, Wait};
use super::{Operation, replace_manifest};
use crate::apiserver::etcd_access;
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;

impl Operation for Repoint {
    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        repoint(context, on, self, progress).await
    }

    async fn undo(&self, context: &Context, on: &str, outcome: &Outcome) -> Result<(), StepError> {
        restore_manifest(context, on, self, outcome).await
    }
}

/// Writes the manifest, unless its etcd has become unreachable since the plan was made: an
/// apiserver that starts with the wrong CA takes 20 s to report that.
async fn repoint(
    context: &Context,
    on: &str,
    repoint: &Repoint,
    progress: &dyn Fn(Progress),
) -> Result<Outcome, StepError> {
    let timeout = context.request_timeout(REQUEST_TIMEOUT);
    let access = etcd_access(&repoint.etcd, &context.hosts, context.node(on)?, timeout)?;
    for endpoint in &access.endpoints {
        Connection::open(endpoint, &access).await?.status().await?;
    }
    replace_manifest::write(context, on, &repoint.file, progress).await
}

/// Restores the previous manifest, and waits until its apiserver is ready again.
async fn restore_manifest(
    context: &Context,
    on: &str,
    repoint: &Repoint,
    outcome: &Outcome,
) -> Result<(), StepError> {
    let file = &repoint.file;
    let is_restored = replace_manifest::put_back(context, on, file, outcome).await?;
    if !is_restored || !repoint.was_ready {
        return Ok(());
    }
    let seconds = repoint.deadline_seconds;
    let wait = Wait {
        target: &repoint.target,
        etcd: repoint.before.as_ref(),
        file: &file.path,
    };
    wait.run(context, seconds, &|_| {}).await.map(drop)
}

#[cfg(test)]
mod tests {
    use etcdha_host::files;
    use std::path::Path;

    use etcdha_host::node::{Node, backup_name};
    use etcdha_manifest::another_attempt;
    use etcdha_model::kubernetes::ProcessIdentity;
    use etcdha_steps::{
        ApiserverTarget, CredentialFiles, EtcdUse, FileExpectation, WriteFile, sha256,
    };

    use super::*;
    use crate::operations::backup;

    fn step(old: &str, new: &str) -> Repoint {
        Repoint {
            file: WriteFile {
                what: "the manifest".into(),
                path: "/kube-apiserver.yaml".into(),
                mode: 0o600,
                contents: new.into(),
                expect: FileExpectation::of_text(old),
                starts: None,
            },
            target: ApiserverTarget {
                name: "m1".parse().unwrap(),
                url: "https://10.0.0.11:6443".parse().unwrap(),
                process: ProcessIdentity::default(),
                credentials: CredentialFiles::Kubeconfig {
                    on: "m1".into(),
                    path: "/admin.conf".into(),
                },
            },
            etcd: EtcdUse::default(),
            before: None,
            was_ready: false,
            deadline_seconds: 1,
        }
    }

    #[tokio::test]
    async fn a_manifest_with_a_password_is_put_back_from_a_receipt_without_it() {
        let old = include_str!("../../../../tests/data/manifests/apiserver-kubeadm-1.20.yaml");
        let old = format!("# password=hush\n{old}");
        let new = old.replace("127.0.0.1:2379", "10.0.0.12:2379");
        let stored = serde_json::to_string(&step(&old, &new)).unwrap();
        assert!(!stored.contains("hush"), "{stored}");
        let step: Repoint = serde_json::from_str(&stored).unwrap();

        let root = tempfile::tempdir().unwrap();
        let context = Context {
            nodes: vec![Node {
                name: "m1".parse().unwrap(),
                host: etcdha_host::Host::at(root.path()),
            }],
            backup_dir: "/backups".into(),
            ..Context::default()
        };
        let path = root.path().join("kube-apiserver.yaml");
        files::write_atomic(&path, old.as_bytes(), 0o600).unwrap();
        backup::back_up(&context, "m1", &step.file.path).unwrap();
        // The second text is what a run leaves that is killed while the pod stops.
        for found in [new.clone(), another_attempt(&old).unwrap()] {
            files::write_atomic(&path, found.as_bytes(), 0o600).unwrap();
            step.undo(&context, "m1", &Outcome::Plain).await.unwrap();
            assert_eq!(files::read(&path).unwrap(), old.as_bytes());
        }
        let crashed = backup_name(
            Path::new("kube-apiserver.yaml.crashed"),
            &sha256(new.as_bytes()),
        );
        assert!(root.path().join("backups").join(crashed).exists());
    }
}
