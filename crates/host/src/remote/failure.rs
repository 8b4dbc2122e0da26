//! Transfers a remote file error, so that it reads like a local one.

use std::io::{self, ErrorKind};
use std::path::PathBuf;
use std::sync::{Mutex, PoisonError};

use serde::{Deserialize, Serialize};

use super::RemoteHost;
use crate::files::FileError;

/// The error kinds that callers distinguish, for errors without an OS error code.
const KINDS: [(ErrorKind, &str); 8] = [
    (ErrorKind::NotFound, "not-found"),
    (ErrorKind::AlreadyExists, "already-exists"),
    (ErrorKind::FileTooLarge, "file-too-large"),
    (ErrorKind::NotADirectory, "not-a-directory"),
    (ErrorKind::IsADirectory, "is-a-directory"),
    (ErrorKind::InvalidInput, "invalid-input"),
    (ErrorKind::StorageFull, "storage-full"),
    (ErrorKind::UnexpectedEof, "unexpected-eof"),
];

/// A [`FileError`] in serializable form.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RemoteFileError {
    action: String,
    path: PathBuf,
    /// The OS error code.
    code: Option<i32>,
    kind: Option<String>,
    text: String,
}

impl RemoteFileError {
    /// Converts a local error.
    pub fn of(to_error: &FileError) -> Self {
        let kind = to_error.source.kind();
        let kind = KINDS.iter().find(|(known, _)| *known == kind);
        Self {
            action: to_error.action.to_owned(),
            path: to_error.path.clone(),
            code: to_error.source.raw_os_error(),
            kind: kind.map(|(_, name)| (*name).to_owned()),
            text: to_error.source.to_string(),
        }
    }

    /// Converts back to an error about a file of `host`.
    pub fn to_error(&self, host: &RemoteHost) -> FileError {
        FileError {
            path: host.shown(&self.path),
            ..self.original()
        }
    }

    /// Converts back to the error as it was, for one that names its host already.
    pub fn original(&self) -> FileError {
        FileError {
            action: intern(&self.action),
            path: self.path.clone(),
            source: self.source(),
        }
    }

    pub(super) fn source(&self) -> io::Error {
        let kind = self.kind.as_deref();
        let kind = KINDS.iter().find(|(_, name)| Some(*name) == kind);
        let kind = kind.map_or(ErrorKind::Other, |(kind, _)| *kind);
        match self.code {
            Some(code) => io::Error::from_raw_os_error(code),
            None => io::Error::new(kind, self.text.clone()),
        }
    }
}

/// Interns an action name. The agent is the same program, so there are few.
fn intern(action: &str) -> &'static str {
    const MAX_INTERNED: usize = 64;
    static KNOWN: Mutex<Vec<&'static str>> = Mutex::new(Vec::new());
    let mut known = KNOWN.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(name) = known.iter().find(|name| **name == action) {
        return name;
    }
    if known.len() == MAX_INTERNED {
        return "use";
    }
    let name: &'static str = Box::leak(action.to_owned().into_boxed_str());
    known.push(name);
    name
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_remote_error_reads_like_a_local_one() {
        for source in [
            io::Error::from_raw_os_error(28),
            io::Error::new(ErrorKind::FileTooLarge, "larger than 64 MiB"),
            io::Error::other("not a regular file"),
        ] {
            let (kind, text) = (source.kind(), source.to_string());
            let there = FileError {
                action: "write",
                path: "/etc/x".into(),
                source,
            };
            let json = serde_json::to_string(&RemoteFileError::of(&there)).unwrap();
            let here: RemoteFileError = serde_json::from_str(&json).unwrap();
            let here = here.to_error(&RemoteHost::not_connected("m1"));
            assert_eq!(here.to_string(), "write m1:/etc/x");
            assert_eq!((here.source.kind(), here.source.to_string()), (kind, text));
        }
    }
}
