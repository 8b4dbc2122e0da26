//! The tokens of service accounts, and the keys that have signed them.

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use etcdha_host::http::request::HttpRequest;
use hyper::Method;
use serde_json::{Value, json};
use zeroize::Zeroizing;

use super::access::ApiAccess;
use super::error::ApiError;
use super::pages::Pages;

/// Every cluster has this account, and it has no rights.
const TOKEN_REQUEST: &str = "/api/v1/namespaces/kube-public/serviceaccounts/default/token";

const TOKEN_SECRETS: &str =
    "/api/v1/secrets?fieldSelector=type%3Dkubernetes.io/service-account-token";

/// Returns a new token for an account without rights. The cluster stores nothing for it.
pub async fn request_token(
    access: &ApiAccess,
    seconds: u64,
) -> Result<Zeroizing<String>, ApiError> {
    let request = HttpRequest {
        method: Method::POST,
        json: Some(json!({"spec": {"expirationSeconds": seconds}}).to_string()),
        ..HttpRequest::get(TOKEN_REQUEST)
    };
    let answer = access.document(request).await?.unwrap_or_default();
    let token = answer["status"]["token"]
        .as_str()
        .ok_or_else(|| ApiError::Unreadable {
            request: format!("POST {TOKEN_REQUEST}"),
            reason: "expected a token for that service account".to_owned(),
        })?;
    Ok(token.to_owned().into())
}

/// Returns the ID of the key that has signed a token, of which only the beginning is needed.
pub fn key_id_of(token: &[u8]) -> Option<String> {
    let header = URL_SAFE_NO_PAD
        .decode(token.split(|byte| *byte == b'.').next()?)
        .ok()?;
    let header: Value = serde_json::from_slice(&header).ok()?;
    Some(header["kid"].as_str()?.to_owned())
}

/// Lists the Secrets that hold a token for ever, as `NAMESPACE/NAME`, each with the ID of its token's key.
pub async fn token_secrets(access: &ApiAccess) -> Result<Vec<(String, Option<String>)>, ApiError> {
    let describe = |secret: &Value| {
        let token = STANDARD.decode(secret["data"]["token"].as_str().unwrap_or_default());
        let token = Zeroizing::new(token.unwrap_or_default());
        (super::key_users::full_name(secret), key_id_of(&token))
    };
    Pages::new(access, TOKEN_SECRETS).collect(describe).await
}

/// Deletes the token in such a Secret, so that the controller manager writes a new one.
pub async fn empty_token_secret(access: &ApiAccess, secret: &str) -> Result<(), ApiError> {
    let (namespace, name) = secret.split_once('/').unwrap_or_default();
    let path = format!("/api/v1/namespaces/{namespace}/secrets/{name}");
    match access.patch(&path, &json!({"data": {"token": null}})).await {
        Err(error) if error.status() == Some(404) => Ok(()),
        result => result,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_key_is_read_from_the_header_alone() {
        let header = URL_SAFE_NO_PAD.encode(r#"{"alg":"RS256","kid":"abc"}"#);
        assert_eq!(
            key_id_of(format!("{header}.eyJ").as_bytes()).as_deref(),
            Some("abc")
        );
        for length in 0..header.len() {
            assert_eq!(key_id_of(&header.as_bytes()[..length]), None);
        }
    }
}
