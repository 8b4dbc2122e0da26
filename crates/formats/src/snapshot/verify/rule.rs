//! The rules, their ids and their names.
//!
//! Invariant: an id is never reused for another meaning. Ids are grouped by tens: file, pages, what
//! etcd keeps, what to know before a restore.

etcdha_model::rules! {
    /// A rule that a snapshot can break.
    table "# Findings of `etcdha snapshot verify`\n\nIds are stable. S001 to S028 are errors, apart from \
             S021: don't restore such a file. S021 and\nS030 to S033 are warnings. With \
             `--skip-hash-check`, S005 and S006 are warnings, too.\n";

    /// The file is empty.
    EmptyFile "S001" "empty-file";
    /// Neither meta page is valid: the file is not a database, or its beginning is damaged.
    NotADatabase "S002" "not-a-database";
    /// The database was written on a big-endian machine.
    BigEndian "S003" "big-endian";
    /// The file ends before the last page that its meta page counts.
    Truncated "S004" "truncated";
    /// The file has no SHA-256, so a changed value would not be noticed.
    DigestMissing "S005" "digest-missing";
    /// The SHA-256 at the end does not match the contents.
    DigestMismatch "S006" "digest-mismatch";
    /// The database is followed by bytes that are neither pages nor a digest.
    UnknownTrailer "S007" "unknown-trailer";
    /// One of the two meta pages is damaged.
    MetaPage "S008" "meta-page";

    /// A page has another id or type than its place requires.
    PageHeader "S010" "page-header";
    /// A reference leads outside the file, or a tree is malformed.
    PageReference "S011" "page-reference";
    /// A page is used in two places.
    PageReachedTwice "S012" "page-reached-twice";
    /// A key or value exceeds its page or overlaps another one.
    ElementBounds "S013" "element-bounds";
    /// A key is out of order, or not where a search would find it.
    KeyOrder "S014" "key-order";
    /// The list of buckets holds something else, or a bucket's header is damaged.
    BucketHeader "S015" "bucket-header";
    /// The freelist contradicts itself or the trees.
    Freelist "S016" "freelist";

    /// A bucket that every etcd database has is missing.
    MissingBucket "S020" "missing-bucket";
    /// There is a bucket that no etcd up to 3.7 creates.
    UnknownBucket "S021" "unknown-bucket";
    /// A key in the bucket `key` is not a revision.
    RevisionKey "S022" "revision-key";
    /// A value of the bucket key cannot be read.
    KeyValue "S023" "key-value";
    /// The revision or version in a change contradicts its position.
    RevisionMismatch "S024" "revision-mismatch";
    /// The compaction marks contradict each other.
    CompactionMarks "S025" "compaction-marks";
    /// The applied raft index is missing.
    ConsistentIndex "S026" "consistent-index";
    /// An entry of the bucket meta or cluster is not what etcd writes.
    MetaValue "S027" "meta-value";
    /// A lease, alarm, member or switch of authentication is not what etcd writes.
    Record "S028" "record";

    /// An existing key refers to a missing lease, so it would never expire.
    MissingLease "S030" "missing-lease";
    /// An alarm is raised, and would still be raised after a restore.
    Alarm "S031" "alarm";
    /// No member is recorded.
    NoMembers "S032" "no-members";
    /// The cluster's version is not recorded.
    NoVersion "S033" "no-version";
}
