//! Obtains a token for etcd's built-in authentication.
//!
//! Only voters issue tokens: a learner serves nothing but Status and local reads
//! (`isRPCSupportedForLearner` in etcd's `server/etcdserver/api/v3rpc/util.go`). A token from one
//! member is valid at all of them, because every member applies its creation; a lagging member
//! knows it a moment later. Since 3.4.43, 3.5.28 and 3.6.9, Status needs a token too.

use std::time::Duration;

use etcdha_host::dial::Reading;
use etcdha_model::ClientUrl;
use etcdha_model::etcd::NO_TOKEN_PREFIX;
use tokio::task::JoinSet;
use tonic::client::Grpc;
use tonic::codegen::http::HeaderValue;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::Channel;
use tonic::{Code, Request, Status};

use super::access::{ClusterAccess, Credentials};
use super::channel::connect;

/// etcd's error when no token is needed (`api/v3rpc/rpctypes/error.go`).
const NOT_ENABLED: &str = "authentication is not enabled";

/// A learner's error when it is asked for a token.
const LEARNER: &str = "not supported for learner";

/// Requesting a token may take a call's timeout divided by this. It needs a quorum and hangs
/// without one, and the calls that need no token are still worth making then.
const TIMEOUT_DIVISOR: u32 = 2;

#[derive(Clone, PartialEq, prost::Message)]
struct AuthenticateRequest {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(string, tag = "2")]
    password: String,
}

#[derive(Clone, PartialEq, prost::Message)]
struct AuthenticateResponse {
    #[prost(string, tag = "2")]
    token: String,
}

/// The outcome of requesting a token.
#[derive(Clone, Debug)]
pub(super) enum Token {
    /// None is needed: no user was named, or authentication is off.
    NotNeeded,
    /// The member itself issued it.
    Issued(HeaderValue),
    /// Another member issued it, because this one is a learner.
    Borrowed(HeaderValue),
    /// None is available now, for this reason. Calls that need none still work.
    Missing(String),
}

impl Token {
    /// The header that goes with every call.
    pub(super) fn header(&self) -> Option<HeaderValue> {
        match self {
            Self::Issued(token) | Self::Borrowed(token) => Some(token.clone()),
            Self::NotNeeded | Self::Missing(_) => None,
        }
    }
}

/// Gets a token for calls to `endpoint`.
///
/// # Errors
/// Authentication failed: the name or password is wrong.
pub(super) async fn token(
    endpoint: &ClientUrl,
    channel: &Channel,
    access: &ClusterAccess,
) -> Result<Token, Status> {
    let Some(credentials) = &access.credentials else {
        return Ok(Token::NotNeeded);
    };
    let timeout = access.timeout / TIMEOUT_DIVISOR;
    match authenticate(channel.clone(), credentials, timeout).await {
        Ok(token) => Ok(Token::Issued(token)),
        Err(status) if status.message().contains(NOT_ENABLED) => Ok(Token::NotNeeded),
        Err(status) if status.message().contains(LEARNER) => {
            Ok(borrow(endpoint, access, credentials, timeout).await)
        }
        Err(status) if is_transient(&status) => Ok(Token::Missing(no_token_message(&status))),
        Err(status) => Err(status),
    }
}

/// Asks all other endpoints concurrently and returns the first token.
async fn borrow(
    endpoint: &ClientUrl,
    access: &ClusterAccess,
    credentials: &Credentials,
    timeout: Duration,
) -> Token {
    let mut asking = JoinSet::new();
    for other in access.endpoints.iter().filter(|other| *other != endpoint) {
        let (other, access, credentials) = (other.clone(), access.clone(), credentials.clone());
        asking.spawn(async move {
            let channel = connect(&other, &access, Reading::AtOnce).await;
            let channel = channel.map_err(|error| error.to_string())?;
            let given = authenticate(channel, &credentials, timeout).await;
            given.map_err(|status| no_token_message(&status))
        });
    }
    let mut last = "a learner gives no token, and no other member is known".to_owned();
    while let Some(asked) = asking.join_next().await {
        match asked {
            Ok(Ok(token)) => return Token::Borrowed(token),
            Ok(Err(why)) => last = why,
            Err(_) => {}
        }
    }
    Token::Missing(last)
}

/// `Auth/Authenticate` of etcd's `rpc.proto`.
async fn authenticate(
    channel: Channel,
    credentials: &Credentials,
    timeout: Duration,
) -> Result<HeaderValue, Status> {
    let asking = async {
        let mut grpc = Grpc::new(channel);
        let unavailable = |error: tonic::transport::Error| Status::unavailable(error.to_string());
        grpc.ready().await.map_err(unavailable)?;
        let path = PathAndQuery::from_static("/etcdserverpb.Auth/Authenticate");
        let codec = tonic_prost::ProstCodec::<AuthenticateRequest, AuthenticateResponse>::default();
        let request = AuthenticateRequest {
            name: credentials.user.clone(),
            password: credentials.password.as_str().to_owned(),
        };
        let answer = grpc.unary(Request::new(request), path, codec).await?;
        let token = HeaderValue::try_from(answer.into_inner().token);
        let mut token = token.map_err(|_| Status::internal("the token is not a valid header"))?;
        token.set_sensitive(true);
        Ok(token)
    };
    match tokio::time::timeout(timeout, asking).await {
        Ok(answer) => answer,
        Err(_) => Err(Status::deadline_exceeded("no answer to Authenticate")),
    }
}

fn is_transient(status: &Status) -> bool {
    matches!(
        status.code(),
        Code::Unavailable | Code::DeadlineExceeded | Code::Cancelled
    ) || status.message().contains("no leader")
}

fn no_token_message(status: &Status) -> String {
    let text = status.message().trim_start_matches("etcdserver: ");
    format!("{NO_TOKEN_PREFIX}: {text}")
}
