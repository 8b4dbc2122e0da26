//! Short-lived tokens with which a node joins. Format: Kubernetes documentation, "Authenticating
//! with Bootstrap Tokens".

use etcdha_host::http::request::HttpRequest;
use jiff::Timestamp;
use serde_json::json;
use zeroize::Zeroizing;

use super::access::ApiAccess;
use super::error::ApiError;
use super::nodes::items;

const SECRETS: &str = "/api/v1/namespaces/kube-system/secrets";

/// Marks the tokens that etcdha has made.
const LABEL: &str = "etcdha.dev/join-token";

/// After this many seconds, Kubernetes deletes the token of a run that was killed. Images may have
/// to be pulled meanwhile.
const LIFETIME: i64 = 30 * 60;

/// A token that exists in the cluster. It has no `Debug`, because it is a secret.
pub struct BootstrapToken {
    id: String,
    /// `ID.SECRET`.
    pub text: Zeroizing<String>,
}

impl BootstrapToken {
    /// Creates a token with the rights that kubeadm gives its own.
    pub async fn create(access: &ApiAccess) -> Result<Self, ApiError> {
        let failed = |reason: &str| ApiError::Unreadable {
            request: format!("POST {SECRETS}"),
            reason: reason.to_owned(),
        };
        // The apiserver's clock decides when it expires.
        let date = access.send(HttpRequest::get("/version")).await?.date;
        let now = date.unwrap_or_else(|| Timestamp::now().as_second());
        let expiration = Timestamp::from_second(now.saturating_add(LIFETIME));
        let expiration = expiration.map_err(|_| failed("the server's clock is out of range"))?;
        let parts = random(6).zip(random(16).map(Zeroizing::new));
        let (id, secret) = parts.ok_or_else(|| failed("no random numbers are available"))?;
        let object = json!({
            "apiVersion": "v1",
            "kind": "Secret",
            "type": "bootstrap.kubernetes.io/token",
            "metadata": {"name": format!("bootstrap-token-{id}"), "labels": {LABEL: ""}},
            "stringData": {
                "description": "For one join by etcdha",
                "token-id": id,
                "token-secret": secret.as_str(),
                "expiration": expiration.to_string(),
                "usage-bootstrap-authentication": "true",
                "auth-extra-groups": "system:bootstrappers:kubeadm:default-node-token",
            },
        });
        access.create(SECRETS, &object).await?;
        let text = Zeroizing::new(format!("{id}.{}", secret.as_str()));
        Ok(Self { id, text })
    }

    /// Deletes it.
    pub async fn delete(self, access: &ApiAccess) -> Result<(), ApiError> {
        let path = format!("{SECRETS}/bootstrap-token-{}", self.id);
        access.delete(&path).await
    }

    /// True if a token of etcdha exists.
    pub async fn any_exists(access: &ApiAccess) -> Result<bool, ApiError> {
        let list = access.object(&all()).await?.unwrap_or_default();
        Ok(items(&list["items"]).next().is_some())
    }

    /// Deletes all tokens of etcdha.
    pub async fn delete_all(access: &ApiAccess) -> Result<(), ApiError> {
        access.delete(&all()).await
    }

    /// Deletes all tokens of the cluster, whoever has made them.
    pub async fn delete_of_everybody(access: &ApiAccess) -> Result<(), ApiError> {
        access
            .delete(&format!(
                "{SECRETS}?fieldSelector=type%3Dbootstrap.kubernetes.io/token"
            ))
            .await
    }
}

fn all() -> String {
    format!("{SECRETS}?labelSelector={LABEL}")
}

/// Up to 16 random digits and lower-case letters.
fn random(length: u32) -> Option<String> {
    let mut bytes = [0; 16];
    aws_lc_rs::rand::fill(&mut bytes).ok()?;
    let number = u128::from_le_bytes(bytes);
    let digit = |place| char::from_digit(u32::try_from(number / 36_u128.pow(place) % 36).ok()?, 36);
    (0..length).map(digit).collect()
}
