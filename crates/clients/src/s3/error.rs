//! Errors of S3 requests.

use std::io;

/// The most bytes of a store's message that are shown.
const MAX_MESSAGE_BYTES: usize = 300;

/// Why a request failed.
#[derive(Debug, thiserror::Error)]
pub enum S3Error {
    /// There was no response.
    #[error("{operation}: {endpoint}: {why}")]
    Unreachable {
        /// The operation and its object, such as `put s3://etcd/x.db`.
        operation: String,
        /// The server.
        endpoint: String,
        why: String,
    },
    /// The store returned an error.
    #[error("{operation}: the store answered {status} {code}{}", message_suffix(.message))]
    Refused {
        /// The operation and its object.
        operation: String,
        /// The HTTP status.
        status: u16,
        /// The store's own code, such as `NoSuchBucket`.
        code: String,
        /// The store's message, possibly empty.
        message: String,
        /// The bucket's region, if it differs from the one in the request.
        region: Option<String>,
    },
    /// The response is not valid S3, or the stored object differs from what was sent.
    #[error("{operation}: {why}")]
    Unexpected {
        /// The operation and its object.
        operation: String,
        /// What was unexpected.
        why: String,
    },
    /// Reading or writing a local file failed.
    #[error("{operation}")]
    File {
        /// The operation and its object.
        operation: String,
        /// The cause.
        #[source]
        source: io::Error,
    },
}

fn message_suffix(message: &str) -> String {
    match message {
        "" => String::new(),
        message => format!(": {message}"),
    }
}

impl S3Error {
    /// The store's own code.
    pub fn code(&self) -> Option<&str> {
        match self {
            Self::Refused { code, .. } => Some(code),
            _ => None,
        }
    }

    /// The HTTP status.
    pub fn status(&self) -> Option<u16> {
        match self {
            Self::Refused { status, .. } => Some(*status),
            _ => None,
        }
    }

    /// The bucket's region, if the store says that it differs from the one in the request.
    pub fn region(&self) -> Option<&str> {
        match self {
            Self::Refused { region, .. } => region.as_deref(),
            _ => None,
        }
    }

    /// Adds the region from a response header.
    pub(super) fn in_region(mut self, header_region: Option<String>, requested: &str) -> Self {
        if let Self::Refused { region, .. } = &mut self {
            *region = region
                .take()
                .or(header_region)
                .filter(|region| region != requested);
        }
        self
    }

    /// Returns true if the store asks its clients to slow down.
    pub(super) fn is_throttling(&self) -> bool {
        self.status() == Some(429) || self.code() == Some("SlowDown")
    }

    /// Returns true if the store has denied a request without giving a reason.
    pub(super) fn is_denial(&self) -> bool {
        matches!(self.code(), Some("AccessDenied" | "Forbidden"))
    }

    /// Returns true if a lock or a retention period protects the object. Stores word that differently.
    pub fn is_locked(&self) -> bool {
        let Self::Refused { code, message, .. } = self else {
            return false;
        };
        let text = format!("{code} {message}").to_ascii_lowercase();
        let words = ["objectlocked", "object lock", "worm", "retention"];
        words.iter().any(|word| text.contains(word))
    }

    /// Returns true if a retry may succeed.
    pub(super) fn is_transient(&self) -> bool {
        match self {
            Self::Unreachable { .. } => true,
            Self::Refused { status, code, .. } => {
                // An error can arrive with status 200.
                let codes = [
                    "RequestTimeout",
                    "InternalError",
                    "SlowDown",
                    "ServiceUnavailable",
                ];
                matches!(status, 429 | 500 | 502 | 503 | 504) || codes.contains(&code.as_str())
            }
            _ => false,
        }
    }

    /// Builds the error from an XML body, or else from the status alone.
    pub(super) fn refused(operation: &str, status: u16, body: &str) -> Self {
        let mut message = element(body, "Message").unwrap_or_default();
        message.truncate(message.floor_char_boundary(MAX_MESSAGE_BYTES));
        let usual = match status {
            403 => "Forbidden",
            404 => "NotFound",
            _ => "",
        };
        Self::Refused {
            operation: operation.to_owned(),
            status,
            code: element(body, "Code").unwrap_or_else(|| usual.to_owned()),
            message,
            region: element(body, "Region"),
        }
    }
}

/// The text of an element of an error document, which is flat (S3 API reference, "REST error
/// responses"). It is only displayed, so entity references are not decoded.
fn element(body: &str, name: &str) -> Option<String> {
    let (_, rest) = body.split_once(&format!("<{name}>"))?;
    let (text, _) = rest.split_once(&format!("</{name}>"))?;
    Some(text.trim().to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_says_what_the_store_said() {
        let body = "<?xml version=\"1.0\"?>\n<Error><Code>NoSuchBucket</Code><Message>The specified \
                    bucket does not exist</Message></Error>";
        let error = S3Error::refused("list s3://none/", 404, body);
        assert_eq!(
            error.to_string(),
            "list s3://none/: the store answered 404 NoSuchBucket: The specified bucket does not exist"
        );
        let bare = S3Error::refused("look at s3://b/x", 403, "");
        assert_eq!(
            bare.to_string(),
            "look at s3://b/x: the store answered 403 Forbidden"
        );
        assert!(!bare.is_transient());
        assert!(S3Error::refused("x", 503, "").is_transient());
        for odd in ["<Code>", "</Code><Code>", "<Message>é</Message>"] {
            let _ = S3Error::refused("x", 400, odd);
        }
    }
}
