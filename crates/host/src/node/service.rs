//! Finds a service's unit, drop-ins and environment files on a host, as systemd does
//! (systemd.unit(5)). Only files are read, so this also works on a host that is only mounted.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use etcdha_model::FileText;
use etcdha_model::systemd::{Service, ServiceFile, Specifiers};

use super::Node;
use crate::files::{self, FileError};
use crate::stat;

/// Where systemd looks for units, highest precedence first.
pub(super) const UNIT_DIRS: [&str; 5] = [
    "/etc/systemd/system",
    "/run/systemd/system",
    "/usr/local/lib/systemd/system",
    "/usr/lib/systemd/system",
    "/lib/systemd/system",
];

/// A service that a host has.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FoundService {
    /// Its unit file.
    pub path: PathBuf,
    /// What it runs.
    pub service: Service,
    /// The required environment files that do not exist.
    pub missing_files: Vec<String>,
}

/// A host's files as they would be after some have been written.
#[derive(Clone, Copy)]
pub struct PlannedFiles<'a> {
    pub node: &'a Node,
    /// The files that are going to be written.
    pub planned: &'a [ServiceFile],
}

impl<'a> From<&'a Node> for PlannedFiles<'a> {
    fn from(node: &'a Node) -> Self {
        Self { node, planned: &[] }
    }
}

impl PlannedFiles<'_> {
    /// Returns the planned file at this path, or else the host's.
    ///
    /// # Errors
    /// The host's file can't be read.
    pub fn read(self, path: &Path) -> Result<Option<ServiceFile>, FileError> {
        match self.planned.iter().find(|file| file.path == path) {
            Some(file) => Ok(Some(file.clone())),
            None => service_file(self.node, path),
        }
    }

    fn list(self, directory: &Path) -> Result<BTreeSet<String>, FileError> {
        let paths = self.planned.iter().map(|file| &file.path);
        let planned = paths
            .filter(|path| path.parent() == Some(directory))
            .filter_map(|path| Some(path.file_name()?.display().to_string()));
        Ok(planned
            .chain(files::list(self.node.path(directory))?)
            .collect())
    }
}

/// Reads the service with the file name of `declared`, which is also looked for there. Returns
/// `None` if the host does not have it, or it is masked.
///
/// # Errors
/// A file can't be read.
pub fn find_service<'a>(
    host: impl Into<PlannedFiles<'a>>,
    declared: &Path,
) -> Result<Option<FoundService>, FileError> {
    let host: PlannedFiles<'_> = host.into();
    let name = declared.file_name().unwrap_or_default().to_string_lossy();
    let mut directories = UNIT_DIRS.map(Path::new).to_vec();
    if let Some(own) = declared.parent().filter(|it| it.is_absolute()) {
        directories.retain(|it| *it != own);
        directories.insert(0, own);
    }
    let unit_files = unit_files(host, &name, &directories)?;
    let Some(path) = unit_files.first().map(|file| file.path.clone()) else {
        return Ok(None);
    };
    let specifiers = specifiers(host.node, &name, &unit_files)?;
    let (mut service, mut missing_files) = (Service::of_files(unit_files, &specifiers), Vec::new());
    for pattern in service.file_patterns.clone() {
        let before = service.files.len();
        for path in matching(host, Path::new(pattern.trim_start_matches('-')))? {
            service.files.extend(host.read(&path)?);
        }
        if service.files.len() == before && !pattern.starts_with('-') {
            missing_files.push(pattern);
        }
    }
    Ok(Some(FoundService {
        path,
        service,
        missing_files,
    }))
}

/// Returns the service that these files would make up on a host. The first of them is its unit.
pub fn service_among(files: &[ServiceFile], specifiers: &Specifiers) -> Service {
    let name = |path: &Path| path.file_name().unwrap_or_default().display().to_string();
    let is_drop_in = |file: &&ServiceFile| {
        let directory = file.path.parent().map(name).unwrap_or_default();
        directory.ends_with("service.d") && file.path.extension() == Some("conf".as_ref())
    };
    let mut drop_ins = Vec::from_iter(files.iter().skip(1).filter(is_drop_in));
    drop_ins.sort_by_key(|file| name(&file.path));
    let unit_files = files.first().into_iter().chain(drop_ins).cloned().collect();
    let mut service = Service::of_files(unit_files, specifiers);
    for pattern in &service.file_patterns {
        let pattern = Path::new(pattern.trim_start_matches('-'));
        let mut named = Vec::from_iter(files.iter().filter(|file| {
            file.path.parent() == pattern.parent() && is_match(&name(pattern), &name(&file.path))
        }));
        named.sort_by_key(|file| name(&file.path));
        service.files.extend(named.into_iter().cloned());
    }
    service
}

