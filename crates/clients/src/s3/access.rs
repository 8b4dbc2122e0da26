//! The endpoint and credentials of a store: settings from flags, secrets from variables or a file.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use etcdha_host::files::{self, FileError};
use url::Url;
use zeroize::Zeroizing;

use super::proxy::ProxySettings;

/// The default region, which stores without regions accept.
const REGION: &str = "us-east-1";

/// The usual locations of the system's CA bundle, in order of preference.
const ROOTS: [&str; 4] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
];

/// The operator's settings; absent ones get defaults.
#[derive(Clone, Default)]
pub struct S3Settings {
    /// The endpoint, such as `https://minio.example:9000`; Amazon's if absent.
    pub endpoint: Option<String>,
    pub region: Option<String>,
    /// True for virtual-hosted-style URLs, false for path-style.
    pub virtual_hosts: Option<bool>,
    /// A file of CA certificates.
    pub ca: Option<PathBuf>,
    /// The access key.
    pub credentials: Option<S3Credentials>,
    /// The proxy variables.
    pub proxy: ProxySettings,
    /// The response timeout.
    pub timeout: Duration,
}

/// An access key and its secret. `Debug` shows neither.
#[derive(Clone)]
pub struct S3Credentials {
    pub key_id: Zeroizing<String>,
    pub secret: Zeroizing<String>,
    /// The session token of temporary credentials.
    pub session_token: Option<Zeroizing<String>>,
}

impl fmt::Debug for S3Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("S3Credentials")
    }
}

/// Resolved settings for connecting to a store.
#[derive(Clone)]
pub struct S3Access {
    pub(super) endpoint: Url,
    pub(super) region: String,
    virtual_hosts: Option<bool>,
    is_amazon: bool,
    pub(super) roots: Vec<u8>,
    pub(super) credentials: rusty_s3::Credentials,
    pub(super) proxy: ProxySettings,
    pub(super) timeout: Duration,
    pub(super) is_unattended: bool,
}

impl S3Access {
    /// Makes requests wait for minutes while the store asks them to slow down, as suits a job that
    /// would otherwise not run again for hours.
    #[must_use]
    pub fn unattended(mut self) -> Self {
        self.is_unattended = true;
        self
    }
}

impl fmt::Debug for S3Access {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "S3Access({}, {})", self.endpoint, self.region)
    }
}

