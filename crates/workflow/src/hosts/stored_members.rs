//! Reads the member list from a member's database, which works while etcd is down.

use etcdha_formats::datadir::bolt::{BoltError, Image, ReadAt};
use etcdha_formats::datadir::schema::{BucketName, MemberJson};
use etcdha_host::HostPath;
use etcdha_host::files::FileError;
use etcdha_host::node::HostFile;

/// Returns the members that a database lists, or `None` if it is missing or damaged.
pub(crate) fn members_in(path: &HostPath) -> Result<Option<Vec<MemberJson>>, FileError> {
    HostFile::parse(path, |file| listed(&Image::open(file).ok()?).ok())
}

pub(crate) fn listed<R: ReadAt>(image: &Image<R>) -> Result<Vec<MemberJson>, BoltError> {
    let mut members = Vec::new();
    for bucket in image.buckets()? {
        if BucketName::parse(&bucket.name) != Some(BucketName::Members) {
            continue;
        }
        let mut entries = image.entries(&bucket);
        while let Some(entry) = entries.next()? {
            members.extend(MemberJson::parse(entry.value));
        }
    }
    Ok(members)
}
