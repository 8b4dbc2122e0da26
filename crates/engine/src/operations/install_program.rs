//! Runs the step [`InstallProgram`].

use std::path::Path;

use etcdha_host::{HostPath, files, program};
use etcdha_steps::{InstallProgram, Outcome};

use super::Operation;
use super::backup::backup_by_hash;
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;

impl Operation for InstallProgram {
    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let node = context.node(on)?;
        let path = node.path(&self.path);
        let found = program::digest(&path)?;
        if found.as_ref() == Some(&self.sha256) {
            return Ok(Outcome::Unchanged);
        }
        if found != self.replaces {
            let describe =
                |hash: Option<String>| hash.map_or("no file".into(), |it| format!("sha256 {it}"));
            return Err(StepError::PreconditionFailed {
                what: self.path.display().to_string(),
                expected: describe(self.replaces.clone()),
                found: describe(found),
            });
        }
        if let Some(old) = &found {
            let backup = node.path(backup_by_hash(context, node, &self.path, old));
            copy(&path, &backup, 0o700)?;
        }
        copy(&node.path(Path::new(program::RUNNING)), &path, 0o755)?;
        Ok(Outcome::Plain)
    }

    async fn undo(&self, context: &Context, on: &str, outcome: &Outcome) -> Result<(), StepError> {
        let Some(old) = &self.replaces else {
            return Ok(());
        };
        let node = context.node(on)?;
        let path = node.path(&self.path);
        if *outcome != Outcome::Unchanged && program::digest(&path)?.as_ref() == Some(&self.sha256)
        {
            let backup = backup_by_hash(context, node, &self.path, old);
            program::copy(node.path(&backup), &path)?;
        }
        Ok(())
    }
}

fn copy(from: &HostPath, to: &HostPath, directory_mode: u32) -> Result<(), StepError> {
    if let Some(directory) = to.parent() {
        files::ensure_dir(directory, directory_mode)?;
    }
    Ok(program::copy(from, to)?)
}

#[cfg(test)]
mod tests {
    use etcdha_host::node::Node;

    use super::*;

    #[tokio::test]
    async fn another_program_is_replaced_and_restored_but_an_unexpected_one_stays() {
        let dir = tempfile::tempdir().unwrap();
        let mut context = Context {
            nodes: vec![Node {
                name: "m1".parse().unwrap(),
                host: etcdha_host::Host::at(dir.path()),
            }],
            backup_dir: "/backups".into(),
            ..Context::default()
        };
        let put = |name: &str, text: &str| {
            let path = dir.path().join(name);
            files::ensure_dir(path.parent().unwrap(), 0o755).unwrap();
            files::write_atomic(&path, text.as_bytes(), 0o755).unwrap();
            program::digest(&path).unwrap()
        };
        let installed = || files::read(dir.path().join("bin/etcdha")).unwrap();
        let step = InstallProgram {
            path: "/bin/etcdha".into(),
            sha256: put("proc/self/exe", "new").unwrap(),
            replaces: put("bin/etcdha", "old"),
        };
        let outcome = step.run(&mut context, "m1", &drop).await.unwrap();
        assert_eq!(installed(), b"new");
        let again = step.run(&mut context, "m1", &drop).await.unwrap();
        assert_eq!(again, Outcome::Unchanged);
        step.undo(&context, "m1", &outcome).await.unwrap();
        assert_eq!(installed(), b"old");

        put("bin/etcdha", "other");
        let error = step.run(&mut context, "m1", &drop).await.unwrap_err();
        assert!(
            matches!(error, StepError::PreconditionFailed { .. }),
            "{error}"
        );
        step.undo(&context, "m1", &outcome).await.unwrap();
        assert_eq!(installed(), b"other");
    }
}
