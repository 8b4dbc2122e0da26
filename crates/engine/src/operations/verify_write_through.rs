//! Runs the step [`VerifyWriteThrough`].

use std::time::Duration;

use aws_lc_rs::rand;
use etcdha_clients::apiserver::{ApiAccess, ProbeObject, StoredForm};
use etcdha_clients::etcd::{Connection, connect_all};
use etcdha_host::Hosts;
use etcdha_host::node::Node;
use etcdha_model::etcd::ClusterError;
use etcdha_steps::{ApiserverTarget, EtcdUse, Outcome, VerifyWriteThrough};

use super::Operation;
use super::wait_apiserver::{INTERVAL, REQUEST_TIMEOUT};
use crate::apiserver::{apiserver_access, etcd_access};
use crate::context::Context;
use crate::engine::Progress;
use crate::error::StepError;
use crate::poll::Poll;

impl Operation for VerifyWriteThrough {
    async fn run(
        &self,
        context: &mut Context,
        _on: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        verify(context, &self.target, &self.others, &self.etcd, progress).await
    }
}

/// How long a write through an apiserver that reports ready is retried.
const VERIFY_TIMEOUT: Duration = Duration::from_secs(60);

/// How often a denied write is retried before falling back to a direct write to etcd.
const MAX_DENIALS: u32 = 10;

/// Key prefix for that direct write, outside Kubernetes' keys.
const DIRECT_KEY_PREFIX: &str = "/etcdha/write-through";

/// The result of one verification attempt.
enum Attempt {
    Verified(String),
    /// A failure that may be temporary.
    Retry(String),
    /// The apiserver denies the write.
    Forbidden(String),
}

/// Verifies that writes through the apiserver reach its etcd, and that it sees other writes.
async fn verify(
    context: &Context,
    target: &ApiserverTarget,
    others: &[ApiserverTarget],
    etcd: &EtcdUse,
    progress: &dyn Fn(Progress),
) -> Result<Outcome, StepError> {
    let node = context.node(target.name.as_str())?;
    let timeout = context.request_timeout(REQUEST_TIMEOUT);
    let access = apiserver_access(target, &context.hosts, &context.nodes, timeout)?;
    if !access.credentials.has_identity() {
        return write_directly(&context.hosts, node, etcd, "there is no kubeconfig").await;
    }
    let others: Vec<_> = others
        .iter()
        .filter_map(|other| {
            Some((
                other,
                apiserver_access(other, &context.hosts, &context.nodes, timeout).ok()?,
            ))
        })
        .collect();
    let object = ProbeObject::of(target.name.as_str());
    let mut refused = 0;
    let check = async || {
        Ok(
            match attempt(&object, &access, &others, node, etcd).await? {
                Attempt::Verified(text) => Ok(Outcome::Noted { text }),
                Attempt::Forbidden(why) => {
                    refused += 1;
                    if refused >= MAX_DENIALS {
                        Ok(write_directly(&context.hosts, node, etcd, &why).await?)
                    } else {
                        Err(why)
                    }
                }
                Attempt::Retry(why) => Err(why),
            },
        )
    };
    let what = format!("a write through the apiserver of {}", target.name);
    Poll::new(VERIFY_TIMEOUT, INTERVAL)
        .reporting(progress)
        .until(what, check)
        .await
}

async fn attempt(
    object: &ProbeObject,
    access: &ApiAccess,
    others: &[(&ApiserverTarget, ApiAccess)],
    node: &Node,
    etcd: &EtcdUse,
) -> Result<Attempt, StepError> {
    let token = token()?;
    if let Err(error) = object.write(access, &token).await {
        return Ok(match error.status() {
            Some(status) if is_denied(status) => Attempt::Forbidden(error.to_string()),
            _ => Attempt::Retry(error.to_string()),
        });
    }
    let key = object.key(&etcd.prefix);
    let stored = match read_stored(&access.hosts, node, etcd, &key).await? {
        Ok(Some(value)) => ProbeObject::stored_form(&value, &token),
        Ok(None) => StoredForm::Other,
        Err(why) => return Ok(Attempt::Retry(why)),
    };
    let form = match stored {
        StoredForm::Plain => "is in etcd",
        StoredForm::Encrypted => "is in etcd, encrypted",
        StoredForm::Other => {
            let _ = object.remove(access).await;
            // Both the write and the read went through consensus, so it will not appear later.
            return Err(StepError::PreconditionFailed {
                what: format!("{key} in etcd"),
                expected: "the object just written through the apiserver".into(),
                found: "none: it writes to another etcd".into(),
            });
        }
    };
    let other_write = match read_other_write(object, access, others).await {
        Ok(other_write) => other_write,
        Err(why) => return Ok(Attempt::Retry(why)),
    };
    if let Err(error) = object.remove(access).await {
        return Ok(Attempt::Retry(error.to_string()));
    }
    Ok(Attempt::Verified(format!(
        "an object written through it {form}; {other_write}"
    )))
}

