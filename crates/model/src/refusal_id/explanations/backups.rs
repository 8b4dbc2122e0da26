//! The refusals of backups, restores and recoveries.

use super::{Section, explain};

pub(super) const RECOVER: Section = Section {
    heading: "etcdha recover",
    before: "\
It also refuses with `two-clusters`, `disk-space`, `etcd-missing` and `not-etcd`. Once the snapshot
is saved, it refuses as `restore` does. The snapshot is kept then, and no host
has changed.",
    refusals: explain! {
        QuorumLives
            found "A majority of the members works"
            why "Nothing is lost, and a restore would take writes back"
            fix "Replace the members that are down";
        NothingLeft
            found "No disk has a sound database or a log from the cluster's first entry on, or \
                   etcd starts from none of them"
            why "Log entries alone can't be applied without the data that they follow"
            fix "Restore the newest snapshot; the message names it if `--backups` has one";
        HostNotGivenUp
            found "A member's host can't be reached"
            why "If it is only cut off, it may have newer data, or go on with the old cluster"
            fix "Bring it back. If it is lost for good, add `--without NAME`";
        QuorumUnknown
            found "A member runs but can't be asked: it rejects the client certificate, its own is \
                   not trusted, or it has too many requests. Or the cluster has a quorum, but too \
                   few members answer here. For `reset` also: no CA certificate is found. For a \
                   restore also: most members answer with an error. For `recover` also: a log \
                   still grows"
            why "It may have a quorum and later writes"
            fix "Name the files that it accepts (`--cacert`, `--cert`, `--key`), then run `etcdha \
                 status`";
        MemberRuns
            found "A database changed each time it was copied, and each copy was damaged"
            why "It can't be told whether the original is sound"
            fix "Stop that etcd, and run the command again";
        EtcdReleaseDiffers
            found "`--etcd-binary` is of another minor release than the data"
            why "An older etcd can't read it, and a newer one would upgrade it beyond what the \
                 members run"
            fix "Leave out `--etcd-binary`, or name one of the right release";
    },
    after: "",
};

pub(super) const SAVE: Section = Section {
    heading: "etcdha snapshot save, prune and schedule",
    before: "\
They also refuse with `file-exists` (in a store, too), `disk-space` and `locked`. A static pod is
refused with `port-in-use` if another program has the port for its metrics: choose a different one
with `--metrics-listen`.",
    refusals: explain! {
        NoHealthyMember
            found "No voting member answers; or the one named with `--endpoint` does not vote, \
                   does not answer or has raised CORRUPT"
            why "The snapshot could not be trusted"
            fix "See `etcdha status`, and leave out `--endpoint`";
        UserNeeded
            found "etcd's authentication is on, and no user was named, the password is wrong, or \
                   the user may not read. Or a snapshot to restore has authentication on and lacks \
                   that user"
            why "The members run, but etcdha can't see their state, nor verify a change"
            fix "`ETCDHA_USER=NAME:PASSWORD` for a user with the role `root`, or a certificate \
                 with that user's name";
        ScheduleFileMissing
            found "A host lacks the certificates for etcd, or neither it nor your machine has a \
                   file that the job needs, such as the store's credentials"
            why "Every run would fail"
            fix "Leave out hosts that run no member: `--node`. Name the credentials with \
                 `--s3-credentials`, `--environment-file` or `backup.store.credentials`";
        ScheduleInvalid
            found "A value of `backup:` can't be used in a unit, such as a recipient that is no \
                   valid public key"
            why "`apply` could not install the schedule"
            fix "Correct the cluster file";
        NothingToKeep
            found "There is no `--keep-…` rule"
            why "Every snapshot would be deleted"
            fix "Say how many to keep";
    },
    after: "",
};

