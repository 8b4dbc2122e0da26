//! Runs the step [`Repoint`].

use std::path::Path;

use etcdha_clients::etcd::Connection;
use etcdha_host::files;
use etcdha_host::node::{Node, backup_name};
use etcdha_manifest::is_attempt_of;
use etcdha_model::is_recorded_as;
use etcdha_steps::{FileExpectation, Outcome, Repoint, WriteFile, sha256};

use super::expectation::expect;
use super::wait_apiserver::{REQUEST_TIMEOUT, Wait};
use super::{Operation, backup, static_pod};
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
    let (node, file) = (context.node(on)?, &repoint.file);
    let (found, text) = (
        files::read(node.path(&file.path))?,
        file.contents.as_bytes(),
    );
    if found == text {
        static_pod::start(&context.hosts, node, &file.path, progress).await?;
        return Ok(Outcome::Unchanged);
    }
    let mut outcome = Outcome::Plain;
    // The run that retired it has backed up the original.
    if !is_retired(context, node, file, &found)? {
        expect(&file.path, &file.expect, Some(&found))?;
        let mut written = backup::Written::default();
        written.add(
            on,
            &file.path,
            text,
            backup::back_up(context, on, &file.path)?,
        );
        outcome = written.outcome(Vec::new());
    }
    static_pod::replace(&context.hosts, node, &file.path, text, file.mode, progress).await?;
    Ok(outcome)
}

/// True if `found` is the interim form of the expected manifest, left by a run that was killed
/// while the old pod stopped: see [`static_pod::replace`].
fn is_retired(
    context: &Context,
    node: &Node,
    file: &WriteFile,
    found: &[u8],
) -> Result<bool, StepError> {
    let FileExpectation::Sha256 { hash } = &file.expect else {
        return Ok(false);
    };
    let old = node.read(&backup::backup_by_hash(context, node, &file.path, hash))?;
    let found = String::from_utf8_lossy(found);
    Ok(old.is_some_and(|old| is_attempt_of(&found, &String::from_utf8_lossy(&old))))
}

/// Restores the previous manifest, and waits until its apiserver is ready again.
async fn restore_manifest(
    context: &Context,
    on: &str,
    repoint: &Repoint,
    outcome: &Outcome,
) -> Result<(), StepError> {
    let (node, file) = (context.node(on)?, &repoint.file);
    let FileExpectation::Sha256 { hash } = &file.expect else {
        return Ok(());
    };
    // Nothing was to be written.
    if *hash == sha256(file.contents.as_bytes()) {
        return Ok(());
    }
    let found = files::read_optional(node.path(&file.path))?.unwrap_or_default();
    let is_ours = is_recorded_as(&found, &file.contents);
    // Someone else has changed it since, or nothing was written.
    if sha256(&found) == *hash || !(is_ours || is_retired(context, node, file, &found)?) {
        return Ok(());
    }
    let backup = match outcome.backup() {
        Some(backup) => backup.to_owned(),
        // Killed before it was recorded, or written by an earlier run: find it by its hash.
        None => backup::backup_by_hash(context, node, &file.path, hash),
    };
    let old = files::read(node.path(&backup))?;
    if is_ours {
        remember_crash(context, node, &file.path, &found)?;
    }
    // If this run is killed, the manifest that worked stays.
    let fallback = if is_ours { &old } else { &found };
    static_pod::replace_through(
        &context.hosts,
        node,
        &file.path,
        fallback,
        &old,
        file.mode,
        &drop,
    )
    .await?;
    if !repoint.was_ready {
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

/// Saves a manifest whose pod did not start. The kubelet remembers how often a pod with this exact
/// manifest crashed, so the next attempt must write a different one.
fn remember_crash(
    context: &Context,
    node: &Node,
    path: &Path,
    text: &[u8],
) -> Result<(), StepError> {
    let name = path.file_name().unwrap_or_default().display().to_string();
    let name = backup_name(Path::new(&format!("{name}.crashed")), &sha256(text));
    let copy = node.backups(&context.backup_dir).join(name);
    backup::save_best_effort(&node.path(&copy), text)
}

#[cfg(test)]
mod tests {
    use etcdha_manifest::another_attempt;
    use etcdha_model::kubernetes::ProcessIdentity;
    use etcdha_steps::{ApiserverTarget, CredentialFiles, EtcdUse};

    use super::*;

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
