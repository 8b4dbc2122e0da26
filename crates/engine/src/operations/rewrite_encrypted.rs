//! Runs the step [`RewriteEncrypted`].

use etcdha_clients::apiserver::{Writing, rewrite_all};
use etcdha_clients::etcd::Connection;
use etcdha_model::counted;
use etcdha_steps::{ApiClient, Outcome, RewriteEncrypted};

use super::Operation;
use crate::apiserver::{api_access, etcd_access};
use crate::context::Context;
use crate::engine::Progress;
use crate::engine::error_chain;
use crate::error::StepError;

/// How often the objects are rewritten before the step fails.
const ATTEMPTS: usize = 3;

/// The values in etcd that have the new key, and those that should have it.
#[derive(Debug, Default, PartialEq, Eq)]
struct Count {
    current: usize,
    outdated: usize,
    first_outdated: Option<String>,
}

impl Operation for RewriteEncrypted {
    async fn run(
        &self,
        context: &mut Context,
        on: &str,
        progress: &dyn Fn(Progress),
    ) -> Result<Outcome, StepError> {
        let mut count = count_values(self, context, on).await?;
        let mut refused = None;
        for _ in 0..ATTEMPTS {
            if count.outdated == 0 {
                break;
            }
            progress(Progress::note(format!(
                "{} left",
                counted(count.outdated, "object")
            )));
            let access = api_access(&self.api, context)?;
            refused = None;
            for resource in &self.resources {
                refused = refused.or(rewrite_all(&access, resource, Writing::Stored).await?);
            }
            count = count_values(self, context, on).await?;
        }
        let Some(first) = count.first_outdated else {
            let text = format!(
                "The count in etcd shows {} with the new key, and none without it.",
                counted(count.current, "object")
            );
            return Ok(Outcome::Noted { text });
        };
        let why = refused.map_or_else(
            || "delete it, or add its resource to the encryption configuration".to_owned(),
            |error| error_chain(&error),
        );
        Err(StepError::Message(format!(
            "etcd still has {} without the new key, such as {first}: {why}",
            counted(count.outdated, "object")
        )))
    }
}

async fn count_values(
    step: &RewriteEncrypted,
    context: &Context,
    on: &str,
) -> Result<Count, StepError> {
    let timeout = context.request_timeout(ApiClient::TIMEOUT);
    let access = etcd_access(&step.etcd, &context.hosts, context.node(on)?, timeout)?;
    let connection = Connection::to_any(&access.endpoints, &access).await?;
    let directory = format!("/{}", step.etcd.prefix.trim_matches('/'));
    let directory = directory.trim_end_matches('/');
    let secrets = step
        .resources
        .iter()
        .any(|name| name.trim_end_matches('.') == "secrets")
        .then(|| format!("{directory}/secrets/"));
    let mut count = Count::default();
    connection
        .visit_keys(directory, |key, value| {
            count.add(key, value, step.key.as_deref(), secrets.as_deref());
        })
        .await?;
    Ok(count)
}

impl Count {
    /// An encrypted value begins with `k8s:enc:PROVIDER:v1:KEY:`. A plain one is outdated only below the
    /// directory of `secrets`.
    fn add(&mut self, key: &[u8], value: &[u8], new_key: Option<&str>, secrets: Option<&str>) {
        let is_current = match value.strip_prefix(b"k8s:enc:") {
            Some(rest) => new_key.is_none_or(|name| {
                rest.split(|byte| *byte == b':').nth(2) == Some(name.as_bytes())
            }),
            None if secrets.is_some_and(|directory| key.starts_with(directory.as_bytes())) => false,
            None => return,
        };
        if is_current {
            self.current += 1;
        } else {
            self.outdated += 1;
            self.first_outdated
                .get_or_insert_with(|| String::from_utf8_lossy(key).into_owned());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_with_another_key_is_outdated_wherever_it_is() {
        let mut count = Count::default();
        for (key, value) in [
            ("/registry/secrets/a/new", "k8s:enc:aescbc:v1:key2:data"),
            ("/registry/pods/a/plain", "k8s"),
            ("/registry/widgets/a/old", "k8s:enc:aescbc:v1:key1:key2:"),
            ("/registry/secrets/a/longer", "k8s:enc:aescbc:v1:key22:data"),
            ("/registry/secrets/a/plain", "k8s"),
        ] {
            count.add(
                key.as_bytes(),
                value.as_bytes(),
                Some("key2"),
                Some("/registry/secrets/"),
            );
        }
        let first_outdated = Some("/registry/widgets/a/old".to_owned());
        assert_eq!(
            count,
            Count {
                current: 1,
                outdated: 3,
                first_outdated
            }
        );
    }
}
