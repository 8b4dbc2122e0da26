//! The location of a snapshot: a local path, or an object in an S3-compatible store.

use std::ffi::OsStr;
use std::fmt;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// The URL prefix of locations in an S3-compatible store.
const S3: &str = "s3://";

/// A local path, or an S3 object or prefix. Written as `/var/backups/x.db` or `s3://bucket/x.db`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum SnapshotLocation {
    /// A path on this machine.
    Path(PathBuf),
    /// An object or prefix in an S3-compatible store.
    Object(ObjectLocation),
}

/// An S3 object or key prefix.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ObjectLocation {
    pub bucket: String,
    /// The key or key prefix; never starts with `/`.
    pub key: String,
}

/// An error parsing a snapshot location.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LocationError {
    /// The `s3://` URL is malformed.
    #[error(
        "expected s3://BUCKET or s3://BUCKET/PREFIX, the bucket of 3 to 63 letters, digits, dots and dashes"
    )]
    Malformed,
    /// The URL scheme is not supported.
    #[error("unknown URL scheme; expected a path, or s3://BUCKET/PREFIX")]
    Scheme,
    /// The text has the form that scp, restic or rclone use for another machine.
    #[error(
        "this looks like a remote location, but would be a local path; expected a path, or \
         s3://BUCKET/PREFIX. If it is a path, begin it with ./"
    )]
    LooksRemote,
    /// The text is `-`.
    #[error("snapshots are not written to standard output; expected a path, or s3://BUCKET/PREFIX")]
    StandardOutput,
}

impl SnapshotLocation {
    /// Parses a location.
    ///
    /// # Errors
    /// Fails for an `s3://` URL without a valid bucket and key, and for any other scheme.
    pub fn parse(text: &OsStr) -> Result<Self, LocationError> {
        let Some(text) = text.to_str() else {
            return Ok(Self::Path(text.into()));
        };
        if let Some(rest) = text.strip_prefix(S3) {
            let (bucket, key) = rest.split_once('/').unwrap_or((rest, ""));
            let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b".-_".contains(&byte);
            let is_bucket = (3..=63).contains(&bucket.len()) && bucket.bytes().all(is_allowed);
            let is_key = !key.starts_with('/') && !key.contains("//") && key.len() <= 900;
            if !is_bucket || !is_key || key.chars().any(char::is_control) {
                return Err(LocationError::Malformed);
            }
            return Ok(Self::Object(ObjectLocation {
                bucket: bucket.to_owned(),
                key: key.to_owned(),
            }));
        }
        match text.split_once("://") {
            Some((scheme, _)) if !scheme.contains('/') => Err(LocationError::Scheme),
            _ => Ok(Self::Path(text.into())),
        }
    }

    /// Parses a location to which snapshots are written.
    ///
    /// # Errors
    /// As [`SnapshotLocation::parse`], and for a path that was probably meant as another machine. A
    /// backup that silently lands on the member's own disk is lost together with it.
    pub fn parse_destination(text: &OsStr) -> Result<Self, LocationError> {
        let location = Self::parse(text)?;
        match location.path().map(Path::to_string_lossy) {
            Some(path) if path == "-" => Err(LocationError::StandardOutput),
            Some(path) if looks_remote(&path) => Err(LocationError::LooksRemote),
            _ => Ok(location),
        }
    }

    /// Returns the last component of the path or key.
    pub fn name(&self) -> String {
        match self {
            Self::Path(path) => {
                let name = path.file_name().unwrap_or_default();
                name.to_string_lossy().into_owned()
            }
            Self::Object(object) => {
                let name = object.key.rsplit('/').next();
                name.unwrap_or_default().to_owned()
            }
        }
    }

    /// Returns the location of `name` inside this directory or prefix.
    #[must_use]
    pub fn join(&self, name: &str) -> Self {
        match self {
            Self::Path(path) => Self::Path(path.join(name)),
            Self::Object(object) => Self::Object(object.join(name)),
        }
    }

    /// Returns this location with a suffix appended to its name.
    #[must_use]
    pub fn with_suffix(&self, suffix: &str) -> Self {
        match self {
            Self::Path(path) => {
                let mut name = path.as_os_str().to_owned();
                name.push(suffix);
                Self::Path(name.into())
            }
            Self::Object(object) => Self::Object(ObjectLocation {
                key: format!("{}{suffix}", object.key),
                ..object.clone()
            }),
        }
    }

