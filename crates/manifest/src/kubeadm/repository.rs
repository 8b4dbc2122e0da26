//! Points a host's package manager at the repository of another minor release of Kubernetes.

use etcdha_model::KubernetesVersion;

/// What precedes the minor release in the URLs of pkgs.k8s.io, and of its mirrors. Those of CRI-O,
/// which has the same releases, lack the word `core`.
const PREFIXES: [&str; 2] = ["core:/stable:/v1.", "core/stable/v1."];

/// Returns the minor releases whose repositories a file of apt or dnf names.
pub fn minor_releases(text: &str) -> Vec<u64> {
    let lines = text.lines().filter(|it| !it.trim_start().starts_with('#'));
    let rests = lines.flat_map(|line| PREFIXES.map(|prefix| line.split_once(prefix)));
    let numbers = rests.flatten().filter_map(|(_, rest)| rest.split_once('/'));
    numbers
        .filter_map(|(minor, _)| minor.parse().ok())
        .collect()
}

/// Returns the file with the repository of `release` in the place of the one of `1.minor`.
pub fn with_release(text: &str, minor: u64, release: &KubernetesVersion) -> String {
    PREFIXES.iter().fold(text.to_owned(), |text, prefix| {
        let [old, new] = [minor, release.minor()].map(|minor| format!("{prefix}{minor}/"));
        text.replace(&old, &new)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_repository_of_kubernetes_moves() {
        let text = "deb [signed-by=/k.gpg] https://pkgs.k8s.io/core:/stable:/v1.33/deb/ /\r\n\
                    deb https://pkgs.k8s.io/addons:/cri-o:/stable:/v1.33/deb/ /\n\
                    # deb https://pkgs.k8s.io/core:/stable:/v1.34/deb/ /\n\
                    baseurl=https://mirror.example/kubernetes-new/core/stable/v1.33/rpm/\n";
        assert_eq!(minor_releases(text), [33, 33]);
        let moved = with_release(text, 33, &"1.34.3".parse().unwrap());
        assert_eq!(minor_releases(&moved), [34, 34]);
        assert!(moved.contains("cri-o:/stable:/v1.33/") && moved.len() == text.len());
    }
}
