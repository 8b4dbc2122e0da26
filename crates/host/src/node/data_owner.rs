//! Identifies the member that a data directory belongs to, by the name and URLs in its database.

use std::path::Path;

use etcdha_formats::datadir::DATABASE;
use etcdha_formats::datadir::bolt::Image;
use etcdha_formats::datadir::schema::{BucketName, MemberJson};
use etcdha_model::MemberId;
use serde::{Deserialize, Serialize};

use super::{HostFile, Node, managed};
use crate::HostPath;
use crate::files::FileError;
use crate::remote::Request;

/// A member as recorded in its own database.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DataOwner {
    /// Its name; empty if it has never started.
    pub name: String,
    pub peer_urls: Vec<String>,
    pub client_urls: Vec<String>,
}

impl Node {
    /// Returns the member whose data is in `data_dir`. `None` if there is no data or it can't be
    /// read: a running etcd may write to it concurrently.
    ///
    /// # Errors
    /// The connection was lost.
    pub fn data_owner(&self, data_dir: &Path) -> Result<Option<DataOwner>, FileError> {
        data_owner_in(&self.path(data_dir))
    }
}

pub(crate) fn data_owner_in(data_dir: &HostPath) -> Result<Option<DataOwner>, FileError> {
    data_dir.dispatch(Request::DataOwner, |_| {
        HostFile::parse(&data_dir.join(DATABASE), |database| {
            let log = managed::identity(&data_dir.join("member/wal")).ok()??;
            DataOwner::find(database, MemberId(log.member_id))
        })
    })
}

impl DataOwner {
    fn find(database: HostFile, member_id: MemberId) -> Option<Self> {
        let image = Image::open(database).ok()?;
        let buckets = image.buckets().ok()?;
        let members = buckets
            .iter()
            .find(|bucket| BucketName::parse(&bucket.name) == Some(BucketName::Members))?;
        let mut entries = image.entries(members);
        while let Some(entry) = entries.next().ok()? {
            match MemberJson::parse(entry.value) {
                Ok(member) if member.id == member_id.0 => {
                    return Some(DataOwner {
                        name: member.name,
                        peer_urls: member.peer_urls,
                        client_urls: member.client_urls,
                    });
                }
                _ => {}
            }
        }
        None
    }
}
