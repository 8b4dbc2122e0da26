//! Tells the errors of a member that runs, but does not serve this client, from those of a member
//! that is down.
//!
//! Invariant: a member with such an error is never taken for dead. Whether it is healthy is unknown.
//!
//! The client classifies an error where the call fails, and the result is stored beside the message.
//! It has to go by the text, because one gRPC code stands for several causes. The messages are those
//! of etcd's `api/v3rpc/rpctypes/error.go` and of rustls.

use serde::{Deserialize, Serialize};

use super::error::NO_CLIENT_CERTIFICATE;
use crate::request::Query;
use crate::{Fix, advice};

/// Why a running member does not serve this client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Rejection {
    /// Authentication is on, and no user was named.
    NoUser,
    /// The user's name or password is wrong.
    WrongPassword,
    /// The user, or the name in the client certificate, lacks a permission.
    PermissionDenied,
    /// The member does not accept the client certificate, or wants one.
    ClientCertificate,
    /// The member's own certificate is not accepted here, or TLS fails for another reason.
    Handshake,
    /// The member is too far behind with applying its log to take more requests.
    Overloaded,
}

/// What the client has found out about an error whose message is stored in an inventory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum ErrorClass {
    /// There is no error, or it was saved by a release that stored only the message.
    #[default]
    Unclassified,
    /// The error does not show that the member runs.
    NoRejection,
    Rejected(Rejection),
}

impl ErrorClass {
    pub fn of(rejection: Option<Rejection>) -> Self {
        rejection.map_or(Self::NoRejection, Self::Rejected)
    }

    pub fn is_unclassified(&self) -> bool {
        *self == Self::Unclassified
    }

    /// Returns the rejection. The error's `message` is read only if it has not been classified.
    pub fn rejection(self, message: &str) -> Option<Rejection> {
        match self {
            Self::Unclassified => Rejection::in_message(message),
            Self::NoRejection => None,
            Self::Rejected(rejection) => Some(rejection),
        }
    }
}

/// Parts of error messages, and what each means. The first match counts.
const MESSAGES: [(&str, Rejection); 14] = [
    ("user name is empty", Rejection::NoUser),
    ("authentication failed", Rejection::WrongPassword),
    // The operating system writes its own denial with a capital letter.
    ("permission denied", Rejection::PermissionDenied),
    // The name in the client certificate is not that of a user.
    ("user name not found", Rejection::NoUser),
    ("too many requests", Rejection::Overloaded),
    ("alert: BadCertificate", Rejection::ClientCertificate),
    ("alert: Certificate", Rejection::ClientCertificate),
    ("alert: UnknownCA", Rejection::ClientCertificate),
    (
        "alert: UnsupportedCertificate",
        Rejection::ClientCertificate,
    ),
    (NO_CLIENT_CERTIFICATE, Rejection::ClientCertificate),
    (TLS_ALERT, Rejection::Handshake),
    ("invalid peer certificate", Rejection::Handshake),
    ("received corrupt message", Rejection::Handshake),
    ("peer is incompatible", Rejection::Handshake),
];

/// How rustls begins the message for an alert that the server has sent.
pub const TLS_ALERT: &str = "received fatal alert";

impl Rejection {
    /// Classifies the text of a call that has just failed. Returns `None` if it does not show that
    /// the member runs. Guards ask the error, the member's view or the inventory instead.
    pub fn in_message(message: &str) -> Option<Self> {
        let mut known = MESSAGES.into_iter();
        let found = known.find(|(part, _)| message.contains(part));
        found.map(|(_, rejection)| rejection)
    }

    /// Returns true if this is how etcd answers a request without a sufficient user.
    pub fn is_denial(self) -> bool {
        matches!(self, Self::NoUser | Self::PermissionDenied)
    }

    /// Returns true if the cause is etcd's own authentication, which all members share.
    pub fn is_about_user(self) -> bool {
        matches!(
            self,
            Self::NoUser | Self::WrongPassword | Self::PermissionDenied
        )
    }

    /// Describes the cause in a clause.
    pub fn cause(self) -> &'static str {
        match self {
            Self::NoUser => "etcd's authentication is on, and no user was named",
            Self::WrongPassword => "etcd does not accept the user's name or password",
            Self::PermissionDenied => "etcd's authentication is on, and this user may not read",
            Self::ClientCertificate => "etcd does not accept the client certificate",
            Self::Handshake => "no trusted TLS connection to etcd can be made",
            Self::Overloaded => "etcd has too many requests",
        }
    }

    /// Says what the operator can do about it.
    pub fn fix(self) -> Fix {
        match self {
            Self::NoUser | Self::PermissionDenied => {
                "set ETCDHA_USER=NAME:PASSWORD for a user with the role root (or --user), or show a \
                 certificate with such a user's name as its CN: --cert FILE --key FILE".into()
            }
            Self::WrongPassword => "correct ETCDHA_USER=NAME:PASSWORD (or --user)".into(),
            Self::ClientCertificate | Self::Handshake => {
                advice!(
                    "name the CA that signed etcd's certificates, and a pair that etcd accepts: \
                     --cacert FILE --cert FILE --key FILE; {} examines those on the hosts",
                    Query::CheckCertificates
                )
            }
            Self::Overloaded => "wait until its load has fallen, then run the command again".into(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_answer_with_an_error_shows_a_running_member() {
        let cases = [
            ("Range at U: user name is empty", Rejection::NoUser),
            ("Status at U: user name not found", Rejection::NoUser),
            (
                "Status at U: permission denied",
                Rejection::PermissionDenied,
            ),
            (
                "Authenticate at U: authentication failed, invalid user ID or password",
                Rejection::WrongPassword,
            ),
            (
                "Authenticate at U: too many requests",
                Rejection::Overloaded,
            ),
            (
                "connect to U: received fatal alert: CertificateExpired",
                Rejection::ClientCertificate,
            ),
            (
                "connect to U: received fatal alert: InternalError",
                Rejection::Handshake,
            ),
            (
                "connect to U: invalid peer certificate: UnknownIssuer",
                Rejection::Handshake,
            ),
        ];
        for (message, expected) in cases {
            assert_eq!(Rejection::in_message(message), Some(expected), "{message}");
        }
    }

    #[test]
    fn silence_and_a_lost_quorum_are_not_rejections() {
        for message in [
            "connect to U: Connection refused (os error 111)",
            "connect to U: Permission denied (os error 13)",
            "Range at U: no answer within 5.0 s",
            "Status at U: no token for the user: no leader",
        ] {
            assert_eq!(Rejection::in_message(message), None, "{message}");
        }
    }
}