/// Reads what the specifiers in a unit's files stand for on this host.
///
/// # Errors
/// A file can't be read.
pub fn specifiers(node: &Node, unit: &str, files: &[ServiceFile]) -> Result<Specifiers, FileError> {
    let uses = |specifier: &str| files.iter().any(|file| file.text.contains(specifier));
    let first_line = |path: &str, is_used: bool| {
        let text = if is_used {
            read(node, Path::new(path))?
        } else {
            None
        };
        let mut lines = text.iter().flat_map(|it| it.lines()).map(str::trim);
        let line = lines.find(|it| !it.is_empty() && !it.starts_with('#'));
        Ok::<_, FileError>(line.map(str::to_owned))
    };
    let host_name = if node.host.can_run() {
        "/proc/sys/kernel/hostname"
    } else {
        "/etc/hostname"
    };
    Ok(Specifiers {
        unit: unit.to_owned(),
        host_name: first_line(host_name, uses("%H") || uses("%l"))?,
        machine_id: first_line("/etc/machine-id", uses("%m"))?,
    })
}

/// The names of the services that have `word` in their name, other than templates and aliases.
///
/// # Errors
/// A directory can't be listed.
pub fn services_named(node: &Node, word: &str) -> Result<BTreeSet<String>, FileError> {
    let mut found = BTreeSet::new();
    // Only this directory shows the instances of a template.
    let enabled = "/etc/systemd/system/multi-user.target.wants";
    for directory in UNIT_DIRS.iter().chain([&enabled]).map(Path::new) {
        for name in files::list(node.path(directory))? {
            if name.contains(word)
                && name.ends_with(".service")
                && !name.ends_with("@.service")
                && (name.contains('@') || node.follow(&directory.join(&name))?.ends_with(&name))
            {
                found.insert(name);
            }
        }
    }
    Ok(found)
}

/// Reads a file of a service, if it exists.
///
/// # Errors
/// It can't be read.
pub fn service_file(node: &Node, path: &Path) -> Result<Option<ServiceFile>, FileError> {
    let Some(text) = read(node, path)? else {
        return Ok(None);
    };
    let (path, mode) = (path.to_owned(), node.mode(path)?.unwrap_or(0o600));
    Ok(Some(ServiceFile { path, mode, text }))
}

/// Returns a unit's file and its drop-ins; nothing if there is no such unit or it is masked.
pub(super) fn unit_files(
    host: PlannedFiles<'_>,
    name: &str,
    directories: &[&Path],
) -> Result<Vec<ServiceFile>, FileError> {
    let (stem, kind) = name.rsplit_once('.').unwrap_or((name, ""));
    let template = stem.split_once('@').map(|it| format!("{}@.{kind}", it.0));
    let mut names: Vec<_> = std::iter::once(name.to_owned()).chain(template).collect();
    let in_all = |name| directories.iter().map(move |it| it.join(name));
    let mut unit = None;
    for path in names.iter().flat_map(in_all) {
        unit = host.read(&path)?;
        if unit.is_some() {
            break;
        }
    }
    let Some(unit) = unit.filter(|file| !file.text.is_empty()) else {
        return Ok(Vec::new());
    };
    let prefixes = stem.rmatch_indices('-');
    names.extend(prefixes.map(|(at, _)| format!("{}.{kind}", &stem[..=at])));
    let of_unit = |directory| names.iter().map(move |name| (directory, name.as_str()));
    let of_kind = directories.iter().map(|directory| (directory, kind));
    let mut drop_ins = BTreeMap::new();
    for (directory, name) in directories.iter().flat_map(of_unit).chain(of_kind) {
        let directory = directory.join(format!("{name}.d"));
        for file in host.list(&directory)? {
            if file.ends_with(".conf") && !file.starts_with('.') {
                drop_ins.entry(file.clone()).or_insert(directory.join(file));
            }
        }
    }
    let mut found = vec![unit];
    for drop_in in drop_ins.values() {
        found.extend(host.read(drop_in)?);
    }
    Ok(found)
}

/// The paths that match a pattern with `*` or `?` in its file name.
fn matching(host: PlannedFiles<'_>, pattern: &Path) -> Result<Vec<PathBuf>, FileError> {
    let name = pattern.file_name().unwrap_or_default().to_string_lossy();
    let Some(directory) = pattern.parent().filter(|_| name.contains(['*', '?'])) else {
        return Ok(vec![pattern.to_owned()]);
    };
    let mut names = host.list(directory)?;
    names.retain(|it| it.starts_with('.') == name.starts_with('.') && is_match(&name, it));
    Ok(names.iter().map(|name| directory.join(name)).collect())
}

fn is_match(pattern: &str, name: &str) -> bool {
    let name: Vec<_> = name.chars().collect();
    // The lengths of the name's prefixes that match so far, ascending.
    let mut ends = vec![0];
    for wanted in pattern.chars() {
        let fits = |at: &usize| name.get(*at).is_some_and(|c| wanted == '?' || wanted == *c);
        ends = match (wanted, ends.first().copied()) {
            ('*', Some(first)) => (first..=name.len()).collect(),
            _ => ends.into_iter().filter(fits).map(|at| at + 1).collect(),
        };
    }
    ends.contains(&name.len())
}

