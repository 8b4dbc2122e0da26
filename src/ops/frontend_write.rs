//! The files of a node's front end, of any kind, as texts to print and as a plan to write them.

use std::path::{Path, PathBuf};

use crate::frontend::hosts::{HostName, HostsError, Part};
use crate::manifest::frontend_job::{self, FrontendJobError};
use crate::model::{ClusterSpec, MemberSpec};
use crate::node::below;
use crate::ops::Refusal;
use crate::ops::frontend_files::{
    CONFIG_DIR, FrontendKind, HOSTS, NodeFile, NodeRequest, ProxyKind, ProxyRequest, files, hosts,
    is_own, names, port_differs, proxy_files, taken,
};
use crate::ops::host_identity;
use crate::ops::node_files::{MANIFEST_DIR, OPERATOR};
use crate::plan::{Action, FileExpectation, Plan, Step, WriteFile};
use crate::sys::files::{self as fs, FileError};
use crate::sys::look;

/// What is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriteKind {
    /// The kernel's front end and what looks after it.
    Kernel(FrontendKind),
    /// The block of `/etc/hosts`.
    Hosts,
    /// haproxy, keepalived or nginx.
    Proxy(ProxyKind),
}

/// What the operator wants.
#[derive(Clone, Debug)]
pub struct WriteRequest<'a> {
    /// The declared cluster.
    pub spec: &'a ClusterSpec,
    /// The node.
    pub member: &'a MemberSpec,
    /// What is written.
    pub kind: WriteKind,
    /// The image of a static pod.
    pub image: Option<&'a str>,
    /// etcdha on the node.
    pub binary: &'a Path,
    /// The apiservers' CA, where it is not the node's own.
    pub ca: Option<&'a Path>,
    /// A directory for all files; none for their places on the node.
    pub directory: Option<&'a Path>,
}

