//! Reads and writes single keys: those that a kube-apiserver stored, and etcdha's own probe key.

use etcdha_model::etcd::ClusterError;

use super::connection::Connection;

impl Connection {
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
