//! The refusals of the commands that change or restart members.

use super::{Section, explain};

pub(super) const ADD: Section = Section {
    heading: "etcdha member add",
    before: "Checked in this order.",
    refusals: explain! {
        AlarmRaised
            found "A member has raised NOSPACE or CORRUPT"
            why "With NOSPACE, etcd accepts no writes. With CORRUPT, it serves nothing"
            fix "For NOSPACE, `etcdha etcd defrag --nospace`. For CORRUPT, stop that member's \
                 etcd, run `etcdha etcd disarm`, and [replace the member](../emergency/members.md#a-members-data-is-corrupt)";
        NoQuorum
            found "Fewer than a majority of the voting members answer"
            why "Without a quorum, members can't be changed"
            fix "Start the missing members. If their data is lost, `etcdha recover`";
        MemberUnhealthy
            found "A member does not answer, or reports an error"
            why "[Most etcd releases](releases.md) accept no new member then, and growing would \
                 hide the fault"
            fix "Repair, replace or remove it";
        LearnerLimit
            found "The cluster has a learner that you did not name"
            why "etcd allows one learner at a time"
            fix "Promote or remove it";
        DataInconsistent
            found "Members have different HashKV values at the same revision"
            why "The new member would copy one of two different states"
            fix "Find the member that differs and replace it";
        VersionMismatch
            found "A new host's program or image is neither the cluster's minor release nor the \
                   next one; a restart would start another minor release, or one that is too old \
                   for the data; a downgrade is enabled; or a member runs a release that this \
                   etcdha doesn't know, which stops every change of members"
            why "The new member couldn't join. `member replace` checks this before it removes the \
                 old one"
            fix "Install the cluster's release, or correct `etcd.version`; finish or cancel the \
                 downgrade; upgrade etcdha";
        ClockSkew
            found "The clock of a member or a new host differs from this host's by more than 3 s"
            why "New certificates may not be valid yet, logs mislead, and leases may expire early"
            fix "Synchronise the clocks";
        KubeletDown
            found "systemd on a new member's host says that the kubelet does not run"
            why "Its static pod would never start"
            fix "Start the kubelet. On a new host it runs only after `kubeadm join`";
        LintError
            found "`lint` finds [an error](lint-rules.md) in the flags of a running member, such \
                   as `--force-new-cluster`"
            why "The member is unsafe, or its next start fails or throws the others out"
            fix "Correct the manifest, or accept the rule with `--ignore-lint RULE`";
        UnknownMember
            found "The name is not in the cluster file"
            why "Its address is not known"
            fix "Add it under `members:`";
        PeerUrlLoopback
            found "The only member is listed at `localhost`"
            why "A new member could not reach it"
            fix "`etcdha member update NAME`";
        SourceAddress
            found "A host connects to a peer from an address that its peer certificate lacks"
            why "etcd rejects such connections"
            fix "Add it to `extraNames`, then `etcdha certs renew NAME`";
        PeerUrlInUse
            found "Another member has this peer URL"
            why "Two members can't share an address"
            fix "Correct the address";
        NameInUse
            found "A member with this name exists, with another peer URL"
            why "Certificates and manifests are told apart by name"
            fix "Choose another name";
        DataDirOccupied
            found "The new host's data directory is not empty. For `restore`: a host that is to be \
                   rebuilt has data, or an external etcd has less than the backup"
            why "etcd would start with that data instead of joining, without an error"
            fix "For a former member: `etcdha node clean NAME`. Otherwise stop any etcd there, and \
                 move the data away";
        PortInUse
            found "Something on the new host already listens on a port that the member needs"
            why "The member can't start"
            fix "Stop it";
        HostUnreachable
            found "The new host neither accepts nor refuses a connection, or it and a member can't \
                   reach each other"
            why "Members must reach each other"
            fix "Check the address, the network and the firewall";
        ManifestPresent
            found "The new host's manifest directory already contains an etcd pod, or its etcd \
                   service runs"
            why "The kubelet runs every manifest there, so two etcd pods would conflict"
            fix "Move it out of the directory, or stop the service";
        CertificateInvalid
            found "A certificate and key on the new host are not valid for it"
            why "Peers and clients would reject it"
            fix "`--replace-certificates`";
        CaUnusable
            found "Certificates must be issued, but the CA can't sign: it is missing, has expired \
                   or is not a CA, or its key can't be decrypted or does not match. For `certs \
                   revoke`: another node's copy of the CA would sign, and `--crl` does not name \
                   the list. For `rotate`: `pki.ca` names a node that has left, and no other has a \
                   copy"
            why "The members would not trust the new one"
            fix "Name the CA under `pki.ca`, or put valid certificates and keys in place";
        DiskSpace
            found "There is too little space for the data, a snapshot of it and the log"
            why "The member would fail while it catches up"
            fix "Free some space";
        NotCompared
            found "The members' HashKV could not be compared: one was too slow, or rejected the \
                   user"
            why "The new member might copy inconsistent data"
            fix "Run it again with a longer `--timeout`, or name a user with the role `root`";
        PromotionsForgotten
            found "Members run etcd 3.5.1 to 3.5.19, and the new one is to run 3.6"
            why "Those releases don't record promotions where etcd 3.6 looks for them, so these \
                 members could not be upgraded to 3.6"
            fix "Start every member twice with etcd 3.5.26 or a later 3.5, or add a member of the \
                 present release. [Details](releases.md)";
        TemplateUnusable
            found "A certificate template can't be filled in for a host"
            why "The certificate would lack what it needs"
            fix "Correct the template or the cluster file";
        ManifestImpossible
            found "No manifest can be made from the cluster file, or that lacks the flag for a \
                   revocation list or a key for tokens that the members have"
            why "The member could not start, or would accept other clients"
            fix "`etcdha lint`, or add the flag to `etcd.extraArgs`";
        ProgramMissing
            found "An external etcd host has no etcd at `etcd.service.binary`, or a proxy's host \
                   has neither its program nor a known package manager"
            why "The unit could not start"
            fix "Name an etcd on your machine with `--install-etcd FILE`, install it there \
                 yourself, or correct the path";
        UserUnknown
            found "An external etcd host has no user `etcd.service.user`, and etcdha can't add one \
                   there: the host is only mounted, or `etcd.service.manage` is off"
            why "Nobody could own the keys and the data"
            fix "`useradd --system`";
        TwoVoters
            found "The cluster would end up with two voting members"
            why "Both must be up for any write, which is worse than one member"
            fix "Add two members at once, or `--allow-two`";
    },
    after: "",
};

