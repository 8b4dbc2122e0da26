//! The names of the files that kubeadm writes.

use std::path::Path;

/// The certificates that kubeadm issues for each master, each with the name of its CA.
pub const KUBEADM_LEAVES: [(&str, &str); 3] = [
    ("apiserver", "ca"),
    ("apiserver-kubelet-client", "ca"),
    ("front-proxy-client", "front-proxy-ca"),
];

pub const KUBECONFIGS: [&str; 5] = [
    "admin",
    "super-admin",
    "kubelet",
    "controller-manager",
    "scheduler",
];

/// Returns true if a file's name shows that it must not be empty. A full disk or a power cut leaves
/// such files empty. Others, such as a list of tokens, may be empty on purpose.
pub fn needs_content(path: &Path) -> bool {
    let is_named = |name: &&str| path.file_stem() == Some(name.as_ref());
    match path.extension().and_then(|ending| ending.to_str()) {
        Some("crl" | "crt" | "key" | "pem" | "pub") => true,
        Some("conf") => KUBECONFIGS.iter().any(is_named),
        _ => false,
    }
}
