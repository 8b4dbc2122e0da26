//! Runs the step [`RestoreKeys`].

use etcdha_clients::etcd::{ConditionalPut, Connection};
use etcdha_model::counted;
use etcdha_steps::{Outcome, RestoreKeys};

use super::Operation;
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;
use crate::undeletion::Undeletion;

/// By default, etcd takes 128 operations and 1.5 MiB in one request.
const BATCH_KEYS: usize = 100;
const BATCH_BYTES: usize = 512 << 10;

impl Operation for RestoreKeys {
    async fn run(
        &self,
        context: &mut Context,
        _on: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let (work, access) = (Undeletion::of(context)?, context.access()?);
        let connection = Connection::to_any(&access.endpoints, access).await?;
        let (mut batch, mut bytes, mut changed) = (Vec::new(), 0, 0);
        let writes = work.keys.iter();
        let writes = writes.filter(|write| (write.revision != 0) == self.replaces);
        for (done, write) in writes.enumerate() {
            let (key, value) = (&write.stored.key, work.value(&write.stored)?);
            let size = 2 * key.len() + value.len();
            if batch.len() == BATCH_KEYS || bytes + size > BATCH_BYTES {
                changed += send(&connection, &mut batch, work).await?;
                bytes = 0;
                progress(Progress::note(format!("{done} of {}", self.count)));
            }
            bytes += size;
            batch.push(ConditionalPut {
                key: key.to_vec(),
                value: value.to_vec(),
                revision: write.revision,
            });
        }
        changed += send(&connection, &mut batch, work).await?;
        if changed == 0 {
            return Ok(Outcome::Plain);
        }
        let text = format!(
            "A client has written {} meanwhile.",
            counted(changed, "key")
        );
        Ok(Outcome::Noted { text })
    }
}

/// Empties the batch, and returns the number of keys that were left as they are.
async fn send(
    connection: &Connection,
    batch: &mut Vec<ConditionalPut>,
    work: &Undeletion,
) -> Result<usize, StepError> {
    let changed = connection.put_unless_changed(std::mem::take(batch)).await?;
    for key in &changed {
        let why = "a client has written it since the plan was made".to_owned();
        work.fail(String::from_utf8_lossy(key).into_owned(), why);
    }
    Ok(changed.len())
}
