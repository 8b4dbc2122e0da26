//! Runs the step [`RestoreObjects`].

use std::time::Duration;

use etcdha_clients::apiserver::{ApiAccess, ApiError, ObjectRequest};
use etcdha_formats::snapshot::objects::{Owner, StoredObject};
use etcdha_host::locked;
use etcdha_model::counted;
use etcdha_model::kubernetes::ObjectBody;
use etcdha_steps::{Finish, ObjectOperation, ObjectWrite, Outcome, RestoreObjects};
use futures_util::{StreamExt, stream};
use serde_json::{Value, json};

use super::Operation;
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;
use crate::poll::Poll;
use crate::undeletion::Undeletion;

/// The number of objects that are under way at a time. etcd syncs their writes together.
const PARALLEL: usize = 32;

const LABEL: &str = RestoreObjects::UNFINISHED_LABEL;

/// Why one object was not written.
enum Failure {
    /// The others may do better.
    Rejected(String),
    Fatal(StepError),
}

impl From<ApiError> for Failure {
    fn from(error: ApiError) -> Self {
        match error {
            ApiError::Refused { message, .. } => Self::Rejected(message),
            error => Self::Fatal(error.into()),
        }
    }
}

impl Operation for RestoreObjects {
    async fn run(
        &self,
        context: &mut Context,
        _on: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let work = Undeletion::of(context)?;
        let writer = &ObjectWriter::connect(work).await?;
        let objects = work.batches.get(self.batch).map_or(&[][..], Vec::as_slice);
        let writes = stream::iter(objects).map(async |object| {
            let result = match self.operation {
                ObjectOperation::AwaitRemoval(seconds) => {
                    let removed = writer.await_removal(object, seconds, progress).await;
                    removed.map_err(Failure::Fatal)
                }
                ObjectOperation::Create => writer.create(object).await,
                ObjectOperation::Replace => writer.replace(object, "").await.map(drop),
                ObjectOperation::Finish => writer.finish_if_created(object).await,
            };
            (object, result)
        });
        let mut writes = writes.buffer_unordered(PARALLEL).enumerate();
        let mut rejected = 0;
        while let Some((done, (object, result))) = writes.next().await {
            match result {
                Ok(()) => {}
                Err(Failure::Fatal(error)) => return Err(error),
                Err(Failure::Rejected(why)) => {
                    work.fail(object.id.to_string(), why);
                    rejected += 1;
                }
            }
            if done % 500 == 499 {
                progress(Progress::note(format!("{} of {}", done + 1, objects.len())));
            }
        }
        if rejected == 0 {
            return Ok(Outcome::Plain);
        }
        // The reasons may quote the objects, so they stay out of the receipt.
        let text = format!("The API has rejected {}.", counted(rejected, "object"));
        Ok(Outcome::Noted { text })
    }
}

/// Writes objects over one connection.
pub struct ObjectWriter<'a> {
    work: &'a Undeletion,
    api: ApiAccess,
}

impl<'a> ObjectWriter<'a> {
    /// # Errors
    /// The apiserver does not answer.
    pub async fn connect(work: &'a Undeletion) -> Result<Self, StepError> {
        let missing = || StepError::Message("this run has no access to an apiserver".into());
        let mut api = work.api.clone().ok_or_else(missing)?;
        api.hosts = api.hosts.with_own_connections();
        // Writes share a connection only after a read has shown that it works.
        api.object("/version").await?;
        Ok(Self { work, api })
    }

    /// Returns an object as it is now and as a replacement would leave it, or why that is rejected.
    ///
    /// # Errors
    /// The apiserver does not answer.
    pub async fn preview(
        &self,
        object: &ObjectWrite,
    ) -> Result<Result<[Value; 2], String>, StepError> {
        match self.replace(object, "?dryRun=All").await {
            Ok(both) => Ok(Ok(both)),
            Err(Failure::Rejected(why)) => Ok(Err(why)),
            Err(Failure::Fatal(error)) => Err(error),
        }
    }

    /// Repeats a request that a busy apiserver or a move of etcd's leader has failed.
    async fn send(&self, path: &str, request: ObjectRequest) -> Result<Value, ApiError> {
        let may_pass = |error: &ApiError| matches!(error.status(), None | Some(429 | 500..));
        let attempt = async || self.api.metadata(path, request.clone()).await;
        let poll = Poll::for_seconds(3, Duration::from_secs(1));
        poll.retry(may_pass, attempt).await
    }

