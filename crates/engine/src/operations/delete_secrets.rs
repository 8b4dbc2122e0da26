//! Runs the step [`DeleteSecrets`].

use std::path::Path;

use etcdha_host::files;
use etcdha_host::node::{Node, backup_name};
use etcdha_pki::inspect;
use etcdha_steps::{DeleteSecrets, Outcome};
use zeroize::Zeroizing;

use super::Operation;
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;

impl Operation for DeleteSecrets {
    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let node = context.node(on)?;
        // Only the file itself leads a later run here, so its backups go first.
        delete_backups(self, node, node.backups(&context.backup_dir))?;
        for path in &self.paths {
            files::remove(node.path(path))?;
        }
        Ok(Outcome::Plain)
    }
}

fn delete_backups(step: &DeleteSecrets, node: &Node, backups: &Path) -> Result<(), StepError> {
    for (name, _) in files::list_with_sizes(node.path(backups))? {
        let (_, hash) = name.rsplit_once('.').unwrap_or_default();
        if step.paths.iter().all(|it| backup_name(it, hash) != name) {
            continue;
        }
        let backup = node.path(backups.join(name));
        let contents = Zeroizing::new(files::read(&backup)?);
        if inspect::read(&contents).private_keys().next().is_none() {
            files::remove(&backup)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use etcdha_host::Host;
    use etcdha_model::KeyAlgorithm;
    use etcdha_pki::PrivateKey;

    use super::*;

    #[tokio::test]
    async fn a_file_goes_with_its_backups_but_a_replaced_key_stays() {
        let root = tempfile::tempdir().unwrap();
        let key = PrivateKey::generate(KeyAlgorithm::EcdsaP256)
            .unwrap()
            .to_pem();
        files::ensure_dir(root.path().join("backups"), 0o700).unwrap();
        for (path, text) in [
            ("credentials", "new"),
            ("backups/credentials.0123456789abcdef", "old"),
            ("backups/ca.key.0123456789abcdef", &key),
            ("backups/etcd.yaml.0123456789abcdef", "a manifest"),
        ] {
            files::write_atomic(root.path().join(path), text.as_bytes(), 0o600).unwrap();
        }
        let mut context = Context {
            nodes: vec![Node {
                name: "m1".parse().unwrap(),
                host: Host::at(root.path()),
            }],
            backup_dir: "/backups".into(),
            ..Context::default()
        };
        let step = DeleteSecrets {
            what: String::new(),
            paths: vec!["/credentials".into(), "/ca.key".into()],
        };
        for _ in 0..2 {
            step.run(&mut context, "m1", &drop).await.unwrap();
            assert_eq!(files::list(root.path()).unwrap(), ["backups"]);
            assert_eq!(
                files::list(root.path().join("backups")).unwrap(),
                ["ca.key.0123456789abcdef", "etcd.yaml.0123456789abcdef"]
            );
        }
    }
}
