//! Builds the restore request from flags and the cluster file.

use std::path::{Path, PathBuf};

use etcdha_inventory::supervisor::MemberSupervisor;
use etcdha_model::request::{Backup, WorkflowRequest};
use etcdha_model::{ClusterSpec, MemberSpec, PeerUrl, SnapshotLocation, Topology};
use etcdha_planner::commands::restore::member::{MemberRestore, RequestedOwner};
use etcdha_steps::InitialPeer;
use etcdha_workflow::collect::restoring::supervisor_of;
use etcdha_workflow::hosts::files::operator_node;
use etcdha_workflow::hosts::identity;
use etcdha_workflow::snapshot::restore::RestoreRequest;

use super::RestoreArgs;
use crate::cli::change::backups;
use crate::cli::cluster_source;
use crate::cli::error::CliError;
use crate::cli::output::Output;
use crate::cli::session::Session;

/// etcd's default member name and peer URL.
const DEFAULT_NAME: &str = "default";
const DEFAULT_URL: &str = "http://localhost:2380";

/// etcd's flag for a separate WAL directory.
const WAL_DIR: &str = "wal-dir";

/// Returns the snapshot's absolute path or its `s3://` URL.
pub(super) fn absolute_location(place: &SnapshotLocation) -> Result<PathBuf, CliError> {
    match place {
        SnapshotLocation::Path(path) => absolute(path),
        object @ SnapshotLocation::Object(_) => Ok(object.to_string().into()),
    }
}

/// Warns if the host advertises other peer URLs than the restored data will list. The list is not
/// corrected: all members need the same one, and the other hosts can't be read here.
fn warn_of_other_urls(
    name: &str,
    members: &[InitialPeer],
    supervisor: &MemberSupervisor,
    output: &Output,
) {
    let own = members.iter().filter(|member| member.name == name);
    let written: Vec<_> = own.flat_map(|member| &member.peer_urls).collect();
    let stated = supervisor.peer_urls();
    let is_written = |url: &String| url.parse().is_ok_and(|url| written.contains(&&url));
    if !stated.is_empty() && !stated.iter().any(is_written) {
        output.warn(format!(
            "{name} advertises {}, which the restored data will not list: name every member's \
             peer URLs in --initial-cluster, or use {}",
            stated.join(","),
            WorkflowRequest::restore(Backup::by_default())
        ));
    }
}

