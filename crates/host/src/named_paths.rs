//! Finds the paths that a Kubernetes configuration file names.
//!
//! Such a file may also hold keys, as a kubeconfig and an encryption configuration do. So it is
//! parsed on its host, and only the paths cross the connection.

use std::collections::BTreeSet;
use std::path::PathBuf;

use etcdha_model::yaml::{self, Scalar};
use zeroize::Zeroizing;

use crate::files::{self, FileError};
use crate::path::HostPath;
use crate::remote::Request;

/// How the names of fields with a path end, in lower case and without hyphens.
const PATH_FIELDS: [&str; 8] = [
    "cabundle",
    "certificateauthority",
    "clientcert",
    "clientcertificate",
    "clientkey",
    "file",
    "kubeconfig",
    "path",
];

/// The longest name that Linux allows for a file, in bytes.
const MAX_NAME: usize = 255;

/// Returns the paths in a file, as they are written there. A file that is missing, or is neither
/// YAML nor JSON, names none.
///
/// # Errors
/// The file can't be read.
pub fn in_file(path: impl Into<HostPath>) -> Result<BTreeSet<PathBuf>, FileError> {
    path.into().dispatch(Request::NamedPaths, |path| {
        let bytes = Zeroizing::new(files::read_optional(path)?.unwrap_or_default());
        Ok(in_text(
            &etcdha_model::decode_text(&bytes).unwrap_or_default(),
        ))
    })
}

/// Returns the values of the fields whose names say that they are paths.
pub fn in_text(text: &str) -> BTreeSet<PathBuf> {
    let mut paths = BTreeSet::new();
    let Ok(tree) = yaml::parse(text) else {
        return paths;
    };
    let mut unvisited = vec![tree.root()];
    while let Some(node) = unvisited.pop() {
        // The collection to which an alias refers is visited where it is written.
        if tree.is_alias(node) {
            continue;
        }
        unvisited.extend(tree.items(node));
        for &(key, value) in tree.entries(node) {
            match tree.scalar(value) {
                Some(Scalar::Text(text)) if is_path(tree.key(key), &text) => {
                    paths.insert(text.into());
                }
                _ => unvisited.push(value),
            }
        }
    }
    paths
}

/// Some kinds of file have a certificate itself in a field of such a name.
fn is_path(field: &str, value: &str) -> bool {
    let field = field.to_ascii_lowercase().replace('-', "");
    PATH_FIELDS.iter().any(|ending| field.ends_with(ending))
        && !value.is_empty()
        && !value.contains(['\n', '\0'])
        && value.split('/').all(|name| name.len() <= MAX_NAME)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn only_the_paths_of_a_file_are_returned() {
        let text = format!(
            "plugins:\n- {{name: EventRateLimit, path: ./limits.yaml}}\n\
             - configuration: &hook {{kubeConfigFile: /hook.conf, client-key: hook.key}}\n\
             - {{again: *hook, client-key-data: c2VjcmV0, token: secret, path: ''}}\n\
             - certificateAuthority: \"-----BEGIN CERTIFICATE-----\\nTUlJ\"\n\
             - caBundle: {}\n",
            "TUlJ".repeat(100)
        );
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("admission.yaml");
        assert_eq!(in_file(&path).unwrap(), BTreeSet::new());
        files::write_atomic(&path, text.as_bytes(), 0o600).unwrap();
        let expected = ["./limits.yaml", "/hook.conf", "hook.key"];
        assert_eq!(in_file(&path).unwrap(), expected.map(PathBuf::from).into());
    }

    proptest! {
        #[test]
        fn paths_are_found_at_any_depth_and_other_values_never(
            wrappers in prop::collection::vec(0..4_usize, 0..8),
        ) {
            let mut text = "{path: /a, token: secret}".to_owned();
            for wrapper in wrappers {
                text = match wrapper {
                    0 => format!("[secret, {text}]"),
                    1 => format!("{{token: secret, inner: {text}}}"),
                    2 => format!("{{file: [secret], path: {text}}}"),
                    _ => format!("{{client-key-data: secret, kubeconfig: [{text}]}}"),
                };
            }
            prop_assert_eq!(in_text(&text), BTreeSet::from([PathBuf::from("/a")]));
        }
    }
}
