//! Reads the member list from a member's database, which works while etcd is down.

use etcdha_formats::datadir::bolt::Image;
use etcdha_formats::datadir::schema::MemberJson;
use etcdha_formats::snapshot::StoredCluster;
use etcdha_host::HostPath;
use etcdha_host::files::FileError;
use etcdha_host::node::HostFile;

/// A database that is being written may reuse a page between two reads.
const READ_ATTEMPTS: usize = 5;

/// Returns the members that a database lists, or `None` if it is missing or damaged.
pub(crate) fn members_in(path: &HostPath) -> Result<Option<Vec<MemberJson>>, FileError> {
    let read = || {
        HostFile::parse(path, |file| {
            StoredCluster::members_in(&Image::open(file).ok()?).ok()
        })
    };
    (0..READ_ATTEMPTS)
        .find_map(|_| read().transpose())
        .transpose()
}