    /// Returns the path if the location is local.
    pub fn path(&self) -> Option<&Path> {
        match self {
            Self::Path(path) => Some(path),
            Self::Object(_) => None,
        }
    }
}

/// True if there is a colon before the first slash, unless it is part of a time such as `12:30`.
fn looks_remote(path: &str) -> bool {
    let first_component = path.split('/').next().unwrap_or(path);
    first_component
        .split_once(':')
        .is_some_and(|(before, after)| {
            let hours = before.bytes().rev().take_while(u8::is_ascii_digit);
            let minutes = after.bytes().take_while(u8::is_ascii_digit);
            hours.count() < 2 || minutes.count() != 2
        })
}

impl ObjectLocation {
    /// Returns the prefix that contains this object.
    #[must_use]
    pub fn parent(&self) -> Self {
        let key = self.key.rsplit_once('/').map_or("", |(prefix, _)| prefix);
        Self {
            bucket: self.bucket.clone(),
            key: key.to_owned(),
        }
    }

    /// Returns the object `name` under this prefix.
    #[must_use]
    pub fn join(&self, name: &str) -> Self {
        let key = match self.key.trim_end_matches('/') {
            "" => name.to_owned(),
            prefix => format!("{prefix}/{name}"),
        };
        let bucket = self.bucket.clone();
        Self { bucket, key }
    }
}

impl fmt::Display for ObjectLocation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{S3}{}/{}", self.bucket, self.key)
    }
}

impl fmt::Display for SnapshotLocation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Path(path) => path.display().fmt(f),
            Self::Object(object) => object.fmt(f),
        }
    }
}

impl From<PathBuf> for SnapshotLocation {
    fn from(path: PathBuf) -> Self {
        Self::Path(path)
    }
}

impl Serialize for SnapshotLocation {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match self {
            // Same format as a plain `PathBuf`, for compatibility.
            Self::Path(path) => path.serialize(serializer),
            Self::Object(object) => serializer.collect_str(object),
        }
    }
}

impl<'de> Deserialize<'de> for SnapshotLocation {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        Self::parse(OsStr::new(&text)).map_err(serde::de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<SnapshotLocation, LocationError> {
        SnapshotLocation::parse(OsStr::new(text))
    }

    #[test]
    fn a_remote_location_of_another_tool_is_no_local_destination() {
        let destination = |text: &str| SnapshotLocation::parse_destination(OsStr::new(text));
        for text in [
            "s3:bucket/prod",
            "s3:/bucket/",
            "s3:bucket",
            "sftp:user@host:/srv",
            "admin@op:/srv/etcd",
            "m1:/var/backups/etcd/",
            "10.0.0.11:backups",
        ] {
            assert_eq!(destination(text), Err(LocationError::LooksRemote), "{text}");
        }
        assert_eq!(destination("-"), Err(LocationError::StandardOutput));
        for text in [
            "./s3:bucket",
            "a/b:c",
            "etcd-2027-01-02T12:30:00+00:00.db",
            "s3://bucket/x",
        ] {
            assert_eq!(destination(text), parse(text), "{text}");
        }
    }

    #[test]
    fn locations_round_trip() {
        for text in [
            "/var/backups",
            "a.db",
            "s3://etcd/x.db",
            "s3://my.bucket/prod/x.db.zst.age",
        ] {
            let location = parse(text).unwrap();
            assert_eq!(location.to_string(), text);
            let json = serde_json::to_string(&location).unwrap();
            assert_eq!(
                serde_json::from_str::<SnapshotLocation>(&json).unwrap(),
                location
            );
        }
        for text in [
            "s3://",
            "s3://ab",
            "s3:///x",
            "s3://buck et/x",
            "s3://bucket//x",
        ] {
            assert_eq!(parse(text), Err(LocationError::Malformed), "{text}");
        }
        assert_eq!(parse("gs://bucket"), Err(LocationError::Scheme));
    }

    #[test]
    fn names_are_joined_with_one_slash() {
        for (prefix, whole) in [
            ("s3://etcd", "s3://etcd/x.db"),
            ("s3://etcd/", "s3://etcd/x.db"),
            ("s3://etcd/prod/", "s3://etcd/prod/x.db"),
            ("/backups", "/backups/x.db"),
        ] {
            let location = parse(prefix).unwrap().join("x.db");
            assert_eq!(location.to_string(), whole);
            assert_eq!(location.name(), "x.db");
            assert_eq!(location.with_suffix(".json").name(), "x.db.json");
        }
    }
}