/// Why there are no files.
#[derive(Debug, thiserror::Error)]
pub enum WriteError {
    /// We looked and chose not to.
    #[error(transparent)]
    Refused(Refusal),
    /// A path or an image that can't be rendered.
    #[error(transparent)]
    Job(#[from] FrontendJobError),
    /// A hosts file that can't be edited.
    #[error(transparent)]
    Hosts(#[from] HostsError),
    /// A file that can't be read.
    #[error(transparent)]
    File(#[from] FileError),
    /// A file that is no text.
    #[error("{} is not text", .0.display())]
    NoText(PathBuf),
}

/// The files of the node in the order of writing, with their places there.
///
/// # Errors
/// [`WriteError`].
pub fn rendered(request: &WriteRequest<'_>) -> Result<Vec<NodeFile>, WriteError> {
    let (spec, member) = (request.spec, request.member);
    match request.kind {
        WriteKind::Kernel(kind) => {
            if spec.node_frontend().services.is_empty() {
                return Err(WriteError::Refused(nothing_virtual()));
            }
            let ca = read_ca(request)?;
            Ok(files(&NodeRequest {
                spec,
                member,
                kind,
                image: request.image.unwrap_or(crate::ops::frontend_files::IMAGE),
                binary: request.binary,
                ca: &ca,
                has_client: has(request, &Path::new(CONFIG_DIR).join("client.crt")),
                has_ip_vs: None,
            })?)
        }
        WriteKind::Hosts => {
            let (found, names) = block(request)?;
            let refusal = match port_differs(spec) {
                Some(refusal) if !names.is_empty() => Some(refusal),
                _ => taken(Part::Frontend, &member.name, &found, &names)?,
            };
            match refusal {
                Some(refusal) => Err(WriteError::Refused(refusal)),
                None => Ok(vec![hosts(&found, &names)?]),
            }
        }
        WriteKind::Proxy(kind) => {
            let is_wanted = kind == ProxyKind::Haproxy && request.ca.is_some();
            let ca = is_wanted.then(|| read_ca(request)).transpose()?;
            let files = proxy_files(&ProxyRequest {
                spec,
                member,
                kind,
                image: request.image,
                binary: request.binary,
                ca: ca.as_deref(),
            });
            files.map_err(|error| {
                WriteError::Refused(Refusal::new(error.id(), error.to_string(), error.fix()))
            })
        }
    }
}

/// The hosts file of the node, and the names that its block is to have. Of a node that is not here the block alone
/// can be told, and only to be printed: in a file it would be taken for the whole.
fn block(request: &WriteRequest<'_>) -> Result<(Vec<u8>, Vec<HostName>), WriteError> {
    let (spec, member) = (request.spec, request.member);
    let names = |serves| names(spec, member, is_own(spec, member, serves));
    match host_identity::demand(spec, [member]) {
        Ok(()) => {
            let found = fs::read_optional(&on_node(member, Path::new(HOSTS)))?;
            let apiserver = Path::new(MANIFEST_DIR).join("kube-apiserver.yaml");
            Ok((found.unwrap_or_default(), names(has(request, &apiserver))))
        }
        Err(refusal) => {
            let is_printed = request.directory.is_none() && member.root.is_none();
            match is_printed && names(true) == names(false) {
                true => Ok((Vec::new(), names(false))),
                false => Err(WriteError::Refused(refusal)),
            }
        }
    }
}

/// True for a file that the node has, as far as that can be seen from here.
fn has(request: &WriteRequest<'_>, path: &Path) -> bool {
    host_identity::demand(request.spec, [request.member]).is_ok()
        && look::is_file(&on_node(request.member, path))
}

/// What would keep a proxy on the node from its work although its files are right.
pub fn obstacle(request: &WriteRequest<'_>) -> Option<String> {
    // Elsewhere than at their places nothing is known of the node.
    if request.directory.is_some() {
        return None;
    }
    match request.kind {
        WriteKind::Proxy(ProxyKind::Haproxy) if request.ca.is_none() => {
            let ca = on_node(request.member, &crate::model::ProbeTrust::default().ca);
            (!look::is_file(&ca)).then(|| {
                format!(
                    "haproxy will not start: {} is missing; --ca FILE puts the apiservers' CA beside its configuration",
                    ca.display()
                )
            })
        }
        WriteKind::Proxy(ProxyKind::Keepalived) => {
            let program = on_node(request.member, request.binary);
            let open = fs::open_to_others(&program, request.member.root())?;
            Some(format!(
                "keepalived will not run its check, and keep the address whatever becomes of haproxy: {} {open}; \
                 install -o root -g root -m 0755 etcdha {}",
                program.display(),
                request.binary.display()
            ))
        }
        _ => None,
    }
}

/// Plans what is still to be written.
///
/// # Errors
/// A file that can't be read; a refusal where somebody else's is there.
pub fn plan(request: &WriteRequest<'_>, rendered: Vec<NodeFile>) -> Result<Plan, WriteError> {
    let mut steps = Vec::new();
    for file in rendered {
        let path = place(request, &file.path)?;
        let found = fs::read_optional(&path)?;
        if found.as_deref() == Some(file.contents.as_bytes()) {
            continue;
        }
        let expect = match &found {
            None => FileExpectation::Absent,
            Some(bytes) if is_replaceable(&file.path, bytes) => FileExpectation::of(bytes),
            Some(_) => return Err(WriteError::Refused(foreign(&path))),
        };
        steps.push(Step {
            on: OPERATOR.to_owned(),
            action: Action::WriteFile(WriteFile {
                what: file.what,
                path,
                mode: file.mode,
                contents: file.contents,
                expect,
                starts: None,
            }),
            voters: None,
        });
    }
    Ok(Plan {
        command: "frontend write".to_owned(),
        hosts_at_once: false,
        headline: format!("write the front end's files of {}", request.member.name),
        steps,
        checked: Vec::new(),
        notes: Vec::new(),
    })
}

/// Where a file goes as seen from here.
fn place(request: &WriteRequest<'_>, path: &Path) -> Result<PathBuf, FileError> {
    let wanted = match (request.directory, path.file_name()) {
        (Some(directory), Some(name)) => directory.join(name),
        _ => on_node(request.member, path),
    };
    std::path::absolute(&wanted).map_err(|source| FileError {
        doing: "find",
        path: wanted,
        source,
    })
}

fn on_node(member: &MemberSpec, path: &Path) -> PathBuf {
    below(member.root(), path)
}

/// What we wrote, what lies in our own directory, and the hosts file, of which only our block changes.
fn is_replaceable(path: &Path, found: &[u8]) -> bool {
    let text = String::from_utf8_lossy(found);
    crate::frontend::is_ours(&text)
        || frontend_job::is_ours(found)
        || path.starts_with(CONFIG_DIR)
        || path == Path::new(HOSTS)
}

fn read_ca(request: &WriteRequest<'_>) -> Result<String, WriteError> {
    let path = match request.ca {
        Some(path) => path.to_owned(),
        None => usual_ca(request)?,
    };
    let bytes = fs::read(&path)?;
    String::from_utf8(bytes).map_err(|_| WriteError::NoText(path))
}

/// The node's own file, or that of a neighbour: they have one CA. What lies on a machine that is none of them may be
/// of another cluster.
fn usual_ca(request: &WriteRequest<'_>) -> Result<PathBuf, WriteError> {
    let usual = crate::model::ProbeTrust::default().ca;
    let (spec, own) = (request.spec, request.member);
    if host_identity::demand(spec, [own]).is_ok() {
        return Ok(on_node(own, &usual));
    }
    let others = host_identity::reachable(spec, &spec.members).into_iter();
    let mut theirs = others.map(|node| node.local(&usual));
    theirs.find(|path| look::is_file(path)).ok_or_else(|| {
        let what = format!(
            "{} is not here, nor is another node that has {}",
            own.name,
            usual.display()
        );
        let fix = "name the certificate of the cluster's CA: --ca FILE; its key is not needed";
        WriteError::Refused(Refusal::new("no-apiserver-ca", what, fix))
    })
}

fn nothing_virtual() -> Refusal {
    Refusal::new(
        "no-vip",
        "the cluster file has no frontend.vip, or no member with the role control-plane",
        format!(
            "set frontend.vip, for instance to {}",
            crate::model::DEFAULT_VIP
        ),
    )
}

fn foreign(path: &Path) -> Refusal {
    Refusal::new(
        "file-exists",
        format!(
            "{} already exists, and was not written by etcdha",
            path.display()
        ),
        "look at it with etcdha frontend lint and move it away, or name another directory: --dir DIR",
    )
}
