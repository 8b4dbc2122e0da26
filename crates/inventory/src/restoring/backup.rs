//! What is known of the backup that is to be restored, apart from its data.

use etcdha_formats::datadir::schema::MemberJson;
use etcdha_formats::snapshot::SnapshotRecord;
use etcdha_formats::snapshot::history::Relation;
use etcdha_formats::snapshot::segments::Moment;
use etcdha_model::NodeName;
use jiff::Timestamp;

/// What is known of a backup apart from its data.
#[derive(Clone, Debug, Default)]
pub struct BackupDetails {
    pub record: Option<SnapshotRecord>,
    /// The moment that was built from a continuous backup.
    pub moment: Option<Moment>,
    /// True if the operator has named neither a snapshot nor a moment, and has got the newest.
    pub is_newest: bool,
}

impl BackupDetails {
    /// Returns when the cluster had this data, if that was recorded.
    pub fn time(&self) -> Option<Timestamp> {
        let taken_at = self.record.as_ref().map(|record| record.taken_at);
        self.moment.map(|moment| moment.time).or(taken_at)
    }

    /// Describes the moment of data with this revision, such as `revision 7 of 2026-02-03T04:05:06Z`.
    pub fn describe_moment(&self, revision: i64) -> String {
        match self.time() {
            Some(time) => Moment { revision, time }.to_string(),
            None => format!("revision {revision}"),
        }
    }
}

/// The cluster from which a snapshot was taken.
#[derive(Clone, Debug)]
pub struct SnapshotOrigin {
    /// The members that the snapshot lists. The list is empty if it can't be read.
    pub members: Vec<MemberJson>,
    /// True if one of them had the address of a member of the cluster file.
    pub has_same_address: bool,
    /// How the snapshot relates to what the hosts have now.
    pub relation: Relation,
    /// For how many seconds the present data of Kubernetes has existed, if that is known.
    pub age_of_present_data: Option<i64>,
    /// The masters whose Kubernetes CA is not that of the backup.
    pub masters_with_other_ca: Vec<NodeName>,
}

impl SnapshotOrigin {
    /// Names the snapshot's members with their addresses, such as `m1 at https://10.0.0.1:2380`.
    pub fn describe_members(&self) -> String {
        let members = self.members.iter();
        let members = members.map(|it| match it.name.as_str() {
            "" => format!("a member at {}", it.peer_urls.join(",")),
            name => format!("{name} at {}", it.peer_urls.join(",")),
        });
        Vec::from_iter(members).join(", ")
    }
}