/// Why the settings can't be resolved.
#[derive(Debug, thiserror::Error)]
pub enum AccessError {
    /// No credentials were given.
    #[error("no credentials for the S3 store")]
    NoCredentials,
    /// The endpoint is invalid.
    #[error("the S3 endpoint {found:?}: {why}")]
    Endpoint {
        /// What was given.
        found: String,
        /// What is wrong.
        why: &'static str,
    },
    /// No CA certificates to verify the server with.
    #[error("no CA certificates to verify the S3 store with; looked for {}", .0.join(", "))]
    NoRoots(Vec<String>),
    /// A file can't be read.
    #[error(transparent)]
    File(#[from] FileError),
}

impl S3Settings {
    /// Resolves the settings.
    pub fn access(self) -> Result<S3Access, AccessError> {
        let credentials = self.credentials.ok_or(AccessError::NoCredentials)?;
        let region = self.region.unwrap_or_else(|| REGION.to_owned());
        let is_amazon = self.endpoint.is_none();
        let endpoint = self.endpoint.unwrap_or_else(|| amazon(&region));
        let endpoint = parse_endpoint(&endpoint)?;
        let roots = match endpoint.scheme() {
            "https" => roots(self.ca)?,
            _ => Vec::new(),
        };
        let S3Credentials {
            key_id,
            secret,
            session_token,
        } = credentials;
        let credentials = match session_token {
            None => rusty_s3::Credentials::new(key_id.as_str(), secret.as_str()),
            Some(token) => rusty_s3::Credentials::new_with_token(
                key_id.as_str(),
                secret.as_str(),
                token.as_str(),
            ),
        };
        Ok(S3Access {
            endpoint,
            region,
            virtual_hosts: self.virtual_hosts,
            is_amazon,
            roots,
            credentials,
            proxy: self.proxy,
            timeout: self.timeout,
            is_unattended: false,
        })
    }
}

impl S3Access {
    /// Returns true if the bucket goes into the host name. The default is to do so on Amazon,
    /// except for names with dots, which its certificates don't cover (`*.s3.REGION.amazonaws.com`
    /// matches only one label, RFC 9525 section 6.3).
    pub(super) fn has_virtual_host(&self, bucket: &str) -> bool {
        let usual = self.is_amazon && !bucket.contains('.');
        self.virtual_hosts.unwrap_or(usual)
    }
}

fn amazon(region: &str) -> String {
    let domain = if region.starts_with("cn-") {
        "amazonaws.com.cn"
    } else {
        "amazonaws.com"
    };
    format!("https://s3.{region}.{domain}")
}

fn parse_endpoint(text: &str) -> Result<Url, AccessError> {
    let wrong = |why| AccessError::Endpoint {
        found: text.to_owned(),
        why,
    };
    let url =
        Url::parse(text).map_err(|_| wrong("expected a URL such as https://minio.example:9000"))?;
    if !matches!(url.scheme(), "http" | "https") || url.host().is_none() {
        return Err(wrong(
            "expected https://HOST or http://HOST, with an optional port",
        ));
    }
    let is_bare = url.username().is_empty() && url.password().is_none();
    if !is_bare {
        // Show only the host, because the rest may be a password.
        return Err(AccessError::Endpoint {
            found: url.host_str().unwrap_or_default().to_owned(),
            why: "expected no user and no password in it",
        });
    }
    if url.query().is_some() || url.fragment().is_some() {
        return Err(wrong("expected no query in it"));
    }
    Ok(url)
}

pub(crate) fn roots(named: Option<PathBuf>) -> Result<Vec<u8>, AccessError> {
    if let Some(path) = named {
        return Ok(files::read(&path)?);
    }
    let from_environment = std::env::var("SSL_CERT_FILE").ok();
    let paths = from_environment.into_iter().chain(ROOTS.map(str::to_owned));
    let mut searched = Vec::new();
    for candidate in paths {
        if let Some(bytes) = files::read_optional(&candidate)? {
            return Ok(bytes);
        }
        searched.push(candidate);
    }
    Err(AccessError::NoRoots(searched))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(endpoint: &str) -> S3Settings {
        S3Settings {
            endpoint: Some(endpoint.to_owned()),
            credentials: Some(S3Credentials {
                key_id: Zeroizing::new("AKIDHUSH".into()),
                secret: Zeroizing::new("hush".into()),
                session_token: None,
            }),
            timeout: Duration::from_secs(1),
            ..S3Settings::default()
        }
    }

    #[test]
    fn invalid_endpoints_are_reported_without_secrets() {
        for endpoint in ["minio:9000", "ftp://x", "https://", "https://x?y"] {
            assert!(settings(endpoint).access().is_err(), "{endpoint}");
        }
        let error = settings("https://root:hush@x").access().unwrap_err();
        assert!(!error.to_string().contains("hush"), "{error}");
    }

    #[test]
    fn nothing_secret_is_shown() {
        let settings = settings("http://127.0.0.1:9000");
        let shown = format!("{:?}", settings.credentials);
        let access = settings.access().unwrap();
        let shown = format!("{shown} {access:?}");
        assert!(!shown.to_lowercase().contains("hush"), "{shown}");
        assert!(!access.has_virtual_host("etcd"));
    }

    #[test]
    fn a_bucket_with_dots_uses_path_style() {
        let access = |options| S3Access {
            is_amazon: true,
            virtual_hosts: options,
            ..settings("http://127.0.0.1:9000").access().unwrap()
        };
        assert!(access(None).has_virtual_host("etcd-backups"));
        assert!(!access(None).has_virtual_host("backups.example.com"));
        assert!(access(Some(true)).has_virtual_host("backups.example.com"));
        assert!(!access(Some(false)).has_virtual_host("etcd"));
    }

    #[test]
    fn amazon_has_an_endpoint_for_each_region() {
        assert_eq!(
            amazon("eu-central-1"),
            "https://s3.eu-central-1.amazonaws.com"
        );
        assert_eq!(
            amazon("cn-north-1"),
            "https://s3.cn-north-1.amazonaws.com.cn"
        );
    }
}
