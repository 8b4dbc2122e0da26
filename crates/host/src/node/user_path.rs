//! Maps paths that a user types to their host. `/mnt/m2/etc/kubernetes/pki` is a directory of the
//! host whose root is `/mnt/m2`, so its links are resolved against that root, not this machine's.

use std::path::{Component, Path, PathBuf};

use crate::Host;

/// Path components that every node has, and that reveal where its root is.
const ROOT_MARKER: [&str; 2] = ["etc", "kubernetes"];

/// A path on a host, with that host's local root directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TypedPath {
    /// The host's root directory; `/` for this machine.
    pub root: PathBuf,
    /// The path on the host.
    pub path: PathBuf,
}

impl TypedPath {
    /// Splits a typed path into a host's root and the path on that host, if the root can be
    /// inferred. `root` is a host's root that is already known.
    pub fn of(typed: &Path, root: Option<&Path>) -> Option<Self> {
        let typed = std::path::absolute(typed).ok()?;
        let root = root.and_then(|root| std::path::absolute(root).ok());
        let known = root.filter(|root| typed.starts_with(root));
        let root = known.or_else(|| root_above(&typed))?;
        let path = Path::new("/").join(typed.strip_prefix(&root).ok()?);
        Some(Self { root, path })
    }

    /// Returns the local path, with links followed as the host would.
    pub(crate) fn local(&self) -> PathBuf {
        Host::at(&self.root).path(&self.path).path().to_owned()
    }
}

/// Resolves a typed path within its host. Returns it unchanged if the kernel resolves it the same
/// way, or if no host can be inferred. `root` is as for [`TypedPath::of`].
pub fn resolve_user_path(typed: &Path, root: Option<&Path>) -> PathBuf {
    let Some(place) = TypedPath::of(typed, root) else {
        return typed.to_owned();
    };
    let local = place.local();
    match (typed.canonicalize(), local.canonicalize()) {
        (Ok(here), Ok(there)) if here == there => typed.to_owned(),
        _ => local,
    }
}

/// Returns a resolver for paths found below `directory`, which follows links from the root of that
/// directory's host.
pub fn link_resolver(directory: &Path, root: Option<&Path>) -> impl Fn(&Path) -> PathBuf + use<> {
    let root = TypedPath::of(directory, root).map(|place| place.root);
    move |path| match &root {
        Some(root) => {
            TypedPath::of(path, Some(root)).map_or_else(|| path.to_owned(), |it| it.local())
        }
        None => path.to_owned(),
    }
}

fn root_above(path: &Path) -> Option<PathBuf> {
    let parts: Vec<_> = path.components().collect();
    let marker = ROOT_MARKER.map(|name| Component::Normal(name.as_ref()));
    let place = parts.windows(2).rposition(|pair| *pair == marker)?;
    Some(parts[..place].iter().collect())
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::symlink;

    use super::*;
    use crate::files;

    #[test]
    fn the_host_is_inferred_from_the_path() {
        let of = |path: &str, root: Option<&str>| {
            let place = TypedPath::of(Path::new(path), root.map(Path::new))?;
            Some(format!("{} {}", place.root.display(), place.path.display()))
        };
        let told = |text: &str| Some(text.to_owned());
        assert_eq!(
            of("/mnt/m2/etc/kubernetes/pki/ca.crt", None),
            told("/mnt/m2 /etc/kubernetes/pki/ca.crt")
        );
        assert_eq!(
            of("/etc/kubernetes/manifests", None),
            told("/ /etc/kubernetes/manifests")
        );
        assert_eq!(of("/mnt/m2/srv/x", Some("/mnt/m2")), told("/mnt/m2 /srv/x"));
        assert_eq!(of("/mnt/m2/srv/x", Some("/mnt/m3")), None);
        assert_eq!(of("/srv/pki", None), None);
    }

    #[test]
    fn links_are_resolved_against_the_hosts_root() {
        let dir = tempfile::tempdir().unwrap();
        // The link's target exists on this machine, too.
        let here = dir.path().join("disk");
        let host = dir.path().join("m2");
        let there = host.join(here.strip_prefix("/").unwrap());
        for directory in [&here, &there, &host.join("etc/kubernetes")] {
            fs::create_dir_all(directory).unwrap();
        }
        let typed = host.join("etc/kubernetes/pki");
        symlink(&here, &typed).unwrap();
        assert_eq!(typed.canonicalize().unwrap(), here.canonicalize().unwrap());
        let follow = |path: &Path| resolve_user_path(path, None);
        assert_eq!(follow(&typed), there);
        assert_eq!(follow(&typed.join("ca.crt")), there.join("ca.crt"));
        assert_eq!(follow(Path::new("ca.crt")), Path::new("ca.crt"));
        files::write_atomic(there.join("ca.crt"), b"", 0o600).unwrap();
        let plain = host.join("etc/kubernetes");
        assert_eq!(follow(&plain), plain);
    }
}
