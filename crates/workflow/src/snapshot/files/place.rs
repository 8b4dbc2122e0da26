//! Finds out whether a backup is stored off the hosts of its cluster.

use std::collections::BTreeSet;
use std::path::Path;

use etcdha_formats::snapshot::RecordedCluster;
use etcdha_host::{files, stat};
use etcdha_manifest::kubeadm::component::Component;
use etcdha_model::{Host, PeerUrl, ServiceSpec, SnapshotLocation, file_text};

use super::host::etcd_setup;
use crate::hosts::files::operator_node;
use crate::ssh::local::local_among;

/// The types of file systems whose data is on another machine.
const NETWORK: [&str; 6] = ["nfs", "nfs4", "cifs", "smb3", "ceph", "fuse.glusterfs"];

/// Returns whether a snapshot of `cluster` outlives its hosts, if that can be told. `endpoint` is
/// the server of a store, unless that is Amazon's.
pub fn is_elsewhere(
    location: &SnapshotLocation,
    endpoint: Option<&str>,
    cluster: &RecordedCluster,
) -> Option<bool> {
    let urls = cluster.members.iter().flat_map(|member| &member.peer_urls);
    let urls: Vec<PeerUrl> = urls.filter_map(|url| url.parse().ok()).collect();
    let is_cluster_host = || has_local_address(&urls) || has_files_of(cluster);
    let Some(path) = location.path() else {
        let server = endpoint.map(server_of).unwrap_or_default();
        let is_member = urls.iter().any(|url| url.0.host.bare() == server);
        let is_loopback = ["localhost", "127.0.0.1", "::1"].contains(&server);
        return Some(!(is_member || (is_loopback && is_cluster_host())));
    };
    if !is_cluster_host() {
        return Some(true);
    }
    outlives_host(&etcdha_host::Host::Local, &path.canonicalize().ok()?)
}

/// Returns whether a path of a host is on a file system that outlives it, if that can be told.
pub fn outlives_host(host: &etcdha_host::Host, path: &Path) -> Option<bool> {
    let mounts = files::read(host.path("/proc/self/mounts")).ok()?;
    let mounts = file_text(&mounts);
    match file_system_of(&host.follow(path).ok()?, &mounts)? {
        kind if NETWORK.contains(&kind) => Some(true),
        kind if kind.starts_with("fuse") => None,
        _ => Some(false),
    }
}

/// Returns true if this machine has the address of one of these members.
pub(crate) fn has_local_address<'u>(urls: impl IntoIterator<Item = &'u PeerUrl>) -> bool {
    let addresses = urls.into_iter().filter_map(|url| match url.0.host {
        Host::Ip(address) => Some(address),
        Host::Dns(_) => None,
    });
    !local_among(&addresses.collect::<BTreeSet<_>>()).is_empty()
}

/// Returns true if this machine is a master, or is set up to run one of the members.
fn has_files_of(cluster: &RecordedCluster) -> bool {
    let here = operator_node();
    let setup = etcd_setup(&here, &ServiceSpec::default().unit)
        .ok()
        .flatten();
    let name = setup.as_ref().and_then(|setup| setup.value("name"));
    cluster
        .members
        .iter()
        .any(|it| Some(it.name.as_str()) == name)
        || stat::exists(here.path(Component::Apiserver.manifest())).unwrap_or(false)
}

/// Returns the name or address in a URL.
fn server_of(url: &str) -> &str {
    let rest = url.split_once("://").map_or(url, |(_, rest)| rest);
    match rest.strip_prefix('[') {
        Some(address) => address.split(']').next(),
        None => rest.split([':', '/']).next(),
    }
    .unwrap_or_default()
}

/// Returns the type of the file system that has `path`, by a table in the format of fstab(5).
fn file_system_of<'m>(path: &Path, mounts: &'m str) -> Option<&'m str> {
    let mounts = mounts.lines().filter_map(|line| {
        let mut fields = line.split(' ').skip(1);
        Some((fields.next()?, fields.next()?))
    });
    let above = mounts.filter(|(point, _)| path.starts_with(point));
    // Of several mounts at one point, the last one hides the others.
    Some(above.max_by_key(|(point, _)| point.len())?.1)
}

#[cfg(test)]
mod tests {
    use etcdha_formats::snapshot::RecordedMember;

    use super::*;

    #[test]
    fn the_innermost_mount_decides() {
        let mounts = "/dev/vda / ext4 rw 0 0\nsystemd-1 /mnt/b autofs rw 0 0\n\
                      nas:/b /mnt/b nfs4 rw 0 0\n";
        let kind = |path| file_system_of(Path::new(path), mounts);
        assert_eq!(kind("/mnt/b/x.db"), Some("nfs4"));
        assert_eq!(kind("/mnt/backups/x.db"), Some("ext4"));
    }

    #[test]
    fn a_store_that_runs_on_a_member_is_not_elsewhere() {
        let cluster = RecordedCluster {
            name: None,
            id: "1".into(),
            members: vec![RecordedMember {
                name: "m1".into(),
                id: "1".into(),
                peer_urls: vec!["https://[2001:db8::1]:2380".into()],
            }],
        };
        let location = SnapshotLocation::parse("s3://backups/x.db".as_ref()).unwrap();
        let judge = |endpoint| is_elsewhere(&location, endpoint, &cluster);
        assert_eq!(judge(None), Some(true));
        assert_eq!(judge(Some("https://minio.example:9000")), Some(true));
        assert_eq!(judge(Some("https://[2001:db8::1]:9000")), Some(false));
    }
}
