//! Reads and writes keys: those of a kube-apiserver, those that a restore brings back, and etcdha's own
//! probe key.

use etcd_client::{Compare, CompareOp, GetOptions, Txn, TxnOp, TxnOpResponse};
use etcdha_model::etcd::ClusterError;

use super::connection::Connection;

/// The number of keys in one response. A value may have 1.5 MiB.
const PAGE_SIZE: i64 = 128;

/// A write that happens only if the key's last change has this revision. A missing key has 0.
pub struct ConditionalPut {
    pub key: Vec<u8>,
    pub value: Vec<u8>,
    pub revision: i64,
}

impl Connection {
    /// Calls `visit` with each key below a directory, such as `/registry`, and with its value. The keys
    /// are read in pages, each at the revision of its own request.
    pub async fn visit_keys(
        &self,
        directory: &str,
        mut visit: impl FnMut(&[u8], &[u8]),
    ) -> Result<(), ClusterError> {
        let visit = |key: &[u8], value: &[u8], _| visit(key, value);
        self.visit_prefix(&format!("{directory}/"), visit).await
    }

    /// Like [`Self::visit_keys`], for any prefix but the empty one, and with each key's revision.
    pub async fn visit_prefix(
        &self,
        prefix: &str,
        mut visit: impl FnMut(&[u8], &[u8], i64),
    ) -> Result<(), ClusterError> {
        let mut client = self
            .client
            .kv_client()
            .max_decoding_message_size(usize::MAX);
        let mut start = prefix.as_bytes().to_vec();
        let mut end = start.clone();
        // No byte of UTF-8 is 0xff.
        end.last_mut().into_iter().for_each(|last| *last += 1);
        loop {
            let options = GetOptions::new()
                .with_range(end.clone())
                .with_limit(PAGE_SIZE);
            let page = self.call("Range", client.get(start, Some(options))).await?;
            page.kvs()
                .iter()
                .for_each(|pair| visit(pair.key(), pair.value(), pair.mod_revision()));
            match page.kvs().last() {
                Some(last) if page.more() => start = [last.key(), &[0]].concat(),
                _ => return Ok(()),
            }
        }
    }

    /// Sends the writes in one request, and returns the keys whose condition did not hold.
    pub async fn put_unless_changed(
        &self,
        puts: Vec<ConditionalPut>,
    ) -> Result<Vec<Vec<u8>>, ClusterError> {
        let keys = Vec::from_iter(puts.iter().map(|put| put.key.clone()));
        let each = puts.into_iter().map(|put| {
            let is_unchanged =
                Compare::mod_revision(put.key.clone(), CompareOp::Equal, put.revision);
            let write = TxnOp::put(put.key, put.value, None);
            TxnOp::txn(Txn::new().when([is_unchanged]).and_then([write]))
        });
        let mut client = self.client.kv_client();
        let all = client.txn(Txn::new().and_then(Vec::from_iter(each)));
        let mut answers = self.call("Txn", all).await?.op_responses().into_iter();
        let mut is_written =
            || matches!(answers.next(), Some(TxnOpResponse::Txn(it)) if it.succeeded());
        Ok(keys.into_iter().filter(|_| !is_written()).collect())
    }

    /// Reads a key's value linearizably (`etcdctl get`); `None` if it does not exist.
    pub async fn read_key(&self, key: &str) -> Result<Option<Vec<u8>>, ClusterError> {
        let mut client = self.client.kv_client();
        let answer = self.call("Range", client.get(key, None)).await?;
        Ok(answer.kvs().first().map(|pair| pair.value().to_vec()))
    }

    /// Writes a key (`etcdctl put`).
    pub async fn write_key(&self, key: &str, value: &str) -> Result<(), ClusterError> {
        let mut client = self.client.kv_client();
        self.call("Put", client.put(key, value, None))
            .await
            .map(drop)
    }

    /// Removes a key (`etcdctl del`). It is not an error if it does not exist.
    pub async fn remove_key(&self, key: &str) -> Result<(), ClusterError> {
        let mut client = self.client.kv_client();
        self.call("DeleteRange", client.delete(key, None))
            .await
            .map(drop)
    }
}