/// True for statuses with which RBAC or admission denies a write permanently. Not found (404, the
/// namespace of a new cluster), conflict (409) and too many requests (429) may be temporary.
fn is_denied(status: u16) -> bool {
    (400..500).contains(&status) && !matches!(status, 404 | 409 | 429)
}

/// Writes through another apiserver and reads through this one.
async fn read_other_write(
    object: &ProbeObject,
    access: &ApiAccess,
    others: &[(&ApiserverTarget, ApiAccess)],
) -> Result<String, String> {
    let mut silent = Vec::new();
    for (other, other_access) in others {
        let token = token().map_err(|error| error.to_string())?;
        if let Err(error) = object.write(other_access, &token).await {
            silent.push(format!("{} ({error})", other.name));
            continue;
        }
        return match object.read(access).await {
            Ok(Some(found)) if found == token => {
                Ok(format!("one written through {} is seen by it", other.name))
            }
            Ok(_) => {
                // Clean it up, wherever it went.
                let _ = object.remove(other_access).await;
                Err(format!(
                    "an object written through {} is not seen by it",
                    other.name
                ))
            }
            Err(error) => Err(error.to_string()),
        };
    }
    Ok(if silent.is_empty() {
        "there is no other apiserver to compare it with".to_owned()
    } else {
        format!("no other apiserver accepts a write: {}", silent.join(", "))
    })
}

/// Reads a key from whichever server of the apiserver's etcd answers.
async fn read_stored(
    hosts: &Hosts,
    node: &Node,
    etcd: &EtcdUse,
    key: &str,
) -> Result<Result<Option<Vec<u8>>, String>, StepError> {
    let access = etcd_access(
        etcd,
        hosts,
        node,
        REQUEST_TIMEOUT.max(hosts.request_timeout()),
    )?;
    let connections = match connect_all(&access).await {
        Ok(connections) => connections,
        Err(error) => return Ok(Err(error.to_string())),
    };
    let mut last = "it has no etcd server".to_owned();
    for connection in connections {
        match connection.read_key(key).await {
            Ok(value) => return Ok(Ok(value)),
            Err(error) => last = error.to_string(),
        }
    }
    Ok(Err(last))
}

/// Writes a key directly to etcd with the apiserver's client certificate, and reads it through
/// every server.
async fn write_directly(
    hosts: &Hosts,
    node: &Node,
    etcd: &EtcdUse,
    why: &str,
) -> Result<Outcome, StepError> {
    let attempt = async || write_directly_once(hosts, node, etcd).await;
    let servers = Poll::new(VERIFY_TIMEOUT, INTERVAL)
        .retry(StepError::is_transient, attempt)
        .await?;
    let text = format!(
        "{why}, so a key of our own stood in: written and read through {servers} etcd servers \
         with the apiserver's own certificate"
    );
    Ok(Outcome::Noted { text })
}

async fn write_directly_once(
    hosts: &Hosts,
    node: &Node,
    etcd: &EtcdUse,
) -> Result<usize, StepError> {
    let access = etcd_access(
        etcd,
        hosts,
        node,
        REQUEST_TIMEOUT.max(hosts.request_timeout()),
    )?;
    let key = format!("{DIRECT_KEY_PREFIX}/{}", node.name);
    let token = token()?;
    let mut connections = Vec::new();
    for endpoint in &access.endpoints {
        connections.push(Connection::open(endpoint, &access).await?);
    }
    let Some(first) = connections.first() else {
        return Err(ClusterError::NoEndpointAnswers { tried: Vec::new() }.into());
    };
    first.write_key(&key, &token).await?;
    for connection in &connections {
        let found = connection.read_key(&key).await?;
        if found.as_deref() != Some(token.as_bytes()) {
            first.remove_key(&key).await?;
            return Err(StepError::PreconditionFailed {
                what: format!("{key} at {}", connection.endpoint),
                expected: format!("what was written at {}", first.endpoint),
                found: "another value: it is another cluster".into(),
            });
        }
    }
    first.remove_key(&key).await?;
    Ok(connections.len())
}

/// Returns a random token.
fn token() -> Result<String, StepError> {
    let mut bytes = [0_u8; 16];
    rand::fill(&mut bytes)
        .map_err(|_| StepError::Message("failed to generate random numbers".into()))?;
    Ok(bytes.iter().map(|byte| format!("{byte:02x}")).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_permanent_denials_count_as_denied() {
        assert!(is_denied(401) && is_denied(403) && is_denied(400));
        assert!(![404, 409, 429, 500, 503].into_iter().any(is_denied));
        assert_ne!(token().unwrap(), token().unwrap());
    }
}
