//! Counts the writes and deletes between two revisions: what a copy at the earlier one would lose.
//!
//! Invariant: no response exceeds the client library's size limit, however many keys there are. A
//! range is listed in pages at one revision, and excluded prefixes are not listed at all.

use etcd_client::GetOptions;
use etcdha_model::Revision;
use etcdha_model::etcd::{Changes, ClusterError};

use super::connection::Connection;

/// The most keys in one response. The client library accepts 4 MiB (tonic's
/// `DEFAULT_MAX_RECV_MESSAGE_SIZE`), and the longest names that Kubernetes allows give keys of
/// about 700 bytes.
const PAGE: i64 = 4_000;

/// A half-open range of keys.
#[derive(Clone, Debug, PartialEq, Eq)]
struct KeyRange {
    from: Vec<u8>,
    to: Vec<u8>,
}

/// The ranges that cover `prefix`, except for the sub-prefixes in `excluded`.
fn spans(prefix: &str, excluded: &[&str]) -> Vec<KeyRange> {
    let mut gaps: Vec<String> = excluded
        .iter()
        .map(|kind| format!("{prefix}{kind}"))
        .collect();
    gaps.sort();
    let mut spans = Vec::new();
    let mut from = prefix.as_bytes().to_vec();
    for gap in gaps {
        spans.push(KeyRange {
            from,
            to: gap.clone().into_bytes(),
        });
        from = prefix_end(&gap);
    }
    spans.push(KeyRange {
        from,
        to: prefix_end(prefix),
    });
    spans.retain(|span| span.from < span.to);
    spans
}

/// The first key after all keys with this prefix. Prefixes end with `/`, so this can't overflow.
fn prefix_end(prefix: &str) -> Vec<u8> {
    let mut end = prefix.as_bytes().to_vec();
    if let Some(last) = end.last_mut() {
        *last = last.saturating_add(1);
    }
    end
}

impl Connection {
    /// Counts the writes and deletes below `prefix` since `revision`, except below the sub-prefixes
    /// in `excluded`. All prefixes must end with `/`.
    ///
    /// # Errors
    /// [`ClusterError`]; its message contains "compacted" if the revision is gone.
    pub async fn changes_since(
        &self,
        prefix: &str,
        excluded: &[&str],
        revision: Revision,
    ) -> Result<Changes, ClusterError> {
        let now = self.linearizable_read().await?;
        let mut found = Changes::default();
        for span in spans(prefix, excluded) {
            let then = self.count(&span, revision).await?;
            let new = self.written(&span, revision, now, &mut found).await?;
            let old = self.count(&span, now).await?.saturating_sub(new);
            found.removed += then.saturating_sub(old);
        }
        Ok(found)
    }

    /// Adds the writes in a range to `found`. Returns how many of those keys are new.
    async fn written(
        &self,
        span: &KeyRange,
        since: Revision,
        now: Revision,
        found: &mut Changes,
    ) -> Result<usize, ClusterError> {
        let mut client = self.client.kv_client();
        let (mut from, mut new) = (span.from.clone(), 0);
        loop {
            let options = GetOptions::new()
                .with_range(span.to.clone())
                .with_keys_only()
                .with_min_mod_revision(since.0.saturating_add(1))
                .with_revision(now.0)
                .with_limit(PAGE);
            let page = self.call("Range", client.get(from, Some(options))).await?;
            let keys = page.kvs();
            new += keys
                .iter()
                .filter(|it| it.create_revision() > since.0)
                .count();
            found.written += keys.len();
            if let (None, Some(first)) = (&found.first, keys.first()) {
                found.first = Some(String::from_utf8_lossy(first.key()).into_owned());
            }
            match keys.last() {
                Some(last) if page.more() => from = [last.key(), &[0]].concat(),
                _ => return Ok(new),
            }
        }
    }

    async fn count(&self, span: &KeyRange, revision: Revision) -> Result<usize, ClusterError> {
        let options = GetOptions::new()
            .with_range(span.to.clone())
            .with_count_only()
            .with_revision(revision.0);
        let mut client = self.client.kv_client();
        let counting = client.get(span.from.clone(), Some(options));
        let answer = self.call("Range", counting).await?;
        Ok(usize::try_from(answer.count()).unwrap_or(0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_key_is_in_one_range_or_excluded() {
        let spans = spans("/registry/", &["masterleases/", "events/"]);
        for (key, expected) in [
            ("/registry", false),
            ("/registry/configmaps/a/b", true),
            ("/registry/events/a/b", false),
            ("/registry/events.k8s.io/a", true),
            ("/registry/eventsinks/a", true),
            ("/registry/masterleases/10.0.0.1", false),
            ("/registry/pods/a/b", true),
            ("/registry0", false),
        ] {
            let holding = spans.iter().filter(|span| {
                let key = key.as_bytes();
                key >= span.from.as_slice() && key < span.to.as_slice()
            });
            assert_eq!(holding.count(), usize::from(expected), "{key}");
        }
    }

    #[test]
    fn changes_are_displayed_with_their_count() {
        let describe = |written, removed| {
            let changes = Changes {
                written,
                first: (written > 0).then(|| "/registry/a".to_owned()),
                removed,
            };
            assert_eq!(changes.is_empty(), written + removed == 0);
            changes.to_string()
        };
        assert_eq!(describe(1, 0), "/registry/a");
        assert_eq!(describe(3, 1), "/registry/a and 2 more, and 1 removal");
        assert_eq!(describe(0, 2), "2 removals");
    }
}