/// Reads a text file. A link to `/dev/null`, which masks a file, reads as empty.
pub(super) fn read(node: &Node, path: &Path) -> Result<Option<FileText>, FileError> {
    // Most candidates do not exist, and this saves a round trip for each.
    if node.host.remote().is_some() && stat::link_at(node.path(path))?.is_none() {
        return Ok(None);
    }
    if node.follow(path)? == Path::new("/dev/null") {
        return Ok(Some(FileText::default()));
    }
    Ok(node.read(path)?.map(FileText::from))
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// A host with these files. A text that starts with `->` makes a link.
    pub(in crate::node) fn host_with(contents: &[(&str, &str)]) -> (tempfile::TempDir, Node) {
        let root = tempfile::tempdir().unwrap();
        for (path, text) in contents {
            let path = root.path().join(path.trim_start_matches('/'));
            files::ensure_dir(path.parent().unwrap(), 0o755).unwrap();
            match text.strip_prefix("->") {
                Some(target) => std::os::unix::fs::symlink(target, path).unwrap(),
                None => files::write_atomic(&path, text.as_bytes(), 0o644).unwrap(),
            }
        }
        let (name, host) = ("m1".parse().unwrap(), crate::Host::at(root.path()));
        (root, Node { name, host })
    }

    #[test]
    fn a_link_to_dev_null_masks_the_packaged_unit() {
        let (_root, node) = host_with(&[
            ("/lib/systemd/system/etcd.service", "[Service]"),
            ("/etc/systemd/system/etcd.service", "->/dev/null"),
        ]);
        let found = find_service(&node, Path::new("etcd.service"));
        assert_eq!(found.unwrap(), None);
    }

    #[test]
    fn a_planned_unit_gets_the_drop_ins_that_the_host_still_has() {
        let (_root, node) = host_with(&[
            ("/etc/systemd/system/etcd.service", ""),
            (
                "/run/systemd/system/etcd.service.d/b.conf",
                "[Service]\nEnvironmentFile=/etc/left\n",
            ),
            ("/etc/left", "LEFT=1"),
        ]);
        let planned = [
            (
                "/etc/systemd/system/etcd.service",
                "[Service]\nExecStart=/bin/etcd\n",
            ),
            (
                "/etc/systemd/system/etcd.service.d/a.conf",
                "[Service]\nEnvironmentFile=/etc/e/*.env\n",
            ),
            ("/etc/e/1.env", "PLANNED=1"),
            ("/etc/e/1.old", "UNUSED=1"),
        ]
        .map(|(path, text)| ServiceFile {
            path: path.into(),
            mode: 0o644,
            text: text.into(),
        });
        let host = PlannedFiles {
            node: &node,
            planned: &planned,
        };
        let found = find_service(host, Path::new("etcd.service"))
            .unwrap()
            .unwrap()
            .service;
        let variables = |service: &Service| Vec::from_iter(service.environment().into_keys());
        assert_eq!(variables(&found), ["LEFT", "PLANNED"]);
        assert_eq!(
            variables(&service_among(&planned, &found.specifiers)),
            ["PLANNED"]
        );
    }

    #[test]
    fn a_template_is_read_with_its_drop_ins_and_files() {
        let sets = |name: &str| format!("[Service]\nEnvironment={name}=%l\n");
        let (_root, node) = host_with(&[
            (
                "/lib/systemd/system/my-etcd@.service",
                "[Service]\nExecStart=/bin/etcd %i\nEnvironmentFile=/etc/e/*.env\n\
                 EnvironmentFile=/none\nEnvironmentFile=-/optional\n",
            ),
            ("/etc/hostname", "# ours\nm1.lab\n"),
            ("/etc/systemd/system/my-.service.d/a.conf", &sets("PREFIX")),
            ("/lib/systemd/system/service.d/b.conf", &sets("KIND")),
            ("/lib/systemd/system/service.d/c.conf", &sets("MASKED")),
            (
                "/etc/systemd/system/my-etcd@.service.d/c.conf",
                "->/dev/null",
            ),
            ("/etc/e/1.env", "FILE=1"),
            ("/etc/e/2.env", "FILE=m1"),
            ("/etc/e/3.env.old", "FILE=3"),
        ]);
        let found = find_service(&node, Path::new("my-etcd@a.service"));
        let found = found.unwrap().unwrap();
        assert_eq!(found.service.command(), ["/bin/etcd", "a"]);
        let expected = ["FILE", "KIND", "PREFIX"].map(|it| (it.to_owned(), "m1".to_owned()));
        assert_eq!(found.service.environment(), expected.into());
        assert_eq!(found.missing_files, ["/none"]);
    }
}
