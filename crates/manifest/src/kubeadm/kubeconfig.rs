//! Reads the server and the certificates of a kubeconfig. Nothing else is parsed, because the file
//! contains a private key.

use etcdha_model::{Endpoint, decode_text, yaml};
use serde::Deserialize;

/// Why a kubeconfig has no usable server. Never quotes the file, which contains a private key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KubeconfigServerError {
    /// The file is not a kubeconfig.
    #[error("not readable as a kubeconfig")]
    Unreadable,
    /// The current context is missing or names no existing cluster.
    #[error("its current context leads to no cluster")]
    NoCluster,
    /// The server is not of the form `https://HOST:PORT`.
    #[error("its server is not https://HOST:PORT")]
    Server,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Document {
    current_context: String,
    contexts: Option<Vec<NamedContext>>,
    clusters: Vec<NamedCluster>,
    users: Option<Vec<NamedUser>>,
}

#[derive(Deserialize)]
struct NamedUser {
    user: Option<User>,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct User {
    client_certificate_data: Option<String>,
}

#[derive(Deserialize)]
struct NamedContext {
    name: String,
    context: Context,
}

#[derive(Deserialize)]
struct Context {
    cluster: String,
}

#[derive(Deserialize)]
struct NamedCluster {
    name: String,
    cluster: Cluster,
}

#[derive(Deserialize)]
#[serde(rename_all = "kebab-case")]
struct Cluster {
    server: String,
    certificate_authority_data: Option<String>,
}

/// The server of the current context. Without a current context it is that of the cluster without a
/// name, as in the ConfigMap `cluster-info`.
pub fn server_of(kubeconfig: &[u8]) -> Result<Endpoint, KubeconfigServerError> {
    let server = server_text(kubeconfig)?;
    let rest = server.strip_prefix("https://");
    let rest = rest
        .ok_or(KubeconfigServerError::Server)?
        .trim_end_matches('/');
    let has_port = rest
        .rsplit_once(':')
        .is_some_and(|(_, port)| !port.is_empty() && !port.contains(']'));
    let endpoint = if has_port {
        rest.parse()
    } else {
        format!("{rest}:443").parse()
    };
    endpoint.map_err(|_| KubeconfigServerError::Server)
}

/// Returns the kubeconfig with another server in place of [`server_of`]. No other byte changes.
pub fn with_server(kubeconfig: &str, server: &Endpoint) -> Result<String, KubeconfigServerError> {
    server_of(kubeconfig.as_bytes())?;
    let old = server_text(kubeconfig.as_bytes())?;
    let new = format!("https://{server}");
    // Other clusters may have the same server, so each occurrence is tried by itself.
    let edit = |(at, _)| [&kubeconfig[..at], &new, &kubeconfig[at + old.len()..]].concat();
    let mut edits = kubeconfig.match_indices(&old).map(edit);
    let edited = edits.find(|text| server_text(text.as_bytes()).as_ref() == Ok(&new));
    edited.ok_or(KubeconfigServerError::Server)
}

/// The base64 values that hold the certificates of its CAs and its users.
///
/// # Errors
/// It is not a kubeconfig.
pub fn embedded_certificates(kubeconfig: &[u8]) -> Result<Vec<String>, KubeconfigServerError> {
    let document = parse(kubeconfig)?;
    let authorities = document
        .clusters
        .into_iter()
        .filter_map(|it| it.cluster.certificate_authority_data);
    let users = document
        .users
        .into_iter()
        .flatten()
        .filter_map(|it| it.user?.client_certificate_data);
    Ok(authorities
        .chain(users)
        .filter(|it| !it.is_empty())
        .collect())
}

fn parse(kubeconfig: &[u8]) -> Result<Document, KubeconfigServerError> {
    let text = decode_text(kubeconfig).map_err(|_| KubeconfigServerError::Unreadable)?;
    yaml::from_str(&text).map_err(|_| KubeconfigServerError::Unreadable)
}

fn server_text(kubeconfig: &[u8]) -> Result<String, KubeconfigServerError> {
    let document = parse(kubeconfig)?;
    let contexts = document.contexts.into_iter().flatten();
    let wanted = contexts
        .filter(|named| named.name == document.current_context)
        .map(|named| named.context.cluster)
        .next()
        .or_else(|| document.current_context.is_empty().then(String::new))
        .ok_or(KubeconfigServerError::NoCluster)?;
    let mut clusters = document.clusters.into_iter();
    let named = clusters.find(|named| named.name == wanted);
    Ok(named
        .ok_or(KubeconfigServerError::NoCluster)?
        .cluster
        .server)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn kubeconfig(server: &str) -> String {
        format!(
            "apiVersion: v1\nclusters:\n- cluster:\n    certificate-authority-data: eA==\n    \
             server: {server}\n  name: kubernetes\ncontexts:\n- context:\n    cluster: kubernetes\n    \
             user: admin\n  name: admin@kubernetes\ncurrent-context: admin@kubernetes\nkind: Config\n\
             users:\n- name: admin\n  user:\n    client-key-data: c2VjcmV0\n"
        )
    }

    #[test]
    fn the_current_context_leads_to_the_server() {
        for (server, endpoint) in [
            ("https://10.0.0.100:6443", "10.0.0.100:6443"),
            ("https://[fd00::1]:8443/", "[fd00::1]:8443"),
            ("https://[fd00::1]", "[fd00::1]:443"),
            ("https://api.example.com", "api.example.com:443"),
        ] {
            let found = server_of(kubeconfig(server).as_bytes()).unwrap();
            assert_eq!(found.to_string(), endpoint);
        }
    }

    #[test]
    fn only_the_current_server_is_replaced() {
        let other = "clusters:\n- {name: b, cluster: {server: 'https://m1:6443'}} # https://m1\n";
        let with = |server| kubeconfig(server).replace("clusters:\n", other);
        for old in ["https://m1:6443", "https://m1", "https://m1:6443/"] {
            let edited = with_server(&with(old), &"[fd00::1]:8443".parse().unwrap());
            assert_eq!(edited, Ok(with("https://[fd00::1]:8443")));
        }
    }

    #[test]
    fn the_server_of_cluster_info_has_no_context() {
        let text = "apiVersion: v1\nclusters:\n- cluster:\n    server: https://10.0.0.11:6443\n  \
                    name: \"\"\ncontexts: null\ncurrent-context: \"\"\nkind: Config\nusers: null\n";
        let found = server_of(text.as_bytes()).unwrap();
        assert_eq!(found.to_string(), "10.0.0.11:6443");
    }

    #[test]
    fn a_missing_server_is_an_error_that_does_not_quote_the_file() {
        let good = kubeconfig("https://a:1");
        for (text, error) in [
            (
                good.replace("current-context: admin", "current-context: x"),
                KubeconfigServerError::NoCluster,
            ),
            (
                good.replace("  name: kubernetes", "  name: other"),
                KubeconfigServerError::NoCluster,
            ),
            (
                good.replace("https:", "http:"),
                KubeconfigServerError::Server,
            ),
            ("c2VjcmV0: [".to_owned(), KubeconfigServerError::Unreadable),
        ] {
            assert_eq!(server_of(text.as_bytes()).unwrap_err(), error, "{text}");
        }
    }

    proptest! {
        #[test]
        fn no_input_panics(text in "\\PC*", at in 0..300_usize, server in "\\PC{0,20}") {
            let _ = server_of(text.as_bytes());
            let good = kubeconfig(&server);
            let at = at.min(good.len());
            let _ = server_of(&good.as_bytes()[..at]);
            let new = "api:1".parse().unwrap();
            if let Ok(edited) = with_server(&good, &new) {
                prop_assert_eq!(server_of(edited.as_bytes()), Ok(new));
            }
        }
    }
}
