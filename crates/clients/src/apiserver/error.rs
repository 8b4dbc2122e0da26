//! Errors of requests to a kube-apiserver.

use etcdha_host::http::request::{HttpError, HttpErrorKind, HttpResponse};
use serde::Deserialize;

/// The most characters of a server's message that an error quotes.
const MAX_TEXT: usize = 400;

/// A failed request.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ApiError {
    /// No answer: refused, timed out, or the TLS handshake failed.
    #[error(transparent)]
    NoResponse(#[from] HttpError),
    /// A response with a status other than 2xx.
    #[error("{request}: answered {status}: {message}")]
    Refused {
        /// Method and path.
        request: String,
        /// The status code.
        status: u16,
        /// The server's message.
        message: String,
    },
    /// A response that can't be parsed.
    #[error("{request}: {reason}")]
    Unreadable {
        /// Method and path.
        request: String,
        /// What is wrong with it.
        reason: String,
    },
}

/// The `Status` object of an error, of which only the message is used.
#[derive(Deserialize)]
struct Status {
    message: Option<String>,
}

impl ApiError {
    pub(super) fn refused(request: &str, response: &HttpResponse) -> Self {
        let status: Option<Status> = serde_json::from_str(&response.body).ok();
        let text = status.and_then(|status| status.message);
        let text = text.unwrap_or_else(|| response.body.clone());
        let message: String = text.trim().chars().take(MAX_TEXT).collect();
        Self::Refused {
            request: request.to_owned(),
            status: response.status,
            message,
        }
    }

    /// The status code, if the server answered with an error.
    pub fn status(&self) -> Option<u16> {
        match self {
            Self::Refused { status, .. } => Some(*status),
            _ => None,
        }
    }

    /// True if no response came in time.
    pub(super) fn is_timeout(&self) -> bool {
        matches!(self, Self::NoResponse(error) if error.kind == HttpErrorKind::Timeout)
    }

    /// True if the response was above the size limit.
    pub(super) fn is_too_large(&self) -> bool {
        matches!(self, Self::NoResponse(error) if error.kind == HttpErrorKind::TooLarge)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_quote_the_server_message_up_to_a_limit() {
        let response = |body: &str| HttpResponse {
            status: 403,
            date: None,
            retry_after: None,
            body: body.to_owned(),
        };
        let said = ApiError::refused("GET /x", &response(r#"{"kind":"Status","message":"no"}"#));
        assert_eq!(said.to_string(), "GET /x: answered 403: no");
        let long = ApiError::refused("GET /x", &response(&"y".repeat(1000)));
        assert!(long.to_string().len() < MAX_TEXT + 100);
    }
}
