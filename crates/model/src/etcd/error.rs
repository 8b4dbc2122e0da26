//! What can go wrong while talking to etcd, with the endpoint it happened at.

use super::rejection::Rejection;
use crate::{ClientUrl, ClusterId};

/// Ends the message of a call whose connection broke, if the member wants a certificate.
pub const NO_CLIENT_CERTIFICATE: &str = "no client certificate was given";

/// An error from talking to etcd.
#[derive(Debug, thiserror::Error)]
pub enum ClusterError {
    /// No connection: refused, timed out, or the TLS handshake failed.
    #[error("connect to {endpoint}: {cause}")]
    Connect {
        /// The endpoint that was tried.
        endpoint: ClientUrl,
        /// The innermost reason, such as `connection refused`.
        cause: String,
        /// What the cause shows, if the member runs.
        rejection: Option<Rejection>,
    },
    /// The server answered a call with an error.
    #[error("{call} at {endpoint}: {message}")]
    Call {
        /// The endpoint that was asked.
        endpoint: ClientUrl,
        /// The call's name in etcd's API.
        call: &'static str,
        /// True if the gRPC status says that the server is unavailable or has run out of time.
        is_transient: bool,
        /// The server's text.
        message: String,
        /// Why the member does not serve this client, if that is what it has answered.
        rejection: Option<Rejection>,
    },
    /// The call timed out.
    #[error("{call} at {endpoint}: no answer within {seconds:.1} s")]
    Timeout {
        /// The endpoint that was asked.
        endpoint: ClientUrl,
        /// The call's name in etcd's API.
        call: &'static str,
        /// The timeout.
        seconds: f32,
    },
    /// No endpoint answered.
    #[error("{}: {}", summary(.tried), Failure::join(.tried, "; "))]
    NoEndpointAnswers {
        /// Each endpoint's error.
        tried: Vec<Failure>,
    },
    /// The server's answer lacks something it must have.
    #[error("{endpoint} sent an incomplete answer to {call}: {missing} is missing")]
    Incomplete {
        /// The endpoint that was asked.
        endpoint: ClientUrl,
        /// The call's name in etcd's API.
        call: &'static str,
        /// What is missing.
        missing: &'static str,
    },
    /// The endpoints belong to different clusters.
    #[error("the endpoints belong to {} clusters: {}", .found.len(), clusters(.found))]
    SeveralClusters {
        /// Each cluster and the endpoints that answer for it.
        found: Vec<(ClusterId, Vec<ClientUrl>)>,
    },
    /// Members disagree about data that must be equal.
    #[error("members disagree at revision {revision}: {}", .found.join(", "))]
    Inconsistent {
        /// The revision the members were asked about.
        revision: i64,
        /// `member hash` of each.
        found: Vec<String>,
    },
    /// Members could not be compared; that says nothing about their data.
    #[error("the members' data could not be compared: {why}")]
    NotCompared {
        /// The reason.
        why: String,
    },
}

/// The message of an error, with the rejection that was found when the call failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    pub message: String,
    pub rejection: Option<Rejection>,
}

impl Failure {
    /// Returns a failure that is no rejection.
    pub fn other(message: impl Into<String>) -> Self {
        Self {
            message: message.into(),
            rejection: None,
        }
    }

    /// Joins the messages of several failures.
    pub fn join(failures: &[Self], separator: &str) -> String {
        Vec::from_iter(failures.iter().map(|it| it.message.as_str())).join(separator)
    }
}

impl From<ClusterError> for Failure {
    fn from(error: ClusterError) -> Self {
        Self {
            message: error.to_string(),
            rejection: error.rejection(),
        }
    }
}

/// Sums up the errors of all endpoints.
fn summary(tried: &[Failure]) -> &'static str {
    if tried.iter().any(|failure| failure.rejection.is_some()) {
        "no endpoint serves this client"
    } else {
        "no endpoint answers"
    }
}

