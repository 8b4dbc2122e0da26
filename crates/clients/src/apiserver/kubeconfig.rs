//! Reads the CA and the client credentials of a kubeconfig's current context. The server's address
//! is ignored, because each apiserver is contacted at its own.

use std::fmt;
use std::path::{Path, PathBuf};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use etcdha_host::Host;
use etcdha_host::client_key::KeyFile;
use serde::Deserialize;
use zeroize::Zeroizing;

use super::access::Credentials;

/// Why a kubeconfig can't be used.
#[derive(Debug, thiserror::Error)]
pub enum KubeconfigError {
    /// It is not a valid kubeconfig.
    #[error("not readable as a kubeconfig: {0}")]
    Unreadable(String),
    /// Something it must have is missing.
    #[error("{0}")]
    Missing(String),
    /// A file that it names can't be read.
    #[error("it names a file that can't be read")]
    File(#[source] Box<dyn std::error::Error + Send + Sync>),
}

/// Bytes, or the file that holds them.
enum Material {
    Inline(Zeroizing<Vec<u8>>),
    File(PathBuf),
}

/// The current context of a kubeconfig. `Debug` shows no secret.
pub struct Kubeconfig {
    ca: Material,
    certificate: Option<Material>,
    key: Option<Material>,
    token: Option<Zeroizing<String>>,
}

impl fmt::Debug for Kubeconfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Kubeconfig").finish_non_exhaustive()
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Document {
    #[serde(default)]
    current_context: Option<String>,
    #[serde(default)]
    contexts: Vec<Named<Context>>,
    #[serde(default)]
    clusters: Vec<Named<Cluster>>,
    #[serde(default)]
    users: Vec<Named<User>>,
}

#[derive(Deserialize)]
struct Named<T> {
    name: String,
    #[serde(alias = "context", alias = "cluster", alias = "user")]
    value: T,
}

#[derive(Deserialize)]
struct Context {
    cluster: String,
    user: String,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Cluster {
    certificate_authority: Option<PathBuf>,
    certificate_authority_data: Option<String>,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct User {
    client_certificate: Option<PathBuf>,
    client_certificate_data: Option<String>,
    client_key: Option<PathBuf>,
    client_key_data: Option<String>,
    token: Option<String>,
}

impl Kubeconfig {
    /// Parses a kubeconfig in YAML or JSON. Relative paths are resolved against `directory`.
    ///
    /// # Errors
    /// `KubeconfigError`.
    pub fn parse(text: &str, directory: &Path) -> Result<Self, KubeconfigError> {
        let document: Document = etcdha_model::yaml::from_str(text)
            .map_err(|error| KubeconfigError::Unreadable(error.to_string()))?;
        let missing = |what: String| KubeconfigError::Missing(what);
        let current = document
            .current_context
            .filter(|name| !name.is_empty())
            .ok_or_else(|| missing("it has no current-context".to_owned()))?;
        let context = take(document.contexts, &current)
            .ok_or_else(|| missing(format!("it has no context {current:?}")))?;
        let cluster = take(document.clusters, &context.cluster)
            .ok_or_else(|| missing(format!("it has no cluster {:?}", context.cluster)))?;
        let user = take(document.users, &context.user)
            .ok_or_else(|| missing(format!("it has no user {:?}", context.user)))?;
        let at = |inline: Option<Zeroizing<String>>, file: Option<PathBuf>| match (inline, file) {
            (Some(inline), _) => decode(&inline).map(|bytes| Some(Material::Inline(bytes))),
            (None, Some(file)) => Ok(Some(Material::File(directory.join(file)))),
            (None, None) => Ok(None),
        };
        let ca = at(
            cluster.certificate_authority_data.map(Zeroizing::new),
            cluster.certificate_authority,
        )?;
        let ca = ca.ok_or_else(|| missing("its cluster names no certificate authority".into()))?;
        Ok(Self {
            ca,
            certificate: at(
                user.client_certificate_data.map(Zeroizing::new),
                user.client_certificate,
            )?,
            key: at(user.client_key_data.map(Zeroizing::new), user.client_key)?,
            token: user
                .token
                .filter(|token| !token.is_empty())
                .map(Zeroizing::new),
        })
    }

    /// The CA, unless it is in a file of its own.
    pub fn embedded_ca(&self) -> Option<&[u8]> {
        match &self.ca {
            Material::Inline(bytes) => Some(bytes),
            Material::File(_) => None,
        }
    }

    /// The files with the CA, the certificate and the key, as far as those are not embedded.
    pub fn files(&self) -> [Option<&Path>; 3] {
        let parts = [Some(&self.ca), self.certificate.as_ref(), self.key.as_ref()];
        parts.map(|part| match part? {
            Material::Inline(_) => None,
            Material::File(path) => Some(path.as_path()),
        })
    }

    /// Returns the credentials, loading any files with `read`.
    ///
    /// # Errors
    /// `KubeconfigError::File`.
    pub fn credentials<E>(
        &self,
        host: &Host,
        read: impl Fn(&Path) -> Result<Vec<u8>, E>,
    ) -> Result<Credentials, KubeconfigError>
    where
        E: std::error::Error + Send + Sync + 'static,
    {
        let bytes = |material: &Material| match material {
            Material::Inline(bytes) => Ok(bytes.clone()),
            Material::File(path) => read(path)
                .map(Zeroizing::new)
                .map_err(|error| KubeconfigError::File(Box::new(error))),
        };
        let identity = match (&self.certificate, &self.key) {
            (Some(certificate), Some(key)) => {
                let (pem, holder) = (bytes(key)?, host.remote().cloned());
                Some((bytes(certificate)?.to_vec(), KeyFile { pem, holder }))
            }
            _ => None,
        };
        Ok(Credentials {
            ca: bytes(&self.ca)?.to_vec(),
            identity,
            token: self.token.clone(),
        })
    }
}

fn take<T>(list: Vec<Named<T>>, name: &str) -> Option<T> {
    let found = list.into_iter().find(|named| named.name == name);
    found.map(|named| named.value)
}

fn decode(text: &Zeroizing<String>) -> Result<Zeroizing<Vec<u8>>, KubeconfigError> {
    let bytes = STANDARD.decode(text.trim());
    bytes
        .map(Zeroizing::new)
        .map_err(|_| KubeconfigError::Unreadable("a -data field is not base64".to_owned()))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const ADMIN: &str = "\
apiVersion: v1
kind: Config
clusters:
- name: kubernetes
  cluster:
    certificate-authority-data: Q0E=
    server: https://10.0.0.11:6443
contexts:
- name: kubernetes-admin@kubernetes
  context: {cluster: kubernetes, user: kubernetes-admin}
current-context: kubernetes-admin@kubernetes
preferences: {}
users:
- name: kubernetes-admin
  user:
    client-certificate-data: Q0VSVA==
    client-key-data: S0VZ
";

    fn none(path: &Path) -> Result<Vec<u8>, std::io::Error> {
        Ok(path.to_string_lossy().into_owned().into_bytes())
    }

    #[test]
    fn the_current_context_is_read() {
        let config = Kubeconfig::parse(ADMIN, Path::new("/etc/kubernetes")).unwrap();
        let found = config.credentials(&Host::Local, none).unwrap();
        assert_eq!(found.ca, b"CA");
        let (certificate, key) = found.identity.unwrap();
        assert_eq!(
            (certificate.as_slice(), key.pem.as_slice()),
            (&b"CERT"[..], &b"KEY"[..])
        );
        assert!(found.token.is_none());
    }

    #[test]
    fn files_start_at_the_kubeconfigs_directory() {
        let text = ADMIN
            .replace(
                "certificate-authority-data: Q0E=",
                "certificate-authority: pki/ca.crt",
            )
            .replace("client-key-data: S0VZ", "client-key: /abs/key")
            .replace("client-certificate-data: Q0VSVA==", "token: hush");
        let config = Kubeconfig::parse(&text, Path::new("/etc/kubernetes")).unwrap();
        let found = config.credentials(&Host::Local, none).unwrap();
        assert_eq!(found.ca, b"/etc/kubernetes/pki/ca.crt");
        assert!(found.identity.is_none() && found.has_identity());
        assert!(!format!("{config:?} {found:?}").contains("hush"));
    }

    #[test]
    fn what_is_missing_is_named() {
        for (from, to, expected) in [
            ("current-context: k", "x: k", "it has no current-context"),
            (
                "cluster: kubernetes,",
                "cluster: other,",
                "it has no cluster \"other\"",
            ),
            (
                "certificate-authority-data: Q0E=",
                "x: 1",
                "its cluster names no certificate authority",
            ),
            (
                "S0VZ",
                "'%'",
                "not readable as a kubeconfig: a -data field is not base64",
            ),
        ] {
            let text = ADMIN.replace(from, to);
            let error = Kubeconfig::parse(&text, Path::new("/")).unwrap_err();
            assert_eq!(error.to_string(), expected);
        }
    }

    proptest! {
        #[test]
        fn no_text_panics(text in "\\PC{0,200}", cut in 0..ADMIN.len()) {
            let _ = Kubeconfig::parse(&text, Path::new("/"));
            let _ = Kubeconfig::parse(&ADMIN[..cut], Path::new("/"));
        }
    }
}
