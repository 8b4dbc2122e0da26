//! The refusals that many commands share, and those of `undo` and `resume`.

use super::{Section, explain};

pub(super) const HOSTS: Section = Section {
    heading: "All commands that read or write hosts",
    before: "\
etcdha makes sure that each host is the member that the cluster file names, before it reads or
writes anything there.

- A member without `ssh:` and `root:` must be the machine that etcdha runs on. Something must show
  that it is: an address of the member on an interface, the host name, or the etcd manifest, unit,
  data or certificate on this machine.
- A member with `ssh:` is the host that ssh leads to, even if this machine has its address.
- A mounted `root:` is accepted unless its files belong to another member.",
    refusals: explain! {
        HostRootMissing
            found "The host can't be reached by ssh, or the `root:` of a member is empty, as after \
                   a failed mount. Commands that need a running host also refuse if it does not \
                   exist"
            why "Files would be written where no host reads them"
            fix "Try `ssh` by hand, or mount the host. In `restore`, leave out a host that is lost \
                 for good with `--without NAME`";
        HostIsAnother
            found "The host belongs to another member, according to its etcd manifest, unit, data, \
                   certificate, host name or address"
            why "One host's certificates, manifests or data would overwrite another's"
            fix "Run the command on the right host, or set `ssh:` or `root: DIR` for the member \
                 (`--member-root NAME=DIR`). If the file named in the message is left over from \
                 earlier, move it away";
        HostUnproven
            found "The member has neither `ssh:` nor `root:`, and nothing shows that this machine \
                   is that member"
            why "One host's certificates, manifests or data would overwrite another's"
            fix "Set `ssh:` or `root:` for it. If this machine is the member after all, set `root: \
                 /` (`--member-root NAME=/`)";
        HostsShareRoot
            found "Two members have the same root directory, possibly through links or bind \
                   mounts, or neither has `ssh:` or `root:`"
            why "One host's files would be taken for the other's"
            fix "Set `ssh:` or `root:` for each member, or name only the member that is this \
                 machine";
    },
    after: "",
};

pub(super) const CHANGES: Section = Section {
    heading: "All commands that change a cluster",
    before: "",
    refusals: explain! {
        FactUnknown
            found "A host was reached, but something that the change depends on could not be read \
                   there, such as a manifest or a front end's file"
            why "etcdha does not take what it has not seen for absent"
            fix "Restore the access that the message names, and run the command again";
        UnfinishedRun
            found "An earlier change of this cluster was interrupted, or ended with exit code 4"
            why "The cluster is between two states, and another change would bury that"
            fix "`etcdha resume`, `etcdha undo` or `etcdha abandon`: see [Unfinished \
                 changes](../emergency/doctor.md#a-change-was-interrupted)";
        Locked
            found "Another etcdha run is changing the same cluster, from this machine or over ssh"
            why "Two runs must not change a cluster at the same time"
            fix "Wait until it ends";
        ChangedMeanwhile
            found "Another run has changed the cluster since this plan was made"
            why "The plan is out of date"
            fix "Run the command again";
        BringsBack
            found "The cluster file has a recipient or a host that [was \
                   removed](apply.md#the-applied-file)"
            why "The file may be an old copy, and would give a leaked key or a departed host \
                 access again"
            fix "Get the current file, or correct this one. If you do want it back: `etcdha apply \
                 --bring-back NAME`";
        StateNotTrusted
            found "The state directory, a receipt or a lock belongs to another user, or other \
                   users can write to it"
            why "Whoever can write there could make etcdha change files and members"
            fix "Check its contents, then run the `chown` or `chmod` from the message";
        TwoClusters
            found "The endpoints, or the members in the cluster file, belong to different clusters"
            why "The wrong cluster could be changed, or an apiserver could mix the data of both"
            fix "`etcdha status` shows which member belongs to which cluster, and [which etcd to \
                 stop](apply.md#a-second-cluster). If the file mixes two clusters, keep one in it, \
                 or name its `--endpoints`";
        ClusterFileReadOnly
            found "The command has to edit the cluster file, and this user can't replace it: its \
                   directory is not writable, it is another user's and not writable, or it is a \
                   mount point or immutable"
            why "The change would end halfway, with a file that no longer describes the cluster"
            fix "Make the file and its directory writable, or name a copy with `-c FILE`";
    },
    after: "",
};

pub(super) const FILES: Section = Section {
    heading: "Commands that write files",
    before: "\
`etcdha init`, `discover`, `render kubeadm --out`, `render static-pod --out` and
`render systemd --out`.",
    refusals: explain! {
        FileExists
            found "The file already exists; for a manifest or unit, with other contents"
            why "Somebody's work would be lost"
            fix "`--force`, write to another place, or only print it (`init --dry-run`)";
        MemberRemoved
            found "The host's etcd member was removed and has not joined again"
            why "A cluster file made from it would describe a member that does not exist"
            fix "Read a host that is a member";
        HostsDisagree
            found "Two hosts have different values for a setting that the cluster file has only \
                   once. The message names both"
            why "One of them is wrong, or an upgrade is not finished"
            fix "Make them equal, finish the upgrade, or read fewer hosts";
    },
    after: "",
};

pub(super) const UNDO: Section = Section {
    heading: "etcdha undo and resume",
    before: "\
It also refuses with `host-unreachable` to move a member back to an address that its host no longer
has.",
    refusals: explain! {
        NoWayBack
            found "None of the steps can be undone, or a member that votes (or may vote) uses what \
                   they made"
            why "A voting member must keep its files"
            fix "Remove the member first";
        OtherCluster
            found "The receipt that you named, or that `resume` found, is about another cluster \
                   than the cluster file"
            why "The wrong hosts would be changed"
            fix "Use that cluster's file: `--config FILE`. In place of `resume`, run the \
                 interrupted command again";
    },
    after: "",
};
