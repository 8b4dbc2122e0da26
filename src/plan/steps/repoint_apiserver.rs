//! A kube-apiserver gets another manifest.

use std::fmt;
use std::path::Path;

use serde::{Deserialize, Serialize};

use crate::cluster::Connection;
use crate::node::LocalNode;
use crate::node::backup_name;
use crate::plan::apiserver::{ApiserverTarget, EtcdUse};
use crate::plan::engine::Progress;
use crate::plan::step::{Outcome, StepError, Undo};
use crate::plan::world::World;
use crate::sys::files;

use super::Work;
use super::expectation::{FileExpectation, sha256};
use super::wait_apiserver::{REQUEST_PATIENCE, Wait};
use super::write_file::WriteFile;
use super::{kept, write_file};

/// Another manifest for a kube-apiserver.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Repoint {
    /// The manifest. What is expected there now is the one to put back.
    pub file: WriteFile,
    /// The apiserver.
    pub target: ApiserverTarget,
    /// The etcd it is to use.
    pub etcd: EtcdUse,
    /// The etcd it uses with the manifest to put back; none where an earlier run wrote already.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub before: Option<EtcdUse>,
    /// True where it was ready before, so that it must be ready again once the file is put back.
    pub was_ready: bool,
    /// Longest wait for that, in seconds.
    pub deadline_seconds: u64,
}

impl fmt::Display for Repoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "write {}", self.file.what)
    }
}

impl Work for Repoint {
    fn undo(&self) -> Undo {
        Undo::Exact
    }

    async fn run(
        &self,
        world: &mut World,
        on: &str,
        _progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        repoint(world, on, self).await
    }

    async fn back(&self, world: &World, on: &str, outcome: &Outcome) -> Result<(), StepError> {
        put_back(world, on, self, outcome).await
    }
}

/// Writes the manifest, unless its etcd has become out of reach since the plan was made: an apiserver
/// that starts with the wrong CA takes 20 s to say so.
async fn repoint(world: &World, on: &str, repoint: &Repoint) -> Result<Outcome, StepError> {
    let access = repoint.etcd.access(world.node(on)?, REQUEST_PATIENCE)?;
    for endpoint in &access.endpoints {
        Connection::open(endpoint, &access).await?.status().await?;
    }
    write_file::write(world, on, &repoint.file)
}

/// Puts the manifest back that stood there before, and waits until its apiserver is ready again.
async fn put_back(
    world: &World,
    on: &str,
    repoint: &Repoint,
    outcome: &Outcome,
) -> Result<(), StepError> {
    let (node, file) = (world.node(on)?, &repoint.file);
    let path = node.local(&file.path);
    let found = files::read_optional(&path)?;
    let FileExpectation::Sha256 { hash } = &file.expect else {
        return Ok(());
    };
    // Somebody else's work by now, or nothing was written.
    if found.as_deref() != Some(file.contents.as_bytes())
        || *hash == sha256(&found.unwrap_or_default())
    {
        return Ok(());
    }
    let backup = match outcome.backup() {
        Some(backup) => backup.to_owned(),
        // Killed before it was recorded, or written by an earlier run: known by its hash.
        None => node
            .backups(&world.backup_dir)
            .join(backup_name(&file.path, hash)),
    };
    let old = files::read(&node.local(&backup))?;
    remember_crash(world, node, &file.path, &file.contents)?;
    files::write_atomic(&path, &old, file.mode)?;
    if !repoint.was_ready {
        return Ok(());
    }
    let seconds = repoint.deadline_seconds;
    let wait = Wait {
        target: &repoint.target,
        etcd: repoint.before.as_ref(),
        file: &file.path,
    };
    wait.run(world, seconds, &|_| {}).await.map(drop)
}

/// Keeps a text that did not come up. The kubelet remembers how often a pod of this text crashed, so
/// the next attempt must write another one.
fn remember_crash(
    world: &World,
    node: &LocalNode,
    path: &Path,
    text: &str,
) -> Result<(), StepError> {
    let name = path.file_name().unwrap_or_default().display().to_string();
    let name = backup_name(
        Path::new(&format!("{name}.crashed")),
        &sha256(text.as_bytes()),
    );
    let copy = node.backups(&world.backup_dir).join(name);
    kept::remember(&node.local(&copy), text.as_bytes())
}
