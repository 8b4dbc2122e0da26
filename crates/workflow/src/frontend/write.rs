//! Renders the files of a node's front end, of any kind, for printing or as a plan that writes
//! them.

use std::path::{Path, PathBuf};

use etcdha_host::files::{self as fs, FileError};
use etcdha_host::{HostPath, stat};
use etcdha_inventory::MANIFEST_DIR;
use etcdha_manifest::frontend::hosts::{BlockKind, HostName, HostsError};
use etcdha_manifest::frontend_job::{self, FrontendJobError};
use etcdha_model::request::Query;
use etcdha_model::{MemberSpec, RefusalId, advice};
use etcdha_planner::frontend_files::{
    CONFIG_DIR, FrontendKind, HOSTS, NodeFile, NodeRequest, ProxyKind, ProxyRequest, files, hosts,
    name_conflict, names, port_differs, proxy_files, resolves_to_self,
};
use etcdha_steps::{Action, FileExpectation, Plan, Step, Target, WriteFile};

use crate::hosts::identity;
use crate::{Cluster, Refusal};

/// What is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriteKind {
    /// The kernel front end and its controller.
    Kernel(FrontendKind),
    /// The block of `/etc/hosts`.
    Hosts,
    /// haproxy, keepalived or nginx.
    Proxy(ProxyKind),
}

/// The operator's options.
#[derive(Clone, Debug)]
pub struct WriteRequest<'a> {
    /// The declared cluster.
    pub spec: &'a Cluster,
    /// The node.
    pub member: &'a MemberSpec,
    /// What is written.
    pub kind: WriteKind,
    /// The image of a static pod.
    pub image: Option<&'a str>,
    /// etcdha on the node.
    pub binary: &'a Path,
    /// The apiservers' CA, if the node's own is not to be used.
    pub ca: Option<&'a Path>,
    /// A directory for all files; `None` writes them to their paths on the node.
    pub directory: Option<&'a Path>,
}

/// Why the files can't be rendered.
#[derive(Debug, thiserror::Error)]
pub enum WriteError {
    /// A check refused the operation.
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
    /// A file that is not text.
    #[error("{} is not text", .0.display())]
    NotText(PathBuf),
}

/// Returns the node's files in write order, with their paths on the node.
pub fn rendered(request: &WriteRequest<'_>) -> Result<Vec<NodeFile>, WriteError> {
    let (spec, member) = (request.spec, request.member);
    match request.kind {
        WriteKind::Kernel(kind) => {
            if spec.node_frontend().services.is_empty() {
                return Err(WriteError::Refused(no_vip_refusal()));
            }
            let ca = read_ca(request)?;
            Ok(files(&NodeRequest {
                spec,
                member,
                kind,
                image: request
                    .image
                    .unwrap_or(etcdha_planner::frontend_files::IMAGE),
                binary: request.binary,
                ca: &ca,
                has_client: has(request, &Path::new(CONFIG_DIR).join("client.crt"))?,
                has_ip_vs: None,
                installed: None,
            })?)
        }
        WriteKind::Hosts => {
            let (found, names) = block(request)?;
            let refusal = match port_differs(spec) {
                Some(refusal) if !names.is_empty() => Some(refusal),
                _ => name_conflict(BlockKind::Frontend, &member.name, &found, &names)?,
            };
            match refusal {
                Some(refusal) => Err(WriteError::Refused(refusal)),
                None => Ok(vec![hosts(&found, &names)?]),
            }
        }
        WriteKind::Proxy(kind) => {
            let needs_ca = kind == ProxyKind::Haproxy && request.ca.is_some();
            let ca = needs_ca.then(|| read_ca(request)).transpose()?;
            let files = proxy_files(&ProxyRequest {
                spec,
                member,
                kind,
                image: request.image,
                binary: request.binary,
                ca: ca.as_deref(),
            });
            files.map_err(|error| {
                WriteError::Refused(Refusal::new(
                    error.refusal_id(),
                    error.to_string(),
                    error.fix(),
                ))
            })
        }
    }
}

/// Returns the node's hosts file, and the entries for its block. For an inaccessible node only the
/// block is known, and it may only be printed: in a file it would be mistaken for the whole.
fn block(request: &WriteRequest<'_>) -> Result<(Vec<u8>, Vec<HostName>), WriteError> {
    let (spec, member) = (request.spec, request.member);
    let apiserver = Path::new(MANIFEST_DIR).join("kube-apiserver.yaml");
    // The first master runs `kubeadm init` only while no other serves. After a reset it joins.
    let mut is_first = etcdha_planner::frontend_files::is_first_master(spec, member);
    for other in identity::reachable(spec, spec.control_planes().filter(|_| is_first)) {
        is_first &= !stat::is_file(other.path(&apiserver))?;
    }
    let names = |serves| {
        names(
            spec,
            member,
            resolves_to_self(spec, member, serves || is_first),
        )
    };
    match identity::ensure(spec, [member]) {
        Ok(()) => {
            let found = fs::read_optional(on_node(request, Path::new(HOSTS)))?;
            Ok((found.unwrap_or_default(), names(has(request, &apiserver)?)))
        }
        Err(refusal) => {
            let is_printed = request.directory.is_none() && !member.is_elsewhere();
            if is_printed && names(true) == names(false) {
                Ok((Vec::new(), names(false)))
            } else {
                Err(WriteError::Refused(refusal))
            }
        }
    }
}

