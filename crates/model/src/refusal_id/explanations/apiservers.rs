//! The refusals of the commands that tell apiservers and kubeadm where etcd is.

use super::{Section, explain};

pub(super) const CONFIG_UPLOAD: Section = Section {
    heading: "etcdha config upload",
    before: "",
    refusals: explain! {
        KubeadmConfigUnread
            found "No apiserver returns the ConfigMap `kubeadm-config`"
            why "Only the cluster's own configuration is edited"
            fix "Check `etcdha status`, or name a `--kubeconfig`";
        KubeadmConfigByHand
            found "It has an unknown version or an unusual field, or kubeadm's format can't \
                   express the cluster file"
            why "A setting could be lost"
            fix "`kubectl -n kube-system edit configmap kubeadm-config`";
        TopologyDiffers
            found "The cluster file has another topology than kubeadm, and a control plane node \
                   does not confirm it"
            why "The next upgrade would lead the apiservers to the wrong etcd"
            fix "Finish the move and remove the old members, or correct the cluster file";
    },
    after: "",
};

pub(super) const REPOINT: Section = Section {
    heading: "etcdha etcd repoint and move",
    before: "`etcd move` first refuses as `member add` does, then with these.",
    refusals: explain! {
        ApiserverManifestMissing
            found "The node's manifest directory contains no kube-apiserver"
            why "There is nothing to repoint"
            fix "Name only nodes that have one, or correct their `roles:`";
        ApiserverManifestAmbiguous
            found "It contains several"
            why "The kubelet runs all of them, whatever their file names"
            fix "Move all but one out of the directory";
        ApiserverManifestForeign
            found "The manifest under the node's root directory advertises another node's address"
            why "The wrong host would be changed"
            fix "Set each host's root directory: `root:` or `--member-root`";
        ManifestNotEditable
            found "The manifest can't be read, or its etcd flags can't be changed without touching \
                   anything else"
            why "Comments, anchors and order in the file are yours"
            fix "Write that part of the file in a simpler form";
        ManifestChanged
            found "With `--servers previous`: the manifest is not the one that the last repoint \
                   wrote, or the copy of the old one is gone"
            why "Somebody's work would be lost"
            fix "Use `etcd repoint` to set the servers that you want";
        NoEtcdServers
            found "The choice of servers contains no voting member, or the manifest would name no \
                   server"
            why "An apiserver without etcd does not start"
            fix "Set `--servers`, or correct the cluster file";
        FileNotInPod
            found "The CA, certificate or key is not on the host, is in no mount of the pod, or is \
                   a link that leads out of the mounts"
            why "The apiserver would not start"
            fix "Put the file there, or name another one";
        ApiserverUnverifiable
            found "There is no CA to verify the apiserver with, or the apiserver rejects the \
                   client certificate"
            why "etcdha could not tell whether it is ready"
            fix "`--kubeconfig`";
        EtcdServerUnusable
            found "A server does not accept the certificate files that the apiserver will use"
            why "With a wrong CA, the apiserver would be down for 20 s or more after its restart"
            fix "Start the server, leave it out, or name the right files";
        EtcdServerLearner
            found "A server is a learner"
            why "Learners serve no linearizable reads"
            fix "Promote it, or leave it out";
        OverrideUnusable
            found "Servers in `--etcd-servers-overrides` do not accept these files"
            why "The apiserver uses one CA and one certificate for all its etcd servers"
            fix "Choose files that they accept as well";
        ForeignEtcd
            found "The servers belong to another cluster than the one that the apiservers use now"
            why "An apiserver on an empty etcd becomes ready and serves an empty cluster"
            fix "Name servers of the same cluster, or `--migrate` if the data was moved";
        EtcdUnknown
            found "The present etcd does not answer and is not a member of the new cluster"
            why "etcdha can't tell whether the data is the same"
            fix "Bring it back first";
        MigrationDiffers
            found "With `--migrate`: the HashKV at the new cluster's revision differs or can't be \
                   compared, or more than leases and events has changed in the old cluster since"
            why "Acknowledged writes would be lost"
            fix "Stop everything that writes, and copy the data again";
    },
    after: "",
};