    fn open(&self, object: &ObjectWrite) -> Result<StoredObject, Failure> {
        let value = self.work.value(&object.stored).map_err(Failure::Fatal)?;
        let opened = self.work.storage_keys.open(&object.stored.key, &value);
        opened.map_err(|error| Failure::Rejected(error.to_string()))
    }

    /// A reference to an owner that does not exist would have the object garbage-collected.
    fn owners(&self, object: &ObjectWrite) -> Result<Value, Failure> {
        let uids = locked(&self.work.uids);
        let renewed = object
            .owners
            .iter()
            .map(|owner| match uids.get(&owner.uid) {
                Some(uid) => Ok(json!(Owner {
                    uid: uid.clone(),
                    ..owner.clone()
                })),
                None => Err(Failure::Rejected(format!(
                    "its owner {} {} has not come back",
                    owner.kind, owner.name
                ))),
            });
        renewed.collect()
    }

    /// Returns the object without its former identity, and with these fields of `metadata`.
    fn body(&self, object: &ObjectWrite, metadata: Value) -> Result<ObjectBody, Failure> {
        let anonymous = json!({"metadata": {
            "uid": null,
            "resourceVersion": null,
            "deletionTimestamp": null,
            "deletionGracePeriodSeconds": null,
            "managedFields": null,
            "ownerReferences": null,
        }});
        let own = Value::from_iter([("metadata", metadata)]);
        let patched = self
            .open(object)?
            .patched(&[&anonymous, &object.patch, &own]);
        patched.ok_or_else(|| Failure::Rejected("its stored form is damaged".to_owned()))
    }

    /// Returns the object as it is created.
    fn new_body(&self, object: &ObjectWrite) -> Result<ObjectBody, Failure> {
        let mut metadata = json!({});
        if object.finish.is_some() {
            metadata["labels"] = json!({LABEL: "true"});
        }
        if !object.finish.as_ref().is_some_and(|it| it.adds_owners) {
            metadata["ownerReferences"] = self.owners(object)?;
        }
        self.body(object, metadata)
    }

    async fn await_removal(
        &self,
        object: &ObjectWrite,
        seconds: u64,
        progress: &dyn Fn(Progress),
    ) -> Result<(), StepError> {
        let is_gone = async || {
            let found = self.api.object(&object.path).await?.unwrap_or_default();
            if found["metadata"]["deletionTimestamp"].is_null() {
                return Ok(Ok(()));
            }
            let conditions = found["status"]["conditions"]
                .as_array()
                .into_iter()
                .flatten();
            let holding = conditions.filter(|it| it["status"] == "True");
            let reasons = Vec::from_iter(holding.filter_map(|it| it["message"].as_str()));
            Ok(Err(reasons.join("; ")))
        };
        let poll = Poll::for_seconds(seconds, Duration::from_millis(500)).reporting(progress);
        poll.until(format!("the removal of {}", object.id), is_gone)
            .await
    }

    async fn create(&self, object: &ObjectWrite) -> Result<(), Failure> {
        let body = self.new_body(object)?;
        if let Some(volume) = &object.volume {
            self.release(volume, object).await?;
        }
        let created = self.send(&object.collection, ObjectRequest::Create(body.clone()));
        let metadata = match created.await {
            Err(error) if error.status() == Some(409) && object.replaces_default => {
                self.send(&object.path, ObjectRequest::Replace(body))
                    .await?
            }
            // A controller was faster, or the answer to an earlier attempt was lost.
            Err(error) if error.status() == Some(409) => {
                self.send(&object.path, ObjectRequest::Read).await?
            }
            created => created?,
        };
        if !metadata["deletionTimestamp"].is_null() {
            return Err(Failure::Rejected("it is being deleted".to_owned()));
        }
        let uid = metadata["uid"].as_str().unwrap_or_default().to_owned();
        locked(&self.work.uids).insert(object.uid.clone(), uid);
        match &object.finish {
            Some(finish) if !finish.is_last => self.finish(object, finish, &metadata).await,
            _ => Ok(()),
        }
    }