/// True for a file that the node has, as far as that can be seen from here.
fn has(request: &WriteRequest<'_>, path: &Path) -> Result<bool, FileError> {
    let is_known = identity::ensure(request.spec, [request.member]).is_ok();
    Ok(is_known && stat::is_file(on_node(request, path))?)
}

/// Returns a warning if a proxy on the node would not work although its files are correct.
///
/// # Errors
/// The node's files can't be inspected.
pub fn obstacle(request: &WriteRequest<'_>) -> Result<Option<String>, FileError> {
    // If the files go to another directory, nothing is known about the node.
    if request.directory.is_some() {
        return Ok(None);
    }
    Ok(match request.kind {
        WriteKind::Proxy(ProxyKind::Haproxy) if request.ca.is_none() => {
            let ca = on_node(request, &etcdha_model::ProbeTrust::default().ca);
            (!stat::is_file(&ca)?).then(|| {
                format!(
                    "haproxy will not start: {ca} is missing; --ca FILE puts the apiservers' \
                     CA beside its configuration"
                )
            })
        }
        WriteKind::Proxy(ProxyKind::Keepalived) => {
            let host = request.spec.host(request.member);
            let program = host.path(request.binary);
            let open = fs::replaceable_by_others(&host, request.binary)?;
            open.map(|open| {
                format!(
                    "keepalived will not run its check, and will keep the address even if haproxy \
                     fails: {program} {open}; install -o root -g root -m 0755 etcdha {}",
                    request.binary.display()
                )
            })
        }
        _ => None,
    })
}

/// Plans what is still to be written.
///
/// # Errors
/// If a file can't be read; a refusal if an existing file was not written by etcdha.
pub fn plan(request: &WriteRequest<'_>, rendered: Vec<NodeFile>) -> Result<Plan, WriteError> {
    let mut steps = Vec::new();
    for file in rendered {
        let path = destination(request, &file.path)?;
        let found = fs::read_optional(&path)?;
        if found.as_deref() == Some(file.contents.as_bytes()) {
            continue;
        }
        let expect = match &found {
            None => FileExpectation::Absent,
            Some(bytes) if is_replaceable(&file.path, bytes) => FileExpectation::of(bytes),
            Some(_) => return Err(WriteError::Refused(foreign(&path))),
        };
        steps.push(Step::new(
            Target::Operator,
            Action::WriteFile(WriteFile {
                what: file.what,
                path: path.shown(),
                mode: file.mode,
                contents: file.contents,
                expect,
                starts: None,
            }),
        ));
    }
    Ok(Plan {
        command: "render frontend".to_owned(),
        headline: format!("write the front end's files of {}", request.member.name),
        steps,
        checked: Vec::new(),
        notes: Vec::new(),
        ..Plan::default()
    })
}

/// Returns a file's destination, with an absolute path.
fn destination(request: &WriteRequest<'_>, path: &Path) -> Result<HostPath, FileError> {
    let target = match (request.directory, path.file_name()) {
        (Some(directory), Some(name)) => directory.join(name).into(),
        _ => on_node(request, path),
    };
    if target.remote().is_some() {
        return Ok(target);
    }
    let absolute = std::path::absolute(target.local()?);
    Ok(absolute
        .map_err(|source| target.error("find", source))?
        .into())
}

fn on_node(request: &WriteRequest<'_>, path: &Path) -> HostPath {
    request.spec.host(request.member).path(path)
}

/// True for files that we wrote or that are in our own directory, and for the hosts file, in which
/// only our block changes.
fn is_replaceable(path: &Path, found: &[u8]) -> bool {
    let text = String::from_utf8_lossy(found);
    etcdha_manifest::frontend::is_ours(&text)
        || frontend_job::is_ours(found)
        || path.starts_with(CONFIG_DIR)
        || path == Path::new(HOSTS)
}

fn read_ca(request: &WriteRequest<'_>) -> Result<String, WriteError> {
    let path = match request.ca {
        Some(path) => path.into(),
        None => default_ca(request)?,
    };
    let bytes = fs::read(&path)?;
    String::from_utf8(bytes).map_err(|_| WriteError::NotText(path.shown()))
}

/// Returns the node's own CA file, or another node's, since they share one CA. A file on a machine
/// that is not one of the nodes may belong to another cluster.
fn default_ca(request: &WriteRequest<'_>) -> Result<HostPath, WriteError> {
    let default_path = etcdha_model::ProbeTrust::default().ca;
    let (spec, own) = (request.spec, request.member);
    if identity::ensure(spec, [own]).is_ok() {
        return Ok(on_node(request, &default_path));
    }
    for other in identity::reachable(spec, &spec.members) {
        let path = other.path(&default_path);
        if stat::is_file(&path)? {
            return Ok(path);
        }
    }
    let what = format!(
        "{} is not here, nor is another node that has {}",
        own.name,
        default_path.display()
    );
    let fix = "name the certificate of the cluster's CA: --ca FILE; its key is not needed";
    Err(WriteError::Refused(Refusal::new(
        RefusalId::NoApiserverCa,
        what,
        fix,
    )))
}

fn no_vip_refusal() -> Refusal {
    Refusal::new(
        RefusalId::NoVip,
        "the cluster file has no frontend.vip, or no member with the role control-plane",
        format!(
            "set frontend.vip, for instance to {}",
            etcdha_model::DEFAULT_VIP
        ),
    )
}

fn foreign(path: &HostPath) -> Refusal {
    Refusal::new(
        RefusalId::FileExists,
        format!("{path} already exists, and was not written by etcdha"),
        advice!(
            "check it with {} and move it away, or name another directory: --out DIR",
            Query::Lint
        ),
    )
}