pub(super) const SNAPSHOT_RESTORE: Section = Section {
    heading: "etcdha snapshot restore",
    before: "\
It also refuses with `data-dir-occupied`, `disk-space`, `user-unknown` (for groups, too), `locked`,
and `version-mismatch` for an etcd that is [newer than it knows](releases.md#newer-releases).
The first three below end with exit code 5, as with `snapshot verify`.",
    refusals: explain! {
        SnapshotDamaged
            found "The file can't be read completely: it is empty, truncated or not an etcd \
                   database, or a page or key contradicts the format. The message names the place"
            why "Unreadable data can't be restored"
            fix "Use another snapshot. `etcdha snapshot verify` shows every defect";
        DigestMismatch
            found "The SHA-256 at the end of the file does not match its contents"
            why "A value may have changed, and nothing else would show it"
            fix "Use another snapshot. `--skip-hash-check` accepts the file as it is";
        DigestMissing
            found "The file does not end with a SHA-256"
            why "It is a copy of a database file, or a truncated snapshot, and its values can't be \
                 checked"
            fix "For a copy of `member/snap/db`, `--skip-hash-check`; but [read this \
                 first](../emergency/restore.md#the-quorum-is-lost)";
        SnapshotNewer
            found "The snapshot is from a newer minor release than the etcd that will run on it"
            why "etcd can't read the data of newer releases"
            fix "Run the newer etcd, or `--allow-newer`";
        MomentNotRestorable
            found "No snapshot and no period of the [continuous backup](backups.md) has the moment \
                   of `--at`. Or the latest segments continue no snapshot"
            why "Writes would be missing without your knowledge"
            fix "Use one of the nearest moments, which the message names";
        DeletionNotFound
            found "Neither a backup nor etcd's history has what `--before-delete` or `--only` names"
            why "No moment would bring those keys back"
            fix "Name a prefix as etcd stores it, such as `/registry/secrets/shop/`, or \
                 `namespace/NAME`";
        SelectionUnsupported
            found "`--only` names too many keys, or objects of a Kubernetes whose masters the cluster \
                   file lacks"
            why "The plan is kept in memory. An object that is written past the API can break it"
            fix "Name a longer prefix, or use the cluster file that has the masters";
        ClusterStartedEmpty
            found "The newest backups are from after the cluster [lost its \
                   data](backups.md#histories)"
            why "They have only what the cluster has got since"
            fix "`--before-empty-start` for the lost data, or `--at latest` for the newest backup";
        MomentAmbiguous
            found "It is not clear which deletion is meant, or when it began. Or the cluster has had \
                   the revision of `--at` more than once, because it was restored without a bump"
            why "The wrong moment could be restored"
            fix "Name a time, one of the listed moments, or the snapshot to start from";
        RevisionOverflow
            found "The revision would exceed etcd's maximum"
            why "etcd could not continue"
            fix "Use a smaller `--bump-revision`; 1000000000 is plenty";
        OwnerNeedsRoot
            found "`--owner` is not the user that runs etcdha"
            why "Only root may change the owner of files"
            fix "Run it as root or as that user";
    },
    after: "",
};

pub(super) const RESTORE: Section = Section {
    heading: "etcdha restore",
    before: "\
It also refuses with the ids of `snapshot restore` above, for each host, and with
`manifest-not-editable`, `file-not-in-pod`, `apiserver-manifest-ambiguous`,
`apiserver-manifest-foreign`, `apiserver-unverifiable` and `no-etcd-servers`. All checks come before
anything is stopped. See [Restore](../emergency/restore.md).",
    refusals: explain! {
        ClusterLives
            found "The members have a quorum, and hold writes that the snapshot lacks: later \
                   revisions, keys of the v2 API, or any key if the snapshot has [another \
                   history](backups.md#histories). The message says which"
            why "Those writes would be lost"
            fix "`etcdha snapshot save before-restore/` first, then `--replace-running`";
        NewerDataLeft
            found "No quorum answers, but most members have their data and may only need to be \
                   started. Or a member's data is in another directory than the expected one"
            why "That data may have writes that the backup lacks"
            fix "Start the members, or move the data back, as the message says. To go back to the \
                 backup: `--replace-running`";
        BackupOriginUnproven
            found "The backup's [signature](backups.md#signatures) is wrong, or is missing \
                   although the cluster's jobs sign. Or you have no cluster file, and the backup's \
                   has `ssh.command`"
            why "Whoever can write to the store may have forged it, and its files are used as root"
            fix "Name another backup. If you know where this one comes from: \
                 `--allow-unproven-origin`";
        BackupOfOtherCluster
            found "The data is another cluster's, or the masters have another Kubernetes CA than \
                   the backup"
            why "This cluster's data would be replaced, or its nodes would be locked out"
            fix "Name a backup of this cluster, or [get the old CAs back](restore.md#another-ca). \
                 To move the data here: `--from-other-cluster`";
        NothingToRestore
            found "No moment is named, and the newest backup has the state that the healthy \
                   cluster has now"
            why "The cluster would be stopped, and nothing would come back"
            fix "Name an earlier moment with `--before-delete` or `--at`, or an earlier snapshot";
        EncryptionKeyMissing
            found "An apiserver's encryption configuration lacks a key that the snapshot's values \
                   name, or the provider `identity` for values that are not encrypted, or the file \
                   does not exist"
            why "That apiserver would not become ready, after the restore can no longer be undone"
            fix "Put the key back under its old name on every master: [Encrypted \
                 Secrets](restore.md#encrypted-secrets)";
        BumpTooSmall
            found "A running member, or a cluster restored from a later snapshot, has already used \
                   revisions close to the first one of the restored cluster, or beyond it"
            why "Clients that have seen those revisions would silently miss changes"
            fix "Use `--bump-revision N --mark-compacted` with the number from the message";
        RestoredBefore
            found "This snapshot was already restored with the same first revision, and a member \
                   has lost that data since"
            why "The other members have newer data, which this member would contradict, or \
                 revisions would be used twice"
            fix "`etcdha member replace NAME`, or `etcdha recover` if a majority has lost it; or \
                 choose another `--bump-revision`, which loses everything since the restore";
        LeftOutLives
            found "A member named with `--without` answers, or its apiserver's port is open"
            why "Its clients would go on using the old data"
            fix "Switch it off, or restore it as well";
        MembersUnnamed
            found "The snapshot, a host's data or a running member names members that are not in \
                   the cluster file"
            why "They would go on with the old data, and there would be two clusters that accept \
                 writes"
            fix "Add them to `members:`. For members that are lost for good and don't answer, use \
                 `--without NAME`. A bare id may be a member at the address that it had before a \
                 move";
        EtcdManifestMissing
            found "A host has no etcd manifest, and none that was set aside; or it has no unit"
            why "etcd can't be stopped or started there"
            fix "Put it back, write one with `etcdha render static-pod NAME` or `etcdha render \
                 systemd NAME`, or add `--without NAME`. If all hosts are bare, name their keys with \
                 `--files-from`, or add `--new-keys`";
        EtcdManifestAmbiguous
            found "A host has several etcd manifests"
            why "The kubelet runs all of them"
            fix "Move all but one out of the directory";
        EtcdManifestDiffers
            found "The manifest has another name than the cluster file, or no data directory on \
                   the host. Or a manifest or unit advertises only `localhost`, or only addresses \
                   of another host. For `--files-only`: it would name other data than the member \
                   has"
            why "The restored members would not find each other"
            fix "Correct that file or the cluster file. If etcd's `--name` is not the node's name, \
                 set `etcdName` for the member";
    },
    after: "",
};

pub(super) const DRILL: Section = Section {
    heading: "etcdha snapshot drill",
    before: "\
It also refuses with `snapshot-damaged`, `digest-mismatch`, `digest-missing` (exit code 5),
`snapshot-newer` and `disk-space`.",
    refusals: explain! {
        NoSnapshot
            found "The directory contains no snapshot"
            why "There is no backup"
            fix "`etcdha snapshot save`, or name another directory";
        EtcdMissing
            found "There is no etcd at `--etcd-binary` or in `PATH`"
            why "Only a real etcd shows that a snapshot works"
            fix "`--etcd-binary PATH`. Debian's package is `etcd-server`";
        NotEtcd
            found "The program can't be run, does not answer `--version` as etcd does, or is older \
                   than 3.4"
            why "Its result would mean nothing"
            fix "Name another program";
        EtcdTooNew
            found "The etcd is more than one minor release newer than the snapshot"
            why "etcd can be upgraded by one minor release at a time only"
            fix "Name an etcd of the snapshot's release or of the next one";
    },
    after: "",
};