impl RestoreArgs {
    /// Builds the request from these flags, with defaults from the cluster file, if any.
    ///
    /// # Errors
    /// Conflicting flags or unknown names. Exit 2.
    pub(super) fn request(
        &self,
        session: &Session,
        output: &Output,
    ) -> Result<RestoreRequest, CliError> {
        let spec = cluster_source::load_optional(session)?;
        let member = self.declared(spec.as_deref())?;
        // An explicit `--data-dir` is a local directory unless the member is on another host.
        if let (Some(spec), Some(member)) = (&spec, member)
            && (self.data_dir.is_none() || member.is_elsewhere())
        {
            identity::ensure(spec, [member])?;
        }
        let name = match (&self.name, member) {
            // Use the name as it appears in the initial cluster.
            (Some(name), _) if !self.initial_cluster.is_empty() => name.clone(),
            (_, Some(member)) => member.etcd_name().to_owned(),
            (Some(name), None) => name.clone(),
            (None, None) => DEFAULT_NAME.to_owned(),
        };
        let members = self.members(&name, spec.as_deref())?;
        let data_dir = match (&self.data_dir, spec.as_ref().zip(member)) {
            (Some(dir), _) => dir.clone(),
            (None, Some((spec, member))) => spec.data_dir(&member.name).to_owned(),
            (None, None) => PathBuf::from(format!("{name}.etcd")),
        };
        let on_own_host = spec
            .as_ref()
            .zip(member.filter(|_| self.data_dir.is_none()));
        let supervisor = on_own_host.and_then(|(spec, member)| {
            supervisor_of(spec, member, &backups(&self.common.state.dir()))
        });
        if let Some(supervisor) = &supervisor {
            warn_of_other_urls(&name, &members, supervisor, output);
        }
        // The cluster file is stale after every `kubeadm upgrade`.
        let on_host = supervisor.and_then(|supervisor| supervisor.release());
        let version = on_host.or_else(|| spec.as_ref().map(|spec| spec.etcd.version.clone()));
        let declared_wal = member.and(spec.as_deref()).and_then(declared_wal_dir);
        let wal_dir = self.wal_dir.clone().or(declared_wal);
        let data_dir = absolute(&data_dir)?;
        let wal_dir = wal_dir.as_deref().map(absolute).transpose()?;
        if let Some(wal) = wal_dir.as_deref().filter(|wal| wal.starts_with(&data_dir)) {
            return Err(
                CliError::usage("the WAL directory is inside the data directory")
                    .found(wal.display().to_string())
                    .fix("leave --wal-dir out, or name a directory elsewhere"),
            );
        }
        let node = spec.as_ref().zip(member).map(|(spec, it)| spec.node(it));
        let node = node.unwrap_or_else(operator_node);
        let request = MemberRestore {
            // The caller knows it when it has opened the backup.
            snapshot: PathBuf::new(),
            node: node.name.clone(),
            member: name,
            members,
            token: self.initial_cluster_token.clone(),
            data_dir,
            wal_dir,
            // The default depends on nothing but the file, because every member needs the same.
            bump: Some(self.common.bump()?).filter(|bump| *bump > 0),
            skip_hash_check: self.common.skip_hash_check,
            version: self.etcd_version.clone().or(version),
            allow_newer: self.common.allow_newer,
            owner: self.owner(member.and(spec.as_deref()))?,
        };
        Ok(RestoreRequest {
            opened: None,
            node,
            request,
        })
    }

    /// Finds the member in the cluster file. `None` if `--initial-cluster` is given and the file
    /// does not have the member.
    fn declared<'a>(
        &self,
        spec: Option<&'a ClusterSpec>,
    ) -> Result<Option<&'a MemberSpec>, CliError> {
        let Some(spec) = spec else { return Ok(None) };
        let names: Vec<_> = spec.etcd_members().map(|m| m.name.as_str()).collect();
        let known = match &self.name {
            Some(name) => spec
                .etcd_members()
                .find(|m| m.name.as_str() == name)
                .or_else(|| spec.etcd_members().find(|m| m.etcd_name() == name)),
            None if names.len() == 1 => spec.etcd_members().next(),
            None => None,
        };
        if known.is_some() || !self.initial_cluster.is_empty() {
            return Ok(known);
        }
        let expected = format!("one of {}", names.join(", "));
        Err(match &self.name {
            Some(name) => CliError::usage(format!("the cluster file has no etcd member {name}"))
                .found(name)
                .expected(expected),
            None => CliError::usage("which member is it for?")
                .expected(expected)
                .fix(format!("--name {}", names.first().unwrap_or(&"NAME"))),
        })
    }

    fn members(
        &self,
        name: &str,
        spec: Option<&ClusterSpec>,
    ) -> Result<Vec<InitialPeer>, CliError> {
        let advertised = &self.initial_advertise_peer_urls;
        let members = match spec {
            _ if !self.initial_cluster.is_empty() => parse_initial_cluster(&self.initial_cluster)?,
            Some(spec) => spec
                .etcd_members()
                .map(|member| InitialPeer {
                    name: member.etcd_name().to_owned(),
                    peer_urls: vec![spec.peer_url(member)],
                })
                .collect(),
            None => vec![single_peer(name, advertised)?],
        };
        let own = members.iter().find(|member| member.name == name);
        let own = own.ok_or_else(|| {
            let names: Vec<_> = members.iter().map(|member| member.name.as_str()).collect();
            CliError::usage(format!("the initial cluster has no member {name}"))
                .found(names.join(", "))
                .fix("name it there as well: --initial-cluster NAME=URL,…")
        })?;
        if !advertised.is_empty() && sorted(advertised) != sorted(&own.peer_urls) {
            return Err(CliError::usage(
                "the peer URLs of this member are not those in the initial cluster",
            )
            .found(joined(advertised))
            .expected(joined(&own.peer_urls)));
        }
        ensure_unique_urls(&members)?;
        Ok(members)
    }

    fn owner(&self, spec: Option<&ClusterSpec>) -> Result<RequestedOwner, CliError> {
        if let Some(text) = &self.owner {
            let (user, group) = match text.split_once(':') {
                Some((user, group)) => (user, Some(group)),
                None => (text.as_str(), None),
            };
            if user.is_empty() || group == Some("") {
                return Err(CliError::usage("--owner: no user or group")
                    .found(text)
                    .expected("USER or USER:GROUP, such as etcd:etcd"));
            }
            return Ok(RequestedOwner::Named {
                user: user.to_owned(),
                group: group.map(str::to_owned),
            });
        }
        Ok(match spec {
            Some(spec) if spec.topology == Topology::External && !spec.etcd.static_pod => {
                RequestedOwner::Named {
                    user: spec.etcd.service.user.clone(),
                    group: None,
                }
            }
            _ => RequestedOwner::AsFound,
        })
    }
}