    /// Lets a volume be bound by the next claim with the name of its former one, and by no other.
    async fn release(&self, volume: &str, claim: &ObjectWrite) -> Result<(), Failure> {
        let path = format!("/api/v1/persistentvolumes/{volume}");
        let attempt = async || {
            let found = self.api.whole_object(&path, ObjectRequest::Read).await?;
            let (held_by, id) = (&found["spec"]["claimRef"], &claim.id);
            let is_its_own = held_by["namespace"] == *id.namespace && held_by["name"] == *id.name;
            if !is_its_own || self.api.object(&claim.path).await?.is_some() {
                return Ok(());
            }
            let patch = json!({
                "metadata": {"resourceVersion": found["metadata"]["resourceVersion"]},
                "spec": {"claimRef": {"uid": null, "resourceVersion": null}},
            });
            self.send(&path, ObjectRequest::Patch(patch)).await?;
            // If the controller sees the claim before this change, it tries again only after 15 s.
            let is_available = async || {
                let found = self.api.object(&path).await;
                matches!(found, Ok(Some(it)) if it["status"]["phase"] == "Available")
            };
            Poll::for_seconds(5, Duration::from_millis(100))
                .holds(is_available)
                .await;
            Ok(())
        };
        Ok(repeating_conflicts(attempt).await?)
    }

    /// Returns the object before and after.
    async fn replace(&self, object: &ObjectWrite, query: &str) -> Result<[Value; 2], Failure> {
        let path = format!("{}{query}", object.path);
        let attempt = async || {
            let before = self
                .api
                .whole_object(&object.path, ObjectRequest::Read)
                .await?;
            // It stays the same object, so it keeps its owners.
            let body = self.body(
                object,
                json!({
                    "resourceVersion": before["metadata"]["resourceVersion"],
                    "ownerReferences": before["metadata"]["ownerReferences"],
                }),
            );
            let body = match body {
                Ok(body) => body,
                Err(failure) => return Ok(Err(failure)),
            };
            let after = self.api.whole_object(&path, ObjectRequest::Replace(body));
            Ok(Ok([before, after.await?]))
        };
        repeating_conflicts(attempt).await?
    }

    async fn finish_if_created(&self, object: &ObjectWrite) -> Result<(), Failure> {
        let is_created = locked(&self.work.uids).contains_key(&object.uid);
        let Some(finish) = object.finish.as_ref().filter(|_| is_created) else {
            return Ok(());
        };
        let metadata = self.send(&object.path, ObjectRequest::Read).await?;
        self.finish(object, finish, &metadata).await
    }

    /// Does nothing to an object that somebody else has created. `metadata` is what it has now.
    async fn finish(
        &self,
        object: &ObjectWrite,
        finish: &Finish,
        metadata: &Value,
    ) -> Result<(), Failure> {
        if metadata["labels"][LABEL].is_null() {
            return Ok(());
        }
        let stored = self.open(object)?;
        if finish.writes_status {
            let request = match stored.custom_status() {
                Some(status) => ObjectRequest::Patch(json!({"status": status})),
                None => ObjectRequest::Replace(self.new_body(object)?),
            };
            self.send(&format!("{}/status", object.path), request)
                .await?;
        }
        let mut patch = json!({"metadata": {"labels": {LABEL: null}}});
        if finish.adds_owners {
            patch["metadata"]["ownerReferences"] = self.owners(object)?;
        }
        if finish.restores_managers {
            patch["metadata"]["managedFields"] = stored.managed_fields();
        }
        if let Some(spec) = &finish.spec {
            patch["spec"] = spec.clone();
        }
        match self.send(&object.path, ObjectRequest::Patch(patch)).await {
            // A finished Job may have been removed at once, because its time to live is over.
            Err(error) if error.status() == Some(404) && object.id.is("batch", "Job") => Ok(()),
            patched => Ok(patched.map(drop)?),
        }
    }
}

/// Repeats a read and a write if a controller has changed the object in between.
async fn repeating_conflicts<T>(
    attempt: impl AsyncFn() -> Result<T, ApiError>,
) -> Result<T, ApiError> {
    let poll = Poll::for_seconds(10, Duration::from_millis(100));
    poll.retry(|error: &ApiError| error.status() == Some(409), attempt)
        .await
}
