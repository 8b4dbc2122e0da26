//! Reads the keys that a kube-apiserver has stored, and reads and writes etcdha's own probe key.

use etcd_client::GetOptions;
use etcdha_model::etcd::ClusterError;

use super::connection::Connection;

/// The number of keys in one response. A value may have 1.5 MiB.
const PAGE_SIZE: i64 = 128;

impl Connection {
    /// Calls `visit` with each key below a directory, such as `/registry`, and with its value. The keys
    /// are read in pages, each at the revision of its own request.
    pub async fn visit_keys(
        &self,
        directory: &str,
        mut visit: impl FnMut(&[u8], &[u8]),
    ) -> Result<(), ClusterError> {
        let mut client = self
            .client
            .kv_client()
            .max_decoding_message_size(usize::MAX);
        // The character after '/' is '0'.
        let (mut start, end) = (
            format!("{directory}/").into_bytes(),
            format!("{directory}0"),
        );
        loop {
            let options = GetOptions::new()
                .with_range(end.as_str())
                .with_limit(PAGE_SIZE);
            let page = self.call("Range", client.get(start, Some(options))).await?;
            page.kvs()
                .iter()
                .for_each(|pair| visit(pair.key(), pair.value()));
            match page.kvs().last() {
                Some(last) if page.more() => start = [last.key(), &[0]].concat(),
                _ => return Ok(()),
            }
        }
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