fn declared_wal_dir(spec: &ClusterSpec) -> Option<PathBuf> {
    let mut arguments = spec.etcd.extra_args.iter();
    let argument = arguments.find(|argument| argument.name == WAL_DIR)?;
    Some(PathBuf::from(&argument.value))
}

pub(super) fn absolute(path: &Path) -> Result<PathBuf, CliError> {
    std::path::absolute(path)
        .map_err(|error| CliError::failed(format!("find {}", path.display())).cause(&error))
}

/// Returns the peer of a single-member cluster.
fn single_peer(name: &str, advertised: &[PeerUrl]) -> Result<InitialPeer, CliError> {
    let peer_urls = match advertised {
        [] => vec![DEFAULT_URL.parse()?],
        urls => urls.to_vec(),
    };
    Ok(InitialPeer {
        name: name.to_owned(),
        peer_urls,
    })
}

/// Parses `NAME=URL` arguments, grouping the URLs by name.
fn parse_initial_cluster(entries: &[String]) -> Result<Vec<InitialPeer>, CliError> {
    let mut members: Vec<InitialPeer> = Vec::new();
    for entry in entries {
        let wrong = |why: String| {
            CliError::usage(format!("--initial-cluster: {why}"))
                .found(entry)
                .expected("NAME=URL, such as m1=https://10.0.0.11:2380")
        };
        let (name, url) = entry
            .split_once('=')
            .filter(|(name, _)| !name.is_empty())
            .ok_or_else(|| wrong("no name".to_owned()))?;
        let url: PeerUrl = url
            .parse()
            .map_err(|error: etcdha_model::UrlError| wrong(error.reason.to_owned()))?;
        match members.iter_mut().find(|member| member.name == name) {
            Some(member) => member.peer_urls.push(url),
            None => members.push(InitialPeer {
                name: name.to_owned(),
                peer_urls: vec![url],
            }),
        }
    }
    Ok(members)
}

fn ensure_unique_urls(members: &[InitialPeer]) -> Result<(), CliError> {
    let mut seen: Vec<(&PeerUrl, &str)> = Vec::new();
    for member in members {
        for url in &member.peer_urls {
            if let Some((_, other)) = seen.iter().find(|(known, _)| *known == url) {
                return Err(
                    CliError::usage(format!("{url} appears in the initial cluster twice"))
                        .found(format!("{other} and {}", member.name))
                        .fix("give every member its own peer URL"),
                );
            }
            seen.push((url, &member.name));
        }
    }
    Ok(())
}

fn sorted(urls: &[PeerUrl]) -> Vec<&PeerUrl> {
    let mut urls: Vec<_> = urls.iter().collect();
    urls.sort();
    urls
}

fn joined(urls: &[PeerUrl]) -> String {
    let urls: Vec<_> = urls.iter().map(ToString::to_string).collect();
    urls.join(",")
}