/// `ID at URL, URL` of each.
fn clusters(found: &[(ClusterId, Vec<ClientUrl>)]) -> String {
    let line = |(cluster, urls): &(ClusterId, Vec<ClientUrl>)| {
        let urls: Vec<_> = urls.iter().map(ToString::to_string).collect();
        format!("{cluster} at {}", urls.join(", "))
    };
    let lines: Vec<_> = found.iter().map(line).collect();
    lines.join("; ")
}

impl ClusterError {
    /// Returns true if a retry may succeed, because the server did not reject the request itself.
    pub fn is_transient(&self) -> bool {
        match self {
            Self::Connect { .. } | Self::Timeout { .. } | Self::NoEndpointAnswers { .. } => true,
            Self::Call { is_transient, .. } => *is_transient,
            Self::Incomplete { .. }
            | Self::Inconsistent { .. }
            | Self::SeveralClusters { .. }
            | Self::NotCompared { .. } => false,
        }
    }

    /// Returns true if the member denied the user access. That implies a quorum, because it does
    /// the linearizable read first (`Range` in etcd's `server/etcdserver/v3_server.go`).
    pub fn is_denial(&self) -> bool {
        self.server_message().is_some_and(|message| {
            self.rejection().is_some_and(Rejection::is_denial) || message.contains(NO_TOKEN_PREFIX)
        })
    }

    /// Returns true if the connection's token has expired, or is older than a change of the users.
    /// A new connection gets a new one.
    pub fn is_stale_token(&self) -> bool {
        self.server_message().is_some_and(|message| {
            message.contains(UNKNOWN_TOKEN) || message.contains("revision of auth store is old")
        })
    }

    /// Returns why a running member does not serve this client, if the error shows one.
    pub fn rejection(&self) -> Option<Rejection> {
        match self {
            Self::Connect { rejection, .. } | Self::Call { rejection, .. } => *rejection,
            Self::NoEndpointAnswers { tried } => {
                let rejections = tried.iter().filter_map(|failure| failure.rejection);
                rejections.max_by_key(|rejection| rejection.is_about_user())
            }
            _ => None,
        }
    }

    /// Returns true if the member has refused a write because its database is full. Its gRPC code also
    /// stands for too many requests, so only the message tells them apart.
    pub fn is_over_quota(&self) -> bool {
        let message = self.server_message();
        message.is_some_and(|it| it.contains("database space exceeded"))
    }

    /// The server's message, if it answered with an error.
    pub fn server_message(&self) -> Option<&str> {
        match self {
            Self::Call { message, .. } => Some(message),
            _ => None,
        }
    }
}

/// A member's error for an unknown token (`api/v3rpc/rpctypes/error.go`).
pub const UNKNOWN_TOKEN: &str = "invalid auth token";

/// The prefix of our own error when there is no token.
pub const NO_TOKEN_PREFIX: &str = "no token for the user";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rejections_of_the_endpoints_are_kept_and_one_about_the_user_comes_first() {
        let failure = |rejection| {
            Failure::from(ClusterError::Connect {
                endpoint: "https://10.0.0.1:2379".parse().unwrap(),
                cause: "any text".to_owned(),
                rejection,
            })
        };
        let rejections = [None, Some(Rejection::NoUser), Some(Rejection::Handshake)];
        let tried = rejections.map(failure).to_vec();
        let error = ClusterError::NoEndpointAnswers { tried };
        assert_eq!(error.rejection(), Some(Rejection::NoUser));
        assert!(
            error
                .to_string()
                .starts_with("no endpoint serves this client: connect to")
        );

        let tried = vec![Failure::other("a"), Failure::other("permission denied")];
        let error = ClusterError::NoEndpointAnswers { tried };
        assert_eq!(error.rejection(), None);
        assert_eq!(
            error.to_string(),
            "no endpoint answers: a; permission denied"
        );
    }
}
