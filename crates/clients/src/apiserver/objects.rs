//! A small probe object, written through one kube-apiserver and then looked for elsewhere.
//!
//! It is a ConfigMap in kube-system, named after the node, so that what a killed run left behind is
//! found and removed by the next.

use etcdha_host::http::request::HttpRequest;
use hyper::Method;
use serde_json::json;

use super::access::ApiAccess;
use super::error::ApiError;

/// Where it is written.
const COLLECTION: &str = "/api/v1/namespaces/kube-system/configmaps";

/// The field that holds the token.
const FIELD: &str = "token";

/// The probe ConfigMap of one node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProbeObject {
    name: String,
}

/// Whether a value in etcd contains the token.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StoredForm {
    /// It contains the token in plain text.
    Plain,
    /// It is encrypted at rest, so only the key's existence can be checked.
    Encrypted,
    /// It does not contain the token.
    Other,
}

impl ProbeObject {
    /// Returns the probe object for a node.
    pub fn of(node: &str) -> Self {
        Self {
            name: format!("etcdha-write-through-{node}"),
        }
    }

    /// Its key in etcd, below the apiserver's `--etcd-prefix`.
    pub fn key(&self, prefix: &str) -> String {
        let prefix = prefix.trim_matches('/');
        format!("/{prefix}/configmaps/kube-system/{}", self.name)
    }

    /// Checks whether the value of its key contains `token`.
    pub fn stored_form(value: &[u8], token: &str) -> StoredForm {
        let token = token.as_bytes();
        if value.windows(token.len()).any(|part| part == token) {
            StoredForm::Plain
        } else if value.starts_with(b"k8s:enc:") {
            StoredForm::Encrypted
        } else {
            StoredForm::Other
        }
    }

    /// Writes it with `token`, replacing one that an earlier run left behind.
    pub async fn write(&self, access: &ApiAccess, token: &str) -> Result<(), ApiError> {
        match self.create(access, token).await {
            Err(error) if error.status() == Some(409) => {
                self.remove(access).await?;
                self.create(access, token).await
            }
            other => other,
        }
    }

    async fn create(&self, access: &ApiAccess, token: &str) -> Result<(), ApiError> {
        let object = json!({
            "apiVersion": "v1",
            "kind": "ConfigMap",
            "metadata": {
                "name": self.name,
                "labels": {"app.kubernetes.io/managed-by": "etcdha"},
            },
            "data": {FIELD: token},
        });
        let request = HttpRequest {
            method: Method::POST,
            json: Some(object.to_string()),
            ..HttpRequest::get(COLLECTION)
        };
        access.send_checked(request).await.map(drop)
    }

    /// Reads its token with a consistent read; `None` if the object does not exist.
    pub async fn read(&self, access: &ApiAccess) -> Result<Option<String>, ApiError> {
        let object = access.object(&self.path()).await?;
        Ok(object.and_then(|object| object["data"][FIELD].as_str().map(str::to_owned)))
    }

    /// Removes it. It is not an error if it does not exist.
    pub async fn remove(&self, access: &ApiAccess) -> Result<(), ApiError> {
        let path = self.path();
        let request = HttpRequest {
            method: Method::DELETE,
            ..HttpRequest::get(&path)
        };
        match access.send_checked(request).await {
            Err(error) if error.status() != Some(404) => Err(error),
            _ => Ok(()),
        }
    }

    fn path(&self) -> String {
        format!("{COLLECTION}/{}", self.name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_follow_the_prefix_and_values_are_told_apart() {
        let object = ProbeObject::of("m1");
        let expected = "/registry/configmaps/kube-system/etcdha-write-through-m1";
        assert_eq!(object.key("/registry"), expected);
        assert_eq!(object.key("registry/"), expected);
        let form = |value: &[u8]| ProbeObject::stored_form(value, "abc");
        assert_eq!(form(b"k8s\0xxabcx"), StoredForm::Plain);
        assert_eq!(form(b"k8s:enc:aesgcm:v1:k:z"), StoredForm::Encrypted);
        assert_eq!(form(b"ab"), StoredForm::Other);
    }
}