pub(super) const OTHER_CHANGES: Section = Section {
    heading: "Other changes of members",
    before: "\
They also refuse with ids from other tables:

- All of them: `alarm-raised`, `no-quorum`, `unknown-member` and `member-unhealthy`.
- `member remove`: as `etcd repoint` does, unless you add `--keep-apiservers`.
- `member add`, `member update` and `certs enable-tls`: as every
  [restart of a member](#maintenance) does.
- `member promote`: `two-voters` and `lint-error`.
- `certs enable-tls`: as `member update`, and `no-quorum`, `learner-limit` and `foreign-ca`.
- `member update`: `host-unreachable`, `ca-unusable`, `foreign-ca`, `template-unusable` and
  `lint-error`, and as `etcd repoint` does.
- `member replace`: as `member add` and `member remove` do.",
    refusals: explain! {
        QuorumAtRisk
            found "While the member restarts, or once it has left, the next failure would stop all \
                   writes, or they would stop at once"
            why "A cluster without a quorum can't even be repaired by adding members"
            fix "Add another member first, or bring back those that are down. \
                 `--allow-quorum-risk` accepts it, except for a removal that stops writes at once. \
                 On a single member, a restart is not refused at a terminal or with `--dry-run`: \
                 the question names the pause";
        NodeAboutToFail
            found "Another member's node is cordoned or NotReady, and the quorum would be at risk \
                   without both"
            why "Such a node is often rebooted next"
            fix "Finish the work on that node, or `--allow-quorum-risk`";
        MemberDiffers
            found "Address, name and data do not lead to one member"
            why "A running member could be stopped in the place of another"
            fix "Correct the address in the cluster file, or name the member by its id";
        LastMember
            found "It is the only voting member"
            why "Its data is the cluster"
            fix "Save a snapshot, then take the cluster away by hand";
        MemberIsLearner
            found "`member update` names a member that does not vote"
            why "[Some etcd releases](releases.md) would list it as a voter afterwards, although \
                 it has no vote"
            fix "`etcdha member promote` first";
        AddressInUse
            found "An apiserver uses the address that a member is about to lose, or another node \
                   has a member's former address"
            why "That apiserver would lose its etcd"
            fix "`etcdha etcd repoint` first, or give that node another address";
        UpdateByHand
            found "The member's manifest or service, or the cluster file, can't be edited safely"
            why "etcdha would have to guess"
            fix "Make the edit that the message describes";
        MembersDisagree
            found "A member has its own member list, an entry has no process, or the list and raft \
                   differ in who votes. Or etcd 3.6 is to remove an entry that may exist only in \
                   its databases"
            why "The members would not all apply the change, would count on a vote that does not \
                 exist, or would crash"
            fix "[End that first](apply.md#the-member-list-is-wrong); `etcdha status` names the \
                 command";
        MemberLives
            found "The member to replace works, and no other host was named"
            why "The cluster would be one member short until it has rejoined"
            fix "`--with NAME`, or remove it and add it again";
        AlreadyMember
            found "The host named with `--with` is a voting member already"
            why "Nobody would join, and the cluster would tolerate one failure less"
            fix "Name a host that is not a member, or use `member remove`";
        NoOtherVoter
            found "No other member can lead"
            why "The only voter has to lead"
            fix "Add members, or start those that are down";
        NotStarted
            found "The learner to promote has never started"
            why "It would count for the quorum without being able to vote"
            fix "Start its etcd, or remove it";
    },
    after: "",
};

pub(super) const MAINTENANCE: Section = Section {
    heading: "Maintenance",
    before: "\
`member restart`, `etcd upgrade`, `etcd downgrade`, `etcd defrag`, `etcd compact` and `etcd disarm`:
see [Upgrades](../guides/upgrades.md).

They also give `lint-error` if a member that is to restart has `--force-new-cluster`, or would get
it from `etcd.extraArgs`. Remove the flag; `--ignore-lint` does not apply here.",
    refusals: explain! {
        FlagUnsupported
            found "A member or `etcd.extraArgs` has a flag or feature gate for which the release \
                   has no counterpart, or [a value that it \
                   rejects](releases.md#what-a-change-of-release-translates-or-refuses)"
            why "etcd would exit, or the setting would be lost"
            fix "Correct it or switch it off in `etcd.extraArgs`, or remove it there and from the \
                 members' files. Then `etcdha member restart --settings`";
        TlsFileUnsupported
            found "A member has a revocation list or a certificate in a form that the [other \
                   release rejects](releases.md#what-a-change-of-release-translates-or-refuses)"
            why "etcd would exit, or reject its clients or peers"
            fix "Convert the list with the command in the message, or replace the certificate";
        StoredMembersDiffer
            found "A member's database lists a removed member, lacks a present one, or can't be \
                   read"
            why "From 3.6 on, etcd takes its members from there"
            fix "Upgrade to 3.5.26 or a later 3.5, then `etcdha member restart`. If it can't be \
                 read, run the command again";
        V2Data
            found "A member holds keys of the v2 API, or before an upgrade its users or roles"
            why "etcd 3.6 does not start with them, and a recovered cluster would not have them"
            fix "Before an upgrade, move their users to the v3 API; then, with `--enable-v2`: \
                 `ETCDCTL_API=2 etcdctl rm -r KEY`, `user remove NAME` or `role remove NAME`. For \
                 a recovery, add `--drop-v2-keys`, and [copy them from the old \
                 data](restore.md#keys-of-the-v2-api)";
        QuotaTooSmall
            found "A member would restart with a quota that its database exceeds, because the \
                   cluster file has lowered or deleted it. For `restore`: the snapshot exceeds it"
            why "The alarm NOSPACE would stop all writes"
            fix "Set a larger `etcd.quotaBackendBytes`, or run `etcdha etcd defrag` first";
        DefragUnsafe
            found "A member runs etcd 3.5.0 to 3.5.5"
            why "It corrupts its data if it stops while it is defragmented"
            fix "`etcdha etcd upgrade --to VERSION`, with a late 3.5";
        RevisionAhead
            found "The cluster has not reached the revision given to `etcd compact`"
            why "etcd can't compact to it"
            fix "Name an earlier one, or use `--keep-revisions`";
    },
    after: "\
They also refuse with ids from other tables:

- `no-quorum`, `member-unhealthy`, `learner-limit`, `quorum-at-risk` and `node-about-to-fail`: the
  cluster [can't spare a member](../guides/upgrades.md#restart-members).
- `etcd-manifest-ambiguous`: a member that is to restart has a copy of its manifest in the manifest
  directory.
- `unknown-member`: a member is not in the cluster file, or the named node is not a member. A
  change of the CA also refuses a former member that has its data: `etcdha member remove NAME`.
- `alarm-raised`: CORRUPT is raised, or `etcd defrag` without `--nospace` finds NOSPACE.
  `etcd disarm` refuses only while the members that answer hold different data.
- `update-by-hand`: a member has neither a static pod nor a service that etcdha may restart, its
  process can't be seen, or a file can't be edited. For a change of release, also a unit that does
  not start etcd itself.
- `disk-space`: `etcd defrag` has no room for a copy of the database. Free some, or compact first.

`etcd upgrade` and `etcd downgrade` also refuse with:

- `version-mismatch`: the target skips a minor release, lies in the other direction, is newer than
  3.7, or is 3.5.0 to 3.5.2; a downgrade to another release is enabled; all members have run 3.5,
  and the target is 3.4; or a member is down whose data needs another minor release.
- `image-missing`: the image's name can't be derived, or a host can't pull it. Import it there, or
  pass `--image` to `etcdha etcd upgrade` or `etcdha etcd downgrade`.
- `release-differs`: a service's program is not the target release. Install that on every host, and
  pass `--etcd-binary`.
- `host-files-only`: a host is only mounted. Give it `ssh:`.
- `promotions-forgotten`: a database
  [still calls a voter a learner](releases.md#before-an-upgrade-from-35-to-36).
- `kubeadm-config-unread` and `kubeadm-config-by-hand`: the ConfigMap can't be read, or the
  cluster's kubeadm could not run that release or image.",
};
